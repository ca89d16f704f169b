//! `cargo tools-planted renew` repairs the scenario files that no longer prove what they were written for.

use std::path::Path;

use quorate_sim::scenario::Scenario;
use quorate_support::exit::SimExit;
use quorate_tools::renew;

use crate::tool;

const POWER_CUT: &str = r#""faults": [{"at": "500ms", "do": "power-cut-all", "node": "*", "for": "100ms"}]"#;

/// Writes a short scenario with these further keys and renews it. Returns whether it has changed, and what it says now.
fn renewed(name: &str, keys: &str, budget: &str, exit: SimExit) -> (bool, Scenario) {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("renew-{}", name.replace('/', "-")));
    let file = dir.join(name).with_extension("json");
    let text = format!(r#"{{"schema": "quorate-scenario/2", "note": "The story.", "duration": "1s", {keys}}}"#);
    std::fs::create_dir_all(file.parent().expect("a directory")).expect("writable");
    std::fs::write(&file, &text).expect("writable");
    let output =
        tool("renew").arg(&file).args(["--budget", budget, "--out"]).arg(&dir).output().expect("the tool runs");
    assert_eq!(output.status.code(), Some(exit as i32), "{output:?}");
    let now = std::fs::read_to_string(&file).expect("readable");
    std::fs::remove_dir_all(dir).expect("removable");
    (now != text, Scenario::parse(name, &now).unwrap_or_else(|problem| panic!("{problem}")))
}

#[test]
fn a_case_that_is_missed_or_needs_no_fault_is_a_flaw() {
    let flaw = |case: &str| {
        let keys = format!(r#""duration": "2s", {POWER_CUT}, "expect": {{"reaches": ["{case}"]}}"#);
        renew::flaw(&Scenario::parse("s.json", &format!(r#"{{"schema": "quorate-scenario/2", {keys}}}"#)).unwrap())
    };
    assert_eq!(flaw("all-lose-power"), None);
    assert!(flaw("disk-full-on-leader").unwrap().contains("run `cargo tools-planted renew`"));
    assert!(flaw("sync-diff").unwrap().contains("without its faults"));
}

#[test]
fn a_story_that_cannot_reach_its_case_is_left_to_its_author() {
    let keys = format!(r#"{POWER_CUT}, "expect": {{"reaches": ["disk-full-on-leader"]}}"#);
    assert!(!renewed("unreachable", &keys, "1s", SimExit::Unexpected).0);
}

#[test]
fn a_file_that_kills_its_bug_is_left_alone() {
    let keys = r#""expect": {"mutants": {"K01": ["Z13"]}}"#;
    let exit = if cfg!(feature = "mutants") { SimExit::Clean } else { SimExit::Usage };
    assert!(!renewed("current", keys, "1s", exit).0);
}

#[test]
fn a_fault_that_misses_is_moved_and_the_story_stays() {
    let keys = r#""faults": [{"at": "503ms", "do": "crash", "node": "s1"}], "expect": {"reaches": ["power-loss-before-fsync"]}"#;
    let (has_changed, scenario) = renewed("missed", keys, "10m", SimExit::Clean);
    assert!(has_changed);
    assert_eq!((&*scenario.note, renew::flaw(&scenario)), ("The story.", None));
    assert_eq!((scenario.spec.faults.explicit.len(), scenario.expect.reaches.len()), (1, 1));
}

#[cfg(feature = "mutants")]
#[test]
fn only_a_generated_file_is_replaced_by_another_run() {
    // Without clients, nothing is acknowledged.
    let keys = r#""topology": {"clients": 0}, "workload": false, "expect": {"mutants": {"K01": ["Z13"]}}"#;
    assert!(!renewed("story", keys, "1s", SimExit::Unexpected).0);
    let (_, scenario) = renewed("mutants/K01-ack-waits-for-fsync", keys, "10s", SimExit::Clean);
    assert!(scenario.note.contains("Planted bug K01") && scenario.expect.mutants.keys().eq(["K01"]));
    assert_eq!(renew::flaw(&scenario), None);
}

#[test]
fn a_run_that_fails_without_a_planted_bug_is_not_varied_away() {
    let keys = r#""checks": {"beyond_fault_model": true}, "topology": {"servers": 1}, "faults": [
        {"at": "200ms", "do": "lying-disk", "node": "s1"}, {"at": "800ms", "do": "crash", "node": "s1", "for": "100ms"}]"#;
    assert!(!renewed("failing", keys, "1s", SimExit::Violation).0);
}
