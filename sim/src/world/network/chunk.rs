//! Bytes in flight.

use bytes::Bytes;

/// The data of one send operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent<'a> {
    pub(crate) bytes: &'a [u8],
    /// The same bytes as a shared buffer, if the sender has one.
    pub(crate) shared: Option<&'a Bytes>,
    /// The server's own bytes, if checksums were added to them.
    pub(crate) payload: Option<&'a [u8]>,
}

impl<'a> Sent<'a> {
    /// Wraps bytes that are in no shared buffer.
    pub(crate) fn bytes(bytes: &'a [u8]) -> Self {
        Self { bytes, shared: None, payload: None }
    }
}

/// A batch of bytes in flight.
#[derive(Debug)]
pub(crate) enum Chunk {
    Own(Vec<u8>),
    Shared(Bytes),
}

impl Chunk {
    pub(super) fn new(sent: &Sent<'_>, spare: &mut BufferPool) -> Self {
        match sent.shared {
            Some(b) => Self::Shared(b.clone()),
            None => {
                let mut own = spare.0.pop().unwrap_or_default();
                own.extend_from_slice(sent.bytes);
                Self::Own(own)
            }
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Own(v) => v,
            Self::Shared(b) => b,
        }
    }

    /// Returns whether the chunk owns its buffer, so that appending does not have to copy it first.
    pub(super) fn is_own(&self) -> bool {
        matches!(self, Self::Own(_))
    }

    pub(super) fn append(&mut self, bytes: &[u8]) {
        match self {
            Self::Own(v) => v.extend_from_slice(bytes),
            Self::Shared(b) => *self = Self::Own([b, bytes].concat()),
        }
    }

    pub(super) fn replace(&mut self, bytes: Vec<u8>) {
        *self = Self::Own(bytes);
    }

    /// Truncates the chunk to `n` bytes.
    pub(super) fn truncate(&mut self, n: usize) {
        match self {
            Self::Own(v) => v.truncate(n),
            Self::Shared(b) => b.truncate(n),
        }
    }

    /// Splits the chunk in two at byte offset `at`.
    pub(crate) fn split(&self, at: usize) -> (Self, Self) {
        let (first, rest) = self.bytes().split_at(at);
        (Self::Shared(Bytes::copy_from_slice(first)), Self::Shared(Bytes::copy_from_slice(rest)))
    }
}

/// A pool of buffers from delivered chunks.
#[derive(Debug, Default)]
pub(super) struct BufferPool(Vec<Vec<u8>>);

impl BufferPool {
    pub(super) fn keep(&mut self, chunk: Chunk) {
        if let Chunk::Own(mut v) = chunk
            && self.0.len() < 4096
            && v.capacity() <= 16 << 10
        {
            v.clear();
            self.0.push(v);
        }
    }
}
