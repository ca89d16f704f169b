//! Removes the steps that a missed expectation does not need.
//!
//! Settings, servers and times stay, because the expectation was written for them.

use std::ops::Range;

use super::{Shrinker, Trial};
use crate::check::observe::Outcome;
use crate::spec::{FaultKind, FaultSpec, RunSpec};

/// Removes listed faults from `spec` as long as `trial` accepts the run, and likewise listed operations if
/// `operations` is set. Returns the smallest run found and its outcome.
pub fn remove_steps(spec: &RunSpec, outcome: &Outcome, operations: bool, trial: &mut dyn Trial) -> (RunSpec, Outcome) {
    let mut shrinker = Shrinker { tidies: false, ..Shrinker::new(spec, outcome, trial) };
    loop {
        let before = shrinker.best.clone();
        shrinker.delta_debug(|spec| spec.faults.explicit.len(), remove_faults);
        if operations {
            shrinker.delta_debug(
                |spec| spec.workload.explicit.len(),
                |spec, range| _ = spec.workload.explicit.drain(range),
            );
        }
        if shrinker.best == before {
            return (shrinker.best, shrinker.outcome);
        }
    }
}

/// Removes some faults, but no step that may end one that stays. A fault that never ends would miss the expectation
/// for a new reason.
fn remove_faults(spec: &mut RunSpec, range: Range<usize>) {
    let removed: Vec<FaultSpec> = spec.faults.explicit.drain(range.clone()).collect();
    let needed = removed.into_iter().filter(|step| spec.faults.explicit.iter().any(|fault| may_end(step, fault, spec)));
    let needed: Vec<FaultSpec> = needed.collect();
    spec.faults.explicit.splice(range.start..range.start, needed);
}

fn may_end(step: &FaultSpec, fault: &FaultSpec, spec: &RunSpec) -> bool {
    use FaultKind as K;
    let [begins, ends] = [fault, step].map(|step| super::times::start_us(&step.at, spec.timing.tick_ms));
    let hold_us = fault.hold_ms.map_or(u64::MAX, |ms| ms.unsigned_abs() * 1000);
    let is_active = begins.zip(ends).is_none_or(|(begins, ends)| begins <= ends && ends - begins < hold_us);
    let stops = matches!(fault.kind, K::PowerCut | K::PowerCutAll | K::TornWrite | K::Kill | K::Shutdown | K::Wipe);
    is_active
        && match step.kind {
            K::Heal => !matches!(fault.kind, K::Heal | K::Start | K::Resume),
            K::Start | K::Restart => stops,
            K::Resume => matches!(fault.kind, K::Pause | K::Suspend),
            _ => false,
        }
}
