//! Bounds the memory of the requests that all connections have received but not yet executed (docs/overload.md).
//!
//! Connections are read freely up to half of the limit. Beyond that, the rest of a large request is read only after
//! memory has been reserved for all of it, so incomplete requests never wait for each other. One reservation is always
//! possible, whatever its size, and small requests need none.

mod invariants;

use serde::{Deserialize, Serialize};

use crate::config::Limits;
use crate::front::Front;
use crate::front::admission::{Line, Wait};
use crate::front::conn::Conn;
use crate::front::size::Size;
use crate::ids::LinkId;
use crate::knob::Knobs;
use crate::wire::client::{frame_len, words};

/// A connection may always buffer this many bytes.
const SMALL_INPUT_BYTES: Size = Size { usual: 8 << 10, tiny: 24 };
/// The most that is read beyond a request that waits, in bytes.
const READ_AHEAD_BYTES: Size = Size { usual: 1 << 20, tiny: 256 };
/// The highest limit on the input of all connections, in bytes.
const MAX_LIMIT_BYTES: Size = Size { usual: usize::MAX, tiny: 128 };

/// The buffered input of all connections.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct InputMemory {
    /// The bytes of unparsed input and of queued requests, including what is reserved but has not arrived.
    bytes: usize,
    limit: usize,
    /// The number of connections with a reservation.
    reservations: usize,
}

impl InputMemory {
    pub(super) fn new(limits: &Limits) -> Self {
        Self { bytes: 0, limit: limits.total_input(), reservations: 0 }
    }

    pub(super) fn resize(&mut self, knobs: Knobs) {
        self.limit = self.limit.min(MAX_LIMIT_BYTES.get(knobs));
    }

    const fn is_ample(&self) -> bool {
        self.bytes < self.limit / 2
    }

    /// Releases what a removed connection held.
    pub(super) fn release(&mut self, conn: &Conn) {
        self.bytes -= conn.input;
        self.reservations -= usize::from(conn.reserved > 0);
    }
}

impl Conn {
    /// Returns the size of the first frame of the input with its length prefix, or 0 if that is not known.
    fn first_frame_bytes(&self) -> usize {
        let input = self.inbox.bytes();
        let is_word = input.first_chunk().is_some_and(|head| self.timeout == 0 && words::is_word(*head));
        frame_len(input, usize::MAX).ok().flatten().filter(|_| !is_word).map_or(0, |len| 4 + len)
    }

    /// Returns how many bytes of the next request have yet to arrive, if it is a large one.
    fn missing_bytes(&self, knobs: Knobs) -> usize {
        let bytes = self.first_frame_bytes();
        if bytes > SMALL_INPUT_BYTES.get(knobs) { bytes.saturating_sub(self.inbox.len()) } else { 0 }
    }

    /// Returns whether the connection holds more input memory than it may always have.
    pub(super) const fn holds_input_memory(&self, knobs: Knobs) -> bool {
        self.input > SMALL_INPUT_BYTES.get(knobs)
    }

    /// Returns whether the server is waiting for the client to send the rest of a large request.
    pub(super) fn owes_input(&self, knobs: Knobs) -> bool {
        !self.paused && self.missing_bytes(knobs) > 0
    }
}

impl Front {
    /// Returns the bytes of input that are buffered or reserved for all client connections.
    #[must_use]
    pub const fn buffered_input(&self) -> usize {
        self.input.bytes
    }

    /// Returns the most bytes that should be read from a link at once. Many connections could otherwise exceed the
    /// limit with one read each, before they are paused.
    pub(crate) fn read_limit(&self, link: LinkId) -> usize {
        if self.input.is_ample() {
            return usize::MAX;
        }
        let conn = self.slot(link).map(|slot| &self.conns[slot]);
        conn.map_or(usize::MAX, |conn| {
            conn.reserved.saturating_sub(conn.inbox.len()) + SMALL_INPUT_BYTES.get(self.knobs)
        })
    }

    /// Updates the total after a connection's buffers have changed.
    pub(super) fn count_input(&mut self, slot: usize) {
        let conn = &mut self.conns[slot];
        let bytes = conn.inbox.len().max(conn.reserved) + conn.bodies.len();
        self.input.bytes = self.input.bytes + bytes - core::mem::replace(&mut conn.input, bytes);
    }

    /// Removes parsed frames from a connection's input, which ends the reservation for the first of them.
    pub(super) fn consume_input(&mut self, slot: usize, bytes: usize) {
        let conn = &mut self.conns[slot];
        conn.inbox.consume(bytes);
        if bytes > 0 {
            conn.searched = conn.searched.saturating_sub(bytes);
            conn.sending.reset();
            self.input.reservations -= usize::from(core::mem::take(&mut conn.reserved) > 0);
        }
    }

    /// Decides whether the rest of a connection's next request may be read.
    #[inline]
    pub(super) fn reserve_input(&mut self, slot: usize) -> Result<(), Wait> {
        let conn = &self.conns[slot];
        if self.input.is_ample() || conn.reserved > 0 || conn.missing_bytes(self.knobs) == 0 {
            return Ok(());
        }
        let may_read = self.first_in(Line::RequestMemory).is_none() && self.try_reserve_input(slot);
        if may_read { Ok(()) } else { Err(Wait::RequestMemory) }
    }

    /// Returns whether there is memory for the rest of a connection's next request, and reserves it if it is scarce.
    pub(super) fn try_reserve_input(&mut self, slot: usize) -> bool {
        let (conn, input) = (&mut self.conns[slot], &mut self.input);
        let missing = conn.missing_bytes(self.knobs);
        if input.is_ample() || missing == 0 {
            return true;
        }
        if input.reservations > 0 && input.bytes + missing > input.limit {
            return false;
        }
        input.reservations += 1;
        conn.reserved = conn.first_frame_bytes();
        conn.inbox.reserve(missing + SMALL_INPUT_BYTES.get(self.knobs));
        self.count_input(slot);
        true
    }

    /// Returns whether more may be read from a connection whose input is not being parsed.
    pub(super) fn may_read_ahead(&self, slot: usize) -> bool {
        let conn = &self.conns[slot];
        let waiting = if conn.next.is_overtaken { conn.first_frame_bytes() } else { 0 };
        let allowed = if self.input.bytes < self.input.limit / 4 { READ_AHEAD_BYTES } else { SMALL_INPUT_BYTES };
        conn.inbox.len() < waiting + allowed.get(self.knobs)
    }
}
