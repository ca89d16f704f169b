//! Describes the listed faults that have no effect.

use super::{Difference, Locator, Scenario};
use crate::spec::{At, FaultKind, FaultSpec};

/// Says that the fault at this index of the run's list had no effect.
pub(super) fn note(index: usize, fault: &FaultSpec) -> Difference {
    let what = format!("{} had no effect{}", crate::spec::describe(fault), likely_reason(fault));
    Difference { field: format!("faults.explicit[{index}]"), what }
}

/// Returns the end of a sentence, or nothing.
fn likely_reason(fault: &FaultSpec) -> &'static str {
    match fault.kind {
        _ if matches!(fault.at, At::Request { .. }) => {
            ": the clients sent fewer requests, or the fault changed nothing"
        }
        FaultKind::TornWrite => ": a write is torn only if the server is running and writes to its log within 1s",
        FaultKind::DropReply => ": no matching write succeeded",
        _ if fault.owner.is_some() || fault.holder.is_some() => ": no session owned that znode within 2s",
        _ if fault.needs_resolving() => ": no server had that role within 2s, or the fault changed nothing",
        _ => "",
    }
}

impl Scenario {
    /// Returns each entry of a file's `faults`: the ids of its repeats, and what to say if none of them has an effect.
    #[must_use]
    #[doc(hidden)]
    pub fn fault_entries(&self, locator: &Locator) -> Vec<(Vec<u32>, String)> {
        let (mut entries, mut previous) = (Vec::<(Vec<u32>, String)>::new(), String::new());
        for (index, fault) in self.spec.faults.explicit.iter().enumerate() {
            let Difference { field, what } = note(index, fault);
            let placed = locator.problem(field, what);
            match entries.last_mut().filter(|_| placed.field == previous) {
                Some((ids, _)) => ids.push(fault.id),
                None => entries.push((vec![fault.id], placed.to_string())),
            }
            previous = placed.field;
        }
        entries
    }
}
