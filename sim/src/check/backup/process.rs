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
use crate::check::proposals::{ProposalTree, ROOT};
use crate::check::{BrokenInvariant, Checked};
use crate::disk::SimDisk;
use crate::rng::Stream;

/// The size of a read from a log, in bytes. It is small, so that records often span chunks.
const CHUNK_BYTES: usize = 2048;
/// A request to a server fails after this many turns have gone to other servers.
const MISSED_TURNS_MAX: u32 = 12;

/// The server whose turn it is.
pub(super) struct Server<'a> {
    pub(super) proposals: &'a ProposalTree,
    pub(super) n: usize,
    pub(super) peer: &'a Peer,
    pub(super) disk: &'a SimDisk,
    pub(super) wall_ms: Millis,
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
        while tail.after() < status.committed {
            let mut after = tail.after();
            match tail.read(&status, &mut self) {
                Ok(records) => {
                    records.first().map(|record| transmit(&Frame::Transaction(record.clone()))).transpose()?;
                    for record in records {
                        self.check_record(&record, std::mem::replace(&mut after, record.zxid))?;
                        frames.push_back(Ok(Frame::Transaction(record)));
                    }
                }
                Err(error) => {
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
    /// The server whose feed is open, the position in it, and the turns that it has missed.
    feed: Option<(usize, LogTail, u32)>,
    frames: VecDeque<Result<Frame, Failure>>,
    /// The request that runs in the background, and the turns that it has waited.
    task: Option<(Request, u32)>,
    /// The other events of this turn, if it has begun.
    events: Option<VecDeque<Event>>,
    exit: Option<Result<Option<Summary>, Error>>,
}

impl Process {
    pub(super) fn new(settings: Settings, now: Now) -> Self {
        let (follows, job) = (settings.follow, Job::new(settings, now));
        let (feed, frames, task, events, exit) = Default::default();
        Self { job, follows, paused_until: 0, feed, frames, task, events, exit }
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
            Some((Request::Snapshot(request), _)) if request.server == server.n && *snapshots < SNAPSHOTS_MAX => {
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
            let result = self.job.step(now, store, event, &mut requests);
            let mut has_succeeded = matches!(result, Some(Ok(_)));
            self.exit = result.map(|result| result.map(Some));
            for request in requests.drain(..) {
                match request {
                    Request::Feed { server, after } => {
                        (self.feed, self.frames) = (Some((server, LogTail::new(after), 0)), VecDeque::new());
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
