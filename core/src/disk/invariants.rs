//! The self-checks of the storage layer as a whole.

use super::io::{Job, TaskOutcome};
use super::owner::FileJob;
use super::state::Trust;
use super::{Disk, Phase, ReaderId};
use crate::event::Health;
use crate::invariant::{Checked, invariant};

impl Disk {
    /// Returns the readers that are open on behalf of a learner, in ascending order.
    pub(crate) fn attended_readers(&self) -> impl Iterator<Item = ReaderId> {
        self.readers.attended()
    }

    /// Returns whether a local snapshot is open that can still be aborted.
    pub(crate) fn is_writing_snapshot(&self) -> bool {
        self.own.is_writing() && !self.own.is_renaming()
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        if self.dead {
            return Ok(());
        }
        self.tasks.check_invariants(&self.jobs)?;
        self.log.check_invariants(&self.jobs)?;
        self.own.check_invariants(&self.jobs, self.log.durable, self.may_run(FileJob::Naming))?;
        self.readers.check_invariants(&self.jobs, &self.files)?;
        invariant!(self.has_one_owner(), "jobs that conflict never run together");
        self.check_incoming()?;
        self.check_purge()?;
        self.check_truncation()?;
        self.check_inventory()?;
        invariant!(self.cleaning == self.tasks.has(|done| done == TaskOutcome::Cleaned), "cleaning is a task");
        invariant!(!self.tasks.is_paused() || self.needs_repair(), "only a repair resumes a task that has failed");
        invariant!(self.log_end.is_none() || self.health == Health::Damaged, "only a damaged log has a known end");
        let holds_log = self.cleaning || self.stale.is_some();
        invariant!(!holds_log || self.log.writing_since().is_none(), "corrupt data is removed before the next write");
        match self.phase {
            Phase::New | Phase::Waiting { .. } => {}
            Phase::Draining => {
                let is_idle = self.may_rewrite(FileJob::Recovery);
                invariant!(!is_idle || self.own.is_writing(), "a reload starts as soon as the disk is idle");
            }
            Phase::Recovering(_) => {
                invariant!(self.jobs.all().next().is_some(), "recovery waits for an operation");
                let is_quiet = self.log.is_idle() && self.cut.is_none() && self.incoming.is_none();
                invariant!(is_quiet && !self.own.is_writing(), "nothing else changes the files during recovery");
            }
            Phase::Ready => self.check_state()?,
        }
        Ok(())
    }

    fn check_truncation(&self) -> Checked {
        let is_written = self.tasks.has(|done| matches!(done, TaskOutcome::Truncated { .. }));
        match &self.cut {
            None => {
                invariant!(!is_written, "only a truncation has a truncation's task");
            }
            Some(cut) if cut.is_waiting() => {
                invariant!(!self.may_rewrite(FileJob::Truncation), "a truncation starts as soon as the log is idle");
            }
            Some(_) => {
                let is_reading = self.jobs.all().any(|job| matches!(job, Job::Stream(_)));
                invariant!(is_reading || is_written, "a running truncation waits for an operation");
                invariant!(self.log.writing_since().is_none(), "the log is not written during a truncation");
            }
        }
        Ok(())
    }

    fn check_inventory(&self) -> Checked {
        let files = &self.files;
        invariant!(files.logs.is_sorted_by_key(|file| file.first), "the logs are sorted by zxid");
        invariant!(files.snaps.is_sorted_by_key(|snap| (snap.zxid, !snap.packed)), "the snapshots are sorted by zxid");
        invariant!(files.snaps.is_sorted_by(|a, b| a.name != b.name), "each snapshot is listed once");
        for snap in &files.snaps {
            invariant!(snap.zxid <= snap.end, "a snapshot contains the zxid in its name");
            invariant!(!snap.trusted || snap.body_end > 0, "the end of a trusted snapshot's body is known");
        }
        invariant!(self.described.is_sorted_by(|a, b| a.0 < b.0), "the lineage file lists its snapshots in order");
        Ok(())
    }

    /// Compares the state record with the rest, after recovery.
    fn check_state(&self) -> Checked {
        let (state, epochs) = (&self.state, &self.epochs);
        invariant!(state.install.is_none(), "only the record on disk announces an installation");
        invariant!(state.current <= state.accepted, "the current epoch has been accepted");
        invariant!(
            epochs.accepted <= state.accepted && epochs.current <= state.current,
            "the durable epochs are not ahead of the state record"
        );
        invariant!(
            !self.tasks.is_idle() || (epochs.accepted, epochs.current) == (state.accepted, state.current),
            "an epoch that is not durable is being written"
        );
        invariant!(state.trust != Trust::Damaged || self.health == Health::Damaged, "a damaged disk is reported");
        invariant!(self.health != Health::Doubtful || state.trust == Trust::Doubtful, "a doubtful disk is recorded");
        invariant!(self.health != Health::Empty || epochs.current <= 0, "a server that has synced is not empty");
        invariant!(!self.first_start || self.files.newest_trusted().is_none(), "the first snapshot ends a first start");
        invariant!(self.files.chain <= self.log.last, "the verified part of the log starts within the log");
        if self.cut.is_none() {
            self.log.check_inventory(&self.files.logs)?;
        }
        let is_damaged = self.health == Health::Damaged || self.stale.is_some();
        self.mark.check_invariants(&self.jobs, (!is_damaged).then_some(self.log.durable))
    }
}
