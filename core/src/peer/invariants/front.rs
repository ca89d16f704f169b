//! The self-checks of the client connections.

use crate::event::Role;
use crate::invariant::{Checked, invariant};
use crate::peer::Peer;

impl Peer {
    pub(super) fn check_front(&self) -> Checked {
        let Self { replica, clients, .. } = self;
        // A server can halt in the middle of an input.
        if self.state.is_stopped() {
            return Ok(());
        }
        clients.front.check_invariants(&replica.cfg, replica.tree.last_zxid())?;
        let takes_clients = self.serving() && (self.role() != Role::Leading || replica.cfg.features.leader_serves);
        invariant!(
            clients.front.serving().is_some() == takes_clients,
            "clients are served exactly while the role allows"
        );
        invariant!(!clients.front.is_holding() || !self.serving(), "a hold ends when the server has a leader");
        let limits = &replica.cfg.limits;
        let watches = (limits.total_watches() as u64).saturating_add(limits.memory.tree_bytes);
        invariant!(clients.watches.bytes() as u64 <= watches, "the watches stay within their limit");
        Ok(())
    }
}
