//! A plaintext connection to another server, with the [`Checksums`] of the core.

use std::io::{self, ErrorKind, Write};
use std::mem;

use quorate_core::checksums::Checksums;

use crate::outqueue::{BufferPool, OutQueue};

/// The number of bytes after which no more are taken from the send queue for one write.
const WRITE_BATCH_BYTES: usize = 64 << 10;

/// The checksums of a link, and the records that are being written.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) checksums: Checksums,
    records: Vec<u8>,
    /// The number of bytes of `records` that have been written.
    sent: usize,
    /// The number of the state machine's bytes in `records`.
    payload_len: usize,
}

impl Checked {
    pub(crate) const fn new(checksums: Checksums) -> Self {
        Self { checksums, records: Vec::new(), sent: 0, payload_len: 0 }
    }

    pub(crate) const fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.records.clear();
        (self.sent, self.payload_len) = (0, 0);
    }

    /// Writes once. Returns the number of bytes of `out` that have thereby been sent completely.
    pub(crate) fn write(
        &mut self,
        to: &mut impl Write,
        out: &mut OutQueue,
        pool: &mut BufferPool,
    ) -> io::Result<usize> {
        while self.sent == 0
            && self.records.len() < WRITE_BATCH_BYTES
            && let Some(bytes) = out.front()
        {
            let len = bytes.len().min(WRITE_BATCH_BYTES);
            self.checksums.send(&bytes[..len], &mut self.records);
            self.payload_len += len;
            out.advance(len, pool);
        }
        if self.has_records() {
            match to.write(&self.records[self.sent..])? {
                0 => return Err(ErrorKind::WriteZero.into()),
                n => self.sent += n,
            }
        }
        if self.sent < self.records.len() {
            return Ok(0);
        }
        let payload_len = mem::take(&mut self.payload_len);
        self.clear();
        Ok(payload_len)
    }
}
