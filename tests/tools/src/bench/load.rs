//! Generates pipelined load on several connections from one thread.

use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};

use crate::bench::client::Session;
use crate::bench::request::{ReplyHeader, Request};
use crate::bench::tls::Transport;
use crate::bench::{BenchSettings, VALUE};

/// The number of sets in one multi.
pub(crate) const MULTI: usize = 100;

/// The number of sets in one short multi.
pub(crate) const SHORT_MULTI: usize = 10;

/// The value that [`Kind::LargeSet`] writes.
const LARGE_VALUE: [u8; 1024] = [b'v'; 1024];

/// The number of children of [`WIDE`].
pub(crate) const WIDE_CHILDREN: u64 = 100_000;

/// The path of the znode with many children.
pub(crate) const WIDE: &str = "/wide";

/// The maximum number of bytes per read from a connection. It is sized to hold the small responses in flight.
const READ_BYTES: usize = 64 * 1024;

/// The xid before the first request. Workloads that alternate create and delete need their first xid to be divisible by
/// 4.
const FIRST_XID: i32 = 3;

/// The request that a load repeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Each connection reads its own znode.
    Get,
    /// Each connection writes its own znode.
    Set,
    /// Each request creates another znode, a thousand under each parent.
    Create,
    /// Each request creates the next leaf of a tree with 1,000 subtrees (see [`Load::leaf_of`]).
    Forest,
    /// Each request creates another child of [`WIDE`].
    Widen,
    /// Each connection lists the children of [`WIDE`].
    Children,
    /// Each connection alternates between writing and reading its own znode.
    SetAndGet,
    /// Each connection alternates between changing and listing the children of [`WIDE`].
    ChangeAndList,
    /// Each connection writes [`MULTI`] znodes of its own in one transaction.
    Multi,
    /// Each connection alternates between creating an ephemeral znode and deleting it.
    Ephemeral,
    /// Writes are scattered over this many znodes, named as [`Kind::Create`] names them.
    Scatter(u64),
    /// Each connection writes 1 KiB to its own znode.
    LargeSet,
    /// Each connection writes [`SHORT_MULTI`] znodes of its own in one transaction.
    ShortMulti,
}

impl Kind {
    /// Returns the number of connections and the number of requests in flight on each.
    const fn depth(self) -> (usize, usize) {
        match self {
            Self::Children | Self::ChangeAndList => (4, 1),
            Self::Multi => (16, 2),
            _ => (16, 16),
        }
    }

    /// Returns the minimum size of a valid response, in bytes.
    const fn min_response_bytes(self) -> usize {
        match self {
            Self::Children => WIDE_CHILDREN as usize * 15,
            Self::Multi | Self::ShortMulti => self.multi_sets() * 70,
            _ => 16,
        }
    }

    /// Returns the number of sets in each multi, or 0 if the load sends none.
    const fn multi_sets(self) -> usize {
        match self {
            Self::Multi => MULTI,
            Self::ShortMulti => SHORT_MULTI,
            _ => 0,
        }
    }
}

/// When a load stops sending requests. It always waits for the responses to requests in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Until {
    /// Stop after this duration.
    Elapsed(Duration),
    /// Stop once this many requests have been sent in total.
    Sent(u64),
}

/// A load generator whose connections stay open between runs.
#[derive(Debug)]
pub(crate) struct Load {
    poll: Poll,
    events: Events,
    connections: Vec<Connection>,
    kind: Kind,
    /// The total number of requests sent, which also numbers the next znode to create.
    sent: u64,
    answered: u64,
}

#[derive(Debug)]
struct Connection {
    stream: Transport,
    path: String,
    /// The paths that this connection's multi writes.
    below: Vec<String>,
    xid_sent: i32,
    xid_answered: i32,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl Load {
    /// Opens the connections, distributed over `servers`, and creates the znodes that they use.
    pub(crate) fn open(servers: &[SocketAddr], kind: Kind) -> io::Result<Self> {
        Self::open_by(servers, None, kind)
    }

    /// Opens TLS connections to `secure`. The znodes are created through `plain`, the same server's plaintext port.
    pub(crate) fn open_secure(plain: SocketAddr, secure: SocketAddr, kind: Kind) -> io::Result<Self> {
        Self::open_by(&[plain], Some(secure), kind)
    }

    fn open_by(servers: &[SocketAddr], secure: Option<SocketAddr>, kind: Kind) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mut connections = Vec::new();
        let (count, _) = kind.depth();
        for n in 0..count {
            let mut session = Session::open(servers[n % servers.len()])?;
            let path = format!("/bench-{n:02}");
            session.ensure(&path)?;
            let below: Vec<String> = (0..kind.multi_sets()).map(|m| format!("{path}/{m:02}")).collect();
            below.iter().try_for_each(|path| session.ensure(path))?;
            let mut stream = match secure {
                None => Transport::plain(session.into_stream())?,
                Some(secure) => Transport::tls(secure)?,
            };
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry().register(stream.socket(), Token(n), interest)?;
            let (input, output) = (Vec::new(), Vec::new());
            connections.push(Connection {
                stream,
                path,
                below,
                xid_sent: FIRST_XID,
                xid_answered: FIRST_XID,
                input,
                output,
            });
        }
        Ok(Self { poll, events: Events::with_capacity(count), connections, kind, sent: 0, answered: 0 })
    }

    /// Returns the path of the parent of the `n`th created znode.
    #[must_use]
    pub(crate) fn parent_of(n: u64) -> String {
        format!("/tree-{:04}", n / 1000)
    }

    /// Returns the path of the `n`th created znode.
    #[must_use]
    pub(crate) fn node_of(n: u64) -> String {
        format!("{}/node-{n:06}", Self::parent_of(n))
    }

    /// Maps `n` to an index below `znodes`, such that consecutive values of `n` are far apart.
    #[must_use]
    pub(crate) const fn scattered(n: u64, znodes: u64) -> u64 {
        n.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15) % znodes
    }

    /// Returns the total number of responses received.
    #[must_use]
    pub(crate) const fn answered(&self) -> u64 {
        self.answered
    }

    /// Returns the path of subtree `n` of a tree with 1,000 subtrees.
    #[must_use]
    pub(crate) fn part_of(n: u64) -> String {
        format!("/top/part-{:03}", n % 1000)
    }

    /// Returns the path of leaf `n`. Consecutive leaves are assigned to the subtrees round-robin.
    #[must_use]
    pub(crate) fn leaf_of(n: u64) -> String {
        format!("{}/leaf-{n:06}", Self::part_of(n))
    }

    /// Sends requests until `until` is reached, waits for all responses and returns their number.
    pub(crate) fn run(&mut self, setting: &BenchSettings, until: Until) -> io::Result<u64> {
        let (began, first) = (Instant::now(), self.answered);
        let mut sending = true;
        for n in 0..self.connections.len() {
            self.refill(n)?;
        }
        while sending || self.answered < self.sent {
            setting.go_on()?;
            self.poll.poll(&mut self.events, Some(Duration::from_secs(1)))?;
            sending = match until {
                Until::Elapsed(limit) => began.elapsed() < limit,
                Until::Sent(limit) => self.sent < limit,
            };
            let ready: Vec<usize> = self.events.iter().map(|e| e.token().0).collect();
            for n in ready {
                self.answered += self.connections[n].read(self.kind.min_response_bytes())?;
                if sending {
                    self.refill(n)?;
                }
                self.connections[n].write()?;
            }
        }
        Ok(self.answered - first)
    }

    /// Sends requests on connection `n` until its pipeline is full.
    fn refill(&mut self, n: usize) -> io::Result<()> {
        let (_, depth) = self.kind.depth();
        let connection = &mut self.connections[n];
        let in_flight = usize::try_from(connection.xid_sent - connection.xid_answered).unwrap_or(0);
        for _ in in_flight..depth {
            connection.xid_sent += 1;
            let created;
            let request = match self.kind {
                Kind::SetAndGet if connection.xid_sent % 2 == 0 => Request::Set(&connection.path, &VALUE),
                Kind::Get | Kind::SetAndGet => Request::Get(&connection.path),
                Kind::Set => Request::Set(&connection.path, &VALUE),
                Kind::LargeSet => Request::Set(&connection.path, &LARGE_VALUE),
                Kind::Create => {
                    created = Self::node_of(self.sent);
                    Request::Create(&created, &VALUE)
                }
                Kind::Forest => {
                    created = Self::leaf_of(self.sent);
                    Request::Create(&created, &VALUE)
                }
                Kind::Widen => {
                    created = format!("{WIDE}/node-{:06}", self.sent);
                    Request::Create(&created, &VALUE)
                }
                Kind::Children => Request::Children(WIDE),
                Kind::ChangeAndList if connection.xid_sent % 2 == 1 => Request::Children(WIDE),
                Kind::ChangeAndList => {
                    created = format!("{WIDE}/changed-{n}-{:06}", connection.xid_sent / 4);
                    if connection.xid_sent % 4 == 0 {
                        Request::CreateEphemeral(&created, &VALUE)
                    } else {
                        Request::Delete(&created)
                    }
                }
                Kind::Multi | Kind::ShortMulti => Request::MultiSet(&connection.below, &VALUE),
                Kind::Scatter(znodes) => {
                    created = Self::node_of(Self::scattered(self.sent, znodes));
                    Request::Set(&created, &VALUE)
                }
                Kind::Ephemeral => {
                    created = format!("{}/session-{n}-{:06}", connection.path, connection.xid_sent / 2);
                    if connection.xid_sent % 2 == 0 {
                        Request::CreateEphemeral(&created, &VALUE)
                    } else {
                        Request::Delete(&created)
                    }
                }
            };
            request.encode(connection.xid_sent, &mut connection.output);
            self.sent += 1;
        }
        connection.write()
    }
}

impl Connection {
    fn write(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(n) => drop(self.output.drain(..n)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) => return Err(e),
            }
        }
        self.stream.flush()
    }

    /// Reads the available data and returns the number of complete responses. A response shorter than `least` bytes is
    /// an error.
    fn read(&mut self, least: usize) -> io::Result<u64> {
        let mut responses = 0;
        loop {
            let start = self.input.len();
            self.input.resize(start + READ_BYTES, 0);
            let outcome = self.stream.read(&mut self.input[start..]);
            self.input.truncate(start + outcome.as_ref().map_or(0, |n| *n));
            match outcome {
                Ok(0) => return Err(io::Error::other("the server closed a connection")),
                Ok(n) => {
                    responses += self.take_responses(least)?;
                    if n < READ_BYTES && self.stream.short_read_means_drained() {
                        return Ok(responses);
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(responses),
                Err(e) => return Err(e),
            }
        }
    }

    fn take_responses(&mut self, least: usize) -> io::Result<u64> {
        let (mut at, mut responses) = (0, 0);
        while let Some(prefix) = self.input.get(at..at + 4) {
            let length = u32::from_be_bytes([prefix[0], prefix[1], prefix[2], prefix[3]]) as usize;
            let Some(body) = self.input.get(at + 4..at + 4 + length) else { break };
            self.xid_answered += 1;
            ReplyHeader::of(body)?.expect(self.xid_answered)?;
            if length < least {
                return Err(io::Error::other(format!(
                    "the response has {length} bytes, but at least {least} were expected"
                )));
            }
            at += 4 + length;
            responses += 1;
        }
        self.input.drain(..at);
        Ok(responses)
    }
}
