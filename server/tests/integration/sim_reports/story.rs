//! The story of a run: outages, writes and sessions, as text and as JSON.

use quorate_sim::report::exercised::{Exercised, RULES};
use quorate_sim::report::story::{Disruption, OutageReason, StoryBuilder, StoryCheck, StoryEvent as E};
use quorate_sim::{Checks, Options, RunSpec};
use serde_json::{Value, json};

use super::{json_lines, write, write_scenario};
use crate::support::{TempDir, output_text, run_sim};

fn story_of(clients: u32, faults: Value) -> (Value, String) {
    let dir = TempDir::new("story");
    let file = write_scenario(&dir.join("s.json"), clients, faults, json!({"verdict": "pass"}));
    (json_lines(&run_sim(&["replay", &file, "--json"]))[0]["story"].clone(), output_text(&run_sim(&["replay", &file])))
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is not a number"))
}

#[test]
fn lack_of_a_quorum_is_an_outage_with_and_without_clients() {
    let faults = json!([
        {"id": 1, "at": {"ms": 1000}, "do": "partition", "from": "s1", "to": "s2,s3"},
        {"id": 2, "at": {"ms": 1000}, "do": "partition", "from": "s2", "to": "s3"},
        {"id": 3, "at": {"ms": 4000}, "do": "heal"},
    ]);
    for clients in [0, 3] {
        let (story, text) = story_of(clients, faults.clone());
        let outage = &story["outages"][0];
        assert_eq!((&outage["from_ms"], &outage["reason"]), (&json!(1000), &json!("no-quorum")), "{story}");
        assert!((3000..5000).contains(&number(&outage["length_ms"])), "{story}");
        assert_eq!(story["longest_outage_ms"], outage["length_ms"]);
        assert_eq!(story["faults"][0]["until_ms"], 4000);
        assert_eq!(number(&story["writes"]["acknowledged"]) > 0, clients > 0, "{story}");
        assert_eq!(story["writes"]["lost"], 0);
        assert!(text.contains(" s from 1.0 s to ") && text.contains("no quorum after partition s2 | s3"), "{text}");
        assert!(text.contains("(epoch 2)") && text.lines().count() <= 13, "{text}");
    }
}

#[test]
fn a_minority_with_the_leader_and_then_a_crash_are_two_outages() {
    let dir = TempDir::new("two-outages");
    let (_, page) = include_str!("../../../../docs/reading-a-run.md").split_once("```json\n").expect("a scenario");
    let (scenario, rest) = page.split_once("```").expect("the block is closed");
    let text = output_text(&run_sim(&["replay", &write(&dir.join("no-quorum.json"), scenario)]));
    let line = |reason: &str| text.lines().find(|line| line.contains(reason)).unwrap_or_else(|| panic!("{text}"));
    assert!(line("no quorum after partition").contains(" from 3.0 s to 3."), "{text}");
    assert!(line("no quorum after crash").contains(" to 10."), "{text}");
    assert!(rest.contains(line("  leaders ")), "the page shows another run: {text}");
}

#[test]
fn losing_a_follower_is_no_outage() {
    let (calm, _) = story_of(3, json!([]));
    let follower = if calm["leaders"][0]["server"] == "s1" { "s2" } else { "s1" };
    let (story, _) =
        story_of(3, json!([{"id": 1, "at": {"ms": 1000}, "do": "kill", "node": follower, "hold_ms": 2000}]));
    let outages = story["outages"].as_array().expect("a list");
    assert!(outages.iter().all(|outage| number(&outage["from_ms"]) >= 6000), "before the recovery check: {story}");
    assert_eq!(calm["expired_sessions"], json!([]), "sessions that are abandoned at the end do not count");
}

#[test]
fn a_paused_client_loses_its_session() {
    let (story, text) =
        story_of(2, json!([{"id": 1, "at": {"ms": 500}, "do": "pause", "node": "c2", "hold_ms": 5000}]));
    assert_eq!(story["expired_sessions"].as_array().map(Vec::len), Some(1), "{story}");
    assert!(text.contains("1 expired: c2 at "), "{text}");
}

#[test]
fn restoring_every_disk_from_a_backup_loses_acknowledged_writes() {
    let backup = |n: u32| json!({"id": n, "at": {"ms": 1000}, "do": "backup", "node": format!("s{n}")});
    let restore =
        |n: u32| json!({"id": 3 + n, "at": {"ms": 3000}, "do": "restore", "node": format!("s{n}"), "hold_ms": 200});
    let faults: Vec<Value> = (1..=3).map(backup).chain((1..=3).map(restore)).collect();
    let (story, text) = story_of(3, faults.into());
    assert!(number(&story["writes"]["lost"]) > 0, "{story}");
    assert!(text.contains("the faults exceed the fault model"), "{text}");
}

#[test]
fn collecting_the_story_does_not_change_a_run_and_agrees_with_the_checks() {
    for seed in 1..4 {
        let spec = RunSpec::from_seed(seed);
        let plain = quorate_sim::run(&spec, &mut Checks::new(&spec), Options::default());
        let mut all = ((StoryCheck::new(&spec), Exercised::new(&spec)), Checks::new(&spec));
        assert_eq!(quorate_sim::run(&spec, &mut all, Options::default()), plain);
        let story = all.0.0.story(plain.end_ms);
        assert!(story.writes.acknowledged > 0 && story.writes.acknowledged <= plain.commits, "{story}");
        assert!(plain.outside || story.writes.lost == 0, "{story}");
        assert!(story.to_string().lines().count() <= 12, "{story}");
    }
}

#[test]
fn a_pass_outside_the_fault_model_says_what_was_lost_and_checked() {
    let dir = TempDir::new("outside");
    let file = dir.join("wipe.json").display().to_string();
    let faults = json!([{"at": "3s", "do": "wipe", "node": "all", "for": "500ms"}]);
    std::fs::write(&file, json!({"schema": "quorate-scenario/2", "faults": faults}).to_string()).unwrap();

    let result = &json_lines(&run_sim(&["replay", &file, "--json"]))[0];
    let outside = &result["outside_fault_model"];
    assert_eq!((&result["verdict"], &outside["checked"]), (&json!("pass"), &json!(["U2", "U6", "U7"])), "{result}");
    let lost = number(&outside["lost_writes"]);
    assert!(lost > 1, "{result}");

    let text = output_text(&run_sim(&["replay", &file]));
    let caveat = format!("acknowledged, {lost} lost, and only U2, U6, U7, P1 and P7 were checked");
    assert!(text.lines().next().is_some_and(|line| line.contains(&caveat)), "{text}");

    let summary = output_text(&run_sim(&["fuzz", &file, "--seeds", "0..2", "--out", &dir.display().to_string()]));
    assert!(summary.contains("2 of the runs left the fault model"), "{summary}");
}

#[test]
fn every_invariant_has_a_rule() {
    for id in quorate_sim::scenario::INVARIANTS {
        assert!(RULES.iter().any(|rule| rule.id == *id), "add {id} to sim/src/report/exercised.rs");
    }
}

#[test]
fn a_trace_has_no_control_characters() {
    let has_escapes = |seed: u64| {
        let out = run_sim(&["run", &seed.to_string(), "--trace", "--messages"]);
        let trace = String::from_utf8(out.stdout).expect("UTF-8");
        assert_eq!(trace.lines().find(|line| line.contains(char::is_control)), None, "seed {seed}");
        trace.contains("\\u{")
    };
    assert!((0..100).any(has_escapes), "no seed sends a path with a control character");
}

/// Returns a builder in which s1 leads s2 in epoch 1, and connection 1 is attached to s1.
fn serving() -> StoryBuilder {
    let mut builder = StoryBuilder::new(3, 3000);
    builder.record(100, E::Leading { server: 1, epoch: 1, history: Some(0) });
    builder.record(100, E::Following { server: 2, epoch: 1 });
    builder.record(150, E::Connected { connection: 1, server: 1 });
    builder
}

#[test]
fn an_outage_lasts_from_the_fault_until_a_client_is_back() {
    let mut builder = serving();
    builder.record(1000, E::Fault { id: 1, kind: "pause", text: "pause s1", disruption: Disruption::Pause(1) });
    builder.record(1700, E::Leading { server: 2, epoch: 2, history: Some(0) });
    assert!(!builder.story(1750).outages[0].recovered, "a leader without a follower has no quorum");
    builder.record(1800, E::Following { server: 3, epoch: 2 });
    assert_eq!(builder.story(9000).longest_outage_ms, 800, "no client has come back");
    builder.record(2400, E::Connected { connection: 2, server: 3 });
    let story = builder.story(9000);
    assert_eq!(story.outages.len(), 1);
    assert_eq!(story.outages[0].to_string(), "1.4 s from 1.0 s to 2.4 s: no quorum after pause s1");
}

#[test]
fn only_a_client_that_keeps_trying_makes_an_outage_of_having_no_connection() {
    let mut builder = serving();
    builder.record(1000, E::Disconnected { connection: 1 });
    builder.record(9000, E::Connecting { resuming: false });
    builder.record(9010, E::Connected { connection: 2, server: 1 });
    builder.record(10_000, E::Disconnected { connection: 2 });
    assert_eq!(builder.story(15_000).outages, [], "one client has left, and another has come and gone");
    builder.record(16_000, E::Connecting { resuming: true });
    assert_eq!(builder.story(17_000).outages[0].to_string(), "7.0 s from 10.0 s to the end: no client connected");
    assert_eq!(builder.story(30_000).longest_outage_ms, 6000, "the client has given up");
}

#[test]
fn writes_that_wait_are_an_outage_despite_a_quorum() {
    let mut builder = serving();
    for (sent, answered) in [(1000, 1900), (2000, 4500)] {
        builder.record(sent, E::WriteSent { connection: 1 });
        builder.record(answered, E::WriteAnswered { connection: 1, zxid: 1 << 32 | 1, succeeded: true });
    }
    let outages: Vec<_> = builder.story(9000).outages.iter().map(|o| (o.from_ms, o.length_ms, o.reason)).collect();
    assert_eq!(outages, [(2000, 2500, OutageReason::WritesStalled)]);
}

#[test]
fn reconnecting_does_not_end_a_stall() {
    let mut builder = serving();
    for (connection, sent) in [(1, 1000), (2, 4000), (3, 7000)] {
        builder.record(sent, E::WriteSent { connection });
        builder.record(sent + 2700, E::Disconnected { connection });
        builder.record(sent + 2800, E::Connected { connection: connection + 1, server: 1 });
    }
    let outages: Vec<_> = builder.story(20_000).outages.iter().map(|o| (o.from_ms, o.length_ms, o.reason)).collect();
    assert_eq!(outages, [(1000, 8700, OutageReason::WritesStalled)]);
}

fn stalls(builder: &StoryBuilder) -> Vec<(u64, u64)> {
    builder.story(30_000).outages.iter().map(|outage| (outage.from_ms, outage.length_ms)).collect()
}

fn write_between(builder: &mut StoryBuilder, connection: u64, sent: u64, answered: u64) {
    builder.record(sent, E::WriteSent { connection });
    builder.record(answered, E::WriteAnswered { connection, zxid: 1 << 32 | 1, succeeded: true });
}

#[test]
fn a_write_that_waits_while_later_ones_succeed_is_no_outage() {
    let endings =
        [E::Heard, E::Disconnected { connection: 1 }, E::WriteAnswered { connection: 1, zxid: 1, succeeded: true }];
    for ending in endings {
        let mut builder = serving();
        builder.record(150, E::Connected { connection: 2, server: 2 });
        builder.record(1000, E::WriteSent { connection: 1 });
        [3000, 5000, 7000].into_iter().for_each(|sent| write_between(&mut builder, 2, sent, sent + 7));
        builder.record(12_000, ending);
        assert_eq!(stalls(&builder), []);
    }
}

#[test]
fn a_stall_begins_with_its_oldest_write_even_if_a_newer_one_is_answered_first() {
    let mut builder = serving();
    builder.record(150, E::Connected { connection: 2, server: 2 });
    builder.record(1000, E::WriteSent { connection: 1 });
    write_between(&mut builder, 2, 3900, 4000);
    builder.record(4002, E::WriteAnswered { connection: 1, zxid: 1 << 32 | 2, succeeded: true });
    assert_eq!(stalls(&builder), [(1000, 3000)]);
}

#[test]
fn a_write_at_a_server_that_is_cut_off_is_an_outage_only_if_no_other_client_is_served() {
    for (other_server, expected) in [(2, vec![]), (3, vec![(1100, 4900)])] {
        let mut builder = serving();
        builder.record(150, E::Following { server: 3, epoch: 1 });
        builder.record(150, E::Connected { connection: 2, server: 3 });
        builder.record(150, E::Connected { connection: 1, server: other_server });
        builder.record(1000, E::Fault { id: 1, kind: "pause", text: "pause s3", disruption: Disruption::Pause(3) });
        write_between(&mut builder, 2, 1100, 6000);
        assert_eq!(stalls(&builder), expected);
    }
}

fn replay(dir: &TempDir, keys: &str, option: &[&str]) -> std::process::Output {
    let file = write(&dir.join("s.json"), &format!(r#"{{"schema": "quorate-scenario/2", {keys}}}"#));
    run_sim(&[&["replay", &file], option].concat())
}

#[test]
fn an_outage_names_the_faults_that_took_the_quorum_and_no_others() {
    let dir = TempDir::new("causes");
    let others = r#"{"at": "2s", "do": "slow-disk", "node": "leader", "factor": 2, "for": "9s"},
        {"at": "3.9s", "do": "pause", "node": "c1", "for": "1s"}"#;
    for (servers, second, expected) in [(3, "follower", "kill s2 and kill s1"), (5, "leader", "kill s5")] {
        let keys = format!(
            r#""topology": {{"servers": {servers}}}, "faults": [{others}, {{"at": "3s", "do": "kill", "node": "s1", "for": "4s"}},
            {{"at": "4s", "do": "kill", "node": "{second}", "for": "2s"}}]"#
        );
        let story = &json_lines(&replay(&dir, &keys, &["--json"]))[0]["story"];
        assert_eq!(story["outages"][0]["after"], expected, "{story}");
    }
    let full = r#""faults": [{"at": "3s", "do": "disk-full", "node": "leader", "for": "20s"},
        {"at": "8s", "do": "disk-full", "node": "leader", "for": "15s"}, {"at": "9s", "do": "pause", "node": "c1", "for": "1s"}]"#;
    let text = output_text(&replay(&dir, full, &[]));
    assert!(text.contains("no quorum after disk-full") && !text.contains("after pause"), "{text}");
}

#[test]
fn the_story_and_the_diagram_name_the_lost_reply_and_the_missed_expectation() {
    let dir = TempDir::new("named");
    let keys = r#""faults": [{"at": "1s", "do": "drop-reply"}], "expect": {"znodes": {"/never": true}},
        "operations": [{"at": "2s", "client": 2, "do": "create", "path": "/orders", "expect": "connection-loss"}]"#;
    let html = dir.join("run.html").display().to_string();
    let text = output_text(&replay(&dir, keys, &["--html", &html]));
    assert!(text.contains("drop-reply c1,c2,c3 (c2 lost the reply to create /orders) for 1.0 s"), "{text}");
    let page = std::fs::read_to_string(html).unwrap();
    let about = page.lines().find(|line| line.contains(r#"id="about""#)).unwrap();
    assert!(about.split(r#""failures":"#).nth(1).unwrap().contains("/never"), "{about}");
    assert!(page.contains("loses the reply to #"));
}

#[test]
fn a_campaign_names_the_expectations_that_it_does_not_check() {
    let dir = TempDir::new("unchecked");
    let file = write(
        &dir.join("s.json"),
        r#"{"schema": "quorate-scenario/2", "duration": "1s", "expect": {"min_faults": 1}}"#,
    );
    let text = output_text(&run_sim(&["fuzz", &file, "--seeds", "0..1", "--out", &dir.display().to_string()]));
    assert!(text.contains("not checked here: expect.min_faults"), "{text}");
}

#[test]
fn a_write_is_lost_if_a_later_history_branches_off_before_it() {
    let zxid = |epoch: i64, counter: i64| epoch << 32 | counter;
    let mut builder = serving();
    let write = |builder: &mut StoryBuilder, zxid| {
        builder.record(200, E::WriteSent { connection: 1 });
        builder.record(200, E::WriteAnswered { connection: 1, zxid, succeeded: true });
    };
    (1..=3).for_each(|counter| write(&mut builder, zxid(1, counter)));
    builder.record(300, E::Leading { server: 2, epoch: 2, history: Some(zxid(1, 4)) });
    write(&mut builder, zxid(1, 4));
    write(&mut builder, zxid(2, 1));
    assert_eq!(builder.story(400).writes.lost, 0, "a late reply to a write that the new leader has");
    builder.record(500, E::Leading { server: 3, epoch: 3, history: Some(zxid(1, 2)) });
    builder.record(600, E::Leading { server: 1, epoch: 4, history: Some(zxid(3, 9)) });
    let writes = builder.story(700).writes;
    assert_eq!((writes.acknowledged, writes.lost), (5, 3));
}
