//! How readily a server offers itself as leader (docs/protocol/quorum.md 2.6).
//!
//! Every reason to let another server win is a fact here. The standing that follows from the facts decides both the vote
//! that the server sends for itself, and which other candidates it supports.

use super::{FastLeaderElection, NO_CANDIDATE, NO_VOTE};
use crate::election::links::ReceivedNotification;
use crate::ids::{Epoch, Zxid};
use crate::mutant::plant;
use crate::wire::notification::Vote;

/// A server's standing as a candidate, from the highest to the lowest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Standing {
    /// It competes as a ZooKeeper server does.
    Eager,
    /// It supports a candidate with the same history, whatever the ids are.
    LosesTies,
    /// It sends a vote that loses to every other, and supports any candidate whose history is as recent as its own.
    LastResort,
    /// It never leads, so it also supports a candidate with an older history, unless that has no data.
    Supporter,
    /// Its history cannot be trusted, so it names no zxid.
    Abstains,
}

/// What decides the standing.
#[derive(Clone, Copy, Debug)]
struct Facts {
    /// Its disk is damaged, or empty beside others with data, or the peer withholds its vote.
    is_untrusted: bool,
    /// It has weight zero, or an operator has set its history aside.
    cannot_lead: bool,
    /// See [`super::withdrawal`].
    has_withdrawn: bool,
    /// See [`super::new_voter`].
    holds_back: bool,
    /// It has just started, and meets a candidate that was running.
    has_restarted: bool,
}

impl Standing {
    const fn of(facts: Facts) -> Self {
        match facts {
            Facts { is_untrusted: true, .. } => Self::Abstains,
            Facts { cannot_lead: true, .. } => Self::Supporter,
            Facts { has_withdrawn: true, .. } | Facts { holds_back: true, .. } => Self::LastResort,
            Facts { has_restarted: true, .. } => Self::LosesTies,
            _ => Self::Eager,
        }
    }

    /// Returns what a server sends in place of its `own` vote for itself.
    pub(super) const fn encode(self, own: Vote) -> Vote {
        match self {
            Self::Eager | Self::LosesTies => own,
            Self::Abstains => Vote { zxid: Zxid::NONE, ..own },
            // The zxid stays, so that empty servers still learn that there is data.
            Self::LastResort | Self::Supporter => Vote { epoch: Epoch::MIN, ..own },
        }
    }

    /// Returns the vote that `theirs` must beat to replace the server's `own` vote for itself.
    pub(super) fn to_beat(self, own: Vote, theirs: &Vote) -> Vote {
        match self {
            Self::Eager | Self::Abstains => own,
            Self::Supporter if theirs.zxid > Zxid::ZERO => NO_VOTE,
            Self::LosesTies | Self::LastResort | Self::Supporter => Vote { leader: NO_CANDIDATE, ..own },
        }
    }
}

impl FastLeaderElection {
    pub(super) fn standing(&self) -> Standing {
        // A transfer can make a leader of a server that had a lower standing in its last election.
        if self.looking() { Standing::of(self.facts()) } else { Standing::Eager }
    }

    /// Returns the standing against the sender of `n`. A server that crashes again and again would otherwise regain the
    /// leadership each time, and each new leader grants dead clients a full timeout.
    pub(super) fn standing_against(&self, n: &ReceivedNotification) -> Standing {
        let is_running_candidate = n.round > self.round && n.vote.leader == n.sid && !self.verifier.is_new(n.sid);
        let has_restarted = self.is_fast && self.round == 1 && self.own.zxid > Zxid::ZERO && is_running_candidate;
        Standing::of(Facts { has_restarted, ..self.facts() })
    }

    fn facts(&self) -> Facts {
        let has_no_weight = !self.may_win(self.me);
        plant!(self.mutants(), ObserverTakesAnyVote => let has_no_weight = false);
        Facts {
            is_untrusted: self.verifier.is_voter(self.me) && !self.can_vote(),
            cannot_lead: has_no_weight || self.circumstances.restricted_to.is_some(),
            has_withdrawn: self.withdrawal_reason().is_some(),
            holds_back: self.holds_back(),
            has_restarted: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Sid;

    fn standing(bits: u32) -> Standing {
        let [is_untrusted, cannot_lead, has_withdrawn, holds_back, has_restarted] =
            [0, 1, 2, 3, 4].map(|bit| bits >> bit & 1 == 1);
        Standing::of(Facts { is_untrusted, cannot_lead, has_withdrawn, holds_back, has_restarted })
    }

    #[test]
    fn every_fact_lowers_the_standing_and_the_lowest_decides() {
        assert_eq!(standing(0), Standing::Eager);
        for (one, other) in (1..32).flat_map(|one| (0..32).map(move |other| (one, other))) {
            assert!(standing(one) > Standing::Eager);
            assert_eq!(standing(one | other), standing(one).max(standing(other)), "{one:b} {other:b}");
        }
    }

    #[test]
    fn only_a_server_that_cannot_lead_supports_an_older_history() {
        let vote = |n: i64| Vote { leader: Sid(n % 2 + 1), zxid: Zxid(n / 2 % 3), epoch: n / 6 };
        let history = |vote: Vote| (vote.epoch, vote.zxid);
        for standing in (0..32).map(standing) {
            for (own, theirs) in (0..12).flat_map(|a| (0..12).map(move |b| (vote(a), vote(b)))) {
                let supports = theirs.key() > standing.to_beat(own, &theirs).key();
                let is_free = standing == Standing::Supporter && theirs.zxid > Zxid::ZERO;
                assert!(!supports || history(theirs) >= history(own) || is_free, "{standing:?} {own:?} {theirs:?}");
                assert!(supports || history(theirs) <= history(own), "{standing:?} {own:?} {theirs:?}");
                let sent = standing.encode(own);
                let is_lowered = sent.zxid == Zxid::NONE || sent.key() < theirs.key();
                assert!(if standing <= Standing::LosesTies { sent == own } else { is_lowered }, "{standing:?}");
            }
        }
    }
}
