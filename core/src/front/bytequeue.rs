//! A FIFO byte buffer, used for a connection's unparsed input and for the bodies of its queued requests.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// The capacity in bytes that a queue may keep beyond its needs.
const SPARE_BYTES: usize = 16 << 10;

/// A byte queue with contiguous contents. It moves each byte a bounded number of times and reuses its allocation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ByteQueue {
    buf: Vec<u8>,
    start: usize,
}

impl ByteQueue {
    pub(super) fn len(&self) -> usize {
        self.buf.len() - self.start
    }
    pub(super) fn is_empty(&self) -> bool {
        self.start == self.buf.len()
    }
    pub(super) fn bytes(&self) -> &[u8] {
        &self.buf[self.start..]
    }
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buf.extend_from_slice(bytes);
    }
    /// Allocates room for exactly `n` more bytes.
    pub(super) fn reserve(&mut self, n: usize) {
        self.buf.reserve_exact(n);
    }
    /// Removes the first `n` bytes from the queue.
    pub(super) fn consume(&mut self, n: usize) {
        assert!(n <= self.len(), "cannot consume more bytes than the queue holds");
        self.start += n;
        if self.start == self.buf.len() {
            self.buf.clear();
            self.start = 0;
            if self.buf.capacity() > SPARE_BYTES {
                self.buf = Vec::new();
            }
        } else if self.start > self.buf.len() / 2 {
            // This moves no more bytes than were consumed since the last compaction.
            self.buf.drain(..self.start);
            self.start = 0;
            if self.buf.capacity() > SPARE_BYTES.max(4 * self.buf.len()) {
                self.buf.shrink_to_fit();
            }
        }
    }
}
