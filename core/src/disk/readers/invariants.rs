//! The self-checks of the readers of logs and snapshots.

use super::{Kind, Readers};
use crate::disk::ReaderId;
use crate::disk::files::Files;
use crate::disk::io::{Job, Jobs};
use crate::ids::Zxid;
use crate::invariant::{Checked, invariant};

impl Readers {
    pub(in crate::disk) fn attended(&self) -> impl Iterator<Item = ReaderId> {
        self.open.iter().filter(|(_, reader)| !reader.alone).map(|(id, _)| *id)
    }

    pub(in crate::disk) fn check_invariants(&self, jobs: &Jobs, files: &Files) -> Checked {
        for (id, reader) in &self.open {
            invariant!(id.0 <= self.last, "reader ids are not reused");
            let reads = jobs.count(|job| job == Job::Reader(*id));
            invariant!(reads == usize::from(reader.busy), "a busy reader has one read in flight");
            invariant!(!reader.alone || reader.busy || reader.over, "a reader without a learner continues by itself");
            let is_listed = match &reader.kind {
                Kind::Log(log) => {
                    invariant!(log.after <= log.last, "a log reader only moves forward");
                    invariant!(log.found || log.last == log.after, "a log reader delivers only after a known zxid");
                    log.file == Zxid::NONE || files.logs.iter().any(|file| file.first == log.file)
                }
                Kind::Snapshot(snapshot) => {
                    invariant!(snapshot.at <= snapshot.body_end, "a snapshot reader stays within the body");
                    files.contains(&snapshot.name)
                }
            };
            invariant!(is_listed || reader.over || reader.alone, "a file that a learner is receiving is not purged");
        }
        Ok(())
    }
}
