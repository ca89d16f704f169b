//! The self-checks of the data tree, the watches and the pending changes.

use crate::invariant::Checked;
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_tree(&self) -> Checked {
        Ok(())
    }
}
