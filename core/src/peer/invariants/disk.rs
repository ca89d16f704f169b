//! The self-checks of the log, the snapshots and the lineage.

use crate::invariant::{Checked, invariant};
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_disk(&self) -> Checked {
        if self.state.is_stopped() {
            return Ok(());
        }
        self.replica.disk.check_invariants()?;
        self.replica.history.lineage().check_invariants()?;
        self.replica.history.provenance().check_invariants()?;
        invariant!(
            self.replica.history.lineage().last().zxid == self.replica.history.last(),
            "the lineage ends with the history"
        );
        invariant!(
            self.replica.snapshot.is_some() || !self.replica.disk.is_writing_snapshot(),
            "an open snapshot is being serialised"
        );
        invariant!(
            self.state.sync_source().is_some() || self.replica.disk.attended_readers().next().is_none(),
            "a reader is closed when its learner is gone"
        );
        Ok(())
    }
}
