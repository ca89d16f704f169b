//! Writes snapshots of the local tree. The data goes to a temporary file on the bulk lane, which is renamed once it is
//! durable.

mod invariants;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::Compression;
use crate::disk::epochs::write_state;
use crate::disk::files::{Keeping, SnapFile, name, snapshot_name};
use crate::disk::io::{Ctx, Io, Job, Task, TaskOutcome};
use crate::disk::owner::FileJob;
use crate::disk::snapwriter::{SnapWriter, sync_interval};
use crate::disk::{Disk, DiskEvent, Phase};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, Lane, Outbox};
use crate::hash::nth_random;
use crate::ids::{Millis, Zxid};
use crate::mutant::plant;
use crate::wire::txnlog::FRAME_LEN;

/// The delay before a failed snapshot is retried, in ms. A full disk is unlikely to be freed immediately.
const RETRY_DELAY_MS: Millis = 10_000;

/// The number of snapshot bytes between fsyncs. It is small because the file system makes an fsync of the log wait for
/// data written earlier.
const SYNC_INTERVAL_BYTES: usize = 1 << 20;

/// The state of the snapshots that this server takes of its own tree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LocalSnapshots {
    writing: Option<PendingSnapshot>,
    /// The earliest time, in monotonic ms, for another attempt after a failed snapshot.
    pub(super) retry_at: Option<Millis>,
    /// The random part of the next snapshot's threshold, in thousandths of half of `snapCount`.
    due_permille: u64,
    draws: u64,
    /// Whether writes wait for the snapshot, because it keeps too many old values in memory.
    holds_writes: bool,
}

/// A local snapshot that is being written.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PendingSnapshot {
    file: SnapWriter,
    /// The tree digest at the snapshot's zxid.
    digest: u64,
    /// Whether the file is being renamed to its final name, after which it cannot be aborted.
    renaming: bool,
    /// Whether the file is being removed instead, because a valid snapshot has that name.
    #[serde(default)]
    is_duplicate: bool,
    /// The number of log records that this snapshot covers; `log_bytes` is their size. If the snapshot fails, both
    /// count towards the next one.
    log_records: u64,
    log_bytes: u64,
}

impl LocalSnapshots {
    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }
    pub(super) fn is_renaming(&self) -> bool {
        self.writing.as_ref().is_some_and(|w| w.renaming)
    }
    /// Returns whether the snapshot being written contains transactions after `zxid`.
    pub(super) fn is_above(&self, zxid: Zxid) -> bool {
        self.writing.as_ref().is_some_and(|w| w.file.zxid > zxid)
    }
}

impl Disk {
    /// Starts a snapshot of the tree at `zxid`, whose tree digest is `digest`. This also rolls the log, so that old
    /// files can be purged.
    pub fn snapshot_begin(&mut self, zxid: Zxid, digest: u64, out: &mut Outbox) {
        self.snapshot_begin_with_unapplied([], zxid, digest, out);
    }

    /// Like [`Disk::snapshot_begin`], given the payload sizes of the logged records after `zxid` that the caller knows.
    /// Zxids alone tell neither their size nor, across epochs, their number.
    pub(crate) fn snapshot_begin_with_unapplied(
        &mut self,
        sizes: impl IntoIterator<Item = usize>,
        zxid: Zxid,
        digest: u64,
        out: &mut Outbox,
    ) {
        if self.dead {
            return;
        }
        assert!(!self.own.is_writing(), "only one snapshot may be written at a time");
        let (records, bytes) = (self.log.count, self.log.bytes);
        self.log.roll();
        // Records that are logged but not applied are not in this snapshot, so they count towards the next one.
        let (unapplied, unapplied_bytes) =
            sizes.into_iter().fold((0, 0), |(count, bytes), size| (count + 1, bytes + (size + FRAME_LEN) as u64));
        let ahead = if self.log.last.epoch() == zxid.epoch() { zxid.counter() } else { 0 };
        let in_last_epoch = u64::from(self.log.last.counter().saturating_sub(ahead));
        // On an observer that keeps no log, the tree is ahead of the whole log.
        self.log.count = if zxid > self.log.last { 0 } else { records.min(unapplied.max(in_last_epoch)) };
        let unknown = self.log.count.saturating_sub(unapplied);
        self.log.bytes = bytes.min(unapplied_bytes + bytes / records.max(1) * unknown);
        let (log_records, log_bytes) = (records - self.log.count, bytes - self.log.bytes);
        self.randomise_snapshot_threshold();
        let id = self.files.next_stream();
        let mut io = Io { out, jobs: &mut self.jobs };
        let sync_every = sync_interval(self.knobs, SYNC_INTERVAL_BYTES);
        let file = SnapWriter::begin(id, zxid, name::OWN_TMP, sync_every, Job::Own, &mut io);
        self.own.writing =
            Some(PendingSnapshot { file, digest, renaming: false, is_duplicate: false, log_records, log_bytes });
    }

    /// Appends the next chunk of the serialised tree to the snapshot.
    pub fn snapshot_bytes(&mut self, bytes: Bytes, out: &mut Outbox) {
        if let Some(own) = &mut self.own.writing {
            own.file.body(bytes, Job::Own, &mut Io { out, jobs: &mut self.jobs });
        }
    }

    /// Returns the number of bytes of the local snapshot that are queued but not yet written.
    #[must_use]
    pub(crate) fn snapshot_backlog(&self) -> usize {
        self.own.writing.as_ref().map_or(0, |own| own.file.backlog)
    }

    /// Finishes the snapshot after its last chunk. [`DiskEvent::SnapshotDone`] or [`DiskEvent::SnapshotFailed`]
    /// follows.
    pub fn snapshot_finish(&mut self, out: &mut Outbox) {
        if let Some(own) = &mut self.own.writing {
            let mut io = Io { out, jobs: &mut self.jobs };
            own.file.finish(Some(own.digest), Job::Own, &mut io);
            plant!(self.cfg.mutants, SnapshotNamedBeforeContentIsDurable => return);
            // The contents must be durable before the rename, or a power loss could leave an incomplete file under the
            // final name.
            own.file.sync(Job::Own, &mut io);
        }
    }

    /// Aborts the local snapshot, unless it is already being renamed.
    pub(crate) fn snapshot_abort(&mut self, out: &mut Outbox) {
        self.with_io(out, Self::abort_local_snapshot);
    }

    fn abort_local_snapshot(&mut self, io: &mut Io<'_>) {
        if let Some(own) = self.own.writing.take_if(|own| !own.renaming) {
            own.file.abandon(io);
            self.restore_snapshot_counters(&own);
        }
    }

    /// Aborts the local snapshot, and delays the next one that is due.
    pub(crate) fn snapshot_postpone(&mut self, now: Millis, out: &mut Outbox) {
        self.snapshot_abort(out);
        self.own.retry_at = Some(now + RETRY_DELAY_MS);
    }

    /// Returns whether writes wait for the local snapshot.
    pub(crate) const fn snapshot_holds_writes(&self) -> bool {
        self.own.holds_writes
    }

    /// Sets whether writes wait for the local snapshot. Returns whether that is a change.
    pub(crate) const fn set_snapshot_holds_writes(&mut self, holds: bool) -> bool {
        core::mem::replace(&mut self.own.holds_writes, holds) != holds
    }

    /// Restores the log counters after a failed snapshot, so that a snapshot remains due.
    fn restore_snapshot_counters(&mut self, failed: &PendingSnapshot) {
        self.log.count += failed.log_records;
        self.log.bytes += failed.log_bytes;
    }

    /// Aborts the local snapshot like [`Disk::snapshot_abort`], and also notifies the `Peer`.
    pub(super) fn fail_local_snapshot(&mut self, io: &mut Io<'_>) {
        if self.own.is_writing() && !self.own.is_renaming() {
            self.abort_local_snapshot(io);
            self.late.push(DiskEvent::SnapshotFailed);
        }
    }

    /// Handles the completion of an operation on the local snapshot.
    pub(super) fn on_local_snapshot_op_done(
        &mut self,
        id: u64,
        bytes: usize,
        result: Result<(), DiskError>,
        ctx: &mut Ctx<'_>,
    ) {
        let Some(own) = self.own.writing.as_mut().filter(|own| own.file.id == id) else { return };
        if let Err(e) = result {
            let text = alloc::format!("cannot write the snapshot at zxid {}: {e}", own.file.zxid);
            ctx.events.push(DiskEvent::Warning(text));
            self.abandon_local_snapshot(ctx);
            self.own.retry_at = Some(self.now + RETRY_DELAY_MS);
            if self.repair_awaits_snapshot() {
                self.report_failure(&e);
            }
            return;
        }
        let last = own.file.on_op_done(bytes);
        if !(last && own.file.is_finished()) {
            if bytes > 0 {
                ctx.events.push(DiskEvent::SnapshotProgress);
            }
            return;
        }
        if own.renaming {
            self.finish_local_snapshot(ctx);
        } else if self.inexact_namesake().is_some_and(|snap| self.readers.reads(&snap.name)) {
            let text = "cannot replace an inexact snapshot while a learner receives it";
            ctx.events.push(DiskEvent::Warning(text.into()));
            self.abandon_local_snapshot(ctx);
        } else {
            self.rename_local_snapshot(&mut ctx.io);
        }
    }

    fn abandon_local_snapshot(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(own) = self.own.writing.take() {
            own.file.abandon(&mut ctx.io);
            self.restore_snapshot_counters(&own);
        }
        ctx.events.push(DiskEvent::SnapshotFailed);
    }

    /// Returns the valid snapshot that has the name of the one being written, if the new one must replace it. A backup
    /// cannot use a snapshot from ZooKeeper that does not show itself to be the exact tree at its zxid.
    fn inexact_namesake(&self) -> Option<&SnapFile> {
        let own = self.own.writing.as_ref()?;
        let name = snapshot_name(own.file.zxid, self.cfg.storage.compression);
        let snap = self.files.snaps.iter().find(|s| s.trusted && s.name == name)?;
        // Recovery must go on knowing that a file holds parts of later transactions.
        (snap.exact_digest != Some(own.digest) && snap.end <= snap.zxid).then_some(snap)
    }

    /// Returns whether a snapshot is taking the place of a file that the inventory still describes.
    pub(super) fn is_replacing_snapshot(&self) -> bool {
        let own = self.own.writing.as_ref().filter(|own| own.renaming && !own.is_duplicate);
        own.is_some_and(|own| self.files.contains(&snapshot_name(own.file.zxid, self.cfg.storage.compression)))
    }

    /// Gives a durable snapshot its name, once the log has its transactions too. A crash would otherwise leave a gap
    /// in the log, and the older snapshots would be of no use if this one became unreadable.
    pub(super) fn rename_local_snapshot(&mut self, io: &mut Io<'_>) {
        let is_ready = |own: &PendingSnapshot| own.file.is_finished() && own.file.pending == 0 && !own.renaming;
        if !(self.own.writing.as_ref().is_some_and(is_ready) && self.may_run(FileJob::Naming)) {
            return;
        }
        // If files are missing, it is the log that waits for the snapshot.
        let (repairs, log_waits) = (self.repair_awaits_snapshot(), self.repair_holds_log());
        let Some(own) = &mut self.own.writing else { return };
        let is_ahead = self.log.durable < own.file.zxid.min(self.log.last) && !(repairs && log_waits);
        plant!(self.cfg.mutants, SnapshotAheadOfLog => let is_ahead = false);
        if is_ahead {
            return;
        }
        own.renaming = true;
        let (tmp, target) = (own.file.tmp.clone(), snapshot_name(own.file.zxid, self.cfg.storage.compression));
        if repairs || (self.inexact_namesake().is_some() && !self.readers.reads(&target)) {
            self.files.distrust(&target);
        }
        // Any other valid snapshot with this name stays. It holds the same state, and a learner may be reading it.
        let exists = self.files.snaps.iter().any(|s| s.trusted && s.name == target);
        let ops = if exists {
            [DiskOp::Unlink(tmp), DiskOp::FsyncDir(Dir::Data)]
        } else {
            [DiskOp::Rename(tmp, target), DiskOp::FsyncDir(Dir::Data)]
        };
        let Some(own) = &mut self.own.writing else { return };
        (own.file.pending, own.is_duplicate) = (ops.len(), exists);
        for op in ops {
            io.op(Lane::Bulk, op, Job::Own(own.file.id, 0));
        }
        // A purge or a pass that is reading the old file would give its verdict on the new one.
        if self.is_replacing_snapshot() {
            self.cancel_readers_for(FileJob::Replacement);
        }
    }

    fn finish_local_snapshot(&mut self, ctx: &mut Ctx<'_>) {
        let Some(PendingSnapshot { file, is_duplicate, .. }) = self.own.writing.take() else { return };
        if !is_duplicate {
            self.files.add_snap(inventory_entry(&file, self.cfg.storage.compression));
        }
        self.first_start = false;
        self.own.retry_at = None;
        if self.state.fresh {
            self.state.fresh = false;
            let [write, rename] = write_state(&self.state);
            self.tasks.push(Task::new(TaskOutcome::Health).step(write).step(rename), &mut ctx.io);
        }
        ctx.events.push(DiskEvent::SnapshotDone { zxid: file.zxid, bytes: file.offset });
        self.on_snapshot_for_repair();
    }

    /// Returns whether a snapshot should be taken (docs/protocol/storage.md 5).
    #[must_use]
    pub fn snapshot_due(&self) -> bool {
        let storage = &self.cfg.storage;
        let randomised = |limit: u64| limit / 2 + ((limit / 2).saturating_mul(self.own.due_permille) / 1000);
        // Add up to 25% at random, so that the servers of an ensemble take their snapshots at different times.
        let share = storage.snapshot_log_permille.saturating_mul(4000 + self.own.due_permille) / 4000;
        let size = self.newest_snapshot_bytes();
        let enough =
            size <= storage.small_snapshot || u128::from(self.log.bytes) * 1000 >= u128::from(size) * u128::from(share);
        let by_count = self.log.count > randomised(storage.snap_count) && enough;
        plant!(self.cfg.mutants, FirstSnapshotIsTheLast => let by_count = false);
        let by_size = storage.snap_size_bytes > 0 && self.log.bytes > randomised(storage.snap_size_bytes);
        // Without any snapshot, this server could not sync an empty learner.
        let has_no_snapshot = matches!(self.phase, Phase::Ready) && self.newest_snapshot().is_none();
        let may_start = !self.own.is_writing() && self.own.retry_at.is_none_or(|at| at <= self.now);
        may_start && (has_no_snapshot || by_count || by_size || self.repair_awaits_snapshot())
    }

    /// Picks a random threshold for the next snapshot, so that the servers of an ensemble take their snapshots at
    /// different times.
    pub(super) fn randomise_snapshot_threshold(&mut self) {
        self.own.draws += 1;
        self.own.due_permille = nth_random(self.cfg.seed, self.own.draws) % 1000;
    }
}

/// Returns the inventory entry for a snapshot that was just written.
pub(super) fn inventory_entry(w: &SnapWriter, compression: Compression) -> SnapFile {
    SnapFile {
        name: snapshot_name(w.zxid, compression),
        zxid: w.zxid,
        bytes: w.offset,
        packed: compression != Compression::None,
        trusted: true,
        read: false,
        end: w.zxid,
        bounded: true,
        body_end: w.body_end(),
        exact_digest: w.digest,
        keeping: Keeping::Unnecessary,
    }
}
