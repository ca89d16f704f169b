//! The rules of new connections and their handshakes (docs/protocol/client.md 2.1).

use quorate_core::event::Role;
use quorate_core::ids::{Millis, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse};
use quorate_core::wire::password::password as derived_password;

use super::conn::{Conn, Stage};
use super::{Ctx, Packet, Rule, Server};

/// The length that ClickHouse gives its connect request, and the protocol versions of its extensions.
const KEEPER_REQUEST_LEN: usize = 45;
const LONG_XIDS: i32 = 11;
const TRACING: i32 = 12;
/// A probability of 1, in parts per million.
const CERTAIN: u64 = 1_000_000;

/// What a server must do with a handshake that the connection throttle lets pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Refuse,
    WrongPassword,
    Proceed,
}

/// A handshake that has no response yet.
#[derive(Debug)]
pub(super) struct Hello {
    pub(super) verdict: Verdict,
    /// Whether it gets as far as replacing the session's old connection.
    pub(super) replaces: bool,
    takes_read_only: Option<bool>,
    /// Whether the leader has said since that the session has expired, and that it is valid.
    answers: [bool; 2],
}

/// The tokens of the connection throttle.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    tokens: u32,
    filled_at: Millis,
    attempt: Option<Attempt>,
}

/// A handshake of the current input, with the server's counters from before.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    cost: u32,
    rejected: u64,
    drop_ppm: u32,
}

impl Throttle {
    pub(super) const fn new(ctx: &Ctx<'_>) -> Self {
        Self { tokens: ctx.cfg.limits.connects.tokens, filled_at: ctx.now, attempt: None }
    }

    fn begin(&mut self, cost: u32, ctx: &Ctx<'_>) {
        let (limit, front, elapsed) = (&ctx.cfg.limits.connects, ctx.peer.front(), ctx.now - self.filled_at);
        if limit.tokens == 0 {
            return;
        }
        if elapsed > limit.fill_ms {
            let more = elapsed.saturating_mul(limit.fill_count.into()) / limit.fill_ms.max(1);
            self.tokens = more.saturating_add(self.tokens.into()).min(limit.tokens.into()) as u32;
            self.filled_at = ctx.now;
        }
        self.attempt = Some(Attempt { cost, rejected: front.stats().rejected, drop_ppm: front.drop_ppm() });
    }

    /// Returns whether the throttle has refused the handshake of the current input.
    pub(super) fn has_refused(&self, ctx: &Ctx<'_>) -> bool {
        self.attempt.is_some_and(|attempt| ctx.peer.front().stats().rejected > attempt.rejected)
    }

    fn end(&mut self, ctx: &mut Ctx<'_>) {
        let (is_refused, tokens) = (self.has_refused(ctx), self.tokens);
        let Some(Attempt { cost, drop_ppm: before, .. }) = self.attempt.take() else { return };
        let (limit, after) = (&ctx.cfg.limits.connects, ctx.peer.front().drop_ppm());
        let is_calm =
            u64::from(limit.tokens - tokens) <= u64::from(limit.tokens) * u64::from(limit.decrease_ppm) / CERTAIN;
        let changed = match tokens {
            0 => before.saturating_add(limit.drop_increase_ppm).min(CERTAIN as u32),
            _ if is_calm => before.saturating_sub(limit.drop_decrease_ppm),
            _ => before,
        };
        let is_right =
            if is_refused { tokens < cost || after > 0 } else { tokens >= cost && u64::from(after) < CERTAIN };
        let holds = is_right && (after == before || (after == changed && limit.freeze_ms >= 0));
        ctx.rulebook.require(Rule::ConnectionThrottle, holds, || {
            let verdict = if is_refused { "refuses" } else { "admits" };
            format!("the throttle {verdict} a cost of {cost} with {tokens} tokens; it drops {before}, then {after} ppm")
        });
        self.tokens -= if is_refused { 0 } else { cost.min(tokens) };
    }
}

/// Returns the connect request at the start of `input` in ZooKeeper's layout, whether it asks for 64-bit xids, and
/// what follows it. Returns `None` if it is incomplete.
fn first_frame(input: &[u8], len: usize) -> Option<(Vec<u8>, bool, &[u8])> {
    let (frame, rest) = input.get(4..)?.split_at_checked(len)?;
    if len != KEEPER_REQUEST_LEN || frame[..4] != LONG_XIDS.to_be_bytes() || frame[4] != 0 {
        return Some((frame.to_vec(), false, rest));
    }
    let (last, rest) = rest.split_at_checked(1)?;
    Some(([&frame[..4], &frame[5..], last].concat(), true, rest))
}

impl Server {
    /// Handles the input of the connection at index `at` before its handshake, and returns what is left of it.
    pub(super) fn on_first_bytes<'a>(&mut self, at: usize, input: &'a [u8], ctx: &mut Ctx<'_>) -> &'a [u8] {
        let Some(len) = input.first_chunk().map(|head| u32::from_be_bytes(*head) as usize) else { return input };
        let conn = &mut self.conns[at];
        if len > ctx.cfg.limits.frame_max {
            conn.stage = Stage::Foreign;
            return input;
        }
        let Some((frame, has_long_xids, rest)) = first_frame(input, len) else { return input };
        let is_unsupported = |request: &ConnectRequest<'_>| match request.protocol {
            LONG_XIDS if has_long_xids => ctx.peer.keeper_flags().bytes().iter().all(|byte| *byte == 0),
            LONG_XIDS | TRACING => len == KEEPER_REQUEST_LEN,
            _ => false,
        };
        let Some(request) = ConnectRequest::decode(&frame).ok().filter(|request| !is_unsupported(request)) else {
            conn.stage = Stage::Foreign;
            return input;
        };
        let (hello, timing) = (self.predict(&request, ctx), &ctx.cfg.timing);
        let conn = &mut self.conns[at];
        conn.timeout = Millis::from(request.timeout).min(timing.max_session_ms).max(timing.min_session_ms);
        (conn.session, conn.has_long_xids, conn.is_new) = (request.session, has_long_xids, true);
        conn.is_resumed = request.session != SessionId::NONE;
        conn.served_epoch = self.service.served_epoch();
        conn.idle.touched_at = ctx.now;
        if conn.is_resumed && hello.verdict == Verdict::Proceed {
            let session = ctx.ensemble.sessions.entry(request.session).or_default();
            (session.resumes, conn.earlier_resumes) = (session.resumes + 1, session.resumed);
        }
        conn.stage = Stage::Handshake(hello);
        rest
    }

    fn predict(&mut self, request: &ConnectRequest<'_>, ctx: &Ctx<'_>) -> Hello {
        let hello =
            |verdict, replaces| Hello { verdict, replaces, takes_read_only: request.read_only, answers: [false; 2] };
        let Some(role) = self.service.role.filter(|_| !self.service.is_draining) else {
            return hello(Verdict::Refuse, false);
        };
        let (peer, limit, session) = (ctx.peer, &ctx.cfg.limits.connects, request.session);
        let is_read_only = role == Role::ReadOnly;
        let cost = match session {
            SessionId::NONE if is_read_only || ctx.cfg.features.local_sessions => limit.local_weight,
            SessionId::NONE => limit.global_weight,
            _ => limit.renew_weight,
        };
        self.throttle.begin(cost, ctx);
        // A client may have seen the start of the epoch on a ZooKeeper leader.
        let start = if self.service.has_leader() { Zxid::new(peer.epoch(), 0) } else { Zxid::ZERO };
        let is_ahead = request.last_zxid_seen > start.max(peer.applied_zxid()).max(peer.tree().last_zxid());
        if is_ahead || (is_read_only && request.read_only != Some(true)) {
            return hello(Verdict::Refuse, false);
        }
        let is_local = || peer.front().local_sessions().iter().any(|(_, sessions)| sessions.contains(&session));
        let has_password = request.password.is_some_and(|password| peer.accepts_password(session, password));
        let is_derived = request.password == Some(&derived_password(session));
        let is_learner = matches!(peer.role(), Role::Following | Role::Observing);
        let may_live = peer.tree().sessions().contains_key(&session)
            || (is_learner && session.server_byte() != peer.config().sid.0 & 0xff);
        let verdict = match session {
            SessionId::NONE => return hello(Verdict::Proceed, false),
            _ if is_read_only && (!has_password || peer.tree().sessions().contains_key(&session)) => Verdict::Refuse,
            _ if !has_password && is_derived && may_live => Verdict::Refuse,
            _ if !has_password => Verdict::WrongPassword,
            _ if is_read_only && !is_local() => Verdict::Refuse,
            _ => Verdict::Proceed,
        };
        hello(verdict, has_password)
    }

    /// Records the leader's answer to a resumed session. An observer master also gets those for its observers.
    pub(super) fn on_revalidated(&mut self, packet: Packet<'_>) {
        let mut r = Reader::new(packet.data);
        let (Ok(session), Ok(is_valid)) = (r.i64(), r.bool()) else { return };
        let Some(conn) = self.conn_of(SessionId(session)) else { return };
        if let Stage::Handshake(hello) = &mut conn.stage {
            hello.answers[usize::from(is_valid)] = true;
            if is_valid && conn.served_epoch.is_some() {
                conn.note_own_move(packet.zxid);
            }
        }
    }

    /// Checks the response to the handshake of the connection at index `at`.
    pub(super) fn on_response(&mut self, at: usize, frame: &[u8], ctx: &mut Ctx<'_>) {
        let (role, conn) = (self.service.role, &mut self.conns[at]);
        let Stage::Handshake(hello) = std::mem::replace(&mut conn.stage, Stage::Open) else { return };
        let response = ConnectResponse::decode(frame).ok();
        let session = response.map_or(SessionId::NONE, |response| response.session);
        let is_valid = session != SessionId::NONE;
        let is_expected = match hello.verdict {
            Verdict::Refuse => false,
            Verdict::WrongPassword => !is_valid,
            Verdict::Proceed => is_valid || conn.is_resumed,
        };
        ctx.require(Rule::HandshakeVerdict, conn, is_expected, || format!("gets {response:?} for {hello:?}"));
        let read_only = hello.takes_read_only.map(|_| role == Some(Role::ReadOnly));
        let asked = if conn.is_resumed { conn.session } else { session };
        // The check of sessions notices a password with which the client cannot come back.
        let password = response.map(|response| response.password).unwrap_or_default();
        let accepted = ConnectResponse { timeout: conn.timeout as i32, session: asked, password, read_only };
        let expected = if is_valid { accepted } else { ConnectResponse::expired(read_only) };
        let is_right = response == Some(expected);
        ctx.require(Rule::HandshakeResponse, conn, is_right, || format!("gets {response:?} and not {expected:?}"));
        let needs_leader = conn.is_resumed && hello.verdict == Verdict::Proceed && !ctx.cfg.features.local_sessions;
        if needs_leader && matches!(role, Some(Role::Following | Role::Observing)) {
            let is_confirmed = hello.answers[usize::from(is_valid)];
            ctx.require(Rule::ResumeIsConfirmed, conn, is_confirmed, || format!("gets {response:?} for {hello:?}"));
        }
        if is_valid && conn.is_resumed {
            ctx.ensemble.sessions.entry(session).or_default().resumed += 1;
        }
        (conn.session, conn.is_finished) = (asked, !is_valid);
        conn.has_secret = password != derived_password(asked);
        conn.note_activity(ctx);
    }

    /// Returns whether the other connections leave no room for `conn`.
    pub(super) fn is_full_for(&self, conn: &Conn, ctx: &Ctx<'_>) -> bool {
        let others = || self.conns.iter().filter(|other| other.link != conn.link);
        let is_reached = |limit: usize, count: usize| limit > 0 && count >= limit;
        let (limits, of_address) = (&ctx.cfg.limits, others().filter(|other| other.address == conn.address).count());
        is_reached(limits.max_cnxns, others().count()) || is_reached(limits.max_client_cnxns, of_address)
    }

    /// Checks the connections that have survived the input with which they were opened or sent their handshake.
    pub(super) fn end_handshakes(&mut self, ctx: &mut Ctx<'_>) {
        let is_throttled = self.throttle.has_refused(ctx);
        self.throttle.end(ctx);
        for conn in self.conns.iter().filter(|conn| conn.is_new) {
            if conn.received == 0 {
                let has_room = !self.is_full_for(conn, ctx);
                ctx.rulebook
                    .require(Rule::ConnectionLimit, has_room, || "the server accepts one more connection".into());
            } else if let Stage::Handshake(hello) = &conn.stage {
                let may_proceed = hello.verdict == Verdict::Proceed && !is_throttled;
                ctx.require(Rule::HandshakeVerdict, conn, may_proceed, || format!("stays open after {hello:?}"));
            }
            if conn.is_resumed {
                let is_alone = self.conns.iter().filter(|other| other.session == conn.session).count() == 1;
                ctx.require(Rule::OneConnection, conn, is_alone, || "leaves the session's old one open".into());
            }
        }
    }
}
