//! An end of a connection that has checksums, and remembers what it has sent.

use std::collections::VecDeque;

use quorate_core::checksums::Checksums;

/// The checksums at one end of a connection.
#[derive(Debug)]
pub(crate) struct CheckedEnd {
    pub(crate) checksums: Checksums,
    /// What the server has sent and the other one has not received yet, and the number of bytes before that.
    in_flight: VecDeque<u8>,
    delivered: usize,
    /// Whether the other server has received something else.
    pub(crate) is_changed: bool,
}

impl CheckedEnd {
    pub(crate) const fn new(checksums: Checksums) -> Self {
        Self { checksums, in_flight: VecDeque::new(), delivered: 0, is_changed: false }
    }

    /// Returns what goes on the connection for these bytes of the server.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut wire = Vec::new();
        self.checksums.send(bytes, &mut wire);
        self.in_flight.extend(bytes);
        wire
    }

    /// Notes what the other server has received. At the first wrong byte, returns whether checksums protect it.
    pub(crate) fn compare(&mut self, received: &[u8]) -> Option<bool> {
        let sent = self.in_flight.drain(..received.len().min(self.in_flight.len()));
        let equal = sent.zip(received).take_while(|(sent, received)| sent == *received).count();
        self.delivered += equal;
        let wrong = received.get(equal).filter(|_| !std::mem::replace(&mut self.is_changed, true))?;
        // A repeated handshake comes in place of the first record. It begins with a negative length, which is refused.
        let is_first = self.delivered > 0 && !self.checksums.protects(self.delivered - 1);
        Some(self.checksums.protects(self.delivered) && !(is_first && *wrong == 0xff))
    }
}
