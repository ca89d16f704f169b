//! The self-checks of the data tree, the watches and the pending changes.

use crate::invariant::Checked;
use crate::peer::{Peer, State};

impl Peer {
    pub(super) fn check_tree(&self) -> Checked {
        self.tree.check_invariants()?;
        self.watches.check_invariants(|link| self.front.owns(link))?;
        match &self.state {
            // A leader gets a new preparer once its initial history is applied.
            State::Leading(p) | State::Standalone(p) if p.zab.established() => p.prepare.check_invariants(&self.tree),
            _ => Ok(()),
        }
    }
}
