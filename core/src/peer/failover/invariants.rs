//! The self-check of the state that decides on holds and drains.

use crate::invariant::{Checked, invariant};
use crate::peer::Peer;

impl Peer {
    pub(in crate::peer) fn check_failover_state(&self) -> Checked {
        let failover = &self.failover;
        if self.front.is_holding() {
            invariant!(self.cfg.timing.failover_hold_ms > 0, "connections are held only with the feature on");
            invariant!(failover.served_epoch.is_some(), "connections are held only after a leader that logs moves");
            invariant!(!self.serving() && !self.stopping, "a hold ends when the server serves or stops");
        }
        if self.serves_with_leader() && self.front.serving().is_some() {
            let epoch = self.leaders_previous_epoch().map(|_| self.epoch());
            invariant!(failover.served_epoch == epoch, "the served epoch is that of the leader, if it logs moves");
        }
        let is_draining = self.front.is_draining() && !self.retires;
        invariant!(failover.drain_until.is_some() == is_draining, "a drain has a deadline until the shutdown goes on");
        invariant!(!(is_draining && self.front.is_drained()), "a shutdown goes on when its clients are drained");
        let next = self.next_deadline();
        let is_covered = |at| next.is_some_and(|next| next <= at);
        invariant!(failover.drain_until.is_none_or(is_covered), "the next deadline covers the end of a drain");
        invariant!(self.front.hold_deadline().is_none_or(is_covered), "the next deadline covers the end of a hold");
        if self.cfg.timing.failover_hold_ms > 0 {
            invariant!(self.contact_deadline().is_none_or(is_covered), "the next deadline covers the loss of contact");
        }
        Ok(())
    }
}
