//! The own snapshot: the walk's bytes, on the bulk lane, under a temporary name until they are durable.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::Compression;
use crate::disk::epochs::write_state;
use crate::disk::files::{SnapFile, name, snapshot_name};
use crate::disk::io::{Ctx, Done, Io, Job, Task};
use crate::disk::snapwriter::SnapWriter;
use crate::disk::{Disk, DiskEvent, Phase};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, Lane, Outbox};
use crate::hash::draw;
use crate::ids::{Millis, Zxid};
use crate::mutant::Planted;

/// After a failure the next snapshot waits this long: a full disk is not freed within a moment.
const RETRY_AFTER: Millis = 10_000;

/// So much reaches the disk at once: an fsync of the log waits in the file system for what was written before it.
const SYNC_EVERY: usize = 1 << 20;

/// The snapshots that this server takes of its own tree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Own {
    writing: Option<Writing>,
    /// The last one failed: none begins before this.
    pub(super) retry_at: Option<Millis>,
    /// How much of the second half of snapCount the next one waits for.
    due_permille: u64,
    draws: u64,
}

/// A snapshot on its way to the disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Writing {
    file: SnapWriter,
    /// The tree's, at the snapshot's zxid.
    digest: u64,
    /// It is getting its name, and can no longer be given up.
    renaming: bool,
    /// Records and bytes of log when it began: they count again when it fails.
    log_records: u64,
    log_bytes: u64,
}

impl Own {
    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }
    pub(super) fn is_renaming(&self) -> bool {
        self.writing.as_ref().is_some_and(|w| w.renaming)
    }
    /// Whether the one that is being written holds what comes after `zxid`.
    pub(super) fn is_above(&self, zxid: Zxid) -> bool {
        self.writing.as_ref().is_some_and(|w| w.file.zxid > zxid)
    }
}

impl Disk {
    /// Starts a snapshot at this zxid; the digest is the tree's there. The log rolls, so that old files can be purged.
    pub fn snapshot_begin(&mut self, zxid: Zxid, digest: u64, out: &mut Outbox) {
        if self.dead {
            return;
        }
        assert!(!self.own.is_writing(), "one snapshot at a time");
        let (records, bytes) = (self.log.count, self.log.bytes);
        self.log.roll();
        // What is logged and not applied is not in this snapshot: it counts for the next one.
        let ahead = if self.log.last.epoch() == zxid.epoch() { zxid.counter() } else { 0 };
        // The tree of an observer without a log is beyond all of it.
        let unapplied = if zxid > self.log.last { 0 } else { self.log.last.counter().saturating_sub(ahead) };
        self.log.count = records.min(unapplied.into());
        self.log.bytes = bytes / records.max(1) * self.log.count;
        let (log_records, log_bytes) = (records - self.log.count, bytes - self.log.bytes);
        self.draw_due();
        let id = self.files.next_stream();
        let mut io = Io { out, jobs: &mut self.jobs };
        let file = SnapWriter::begin(id, zxid, name::OWN_TMP, SYNC_EVERY, Job::Own, &mut io);
        self.own.writing = Some(Writing { file, digest, renaming: false, log_records, log_bytes });
    }

    /// The bytes of the walk that follow.
    pub fn snapshot_bytes(&mut self, bytes: Bytes, out: &mut Outbox) {
        if let Some(own) = &mut self.own.writing {
            own.file.body(bytes, Job::Own, &mut Io { out, jobs: &mut self.jobs });
        }
    }

    /// Bytes of the own snapshot that are not written yet.
    #[must_use]
    pub fn snapshot_backlog(&self) -> usize {
        self.own.writing.as_ref().map_or(0, |own| own.file.backlog)
    }

    /// The walk is over; [`DiskEvent::SnapshotDone`] or [`DiskEvent::SnapshotFailed`] follows.
    pub fn snapshot_finish(&mut self, out: &mut Outbox) {
        // A name that appears before its content is durable says something untrue after a power failure.
        let early = self.cfg.mutants.has(Planted::SnapshotNamedBeforeContentIsDurable);
        if let Some(own) = &mut self.own.writing {
            own.file.seal(Some(own.digest), !early, Job::Own, &mut Io { out, jobs: &mut self.jobs });
        }
    }

    /// Gives the own snapshot up, unless it is about to be finished.
    pub fn snapshot_abort(&mut self, out: &mut Outbox) {
        if let Some(own) = self.own.writing.take_if(|own| !own.renaming) {
            own.file.abandon(&mut Io { out, jobs: &mut self.jobs });
            self.owe_snapshot(&own);
        }
    }

    /// The snapshot failed: it stays due.
    fn owe_snapshot(&mut self, failed: &Writing) {
        self.log.count += failed.log_records;
        self.log.bytes += failed.log_bytes;
    }

    /// As [`Disk::snapshot_abort`], and the Peer hears of it.
    pub(super) fn give_up_own(&mut self, out: &mut Outbox) {
        if self.own.is_writing() && !self.own.is_renaming() {
            self.snapshot_abort(out);
            self.late.push(DiskEvent::SnapshotFailed);
        }
    }

    /// An operation of the own snapshot ended.
    pub(super) fn own_ended(&mut self, id: u64, bytes: usize, result: Result<(), DiskError>, ctx: &mut Ctx<'_>) {
        let Some(own) = self.own.writing.as_mut().filter(|own| own.file.id == id) else { return };
        if let Err(e) = result {
            let text = alloc::format!("the snapshot at {} could not be written: {e}", own.file.zxid);
            ctx.events.push(DiskEvent::Warning(text));
            if let Some(own) = self.own.writing.take() {
                own.file.abandon(&mut ctx.io);
                self.owe_snapshot(&own);
            }
            self.own.retry_at = Some(self.now + RETRY_AFTER);
            ctx.events.push(DiskEvent::SnapshotFailed);
            return;
        }
        let last = own.file.ended(bytes);
        if !(last && own.file.is_sealed()) {
            if bytes > 0 {
                ctx.events.push(DiskEvent::SnapshotProgress);
            }
            return;
        }
        if own.renaming {
            self.own_done(ctx);
            return;
        }
        own.renaming = true;
        let (tmp, target) = (own.file.tmp.clone(), snapshot_name(own.file.zxid, self.cfg.storage.compression));
        // The same state under the same name is there already, and may be on its way to a learner: it stays.
        let same = self.files.snaps.iter().any(|s| s.trusted && s.name == target);
        let ops = if same {
            [DiskOp::Unlink(tmp), DiskOp::FsyncDir(Dir::Data)]
        } else {
            [DiskOp::Rename(tmp, target), DiskOp::FsyncDir(Dir::Data)]
        };
        own.file.pending = ops.len();
        for op in ops {
            ctx.io.op(Lane::Bulk, op, Job::Own(id, 0));
        }
    }

    fn own_done(&mut self, ctx: &mut Ctx<'_>) {
        let Some(Writing { file, .. }) = self.own.writing.take() else { return };
        let snap = written(&file, self.cfg.storage.compression);
        if !self.files.snaps.iter().any(|s| s.trusted && s.name == snap.name) {
            self.files.add_snap(snap);
        }
        self.first_start = false;
        self.own.retry_at = None;
        if self.state.fresh {
            self.state.fresh = false;
            let [write, rename] = write_state(&self.state);
            self.tasks.push(Task::new(Done::Health).step(write).step(rename), &mut ctx.io);
        }
        ctx.events.push(DiskEvent::SnapshotDone { zxid: file.zxid, bytes: file.offset });
    }

    /// Whether a snapshot should be taken (docs/protocol/storage.md 5).
    #[must_use]
    pub fn snapshot_due(&self) -> bool {
        let storage = &self.cfg.storage;
        let part = |whole: u64| whole / 2 + ((whole / 2).saturating_mul(self.own.due_permille) / 1000);
        // Up to a quarter more: servers of one ensemble take theirs at different times.
        let share = storage.snapshot_log_permille.saturating_mul(4000 + self.own.due_permille) / 4000;
        let size = self.newest_snapshot_bytes();
        let enough =
            size <= storage.small_snapshot || u128::from(self.log.bytes) * 1000 >= u128::from(size) * u128::from(share);
        let by_count = self.log.count > part(storage.snap_count)
            && enough
            && !self.cfg.mutants.has(Planted::FirstSnapshotIsTheLast);
        let by_size = storage.snap_size_bytes > 0 && self.log.bytes > part(storage.snap_size_bytes);
        // Without any there is nothing to bring a learner up to date with that has nothing.
        let none = matches!(self.phase, Phase::Ready) && self.newest_snapshot().is_none();
        let may = !self.own.is_writing() && self.own.retry_at.is_none_or(|at| at <= self.now);
        may && (none || by_count || by_size)
    }

    /// Draws how long the next snapshot waits: servers of one ensemble take theirs at different times.
    pub(super) fn draw_due(&mut self) {
        self.own.draws += 1;
        self.own.due_permille = draw(self.cfg.seed, self.own.draws) % 1000;
    }
}

/// What is known of a file that was just written.
pub(super) fn written(w: &SnapWriter, compression: Compression) -> SnapFile {
    SnapFile {
        name: snapshot_name(w.zxid, compression),
        zxid: w.zxid,
        bytes: w.offset,
        packed: compression != Compression::None,
        trusted: true,
        read: false,
        end: w.zxid,
        body_end: w.body_end(),
    }
}
