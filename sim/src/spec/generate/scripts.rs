//! Scripted situations, whose faults independent draws would rarely combine.

pub(super) mod members;

use quorate_core::event::Port;

use crate::base::names::names;
use crate::base::rng::Stream;
use crate::spec::{At, Dist, Fault, FaultKind, FaultSpec, HealedQuorum, InitialDisk, RunSpec};

/// Keeps two of four voters in one election round for the whole fault period while their votes are corrupted. A third
/// voter then joins.
pub(super) fn noisy_election(spec: &mut RunSpec) {
    spec.topology.voters = 4;
    spec.checks.core = HealedQuorum::AllButOne;
    let (at, hold_ms) = (At::Tick { tick: 10 }, Some((spec.timing.fault_ticks - 11) * spec.timing.tick_ms));
    let kill =
        |id, node: &str| FaultSpec { node: Some(node.into()), ..FaultSpec::new(id, at.clone(), FaultKind::Kill) };
    let noise = FaultSpec::of(56, at.clone(), Fault::Corrupt { port: Port::Election });
    let noise = FaultSpec { from: Some("*".into()), to: Some("*".into()), hold_ms, ..noise };
    spec.faults.explicit = vec![kill(1, "s3"), FaultSpec { hold_ms, ..kill(2, "s4") }, noise];
    spec.faults.swarm = false;
    spec.faults.hostile = false;
}

pub(super) fn diverge_observer(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.observers = spec.topology.observers.max(1);
    let voters = spec.topology.voters as usize;
    let (diverged_observer, last) = (voters + 1 + s.index(spec.topology.observers as usize), s.between(1, 8));
    let log: Vec<String> = (1..=last).map(|counter| format!("1.{counter}")).collect();
    for n in 1..=spec.servers() {
        let (log, snapshots) = (log.clone(), log.last().cloned().into_iter().collect());
        let disk =
            InitialDisk { log, snapshots, acc: 1, cur: 1, strays: n == diverged_observer, ..InitialDisk::default() };
        spec.topology.initial.insert(format!("s{n}"), disk);
    }
}

/// A follower is paused, and the first leader is stopped or asked to transfer leadership before it has noticed.
pub(super) fn transfer_with_paused_follower(s: &mut Stream, spec: &mut RunSpec) {
    const PAUSE: u32 = 4;
    let leader = spec.topology.voters as usize - 1;
    let pause = FaultSpec::new(PAUSE, At::Tick { tick: s.between(8, 20) as i64 }, FaultKind::Pause);
    let kind = if s.permille(500) { FaultKind::RestartIfRunning } else { FaultKind::HandOver };
    let transfer = FaultSpec::new(10, At::After { after: PAUSE, ticks: 3 }, kind);
    spec.faults.explicit.extend([
        FaultSpec { node: Some(names(&[s.index(leader)])), hold_ms: Some(s.between(1000, 3000) as i64), ..pause },
        FaultSpec { node: Some(names(&[leader])), ..transfer },
    ]);
}

/// The tree of an observer master differs from the leader's. It must not spread that tree before the difference is
/// detected, so it has the lowest id, no other fault is injected, and no observer needs a snapshot.
pub(super) fn diverge_observer_master(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.voters = 3;
    topology.observers = 3;
    topology.observer_masters = true;
    topology.forgetful_observers = false;
    for n in 0..spec.servers() {
        let (log, snapshots) = (vec!["1.1".to_owned()], vec!["1.1".to_owned()]);
        let disk = InitialDisk { log, snapshots, acc: 1, cur: 1, strays: n == 0, ..InitialDisk::default() };
        spec.topology.initial.insert(names(&[n]), disk);
    }
    spec.faults.swarm = false;
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
    spec.network.delay = Dist::Const { us: s.log_between(200, 4000) };
    // The first transaction reveals the difference, so the clients wait until the observers have connected.
    let pause = |client: u32| FaultSpec {
        node: Some(format!("c{client}")),
        hold_ms: Some(1500),
        ..FaultSpec::new(client, At::Us { us: 1 }, FaultKind::Pause)
    };
    spec.faults.explicit = (1..=spec.topology.clients).map(pause).collect();
}
