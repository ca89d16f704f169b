//! Parses, checks and dispatches the requests of a connection that has a session (docs/protocol/client.md 3, 8, 12,
//! 14).

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::error::{CloseReason, DecodeError, ErrorCode};
use crate::front::conn::{Conn, HeaderZxid, PendingRequest, ReadKind, RequestState, Stage};
use crate::front::handshake::FirstFrame;
use crate::front::hold::Submission;
use crate::front::queue::Head;
use crate::front::{Front, FrontCtx, FrontEffect, FrontEffects, SyncCaller};
use crate::ids::SessionId;
use crate::jute::Reader;
use crate::mutant::plant;
use crate::request::QueuedRequest;
use crate::request::read::Parts;
use crate::session::Origin;
use crate::wire::client::keeper::{self, Operation};
use crate::wire::client::{Request, RequestHeader, check_write};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::{Id, op};

impl Front {
    /// Handles the complete frames at the start of `buf` until a limit is reached. Returns the number of bytes
    /// consumed, or `None` if the connection was closed.
    pub(super) fn scan(&mut self, slot: usize, buf: &[u8], ctx: &mut FrontCtx<'_>) -> Option<usize> {
        let mut at = 0;
        let mut touched = false;
        loop {
            let rest = &buf[at..];
            match self.conns[slot].stage {
                Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) => break,
                // The connection is closing, so discard the remaining input.
                Stage::Closing => {
                    at = buf.len();
                    break;
                }
                Stage::AwaitingHandshake => match self.first_frame(slot, rest, ctx) {
                    FirstFrame::Incomplete => break,
                    FirstFrame::Consumed(n) => at += n,
                    FirstFrame::Closed => return None,
                },
                Stage::Live if self.conns[slot].is_held() => match self.answer_held_ping(slot, rest, ctx) {
                    Some(used) => at += used,
                    None => break,
                },
                Stage::Live => {
                    if rest.is_empty() || self.obstacle(slot, rest, ctx).is_some() {
                        break;
                    }
                    let len = match self.request_len(slot, rest, ctx.cfg) {
                        Ok(Some(len)) => len,
                        Ok(None) => break,
                        Err(reason) => {
                            if !self.close_after_pending(slot, 0, None, reason, ctx) {
                                return None;
                            }
                            continue;
                        }
                    };
                    let Some(frame) = rest.get(4..4 + len) else { break };
                    if let Err(wait) = self.admit(slot, frame, ctx) {
                        self.begin_wait(slot, wait, ctx.now.mono_ms);
                        break;
                    }
                    at += 4 + len;
                    let whose = self.session_info(slot);
                    if !self.request(slot, frame, &mut touched, ctx) {
                        // A request that closes the connection still counts as session activity.
                        self.touch_if(touched, whose, ctx);
                        return None;
                    }
                }
            }
        }
        self.touch_if(touched, self.session_info(slot), ctx);
        Some(at)
    }

    /// Returns a connection's session id, its timeout in ms, and whether the session is local.
    pub(super) fn session_info(&self, slot: usize) -> (SessionId, i32, bool) {
        let conn = &self.conns[slot];
        (conn.session, conn.timeout, conn.local)
    }

    /// Postpones the expiry of the session if `touched` is true.
    pub(super) fn touch_if(
        &mut self,
        touched: bool,
        (session, timeout, local): (SessionId, i32, bool),
        ctx: &mut FrontCtx<'_>,
    ) {
        if touched && local {
            self.local.touch(session, timeout, ctx.now.mono_ms);
        } else if touched {
            ctx.effects.list.push(FrontEffect::Touch { session, timeout });
        }
    }

    /// Handles one request frame. Returns whether the connection is still open.
    fn request(&mut self, slot: usize, frame: &[u8], touched: &mut bool, ctx: &mut FrontCtx<'_>) -> bool {
        self.count_received(slot);
        let mut r = Reader::new(frame);
        let Ok(RequestHeader { xid, op }) = self.conns[slot].xids.read_header(&mut r) else {
            let what = DecodeError { offset: 0, what: "frame is shorter than a request header" };
            return self.close_after_pending(slot, 0, None, CloseReason::Undecodable(what), ctx);
        };
        let body = r.rest();
        let conn = &mut self.conns[slot];
        if conn.moved {
            self.drop_conn(slot, CloseReason::Refused("the session has moved to another server"), ctx);
            return false;
        }
        if self.drop_stale(slot, ctx) {
            return false;
        }
        let conn = &mut self.conns[slot];
        self.stats.operations.add(op);
        conn.stats.last_op = Some(op);
        conn.stats.last_cxid = xid.into();
        let (code, op) = (op, Opcode::of(op));
        if !matches!(op, Some(Opcode::Auth | Opcode::Sasl)) {
            if self.lacks_enforced_auth(slot, ctx.cfg) {
                let reply = Some((HeaderZxid::Fixed(0), ErrorCode::SessionClosedRequireSaslAuth));
                let why = CloseReason::Refused("authentication is enforced, and the client has not authenticated");
                return self.close_after_pending(slot, xid, reply, why, ctx);
            }
            *touched = true;
            if self.has_waited_too_long(slot, op, ctx) {
                self.stats.throttled += 1;
                self.take_staged(slot);
                return self.answer(slot, xid, ErrorCode::ThrottledOp, ctx);
            }
        }
        let (is_sampled, sent) = (self.count_request(slot, code), self.stats.bytes_sent);
        let is_open = self.dispatch(slot, (xid, code), body, ctx);
        if is_sampled {
            self.sampler.record(code, body, body.len() as u64 + self.stats.bytes_sent - sent);
        }
        is_open
    }

    /// Executes a request that has passed the checks of its connection. Returns whether the connection is still open.
    #[inline]
    fn dispatch(&mut self, slot: usize, (xid, code): (i32, i32), body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        if let Some(is_open) = self.on_keeper_request(slot, (xid, code), body, ctx) {
            return is_open;
        }
        plant!(ctx.cfg.mutants, LoneCheckBecomesTxn => if self.submit_lone_check(slot, (xid, code), body, ctx) {
            return true;
        });
        match Opcode::of(code) {
            Some(Opcode::Read(op)) => self.on_read(slot, xid, ReadKind::ZooKeeper(op), body, ctx),
            Some(Opcode::Write(op)) => self.on_write(slot, xid, op, body, ctx),
            Some(Opcode::Ping) => self.answer(slot, crate::wire::client::xid::PING, ErrorCode::Ok, ctx),
            Some(Opcode::Auth) => self.on_auth(slot, xid, body, ctx),
            Some(Opcode::Sasl) => self.on_sasl(slot, xid, body, ctx),
            Some(Opcode::CloseSession) => self.on_close(slot, xid, ctx),
            // No client library sends a check outside a multi, so a read-only server may treat it like any write
            // (docs/protocol/client.md 14).
            Some(Opcode::Check) if self.is_read_only() => self.answer(slot, xid, ErrorCode::NotReadOnly, ctx),
            // Reject a check outside a multi, server-internal opcodes (docs/protocol/client.md 8.4) and unknown
            // opcodes.
            Some(Opcode::Check | Opcode::CreateSession | Opcode::DeleteContainer | Opcode::Error) | None => {
                let reply = Some((HeaderZxid::Fixed(-1), ErrorCode::Unimplemented));
                self.close_after_pending(slot, xid, reply, CloseReason::misbehaved("unknown opcode"), ctx)
            }
        }
    }

    pub(super) fn on_read(&mut self, slot: usize, xid: i32, op: ReadKind, body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        let conn = &mut self.conns[slot];
        let ids = conn.ids.len();
        if conn.pending.is_empty() {
            self.read(slot, xid, op, body, ids, ctx.now.mono_ms, ctx);
            self.flow.output.note_reply(&self.conns[slot].account);
        } else {
            conn.bodies.push(body);
            conn.reads += 1;
            let expected = core::mem::take(&mut conn.expected_bytes);
            self.flow.output.count_queued(&mut conn.account, expected, 0);
            let state = RequestState::Read { op, len: body.len(), ids, expected };
            conn.pending.push_back(PendingRequest { xid, since: ctx.now.mono_ms, state });
        }
        true
    }

    fn on_write(&mut self, slot: usize, xid: i32, op: WriteOp, body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        if self.is_read_only() {
            return self.answer(slot, xid, ErrorCode::NotReadOnly, ctx);
        }
        if check_write(op, body).is_err() {
            // A malformed write is not submitted, because a Java leader would mishandle it (docs/protocol/client.md
            // 8.3). A malformed multi is the exception and is still submitted.
            return self.answer(slot, xid, ErrorCode::MarshallingError, ctx);
        }
        let local_session =
            self.conns[slot].local && creates_ephemeral(op.code(), body) && !self.try_upgrade(slot, ctx);
        if let Some(err) = self.eager_acl_error(slot, op, body, ctx) {
            return self.enqueue(slot, xid, RequestState::Header { zxid: HeaderZxid::Fixed(0), err }, ctx);
        }
        let state = if op == WriteOp::Sync {
            self.conns[slot].bodies.push(body);
            if self.is_learner() {
                self.syncs.push_back(SyncCaller::Client(self.conns[slot].link));
            }
            RequestState::Sync { len: body.len() }
        } else {
            RequestState::write(Opcode::Write(op), body, local_session, None)
        };
        self.submit_and_queue(slot, xid, op.code(), body, state, ctx)
    }

    /// Queues a reply that has no body. Returns whether the connection is still open.
    pub(super) fn answer(&mut self, slot: usize, xid: i32, err: ErrorCode, ctx: &mut FrontCtx<'_>) -> bool {
        self.enqueue(slot, xid, RequestState::Header { zxid: HeaderZxid::Last, err }, ctx)
    }

    /// Upgrades a local session to a global one, with a createSession transaction ahead of the request that needs the
    /// upgrade (docs/protocol/client.md 2.6). Returns `false` if upgrades are disabled.
    pub(super) fn try_upgrade(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> bool {
        if !ctx.cfg.features.local_sessions_upgrading {
            return false;
        }
        let conn = &mut self.conns[slot];
        conn.local = false;
        let (session, timeout) = (conn.session, conn.timeout);
        conn.pending.push_back(PendingRequest { xid: 0, since: ctx.now.mono_ms, state: RequestState::Upgrade });
        self.flow.in_flight.add(RequestState::Upgrade.load());
        self.note_silence_limit(slot, ctx.cfg);
        self.submit(slot, 0, Opcode::CreateSession.code(), &timeout.to_be_bytes(), ctx);
        plant!(ctx.cfg.mutants, UpgradedSessionStaysLocal => return true);
        self.local.remove(session);
        true
    }

    /// Handles closeSession. Any later requests on the connection are ignored.
    fn on_close(&mut self, slot: usize, xid: i32, ctx: &mut FrontCtx<'_>) -> bool {
        if self.conns[slot].local {
            self.local.remove(self.conns[slot].session);
            let reply = Some((HeaderZxid::Last, ErrorCode::Ok));
            return self.close_after_pending(slot, xid, reply, CloseReason::Done, ctx);
        }
        self.conns[slot].stage = Stage::Closing;
        let state = RequestState::write(Opcode::CloseSession, &[], false, None);
        self.submit_and_queue(slot, xid, Opcode::CloseSession.code(), &[], state, ctx)
    }

    /// Submits a request to the ensemble and queues it in `state` until its result arrives.
    pub(super) fn submit_and_queue(
        &mut self,
        slot: usize,
        xid: i32,
        op: i32,
        body: &[u8],
        mut state: RequestState,
        ctx: &mut FrontCtx<'_>,
    ) -> bool {
        if let RequestState::Write { submission, .. } = &mut state
            && ctx.cfg.timing.failover_hold_ms > 0
            && ctx.cfg.ensemble.is_some()
        {
            let ids = self.conns[slot].ids.len();
            *submission = Some(Box::new(Submission { code: op, body: body.into(), ids, was_lost: false }));
        }
        self.flow.in_flight.add(state.load());
        self.conns[slot].pending.push_back(PendingRequest { xid, since: ctx.now.mono_ms, state });
        self.keep_for_audit(slot, xid, op, body, ctx);
        self.submit(slot, xid, op, body, ctx);
        true
    }

    /// Emits the effect that passes a request to the leader.
    pub(super) fn submit(&mut self, slot: usize, cxid: i32, op: i32, body: &[u8], ctx: &mut FrontCtx<'_>) {
        let conn = &self.conns[slot];
        conn.submit_as(conn.ids.clone(), (cxid, op), body, ctx.effects);
    }

    /// Queues a reply, and sends it at once if it is ready and no earlier request is pending. Returns whether the
    /// connection is still open.
    pub(super) fn enqueue(&mut self, slot: usize, xid: i32, state: RequestState, ctx: &mut FrontCtx<'_>) -> bool {
        self.conns[slot].pending.push_back(PendingRequest { xid, since: ctx.now.mono_ms, state });
        self.conns[slot].pending.len() > 1 || self.advance(slot, ctx)
    }

    /// Stops reading from a connection and closes it after sending the pending replies and then `reply`, if given.
    /// Returns whether the connection is still open.
    pub(super) fn close_after_pending(
        &mut self,
        slot: usize,
        xid: i32,
        reply: Option<Head>,
        reason: CloseReason,
        ctx: &mut FrontCtx<'_>,
    ) -> bool {
        self.conns[slot].stage = Stage::Closing;
        self.enqueue(slot, xid, RequestState::End { reply, why: reason }, ctx)
    }
}

impl Conn {
    /// Emits the effect that passes a request to the leader with these identities.
    pub(super) fn submit_as(
        &self,
        ids: Arc<[Id<'static>]>,
        (cxid, op): (i32, i32),
        body: &[u8],
        effects: &mut FrontEffects,
    ) {
        let start = effects.arena.len();
        effects.arena.extend_from_slice(body);
        let body = start..effects.arena.len();
        let request = QueuedRequest { session: self.session, cxid, op, body, ids, origin: Origin::Local };
        effects.list.push(FrontEffect::Submit { link: self.link, request });
    }
}

/// Returns whether a write creates an ephemeral znode, alone or in a multi, by the rule with which ZooKeeper upgrades
/// local sessions (docs/protocol/client.md 2.6).
pub(super) fn creates_ephemeral(code: i32, body: &[u8]) -> bool {
    let is_ephemeral = |part: Operation<'_>| {
        matches!(part, Operation::Standard(Request::Create(create)) | Operation::CreateIfNotExists(create)
            if matches!(create.op, op::CREATE | op::CREATE2) && matches!(create.flags, 1 | 3))
    };
    match code {
        op::MULTI | keeper::op::FORWARDED_MULTI => Parts::new(body).any(|part| is_ephemeral(part.operation)),
        _ => Operation::decode(code, body).is_ok_and(is_ephemeral),
    }
}
