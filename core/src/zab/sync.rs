//! Chooses how a leader synchronises a learner: DIFF, TRUNC or SNAP (docs/protocol/quorum.md 5.1, with the rules of
//! 15).

use crate::ids::Zxid;
use crate::mutant::{Mutants, plant};
use crate::zab::history::{History, ZxidLookup};

/// The method by which the leader brings one learner up to date.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncPlan {
    /// The learner's history is a prefix of the leader's. The leader sends the transactions after `from` from memory.
    Diff {
        /// The learner's last zxid, which the leader's history contains.
        from: Zxid,
    },
    /// The learner has transactions that the leader lacks. The learner truncates its log after `to`, and the leader
    /// sends the later transactions from memory.
    Trunc {
        /// The last zxid that both histories contain.
        to: Zxid,
    },
    /// The learner is older than the in-memory history. The leader looks for `from` in its log on disk, and falls back
    /// to SNAP if it is not there.
    LogThenSnap {
        /// The learner's last zxid.
        from: Zxid,
    },
    /// The leader sends a snapshot file and the transactions after it.
    Snap,
}

/// Chooses the sync method for a learner whose last logged zxid is `learner_last`. `end` is the leader's last committed
/// zxid, and `runs_quorate` is whether the learner is a Quorate server.
///
/// A zxid counts as common only if the history *contains* it; lying within its range is not enough (ZOOKEEPER-4352).
/// TRUNC is used only within the epoch of `learner_last`. Both servers hold a gapless prefix of that epoch's proposals,
/// so the learner's log also contains the leader's last transaction of that epoch. All other cases need a snapshot.
#[must_use]
pub fn plan(history: &History, end: Zxid, learner_last: Zxid, runs_quorate: bool, mutants: Mutants) -> SyncPlan {
    if learner_last == Zxid::NONE {
        return SyncPlan::Snap;
    }
    if learner_last == end {
        return SyncPlan::Diff { from: learner_last };
    }
    let place = history.place(learner_last);
    plant!(mutants, WindowWithoutItsBase => if place == ZxidLookup::Below {
        return SyncPlan::Diff { from: history.floor() };
    });
    plant!(mutants, WindowForOneBeforeItsBase => if learner_last.next() == history.floor() {
        return SyncPlan::Diff { from: history.floor() };
    });
    plant!(mutants, DiffByRange => if let ZxidLookup::Foreign { prev } = place && learner_last < end {
        return SyncPlan::Diff { from: prev };
    });
    plant!(mutants, TruncToLastOfLeader => if let ZxidLookup::Foreign { .. } = place {
        return SyncPlan::Trunc { to: end };
    });
    match place {
        ZxidLookup::Held if learner_last <= end => SyncPlan::Diff { from: learner_last },
        // The learner's last zxid is an uncommitted proposal of this leader, which the learner may have acknowledged. A
        // Quorate learner keeps it, because it treats only the zxid in DIFF as committed. Other learners expect a TRUNC
        // to the last committed zxid.
        ZxidLookup::Held if runs_quorate => SyncPlan::Diff { from: learner_last },
        ZxidLookup::Held => SyncPlan::Trunc { to: end },
        ZxidLookup::Below => SyncPlan::LogThenSnap { from: learner_last },
        // A learner reports (e, 0) only after it has synced with an established leader of epoch e. That leader's
        // initial history is committed, and its last transaction is `prev`.
        ZxidLookup::Foreign { prev } if learner_last.counter() == 0 => SyncPlan::Diff { from: prev },
        ZxidLookup::Foreign { prev } if prev.epoch() == learner_last.epoch() && prev.counter() > 0 => {
            SyncPlan::Trunc { to: prev }
        }
        ZxidLookup::Foreign { .. } => SyncPlan::Snap,
    }
}

/// Returns the zxid from which a learner that is older than the in-memory history is synced. That is the leader's last
/// one in the learner's epoch if the learner has more of that epoch, as a deposed leader does.
pub(super) fn last_shared(history: &History, learner_last: Zxid) -> Zxid {
    let end = history.lineage().end_of(learner_last.epoch()).filter(|end| end.zxid.counter() > 0);
    end.map_or(learner_last, |end| end.zxid.min(learner_last))
}

#[cfg(test)]
mod exhaustive;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::txnlog::Record;
    use bytes::Bytes;

    fn z(epoch: i64, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    fn history(zxids: &[Zxid]) -> History {
        let mut h = History::new(100, 1 << 20);
        for zxid in zxids {
            h.push(Record { zxid: *zxid, payload: Bytes::new() });
        }
        h
    }

    #[test]
    fn plan_matches_decision_table() {
        let h = history(&[z(1, 1), z(1, 2), z(1, 3), z(3, 1), z(3, 2)]);
        let end = z(3, 2);
        let plan = |learner_last| plan(&h, end, learner_last, true, Mutants::default());
        assert_eq!(plan(z(3, 2)), SyncPlan::Diff { from: z(3, 2) });
        assert_eq!(plan(z(1, 2)), SyncPlan::Diff { from: z(1, 2) });
        assert_eq!(plan(z(0, 0)), SyncPlan::Diff { from: z(0, 0) });
        assert_eq!(plan(z(1, 5)), SyncPlan::Trunc { to: z(1, 3) });
        assert_eq!(plan(z(3, 9)), SyncPlan::Trunc { to: z(3, 2) });
        assert_eq!(plan(z(2, 1)), SyncPlan::Snap);
        assert_eq!(plan(z(4, 1)), SyncPlan::Snap);
        assert_eq!(plan(Zxid::NONE), SyncPlan::Snap);
    }

    #[test]
    fn learner_older_than_window_is_synced_from_disk() {
        let mut h = History::new(1, 1 << 20);
        for i in 1..=3 {
            h.push(Record { zxid: z(1, i), payload: Bytes::new() });
            h.commit_to(z(1, i));
            h.applied_first();
        }
        assert_eq!(plan(&h, z(1, 3), z(1, 1), true, Mutants::default()), SyncPlan::LogThenSnap { from: z(1, 1) });
    }
}
