//! `quorate dev --each-reply` and `--seeds`, and the faults that requests trigger.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use super::runs::{outcome, run, write_scenario};
use crate::support::{TempDir, output_text};

/// Repeats a sequential create until it gets a reply, so a lost reply leaves two znodes.
const QUEUE: &str = r#"q() { "$QUORATE" cli -q "$@"; }
    q create /q; until q create -s /q/n; do :; done
    if q ls /q | grep -q n0000000001; then echo "queued twice"; exit 42; fi"#;

fn search(dir: &TempDir, options: &str, script: &str) -> Value {
    let words: Vec<&str> = options.split(' ').chain(["--servers", "1", "--json", "--", "sh", "-c", script]).collect();
    let output = run(dir, &words);
    let report = outcome(&output);
    assert_eq!(json!(output.status.code()), report["exit_code"], "{report}");
    report
}

fn saved_faults(dir: &TempDir, file: &str) -> Value {
    serde_json::from_slice::<Value>(&fs::read(dir.join(file)).unwrap()).unwrap()["faults"].take()
}

fn second_reply() -> Value {
    json!([{"at": {"request": "write", "n": 2}, "do": "drop-reply", "client": "sender"}])
}

#[test]
fn the_reply_whose_loss_fails_the_command_is_found_and_saved() {
    let dir = TempDir::new("dev-each-reply");
    let report = search(&dir, "--each-reply", QUEUE);
    let summary = json!([report["result"], report["exit_code"], report["runs"], report["reproduced"]]);
    assert_eq!(summary, json!(["failed", 42, 5, true]), "{report}");
    assert_eq!(saved_faults(&dir, "quorate-failure.json"), second_reply());
    assert!(fs::read_to_string(dir.join("quorate-failure.json.log")).unwrap().contains("queued twice"));

    let replay = run(&dir, &["--scenario", "quorate-failure.json", "--", "sh", "-c", QUEUE]);
    let text = output_text(&replay);
    assert_eq!(replay.status.code(), Some(42), "{text}");
    assert!(text.contains("c2 lost the reply to write 2 (create /q/n)") && !text.contains("warning"), "{text}");
}

#[test]
fn a_limit_on_the_lost_replies_is_kept_and_reported() {
    let writes = r#"for name in a b c; do "$QUORATE" cli create /$name; done; true"#;
    let report = search(&TempDir::new("dev-max-replies"), "--each-reply --max-replies 1", writes);
    assert_eq!(report["message"], "passed 2 runs; faults met the command in 1; 2 writes not tried");
}

#[test]
fn the_faults_of_a_failing_seed_are_minimised() {
    let dir = TempDir::new("dev-seeds");
    // This seed has two faults.
    let report = search(&dir, "--seeds 4..5 --faults drop-reply --save-scenario found.json", QUEUE);
    assert_eq!((&report["result"], saved_faults(&dir, "found.json")), (&json!("failed"), second_reply()), "{report}");
}

#[test]
fn a_search_blames_no_fault_that_did_not_fail_the_command() {
    let dir = TempDir::new("dev-verdicts");
    let flaky = r#"[ -e ran ] && exit 9; touch ran; "$QUORATE" cli create /a"#;
    let leaves_state = r#""$QUORATE" cli create /a; mkdir output || exit 5"#;
    let own_fault = r#""$QUORATE" dev drop-reply; "$QUORATE" cli create /a || exit 6"#;
    for (script, result, code) in [
        (leaves_state, "failed-without-faults", 5),
        (own_fault, "failed-without-faults", 6),
        (r#""$QUORATE" cli create /a; true"#, "passed", 0),
        ("exit 3", "failed-without-faults", 3),
        (flaky, "failed-without-faults", 9),
        (r#""$QUORATE" cli ls /"#, "untested", 7),
    ] {
        let report = search(&dir, "--each-reply", script);
        assert_eq!((&report["result"], &report["exit_code"]), (&json!(result), &json!(code)), "{report}");
        assert!(!dir.join("quorate-failure.json").exists());
    }
}

#[test]
fn a_failure_that_does_not_recur_gets_no_replay_and_each_run_has_other_ports() {
    let dir = TempDir::new("dev-once");
    let script = r#"echo "$QUORATE_CONNECT" >> ports; "$QUORATE" cli create /a; [ "$(wc -l < ports)" != 2 ] || exit 8"#;
    let report = search(&dir, "--each-reply", script);
    let summary = json!([report["result"], report["exit_code"], report["reproduced"], report["replay"]]);
    assert_eq!(summary, json!(["not-reproduced", 8, false, null]), "{report}");
    let ports = fs::read_to_string(dir.join("ports")).unwrap();
    assert_eq!(json!(ports.lines().collect::<BTreeSet<_>>().len()), report["runs"], "{ports}");
}

#[test]
fn a_command_that_hangs_after_a_fault_fails() {
    let dir = TempDir::new("dev-hang");
    let report = search(&dir, "--each-reply --timeout 4s", r#""$QUORATE" cli create /a || sleep 1000"#);
    assert_eq!((&report["result"], &report["exit_code"]), (&json!("failed"), &json!(124)), "{report}");
    assert!(report["replay"].as_str().unwrap().contains("--timeout 4000ms -- sh -c '\"$QUORATE\" cli"), "{report}");
}

#[test]
fn bad_options_are_refused_before_the_command_runs() {
    let dir = TempDir::new("dev-search-options");
    for (options, cause) in [
        ("--seeds 5", "such as 0..20"),
        ("--seeds 5..5", "empty"),
        ("--seeds 0..5 --faults explode", "drop-reply"),
        ("--seeds 0..5 --each-reply", "cannot be used with"),
        ("--each-reply --faults kill", "cannot be used with"),
        ("--each-reply --dir kept", "cannot be used with"),
        ("--each-reply --save-scenario tmp", "tmp: "),
        ("--save-scenario s.json", "--each-reply"),
    ] {
        let output = run(&dir, &options.split(' ').chain(["--", "touch", "started"]).collect::<Vec<_>>());
        let text = output_text(&output);
        assert!(output.status.code() == Some(2) && text.contains(cause), "{options}: {text}");
    }
    assert_eq!(run(&dir, &["--each-reply"]).status.code(), Some(2));
    for (step, cause) in [
        (r#""at": "1s", "client": "sender""#, "faults[0].client"),
        (r#""at": {"request": "write", "n": 0}"#, "faults[0].at.n"),
        (r#""at": {"request": "any", "n": 1}, "repeat": {"times": 2, "every": "1s"}"#, "faults[0].repeat"),
    ] {
        write_scenario(&dir, &format!(r#""faults": [{{"do": "drop-reply", {step}}}]"#));
        let output = run(&dir, &["--scenario", "s.json", "--", "touch", "started"]);
        assert!(output.status.code() == Some(2) && output_text(&output).contains(cause), "{step}: {output:?}");
    }
    assert!(!dir.join("started").exists());
}

#[test]
fn the_story_tells_the_faults_that_met_the_command_from_those_that_missed_it() {
    let dir = TempDir::new("dev-met");
    write_scenario(
        &dir,
        r#""duration": "10m", "timing": {"tick": "2s"}, "faults": [
          {"at": {"request": "any", "n": 1}, "do": "drop-reply", "path": "/other"},
          {"at": {"request": "any", "n": 2}, "do": "kill", "node": "leader"},
          {"at": {"request": "any", "n": 1000}, "do": "expire-session"}]"#,
    );
    let play =
        |options: &[&str], script| run(&dir, &[options, &["--scenario", "s.json", "--", "sh", "-c", script]].concat());
    let once = r#""$QUORATE" cli create /a"#;
    let output = play(&[], once);
    let text = output_text(&output);
    assert!(output.status.success() && text.contains("missed    drop-reply"), "{text}");
    assert!(text.contains("\nwarning: no fault met the application"), "{text}");
    assert_eq!(play(&["--min-faults", "1"], once).status.code(), Some(7));

    let output = play(&["--min-faults", "1", "--json"], r#""$QUORATE" cli create /a; "$QUORATE" cli create /b; true"#);
    let result = outcome(&output);
    let faults = &result["application"]["faults"];
    assert!(output.status.success() && result["warnings"] == json!([]), "{result}");
    assert!(
        faults[0]["met"].is_null() && faults[1]["met"].as_str().unwrap().starts_with("c2 was connected"),
        "{result}"
    );
}
