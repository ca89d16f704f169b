//! The scenario files and saved runs of every release open, and keep their verdicts (`tests/vectors/releases/README.md`).

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_sim::scenario::{Scenario, json_schema};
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

/// The expectations that depend on the timing of the release that wrote the file.
const TIMED: [&str; 6] = ["min_", "reaches", "trace_hash", "longest_outage", "acknowledged_writes", "leader_changes"];

/// The runs in which most voters cannot trust their disks. They wait for an operator, whom only some of them have.
const WAITING: [&str; 14] = [
    "doubtful-voter-counts-once-all-vote",
    "election-needing-every-vote-ends-on-slow-network",
    "emptied-server-stays-empty-after-a-crash",
    "emptied-server-without-history-is-not-damaged",
    "empty-majority-waits-for-every-vote",
    "epoch-of-two-lost-disks-is-not-used-again",
    "most-of-five-disks-replaced",
    "only-intact-voter-wins-once-all-vote",
    "only-voter-with-data-becomes-leader",
    "promoted-observer-is-no-spare-voter",
    "seed-146",
    "seed-149",
    "two-empty-servers-wait-for-the-third",
    "two-of-three-disks-replaced",
];

/// The runs that expect a rate limit to delay a request for more than a quarter of its session's timeout.
const DELAYED: [&str; 2] = ["disconnected-client-delays-no-write.json", "rate-limited-session-stays-alive.json"];

/// Reads every file in `dir`, and replays those whose runs are not among the `seen` ones.
fn assert_verdicts(dir: &Path, seen: &mut Vec<Scenario>) {
    let mut list = Vec::new();
    for path in files(dir) {
        let mut run = read(&path);
        assert_eq!(parse(&path, &run.to_text()).to_text(), run.to_text(), "{path:?}");
        (run.name, run.note) = Default::default();
        if !seen.contains(&run) {
            list.push((path, run.expect.verdict.clone()));
            seen.push(run);
        }
    }
    assert!(!list.is_empty(), "{dir:?}");
    let names = list.iter().map(|(path, _)| path.to_str().unwrap());
    let out = run_sim(&Vec::from_iter(["replay", "--json", "--jobs", "2"].into_iter().chain(names)));
    let results = json_lines(&out.stdout);
    assert_eq!(results.len(), list.len() + 1, "{}", output_text(&out));
    let is_timed = |text: &str| TIMED.iter().any(|key| text.contains(&format!("expect.{key}")));
    let changed = list.iter().zip(&results).filter(|((path, verdict), result)| {
        let is_sound = result["verdict"] == "inconclusive" || result["verdict"] == "pass";
        if is_sound && WAITING.iter().any(|name| path.ends_with(format!("{name}.json"))) {
            return false;
        }
        let differences = result["differences"].as_array().unwrap();
        let is_delayed = DELAYED.iter().any(|name| path.ends_with(name));
        result["verdict"] != *verdict || !(is_delayed || differences.iter().filter_map(Value::as_str).all(is_timed))
    });
    let describe = |((path, _), result): (&(PathBuf, String), &Value)| format!("{path:?}: {}", result["differences"]);
    assert_eq!(changed.map(describe).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn scenario_files_keep_their_verdicts() {
    let mut seen = Vec::new();
    for release in ["33ea2f6", "86d3871", "0.2.0", "0.3.0", "0.4.0"] {
        let dir = unpack(&format!("{release}/scenarios.tar.gz"));
        assert!(files(&dir).len() > 150, "{release}");
        assert_verdicts(&dir, &mut seen);
    }
}

#[test]
fn saved_runs_of_earlier_generators_keep_their_verdicts() {
    assert_verdicts(&kept("generator-1"), &mut Vec::new());
    for generator in ["generator-1", "generator-2"] {
        assert_verdicts(&unpack(&format!("{generator}/draws.tar.gz")), &mut Vec::new());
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
    let dropped = ["generator", "typed", "tolerates_stalls"];
    for stored in fs::read_to_string(kept("schema-2/words.txt")).unwrap().split_whitespace() {
        let upgraded = if stored == "excused" { "inconclusive" } else { stored };
        assert!(words.remove(upgraded) || dropped.contains(&stored), "files of 0.3.0 may contain {stored}");
    }
    let samples: String = files(&kept("schema-2")).iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    words.retain(|word| !samples.contains(&format!("{word:?}")));
    assert!(words.is_empty(), "add a file with {words:?} to tests/vectors/releases/schema-2");
}
