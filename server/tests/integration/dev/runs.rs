//! `quorate dev` with a command, a scenario file or a seed.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Command, Output, Stdio};

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{Process, TempDir, output_text, quorate, wait_until};

/// Returns the command line with its temporary files under `dir/tmp`. A shell finds the binary in `$QUORATE`.
fn dev(dir: &TempDir, arguments: &[&str]) -> Command {
    fs::create_dir_all(dir.join("tmp")).unwrap();
    let mut command = quorate();
    command.env("TMPDIR", dir.join("tmp")).env("QUORATE", env!("CARGO_BIN_EXE_quorate")).current_dir(&**dir);
    command.arg("dev").args(arguments).stdin(Stdio::null());
    command
}

pub(super) fn run(dir: &TempDir, arguments: &[&str]) -> Output {
    let output = dev(dir, arguments).output().unwrap();
    assert_cleaned_up(dir);
    output
}

fn assert_cleaned_up(dir: &TempDir) {
    assert_eq!(fs::read_dir(dir.join("tmp")).unwrap().count(), 0);
    assert!(!dir.join("quorate-data").exists());
}

pub(super) fn write_scenario(dir: &TempDir, fields: &str) {
    fs::write(dir.join("s.json"), format!("{{\"schema\": \"quorate-scenario/2\", \"name\": \"s\",\n{fields}}}"))
        .unwrap();
}

pub(super) fn outcome(output: &Output) -> Value {
    let text = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(text.lines().last().unwrap_or_default()).unwrap_or_else(|e| panic!("{e}: {output:?}"))
}

#[test]
fn a_command_gets_an_ensemble_and_decides_the_exit_code() {
    let dir = TempDir::new("dev-run");
    let script = r#""$QUORATE" cli -q -server "$QUORATE_CONNECT" create /a && "$QUORATE" dev kill follower &&
        echo "api $QUORATE_DEV_API" && exit 42"#;
    let output = run(&dir, &["--", "sh", "-c", script]);
    let text = output_text(&output);
    assert_eq!(output.status.code(), Some(42), "{text}");
    for expected in ["Created /a", "api http://127.0.0.1:", ": kill s", "1 acknowledged, 0 lost", "not deterministic"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert_eq!(run(&dir, &["--servers", "1", "--", "./missing"]).status.code(), Some(127));
    assert_eq!(run(&dir, &["--servers", "1", "--", "sh", "-c", "kill -9 $$"]).status.code(), Some(137));
}

#[test]
fn every_command_finds_the_ensemble_even_without_its_first_server() {
    let dir = TempDir::new("dev-tools");
    let script = r#"q() { "$QUORATE" "$@"; }
        q cli -q create /found && q word srvr && q may-stop --wait 60 && q top --once && q members resolve --dry-run &&
        q dev kill 1 && q dev wait && q cli -q create /without-1 && q members list && q backup copy --login super:dev &&
        q restore --from copy --path /found --as /restored --yes --login super:dev &&
        q changes --from 0x100000001 --no-follow && { q status --json; true; } &&
        QUORATE_DEV_DIR=gone q restore --from copy --path /found --show &&
        QUORATE_DEV_DIR=gone q members list --server "$QUORATE_CONNECT" && QUORATE_DEV_DIR=gone q cli ls /"#;
    let output = run(&dir, &["--", "sh", "-c", script]);
    let text = output_text(&output);
    for expected in ["Created /without-1", "2/3 voters", r#""role":"down""#, "QUORATE_DEV_DIR: gone holds no ensemble"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert_eq!((output.status.code(), text.matches("holds no ensemble").count()), (Some(2), 1), "{text}");
}

#[test]
fn the_report_escapes_what_a_terminal_would_interpret() {
    let dir = TempDir::new("dev-escapes");
    write_scenario(&dir, r#""duration": "1s", "topology": {"servers": 1}, "expect": {"znodes": {"/a\u202eb": "x"}}"#);
    let text = output_text(&run(&dir, &["--scenario", "s.json"]));
    assert!(text.contains("UNMET") && text.contains(r"/a\u{202e}b") && !text.contains('\u{202e}'), "{text}");
}

#[test]
fn a_signal_ends_the_command_and_cleans_up() {
    let dir = TempDir::new("dev-signal");
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130), (Signal::HUP, 129)] {
        let mut command = dev(&dir, &["--servers", "1", "--", "sh", "-c", "sleep 1000 & echo started; wait"]);
        let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null()));
        let (mut output, mut text) = (BufReader::new(process.stdout.take().unwrap()), String::new());
        output.read_line(&mut text).unwrap();
        process.signal(signal);
        // The pipe closes only when `sleep` has exited too.
        output.read_to_string(&mut text).unwrap();
        assert_eq!(process.wait().unwrap().code(), Some(code), "{text}");
        assert!(text.contains("leaders"), "{text}");
        assert_cleaned_up(&dir);
    }
}

#[test]
fn no_process_or_file_outlives_the_run() {
    let dir = TempDir::new("dev-orphans");
    // `run` reads the output until `sleep` has closed the pipe too.
    assert!(run(&dir, &["--servers", "1", "--", "sh", "-c", "sleep 1000 &"]).status.success());

    let mut command = dev(&dir, &["--servers", "1", "--", "sh", "-c", r#"sleep 1000 & "$QUORATE" cli -q ls /; wait"#]);
    let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null()));
    let (mut output, mut text) = (BufReader::new(process.stdout.take().unwrap()), String::new());
    while !text.contains("[zookeeper]") {
        assert!(output.read_line(&mut text).unwrap() > 0, "{text}");
    }
    process.signal(Signal::KILL);
    output.read_to_string(&mut text).unwrap();
    wait_until("the directory to be removed", || fs::read_dir(dir.join("tmp")).unwrap().count() == 0);
}

#[test]
fn a_request_triggers_the_same_step_as_in_the_simulator() {
    let dir = TempDir::new("dev-trigger");
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios/examples/third-write-loses-its-reply.json");
    let output = run(&dir, &["--scenario", file]);
    assert!(output.status.success() && output_text(&output).contains("all expectations are met"), "{output:?}");
}

#[test]
fn a_server_recovers_from_a_torn_write() {
    let dir = TempDir::new("dev-torn");
    // The crash must come after the multis, and then waits a second for a write to tear.
    write_scenario(
        &dir,
        r#""duration": "4s", "timing": {"tick": "2s", "session_timeout": "30s"},
        "topology": {"servers": 1, "clients": 1}, "limits": {"failover_hold_ms": 0},
        "faults": [{"at": "1500ms", "do": "crash", "node": "s1", "torn": true, "for": "100ms"}],
        "operations": [
          {"at": "0s", "do": "connect", "node": "leader"},
          {"at": "0s", "do": "multi", "expect": "ok",
            "ops": [{"do": "create", "path": "/a"}, {"do": "set", "path": "/a", "data": "x"}]},
          {"at": "0s", "do": "multi", "expect": "bad-version", "ops": [{"do": "check", "path": "/a", "version": 0}]},
          {"at": "1900ms", "do": "create", "path": "/torn", "size": 9000, "expect": "connection-loss"}],
        "expect": {"lost_writes": 0, "znodes": {"/a": "x", "/torn": false}}"#,
    );
    let output = run(&dir, &["--scenario", "s.json"]);
    assert!(output.status.success() && output_text(&output).contains("crash s1 with a torn write"), "{output:?}");
}

#[test]
fn a_scenario_is_played_and_its_expectations_are_checked() {
    let dir = TempDir::new("dev-scenario");
    // The ticks and the leader timeout are long, so that a slow machine causes no failure of its own.
    write_scenario(
        &dir,
        r#""duration": "4s", "timing": {"tick": "2s"}, "topology": {"servers": 3, "clients": 1},
        "settings": {"leader_timeout": "30s"}, "faults": [{"at": "0s", "do": "drop-reply", "path": "/b"}],
        "operations": [
          {"at": "0s", "do": "create", "path": "/a", "data": "x", "expect": "ok"},
          {"at": "100ms", "do": "get", "path": "/a", "expect": {"data": "y"}},
          {"at": "1s", "do": "create", "path": "/b", "expect": "connection-loss"}],
        "workload": false, "random_faults": false,
        "expect": {"lost_writes": 0, "znodes": {"/a": "x", "/b": true, "/c": true}}"#,
    );
    let output = run(&dir, &["--json", "--scenario", "s.json", "--", "true"]);
    let result = outcome(&output);
    assert_eq!((output.status.code(), &result["command_exit_code"]), (Some(7), &json!(0)), "{result}");
    let unmet: Vec<&str> = result["unmet_expectations"].as_array().unwrap().iter().flat_map(Value::as_str).collect();
    assert!(
        matches!(unmet[..], [znode, answer] if znode.contains("/c") && answer.contains("operations[1]")),
        "{result}"
    );
    assert_eq!(result["story"]["writes"]["unanswered"], 1);

    // The command's failure comes first, and ends the run.
    let output = run(&dir, &["--json", "--scenario", "s.json", "--", "false"]);
    assert_eq!((output.status.code(), &outcome(&output)["expectations_checked"]), (Some(1), &json!(false)));
}

#[test]
fn the_story_names_the_failover() {
    let dir = TempDir::new("dev-story");
    // The leader timeout is long, so that a stall of the machine does not replace the first leader before the kill.
    write_scenario(
        &dir,
        r#""duration": "2s", "timing": {"tick": "2s"}, "topology": {"servers": 3, "clients": 1},
        "faults": [{"at": "0s", "do": "expire-session", "client": 1}, {"at": "100ms", "do": "kill", "node": "leader"}],
        "settings": {"leader_timeout": "30s"}, "expect": {"lost_writes": 0, "sessions_expired": 1}"#,
    );
    let output = run(&dir, &["--json", "--scenario", "s.json"]);
    let result = outcome(&output);
    let story = &result["story"];
    assert_eq!(output.status.code(), Some(0), "{result}");
    assert_eq!(story["faults"][1]["text"], format!("kill {}", story["leaders"][0]["server"].as_str().unwrap()));
    assert!(story["leaders"][1].is_object() && story["outages"][0]["recovered"] == true, "{result}");
}

#[test]
fn an_operation_is_repeated_by_every_client() {
    let dir = TempDir::new("dev-repeats");
    write_scenario(
        &dir,
        r#""duration": "2s", "timing": {"tick": "2s", "session_timeout": "30s"},
        "topology": {"servers": 1, "clients": 2},
        "operations": [{"at": "0s", "client": "all", "do": "create", "path": "/n", "sequential": true, "size": 3,
          "repeat": {"times": 2, "every": "100ms"}}],
        "expect": {"acknowledged_writes": 4, "znodes": {"/n0000000003": "xxx"}}"#,
    );
    let output = run(&dir, &["--json", "--scenario", "s.json"]);
    assert_eq!(output.status.code(), Some(0), "{}", outcome(&output));
}

#[test]
fn idle_clients_that_are_cut_off_have_an_outage() {
    let dir = TempDir::new("dev-cut-off");
    write_scenario(
        &dir,
        r#""duration": "6s", "timing": {"tick": "500ms", "session_timeout": "2s"}, "topology": {"servers": 1},
        "faults": [{"at": "0s", "do": "blackhole-client"}]"#,
    );
    let result = outcome(&run(&dir, &["--json", "--scenario", "s.json"]));
    assert_eq!(result["story"]["outages"][0]["reason"], "no-connection", "{result}");
}

#[test]
fn what_real_servers_cannot_do_is_refused_before_the_start() {
    let dir = TempDir::new("dev-refusals");
    write_scenario(
        &dir,
        r#""faults": [
          {"at": "1s", "do": "crash", "node": "follower", "effect": "fsync"},
          {"at": "2s", "do": "one-way", "from": "leader"},
          {"at": "3s", "do": "partition", "from": "c1", "repeat": {"times": 2, "every": "1s"}},
          {"at": "4s", "do": "packet-loss", "from": "leader"},
          {"at": "5s", "do": "set-maxbuffer", "bytes": 4096}],
        "operations": [{"at": "6s", "client": "all", "do": "expect-latency", "max": "1s"}],
        "topology": {"servers": 5}, "expect": {"verdict": "pass"}"#,
    );
    let output = run(&dir, &["--servers", "3", "--scenario", "s.json", "--", "touch", "started"]);
    let text = output_text(&output);
    assert_eq!(output.status.code(), Some(2), "{text}");
    for expected in
        ["s.json:3:", "faults[0].effect", "\"one-way\"", "faults[2].from", "topology.servers", "expect.verdict"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    for once in ["faults[2].from", "faults[3].do", "--set jute.maxbuffer", "\"expect-latency\""] {
        assert_eq!(text.matches(once).count(), 1, "{once}: {text}");
    }
    assert!(!dir.join("started").exists());
}

#[test]
fn a_seed_always_generates_the_same_steps() {
    let dir = TempDir::new("dev-chaos");
    let steps = |seed: &str, command: &str| {
        let output = run(&dir, &["--chaos", seed, "--save-scenario", "s.json", "--", "sh", "-c", command]);
        assert!(output.status.success() && output_text(&output).contains(&format!("--chaos {seed}")), "{output:?}");
        let file: Value = serde_json::from_slice(&fs::read(dir.join("s.json")).unwrap()).unwrap();
        file["faults"].clone()
    };
    let first = steps("1", r#"while "$QUORATE" dev status | grep -q "no active faults"; do sleep 0.1; done"#);
    assert_eq!(first, steps("1", "true"));
    assert_ne!(first, steps("2", "true"));
    assert!(!first.to_string().contains("expire-session"), "real servers never end a healthy client's session");
    assert!(run(&dir, &["--scenario", "s.json", "--", "true"]).status.success());
}
