//! Recovery's rules for file names and log integrity, for offline tools that inspect a server's files.

use bytes::Bytes;

use super::files::{LogFile, SnapFile};
use super::scan::{LogScan, ScanParams};
use super::{Mark, StateRecord};
use crate::ids::Zxid;
use crate::mutant::Mutants;

pub use super::SEARCH_PAYLOAD_MAX;
pub use super::files::{LogPosition, RENAMED, renamed_log, renamed_snapshot};
pub use super::scan::{Tear, Verdict};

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
    /// The log must also cover the `unreadable` snapshots, and what the `mark` and the `state` show to be durable.
    #[must_use]
    pub fn new(base: Zxid, unreadable: &[Zxid], mark: Option<Mark>, state: StateRecord) -> Self {
        let (ends, unread, mutants) = (state.ends, unreadable.to_vec(), Mutants::default());
        let scan = LogScan::new(ScanParams { base, mark, ends, unread, max: SEARCH_PAYLOAD_MAX, mutants });
        Self { scan, files: 0, needed: unreadable.iter().copied().fold(base, Zxid::max) }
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

    /// Returns whether corruption was found, so that further data cannot change the verdict.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.scan.is_over()
    }

    /// Returns the zxid of the last valid record, or the base zxid if there is none yet.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.scan.last
    }

    /// Returns the verdict. Call this after all files have been fed.
    #[must_use]
    pub fn finish(mut self) -> Verdict {
        self.scan.finish(self.needed)
    }
}
