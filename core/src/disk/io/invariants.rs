//! The self-checks of the operations in flight and of the tasks.

use super::{Job, Jobs, TaskOutcome, Tasks};
use crate::invariant::{Checked, invariant};

impl Jobs {
    pub(in crate::disk) fn all(&self) -> impl Iterator<Item = Job> {
        self.queue.iter().map(|(_, job)| *job)
    }

    pub(in crate::disk) fn count(&self, wanted: impl Fn(Job) -> bool) -> usize {
        self.all().filter(|job| wanted(*job)).count()
    }
}

impl Tasks {
    pub(in crate::disk) const fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub(in crate::disk) fn has(&self, wanted: impl Fn(TaskOutcome) -> bool) -> bool {
        self.queue.iter().any(|task| wanted(task.done))
    }

    pub(in crate::disk) fn check_invariants(&self, jobs: &Jobs) -> Checked {
        invariant!(jobs.queue.iter().is_sorted_by(|a, b| a.0 < b.0), "the operations in flight are sorted by id");
        let in_flight = jobs.count(|job| matches!(job, Job::Task { .. }));
        invariant!(self.pending == in_flight, "the running step counts its operations in flight");
        invariant!((self.queue.is_empty() || self.is_paused) == (in_flight == 0), "the first task is running");
        Ok(())
    }
}
