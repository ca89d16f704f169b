//! Tests of scenario schema 2 through the command line.

use std::path::{Path, PathBuf};

use quorate_sim::scenario::{Action, Clients, Host, Scenario, Script};
use quorate_sim::spec::FaultKind;
use quorate_sim::{Outcome, RunSpec};
use quorate_sim_cli::seed_run;
use serde_json::Value;

use crate::support::{TempDir, output_text, run_sim};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns a file of schema 2 with these keys, which start on line 2.
fn file(keys: &str) -> String {
    format!("{{\"schema\": \"quorate-scenario/2\",\n{keys}}}")
}

/// Replays a file with this text, and returns the exit code and the output.
fn replay(text: &str, options: &[&str]) -> (i32, String) {
    let dir = TempDir::new("scenario-language");
    let path = dir.file("s.json");
    std::fs::write(&path, text).unwrap();
    let out = run_sim(&[&["replay", &path], options].concat());
    (out.status.code().unwrap(), output_text(&out).replace(&path, "s.json"))
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|e| panic!("{e}: {text}"))
}

fn parse(text: &str) -> Scenario {
    Scenario::parse_all("s.json", text).unwrap_or_else(|problems| panic!("{problems}\n{text}"))
}

fn run(scenario: &Scenario) -> Outcome {
    let ran = seed_run::run(&scenario.spec, None, false);
    assert_eq!(ran.verdict, "pass", "{:?}", ran.violation);
    ran.outcome.unwrap()
}

/// Returns the faults that happened in the run of these keys, each as its kind and its hosts.
fn injected(keys: &str) -> Vec<(FaultKind, String)> {
    let hosts = |f: &quorate_sim::spec::FaultSpec| [&f.node, &f.from, &f.to].map(Clone::clone).into_iter().flatten();
    run(&parse(&file(keys))).faults.iter().map(|f| (f.kind, hosts(f).collect::<Vec<_>>().join(" | "))).collect()
}

/// The first file that a new user wrote, with only its schema line changed.
const FIRST_FILE: &str = r#"{
  "schema": "quorate-scenario/2",
  "name": "mine",
  "topology": {"servers": 5},
  "faults": [
    {"at": "3s", "do": "partition", "from": "leader,follower"},
    {"at": "4s", "do": "crash", "node": "follower", "torn": true},
    {"at": "10s", "do": "heal"}
  ]
}"#;

#[test]
fn a_first_file_runs_tears_a_write_and_names_the_outage() {
    let (code, text) = replay(FIRST_FILE, &[]);
    assert!(code == 0 && text.contains("outage") && !text.contains("no effect"), "{text}");
    let outage = json(&replay(FIRST_FILE, &["--json"]).1)["story"]["longest_outage_ms"].as_u64().unwrap();
    assert!((5500..7500).contains(&outage), "no side has a quorum from 4 s to 10 s, but the outage is {outage} ms");
    let trace = replay(FIRST_FILE, &["--trace"]).1;
    assert!(trace.contains("truncating the incomplete record"), "the restarted server must find the torn record");
    let (code, text) = replay(&FIRST_FILE.replace("/2", "/1"), &[]);
    assert!(code == 2 && text.contains(r#"set "schema" to "quorate-scenario/2""#), "{text}");
}

#[test]
fn without_faults_the_leader_never_changes() {
    for seed in 0..10 {
        let keys =
            format!(r#""seed": {seed}, "faults": [], "expect": {{"sessions_expired": 0, "longest_outage": "0s"}}"#);
        let (code, text) = replay(&file(&keys), &["--json"]);
        assert_eq!((code, json(&text)["leader_changes"].as_u64()), (0, Some(0)), "{text}");
    }
}

#[test]
fn a_file_with_only_a_seed_is_the_run_of_that_seed() {
    let digest = json(&output_text(&run_sim(&["run", "7", "--json"])))["digest"].clone();
    for text in [
        r#"{"seed": 7}"#.into(),
        file(r#""name": "s", "seed": "0x7", "expect": {"verdict": "pass"}"#),
        r#"{"generator": 3, "seed": 7}"#.into(),
    ] {
        assert_eq!(json(&replay(&text, &["--json"]).1)["digest"], digest, "{text}");
        assert_eq!(parse(&text).with_seed(9).spec, RunSpec::from_seed(9));
    }
}

#[test]
fn every_file_has_seamless_failover_by_default() {
    let hold_ms = |text: &str| parse(text).spec.limits.failover_hold_ms;
    assert_eq!(hold_ms(&file(r#""faults": []"#)), 2000);
    assert_eq!(hold_ms(&output_text(&run_sim(&["new"]))), 2000);
}

#[test]
fn a_key_without_an_effect_gets_a_note_and_does_not_change_the_run() {
    let stored = file(r#""generator": 1, "network": {"typed": true}, "duration": "1s""#);
    assert_eq!(parse(&stored), parse(&file(r#""duration": "1s""#)));
    let (code, text) = replay(&stored, &[]);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("s.json:2:14: generator: generator 1 no longer exists"), "{text}");
    assert!(text.contains("s.json:2:38: network.typed: this key has no effect"), "{text}");
}

#[test]
fn settings_and_knobs_take_effect_and_survive_freezing() {
    let text = std::fs::read_to_string(root().join("server/tests/vectors/releases/generator-2/settings.json")).unwrap();
    let (code, result) = replay(&text, &[]);
    assert_eq!(code, 0, "{result}");
    let frozen = quorate_sim_cli::freeze::Frozen::new(&parse(&text)).unwrap().scenario;
    let spec = parse(&frozen.to_text()).spec;
    let values = ["min_notification", "tree_digest", "needless-snap", "skip_acl"].map(|name| spec.setting(name));
    assert_eq!((spec.limits.failover_hold_ms, values), (0, [Some(50), Some(0), Some(1), None]));
}

#[test]
fn an_empty_list_of_faults_injects_none() {
    let (code, text) = replay(&file(r#""faults": []"#), &["--json"]);
    let result = json(&text);
    assert_eq!((code, result["faults_effective"].as_u64()), (0, Some(0)), "{text}");
    assert!(result["commits"].as_u64() > Some(100), "the default workload must write: {text}");
    assert_eq!(result["story"]["writes"]["rejected"], 0, "{text}");
    assert!(!injected(r#""random_faults": true"#).is_empty());
}

#[test]
fn a_kill_is_among_the_fault_lines_of_the_trace() {
    let (_, trace) = replay(&file(r#""faults": [{"at": "3s", "do": "kill", "node": "s1"}]"#), &["--trace"]);
    assert!(trace.lines().any(|line| line.contains("##") && line.contains("fault 1")));
}

#[test]
fn roles_are_resolved_when_their_step_runs() {
    let faults = injected(
        r#""topology": {"servers": 5}, "faults": [
            {"at": "0s", "do": "kill", "node": "leader"},
            {"at": "3s", "do": "stop", "node": "leader"},
            {"at": "5s", "do": "start", "node": "old-leader"},
            {"at": "6s", "do": "restart", "node": "old-leader"},
            {"at": "8s", "do": "pause", "node": ["follower", "follower"]},
            {"at": "8.2s", "do": "resume", "node": "follower"},
            {"at": "9s", "do": "heal"},
            {"at": "11s", "do": "partition", "from": ["leader", "c1"], "for": "1s"}]"#,
    );
    use FaultKind as K;
    let (kinds, hosts): (Vec<_>, Vec<_>) = faults.into_iter().unzip();
    assert_eq!(
        kinds,
        [K::Kill, K::Shutdown, K::Start, K::Restart, K::Pause, K::Pause, K::Resume, K::Heal, K::Partition]
    );
    assert!(hosts[0] != hosts[1] && hosts[2] == hosts[1] && hosts[3] == hosts[0], "{hosts:?}");
    assert!(hosts[4] != hosts[5] && hosts[6] == hosts[5], "{hosts:?}");
    let (leader, rest) = hosts[8].split_once(",c1 | ").unwrap();
    assert!(rest.split(',').count() == 4 && !rest.contains(leader), "{hosts:?}");
}

#[test]
fn a_stopped_server_stays_down_and_a_vacant_role_is_reported() {
    let keys = r#""faults": [
        {"at": "2s", "do": "stop", "node": "followers"},
        {"at": "4s", "do": "kill", "node": "leader"},
        {"at": "8s", "do": "start"}],
        "expect": {"longest_outage": {"min": "5s", "max": "8s"}}"#;
    let (code, text) = replay(&file(keys), &[]);
    assert!(code == 0 && text.contains("s.json:4:9: faults[1]: fault 2 kill on leader had no effect"), "{text}");
}

#[test]
fn a_torn_crash_without_a_write_says_so() {
    let keys = r#""workload": false, "faults": [{"at": "3s", "do": "crash", "node": "s1", "torn": true}]"#;
    assert_eq!(injected(keys), [(FaultKind::PowerCut, "s1".into())]);
    assert!(replay(&file(keys), &[]).1.contains("writes to its log within 1s"));
}

#[test]
fn faults_on_clients_do_what_they_say() {
    let held = r#"{"at": "1s", "do": "create", "path": "/lock", "ephemeral": true}"#;
    for (fault, answer, survives) in [
        (r#""expire-session", "client": 1"#, "ok", false),
        (r#""expire-session", "client": 2"#, "ok", true),
        (r#""disconnect-client", "owner": "/lock""#, "ok", true),
        (r#""delay-client", "by": "200ms", "for": "2s""#, "ok", true),
        (r#""delay-client", "client": "c1", "by": "8s", "for": "8s""#, "connection-loss", false),
        (r#""blackhole-client", "client": [1, 3], "for": "8s""#, "connection-loss", false),
        (r#""drop-reply", "op": "create", "path": "/a""#, "connection-loss", true),
    ] {
        let keys = format!(
            r#""faults": [{{"at": "2s", "do": {fault}}}],
               "operations": [{held}, {{"at": "3s", "do": "create", "path": "/a", "expect": "{answer}"}}],
               "expect": {{"min_faults": 1, "leader_changes": 0, "znodes": {{"/lock": {survives}}}}}"#
        );
        let (code, text) = replay(&file(&keys), &[]);
        assert_eq!(code, 0, "{fault}: {text}");
    }
}

#[test]
fn only_the_matching_replies_are_dropped() {
    let keys = r#""faults": [{"at": "1s", "do": "drop-reply", "client": 1, "op": "set", "path": "/a", "count": 2}],
        "operations": [
            {"at": "2s", "do": "set", "path": "/a", "expect": "no-node"},
            {"at": "2s", "do": "create", "path": "/a", "expect": "ok"},
            {"at": "2s", "do": "create", "path": "/b", "expect": "ok"},
            {"at": "3s", "do": "set", "path": "/b", "expect": "ok"},
            {"at": "3s", "client": 2, "do": "set", "path": "/a", "expect": "ok"},
            {"at": "4s", "do": "set", "path": "/a", "expect": "connection-loss"},
            {"at": "5s", "do": "set", "path": "/a", "expect": "connection-loss"},
            {"at": "6s", "do": "set", "path": "/a", "expect": {"version": 4}}]"#;
    let (code, text) = replay(&file(keys), &[]);
    assert_eq!(code, 0, "{text}");
}

#[test]
fn a_step_is_repeated_for_each_client_and_keeps_its_position() {
    let keys = r#""faults": [
{"at": "1s", "do": "disconnect-client", "repeat": {"times": 3, "every": "1s"}},
{"at": "5s", "do": "start"}],
"operations": [
{"at": "500ms", "do": "create", "path": "/q"},
{"at": "1.5s", "client": "all", "do": "create", "path": "/q/", "sequential": true, "repeat": {"times": 4, "every": "1s"}},
{"at": "6s", "client": [2, 3], "do": "get", "path": "/none", "expect": "ok"}],
"expect": {"min_faults": 3, "acknowledged_writes": 13}"#;
    let (code, text) = replay(&file(keys), &[]);
    assert_eq!((code, text.matches("not as expected: ").count()), (7, 2), "{text}");
    assert_eq!(text.matches("s.json:8:72: operations[2].expect: expected ok").count(), 2, "{text}");
    assert!(text.contains("s.json:4:1: faults[1]: ") && text.contains("at 3.0 s: disconnect-client"), "{text}");
    let script = Script::parse("s.json", &file(keys)).unwrap();
    let last = &script.operations[12];
    assert_eq!((last.field.as_str(), last.client, last.at.unwrap().as_millis()), ("operations[1]", 3, 4500));
    assert_eq!(script.problem(&script.steps[3].field, "no").to_string(), "s.json:4:1: faults[1]: no");
}

#[test]
fn a_request_over_jute_maxbuffer_loses_its_connection_until_the_limit_is_raised() {
    let keys = r#""faults": [
        {"at": "0s", "do": "set-maxbuffer", "bytes": 4096},
        {"at": "3s", "do": "set-maxbuffer", "bytes": 2000000},
        {"at": "5s", "do": "restart", "node": "all"}],
        "operations": [
            {"at": "1s", "do": "create", "path": "/a", "size": 4000, "expect": "ok"},
            {"at": "2s", "do": "set", "path": "/a", "size": 4096, "expect": "connection-loss"},
            {"at": "4s", "do": "set", "path": "/a", "size": 4096, "expect": "connection-loss"},
            {"at": "8s", "do": "set", "path": "/a", "size": 1100000, "expect": {"version": 1}}]"#;
    let (code, text) = replay(&file(keys), &[]);
    assert_eq!(code, 0, "{text}");
    let scenario = parse(&file(keys));
    assert!(scenario.to_text().len() < 2000 && parse(&scenario.to_text()) == scenario);
}

#[test]
fn watch_events_and_latency_are_checked_since_the_previous_check() {
    let keys = r#""faults": [{"at": "4s", "do": "delay-client", "client": 2, "by": "150ms", "for": "2s"},
            {"at": "8s", "do": "kill", "node": "all", "for": "2s"}],
        "operations": [
            {"at": "1s", "client": 2, "do": "add-watch", "path": "/a"},
            {"at": "2s", "do": "create", "path": "/a"},
            {"at": "2s", "do": "set", "path": "/a"},
            {"at": "3s", "client": 2, "do": "expect-events", "events": ["created /a", "changed /a"]},
            {"at": "4.5s", "client": 2, "do": "delete", "path": "/a"},
            {"at": "6s", "client": "all", "do": "expect-events", "events": 0},
            {"at": "6s", "client": "all", "do": "expect-latency", "max": "100ms"},
            {"at": "7s", "client": 2, "do": "expect-latency", "max": "100ms"},
            {"at": "8.5s", "do": "sync", "path": "/"},
            {"at": "9s", "do": "expect-latency", "max": "100ms"}]"#;
    let (code, text) = replay(&file(keys), &[]);
    assert_eq!((code, text.matches("not as expected: ").count()), (7, 3), "{text}");
    for line in [
        r#"operations[5].expect: expected 0 watch events, got 1: ["deleted /a"]"#,
        "operations[6].expect: expected a latency of at most 100ms, got 3",
        "operations[9].expect: expected a latency of at most 100ms, got 500ms",
    ] {
        assert!(text.contains(line), "no {line:?} in {text}");
    }
    let scenario = parse(&file(keys));
    assert_eq!(parse(&scenario.to_text()), scenario);
    let frozen = quorate_sim_cli::freeze::Frozen::new(&scenario).unwrap();
    assert!(frozen.is_same());
    assert_eq!(replay(&frozen.scenario.to_text(), &[]).1.matches("not as expected: ").count(), 3);
}

#[test]
fn every_unmet_expectation_is_reported_with_its_position() {
    let keys = r#""faults": [{"at": "3s", "do": "kill", "node": "leader"}],
"operations": [
{"at": "1s", "do": "create", "path": "/a", "data": "x", "expect": "node-exists"},
{"at": "2s", "do": "get", "path": "/a", "expect": {"data": "y"}},
{"at": "2s", "do": "children", "path": "/a", "expect": {"children": ["b"]}}],
"expect": {
"longest_outage": "1ms", "lost_writes": 1, "leader_changes": {"max": 0}, "sessions_expired": {"min": 1},
"znodes": {"/a": false, "/b": true, "/": {"ephemeral": true}}}"#;
    let (code, text) = replay(&file(keys), &[]);
    assert_eq!(code, 7, "{text}");
    for line in [
        "s.json:4:67: operations[0].expect: expected node-exists, got ok",
        r#"operations[1].expect: expected data "y", got "x""#,
        r#"operations[2].expect: expected children ["b"], got []"#,
        "s.json:8:19: expect.longest_outage: expected at most 1ms, got ",
        "expect.lost_writes: expected 1, got 0",
        "expect.leader_changes: expected at most 0, got 1",
        "expect.sessions_expired: expected at least 1, got 0",
        "s.json:9:18: expect.znodes./a: expected no such znode, but it exists",
        "expect.znodes./b: expected the znode to exist",
        "expect.znodes./: expected ephemeral true, got false",
    ] {
        assert!(text.contains(line), "no {line:?} in {text}");
    }
}

#[test]
fn all_errors_are_reported_at_once() {
    let keys = r#""topolgy": {}, // A comment does not shift positions.
"faults": [
{"at": 3, "do": "partiton", "from": "leeder"},
{"at": "4 seconds", "do": "crash", "server": "s1", "torn": "true"},
{"at": "5s", "do": "kill", "node": "s9"},
{"at": "6s", "do": "create", "path": "/a"},
{"at": "1m", "do": "heal"},
],
"duration": "20s", "duration": "30s",
"operations": [{"at": "1s", "do": "get", "path": "a"}],
"expect": {"max_outage": "2s"}"#;
    let (code, text) = replay(&file(keys), &[]);
    let expected = [
        r#"2:1: topolgy: unknown key "topolgy"; did you mean "topology"?"#,
        r#"4:8: faults[0].at: expected a time with a unit, such as "500ms" or "3s""#,
        r#"4:17: faults[0].do: unknown fault "partiton"; did you mean "partition"?"#,
        r#"4:37: faults[0].from: unknown name "leeder"; did you mean "leader"?"#,
        r#"5:8: faults[1].at: "4 seconds" is not a duration: did you mean "4s"?"#,
        r#"5:36: faults[1].server: unknown key "server" for "crash"; did you mean "node"?"#,
        r#"5:60: faults[1].torn: expected true or false, but found "true"; did you mean true, without quotes?"#,
        r#"6:36: faults[2].node: there is no "s9": the last server is s3"#,
        r#"7:20: faults[3].do: unknown fault "create"; it is a client operation, which belongs in "operations""#,
        r#"8:8: faults[4].at: 60s is after the end of the scenario at 30s"#,
        "10:20: duration: duplicate key",
        r#"11:50: operations[0].path: a path must start with "/""#,
        r#"12:12: expect.max_outage: unknown key "max_outage"; did you mean "longest_outage"?"#,
    ];
    assert_eq!((code, text.lines().count()), (2, expected.len()), "{text}");
    for (line, start) in text.lines().zip(expected) {
        assert!(line.starts_with(&format!("error: s.json:{start}")), "{line:?} does not start with {start:?}");
    }
}

#[test]
fn what_cannot_be_honoured_is_refused() {
    let fault = |keys: &str| format!(r#""faults": [{{"at": "1s", "do": {keys}}}]"#);
    let operation = |keys: &str| format!(r#""operations": [{{"at": "1s", "do": {keys}}}]"#);
    for (keys, cause) in [
        (fault(r#""crash", "node": "rest""#), "not allowed here"),
        (fault(r#""crash", "node": "s1", "for": "1.5ms""#), "not a whole number of milliseconds"),
        (fault(r#""crash", "node": "s1", "for": "-1s""#), "too small"),
        (fault(r#""crash", "node": "s1", "for": "1,5s""#), "with a point"),
        (fault(r#""crash", "node": "s1", "for": "99999999999999999999999999999h""#), "too many digits"),
        (fault(r#""crash", "node": "observers""#), "topology.observers is 0"),
        (fault(r#""kill", "node": "s1", "torn": true"#), r#"unknown key "torn" for "kill""#),
        (fault(r#""partition", "from": "all""#), "no server is left"),
        (fault(r#""partition", "from": "leader", "to": "leader""#), "both sides"),
        (fault(r#""expire-session", "client": 1, "owner": "/a""#), "either"),
        (fault(r#""expire-session", "client": 4"#), "topology.clients is 3"),
        (operation(r#""create", "path": "/a", "ttl": "1s", "ephemeral": true"#), r#"cannot be combined with "ttl""#),
        (operation(r#""delete", "path": "/a", "expect": {"data": "x"}"#), r#"unknown key "data""#),
        (operation(r#""get", "path": "/a", "expect": {"result": "no-node", "data": "x"}"#), "has details"),
        (operation(r#""get", "path": "/a", "expect": "NoNode""#), r#"did you mean "no-node"?"#),
        (operation(r#""get", "path": "/a", "expect": []"#), "at least one"),
        (operation(r#""set", "path": "/a", "data": "x", "size": 1"#), "either"),
        (operation(r#""set", "path": "/a", "size": 1000000, "repeat": {"times": 999, "every": "1s"}"#), "256 MiB"),
        (operation(r#""sync", "path": "/", "client": "all", "repeat": {"times": 999999, "every": "0s"}"#), "at most"),
        (operation(r#""expect-events", "events": ["modified /a"]"#), "not a watch event"),
        (fault(r#""heal", "repeat": {"times": 10001, "every": "1ms"}"#), "at most 10000 faults"),
        (fault(r#""heal", "repeat": {"times": 9, "every": "1s"}"#) + r#", "duration": "5s""#, "9s is after the end"),
        (r#""faults": [{"id": 1, "at": {"after": 1, "delay": "1s"}, "do": "heal"}]"#.into(), "wait for each other"),
        (r#""faults": [{"at": {"after": 5, "delay": "1s"}, "do": "heal"}]"#.into(), "no fault has the id 5"),
        (r#""faults": {"swarm": false}"#.into(), "quorate sim convert"),
        (r#""generator": 4"#.into(), r#"unknown key "generator""#),
        (r#""knobs": ["needles-snap"]"#.into(), r#"did you mean "needless-snap"?"#),
        (r#""settings": {"path_dept": 3}"#.into(), r#"did you mean "path_depth"?"#),
        (r#""settings": {"max_buffer": 5}"#.into(), "from 1024 to"),
        (r#""servers": 5"#.into(), r#"it belongs in "topology""#),
        (r#""topology": {"groups": [["s1", "s2"]]}"#.into(), "s3 is not in any group"),
        (r#""workload": {"mix": {}}"#.into(), "no operation has a weight"),
        (r#""expect": {"lost_writes": {"min": 2, "max": 1}}"#.into(), "greater than"),
        (r#""name": 'x'"#.into(), "straight double quotes"),
        (r#""name": "x" /* open"#.into(), "never closed"),
        (format!(r#""note": {}"#, "[".repeat(100_000)), "recursion limit"),
    ] {
        let problems = Scenario::parse_all("s.json", &file(&keys)).expect_err(&keys).0;
        assert!(problems.len() == 1 && problems[0].what.contains(cause), "{keys:.200}: {problems:?}");
    }
}

#[test]
fn comments_and_encodings_do_not_change_the_scenario() {
    let plain = file(r#""name": "a//b /* c */,]", "faults": [{"at": "1s", "do": "kill", "node": ["s1", "s2"]}]"#);
    let written = file(
        "\"name\": \"a//b /* c */,]\", // \"x\r\n/* é\n */ \"faults\": [{\"at\": \"1000 ms\", \"comment\": \"x\", \"do\": \"kill\", \
         \"node\": \"s1, s2\",},],",
    );
    assert_eq!(parse(&written), parse(&plain));
    assert_eq!(parse(&plain).name, "a//b /* c */,]");
    assert_eq!(replay(&format!("\u{feff}{written}"), &[]).0, 0);
}

#[test]
fn new_writes_an_example_that_passes_and_overwrites_nothing() {
    let dir = TempDir::new("scenario-new");
    let path = dir.file("first.json");
    assert!(run_sim(&["new", &path]).status.success());
    let text = std::fs::read_to_string(&path).unwrap();
    assert_eq!(output_text(&run_sim(&["new"])), text);
    let (code, result) = replay(&text, &[]);
    assert!(code == 0 && !result.contains("no effect"), "{result}");
    std::fs::write(&path, "mine").unwrap();
    assert_eq!(run_sim(&["new", &path]).status.code(), Some(2));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");
}

#[test]
fn convert_keeps_the_run_and_leaves_schema_2_alone() {
    let dir = TempDir::new("scenario-convert");
    let (old, new) = (dir.file("old.json"), dir.file("new.json"));
    let original = r#"{"schema": "quorate-scenario/1", "name": "old", "seed": 7, "expect": {"verdict": "pass"}}"#;
    let commented = format!("// Mine.\n{FIRST_FILE}");
    std::fs::write(&old, original).unwrap();
    std::fs::write(&new, &commented).unwrap();
    let printed = output_text(&run_sim(&["convert", &old]));
    assert_eq!(run_sim(&["convert", &old, &new]).status.code(), Some(2));
    assert!(run_sim(&["convert", "--in-place", &old, &new]).status.success());
    assert_eq!([&old, &new].map(|path| std::fs::read_to_string(path).unwrap()), [printed.clone(), commented]);
    assert_eq!(json(&printed)["schema"], "quorate-scenario/2");
    assert_eq!(run(&parse(&printed)).digest, run(&parse(original)).digest);
}

#[test]
fn samples_survive_writing_and_freezing() {
    let dir = TempDir::new("scenario-freeze");
    let frozen = dir.file("frozen.json");
    let samples: Vec<PathBuf> =
        root().join("scenarios/examples").read_dir().unwrap().map(|e| e.unwrap().path()).collect();
    assert!(samples.len() >= 5);
    for path in samples {
        let scenario = parse(&std::fs::read_to_string(&path).unwrap());
        assert_eq!(parse(&scenario.to_text()), scenario, "{}", path.display());
        let out = run_sim(&["freeze", path.to_str().unwrap(), "-o", &frozen]);
        assert!(out.status.success(), "{}", output_text(&out));
        let text = std::fs::read_to_string(&frozen).unwrap();
        assert_eq!(parse(&text).expect.answers.len(), scenario.expect.answers.len());
        let (code, result) = replay(&text, &["--strict"]);
        assert_eq!(code, 0, "{}: {result}", path.display());
    }
}

#[test]
fn the_manual_is_complete_and_its_files_pass() {
    let page = std::fs::read_to_string(root().join("docs/scenarios.md")).unwrap();
    let files: Vec<&str> = page.split("```json\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert!(files.len() >= 4);
    for text in files {
        let (code, result) = replay(text, &[]);
        assert!(code == 0 && !result.contains("no effect"), "{text}{result}");
    }
    let schema = json(&output_text(&run_sim(&["schema"])));
    for list in ["faults", "operations"] {
        for name in schema["properties"][list]["items"]["properties"]["do"]["enum"].as_array().unwrap() {
            assert!(page.contains(&format!("`{}`", name.as_str().unwrap())), "the manual lacks {name}");
        }
    }
}

#[test]
fn a_script_keeps_roles_and_positions() {
    let keys = r#""faults": [{"id": 4, "at": "1s", "do": "partition", "from": "leader"},
{"at": {"after": 4, "delay": "2s"}, "do": "blackhole-client", "client": 2, "for": "9s"}]"#;
    let script = Script::parse("s.json", &file(keys)).unwrap();
    assert_eq!(script.steps[0].action, Action::Partition { from: vec![Host::Leader], to: vec![Host::Rest] });
    assert_eq!(script.steps[1].action, Action::BlackholeClient { clients: Clients::Numbers(vec![2]) });
    assert_eq!((script.steps[1].at.map(|at| at.as_secs()), script.duration.as_secs()), (Some(3), 17));
    assert_eq!(script.problem(&script.steps[1].field, "no").to_string(), "s.json:3:1: faults[1]: no");
}

#[test]
fn the_minimiser_writes_schema_2() {
    let dir = TempDir::new("scenario-minimise");
    let (large, small) = (dir.file("large.json"), dir.file("small.json"));
    let keys = r#""checks": {"beyond_fault_model": true}, "workload": {"rate": 5}, "faults": [
        {"at": "1s", "do": "lying-disk", "node": "all"},
        {"at": "2s", "do": "crash", "node": "all", "for": "1s"}]"#;
    std::fs::write(&large, file(keys)).unwrap();
    let out = run_sim(&["minimise", &large, "-o", &small, "--budget", "1s", "--jobs", "1"]);
    assert!(out.status.success(), "{}", output_text(&out));
    let text = std::fs::read_to_string(&small).unwrap();
    assert_eq!(json(&text)["schema"], "quorate-scenario/2");
    let (code, result) = replay(&text, &[]);
    assert!(code == 1 && !result.contains("not as expected"), "{result}");
}

/// The items are invalid too, so the message shows that the file was refused before they were read.
#[test]
fn a_list_beyond_the_limit_is_refused_before_it_is_parsed() {
    let (code, text) = replay(&file(&format!("\"operations\": [{}x]", "x,".repeat(1_000_000))), &[]);
    assert!(code == 2 && text.contains("s.json:2:15: operations: the list has 1000001 items"), "{code} {text}");
}
