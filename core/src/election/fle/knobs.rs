//! The knobs that make an election choose a poor leader, which discovery must then refuse. Each leaves some rounds
//! alone, so that a good leader is elected in the end.

use super::{Decision, FastLeaderElection};
use crate::election::links::ReceivedNotification;
use crate::ids::Zxid;
use crate::knob::Knob;
use crate::wire::notification::{Vote, VoterState};

/// The candidates take turns at the top in cycles of this length.
const RANKS: i64 = 7;

impl FastLeaderElection {
    /// Returns a rank that takes precedence over the history in the order of votes. It depends only on the round and
    /// the candidate, so all servers agree on it.
    ///
    /// A candidate without data has no rank: empty voters count for an empty leader, so discovery would not stop it.
    pub(super) fn arbitrary_rank(&self, vote: &Vote) -> Option<i64> {
        let is_arbitrary = self.knobs.has(Knob::ArbitraryVoteOrder) && self.round % 2 == 0;
        let has_data = vote.zxid > Zxid::ZERO && vote.epoch >= 0;
        (is_arbitrary && has_data).then(|| (vote.leader.0 % RANKS * 3 + self.round % RANKS).rem_euclid(RANKS))
    }

    /// Returns whether this server has compared the vote in `n` with its `own` against the order of their histories.
    pub(in crate::election) fn has_misordered(&self, n: &ReceivedNotification, own: &Vote) -> bool {
        let is_compared = self.looking() && n.state == VoterState::Looking && n.round == self.round;
        is_compared && self.arbitrary_rank(own).is_some() && self.is_above(&n.vote, own) != (n.vote.key() > own.key())
    }

    /// Returns the result as soon as a quorum that includes another server shares this server's vote.
    pub(in crate::election) fn conclude_without_waiting(&self) -> Option<Decision> {
        let is_hasty = self.knobs.has(Knob::NoFinalizeWait) && self.round % 3 != 0;
        (is_hasty && self.quorum_since.is_some() && self.agree.len() > 1).then(|| self.decision())
    }
}
