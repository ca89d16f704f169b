//! The self-checks of the incoming snapshot.

use super::Incoming;
use crate::disk::Disk;
use crate::disk::io::TaskOutcome;
use crate::disk::owner::FileJob;
use crate::invariant::{Checked, invariant};

impl Disk {
    pub(in crate::disk) fn check_incoming(&self) -> Checked {
        let has_task = self.tasks.has(|done| matches!(done, TaskOutcome::Installed(_)));
        invariant!(
            self.incoming.as_ref().is_some_and(Incoming::is_installing) == has_task,
            "an installation is a task"
        );
        let Some(Incoming { writer, installing, .. }) = &self.incoming else { return Ok(()) };
        let is_written = writer.is_finished() && writer.pending == 0;
        let is_blocked = !self.may_rewrite(FileJob::Installation);
        if *installing {
            invariant!(is_written && self.log.writing_since().is_none(), "nothing is written during an installation");
        } else {
            invariant!(!is_written || is_blocked, "a written snapshot is installed as soon as the log is idle");
        }
        invariant!(!self.own.is_writing() || self.own.is_renaming(), "an incoming snapshot ends the local one");
        writer.check_invariants(&self.jobs)
    }
}
