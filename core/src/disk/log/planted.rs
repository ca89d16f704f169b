//! The state and the longer bodies of the log's planted bugs.

use serde::{Deserialize, Serialize};

use super::Log;
use crate::disk::io::{Io, Job, LogJob};
use crate::event::{Dir, DiskOp, Lane};
use crate::ids::Zxid;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::disk) struct State {
    /// Whether a record was appended since the last flush.
    pub(in crate::disk) has_appended: bool,
}

impl Log {
    /// Retries the fsync without rewriting the pages that the failed fsync dropped.
    pub(in crate::disk) fn retry_fsync(&self, io: &mut Io<'_>) {
        let Some(active) = &self.active else { return };
        io.op(Lane::Log, DiskOp::Fsync(active.name.clone()), Job::Log(LogJob::Step));
        io.op(Lane::Log, DiskOp::FsyncDir(Dir::Log), Job::Log(LogJob::Group));
    }

    /// Like [`Log::reset`], but the next group is written where the file used to end.
    pub(in crate::disk) fn reset_without_closing(&mut self, last: Zxid) {
        let active = self.active.take();
        self.reset(last);
        self.active = active;
    }
}
