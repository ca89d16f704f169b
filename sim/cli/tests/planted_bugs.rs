//! The scenario files still catch the planted bugs that they were written for, and `quorate sim renew` repairs
//! those that do not.

use std::path::{Path, PathBuf};

use clap::Parser;
use quorate_sim::scenario::Scenario;
use quorate_sim_cli::args::Sim;
use quorate_sim_cli::{SimExit, renew};

fn scenarios(dir: &Path, out: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("readable").path();
        match path.is_dir() {
            true => scenarios(&path, out),
            false if path.extension().is_some_and(|e| e == "json") && !path.ends_with("schema.json") => out.push(path),
            false => {}
        }
    }
    out.sort();
}

fn read(path: &Path) -> Scenario {
    let text = std::fs::read_to_string(path).expect("readable");
    Scenario::parse(&path.display().to_string(), &text).unwrap_or_else(|problem| panic!("{problem}"))
}

#[test]
fn files_find_the_bugs_that_they_name() {
    let mut list = Vec::new();
    scenarios(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios"), &mut list);
    list.retain(|path| read(path).expect.planted_bugs().next().is_some());
    assert!(list.len() > 100, "only {} scenario files name a planted bug", list.len());
    let flaw = |path: &PathBuf| Some(format!("{}: {}", path.display(), renew::flaw(&read(path))?));
    let failures: Vec<String> = list.iter().filter_map(flaw).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Writes a short scenario with these further keys and renews it. Returns whether it has changed, and the result.
fn renewed(name: &str, keys: &str, budget: &str, exit: SimExit) -> (bool, Scenario) {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        sim: Sim,
    }
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("renew-{}", name.replace('/', "-")));
    let file = dir.join(name).with_extension("json");
    let text = format!(r#"{{"schema": "quorate-scenario/2", "note": "The story.", "duration": "1s", {keys}}}"#);
    std::fs::create_dir_all(file.parent().expect("a directory")).expect("writable");
    std::fs::write(&file, &text).expect("writable");
    let [path, out] = [&file, &dir].map(|path| path.to_str().expect("UTF-8"));
    let line = Line::parse_from(["sim", "renew", path, "--budget", budget, "--out", out]);
    assert_eq!(quorate_sim_cli::sim(&line.sim), exit.into());
    let result = (std::fs::read_to_string(&file).expect("readable") != text, read(&file));
    std::fs::remove_dir_all(dir).expect("removable");
    result
}

#[test]
fn a_file_that_kills_its_bug_is_left_alone() {
    let keys = r#""expect": {"mutants": {"K01": ["Z13"]}}"#;
    assert!(!renewed("current", keys, "1s", SimExit::Clean).0);
}

#[test]
fn a_fault_that_misses_is_moved_and_the_story_stays() {
    let keys = r#""faults": [{"at": "503ms", "do": "crash", "node": "s1"}], "expect": {"reaches": ["power-loss-before-fsync"]}"#;
    let (has_changed, scenario) = renewed("missed", keys, "10m", SimExit::Clean);
    assert!(has_changed);
    assert_eq!((&*scenario.note, renew::flaw(&scenario)), ("The story.", None));
    assert_eq!((scenario.spec.faults.explicit.len(), scenario.expect.reaches().len()), (1, 1));
}

#[test]
fn only_a_generated_file_is_replaced_by_another_run() {
    // Without clients, nothing is acknowledged.
    let keys = r#""topology": {"clients": 0}, "workload": false, "expect": {"mutants": {"K01": ["Z13"]}}"#;
    assert!(!renewed("story", keys, "1s", SimExit::Unexpected).0);
    let (_, scenario) = renewed("mutants/K01-ack-waits-for-fsync", keys, "10s", SimExit::Clean);
    assert!(scenario.note.contains("Planted bug K01") && scenario.expect.planted_bugs().eq(["K01"]));
    assert_eq!(renew::flaw(&scenario), None);
}

#[test]
fn a_run_that_fails_without_a_planted_bug_is_not_varied_away() {
    let keys = r#""checks": {"beyond_fault_model": true}, "topology": {"servers": 1}, "faults": [
        {"at": "200ms", "do": "lying-disk", "node": "s1"}, {"at": "800ms", "do": "crash", "node": "s1", "for": "100ms"}]"#;
    assert!(!renewed("failing", keys, "1s", SimExit::Violation).0);
}
