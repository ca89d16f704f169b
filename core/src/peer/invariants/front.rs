//! The self-checks of the client connections.

use crate::invariant::Checked;
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_front(&self) -> Checked {
        Ok(())
    }
}
