//! The table by which recovery judges a disk (docs/disk-and-recovery.md#damage-detection).

use crate::disk::state::Trust;
use crate::event::Health;

/// What the snapshot and the log after it lack, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Loss {
    /// At most an incomplete last record, which was never acknowledged.
    None,
    /// An unreadable end, after everything that is known to have been durable.
    Possible,
    Certain,
}

/// What the directory holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Holds {
    NoFiles,
    /// Files, but neither a transaction nor a current epoch.
    NoHistory,
    History,
}

/// What recovery has found, as far as it applies to the origin of the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Evidence {
    pub(super) recorded: Trust,
    /// Whether a small file is corrupt, or contradicts another file, and nothing takes its place.
    pub(super) has_contradiction: bool,
    pub(super) loss: Loss,
    /// Whether a member has lost its watermark. A standalone server has no peer that knows the end of its log.
    pub(super) has_lost_watermark: bool,
    pub(super) holds: Holds,
    /// Whether the file `initialize` exists.
    pub(super) is_initialised: bool,
    /// The setting `db.autocreate`.
    pub(super) may_create: bool,
}

/// The rows of the table, in the order in which they are tried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Row {
    RecordedDamage,
    Lost,
    Contradiction,
    TornEnd,
    UnknownEnd,
    Complete,
    NotCreated,
    Empty,
}

impl Evidence {
    pub(super) const fn row(self) -> Row {
        use Holds::{History, NoFiles};
        match self {
            Self { recorded: Trust::Damaged, .. } => Row::RecordedDamage,
            Self { loss: Loss::Certain, .. } => Row::Lost,
            Self { has_contradiction: true, .. } => Row::Contradiction,
            Self { loss: Loss::Possible, .. } => Row::TornEnd,
            Self { holds: History, recorded: Trust::Doubtful, .. }
            | Self { holds: History, has_lost_watermark: true, .. } => Row::UnknownEnd,
            Self { holds: History, .. } | Self { recorded: Trust::Trusted, .. } | Self { is_initialised: true, .. } => {
                Row::Complete
            }
            Self { holds: NoFiles, may_create: false, .. } => Row::NotCreated,
            _ => Row::Empty,
        }
    }

    /// Returns the trust to record, with which the next start reaches the same verdict.
    pub(super) const fn trust(self) -> Trust {
        match (self.row(), self.holds) {
            (Row::RecordedDamage | Row::Lost | Row::Contradiction, _) => Trust::Damaged,
            (Row::TornEnd | Row::UnknownEnd, _) => Trust::Doubtful,
            (Row::Complete, Holds::History) => self.recorded,
            (Row::Complete, _) => Trust::Trusted,
            (Row::NotCreated | Row::Empty, _) => Trust::Unknown,
        }
    }
}

impl Row {
    pub(super) const fn health(self) -> Health {
        match self {
            Self::RecordedDamage | Self::Lost | Self::Contradiction | Self::NotCreated => Health::Damaged,
            Self::TornEnd | Self::UnknownEnd => Health::Doubtful,
            Self::Complete => Health::Intact,
            Self::Empty => Health::Empty,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::format;
    use alloc::string::String;
    use alloc::vec::Vec;

    use super::*;

    /// From best to worst.
    const TRUSTS: [Trust; 4] = [Trust::Trusted, Trust::Unknown, Trust::Doubtful, Trust::Damaged];
    const HEALTHS: [Health; 4] = [Health::Intact, Health::Empty, Health::Doubtful, Health::Damaged];

    fn all_evidence() -> Vec<Evidence> {
        let evidence = |n: usize| Evidence {
            has_contradiction: n & 1 > 0,
            has_lost_watermark: n & 2 > 0,
            is_initialised: n & 4 > 0,
            may_create: n & 8 > 0,
            recorded: TRUSTS[n / 16 % 4],
            loss: [Loss::None, Loss::Possible, Loss::Certain][n / 64 % 3],
            holds: [Holds::NoFiles, Holds::NoHistory, Holds::History][n / 192],
        };
        // A torn end needs a file.
        (0..576).map(evidence).filter(|e| (e.loss, e.holds) != (Loss::Possible, Holds::NoFiles)).collect()
    }

    fn rank<T: PartialEq>(order: [T; 4], value: T) -> Option<usize> {
        order.iter().position(|other| *other == value)
    }

    #[test]
    fn worse_evidence_never_gives_a_better_verdict() {
        let faults = |e: Evidence| [e.has_contradiction, e.has_lost_watermark, !e.is_initialised, !e.may_create];
        let all = all_evidence();
        for (&better, &worse) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            let is_worse = better.holds == worse.holds
                && better.loss <= worse.loss
                && rank(TRUSTS, better.recorded) <= rank(TRUSTS, worse.recorded)
                && faults(better).iter().zip(faults(worse)).all(|(a, b)| *a <= b);
            let [a, b] = [better, worse].map(|e| rank(HEALTHS, e.row().health()));
            assert!(!is_worse || a <= b, "{better:?} is judged worse than {worse:?}");
        }
    }

    #[test]
    fn a_history_with_any_sign_of_loss_is_not_intact() {
        for e in all_evidence().into_iter().filter(|e| e.holds == Holds::History) {
            let is_trusted = matches!(e.recorded, Trust::Trusted | Trust::Unknown);
            let is_clean = is_trusted && e.loss == Loss::None && !e.has_contradiction && !e.has_lost_watermark;
            assert_eq!(e.row().health() == Health::Intact, is_clean, "{e:?}");
        }
    }

    /// Recovery truncates a torn end, writes the small files and removes `initialize`.
    #[test]
    fn a_restart_does_not_improve_the_verdict_on_a_history() {
        for e in all_evidence().into_iter().filter(|e| e.holds == Holds::History || e.loss != Loss::Possible) {
            let (has_contradiction, has_lost_watermark, is_initialised) = (false, false, false);
            let next = Evidence {
                recorded: e.trust(),
                loss: Loss::None,
                has_contradiction,
                has_lost_watermark,
                is_initialised,
                ..e
            };
            assert_eq!(next.row().health(), e.row().health(), "{e:?}");
        }
    }

    #[test]
    fn the_manual_has_this_table() {
        let rows: BTreeSet<Row> = all_evidence().into_iter().map(Evidence::row).collect();
        let line = |row: Row| {
            let evidence = match row {
                Row::RecordedDamage => "an earlier start has recorded damage, and no leader has repaired it",
                Row::Lost => "something that was durable is missing or unreadable",
                Row::Contradiction => "a member's small files contradict each other or the log",
                Row::TornEnd => "the end of the log is unreadable, and may be more than an interrupted write",
                Row::UnknownEnd => {
                    "there is a history, and it is recorded as doubtful, or a member has lost its watermark"
                }
                Row::Complete => "there is a history, or the directory was declared empty on purpose",
                Row::NotCreated => "there are no files, and `db.autocreate` is off",
                Row::Empty => "anything else",
            };
            format!("| {evidence} | {:?} |\n", row.health())
        };
        let table: String = rows.into_iter().map(line).collect();
        assert!(include_str!("../../../docs/disk-and-recovery.md").contains(&table), "{table}");
    }
}
