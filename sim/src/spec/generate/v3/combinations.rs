//! Adds to a run of generator 2 what that never draws.

use super::stream;
use crate::spec::generate::boost_ops;
use crate::spec::kind::RunKind;
use crate::spec::{FaultKind, Generator, RunSettings, RunSpec};

/// The share of runs, per thousand, that get each addition that suits them.
const CROWD_PERMILLE: u64 = 100;
const SASL_PERMILLE: u64 = 300;
const DAMAGE_PERMILLE: u64 = 300;
const NO_SLOW_DISK_TRANSFER_PERMILLE: u64 = 150;

pub(super) fn add(spec: &mut RunSpec) {
    if spec.kind() == RunKind::Service || RunSettings::of(spec).operator_steps.is_some() {
        return;
    }
    let seed = spec.seed;
    if stream(seed, "crowd").permille(CROWD_PERMILLE) {
        boost_ops(seed, spec, &[("crowd", 60)]);
        let load = &mut spec.workload.generate;
        (load.rate, load.pipeline) = (2 * load.rate, load.pipeline.max(8));
    }
    if stream(seed, "slow disk transfer").permille(NO_SLOW_DISK_TRANSFER_PERMILLE) {
        RunSettings { slow_disk_transfer: Some(false), ..RunSettings::of(spec) }.store_in(spec);
    }
    let topology = &mut spec.topology;
    topology.sasl |= topology.reconfig && stream(seed, "sasl").permille(SASL_PERMILLE);
    // Generator 2 spares the disks of these runs, so it draws few faults for them.
    let s = &mut stream(seed, "damage");
    let is_spared = topology.reconfig || !topology.zookeeper.is_empty() || !topology.scaling.is_empty();
    if is_spared && s.permille(DAMAGE_PERMILLE) {
        let kind = if s.permille(500) { FaultKind::Wipe } else { FaultKind::BitRot };
        let ms = (spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs();
        spec.faults.generate.push(Generator { hold_ticks: [1, 8], ..Generator::new(kind, 2 * 3_600_000 / ms) });
    }
}
