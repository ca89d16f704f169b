//! A blocking ZooKeeper client for the shell and the console, and the operations that both build on it.
//!
//! A [`Client`] has one session and one thread that reads from the server; any thread may send requests. It uses the
//! codec and the session of `quorate-core`, because a third-party client library would add a second implementation of the protocol and an
//! async runtime. This package must not depend on the daemon, the shell or the console.

mod address;
pub mod admin;
pub mod counters;
mod event;
pub mod export;
pub mod failure;
pub mod four_letter;
pub mod frame_limit;
mod frames;
pub mod health;
pub mod import;
mod keeper;
pub mod leaves;
mod link;
pub mod paths;
pub mod probe;
mod requests;
pub mod restore;
mod sasl;
pub mod subtree;
pub mod terminal;
mod wire;

use std::collections::VecDeque;
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::client::session::Session;
use quorate_core::client::watches::WatchKind;
use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::frame;
use quorate_core::wire::client::{ReplyHeader, Request, RequestHeader};
use quorate_tls::ClientTls;

pub use address::Address;
pub use event::{EventType, KeeperState, WatchedEvent, WatcherType};
use keeper::Extensions;
pub use requests::{CreateMode, Write};
pub use sasl::Login;
use wire::Wire;

/// How long a request waits for a connection while servers are reachable but not serving, as during a leader election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long [`Client::close`] waits for the server to confirm that the session is closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of pipelined requests in flight.
const WINDOW: usize = 128;
/// Queued requests are written as soon as they have this many bytes.
const UNSENT_MAX: usize = 64 << 10;

/// The settings of a client connection.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The servers and the chroot.
    pub address: Address,
    /// The session timeout to request.
    pub timeout: Duration,
    /// Whether to accept a read-only server, which has no quorum.
    pub read_only: bool,
    /// The SASL credentials with which every connection is authenticated, if any.
    pub login: Option<Login>,
    /// The TLS settings, or `None` for plain text.
    pub security: Option<Arc<ClientTls>>,
}

/// The connection state of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The client is connecting or reconnecting.
    Connecting,
    /// The client is connected and can read and write.
    Connected,
    /// The client is connected to a server without a quorum, and can only read.
    ConnectedReadOnly,
    /// The session was closed, has expired, or failed to authenticate.
    Closed,
}

impl Phase {
    /// Returns the name that the shell's prompt shows for this state.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Connecting => "CONNECTING",
            Self::Connected => "CONNECTED",
            Self::ConnectedReadOnly => "CONNECTEDREADONLY",
            Self::Closed => "CLOSED",
        }
    }
}

/// The reason why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Error {
    /// The server responded with an error code.
    Refused(ErrorCode),
    /// No server is reachable, or the connection was lost. The request may or may not have been applied.
    Lost(String),
    /// The session was closed or has expired.
    Closed,
    /// The session is closed because SASL authentication failed.
    AuthFailed(String),
    /// The path or another argument is invalid, so the request was not sent.
    Invalid(String),
}

/// A successful response.
#[derive(Debug)]
struct Reply {
    /// The reply header followed by the body.
    frame: Vec<u8>,
}

impl Reply {
    fn body(&self) -> &[u8] {
        &self.frame[ReplyHeader::LEN..]
    }
}

type ReplyResult = Result<Reply, Error>;

/// The state that callers share with the session thread.
struct State {
    phase: Phase,
    /// Whether the session is being closed, so that the session thread must not reconnect.
    closing: bool,
    /// The number of connection rounds in which every server failed.
    rounds: u64,
    /// The errors of the last failed round, or the reason why the connection was lost.
    why: String,
    /// Whether a server is reachable or was connected recently, and so may serve again soon.
    may_serve_soon: bool,
    /// The reason why SASL authentication failed, if it did.
    refused: Option<String>,
    stream: Option<Wire>,
    /// The requests that are queued, so that one system call writes many.
    unsent: Vec<u8>,
    last_sent: Instant,
    /// The tag of a request is the channel for its response.
    session: Session<SyncSender<ReplyResult>>,
    logins: VecDeque<Sender<ErrorCode>>,
    extensions: Extensions,
}

impl State {
    /// Writes to the server, after the queued requests.
    fn write(&mut self, bytes: &[u8]) {
        self.unsent.extend_from_slice(bytes);
        self.flush();
    }

    /// Writes the queued requests. On failure it shuts the socket down, so that the session thread notices and
    /// reconnects.
    fn flush(&mut self) {
        if self.unsent.is_empty() {
            return;
        }
        self.last_sent = Instant::now();
        if let Some(stream) = &self.stream
            && stream.write_all(&self.unsent).is_err()
        {
            stream.shutdown();
        }
        self.unsent.clear();
        self.unsent.shrink_to(4 * UNSENT_MAX);
    }

    /// Writes the request that `encode` produces for an xid, and returns the channel on which its response arrives.
    fn submit(
        &mut self,
        encode: impl FnOnce(i32, &mut Vec<u8>),
        watch: Option<(WatchKind, String)>,
    ) -> Receiver<ReplyResult> {
        let receiver = self.queue(encode, watch);
        self.flush();
        receiver
    }

    /// Like [`State::submit`], but the request may wait for the next [`State::flush`].
    fn queue(
        &mut self,
        encode: impl FnOnce(i32, &mut Vec<u8>),
        watch: Option<(WatchKind, String)>,
    ) -> Receiver<ReplyResult> {
        match self.phase {
            Phase::Connected | Phase::ConnectedReadOnly => {}
            Phase::Connecting => return failed(Error::Lost(self.why.clone())),
            Phase::Closed => return failed(self.closed_error()),
        }
        let (answer, receiver) = mpsc::sync_channel(1);
        encode(self.session.submit(answer, watch), &mut self.unsent);
        self.extensions.on_request();
        if self.unsent.len() >= UNSENT_MAX {
            self.flush();
        }
        receiver
    }

    /// Returns the error for requests on a session that has ended.
    fn closed_error(&self) -> Error {
        self.refused.clone().map_or(Error::Closed, Error::AuthFailed)
    }

    fn login(&mut self, scheme: &str, auth: &[u8]) {
        Session::<()>::authenticate(scheme, auth, &mut self.unsent);
        self.flush();
    }
}

struct Shared {
    settings: Settings,
    listener: Box<dyn Fn(WatchedEvent) + Send + Sync>,
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the session because SASL authentication failed.
    fn fail_authentication(&self, why: String) {
        let mut state = self.lock();
        state.phase = Phase::Closed;
        state.refused = Some(why);
        drop(state);
        self.changed.notify_all();
        (self.listener)(WatchedEvent::session(KeeperState::AuthFailed));
    }

    /// Locks the state after waiting for a connection. It gives up after a failed round over all servers, or, if a
    /// server may serve soon, after the election timeout.
    fn settled(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        let (round, until) = (state.rounds, Instant::now() + ELECTION_TIMEOUT);
        while state.phase == Phase::Connecting {
            let remaining = until.saturating_duration_since(Instant::now());
            if state.rounds > round && (!state.may_serve_soon || remaining.is_zero()) {
                break;
            }
            // No timeout is needed: every connection round is bounded and notifies this condition variable.
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state
    }
}

/// A handle to a ZooKeeper session. Clones share the session.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    chroot: Arc<str>,
}

impl Client {
    /// Starts connecting in the background; requests wait for the connection. The session thread calls `listener` for
    /// each event, before it delivers any response that followed the event.
    pub fn connect(settings: Settings, listener: Box<dyn Fn(WatchedEvent) + Send + Sync>) -> Result<Self, String> {
        Self::begin(settings, listener, Session::new(SessionId::NONE, [0; 16]))
    }

    /// Attaches to another client's session, which closes that client's connection.
    pub fn take_over(settings: Settings, session: SessionId, password: [u8; 16]) -> Result<Self, String> {
        Self::begin(settings, Box::new(|_| {}), Session::new(session, password))
    }

    fn begin(
        settings: Settings,
        listener: Box<dyn Fn(WatchedEvent) + Send + Sync>,
        session: Session<SyncSender<ReplyResult>>,
    ) -> Result<Self, String> {
        let state = State {
            phase: Phase::Connecting,
            closing: false,
            rounds: 0,
            why: String::new(),
            may_serve_soon: false,
            refused: None,
            stream: None,
            unsent: Vec::new(),
            last_sent: Instant::now(),
            session,
            logins: VecDeque::new(),
            extensions: Extensions::default(),
        };
        let chroot = Arc::from(settings.address.chroot.as_str());
        let shared = Arc::new(Shared { settings, listener, state: Mutex::new(state), changed: Condvar::new() });
        let reader = Arc::clone(&shared);
        let thread = thread::Builder::new().name("session".into()).spawn(move || link::run(&reader));
        thread.map_err(|e| format!("cannot start the session thread: {e}"))?;
        Ok(Self { shared, chroot })
    }

    /// Returns a handle to the same session without the chroot, for access to quotas and the ensemble's configuration.
    pub fn at_root(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), chroot: Arc::from("") }
    }

    /// Returns the last zxid that a server has reported to this client.
    pub fn seen(&self) -> Zxid {
        self.shared.lock().session.seen()
    }

    /// Returns the chroot, or an empty string if there is none.
    pub fn chroot(&self) -> &str {
        &self.chroot
    }

    /// Returns the current connection state.
    pub fn phase(&self) -> Phase {
        self.shared.lock().phase
    }

    /// Blocks until the client is connected. Fails if the timeout elapses or the session has ended.
    pub fn wait_for_connection(&self, timeout: Duration) -> Result<(), Error> {
        let until = Instant::now() + timeout;
        let mut state = self.shared.lock();
        while state.phase == Phase::Connecting {
            let rest = until.saturating_duration_since(Instant::now());
            if rest.is_zero() {
                return Err(Error::Lost(state.why.clone()));
            }
            state = self.shared.changed.wait_timeout(state, rest).unwrap_or_else(PoisonError::into_inner).0;
        }
        if state.phase == Phase::Closed { Err(state.closed_error()) } else { Ok(()) }
    }

    /// Sends a request and returns the channel on which its response arrives.
    fn send(&self, request: &Request<'_>, watch: Option<(WatchKind, String)>) -> Receiver<ReplyResult> {
        let receiver = self.queue(request, watch);
        self.flush();
        receiver
    }

    /// Like [`Client::send`], but the request may wait for the next [`Client::flush`].
    fn queue(&self, request: &Request<'_>, watch: Option<(WatchKind, String)>) -> Receiver<ReplyResult> {
        match self.settled_for(request) {
            Ok(mut state) => state.queue(|xid, bytes| request.encode(xid, bytes), watch),
            Err(error) => failed(error),
        }
    }

    /// Like [`Client::queue`], for a write whose body is already encoded.
    fn queue_write(&self, op: i32, body: &[u8]) -> Receiver<ReplyResult> {
        let encode = |xid, bytes: &mut Vec<u8>| {
            frame(bytes, |bytes| {
                RequestHeader { xid, op }.encode(bytes);
                bytes.extend_from_slice(body);
            });
        };
        // Every dialect suits every write.
        match self.settled_for(&Request::Multi(Vec::new())) {
            Ok(mut state) => state.queue(encode, None),
            Err(error) => failed(error),
        }
    }

    fn flush(&self) {
        self.shared.lock().flush();
    }

    fn call(&self, request: &Request<'_>, watch: Option<(WatchKind, String)>) -> ReplyResult {
        receive(&self.send(request, watch))
    }

    /// Sends the request that `queue` queues for each item. `take` receives the responses in order, and stops the loop
    /// by returning an error. Half a window costs one write and one wake-up.
    fn pipeline<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        mut queue: impl FnMut(&Self, &T) -> Receiver<ReplyResult>,
        mut take: impl FnMut(T, ReplyResult) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut requests = items.into_iter().fuse().map(|item| (queue(self, &item), item));
        let mut older = Vec::new();
        loop {
            let newer: Vec<_> = requests.by_ref().take(WINDOW / 2).collect();
            self.flush();
            if let Some((receiver, item)) = older.pop() {
                let last = receive(&receiver);
                older.into_iter().try_for_each(|(receiver, item)| take(item, receive(&receiver)))?;
                take(item, last)?;
            }
            if newer.is_empty() {
                return Ok(());
            }
            older = newer;
        }
    }

    /// Authenticates with `addauth`, on this connection and on every later one.
    pub fn login(&self, scheme: &str, auth: &[u8]) -> Result<(), Error> {
        let (answer, receiver) = mpsc::channel();
        let mut state = self.shared.settled();
        match state.phase {
            Phase::Connected | Phase::ConnectedReadOnly => {}
            Phase::Connecting => return Err(Error::Lost(state.why.clone())),
            Phase::Closed => return Err(state.closed_error()),
        }
        state.logins.push_back(answer);
        state.login(scheme, auth);
        drop(state);
        match receiver.recv() {
            Ok(ErrorCode::Ok) => {
                self.shared.lock().session.identities.push((scheme.to_owned(), auth.to_owned()));
                Ok(())
            }
            Ok(refused) => Err(Error::Refused(refused)),
            Err(_) => Err(Error::Lost("the connection was closed".to_owned())),
        }
    }

    /// Closes the session, which deletes its ephemeral znodes.
    pub fn close(&self) {
        let mut state = self.shared.lock();
        if state.phase == Phase::Closed {
            return;
        }
        state.closing = true;
        let connected = state.phase != Phase::Connecting;
        drop(state);
        if connected {
            // If the server does not respond, the session expires after its timeout instead.
            let _ = self.send(&Request::CloseSession, None).recv_timeout(CLOSE_TIMEOUT);
        }
        let mut state = self.shared.lock();
        state.phase = Phase::Closed;
        if let Some(stream) = state.stream.take() {
            stream.shutdown();
        }
        drop(state);
        self.shared.changed.notify_all();
        (self.shared.listener)(WatchedEvent::session(KeeperState::Closed));
    }
}

/// Returns the channel of a request that was not sent.
fn failed(error: Error) -> Receiver<ReplyResult> {
    let (answer, receiver) = mpsc::channel();
    // This cannot fail, because the receiver is still in scope.
    let _ = answer.send(Err(error));
    receiver
}

fn receive(receiver: &Receiver<ReplyResult>) -> ReplyResult {
    receiver.recv().unwrap_or_else(|_| Err(Error::Lost("the connection was closed".to_owned())))
}
