//! `.ci/run changed` leaves out only the stages that a change cannot affect.

use std::process::Command;

fn stages_of(path: &str) -> Vec<String> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/stages.sh");
    let out = Command::new("bash").args(["-c", r#"source "$0" && stages_of "$1""#, script, path]).output().unwrap();
    String::from_utf8(out.stdout).unwrap().split_whitespace().map(String::from).collect()
}

#[test]
fn what_everything_builds_on_affects_every_stage() {
    let gate = include_str!("../../../.ci/run");
    let defined = gate.lines().filter_map(|line| line.strip_prefix("stage_")?.strip_suffix("() {"));
    let mut all: Vec<_> = defined.filter(|name| *name != "tidy").collect();
    all.sort_unstable();
    for path in ["core/src/lib.rs", "sim/src/lib.rs", "sim/examples/campaign.rs", "Cargo.lock", ".ci/run", "unknown"] {
        let mut stages = stages_of(path);
        stages.sort_unstable();
        assert_eq!(stages, all, "{path}");
    }
}

#[test]
fn a_path_affects_the_stages_that_read_it() {
    for (path, affected, spared) in [
        ("server/console/src/page/list.js", "console", "planted-bugs"),
        ("sim/cli/src/fuzz.rs", "seeds", "planted-bugs"),
        ("sim/cli/tests/integration/main.rs", "tests", "clients"),
        ("scenarios/corpus.txt", "seeds", "lints"),
        ("docs/limits.md", "clients", "lints"),
        ("docs/examples/pytest/lock.py", "pytest-plugin", "lints"),
        ("server/tests/data/export-1.json", "clients", "lints"),
        ("tests/clients/session.py", "clients", "tests"),
        ("CHANGELOG.md", "tidy", "tests"),
    ] {
        let has = |stage| stages_of(path).iter().any(|name| name == stage);
        assert!(has(affected) && !has(spared), "{path}: {:?}", stages_of(path));
    }
}
