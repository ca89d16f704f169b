//! Finds out how much memory this process can use.

use std::cell::Cell;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};

use crate::process;

/// A limit on the memory of this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limit {
    /// The size of the limit.
    pub bytes: u64,
    /// What imposes the limit, for the log.
    pub source: &'static str,
}

/// Returns the tightest of the limits of the cgroup, the process and the machine, as it was at the first call.
#[must_use]
pub fn detect() -> Option<Limit> {
    static LIMIT: LazyLock<Option<Limit>> = LazyLock::new(|| tightest(process::memory().total, &read));
    *LIMIT
}

/// Returns that limit as it is now. A file that cannot be read, for lack of descriptors say, must not lift its limit.
#[must_use]
pub fn detect_again() -> Option<Limit> {
    let (machine, has_failed) = (process::memory().total, Cell::new(false));
    let limit = tightest(machine, &|path| {
        let is_lasting = |e: &io::Error| matches!(e.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied);
        try_read(path).inspect_err(|e| has_failed.set(has_failed.get() || !is_lasting(e))).ok()
    });
    limit.filter(|_| machine > 0 && !has_failed.get())
}

fn tightest(machine: u64, read: &dyn Fn(&Path) -> Option<String>) -> Option<Limit> {
    let limits =
        [(Some(machine).filter(|bytes| *bytes > 0), "the machine's memory"), (of_cgroup(read), "the cgroup's limit")];
    let known =
        limits.into_iter().chain(of_process()).filter_map(|(bytes, source)| Some(Limit { bytes: bytes?, source }));
    known.min_by_key(|limit| limit.bytes)
}

fn of_process() -> [(Option<u64>, &'static str); 2] {
    // The program's code counts towards the address space, and the data cannot use that part.
    static MAPPED: LazyLock<u64> = LazyLock::new(|| {
        field(&read(Path::new("/proc/self/status")).unwrap_or_default(), "VmSize:").unwrap_or(0) << 10
    });
    let address_space = getrlimit(Resource::As).current.map(|bytes| (bytes.saturating_sub(*MAPPED) >> 20).max(1) << 20);
    [(address_space, "the address space that ulimit -v leaves free"), (getrlimit(Resource::Data).current, "ulimit -d")]
}

/// Returns the bytes that this process can get without taking them from another, and what limits them.
#[must_use]
pub fn available() -> Option<(u64, &'static str)> {
    let limits = beside_others(&read).into_iter().chain(of_process());
    limits.filter_map(|(bytes, source)| Some((bytes?, source))).min()
}

/// Returns what the processes leave of the machine and of the cgroup. Caches count as free, even those of ZFS.
fn beside_others(read: &dyn Fn(&Path) -> Option<String>) -> [(Option<u64>, &'static str); 2] {
    let machine = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let [total, swap, used] = ["MemTotal:", "SwapFree:", "AnonPages:"].map(|label| field(&machine, label));
    let of_machine = total.map(|total| (total + swap.unwrap_or(0)).saturating_sub(used.unwrap_or(0)) << 10);
    let used = own_cgroups(read).into_iter().filter_map(|(mount, own)| {
        field(&read(&own.join("memory.stat"))?, if mount.is_version_2 { "anon " } else { "total_rss " })
    });
    let of_cgroup = of_cgroup(read).map(|limit| limit.saturating_sub(used.max().unwrap_or(0)));
    [(of_machine, "the machine's free memory"), (of_cgroup, "the free memory of the cgroup")]
}

/// Reads a file of the kernel. The name of any mount point, or of the program, may be other than UTF-8.
fn try_read(path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

fn read(path: &Path) -> Option<String> {
    try_read(path).ok()
}

/// Returns the number after `label` at the start of a line.
fn field(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse().ok())
}

/// Returns each hierarchy that can limit memory, with the directory of this process's cgroup in it.
fn own_cgroups(read: &dyn Fn(&Path) -> Option<String>) -> Vec<(Mount, PathBuf)> {
    let [groups, mounts] =
        ["cgroup", "mountinfo"].map(|name| read(&Path::new("/proc/self").join(name)).unwrap_or_default());
    mounts
        .lines()
        .filter_map(Mount::parse)
        .filter_map(|mount| mount.directory(&groups).map(|own| (mount, own)))
        .collect()
}

/// Returns the lowest memory limit of this process's cgroup and its ancestors, in version 1 or 2.
fn of_cgroup(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::new();
    for (mount, own) in own_cgroups(read) {
        if mount.is_version_2 {
            // Above `memory.high` the kernel throttles the process so much that it would lose its quorum.
            let directories = own.ancestors().take_while(|directory| directory.starts_with(&mount.point));
            let files = directories.flat_map(|directory| ["memory.max", "memory.high"].map(|f| directory.join(f)));
            limits.extend(files.filter_map(|file| field(&read(&file)?, "")));
        } else {
            // The hierarchical limit includes the ancestors, even those that a container cannot see.
            let files = [("memory.limit_in_bytes", ""), ("memory.stat", "hierarchical_memory_limit ")];
            limits.extend(files.iter().filter_map(|(file, label)| field(&read(&own.join(file))?, label)));
        }
    }
    limits.into_iter().min()
}

/// A mounted cgroup hierarchy that can limit memory.
struct Mount {
    /// The cgroup that is visible at the mount point.
    root: PathBuf,
    point: PathBuf,
    is_version_2: bool,
}

impl Mount {
    /// Parses a line of `proc_pid_mountinfo(5)`. Returns `None` for any other kind of mount.
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let is_version_2 = match file_system.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => true,
            ["cgroup", _, options] if has_memory(options) => false,
            _ => return None,
        };
        let unescape = |path: &str| PathBuf::from(path.replace("\\040", " ").replace("\\134", "\\"));
        let mut paths = mount.split(' ').skip(3).map(unescape);
        Some(Self { root: paths.next()?, point: paths.next()?, is_version_2 })
    }

    /// Returns the directory of this process's cgroup, given the text of `/proc/self/cgroup`.
    fn directory(&self, groups: &str) -> Option<PathBuf> {
        let mut entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (_, path) =
            entries.find(|(names, _)| if self.is_version_2 { names.is_empty() } else { has_memory(names) })?;
        Some(self.point.join(Path::new(path).strip_prefix(&self.root).ok()?))
    }
}

fn has_memory(controllers: &str) -> bool {
    controllers.split(',').any(|name| name == "memory")
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let of_process = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
        of_cgroup(&|path| {
            let mut all = of_process.iter().chain(files);
            all.find(|(name, _)| Path::new("/sys/fs/cgroup").join(name) == path).map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn version_2_takes_the_lowest_limit_up_to_the_root() {
        let groups = "0::/system.slice/quorate.service\n";
        let own = ("system.slice/quorate.service/memory.max", "max\n");
        assert_eq!(limit(groups, VERSION_2, &[own]), None);
        let slice = ("system.slice/memory.max", "5000\n");
        assert_eq!(limit(groups, VERSION_2, &[own, slice, ("user.slice/memory.max", "1\n")]), Some(5000));
        let high = ("system.slice/quorate.service/memory.high", "4000\n");
        assert_eq!(limit(groups, VERSION_2, &[own, slice, high]), Some(4000));
        assert_eq!(limit("0::/\n", VERSION_2, &[("memory.max", "3000\n")]), Some(3000), "in a cgroup namespace");
    }

    #[test]
    fn other_processes_reduce_what_is_available_and_caches_do_not() {
        let files = [
            ("/proc/meminfo", "MemTotal: 900 kB\nMemAvailable: 1 kB\nSwapFree: 100 kB\nAnonPages: 300 kB\n"),
            ("/proc/self/cgroup", "0::/\n"),
            ("/proc/self/mountinfo", VERSION_2),
            ("/sys/fs/cgroup/memory.max", "5000\n"),
            ("/sys/fs/cgroup/memory.stat", "anon 3000\nfile 1900\n"),
        ];
        let read = |path: &Path| files.iter().find(|(name, _)| path == Path::new(name)).map(|(_, text)| (*text).into());
        assert_eq!(beside_others(&read).map(|(bytes, _)| bytes), [Some(700 << 10), Some(2000)]);
    }

    #[test]
    fn a_mount_point_that_is_not_utf_8_hides_no_other() {
        let file = std::env::temp_dir().join(format!("quorate-mountinfo-{}", std::process::id()));
        fs::write(&file, [b"29 24 0:25 / /mnt/caf\xe9 rw - tmpfs tmpfs rw\n", VERSION_2.as_bytes()].concat()).unwrap();
        let mounts = read(&file);
        fs::remove_file(&file).unwrap();
        assert_eq!(limit("0::/\n", &mounts.unwrap(), &[("memory.max", "3000\n")]), Some(3000));
    }

    #[test]
    fn version_1_is_found_in_a_container_that_sees_only_its_own_group() {
        let groups = "5:cpu,cpuacct:/docker/ab\n4:memory:/docker/ab\n0::/\n";
        let mounts = "31 30 0:27 /docker/ab /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
                      32 30 0:28 /docker/ab /sys/fs/cgroup/memory ro master:9 - cgroup cgroup rw,memory\n";
        let own = ("memory/memory.limit_in_bytes", "9000\n");
        assert_eq!(limit(groups, mounts, &[own]), Some(9000));
        let parent = ("memory/memory.stat", "cache 1\nhierarchical_memory_limit 7000\n");
        assert_eq!(limit(groups, mounts, &[own, parent]), Some(7000));
        assert_eq!(limit("", "nonsense - \n - cgroup2\n", &[own]), None);
    }
}
