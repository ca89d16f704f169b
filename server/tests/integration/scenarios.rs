//! Every file under `scenarios/` yields its expected result, reaches its case, and has the same run after it is written
//! again. The files of the releases test schema 1 and its conversion.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_sim::catalogue;
use quorate_sim::scenario::Scenario;
use quorate_sim_cli::{renew, seed_run};

use crate::support::{TempDir, quorate};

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
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").join("scenarios")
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

#[test]
fn all() {
    let mut failures = Vec::new();
    for (name, scenario) in scenarios() {
        assert!(name.ends_with(&format!("/{}.json", scenario.name)), "{name}: the scenario has another name");
        failures.extend(renew::flaw(&scenario).map(|flaw| format!("{name}: {flaw}")));
        let written = Scenario::parse(&name, &scenario.to_text()).unwrap_or_else(|problem| panic!("{problem}"));
        assert_eq!(written.expect, scenario.expect, "{name}");
        let digest = |scenario: &Scenario| seed_run::run(&scenario.spec, None, false).outcome.map(|o| o.digest);
        if written.spec != scenario.spec && digest(&written) != digest(&scenario) {
            failures.push(format!("{name}: the digest changes when the file is written again"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A file without either would still pass once its faults miss.
#[test]
fn every_file_names_its_case_or_its_planted_bug() {
    for (name, Scenario { expect, .. }) in scenarios().iter().filter(|(name, _)| !name.starts_with("examples/")) {
        let is_named = !expect.reaches().is_empty() || expect.planted_bugs().next().is_some();
        assert!(is_named, "{name}: add expect.reaches or expect.mutants");
    }
}

/// A case that no file reaches may be one that nothing can.
#[test]
fn every_case_has_a_file() {
    let named: BTreeSet<String> = scenarios().iter().flat_map(|(_, s)| s.expect.reaches().to_vec()).collect();
    let unused: Vec<_> = quorate_sim::internal::cases().filter(|(case, _)| !named.contains(*case)).collect();
    assert!(unused.is_empty(), "no file names {unused:?}");
}

#[test]
fn files_run_the_default_server_unless_they_say_so() {
    for (name, Scenario { spec, note, .. }) in scenarios() {
        assert_eq!(spec.setting("tolerates_stalls"), None, "{name}");
        let has_fast_detection = spec.setting("leader_timeout") != Some(0);
        assert!(has_fast_detection || note.contains("ithout fast detection"), "{name}");
        assert!(spec.limits.failover_hold_ms > 0 || note.contains("ithout seamless failover"), "{name}");
    }
}

/// The released files that keep their verdict, but miss a count that depends on the timing of their release's server.
const MISSED_COUNTS: [(&str, &str, &str); 1] =
    [("0.2.0", "leader-counts-echo-since-last-heartbeat.json", "expect.min_faults")];

/// The scenario files and frozen runs of every release still load and keep their verdict, and converting them to
/// schema 2 keeps their run (`tests/vectors/releases/README.md`).
#[test]
fn files_of_earlier_releases() {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let dir = TempDir::new("released-scenarios");
    // `all` replays the files that have not changed since.
    let mut current = Vec::new();
    files(&manifest_dir.join("../scenarios"), &mut current);
    let mut seen: BTreeSet<_> = current.iter().map(|path| std::fs::read(path).expect("readable")).collect();
    for release in ["33ea2f6", "86d3871", "0.2.0", "0.3.0"] {
        let (root, mut list) = (dir.join(release), Vec::new());
        std::fs::create_dir_all(&root).expect("writable");
        let archive = manifest_dir.join(format!("tests/vectors/releases/{release}/scenarios.tar.gz"));
        assert!(Command::new("tar").arg("-xzf").arg(archive).current_dir(&root).status().expect("tar runs").success());
        files(&root, &mut list);
        assert!(list.len() > 150, "only {} files of {release}", list.len());
        for path in list {
            let bytes = std::fs::read(&path).expect("readable");
            if !seen.insert(bytes) {
                continue;
            }
            let out = quorate().args(["sim", "replay", "--json"]).arg(&path).output().expect("the binary runs");
            let text = String::from_utf8_lossy(&out.stdout) + String::from_utf8_lossy(&out.stderr);
            let missed = MISSED_COUNTS.iter().find(|(of, file, _)| *of == release && path.ends_with(file));
            assert_eq!(out.status.code(), Some(if missed.is_some() { 7 } else { 0 }), "{release}: {text}");
            if let Some((.., count)) = missed {
                let result: serde_json::Value = serde_json::from_slice(&out.stdout).expect("one line of JSON");
                let differences = result["differences"].as_array().expect("a list");
                assert!(differences.iter().all(|d| d.as_str().is_some_and(|d| d.contains(count))), "{text}");
            }
            let name = path.display().to_string();
            let parse = |text: &str| Scenario::parse(&name, text).unwrap_or_else(|problem| panic!("{problem}"));
            let scenario = parse(&std::fs::read_to_string(&path).expect("readable"));
            let converted = parse(&scenario.to_text());
            assert_eq!(converted.expect, scenario.expect, "{name}");
            let digest = seed_run::run(&converted.spec, None, false).outcome.expect("no panic").digest;
            assert!(text.contains(&format!(r#""digest":"{digest:#018x}""#)), "{name}: conversion changes the run");
        }
    }
    let replayed = seen.len() - current.len();
    assert!(replayed > 150, "only {replayed} files were run");
}

/// The test `planted_bugs` of `quorate-sim-cli` checks that the files kill their bugs.
#[test]
fn every_planted_bug_has_a_file_that_the_table_names() {
    let (scenarios, table) =
        (scenarios(), std::fs::read_to_string(root().join("../sim/MUTANTS.md")).expect("readable"));
    for row in catalogue::rows().filter(|row| row.is_planted()) {
        let advice = format!("{}: run `quorate sim renew` in a build with `--features mutants`", row.id);
        let files = scenarios.iter().filter(|(_, scenario)| scenario.expect.planted_bugs().any(|id| id == row.id));
        let files: Vec<&str> = files.map(|(name, _)| &**name).collect();
        assert!(!files.is_empty(), "no file for {advice}");
        assert!(row.rare().is_none_or(|file| files.contains(&file)), "{}: not {:?}", row.id, row.rare());
        let line = table.lines().find(|line| line.starts_with(&format!("| {} |", row.id))).unwrap_or_default();
        let linked: Vec<&str> =
            line.split("(../scenarios/").skip(1).filter_map(|rest| rest.split(')').next()).collect();
        assert_eq!(linked, files, "the table is out of date for {advice}");
    }
}
