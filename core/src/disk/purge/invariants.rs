//! The self-checks of purging.

use crate::disk::io::Job;
use crate::disk::{Disk, Phase};
use crate::invariant::{Checked, invariant};

impl Disk {
    pub(in crate::disk) fn check_purge(&self) -> Checked {
        let listed = self.purge.removing.keys().filter(|ticket| self.jobs.get(**ticket).is_some()).count();
        invariant!(listed == self.jobs.count(|job| job == Job::Removal), "every removal in flight is listed");
        let Some(run) = &self.purge.run else { return Ok(()) };
        let is_undisturbed = matches!(self.phase, Phase::Ready) && self.cut.is_none() && self.incoming.is_none();
        invariant!(is_undisturbed, "a reload, a truncation or an incoming snapshot ends a purge");
        let is_reading = run
            .verifying
            .as_ref()
            .is_some_and(|(_, stream, _)| self.jobs.all().any(|job| matches!(job, Job::Stream(id) if stream.owns(id))));
        invariant!(is_reading, "a running purge is reading a snapshot");
        Ok(())
    }
}
