//! The self-checks of the log, the snapshots and the lineage.

use crate::invariant::{Checked, invariant};
use crate::peer::{Peer, State};

impl Peer {
    pub(super) fn check_disk(&self) -> Checked {
        if matches!(self.state, State::Stopped) {
            return Ok(());
        }
        self.disk.check_invariants()?;
        self.history.lineage().check_invariants()?;
        self.history.provenance().check_invariants()?;
        invariant!(self.history.lineage().last().zxid == self.history.last(), "the lineage ends with the history");
        invariant!(self.walk.is_some() || !self.disk.is_writing_snapshot(), "an open snapshot is being serialised");
        let syncs_learners = match &self.state {
            State::Leading(_) => true,
            State::Following(learner) => learner.observers().is_some(),
            _ => false,
        };
        invariant!(
            syncs_learners || self.disk.attended_readers().next().is_none(),
            "a reader is closed when its learner is gone"
        );
        Ok(())
    }
}
