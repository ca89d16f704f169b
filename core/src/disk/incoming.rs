//! Persists a snapshot while it streams in from the leader, and then installs it.
//!
//! ```text
//! sync temporary file ─► record installation ─► rename ─► remove superseded files ─► clear record
//! ```
//!
//! Once the state record announces the installation, recovery completes it after a crash. A crash before that point
//! leaves the old history in place.

mod invariants;

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::epochs::write_state;
use crate::disk::files::{name, snapshot_name};
use crate::disk::io::{Ctx, Io, Job, Task, TaskOutcome};
use crate::disk::local_snapshot::inventory_entry;
use crate::disk::snapwriter::{SnapWriter, sync_interval};
use crate::disk::state::{Install, Trust};
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, Halt, Outbox};
use crate::ids::Zxid;
use crate::mutant::plant;

/// The number of snapshot bytes between fsyncs. Regular fsyncs make a slow disk throttle the leader during the
/// transfer, instead of causing a long silence at the end.
const SYNC_INTERVAL_BYTES: usize = 64 << 20;

/// A snapshot that is being received from the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Incoming {
    writer: SnapWriter,
    /// Whether the installation has started, after which it cannot be aborted.
    installing: bool,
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
        self.fail_local_snapshot(out);
        // A purge would count snapshots that the installation removes.
        self.interrupt_purge();
        assert!(self.incoming.is_none(), "an installation must finish before the next snapshot arrives");
        let id = self.files.next_stream();
        let mut io = Io { out, jobs: &mut self.jobs };
        let sync_every = sync_interval(self.knobs, SYNC_INTERVAL_BYTES);
        let writer = SnapWriter::begin(id, zxid, name::INCOMING_TMP, sync_every, Job::Incoming, &mut io);
        self.incoming = Some(Incoming { writer, installing: false });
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

    /// Finishes the incoming snapshot, whose tree digest is `digest`, and installs it. [`DiskEvent::Installed`]
    /// follows.
    pub fn incoming_finish(&mut self, digest: Option<u64>, out: &mut Outbox) {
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
        let Some(incoming) = &self.incoming else { return };
        let ready = incoming.writer.is_finished() && incoming.writer.pending == 0;
        if incoming.installing || !ready || !self.log.is_idle() || !self.tasks.is_idle() {
            return;
        }
        let (zxid, tmp) = (incoming.writer.zxid, incoming.writer.tmp.clone());
        let newest_log = self.files.logs.last().map_or(Zxid::ZERO, |f| f.first);
        plant!(self.cfg.mutants, LogWithGapBelowSnapshotIsRead =>
            let newest_log = if zxid >= self.log.last { Zxid::ZERO } else { newest_log });
        let newest_snap = self.files.snaps.last().map_or(Zxid::ZERO, |s| s.zxid);
        let install = Install { zxid, logs_to: newest_log, snaps_to: newest_snap };
        self.state.fresh = false;
        if zxid < self.log.last && self.state.trust != Trust::Damaged {
            // Acknowledged transactions after the snapshot are missing until the leader resends them. After a crash in
            // between, the history must not count as complete.
            self.state.trust = Trust::Doubtful;
        }
        let mut begun = self.state;
        self.state.behind = zxid;
        plant!(self.cfg.mutants, LogWithGapBelowSnapshotIsRead => if zxid >= self.log.last {
            self.state.behind = begun.behind;
        });
        begun.install = Some(install);
        let [write, rename] = write_state(&begun);
        let [clear_write, clear_rename] = write_state(&self.state);
        let keep = self.preserve.take().map(|set| self.preserve_ops(&set, None));
        if keep.is_some() {
            self.mark.uncommit(Zxid::ZERO);
        }
        self.described.clear();
        let target = snapshot_name(zxid, self.cfg.storage.compression);
        // The rename does not replace a snapshot of the same zxid with another compression, whose tree may differ.
        let twins = self.files.snaps.iter().filter(|s| s.zxid == zxid && s.name != target);
        let removals =
            twins.map(|s| DiskOp::Unlink(s.name.clone())).chain(self.remove_superseded_ops(install)).collect();
        let task = Task::new(TaskOutcome::Installed(zxid))
            .step(keep.unwrap_or_default())
            .step(self.mark.lower(Mark::default()))
            .step(write)
            .step(rename)
            .step(vec![DiskOp::Rename(tmp, target), DiskOp::FsyncDir(Dir::Data)])
            .step(removals)
            .step(clear_write)
            .step(clear_rename);
        self.tasks.push(task, io);
        if let Some(incoming) = &mut self.incoming {
            incoming.installing = true;
        }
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
        events.push(DiskEvent::Installed(zxid));
    }
}
