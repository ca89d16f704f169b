//! A client that writes to Quorate, ZooKeeper or etcd, each in its own protocol.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::client::{self as wire, ConnectRequest};

use crate::bench::frames::Frames;
use crate::bench::request::{ReplyHeader, Request};
use crate::bench::{VALUE, etcd};

/// The znode or key that is written. The root exists in every tree.
const PATH: &str = "/";
const LENGTH_BYTES: usize = 4;
const PING_XID: i32 = -2;

/// A ZooKeeper session, which outlives its connections.
#[derive(Debug)]
pub(crate) struct SessionState {
    timeout_ms: i32,
    id: SessionId,
    password: [u8; 16],
    /// The number of times that the session has expired and been replaced.
    pub(crate) expirations: u32,
}

impl SessionState {
    /// Returns the state before the first connection.
    pub(crate) const fn new(timeout_ms: i32) -> Self {
        Self { timeout_ms, id: SessionId(0), password: [0; 16], expirations: 0 }
    }
}

/// What a server has answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    /// The write with this number has succeeded.
    Written(u32),
    /// A write has failed, or the server has answered a ping.
    Other,
}

/// A connection to one server.
#[derive(Debug)]
pub(crate) enum Writer {
    ZooKeeper { frames: Frames, xid: i32 },
    Etcd(etcd::Connection),
}

impl Writer {
    /// Connects to Quorate or ZooKeeper, and creates or resumes the session.
    pub(crate) fn zookeeper(server: SocketAddr, session: &mut SessionState, timeout: Duration) -> io::Result<Self> {
        let mut frames = Frames::connect(server, timeout, LENGTH_BYTES, LENGTH_BYTES)?;
        let request = ConnectRequest {
            protocol: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout: session.timeout_ms,
            session: session.id,
            password: Some(&session.password),
            read_only: Some(false),
        };
        let mut bytes = Vec::new();
        request.encode(&mut bytes);
        frames.send(&bytes)?;
        let response = frames.receive(Instant::now() + timeout)?.ok_or(ErrorKind::TimedOut)?;
        let response = wire::ConnectResponse::decode(&response[LENGTH_BYTES..])
            .map_err(|_| io::Error::other("the server's response to the handshake is malformed"))?;
        (session.id, session.password) = (response.session, response.password);
        if response.timeout <= 0 {
            session.expirations += 1;
            return Err(io::Error::other("the session has expired"));
        }
        Ok(Self::ZooKeeper { frames, xid: 0 })
    }

    /// Sends a write, and returns its number on this connection.
    pub(crate) fn send(&mut self) -> io::Result<u32> {
        match self {
            Self::ZooKeeper { frames, xid } => {
                *xid += 1;
                let mut bytes = Vec::new();
                Request::Set(PATH, &VALUE).encode(*xid, &mut bytes);
                frames.send(&bytes).map(|()| xid.cast_unsigned())
            }
            Self::Etcd(connection) => connection.put(PATH, &VALUE),
        }
    }

    /// Keeps the session alive. etcd has none.
    pub(crate) fn ping(&mut self) -> io::Result<()> {
        let Self::ZooKeeper { frames, .. } = self else { return Ok(()) };
        let mut bytes = Vec::new();
        wire::Request::Ping.encode(PING_XID, &mut bytes);
        frames.send(&bytes)
    }

    /// Returns the next reply, or `None` if there is none by `deadline`.
    pub(crate) fn receive(&mut self, deadline: Instant) -> io::Result<Option<Reply>> {
        Ok(match self {
            Self::ZooKeeper { frames, .. } => {
                let Some(frame) = frames.receive(deadline)? else { return Ok(None) };
                let ReplyHeader { xid, err } = ReplyHeader::of(&frame[LENGTH_BYTES..])?;
                Some(if xid > 0 && err == 0 { Reply::Written(xid.cast_unsigned()) } else { Reply::Other })
            }
            Self::Etcd(connection) => connection
                .receive(deadline)?
                .map(|response| response.message.map_or(Reply::Other, |_| Reply::Written(response.call))),
        })
    }

    /// Sends a write and waits until it has succeeded. No other request may be in flight.
    pub(crate) fn write(&mut self, timeout: Duration) -> io::Result<()> {
        let number = self.send()?;
        match self.receive(Instant::now() + timeout)? {
            Some(reply) if reply == Reply::Written(number) => Ok(()),
            Some(_) => Err(io::Error::other("a write failed")),
            None => Err(io::Error::new(ErrorKind::TimedOut, "a write timed out")),
        }
    }
}
