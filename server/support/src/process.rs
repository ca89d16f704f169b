//! Reads process and system statistics. Some come from `/proc`; without it they are zero or empty, never an error.

use std::fs;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use rustix::system::uname;
use rustix::time::{ClockId, clock_gettime};

/// The memory usage of the machine and this process, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The total memory of the machine.
    pub total: u64,
    /// The available memory of the machine.
    pub available: u64,
    /// The resident set size of this process.
    pub resident: u64,
    /// The peak resident set size of this process.
    pub peak: u64,
}

/// Returns the memory usage of the machine and this process.
#[must_use]
pub fn memory() -> Memory {
    let machine = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let process = fs::read_to_string("/proc/self/status").unwrap_or_default();
    Memory {
        total: kilobytes(&machine, "MemTotal:"),
        available: kilobytes(&machine, "MemAvailable:"),
        resident: kilobytes(&process, "VmRSS:"),
        peak: kilobytes(&process, "VmHWM:"),
    }
}

/// Returns the resident bytes of this process that no file backs. The system can drop the others at any time.
#[must_use]
pub fn anonymous_memory() -> u64 {
    kilobytes(&fs::read_to_string("/proc/self/status").unwrap_or_default(), "RssAnon:")
}

fn kilobytes(text: &str, label: &str) -> u64 {
    let line = text.lines().find_map(|l| l.strip_prefix(label));
    line.and_then(|l| l.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0).saturating_mul(1024)
}

/// Returns the CPU time used by the calling thread.
#[must_use]
pub fn thread_cpu() -> Duration {
    cpu_time(ClockId::ThreadCPUTime)
}

/// Returns the CPU time used by this process.
#[must_use]
pub fn cpu() -> Duration {
    cpu_time(ClockId::ProcessCPUTime)
}

fn cpu_time(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}

/// Returns the start time of this process since the Unix epoch, or `None` without `/proc`.
pub fn start_time() -> Option<Duration> {
    // Read once: the boot time moves when the clock is set, and a changed start time looks like a restart.
    static START: LazyLock<Option<Duration>> = LazyLock::new(|| {
        let (machine, process) = (fs::read_to_string("/proc/stat").ok()?, fs::read_to_string("/proc/self/stat").ok()?);
        let boot = machine.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()?;
        // Field 22 counts hundredths of a second since the boot.
        let since_boot: u64 = process.rsplit(')').next()?.split_whitespace().nth(19)?.parse().ok()?;
        Some(Duration::from_secs(boot) + Duration::from_millis(10 * since_boot))
    });
    *START
}

/// Returns the number of open file descriptors.
#[must_use]
pub fn open_files() -> i64 {
    let dir = fs::read_dir(if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" });
    // Do not count the descriptor that reads the directory.
    dir.map_or(0, |dir| i64::try_from(dir.count()).unwrap_or(0) - 1)
}

/// Returns the soft limit on open file descriptors, or zero if there is none.
#[must_use]
pub fn max_files() -> i64 {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(0)
}

/// Returns the host name of this machine.
#[must_use]
pub fn host_name() -> String {
    uname().nodename().to_string_lossy().into_owned()
}

/// Returns the kernel release.
#[must_use]
pub fn os_release() -> String {
    uname().release().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    #[cfg(target_os = "linux")]
    fn this_process() {
        assert!(super::memory().resident > 0 && super::memory().total > super::memory().resident);
        assert!((1..super::memory().total).contains(&super::anonymous_memory()));
        assert!(super::memory().peak >= super::memory().resident / 2);
        assert!(super::open_files() > 2 && super::max_files() >= super::open_files());
        assert!(!super::host_name().is_empty());
        assert!(super::thread_cpu() <= super::cpu() && !super::thread_cpu().is_zero());
    }
}
