//! Converts a generated run into a self-contained spec that lists every fault and operation.

use crate::check::observe::Outcome;
use crate::spec::{RunSpec, setup};

/// Returns a spec that lists every fault and operation of a run explicitly, with fixed values for all generated sizes.
/// `outcome` must come from a run of `spec` with [`crate::Options::record`].
///
/// The frozen spec produces the same run digest. Faults keep their targets, durations and values, and operations keep
/// their times. The remaining random choices (delays, sectors that survive a power loss, elections) use separate
/// streams that do not depend on how faults and operations are produced.
#[must_use]
pub fn freeze(spec: &RunSpec, outcome: &Outcome) -> RunSpec {
    let mut frozen = spec.clone();
    frozen.timing.snap_count = setup::snap_count(spec);
    frozen.timing.window = setup::window(spec);
    frozen.timing.epoch_len = u64::from(setup::epoch_len(spec));
    freeze_faults(&mut frozen, outcome);
    frozen.workload.unfinished = outcome.unfinished;
    if !outcome.unfinished {
        frozen.workload.generate.mix.clear();
    }
    frozen.workload.generate.ops = 0;
    frozen.workload.generate.min_commits = 0;
    frozen.workload.explicit.clone_from(&outcome.ops);
    frozen
}

/// Replaces the fault generators in `spec` with the faults that they produced in this run.
pub fn freeze_faults(spec: &mut RunSpec, outcome: &Outcome) {
    let has_checksums = spec.has_checksums();
    spec.faults.swarm = false;
    spec.faults.hostile = false;
    spec.faults.generate.clear();
    spec.faults.explicit.clone_from(&outcome.faults);
    // The fault that turned them on may never have been injected.
    if spec.has_checksums() != has_checksums {
        spec.settings.checksums = Some(has_checksums);
    }
    // A generated partition side may contain no servers, and then starts with a comma.
    for side in spec.faults.explicit.iter_mut().flat_map(|f| [&mut f.from, &mut f.to]).flatten() {
        if side.split(',').any(str::is_empty) {
            *side = side.split(',').filter(|name| !name.is_empty()).collect::<Vec<_>>().join(",");
        }
    }
}
