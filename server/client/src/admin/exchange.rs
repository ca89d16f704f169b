//! Runs hyper's HTTP/1.1 client on a blocking connection, on the caller's thread.
//!
//! hyper only ever sees bytes that have already arrived. When it can do nothing more with them, the caller blocks in a
//! read of the socket. The socket's timeouts therefore apply, and neither a runtime nor a second TLS layer is needed.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use hyper::body::{Body as _, Buf as _, Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::http::response::Parts;
use hyper::rt::ReadBufCursor;

use crate::probe::Stream;

/// The size of one read, and the maximum size of a response's headers, in bytes.
const BUFFER_BYTES: usize = 64 << 10;
/// A response that is read as a whole may take this many timeouts. Otherwise a trickle could last for days.
const TIMEOUTS_MAX: u32 = 10;

struct Socket {
    reader: BufReader<Box<dyn Stream>>,
    is_closed: bool,
}

/// The socket, shared between hyper and the [`Driver`] that fills its buffer.
#[derive(Clone)]
struct SharedSocket(Arc<Mutex<Socket>>);

impl SharedSocket {
    fn lock(&self) -> MutexGuard<'_, Socket> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until the buffer has bytes or the server has closed the connection.
    fn fill(&self) -> io::Result<()> {
        let mut socket = self.lock();
        socket.is_closed = match socket.reader.fill_buf() {
            Ok(bytes) => bytes.is_empty(),
            Err(e) if e.kind() == ErrorKind::Interrupted => false,
            // Many servers omit TLS's close_notify. HTTP's own framing reveals a truncation.
            Err(e) if e.kind() == ErrorKind::UnexpectedEof => true,
            Err(e) => return Err(e),
        };
        Ok(())
    }
}

impl hyper::rt::Read for SharedSocket {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, mut out: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let mut socket = self.lock();
        let length = socket.reader.buffer().len().min(out.remaining());
        out.put_slice(&socket.reader.buffer()[..length]);
        socket.reader.consume(length);
        if length > 0 || socket.is_closed { Poll::Ready(Ok(())) } else { Poll::Pending }
    }
}

impl hyper::rt::Write for SharedSocket {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.lock().reader.get_mut().write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.lock().reader.get_mut().flush())
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Set when a part of hyper can continue without more input.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Driver {
    socket: SharedSocket,
    /// `None` before the handshake, and once the connection has ended.
    connection: Option<http1::Connection<SharedSocket, String>>,
    woken: Arc<Woken>,
}

impl Driver {
    /// Drives the connection until `poll` has a result.
    fn wait<T>(
        &mut self,
        deadline: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<hyper::Result<T>>,
    ) -> io::Result<T> {
        let waker = Waker::from(Arc::clone(&self.woken));
        let mut context = Context::from_waker(&waker);
        loop {
            // hyper reports the connection's errors through the response or its body.
            self.connection.take_if(|connection| Pin::new(connection).poll(&mut context).is_ready());
            if let Poll::Ready(result) = poll(&mut context) {
                return result.map_err(into_io_error);
            }
            if deadline.is_some_and(|deadline| Instant::now() > deadline) {
                return Err(ErrorKind::TimedOut.into());
            }
            if !self.woken.0.swap(false, Ordering::Relaxed) {
                self.socket.fill()?;
            }
        }
    }
}

/// Returns `InvalidData` for bytes that are not HTTP, and `UnexpectedEof` for a response that ends early.
fn into_io_error(error: hyper::Error) -> io::Error {
    match std::error::Error::source(&error).and_then(|source| source.downcast_ref::<io::Error>()) {
        Some(source) => io::Error::new(source.kind(), source.to_string()),
        None if error.is_parse() => io::Error::new(ErrorKind::InvalidData, error),
        None => io::Error::new(ErrorKind::UnexpectedEof, error),
    }
}

/// Sends the request and reads the head of the response. `timeout` is that of the stream's reads.
pub(super) fn send(
    stream: Box<dyn Stream>,
    request: hyper::Request<String>,
    timeout: Duration,
) -> io::Result<(Parts, Download)> {
    let deadline = Instant::now().checked_add(timeout.saturating_mul(TIMEOUTS_MAX));
    let socket = Socket { reader: BufReader::with_capacity(BUFFER_BYTES, stream), is_closed: false };
    let socket = SharedSocket(Arc::new(Mutex::new(socket)));
    let mut driver = Driver { socket: socket.clone(), connection: None, woken: Arc::default() };
    let mut builder = http1::Builder::new();
    let mut handshake = pin!(builder.title_case_headers(true).max_buf_size(BUFFER_BYTES).handshake(socket));
    let (mut sender, connection) = driver.wait(deadline, &mut |context| handshake.as_mut().poll(context))?;
    driver.connection = Some(connection);
    let mut response = pin!(sender.send_request(request));
    let (head, body) = driver.wait(deadline, &mut |context| response.as_mut().poll(context))?.into_parts();
    Ok((head, Download { driver, body, chunk: Bytes::new(), deadline, is_whole: false }))
}

/// The body of a response.
pub(super) struct Download {
    driver: Driver,
    body: Incoming,
    /// The bytes that hyper has decoded and the caller has not read yet.
    chunk: Bytes,
    deadline: Option<Instant>,
    /// Whether the body is read as a whole, so that the deadline applies.
    is_whole: bool,
}

impl Download {
    /// Reads the body, or its first `max` bytes.
    pub(super) fn read_up_to(&mut self, max: u64) -> io::Result<Vec<u8>> {
        self.is_whole = true;
        let mut bytes = Vec::new();
        self.take(max).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let mut next =
                |context: &mut Context<'_>| Pin::new(&mut self.body).poll_frame(context).map(Option::transpose);
            let deadline = self.deadline.filter(|_| self.is_whole);
            let Some(frame) = self.driver.wait(deadline, &mut next)? else { return Ok(0) };
            // Trailers are skipped.
            self.chunk = frame.into_data().unwrap_or_default();
        }
        let length = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
