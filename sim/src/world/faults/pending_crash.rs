//! Delayed crashes: a power loss or kill that happens a given number of effects after an effect of a given kind.

use crate::base::names::{names, server};
use crate::base::rng::{Purpose, Stream};
use crate::spec::effect::Effect;
use crate::spec::{At, Fault, FaultSpec, When};
use crate::world::World;
use crate::world::node::PendingCrash;

impl World<'_> {
    /// Arms a pending crash if `f` is a delayed power loss or kill. Returns whether it is one.
    pub(super) fn arm_if_delayed(&mut self, f: &FaultSpec) -> bool {
        let (Fault::PowerCut { aim: Some(aim) } | Fault::Kill { aim: Some(aim) }) = f.fault() else { return false };
        let Some(n) = f.node.as_deref().and_then(server) else { return false };
        if n < self.nodes.len() {
            let (wait, left, when) = (aim.first, aim.then, When::After);
            self.arm_crash(
                n,
                PendingCrash { kind: f.kind, wait, left, when, hold_ms: f.hold_ms, again: 0, fault_id: Some(f.id) },
            );
        }
        true
    }

    /// Arms a crash that happens when server `n` reaches the given effect.
    pub(super) fn arm_crash(&mut self, n: usize, mut pending_crash: PendingCrash) {
        if pending_crash.wait.is_none() {
            pending_crash.left += self.nodes[n].effects[Effect::Any as usize];
        }
        self.nodes[n].active_faults.pending_crash = Some(pending_crash);
    }

    /// Advances the server's pending crash by one effect, and injects the crash if it is due.
    pub(super) fn pending_crash(&mut self, n: usize, effect: Effect, when: When) {
        let count = self.nodes[n].effects[Effect::Any as usize];
        let Some(pending_crash) = &mut self.nodes[n].active_faults.pending_crash else { return };
        if let Some(wait) = pending_crash.wait {
            if when == When::Before && (wait == effect || wait == effect.wider()) {
                pending_crash.wait = None;
                pending_crash.left += count;
            } else {
                return;
            }
        }
        if pending_crash.when != when || count < pending_crash.left || !effect.is_any() {
            return;
        }
        let pending_crash = *pending_crash;
        self.nodes[n].active_faults.pending_crash = None;
        pending_crash.fault_id.into_iter().for_each(|id| self.faults.mark_effective(id));
        let at = At::Effect { node: names(&[n]), effect: Effect::Any.name().into(), n: count, when };
        let id = self.faults.next_id;
        self.faults.next_id += 1;
        let node = Some(names(&[n]));
        self.inject(FaultSpec { node, hold_ms: pending_crash.hold_ms, ..FaultSpec::new(id, at, pending_crash.kind) });
        pending_crash.fault_id.into_iter().for_each(|id| self.schedule_dependents(id));
        if pending_crash.again > 0 && !self.faults.over {
            // Use a separate random stream, so that the servers' streams are the same whether this fault was generated
            // or listed.
            let left = Stream::new(self.spec.seed, Purpose::Loop, u64::from(id)).log_between(1, 128);
            self.arm_crash(n, PendingCrash { left, again: pending_crash.again - 1, ..pending_crash });
        }
    }
}
