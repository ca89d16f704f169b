//! The summary of a campaign: its few lines, the faults that had no effect, and the names of faults.

use std::fs::read_to_string;

use serde_json::{Value, json};

use super::{json_lines, write};
use crate::support::{TempDir, run_sim};

fn write_file(dir: &TempDir, mut keys: Value) -> String {
    (keys["schema"], keys["duration"]) = ("quorate-scenario/2".into(), "3s".into());
    write(&dir.join("s.json"), &keys.to_string())
}

/// Returns the exit code and the standard output.
fn sim(arguments: &[&str]) -> (Option<i32>, String) {
    let out = run_sim(arguments);
    (out.status.code(), String::from_utf8_lossy(&out.stdout).into_owned())
}

/// The second fault drops the reply to the only write if `path` is `/jobs`. Its second repeat never drops any.
fn dropping(dir: &TempDir, path: &str) -> String {
    let repeat = json!({"times": 2, "every": "1500ms"});
    let faults = json!([
        {"at": "500ms", "do": "kill", "node": "follower", "for": "100ms"},
        {"at": "1s", "do": "drop-reply", "op": "create", "path": path, "repeat": repeat},
    ]);
    write_file(dir, json!({"faults": faults, "operations": [{"at": "2s", "do": "create", "path": "/jobs"}]}))
}

#[test]
fn a_summary_has_five_lines_and_coverage_needs_a_flag() {
    let dir = TempDir::new("five-lines");
    let (file, report, markdown) = (dropping(&dir, "/jobs"), dir.file("r.json"), dir.file("r.md"));
    let fuzz = ["fuzz", &file, "--seeds", "0..10", "--report", &report];
    for command in [&fuzz[..], &["merge", &report]] {
        let (exit, text) = sim(&[command, &["--markdown", &markdown]].concat());
        let labels: Vec<&str> = text.lines().filter_map(|line| line.split_whitespace().next()).collect();
        assert_eq!((exit, labels), (Some(0), vec!["passed:", "writes", "sessions", "outages", "faults"]), "{text}");
        assert!(text.contains("each listed fault did in some run"), "{text}");
        assert!(!read_to_string(&markdown).unwrap().contains("never"));
        let (_, text) = sim(&[command, &["--coverage"]].concat());
        assert!(text.contains("; never: ") && text.contains("\n  drop-reply "), "{text}");
    }
}

#[test]
fn runs_that_fail_alike_share_a_line() {
    let dir = TempDir::new("alike");
    let faults = json!([{"at": "1s", "do": "kill", "node": "leader", "for": "300ms"}]);
    let file = write_file(&dir, json!({"faults": faults, "expect": {"longest_outage": "1ms"}}));
    let (exit, text) = sim(&["fuzz", &file, "--seeds", "4..7", "--jobs", "2", "--out", &dir.file("out")]);
    let failures: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("  failure   ")).collect();
    let line =
        format!("missed expect.longest_outage in 3 runs, first with seed 4: {}", dir.file("out/quorate-seed-4.json"));
    assert_eq!((exit, failures), (Some(7), vec![line.as_str()]), "{text}");
}

#[test]
fn a_fault_that_never_takes_effect_fails_the_campaign() {
    let dir = TempDir::new("idle-step");
    let (file, reports) = (dropping(&dir, "/jbos"), ["r.xml", "r.md", "r.html"].map(|name| dir.file(name)));
    let fuzz = |more: &[&str]| sim(&[&["fuzz", &file][..], more].concat());
    let (exit, text) =
        fuzz(&["--seeds", "0..10", "--junit", &reports[0], "--markdown", &reports[1], "--html-report", &reports[2]]);
    assert!(exit == Some(5) && text.starts_with("failed: ") && text.contains(": faults[1]: "), "{text}");
    for text in reports.iter().map(|file| read_to_string(file).unwrap()).chain([text]) {
        assert!(text.contains("path /jbos had no effect") && text.contains("1 listed fault never did"), "{text}");
    }
    for accepted in [&["--seeds", "0..9"][..], &["--seeds", "0..10", "--no-floors"]] {
        let (exit, text) = fuzz(accepted);
        assert!(exit == Some(0) && text.contains("path /jbos had no effect"), "{text}");
    }

    let (resumed, shards) = (dir.file("resumed.json"), [dir.file("0.json"), dir.file("1.json")]);
    assert_eq!(fuzz(&["--seeds", "0..5", "--resume", &resumed]).0, Some(0));
    assert_eq!(fuzz(&["--seeds", "0..10", "--resume", &resumed]).0, Some(5));
    for (shard, report) in ["0/2", "1/2"].into_iter().zip(&shards) {
        assert_eq!(fuzz(&["--seeds", "0..20", "--shard", shard, "--report", report]).0, Some(0));
    }
    assert_eq!(sim(&["merge", &shards[0], &shards[1]]).0, Some(5));
    let mut lucky: Value = serde_json::from_str(&read_to_string(&shards[1]).unwrap()).unwrap();
    lucky["idle_steps"] = json!([]);
    let lucky = write(&dir.join("lucky.json"), &lucky.to_string());
    assert_eq!(sim(&["merge", &shards[0], &lucky]).0, Some(0), "an effect in one shard is enough");

    let frozen = dir.file("frozen.json");
    assert_eq!(sim(&["freeze", &file, "-o", &frozen]).0, Some(0));
    let (exit, text) = sim(&["fuzz", &frozen, "--seeds", "0..10"]);
    assert!(exit == Some(0) && text.contains("path /jbos had no effect"), "{text}");
}

#[test]
fn a_stored_summary_keeps_its_faults_without_an_effect() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/campaign-1-idle-steps/campaign.json");
    let (exit, text) = sim(&["merge", sample]);
    assert!(exit == Some(5) && text.contains("path /jbos had no effect"), "{text}");
}

#[test]
fn texts_name_faults_as_files_do_and_json_keeps_its_kinds() {
    let dir = TempDir::new("fault-names");
    let faults = json!([
        {"at": "500ms", "do": "crash", "node": "s1", "for": "100ms"},
        {"at": "1s", "do": "stop", "node": "s2", "for": "100ms"},
        {"at": "2s", "do": "restart", "node": "s1", "if_running": true},
    ]);
    let (file, page) = (write_file(&dir, json!({"faults": faults})), dir.file("r.html"));
    let (_, trace) = sim(&["replay", &file, "--trace"]);
    let (_, table) = sim(&["fuzz", &file, "--seeds", "0..1", "--coverage", "--html-report", &page]);
    let page = read_to_string(page).unwrap();
    for (name, server) in [("crash", "s1"), ("stop", "s2"), ("restart", "s1")] {
        assert!(trace.contains(&format!(" s: {name} {server}")), "the story lacks {name}: {trace}");
        assert!(trace.contains(&format!(" {name} on {server}")), "the trace lacks {name}: {trace}");
        assert!(table.contains(&format!("\n  {name} ")), "{name}: {table}");
        assert!(page.contains(&format!("<tr><td>{name}")), "{name}: {page}");
    }
    let lines = json_lines(&run_sim(&["fuzz", &file, "--seeds", "0..1", "--json"]));
    for (i, kind) in ["power-cut", "shutdown", "restart-if-running"].into_iter().enumerate() {
        assert_eq!(
            (&lines[0]["story"]["faults"][i]["kind"], &lines[1]["faults"][kind]["runs"]),
            (&json!(kind), &json!(1))
        );
    }
}
