//! Drives thousands of client connections from one thread.

use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use crate::bench::BenchSettings;
use crate::bench::request::{ReplyHeader, Request, connect_request, expect_session};

/// The maximum number of handshakes or requests in flight. Both implementations use it as their listen backlog.
pub(crate) const BACKLOG: usize = 1024;

/// The maximum number of readiness events per poll.
const EVENTS: usize = 4096;

/// The maximum number of bytes per read from a connection.
const READ_BYTES: usize = 64 * 1024;

/// A server that sends nothing for this long is considered stuck.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An event on one connection to the server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ConnectionEvent<'a> {
    /// A frame arrived. The slice excludes the length prefix.
    Frame(&'a [u8]),
    /// The server closed the connection.
    End,
}

/// A pool of client connections to one server.
#[derive(Debug)]
pub(crate) struct ClientPool {
    poll: Poll,
    events: Events,
    server: SocketAddr,
    clients: Vec<Client>,
    buffer: Vec<u8>,
    output: Vec<u8>,
}

#[derive(Debug, Default)]
struct Client {
    /// The connection, or `None` once it is closed.
    stream: Option<TcpStream>,
    /// The bytes of a partially received frame.
    input: Vec<u8>,
    xid: i32,
}

impl ClientPool {
    /// Creates an empty pool.
    pub(crate) fn new(server: SocketAddr) -> io::Result<Self> {
        let (poll, events) = (Poll::new()?, Events::with_capacity(EVENTS));
        let (clients, buffer, output) = (Vec::new(), vec![0; READ_BYTES], Vec::new());
        Ok(Self { poll, events, server, clients, buffer, output })
    }

    /// Creates a pool with `count` open sessions.
    pub(crate) fn gather(setting: &BenchSettings, server: SocketAddr, count: usize) -> io::Result<Self> {
        let mut pool = Self::new(server)?;
        let mut open = 0;
        while open < count {
            while pool.len() < count && pool.len() - open < BACKLOG {
                let n = pool.len();
                pool.connect(n)?;
            }
            pool.turn(setting, |_, event, _| {
                open += 1;
                match event {
                    ConnectionEvent::Frame(body) => expect_session(body),
                    ConnectionEvent::End => {
                        Err(io::Error::other("the server closed a connection during the session handshake"))
                    }
                }
            })?;
        }
        Ok(pool)
    }

    /// Returns the number of clients in the pool.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.clients.len()
    }

    /// Connects client `n` and requests a session. `n` must be the next new index or that of a closed client.
    pub(crate) fn connect(&mut self, n: usize) -> io::Result<()> {
        if n == self.clients.len() {
            self.clients.push(Client::default());
        }
        // On loopback a blocking connect completes immediately, unless the server's backlog is full.
        let stream = std::net::TcpStream::connect_timeout(&self.server, TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        self.poll.registry().register(&mut stream, Token(n), Interest::READABLE)?;
        self.output.clear();
        connect_request(&mut self.output);
        stream.write_all(&self.output)?;
        self.clients[n] = Client { stream: Some(stream), input: Vec::new(), xid: 0 };
        Ok(())
    }

    /// Sends one request from every client and waits for all responses. `request` returns the path for a client's
    /// index.
    pub(crate) fn ask(
        &mut self,
        setting: &BenchSettings,
        request: impl Fn(usize) -> String,
        make: MakeRequest,
    ) -> io::Result<()> {
        let (mut sent, mut answered) = (0, 0);
        while answered < self.len() {
            while sent < self.len() && sent - answered < BACKLOG {
                let path = request(sent);
                self.send(sent, make(&path))?;
                sent += 1;
            }
            self.turn(setting, |_, event, _| {
                answered += 1;
                match event {
                    ConnectionEvent::Frame(body) if ReplyHeader::of(body)?.err == 0 => Ok(()),
                    other => Err(io::Error::other(format!("expected a successful response, got {other:?}"))),
                }
            })?;
        }
        Ok(())
    }

    /// Closes all sessions and waits until the server has closed their connections.
    pub(crate) fn leave(mut self, setting: &BenchSettings) -> io::Result<()> {
        let (mut sent, mut ended) = (0, 0);
        while ended < self.len() {
            while sent < self.len() && sent - ended < BACKLOG {
                self.send(sent, Request::CloseSession)?;
                sent += 1;
            }
            self.turn(setting, |_, event, _| {
                ended += usize::from(matches!(event, ConnectionEvent::End));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Sends one request from client `n`. Requests are small, so a full socket buffer is treated as an error.
    pub(crate) fn send(&mut self, n: usize, request: Request<'_>) -> io::Result<()> {
        let client = &mut self.clients[n];
        let Some(stream) = &mut client.stream else {
            return Err(io::Error::other("cannot send a request: the connection is closed"));
        };
        client.xid += 1;
        self.output.clear();
        request.encode(client.xid, &mut self.output);
        stream.write_all(&self.output)
    }

    /// Waits for activity and calls `on` for each event, with the client's index and a buffer for bytes to send back.
    pub(crate) fn turn(
        &mut self,
        setting: &BenchSettings,
        mut on: impl FnMut(usize, ConnectionEvent<'_>, &mut Vec<u8>) -> io::Result<()>,
    ) -> io::Result<()> {
        setting.go_on()?;
        match self.poll.poll(&mut self.events, Some(TIMEOUT)) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => return Ok(()),
            other => other?,
        }
        if self.events.is_empty() {
            return Err(io::Error::other("timed out waiting for data from the server"));
        }
        for event in &self.events {
            let n = event.token().0;
            let client = &mut self.clients[n];
            self.output.clear();
            client.read(&mut self.buffer, |event| on(n, event, &mut self.output))?;
            if let (Some(stream), false) = (&mut client.stream, self.output.is_empty()) {
                stream.write_all(&self.output)?;
            }
        }
        Ok(())
    }
}

/// A function that builds a request for a path.
pub(crate) type MakeRequest = for<'a> fn(&'a str) -> Request<'a>;

impl Client {
    /// Reads until the socket would block or is closed, and reports each event to `on`.
    fn read(&mut self, buffer: &mut [u8], mut on: impl FnMut(ConnectionEvent<'_>) -> io::Result<()>) -> io::Result<()> {
        while let Some(stream) = &mut self.stream {
            match stream.read(buffer) {
                Ok(0) => {
                    self.stream = None;
                    on(ConnectionEvent::End)?;
                }
                Ok(n) => {
                    self.split_frames(&buffer[..n], &mut on)?;
                    if n < buffer.len() {
                        // Keep reading: a close that arrives together with data causes no further readiness event.
                        continue;
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Splits `bytes` into frames. A frame that arrived in one read is not copied.
    fn split_frames(
        &mut self,
        bytes: &[u8],
        on: &mut impl FnMut(ConnectionEvent<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let kept = !self.input.is_empty();
        if kept {
            self.input.extend_from_slice(bytes);
        }
        let all = if kept { std::mem::take(&mut self.input) } else { Vec::new() };
        let mut rest = if kept { &all[..] } else { bytes };
        while let Some((length, after)) = rest.split_first_chunk::<4>() {
            let Some((body, after)) = after.split_at_checked(u32::from_be_bytes(*length) as usize) else { break };
            on(ConnectionEvent::Frame(body))?;
            rest = after;
        }
        self.input = rest.to_vec();
        Ok(())
    }
}
