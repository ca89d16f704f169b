//! The first step of recovery: finds out who wrote the files in `version-2`, and discards what `quorate/` says about
//! another history (docs/disk-and-recovery.md#who-wrote-the-files).

use alloc::format;

use serde::{Deserialize, Serialize};

use crate::disk::epoch_ends::EpochEnds;
use crate::disk::files::name;
use crate::disk::reconcile::{EpochDifference, EpochFiles, EpochValue, UnknownEpoch, reconcile};
use crate::disk::recover::Recovery;
use crate::disk::state::{StateRecord, Trust};
use crate::disk::watermark::{self, Mark};
use crate::disk::{Disk, DiskEvent};
use crate::event::Halt;
use crate::ids::{Epoch, Zxid};
use crate::mutant::plant;

/// Where the files in `version-2` come from. Recovery takes the first that fits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) enum Origin {
    /// No log or snapshot is left, and the file `initialize` says that this is intended.
    Reset,
    /// Both epoch files are ahead of the state record, so ZooKeeper has run since.
    ZooKeeper,
    /// There is no readable state record.
    Unrecorded,
    #[default]
    Own,
}

impl Origin {
    /// Returns whether the files in `quorate/`, as far as they exist, are about this history.
    pub(super) const fn is_described(self) -> bool {
        matches!(self, Self::Own | Self::Unrecorded)
    }
}

impl Disk {
    /// Reads the state record, the epochs and the watermark, and keeps what applies to the origin. Fails if an epoch
    /// cannot be determined.
    pub(super) fn read_origin(&mut self, r: &mut Recovery) -> Result<(), Halt> {
        let record = self.read_record(r);
        r.mark = r.small(name::WATERMARK).and_then(watermark::read);
        let files = EpochFiles::of(r);
        let difference = r.record.map(|record| files.compare_with(&record));
        let had_history = record.shows_history() || r.mark.is_some_and(|slot| slot.mark.zxid > Zxid::ZERO);
        r.origin = match difference {
            Some(_) if had_history && r.is_reset() => Origin::Reset,
            Some(EpochDifference::BothNewer) => Origin::ZooKeeper,
            Some(_) => Origin::Own,
            None => Origin::Unrecorded,
        };
        self.read_epochs(r, record, difference)?;
        match r.origin {
            Origin::Own => r.log_start = record.behind,
            // ZooKeeper may have truncated the log, or have been repaired by its leader.
            Origin::ZooKeeper => (self.state.ends, self.state.trust) = (EpochEnds::default(), Trust::Unknown),
            Origin::Reset => self.forget_history(r),
            Origin::Unrecorded => {}
        }
        Ok(())
    }

    /// Returns the state record, or a substitute if it is missing or unreadable.
    fn read_record(&mut self, r: &mut Recovery) -> StateRecord {
        r.record = r.small(name::STATE).and_then(StateRecord::decode);
        let Some(file) = r.small(name::STATE).filter(|_| r.record.is_none()) else {
            return r.record.unwrap_or_default();
        };
        if StateRecord::is_newer(file) {
            let text = "quorate/state was written by a newer version of Quorate, so ZooKeeper's epoch files are used \
                 instead. Until it has synced with a leader, this server counts towards a quorum only if all voters \
                 are present";
            self.late.push(DiskEvent::Warning(text.into()));
            let trust = if self.is_standalone() { Trust::Unknown } else { Trust::Doubtful };
            return StateRecord { trust, ..StateRecord::default() };
        }
        let text = "quorate/state is corrupt, so ZooKeeper's epoch files are used instead";
        self.late.push(DiskEvent::Warning(text.into()));
        if !self.is_standalone() {
            // The record may have stated that acknowledged transactions are missing, or from which zxid the log is
            // complete.
            let text = "quorate/state is unreadable, so this server cannot tell whether its history is complete. If \
                 so many servers report this that no leader is elected, remove that file to make a server trust its \
                 data; any transactions it has lost then stay lost";
            r.untrusted = Some(text.into());
            plant!(self.cfg.mutants, UnreadableTrustCountsAsTrust => r.untrusted = None);
        }
        StateRecord::default()
    }

    /// Determines one epoch from its file, its temporary file and the state record; see [`reconcile`].
    fn read_epoch(&mut self, name: &str, [file, tmp, record]: [EpochValue; 3]) -> Result<Option<Epoch>, Halt> {
        if let (EpochValue::Bad, EpochValue::Good(recorded)) = (file, record) {
            let text = format!("{name} is corrupt; using the epoch {recorded} from quorate/state");
            self.late.push(DiskEvent::Warning(text));
        }
        reconcile(file, tmp, record, self.is_standalone()).map_err(|UnknownEpoch| {
            Halt::BadData(format!(
                "cannot determine {name}: neither the file in version-2 nor its copy in quorate/state is readable. \
                 Write the highest acceptedEpoch of the other servers into acceptedEpoch and currentEpoch, or give \
                 this server a new id and an empty data directory"
            ))
        })
    }

    /// Determines both epochs. `difference` is how the epoch files differ from an intact `record`.
    fn read_epochs(
        &mut self,
        r: &mut Recovery,
        record: StateRecord,
        difference: Option<EpochDifference>,
    ) -> Result<(), Halt> {
        let unrecorded = if r.small(name::STATE).is_some() { EpochValue::Bad } else { EpochValue::Absent };
        let recorded = |epoch: Epoch| if r.record.is_some() { EpochValue::Good(epoch) } else { unrecorded };
        let (files, written) = (EpochFiles::of(r), record.current);
        let mut accepted =
            self.read_epoch(name::ACCEPTED, [files.accepted, files.accepted_tmp, recorded(record.accepted)])?;
        r.current = self.read_epoch(name::CURRENT, [files.current, EpochValue::Absent, recorded(written)])?;
        match (difference, accepted.zip(r.current)) {
            (Some(EpochDifference::AboveAccepted { current, accepted }), _) => {
                self.late.push(DiskEvent::Warning(format!(
                    "currentEpoch {current} is higher than acceptedEpoch {accepted}; using the epoch {written} from \
                     quorate/state"
                )));
                r.current = Some(written);
            }
            _ if self.is_standalone() => {}
            (Some(EpochDifference::OnlyCurrentNewer(current)), _) => {
                // The file has no checksum and may be corrupt. A vote with a wrongly high epoch would beat complete
                // histories, so this server must get its history from a leader.
                r.untrusted = Some(format!(
                    "currentEpoch is {current}, but this server wrote {written} and has not accepted a newer epoch"
                ));
                r.current = Some(written);
            }
            (None, Some((promised, current))) if current > promised => {
                // Either file may be the corrupt one. Assume the most that the server may have promised, and the least
                // that it may have received.
                r.untrusted = Some(format!("currentEpoch {current} is higher than acceptedEpoch {promised}"));
                (accepted, r.current) = (Some(current), None);
            }
            _ => {}
        }
        let current = r.current.unwrap_or_default();
        self.state = StateRecord { accepted: accepted.unwrap_or_default(), current, ..record };
        Ok(())
    }

    /// Discards all that the state record and the watermark say about the history. The accepted epoch stays, because
    /// other servers rely on it, and so do the session ids.
    fn forget_history(&mut self, r: &mut Recovery) {
        r.untrusted = None;
        r.mark.iter_mut().for_each(|slot| slot.mark = Mark::default());
        r.current = None;
        let StateRecord { accepted, ids, .. } = self.state;
        self.state = StateRecord { accepted, fresh: true, ids, ..StateRecord::default() };
        let text = "version-2 was emptied and the file initialize exists, so this server starts without its history";
        self.late.push(DiskEvent::Warning(text.into()));
    }
}
