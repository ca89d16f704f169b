//! A minimal blocking ZooKeeper client for generating load.

use std::io::{self, Read, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use crate::bench::request::{ReplyHeader, Request, connect_request, expect_session};

/// The largest accepted response, in bytes.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// The default timeout for connecting and for each response.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of the first connection attempts while a server starts. ZooKeeper 3.8 may never answer a handshake that arrives
/// during startup. Later attempts wait longer, because the server may just be slow.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);

/// A session on a blocking connection.
#[derive(Debug)]
pub(crate) struct Session {
    stream: TcpStream,
    xid: i32,
    buffer: Vec<u8>,
}

impl Session {
    /// Opens a session.
    pub(crate) fn open(server: SocketAddr) -> io::Result<Self> {
        Self::open_within(server, DEFAULT_TIMEOUT)
    }

    /// Opens a session, with the given timeout for connecting and for each response.
    pub(crate) fn open_within(server: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&server, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        let mut session = Self { stream, xid: 0, buffer: Vec::new() };
        connect_request(&mut session.buffer);
        session.stream.write_all(&session.buffer)?;
        session.read_frame()?;
        expect_session(&session.buffer)?;
        Ok(session)
    }

    /// Retries opening a session until the server accepts it, a minute has passed or the callback returns an error.
    pub(crate) fn open_eventually(
        server: SocketAddr,
        check_interrupt: impl FnMut() -> io::Result<()>,
    ) -> io::Result<Self> {
        Self::open_with_retries(server, DEFAULT_TIMEOUT, check_interrupt)
    }

    /// Retries opening a session until the server accepts it, `limit` has passed or the callback returns an error.
    pub(crate) fn open_with_retries(
        server: SocketAddr,
        limit: Duration,
        mut check_interrupt: impl FnMut() -> io::Result<()>,
    ) -> io::Result<Self> {
        let began = Instant::now();
        loop {
            check_interrupt()?;
            match Self::open_within(server, ATTEMPT_TIMEOUT.max(began.elapsed() / 2)) {
                Ok(session) => {
                    session.stream.set_read_timeout(Some(DEFAULT_TIMEOUT))?;
                    return Ok(session);
                }
                Err(e) if began.elapsed() > limit => {
                    return Err(io::Error::new(e.kind(), format!("gave up after {} s: {e}", limit.as_secs())));
                }
                // The interval grows with the wait, which keeps the error of a measured start at 1 %.
                Err(_) => std::thread::sleep((began.elapsed() / 100).max(Duration::from_millis(1))),
            }
        }
    }

    /// Sends a request and waits for its successful response.
    pub(crate) fn call(&mut self, request: Request<'_>) -> io::Result<()> {
        self.send(request)?;
        self.receive()
    }

    /// Creates a znode unless it already exists.
    pub(crate) fn ensure(&mut self, path: &str) -> io::Result<()> {
        const NODE_EXISTS: i32 = -110;
        let header = self.exchange(Request::Create(path, &crate::bench::VALUE))?;
        if header.err == NODE_EXISTS { Ok(()) } else { header.expect(self.xid) }
    }

    fn exchange(&mut self, request: Request<'_>) -> io::Result<ReplyHeader> {
        self.send(request)?;
        self.read_frame()?;
        ReplyHeader::of(&self.buffer)
    }

    /// Sends a request without waiting for the response.
    pub(crate) fn send(&mut self, request: Request<'_>) -> io::Result<()> {
        self.xid += 1;
        self.buffer.clear();
        request.encode(self.xid, &mut self.buffer);
        self.stream.write_all(&self.buffer)
    }

    /// Waits for the response to the only outstanding request.
    pub(crate) fn receive(&mut self) -> io::Result<()> {
        self.read_frame()?;
        ReplyHeader::of(&self.buffer)?.expect(self.xid)
    }

    fn read_frame(&mut self) -> io::Result<()> {
        read_frame(&mut self.stream, &mut self.buffer)
    }

    /// Closes the session and waits for the server to close the connection.
    pub(crate) fn close(mut self) -> io::Result<()> {
        self.call(Request::CloseSession)?;
        self.stream.read_to_end(&mut self.buffer)?;
        Ok(())
    }

    /// Returns the underlying connection, for callers that do their own I/O.
    #[must_use]
    pub(crate) fn into_stream(self) -> TcpStream {
        self.stream
    }
}

/// Reads the next frame into `body`, without its length prefix.
pub(crate) fn read_frame(from: &mut impl Read, body: &mut Vec<u8>) -> io::Result<()> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other(format!("the server sent an oversized reply of {length} bytes")));
    }
    body.resize(length, 0);
    from.read_exact(body)
}
