//! The self-checks of a snapshot writer.

use super::SnapWriter;
use crate::disk::io::{Job, Jobs};
use crate::invariant::{Checked, invariant};

impl SnapWriter {
    pub(in crate::disk) fn check_invariants(&self, jobs: &Jobs) -> Checked {
        let own = jobs.all().filter_map(|job| match job {
            Job::Own(id, bytes) | Job::Incoming(id, bytes) if id == self.id => Some(bytes),
            _ => None,
        });
        let (pending, backlog) = own.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes));
        invariant!(self.pending == pending, "a snapshot writer counts its operations in flight");
        invariant!(self.backlog == backlog, "a snapshot writer counts its bytes in flight");
        invariant!(self.unsynced < self.sync_every, "a snapshot is synced at regular intervals");
        Ok(())
    }
}
