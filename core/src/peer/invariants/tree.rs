//! The self-checks of the data tree, the watches and the pending changes.

use crate::invariant::Checked;
use crate::peer::{Peer, State};

impl Peer {
    pub(super) fn check_tree(&self) -> Checked {
        let Self { replica, clients, .. } = self;
        replica.tree.check_invariants()?;
        clients.watches.check_invariants(|link| clients.front.owns(link))?;
        match &self.state {
            // A leader gets a new preparer once its initial history is applied.
            State::Leading(p) if p.zab.established() => p.prepare.check_invariants(&replica.tree),
            _ => Ok(()),
        }
    }
}
