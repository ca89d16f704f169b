//! Durable storage: the transaction log with group commit, snapshots, the epoch files, the watermark, and recovery.
//!
//! This module performs no I/O itself. It emits primitive [`DiskOp`]s, and recovery must cope with a crash between any
//! two of them. Epoch updates, log truncations and snapshot installations run as *tasks*: sequences of steps that
//! execute on the log lane, one task at a time.

mod conclude;
mod decide;
mod epoch_ends;
mod epochs;
mod files;
mod frame;
mod health;
mod incoming;
pub mod inspect;
mod invariants;
mod io;
mod lineage;
mod local_snapshot;
mod log;
mod log_end;
pub(crate) mod members;
mod misnamed;
pub(crate) mod offline;
mod origin;
mod owner;
mod preserve;
mod provenance;
mod purge;
mod readers;
mod reconcile;
mod recover;
mod repair;
mod resolution;
mod scan;
pub(crate) mod scrub;
mod snapwriter;
mod speed;
mod state;
mod stream;
mod truncate;
mod trust;
mod watermark;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::DiskError;
use crate::event::{DiskOp, DiskReply, Halt, Health, Outbox};
use crate::ids::{DiskOpId, Epoch, Millis, Now, Zxid, earlier};
use crate::knob::Knobs;
use crate::lineage::Lineage;
use crate::mutant::plant;
use crate::wire::snapshot::SnapSink;
use crate::wire::txnlog::Record;
use io::{Ctx, Io, Job, LogJob, Task, TaskOutcome};
pub use lineage::lineage_of_restored;
pub(crate) use members::UnloggedMembers;
pub use members::{MEMBERS_FILE, stored_members, with_forced_members};
pub use offline::{stored_ensemble, stored_lineage};
pub(crate) use preserve::KeptBecause;
pub use preserve::{KEPT_DIR, purgeable_since};
pub use resolution::resolution_file;
pub use scrub::FileStatus;
pub use state::StateRecord;
pub use watermark::Mark;

/// Receives the snapshot and the log records that recovery reads.
pub trait RecoverySink: SnapSink {
    /// Starts loading a snapshot. The sink must discard all its state, including data from an earlier `begin_snapshot`
    /// of the same recovery.
    fn begin_snapshot(&mut self, zxid: Zxid);
    /// Reports how many bytes of the snapshot have been read, and its total length.
    fn snapshot_progress(&mut self, _read: u64, _all: u64) {}
    /// Finishes loading a snapshot that is complete and has valid checksums. `digest` is the tree digest that the file
    /// stores for `zxid`, if any. Returns the digest of the loaded tree.
    fn end_snapshot(&mut self, zxid: Zxid, digest: Option<u64>) -> u64;
    /// Supplies the lineage of the loaded snapshot. Without a lineage, the snapshot's origin is unknown and it may
    /// contain uncommitted transactions up to `end`.
    fn snapshot_lineage(&mut self, _lineage: Option<Lineage>, _end: Zxid) {}
    /// Starts recovery without a snapshot. The sink must discard all its state and begin with an empty tree at zxid 0.
    fn begin_empty(&mut self);
    /// Delivers the next log record after the snapshot, in zxid order. An error explains why the record cannot be used.
    fn record(&mut self, zxid: Zxid, payload: Bytes) -> Result<(), String>;
}

/// The result of recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recovered {
    /// The highest zxid in the log and the loaded snapshot.
    pub last_logged: Zxid,
    /// The zxid of the loaded snapshot, or zero if there is none.
    pub snapshot: Zxid,
    /// Whether a snapshot file was loaded. If not, the peer writes one as soon as it can (`snapshot.0` on the first
    /// start).
    pub has_snapshot: bool,
    /// The durable `acceptedEpoch`.
    pub accepted: Epoch,
    /// The durable `currentEpoch`: the epoch of the last leader that this server synced with.
    pub current: Epoch,
    /// How far the recovered data can be trusted.
    pub health: Health,
    /// The zxid up to which all transactions are known to be committed. It is at least the snapshot's zxid.
    pub committed_hint: Zxid,
    /// Whether recovery started from the exact state at one zxid: either the initial tree, or a snapshot whose tree
    /// matches the digest stored for its zxid. Any other snapshot may be fuzzy, that is, contain effects of later
    /// transactions, and the tree matches no single zxid until those have been replayed.
    ///
    /// One kind of ZooKeeper snapshot is fuzzy despite a matching digest: the one taken at the end of a SNAP sync from
    /// a ZooKeeper leader. ZooKeeper also reports a digest mismatch in that case.
    pub exact: bool,
    /// The lowest timestamp, in ms, that new session ids may contain. All ids issued before this start have lower
    /// timestamps. The following [`SESSION_ID_RESERVATION_MS`] ms are durably reserved for this run.
    pub ids_from: Millis,
}

/// The range of session id timestamps that each start reserves, in ms. Each ms provides 65,536 ids. The next start
/// continues after the reserved range, even if the wall clock is still within or before it.
pub const SESSION_ID_RESERVATION_MS: Millis = 1 << 20;

/// Identifies a reader of the log or of a snapshot file. Files that the reader may still need are not purged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Serialize, Deserialize)]
pub struct ReaderId(pub u64);

/// A batch of records delivered by a log reader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogChunk {
    /// The next records after the requested zxid, in ascending order.
    pub records: Vec<Record>,
    /// Whether more records follow this batch.
    pub ends: LogEnd,
}

/// What follows a [`LogChunk`] in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LogEnd {
    /// More records follow. Request them with [`Disk::read_next`].
    More,
    /// The reader has delivered every record that was durable when it reached the end of the log.
    Last,
    /// The log cannot supply the next records: they were purged, the log has a gap, or the requested zxid is not in it.
    Gap,
}

/// An event that the storage layer reports to the `Peer`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum DiskEvent {
    /// Recovery has loaded the tree onto which the log will be replayed.
    TreeLoaded {
        /// Whether the tree is the exact state at one zxid; see [`Recovered::exact`].
        exact: bool,
    },
    /// Recovery, or a reload, has finished.
    Recovered(Recovered),
    /// Every record up to this zxid is durable.
    Durable(Zxid),
    /// The new `acceptedEpoch` is durable.
    AcceptedDurable(Epoch),
    /// The intent to raise `currentEpoch` (the file `currentEpoch.tmp`) is durable.
    IntentDurable(Epoch),
    /// The new `currentEpoch` is durable.
    CurrentDurable(Epoch),
    /// A log truncation has finished, and its result is durable.
    Truncated {
        /// Whether the log now ends exactly at the requested zxid (docs/protocol/quorum.md 15, "TRUNC to an absent
        /// zxid").
        ok: bool,
    },
    /// Part of the incoming snapshot was written, so [`Disk::incoming_backlog`] has shrunk.
    IncomingProgress,
    /// The incoming snapshot is durable and is the one that recovery would load. The older log files have been removed.
    Installed(Zxid),
    /// Part of the local snapshot was written, so its backlog has shrunk.
    SnapshotProgress,
    /// The local snapshot is durable under its final name.
    SnapshotDone {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The size of the snapshot file, in bytes.
        bytes: u64,
    },
    /// The local snapshot was abandoned because of a full disk, an I/O error or a reload. The peer can stop serialising
    /// the tree. A snapshot remains due.
    SnapshotFailed,
    /// A reader created by [`Disk::open_log`] has read more records.
    LogRecords {
        /// The reader that read the records.
        reader: ReaderId,
        /// The next records of the log.
        chunk: LogChunk,
    },
    /// A reader created by [`Disk::open_snapshot`] has read more of the snapshot's body, which ends with the ustring
    /// "/".
    SnapData {
        /// The reader that read the data.
        reader: ReaderId,
        /// The next bytes of the snapshot's body.
        bytes: Bytes,
        /// Whether these are the last bytes of the body.
        end: bool,
    },
    /// A reader has failed because its file is unreadable or corrupt.
    ReaderFailed {
        /// The reader that failed.
        reader: ReaderId,
    },
    /// An fsync of the log took this many ms.
    FsyncTook(Millis),
    /// A warning for the operator.
    Warning(String),
    /// This server must stop.
    Fatal(Halt),
    /// An error that requires action from the operator.
    Error(String),
}

/// The largest record payload, in bytes, that recovery searches for after a corrupt record, unless the request size
/// limit is higher. The limit only bounds the memory that garbage in the log can consume.
pub const SEARCH_PAYLOAD_MAX: usize = 16 << 20;

/// Says what a standalone server with this damage waits for.
#[must_use]
pub fn standalone_obstacle(damage: &str) -> String {
    format!(
        "the data directory is damaged: {damage}. No files were changed, and the server goes on when the missing ones \
         are back. To go on with what it can read, as after a restore of files, run `quorate members resolve ZOO.CFG`"
    )
}

/// The lifecycle phase of the storage layer.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Phase {
    New,
    /// A reload is waiting for in-flight operations to finish.
    Draining,
    Recovering(Box<recover::Recovery>),
    /// A standalone server has found damage. It changes nothing, and reads its files again at this time.
    Waiting {
        until: Millis,
    },
    Ready,
}

/// The durable state of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Disk {
    cfg: PeerConfig,
    jobs: io::Jobs,
    phase: Phase,
    /// Whether a fatal error has occurred. No further operations are issued, and completions are ignored.
    dead: bool,
    now: Millis,
    /// The latest wall-clock time, in ms. It is used to reserve session ids and to name sets of kept files.
    wall: Millis,
    /// The state record (`quorate/state`), including changes that are not durable yet.
    state: StateRecord,
    /// The epochs that are known to be durable.
    epochs: epochs::Epochs,
    /// The epoch in the last intent file, from when its write was queued.
    #[serde(default)]
    intent: Epoch,
    speed: speed::Speed,
    health: Health,
    /// Whether the state record has changed and must be written by the next flush.
    trust_dirty: bool,
    first_start: bool,
    tasks: io::Tasks,
    log: log::Log,
    mark: watermark::Watermark,
    files: files::Files,
    /// The steps that remove corrupt data. They run just before the next write to the log.
    stale: Option<Vec<Vec<DiskOp>>>,
    cleaning: bool,
    own: local_snapshot::LocalSnapshots,
    incoming: Option<incoming::Incoming>,
    cut: Option<truncate::Truncation>,
    readers: readers::Readers,
    purge: purge::Purge,
    scrub: scrub::Scrub,
    repair: Option<repair::Repair>,
    /// Once the server has been told to stop: the time from which a failure ends a repair for good.
    #[serde(default)]
    retries_until: Option<Millis>,
    /// What recovery has found missing or unreadable, until that is repaired.
    damage: Option<String>,
    /// The last zxid that the log had, if it is damaged and that is known.
    log_end: Option<Zxid>,
    /// The snapshots that `quorate/lineage` describes, in ascending order.
    described: Vec<lineage::SnapshotId>,
    provenance: provenance::ProvenanceFile,
    /// The set under `quorate-kept` in which the next installation or truncation preserves the old files.
    preserve: Option<Arc<str>>,
    /// The content of `quorate/members`, if that file exists.
    members: Option<UnloggedMembers>,
    /// The content of `quorate/resolution`.
    resolution: Option<resolution::Stored>,
    /// See [`Disk::is_kept`].
    kept_until: Option<Millis>,
    /// Events that arose while no event list was available. They are delivered with the next completion.
    late: Vec<DiskEvent>,
    knobs: Knobs,
}

/// Extracts the data from the result of a read.
fn into_bytes(result: Result<DiskReply, DiskError>) -> Result<Bytes, DiskError> {
    match result? {
        DiskReply::Data(bytes) => Ok(bytes),
        _ => unreachable!("a read must complete with data"),
    }
}

impl Disk {
    /// Calls `act` with a handle for issuing operations.
    fn with_io(&mut self, out: &mut Outbox, act: impl FnOnce(&mut Self, &mut Io<'_>)) {
        let mut jobs = core::mem::take(&mut self.jobs);
        act(self, &mut Io { out, jobs: &mut jobs });
        self.jobs = jobs;
    }

    /// Creates the storage layer. It does nothing until [`Disk::start`] is called.
    #[must_use]
    pub fn new(cfg: &PeerConfig) -> Self {
        let mut disk = Self {
            cfg: cfg.clone(),
            jobs: io::Jobs::default(),
            phase: Phase::New,
            knobs: cfg.knobs,
            dead: false,
            now: 0,
            speed: speed::Speed::default(),
            wall: 0,
            state: StateRecord::default(),
            epochs: epochs::Epochs::default(),
            intent: 0,
            health: Health::Intact,
            trust_dirty: false,
            first_start: false,
            tasks: io::Tasks::default(),
            log: log::Log::new(&cfg.storage),
            mark: watermark::Watermark::default(),
            files: files::Files::default(),
            stale: None,
            cleaning: false,
            own: local_snapshot::LocalSnapshots::default(),
            incoming: None,
            cut: None,
            readers: readers::Readers::default(),
            purge: purge::Purge::new(&cfg.storage),
            scrub: scrub::Scrub::new(&cfg.storage),
            repair: None,
            retries_until: None,
            damage: None,
            log_end: None,
            described: Vec::new(),
            provenance: provenance::ProvenanceFile::default(),
            preserve: None,
            members: None,
            resolution: None,
            kept_until: None,
            late: Vec::new(),
        };
        disk.randomise_snapshot_threshold();
        disk
    }

    /// Returns the largest record payload, in bytes, that recovery searches for after a corrupt record.
    fn search_payload_max(&self) -> usize {
        SEARCH_PAYLOAD_MAX.max(self.cfg.limits.frame_max + self.cfg.limits.frame_extra + 4096)
    }

    /// Starts recovery, which ends with [`DiskEvent::Recovered`] or [`DiskEvent::Fatal`].
    pub fn start(&mut self, out: &mut Outbox) {
        self.with_io(out, Self::begin_recovery);
    }

    /// Completes a successful operation that needs no further processing, and returns `true`. If this returns `false`,
    /// pass the result to [`Disk::on_disk`].
    pub(crate) fn was_minor(&mut self, ticket: DiskOpId) -> bool {
        match self.jobs.get(ticket) {
            // Durability is reported when the last operation of the group completes.
            Some(Job::Log(LogJob::Step | LogJob::Extend) | Job::Unawaited) => {}
            Some(Job::Watermark(job)) => {
                self.mark.on_op_done(job, true);
            }
            _ => return false,
        }
        self.jobs.remove(ticket);
        true
    }

    /// Handles the completion of a disk operation. Recovered data goes to `sink`, and events for the `Peer` go to
    /// `events`.
    pub fn on_disk(
        &mut self,
        now: Now,
        ticket: DiskOpId,
        result: Result<DiskReply, DiskError>,
        sink: &mut dyn RecoverySink,
        out: &mut Outbox,
        events: &mut Vec<DiskEvent>,
    ) {
        self.now = self.now.max(now.mono_ms);
        self.wall = now.wall_ms;
        if let Some(job) = self.jobs.remove(ticket)
            && !self.dead
        {
            let mut jobs = core::mem::take(&mut self.jobs);
            let mut ctx = Ctx { sink, events, io: Io { out, jobs: &mut jobs } };
            let handled = self.handle(ticket, job, result, &mut ctx);
            self.jobs = jobs;
            events.append(&mut self.late);
            if let Err(halt) = handled {
                self.dead = true;
                events.push(DiskEvent::Fatal(halt));
            }
        }
        if !self.dead {
            self.resume_pending_work(out);
        }
    }

    fn handle(
        &mut self,
        ticket: DiskOpId,
        job: Job,
        result: Result<DiskReply, DiskError>,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), Halt> {
        match job {
            Job::List(_) | Job::Small(_) | Job::Stream(_) => self.on_read_done(ticket, job, result, ctx)?,
            Job::Log(job) => self.on_log_op_done(job, result.map(|_| ()), ctx)?,
            Job::Task { absent_ok } => {
                plant!(self.cfg.mutants, FailedCutCountsAsDone =>
                    let result = if self.cut.is_some() { Ok(DiskReply::Done) } else { result });
                self.on_task_op_done(result.err().filter(|e| !(absent_ok && *e == DiskError::NotFound)), ctx)?;
            }
            Job::Watermark(job) => {
                if result == Err(DiskError::NotFound) && self.scrub.is_on() {
                    self.mark.is_lost = true;
                    self.scrub.check_at(self.now);
                }
                if self.mark.on_op_done(job, result.is_ok()) {
                    let text = "cannot write quorate/watermark, and trying again every second: after a crash, \
                                recovery may be unable to tell a torn log tail from corruption";
                    ctx.events.push(DiskEvent::Warning(text.into()));
                }
            }
            Job::Own(id, bytes) => self.on_local_snapshot_op_done(id, bytes, result.map(|_| ()), ctx),
            Job::Incoming(id, bytes) => self.on_incoming_op_done(id, bytes, result.map(|_| ()), ctx)?,
            Job::Reader(id) => {
                let bytes = result.map(|r| if let DiskReply::Data(bytes) = r { Some(bytes) } else { None });
                self.on_reader_op_done(id, bytes, ctx);
            }
            Job::Removal => {
                if matches!(result, Ok(_) | Err(DiskError::NotFound)) {
                    self.purge.removing.remove(&ticket);
                }
            }
            Job::Scrub => self.on_scrub_read(ticket, result, &mut ctx.io),
            Job::Keep(zxid) => self.on_snapshot_kept(zxid, result.err()),
            Job::Unawaited => {}
        }
        Ok(())
    }

    fn on_task_op_done(&mut self, error: Option<DiskError>, ctx: &mut Ctx<'_>) -> Result<(), Halt> {
        let running = self.tasks.running();
        let is_fatal = |disk: &Self, error: &DiskError| match running {
            Some(TaskOutcome::Rewritten(_)) => false,
            task => !(task.is_some_and(TaskOutcome::is_repeatable) && disk.survives(error)),
        };
        let ended = match error {
            Some(error) if is_fatal(self, &error) => Err(error),
            error => self.tasks.on_op_done(error, &mut ctx.io),
        };
        match (ended, running) {
            (Ok(None), _) => {}
            (Ok(Some(done)), _) => self.on_task_done(done, ctx),
            (Err(e), Some(TaskOutcome::Rewritten(number))) => {
                self.tasks.skip(&mut ctx.io);
                self.on_repair_task_failed(number, &e);
            }
            (Err(e), _) if is_fatal(self, &e) => {
                return Err(Halt::Disk(format!("cannot durably update the epoch, state, log or snapshot files: {e}")));
            }
            (Err(e), _) => self.on_write_failed(repair::Damage::Unwritable, "a file that was being written", &e),
        }
        Ok(())
    }

    fn on_read_done(
        &mut self,
        ticket: DiskOpId,
        job: Job,
        result: Result<DiskReply, DiskError>,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), Halt> {
        if !matches!(self.phase, Phase::Recovering(_)) {
            if let Job::Stream(id) = job
                && !self.on_truncation_read(ticket, id, &result, &mut ctx.io)
            {
                self.on_purge_read(ticket, id, result, ctx);
            }
            return Ok(());
        }
        let Phase::Recovering(mut r) = core::mem::replace(&mut self.phase, Phase::New) else { return Ok(()) };
        let handled = match job {
            Job::List(dir) => self.on_directory_listed(&mut r, dir, result, ctx),
            Job::Small(i) => self.on_small_file_read(&mut r, i, result, ctx),
            Job::Stream(id) => {
                self.on_recovery_read(&mut r, ticket, id, result, ctx);
                Ok(())
            }
            _ => Ok(()),
        };
        self.phase = Phase::Recovering(r);
        handled
    }

    fn on_log_op_done(&mut self, job: LogJob, result: Result<(), DiskError>, ctx: &mut Ctx<'_>) -> Result<(), Halt> {
        plant!(self.cfg.mutants, FailedFsyncIsRetried => if job == LogJob::Group && result.is_err() {
            self.log.retry_fsync(&mut ctx.io);
            return Ok(());
        });
        plant!(self.cfg.mutants, FailedLogWriteKeepsRole => if result.is_err() { return Ok(()) });
        let error = result.err().filter(|_| job != LogJob::Extend);
        let is_fatal = |disk: &Self, error: &DiskError| !disk.survives(error);
        let error = match error {
            Some(error) if is_fatal(self, &error) => Some(error),
            error => {
                error.into_iter().for_each(|error| self.log.fail_group(error));
                if job != LogJob::Group {
                    return Ok(());
                }
                self.log.take_back_failed_group(&mut self.files.logs)
            }
        };
        match error {
            Some(e) if is_fatal(self, &e) => {
                self.log.discard_failed_group(&self.files.logs, &mut ctx.io);
                return Err(Halt::Disk(format!("cannot write the transaction log: {e}")));
            }
            Some(e) => self.on_write_failed(repair::Damage::Log { is_missing: true }, "the open log", &e),
            None => {
                let c = self.log.complete_group(&mut self.files.logs);
                self.mark.advance(c.file, c.last, c.end, c.sum);
                self.speed.record(self.now - c.since, self.now);
                ctx.events.push(DiskEvent::FsyncTook(self.now - c.since));
                ctx.events.push(DiskEvent::Durable(c.last));
            }
        }
        Ok(())
    }

    fn on_task_done(&mut self, done: TaskOutcome, ctx: &mut Ctx<'_>) {
        match done {
            TaskOutcome::Accepted(epoch) => {
                self.epochs.accepted = self.epochs.accepted.max(epoch);
                ctx.events.push(DiskEvent::AcceptedDurable(epoch));
            }
            TaskOutcome::Intent(epoch) => ctx.events.push(DiskEvent::IntentDurable(epoch)),
            TaskOutcome::Current(epoch) => {
                self.epochs.current = self.epochs.current.max(epoch);
                self.epochs.accepted = self.epochs.accepted.max(epoch);
                if self.health == Health::Empty {
                    // This server has synced with a leader or has become one, so its history is the ensemble's, even if
                    // it is empty.
                    self.health = Health::Intact;
                }
                ctx.events.push(DiskEvent::CurrentDurable(epoch));
            }
            TaskOutcome::Health => {}
            TaskOutcome::Cleaned => self.cleaning = false,
            TaskOutcome::Recovered | TaskOutcome::Resumed => self.on_recovery_written(done, ctx),
            TaskOutcome::Truncated { last, ok } => self.on_truncated(last, ok, ctx.events),
            TaskOutcome::Installed(zxid) => self.on_installed(zxid, ctx.events),
            TaskOutcome::Rewritten(n) | TaskOutcome::Replaced(n) => self.on_repair_task_done(n, &mut ctx.io),
        }
    }

    /// Returns whether the watermark is written as the log advances.
    fn updates_watermark(&self) -> bool {
        matches!(self.phase, Phase::Ready) && !self.repair.as_ref().is_some_and(repair::Repair::writes_watermark)
    }

    /// Starts any work that was waiting for another operation to finish.
    fn resume_pending_work(&mut self, out: &mut Outbox) {
        self.with_io(out, |disk, io| {
            if disk.updates_watermark() {
                disk.mark.pump(disk.now, disk.is_slow(disk.now), io);
            }
            disk.rename_local_snapshot(io);
            disk.continue_truncation(io);
            disk.install(io);
            disk.begin_purge(io);
        });
        self.reload_if_idle(out);
    }

    /// Returns the time, in monotonic ms, at which [`Disk::tick`] must be called next.
    #[must_use]
    #[inline]
    pub fn next_deadline(&self) -> Option<Millis> {
        match self.phase {
            _ if self.dead => return None,
            Phase::Ready => {}
            Phase::Waiting { until } => return Some(until),
            Phase::New | Phase::Draining | Phase::Recovering(_) => return None,
        }
        let mark = earlier(self.mark.next_deadline().filter(|_| self.updates_watermark()), self.measure_at());
        let repair = self.repair.as_ref().and_then(|repair| repair.next_deadline(self.log.durable));
        earlier(earlier(mark, self.own.retry_at), earlier(self.scrub.next_deadline(), repair))
    }

    /// Runs the timers that are due: watermark writes, checks of the files, and the delays after failures.
    pub fn tick(&mut self, now: Now, out: &mut Outbox) {
        self.now = self.now.max(now.mono_ms);
        self.own.retry_at.take_if(|at| *at <= now.mono_ms);
        if matches!(self.phase, Phase::Waiting { until } if until <= self.now) {
            self.reload(out);
        } else if !self.dead && matches!(self.phase, Phase::Ready) {
            self.with_io(out, |disk, io| {
                if disk.updates_watermark() {
                    disk.measure_if_due();
                    disk.mark.pump(disk.now, disk.is_slow(disk.now), io);
                }
                disk.run_scrub(io);
                disk.continue_repair(io);
            });
        }
    }

    /// Buffers a record for the log. The next [`Disk::flush`] writes it, and [`DiskEvent::Durable`] follows.
    pub fn append(&mut self, zxid: Zxid, payload: Bytes) {
        self.append_slice(zxid, &payload);
    }

    /// Like [`Disk::append`], for a borrowed payload.
    pub(crate) fn append_slice(&mut self, zxid: Zxid, payload: &[u8]) {
        if !self.dead {
            self.log.append(zxid, payload);
            plant!(self.cfg.mutants, GatheredAppendsWaitForTheNext => self.log.planted.has_appended = true);
        }
    }

    /// Writes the buffered records as one group. If a group is already in flight, the records stay buffered for the
    /// next one. Call this after every step.
    pub fn flush(&mut self, now: Now, out: &mut Outbox) {
        self.now = self.now.max(now.mono_ms);
        let ready = matches!(self.phase, Phase::Ready | Phase::Draining);
        if self.dead || !ready {
            return;
        }
        if self.stale.is_some() && self.log.has_buffered() {
            self.with_io(out, Self::record_damage);
        }
        let awaits_repair = self.repair_holds_log();
        let mut io = Io { out, jobs: &mut self.jobs };
        if core::mem::take(&mut self.trust_dirty) {
            self.tasks.push(Task::new(TaskOutcome::Health).steps(epochs::write_state(&self.state)), &mut io);
        }
        if self.log.has_buffered()
            && let Some(steps) = self.stale.take()
        {
            self.cleaning = true;
            let lower = self.mark.lower(Mark::default());
            let task = Task::new(TaskOutcome::Cleaned).step(lower).steps(steps);
            let last = self.log.durable;
            self.files.logs.retain(|f| f.first <= last);
            self.files.snaps.retain(|s| s.zxid <= last && s.trusted);
            self.tasks.push(task, &mut io);
        }
        let installing = self.incoming.as_ref().is_some_and(incoming::Incoming::is_installing);
        // A standalone server begins an epoch without an intent. If its log got there first, a crash would leave a
        // directory that a member takes for damaged.
        let awaits_epoch = self.cfg.ensemble.is_none() && self.epochs.current < self.state.current;
        let held = self.cleaning || installing || awaits_epoch || self.cut.as_ref().is_some_and(|c| !c.is_waiting());
        if !held && !awaits_repair {
            plant!(self.cfg.mutants, GatheredAppendsWaitForTheNext =>
                if !core::mem::take(&mut self.log.planted.has_appended) { return });
            self.log.flush(self.now, &mut self.files.logs, &mut io);
        }
    }

    /// Returns the zxid of the last record appended to the log, or of the snapshot if no record follows it.
    #[must_use]
    pub fn last_logged(&self) -> Zxid {
        self.log.last
    }
    /// Returns whether the log on disk can be relied on to contain every transaction after `from` (see `readers`).
    /// Epoch changes before the snapshot that recovery loaded were never checked for gaps, and a reader may already
    /// have found a gap.
    #[must_use]
    pub(crate) fn log_proves(&self, from: Zxid) -> bool {
        let is_verified = from >= self.files.chain || from.epoch() == self.files.chain.epoch();
        plant!(self.cfg.mutants, LogWithGapBelowSnapshotIsRead => let is_verified = true);
        from >= self.files.holed && is_verified
    }
    /// Records that the transactions after `zxid` are missing from the log, so that this server does not try to read
    /// them again when it next leads.
    pub(crate) fn log_ends_at(&mut self, zxid: Zxid) {
        self.files.holed = self.files.holed.max(zxid.next());
    }
    /// Returns the zxid up to which the whole log is durable.
    #[must_use]
    pub fn durable(&self) -> Zxid {
        self.log.durable
    }
    /// Returns how long the current log write has been in flight, in ms, or 0 if there is none.
    #[must_use]
    pub(crate) fn writing_ms(&self, now: Millis) -> Millis {
        plant!(self.cfg.mutants, HangingDiskKeepsRole => return 0);
        self.log_busy_since().map_or(0, |since| now - since)
    }
    /// Returns since when records wait for the disk. To the rest of the server, a repair is like a slow write.
    fn log_busy_since(&self) -> Option<Millis> {
        self.log.writing_since().or_else(|| self.repair_holds_log_since().filter(|_| self.log.has_buffered()))
    }
    /// Returns whether records wait for the log write in flight.
    pub(crate) fn has_log_backlog(&self) -> bool {
        self.log_busy_since().is_some() && self.log.has_buffered()
    }
    /// Returns whether any pending operation could change what a restart would recover.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let moving = self.cut.is_some() || self.incoming.is_some() || self.trust_dirty || self.repair_holds_log();
        !matches!(self.phase, Phase::Ready) || moving || !self.log.is_idle() || !self.tasks.is_idle()
    }
    /// Writes the watermark for the last time, once nothing else is left to write. A restart then knows that no record
    /// was interrupted.
    pub(crate) fn finish(&mut self, out: &mut Outbox) {
        if !self.dead && !self.is_busy() && !self.needs_repair() {
            self.with_io(out, |disk, io| disk.mark.finish(disk.now, io));
        }
    }
    /// Returns whether a server that stops must still wait for its disk.
    pub(crate) fn delays_stop(&self) -> bool {
        if matches!(self.phase, Phase::Waiting { .. }) {
            return !self.tasks.is_idle();
        }
        self.is_busy() || self.is_checking() || self.needs_repair() || self.mark.is_busy()
    }
    /// Returns whether the data directory was empty at startup and still has no snapshot.
    #[must_use]
    pub fn is_first_start(&self) -> bool {
        self.first_start
    }
    /// Returns how far the data on this disk can be trusted.
    #[must_use]
    pub fn health(&self) -> Health {
        self.health
    }
    /// Returns what recovery has found missing or unreadable. A standalone server waits with it, and does not recover.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }
    /// Returns the durable `acceptedEpoch`.
    #[must_use]
    pub fn accepted_epoch(&self) -> Epoch {
        self.epochs.accepted
    }
    /// Returns the durable `currentEpoch`.
    #[must_use]
    pub fn current_epoch(&self) -> Epoch {
        self.epochs.current
    }

    /// Records that all transactions up to `zxid` are committed. The hint is persisted lazily, so a restart may find an
    /// older value.
    pub fn committed_hint(&mut self, zxid: Zxid) {
        self.mark.committed(zxid);
    }

    /// Returns the size in bytes of the newest valid snapshot, or 0 if there is none.
    #[must_use]
    pub fn newest_snapshot_bytes(&self) -> u64 {
        self.files.newest_trusted().map_or(0, |s| s.bytes)
    }

    /// Returns the zxid of the newest valid snapshot.
    #[must_use]
    pub fn newest_snapshot(&self) -> Option<Zxid> {
        self.files.newest_trusted().map(|s| s.zxid)
    }

    /// Returns the total size in bytes of the log files that hold the transactions after `after`.
    #[must_use]
    pub fn log_bytes_since(&self, after: Zxid) -> u64 {
        self.files.logs.iter().skip(self.files.log_from(after)).map(|f| f.end).sum()
    }
}
