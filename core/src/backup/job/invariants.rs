//! The self-check of a job.

use super::{Job, State, Task};
use crate::invariant::{BrokenInvariant, invariant};

impl Job {
    /// Compares the job's components with each other. Call it between two steps of a job that has not ended, in tests
    /// only: it takes time in proportion to the backup's catalog.
    ///
    /// # Errors
    /// Returns the first invariant that does not hold. No input can cause that, except through a bug in Quorate.
    pub fn check_invariants(&self) -> Result<(), BrokenInvariant> {
        let State::Open(destination) = &self.state else {
            invariant!(matches!(self.task, None | Some(Task::Abandoned)), "a closed destination has no task");
            invariant!(!self.servers.is_proved(), "a proof ends when the destination is closed");
            return Ok(());
        };
        let has_changed = destination.is_claimed() || destination.recorder.unsaved().is_some();
        invariant!(self.servers.is_proved() || !has_changed, "nothing changes before a server has proved its history");
        destination.check_invariants()
    }
}
