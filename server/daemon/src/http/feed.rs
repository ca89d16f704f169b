//! The admin commands `transactions` and `changes`, which stream committed transactions (docs/protocol/backup.md 2).
//! Only administrators get here, so no ACL is consulted.
//!
//! A stream asks the server's thread only for its [`Status`], and reads the log files on the handler's thread. It holds
//! one chunk or transaction at a time, so a slow reader costs no client latency; the log may be purged under it.

mod changes;
mod confirm;
mod files;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use quorate_config::ServerConfig;
use quorate_core::backup::{Frame, LogTail, Status, TailError};
use quorate_core::ids::{Position, Zxid};
use quorate_core::lineage::Evidence;
use quorate_core::peer::OwnSyncs;
use quorate_core::wire::txnlog::Record;
use quorate_support::position;

pub(super) use self::changes::changes;
use self::confirm::Confirmation;
use self::files::Files;
use super::access::Denial;
use super::body::{CHUNK_BYTES, Sink};
use super::lock;
use super::query::QueryClient;
use super::request::{Content, Request, Response};
use crate::host::AdminAction;
use crate::memory::{Budget, Reservation};

/// How long a stream that has caught up waits before it looks for new transactions.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time for which a stream reads without a new status.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of open streams of each command. The commands count separately, so that
/// `changes` cannot stop backups.
const STREAMS_MAX: usize = 16;
/// The transactions that the streams are sending may take 1/N of the memory limit.
const RECORDS_DIVISOR: u64 = 64;
/// Decoding and formatting a transaction is assumed to take this many times its size.
const FORMATTING_FACTOR: usize = 8;

/// What the streams of one server share.
pub(super) struct Feeds {
    config: Arc<ServerConfig>,
    query_client: Mutex<QueryClient>,
    /// The number of open streams of each [`Kind`].
    open: [AtomicUsize; 2],
    records: Arc<Budget>,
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
}

/// The format of a stream.
trait Output {
    /// Reports the server's status. `position` is the last transaction that was handled.
    fn status(&mut self, status: &Status, position: Zxid) -> Result<(), End>;
    /// Reports what identifies the history of the next status, if the format has a place for that.
    fn evidence(&mut self, _: Evidence) -> Result<(), End> {
        Ok(())
    }
    /// Handles consecutive transactions.
    fn records(&mut self, records: &[Record]) -> Result<(), End>;
}

/// One open stream.
struct Stream {
    feeds: Arc<Feeds>,
    kind: Kind,
    files: Files,
    /// The memory of the transactions that were read last.
    memory: Reservation,
    /// The memory that the next transactions are known to need, in bytes.
    needed: usize,
    confirmation: Confirmation,
}

impl Feeds {
    pub(super) fn new(config: Arc<ServerConfig>, query_client: QueryClient) -> Self {
        let records = Budget::essential(query_client.memory(), RECORDS_DIVISOR);
        let query_client = Mutex::new(query_client);
        Self { config, query_client, open: Default::default(), records, reading: Mutex::default() }
    }
}

impl From<End> for Denial {
    fn from(end: End) -> Self {
        match end {
            End::Closed => Self::new(503, "the stream is closed"),
            End::Unavailable(why) => Self::new(410, why),
            End::Interrupted(why) => Self::new(503, why),
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.feeds.open[self.kind as usize].fetch_sub(1, Ordering::Relaxed);
    }
}

impl Stream {
    fn open(feeds: &Arc<Feeds>, kind: Kind) -> Result<Self, Denial> {
        if !feeds.config.http.snapshots {
            return Err(Denial::new(403, "this server does not send its data over HTTP: admin.snapshot.enabled=false"));
        }
        let others = feeds.open[kind as usize].fetch_add(1, Ordering::Relaxed);
        let stream = Self {
            feeds: Arc::clone(feeds),
            kind,
            files: Files::of(&feeds.config),
            memory: Reservation::of(&feeds.records),
            needed: 0,
            confirmation: Confirmation::default(),
        };
        if others >= STREAMS_MAX {
            return Err(Denial::new(503, format!("this server already sends {STREAMS_MAX} such streams")));
        }
        Ok(stream)
    }

    fn local_status(&self) -> Result<Status, End> {
        self.query_status(AdminAction::Nothing).map(|(status, ..)| status)
    }

    /// Like [`Stream::local_status`], but `committed` covers every write that was acknowledged before `time`.
    fn confirmed_status(&mut self) -> Result<(Status, Evidence), End> {
        let mut pause = Duration::from_millis(1);
        loop {
            let asked_at = Instant::now();
            let (status, syncs, evidence) = self.query_status(self.confirmation.action())?;
            if let Some(time) = self.confirmation.update(asked_at, status.time, syncs)? {
                return Ok((Status { time, ..status }, evidence));
            }
            thread::sleep(pause);
            pause = POLL_INTERVAL.min(2 * pause);
        }
    }

    /// Returns the status for the stream's [`Output`]. The lines of `changes` do not show its time.
    fn status(&mut self, output: &mut dyn Output) -> Result<Status, End> {
        if self.kind == Kind::Changes {
            return self.local_status();
        }
        let (status, evidence) = self.confirmed_status()?;
        output.evidence(evidence).map(|()| status)
    }

    fn query_status(&self, action: AdminAction) -> Result<(Status, OwnSyncs, Evidence), End> {
        let answer = lock(&self.feeds.query_client).ask_and_do(action, |source| {
            let status = source.peer.backup_status(source.now).map_err(|why| End::Interrupted(why.to_owned()))?;
            Ok((status, source.peer.own_syncs(), source.peer.history_evidence()))
        });
        answer.map_err(|_| End::Interrupted("the server's event loop is not responding".to_owned()))?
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
            let (feeds, mut next) = (Arc::clone(&self.feeds), tail.clone());
            let _reading = lock(&feeds.reading);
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

    /// Sends the transactions after `after` until the stream ends.
    fn run(&mut self, after: Zxid, output: &mut dyn Output) -> Result<(), End> {
        let mut tail = LogTail::new(after);
        loop {
            let status = self.status(output)?;
            output.status(&status, tail.after())?;
            let began = Instant::now();
            while tail.after() < status.committed && began.elapsed() < STATUS_INTERVAL {
                let handled = tail.after();
                let mut records = self.read(&mut tail, &status, after)?;
                // A backup compares the transaction at its position with its own copy.
                let repeats = self.kind == Kind::Transactions && handled == after;
                records.retain(|record| record.zxid > handled || (repeats && record.zxid == after));
                output.records(&records)?;
            }
            self.memory.resize(0);
            if tail.after() >= status.committed {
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

    fn records(&mut self, records: &[Record]) -> Result<(), End> {
        self.send(records.iter().cloned().map(Frame::Transaction))
    }
}

/// Handles the command `transactions`. Without the parameter `after`, it sends one status.
pub(super) fn transactions(feeds: &Arc<Feeds>, request: &Request) -> Result<Response, Denial> {
    let after = start(request)?.map(|after| after.zxid);
    let wants_evidence = request.parameter("evidence").map_or(Ok(false), str::parse);
    let wants_evidence =
        wants_evidence.map_err(|_| Denial::new(400, "the parameter evidence must be true or false"))?;
    let mut stream = Stream::open(feeds, Kind::Transactions)?;
    stream.local_status()?;
    Ok(streamed("application/vnd.quorate.transactions.1", move |sink| {
        let mut frames = Frames { sink, evidence: wants_evidence.then(Vec::new) };
        let result = match after {
            Some(after) => stream.run(after, &mut frames),
            None => stream.status(&mut frames).and_then(|status| frames.status(&status, status.committed)),
        };
        let last = match result {
            Ok(()) | Err(End::Closed) => return,
            Err(End::Unavailable(why)) => Frame::Unavailable(why),
            Err(End::Interrupted(why)) => Frame::Interrupted(why),
        };
        let _ = frames.send([last]);
    }))
}
