//! Faults that leave a healthy quorum, which must keep serving. Independent random faults rarely combine in these ways.

use crate::base::rng::{Purpose, Stream};
use crate::spec::catalogue::AVAILABILITY_DRAWS;
use crate::spec::generate::scripts::members::shrink_quorum_during_sync;
use crate::spec::generate::scripts::{diverge_observer_master, transfer_with_paused_follower};
use crate::spec::{HealedQuorum, RunSpec};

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
