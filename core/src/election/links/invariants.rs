//! The self-checks of the election connections.

use super::{LinkState, Links, MAX_PENDING_HANDSHAKES, MAX_TIMEOUT_DOUBLINGS};
use crate::config::Configuration;
use crate::invariant::{Checked, invariant};
use crate::quorum::Verifier;

impl Links {
    /// `members` is the server's active configuration, and `quorums` are the rules by which it counts votes.
    pub(in crate::election) fn check_invariants(&self, members: &Configuration, quorums: &Verifier) -> Checked {
        self.remotes.check_invariants()?;
        invariant!(*self.text.config == **self.ensemble.text(), "notifications carry the election's configuration");
        invariant!(
            !self.reconfig || self.ensemble.version == members.version,
            "the election uses the active configuration"
        );
        quorums.check_invariants(members)?;
        quorums.check_proposed(self.proposed.as_deref().map(|proposed| &**proposed))?;
        invariant!(
            self.voters.iter().eq(quorums.voters().iter().filter(|sid| **sid != self.me)),
            "notifications go to every other voter"
        );
        let state = |link| self.links.get(&link).map(|link| &link.kind);
        let mut count = self.greeting.len();
        for (sid, remote) in self.remotes.iter() {
            if let Some(link) = remote.channel {
                let is_listed = matches!(state(link), Some(LinkState::Channel(to)) if *to == sid);
                invariant!(is_listed, "an established connection is listed under its server");
                invariant!(link.is_accepted() == (sid > self.me), "the larger id has opened each connection");
                invariant!(remote.redial_at.is_none(), "a connected server is not dialled again");
                count += 1;
            } else {
                invariant!(remote.undrained == 0, "only a connection has unsent bytes");
            }
            if let Some(link) = remote.dialing {
                let is_listed = matches!(state(link), Some(LinkState::Dialing(to)) if *to == sid);
                invariant!(is_listed, "a connection attempt is listed under its server");
                count += 1;
            }
            invariant!(sid != self.me, "a server has no connection to itself");
            invariant!(remote.silences <= MAX_TIMEOUT_DOUBLINGS, "the timeout of a silent connection is limited");
        }
        invariant!(
            self.greeting.keys().all(|link| matches!(state(*link), Some(LinkState::Greeting))),
            "only a connection without a handshake has a deadline for it"
        );
        // An attempt to connect may outlast the entry of a server that a reconfiguration has removed.
        invariant!(count == self.links.len() || self.reconfig, "every election connection has a server or a deadline");
        invariant!(self.greeting.len() <= MAX_PENDING_HANDSHAKES, "the pending handshakes are limited");
        invariant!(
            self.first_deadline().is_none_or(|first| self.next.is_some_and(|next| next <= first)),
            "the cached deadline is no later than the first timer"
        );
        Ok(())
    }
}
