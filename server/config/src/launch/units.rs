//! Finds the files of ZooKeeper's systemd units, by the rules of systemd.unit(5).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The search path of system units, in order of decreasing precedence.
const DIRECTORIES: [&str; 13] = [
    "etc/systemd/system.control",
    "run/systemd/system.control",
    "run/systemd/transient",
    "run/systemd/generator.early",
    "etc/systemd/system",
    "etc/systemd/system.attached",
    "run/systemd/system",
    "run/systemd/system.attached",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
    "run/systemd/generator.late",
];
const SUFFIX: &str = ".service";

/// The units and the directories of drop-ins on one machine.
pub(super) struct Units {
    /// The paths that have each name, in order of decreasing precedence, with the position of their directory.
    entries: BTreeMap<String, Vec<(usize, PathBuf)>>,
}

impl Units {
    pub(super) fn list(root: &Path) -> Self {
        let (mut entries, mut seen) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        // `lib` is usually a link to `usr/lib`, which has hundreds of units.
        let is_new = |directory: &PathBuf| real(directory).is_some_and(|real| seen.insert(real));
        for (rank, directory) in DIRECTORIES.iter().map(|directory| root.join(directory)).filter(is_new).enumerate() {
            for (name, path) in list(&directory) {
                entries.entry(name).or_default().push((rank, path));
            }
        }
        Self { entries }
    }

    /// Returns the names of ZooKeeper's services, without the suffix. One such as `zookeeper-backup` is a client's.
    pub(super) fn of_zookeeper(&self) -> BTreeSet<&str> {
        let names = self.entries.keys().filter_map(|name| name.trim_end_matches(".d").strip_suffix(SUFFIX));
        let is_server = |name: &str| name.trim_end_matches("-server").ends_with("zookeeper");
        names.filter(|name| name.split('@').next().is_some_and(is_server)).collect()
    }

    /// Returns the file of a service and its drop-ins.
    pub(super) fn files(&self, name: &str) -> Vec<PathBuf> {
        let template = name.split_inclusive('@').next().unwrap_or(name);
        let unit = self.unit(name).or_else(|| self.unit(template));
        // The drop-ins of all names that link to a unit apply.
        let is_alias = |other: &&str| unit.is_some() && self.unit(other).and_then(real) == unit.and_then(real);
        let aliases = self.entries.keys().filter_map(|other| other.strip_suffix(SUFFIX)).filter(is_alias);
        let prefixes = template.rmatch_indices('-').map(|(at, _)| &template[..=at]);
        let owners =
            [name, template].into_iter().chain(aliases).chain(prefixes).map(|owner| format!("{owner}{SUFFIX}.d"));
        let owners = owners.chain(["service.d".to_owned()]);
        let mut directories: Vec<_> = owners.filter_map(|owner| self.entries.get(&owner)).flatten().collect();
        directories.sort_by_key(|(rank, _)| *rank);
        // Of several drop-ins with one name, only the first counts.
        let all = directories.into_iter().rev().flat_map(|(_, directory)| list(directory));
        let drop_ins: BTreeMap<_, _> = all.filter(|(_, path)| path.extension() == Some("conf".as_ref())).collect();
        unit.cloned().into_iter().chain(drop_ins.into_values()).collect()
    }

    /// Returns the file of a unit as if it were not masked, because operators mask ZooKeeper when they replace it.
    fn unit(&self, name: &str) -> Option<&PathBuf> {
        let is_mask = |path: &PathBuf| !fs::metadata(path).is_ok_and(|file| file.len() > 0);
        self.entries.get(&format!("{name}{SUFFIX}"))?.iter().map(|(_, path)| path).find(|path| !is_mask(path))
    }
}

fn real(path: &PathBuf) -> Option<PathBuf> {
    fs::canonicalize(path).ok()
}

/// Returns the names and paths in a directory.
fn list(directory: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}

/// Returns the instance of a template for which a path with the specifier `%i` can lead to `target`.
pub(super) fn instance_for<'a>(path: &str, target: &'a str) -> Option<&'a str> {
    let (before, after) = path.split_once("%i")?;
    target.strip_prefix(before)?.split(['/', after.chars().next().unwrap_or('/')]).next()
}

/// Returns the files that a value of `EnvironmentFile` names. The file name may have one `*`.
pub(super) fn environment_files(value: &str) -> Vec<PathBuf> {
    let path = Path::new(value.trim().trim_start_matches('-'));
    match (path.parent(), path.file_name().and_then(|name| name.to_str()?.split_once('*'))) {
        (Some(directory), Some((before, after))) => {
            let fits = |name: &str| name.strip_prefix(before).is_some_and(|rest| rest.ends_with(after));
            list(directory).filter(|(name, _)| fits(name)).map(|(_, path)| path).collect()
        }
        _ => vec![path.to_owned()],
    }
}
