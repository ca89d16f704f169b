//! Adds crowds, a broken name service, SASL and damaged disks to some general runs.

use super::stream;
use crate::base::rng::Stream;
use crate::spec::generate::boost_ops;
use crate::spec::kind::RunKind;
use crate::spec::{At, Choice, Fault, FaultKind, FaultSpec, Generator, Host, Lookups, RunSpec};

/// The share of runs, per thousand, that get each addition that suits them.
const CROWD_PERMILLE: u64 = 100;
const SASL_PERMILLE: u64 = 300;
const NAME_SERVICE_PERMILLE: u64 = 80;
const DAMAGE_PERMILLE: u64 = 300;
const NO_SLOW_DISK_TRANSFER_PERMILLE: u64 = 150;

pub(super) fn add(spec: &mut RunSpec) {
    if spec.kind() == RunKind::Service || spec.settings.operator_steps.is_some() {
        return;
    }
    let seed = spec.seed;
    if stream(seed, "crowd").permille(CROWD_PERMILLE) {
        boost_ops(seed, spec, &[("crowd", 60)]);
        let load = &mut spec.workload.generate;
        (load.rate, load.pipeline) = (2 * load.rate, load.pipeline.max(8));
    }
    if stream(seed, "slow disk transfer").permille(NO_SLOW_DISK_TRANSFER_PERMILLE) {
        spec.settings.slow_disk_transfer = Some(false);
    }
    let s = &mut stream(seed, "name service");
    if s.permille(NAME_SERVICE_PERMILLE) {
        break_name_service(s, spec);
    }
    let topology = &mut spec.topology;
    topology.sasl |= topology.reconfig && stream(seed, "sasl").permille(SASL_PERMILLE);
    // The general draws give the disks of these runs few faults.
    let s = &mut stream(seed, "damage");
    let is_spared = topology.reconfig || !topology.zookeeper.is_empty() || !topology.scaling.is_empty();
    if is_spared && s.permille(DAMAGE_PERMILLE) {
        let kind = if s.permille(500) { FaultKind::Wipe } else { FaultKind::BitRot };
        let ms = (spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs();
        spec.faults.generate.push(Generator { hold_ticks: [1, 8], ..Generator::new(kind, 2 * 3_600_000 / ms) });
    }
}

/// Breaks the lookups of one server or of all for a part of the run. A server may move meanwhile, and must be found.
fn break_name_service(s: &mut Stream, spec: &mut RunSpec) {
    let (tick_ms, ticks) = (spec.timing.tick_ms.unsigned_abs(), spec.timing.fault_ticks.unsigned_abs());
    let (from_ms, lasts_ms) = (s.below(ticks * tick_ms / 2 + 1), s.between(tick_ms, (ticks / 2 + 1) * tick_ms));
    let lookups = [Lookups::Fail, Lookups::Hang, Lookups::Stale, Lookups::Deny][s.index(4)];
    let [one, moved] = [(); 2].map(|()| Host::Server(1 + s.index(spec.servers()) as u32));
    let mut faults = vec![(Fault::NameService { lookups }, if s.permille(700) { Host::All } else { one }, 0, lasts_ms)];
    if lookups == Lookups::Stale || s.permille(300) {
        faults.push((Fault::AddressChange { choice: Choice(0) }, moved, s.below(lasts_ms), tick_ms));
    }
    for (fault, host, after_ms, hold_ms) in faults {
        let id = spec.faults.explicit.iter().map(|fault| fault.id + 1).max().unwrap_or(1);
        let fault = FaultSpec::of(id, At::Us { us: (from_ms + after_ms) * 1000 }, fault);
        spec.faults.explicit.push(FaultSpec { node: Some(host.to_string()), hold_ms: Some(hold_ms as i64), ..fault });
    }
}
