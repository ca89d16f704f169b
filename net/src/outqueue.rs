//! The send queue of a link.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSlice, Read, Write};

use bytes::Bytes;

/// Shared payloads smaller than this number of bytes are copied, because writing one buffer is cheaper than a vectored
/// write.
const COPY_BELOW: usize = 4096;
/// The maximum number of bytes in one buffer. A long response is split across several reusable buffers.
const BUFFER_MAX_BYTES: usize = 64 << 10;
/// The maximum number of buffers in the pool, and their maximum size together in bytes.
const POOL_MAX: usize = 256;
const POOL_MAX_BYTES: usize = 4 << 20;
/// The maximum number of chunks in one vectored write.
const MAX_IO_SLICES: usize = 32;

/// A pool of unused buffers, so that idle links do not need to own any.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    buffers: Vec<Vec<u8>>,
    bytes: usize,
}

impl BufferPool {
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.buffers.pop().inspect(|buffer| self.bytes -= buffer.capacity()).unwrap_or_default()
    }
    pub(crate) fn put(&mut self, mut buffer: Vec<u8>) {
        let has_room = self.buffers.len() < POOL_MAX && self.bytes < POOL_MAX_BYTES;
        if (1..=2 * BUFFER_MAX_BYTES).contains(&buffer.capacity()) && has_room {
            buffer.clear();
            self.bytes += buffer.capacity();
            self.buffers.push(buffer);
        }
    }
}

#[derive(Debug)]
enum Chunk {
    Own(Vec<u8>),
    Shared(Bytes),
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

/// Bytes that are produced only when everything before them has been sent.
struct Source(Box<dyn Read + Send + Sync>);

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Source")
    }
}

/// The send queue of one link. The core bounds its size by tracking how many bytes have been sent.
#[derive(Debug, Default)]
pub(crate) struct OutQueue {
    chunks: VecDeque<Chunk>,
    /// The number of bytes of the first chunk that have been sent.
    sent: usize,
    rest: Option<Source>,
}

impl OutQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Makes `source` the last thing that the link sends.
    pub(crate) fn end_with(&mut self, source: Box<dyn Read + Send + Sync>) {
        self.rest = Some(Source(source));
    }

    /// Whether the source of [`OutQueue::end_with`] may have more bytes.
    pub(crate) const fn has_rest(&self) -> bool {
        self.rest.is_some()
    }

    /// Reads the next buffer from that source, if the queue is empty.
    pub(crate) fn refill(&mut self, pool: &mut BufferPool) -> io::Result<()> {
        let Some(Source(source)) = self.rest.as_mut().filter(|_| self.chunks.is_empty()) else { return Ok(()) };
        let mut buffer = pool.take();
        buffer.resize(BUFFER_MAX_BYTES, 0);
        let count = source.read(&mut buffer)?;
        buffer.truncate(count);
        if count == 0 {
            self.rest = None;
            pool.put(buffer);
        } else {
            self.chunks.push_back(Chunk::Own(buffer));
        }
        Ok(())
    }

    /// The number of queued bytes.
    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes().len()).sum::<usize>() - self.sent
    }

    pub(crate) fn copy(&mut self, mut bytes: &[u8], pool: &mut BufferPool) {
        while !bytes.is_empty() {
            if !matches!(self.chunks.back(), Some(Chunk::Own(last)) if last.len() < BUFFER_MAX_BYTES) {
                self.chunks.push_back(Chunk::Own(pool.take()));
            }
            let Some(Chunk::Own(last)) = self.chunks.back_mut() else { return };
            let (now, later) = bytes.split_at(bytes.len().min(BUFFER_MAX_BYTES - last.len()));
            last.extend_from_slice(now);
            bytes = later;
        }
    }

    pub(crate) fn share(&mut self, bytes: &Bytes, pool: &mut BufferPool) {
        if bytes.len() < COPY_BELOW {
            self.copy(bytes, pool);
        } else {
            self.chunks.push_back(Chunk::Shared(bytes.clone()));
        }
    }

    pub(crate) fn clear(&mut self, pool: &mut BufferPool) {
        self.sent = 0;
        self.rest = None;
        for chunk in self.chunks.drain(..) {
            if let Chunk::Own(buffer) = chunk {
                pool.put(buffer);
            }
        }
    }

    /// Offers whole chunks to one system call until they have `enough` bytes, and returns the number of bytes written.
    pub(crate) fn write(&mut self, to: &mut impl Write, enough: usize, pool: &mut BufferPool) -> io::Result<usize> {
        let Some(first) = self.front() else { return Ok(0) };
        let written = if self.chunks.len() == 1 {
            to.write(first)?
        } else {
            let mut slices = [IoSlice::new(&[]); MAX_IO_SLICES];
            slices[0] = IoSlice::new(first);
            let (mut count, mut bytes) = (1, first.len());
            for (part, chunk) in slices[1..].iter_mut().zip(self.chunks.iter().skip(1)) {
                if bytes >= enough {
                    break;
                }
                *part = IoSlice::new(chunk.bytes());
                (count, bytes) = (count + 1, bytes + part.len());
            }
            to.write_vectored(&slices[..count])?
        };
        self.advance(written, pool);
        Ok(written)
    }

    /// Returns the unsent part of the first chunk.
    pub(crate) fn front(&self) -> Option<&[u8]> {
        self.chunks.front().map(|chunk| &chunk.bytes()[self.sent..])
    }

    /// Removes `written` bytes from the front of the queue.
    pub(crate) fn advance(&mut self, written: usize, pool: &mut BufferPool) {
        self.sent += written;
        while let Some(first) = self.chunks.front()
            && self.sent >= first.bytes().len()
        {
            self.sent -= first.bytes().len();
            if let Some(Chunk::Own(buffer)) = self.chunks.pop_front() {
                pool.put(buffer);
            }
        }
        debug_assert!(!self.chunks.is_empty() || self.sent == 0, "more bytes were sent than were queued");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that accepts only a limited number of bytes per call.
    struct ShortWriter(Vec<u8>, usize);

    impl Write for ShortWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let n = bytes.len().min(self.1);
            self.0.extend_from_slice(&bytes[..n]);
            Ok(n)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn order_and_count_survive_partial_writes() {
        let (mut queue, mut pool) = (OutQueue::default(), BufferPool::default());
        let mut expected = Vec::new();
        for i in 0..40_u8 {
            let part = vec![i; 1 + usize::from(i) * 300];
            expected.extend_from_slice(&part);
            if i % 3 == 0 { queue.share(&part.into(), &mut pool) } else { queue.copy(&part, &mut pool) }
        }
        let mut to = ShortWriter(Vec::new(), 777);
        let mut total = 0;
        while !queue.is_empty() {
            total += queue.write(&mut to, usize::MAX, &mut pool).unwrap();
        }
        assert_eq!(total, expected.len());
        assert!(to.0 == expected);
    }
}
