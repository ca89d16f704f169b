//! Runs in which an operator follows the manual's procedures. They have the server's default features, and only the
//! faults that leave disks intact, because the operator loses and misplaces those.

use super::general::{one_of, stream};
use crate::spec::generate::kinds::{self, Kind};
use crate::spec::{FaultKind as K, Generator, HealedQuorum, RunSpec};

/// The usual time for one step, and the time that the last one may take after healing.
const STEP_TICKS: i64 = 18;
const END_TICKS: i64 = 1000;
const FAULTS: [K; 8] = [K::Partition, K::Partition, K::OneWay, K::Kill, K::PowerCut, K::Pause, K::Cut, K::HandOver];

pub(super) fn generate(seed: u64) -> RunSpec {
    let mut spec = RunSpec { seed, ..RunSpec::default() };
    let s = &mut stream(&spec, "operators");
    let topology = &mut spec.topology;
    (topology.voters, topology.clients, topology.reconfig, topology.super_digest) = (5, 1, true, true);
    kinds::draw_latencies(s, &mut spec, Kind::Convergence);
    let steps = s.between(3, 8);
    spec.timing.fault_ticks = STEP_TICKS * steps as i64;
    spec.timing.max_ticks = spec.timing.fault_ticks + END_TICKS;
    spec.timing.epoch_len = u64::from(u32::MAX - 1);
    spec.timing.snap_count = s.log_between(20, 400);
    spec.timing.window = s.log_between(5, 500);
    (spec.workload.generate.ops, spec.workload.generate.min_commits) = (0, 0);
    spec.workload.generate.mix.insert("create".into(), 1);
    spec.checks.core = HealedQuorum::All;
    (spec.faults.swarm, spec.faults.hostile, spec.faults.restart_after_healing) = (false, false, false);
    let random = |_| Generator { hold_ticks: [1, 10], ..Generator::new(one_of(s, &FAULTS), s.log_between(300, 2000)) };
    spec.faults.generate = (0..3).map(random).collect();
    spec.settings.operator_steps = Some(steps as i64);
    spec
}
