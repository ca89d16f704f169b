//! Every file under `scenarios/` yields its expected result, with the same run digest on typed and encoded connections
//! and after it is written again. The files of the releases test schema 1 and its conversion.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_sim::catalogue;
use quorate_sim::scenario::Scenario;
use quorate_sim_cli::{replay, seed_run};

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

#[test]
fn all() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").join("scenarios");
    let mut list = Vec::new();
    files(&root, &mut list);
    assert!(list.len() >= 10, "only {} scenarios", list.len());
    let mut failures = Vec::new();
    for path in list {
        let name = path.strip_prefix(&root).expect("below the root").display().to_string();
        let text = std::fs::read_to_string(&path).expect("readable");
        let scenario = Scenario::parse(&name, &text).unwrap_or_else(|problem| panic!("{problem}"));
        assert_eq!(
            Some(scenario.name.as_str()),
            path.file_stem().and_then(|s| s.to_str()),
            "{name}: the scenario's name must match its file name"
        );
        if scenario.spec.mutant.is_some() && !cfg!(feature = "mutants") {
            continue;
        }
        let first = seed_run::run(&scenario.spec, None, false);
        // One repetition checks both the writer and the other kind of connection.
        let converted = Scenario::parse(&name, &scenario.to_text()).unwrap_or_else(|problem| panic!("{problem}"));
        assert_eq!(converted.expect, scenario.expect, "{name}");
        let mut other = converted.spec;
        other.network.typed = !other.network.typed;
        let again = seed_run::run(&other, None, false);
        let mut differences: Vec<String> =
            replay::differences(&scenario, &first).iter().map(ToString::to_string).collect();
        // A fault without effect tests nothing, so the scenario would go stale unnoticed.
        differences.extend(first.outcome.iter().flat_map(|o| scenario.idle(o)).map(|d| d.to_string()));
        if first.outcome.as_ref().map(|o| o.digest) != again.outcome.as_ref().map(|o| o.digest) {
            differences
                .push("the digest changes with the kind of connection, or when the file is written again".into());
        }
        if !differences.is_empty() {
            let violation = first.violation.map(|v| format!("{} at {} ms: {}", v.invariant, v.at_ms, v.text));
            failures.push(format!("{name}: {differences:?} {}", violation.unwrap_or_default()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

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
    for release in ["33ea2f6", "86d3871", "0.2.0"] {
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
            assert_eq!(out.status.code(), Some(0), "{release}: {text}");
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

/// Every planted bug in the catalogue has a scenario file. `mutants.rs` checks that the file finds the bug.
#[test]
fn every_planted_bug_has_a_file() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let mut list = Vec::new();
    files(&root, &mut list);
    let mut named = Vec::new();
    for path in list {
        let name = path.strip_prefix(&root).expect("below the root").display().to_string();
        let text = std::fs::read_to_string(&path).expect("readable");
        let scenario = Scenario::parse(&name, &text).unwrap_or_else(|problem| panic!("{problem}"));
        named.extend(scenario.expect.mutants.into_keys().map(|id| (id, name.clone())));
    }
    for row in catalogue::rows().filter(|row| row.is_planted()) {
        let fits = |(id, name): &(String, String)| id == row.id && row.rare().is_none_or(|file| file == name);
        assert!(named.iter().any(fits), "no file for {} (or not {:?})", row.id, row.rare());
    }
}
