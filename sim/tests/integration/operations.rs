//! Tests that the simulated clients send every operation of the client protocol and that the model checks it.

#![allow(clippy::disallowed_methods)]

use std::collections::{BTreeMap, BTreeSet};

use quorate_sim::catalogue::{EXTENSION_DRAWS, FAILOVER_DRAWS, SERVICE_DRAWS};
use quorate_sim::check::Checks;
use quorate_sim::freeze::freeze;
use quorate_sim::scenario::Scenario;
use quorate_sim::{Options, RunSpec, Verdict, run};

/// A range of seeds whose runs together cover every operation, with [`WITHOUT_QUORUM`].
const SEEDS: std::ops::Range<u64> = 0..300;
/// A run in which the quorum is away for so long that clients open new sessions on a read-only server.
const WITHOUT_QUORUM: &str = r#"{"schema": "quorate-scenario/2", "generator": 2, "topology": {"read_only": true},
    "faults": [{"at": "1s", "do": "kill", "node": "s2", "for": "8s"},
               {"at": "1s", "do": "kill", "node": "s3", "for": "8s"}]}"#;

/// The operations that must be checked, each with the result codes that must occur for it (docs/protocol/client.md 3,
/// 4).
const REQUIRED: &[(&str, &[i32])] = &[
    ("create", &[0, -5, -8, -101, -102, -108, -110, -114, -125]),
    ("create2", &[0, -5, -110]),
    ("createContainer", &[0, -5, -110]),
    ("createTTL", &[0, -5, -6, -8, -110]),
    ("delete", &[0, -5, -8, -101, -102, -103, -111]),
    ("exists", &[0, -5, -8, -101]),
    ("getData", &[0, -5, -101, -102]),
    ("setData", &[0, -5, -8, -101, -102, -103]),
    ("getACL", &[0, -5, -101]),
    ("setACL", &[0, -5, -8, -101, -103, -114]),
    ("getChildren", &[0, -5, -101]),
    ("getChildren2", &[0, -5, -101]),
    ("getAllChildrenNumber", &[0, -5, -101]),
    ("getEphemerals", &[0, -5]),
    ("multi", &[0, -5]),
    ("multi: create", &[0, -101, -110]),
    ("multi: create2", &[0]),
    ("multi: createContainer", &[0]),
    ("multi: createTTL", &[0, -8]),
    ("multi: delete", &[0, -101]),
    ("multi: setData", &[0, -2, -101]),
    ("multi: check", &[0, -101, -103]),
    ("multiRead", &[0, -5]),
    ("multiRead: getData", &[0, -101]),
    ("multiRead: getChildren", &[0, -101]),
    ("check", &[-6]),
    ("sync", &[0]),
    ("setWatches", &[0, -5]),
    ("setWatches2", &[0, -5]),
    ("addWatch", &[0, -5]),
    ("checkWatches", &[0, -5, -121]),
    ("removeWatches", &[0, -5, -121]),
    ("auth", &[0, -115]),
    ("sasl", &[0]),
    ("whoAmI", &[0]),
    ("ping", &[0]),
    ("closeSession", &[0]),
    ("reconfig", &[-5, -123]),
    ("unknown opcode", &[-6]),
    ("undecodable body", &[-5]),
    ("deleteContainer", &[-6]),
    ("deleteContainer (reaped)", &[0]),
    ("createSession", &[-6]),
    ("createSession (upgraded)", &[0]),
    ("create flags 0", &[0]),
    ("create flags 1 (ephemeral)", &[0, -120]),
    ("create flags 2 (sequential)", &[0]),
    ("create flags 3 (ephemeral sequential)", &[0]),
    ("create flags 4 (container)", &[0]),
    ("create flags 5 (TTL)", &[0, -6, -8]),
    ("create flags 6 (TTL sequential)", &[0]),
    ("create flags unknown", &[-8]),
    ("connect: new session", &[0]),
    ("connect: session resumed", &[0]),
    ("connect: new local session", &[0]),
    ("connect: new session, read-only server", &[0]),
    ("connect: session is gone", &[-112]),
    ("event: NodeCreated", &[0]),
    ("event: NodeDeleted", &[0]),
    ("event: NodeDataChanged", &[0]),
    ("event: NodeChildrenChanged", &[0]),
];

/// Error codes that must occur for at least one operation.
const ERRORS: &[i32] = &[-119, -124, -125];

#[test]
fn every_operation_is_sent_and_checked() {
    let mut checked: BTreeMap<(&'static str, i32), u64> = BTreeMap::new();
    let without_quorum = Scenario::parse("without-quorum", WITHOUT_QUORUM).expect("a valid scenario").spec;
    for spec in SEEDS.map(RunSpec::seeded).chain([without_quorum]) {
        let seed = spec.seed;
        let mut checks = Checks::new(&spec);
        let outcome = run(&spec, &mut checks, Options::default());
        assert_ne!(outcome.verdict, Verdict::Violation, "seed {seed}: {:?}", outcome.violation);
        for (name, err, count) in checks.judged().iter() {
            *checked.entry((name, err)).or_default() += count;
        }
    }
    let missing: Vec<String> = REQUIRED
        .iter()
        .flat_map(|(name, errors)| errors.iter().map(move |err| (*name, *err)))
        .filter(|key| !checked.contains_key(key))
        .map(|(name, err)| format!("{name} {err}"))
        .collect();
    assert!(missing.is_empty(), "never checked: {missing:?}");
    for err in ERRORS {
        assert!(checked.keys().any(|(_, other)| other == err), "no reply had the error code {err}");
    }
}

/// The operations of Keeper's dialect that must be checked, each with the result codes that must occur for it.
const REQUIRED_IN_DIALECT: &[(&str, &[i32])] = &[
    ("getData of a Keeper setting", &[0]),
    ("check in Keeper's dialect", &[0, -101]),
    ("filteredList", &[0, -101]),
    ("listWithData", &[0, -101]),
    ("listRecursive", &[0, -101]),
    ("checkNotExists", &[0, -110]),
    ("checkStat", &[0, -101, -103]),
    ("createIfNotExists", &[0, -8, -101]),
    ("removeRecursive", &[0, -111]),
    ("tryRemove", &[0]),
    ("multi: checkNotExists", &[0, -110]),
    ("multi: checkStat", &[0, -101, -103]),
    ("multi: createIfNotExists", &[0, -101]),
    ("multi: removeRecursive", &[0, -111]),
    ("multi: tryRemove", &[0]),
    ("multiRead: exists", &[0, -101]),
    ("multiRead: getChildren2", &[0, -101]),
    ("multiRead: filteredList", &[0, -101]),
    ("multiRead: listWithData", &[0, -101]),
    ("multiRead: listRecursive", &[0, -101]),
];

/// Returns the first runs of the newest generation that have a feature.
fn runs_with(count: usize, has_feature: fn(&RunSpec) -> bool) -> impl Iterator<Item = RunSpec> {
    (EXTENSION_DRAWS..).map(RunSpec::seeded).filter(has_feature).take(count)
}

/// Returns the first runs that dwell on a feature.
fn focused_runs_with(count: usize, has_feature: fn(&RunSpec) -> bool) -> impl Iterator<Item = RunSpec> {
    (SERVICE_DRAWS..).map(RunSpec::seeded).filter(has_feature).take(count)
}

fn reconfigures_incrementally(spec: &RunSpec) -> bool {
    spec.workload.generate.mix.contains_key("joins")
}

#[test]
fn incremental_reconfigurations_succeed() {
    let succeeds = |spec: RunSpec| {
        let mut checks = Checks::new(&spec);
        let outcome = run(&spec, &mut checks, Options::default());
        assert_eq!(outcome.verdict, Verdict::Pass, "seed {}: {:?}", spec.seed, outcome.violation);
        checks.judged().iter().any(|(name, err, count)| (name, err) == ("reconfig", 0) && count > 1)
    };
    assert!(focused_runs_with(5, reconfigures_incrementally).any(succeeds));
}

#[test]
fn every_operation_of_keepers_dialect_is_sent_and_checked() {
    let mut checked = BTreeSet::new();
    for spec in runs_with(40, |spec| spec.topology.keeper_writes) {
        let mut checks = Checks::new(&spec);
        let outcome = run(&spec, &mut checks, Options::default());
        assert_ne!(outcome.verdict, Verdict::Violation, "seed {}: {:?}", spec.seed, outcome.violation);
        checked.extend(checks.judged().iter().map(|(name, err, _)| (name, err)));
    }
    let required = REQUIRED_IN_DIALECT.iter().flat_map(|(name, errors)| errors.iter().map(move |err| (*name, *err)));
    let missing: Vec<_> = required.filter(|key| !checked.contains(key)).collect();
    assert!(missing.is_empty(), "never checked: {missing:?}");
}

/// A failure can be saved and minimised only if a file expresses every operation and setting of its run.
#[test]
fn runs_with_the_newest_features_replay_from_their_files() {
    let features: [fn(&RunSpec) -> bool; 3] = [
        |spec| spec.topology.keeper_writes && spec.topology.xid64_clients > 0,
        |spec| !spec.limits.memory_budget.is_empty(),
        |spec| !spec.limits.rate_limits.is_empty(),
    ];
    let focused: [fn(&RunSpec) -> bool; 9] = [
        |spec| spec.topology.anonymous_impostor,
        |spec| spec.topology.forged_tokens,
        reconfigures_incrementally,
        |spec| !spec.topology.zookeeper.is_empty(),
        |spec| !spec.topology.scaling.is_empty(),
        |spec| spec.topology.forced_members,
        |spec| spec.limits.total_output > 0,
        |spec| spec.workload.generate.mix.contains_key("long-acl"),
        |spec| spec.workload.generate.mix.contains_key("edge"),
    ];
    let focused = focused.into_iter().flat_map(|feature| focused_runs_with(2, feature));
    let failover = (FAILOVER_DRAWS..).map(RunSpec::seeded).filter(|spec| spec.limits.failover_hold_ms > 0).take(3);
    for spec in features.into_iter().flat_map(|feature| runs_with(3, feature)).chain(focused).chain(failover) {
        let outcome = run(&spec, &mut Checks::new(&spec), Options { record: true, ..Options::default() });
        let text = Scenario::found("frozen", freeze(&spec, &outcome), &outcome).to_text();
        let read = Scenario::parse("frozen", &text).unwrap_or_else(|problem| panic!("seed {}: {problem}", spec.seed));
        assert_eq!(read.spec.checks.service, spec.checks.service);
        let again = run(&read.spec, &mut Checks::new(&read.spec), Options::default());
        assert_eq!(again.digest, outcome.digest, "seed {}", spec.seed);
    }
}
