//! Decides which job may use the logs and snapshots (docs/protocol/storage.md 13).
//!
//! Jobs that conflict never run together. A job cancels a lower one that can start again later, and otherwise waits.

use crate::disk::io::Io;
use crate::disk::{Disk, Phase};

/// The jobs, from the lowest rank to the highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum FileJob {
    Check,
    Pass,
    Purge,
    /// A finished snapshot gets a new name.
    Naming,
    /// A finished snapshot takes the place of one with the same name.
    Replacement,
    Repair,
    Truncation,
    Installation,
    Recovery,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The job has asked for the files, and has changed only temporary ones.
    Waiting,
    Running,
}

impl FileJob {
    const ALL: [Self; 9] = [
        Self::Check,
        Self::Pass,
        Self::Purge,
        Self::Naming,
        Self::Replacement,
        Self::Repair,
        Self::Truncation,
        Self::Installation,
        Self::Recovery,
    ];

    fn conflicts_with(self, other: Self) -> bool {
        match (self.min(other), self.max(other)) {
            // A check only reads, and ignores a file that is no longer needed. A repair begins with one.
            (Self::Check, higher) => higher > Self::Repair,
            // A pass would go on in the new file at the offset that it has reached in the old one.
            (Self::Pass, higher) => higher == Self::Replacement || higher > Self::Repair,
            // Otherwise frequent snapshots could keep a purge from ending.
            (Self::Purge, Self::Naming) => false,
            // A repair takes a snapshot.
            (Self::Naming | Self::Replacement, Self::Repair) => false,
            _ => self != other,
        }
    }

    fn cancels(self, other: Self) -> bool {
        self.conflicts_with(other) && self > other && (other <= Self::Purge || other == Self::Repair)
    }

    fn waits_for(self, other: Self, stage: Stage) -> bool {
        // From a truncation on, each job works on the result of the lower ones.
        let goes_first = other.cancels(self) || (Self::Truncation..self).contains(&other);
        self.conflicts_with(other) && !self.cancels(other) && (stage == Stage::Running || goes_first)
    }
}

impl Disk {
    fn stage(&self, job: FileJob) -> Option<Stage> {
        let is_running = match job {
            FileJob::Check => self.is_checking().then_some(true),
            FileJob::Pass => self.scrub.is_in_pass().then_some(true),
            FileJob::Purge => self.purge.is_running().then_some(true),
            FileJob::Naming => (self.own.is_renaming() && !self.is_replacing_snapshot()).then_some(true),
            FileJob::Replacement => self.is_replacing_snapshot().then_some(true),
            FileJob::Repair => self.repair.as_ref().map(|_| true),
            FileJob::Truncation => self.cut.as_ref().map(|cut| !cut.is_waiting()),
            FileJob::Installation => self.incoming.as_ref().map(|incoming| incoming.is_installing()),
            FileJob::Recovery => match self.phase {
                Phase::Ready => None,
                Phase::New | Phase::Draining | Phase::Waiting { .. } => Some(false),
                Phase::Recovering(_) => Some(true),
            },
        };
        is_running.map(|is_running| if is_running { Stage::Running } else { Stage::Waiting })
    }

    /// Returns whether `job` has no other job to wait for.
    pub(super) fn may_run(&self, job: FileJob) -> bool {
        FileJob::ALL.into_iter().all(|other| self.stage(other).is_none_or(|stage| !job.waits_for(other, stage)))
    }

    /// Like [`Disk::may_run`], for a job that also waits until the log and the small files are durable.
    pub(super) fn may_rewrite(&self, job: FileJob) -> bool {
        self.log.is_idle() && self.tasks.is_idle() && self.may_run(job)
    }

    /// Cancels the jobs that give way to `job`. They start again when it has ended.
    pub(super) fn make_way_for(&mut self, job: FileJob, io: &mut Io<'_>) {
        self.cancel_readers_for(job);
        if job.cancels(FileJob::Repair) {
            self.abandon_repair(io);
        }
    }

    /// Like [`Disk::make_way_for`], for a job that does not cancel a repair.
    pub(super) fn cancel_readers_for(&mut self, job: FileJob) {
        if job.cancels(FileJob::Check) {
            self.scrub.interrupt(self.now);
        } else if job.cancels(FileJob::Pass) {
            self.scrub.interrupt_pass(self.now);
        }
        if job.cancels(FileJob::Purge) {
            self.purge.interrupt();
        }
    }

    /// Returns whether no two jobs that conflict are running.
    pub(super) fn has_one_owner(&self) -> bool {
        let running = || FileJob::ALL.into_iter().filter(|job| self.stage(*job) == Some(Stage::Running));
        running().all(|job| running().all(|other| !job.conflicts_with(other)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs() -> impl Iterator<Item = (FileJob, FileJob)> {
        FileJob::ALL.into_iter().flat_map(|job| FileJob::ALL.map(|other| (job, other)))
    }

    #[test]
    fn a_job_cancels_or_awaits_each_running_one_that_conflicts() {
        for (job, other) in pairs() {
            let responses = usize::from(job.cancels(other)) + usize::from(job.waits_for(other, Stage::Running));
            assert_eq!(responses, usize::from(job.conflicts_with(other)), "{job:?} {other:?}");
            assert!(job.conflicts_with(other) || job == other || job.max(other) < FileJob::Truncation);
        }
    }

    #[test]
    fn one_of_any_waiting_jobs_can_start() {
        for set in 1..1 << FileJob::ALL.len() {
            let waiting = || FileJob::ALL.into_iter().filter(|job| set >> *job as u32 & 1 == 1);
            assert!(waiting().any(|job| waiting().all(|other| !job.waits_for(other, Stage::Waiting))), "{set:b}");
        }
    }

    #[test]
    fn a_cancelled_job_does_not_start_again_before_the_other_has_ended() {
        for (job, other) in pairs().filter(|(job, other)| job.cancels(*other)) {
            assert!([Stage::Waiting, Stage::Running].into_iter().all(|stage| other.waits_for(job, stage)));
        }
    }
}
