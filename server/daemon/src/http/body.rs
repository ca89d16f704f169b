//! Passes request and response bodies between hyper, which is asynchronous, and the handlers, which block.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming};
use tokio::sync::mpsc::{Receiver, Sender};

use super::pool::{Phase, Slot};

/// The number of bytes of a streamed response that are produced or queued at a time.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

/// The body of a request, read on the handler's thread. `100 Continue` is sent at the first read.
pub struct Upload {
    body: Incoming,
    ended: bool,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Upload {
    pub(super) fn new(body: Incoming) -> Self {
        Self { ended: body.is_end_stream(), body }
    }

    /// How many bytes remain according to `Content-Length`; `None` for a chunked body.
    pub fn length(&self) -> Option<u64> {
        self.body.size_hint().exact()
    }

    pub(super) const fn is_read(&self) -> bool {
        self.ended
    }

    /// Reads the whole body of an admin command, which is short.
    pub(super) fn read_small(&mut self) -> io::Result<Vec<u8>> {
        const MAX_BYTES: usize = 4096;
        let (deadline, mut body) = (Instant::now() + Duration::from_secs(10), Vec::new());
        while let Some(chunk) = self.next(deadline)? {
            if body.len() + chunk.len() > MAX_BYTES {
                return Err(io::Error::other(format!("the request body is longer than {MAX_BYTES} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    /// Waits until `deadline` for the next chunk; `None` is the end of the body.
    pub fn next(&mut self, deadline: Instant) -> io::Result<Option<Bytes>> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        while !self.ended {
            let left = deadline.saturating_duration_since(Instant::now());
            if left == Duration::ZERO {
                return Err(io::Error::new(ErrorKind::TimedOut, "timed out while reading the request body"));
            }
            match Pin::new(&mut self.body).poll_frame(&mut Context::from_waker(&waker)) {
                Poll::Ready(None) => self.ended = true,
                Poll::Ready(Some(Err(e))) => return Err(io::Error::other(e)),
                Poll::Ready(Some(Ok(frame))) => {
                    // Trailers are ignored.
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
                Poll::Pending => thread::park_timeout(left),
            }
        }
        Ok(None)
    }
}

/// The channel through which a handler sends the chunks of a streamed response.
pub struct Sink(pub(super) Sender<Bytes>);

impl Sink {
    /// Sends a chunk, and blocks until the connection can accept it. Fails once the connection is closed.
    pub fn send(&self, chunk: impl Into<Bytes>) -> io::Result<()> {
        self.0.blocking_send(chunk.into()).map_err(|_| ErrorKind::BrokenPipe.into())
    }

    /// Returns whether the connection is closed, so that no more chunks can be sent.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

/// Where the bytes of a response come from.
pub(super) enum Chunks {
    Whole(Option<Bytes>),
    Streamed(Receiver<Bytes>),
}

/// The body of a response. hyper drops it when it has taken the last chunk.
pub(super) struct Download {
    pub(super) chunks: Chunks,
    pub(super) slot: Arc<Slot>,
}

impl Body for Download {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let chunk = match &mut self.chunks {
            Chunks::Whole(bytes) => Poll::Ready(bytes.take()),
            Chunks::Streamed(receiver) => receiver.poll_recv(cx),
        };
        chunk.map(|chunk| chunk.map(|bytes| Ok(Frame::data(bytes))))
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.slot.enter(Phase::Flushing);
    }
}
