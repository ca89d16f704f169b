//! A connection whose input can be awaited until a deadline without losing part of a frame.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The largest accepted frame, in bytes.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// A TCP connection that carries frames, each of which starts with the big-endian length of its body.
#[derive(Debug)]
pub(crate) struct Frames {
    stream: TcpStream,
    input: Vec<u8>,
    length_bytes: usize,
    header_bytes: usize,
}

impl Frames {
    /// Connects. Each frame has a header of `header_bytes`, of which the first `length_bytes` are the length.
    pub(crate) fn connect(
        server: SocketAddr,
        timeout: Duration,
        length_bytes: usize,
        header_bytes: usize,
    ) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&server, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Self { stream, input: Vec::new(), length_bytes, header_bytes })
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Returns the next frame with its header, or `None` if it has not arrived by `deadline`.
    pub(crate) fn receive(&mut self, deadline: Instant) -> io::Result<Option<Vec<u8>>> {
        loop {
            if let Some(prefix) = self.input.get(..self.length_bytes) {
                let length = prefix.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
                if length > FRAME_BYTES_MAX {
                    return Err(io::Error::other(format!("the server sent an oversized frame of {length} bytes")));
                }
                if self.input.len() >= self.header_bytes + length {
                    return Ok(Some(self.input.drain(..self.header_bytes + length).collect()));
                }
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(None);
            }
            self.stream.set_read_timeout(Some(left))?;
            let mut buffer = [0; 4096];
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")),
                Ok(n) => self.input.extend_from_slice(&buffer[..n]),
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(e) => return Err(e),
            }
        }
    }
}
