//! The self-check of the memory for output.

use crate::front::Front;
use crate::front::admission::{Line, Wait};
use crate::invariant::{Checked, invariant};

/// An upper bound on the bytes of a response to a handshake, which is sent whatever the limit.
const HANDSHAKE_BYTES: usize = 64;

impl Front {
    pub(in crate::front) fn check_output(&self) -> Checked {
        let buffers = &self.buffers;
        let (mut all, mut counted) = (0, 0);
        for conn in self.all() {
            let bytes = conn.undrained + conn.staged_bytes();
            all += bytes;
            counted += if buffers.is_oversized(conn.link) { 0 } else { bytes };
        }
        invariant!(buffers.output == all, "the unsent output is counted");
        invariant!(buffers.oversized.is_none_or(|link| self.owns(link)), "only an open connection exceeds the limit");
        let ceiling = buffers.max_output.saturating_mul(2).saturating_add(self.conns.len() * HANDSHAKE_BYTES);
        invariant!(counted + self.events.counted_bytes() <= ceiling, "replies and events stay within twice the limit");
        if self.first_waiter(Line::OversizedReply).is_some() {
            invariant!(buffers.oversized.is_some(), "one reply may always exceed the limit");
        }
        // Memory is promised to the connections that wait for their turn.
        if let Some(Wait::ReplyMemory(bytes)) = self.first_waiter(Line::ReplyMemory).and_then(|(_, c)| c.next.wait()) {
            invariant!(counted + bytes > buffers.max_output || self.needs_turn(), "a read runs when its reply fits");
        }
        Ok(())
    }
}
