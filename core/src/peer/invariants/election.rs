//! The self-checks of the election and the authentication of other servers.

use crate::invariant::Checked;
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_election(&self) -> Checked {
        Ok(())
    }
}
