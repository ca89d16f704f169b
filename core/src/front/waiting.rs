//! Limits on the requests that wait for the ensemble: the outstanding limit, in requests and in bytes, and the request
//! throttler (docs/protocol/client.md 4, row -127; docs/limits.md).
//!
//! A blocked request stays unparsed in its connection's input buffer, so it needs no extra memory. Connections are
//! resumed in the order they were blocked. Reads are answered locally and do not count as in flight.

use serde::{Deserialize, Serialize};

use crate::config::{PeerConfig, RequestThrottle};
use crate::error::CloseReason;
use crate::front::conn::Stage;
use crate::front::sink::Sink;
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::mutant::Planted;
use crate::wire::client::keeper;
use crate::wire::opcode::{Opcode, WriteOp};

/// The clients of all servers together may have 1/N of a learner's send queue limit in flight. The rest of the queue is
/// headroom for a learner that is slower than the others.
const LEARNER_QUEUE_DIVISOR: usize = 4;
/// The in-flight byte budget is split among at most this many servers, so that each gets a usable share in a large
/// ensemble.
const MAX_BUDGET_SHARES: usize = 16;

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
    if cfg.mutants.has(Planted::SlowNetworkCountsAsSlowLearner) {
        return usize::MAX;
    }
    let servers = cfg.ensemble.as_ref().map_or(1, |e| e.members.len().clamp(1, MAX_BUDGET_SHARES));
    (cfg.limits.learner_queue_bytes / LEARNER_QUEUE_DIVISOR / servers).max(1)
}

impl Front {
    /// Returns whether the request throttler's limit is reached, which blocks new requests from all connections.
    pub(super) const fn is_throttled(&self, throttle: &RequestThrottle) -> bool {
        throttle.max_requests > 0 && self.in_flight.requests >= throttle.max_requests
    }

    /// Returns whether a limit blocks the connection's next request. If the limit is on requests in flight, the
    /// connection is also queued to be resumed.
    pub(super) fn must_wait(&mut self, slot: usize, ctx: &FrontCtx<'_>) -> bool {
        let throttled = self.is_throttled(&ctx.cfg.limits.requests);
        let blocked = throttled || self.is_blocked(slot, ctx);
        let conn = &mut self.conns[slot];
        if throttled && conn.throttled_since.is_none() {
            conn.throttled_since = Some(ctx.now.mono_ms);
            self.stats.waited += 1;
        }
        if blocked && (throttled || self.in_flight.requests >= self.in_flight_max.requests) {
            self.queue_for_resume(slot);
        }
        blocked
    }

    fn queue_for_resume(&mut self, slot: usize) {
        let conn = &mut self.conns[slot];
        if !conn.throttled {
            conn.throttled = true;
            self.throttled.push_back(conn.link);
        }
    }

    /// Returns whether the limit on bytes in flight is reached.
    const fn is_full(&self) -> bool {
        self.in_flight.bytes >= self.in_flight_max.bytes
    }

    /// Returns whether `buf` starts with a write that the limit on bytes in flight blocks. Only the header is needed,
    /// so the body can stay in the client's send buffer.
    pub(super) fn exceeds_byte_limit(&self, slot: usize, buf: &[u8]) -> bool {
        let is_write = |code| WriteOp::of(code).is_some() || keeper::is_write(code);
        self.is_full() && self.conns[slot].xids.peek_opcode(buf).is_some_and(is_write)
    }

    /// Like [`Front::exceeds_byte_limit`], but also queues a blocked connection to be resumed.
    pub(super) fn must_wait_for_byte_limit(&mut self, slot: usize, buf: &[u8]) -> bool {
        let waits = self.exceeds_byte_limit(slot, buf);
        if waits {
            self.queue_for_resume(slot);
        }
        waits
    }

    /// Schedules a session keep-alive if reading from the connection is paused and none is scheduled yet.
    pub(super) fn schedule_keep_alive(&mut self, slot: usize, ctx: &FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        if conn.paused && conn.stage == Stage::Live && !conn.has_keep_alive {
            conn.has_keep_alive = true;
            // A client gives up after two thirds of its timeout, and may have heard nothing for a third already.
            let interval = Millis::from(conn.timeout) / if conn.wait.is_some() { 6 } else { 3 };
            self.keep_alives.schedule(conn.link, ctx.now.mono_ms + interval.max(conn.wait.is_some().into()));
        }
    }

    /// Keeps the sessions of paused connections alive, because their pings are not being read.
    ///
    /// A connection paused for not consuming its output is excluded. That client shows that it is alive by reading its
    /// replies.
    pub(super) fn keep_alive(&mut self, ctx: &mut FrontCtx<'_>) {
        while let Some(links) = self.keep_alives.pop_due(ctx.now.mono_ms) {
            for link in links {
                let Some(slot) = self.slot(link) else { continue };
                let conn = &mut self.conns[slot];
                conn.has_keep_alive = false;
                if conn.paused && conn.stage == Stage::Live {
                    let paused_by_server = conn.undrained <= ctx.cfg.limits.client_output_bytes && !conn.moved;
                    self.touch_if(paused_by_server, self.session_info(slot), ctx);
                    self.answer_unread_ping(slot, ctx);
                    self.schedule_keep_alive(slot, ctx);
                }
            }
        }
    }

    /// Sends a ping reply to a client whose request has waited for long. Its own pings are stuck behind that request,
    /// and it would take the silence for a dead server. Clients do not match ping replies to requests.
    fn answer_unread_ping(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        let is_long =
            conn.waiting_since.is_some_and(|since| ctx.now.mono_ms - since >= Millis::from(conn.timeout) / 12);
        if is_long && conn.undrained == 0 && !conn.moved && !conn.is_held() {
            let mut sink = Sink { link: conn.link, outbox: ctx.out, withheld: &mut conn.withheld };
            let bytes = conn.xids.send_extra_ping(&mut sink, conn.seen);
            conn.replied_at = ctx.now.mono_ms;
            self.count_sent(slot, bytes, 1);
        }
    }

    /// Resumes blocked connections, oldest first, while the in-flight limits allow. Then enforces the limits on memory.
    pub(super) fn resume_blocked(&mut self, ctx: &mut FrontCtx<'_>) {
        let lost = usize::from(ctx.cfg.mutants.has(Planted::LastPlaceInFlightIsLost));
        while self.in_flight.requests + lost < self.in_flight_max.requests
            && !self.is_full()
            && !self.is_throttled(&ctx.cfg.limits.requests)
        {
            let Some(link) = self.throttled.pop_front() else { break };
            if let Some(slot) = self.slot(link) {
                self.conns[slot].throttled = false;
                self.rescan(slot, ctx);
            }
        }
        self.enforce_totals(ctx);
        self.resume_multis(ctx);
    }

    /// Returns how long the connection's current request has waited in the throttler, in ms.
    fn throttled_for(&self, slot: usize, ctx: &FrontCtx<'_>) -> Millis {
        self.conns[slot].throttled_since.map_or(0, |since| ctx.now.mono_ms - since)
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
