//! The self-checks of the log writer.

use super::Log;
use crate::disk::files::LogFile;
use crate::disk::io::{Job, Jobs, LogJob};
use crate::invariant::{Checked, invariant};

impl Log {
    pub(in crate::disk) fn check_invariants(&self, jobs: &Jobs) -> Checked {
        let groups = jobs.count(|job| job == Job::Log(LogJob::Group));
        invariant!(groups == usize::from(self.group.is_some()), "one operation completes the group in flight");
        if let Some(group) = &self.group {
            invariant!(group.last > self.durable, "the group in flight follows the durable records");
            let ends_file = self.active.as_ref().is_some_and(|active| active.end == group.end);
            invariant!(ends_file, "the group in flight ends the open file");
        }
        let written = self.written();
        invariant!(self.buffer.is_empty() == self.buffered_first.is_none(), "buffered records have a first zxid");
        invariant!(
            self.buffered_first.map_or(written == self.last, |first| written < first && first <= self.last),
            "the buffer holds the records that have not been written"
        );
        let is_allocated = self.active.as_ref().is_none_or(|active| active.end <= active.allocated);
        invariant!(self.prealloc == 0 || is_allocated, "records are written into preallocated space");
        Ok(())
    }

    /// Compares the open file with an inventory that no truncation or recovery is changing.
    pub(in crate::disk) fn check_inventory(&self, logs: &[LogFile]) -> Checked {
        let Some(active) = &self.active else { return Ok(()) };
        let listed = logs.last().filter(|file| file.name == active.name && file.first == active.first);
        invariant!(listed.is_some(), "the open log file is the newest in the inventory");
        invariant!(
            listed.is_some_and(|file| if self.group.is_some() {
                file.end < active.end
            } else {
                file.end == active.end
            }),
            "the inventory ends with the last durable record"
        );
        Ok(())
    }
}
