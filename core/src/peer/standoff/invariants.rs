//! The self-check of what a server remembers about conflicts.

use super::MAX_LEARNERS;
use crate::invariant::{Checked, invariant};
use crate::peer::{Peer, State};

impl Peer {
    pub(in crate::peer) fn check_standoff(&self) -> Checked {
        let standoff = &self.standoff;
        let withholds_vote = standoff.withholds_vote();
        invariant!(standoff.conflict.is_none_or(|c| c.confirmed), "only a confirmed conflict excludes a server");
        invariant!(withholds_vote <= (standoff.failures > 0), "each conflict and abstention lengthens the next delay");
        invariant!(withholds_vote <= self.own_history().damaged, "a server in conflict or abstaining does not vote");
        invariant!(standoff.conflict.is_none() || !self.serving(), "a server in conflict does not serve");
        if self.serves_with_leader() {
            invariant!(standoff.failures == 0, "a server that has a leader starts its retry delay again");
        }
        invariant!(standoff.learners.len() <= MAX_LEARNERS, "a leader remembers a limited number of conflicts");
        // An observer master rejects learners too, and forgets them only when it serves again.
        if !matches!(self.state, State::Leading(_)) && self.replica.cfg.observer_port.is_none() {
            invariant!(standoff.learners.is_empty(), "only a leader remembers the learners that it has rejected");
            invariant!(!standoff.rejected_voter, "a rejected voter counts for one attempt to lead");
        }
        Ok(())
    }
}
