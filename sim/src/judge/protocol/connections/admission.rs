//! The rules of admission: a request waits only with cause, and the limits on requests and memory hold
//! (docs/overload.md, docs/limits.md). Output is counted from what the server sends and the network takes.

use quorate_core::config::PeerConfig;
use quorate_core::error::ErrorCode;
use quorate_core::event::Role;
use quorate_core::ids::Millis;
use quorate_core::wire::records::op;

use super::conn::{Conn, Request};
use super::hold::Service;
use super::{Ctx, Rule, Server};

/// The most that a server reads beyond a request that waits, in bytes.
const READ_AHEAD_BYTES: u64 = 16 << 20;
/// An upper bound on the bytes of a response to a handshake, which is sent whatever the limit.
const HANDSHAKE_BYTES: usize = 64;
/// An fsync of this many ms lifts the limit on bytes in flight.
const SLOW_FSYNC_MS: Millis = 500;

/// The limits on what a server has in flight, which it derives from the configuration that it starts with.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    requests: usize,
    /// `None` once the log has been slow.
    bytes: Option<usize>,
    /// Whether a request was forwarded in this turn.
    pub(super) has_grown: bool,
}

impl InFlight {
    pub(super) fn new(cfg: &PeerConfig) -> Self {
        let (voters, members) = cfg.ensemble.as_ref().map_or((1, 1), |e| (e.voters().count(), e.members.len()));
        let requests = cfg.limits.outstanding / (voters.max(2) - 1);
        let bytes = cfg.limits.learner_queue_bytes / 4 / members.clamp(1, 16);
        Self { requests: requests.max(1), bytes: Some(bytes), has_grown: false }
    }

    pub(super) fn note_fsync(&mut self, ms: Millis) {
        self.bytes.take_if(|_| ms >= SLOW_FSYNC_MS);
    }

    /// Checks the forwarded requests of the connections whose replies cannot be waiting in the server.
    fn check(&self, conns: &[Conn], ctx: &mut Ctx<'_>) {
        let (mut all, mut pipelined, mut bytes, mut largest) = (0, 0, 0, 0);
        for conn in conns.iter().filter(|conn| conn.has_no_output()) {
            let before = all;
            for request in conn.requests.iter().filter(|request| request.is_forwarded) {
                (all, bytes, largest) = (all + 1, bytes + request.len, largest.max(request.len));
            }
            // A connection may always have one request in flight.
            pipelined += usize::saturating_sub(all - before, 1);
        }
        let throttle = ctx.cfg.limits.requests.max_requests;
        let holds = pipelined <= self.requests
            && (throttle == 0 || all <= throttle)
            && self.bytes.is_none_or(|limit| bytes <= limit + largest);
        ctx.rulebook.require(Rule::InFlightLimit, holds, || {
            format!("the server has {all} requests in flight, {pipelined} pipelined, of {bytes} bytes, with {self:?}")
        });
    }
}

impl Server {
    /// Checks every connection at the end of a turn.
    pub(super) fn check_admission(&mut self, ctx: &mut Ctx<'_>) {
        let timers_at = self.has_run_timers.then_some(ctx.now);
        let front = ctx.peer.front();
        // Connections wait in one line for their move records.
        let awaits_move = self.conns.iter().any(|conn| conn.own_move.high > ctx.peer.applied_zxid());
        let mut with_session = front.open().peekable();
        for view in front.connections() {
            let Some((_, unparsed)) = with_session.next_if(|(link, _)| *link == view.link) else { continue };
            let Some(conn) = self.conns.iter_mut().find(|conn| conn.link == view.link && conn.is_open()) else {
                continue;
            };
            let before = std::mem::replace(&mut conn.parsed, conn.received.saturating_sub(unparsed.len() as u64));
            let is_counted = if conn.has_no_output() { view.undrained == 0 } else { view.undrained >= conn.undrained };
            let (counted, unsent) = (view.undrained, conn.undrained);
            ctx.require(Rule::OutputTotal, conn, is_counted, || format!("has {unsent} bytes unsent, not {counted}"));
            conn.check_input(before, ctx);
            conn.check_barrier(ctx);
            if conn.has_no_output() {
                conn.check_head(&self.service, timers_at, awaits_move, ctx);
            }
            let is_active =
                std::mem::take(&mut conn.was_heard) || (before + 1..=conn.parsed).contains(&conn.activity_end);
            if self.service.is_learner() && !view.local && !self.has_echoed {
                conn.is_report_due |= is_active && !conn.may_be_ending(ctx) && !ctx.may_have_moved(conn);
            }
            conn.idle.may_be_active |= before < conn.parsed;
            (conn.is_backed_up, conn.sent_only_reads) = (unsent > ctx.cfg.limits.client_output_bytes, true);
        }
        self.check_total_output(ctx);
        if std::mem::take(&mut self.in_flight.has_grown) {
            self.in_flight.check(&self.conns, ctx);
        }
    }

    fn check_total_output(&self, ctx: &mut Ctx<'_>) {
        let unsent = || self.conns.iter().map(|conn| conn.undrained);
        let (all, limit) = (unsent().sum::<usize>(), ctx.cfg.limits.total_output());
        if all > limit {
            let ceiling = limit.saturating_mul(2) + unsent().max().unwrap_or(0) + self.conns.len() * HANDSHAKE_BYTES;
            ctx.rulebook.require(Rule::OutputTotal, all <= ceiling, || {
                format!("the server has {all} bytes unsent for its clients, with a limit of {limit}")
            });
        }
    }
}

impl Conn {
    /// Checks the input that the server has parsed in this turn, from the position `before` on, and what it has left.
    fn check_input(&mut self, before: u64, ctx: &mut Ctx<'_>) {
        if self.is_backed_up && self.received > before {
            let is_stopped = self.parsed == before || self.may_be_ending(ctx);
            ctx.require(Rule::OutputLimit, self, is_stopped, || "has its input parsed".into());
        }
        if self.requests.back().is_none_or(|last| last.end <= self.parsed) {
            return;
        }
        if !self.is_paused {
            let ahead = self.received - self.parsed;
            let may_read = (self.is_held || !self.has_no_output()) && ahead < READ_AHEAD_BYTES;
            // A connection that is being drained is paused when it next sends something.
            let holds = may_read || self.drained_from.is_some();
            ctx.require(Rule::InputLimit, self, holds, || format!("is read {ahead} bytes beyond a request that waits"));
        }
    }

    /// Checks what has become of the oldest request of a connection that has no output.
    fn check_head(&self, service: &Service, timers_at: Option<Millis>, awaits_move: bool, ctx: &mut Ctx<'_>) {
        let head = self.requests.front();
        if let Some(from) = self.drained_from.filter(|_| service.is_draining) {
            let is_busy = head.is_some_and(|head| head.end <= from.high) || ctx.session(self).is_closing;
            ctx.require(Rule::DrainInOrder, self, is_busy, || "stays open with nothing to answer".into());
        }
        let stage = ctx.peer.password_stage();
        if head.is_none() && stage.is_changing() && ctx.peer.serving() && !ctx.session(self).is_closing {
            let is_current = self.has_secret != stage.is_for_rollback();
            ctx.require(Rule::DrainInOrder, self, is_current, || "stays open with an outdated password".into());
        }
        match head {
            Some(head) if head.end <= self.parsed => {
                let features = &ctx.cfg.features;
                let is_handled = match service.role {
                    _ if head.op == op::SASL => self.identity.may_await_sasl(timers_at),
                    // The eager ACL check answers a write behind the upgrade of its session.
                    Some(Role::Following | Role::Observing)
                        if !(features.auth.eager_check && features.local_sessions) =>
                    {
                        head.is_forwarded || head.may_be_proposed(service.epoch)
                    }
                    role => head.is_ordered() && role != Some(Role::ReadOnly),
                };
                let is_discarded = || self.drained_from.is_some_and(|from| head.end > from.low);
                let holds = is_handled || is_discarded() || ctx.session(self).is_closing;
                ctx.require(Rule::HeadIsHandled, self, holds, || format!("still has {head:?}"));
            }
            Some(head) => {
                let front = ctx.peer.front();
                let has_cause = front.needs_turn()
                    || front.outstanding() > 0
                    || front.buffered_output() > 0
                    || front.buffered_input() as u64 > self.received - self.parsed
                    || (awaits_move && self.is_resumed)
                    || ctx.cfg.limits.fairness.rate_limits.iter().any(|limit| !limit.count_only);
                let holds = has_cause || self.may_be_ending(ctx);
                ctx.require(Rule::WaitHasCause, self, holds, || format!("has {head:?} waiting on an idle server"));
            }
            None if self.is_paused => {
                let has_cause = self.received > self.parsed || self.may_be_ending(ctx);
                ctx.require(Rule::WaitHasCause, self, has_cause, || "is paused without requests or output".into());
            }
            None => {}
        }
    }

    pub(super) fn check_limits_at_reply(&mut self, request: &Request, err: ErrorCode, ctx: &mut Ctx<'_>) {
        let limits = &ctx.cfg.limits;
        if err == ErrorCode::ThrottledOp {
            let (throttle, waited) = (&limits.requests, ctx.now - request.began);
            let is_due = throttle.max_requests > 0 && (1..waited).contains(&throttle.wait_ms);
            ctx.require(Rule::ThrottledOp, self, is_due, || format!("gets ThrottledOp after {waited} ms"));
        }
        self.sent_only_reads &= matches!(request.op, op::GET_DATA | op::EXISTS | op::GET_CHILDREN | op::GET_CHILDREN2);
        if self.sent_only_reads && request.end > self.parsed && self.undrained > 0 {
            let unsent = self.undrained;
            let has_room = unsent <= limits.client_output_bytes;
            ctx.require(Rule::OutputLimit, self, has_room, || {
                format!("has a read answered with {unsent} bytes unsent")
            });
        }
    }
}
