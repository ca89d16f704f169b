//! Removes faults and operations: first all of them, then by kind, then by delta debugging.

use std::collections::BTreeSet;

use super::Shrinker;
use crate::spec::{At, ExplicitOp, FaultKind, FaultSpec, RunSpec};

/// Removes the faults and operations that are scheduled after a fault which no longer exists.
pub(super) fn remove_orphans(spec: &mut RunSpec) {
    loop {
        let ids: BTreeSet<u32> = spec.faults.explicit.iter().map(|f| f.id).collect();
        let is_orphan = |at: &At| matches!(at, At::After { after, .. } if !ids.contains(after));
        let count = spec.faults.explicit.len();
        spec.workload.explicit.retain(|op| !is_orphan(&op.at));
        spec.faults.explicit.retain(|f| !is_orphan(&f.at));
        if spec.faults.explicit.len() == count {
            return;
        }
    }
}

impl Shrinker<'_> {
    pub(super) fn faults(&mut self) {
        let kinds: BTreeSet<FaultKind> = self.best.faults.explicit.iter().map(|f| f.kind).collect();
        self.only_faults(|_, _| false);
        // A single kind is often enough to reproduce the failure.
        for kind in kinds {
            self.only_faults(|_, f| f.kind != kind);
        }
        self.delta_debug(
            |spec| spec.faults.explicit.len(),
            |spec, range| {
                spec.faults.explicit.drain(range);
            },
        );
    }

    fn only_faults(&mut self, keep: impl Fn(usize, &FaultSpec) -> bool) {
        let candidate = self.with(|spec| {
            let mut i = 0;
            spec.faults.explicit.retain(|f| {
                i += 1;
                keep(i - 1, f)
            });
            remove_orphans(spec);
        });
        self.attempt(vec![candidate]);
    }

    pub(super) fn operations(&mut self) {
        self.only_operations(|_| false);
        self.only_operations(|op| op.op == "attach");
        for client in 1..=self.best.topology.clients {
            self.only_operations(|op| op.client != client);
        }
        self.delta_debug(
            |spec| spec.workload.explicit.len(),
            |spec, range| {
                spec.workload.explicit.drain(range);
            },
        );
    }

    fn only_operations(&mut self, keep: impl Fn(&ExplicitOp) -> bool) {
        let candidate = self.with(|spec| spec.workload.explicit.retain(|op| keep(op)));
        self.attempt(vec![candidate]);
    }

    /// Applies delta debugging to a list: tries to remove chunks of it, starting with large ones.
    pub(super) fn delta_debug(
        &mut self,
        length: fn(&RunSpec) -> usize,
        drain: fn(&mut RunSpec, std::ops::Range<usize>),
    ) {
        let mut part = length(&self.best).div_ceil(2);
        while part > 0 {
            let mut from = 0;
            loop {
                let end = length(&self.best);
                let candidates = (from..end).step_by(part).map(|at| {
                    self.with(|spec| {
                        drain(spec, at..end.min(at + part));
                        remove_orphans(spec);
                    })
                });
                let candidates = candidates.collect();
                // The chunks before the removed one have already been tried.
                match self.attempt(candidates) {
                    Some(place) => from += place * part,
                    None => break,
                }
            }
            part /= 2;
        }
    }
}
