//! Finds flags in the files of ZooKeeper's service, and in Java's argument files. They are only reported: a server must
//! not depend on a file that is removed with ZooKeeper.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_support::input::{self, Limit};

use super::unapplied::{Reason, Unapplied};
use super::{Found, is_same_file};
use crate::problem::Origin;

const UNITS: [&str; 3] = ["zookeeper.service", "zookeeper-server.service", "confluent-zookeeper.service"];
/// The directories of systemd's units, in order of decreasing precedence.
const UNIT_DIRECTORIES: [&str; 3] = ["etc/systemd/system", "usr/lib/systemd/system", "lib/systemd/system"];
/// The files that the init scripts of packages read, and the configuration files with which they start ZooKeeper.
const DEFAULTS: [&str; 3] = ["etc/default/zookeeper", "etc/sysconfig/zookeeper", "etc/conf.d/zookeeper"];
const PACKAGED_CONFIGURATIONS: [&str; 2] = ["etc/zookeeper/conf/zoo.cfg", "etc/zookeeper/zoo.cfg"];
/// The maximum number of argument files that are read.
const ARGUMENT_FILES_MAX: usize = 16;

/// Returns the files from which these flags make a JVM read more flags.
pub(super) fn argument_files<'a>(flags: impl Iterator<Item = &'a str>) -> BTreeSet<PathBuf> {
    let paths = flags.filter_map(|flag| flag.strip_prefix('@').or_else(|| flag.strip_prefix("-XX:VMOptionsFile=")));
    paths.take(ARGUMENT_FILES_MAX).map(PathBuf::from).collect()
}

/// Returns the files of the services that start ZooKeeper with this configuration file.
pub(super) fn files_of(root: &Path, configuration: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    if PACKAGED_CONFIGURATIONS.iter().any(|path| is_same_file(&root.join(path), configuration)) {
        files.extend(DEFAULTS.map(|path| root.join(path)));
    }
    for name in UNITS {
        let places = UNIT_DIRECTORIES.map(|directory| root.join(directory).join(name));
        let Some(unit) = places.iter().find(|place| place.exists()) else { continue };
        let drop_ins = std::fs::read_dir(places[0].with_extension("service.d")).into_iter().flatten().flatten();
        let drop_ins = drop_ins.map(|entry| entry.path()).filter(|path| path.extension() == Some("conf".as_ref()));
        let mut parts: Vec<PathBuf> = drop_ins.chain([unit.clone()]).collect();
        let text = parts.iter().filter_map(|path| read(path).ok()).collect::<Vec<_>>().join("\n");
        let lines = || settings(&text).map(|(_, line)| line);
        let paths =
            lines().flat_map(|line| line.split([' ', '=', '"', '\'', ';'])).filter(|word| word.starts_with('/'));
        if paths.map(Path::new).any(|path| is_same_file(&configuration_of(path), configuration)) {
            let named = lines().filter_map(|line| line.strip_prefix("EnvironmentFile="));
            parts.extend(named.map(|path| PathBuf::from(path.trim_start_matches('-'))));
            files.append(&mut parts);
        }
    }
    files
}

/// Returns the configuration file that a path in a unit stands for.
fn configuration_of(path: &Path) -> PathBuf {
    match path.file_name().and_then(|name| name.to_str()) {
        Some("zkServer.sh") => path.with_file_name("../conf/zoo.cfg"),
        Some("environment" | "java.env") => path.with_file_name("zoo.cfg"),
        _ if path.is_dir() => path.join("zoo.cfg"),
        _ => path.to_owned(),
    }
}

/// Notes the flags in a file, if it exists.
pub(super) fn scan(path: &Path, found: &mut Found) {
    if !path.is_file() {
        return;
    }
    match read(path) {
        Ok(text) => {
            let lines = settings(&text).filter(|(_, line)| line.contains("-D") && !line.contains("CLIENT_JVMFLAGS="));
            let origin = |at: usize| Origin::Line(path.display().to_string(), at + 1);
            found.unapplied.extend(lines.map(|(at, line)| Unapplied::of(origin(at), Reason::Elsewhere, line)));
        }
        Err(e) => found.note_unreadable(path, &e),
    }
}

fn read(path: &Path) -> Result<String, String> {
    let bytes = input::read(path, Limit::CONFIGURATION).map_err(|e| e.to_string())?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the lines that are not comments, with their indices.
fn settings(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.starts_with(['#', ';']))
}
