//! Warns when the tree approaches or exceeds this server's memory budget (docs/memory.md). Every member warns about its
//! own budget, although only the leader's is enforced.

use alloc::format;

use serde::{Deserialize, Serialize};

use crate::event::{Event, Outbox};
use crate::peer::replica::Replica;

/// The share of the budget at which the first warning is logged, in percent.
const WARNING_PERCENT: u64 = 80;
/// The share of the budget below which the tree must shrink before a warning is repeated, in percent.
const RESET_PERCENT: u64 = 70;

/// The most severe warning that has been logged since the tree was last well below the budget.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) enum MemoryWarning {
    None,
    Near,
    Above,
}

impl Replica {
    /// Logs a warning if the tree has crossed a threshold since the last call.
    pub(super) fn warn_about_memory(&mut self, out: &mut Outbox) {
        let (used, budget) = (self.tree.memory_estimate(), self.cfg.limits.memory.tree_bytes);
        let has_reached = |percent: u64| used.saturating_mul(100) >= budget.saturating_mul(percent);
        if budget == 0 || !has_reached(RESET_PERCENT) {
            self.memory_warning = MemoryWarning::None;
        } else if used > budget && self.memory_warning < MemoryWarning::Above {
            self.memory_warning = MemoryWarning::Above;
            out.event(Event::Warning(format!(
                "the tree is larger than this server's memory budget of {budget} bytes, so the server may run out of \
                 memory. Stored data is always loaded, and only the leader's budget stops growth. Delete znodes, or \
                 give this server more memory"
            )));
        } else if has_reached(WARNING_PERCENT) && self.memory_warning < MemoryWarning::Near {
            self.memory_warning = MemoryWarning::Near;
            out.event(Event::Warning(format!(
                "the tree has reached {WARNING_PERCENT}% of the memory budget of {budget} bytes \
                 (quorate.memory.budget), beyond which a leader refuses writes that grow it. Delete znodes, or give \
                 the servers more memory"
            )));
        }
    }
}
