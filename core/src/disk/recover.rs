//! The reading phase of recovery: lists the directories, then reads the small metadata files, the newest valid snapshot
//! and the log after it (docs/protocol/storage.md 8).

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::decide::Refusal;
use crate::disk::epochs::Epochs;
use crate::disk::files::{RENAMED, data, name, parse_incoming_log_name, renamed_log, renamed_snapshot, snapshot_name};
use crate::disk::io::{Ctx, Io, Job, LogJob, Task, TaskOutcome};
use crate::disk::log_end::EndSearch;
use crate::disk::origin::Origin;
use crate::disk::owner::FileJob;
use crate::disk::resolution::KEPT_MS;
use crate::disk::scan::{LogScan, ScanParams};
use crate::disk::state::StateRecord;
use crate::disk::stream::{Stream, StreamEvent};
use crate::disk::watermark::{Mark, Slot};
use crate::disk::{Disk, DiskEvent, Phase, standalone_obstacle};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, DiskReply, FileName, Halt, Lane, Outbox};
use crate::ids::{DiskOpId, Epoch, Millis, Zxid};
use crate::mutant::plant;
use crate::wire::snapshot::{FileDecoder, Trailer};
use crate::wire::txn::TxnDigest;

/// The maximum number of snapshots that recovery tries to load. ZooKeeper uses the same limit.
const MAX_SNAPSHOT_CANDIDATES: usize = 100;
/// The maximum size of a small metadata file, in bytes.
const SMALL_MAX: u64 = 4096;
const SMALL_TRIES: u32 = 3;
const NO_FILES: &str =
    "all snapshots and transaction logs are missing (to start empty on purpose, create the file initialize in dataDir)";
/// The time in ms after which a damaged standalone server reads its files again.
const RETRY_MS: Millis = 5000;
const DIRS: [Dir; 4] = [Dir::Data, Dir::Log, Dir::Side, Dir::Base];

/// The small metadata files, in the order of `Recovery::small`.
const SMALL_FILES: [(Dir, &str); 10] = [
    (Dir::Data, name::ACCEPTED),
    (Dir::Data, name::ACCEPTED_TMP),
    (Dir::Data, name::CURRENT),
    (Dir::Data, name::CURRENT_TMP),
    (Dir::Side, name::STATE),
    (Dir::Side, name::WATERMARK),
    (Dir::Side, name::LINEAGE),
    (Dir::Side, name::RESOLUTION),
    (Dir::Side, name::MEMBERS),
    (Dir::Side, name::PROVENANCE),
];

fn read_small_file(i: usize, io: &mut Io<'_>) {
    let (dir, name) = SMALL_FILES[i];
    let max = if name == name::MEMBERS { super::members::FILE_MAX } else { SMALL_MAX };
    io.op(Lane::Bulk, DiskOp::ReadRange(FileName::new(dir, name), 0, max), Job::Small(i));
}

fn missing_snapshot_message(log_start: Zxid) -> String {
    format!("snapshot {log_start} or a later one is missing, and the log before that zxid no longer exists")
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) enum Step {
    /// The directories are being listed, or the small files are being read.
    #[default]
    Names,
    /// An interrupted snapshot installation or an operator's resolution is being completed.
    Resuming,
    Snapshot(usize, Stream, Box<FileDecoder>),
    Log(usize, Stream),
    /// The log is damaged, and is being read from the watermark on.
    LogEnd(Box<EndSearch>),
    /// The results of recovery are being written to disk.
    Writing,
}

impl Step {
    fn stream(&mut self) -> Option<&mut Stream> {
        match self {
            Self::Snapshot(_, stream, _) | Self::Log(_, stream) => Some(stream),
            Self::LogEnd(search) => Some(&mut search.stream),
            Self::Names | Self::Resuming | Self::Writing => None,
        }
    }
}

/// The state of a recovery in progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Recovery {
    pub(super) step: Step,
    /// The names and lengths of the files, by [`Dir`].
    lists: [Vec<(String, u64)>; DIRS.len()],
    /// The contents of each small file that exists. One that cannot be read is empty, which no format accepts.
    small: [Option<Bytes>; SMALL_FILES.len()],
    tries: u32,
    waiting: usize,
    /// The state record (`quorate/state`), if it is intact.
    pub(super) record: Option<StateRecord>,
    pub(super) origin: Origin,
    /// The zxid before which the log no longer exists, according to the state record.
    pub(super) log_start: Zxid,
    /// The reason why this history cannot be trusted even if it looks intact.
    pub(super) untrusted: Option<String>,
    /// The `currentEpoch` according to the epoch file and the state record. If it is `None`, the epoch is taken from
    /// the log.
    pub(super) current: Option<Epoch>,
    pub(super) mark: Option<Slot>,
    /// The zxids of the snapshots that could not be loaded.
    pub(super) unread: Vec<Zxid>,
    /// The index of the loaded snapshot.
    pub(super) base: Option<usize>,
    /// Whether the loaded tree is the exact state at one zxid; see [`super::Recovered::exact`].
    pub(super) exact: bool,
    /// Whether [`DiskEvent::TreeLoaded`] has been reported.
    pub(super) reported: bool,
    pub(super) scan: Option<LogScan>,
    pub(super) loaded: u64,
    /// Whether the end of a damaged log has been looked for, and its zxid if it was found.
    pub(super) has_searched: bool,
    pub(super) log_end: Option<Zxid>,
    /// The result to report in [`DiskEvent::Recovered`].
    pub(super) outcome: Option<super::Recovered>,
    pub(super) refusal: Option<Refusal>,
}

impl Recovery {
    pub(super) fn small(&self, name: &str) -> Option<&[u8]> {
        self.small[SMALL_FILES.iter().position(|file| file.1 == name)?].as_deref()
    }

    /// Returns the watermark, if it is about these files.
    fn own_mark(&self) -> Option<Mark> {
        self.mark.map(|slot| slot.mark).filter(|_| self.origin.is_described())
    }

    /// Returns whether this server has had a watermark for these files, and no slot of it can be read.
    pub(super) fn has_lost_watermark(&self) -> bool {
        self.mark.is_none() && self.origin == Origin::Own && self.record.is_some_and(|r| r.shows_history())
    }

    /// Returns whether an operator has removed all logs and snapshots, and has declared that intended.
    pub(super) fn is_reset(&self) -> bool {
        let is_history = |name: &str| name.starts_with("log.") || name.starts_with("snapshot.");
        !self.names(Dir::Data).chain(self.names(Dir::Log)).any(is_history) && self.has(Dir::Base, name::INITIALIZE)
    }

    /// Returns the first zxid of each log that an interrupted installation has left.
    pub(super) fn incoming_logs(&self) -> impl Iterator<Item = Zxid> {
        self.names(Dir::Log).filter_map(parse_incoming_log_name)
    }

    pub(super) fn names(&self, dir: Dir) -> impl Iterator<Item = &str> {
        self.lists[dir as usize].iter().map(|(name, _)| name.as_str())
    }

    pub(super) fn has(&self, dir: Dir, name: &str) -> bool {
        self.names(dir).any(|other| other == name)
    }
}

impl Disk {
    /// Starts recovery by listing the directories. The completions drive the remaining steps.
    pub(super) fn begin_recovery(&mut self, io: &mut Io<'_>) {
        for dir in DIRS {
            io.op(Lane::Bulk, DiskOp::List(dir), Job::List(dir));
        }
        self.phase = Phase::Recovering(Box::new(Recovery { waiting: DIRS.len(), ..Recovery::default() }));
    }

    /// Handles the listing of one directory.
    pub(super) fn on_directory_listed(
        &mut self,
        r: &mut Recovery,
        dir: Dir,
        result: Result<DiskReply, DiskError>,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), Halt> {
        r.lists[dir as usize] = match result {
            Ok(DiskReply::Files(list)) => list,
            Err(DiskError::NotFound) => Vec::new(),
            Err(e) => return Err(Halt::Disk(format!("cannot list the directory {dir:?}: {e}"))),
            Ok(_) => unreachable!("a directory listing must complete with file names"),
        };
        r.waiting -= 1;
        if r.waiting > 0 {
            return Ok(());
        }
        self.files.set_snaps(&r.lists[Dir::Data as usize]);
        self.files.set_logs(&r.lists[Dir::Log as usize]);
        for (i, (dir, name)) in SMALL_FILES.into_iter().enumerate() {
            if r.has(dir, name) {
                r.waiting += 1;
                read_small_file(i, &mut ctx.io);
            }
        }
        if r.waiting == 0 { self.on_metadata_read(r, ctx) } else { Ok(()) }
    }

    /// Handles the contents of one small metadata file.
    pub(super) fn on_small_file_read(
        &mut self,
        r: &mut Recovery,
        i: usize,
        result: Result<DiskReply, DiskError>,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), Halt> {
        r.small[i] = match super::into_bytes(result) {
            Err(DiskError::NotFound) => None,
            Err(_) if r.tries < SMALL_TRIES => {
                r.tries += 1;
                read_small_file(i, &mut ctx.io);
                return Ok(());
            }
            read => Some(read.unwrap_or_default()),
        };
        r.waiting -= 1;
        if r.waiting == 0 { self.on_metadata_read(r, ctx) } else { Ok(()) }
    }

    /// Interprets the directory listings and small files once all have been read, and starts loading the newest
    /// snapshot.
    fn on_metadata_read(&mut self, r: &mut Recovery, ctx: &mut Ctx<'_>) -> Result<(), Halt> {
        self.read_origin(r)?;
        self.described.clear();
        self.read_provenance(r);
        self.read_unlogged_members(r, &mut ctx.io);
        if self.read_resolution(r, &mut ctx.io) {
            r.step = Step::Resuming;
            return Ok(());
        }
        if let Some(install) = self.state.install.take()
            && r.origin == Origin::Own
            && self.resume_install(r, install, &mut ctx.io)
        {
            return Ok(());
        }
        for tmp in [name::OWN_TMP, name::INCOMING_TMP] {
            if r.has(Dir::Data, tmp) {
                ctx.io.op(Lane::Bulk, DiskOp::Unlink(data(tmp)), Job::Unawaited);
            }
        }
        let renamed = r.names(Dir::Data).filter(|name| renamed_snapshot(name).is_some());
        for name in renamed.chain(r.names(Dir::Log).filter(|name| renamed_log(name).is_some())) {
            self.late.push(DiskEvent::Warning(format!("{name}: {RENAMED}")));
        }
        let first = self.files.snaps.len().checked_sub(1);
        self.load_snapshot(r, first, ctx);
        Ok(())
    }

    /// Completes a snapshot installation that a crash interrupted. Returns `false` if there is nothing to complete.
    fn resume_install(&mut self, r: &mut Recovery, install: super::state::Install, io: &mut Io<'_>) -> bool {
        let target = snapshot_name(install.zxid, self.cfg.storage.compression);
        let written = r.has(Dir::Data, name::INCOMING_TMP);
        if !written && !r.has(Dir::Data, &target.name) {
            return false;
        }
        self.state.behind = install.zxid;
        // The installation may not have kept a copy of these.
        self.files.logs.retain(|f| !f.is_renamed());
        // The renames of the state record and of the snapshot may only be in the page cache. They must be durable
        // before any file is removed.
        let rename = written.then(|| DiskOp::Rename(data(name::INCOMING_TMP), target));
        let task = Task::new(TaskOutcome::Resumed)
            .step(vec![DiskOp::FsyncDir(Dir::Side)])
            .step(rename.into_iter().chain([DiskOp::FsyncDir(Dir::Data)]).collect());
        let task = self.complete_installation(task, install, r.incoming_logs().next());
        self.tasks.push(task, io);
        r.step = Step::Resuming;
        true
    }

    /// Starts reading the snapshot at `index`. `None` means that no snapshots remain to be tried.
    fn load_snapshot(&mut self, r: &mut Recovery, index: Option<usize>, ctx: &mut Ctx<'_>) {
        let Some(i) = index.filter(|_| r.unread.len() < MAX_SNAPSHOT_CANDIDATES) else {
            ctx.sink.begin_empty();
            r.exact = true;
            self.load_without_snapshot(r, ctx);
            return;
        };
        let id = self.files.next_stream();
        let snap = &self.files.snaps[i];
        let mut stream = Stream::new(id, snap.name.clone(), 0, snap.length(), self.cfg.storage.chunk_bytes);
        stream.pump(&mut ctx.io);
        ctx.sink.begin_snapshot(snap.zxid);
        r.loaded = 0;
        r.step = Step::Snapshot(i, stream, Box::new(FileDecoder::new()));
    }

    fn load_without_snapshot(&mut self, r: &mut Recovery, ctx: &mut Ctx<'_>) {
        let (logs, snaps) = (!self.files.logs.is_empty(), !self.files.snaps.is_empty());
        plant!(self.cfg.mutants, PurgeCountsUnreadableSnapshots => return self.scan_logs(r, Zxid::ZERO, ctx));
        let is_whole = self.files.logs.first().is_some_and(|log| log.first.epoch() <= 1 && log.first.counter() == 1);
        if is_whole && self.accepts_loss() {
            return self.scan_logs(r, Zxid::ZERO, ctx);
        }
        if r.log_start > Zxid::ZERO && (logs || snaps) {
            self.conclude(r, Some(missing_snapshot_message(r.log_start)), &mut ctx.io);
            return;
        }
        if logs && (snaps || !(self.cfg.storage.trust_empty || self.state.fresh)) {
            let what = if snaps { "no snapshot can be read" } else { "there are transaction logs but no snapshot" };
            let hint = if snaps { "" } else { " (set snapshot.trust.empty=true to accept this)" };
            self.conclude(r, Some(format!("{what}{hint}")), &mut ctx.io);
            return;
        }
        // A server that has started before has a snapshot, unless its state record shows that it has yet to write the
        // first one.
        let started = self.state.current > 0 || r.record.is_some();
        if snaps || (!logs && started && (!self.state.fresh || r.log_start > Zxid::ZERO)) {
            let what = if snaps { "no snapshot can be read" } else { NO_FILES };
            self.conclude(r, Some(what.to_string()), &mut ctx.io);
            return;
        }
        self.scan_logs(r, Zxid::ZERO, ctx);
    }

    /// Handles a completed read of the snapshot or log file that is being loaded.
    pub(super) fn on_recovery_read(
        &mut self,
        r: &mut Recovery,
        ticket: DiskOpId,
        id: u64,
        result: Result<DiskReply, DiskError>,
        ctx: &mut Ctx<'_>,
    ) {
        let Some(stream) = r.step.stream().filter(|stream| stream.owns(id)) else { return };
        let mut event = stream.on_reply(ticket, super::into_bytes(result), &mut ctx.io);
        loop {
            match (&r.step, event) {
                (_, StreamEvent::Wait) => return,
                (Step::Snapshot(..), event) => self.on_snapshot_chunk(r, event, ctx),
                (Step::Log(..), event) => self.on_log_chunk(r, event, ctx),
                (Step::LogEnd(_), event) => self.on_log_end_chunk(r, event, &mut ctx.io),
                _ => return,
            }
            // Stop if the next file's stream has started, because its own completions drive it.
            let Some(stream) = r.step.stream().filter(|stream| stream.owns(id)) else { return };
            event = stream.poll(&mut ctx.io);
        }
    }

    fn on_snapshot_chunk(&mut self, r: &mut Recovery, event: StreamEvent, ctx: &mut Ctx<'_>) {
        let Step::Snapshot(i, _, decoder) = &mut r.step else { return };
        let i = *i;
        let problem = match event {
            StreamEvent::Failed(e) => Some(format!("cannot be read: {e}")),
            StreamEvent::Bytes(bytes, end) => {
                r.loaded += bytes.len() as u64;
                match decoder.feed(&bytes, ctx.sink) {
                    Err(e) => Some(e.to_string()),
                    Ok(()) if !end => {
                        // The length of a compressed snapshot is unknown until it has been read to the end.
                        if let Some(total) = self.files.snaps[i].length() {
                            ctx.sink.snapshot_progress(r.loaded, total);
                        }
                        return;
                    }
                    Ok(()) => match core::mem::take(&mut **decoder).finish() {
                        Err(e) => Some(e.to_string()),
                        Ok(trailer) => {
                            self.on_snapshot_loaded(r, i, trailer, ctx);
                            None
                        }
                    },
                }
            }
            StreamEvent::Wait => return,
        };
        if let Some(problem) = problem {
            let snap = &mut self.files.snaps[i];
            self.late.push(DiskEvent::Warning(format!("{} is not used: {problem}", snap.name.name)));
            r.unread.push(snap.zxid);
            snap.keep(&mut ctx.io);
            self.load_snapshot(r, i.checked_sub(1), ctx);
        }
    }

    fn on_snapshot_loaded(&mut self, r: &mut Recovery, i: usize, trailer: Trailer, ctx: &mut Ctx<'_>) {
        let snap = &mut self.files.snaps[i];
        let zxid = snap.zxid;
        snap.trusted = true;
        snap.read = true;
        snap.bytes = r.loaded;
        snap.note_trailer(&trailer);
        let stored = trailer.digest.filter(|(at, _)| *at == zxid).map(|(_, digest)| digest);
        let digest = ctx.sink.end_snapshot(zxid, stored);
        let is_exact_at_end = trailer.digest == Some((snap.end, digest));
        if self.correct_snapshot_name(r, i, is_exact_at_end, &mut ctx.io) {
            r.step = Step::Resuming;
            return;
        }
        let snap = &mut self.files.snaps[i];
        r.exact = stored == Some(digest) || (zxid == Zxid::ZERO && digest == TxnDigest::INITIAL);
        snap.exact_digest = r.exact.then_some(digest);
        if let Some(stored) = stored.filter(|stored| *stored != digest) {
            // A ZooKeeper snapshot may contain part of the next transaction, so a mismatch alone does not prove
            // corruption.
            let text = format!(
                "{}: the stored tree digest is {stored:#x}, but the loaded tree has {digest:#x}",
                snap.name.name
            );
            self.late.push(DiskEvent::Warning(text));
        }
        let end = snap.end;
        ctx.sink.snapshot_lineage(self.read_lineage(r.small(name::LINEAGE), (zxid, digest)), end);
        r.base = Some(i);
        // A restored copy has the log that the record says was purged.
        let has_log = self.files.logs.first().is_some_and(|log| log.first <= r.log_start);
        if zxid < r.log_start && !(has_log && self.accepts_loss()) {
            self.conclude(r, Some(missing_snapshot_message(r.log_start)), &mut ctx.io);
            return;
        }
        self.scan_logs(r, zxid, ctx);
    }

    fn scan_logs(&mut self, r: &mut Recovery, base: Zxid, ctx: &mut Ctx<'_>) {
        // A purge can leave the same record as a repair. The watermark then shows what a log had after the snapshot.
        let replaces_logs = r.log_start >= base && r.own_mark().is_some();
        // Without a snapshot, every log is needed.
        let from = r.base.map_or(0, |_| {
            self.files.forget_renamed_logs(base, replaces_logs);
            self.files.log_from(base)
        });
        r.unread.extend(r.names(Dir::Data).filter_map(renamed_snapshot).collect::<Vec<_>>());
        self.log.count = 0;
        self.log.bytes = 0;
        let setup = ScanParams {
            base,
            mark: r.own_mark(),
            ends: self.state.ends,
            unread: r.unread.iter().copied().filter(|s| *s > base).collect(),
            max: self.search_payload_max(),
            mutants: self.cfg.mutants,
        };
        r.scan = Some(LogScan::new(setup));
        r.reported = true;
        ctx.events.push(DiskEvent::TreeLoaded { exact: r.exact });
        self.scan_file(r, from, ctx);
    }

    fn scan_file(&mut self, r: &mut Recovery, i: usize, ctx: &mut Ctx<'_>) {
        let over = r.scan.as_ref().is_none_or(LogScan::is_over);
        let Some(file) = self.files.logs.get(i).filter(|_| !over) else {
            self.conclude(r, None, &mut ctx.io);
            return;
        };
        let (name, first, end) = (file.name.clone(), file.first, file.end);
        plant!(self.cfg.mutants, HalfHeaderStopsRecovery => if end < crate::wire::txnlog::HEADER_LEN as u64 {
            r.refusal = Some(Refusal::Exit(format!("{} has no header", name.name)));
            self.conclude(r, None, &mut ctx.io);
            return;
        });
        if let Some(scan) = &mut r.scan {
            scan.begin_file(i, &name.name, first, end, i + 1 == self.files.logs.len());
            if file.is_renamed() {
                scan.mark_renamed();
                self.conclude(r, None, &mut ctx.io);
                return;
            }
        }
        let id = self.files.next_stream();
        let mut stream = Stream::new(id, name, 0, Some(end), self.cfg.storage.chunk_bytes);
        stream.pump(&mut ctx.io);
        r.step = Step::Log(i, stream);
    }

    fn on_log_chunk(&mut self, r: &mut Recovery, event: StreamEvent, ctx: &mut Ctx<'_>) {
        let (Step::Log(i, _), Some(scan)) = (&r.step, &mut r.scan) else { return };
        let i = *i;
        let log = &mut self.log;
        let mut deliver = |zxid: Zxid, payload: Bytes| {
            log.count += 1;
            log.bytes += payload.len() as u64;
            ctx.sink.record(zxid, payload)
        };
        let end = match event {
            StreamEvent::Wait => return,
            StreamEvent::Failed(e) => {
                scan.mark_unreadable(&format!("{e}"));
                true
            }
            StreamEvent::Bytes(bytes, end) => {
                scan.feed(bytes, end, &mut deliver);
                end || scan.is_over()
            }
        };
        for (at, bytes) in scan.take_rewrite() {
            let write = DiskOp::WriteAt(self.files.logs[i].name.clone(), at, bytes.into());
            ctx.io.op(Lane::Log, write, Job::Log(LogJob::Step));
        }
        if end {
            self.scan_file(r, i + 1, ctx);
        }
    }

    /// Returns the progress of recovery: the file being read, the bytes read so far, and the file's length if known.
    #[must_use]
    pub fn recovering(&self) -> Option<(&str, u64, Option<u64>)> {
        let Phase::Recovering(r) = &self.phase else { return None };
        match &r.step {
            Step::Snapshot(i, ..) => {
                let snap = &self.files.snaps[*i];
                Some((&snap.name.name, r.loaded, snap.length()))
            }
            Step::Log(i, stream) => {
                let log = &self.files.logs[*i];
                Some((&log.name.name, stream.requested_offset().min(log.end), Some(log.end)))
            }
            Step::Names | Step::Resuming | Step::LogEnd(_) | Step::Writing => None,
        }
    }

    /// Returns the zxid up to which transactions are known to be committed, while recovery is reading the log after an
    /// exact snapshot. Returns `None` at any other time.
    #[must_use]
    pub(crate) fn replays_to(&self) -> Option<Zxid> {
        let Phase::Recovering(r) = &self.phase else { return None };
        let mark = r.mark.filter(|_| r.exact && matches!(r.step, Step::Log(..)))?;
        Some(mark.mark.committed)
    }

    /// Finishes recovery once its writes are durable, or restarts it after a resumed installation or resolution.
    pub(super) fn on_recovery_written(&mut self, done: TaskOutcome, ctx: &mut Ctx<'_>) {
        let Phase::Recovering(r) = core::mem::replace(&mut self.phase, Phase::Ready) else { return };
        if done == TaskOutcome::Resumed {
            self.begin_recovery(&mut ctx.io);
            return;
        }
        if let Some(Refusal::Damage(what)) = r.refusal {
            self.phase = Phase::Waiting { until: self.now + RETRY_MS };
            let late = core::mem::take(&mut self.late);
            if self.damage.as_ref() != Some(&what) {
                ctx.events.extend(late.into_iter().chain([DiskEvent::Error(standalone_obstacle(&what))]));
            }
            self.damage = Some(what);
            return;
        }
        ctx.events.append(&mut self.late);
        if let Some(Refusal::Exit(reason)) = r.refusal {
            self.dead = true;
            ctx.events.push(DiskEvent::Fatal(Halt::BadData(reason)));
            return;
        }
        self.epochs = Epochs { accepted: self.state.accepted, current: self.state.current };
        (self.intent, self.kept_until) = (0, self.kept_until.map(|until| until.min(self.now + KEPT_MS)));
        self.scrub.start(self.now, self.wall, self.health);
        if r.has(Dir::Base, name::INITIALIZE) {
            // The `initialize` file is valid for one start only (docs/protocol/storage.md 8, step 2). The state record
            // remembers its effect.
            ctx.io.op(Lane::Log, DiskOp::Unlink(FileName::new(Dir::Base, name::INITIALIZE)), Job::Unawaited);
        }
        ctx.events.extend(r.outcome.map(DiskEvent::Recovered));
    }

    /// Runs recovery again once the operations in flight have finished. This is needed when the tree in memory no
    /// longer matches the disk.
    pub fn reload(&mut self, out: &mut Outbox) {
        if self.dead {
            return;
        }
        self.with_io(out, Self::fail_local_snapshot);
        self.with_io(out, |disk, io| disk.make_way_for(FileJob::Recovery, io));
        self.incoming_abort(out);
        self.readers.clear();
        self.phase = Phase::Draining;
        self.reload_if_idle(out);
    }

    /// Starts a pending reload if no operations remain in flight.
    pub(super) fn reload_if_idle(&mut self, out: &mut Outbox) {
        if matches!(self.phase, Phase::Draining) && !self.own.is_writing() && self.may_rewrite(FileJob::Recovery) {
            self.with_io(out, Self::begin_recovery);
        }
    }
}
