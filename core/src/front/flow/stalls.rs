//! Finds the clients that hold memory and make no progress, while others need it (docs/overload.md).

use serde::{Deserialize, Serialize};

use crate::error::CloseReason;
use crate::front::flow::{Account, Flow, Line, Wait};
use crate::ids::Millis;
use crate::slots::Slots;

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

impl Account {
    /// Records that `bytes` bytes have arrived from the client.
    pub(crate) fn note_received(&mut self, bytes: usize) {
        self.sending.add(bytes);
        self.contact.reset();
    }

    /// Returns whether the client must reconnect to keep its session, because it has not been heard while its request
    /// waits. Once the socket's buffer is full, nothing can arrive from a live client either.
    pub(crate) fn is_cut_off(&self, session_timeout: Millis) -> bool {
        session_timeout > 0 && self.contact.stalled_ms >= (session_timeout / 2).max(MIN_STALL_MS)
    }

    /// Returns for how many ms a client with this session timeout can wait for others that make no progress.
    pub(crate) fn stall_timeout(&self, session_timeout: Millis) -> Millis {
        match self.wait() {
            Some(Wait::RequestMemory | Wait::ReplyMemory(_) | Wait::OversizedReply | Wait::Room) => {
                (session_timeout / TIMEOUT_DIVISOR).clamp(MIN_STALL_MS, MAX_STALL_MS)
            }
            _ => MAX_STALL_MS,
        }
    }
}

impl Flow {
    /// Starts to measure the progress of all clients if memory has become scarce.
    #[inline]
    pub(crate) fn watch_for_stalls(&mut self, conns: &mut Slots<impl AsMut<Account>>, now: Millis) {
        if self.stall_check_at.is_none() && self.is_memory_needed() {
            self.stall_check_at = Some(now + CHECK_INTERVAL_MS);
            for (_, conn) in conns.iter_mut() {
                let Account { reading, sending, contact, .. } = conn.as_mut();
                [reading, sending, contact].into_iter().for_each(Progress::reset);
            }
        }
    }

    /// Returns whether the progress of all clients must be checked now, and schedules the next check if so.
    pub(crate) fn begin_stall_check(&mut self, now: Millis) -> bool {
        let is_due = self.stall_check_at.take_if(|at| *at <= now).is_some() && self.is_memory_needed();
        if is_due {
            self.stall_check_at = Some(now + CHECK_INTERVAL_MS);
        }
        is_due
    }

    /// Counts a check against a client if it has output to read, or may send and is in the middle of a large request.
    pub(crate) fn check_progress(&self, account: &mut Account, has_output: bool, may_send: bool) {
        account.reading.check(has_output);
        account.sending.check(may_send && self.input.missing_bytes(account) > 0);
        account.contact.check(account.wait() == Some(Wait::RequestMemory));
    }

    /// Returns why a connection must be closed, if it has stalled for `timeout` ms and holds memory that others need.
    pub(crate) fn reason_to_evict(&self, account: &Account, timeout: Millis) -> Option<CloseReason> {
        let blocks_requests = self.input.holds_much(account) && !self.lines.is_empty(Line::RequestMemory);
        let readers = if self.output.is_oversized(account) { Line::OversizedReply } else { Line::ReplyMemory };
        // A large reply takes room from the others too, if the account is what they lack.
        let is_needed = !self.lines.is_empty(readers) || (self.output.is_short() && self.is_memory_needed());
        if account.reading.stalled_ms >= timeout && (blocks_requests || is_needed) {
            return Some(CloseReason::TooSlow);
        }
        let why = "the client has stopped in the middle of a request, and other requests need the memory \
                   (quorate.fairness.maxInputBytes)";
        (account.sending.stalled_ms >= timeout && blocks_requests).then_some(CloseReason::timeout(why))
    }
}
