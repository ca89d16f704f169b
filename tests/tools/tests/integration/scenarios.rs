//! Every file under `scenarios/` yields its expected result, reaches its case, and has the same run after it is written
//! again. In a build with planted bugs, it also detects those that it names.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::thread;

use quorate_sim::scenario::Scenario;
use quorate_sim_cli::seed_run;
use quorate_tools::{catalogue, renew};

fn files(dir: &Path, out: &mut Vec<PathBuf>) {
    let mut entries: Vec<PathBuf> =
        std::fs::read_dir(dir).expect("scenarios/ exists").map(|e| e.expect("readable").path()).collect();
    entries.sort();
    for path in entries {
        if path.is_dir() {
            files(&path, out);
        } else if path.extension().is_some_and(|e| e == "json") && !path.ends_with("schema.json") {
            out.push(path);
        }
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios")
}

/// Returns each scenario with its path below `scenarios/`.
fn scenarios() -> Vec<(String, Scenario)> {
    let mut list = Vec::new();
    files(&root(), &mut list);
    assert!(list.len() > 100, "only {} scenarios", list.len());
    let read = |path: PathBuf| {
        let name = path.strip_prefix(root()).expect("below the root").display().to_string();
        let text = std::fs::read_to_string(&path).expect("readable");
        let scenario = Scenario::parse(&name, &text).unwrap_or_else(|problem| panic!("{problem}"));
        (name, scenario)
    };
    list.into_iter().map(read).collect()
}

fn flaw(name: &str, scenario: &Scenario) -> Option<String> {
    assert!(name.ends_with(&format!("/{}.json", scenario.name)), "{name}: the scenario has another name");
    let written = Scenario::parse(name, &scenario.to_text()).unwrap_or_else(|problem| panic!("{problem}"));
    assert_eq!(written.expect, scenario.expect, "{name}");
    let digest = |scenario: &Scenario| seed_run::run(&scenario.spec, None, false).outcome.map(|o| o.digest);
    if written.spec != scenario.spec && digest(&written) != digest(scenario) {
        return Some(format!("{name}: the digest changes when the file is written again"));
    }
    renew::flaw(scenario).map(|flaw| format!("{name}: {flaw}"))
}

#[test]
fn all() {
    let (scenarios, threads) = (scenarios(), thread::available_parallelism().map_or(1, usize::from));
    let flaws: Vec<String> = thread::scope(|scope| {
        let start = |first| {
            let share = scenarios.iter().skip(first).step_by(threads);
            scope.spawn(move || Vec::from_iter(share.filter_map(|(name, scenario)| flaw(name, scenario))))
        };
        let started: Vec<_> = (0..threads).map(start).collect();
        started.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
}

/// A file without either would still pass once its faults miss.
#[test]
fn every_file_names_its_case_or_its_planted_bug() {
    for (name, Scenario { expect, .. }) in scenarios().iter().filter(|(name, _)| !name.starts_with("examples/")) {
        let is_named = !expect.reaches.is_empty() || !expect.mutants.is_empty();
        assert!(is_named, "{name}: add expect.reaches or expect.mutants");
    }
}

/// A case that no file reaches may be one that nothing can.
#[test]
fn every_case_has_a_file() {
    let named: BTreeSet<String> = scenarios().iter().flat_map(|(_, s)| s.expect.reaches.clone()).collect();
    let unused: Vec<_> = quorate_sim::check::cases().filter(|(case, _)| !named.contains(*case)).collect();
    assert!(unused.is_empty(), "no file names {unused:?}");
}

#[test]
fn files_run_the_default_server() {
    for (name, Scenario { spec, note, .. }) in scenarios() {
        let has_fast_detection = spec.setting("leader_timeout") != Some(0);
        assert!(has_fast_detection || note.contains("ithout fast detection"), "{name}");
        assert!(spec.limits.failover_hold_ms > 0 || note.contains("ithout seamless failover"), "{name}");
    }
}

/// The stage `planted-bugs` of `.ci/run` checks that the files kill their bugs.
#[test]
fn every_planted_bug_has_a_file_that_the_table_names() {
    let (scenarios, table) =
        (scenarios(), std::fs::read_to_string(root().join("../sim/MUTANTS.md")).expect("readable"));
    for row in catalogue::rows().filter(|row| row.is_planted()) {
        let advice = format!("{}: run `cargo tools-planted renew`", row.id);
        let files = scenarios.iter().filter(|(_, scenario)| scenario.expect.mutants.contains_key(&row.id));
        let files: Vec<&str> = files.map(|(name, _)| &**name).collect();
        assert!(!files.is_empty(), "no file for {advice}");
        assert!(row.rare.as_deref().is_none_or(|file| files.contains(&file)), "{}: not {:?}", row.id, row.rare);
        let line = table.lines().find(|line| line.starts_with(&format!("| {} |", row.id))).unwrap_or_default();
        let linked: Vec<&str> =
            line.split("(../scenarios/").skip(1).filter_map(|rest| rest.split(')').next()).collect();
        assert_eq!(linked, files, "the table is out of date for {advice}");
    }
}
