//! Snapshots that contain a later zxid than their name, without the log that leads there.
//!
//! ZooKeeper takes a snapshot's zxid from its name alone. A snapshot that was downloaded from the admin server has no
//! name, so restore procedures store it as `snapshot.0`. Recovery renames such a file, because every other part of the
//! server relies on the name.

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use crate::disk::epochs::write_epoch;
use crate::disk::files::name;
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::reconcile::{EpochFiles, EpochValue};
use crate::disk::recover::Recovery;
use crate::disk::{Disk, DiskEvent};
use crate::event::{Dir, DiskOp};
use crate::ids::Zxid;

impl Disk {
    /// Renames the loaded snapshot if an operator has evidently put it there under another name. Returns whether it
    /// does, after which recovery starts again. `is_exact` says that the tree has the digest recorded for its end.
    ///
    /// Any other snapshot that is ahead of its name was written during transactions whose log is now missing.
    pub(super) fn correct_snapshot_name(&mut self, r: &Recovery, i: usize, is_exact: bool, io: &mut Io<'_>) -> bool {
        let snap = &self.files.snaps[i];
        let is_alone = self.files.logs.is_empty() && r.unread.is_empty();
        let has_epoch_file = EpochFiles::of(r).current != EpochValue::Absent;
        let is_restored = snap.zxid == Zxid::ZERO || (is_exact && !has_epoch_file);
        if snap.end <= snap.zxid || !is_alone || !is_restored {
            return false;
        }
        let mut steps = Vec::new();
        if self.cfg.ensemble.is_some() && r.record.is_none() && has_epoch_file {
            // These are ZooKeeper's epoch files, which may be older than the snapshot.
            steps.extend(write_epoch(name::INTENT_NEW, name::CURRENT_TMP, snap.end.epoch()));
        }
        steps.push(self.rename_to_end(i, is_exact));
        self.tasks.push(Task::new(TaskOutcome::Resumed).steps(steps), io);
        true
    }

    /// Returns the step that gives a snapshot the name of the newest zxid that it may contain.
    pub(super) fn rename_to_end(&mut self, i: usize, is_exact: bool) -> Vec<DiskOp> {
        let snap = &self.files.snaps[i];
        let to = snap.name_at_end();
        let caveat = if is_exact { "" } else { ". Writes made while the snapshot was taken may be partly missing" };
        self.late.push(DiskEvent::Warning(format!(
            "{} contains the tree at {}, and no log leads there; renaming it to {}{caveat}",
            snap.name.name, snap.end, to.name
        )));
        vec![DiskOp::Rename(snap.name.clone(), to), DiskOp::FsyncDir(Dir::Data)]
    }
}
