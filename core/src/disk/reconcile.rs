//! Determines the epochs by comparing ZooKeeper's epoch files with the state record (docs/protocol/storage.md 8). This
//! module performs no I/O.

use crate::disk::epochs::parse;
use crate::disk::files::name;
use crate::disk::recover::Recovery;
use crate::disk::state::StateRecord;
use crate::ids::Epoch;

/// The value of an epoch according to one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EpochValue {
    Absent,
    Good(Epoch),
    Bad,
}

impl EpochValue {
    pub(super) fn epoch(self) -> Option<Epoch> {
        if let Self::Good(epoch) = self { Some(epoch) } else { None }
    }

    /// Returns the larger of `known` and this epoch, or `known` if this epoch is absent or corrupt.
    pub(super) fn at_least(self, known: Epoch) -> Epoch {
        self.epoch().map_or(known, |epoch| epoch.max(known))
    }
}

/// The contents of ZooKeeper's epoch files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct EpochFiles {
    pub(super) accepted: EpochValue,
    /// The file `acceptedEpoch.tmp`, left by an interrupted update of `acceptedEpoch`.
    pub(super) accepted_tmp: EpochValue,
    pub(super) current: EpochValue,
    /// The file `currentEpoch.tmp`, which states that the log may contain transactions of this epoch.
    pub(super) intent: EpochValue,
}

impl EpochFiles {
    pub(super) fn of(r: &Recovery) -> Self {
        let read =
            |name| r.small(name).map_or(EpochValue::Absent, |f| parse(f).map_or(EpochValue::Bad, EpochValue::Good));
        let [accepted, accepted_tmp, current, intent] =
            [name::ACCEPTED, name::ACCEPTED_TMP, name::CURRENT, name::CURRENT_TMP].map(read);
        Self { accepted, accepted_tmp, current, intent }
    }

    /// Returns how the epoch files are ahead of an intact state record. This server makes the record durable before it
    /// renames `currentEpoch`, so its own writes never put that file ahead.
    pub(super) fn compare_with(&self, record: &StateRecord) -> EpochDifference {
        let durable_accepted = self.accepted.at_least(record.accepted);
        let accepted = self.accepted_tmp.at_least(durable_accepted);
        let current = self.current.at_least(record.current);
        if current > accepted {
            EpochDifference::AboveAccepted { current, accepted }
        } else if current == record.current {
            EpochDifference::Nothing
        } else if durable_accepted > record.accepted {
            EpochDifference::BothNewer
        } else {
            EpochDifference::OnlyCurrentNewer(current)
        }
    }
}

/// The ways in which ZooKeeper's epoch files can be ahead of the state record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EpochDifference {
    /// `currentEpoch` is not ahead. A higher `acceptedEpoch` alone may be a flipped bit, and in any case no sync
    /// followed it.
    Nothing,
    /// Both epochs are ahead. A server accepts a leader's epoch before it follows that leader, so ZooKeeper has run on
    /// this directory since.
    BothNewer,
    /// `currentEpoch` is higher than `acceptedEpoch`, which no server ever writes.
    AboveAccepted { current: Epoch, accepted: Epoch },
    /// Only `currentEpoch` is ahead. Either a bit has flipped, or ZooKeeper has synced in an epoch that Quorate had
    /// already accepted.
    OnlyCurrentNewer(Epoch),
}

/// The error for an epoch that was once written but can no longer be read from any source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct UnknownEpoch;

/// Returns the highest epoch among ZooKeeper's epoch file, its temporary file and the state record.
///
/// Returns `None` if the epoch was never written. If it was written but neither the file nor the record is readable, an
/// ensemble member cannot know which epoch it has accepted, which is an error. A standalone server gets `None` instead,
/// because no other server relies on its epochs.
pub(super) fn reconcile(
    file: EpochValue,
    tmp: EpochValue,
    record: EpochValue,
    standalone: bool,
) -> Result<Option<Epoch>, UnknownEpoch> {
    match (file.epoch().max(record.epoch()), file, record) {
        (Some(known), ..) => Ok(Some(tmp.at_least(known))),
        (None, EpochValue::Absent, EpochValue::Absent) => Ok(None),
        (None, ..) if standalone => Ok(None),
        (None, ..) => Err(UnknownEpoch),
    }
}

#[cfg(test)]
mod tests {
    use super::EpochValue::{Absent, Bad, Good};
    use super::*;

    #[test]
    fn highest_epoch_wins_and_unreadable_epoch_is_an_error() {
        // Columns: epoch file, temporary file, state record, result for an ensemble member, result for a standalone
        // server.
        let table = [
            (Absent, Absent, Absent, Ok(None), Ok(None)),
            (Absent, Good(5), Absent, Ok(None), Ok(None)),
            (Good(3), Absent, Absent, Ok(Some(3)), Ok(Some(3))),
            (Good(3), Absent, Good(4), Ok(Some(4)), Ok(Some(4))),
            (Good(4), Absent, Good(3), Ok(Some(4)), Ok(Some(4))),
            (Good(3), Good(5), Good(4), Ok(Some(5)), Ok(Some(5))),
            (Good(3), Bad, Good(2), Ok(Some(3)), Ok(Some(3))),
            (Good(3), Absent, Bad, Ok(Some(3)), Ok(Some(3))),
            (Absent, Absent, Good(4), Ok(Some(4)), Ok(Some(4))),
            (Bad, Absent, Good(4), Ok(Some(4)), Ok(Some(4))),
            (Bad, Good(5), Good(4), Ok(Some(5)), Ok(Some(5))),
            (Bad, Absent, Absent, Err(UnknownEpoch), Ok(None)),
            (Absent, Absent, Bad, Err(UnknownEpoch), Ok(None)),
            (Bad, Good(5), Bad, Err(UnknownEpoch), Ok(None)),
        ];
        for (file, tmp, record, member, standalone) in table {
            assert_eq!(reconcile(file, tmp, record, false), member, "{file:?} {tmp:?} {record:?}");
            assert_eq!(reconcile(file, tmp, record, true), standalone, "{file:?} {tmp:?} {record:?}, standalone");
        }
    }

    #[test]
    fn detects_epoch_files_ahead_of_the_state_record() {
        let record = StateRecord { accepted: 4, current: 3, ..StateRecord::default() };
        // Columns: acceptedEpoch, acceptedEpoch.tmp, currentEpoch, expected result.
        for (accepted, accepted_tmp, current, beyond) in [
            (Good(4), Absent, Good(3), EpochDifference::Nothing),
            (Absent, Absent, Absent, EpochDifference::Nothing),
            (Good(9), Absent, Good(3), EpochDifference::Nothing),
            (Good(5), Absent, Good(5), EpochDifference::BothNewer),
            (Good(9), Absent, Good(4), EpochDifference::BothNewer),
            (Good(4), Absent, Good(4), EpochDifference::OnlyCurrentNewer(4)),
            (Good(4), Good(5), Good(5), EpochDifference::OnlyCurrentNewer(5)),
            (Bad, Absent, Good(9), EpochDifference::AboveAccepted { current: 9, accepted: 4 }),
            (Good(5), Absent, Good(9), EpochDifference::AboveAccepted { current: 9, accepted: 5 }),
        ] {
            let files = EpochFiles { accepted, accepted_tmp, current, intent: Absent };
            assert_eq!(files.compare_with(&record), beyond, "{files:?}");
        }
    }
}
