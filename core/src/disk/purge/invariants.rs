//! The self-checks of purging.

use crate::disk::Disk;
use crate::disk::io::Job;
use crate::disk::owner::FileJob;
use crate::invariant::{Checked, invariant};

impl Disk {
    pub(in crate::disk) fn check_purge(&self) -> Checked {
        let listed = self.purge.removing.keys().filter(|ticket| self.jobs.get(**ticket).is_some()).count();
        invariant!(listed == self.jobs.count(|job| job == Job::Removal), "every removal in flight is listed");
        let Some(run) = &self.purge.run else { return Ok(()) };
        invariant!(self.may_run(FileJob::Purge), "a higher job ends a purge");
        let is_reading = run
            .verifying
            .as_ref()
            .is_some_and(|(_, stream, _)| self.jobs.all().any(|job| matches!(job, Job::Stream(id) if stream.owns(id))));
        invariant!(is_reading, "a running purge is reading a snapshot");
        Ok(())
    }
}
