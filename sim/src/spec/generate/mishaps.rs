//! Runs in which an operator of two sites mixes up volumes and names. They have no other faults, so that a site
//! without a mishap must serve without a break.

use super::stream;
use crate::spec::generate::kinds::{self, Kind};
use crate::spec::{HealedQuorum, RunSpec};

/// The operator ends the run long before this.
const MAX_TICKS: i64 = 5000;

pub(super) fn generate(seed: u64) -> RunSpec {
    let (mut spec, s) = (RunSpec { seed, ..RunSpec::default() }, &mut stream(seed, "mishaps"));
    let topology = &mut spec.topology;
    (topology.voters, topology.clients, topology.reconfig, topology.super_digest) = (8, 1, true, true);
    kinds::draw_latencies(s, &mut spec, Kind::Convergence);
    (spec.timing.fault_ticks, spec.timing.max_ticks) = (1, MAX_TICKS);
    spec.timing.epoch_len = u64::from(u32::MAX - 1);
    spec.timing.snap_count = s.log_between(20, 400);
    spec.timing.window = s.log_between(5, 500);
    (spec.workload.generate.ops, spec.workload.generate.min_commits) = (0, 0);
    spec.workload.generate.mix.insert("create".into(), 1);
    spec.checks.core = HealedQuorum::All;
    (spec.faults.swarm, spec.faults.hostile, spec.faults.restart_after_healing) = (false, false, false);
    spec.settings.operator_mishaps = Some(s.between(1, 3) as i64);
    spec.settings.resumes_checks = Some(true);
    spec
}

pub(super) fn generate_accidents(seed: u64) -> RunSpec {
    let (mut spec, s) = (generate(seed), &mut stream(seed, "accidents"));
    (spec.settings.volume_accidents, spec.settings.resumes_checks) = (Some(true), None);
    spec.settings.operator_mishaps = Some(s.between(2, 3) as i64);
    // An old log matters only while no snapshot covers it.
    spec.timing.snap_count = s.log_between(50, 5000);
    spec
}
