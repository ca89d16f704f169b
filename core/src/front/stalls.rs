//! Closes the connections of clients that hold memory and make no progress, while others need it (docs/overload.md).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::CloseReason;
use crate::front::admission::{Line, Wait};
use crate::front::conn::Conn;
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;

const CHECK_INTERVAL_MS: Millis = 250;
/// A client has stalled after 1/N of the shortest session timeout among the clients that wait for memory.
const TIMEOUT_DIVISOR: Millis = 4;
/// The bounds on that time, in ms.
const MIN_STALL_MS: Millis = 2000;
const MAX_STALL_MS: Millis = 10_000;
/// The number of bytes that count as progress.
const PROGRESS_BYTES: usize = 32 << 10;

/// Measures a client's progress in one direction.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    bytes: usize,
    /// The time without progress, in ms. It is counted in checks, so that a pause of the server is not blamed on its
    /// clients.
    stalled_ms: Millis,
}

impl Progress {
    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= PROGRESS_BYTES {
            self.reset();
        }
    }

    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Counts a check at which the server `is_waiting` for the client or not.
    fn check(&mut self, is_waiting: bool) {
        if is_waiting { self.stalled_ms += CHECK_INTERVAL_MS } else { self.reset() }
    }
}

impl Front {
    fn is_memory_needed(&self) -> bool {
        let lines = [Line::RequestMemory, Line::ReplyMemory, Line::OversizedReply];
        lines.into_iter().any(|line| !self.admission.is_empty(line))
    }

    /// Starts to measure the progress of all clients if memory has become scarce.
    #[inline]
    pub(super) fn watch_for_stalls(&mut self, ctx: &FrontCtx<'_>) {
        if self.stall_check_at.is_none() && self.is_memory_needed() {
            self.stall_check_at = Some(ctx.now.mono_ms + CHECK_INTERVAL_MS);
            for (_, conn) in self.conns.iter_mut() {
                conn.reading.reset();
                conn.sending.reset();
            }
        }
    }

    /// Closes the stalled connections that hold memory which others need, if a check is due.
    pub(super) fn close_stalled(&mut self, ctx: &mut FrontCtx<'_>) {
        if self.stall_check_at.take_if(|at| *at <= ctx.now.mono_ms).is_none() || !self.is_memory_needed() {
            return;
        }
        self.stall_check_at = Some(ctx.now.mono_ms + CHECK_INTERVAL_MS);
        let mut timeout = MAX_STALL_MS;
        for (_, conn) in self.conns.iter_mut() {
            conn.reading.check(!conn.is_held() && conn.unsent() > 0);
            conn.sending.check(!conn.is_held() && conn.owes_input(self.knobs));
            if matches!(conn.next.wait(), Some(Wait::RequestMemory | Wait::ReplyMemory(_) | Wait::OversizedReply)) {
                timeout = timeout.min(MIN_STALL_MS.max(Millis::from(conn.timeout) / TIMEOUT_DIVISOR));
            }
        }
        let has_stalled = |conn: &Conn| conn.reading.stalled_ms.max(conn.sending.stalled_ms) >= timeout;
        let stalled: Vec<usize> =
            self.conns.iter().filter(|(_, conn)| has_stalled(conn)).map(|(slot, _)| slot).collect();
        for slot in stalled {
            let conn = &self.conns[slot];
            let blocks_requests = conn.holds_input_memory(self.knobs) && !self.admission.is_empty(Line::RequestMemory);
            let readers = if self.buffers.is_oversized(conn.link) { Line::OversizedReply } else { Line::ReplyMemory };
            if conn.reading.stalled_ms >= timeout && (blocks_requests || !self.admission.is_empty(readers)) {
                self.evict_reader(slot, ctx);
            } else if blocks_requests {
                self.evict_sender(slot, ctx);
            }
        }
    }

    fn evict_sender(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let why = "the client has stopped in the middle of a request, and other requests need the memory \
                   (quorate.fairness.maxInputBytes)";
        self.stats.evicted += 1;
        self.drop_conn(slot, CloseReason::Timeout(why), ctx);
    }
}
