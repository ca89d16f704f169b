//! The self-check of the state that decides on holds and drains.

use crate::invariant::{Checked, invariant};
use crate::peer::{Peer, Shutdown};

impl Peer {
    pub(in crate::peer) fn check_failover_state(&self) -> Checked {
        let Self { state, clients, .. } = self;
        if clients.front.is_holding() {
            invariant!(self.replica.cfg.timing.failover_hold_ms > 0, "connections are held only with the feature on");
            invariant!(clients.served_epoch.is_some(), "connections are held only after a leader that logs moves");
            invariant!(!self.serving() && !self.is_flushing(), "a hold ends when the server serves or stops");
        }
        if self.serves_with_leader() && clients.front.serving().is_some() {
            let epoch = state.leader_logs_moves_since().map(|_| self.epoch());
            invariant!(clients.served_epoch == epoch, "the served epoch is that of the leader, if it logs moves");
        }
        if let Shutdown::Draining { .. } = self.shutdown {
            invariant!(clients.front.is_draining(), "a drain refuses new sessions");
            invariant!(!clients.front.is_drained(), "a shutdown goes on when its clients are drained");
        }
        invariant!(self.shutdown != Shutdown::No || !clients.front.is_draining(), "only a shutdown drains the clients");
        let next = self.next_deadline();
        let is_covered = |at| next.is_some_and(|next| next <= at);
        let hold = clients.front.hold_deadline(&self.replica.cfg);
        invariant!(hold.is_none_or(is_covered), "the next deadline covers the end of a hold");
        if self.replica.cfg.timing.failover_hold_ms > 0 {
            let contact = clients.contact_deadline(&self.replica.cfg);
            invariant!(contact.is_none_or(is_covered), "the next deadline covers the loss of contact");
        }
        Ok(())
    }
}
