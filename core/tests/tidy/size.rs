//! Limits on the size of files, and on leftovers.

use std::collections::BTreeMap;

use crate::{files, packages, sources};

const FILE_LINES_MAX: usize = 800;

#[test]
fn files_are_short_and_have_no_leftovers() {
    for (path, text) in packages().iter().flat_map(|package| sources(package)) {
        let lines = text.lines().count();
        assert!(lines <= FILE_LINES_MAX, "{}: {lines} lines; split it by subject", path.display());
        for mark in ["todo!(", "unimplemented!(", "FIXME", "#[ignore"] {
            assert!(!text.contains(mark), "{}: {mark}", path.display());
        }
    }
}

#[test]
fn every_scenario_has_its_own_name() {
    let mut names = BTreeMap::new();
    for (path, _) in files("scenarios", "json") {
        if let Some(other) = names.insert(path.file_name().map(ToOwned::to_owned), path.clone()) {
            panic!("{} and {} have the same name", path.display(), other.display());
        }
    }
    assert!(names.len() > 100, "only {} scenario files were found", names.len());
}
