//! The admin commands `transactions` and `changes`, which stream committed transactions (docs/protocol/backup.md 2).
//!
//! A stream asks the server's thread only for its [`Status`], and reads the log files on the handler's thread. It holds
//! one chunk or transaction at a time, so a slow reader costs no client latency; the log may be purged under it.

mod changes;
mod confirm;
mod files;
mod visibility;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use quorate_config::ServerConfig;
use quorate_core::backup::{Frame, LogTail, Status, TailError};
use quorate_core::ids::{Position, Zxid};
use quorate_core::lineage::Evidence;
use quorate_core::peer::OwnSyncs;
use quorate_core::tree::acl;
use quorate_core::wire::records::Id;
use quorate_core::wire::txnlog::Record;
use quorate_support::position;

pub(super) use self::changes::changes;
use self::confirm::Confirmation;
use self::files::Files;
use self::visibility::Visibility;
use super::access::{self, Caller, Denial};
use super::body::{CHUNK_BYTES, Sink};
use super::lock;
use super::query::QueryClient;
use super::request::{Content, Request, Response};
use crate::host::AdminAction;
use crate::memory::{Account, Budget, Reservation};
use crate::status::peer::PeerStatusProvider;

/// How long a stream that has caught up waits before it looks for new transactions.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time for which a stream reads without a new status. Each status also checks the permissions again.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of open streams of each command in each [`Group`]. The commands count separately, so that
/// `changes` cannot stop backups.
const STREAMS_MAX: usize = 16;
/// The transactions that the streams of one group are sending may take 1/N of the memory limit.
const RECORDS_DIVISOR: u64 = 64;
/// The [`Visibility`] of all streams of one group may take 1/N of the memory limit.
const ACLS_DIVISOR: u64 = 32;
/// Decoding and formatting a transaction is assumed to take this many times its size.
const FORMATTING_FACTOR: usize = 8;

/// What the streams of one server share.
pub(super) struct Feeds {
    config: Arc<ServerConfig>,
    memory: Arc<Account>,
    query_client: Mutex<QueryClient>,
    /// The groups of the super user, of known users and of all other callers.
    groups: [Arc<Group>; 3],
}

/// The limits of one group of callers. No group can use up those of another.
struct Group {
    /// The number of open streams of each [`Kind`].
    open: [AtomicUsize; 2],
    records: Arc<Budget>,
    acls: Arc<Budget>,
    /// Held while transactions are read, because their size is known only afterwards.
    reading: Mutex<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Transactions,
    Changes,
}

/// Why a stream ends.
enum End {
    /// The caller has disconnected, or has everything that it asked for.
    Closed,
    Unavailable(String),
    Interrupted(String),
    Denied(String),
}

/// The format of a stream.
trait Output {
    /// Reports the server's status. `position` is the last transaction that was handled.
    fn status(&mut self, status: &Status, position: Zxid) -> Result<(), End>;
    /// Reports what identifies the history of the next status, if the format has a place for that.
    fn evidence(&mut self, _: Evidence) -> Result<(), End> {
        Ok(())
    }
    /// Handles consecutive transactions, and applies them to the stream's [`Visibility`].
    fn records(&mut self, stream: &mut Stream, records: &[Record]) -> Result<(), End>;
}

/// One open stream.
struct Stream {
    feeds: Arc<Feeds>,
    group: Arc<Group>,
    kind: Kind,
    /// The root of the wanted subtree, without a trailing slash.
    root: String,
    ids: Arc<[Id<'static>]>,
    files: Files,
    /// The memory of the transactions that were read last.
    memory: Reservation,
    /// The memory that the next transactions are known to need, in bytes.
    needed: usize,
    /// Which znodes the caller may not read, as of the stream's position. `None` if the caller may read everything.
    visibility: Option<Visibility>,
    confirmation: Confirmation,
}

impl Feeds {
    pub(super) fn new(config: Arc<ServerConfig>, query_client: QueryClient) -> Self {
        let memory = Arc::clone(query_client.memory());
        let groups = std::array::from_fn(|_| {
            let [records, acls] = [RECORDS_DIVISOR, ACLS_DIVISOR].map(|n| Budget::essential(&memory, n));
            Arc::new(Group { open: Default::default(), records, acls, reading: Mutex::default() })
        });
        Self { config, memory, query_client: Mutex::new(query_client), groups }
    }
}

impl From<End> for Denial {
    fn from(end: End) -> Self {
        match end {
            End::Closed => Self::new(503, "the stream is closed"),
            End::Unavailable(why) => Self::new(410, why),
            End::Interrupted(why) => Self::new(503, why),
            End::Denied(why) => Self::new(403, why),
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.group.open[self.kind as usize].fetch_sub(1, Ordering::Relaxed);
    }
}

impl Stream {
    fn open(feeds: &Arc<Feeds>, kind: Kind, root: &str, caller: &Caller) -> Result<Self, Denial> {
        if !feeds.config.http.snapshots {
            return Err(Denial::new(403, "this server does not send its data over HTTP: admin.snapshot.enabled=false"));
        }
        let (group, whom) = match (caller.is_super(), caller.is_known()) {
            (true, _) => (&feeds.groups[0], "the super user"),
            (false, true) => (&feeds.groups[1], "known users"),
            (false, false) => (&feeds.groups[2], "callers without known credentials"),
        };
        let others = group.open[kind as usize].fetch_add(1, Ordering::Relaxed);
        let stream = Self {
            feeds: Arc::clone(feeds),
            group: Arc::clone(group),
            kind,
            root: root.trim_end_matches('/').to_owned(),
            ids: Arc::clone(&caller.ids),
            files: Files::of(&feeds.config),
            memory: Reservation::of(&group.records),
            needed: 0,
            visibility: None,
            confirmation: Confirmation::default(),
        };
        if others >= STREAMS_MAX {
            return Err(Denial::new(503, format!("this server already sends {STREAMS_MAX} such streams to {whom}")));
        }
        Ok(stream)
    }

    fn ask<T: Send + 'static>(
        &self,
        action: AdminAction,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
    ) -> Result<T, End> {
        let answer = lock(&self.feeds.query_client).ask_and_do(action, query);
        answer.map_err(|_| End::Interrupted("the server's event loop is not responding".to_owned()))
    }

    /// Returns the server's status, and whether the caller may read everything regardless of the ACLs of znodes.
    fn local_status(&self) -> Result<(Status, bool), End> {
        self.query_status(AdminAction::Nothing).map(|(status, reads_everything, ..)| (status, reads_everything))
    }

    /// Like [`Stream::local_status`], but `committed` covers every write that was acknowledged before `time`.
    fn confirmed_status(&mut self) -> Result<(Status, bool, Evidence), End> {
        let mut pause = Duration::from_millis(1);
        loop {
            let asked_at = Instant::now();
            let (status, reads_everything, syncs, evidence) = self.query_status(self.confirmation.action())?;
            if let Some(time) = self.confirmation.update(asked_at, status.time, syncs)? {
                return Ok((Status { time, ..status }, reads_everything, evidence));
            }
            thread::sleep(pause);
            pause = POLL_INTERVAL.min(2 * pause);
        }
    }

    /// Returns the status for the stream's [`Output`]. The lines of `changes` do not show its time.
    fn status(&mut self, output: &mut dyn Output) -> Result<(Status, bool), End> {
        if self.kind == Kind::Changes {
            return self.local_status();
        }
        let (status, reads_everything, evidence) = self.confirmed_status()?;
        output.evidence(evidence).map(|()| (status, reads_everything))
    }

    fn query_status(&self, action: AdminAction) -> Result<(Status, bool, OwnSyncs, Evidence), End> {
        let (ids, kind) = (Arc::clone(&self.ids), self.kind);
        self.ask(action, move |source| {
            let status = source.peer.backup_status(source.now).map_err(|why| End::Interrupted(why.to_owned()))?;
            let (tree, auth) = (source.peer.tree(), &source.peer.config().features.auth);
            if kind == Kind::Transactions && !access::controls_root(tree, &ids, auth) {
                return Err(End::Denied(access::NEEDS_ROOT.to_owned()));
            }
            // A restricted root ACL is an explicit permission to take backups.
            let is_appointed = kind == Kind::Transactions && !access::controls_root(tree, &[], auth);
            let reads_everything = is_appointed || auth.skip_acl || acl::is_super(&ids);
            Ok((status, reads_everything, source.peer.own_syncs(), source.peer.history_evidence()))
        })?
    }

    fn unavailable(&self, after: Zxid) -> End {
        let oldest =
            self.files.snapshots().unwrap_or_default().into_iter().map(|(zxid, _)| zxid).find(|at| *at > after);
        let hint = oldest.map(|zxid| format!("; it can start after {zxid}")).unwrap_or_default();
        End::Unavailable(format!("the transactions after {after} are no longer in this server's log{hint}"))
    }

    /// Reads the next transactions. It returns none, after a pause, while other streams hold the memory for them.
    fn read(&mut self, tail: &mut LogTail, status: &Status, after: Zxid) -> Result<Vec<Record>, End> {
        if self.memory.resize(self.needed) {
            let (group, mut next) = (Arc::clone(&self.group), tail.clone());
            let _reading = lock(&group.reading);
            let records = next.read(status, &mut self.files).map_err(|error| match error {
                TailError::Unavailable => self.unavailable(next.after().max(after)),
                TailError::Io(why) => End::Interrupted(why),
            })?;
            self.needed = FORMATTING_FACTOR * records.iter().map(|record| record.payload.len()).max().unwrap_or(0);
            if self.memory.resize(self.needed) {
                (*tail, self.needed) = (next, 0);
                return Ok(records);
            }
        }
        self.memory.resize(0);
        thread::sleep(POLL_INTERVAL);
        Ok(Vec::new())
    }

    /// Reads the log up to the last committed transaction, for the ACLs that also protect earlier changes.
    fn look_ahead(
        &mut self,
        ahead: &mut LogTail,
        status: &Status,
        keep_alive: &mut dyn FnMut() -> Result<(), End>,
    ) -> Result<(), End> {
        let mut last_sign = Instant::now();
        while ahead.after() < status.committed {
            let records = self.read(ahead, status, ahead.after())?;
            if let Some(visibility) = &mut self.visibility {
                records.iter().try_for_each(|record| visibility.foresee(record))?;
            }
            if last_sign.elapsed() >= STATUS_INTERVAL {
                drop(records);
                self.memory.resize(0);
                keep_alive()?;
                last_sign = Instant::now();
            }
        }
        Ok(())
    }

    /// Sends the transactions after `after` until the stream ends.
    fn run(&mut self, after: Zxid, output: &mut dyn Output) -> Result<(), End> {
        let (status, reads_everything) = self.status(output)?;
        output.status(&status, after)?;
        let mut tail = LogTail::new(after);
        if !reads_everything {
            // The log does not say who may read a change, so the ACLs are followed from an earlier snapshot.
            let (start, visibility) = Visibility::load(self, after, &mut || output.status(&status, after))?;
            tail = LogTail::new(start);
            self.visibility = Some(visibility);
        }
        let mut ahead = (self.kind == Kind::Changes && !reads_everything).then(|| LogTail::new(after));
        let mut handled = tail.after();
        loop {
            let (status, reads_everything) = self.status(output)?;
            if !reads_everything && self.visibility.is_none() {
                return Err(End::Interrupted("the ACL of / has changed".to_owned()));
            }
            output.status(&status, tail.after().max(after))?;
            if let Some(ahead) = &mut ahead {
                self.look_ahead(ahead, &status, &mut || output.status(&status, tail.after().max(after)))?;
            }
            let began = Instant::now();
            while tail.after() < status.committed && began.elapsed() < STATUS_INTERVAL {
                let mut records = self.read(&mut tail, &status, after)?;
                // A backup compares the transaction at its position with its own copy. Who may see that transaction is
                // known only from the ACLs before it.
                let repeats = self.kind == Kind::Transactions && (handled < after || self.visibility.is_none());
                records.retain(|record| {
                    let is_new = record.zxid > handled;
                    let is_sent =
                        (is_new && record.zxid > after) || (repeats && record.zxid == after && handled <= after);
                    if let Some(visibility) = self.visibility.as_mut().filter(|_| is_new && !is_sent) {
                        visibility.skip(record);
                    }
                    is_sent
                });
                handled = tail.after();
                output.records(self, &records)?;
                self.visibility.as_mut().map_or(Ok(()), Visibility::check_memory)?;
            }
            self.memory.resize(0);
            if tail.after() >= status.committed {
                self.visibility.iter_mut().for_each(Visibility::caught_up);
                thread::sleep(POLL_INTERVAL);
            }
        }
    }
}

/// Sends copies of small parts, so that the connection's queue does not keep a large buffer alive.
fn send(sink: &Sink, bytes: &[u8]) -> Result<(), End> {
    bytes.chunks(CHUNK_BYTES).try_for_each(|chunk| sink.send(chunk.to_vec())).map_err(|_| End::Closed)
}

fn streamed(content_type: &str, produce: impl FnOnce(&Sink) + Send + 'static) -> Response {
    let content = Content::Stream { length: None, produce: Box::new(produce) };
    Response { status: 200, headers: format!("Content-Type: {content_type}\r\n"), content }
}

/// Returns the parameter `after`, which is a zxid in hexadecimal or decimal, or a position of the change stream.
///
/// The checksum of a position may also come as the parameter `origin`, which servers without positions ignore.
fn start(request: &Request) -> Result<Option<Position>, Denial> {
    let zxid = |text: &str| {
        let number = text.strip_prefix("0x").map_or_else(|| text.parse(), |digits| i64::from_str_radix(digits, 16));
        number.ok().filter(|number| *number >= 0).map(Zxid)
    };
    let Some(after) = request.parameter("after") else { return Ok(None) };
    let text = request.parameter("origin").map_or_else(|| after.to_owned(), |origin| format!("{after}:{origin}"));
    let why = "the parameter after must be a zxid such as 0x100000003, or a position such as 0x100000003:5e1f09c2";
    position::parse(&text, zxid).map(Some).ok_or_else(|| Denial::new(400, why))
}

/// The binary stream that backups read.
struct Frames<'a> {
    sink: &'a Sink,
    /// The frame of evidence that was sent last, or `None` if the caller wants none.
    evidence: Option<Vec<u8>>,
}

impl Frames<'_> {
    fn send(&self, frames: impl IntoIterator<Item = Frame>) -> Result<(), End> {
        let mut bytes = Vec::new();
        frames.into_iter().for_each(|frame| frame.encode(&mut bytes));
        send(self.sink, &bytes)
    }
}

impl Output for Frames<'_> {
    fn status(&mut self, status: &Status, _: Zxid) -> Result<(), End> {
        self.send([Frame::Status(status.clone())])
    }

    fn evidence(&mut self, evidence: Evidence) -> Result<(), End> {
        let mut bytes = Vec::new();
        Frame::Evidence(evidence).encode(&mut bytes);
        let Some(sent) = self.evidence.as_mut().filter(|sent| **sent != bytes) else { return Ok(()) };
        *sent = bytes;
        send(self.sink, sent)
    }

    fn records(&mut self, stream: &mut Stream, records: &[Record]) -> Result<(), End> {
        if let Some(visibility) = &mut stream.visibility
            && !records.iter().all(|record| visibility.reveals_nothing(record))
        {
            return Err(End::Denied(access::HIDDEN_DATA.to_owned()));
        }
        self.send(records.iter().cloned().map(Frame::Transaction))
    }
}

/// Handles the command `transactions`. Without the parameter `after`, it sends one status.
pub(super) fn transactions(feeds: &Arc<Feeds>, request: &Request, caller: &Caller) -> Result<Response, Denial> {
    let after = start(request)?.map(|after| after.zxid);
    let wants_evidence = request.parameter("evidence").map_or(Ok(false), str::parse);
    let wants_evidence =
        wants_evidence.map_err(|_| Denial::new(400, "the parameter evidence must be true or false"))?;
    let mut stream = Stream::open(feeds, Kind::Transactions, "/", caller)?;
    stream.local_status()?;
    Ok(streamed("application/vnd.quorate.transactions.1", move |sink| {
        let mut frames = Frames { sink, evidence: wants_evidence.then(Vec::new) };
        let result = match after {
            Some(after) => stream.run(after, &mut frames),
            None => stream.status(&mut frames).and_then(|(status, _)| frames.status(&status, status.committed)),
        };
        let last = match result {
            Ok(()) | Err(End::Closed) => return,
            Err(End::Unavailable(why)) => Frame::Unavailable(why),
            Err(End::Interrupted(why)) => Frame::Interrupted(why),
            Err(End::Denied(why)) => Frame::Denied(why),
        };
        let _ = frames.send([last]);
    }))
}
