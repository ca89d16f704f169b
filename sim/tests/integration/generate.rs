//! Tests of the generator: what the first seeds cover, and that their runs are complete and can be saved.

use quorate_core::knob::Knob;
use quorate_sim::RunSpec;
use quorate_sim::check::trigger::TriggerKind;
use quorate_sim::observe::RunKind;
use quorate_sim::report::exercised::RULES;
use quorate_sim::scenario::Scenario;
use quorate_sim::spec::Budget;

use crate::support::{CAMPAIGN, Campaign, FIRST_SEEDS};

fn specs(count: u64) -> impl Iterator<Item = RunSpec> {
    (0..count).map(RunSpec::from_seed)
}

type Feature = (&'static str, fn(&RunSpec) -> bool);

const FEATURES: &[Feature] = &[
    ("a safety run", |s| s.kind() == RunKind::Safety),
    ("a convergence run", |s| s.kind() == RunKind::Convergence),
    ("a service run", |s| s.kind() == RunKind::Service),
    ("a production run", |s| s.kind() == RunKind::Production),
    ("no seamless failover", |s| s.limits.failover_hold_ms == 0),
    ("reconfiguration", |s| s.topology.reconfig),
    ("proposed configurations in files", |s| s.topology.next_files),
    ("observer masters", |s| s.topology.observer_masters),
    ("observers without a log", |s| s.topology.forgetful_observers),
    ("groups", |s| s.topology.groups.len() > 1),
    ("weights", |s| !s.topology.weights.is_empty()),
    ("an impostor", |s| s.topology.impostor),
    ("optional logins between servers", |s| s.setting("quorum_server_requires") == Some(0)),
    ("enforced SASL", |s| s.topology.sasl && s.topology.enforced_auth),
    ("forged tokens", |s| s.topology.forged_tokens),
    ("hard quotas", |s| s.topology.enforce_quota && s.workload.generate.mix.contains_key("hard-quota")),
    ("ZooKeeper servers", |s| !s.topology.zookeeper.is_empty()),
    ("scaling", |s| !s.topology.scaling.is_empty()),
    ("self-managed membership", |s| s.setting("join_lost_disks").is_some()),
    ("forced members", |s| s.topology.forced_members),
    ("initial disks", |s| s.topology.initial.values().any(|disk| !disk.snapshots.is_empty())),
    ("a diverged tree", |s| s.topology.initial.values().any(|disk| disk.strays)),
    ("lost disks", |s| s.disk.budget == Budget::Unlimited),
    ("read-only mode", |s| s.topology.read_only),
    ("local sessions", |s| s.topology.local_sessions),
    ("Keeper's writes", |s| s.topology.keeper_writes),
    ("64-bit xids", |s| s.topology.xid64_clients > 0),
    ("a memory budget", |s| !s.limits.memory_budget.is_empty()),
    ("rate limits", |s| !s.limits.rate_limits.is_empty()),
    ("the request throttler", |s| s.limits.requests > 0),
    ("the connection throttle", |s| s.limits.connect_tokens > 0),
    ("short epochs", |s| s.timing.epoch_len < 1000),
    ("monitoring", |s| s.checks.monitoring),
];

#[test]
fn the_first_seeds_draw_every_feature() {
    let specs: Vec<RunSpec> = specs(FIRST_SEEDS).collect();
    let missing: Vec<&str> = FEATURES.iter().filter(|(_, has)| !specs.iter().any(has)).map(|(name, _)| *name).collect();
    assert!(missing.is_empty(), "no seed has {missing:?}");
}

#[test]
fn the_first_seeds_exercise_every_invariant_and_knob() {
    let Campaign { invariants: exercised, triggers, .. } = &*CAMPAIGN;
    let invariants = RULES.iter().map(|rule| rule.id).filter(|id| !exercised.contains(id));
    let knobs = Knob::ALL.iter().map(|knob| knob.name()).filter(|name| triggers.count(TriggerKind::Knob, name) == 0);
    assert_eq!(invariants.chain(knobs).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn most_runs_have_the_default_failover() {
    let default = quorate_core::config::Timing::default().failover_hold_ms;
    assert!(specs(1000).filter(|spec| spec.limits.failover_hold_ms == default).count() > 500);
}

#[test]
fn a_run_leaves_nothing_to_the_seed_and_can_be_saved() {
    for spec in specs(3000) {
        let (seed, timing) = (spec.seed, &spec.timing);
        assert!(!spec.faults.swarm && !spec.workload.generate.mix.is_empty(), "{seed}");
        assert!(timing.snap_count > 0 && timing.window > 0 && timing.epoch_len > 0, "{seed}");
        // A knob would make it a convergence run.
        assert_eq!(spec.checks.service, spec.kind() == RunKind::Service, "{seed}");
        let saved = Scenario::new("a", spec);
        let read = Scenario::parse("a", &saved.to_text()).unwrap_or_else(|problem| panic!("{seed}: {problem}"));
        assert_eq!(read.spec.settings, saved.spec.settings, "{seed}");
        assert_eq!(read.to_text(), saved.to_text(), "{seed}");
    }
}

#[test]
fn settings_are_reached_by_name_and_as_fields() {
    let text =
        r#"{"schema": "quorate-scenario/2", "knobs": ["needless-snap"], "settings": {"min_notification": "50ms"}}"#;
    let mut spec = Scenario::parse("a", text).unwrap_or_else(|problem| panic!("{problem}")).spec;
    assert_eq!((spec.setting("needless-snap"), spec.settings.min_notification), (Some(1), Some(50)));
    assert_eq!(serde_json::from_value(serde_json::json!(spec)).ok().as_ref(), Some(&spec));
    spec.set_setting("needless-snap", 0).expect("a knob");
    spec.settings.skip_acl = Some(false);
    assert_eq!((spec.setting("needless-snap"), spec.setting("skip_acl")), (None, Some(0)));
}

#[test]
fn a_setting_must_be_known_and_in_range() {
    let mut spec = RunSpec::default();
    assert_eq!((spec.set_setting("path_depth", 4), spec.setting("path_depth")), (Ok(()), Some(4)));
    for (name, value) in [("s1", 1), ("path_depth", -1), ("skip_acl", 2), ("needless-snap", 2), ("generator", 3)] {
        assert!(spec.set_setting(name, value).is_err(), "{name}");
    }
}
