//! A server that only proposed members give a vote, or a weight, stands for election last (docs/protocol/quorum.md 12).
//!
//! Voters of Java cannot follow it: they ignore it, or elect it and do not find its address. So it votes for whoever is as far. Where it is
//! ahead it lets the others try without it, then stands, and withdraws again if nothing comes of that.

use serde::{Deserialize, Serialize};

use super::{Fle, Seen};
use crate::election::links::Arrival;
use crate::ids::{Millis, Sid};
use crate::mutant::Planted;
use crate::quorum::Tally;
use crate::wire::notification::{Vote, VoterState};

/// The others have so many of the shortest waits to do without it: they need one of silence.
const YIELDS_FOR: Millis = 3;
/// It stands for so many of the longest waits.
const STANDS_FOR: Millis = 10;

/// Where such a server stands in this election, and since when.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Candidacy {
    HoldsBack,
    /// It has more than a quorum of the voters in force.
    Ahead(Millis),
    Stands(Millis),
    /// It has joined a leader for whom it had not voted, and has not served since.
    Yielded,
}

impl Fle {
    fn is_new_voter(&self) -> bool {
        self.verifier.is_new(self.me) && self.looking() && self.votes()
    }

    /// Whether this server keeps its own history out of the election.
    pub(super) fn holds_back(&self) -> bool {
        self.is_new_voter() && !matches!(self.candidacy, Candidacy::Stands(_))
    }

    fn has_heard_voters_in_force(&self) -> bool {
        let (in_force, mut heard) = (self.verifier.in_force(), Tally::new());
        self.seen.iter().for_each(|(sid, _)| _ = heard.add(in_force, sid));
        heard.is_quorum(in_force)
    }

    /// The vote for such a server that a voter takes along into the round which `n` begins. Whoever has missed the proposal does not wait
    /// for that server: it would decide on this voter's first word, follow in vain, and begin the next round, for ever.
    pub(super) fn standing_vote(&self, n: &Arrival) -> Option<Vote> {
        let candidate = self.vote.leader;
        // By its own word in the round that ends: a vote for one that is gone goes no further.
        let stands = |seen: &Seen| (seen.state, seen.round, seen.vote) == (VoterState::Looking, self.round, self.vote);
        let goes_along =
            self.verifier.is_new(candidate) && n.sid != candidate && self.seen.get(candidate).is_some_and(stands);
        (goes_along && !self.mutants().has(Planted::NewRoundForgetsNewVoter)).then_some(self.vote)
    }

    /// Whether voters follow such a server that are a quorum with this one, which has missed the proposal. It does not call that leader in
    /// elections, so neither would ever hear that the other waits. Once for a round: two that follow in vain would convince each other for ever.
    pub(super) fn joins_on_hearsay(&mut self, leader: Sid, round: i64) -> bool {
        if self.verifier.is_electable(leader) || self.hearsay == Some(round) {
            return false;
        }
        let follows = |seen: &Seen| seen.state == VoterState::Following && seen.vote.leader == leader;
        let mut behind = Tally::new();
        for sid in self.seen.iter().filter(|(_, seen)| follows(seen)).map(|(sid, _)| sid).chain([self.me]) {
            behind.add(&self.verifier, sid);
        }
        let joins = behind.is_quorum_of_either(&self.verifier);
        if joins {
            self.hearsay = Some(round);
        }
        joins
    }

    /// An election begins. If the last one did without this server and came to nothing, that leader may have needed it.
    pub(super) fn begin_candidacy(&mut self, now: Millis) {
        let is_needed = self.candidacy == Candidacy::Yielded && !self.mutants().has(Planted::NewVoterNeverStands);
        self.candidacy = if is_needed { Candidacy::Stands(now) } else { Candidacy::HoldsBack };
    }

    /// An election ends with this leader.
    pub(super) fn end_candidacy(&mut self, leader: Sid) {
        if self.is_new_voter() && self.vote.leader == self.me && leader != self.me {
            self.candidacy = Candidacy::Yielded;
        }
    }

    /// This server serves.
    pub(in crate::election) fn forget_candidacy(&mut self) {
        self.candidacy = Candidacy::HoldsBack;
    }

    /// Before notifications are sent again.
    pub(super) fn review_candidacy(&mut self, now: Millis) {
        if !self.is_new_voter() || self.vote.leader != self.me || self.mutants().has(Planted::NewVoterNeverStands) {
            return;
        }
        self.candidacy = match self.candidacy {
            Candidacy::HoldsBack if self.has_heard_voters_in_force() => Candidacy::Ahead(now),
            Candidacy::Ahead(since) if now - since >= YIELDS_FOR * self.min_interval => Candidacy::Stands(now),
            Candidacy::Stands(since)
                if now - since >= STANDS_FOR * self.max_interval && self.quorum_since.is_none() =>
            {
                self.next_round(now);
                Candidacy::HoldsBack
            }
            unchanged => unchanged,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Ensemble, Timing};
    use crate::election::OwnHistory;
    use crate::election::fle::Reaction;
    use crate::ids::Zxid;
    use crate::mutant::Mutants;
    use crate::quorum::Verifier;

    fn vote(sid: i64, counter: u32) -> Vote {
        Vote { leader: Sid(sid), zxid: Zxid::new(1, counter), epoch: 1 }
    }

    /// Server 3, which has five transactions, has heard voters 1 and 2, which have so many.
    fn beside_voters_with(counter: u32) -> Fle {
        let [old, new] = ["server.1=a:1:2\nserver.2=b:1:2", "server.1=a:1:2\nserver.3=c:1:2\nserver.4=d:1:2"]
            .map(|text| Ensemble::read(text).expect("members"));
        let mut fle = Fle::new(Sid(3), Verifier::new(&old, Mutants::default()).joined_with(&new), &Timing::default());
        fle.look(0, OwnHistory { zxid: Zxid::new(1, 5), epoch: 1, damaged: false, empty: false });
        for sid in [1, 2] {
            fle.on_notification(
                0,
                &Arrival { sid: Sid(sid), state: VoterState::Looking, vote: vote(sid, counter), round: 1, version: 2 },
            );
        }
        fle
    }

    #[test]
    fn hearsay_counts_once() {
        let old = Ensemble::read("server.1=a:1:2\nserver.2=b:1:2").expect("members");
        let mut fle = Fle::new(Sid(1), Verifier::new(&old, Mutants::default()), &Timing::default());
        let joins = [7, 7, 8].map(|round| {
            fle.look(0, OwnHistory { zxid: Zxid::new(1, 4), epoch: 1, damaged: false, empty: false });
            let word = Arrival { sid: Sid(2), state: VoterState::Following, vote: vote(3, 5), round, version: 2 };
            matches!(fle.on_vote(0, &word, true), Reaction::Join(_))
        });
        assert_eq!(joins, [true, false, true]);
    }

    #[test]
    fn a_tie_goes_to_the_old_voter() {
        assert_eq!(beside_voters_with(5).announcement().vote, vote(2, 5));
    }

    #[test]
    fn who_is_ahead_yields_and_stands_in_turn() {
        let (mut fle, mut said) = (beside_voters_with(4), alloc::vec::Vec::new());
        for now in (0..20_000).step_by(100) {
            fle.resend_due(now);
            said.push((fle.round(), fle.announcement().vote == vote(3, 5)));
        }
        said.dedup();
        assert_eq!(said, [(1, false), (1, true), (2, false), (2, true)]);
    }
}
