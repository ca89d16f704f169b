//! Production runs, and what `--zookeeper` shows.

use std::fs::read_to_string;

use serde_json::{Value, json};

use super::{json_lines, write};
use crate::support::{TempDir, output_text, run_sim};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios/examples/leader-dies-in-production.json");

/// Returns the example with other values for some keys.
fn example_with(changes: &Value) -> String {
    let mut file: Value = serde_json::from_str(&read_to_string(EXAMPLE).expect("readable")).expect("JSON");
    changes.as_object().into_iter().flatten().for_each(|(key, value)| file[key] = value.clone());
    file.to_string()
}

fn replay(file: &str) -> (Option<i32>, Value) {
    let out = run_sim(&["replay", file, "--zookeeper", "--json"]);
    (out.status.code(), json_lines(&out).pop().unwrap_or_else(|| panic!("{out:?}")))
}

#[test]
fn a_dead_leader_costs_only_its_own_clients_their_connections() {
    let (exit, result) = replay(EXAMPLE);
    let twins = &result["twins"];
    assert_eq!((exit, &twins["reference"], &twins["findings"]), (Some(0), &json!("model"), &json!([])), "{result}");
    let both = |figure: &str| ["quorate", "zookeeper"].map(|side| twins[side][figure].as_u64().expect("a number"));
    assert_eq!([both("closed_connections"), both("lost_sessions"), both("leader_changes")], [[2, 6], [0, 0], [1, 1]]);
}

#[test]
fn every_report_shows_both_and_calls_the_reference_a_model() {
    let dir = TempDir::new("twin-reports");
    let files = ["r.xml", "r.md", "r.html"].map(|name| dir.file(name));
    let reports = ["--zookeeper", "--junit", &files[0], "--markdown", &files[1], "--html-report", &files[2]];
    let diagram = dir.file("run.html");
    let out = run_sim(&[&["replay", EXAMPLE, "--html", &diagram][..], &reports].concat());
    let written = files.iter().chain([&diagram]).map(|file| read_to_string(file).expect("written"));
    for text in written.chain([output_text(&out)]) {
        assert!(text.contains("2 on Quorate, 6 on the model of ZooKeeper"), "{text:.2000}");
    }

    let (first, second) = (dir.file("0.json"), dir.file("1.json"));
    for (shard, report) in [("0/2", &first), ("1/2", &second)] {
        let seeds = ["fuzz", EXAMPLE, "--seeds", "0..2", "--shard", shard, "--report", report, "--zookeeper"];
        assert!(run_sim(&seeds).status.success());
    }
    let merged = json_lines(&run_sim(&["merge", &first, &second, "--json"])).pop().expect("a summary");
    let twins = &merged["twins"];
    assert_eq!((&twins["runs"], &twins["zookeeper"]["closed_connections"]), (&json!(2), &json!(12)), "{merged}");
}

/// These servers cannot sync from their logs, and a snapshot closes connections that ZooKeeper keeps. The planted bugs
/// Q130 to Q134 cover each finding.
#[test]
fn only_a_production_run_fails_for_its_twin() {
    let dir = TempDir::new("twin-option");
    for (is_production, expected) in [(true, (Some(1), json!("T2"))), (false, (Some(0), Value::Null))] {
        let changes = json!({
            "faults": [{"at": "10s", "do": "pause", "node": "leader", "for": "2s"}],
            "settings": {"production": is_production},
            "timing": {"tick": "2s", "session_timeout": "18s", "snap_count": 100_000, "window": 1},
            "limits": {"diff_log_permille": -1},
            "workload": {"rate": 40, "mix": {"set": 1}},
        });
        let (exit, result) = replay(&write(&dir.join("a.json"), &example_with(&changes)));
        let closed = |side: &str| result["twins"][side]["closed_connections"].as_u64();
        assert!(closed("quorate") > closed("zookeeper"), "{result}");
        assert_eq!((exit, result["invariant"].clone()), expected, "{result}");
    }
}

#[test]
fn production_seeds_pass() {
    let dir = TempDir::new("production-seeds");
    let seeds = ["--kind", "production", "--seeds", "0..90", "--out", &dir.file("")];
    let mut lines = json_lines(&run_sim(&[&["fuzz", "--json"][..], &seeds].concat()));
    let summary = lines.pop().expect("a summary");
    assert!(lines.len() > 3 && summary["kinds"] == json!({"production": lines.len()}), "{summary}");
    for line in lines {
        assert!(line["end_ms"].as_u64() >= Some(60_000), "{line}");
        assert_eq!(line["verdict"], "pass", "{line}");
    }
}
