//! The self-checks of the leader, the learner and the history.

use alloc::vec::Vec;

use crate::disk::ReaderId;
use crate::ids::Zxid;
use crate::invariant::{Checked, invariant};
use crate::peer::{Peer, Replica, State};
use crate::quorum::Verifier;
use crate::zab::leader::Leader;

#[doc(hidden)]
impl Peer {
    pub(super) fn check_zab(&self) -> Checked {
        let Replica { cfg, verifier, disk, history, .. } = &self.replica;
        match &self.state {
            // A server that has halted may have done so in the middle of a step.
            State::Stopped => return Ok(()),
            State::Leading(p) => p.zab.check_invariants(cfg, verifier, disk, history)?,
            State::Following(learner) => learner.check_invariants(cfg, verifier, disk, history)?,
            State::Recovering | State::Settling | State::Looking { .. } => {}
        }
        let mut readers: Vec<ReaderId> = self.state.sync_source().into_iter().flat_map(Leader::readers).collect();
        readers.sort_unstable();
        invariant!(disk.attended_readers().eq(readers), "each open reader of a file serves exactly one learner");
        history.check_invariants()
    }

    /// Returns the quorum rules of the active configuration and, during a reconfiguration, of the proposed one.
    #[must_use]
    pub const fn verifier(&self) -> &Verifier {
        &self.replica.verifier
    }

    /// Returns the oldest zxid from which this server can sync a learner without reading its disk.
    #[must_use]
    pub const fn window_floor(&self) -> Zxid {
        self.replica.history.floor()
    }
}
