//! Recovery's rules for file names and log integrity, for offline tools that inspect a server's files.

use alloc::string::String;

use bytes::Bytes;

use super::epoch_ends::EpochEnds;
use super::files::{LogFile, LogPosition, SnapFile};
use super::scan::{LogScan, ScanParams, Verdict};
use super::watermark;
use crate::ids::Zxid;
use crate::mutant::Mutants;

pub use super::files::{RENAMED, renamed_log, renamed_snapshot};

/// The default for the largest record payload, in bytes, that a server searches for after a corrupt record.
pub const SEARCH_PAYLOAD_MAX: usize = super::SEARCH_PAYLOAD_MAX;

/// Returns the zxid in a log file's name, which is that of its first record, or `None` if `name` is not a log file
/// name.
#[must_use]
pub fn log_zxid(name: &str) -> Option<Zxid> {
    LogFile::parse(name, 0).map(|file| file.first)
}

/// Returns the zxid in the name of a plain or compressed snapshot, or `None` if `name` is not a snapshot name.
#[must_use]
pub fn snapshot_zxid(name: &str) -> Option<Zxid> {
    SnapFile::parse(name, 0).map(|file| file.zxid)
}

/// The verdict that recovery would reach on the log files passed to a [`LogCheck`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// The log is intact.
    Whole,
    /// The log has a torn tail after everything known to be durable. A server would truncate it.
    Torn {
        /// The index of the torn file.
        file: usize,
        /// The offset at which the file's valid data ends.
        at: u64,
        /// A description of the problem, including the file name.
        what: String,
        /// Whether the tail is only the beginning of one record, which therefore was never acknowledged.
        interrupted: bool,
    },
    /// Durable data is missing or unreadable.
    Damaged {
        /// The file index and offset at which the valid data ends, if that is within a file.
        place: Option<(usize, u64)>,
        /// A description of the problem, including the file name.
        what: String,
    },
}

/// Checks log files by the rules that a server applies when it recovers from a snapshot.
#[derive(Debug)]
pub struct LogCheck {
    scan: LogScan,
    files: usize,
    /// The zxid that the log must reach.
    needed: Zxid,
}

impl LogCheck {
    /// Creates a check that skips records up to `base` and requires the next record to follow `base` directly.
    /// `watermark` is the contents of `quorate/watermark`.
    #[must_use]
    pub fn new(base: Zxid, watermark: Option<&[u8]>) -> Self {
        Self::with_unreadable(base, watermark, &[])
    }

    /// Like [`LogCheck::new`], if the snapshots at these zxids cannot be read. The log must then cover them.
    #[must_use]
    pub(crate) fn with_unreadable(base: Zxid, watermark: Option<&[u8]>, snapshots: &[Zxid]) -> Self {
        Self::with_ends(base, watermark, snapshots, EpochEnds::default())
    }

    pub(super) fn with_ends(base: Zxid, watermark: Option<&[u8]>, snapshots: &[Zxid], ends: EpochEnds) -> Self {
        let mark = watermark.and_then(watermark::read).map(|slot| slot.mark);
        let (unread, mutants) = (snapshots.to_vec(), Mutants::default());
        let scan = LogScan::new(ScanParams { base, mark, ends, unread, max: SEARCH_PAYLOAD_MAX, mutants });
        Self { scan, files: 0, needed: snapshots.iter().copied().fold(base, Zxid::max) }
    }

    /// Starts the next file, which is `length` bytes long. `newest` is set for the last file of the log.
    pub fn begin_file(&mut self, name: &str, length: u64, newest: bool) {
        self.scan.begin_file(self.files, name, log_zxid(name).unwrap_or(Zxid::ZERO), length, newest);
        self.files += 1;
    }

    /// Reports that the current file takes the place of a missing log, but has a suffix; see [`renamed_log`].
    pub fn mark_renamed(&mut self) {
        self.scan.mark_renamed();
    }

    /// Checks the next bytes of the current file; `eof` marks the last ones. Calls `each` for every valid record after
    /// the base zxid.
    pub fn feed(&mut self, bytes: Bytes, eof: bool, each: &mut dyn FnMut(Zxid, Bytes)) {
        self.scan.feed(bytes, eof, &mut |zxid, payload| {
            each(zxid, payload);
            Ok(())
        });
        // Only a server rewrites records, so discard them.
        drop(self.scan.take_rewrite());
    }

    /// Returns whether corruption was found, so that further data cannot change the finding.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.scan.is_over()
    }

    /// Returns the zxid of the last valid record, or the base zxid if there is none yet.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.scan.last
    }

    /// Returns the finding. Call this after all files have been fed.
    #[must_use]
    pub fn finish(mut self) -> Finding {
        let place = |place: LogPosition| (place.file, place.at);
        match self.scan.finish(self.needed) {
            Verdict::Whole => Finding::Whole,
            Verdict::Torn(tear) => {
                let (file, at) = place(tear.place);
                Finding::Torn { file, at, what: tear.what, interrupted: tear.interrupted }
            }
            Verdict::Damaged(what, at) => Finding::Damaged { place: at.map(place), what },
        }
    }
}
