//! A campaign that is stopped, resumed and merged.

use std::process::Stdio;

use serde_json::{Value, json};

use super::{json_lines, write};
use crate::support::{Process, TempDir, assert_error, eventually, quorate, run_sim, sim_succeeds};

fn read(file: &str) -> Option<Value> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Returns the summary of a command with `--json`, without what depends on how it was run.
fn totals(arguments: &[&str]) -> Value {
    let mut summary = json_lines(&sim_succeeds(&[arguments, &["--json"]].concat())).pop().unwrap();
    for key in ["seconds", "settings", "ended"] {
        summary[key].take();
    }
    summary["service"]["longest_outage_seed"].take();
    summary
}

#[test]
fn a_resumed_campaign_has_the_totals_of_one_that_never_stopped() {
    let dir = TempDir::new("resume");
    let (file, other) = (dir.file("campaign.json"), dir.file("other.json"));
    sim_succeeds(&["fuzz", "--seeds", "100..102", "--resume", &file]);
    // A campaign that is killed can leave gaps, because its runs end out of order.
    sim_succeeds(&["fuzz", "--seeds", "103..104", "--resume", &file]);
    let rest = json_lines(&sim_succeeds(&["fuzz", "--seeds", "100..106", "--resume", &file, "--json"]));
    assert_eq!(rest.iter().filter_map(|line| line["seed"].as_u64()).collect::<Vec<_>>(), [102, 104, 105]);
    assert_eq!(totals(&["fuzz", "--runs", "7", "--resume", &file]), totals(&["fuzz", "--seeds", "100..107"]));

    sim_succeeds(&["fuzz", "--seeds", "107..108", "--resume", &other]);
    assert_eq!(totals(&["merge", &file, &other])["seeds"], json!([{"from": 100, "to": 108}]));
}

#[test]
fn a_killed_campaign_continues_after_its_last_save() {
    let dir = TempDir::new("resume-killed");
    let file = dir.file("campaign.json");
    let arguments = ["sim", "fuzz", "--base", "0", "--for", "1h", "--jobs", "2", "--no-floors", "--resume", &file];
    let mut child = Process::spawn(quorate().args(arguments).stdout(Stdio::null()).stderr(Stdio::null()));
    eventually("a save", || read(&file).filter(|saved| saved["runs"] != 0));
    child.kill_and_wait();
    let saved = read(&file).unwrap();
    assert_eq!((&saved["ended"], &saved["exit"]), (&json!("stopped"), &json!(130)));
    let end = saved["seeds"].as_array().unwrap().last().unwrap()["to"].as_u64().unwrap() + 1;
    let all = totals(&["fuzz", "--runs", &end.to_string(), "--no-floors", "--resume", &file]);
    assert_eq!((&all["seeds"], &all["runs"]), (&json!([{"from": 0, "to": end}]), &json!(end)));
}

#[test]
fn a_resumed_campaign_keeps_its_failures_and_refuses_other_options() {
    let dir = TempDir::new("resume-other");
    let (file, out) = (dir.file("campaign.json"), dir.file("findings"));
    let faults = json!([{"at": "1s", "do": "kill", "node": "all", "for": "2s"}]);
    let expect = json!({"longest_outage": "1s"});
    let text = json!({"schema": "quorate-scenario/2", "duration": "5s", "faults": faults, "expect": expect});
    let scenario = write(&dir.join("a.json"), &text.to_string());
    for _ in 0..2 {
        let output = run_sim(&["fuzz", &scenario, "--seeds", "0..1", "--out", &out, "--resume", &file]);
        assert_eq!((output.status.code(), &read(&file).unwrap()["unexpected"]), (Some(7), &json!(1)), "{output:?}");
    }
    let before = read(&file);
    assert_error(&run_sim(&["fuzz", "--no-floors", "--resume", &file]), 2, "settings.scenario differs");
    assert_eq!(read(&file), before);

    let earlier = dir.file("earlier.json");
    std::fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/0.4.0/campaign.json"), &earlier)
        .unwrap();
    assert_error(&run_sim(&["fuzz", "--resume", &earlier]), 2, "its seeds give other runs in this one");
    let notes = write(&dir.join("notes.txt"), "{}");
    assert_error(&run_sim(&["fuzz", "--resume", &notes]), 2, "not a campaign summary");
    assert_eq!(read(&notes), Some(json!({})));
}
