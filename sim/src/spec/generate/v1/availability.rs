//! Faults that leave a healthy quorum, which must keep serving. Independent random faults rarely combine in these ways.

use super::boost_ops;
use super::members::{kill, logs_change, request_reconfigs};
use crate::base::names::names;
use crate::base::rng::{Purpose, Stream};
use crate::spec::catalogue::AVAILABILITY_DRAWS;
use crate::spec::effect::Effect;
use crate::spec::{At, Dist, FaultKind, FaultSpec, HealedQuorum, InitialDisk, RunSpec};

/// Adds one of these situations to some runs.
pub(super) fn add(spec: &mut RunSpec) {
    let topology = &spec.topology;
    if spec.seed < AVAILABILITY_DRAWS
        || !topology.groups.is_empty()
        || !topology.initial.is_empty()
        || topology.impostor
    {
        return;
    }
    let mut s = Stream::new(spec.seed, Purpose::Spec, 80);
    let random_quorum = spec.checks.core == HealedQuorum::RandomQuorum;
    match (s.below(100), topology.reconfig) {
        (0..2, true) => shrink_quorum_during_sync(&mut s, spec),
        (0..2, false) if random_quorum => diverge_observer_master(&mut s, spec),
        (2..7, false) if random_quorum => transfer_with_paused_follower(&mut s, spec),
        (7..25, false) if random_quorum && topology.voters >= 5 => spec.checks.core = HealedQuorum::PartialPartition,
        _ => {}
    }
}

/// A follower is paused, and the first leader is stopped or asked to transfer leadership before it has noticed.
pub(in crate::spec::generate) fn transfer_with_paused_follower(s: &mut Stream, spec: &mut RunSpec) {
    const PAUSE: u32 = 4;
    let leader = spec.topology.voters as usize - 1;
    let pause = FaultSpec::new(PAUSE, At::Tick { tick: s.between(8, 20) as i64 }, FaultKind::Pause);
    let kind = if s.permille(500) { FaultKind::Stop } else { FaultKind::HandOver };
    let transfer = FaultSpec::new(10, At::After { after: PAUSE, ticks: 3 }, kind);
    spec.faults.explicit.extend([
        FaultSpec { node: Some(names(&[s.index(leader)])), hold_ms: Some(s.between(1000, 3000) as i64), ..pause },
        FaultSpec { node: Some(names(&[leader])), ..transfer },
    ]);
}

/// The tree of an observer master differs from the leader's. It must not spread that tree before the difference is
/// detected, so it has the lowest id, no other fault is injected, and no observer needs a snapshot.
pub(in crate::spec::generate) fn diverge_observer_master(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.voters = 3;
    topology.observers = 3;
    topology.observer_masters = true;
    topology.forgetful_observers = false;
    for n in 0..spec.servers() {
        let (log, snapshot) = (vec!["1.1".to_owned()], Some("1.1".to_owned()));
        let disk = InitialDisk { log, snapshot, acc: 1, cur: 1, strays: n == 0, ..InitialDisk::default() };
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

/// A reconfiguration makes the leader a quorum by itself while clients sync. The other voter dies right after
/// acknowledging it.
pub(in crate::spec::generate) fn shrink_quorum_during_sync(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.voters = 2;
    spec.topology.observers = 0;
    spec.topology.next_files = false;
    spec.faults.swarm = false;
    spec.checks.core = HealedQuorum::AllButOne;
    spec.network.delay = Dist::Const { us: s.log_between(2000, 10_000) };
    spec.workload.explicit.clear();
    spec.workload.generate.mix.clear();
    boost_ops(spec.seed, spec, &[("sync", 100)]);
    request_reconfigs(s, spec, &["v3"]);
    let dies = kill(10, logs_change("s1", 1), "s1", None);
    spec.faults.explicit = vec![FaultSpec { effect: Some(Effect::Ack.name().into()), value: Some(1), ..dies }];
}
