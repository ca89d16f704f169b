//! The self-checks of the election and the authentication of other servers.

use crate::election::Election;
use crate::invariant::{Checked, invariant};
use crate::peer::{Peer, State};
use crate::wire::notification::VoterState;

#[doc(hidden)]
impl Peer {
    /// Returns the state of the leader election, for checks of the protocol. A standalone server has none.
    #[must_use]
    pub const fn election(&self) -> Option<&Election> {
        self.election.as_ref()
    }

    pub(super) fn check_election(&self) -> Checked {
        let Self { replica, .. } = self;
        invariant!(self.election.is_some() == replica.cfg.ensemble.is_some(), "only a member of an ensemble elects");
        let (Some(election), Some(members)) = (&self.election, &replica.cfg.ensemble) else { return Ok(()) };
        let is_copy = self.membership.active().is_some_and(|active| active.text() == members.text());
        invariant!(is_copy, "the configuration holds the active members");
        election.check_invariants(members)?;
        replica.verifier.check_invariants(members)?;
        if let Some(auth) = &self.quorum_auth {
            auth.check_invariants()?;
        }
        let (state, leader) = (election.state(), election.current().leader);
        match &self.state {
            State::Looking { .. } => {
                invariant!(state == VoterState::Looking, "a server in an election announces LOOKING");
                invariant!(
                    replica.verifier.is_joint() == election.proposed().is_some(),
                    "a server needs two quorums exactly if its election does"
                );
            }
            State::Leading(_) => {
                invariant!(state == VoterState::Leading && leader == replica.cfg.sid, "a leader announces LEADING");
            }
            State::Following(learner) => {
                let follows = matches!(state, VoterState::Following | VoterState::Observing);
                invariant!(follows && leader == learner.leader, "a learner announces its leader");
            }
            State::Recovering | State::Settling => {
                invariant!(state != VoterState::Leading, "a server without a role does not announce LEADING");
            }
            State::Stopped => {}
        }
        Ok(())
    }
}
