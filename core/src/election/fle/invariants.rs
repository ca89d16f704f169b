//! The self-checks of the voting state.

use alloc::collections::BTreeMap;

use super::{FastLeaderElection, LatestVote};
use crate::ids::Sid;
use crate::invariant::{Checked, invariant};
use crate::quorum::{Tally, Verifier};
use crate::wire::notification::VoterState;

impl FastLeaderElection {
    /// Returns the quorum rules by which votes are counted.
    pub(in crate::election) const fn quorums(&self) -> &Verifier {
        &self.verifier
    }

    pub(in crate::election) fn check_invariants(&self) -> Checked {
        self.seen.check_invariants()?;
        self.looking.check_invariants()?;
        self.without_history.check_invariants()?;
        self.with_history.check_invariants()?;
        self.agree.check_invariants(&self.verifier)?;
        invariant!(self.round > 0 || (self.round == 0 && self.looking()), "only a loading server is in round 0");
        invariant!(
            self.interval == self.min_interval || self.interval <= self.max_interval,
            "the interval between notifications stays within its limit"
        );
        for (sid, n) in self.without_history.iter().chain(self.with_history.iter()) {
            let is_other = sid == n.sid && sid != self.me;
            invariant!(is_other && n.state == VoterState::Looking, "only other LOOKING voters count as present");
        }
        invariant!(
            self.without_history.iter().all(|(sid, n)| n.vote.zxid.0 <= 0 && self.with_history.get(sid).is_none()),
            "a voter is either with or without a history"
        );
        if self.looking() {
            invariant!(
                self.quorum_since.is_some() == self.agree.is_quorum(&self.verifier) || self.seen.len() == 0,
                "the finalise wait runs exactly while a quorum agrees"
            );
        } else {
            invariant!(self.seen.len() == 0 && self.quorum_since.is_none(), "the votes end with the election");
            invariant!(self.state == VoterState::Leading || self.agree.is_empty(), "only a leader has supporters");
        }
        self.check_tallies(&self.settled, |seen| seen.vote.epoch)?;
        self.check_tallies(&self.same_round, |seen| seen.round)
    }

    /// Recounts the FOLLOWING and LEADING voters, which `tallies` groups by their leader and by `key`.
    fn check_tallies(&self, tallies: &BTreeMap<(Sid, i64), Tally>, key: fn(&LatestVote) -> i64) -> Checked {
        let mut count = 0;
        for (sid, seen) in self.seen.iter().filter(|(_, seen)| seen.state != VoterState::Looking) {
            let tally = tallies.get(&(seen.vote.leader, key(seen)));
            invariant!(
                tally.is_some_and(|tally| tally.contains(&self.verifier, sid)),
                "a voter that has a leader counts for that leader"
            );
            count += 1;
        }
        invariant!(tallies.values().map(Tally::len).sum::<usize>() == count, "a voter counts for only one leader");
        Ok(())
    }
}
