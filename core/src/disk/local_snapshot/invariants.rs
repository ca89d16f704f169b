//! The self-checks of the local snapshot.

use super::LocalSnapshots;
use crate::disk::io::Jobs;
use crate::ids::Zxid;
use crate::invariant::{Checked, invariant};

impl LocalSnapshots {
    pub(in crate::disk) fn check_invariants(&self, jobs: &Jobs, durable: Zxid, may_rename: bool) -> Checked {
        invariant!(self.due_permille < 1000, "the random part of the snapshot threshold is a share");
        let Some(own) = &self.writing else { return Ok(()) };
        invariant!(own.file.is_finished() || !own.renaming, "only a finished snapshot is renamed");
        let is_waiting = own.file.pending > 0 || durable < own.file.zxid || !may_rename;
        invariant!(!own.file.is_finished() || is_waiting, "a finished snapshot waits only for the disk");
        own.file.check_invariants(jobs)
    }
}
