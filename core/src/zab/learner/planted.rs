//! The state and the longer bodies of the learner's planted bugs.

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::ids::Zxid;
use crate::zab::Ctx;
use crate::zab::learner::{Learner, ObserverMaster, PersistStep, Stage};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The last zxid of the history when NEWLEADER was acknowledged.
    pub(super) synced: Zxid,
    /// The observer master, while it is hidden from the code that stops it.
    pub(super) relay: Option<Box<ObserverMaster>>,
}

impl Learner {
    /// Forgets a proposal that arrived before NEWLEADER.
    pub(super) fn unless_synced(&self, proposal: Option<Zxid>) -> Option<Zxid> {
        proposal.filter(|zxid| *zxid > self.planted.synced)
    }

    /// Writes the current epoch ahead of the history, if NEWLEADER has ended a DIFF or TRUNC. Returns whether it has.
    pub(super) fn writes_epoch_first(&mut self, ctx: &mut Ctx<'_>) -> bool {
        let writes = self.batches.is_last() && !self.has_snapshot_to_install();
        if writes {
            self.stage = Stage::Persisting(PersistStep::Epoch);
            ctx.disk.write_current(self.epoch, ctx.out);
        }
        writes
    }
}
