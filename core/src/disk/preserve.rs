//! Keeps logs and snapshots in `quorate-kept` before they are deleted, where they may be the only copy of a committed
//! transaction.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::files::{Keeping, LogPosition, SnapFile, data, name};
use crate::disk::io::{Io, Job};
use crate::disk::{Disk, DiskEvent};
use crate::error::DiskError;
use crate::event::{DiskOp, FileName, Lane};
use crate::ids::{Millis, Zxid};

/// The directory next to each `version-2` that holds the sets of kept files.
pub const KEPT_DIR: &str = "quorate-kept";

/// The set of files that could not be read. Its name is constant, so that each file is kept once, however often it is
/// found.
const UNREADABLE: &str = "unreadable";

/// Returns the operation that keeps a file which cannot be read, because it may be removed or replaced later.
pub(super) fn keep_unreadable(file: &FileName) -> DiskOp {
    DiskOp::Preserve { file: file.clone(), set: UNREADABLE.into(), copy: false }
}

impl SnapFile {
    /// Keeps this snapshot, which cannot be read. No purge removes it until that has succeeded.
    pub(super) fn keep(&mut self, io: &mut Io<'_>) {
        self.keeping = self.keeping.max(Keeping::Pending);
        io.op(Lane::Bulk, keep_unreadable(&self.name), Job::Keep(self.zxid));
    }
}

/// The reason why a set of files is kept. In lower case, it forms the last part of the set's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum KeptBecause {
    /// The leader could not prove that it has the committed transactions, but nothing suggests that it lacks them.
    Unverified,
    /// Like `Unverified`, but the leader's tree also has no application znode in common with the old tree.
    Unrelated,
    /// The leader lacks transactions, and `quorate members force` or `resolve` accepted that.
    Forced,
    /// `quorate members resolve` chose another history, or accepted damage to this one.
    Resolved,
    /// Recovery truncated an unreadable end of the log that may be more than an interrupted write.
    Torn,
    /// The files were corrupt or incomplete, and a repair has replaced them.
    Repaired,
    /// The tree differed from the leader's. If the histories have forked, the files are the only copy of one branch.
    Diverged,
}

impl KeptBecause {
    /// Returns the name for a set that is created at `wall_ms` from a history that ends at `last`.
    pub(crate) fn set_name(self, wall_ms: Millis, last: Zxid) -> Arc<str> {
        format!("{wall_ms}-{:x}-{self:?}", last.0).to_lowercase().into()
    }
}

/// Returns when the set with this name was made, in ms since 1970, if autopurge may ever remove it.
#[must_use]
pub fn purgeable_since(set: &str) -> Option<Millis> {
    let (time, rest) = set.split_once('-')?;
    let (_, reason) = rest.split_once('-')?;
    time.parse().ok().filter(|_| reason == "unverified")
}

impl Disk {
    /// Handles the result of [`SnapFile::keep`]. Only the first failure is reported.
    pub(super) fn on_snapshot_kept(&mut self, zxid: Zxid, error: Option<DiskError>) {
        let error = error.filter(|error| *error != DiskError::NotFound);
        for snap in self.files.snaps.iter_mut().filter(|s| s.zxid == zxid && s.keeping != Keeping::Unnecessary) {
            if let Some(error) = error.as_ref().filter(|_| snap.keeping == Keeping::Pending) {
                let name = &snap.name.name;
                let text = format!("cannot preserve the corrupt {name} in {KEPT_DIR}, and will try again: {error}");
                self.late.push(DiskEvent::Warning(text));
            }
            snap.keeping = if error.is_some() { Keeping::Failed } else { Keeping::Unnecessary };
        }
    }

    pub(super) fn retry_keeping(&mut self, io: &mut Io<'_>) {
        self.files.snaps.iter_mut().filter(|snap| snap.keeping == Keeping::Failed).for_each(|snap| snap.keep(io));
    }

    /// Makes the next installation or truncation preserve all files in `set` first. With `None`, the files are simply
    /// deleted.
    pub(crate) fn preserve_in(&mut self, set: Option<Arc<str>>) {
        self.preserve = set;
    }

    /// Returns whether any log or snapshot file may contain a transaction.
    pub(crate) fn holds_history(&self) -> bool {
        !self.files.logs.is_empty() || self.files.snaps.iter().any(|s| s.zxid > Zxid::ZERO)
    }

    /// Returns the operations that preserve every log and snapshot in `set`. The log file that is about to be
    /// truncated, if any, is preserved as a copy.
    pub(super) fn preserve_ops(&self, set: &Arc<str>, truncate_at: Option<LogPosition>) -> Vec<DiskOp> {
        if !self.holds_history() {
            return Vec::new();
        }
        let op = |file: FileName, copy: bool| DiskOp::Preserve { file, set: set.clone(), copy };
        let is_truncated = |i: usize| truncate_at.is_some_and(|truncate_at| truncate_at.file == i);
        let logs = self.files.logs.iter().enumerate().map(|(i, f)| op(f.name.clone(), is_truncated(i)));
        let snapshots = self.files.snaps.iter().map(|s| op(s.name.clone(), false));
        let epochs = [name::ACCEPTED, name::CURRENT].map(|file| op(data(file), false));
        logs.chain(snapshots).chain(epochs).collect()
    }
}
