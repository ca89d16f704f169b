//! The self-checks of the role, the membership and the sessions.

use crate::invariant::Checked;
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_roles(&self) -> Checked {
        Ok(())
    }
}
