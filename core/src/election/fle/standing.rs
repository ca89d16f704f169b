//! How readily a server offers itself as leader (docs/protocol/quorum.md 2.6).
//!
//! Every reason to let another server win is a fact here. The standing that follows from the facts decides both the vote
//! that the server sends for itself, and which other candidates it supports.

use super::{FastLeaderElection, NO_CANDIDATE, NO_VOTE};
use crate::ids::{Epoch, Zxid};
use crate::wire::notification::Vote;

/// A server's standing as a candidate, from the highest to the lowest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Standing {
    /// It competes as a ZooKeeper server does.
    Eager,
    /// It sends a vote that loses to every other, and supports any candidate whose history is as recent as its own.
    LastResort,
    /// It never leads, so it also supports a candidate with an older history, unless that has no data.
    Supporter,
}

/// What decides the standing.
#[derive(Clone, Copy, Debug, Default)]
struct Facts {
    may_lead: bool,
    holds_back: bool,
    has_withdrawn: bool,
}

impl Standing {
    const fn of(facts: Facts) -> Self {
        if !facts.may_lead {
            Self::Supporter
        } else if facts.holds_back || facts.has_withdrawn {
            Self::LastResort
        } else {
            Self::Eager
        }
    }

    /// Returns what a server sends in place of its `own` vote for itself.
    pub(super) const fn encode(self, own: Vote) -> Vote {
        match self {
            Self::Eager => own,
            // The zxid stays, so that empty servers still learn that there is data.
            Self::LastResort | Self::Supporter => Vote { epoch: Epoch::MIN, ..own },
        }
    }

    /// Returns the vote that `theirs` must beat to replace the server's `own` vote for itself.
    pub(super) fn to_beat(self, own: Vote, theirs: &Vote) -> Vote {
        match self {
            Self::Eager => own,
            Self::Supporter if theirs.zxid > Zxid::ZERO => NO_VOTE,
            Self::LastResort | Self::Supporter => Vote { leader: NO_CANDIDATE, ..own },
        }
    }
}

impl FastLeaderElection {
    pub(super) fn standing(&self) -> Standing {
        // A transfer can make a leader of a server that had a lower standing in its last election.
        if !self.looking() {
            return Standing::Eager;
        }
        Standing::of(Facts {
            may_lead: self.may_win(self.me) && self.circumstances.restricted_to.is_none(),
            holds_back: self.holds_back(),
            has_withdrawn: self.withdrawal_reason().is_some(),
        })
    }
}
