//! The self-checks of the log, the snapshots and the lineage.

use crate::invariant::Checked;
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_disk(&self) -> Checked {
        Ok(())
    }
}
