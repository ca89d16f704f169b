//! The self-checks of the client connections.

use crate::event::Role;
use crate::invariant::{Checked, invariant};
use crate::peer::{Peer, State};

impl Peer {
    pub(super) fn check_front(&self) -> Checked {
        // A server can halt in the middle of an input.
        if matches!(self.state, State::Stopped) {
            return Ok(());
        }
        self.front.check_invariants(&self.cfg, self.tree.last_zxid())?;
        let takes_clients = self.serving() && (self.role() != Role::Leading || self.cfg.features.leader_serves);
        invariant!(self.front.serving().is_some() == takes_clients, "clients are served exactly while the role allows");
        invariant!(!self.front.is_holding() || !self.serving(), "a hold ends when the server has a leader");
        let limits = &self.cfg.limits;
        let watches = (limits.total_watches() as u64).saturating_add(limits.memory.tree_bytes);
        invariant!(self.watches.bytes() as u64 <= watches, "the watches stay within their limit");
        Ok(())
    }
}
