//! Generates runs with ZooKeeper servers and with an operator's procedures: scaling, and recovery from a disaster.

use super::boost_ops;
use crate::base::names::host_name;
use crate::base::rng::Stream;
use crate::spec::generate::scripts::members::enable_reconfiguration;
use crate::spec::{Budget, FaultKind, Generator, HealedQuorum, RunSpec, Target, Timing};

/// Makes some of the servers ZooKeeper.
pub(super) fn mixed_ensemble(s: &mut Stream, spec: &mut RunSpec) {
    let (servers, topology) = (spec.servers(), &mut spec.topology);
    let quorate = s.index(servers);
    topology.zookeeper = (0..servers).filter(|n| *n != quorate && s.permille(600)).map(host_name).collect();
    // ZooKeeper has neither Keeper's writes nor a way to tell a leader of a local session that was resumed.
    topology.keeper_writes = false;
    topology.local_sessions = false;
    topology.next_files = false;
    // Without heartbeats during a sync, only initLimit ends the wait for a leader that has vanished.
    spec.timing.init_limit = Timing::default().init_limit;
    spec.faults.hostile = false;
    spec.faults.generate.push(Generator::new(FaultKind::Kill, s.between(200, 1200)));
    boost_ops(spec.seed, spec, &[("sync", 10)]);
}

/// Makes observers behind observer masters ZooKeeper servers.
pub(super) fn zookeeper_observers(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.observer_masters = true;
    spec.topology.observers = spec.topology.observers.max(2);
    mixed_ensemble(s, spec);
    spec.topology.zookeeper = (spec.topology.voters as usize..spec.servers()).map(host_name).collect();
    super::focus::slow_syncs(s, spec);
}

/// Reconfigures a mixed ensemble, and restarts servers that must then join it.
pub(super) fn mixed_reconfiguration(s: &mut Stream, spec: &mut RunSpec) {
    enable_reconfiguration(spec.seed, s, spec);
    boost_ops(spec.seed, spec, &[("joins", s.between(1, 4) as u32)]);
    mixed_ensemble(s, spec);
    spec.faults.swarm = s.permille(300);
}

/// Makes an operator grow the ensemble, often from a standalone server, and sometimes shrink it again. A clumsy
/// operator adds several servers at once.
pub(super) fn scaling(s: &mut Stream, spec: &mut RunSpec) {
    let (first, largest) = [(1, 3), (1, 3), (1, 5), (3, 5), (2, 4), (3, 7)][s.index(6)];
    let topology = &mut spec.topology;
    topology.voters = largest;
    topology.observers = 0;
    topology.observer_masters = false;
    topology.scaling = if s.permille(200) { vec![first, largest] } else { (first..=largest).collect() };
    if s.permille(400) {
        topology.scaling.extend((3..largest).rev());
    }
    topology.groups.clear();
    topology.weights.clear();
    spec.faults.swarm = s.permille(600);
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
    spec.faults.explicit.clear();
}

/// Destroys more disks than the ensemble tolerates, so that an operator must choose a history.
pub(super) fn lost_disks(s: &mut Stream, spec: &mut RunSpec) {
    spec.disk.budget = Budget::Unlimited;
    spec.faults.hostile = false;
    spec.faults.swarm = s.permille(300);
    for kind in [FaultKind::Wipe, FaultKind::BitRot, FaultKind::LoseSnapshots, FaultKind::PowerCutAll] {
        let generator = Generator { on: Target::Voters, ..Generator::new(kind, s.log_between(200, 3000)) };
        spec.faults.generate.push(generator);
    }
}

/// Makes an operator continue from one server with `quorate members force`.
pub(super) fn forced_members(s: &mut Stream, spec: &mut RunSpec) {
    enable_reconfiguration(spec.seed, s, spec);
    spec.topology.forced_members = true;
    spec.topology.next_files = false;
}
