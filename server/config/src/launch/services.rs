//! Finds flags in the files of ZooKeeper's service, and in Java's argument files. They are only reported: a server must
//! not depend on a file that is removed with ZooKeeper.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_support::input::{self, Limit};

use super::Found;
use super::unapplied::{Reason, Unapplied};
use super::units::{Units, environment_files, instance_for};
use crate::is_same_file;
use crate::problem::Origin;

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
    let units = Units::list(root);
    let target = std::path::absolute(configuration).unwrap_or_default();
    for name in units.of_zookeeper() {
        let text = text_of(&units.files(name), "%i");
        let instance =
            name.ends_with('@').then(|| paths_in(&text).find_map(|path| instance_for(path, target.to_str()?)));
        let name = format!("{name}{}", instance.flatten().unwrap_or_default());
        let mut parts = units.files(&name);
        let text = text_of(&parts, name.split_once('@').map_or("", |(_, instance)| instance));
        // A unit that names a configuration file does not use the default one of its script.
        let names_file = paths_in(&text).any(|path| path.ends_with(".cfg"));
        let file_of = |path: &str| if names_file { path.into() } else { configuration_of(Path::new(path)) };
        if paths_in(&text).any(|path| is_same_file(&file_of(path), configuration)) {
            let values = text.lines().filter_map(|line| line.strip_prefix("EnvironmentFile")?.trim().strip_prefix('='));
            parts.extend(values.flat_map(environment_files));
            files.append(&mut parts);
        }
    }
    let mut seen = BTreeSet::new();
    files.retain(|file| seen.insert(file.canonicalize().ok()));
    files
}

/// Returns the lines of a unit's files without comments, for one instance.
fn text_of(files: &[PathBuf], instance: &str) -> String {
    let text = files.iter().filter_map(|path| read(path).ok()).collect::<Vec<_>>().join("\n");
    settings(&text).map(|(_, line)| line.replace("%I", "%i").replace("%i", instance) + "\n").collect()
}

fn paths_in(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split([' ', '\t', '\n', '=', '"', '\'', ';', '\\']);
    // A command or a file may have prefixes, such as the `-` that ignores a failure.
    words.map(|word| word.trim_start_matches(['-', '@', ':', '+', '!'])).filter(|word| word.starts_with('/'))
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
