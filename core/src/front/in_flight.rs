//! Limits on the requests that wait for the ensemble: the outstanding limit, in requests and in bytes, and the request
//! throttler (docs/protocol/client.md 4, row -127; docs/limits.md).
//!
//! Reads are answered locally and do not count as in flight.

use serde::{Deserialize, Serialize};

use crate::config::{PeerConfig, RequestThrottle};
use crate::error::CloseReason;
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::jute::Reader;
use crate::mutant::plant;
use crate::wire::client::keeper;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::txn::TxnHeader;
use crate::wire::txnlog::Record;

/// The clients of all servers together may have 1/N of a learner's send queue limit in flight. The rest of the queue is
/// headroom for a learner that is slower than the others.
const LEARNER_QUEUE_DIVISOR: usize = 4;
/// The in-flight byte budget is split among at most this many servers, so that each gets a usable share in a large
/// ensemble.
const MAX_BUDGET_SHARES: usize = 16;
/// The log is slow while its last fsync took at least this many ms.
const SLOW_FSYNC_MS: Millis = 500;

/// Lifts the limit on bytes in flight for writes that have crossed the network and wait for a slow disk. Otherwise
/// each fsync would commit at most that limit, however much the disk could write.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct SlowLog {
    is_slow: bool,
    /// The bytes in flight that do not count towards the limit.
    pub(super) exempt_bytes: usize,
}

/// The number and total size of the requests that wait for the ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct InFlight {
    pub(super) requests: usize,
    /// The total size of the request bodies, in bytes.
    pub(super) bytes: usize,
}

impl InFlight {
    pub(super) const fn add(&mut self, len: usize) {
        self.requests += 1;
        self.bytes += len;
    }
    pub(super) const fn sub(&mut self, len: usize) {
        self.requests -= 1;
        self.bytes -= len;
    }
    pub(super) const fn sub_all(&mut self, all: Self) {
        self.requests -= all.requests;
        self.bytes -= all.bytes;
    }
}

/// Returns the in-flight byte count at which this server stops reading writes from its clients.
///
/// Every write in flight occupies the send queue of every learner. Without this limit, those queues would grow long on
/// a slow network and delay session and leadership messages.
pub(super) fn max_in_flight_bytes(cfg: &PeerConfig) -> usize {
    plant!(cfg.mutants, SlowNetworkCountsAsSlowLearner => return usize::MAX);
    let servers = cfg.ensemble.as_ref().map_or(1, |e| e.members.len().clamp(1, MAX_BUDGET_SHARES));
    (cfg.limits.learner_queue_bytes / LEARNER_QUEUE_DIVISOR / servers).max(1)
}

impl Front {
    /// Returns whether the request throttler's limit is reached, which blocks new requests from all connections.
    pub(super) const fn is_throttled(&self, throttle: &RequestThrottle) -> bool {
        throttle.max_requests > 0 && self.in_flight.requests >= throttle.max_requests
    }

    /// Returns whether the limit on bytes in flight is reached.
    const fn is_full(&self) -> bool {
        self.in_flight.bytes.saturating_sub(self.slow_log.exempt_bytes) >= self.in_flight_max.bytes
    }

    /// Records how long the last fsync of the log took, in ms.
    pub(crate) const fn note_fsync(&mut self, ms: Millis) {
        self.slow_log = SlowLog { is_slow: ms >= SLOW_FSYNC_MS, exempt_bytes: 0 };
    }

    /// Returns whether [`Front::exempt_proposals`] may let more writes in.
    pub(crate) const fn waits_for_slow_log(&self) -> bool {
        self.slow_log.is_slow && self.is_full()
    }

    /// Returns the bytes of this server's own writes among the proposals that have not been applied, or 0 if those are
    /// too many.
    pub(crate) fn own_bytes<'a>(&self, proposals: impl Iterator<Item = &'a Record>, cfg: &PeerConfig) -> usize {
        let (mut own, mut all) = (0, 0);
        for record in proposals {
            let header = TxnHeader::decode(&mut Reader::new(&record.payload));
            if header.is_ok_and(|header| self.by_session.contains_key(&header.session.0)) {
                own += record.payload.len();
            }
            all += record.payload.len();
        }
        if all < cfg.limits.slow_log_bytes() { own } else { 0 }
    }

    /// Exempts this many bytes of proposed writes from the limit on bytes in flight.
    pub(super) const fn on_exempt_proposals(&mut self, bytes: usize, _: &mut FrontCtx<'_>) {
        self.slow_log.exempt_bytes = bytes;
    }

    /// Returns whether `buf` starts with a write that the limit on bytes in flight blocks. Only the header is needed,
    /// so the body can stay in the client's send buffer.
    pub(super) fn exceeds_byte_limit(&self, slot: usize, buf: &[u8]) -> bool {
        let is_write = |code| WriteOp::of(code).is_some() || keeper::is_write(code);
        self.is_full() && self.conns[slot].xids.peek_opcode(buf).is_some_and(is_write)
    }

    /// Returns whether every limit on requests in flight allows another one.
    pub(super) fn has_room_in_flight(&self, cfg: &PeerConfig) -> bool {
        let requests = self.in_flight.requests;
        plant!(cfg.mutants, LastPlaceInFlightIsLost => let requests = requests + 1);
        requests < self.in_flight_max.requests && !self.is_full() && !self.is_throttled(&cfg.limits.requests)
    }

    /// Returns how long the connection's current request has waited in the throttler, in ms.
    fn throttled_for(&self, slot: usize, ctx: &FrontCtx<'_>) -> Millis {
        self.conns[slot].next.throttled_since.map_or(0, |since| ctx.now.mono_ms - since)
    }

    /// Implements `request_stale_latency_check`: closes the connection if its request has waited longer than the
    /// session timeout. Returns whether the connection was closed.
    pub(super) fn drop_stale(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> bool {
        let stale =
            ctx.cfg.limits.requests.drop_late && self.throttled_for(slot, ctx) > self.conns[slot].timeout.into();
        if stale {
            self.stats.stale += 1;
            self.drop_conn(
                slot,
                CloseReason::Timeout("a request was throttled for longer than the session timeout"),
                ctx,
            );
        }
        stale
    }

    /// Returns whether the request has waited so long that it must fail with ThrottledOp. This applies only to reads
    /// and writes, not to pings, closeSession or unknown opcodes.
    pub(super) fn has_waited_too_long(&self, slot: usize, op: Option<Opcode>, ctx: &FrontCtx<'_>) -> bool {
        let wait = ctx.cfg.limits.requests.wait_ms;
        wait > 0 && self.throttled_for(slot, ctx) > wait && matches!(op, Some(Opcode::Read(_) | Opcode::Write(_)))
    }
}
