//! Writes a local or incoming snapshot to a temporary file.

mod invariants;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::files::data;
use crate::disk::io::{Io, Job};
use crate::event::{DiskOp, Event, FileName, Lane};
use crate::ids::Zxid;
use crate::knob::{Knob, Knobs};
use crate::wire::snapshot::{CHECKSUM_LEN, FileEncoder, TRAILERS_LEN};

/// The number of snapshot bytes between fsyncs with [`Knob::TinyDiskBuffers`].
const TINY_SYNC_INTERVAL_BYTES: usize = 1 << 10;

/// Returns the number of snapshot bytes between fsyncs, which is `usual` without a knob.
pub(super) const fn sync_interval(knobs: Knobs, usual: usize) -> usize {
    if knobs.has(Knob::TinyDiskBuffers) { TINY_SYNC_INTERVAL_BYTES } else { usual }
}

/// The writer of one snapshot file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SnapWriter {
    /// The writer's id, which distinguishes its completions from late completions of an earlier file.
    pub(super) id: u64,
    pub(super) zxid: Zxid,
    pub(super) tmp: FileName,
    encoder: Option<FileEncoder>,
    /// The length of the file so far, in bytes.
    pub(super) offset: u64,
    /// The number of body bytes in flight.
    pub(super) backlog: usize,
    /// The number of operations in flight.
    pub(super) pending: usize,
    /// The number of body bytes written since the last fsync.
    unsynced: usize,
    /// The number of body bytes between fsyncs.
    sync_every: usize,
    /// The tree digest in the finished file.
    #[serde(default)]
    pub(super) digest: Option<u64>,
}

impl SnapWriter {
    /// Creates the file and writes its header. `job` builds each operation's job from the writer's id and the number of
    /// body bytes written.
    pub(super) fn begin(
        id: u64,
        zxid: Zxid,
        tmp: &str,
        sync_every: usize,
        job: fn(u64, usize) -> Job,
        io: &mut Io<'_>,
    ) -> Self {
        let (encoder, header) = FileEncoder::new();
        let tmp = data(tmp);
        let header = Bytes::copy_from_slice(&header);
        let offset = header.len() as u64;
        io.op(Lane::Bulk, DiskOp::Create(tmp.clone()), job(id, 0));
        io.op(Lane::Bulk, DiskOp::WriteAt(tmp.clone(), 0, header), job(id, 0));
        Self {
            id,
            zxid,
            tmp,
            encoder: Some(encoder),
            offset,
            backlog: 0,
            pending: 2,
            unsynced: 0,
            sync_every,
            digest: None,
        }
    }

    pub(super) fn body(&mut self, bytes: Bytes, job: fn(u64, usize) -> Job, io: &mut Io<'_>) {
        if bytes.is_empty() {
            return;
        }
        let len = bytes.len();
        self.encoder.as_mut().expect("the body must be written before the snapshot is finished").body(&bytes);
        io.op(Lane::Bulk, DiskOp::WriteAt(self.tmp.clone(), self.offset, bytes), job(self.id, len));
        self.offset += len as u64;
        self.backlog += len;
        self.pending += 1;
        self.unsynced += len;
        if self.unsynced >= self.sync_every {
            if self.sync_every == TINY_SYNC_INTERVAL_BYTES {
                io.out.event(Event::KnobUsed(Knob::TinyDiskBuffers));
            }
            self.sync(job, io);
        }
    }

    pub(super) fn sync(&mut self, job: fn(u64, usize) -> Job, io: &mut Io<'_>) {
        self.unsynced = 0;
        io.op(Lane::Bulk, DiskOp::Fsync(self.tmp.clone()), job(self.id, 0));
        self.pending += 1;
    }

    /// Writes the checksums and trailers. The caller then syncs the file.
    pub(super) fn finish(&mut self, digest: Option<u64>, job: fn(u64, usize) -> Job, io: &mut Io<'_>) {
        let encoder = self.encoder.take().expect("a snapshot must be finished only once");
        self.digest = digest;
        let trailers = Bytes::from(encoder.finish(self.zxid, digest));
        let len = trailers.len() as u64;
        io.op(Lane::Bulk, DiskOp::WriteAt(self.tmp.clone(), self.offset, trailers), job(self.id, 0));
        self.offset += len;
        self.pending += 1;
    }

    pub(super) fn is_finished(&self) -> bool {
        self.encoder.is_none()
    }

    /// Handles a successful operation that wrote `bytes` bytes of the body. Returns whether no operations remain in
    /// flight.
    pub(super) fn on_op_done(&mut self, bytes: usize) -> bool {
        self.backlog -= bytes;
        self.pending -= 1;
        self.pending == 0
    }

    /// Returns the offset at which the body ends. Valid only after the file is finished.
    pub(super) fn body_end(&self) -> u64 {
        self.offset - TRAILERS_LEN as u64
    }

    /// Removes the temporary file.
    pub(super) fn abandon(&self, io: &mut Io<'_>) {
        io.op(Lane::Bulk, DiskOp::Unlink(self.tmp.clone()), Job::Unawaited);
    }
}

/// The length in bytes of the checksum record that follows a snapshot's body.
pub(super) const CHECKSUM_RECORD_LEN: u64 = CHECKSUM_LEN as u64;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::disk::io::Jobs;
    use crate::event::{Action, Outbox};

    #[test]
    fn large_snapshot_is_synced_periodically() {
        let (mut out, mut jobs) = (Outbox::new(), Jobs::default());
        let mut io = Io { out: &mut out, jobs: &mut jobs };
        let mut writer = SnapWriter::begin(1, Zxid::new(1, 1), "tmp", 64 << 20, Job::Own, &mut io);
        let chunk = Bytes::from(vec![0; 16 << 20]);
        (0..9).for_each(|_| writer.body(chunk.clone(), Job::Own, &mut io));
        let is_sync = |action: &&Action| matches!(action, Action::Disk { op: DiskOp::Fsync(_), .. });
        assert_eq!(out.actions().iter().filter(is_sync).count(), 2);
        assert_eq!(writer.pending, 2 + 9 + 2);
    }
}
