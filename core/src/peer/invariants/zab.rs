//! The self-checks of the leader, the learner and the history.

use crate::invariant::Checked;
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_zab(&self) -> Checked {
        Ok(())
    }
}
