//! Tests that the simulated clients send every operation of the client protocol and that the model checks it.

#![allow(clippy::disallowed_methods)]

use quorate_sim::scenario::Scenario;

use crate::support::{CAMPAIGN, Campaign, swarm};

/// A run in which the quorum is away for so long that clients open new sessions on a read-only server.
const WITHOUT_QUORUM: &str = r#"{"schema": "quorate-scenario/2", "topology": {"read_only": true},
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
    let mut all = with_many(&["odd", "kinds", "multi-kinds", "create", "create-eph", "delete"]);
    all.add(&Scenario::parse("without-quorum", WITHOUT_QUORUM).expect("a valid scenario").spec);
    assert_checked(&all, REQUIRED);
    for err in ERRORS {
        assert!(all.checked.iter().any(|(_, other)| other == err), "no reply had the error code {err}");
    }
}

/// Returns what the first seeds check together with a few runs of only these operations. Generated runs are too short
/// to send each rare form of them soon.
fn with_many(operations: &[&str]) -> Campaign {
    let mut all = Campaign { checked: CAMPAIGN.checked.clone(), ..Campaign::default() };
    for seed in 0..4 {
        let mut spec = swarm(seed);
        spec.faults.swarm = false;
        (spec.topology.keeper_clients, spec.topology.keeper_writes) = (2, true);
        let load = &mut spec.workload.generate;
        (load.ops, load.rate) = (2000, 200);
        load.mix = operations.iter().map(|name| ((*name).to_owned(), 1)).collect();
        all.add(&spec);
    }
    all
}

#[track_caller]
fn assert_checked(campaign: &Campaign, required: &[(&'static str, &[i32])]) {
    let required = required.iter().flat_map(|(name, errors)| errors.iter().map(move |err| (*name, *err)));
    let missing: Vec<_> = required.filter(|key| !campaign.checked.contains(key)).collect();
    assert!(missing.is_empty(), "never checked: {missing:?}");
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

#[test]
fn every_operation_of_keepers_dialect_is_sent_and_checked() {
    assert_checked(&with_many(&["keeper", "create", "set"]), REQUIRED_IN_DIALECT);
}

#[test]
fn incremental_reconfigurations_succeed() {
    assert!(CAMPAIGN.incremental_reconfigs > 1);
}
