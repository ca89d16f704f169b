//! A ZooKeeper client without I/O. The same application code runs over a socket (`quorate_net::ClientDriver`) and in a
//! simulation (`quorate_sim::simulation::Clients`).
//!
//! A [`Client`] keeps one session alive: it pings, moves to the next server when its own fails, and restores its
//! credentials and watches there. It never repeats a request.

#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod watches;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use crate::error::ErrorCode;
use crate::ids::{Millis, SessionId, Zxid};
use crate::wire::client::{ConnectResponse, EventKind, ReplyHeader, Request, Response, next_frame, xid};
use crate::wire::records::op;
use session::{Incoming, Session};
use watches::WatchKind;

/// The delay in ms before the next server is tried.
const RETRY_MS: Millis = 50;
/// The maximum size of a reply, in bytes. It is enough for the names of several million children.
#[doc(hidden)]
pub const REPLY_BYTES_MAX: usize = 256 << 20;

/// What a driver tells a [`Client`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Input<'a> {
    /// Time has passed. It is due at [`Client::next_deadline`], and harmless earlier.
    Tick,
    /// The connection is established.
    Opened,
    /// Bytes have arrived.
    Bytes(&'a [u8]),
    /// The connection has failed or was closed by the server.
    Closed,
}

/// What a driver must do for a [`Client`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Connect to the server with this index.
    Connect(usize),
    /// Send these bytes.
    Send(Vec<u8>),
    /// Close the connection, and report nothing more about it.
    Close,
}

/// What a [`Client`] tells the application.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A server has granted or resumed a session, so requests can be sent.
    Connected {
        /// The session, which owns the ephemeral znodes that this client creates.
        session: SessionId,
    },
    /// The connection is lost. The session may expire before the client is connected again.
    Disconnected,
    /// The session has expired, together with its ephemeral znodes and watches. The client opens a new one.
    Expired,
    /// A request was answered.
    Reply(Reply),
    /// The connection was lost before the reply, so the request may or may not have taken effect.
    Lost {
        /// The xid that [`Client::submit`] returned.
        xid: i32,
    },
    /// A watch has fired.
    Watch {
        /// What happened to the znode.
        kind: EventKind,
        /// The path of the znode.
        path: String,
    },
}

/// The reply to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    header: ReplyHeader,
    op: i32,
    body: Vec<u8>,
}

impl Reply {
    /// Returns the xid that [`Client::submit`] returned.
    #[must_use]
    pub const fn xid(&self) -> i32 {
        self.header.xid
    }

    /// Returns the zxid that the server had reached.
    #[must_use]
    pub const fn zxid(&self) -> Zxid {
        self.header.zxid
    }

    /// Returns the response, or the server's error. A body that cannot be decoded is a `MarshallingError`.
    pub fn result(&self) -> Result<Response<'_>, ErrorCode> {
        match self.header.err {
            ErrorCode::Ok => Response::decode(self.op, &self.body).map_err(|_| ErrorCode::MarshallingError),
            refused => Err(refused),
        }
    }
}

/// Why a request has no successful reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CallError {
    /// The server has refused it.
    Refused(ErrorCode),
    /// The connection was lost, so it may or may not have taken effect.
    ConnectionLoss,
    /// The session expired while the client waited for a connection. It was not sent, and a new session follows.
    SessionExpired,
}

impl core::fmt::Display for CallError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Refused(code) => write!(f, "the server has refused the request with {code}"),
            Self::ConnectionLoss => f.write_str("there is no connection, and the request may have taken effect"),
            Self::SessionExpired => f.write_str("the session has expired"),
        }
    }
}

impl core::error::Error for CallError {}

impl Event {
    /// Returns how this event ends the wait for the request `xid`, or for a connection if that is `None`.
    #[must_use]
    pub fn outcome_of(&self, xid: Option<i32>) -> Option<Result<Reply, CallError>> {
        match self {
            Self::Reply(reply) if Some(reply.xid()) == xid => {
                Some(reply.result().map(|_| reply.clone()).map_err(CallError::Refused))
            }
            Self::Lost { xid: lost } if Some(*lost) == xid => Some(Err(CallError::ConnectionLoss)),
            // The caller may rely on the session's ephemeral znodes, so the request must not run in the next one.
            Self::Expired if xid.is_none() => Some(Err(CallError::SessionExpired)),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// There is no connection until this time.
    Waiting(Millis),
    /// The client connects or waits for the response to its handshake, until this time.
    Connecting(Millis),
    /// The server was last heard, and last pinged, at these times.
    Connected { heard: Millis, pinged: Millis },
    /// The application has closed the session.
    Closed,
}

/// One session with an ensemble, as a state machine. Times are in ms of any monotonic clock.
#[derive(Debug)]
pub struct Client {
    /// The tag of a request is its opcode.
    session: Session<i32>,
    state: State,
    servers: usize,
    next_server: usize,
    wanted_ms: i32,
    /// The session timeout that a server has granted, or else the wanted one.
    timeout_ms: Millis,
    is_closing: bool,
    received: Vec<u8>,
    actions: VecDeque<Action>,
    events: VecDeque<Event>,
}

impl Client {
    /// Creates a client of `servers` servers. It connects at its first tick, to the server with the index
    /// `first % servers`.
    #[must_use]
    pub fn new(servers: usize, first: usize, session_timeout: Duration) -> Self {
        let (servers, wanted_ms) = (servers.max(1), session_timeout.as_millis().try_into().unwrap_or(i32::MAX));
        Self {
            session: Session::new(SessionId::NONE, [0; 16]),
            state: State::Waiting(0),
            servers,
            next_server: first % servers,
            wanted_ms,
            timeout_ms: wanted_ms.into(),
            is_closing: false,
            received: Vec::new(),
            actions: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Sends a request, and returns the xid of the [`Event::Reply`] or [`Event::Lost`] that follows. Returns `None`,
    /// and sends nothing, while the client is not connected. After `CloseSession` it stays disconnected.
    ///
    /// # Panics
    /// Panics for `Ping`, which the client sends by itself and which has no reply of its own.
    pub fn submit(&mut self, request: &Request<'_>) -> Option<i32> {
        assert!(*request != Request::Ping, "the client sends its own pings");
        if !matches!(self.state, State::Connected { .. }) || self.is_closing {
            return None;
        }
        match request {
            Request::Auth { scheme: Some(scheme), auth: Some(auth) } => {
                self.session.identities.push((String::from(&**scheme), auth.to_vec()));
            }
            Request::RemoveWatches { path: Some(path), kind } => _ = self.session.watches.remove(*kind, path),
            Request::CloseSession => self.is_closing = true,
            _ => {}
        }
        let xid = self.session.submit(request.op(), WatchKind::set_by(request));
        self.send(|_, out| request.encode(xid, out));
        Some(xid)
    }

    /// Returns the next event for the application.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns the next action for the driver, which must execute all of them after each input and each request.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Returns when the next [`Input::Tick`] is due, or `None` once the session is closed.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        match self.state {
            State::Waiting(until) | State::Connecting(until) => Some(until),
            State::Connected { heard, pinged } => Some((heard + 2 * self.third()).min(pinged + self.third())),
            State::Closed => None,
        }
    }

    /// Returns a third of the session timeout: the interval of pings, and half of the longest silence.
    fn third(&self) -> Millis {
        (self.timeout_ms / 3).max(1)
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Millis, input: Input<'_>) {
        match (input, self.state) {
            (Input::Tick, _) if self.next_deadline().is_none_or(|deadline| now < deadline) => {}
            (Input::Tick, State::Waiting(_)) => {
                self.actions.push_back(Action::Connect(self.next_server));
                self.next_server = (self.next_server + 1) % self.servers;
                self.state = State::Connecting(now + self.third());
            }
            (Input::Tick, State::Connected { heard, .. }) if now < heard + 2 * self.third() => {
                self.send(|_, out| Request::Ping.encode(xid::PING, out));
                self.state = State::Connected { heard, pinged: now };
            }
            (_, State::Waiting(_) | State::Closed) => {}
            (Input::Tick | Input::Closed, _) => self.disconnect(now),
            (Input::Opened, _) => {
                let wanted_ms = self.wanted_ms;
                self.send(|session, out| session.handshake(wanted_ms, false, out));
            }
            (Input::Bytes(bytes), _) => self.on_bytes(now, bytes),
        }
    }

    fn send(&mut self, encode: impl FnOnce(&mut Session<i32>, &mut Vec<u8>)) {
        let mut bytes = Vec::new();
        encode(&mut self.session, &mut bytes);
        self.actions.extend((!bytes.is_empty()).then_some(Action::Send(bytes)));
    }

    fn disconnect(&mut self, now: Millis) {
        self.actions.push_back(Action::Close);
        self.received.clear();
        self.events.extend(self.session.on_disconnect().map(|(xid, _)| Event::Lost { xid }));
        self.events.extend(matches!(self.state, State::Connected { .. }).then_some(Event::Disconnected));
        self.state = if self.is_closing { State::Closed } else { State::Waiting(now + RETRY_MS) };
    }

    fn on_bytes(&mut self, now: Millis, bytes: &[u8]) {
        let mut received = core::mem::take(&mut self.received);
        received.extend_from_slice(bytes);
        let mut start = 0;
        loop {
            match next_frame(&received[start..], REPLY_BYTES_MAX) {
                Ok(None) => break,
                Ok(Some(frame)) if self.on_frame(now, frame) => start += 4 + frame.len(),
                _ => return self.disconnect(now),
            }
        }
        received.drain(..start);
        self.received = received;
    }

    /// Returns whether the connection stays open.
    fn on_frame(&mut self, now: Millis, frame: &[u8]) -> bool {
        let State::Connected { heard, .. } = &mut self.state else { return self.on_handshake(now, frame) };
        *heard = now;
        match self.session.on_frame(frame) {
            Err(_) => return false,
            Ok(Incoming::Nothing | Incoming::Auth(ErrorCode::Ok)) => {}
            // The server closes the connection, and would do so with every further one.
            Ok(Incoming::Auth(_)) => self.session.identities.clear(),
            Ok(Incoming::Watch(kind, path, _)) => self.events.push_back(Event::Watch { kind, path }),
            Ok(Incoming::Reply(op, header)) => {
                self.events.push_back(Event::Reply(Reply { header, op, body: frame[ReplyHeader::LEN..].to_vec() }));
                return op != op::CLOSE_SESSION;
            }
        }
        true
    }

    fn on_handshake(&mut self, now: Millis, frame: &[u8]) -> bool {
        let Ok(response) = ConnectResponse::decode(frame) else { return false };
        if response.timeout <= 0 || response.session == SessionId::NONE {
            self.events.extend((self.session.id() != SessionId::NONE).then_some(Event::Expired));
            self.session.restart();
            return false;
        }
        self.timeout_ms = response.timeout.into();
        self.state = State::Connected { heard: now, pinged: now };
        self.send(|session, out| _ = session.on_granted(&response, out));
        self.events.push_back(Event::Connected { session: response.session });
        true
    }
}
