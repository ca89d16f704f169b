//! The self-checks of the log, the snapshots and the lineage.

use crate::invariant::{Checked, invariant};
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_disk(&self) -> Checked {
        let Self { replica, .. } = self;
        if self.state.is_stopped() {
            return Ok(());
        }
        replica.disk.check_invariants()?;
        replica.history.lineage().check_invariants()?;
        replica.history.provenance().check_invariants()?;
        invariant!(
            replica.history.lineage().last().zxid == replica.history.last(),
            "the lineage ends with the history"
        );
        invariant!(
            replica.snapshot.is_some() || !replica.disk.is_writing_snapshot(),
            "an open snapshot is being serialised"
        );
        invariant!(
            self.state.sync_source().is_some() || replica.disk.attended_readers().next().is_none(),
            "a reader is closed when its learner is gone"
        );
        Ok(())
    }
}
