//! Takes a role's suspicion to the election's pre-vote, and leaves the role if a quorum agrees (docs/failover.md).

use crate::config::PeerConfig;
use crate::election::Election;
use crate::event::Outbox;
use crate::ids::{Millis, Now};
use crate::peer::{Peer, State};
use crate::suspicion::Suspicion;

impl State {
    #[inline]
    fn suspicion(&self, cfg: &PeerConfig) -> Option<Suspicion> {
        match self {
            Self::Leading(leader) => leader.zab.suspicion(cfg.timing.leader_timeout_ms),
            Self::Following(learner) => learner.suspicion(),
            _ => None,
        }
    }

    /// Returns whether this server's leader would be replaced quickly if it fell silent.
    pub(super) fn has_fast_detection(&self) -> bool {
        match self {
            Self::Leading(leader) => leader.zab.has_fast_detection(),
            Self::Following(learner) => learner.has_fast_detection(),
            _ => false,
        }
    }
}

impl Peer {
    #[inline]
    pub(super) fn pre_vote_deadline(&self) -> Option<Millis> {
        let suspicion = self.state.suspicion(&self.replica.cfg)?;
        self.election.as_ref().map(|election| election.pre_vote_deadline(&suspicion))
    }

    /// Passes a leader's question from the election connection to the learner.
    pub(super) fn forward_question(&mut self, now: Now) {
        let question = self.election.as_mut().and_then(Election::take_question);
        if let (Some(question), State::Following(learner)) = (question, &mut self.state) {
            learner.note_question(now.mono_ms, question.leader, question.epoch);
        }
    }

    pub(super) fn pre_vote(&mut self, now: Now, out: &mut Outbox) {
        // The packets of this input come first, and may end the role.
        self.drain_effects(now, out);
        let (Some(suspicion), Some(election)) = (self.state.suspicion(&self.replica.cfg), &mut self.election) else {
            return;
        };
        if let State::Following(learner) = &mut self.state
            && election.loyal_voters(suspicion).any(|sid| sid == suspicion.leader)
            && learner.accept_answer(now.mono_ms)
        {
            return;
        }
        if election.pre_vote(now, &suspicion, &self.replica.verifier, out) {
            self.step_down(now, "a quorum of voters has given up the leader; starting an election", out);
        } else if let State::Leading(leader) = &mut self.state {
            let ctx = &self.replica.ctx(now, out);
            election.loyal_voters(suspicion).for_each(|sid| leader.zab.heard_from(sid, ctx));
        }
    }
}
