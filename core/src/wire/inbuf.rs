//! Buffers the incomplete message at the end of a byte stream until more bytes arrive.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// Received bytes that do not yet form a complete message.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct InBuf {
    held: Vec<u8>,
}

impl InBuf {
    /// Returns the number of buffered bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.held.len()
    }
    /// Returns the buffered bytes.
    #[must_use]
    pub fn held(&self) -> &[u8] {
        &self.held
    }
    /// Returns whether the buffer is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }
    /// Calls `decode` with the buffered bytes followed by `bytes`. `decode` returns how many bytes it consumed, and the
    /// rest is buffered.
    ///
    /// If the buffer is empty, `decode` receives `bytes` directly, so complete messages are not copied.
    pub fn process<R>(&mut self, bytes: &[u8], decode: impl FnOnce(&[u8]) -> (usize, R)) -> R {
        if self.held.is_empty() {
            let (used, result) = decode(bytes);
            assert!(used <= bytes.len(), "a decoder cannot consume more bytes than it was given");
            self.held.extend_from_slice(&bytes[used..]);
            return result;
        }
        self.held.extend_from_slice(bytes);
        let (used, result) = decode(&self.held);
        assert!(used <= self.held.len(), "a decoder cannot consume more bytes than it was given");
        self.held.drain(..used);
        if self.held.is_empty() && self.held.capacity() > 4 << 10 {
            self.held = Vec::new();
        }
        result
    }
}
