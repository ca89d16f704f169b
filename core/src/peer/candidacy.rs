//! Decides when a server whose tree fails its digests may be elected.
//!
//! Followers take the tree of their leader, so such a server votes like a damaged one: only for another server that has
//! at least as much. But every server may be in this state, because a leader can log wrong digests, and a server may be
//! needed for the end of its log. So it stands if a quorum has been in contact for a whole period without a result.

use serde::{Deserialize, Serialize};

use crate::election::Election;
use crate::event::{Health, Outbox};
use crate::ids::{Epoch, Millis, Now, Zxid};
use crate::peer::{Peer, State};

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Stage {
    #[default]
    Withheld,
    /// A quorum was in contact when this period began.
    Contested,
    Offered,
}

impl Stage {
    /// Returns the stage after a period that has elected nobody. An offer ends, because a server with a right tree
    /// may return.
    const fn next(self, hears_quorum: bool) -> Self {
        match (self, hears_quorum) {
            (Self::Withheld, true) => Self::Contested,
            (Self::Contested, true) => Self::Offered,
            _ => Self::Withheld,
        }
    }
}

/// How far the current election has got. It matters only while the tree differs.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct Candidacy {
    stage: Stage,
    reviewed_at: Millis,
}

impl Peer {
    pub(super) fn withholds_candidacy(&self) -> bool {
        self.has_wrong_tree() && self.candidacy.stage != Stage::Offered
    }

    #[doc(hidden)]
    pub const fn has_wrong_tree(&self) -> bool {
        self.replica.history.differs().is_some()
    }

    /// Returns the newest epoch and zxid that this server can have acknowledged, if it votes only for a server that has
    /// as much.
    #[doc(hidden)]
    pub fn damaged_log_end(&self) -> Option<(Epoch, Zxid)> {
        let (disk, last) = (&self.replica.disk, self.replica.history.last());
        if disk.health() == Health::Damaged {
            return disk.damaged_log_end();
        }
        self.withholds_candidacy().then(|| (disk.current_epoch().max(last.epoch()), last))
    }

    pub(super) fn candidacy_deadline(&self) -> Option<Millis> {
        let State::Looking { since, .. } = self.state else { return None };
        let timing = &self.replica.cfg.timing;
        // This is longer than an election among servers that are in contact.
        let period = timing.tick_ms / 2 + 2 * timing.min_notification_ms;
        (self.has_wrong_tree() && !self.is_flushing()).then(|| since.max(self.candidacy.reviewed_at) + period)
    }

    pub(super) fn review_candidacy(&mut self, now: Now, out: &mut Outbox) {
        let was_withheld = self.withholds_candidacy();
        let hears_quorum = self.election.as_ref().is_some_and(Election::hears_quorum);
        self.candidacy = Candidacy { stage: self.candidacy.stage.next(hears_quorum), reviewed_at: now.mono_ms };
        if self.withholds_candidacy() != was_withheld {
            self.restart_election(now, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_stands_only_after_a_whole_period_with_a_quorum_and_only_for_one() {
        for contacts in 0..1_u32 << 8 {
            let (mut stage, mut heard_before) = (Stage::default(), false);
            for period in 0..8 {
                let (hears, was_offered) = (contacts >> period & 1 == 1, stage == Stage::Offered);
                stage = stage.next(hears);
                assert!(stage != Stage::Offered || (heard_before && hears && !was_offered), "{contacts:#b}");
                heard_before = hears;
            }
        }
        for stage in [Stage::Withheld, Stage::Contested, Stage::Offered] {
            let mut later = core::iter::successors(Some(stage.next(true)), |stage| Some(stage.next(true))).take(3);
            assert!(later.any(|stage| stage == Stage::Offered), "a quorum of such servers elects one of them");
        }
    }
}
