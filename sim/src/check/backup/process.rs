//! One simulated `quorate backup`: the driver that answers its job's requests from the simulated servers.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::backup::{
    Checksum, Download, Error, Event, Failure, Frame, Job, LogFiles, LogTail, Point, Request, Settings, Snapshot,
    SnapshotRequest, Status, Store as _, Summary, TailError,
};
use quorate_core::disk::inspect::log_zxid;
use quorate_core::event::{Dir, FileName};
use quorate_core::ids::{Millis, Now, Zxid};
use quorate_core::peer::Peer;
use quorate_core::wire::snapshot::FileEncoder;
use quorate_core::wire::txnlog::Record;
use quorate_core::zab::payload_hash;

use super::store::SimStore;
use super::{SNAPSHOTS_MAX, fails};
use crate::base::rng::Stream;
use crate::check::proposals::{ProposalTree, ROOT};
use crate::check::{BrokenInvariant, Checked};
use crate::disk::SimDisk;
use crate::disk::formats::{LOG_HEADER, records};

/// The size of a read from a log, in bytes. It is small, so that records often span chunks.
const CHUNK_BYTES: usize = 2048;
/// A request to a server fails after this many turns have gone to other servers.
const MISSED_TURNS_MAX: u32 = 12;
/// A job checks itself after one in this many steps.
const STEPS_PER_SELF_CHECK: u32 = 32;

/// The server whose turn it is.
pub(super) struct Server<'a> {
    pub(super) proposals: &'a ProposalTree,
    pub(super) n: usize,
    pub(super) peer: &'a Peer,
    pub(super) disk: &'a SimDisk,
    pub(super) wall_ms: Millis,
    /// Whether the feed of this turn lacks a transaction. No server does that, but the backup must notice.
    pub(super) drops_frame: bool,
}

impl LogFiles for &Server<'_> {
    fn list(&mut self) -> Result<Vec<Zxid>, String> {
        Ok(self.disk.names(Dir::Log).filter_map(log_zxid).collect())
    }

    fn read(&mut self, file: Zxid, offset: u64) -> Result<Bytes, String> {
        let bytes = self.disk.bytes(&FileName::new(Dir::Log, &format!("log.{:x}", file.0)));
        let rest = bytes.and_then(|bytes| bytes.get(offset as usize..)).unwrap_or_default();
        Ok(Bytes::copy_from_slice(&rest[..rest.len().min(CHUNK_BYTES)]))
    }
}

/// Returns a frame as it arrives after it has been encoded.
fn transmit(frame: &Frame) -> Result<Frame, BrokenInvariant> {
    let mut bytes = Vec::new();
    frame.encode(&mut bytes);
    match Frame::decode(&Bytes::from(bytes).slice(size_of::<i32>()..)) {
        // Evidence loses its samples.
        Some(received) if received == *frame || matches!(frame, Frame::Evidence(_)) => Ok(received),
        received => fails(&format!("receives {received:?}"), format!("the server sent {frame:?}")),
    }
}

impl Server<'_> {
    fn status(&self) -> Result<Status, Failure> {
        self.peer.backup_status(Now { mono_ms: 0, wall_ms: self.wall_ms }).map_err(|why| Failure::Temporary(why.into()))
    }

    /// Returns whether a snapshot would have to wait for the server's log.
    fn is_ahead_of_log(&self) -> bool {
        self.status().is_ok_and(|status| status.committed < self.peer.applied_zxid())
    }

    /// Checks that the server would offer only committed transactions.
    pub(super) fn check_status(&self) -> Checked {
        let offered = self.status().map_or(Zxid::ZERO, |status| status.committed);
        match self.proposals.find(offered, ROOT).map(|at| self.proposals.entry(at)) {
            Some(entry) if !entry.committed && offered.counter() > 0 => {
                fails(&format!("is offered {offered}"), "that transaction was not committed then")
            }
            _ => Ok(()),
        }
    }

    fn check_record(&self, record: &Record, after: Zxid) -> Checked {
        let (zxid, proposals) = (record.zxid, self.proposals);
        let what = || format!("receives {zxid} after {after}");
        let Some(entry) = proposals.find(zxid, ROOT).map(|at| proposals.entry(at)).filter(|entry| entry.committed)
        else {
            return fails(&what(), "that transaction was not committed then");
        };
        if entry.hash != payload_hash(&record.payload) {
            return fails(&what(), "the committed transaction has other bytes");
        }
        // A snapshot from ZooKeeper may be named after the start of an epoch.
        if zxid != after && after.counter() > 0 && proposals.zxid(entry.parent) != after {
            return fails(&what(), format!("it follows {} in the committed history", proposals.zxid(entry.parent)));
        }
        Ok(())
    }

    /// Checks that the server's files really lack the transaction after `after`, or that its lineage cannot name it.
    fn check_unavailable(&self, status: &Status, after: Zxid) -> Checked {
        let Some(next) = status.lineage.successor(after) else { return Ok(()) };
        let first = self.disk.names(Dir::Log).filter_map(log_zxid).filter(|first| *first <= next).max();
        let file = first.and_then(|first| self.disk.bytes(&FileName::new(Dir::Log, &format!("log.{:x}", first.0))));
        if self.disk.is_intact() && records(file.unwrap_or_default(), LOG_HEADER).any(|record| record.zxid == next) {
            return fails(&format!("cannot read {next}"), "the server's log has that transaction");
        }
        Ok(())
    }

    /// Returns whether the server's lineage has the checksum by which a backup recognises each epoch that it may end
    /// in.
    pub(super) fn can_prove(&self, ends: impl IntoIterator<Item = Zxid>) -> bool {
        let Ok(Status { committed, lineage, .. }) = self.status() else { return true };
        let mut zxids = ends.into_iter().chain([committed]).filter(|zxid| Zxid::ZERO < *zxid && *zxid <= committed);
        zxids.all(|zxid| lineage.position(zxid).origin.is_some())
    }

    /// Appends what the feed has after `tail`, between two statuses. The last frame is a failure if the feed ends.
    fn feed(mut self: &Self, tail: &mut LogTail, frames: &mut VecDeque<Result<Frame, Failure>>) -> Checked {
        let status = match self.status() {
            Ok(status) => status,
            Err(failure) => {
                frames.push_back(Err(failure));
                return Ok(());
            }
        };
        let evidence = transmit(&Frame::Evidence(self.peer.history_evidence()))?;
        frames.extend([Ok(evidence), Ok(transmit(&Frame::Status(status.clone()))?)]);
        let mut drops_frame = self.drops_frame;
        while tail.after() < status.committed {
            let mut after = tail.after();
            match tail.read(&status, &mut self) {
                Ok(records) => {
                    records.first().map(|record| transmit(&Frame::Transaction(record.clone()))).transpose()?;
                    for record in records {
                        let before = std::mem::replace(&mut after, record.zxid);
                        self.check_record(&record, before)?;
                        if record.zxid == before || !std::mem::take(&mut drops_frame) {
                            frames.push_back(Ok(Frame::Transaction(record)));
                        }
                    }
                }
                Err(error) => {
                    self.check_unavailable(&status, after)?;
                    frames.push_back(Err(match error {
                        TailError::Unavailable => Failure::Unavailable("the log was purged".into()),
                        TailError::Io(why) => Failure::Temporary(why),
                    }));
                    return Ok(());
                }
            }
        }
        frames.push_back(Ok(Frame::Status(status)));
        Ok(())
    }

    /// Stores a copy of the server's tree, as the admin command `snapshot` would serialise it.
    fn download(&self, request: &SnapshotRequest, store: &SimStore) -> Result<Option<Box<Download>>, Failure> {
        let (status, zxid, digest) = (self.status()?, self.peer.tree().last_zxid(), self.peer.tree().digest());
        let Some(name) = request.name(zxid) else { return Ok(None) };
        let mut tree = self.peer.tree().clone();
        tree.cancel_walk();
        tree.begin_walk();
        let ((mut encoder, header), mut body) = (FileEncoder::new(), Vec::new());
        while !tree.walk(body.len() + (1 << 20), &mut body) {}
        encoder.body(&body);
        let bytes = [&header[..], &body[..], &encoder.finish(zxid, Some(digest))[..]].concat();
        store.put(&name, &bytes, 0).map_err(Failure::Destination)?;
        let snapshot = Snapshot { zxid, time: status.time, digest, file: Checksum::of(&bytes).file(name) };
        Ok(Some(Box::new(Download::new(snapshot, status, Some(self.peer.history_evidence())))))
    }
}

/// What a process tells the outside world.
pub(super) enum Outcome {
    Reported(Point),
    /// The process has ended. It has no result if it was killed.
    Exited(Result<Option<Summary>, Error>),
}

#[derive(Clone, Debug)]
pub(super) struct Process {
    job: Job,
    pub(super) follows: bool,
    pub(super) paused_until: Millis,
    /// Whether the operator has asked the process to stop.
    pub(super) is_stopped: bool,
    /// The server whose feed is open, the position in it, and the turns that it has missed.
    feed: Option<(usize, LogTail, u32)>,
    frames: VecDeque<Result<Frame, Failure>>,
    /// The request that runs in the background, and the turns that it has waited.
    task: Option<(Request, u32)>,
    /// The other events of this turn, if it has begun.
    events: Option<VecDeque<Event>>,
    exit: Option<Result<Option<Summary>, Error>>,
    /// The intervals within which an open destination gets a new manifest: with new transactions, and without.
    intervals_ms: [Millis; 2],
    /// When the process last stored the manifest, unless it has closed a feed or the destination since.
    stored_at: Option<Millis>,
    has_unsaved: bool,
    /// The first status of the newest feed, as the point that the backup must reach.
    pub(super) goal: Option<Point>,
    /// The snapshot that was too old when the process started.
    pub(super) outdated_snapshot: Option<Zxid>,
    /// The number of snapshots that were downloaded, and then not listed.
    pub(super) unlisted_snapshots: u32,
    steps: u32,
}

impl Process {
    pub(super) fn new(settings: Settings, now: Now, store: &SimStore) -> Self {
        let (interval, [shortest, longest]) = (settings.interval_ms, settings.tuning.lease_ms);
        let renewal = if store.is_directory() { Millis::MAX } else { (3 * interval).clamp(shortest, longest) / 3 + 1 };
        let intervals_ms = [interval, interval.max(settings.tuning.idle_interval_ms).min(renewal)];
        let outdated_snapshot = store.audit(|audit, _| audit.outdated_snapshot(&settings, now.wall_ms)).flatten();
        let (follows, job) = (settings.follow, Job::new(settings, now));
        let (feed, frames, task, events, exit) = Default::default();
        let (paused_until, is_stopped, stored_at, has_unsaved, goal, steps) = Default::default();
        Self {
            job,
            follows,
            paused_until,
            is_stopped,
            feed,
            frames,
            task,
            events,
            exit,
            intervals_ms,
            stored_at,
            has_unsaved,
            goal,
            outdated_snapshot,
            unlisted_snapshots: 0,
            steps,
        }
    }

    /// Passes an event to the job, and checks that it stores the manifest in time.
    fn step(&mut self, now: Now, store: &SimStore, event: Event, requests: &mut Vec<Request>) -> Checked {
        if let Event::Frame(Ok(Frame::Status(status))) = &event {
            self.goal.get_or_insert(Point { zxid: status.committed, time: status.time });
            store.audit(|audit, _| audit.offered(status.committed, status.time));
        }
        if matches!(event, Event::Frame(Err(Failure::Unavailable(_)))) {
            store.audit(|audit, _| audit.may_have_gap = true);
        }
        self.is_stopped |= matches!(event, Event::Stop);
        let (version, transactions) = (store.version(), self.job.summary().transactions);
        let has_download = matches!(event, Event::Snapshot(Ok(Some(_))));
        self.exit = self.job.step(now, store, event, requests).map(|result| result.map(Some));
        self.unlisted_snapshots += u32::from(has_download && !self.has_listed_snapshot());
        self.has_unsaved |= self.job.summary().transactions > transactions;
        if store.version() != version {
            (self.stored_at, self.has_unsaved) = (Some(now.mono_ms), false);
        }
        if self.exit.is_some() || requests.iter().any(|request| matches!(request, Request::Disconnect)) {
            (self.stored_at, self.has_unsaved) = (None, false);
        }
        let interval = self.intervals_ms[usize::from(!self.has_unsaved)];
        if let Some(at) = self.stored_at.filter(|at| now.mono_ms - at >= interval) {
            return fails(&format!("has stored no manifest since {at} ms"), format!("it must every {interval} ms"));
        }
        self.steps += 1;
        if self.exit.is_none() && self.steps.is_multiple_of(STEPS_PER_SELF_CHECK) {
            return self.job.check_invariants().or_else(|broken| fails("is inconsistent", broken.to_string()));
        }
        Ok(())
    }

    pub(super) fn has_listed_snapshot(&self) -> bool {
        self.job.summary().snapshots > 0
    }

    /// Returns the last transaction that the open feed has passed.
    pub(super) fn position(&self) -> Option<Zxid> {
        self.feed.as_ref().map(|(_, tail, _)| tail.after())
    }

    /// Collects the events of a turn.
    fn poll(
        &mut self,
        server: &Server<'_>,
        store: &SimStore,
        random: &mut Stream,
        snapshots: &mut u32,
    ) -> Result<VecDeque<Event>, BrokenInvariant> {
        let silent = || Failure::Temporary("the server does not respond".into());
        match &mut self.feed {
            Some((n, tail, missed)) if *n == server.n => {
                *missed = 0;
                server.feed(tail, &mut self.frames)?;
            }
            Some((.., missed)) if *missed < MISSED_TURNS_MAX => *missed += 1,
            Some(_) => self.frames.push_back(Err(silent())),
            None => {}
        }
        let event = match self.task.take() {
            Some((Request::Inspect(inspection), _)) if random.permille(700) => Event::Inspected(inspection.run(store)),
            Some((Request::Snapshot(request), _))
                if request.server == server.n && *snapshots < SNAPSHOTS_MAX && !server.is_ahead_of_log() =>
            {
                let download = server.download(&request, store);
                *snapshots += u32::from(matches!(download, Ok(Some(_))));
                Event::Snapshot(download)
            }
            Some((Request::Snapshot(_), MISSED_TURNS_MAX..)) => Event::Snapshot(Err(silent())),
            task => {
                self.task = task.map(|(request, waited)| (request, waited + 1));
                Event::Tick
            }
        };
        Ok([event].into_iter().chain(random.permille(3).then_some(Event::Stop)).collect())
    }

    /// Continues the process's turn until it has an outcome. Returns `None` once the turn is over.
    pub(super) fn run(
        &mut self,
        now: Now,
        server: &Server<'_>,
        store: &SimStore,
        random: &mut Stream,
        snapshots: &mut u32,
    ) -> Result<Option<Outcome>, BrokenInvariant> {
        if self.events.is_none() && now.mono_ms >= self.paused_until {
            self.events = Some(self.poll(server, store, random, snapshots)?);
        }
        let mut requests = Vec::new();
        loop {
            if store.take_kill() {
                return Ok(Some(Outcome::Exited(Ok(None))));
            }
            if let Some(result) = self.exit.take() {
                return Ok(Some(Outcome::Exited(result)));
            }
            let Some(event) = self.frames.pop_front().map(Event::Frame).or_else(|| self.events.as_mut()?.pop_front())
            else {
                self.events = None;
                return Ok(None);
            };
            self.step(now, store, event, &mut requests)?;
            let mut has_succeeded = matches!(self.exit, Some(Ok(_)));
            for request in requests.drain(..) {
                match request {
                    Request::Feed { server, after } => {
                        (self.feed, self.frames) = (Some((server, LogTail::new(after), 0)), VecDeque::new());
                        self.goal = None;
                    }
                    Request::Disconnect => (self.feed, self.frames) = Default::default(),
                    Request::Snapshot(_) | Request::Inspect(_) if self.task.is_some() => {
                        return fails("starts a second task", "its driver runs one at a time");
                    }
                    Request::Snapshot(_) | Request::Inspect(_) => self.task = Some((request, 0)),
                    Request::Report(is_success) => has_succeeded |= is_success,
                    Request::Note(_) => {}
                }
            }
            if let Some(point) = self.job.summary().last.filter(|_| has_succeeded) {
                return Ok(Some(Outcome::Reported(point)));
            }
        }
    }
}
