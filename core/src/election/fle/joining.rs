//! When a LOOKING server joins a leader that others have already elected (docs/protocol/quorum.md 2.6).

use super::{Decision, FastLeaderElection, LatestVote, Reaction, SILENCE_INTERVALS};
use crate::election::links::ReceivedNotification;
use crate::ids::{Epoch, Millis, Sid, Zxid};
use crate::mutant::plant;
use crate::quorum::Tally;
use crate::wire::notification::VoterState;

impl FastLeaderElection {
    /// Handles the notification of a voter that is FOLLOWING or LEADING.
    pub(super) fn on_settled(&mut self, now: Millis, n: &ReceivedNotification) -> Reaction {
        self.record_notification(n);
        let leader = n.vote.leader;
        // Another server counts as the leader only if it reports LEADING itself. This server does only if it was
        // elected in this round.
        let leads = if leader == self.me {
            n.round == self.round
        } else {
            self.seen.get(leader).is_some_and(|s| s.state == VoterState::Leading)
        };
        let quorum = |tally: Option<&Tally>| tally.is_some_and(|t| t.is_quorum_of_either(&self.verifier));
        // An abstaining server belongs to no round. A leader may be waiting for it before the followers learn the new
        // epoch.
        let same_round = n.round == self.round || !self.can_vote();
        let in_epoch = quorum(self.settled.get(&(leader, n.vote.epoch)));
        plant!(self.mutants(), LateJoinerCountsOwnRoundOnly => let in_epoch = false);
        let has_quorum = in_epoch || (same_round && quorum(self.same_round.get(&(leader, n.round))));
        let is_enough = has_quorum || (n.sid == leader && self.takes_word_of_leader(now, leader, n.vote.epoch));
        let is_avoided = self.circumstances.avoided_leader.is_some_and(|(sid, until)| sid == leader && now < until);
        if !is_avoided && ((leads && is_enough) || self.joins_on_follower_reports(leader, n.round)) && leader != self.me
        {
            // After a reconfiguration ZooKeeper reports round 0 or -1. Here round 0 means that the log is still being
            // read.
            self.round = n.round.max(1);
            plant!(self.mutants(), RoundZeroIsAdopted => self.round = n.round.max(0));
            return Reaction::Join(Decision { leader, vote: n.vote, round: n.round, nothing_anywhere: false });
        }
        // A matching vote from the same round counts towards this server's vote. Any other vote withdraws the sender's
        // earlier support.
        self.count(now, n.sid, n.round == self.round && n.vote == self.vote);
        Reaction::Nothing
    }

    /// Returns whether to join a leader whose followers this server may be unable to reach. They get the first
    /// notification interval to report. A server that may have forgotten its accepted epoch needs their reports, or it
    /// could give a deposed leader a quorum. For the same reason, a server that has accepted a later `epoch` than the
    /// leader's stays out: it would report that it follows, and so convince such a server.
    ///
    /// Without fast detection, a leader that lacks a quorum keeps its followers for long. This server then waits until
    /// the other voters count as silent, and joins only if it completes a quorum.
    fn takes_word_of_leader(&self, now: Millis, leader: Sid, epoch: Epoch) -> bool {
        let is_trusted = !self.own.damaged && self.own.zxid > Zxid::ZERO && self.circumstances.restricted_to.is_none();
        let waited = now - self.looking_since;
        let is_due = if self.is_fast {
            waited >= self.min_interval
        } else {
            waited >= SILENCE_INTERVALS * self.max_interval && self.completes_quorum_of(leader)
        };
        is_trusted && epoch >= self.circumstances.accepted_epoch && self.quorum_since.is_none() && is_due
    }

    /// Returns whether this server forms a quorum with the voters that report `leader` as their leader.
    pub(super) fn completes_quorum_of(&self, leader: Sid) -> bool {
        let supports = |seen: &LatestVote| seen.state != VoterState::Looking && seen.vote.leader == leader;
        let supporters = Tally::of(&self.verifier, |sid| sid == self.me || self.seen.get(sid).is_some_and(supports));
        supporters.is_quorum_of_either(&self.verifier)
    }
}
