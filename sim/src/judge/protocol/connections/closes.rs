//! The rules for closing a connection: each close has a cause, and idle connections are closed on time.

use quorate_core::error::CloseReason;
use quorate_core::event::Role;
use quorate_core::ids::{LinkId, Millis};
use quorate_core::wire::records::op;

use super::conn::{Bounds, Conn, Stage};
use super::handshake::Verdict;
use super::{Ctx, Rule, Server};

/// The time in ms between finding a connection idle and closing it.
const IDLE_GRACE_MS: Millis = 100;
/// The shortest time in ms after which an incomplete request has stalled: two seconds, less the first check.
const MIN_STALL_MS: Millis = 1750;

/// The idle timer of a connection.
#[derive(Debug)]
pub(super) struct Idle {
    deadline: Bounds<Millis>,
    /// When the server's timers first ran after the deadline.
    overdue_at: Option<Millis>,
    /// Whether something in this turn may have counted as activity: the client read output, or a request has run.
    pub(super) may_be_active: bool,
    /// A lower bound on the last activity of the session.
    pub(super) touched_at: Millis,
}

/// Returns when a connection with this timeout is idle. Deadlines are rounded up to the end of an interval.
fn idle_at(timeout: Millis, ctx: &Ctx<'_>) -> Millis {
    let interval = ctx.cfg.timing.sessionless_ms.max(1);
    ((ctx.now + timeout) / interval + 1) * interval
}

impl Idle {
    pub(super) fn new(ctx: &Ctx<'_>) -> Self {
        let deadline = Bounds::exactly(idle_at(ctx.cfg.timing.sessionless_ms, ctx));
        Self { deadline, overdue_at: None, may_be_active: false, touched_at: ctx.now }
    }

    fn extend_to(&mut self, deadline: Millis) {
        self.deadline = Bounds { low: self.deadline.low.min(deadline), high: self.deadline.high.max(deadline) };
        self.overdue_at = None;
    }
}

impl Conn {
    /// Returns whether the client may have stalled with unread output, or have most of it at a configured limit.
    fn may_be_too_slow(&self, ctx: &Ctx<'_>) -> bool {
        // The driver has not seen the output of a hold, nor the results of a read that takes several turns.
        let may_have_output = !self.has_no_output() || !self.requests.is_empty() || !ctx.peer.serving();
        self.undrained > 0 || (may_have_output && ctx.cfg.limits.fairness.output_bytes > 0)
    }

    /// Restarts the idle timer, unless the handshake is missing.
    pub(super) fn note_activity(&mut self, ctx: &Ctx<'_>) {
        if self.has_session() {
            let deadline = idle_at(self.timeout, ctx);
            self.idle.extend_to(deadline);
            self.idle.deadline.low = deadline;
        }
    }
}

impl Server {
    pub(super) fn check_idle(&mut self, ctx: &mut Ctx<'_>) {
        for conn in self.conns.iter_mut().filter(|conn| !matches!(conn.stage, Stage::Foreign)) {
            if std::mem::take(&mut conn.idle.may_be_active) && conn.is_open() {
                conn.idle.extend_to(idle_at(conn.timeout, ctx));
            } else if self.has_run_timers && conn.idle.deadline.high <= ctx.now {
                let overdue = ctx.now - *conn.idle.overdue_at.get_or_insert(ctx.now);
                ctx.require(Rule::IdleIsClosed, conn, overdue < IDLE_GRACE_MS, || format!("is {overdue} ms overdue"));
            }
        }
    }

    pub(super) fn on_close(&mut self, link: LinkId, why: &CloseReason, ctx: &mut Ctx<'_>) {
        let Some(conn) = self.remove(link) else { return self.sync.end(link) };
        let (rule, has_cause) = match (why, &conn.stage) {
            (_, Stage::Foreign) => return,
            (CloseReason::Failover(reason), _) => (Rule::FallbackHasCause, self.explains_fallback(&conn, *reason, ctx)),
            (CloseReason::Timeout(_), _) => (Rule::TimeoutIsDue, self.explains_timeout(&conn, ctx)),
            (CloseReason::Limit { .. }, Stage::New) => (Rule::ConnectionLimit, self.is_full_for(&conn, ctx)),
            (CloseReason::Refused(_), Stage::New) => {
                // The service may have ended during this input, before the event that says so.
                let is_serving = self.service.role.is_some() && ctx.peer.serving();
                (Rule::HandshakeVerdict, !is_serving || self.service.is_draining)
            }
            (CloseReason::Refused(_), Stage::Handshake(hello)) if conn.is_new => {
                (Rule::HandshakeVerdict, hello.verdict == Verdict::Refuse || self.throttle.has_refused(ctx))
            }
            (CloseReason::Replaced, _) => {
                let replaces = |new: &Conn| matches!(&new.stage, Stage::Handshake(hello) if hello.replaces);
                let is_resumed =
                    self.conns.iter().any(|new| new.is_new && new.session == conn.session && replaces(new));
                (Rule::OneConnection, is_resumed && !self.throttle.has_refused(ctx))
            }
            _ if conn.is_finished => (Rule::FinalReply, true),
            (CloseReason::Done, _) => (Rule::CloseHasCause, self.explains_orderly_close(&conn, ctx)),
            (CloseReason::Refused(_), _) => {
                // A write from an earlier connection can fail with SessionMoved, and have the xid of a new request.
                let session = ctx.session(&conn);
                (Rule::CloseHasCause, session.resumes > 0 || session.is_closing || conn.has_provoked_close(ctx))
            }
            (CloseReason::TooSlow, _) => (Rule::CloseHasCause, conn.may_be_too_slow(ctx)),
            (CloseReason::Limit { .. }, _) if ctx.cfg.limits.fairness.watch_bytes > 0 => return,
            (CloseReason::Limit { .. } | CloseReason::Misbehaved(_) | CloseReason::Undecodable(_), _) => {
                (Rule::CloseHasCause, conn.has_provoked_close(ctx))
            }
        };
        ctx.require(rule, &conn, has_cause, || format!("is closed ({why}) in the stage {:?}", conn.stage));
    }

    fn explains_timeout(&self, conn: &Conn, ctx: &Ctx<'_>) -> bool {
        let is_idle = conn.idle.deadline.low <= ctx.now;
        let may_be_local = ctx.cfg.features.local_sessions || self.service.role == Some(Role::ReadOnly);
        let has_expired = may_be_local && conn.has_session() && conn.idle.touched_at + conn.timeout < ctx.now;
        let throttle = &ctx.cfg.limits.requests;
        let waiting = conn.requests.iter().find(|request| request.end > conn.parsed);
        let is_stale = throttle.drop_late && waiting.is_some_and(|request| request.began + conn.timeout < ctx.now);
        let has_stalled = !conn.partial.is_empty() && conn.partial_since + MIN_STALL_MS <= ctx.now;
        is_idle || has_expired || is_stale || has_stalled
    }

    fn explains_orderly_close(&mut self, conn: &Conn, ctx: &mut Ctx<'_>) -> bool {
        let (service, is_closing) = (&mut self.service, ctx.session(conn).is_closing);
        // The end of a hold closes a connection before its handshake is read.
        if !conn.has_session() || (conn.is_new && service.role.is_none()) {
            return !ctx.peer.serving() || service.role.is_none();
        }
        let has_time = service.stops_at.map_or(ctx.peer.serving(), |at| ctx.now < at && service.has_leader());
        if let Some(from) = conn.drained_from.filter(|_| has_time && !is_closing && conn.is_open()) {
            let left = conn.requests.iter().find(|request| request.end <= from.low && request.op != op::PING);
            ctx.require(Rule::DrainInOrder, conn, left.is_none(), || {
                format!("is closed before it has answered {left:?}")
            });
        }
        let may_hold = ctx.cfg.timing.failover_hold_ms > 0 && service.role != Some(Role::ReadOnly);
        if is_closing || service.is_draining || (!ctx.peer.serving() && (!may_hold || service.stops_at.is_some())) {
            return true;
        }
        if conn.may_need_password || ctx.peer.password_stage().is_changing() {
            return true;
        }
        let is_shed = service.may_shed > 0;
        service.may_shed -= usize::from(is_shed);
        is_shed
    }
}
