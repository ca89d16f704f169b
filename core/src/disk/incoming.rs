//! Persists a snapshot while it streams in from the leader, and then installs it.
//!
//! ```text
//! sync temporary files ─► record installation ─► rename snapshot ─► remove superseded files ─► rename log ─► clear record
//! ```
//!
//! Once the state record announces the installation, recovery completes it after a crash. A crash before that point
//! leaves the old history in place. A snapshot that is older than the log comes with the transactions that follow it, so
//! that the disk has every acknowledged transaction at every moment.

mod invariants;

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::epochs::{write_small, write_state};
use crate::disk::files::{LogFile, incoming_log_name, log_name, name, snapshot_name};
use crate::disk::io::{Ctx, Io, Job, Task, TaskOutcome};
use crate::disk::local_snapshot::inventory_entry;
use crate::disk::owner::FileJob;
use crate::disk::snapwriter::{SnapWriter, sync_interval};
use crate::disk::state::{Install, StateRecord};
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, Halt, Outbox};
use crate::ids::Zxid;
use crate::mutant::plant;
use crate::wire::txnlog::{self, Record};

/// The number of snapshot bytes between fsyncs. Regular fsyncs make a slow disk throttle the leader during the
/// transfer, instead of causing a long silence at the end.
const SYNC_INTERVAL_BYTES: usize = 64 << 20;

/// A snapshot that is being received from the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Incoming {
    writer: SnapWriter,
    /// The log that is installed with the snapshot.
    log: Option<IncomingLog>,
    /// Whether the installation has started, after which it cannot be aborted.
    installing: bool,
}

/// The transactions that follow an incoming snapshot, as a log file.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct IncomingLog {
    /// The contents of the file, until the installation takes them.
    bytes: Vec<u8>,
    records: u64,
    end: Mark,
}

impl Incoming {
    /// Returns whether the installation has started and can no longer be aborted.
    pub(super) fn is_installing(&self) -> bool {
        self.installing
    }
}

impl Disk {
    /// Starts receiving a snapshot at `zxid`. Pass its body to [`Disk::incoming_bytes`].
    pub fn incoming_begin(&mut self, zxid: Zxid, out: &mut Outbox) {
        if self.dead {
            return;
        }
        self.incoming_abort(out);
        // The tree is about to be replaced, so a local snapshot of it is useless.
        self.with_io(out, Self::fail_local_snapshot);
        self.with_io(out, |disk, io| disk.make_way_for(FileJob::Installation, io));
        assert!(self.incoming.is_none(), "an installation must finish before the next snapshot arrives");
        let id = self.files.next_stream();
        let mut io = Io { out, jobs: &mut self.jobs };
        let sync_every = sync_interval(self.knobs, SYNC_INTERVAL_BYTES);
        let writer = SnapWriter::begin(id, zxid, name::INCOMING_TMP, sync_every, Job::Incoming, &mut io);
        self.incoming = Some(Incoming { writer, log: None, installing: false });
    }

    /// Appends the next bytes of the incoming snapshot's body.
    pub fn incoming_bytes(&mut self, bytes: Bytes, out: &mut Outbox) {
        if let Some(incoming) = &mut self.incoming {
            incoming.writer.body(bytes, Job::Incoming, &mut Io { out, jobs: &mut self.jobs });
        }
    }

    /// Returns the number of bytes of the incoming snapshot that are queued but not yet written.
    #[must_use]
    pub fn incoming_backlog(&self) -> usize {
        self.incoming.as_ref().map_or(0, |i| i.writer.backlog)
    }

    /// Adds the next transaction to the log that is installed together with the incoming snapshot.
    pub(crate) fn incoming_record(&mut self, record: &Record) {
        let Some(incoming) = &mut self.incoming else { return };
        let log = incoming.log.get_or_insert_with(|| IncomingLog {
            bytes: txnlog::file_header().into(),
            records: 0,
            end: Mark { file: record.zxid, ..Mark::default() },
        });
        let sum = txnlog::encode(&record.payload, &mut log.bytes);
        log.records += 1;
        log.end = Mark { zxid: record.zxid, offset: log.bytes.len() as u64, sum, ..log.end };
    }

    /// Finishes the incoming snapshot, whose tree digest is `digest`, and installs it. [`DiskEvent::Installed`]
    /// follows.
    pub fn incoming_finish(&mut self, digest: Option<u64>, out: &mut Outbox) {
        self.with_io(out, Self::record_damage);
        if let Some(incoming) = &mut self.incoming {
            let mut io = Io { out, jobs: &mut self.jobs };
            incoming.writer.finish(digest, Job::Incoming, &mut io);
            plant!(self.cfg.mutants, InstalledSnapshotNotSynced => return);
            incoming.writer.sync(Job::Incoming, &mut io);
        }
    }

    /// Aborts the incoming snapshot. An installation that has already started still completes.
    pub fn incoming_abort(&mut self, out: &mut Outbox) {
        if let Some(incoming) = self.incoming.take_if(|i| !i.installing) {
            incoming.writer.abandon(&mut Io { out, jobs: &mut self.jobs });
        }
    }

    /// Handles the completion of an operation on the incoming snapshot.
    pub(super) fn on_incoming_op_done(
        &mut self,
        id: u64,
        bytes: usize,
        result: Result<(), DiskError>,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), Halt> {
        let Some(incoming) = self.incoming.as_mut().filter(|i| i.writer.id == id) else { return Ok(()) };
        if let Err(e) = result {
            let zxid = incoming.writer.zxid;
            return Err(Halt::Disk(alloc::format!("cannot write the snapshot {zxid} received from the leader: {e}")));
        }
        let last = incoming.writer.on_op_done(bytes);
        if last && incoming.writer.is_finished() {
            self.install(&mut ctx.io);
        } else if bytes > 0 {
            ctx.events.push(DiskEvent::IncomingProgress);
        }
        Ok(())
    }

    /// Starts the installation if the file is fully written and the log is idle.
    pub(super) fn install(&mut self, io: &mut Io<'_>) {
        let is_ready = |i: &Incoming| !i.installing && i.writer.is_finished() && i.writer.pending == 0;
        let starts = self.incoming.as_ref().is_some_and(is_ready) && self.may_rewrite(FileJob::Installation);
        let Some(incoming) = self.incoming.as_mut().filter(|_| starts) else { return };
        incoming.installing = true;
        let (zxid, tmp) = (incoming.writer.zxid, incoming.writer.tmp.clone());
        let first = incoming.log.as_ref().map(|log| log.end.file);
        let write_log = incoming.log.as_mut().map(|log| {
            let mut ops = write_small(&incoming_log_name(log.end.file), core::mem::take(&mut log.bytes));
            ops.push(DiskOp::FsyncDir(Dir::Log));
            ops
        });
        let newest_log = self.files.logs.last().map_or(Zxid::ZERO, |f| f.first);
        plant!(self.cfg.mutants, LogWithGapBelowSnapshotIsRead =>
            let newest_log = if zxid >= self.log.last { Zxid::ZERO } else { newest_log });
        let newest_snap = self.files.snaps.last().map_or(Zxid::ZERO, |s| s.zxid);
        let install = Install { zxid, logs_to: newest_log, snaps_to: newest_snap };
        self.state.fresh = false;
        (self.state.ends, self.log.ends) = Default::default();
        if zxid < self.log.last {
            self.doubt_log_end();
        }
        let mut begun = self.state;
        self.state.behind = zxid;
        plant!(self.cfg.mutants, LogWithGapBelowSnapshotIsRead => if zxid >= self.log.last {
            self.state.behind = begun.behind;
        });
        begun.install = Some(install);
        let [write, rename] = write_state(&begun);
        let keep = self.preserve.take().map(|set| self.preserve_ops(&set, None));
        if keep.is_some() {
            self.mark.uncommit(Zxid::ZERO);
        }
        self.described.clear();
        let target = snapshot_name(zxid, self.cfg.storage.compression);
        // Recovery can only complete the installation if it finds the temporary files, so their names are synced too.
        let task = Task::new(TaskOutcome::Installed(zxid))
            .step(write_log.into_iter().flatten().chain([DiskOp::FsyncDir(Dir::Data)]).collect())
            .step(keep.unwrap_or_default())
            .step(self.mark.lower(Mark::default()))
            .step(write)
            .step(rename)
            .step(vec![DiskOp::Rename(tmp, target), DiskOp::FsyncDir(Dir::Data)]);
        let task = self.complete_installation(task, install, first);
        self.tasks.push(task, io);
    }

    /// Appends the steps that follow the rename of the snapshot. `first` is the first zxid of the incoming log, if there
    /// is one. Recovery can repeat the steps after a crash in any of them.
    pub(super) fn complete_installation(&self, task: Task, install: Install, first: Option<Zxid>) -> Task {
        let mut steps = vec![self.remove_superseded_ops(install)];
        if let Some(first) = first {
            // The record must no longer name any log, or recovery would take the new one for a superseded one.
            let install = Some(Install { logs_to: Zxid::NONE, ..install });
            steps.extend(write_state(&StateRecord { install, ..self.state }));
            steps.push(vec![DiskOp::Rename(incoming_log_name(first), log_name(first)), DiskOp::FsyncDir(Dir::Log)]);
        }
        task.steps(steps).steps(write_state(&self.state))
    }

    /// Returns the operations that remove the files superseded by an installed snapshot: the old log, and the other
    /// snapshots from its zxid on. One with the same zxid has another compression, and its tree may differ.
    fn remove_superseded_ops(&self, install: Install) -> Vec<DiskOp> {
        let installed = snapshot_name(install.zxid, self.cfg.storage.compression);
        let logs = self.files.logs.iter().filter(|f| f.first <= install.logs_to).map(|f| f.name.clone());
        let snaps = self.files.snaps.iter().filter(|s| (install.zxid..=install.snaps_to).contains(&s.zxid));
        let snaps = snaps.map(|s| s.name.clone()).filter(|name| *name != installed);
        let mut ops: Vec<DiskOp> = logs.chain(snaps).map(DiskOp::Unlink).collect();
        plant!(self.cfg.mutants, InstalledSnapshotKeepsOlderLog =>
            ops.retain(|op| !matches!(op, DiskOp::Unlink(file) if file.dir == Dir::Log)));
        ops.extend([DiskOp::FsyncDir(Dir::Log), DiskOp::FsyncDir(Dir::Data)]);
        ops
    }

    /// Removes the log that the snapshot at `zxid` has replaced from the inventory.
    fn forget_log(&mut self, zxid: Zxid) {
        plant!(self.cfg.mutants, LogWithGapBelowSnapshotIsRead => if zxid >= self.log.last { return });
        self.files.logs.clear();
        self.files.chain = zxid;
        self.files.holed = Zxid::ZERO;
    }

    /// Completes the installation once it is durable.
    pub(super) fn on_installed(&mut self, zxid: Zxid, events: &mut Vec<DiskEvent>) {
        let Some(incoming) = self.incoming.take() else { return };
        self.forget_log(zxid);
        self.files.snaps.retain(|s| s.zxid < zxid);
        self.files.add_snap(inventory_entry(&incoming.writer, self.cfg.storage.compression));
        self.stale = None;
        self.first_start = false;
        self.log.reset(zxid);
        self.log.count = 0;
        self.log.bytes = 0;
        if let Some(IncomingLog { records, end, .. }) = incoming.log {
            self.files.logs.push(LogFile { name: log_name(end.file), first: end.file, end: end.offset });
            self.log.reset(end.zxid);
            self.log.count = records;
            self.log.bytes = end.offset - txnlog::HEADER_LEN as u64;
            self.mark.advance(end.file, end.zxid, end.offset, end.sum);
        }
        events.push(DiskEvent::Installed(zxid));
    }
}
