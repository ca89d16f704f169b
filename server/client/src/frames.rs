//! Reads and writes the length-prefixed frames of a client connection.

use std::io::{self, ErrorKind};
use std::time::Duration;

use quorate_core::client::REPLY_BYTES_MAX;
use quorate_core::wire::client::next_frame;

use crate::wire::Wire;

/// Splits the byte stream of a connection into length-prefixed frames.
pub(super) struct Frames {
    pub(super) stream: Wire,
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` whose frames have been returned.
    taken: usize,
    /// The socket's read timeout, once this has set it.
    timeout: Option<Duration>,
    /// The limit on a frame in bytes. It is low until the first one, to recognise the bytes of another protocol.
    max: usize,
}

impl Frames {
    pub(super) const fn new(stream: Wire) -> Self {
        Self { stream, buffer: Vec::new(), taken: 0, timeout: None, max: REPLY_BYTES_MAX }
    }

    /// Writes bytes that are already framed to the server.
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Returns the next frame without its length prefix, or `None` if no byte arrives within the timeout.
    pub(super) fn next(&mut self, timeout: Duration) -> io::Result<Option<Vec<u8>>> {
        if self.timeout != Some(timeout) {
            self.stream.set_read_timeout(timeout.max(Duration::from_millis(1)))?;
            self.timeout = Some(timeout);
        }
        loop {
            let frame = next_frame(&self.buffer[self.taken..], self.max).map_err(|_| {
                io::Error::new(ErrorKind::InvalidData, "not a ZooKeeper server, or the port requires TLS (pass --tls)")
            })?;
            if let Some(frame) = frame {
                (self.taken, self.max) = (self.taken + 4 + frame.len(), usize::MAX);
                return Ok(Some(frame.to_vec()));
            }
            self.buffer.drain(..std::mem::take(&mut self.taken));
            let mut chunk = [0; 16 << 10];
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(n) => self.buffer.extend_from_slice(&chunk[..n]),
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => return Ok(None),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }
}
