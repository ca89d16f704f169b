//! The scenario files and seeds of earlier releases keep their meaning (`tests/vectors/releases/README.md`).

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_sim::RunSpec;
use quorate_sim::generate::Version;
use quorate_sim::scenario::{Scenario, json_schema};
use quorate_sim_cli::seed_run;
use serde_json::Value;

use crate::support::{TempDir, json_lines, output_text, run_sim, sim_succeeds};

fn kept(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/releases").join(name)
}

/// Returns the scenario files below `dir`, in order.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries: BTreeSet<_> = dir.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    let all = entries.into_iter().flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] });
    all.filter(|path| path.extension().is_some_and(|end| end == "json") && !path.ends_with("schema.json")).collect()
}

fn unpack(archive: &str) -> TempDir {
    let dir = TempDir::new("released");
    assert!(Command::new("tar").arg("-xzf").arg(kept(archive)).current_dir(&*dir).status().unwrap().success());
    dir
}

fn parse(path: &Path, text: &str) -> Scenario {
    Scenario::parse(&path.display().to_string(), text).unwrap_or_else(|problem| panic!("{problem}"))
}

fn read(path: &Path) -> Scenario {
    parse(path, &fs::read_to_string(path).unwrap())
}

/// The released files that keep their verdict, but miss a count or a case that depends on the timing of their release's server.
const MISSED_COUNTS: [(&str, &str, &str); 17] = [
    ("86d3871", "a-doubt-that-ends-at-the-deadline.json", "expect.min_faults"),
    ("0.2.0", "leader-counts-echo-since-last-heartbeat.json", "expect.min_faults"),
    ("0.2.0", "election-needing-every-vote-gets-extra-time.json", "expect.min_faults"),
    ("0.3.0", "election-needing-every-vote-ends-on-slow-network.json", "expect.reaches"),
    ("0.3.0", "torn-write-keeps-bare-quorum-available.json", "expect."),
    ("0.3.0", "split-ensembles-may-use-one-epoch.json", "expect.reaches"),
    ("0.3.0", "connections-are-held-through-a-long-stall.json", "expect.reaches"),
    ("0.3.0", "kept-connection-waits-out-the-next-fault.json", "expect.reaches"),
    ("0.3.0", "move-record-waits-for-two-slow-disks.json", "expect.reaches"),
    ("0.3.0", "snapshot-config-counts-beside-inherited-one.json", "expect.reaches"),
    ("0.3.0", "repromoted-voter-reports-following.json", "expect.reaches"),
    ("0.3.0", "vote-stands-after-the-result.json", "expect.reaches"),
    ("0.3.0", "final-connection-attempt-outlasts-the-election.json", "expect.reaches"),
    ("0.3.0", "backup-applies-retention-after-a-late-gap.json", "expect.reaches"),
    ("0.3.0", "pass-waits-for-a-complete-check.json", "expect.reaches"),
    ("0.3.0", "purge-reads-snapshot-that-is-replaced.json", "expect.reaches"),
    ("0.3.0", "changed-probe-looks-like-election.json", "expect.reaches"),
];

#[test]
fn files_keep_their_verdicts_also_when_they_are_converted() {
    let mut seen = Vec::new();
    for release in ["33ea2f6", "86d3871", "0.2.0", "0.3.0", "0.4.0"] {
        let dir = unpack(&format!("{release}/scenarios.tar.gz"));
        let mut list = files(&dir);
        assert!(list.len() > 150, "only {} files of {release}", list.len());
        // Every file is read, but a run that two releases share is replayed once.
        list.retain(|path| {
            let run = Scenario { name: String::new(), note: String::new(), ..read(path) };
            let is_new = !seen.contains(&run);
            seen.extend(is_new.then_some(run));
            is_new
        });
        let names = list.iter().map(|path| path.to_str().unwrap());
        let out = run_sim(&Vec::from_iter(["replay", "--json", "--jobs", "2"].into_iter().chain(names)));
        let (results, missed) = (json_lines(&out.stdout), MISSED_COUNTS.iter().filter(|(of, ..)| *of == release));
        assert_eq!(results.len(), list.len() + 1, "{release}: {}", output_text(&out));
        for (path, result) in list.iter().zip(&results) {
            let differences = result["differences"].as_array().unwrap().iter().filter_map(Value::as_str);
            let is_known =
                |text: &&str| missed.clone().any(|(_, file, key)| path.ends_with(file) && text.contains(key));
            assert_eq!(differences.filter(|text| !is_known(text)).count(), 0, "{release}: {result}");
            let scenario = read(path);
            let converted = parse(path, &scenario.to_text());
            assert_eq!(converted.expect, scenario.expect, "{path:?}");
            if converted.spec != scenario.spec {
                let digest = seed_run::run(&converted.spec, None, false).outcome.unwrap().digest;
                assert_eq!(result["digest"], format!("{digest:#018x}"), "{path:?}: conversion changes the run");
            }
        }
        let summary = &results[list.len()];
        assert_eq!(summary["failed"], missed.count(), "{release}: {summary}");
        assert_eq!(out.status.code(), Some(if summary["failed"] == 0 { 0 } else { 7 }), "{release}: {summary}");
    }
}

#[test]
fn frozen_generators_draw_what_releases_drew() {
    for version in [Version::V1, Version::V2] {
        let dir = unpack(&format!("generator-{version}/draws.tar.gz"));
        let loose = if version == Version::V1 { files(&kept("generator-1")) } else { Vec::new() };
        assert!(files(&dir).len() >= 90);
        for saved in files(&dir).iter().chain(&loose).map(|path| read(path)) {
            let drawn = Scenario { spec: RunSpec::generated(version, saved.spec.seed), ..saved.clone() };
            assert_eq!(drawn.to_text(), saved.to_text(), "generator {version} is frozen; change only the current one");
        }
    }
}

/// In the first, nine snapshots are taken between two purges. In the second, a sync takes longer than L2 normally allows.
#[test]
fn slow_seeds_of_generator_1_raise_no_false_alarm() {
    for spec in [RunSpec::seeded_without_extensions(13_074_665), RunSpec::seeded(2_009_225)] {
        let ran = seed_run::run(&spec, None, false);
        assert_eq!(ran.verdict, "pass", "{:?}", ran.violation);
    }
}

#[test]
fn samples_of_schema_2_pass() {
    sim_succeeds(&["replay", kept("schema-2").to_str().unwrap()]);
}

#[test]
fn the_manual_has_a_row_for_each_sample() {
    let manual = include_str!("../../../docs/disk-and-recovery.md");
    let is_sample = |name: &String| ["backup-", "format-", "generator-"].iter().any(|kind| name.starts_with(kind));
    let names = |dir| kept(dir).read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let first = ["commented.json", "converted.json", "frozen.json", "words.txt"];
    let extensions = names("schema-2").filter(|name| !first.contains(&&**name)).map(|name| format!("schema-2/{name}"));
    for name in names("").filter(is_sample).chain(extensions) {
        assert!(manual.contains(&format!("`server/tests/vectors/releases/{name}`")), "{name}");
    }
}

/// Collects the keys and the enumerated words of a JSON Schema, apart from the names of the simulator's own checks.
fn collect_words(schema: &Value, words: &mut BTreeSet<String>) {
    schema.as_array().into_iter().flatten().for_each(|item| collect_words(item, words));
    for (key, value) in schema.as_object().into_iter().flatten() {
        match (&**key, value) {
            ("Case" | "Invariant" | "PlantedBug", _) => continue,
            ("properties", Value::Object(keys)) => words.extend(keys.keys().cloned()),
            ("enum", Value::Array(all)) => words.extend(all.iter().filter_map(Value::as_str).map(String::from)),
            ("const", Value::String(word)) => _ = words.insert(word.clone()),
            _ => {}
        }
        collect_words(value, words);
    }
}

#[test]
fn schema_2_loses_no_word_and_gains_none_without_a_sample() {
    let mut words = BTreeSet::new();
    collect_words(&serde_json::from_str(&json_schema()).unwrap(), &mut words);
    for released in fs::read_to_string(kept("schema-2/words.txt")).unwrap().split_whitespace() {
        assert!(words.remove(released), "files of 0.3.0 may contain {released}");
    }
    let samples: String = files(&kept("schema-2")).iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    words.retain(|word| !samples.contains(&format!("{word:?}")));
    assert!(words.is_empty(), "add a file with {words:?} to tests/vectors/releases/schema-2");
}
