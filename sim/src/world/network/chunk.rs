//! Bytes in flight, together with the decoded messages that they contain.
//!
//! Faults operate on the bytes. If a message may have been damaged, its decoded form is dropped and the receiver
//! decodes the bytes.

use bytes::Bytes;
use quorate_core::message::Framed;

/// The data of one send operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent<'a> {
    pub(crate) bytes: &'a [u8],
    /// The same bytes as a shared buffer, if the sender has one.
    pub(crate) shared: Option<&'a Bytes>,
    /// The messages in `bytes`. Their offsets count `from` as the first byte.
    pub(crate) messages: &'a [Framed],
    pub(crate) from: usize,
}

impl<'a> Sent<'a> {
    /// Wraps bytes that have no decoded messages.
    pub(crate) fn bytes(bytes: &'a [u8]) -> Self {
        Self { bytes, shared: None, messages: &[], from: 0 }
    }
}

#[derive(Debug)]
enum Body {
    Own(Vec<u8>),
    Shared(Bytes),
}

/// A batch of bytes in flight, with the decoded messages that it contains.
#[derive(Debug)]
pub(crate) struct Chunk {
    body: Body,
    messages: Vec<Framed>,
}

impl Chunk {
    pub(super) fn new(sent: &Sent<'_>, spare: &mut BufferPool) -> Self {
        let body = match sent.shared {
            Some(b) => Body::Shared(b.clone()),
            None => {
                let mut own = spare.bodies.pop().unwrap_or_default();
                own.extend_from_slice(sent.bytes);
                Body::Own(own)
            }
        };
        let mut chunk = Self { body, messages: Vec::new() };
        if !sent.messages.is_empty() {
            chunk.messages = spare.messages.pop().unwrap_or_default();
            chunk.add_messages(sent, 0);
        }
        chunk
    }

    fn add_messages(&mut self, sent: &Sent<'_>, at: usize) {
        self.messages.extend(sent.messages.iter().map(|m| m.moved(sent.from, at)));
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match &self.body {
            Body::Own(v) => v,
            Body::Shared(b) => b,
        }
    }

    /// Returns the decoded messages, with offsets relative to the chunk's bytes.
    pub(crate) fn messages(&self) -> &[Framed] {
        &self.messages
    }

    /// Returns whether the chunk owns its buffer, so that appending does not have to copy it first.
    pub(super) fn is_own(&self) -> bool {
        matches!(self.body, Body::Own(_))
    }

    /// Appends the bytes and messages of another send.
    pub(super) fn append(&mut self, sent: &Sent<'_>) {
        let at = self.bytes().len();
        match &mut self.body {
            Body::Own(v) => v.extend_from_slice(sent.bytes),
            Body::Shared(b) => self.body = Body::Own([b, sent.bytes].concat()),
        }
        self.add_messages(sent, at);
    }

    /// Replaces the bytes and drops the decoded messages.
    pub(super) fn replace(&mut self, bytes: Vec<u8>) {
        self.body = Body::Own(bytes);
        self.messages.clear();
    }

    /// Truncates the chunk to `n` bytes.
    pub(super) fn truncate(&mut self, n: usize) {
        match &mut self.body {
            Body::Own(v) => v.truncate(n),
            Body::Shared(b) => b.truncate(n),
        }
        self.messages.retain(|m| m.end <= n);
    }

    /// Splits the chunk in two at byte offset `at`.
    pub(crate) fn split(&self, at: usize) -> (Self, Self) {
        let (first, rest) = self.bytes().split_at(at);
        let (early, late) = split_messages(&self.messages, at);
        let part = |bytes: &[u8], messages| Self { body: Body::Shared(Bytes::copy_from_slice(bytes)), messages };
        (part(first, early.to_vec()), part(rest, late.iter().map(|m| m.moved(at, 0)).collect()))
    }
}

/// Returns the messages before and after the offset `at`. A message that spans the offset is in neither part.
fn split_messages(messages: &[Framed], at: usize) -> (&[Framed], &[Framed]) {
    let early = messages.partition_point(|m| m.end <= at);
    let late = messages.partition_point(|m| m.start < at);
    (&messages[..early], &messages[late..])
}

/// A pool of buffers from delivered chunks.
#[derive(Debug, Default)]
pub(super) struct BufferPool {
    bodies: Vec<Vec<u8>>,
    messages: Vec<Vec<Framed>>,
}

impl BufferPool {
    pub(super) fn keep(&mut self, chunk: Chunk) {
        let Chunk { body, mut messages } = chunk;
        if let Body::Own(mut v) = body
            && self.bodies.len() < 4096
            && v.capacity() <= 16 << 10
        {
            v.clear();
            self.bodies.push(v);
        }
        if (1..=256).contains(&messages.capacity()) && self.messages.len() < 4096 {
            messages.clear();
            self.messages.push(messages);
        }
    }
}
