//! Tests the human-readable output of a run: trace lines and the data behind a diagram.

use std::collections::BTreeSet;

use quorate_core::event::Event;
use quorate_sim::check::Checks;
use quorate_sim::observe::{Check, NoCheck, Obs, Observation, Violation};
use quorate_sim::report::{EarlierFact, HEADER, Kind, Picture};
use quorate_sim::{Options, Outcome, RunSpec};
use serde_json::Value;

use crate::support::swarm;

fn run_with_diagram(spec: &RunSpec, check: &mut dyn Check, diagram: &mut Picture) -> (Outcome, Value) {
    let outcome = quorate_sim::run(spec, check, Options { picture: Some(diagram), ..Options::default() });
    let facts = serde_json::from_str(&diagram.json(spec.servers())).expect("JSON");
    (outcome, facts)
}

/// Returns the facts of a diagram, each with the name of its kind.
fn facts(diagram: &Value) -> Vec<(String, &Vec<Value>)> {
    let kinds: Vec<&str> = diagram["kinds"].as_array().expect("names").iter().filter_map(Value::as_str).collect();
    let list = diagram["facts"].as_array().expect("facts");
    list.iter().map(|f| f.as_array().expect("a fact")).map(|f| (kinds[at(f, 2)].to_owned(), f)).collect()
}
fn at(fact: &[Value], i: usize) -> usize {
    usize::try_from(fact.get(i).and_then(Value::as_i64).unwrap_or(0)).expect("not negative")
}

#[test]
fn diagram_is_complete_and_does_not_change_the_run() {
    for seed in [3, 7, 11] {
        let spec = swarm(seed);
        let plain = quorate_sim::run(&spec, &mut Checks::new(&spec), Options::default());
        let mut diagram = Picture::default();
        let (outcome, json) = run_with_diagram(&spec, &mut Checks::new(&spec), &mut diagram);
        assert_eq!((outcome.digest, outcome.verdict), (plain.digest, plain.verdict));
        assert_eq!(json["left_out"], 0);
        let facts = facts(&json);
        let servers: BTreeSet<usize> = facts.iter().filter(|(k, _)| k == "role").map(|(_, f)| at(f, 1)).collect();
        assert_eq!(servers.len(), spec.servers(), "every server has a role at some time");
        let injected: BTreeSet<u32> = outcome.faults.iter().map(|f| f.id).collect();
        let ids = json["faults"].as_array().expect("faults").iter().filter_map(|f| f["fault"]["id"].as_u64());
        assert_eq!(ids.map(|id| id as u32).collect::<BTreeSet<_>>(), injected, "every injected fault must be listed");
        let committed = facts.iter().filter(|(kind, _)| kind == "decided").count() as u64;
        assert!(committed > 0 && committed <= outcome.commits);
        // Each message that is received or lost was sent earlier, exactly once.
        let mut in_flight = BTreeSet::new();
        for (kind, fact) in &facts {
            match kind.as_str() {
                "sent" => assert!(in_flight.insert(at(fact, 4))),
                "received" | "lost" => assert!(in_flight.remove(&at(fact, 4)), "seed {seed}: message {}", at(fact, 4)),
                _ => {}
            }
        }
    }
}

#[test]
fn oversized_diagram_omits_only_old_details() {
    let spec = swarm(7);
    let (_, complete) = run_with_diagram(&spec, &mut NoCheck, &mut Picture::default());
    let mut small = Picture::new(3000);
    let (_, json) = run_with_diagram(&spec, &mut NoCheck, &mut small);
    let (all, kept) = (facts(&complete), facts(&json));
    assert!(kept.len() <= 3000, "{}", kept.len());
    assert_eq!(json["left_out"].as_u64(), Some((all.len() - kept.len()) as u64));
    assert!(json["whole_since"].as_u64().is_some_and(|at| at > 0));
    for kind in ["role", "started", "fault", "established", "cur"] {
        let count = |list: &[(String, &Vec<Value>)]| list.iter().filter(|(k, _)| k == kind).count();
        assert_eq!(count(&all), count(&kept), "{kind}");
    }
    assert_eq!(small.left_out(), json["left_out"].as_u64().expect("a number"));
}

/// A check that reports a violation at the first commit, with the corresponding proposal as the earlier cause.
struct FailsAtFirstCommit;

impl Check for FailsAtFirstCommit {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        let Obs::Server { node, event: Event::Decided(zxid) } = &what.what else { return Ok(()) };
        let text = "the server commits; but it has proposed".into();
        let earlier = Some(EarlierFact::about(Kind::Proposed, zxid.0));
        Err(Violation { invariant: "Z5", at_ms: what.time_ms, node: Some(*node), text, earlier })
    }
}

#[test]
fn a_violation_is_linked_to_both_facts() {
    let (outcome, json) = run_with_diagram(&swarm(3), &mut FailsAtFirstCommit, &mut Picture::default());
    assert!(outcome.violation.is_some());
    let (facts, v) = (facts(&json), &json["violation"]);
    let fact =
        |key: &str| &facts[usize::try_from(v[key].as_u64().expect("an index")).expect("the index fits in usize")];
    assert_eq!(
        (&v["invariant"], &v["happened"], &v["known"]),
        (&"Z5".into(), &"the server commits".into(), &"it has proposed".into())
    );
    let (first, second) = (fact("first"), fact("second"));
    assert_eq!((first.0.as_str(), second.0.as_str()), ("decided", "proposed"));
    assert_eq!(first.1[4], second.1[4], "both facts must have the same zxid");
}

fn fault_free_trace(messages: bool) -> Vec<String> {
    let mut spec = swarm(3);
    spec.faults.swarm = false;
    spec.timing.fault_ticks = 20;
    let mut lines = Vec::new();
    let mut line = |text: &str| lines.push(text.to_owned());
    let options = Options { trace: Some(&mut line), messages, ..Options::default() };
    quorate_sim::run(&spec, &mut NoCheck, options);
    lines
}

#[test]
fn trace_lines_have_the_documented_columns() {
    let lines = fault_free_trace(false);
    let what = HEADER.find("what").expect("the last column");
    let (mut last, mut applied) = (0.0, 0);
    for line in &lines {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let at: f64 = columns[0].parse().expect("ms");
        assert!(at >= last, "{line}");
        last = at;
        assert!(line.len() > what && line.as_bytes()[what - 1] == b' ' && line.as_bytes()[what] != b' ', "{line}");
        if !columns[1].starts_with('s') {
            assert!(line[15..what].trim().is_empty(), "{line}");
            continue;
        }
        assert!(columns[3].contains('/'), "{line}");
        // A transaction is applied only after it is logged and committed.
        let zxid = |i: usize| {
            let (epoch, counter) = columns[i].split_once('.').expect("epoch.counter");
            (epoch.parse::<u32>().expect("a number"), counter.parse::<u32>().expect("a number"))
        };
        assert!(zxid(7) <= zxid(4) && zxid(7) <= zxid(6), "{line}");
        applied += u32::from(zxid(7) > (0, 0));
    }
    assert!(applied > 100);
    let established = lines.iter().find(|l| l.contains("is established as leader of epoch 1")).expect("a leader");
    assert_eq!(established.split_whitespace().collect::<Vec<_>>()[2..4], ["leading", "1/1"]);
    assert!(!lines.iter().any(|l| l.contains(" receives ")));
    let with = fault_free_trace(true);
    // A line can list several messages that travel together.
    for words in [
        [" sends ", "PROPOSAL 1.1", " to s"],
        [" receives ", "PROPOSAL 1.1", " from s"],
        [" receives ", "ACK 1.1", " from s"],
        [" receives ", "COMMIT 1.1", " from s"],
    ] {
        assert!(with.iter().any(|l| words.iter().all(|word| l.contains(word))), "{words:?}");
    }
}
