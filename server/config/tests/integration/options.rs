//! Tests of the state machine's settings that a configuration file results in.

use quorate_config::Environment;
use quorate_core::config::{BudgetError, PeerConfig, PeerOptions};
use quorate_core::ids::Sid;

use crate::config::{THREE, good, read};

/// Transcripts, simulations and embedded servers start from the library's defaults, so those must be the server's.
#[test]
fn defaults_are_those_of_the_library() {
    let c = good("dataDir=DATA\nclientPort=2181\n");
    let (mut config, mut options) = (PeerConfig::default(), PeerOptions::default());
    // Programs match on the library's error, and older clients crash on it.
    options.budget_error = BudgetError::BadArguments;
    assert_eq!(c.peer_options(), options);
    // Each server has its own id and seed, and the budgets follow the memory of the machine.
    (config.sid, config.seed) = (c.peer.sid, c.peer.seed);
    config.limits.window_bytes = c.peer.limits.window_bytes;
    config.limits.learner_queue_bytes = c.peer.limits.learner_queue_bytes;
    config.limits.memory = c.peer.limits.memory.clone();
    assert_eq!(serde_json::json!(c.peer), serde_json::json!(config));
}

#[test]
fn an_accepted_option_takes_effect() {
    let mut config = good("dataDir=DATA\nclientPort=1\nquorate.leaderTimeout=0x3e8\nquorate.keeper.enabled=FALSE");
    let options = config.peer_options();
    assert_eq!((options.leader_timeout_ms, options.keeper_dialect), (1000, false));
    assert!(options.transfers_on_slow_disk);
    assert!(
        !good("dataDir=DATA\nclientPort=1\nquorate.transferOnSlowDisk=false").peer_options().transfers_on_slow_disk
    );
    // A program can set these keys only through the properties.
    config.properties.insert("zookeeper.quorate.leaderTimeout".into(), "70".into());
    assert_eq!(config.peer_options().leader_timeout_ms, 70);

    let join = "dataDir=DATA\nquorate.join=127.0.0.1:2881:3881,127.0.0.1:2882:3882\nquorate.join.id=0x2";
    let config = good(&format!("{join}\nquorate.join.size=kubernetes:zk"));
    assert_eq!((config.peer.sid, config.joins(), config.stateful_set().as_deref()), (Sid(2), true, Some("zk")));
}

#[test]
fn fast_detection_is_off_by_default_where_an_election_closes_connections() {
    let load = |lines: &str, id| {
        let config = read(&format!("{THREE}{lines}"), Some(id), &Environment::default()).unwrap();
        let warning = config.warnings.iter().find(|text| text.starts_with("fast detection is off")).cloned();
        (config.peer_options().leader_timeout_ms, warning)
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
