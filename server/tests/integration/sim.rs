//! Tests the interface of `quorate sim` that scripts rely on: exit codes, JSON lines and output files.

use std::process::{Output, Stdio};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Process, TempDir, assert_error, json_lines, quorate, run_sim, sim_succeeds};

fn lines(output: &Output) -> Vec<Value> {
    json_lines(&output.stdout)
}

#[test]
fn a_seed_gives_the_same_line_twice() {
    let out = sim_succeeds(&["run", "--seed", "7", "--json"]);
    assert_eq!(lines(&out), lines(&run_sim(&["run", "--seed", "7", "--json"])));
    let line = &lines(&out)[0];
    assert_eq!(line["seed"], 7);
    assert_eq!(line["verdict"], "pass");
    assert!(line["digest"].as_str().is_some_and(|d| d.starts_with("0x")), "{line}");
    assert!(line["commits"].as_u64().is_some_and(|n| n >= 10), "{line}");
    for key in ["leader_changes", "faults_effective", "messages", "client_messages", "end_ms"] {
        assert!(line[key].is_u64(), "{key} of {line}");
    }
}

#[test]
fn a_fuzz_gives_a_line_for_each_seed_in_any_order() {
    let out = sim_succeeds(&["fuzz", "--seeds", "10..14", "--jobs", "2", "--json"]);
    let mut seeds: Vec<u64> = lines(&out).iter().filter_map(|l| l["seed"].as_u64()).collect();
    seeds.sort_unstable();
    assert_eq!(seeds, [10, 11, 12, 13]);
    assert!(String::from_utf8_lossy(&out.stderr).contains("4 runs, 0 failed"), "{out:?}");
}

#[test]
fn usage_errors_exit_with_2() {
    let dir = TempDir::new("usage");
    let bad = dir.join("bad.json");
    std::fs::write(&bad, "{\"schema\": \"quorate-scenario/1\",\n \"colour\": 1}").expect("writable");
    let bad_name = bad.display().to_string();
    let out = run_sim(&["replay", &bad_name]);
    assert_eq!(out.status.code(), Some(2));
    let text = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(text.contains(&format!("{bad_name}:2:")) && text.contains("colour"), "{text}");
    for arguments in [
        &["run"][..],
        &["run", "--seed", "x"],
        &["fuzz", "--seeds", "5..5"],
        &["fuzz", "--corpus", &bad_name],
        &["replay", "/nowhere/x.json"],
        &["run", "--seed", "1", "--mutant", "K99"],
    ] {
        assert_eq!(run_sim(arguments).status.code(), Some(2), "{arguments:?}");
    }
}

#[test]
fn closed_stdout_pipe_is_not_an_error() {
    let mut child = quorate()
        .args(["sim", "run", "--seed", "3", "--trace"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    drop(child.stdout.take());
    let out = child.wait_with_output().expect("the process exits");
    assert!(out.status.success() && !String::from_utf8_lossy(&out.stderr).contains("panicked"), "{out:?}");
}

#[test]
fn a_saved_run_replays() {
    let dir = TempDir::new("saved");
    let name = dir.file("saved.json");
    sim_succeeds(&["run", "--seed", "3", "--save", &name]);
    let out = sim_succeeds(&["replay", &name, "--json"]);
    assert_eq!(lines(&out)[0]["differences"], Value::Array(Vec::new()), "{out:?}");
}

#[test]
fn a_frozen_seed_has_its_digest() {
    let dir = TempDir::new("frozen");
    let file = dir.file("five.json");
    let frozen = sim_succeeds(&["freeze", "5", "-o", &file, "--json"]);
    let seed = &lines(&run_sim(&["run", "--seed", "5", "--json"]))[0];
    let replayed = sim_succeeds(&["replay", &file, "--json"]);
    assert_eq!(lines(&replayed)[0]["digest"], seed["digest"]);
    assert_eq!(lines(&frozen)[0]["digest"], seed["digest"]);
    assert_eq!(lines(&replayed)[0]["differences"], Value::Array(Vec::new()));
    assert_error(&run_sim(&["minimise", &file]), 2, "does not fail");
}

/// Otherwise a report truncated by a full disk would be mistaken for a complete one.
#[test]
#[cfg(target_os = "linux")]
fn failed_write_to_stdout_is_an_error() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("/dev/full exists on Linux");
    let out = quorate().args(["sim", "run", "--seed", "5", "--json"]).stdout(full).output().expect("the binary runs");
    assert_error(&out, 2, "error: cannot write to standard output: ");
}

#[test]
fn a_campaign_summary_of_an_earlier_release_is_read() {
    let sample = |release| format!("{}/tests/vectors/releases/{release}/campaign.json", env!("CARGO_MANIFEST_DIR"));
    for release in ["0.2.0", "0.3.0", "0.4.0", "campaign-2"] {
        assert_eq!(lines(&sim_succeeds(&["merge", &sample(release), "--json"]))[0]["runs"], 2, "{release}");
    }
    let dir = TempDir::new("mixed");
    let new = dir.file("new.json");
    sim_succeeds(&["fuzz", "--seeds", "2..3", "--report", &new]);
    assert_error(&run_sim(&["merge", &sample("0.4.0"), &new]), 2, "settings.version differs");
}

#[test]
fn shards_merge_to_the_campaign() {
    let dir = TempDir::new("shards");
    let part = |i: u32| {
        let (shard, report) = (format!("{i}/3"), dir.file(&format!("{i}.json")));
        sim_succeeds(&["fuzz", "--seeds", "20..27", "--shard", &shard, "--report", &report]);
        report
    };
    let (a, b, c) = (part(0), part(1), part(2));
    let merged = sim_succeeds(&["merge", &c, &a, &b, "--json"]);
    let mut merged = lines(&merged).remove(0);
    let mut unsharded = lines(&run_sim(&["fuzz", "--seeds", "20..27", "--json"])).pop().expect("a summary");
    for summary in [&mut merged, &mut unsharded] {
        assert_eq!(summary["kind"], "campaign");
        assert_eq!(summary["runs"], 7);
        summary["seconds"] = Value::Null;
    }
    assert_eq!(merged, unsharded);

    assert_error(&run_sim(&["merge", &a, &c]), 2, "no report covers shard 1/3");
    assert_error(&run_sim(&["merge", &a, &b, &a]), 2, "overlap");
}

#[test]
fn a_campaign_names_what_it_never_triggered() {
    let dir = TempDir::new("never");
    let (new, page) = (dir.file("new.json"), dir.file("page.html"));
    let out = run_sim(&["fuzz", "--seeds", "0..1", "--json", "--coverage", "--report", &new, "--html-report", &page]);
    let summary = lines(&out).pop().expect("a summary");
    assert_eq!(summary["kinds"].as_object().map(|kinds| kinds.values().collect::<Vec<_>>()), Some(vec![&1.into()]));
    let rules = summary["rules"].as_object().expect("counts");
    assert_eq!(rules.len(), quorate_sim::protocol_rules().count(), "two rules have the same name");
    let texts = [String::from_utf8_lossy(&out.stderr).into_owned(), std::fs::read_to_string(&page).expect("written")];
    let (never, _) = rules.iter().find(|(_, count)| **count == 0).expect("one run cannot trigger every rule");
    assert!(texts.iter().all(|text| text.contains(never)) && rules.values().any(|count| *count != 0), "{texts:?}");
}

#[test]
fn a_corpus_reaches_what_its_campaign_reached() {
    let dir = TempDir::new("corpus");
    let (corpus, reach) = (dir.file("corpus.txt"), dir.file("reach"));
    let reached = |seeds: &[&str]| {
        let out = sim_succeeds(&[&["fuzz", "--json", "--reach", &reach], seeds].concat());
        let summary = lines(&out).pop().expect("a summary");
        let triggered: Vec<bool> = summary["rules"].as_object().expect("counts").values().map(|n| *n != 0).collect();
        (std::fs::read_to_string(&reach).expect("written").lines().count(), triggered)
    };
    let campaign = reached(&["--seeds", "0..12", "--jobs", "2", "--write-corpus", &corpus]);
    assert_eq!(reached(&["--corpus", &corpus]), campaign);

    let kept = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/generator-2/corpus.txt");
    let out = run_sim(&["fuzz", "--corpus", kept, "--json"]);
    assert_error(&out, 0, "corpus.txt:2: an earlier version chose these seeds");
    let summary = lines(&out).pop().expect("a summary");
    assert_eq!(summary["seeds"], serde_json::json!([{"from": 3, "to": 5}, {"from": 9, "to": 10}]));
    assert_eq!(run_sim(&["fuzz", "--corpus", kept, "--seeds", "0..2"]).status.code(), Some(2));
}

#[test]
fn a_campaign_runs_seeds_twice_and_writes_digests() {
    let dir = TempDir::new("digests");
    let file = dir.file("digests");
    let out = sim_succeeds(&["fuzz", "--seeds", "5..8", "--jobs", "2", "--twice", "--digests", &file]);
    assert!(String::from_utf8_lossy(&out.stdout).contains(", 0 nondeterministic"), "{out:?}");
    let text = std::fs::read_to_string(&file).expect("written");
    let digests: Vec<(&str, &str)> = text.lines().filter_map(|l| l.split_once(' ')).collect();
    assert_eq!(digests.iter().map(|(seed, _)| *seed).collect::<Vec<_>>(), ["5", "6", "7"]);
    let line = &lines(&run_sim(&["run", "--seed", "6", "--json"]))[0];
    assert_eq!(line["digest"], digests[1].1);
}

#[test]
fn campaign_reports_state_coverage() {
    let dir = TempDir::new("reach");
    let text = |name: &str| std::fs::read_to_string(dir.file(name)).expect("the file was written");
    let out = sim_succeeds(&["fuzz", "--seeds", "5..9", "--reach", &dir.file("one"), "--json"]);
    sim_succeeds(&["fuzz", "--seeds", "5..9", "--jobs", "2", "--reach", &dir.file("two")]);
    assert_eq!(text("one"), text("two"), "coverage must not depend on the order of the seeds");
    let rows: Vec<Vec<String>> = text("one").lines().map(|l| l.split(' ').map(str::to_owned).collect()).collect();
    let hits = |row: &[String]| row[0].parse::<u64>().expect("a number of runs");
    assert!(rows.windows(2).all(|pair| hits(&pair[0]) <= hits(&pair[1])), "the rarest state must come first");
    assert!(rows.iter().all(|row| row.len() == 7 && hits(row) <= 4), "runs, seed, role, phase, log, faults, event");
    // In every run, a leader applies a transaction.
    let applies = |row: &&Vec<String>| row[2] == "leading" && row[3] == "broadcast" && row[6] == "apply";
    assert!(rows.iter().filter(applies).map(|row| hits(row)).sum::<u64>() >= 4);
    // A single run counts the same states as in the campaign, and measuring coverage does not change the run.
    let single = &lines(&run_sim(&["run", "--seed", "6", "--reach", "--json"]))[0];
    let plain = &lines(&run_sim(&["run", "--seed", "6", "--json"]))[0];
    assert_eq!(single["digest"], plain["digest"]);
    assert!(plain.get("tuples").is_none());
    let campaign = lines(&out);
    let within = campaign.iter().find(|line| line["seed"] == 6).expect("seed 6 ran");
    assert_eq!(within["tuples"], single["tuples"]);
    let sum: u64 = campaign.iter().filter_map(|line| line["tuples"].as_u64()).sum();
    assert_eq!(rows.iter().map(|row| hits(row)).sum::<u64>(), sum);
}

#[test]
fn timed_campaign_reports_its_seeds() {
    let out = sim_succeeds(&["fuzz", "--for", "1s", "--base", "1000", "--json"]);
    let summary = lines(&out).pop().expect("a summary");
    assert_eq!((&summary["ended"], &summary["seeds"][0]["from"]), (&"time".into(), &1000.into()));
    assert!(String::from_utf8_lossy(&out.stderr).contains("starting at seed 1000"), "{out:?}");
}

#[test]
fn a_signal_ends_a_campaign_with_its_results() {
    let dir = TempDir::new("signal");
    let report = dir.file("report");
    let mut child = Process::spawn(
        quorate()
            .args(["sim", "fuzz", "--seeds", "0..1000000", "--json", "--report", &report])
            .stdout(Stdio::piped())
            .stderr(Stdio::null()),
    );
    let mut output = std::io::BufReader::new(child.stdout.take().expect("piped"));
    std::io::BufRead::read_line(&mut output, &mut String::new()).expect("a seed");
    child.signal(Signal::INT);
    std::io::copy(&mut output, &mut std::io::sink()).expect("the remaining output is readable");
    assert_eq!(child.wait().expect("the process exits").code(), Some(130));
    let summary: Value = serde_json::from_slice(&std::fs::read(report).expect("written")).expect("JSON");
    assert_eq!(summary["ended"], "stopped");
    assert!(summary["runs"].as_u64().is_some_and(|n| n >= 1), "{summary}");
}

/// Writes a very short scenario to `dir` and returns its path. `more` holds extra fields to insert after `name`.
fn write_short_scenario(dir: &std::path::Path, more: &str, expect: &str) -> String {
    let file = dir.join("short.json");
    let text = format!(
        r#"{{"schema": "quorate-scenario/1", "name": "short", {more}
 "faults": {{"swarm": false}}, "timing": {{"fault_ticks": 10}}, "workload": {{"generate": {{"ops": 10, "min_commits": 0}}}},
 "expect": {{{expect}}}}}"#
    );
    std::fs::write(&file, text).expect("writable");
    file.display().to_string()
}

#[test]
fn a_replay_that_is_not_as_expected_has_an_exit_code() {
    let dir = TempDir::new("unexpected");
    let replay = |more: &str, expect: &str| {
        let file = write_short_scenario(&dir, more, expect);
        let out = run_sim(&["replay", &file]);
        (out.status.code(), String::from_utf8_lossy(&out.stdout).into_owned() + &String::from_utf8_lossy(&out.stderr))
    };
    let (code, text) = replay("", r#""verdict": "pass""#);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("as expected") && !text.contains("note:"), "{text}");
    let other = r#""build": {"version": "0.0.1"},"#;
    let this = format!(r#""build": {{"version": "{}"}},"#, env!("CARGO_PKG_VERSION"));
    let hash = r#""verdict": "pass", "trace_hash": "0x0123456789abcdef""#;
    for (more, expect, expected) in [
        (
            "",
            r#""verdict": "violation", "invariant": "Z5""#,
            "short.json:3:24: expect.verdict: expected violation, got",
        ),
        ("", r#""verdict": "pass", "min_commits": 1000000"#, "short.json:3:47: expect.min_commits: expected 1000000"),
        (other, r#""verdict": "violation""#, "expect.verdict: expected violation, got"),
        (other, r#""verdict": "pass", "min_faults": 1"#, "expect.min_faults: expected 1"),
        (&this, hash, "short.json:3:46: expect.trace_hash: expected 0x0123456789abcdef, possibly from another build"),
    ] {
        let (code, text) = replay(more, expect);
        assert_eq!(code, Some(7), "{text}");
        assert!(text.contains(expected), "{text}");
    }
    let (code, text) = replay(other, r#""verdict": "pass""#);
    assert_eq!(code, Some(0), "a different version is not an error: {text}");
    assert!(
        text.contains("note: ") && text.contains("short.json:1:72: build.version: written by version 0.0.1"),
        "{text}"
    );
    let (code, text) = replay(other, hash);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.contains("3:46: expect.trace_hash: 0x0123456789abcdef is the hash of another version (0.0.1"),
        "{text}"
    );
    // A file saved by this build identifies the build, so a different run digest is an error.
    let file = dir.file("seven.json");
    sim_succeeds(&["run", "--seed", "7", "--save", &file]);
    let text = std::fs::read_to_string(&file).expect("the file was written");
    let digest = lines(&run_sim(&["run", "--seed", "7", "--json"]))[0]["digest"].as_str().expect("a digest").to_owned();
    assert!(text.contains(&digest) && text.contains("\"binary\": \"0x"), "{text}");
    std::fs::write(&file, text.replace(&digest, "0x0123456789abcdef")).expect("writable");
    let out = run_sim(&["replay", &file, "--json"]);
    assert_eq!(out.status.code(), Some(7), "{out:?}");
    let differences = lines(&out)[0]["differences"].to_string();
    assert!(differences.contains("expect.trace_hash: the run differs"), "{differences}");
}

#[test]
fn a_fault_that_no_longer_triggers_fails_only_a_file_of_this_build() {
    let dir = TempDir::new("other-build");
    let saved = dir.file("saved.json");
    sim_succeeds(&["freeze", &write_short_scenario(&dir, "", r#""verdict": "pass""#), "-o", &saved]);
    let saved: Value = serde_json::from_slice(&std::fs::read(saved).expect("written")).expect("JSON");
    let (this, other) = (format!(r#""build": {},"#, saved["build"]), r#""build": {"binary": "0x1"},"#);
    let by_effect = r#"{"id": 1, "at": {"node": "s2", "effect": "fsync", "n": 1000000}, "do": "kill", "node": "s2"}"#;
    let by_time = r#"{"id": 1, "at": {"tick": 5}, "do": "kill", "node": "s2"}, {"id": 2, "at": {"tick": 6}, "do": "kill", "node": "s2"}"#;
    for (build, faults, min_faults, code) in [
        (other, by_effect, 1, 0),
        (other, by_time, 2, 0),
        ("", by_effect, 1, 0),
        ("", by_effect, 2, 7),
        ("", by_time, 2, 7),
        (&this, by_effect, 1, 7),
    ] {
        let file = write_short_scenario(&dir, build, &format!(r#""verdict": "pass", "min_faults": {min_faults}"#));
        let text = std::fs::read_to_string(&file).expect("the file was written");
        let text = text.replace(r#""swarm": false"#, &format!(r#""swarm": false, "explicit": [{faults}]"#));
        std::fs::write(&file, text).expect("writable");
        let out = run_sim(&["replay", &file, "--json"]);
        assert_eq!(out.status.code(), Some(code), "{build} {faults}: {out:?}");
        let reported = lines(&out)[0][if code == 0 { "note" } else { "differences" }].to_string();
        assert!(reported.contains("expect.min_faults"), "{out:?}");
        assert_eq!(run_sim(&["replay", &file, "--strict"]).status.code(), Some(7));
    }
}

#[test]
fn fault_without_effect_is_reported() {
    let dir = TempDir::new("idle");
    let file = write_short_scenario(&dir, "", r#""verdict": "pass", "min_faults": 1"#);
    let text = std::fs::read_to_string(&file).expect("the file was written").replace(
        r#""swarm": false"#,
        r#""swarm": false, "explicit": [{"id": 1, "at": {"tick": 5}, "do": "kill", "node": "s1", "hold_ms": 100},
  {"id": 2, "at": {"node": "s2", "effect": "fsync", "n": 1000000}, "do": "kill", "node": "s2"}]"#,
    );
    std::fs::write(&file, text).expect("writable");
    let out = sim_succeeds(&["replay", &file, "--json"]);
    let idle = lines(&out)[0]["idle_faults"].clone();
    assert_eq!(idle, serde_json::json!([format!("{file}:3:3: faults.explicit[1]: fault 2 kill on s2 had no effect")]));
    let words = String::from_utf8_lossy(&run_sim(&["replay", &file]).stdout).into_owned();
    assert!(words.contains(&format!("note: {}", idle[0].as_str().expect("a text"))), "{words}");
}

#[test]
fn parse_errors_include_line_and_column() {
    let dir = TempDir::new("places");
    let replay = |bytes: &[u8]| {
        let file = dir.join("x.json");
        std::fs::write(&file, bytes).expect("writable");
        let out = run_sim(&["replay", &file.display().to_string()]);
        (out.status.code(), String::from_utf8_lossy(&out.stderr).into_owned())
    };
    let cases: [(&[u8], &str); 3] = [
        (b"{\n \"\xfe\"}", "x.json:2:3: invalid UTF-8 (byte 0xfe)"),
        (b"{\n \"name\": \"x\"}", "x.json:1:1: schema: required field is missing"),
        (
            b"{\"schema\": \"quorate-scenario/1\", \"name\": \"x\",\n \"build\": {\"mutant\": \"K99\"}, \"expect\": {\"verdict\": \"pass\"}}",
            "x.json:2:22: build.mutant: unknown planted bug",
        ),
    ];
    for (bytes, expected) in cases {
        let (code, text) = replay(bytes);
        assert!(code == Some(2) && text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn options_without_effect_are_refused() {
    let dir = TempDir::new("options");
    let recording = dir.join("recording");
    std::fs::write(&recording, [quorate_recording::MAGIC.as_slice(), &[0; 64]].concat()).expect("writable");
    let out = run_sim(&["replay", &recording.display().to_string(), "--mutant", "B01"]);
    assert_error(&out, 2, "--mutant applies only to simulated runs");
}

#[test]
fn output_directories_are_created_up_front() {
    let dir = TempDir::new("outputs");
    let (out, report, digests, reach) = (dir.file("a/b"), dir.file("a/b/c.json"), dir.file("d/e"), dir.file("f/g"));
    let all = ["fuzz", "--seeds", "5..6", "--out", &out, "--report", &report, "--digests", &digests, "--reach", &reach];
    sim_succeeds(&all);
    for written in [&report, &digests, &reach] {
        assert!(std::fs::metadata(written).is_ok_and(|m| m.len() > 0), "{written}");
    }
    let (merged, frozen) = (dir.file("h/i.json"), dir.file("j/k.json"));
    sim_succeeds(&["merge", &report, "--report", &merged]);
    sim_succeeds(&["freeze", "5", "-o", &frozen]);
    // An unwritable output path is reported before any run starts.
    let unwritable = format!("{merged}/x");
    for arguments in [
        &["fuzz", "--seeds", "0..100000000", "--report", &unwritable][..],
        &["fuzz", "--seeds", "0..100000000", "--digests", &unwritable],
        &["fuzz", "--seeds", "0..100000000", "--reach", &unwritable],
        &["fuzz", "--seeds", "0..100000000", "--out", &unwritable],
        &["run", "--seed", "5", "--html", &unwritable],
        &["run", "--seed", "5", "--save", &unwritable],
        &["replay", &frozen, "--html", &unwritable],
        &["freeze", "5", "-o", &unwritable],
        &["minimise", &frozen, "-o", &unwritable],
        &["merge", &report, "--report", &unwritable],
    ] {
        let out = run_sim(arguments);
        assert_eq!(out.status.code(), Some(2), "{arguments:?}: {out:?}");
        assert!(String::from_utf8_lossy(&out.stderr).starts_with("error: "), "{out:?}");
        assert!(out.stdout.is_empty(), "{out:?}");
    }
}
