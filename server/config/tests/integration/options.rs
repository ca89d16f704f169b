//! Tests of the state machine's settings that a configuration file results in.

use quorate_config::Environment;
use quorate_core::config::{BudgetError, PeerConfig};
use quorate_core::ids::Sid;

use crate::config::{THREE, good, read};

/// Transcripts, simulations and embedded servers start from the library's defaults, so those must be the server's.
#[test]
fn defaults_are_those_of_the_library() {
    let c = good("dataDir=DATA\nclientPort=2181\n");
    let mut config = PeerConfig::default();
    // Each server has its own id and seed, and the budgets follow the memory of the machine.
    (config.sid, config.seed, config.entropy) = (c.peer.sid, c.peer.seed, c.peer.entropy);
    assert_ne!(config.entropy, good("dataDir=DATA\nclientPort=2181\n").peer.entropy);
    config.limits.window_bytes = c.peer.limits.window_bytes;
    config.limits.learner_queue_bytes = c.peer.limits.learner_queue_bytes;
    config.limits.memory = c.peer.limits.memory.clone();
    assert_eq!(serde_json::json!(c.peer), serde_json::json!(config));
}

#[test]
fn an_accepted_option_takes_effect() {
    let lines = "quorate.leaderTimeout=0x3e8
quorate.keeper.enabled=FALSE
quorate.transferOnSlowDisk=false
\
                 quorate.scrubInterval=9
quorate.memory.budgetError=-125";
    let PeerConfig { timing, storage, features, .. } = good(&format!(
        "dataDir=DATA
clientPort=1
{lines}"
    ))
    .peer;
    assert_eq!((timing.leader_timeout_ms, storage.scrub_interval_ms), (1000, 9));
    assert_eq!((features.keeper_dialect, features.transfers_on_slow_disk), (false, false));
    assert_eq!(features.budget_error, BudgetError::QuotaExceeded);

    let join = "dataDir=DATA\nquorate.join=127.0.0.1:2881:3881,127.0.0.1:2882:3882\nquorate.join.id=0x2";
    let config = good(&format!("{join}\nquorate.join.size=kubernetes:zk"));
    assert_eq!((config.peer.sid, config.joins(), config.stateful_set.as_deref()), (Sid(2), true, Some("zk")));
}

#[test]
fn fast_detection_is_off_by_default_where_an_election_closes_connections() {
    let load = |lines: &str, id| {
        let config = read(&format!("{THREE}{lines}"), Some(id), &Environment::default()).unwrap();
        let warning = config.warnings.iter().find(|text| text.starts_with("fast detection is off")).cloned();
        (config.peer.timing.leader_timeout_ms, warning)
    };
    let (voter, observer) = ("1", "3");
    for (line, id) in [("leaderServes=no", voter), ("syncEnabled=false", observer), ("snapshotSizeFactor=-1", voter)] {
        let (timeout_ms, warning) = load(line, id);
        assert_eq!(timeout_ms, 0, "{line}");
        assert!(warning.unwrap().contains(line.split_once('=').unwrap().0));
        assert_eq!(load(&format!("{line}\nquorate.leaderTimeout=500"), id), (500, None));
        assert_eq!(load(&format!("{line}\nquorate.leaderTimeout=0"), id), (0, None));
    }
    assert_eq!(load("syncEnabled=false", voter), (500, None));
    assert_eq!(load("", observer), (500, None));
}
