//! Tests complete simulation runs: they must be deterministic, do real work and violate no invariant.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Event, Role};
use quorate_core::ids::Zxid;
use quorate_sim::check::Checks;
use quorate_sim::check::trigger::{Exception, TriggerKind};
use quorate_sim::observe::{Check, Obs, Observation, RunKind, Violation};
use quorate_sim::report::exercised::Exercised;
use quorate_sim::scenario::freeze::freeze_faults;
use quorate_sim::spec::{At, Budget, ExplicitOp, FaultKind, FaultSpec, Generator, HealedQuorum, When};
use quorate_sim::{Options, Outcome, RunSpec, Verdict};

use crate::support::swarm;

fn run(spec: &RunSpec) -> Outcome {
    let mut checks = Checks::new(spec);
    quorate_sim::run(spec, &mut checks, Options::default())
}

fn fault_free(seed: u64) -> RunSpec {
    let mut spec = swarm(seed);
    spec.faults.swarm = false;
    spec.timing.fault_ticks = 50;
    spec
}

fn fault(id: u32, at: At, kind: FaultKind, node: &str) -> FaultSpec {
    let mut fault = FaultSpec::new(id, at, kind);
    (fault.node, fault.hold_ms) = (Some(node.into()), Some(500));
    fault
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 1..6 {
        let spec = RunSpec::from_seed(seed);
        let (first, second) = (run(&spec), run(&spec));
        assert_eq!(first, second);
        assert_ne!(first.digest, run(&RunSpec::from_seed(seed + 100)).digest);
    }
}

#[test]
fn watching_a_run_does_not_change_it() {
    let spec = swarm(3);
    let mut lines = 0;
    let mut sink = |_: &str| lines += 1;
    let mut checks = Checks::new(&spec);
    let options = Options { trace: Some(&mut sink), record: true, tail: 10, ..Options::default() };
    let traced = quorate_sim::run(&spec, &mut checks, options);
    assert_eq!(traced.digest, run(&spec).digest);
    assert_eq!(traced.tail.len(), 10);
    assert!(lines > 1000 && !traced.ops.is_empty());
}

#[test]
fn without_faults_the_leader_stays() {
    let mut spec = fault_free(5);
    spec.checks.core = HealedQuorum::All;
    let outcome = run(&spec);
    assert_eq!((outcome.verdict, outcome.leader_changes), (Verdict::Pass, 0), "{outcome:#?}");
    assert!(outcome.commits >= 100 && outcome.replies >= 300);
}

#[test]
fn fault_is_injected_at_the_named_effect() {
    for (effect, when) in [
        ("persist-epoch", When::Before),
        ("persist-epoch", When::After),
        ("fsync", When::After),
        ("rename", When::Before),
        ("ack-newleader", When::Before),
        ("propose", When::After),
    ] {
        for node in ["s1", "s2", "s3"] {
            let mut spec = fault_free(11);
            spec.topology.voters = 3;
            let at = At::Effect { node: node.into(), effect: effect.into(), n: 1, when };
            spec.faults.explicit = vec![fault(1, at, FaultKind::PowerCut, node)];
            let outcome = run(&spec);
            assert_eq!(outcome.verdict, Verdict::Pass, "{effect} {when:?} {node}: {outcome:#?}");
            // Only a leader proposes; only a follower acknowledges NEWLEADER.
            let is_role_specific = matches!(effect, "ack-newleader" | "propose");
            assert!(is_role_specific || outcome.faults_effective == 1, "{effect} {when:?} {node}");
        }
    }
}

#[test]
fn faults_follow_each_other() {
    let mut spec = fault_free(12);
    let mut after = fault(2, At::After { after: 1, ticks: 10 }, FaultKind::Kill, "s2");
    after.hold_ms = None;
    let start = fault(3, At::After { after: 2, ticks: 10 }, FaultKind::Start, "s2");
    spec.faults.explicit = vec![fault(1, At::Tick { tick: 5 }, FaultKind::Pause, "s1"), after, start];
    let outcome = run(&spec);
    assert_eq!(outcome.faults.iter().map(|f| f.id).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(outcome.verdict, Verdict::Pass, "{outcome:#?}");
}

#[test]
fn fault_after_a_targeted_crash_waits_for_the_crash() {
    let mut spec = fault_free(12);
    let mut targeted = fault(1, At::Tick { tick: 10 }, FaultKind::Kill, "s1");
    (targeted.effect, targeted.hold_ms) = (Some("fsync".into()), None);
    let start = fault(2, At::After { after: 1, ticks: 5 }, FaultKind::Start, "s1");
    spec.faults.explicit = vec![targeted, start];
    let outcome = run(&spec);
    let injected: Vec<_> = outcome.faults.iter().map(|f| (f.kind, f.hold_ms)).collect();
    assert_eq!(injected, [(FaultKind::Kill, None), (FaultKind::Start, Some(500))]);
    let times_us: Vec<u64> =
        outcome.faults.iter().filter_map(|f| if let At::Us { us } = f.at { Some(us) } else { None }).collect();
    assert!(
        matches!(times_us[..], [started] if started > 15 * spec.timing.tick_ms.unsigned_abs() * 1000),
        "{times_us:?}"
    );
    assert_eq!((outcome.verdict, outcome.faults_effective), (Verdict::Pass, 2), "{outcome:#?}");
}

#[test]
fn client_request_can_be_triggered_by_a_server_effect() {
    let mut spec = fault_free(13);
    spec.workload.generate.mix.clear();
    let at = At::Effect { node: "s2".into(), effect: "any".into(), n: 40, when: When::After };
    let (op, path) = ("create".to_owned(), "/when-s2-did-that".to_owned());
    let (data, flags) = (String::new(), String::new());
    spec.workload.explicit =
        vec![ExplicitOp { client: 1, at, op, path: path.clone(), data, flags, version: -1, parts: Vec::new() }];
    let recorded = quorate_sim::run(&spec, &mut Checks::new(&spec), Options { record: true, ..Options::default() });
    let requests = recorded.ops.iter().filter(|op| op.path == path);
    assert_eq!(requests.count(), 1, "the request must be sent exactly once: {:?}", recorded.ops);
    assert_eq!(recorded.verdict, Verdict::Pass, "{recorded:#?}");
}

#[test]
fn each_reconfigure_value_changes_the_run() {
    let digest = |kind, value| {
        let mut spec = fault_free(3);
        // Apply the fault to every voter, so that it affects the next leader too.
        spec.topology.voters = 3;
        // With this many clients, one tries to connect to that leader.
        spec.topology.clients = 12;
        let at = At::Tick { tick: 20 };
        spec.faults.explicit = (1..=3).map(|n| fault(n, at.clone(), kind, &format!("s{n}"))).collect();
        spec.faults.explicit.iter_mut().for_each(|fault| fault.value = value);
        let outcome = run(&spec);
        assert_eq!((outcome.verdict, outcome.faults_effective), (Verdict::Pass, 3), "{kind:?} {value:?}");
        outcome.digest
    };
    let mut seen: Vec<u64> = (1..=3).map(|value| digest(FaultKind::Reconfigure, Some(value))).collect();
    seen.push(digest(FaultKind::Kill, None));
    seen.sort_unstable();
    seen.dedup();
    assert_eq!(
        seen.len(),
        4,
        "expected different runs for: tree digests off, a leader that serves no clients, both, and a plain restart"
    );
}

#[test]
fn swarm_faults_replay_as_an_explicit_list() {
    for seed in 0..40 {
        let mut spec = swarm(seed);
        spec.timing.fault_ticks = 100;
        spec.faults.hostile = seed % 8 == 0;
        let drawn = run(&spec);
        assert!(matches!(drawn.verdict, Verdict::Pass | Verdict::Excused), "seed {seed}: {:?}", drawn.violation);
        freeze_faults(&mut spec, &drawn);
        let replayed = run(&spec);
        assert_eq!(replayed.faults.len(), drawn.faults.len(), "seed {seed}");
        assert_eq!(replayed.digest, drawn.digest, "seed {seed}");
        assert_eq!(replayed.faults_effective, drawn.faults_effective, "seed {seed}");
    }
}

/// Each fault generator has its own random stream, even if two generators are of the same kind.
#[test]
fn adding_a_generator_does_not_affect_the_others() {
    let slow = |per_hour| Generator::new(FaultKind::SlowDisk, per_hour);
    let kinds = [vec![slow(9000)], vec![Generator::new(FaultKind::ClockJump, 9000), slow(9000), slow(9000)]];
    let [alone, among] = kinds.map(|generate| {
        let mut spec = fault_free(4);
        spec.faults.generate = generate;
        let mut injected = run(&spec).faults;
        injected.retain(|f| f.kind == FaultKind::SlowDisk);
        injected.iter_mut().for_each(|f| f.id = 0);
        injected
    });
    assert!(alone.len() > 5 && among.len() > alone.len() + 5, "{} {}", alone.len(), among.len());
    assert!(alone.iter().all(|fault| among.contains(fault)), "{alone:#?} {among:#?}");
    let again = |fault: &&FaultSpec| among.iter().filter(|f| f.at == fault.at).count() > 1;
    assert_eq!(among.iter().filter(again).count(), 0);
}

#[test]
fn the_budget_spares_a_quorum_of_disks() {
    let mut spec = swarm(1);
    assert_eq!(spec.disk.budget, Budget::GoodQuorum);
    spec.faults.swarm = false;
    spec.faults.generate = vec![Generator::new(FaultKind::BitRot, 3600)];
    spec.faults.generate[0].hold_ticks = [1, 1];
    let outcome = run(&spec);
    let votes = |name: &String| name[1..].parse::<u32>().is_ok_and(|n| n <= spec.topology.voters);
    let mut injected: Vec<_> = outcome.faults.iter().filter_map(|f| f.node.clone()).filter(votes).collect();
    injected.sort_unstable();
    injected.dedup();
    assert!(!injected.is_empty() && injected.len() <= (spec.topology.voters as usize - 1) / 2, "{injected:?}");
}

/// Records when a fault was injected and when a server first started an election after it, in ms.
#[derive(Default)]
struct ElectionAfterFault {
    injected: Option<i64>,
    election_started: Option<i64>,
}

impl Check for ElectionAfterFault {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        match &what.what {
            Obs::Fault(_) => self.injected = Some(what.time_ms),
            Obs::Server { event: Event::RoleChanged { role: Role::Looking, .. }, .. } if self.injected.is_some() => {
                self.election_started.get_or_insert(what.time_ms);
            }
            _ => {}
        }
        Ok(())
    }
}

/// If the notified end is a follower and the connection goes to its leader, the follower starts an election without
/// waiting for a timeout.
#[test]
fn one_end_of_a_half_open_connection_is_notified_immediately() {
    let at_once = (0..8).filter(|which| {
        let mut spec = fault_free(11);
        spec.topology.voters = 3;
        let mut half_open = FaultSpec::new(1, At::Tick { tick: 50 }, FaultKind::HalfOpen);
        (half_open.from, half_open.to, half_open.value) = (Some("s1".into()), Some("*".into()), Some(*which));
        spec.faults.explicit = vec![half_open];
        let mut seen = ElectionAfterFault::default();
        quorate_sim::run(&spec, &mut seen, Options::default());
        seen.election_started.is_some() && seen.election_started == seen.injected
    });
    assert!(at_once.count() > 0);
}

/// Records, for each server and transaction, whether the server compared its tree digest after applying it.
#[derive(Default)]
struct DigestComparisons {
    servers: BTreeMap<usize, BTreeMap<Zxid, bool>>,
    loaded: usize,
}

impl Check for DigestComparisons {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        if let Obs::Server { node, event } = &what.what {
            match event {
                Event::Applied { zxid, compared, .. } => {
                    self.servers.entry(*node).or_default().insert(*zxid, *compared);
                }
                Event::TreeReplaced { .. } => {
                    self.loaded += 1;
                    self.servers.remove(node);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Records the zxids of the snapshots that each server takes.
#[derive(Default)]
struct Snapshots(BTreeMap<usize, BTreeSet<Zxid>>);

impl Check for Snapshots {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        if let Obs::Snapshot { node, zxid, .. } = what.what {
            self.0.entry(node).or_default().insert(zxid);
        }
        Ok(())
    }
}

#[test]
fn every_server_takes_snapshots_regularly() {
    let mut spec = fault_free(6);
    spec.topology.voters = 3;
    spec.timing.snap_count = 20;
    let mut snapshots = Snapshots::default();
    let commits = quorate_sim::run(&spec, &mut snapshots, Options::default()).commits;
    // A server takes a snapshot after between snapCount/2 and snapCount transactions.
    for n in 0..3 {
        let count = snapshots.0.get(&n).map_or(0, BTreeSet::len) as u64;
        assert!(count > 2 && count >= commits / 20 - 1, "server {}: {count} of {commits} transactions", n + 1);
    }
}

/// A fuzzy snapshot also contains later changes. Tree digests cannot be compared until those changes have been
/// replayed, but must be compared again afterwards.
#[test]
fn tree_digests_are_compared_again_after_a_snapshot() {
    let (mut loaded, mut long) = (0, 0);
    for seed in 1..25 {
        let mut spec = swarm(seed);
        spec.timing.snap_count = 20;
        let mut seen = DigestComparisons::default();
        quorate_sim::run(&spec, &mut seen, Options::default());
        loaded += seen.loaded;
        let newest = seen.servers.values().flatten().filter(|(_, compared)| **compared).map(|(zxid, _)| *zxid).max();
        let Some(newest) = newest else { continue };
        // After 100 transactions, a server is past the changes that its fuzzy snapshot may have contained.
        for (n, applied) in seen.servers.iter().filter(|(_, applied)| applied.len() > 100) {
            long += 1;
            assert_ne!(applied.get(&newest), Some(&false), "seed {seed}: server {} after {newest}", n + 1);
        }
    }
    assert!(loaded > 20 && long > 20, "{loaded} {long}");
}

fn service_runs() -> impl Iterator<Item = RunSpec> {
    (0..).map(RunSpec::from_seed).filter(|spec| spec.checks.service)
}

#[test]
fn every_seed_that_asks_for_service_has_that_shape() {
    for spec in service_runs().take(300) {
        assert_eq!(spec.kind(), RunKind::Service, "seed {}", spec.seed);
    }
}

#[test]
fn service_is_neither_judged_nor_claimed_with_two_faults() {
    let claims_service = |spec: &RunSpec| {
        let mut checks = (Exercised::new(spec), Checks::new(spec));
        let outcome = quorate_sim::run(spec, &mut checks, Options::default());
        assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.violation);
        checks.0.invariants(spec).contains(&"L11")
    };
    let mut spec = service_runs().next().expect("some seed is a service run");
    spec.faults.explicit = vec![fault(1, At::Tick { tick: 8 }, FaultKind::Kill, "s1")];
    assert!(claims_service(&spec));
    spec.faults.explicit.push(fault(2, At::Tick { tick: 9 }, FaultKind::Kill, "s2"));
    assert_eq!(spec.kind(), RunKind::Convergence);
    assert!(!claims_service(&spec));
}

#[test]
fn an_exception_is_counted_when_it_is_made() {
    let halts = |faults: Vec<FaultSpec>| {
        let mut spec = fault_free(5);
        spec.faults.explicit = faults;
        let (_, triggers) = quorate_sim::run_counted(&spec, &mut Checks::new(&spec), Options::default());
        triggers.count(TriggerKind::Exception, Exception::FailedDisk.name())
    };
    assert_eq!(halts(Vec::new()), 0);
    let mut error = fault(1, At::Tick { tick: 10 }, FaultKind::DiskError, "s1");
    (error.effect, error.hold_ms) = (Some("append".into()), None);
    assert!(halts(vec![error]) > 0);
}

#[test]
fn the_manual_lists_every_exception() {
    let manual = include_str!("../../../docs/guarantees.md");
    assert!(Exception::ALL.len() <= 19);
    for exception in Exception::ALL {
        let row = manual.lines().find(|line| line.starts_with(&format!("| `{}` |", exception.name())));
        let reason = exception.reason().trim_end_matches('.');
        assert!(row.is_some_and(|row| row.contains(reason)), "{exception:?}: {row:?}");
    }
}
