//! The per-connection queue of pending requests, which keeps replies in request order (docs/protocol/client.md 12).

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::{CloseReason, ErrorCode};
use crate::front::conn::{Conn, HeaderZxid, PendingRequest, RequestState, Stage};
use crate::front::spool::Sink;
use crate::front::{Front, FrontCtx};
use crate::ids::{LinkId, Millis, SessionId, Zxid};
use crate::jute::{Put, Reader, frame};
use crate::mutant::plant;
use crate::wire::client::ReplyHeader;

/// The zxid and the error of a reply that has no body.
pub(super) type Head = (HeaderZxid, ErrorCode);

/// Who waits for a `sync`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum SyncCaller {
    Client(LinkId),
    /// The server itself, with the number of its sync.
    Server(u64),
}

impl Conn {
    /// Returns whether queued reads must wait because the client is not consuming its output. If a later write is in
    /// flight, the read runs at once instead: that write may be applied at any time, and the read must not see it.
    fn holds_reads(&self, cfg: &PeerConfig) -> bool {
        plant!(cfg.mutants, HeldReadsRunAfterCatchUp => if self.is_held() { return true });
        let is_full = self.unsent() > cfg.limits.client_output_bytes;
        plant!(cfg.mutants, OutputAtItsBoundIsTooMuch => let is_full = self.unsent() >= cfg.limits.client_output_bytes);
        plant!(cfg.mutants, SlowReadSeesLaterWrite => return is_full);
        is_full && !self.pending.iter().any(|p| p.state.is_in_flight())
    }

    /// Returns whether the newest request is a sync that is still in flight. A later write must not be submitted until
    /// the sync completes, because the sync's reply reflects everything applied when it is sent.
    pub(super) fn awaits_sync(&self) -> bool {
        matches!(self.pending.back(), Some(PendingRequest { state: RequestState::Sync { .. }, .. }))
    }
}

impl Front {
    /// Replies to the requests at the head of the queue that are ready. Returns whether the connection is still open.
    pub(super) fn advance(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> bool {
        loop {
            let conn = &mut self.conns[slot];
            let Some(head) = conn.pending.front() else { return true };
            // Closing a connection discards its spool.
            let loses_output = match head.state {
                RequestState::End { reply: None, .. } => !conn.spool.is_empty(),
                RequestState::End { .. } | RequestState::LoginRefused(_) => !conn.spool.is_empty() || conn.is_held(),
                _ => false,
            };
            if head.state.is_in_flight()
                || loses_output
                || matches!(head.state, RequestState::Login)
                || (matches!(head.state, RequestState::Read { .. }) && conn.holds_reads(ctx.cfg))
            {
                return true;
            }
            let p = conn.pending.pop_front().expect("the queue was just checked to be non-empty");
            if !self.send_reply(slot, p, ctx) {
                return false;
            }
        }
    }

    fn send_reply(&mut self, slot: usize, p: PendingRequest, ctx: &mut FrontCtx<'_>) -> bool {
        let PendingRequest { xid, since, state } = p;
        match state {
            RequestState::Write { .. } | RequestState::Upgrade | RequestState::Sync { .. } | RequestState::Login => {
                unreachable!("a request that is still in flight cannot be answered")
            }
            RequestState::Read { op, len, ids, expected } => {
                self.flow.output.count_queued(&mut self.conns[slot].account, 0, expected);
                self.conns[slot].reads -= 1;
                let mut bodies = core::mem::take(&mut self.conns[slot].bodies);
                self.read(slot, xid, op, &bodies.bytes()[..len], ids, since, ctx);
                bodies.consume(len);
                self.conns[slot].bodies = bodies;
                if self.overflowing_connection() == Some(slot) {
                    self.evict(slot, CloseReason::TooSlow, ctx);
                    return false;
                }
            }
            RequestState::Synced { len } => {
                let zxid = ctx.tree.last_zxid();
                let conn = &mut self.conns[slot];
                let mut sink = Sink { link: conn.link, outbox: ctx.out, spool: &mut conn.spool };
                let bytes = conn.xids.send(&mut sink, |out| {
                    frame(out, |out| {
                        ReplyHeader { xid, zxid, err: ErrorCode::Ok }.encode(out);
                        // Echo the path unchanged, including a null path.
                        let mut r = Reader::new(&conn.bodies.bytes()[..len]);
                        out.put_buffer(r.buffer().ok().flatten());
                    });
                });
                conn.bodies.consume(len);
                self.record_reply(slot, zxid, since, bytes, ctx);
            }
            RequestState::Done(mut reply) => {
                let own = Zxid(i64::from_be_bytes(reply[8..16].try_into().expect("8 bytes")));
                // An earlier read or sync may have been answered with a higher zxid, and reply zxids must not decrease.
                let zxid = own.max(self.conns[slot].seen);
                plant!(ctx.cfg.mutants, ReplyNamesOlderZxid => let zxid = own);
                reply[8..16].copy_from_slice(&zxid.0.to_be_bytes());
                let bytes = self.conns[slot].send(ctx.out, |out| out.extend_from_slice(&reply));
                self.record_write(slot, zxid, since, bytes, ctx);
            }
            RequestState::Header { zxid, err } => self.send_header(slot, (xid, since), (zxid, err), ctx),
            RequestState::Token(token) => self.reply_token(slot, (xid, ErrorCode::Ok), token.as_ref(), since, ctx),
            RequestState::LoginRefused(err) => {
                self.reply_token(slot, (xid, err), None, since, ctx);
                self.drop_conn(slot, CloseReason::Refused("SASL authentication failed"), ctx);
                return false;
            }
            RequestState::End { reply, why } => {
                reply.into_iter().for_each(|reply| self.send_header(slot, (xid, since), reply, ctx));
                self.drop_conn(slot, why, ctx);
                return false;
            }
        }
        true
    }

    fn send_header(&mut self, slot: usize, (xid, since): (i32, Millis), head: Head, ctx: &mut FrontCtx<'_>) {
        let zxid = if let HeaderZxid::Fixed(zxid) = head.0 { Zxid(zxid) } else { ctx.tree.last_zxid() };
        let bytes = self.conns[slot].send(ctx.out, |out| ReplyHeader { xid, zxid, err: head.1 }.encode_frame(out));
        self.record_reply(slot, zxid, since, bytes, ctx);
    }

    /// Sends the replies that are ready and resumes reading. Call this after a queued request completes or output
    /// drains.
    pub(super) fn progress(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        if !self.advance(slot, ctx) {
            return;
        }
        if self.conns[slot].inbox.is_empty() {
            self.update_flow_control(slot, ctx);
        } else {
            self.rescan(slot, ctx);
        }
    }

    /// Completes the oldest pending sync of a connection, which the leader has now ordered.
    pub(super) fn on_synced(&mut self, link: LinkId, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.slot(link) else { return };
        for p in &mut self.conns[slot].pending {
            if let RequestState::Sync { len } = p.state {
                self.flow.in_flight.remove(p.state.load());
                p.state = RequestState::Synced { len };
                return self.progress(slot, ctx);
            }
        }
    }

    /// Completes this learner's oldest pending sync, which the leader has now answered.
    pub(super) fn on_synced_oldest(&mut self, ctx: &mut FrontCtx<'_>) {
        if let Some(SyncCaller::Client(link)) = self.syncs.pop_front() {
            self.on_synced(link, ctx);
        }
    }

    /// Queues the server's own sync behind those of its clients. Returns false unless it serves them as a learner.
    pub(crate) fn expect_own_sync(&mut self, number: u64) -> bool {
        self.syncs.extend(self.is_learner().then_some(SyncCaller::Server(number)));
        self.is_learner()
    }

    /// Removes this learner's oldest pending sync if that is the server's own.
    pub(crate) fn take_own_sync(&mut self) -> Option<SyncCaller> {
        self.syncs.front().filter(|caller| matches!(caller, SyncCaller::Server(_)))?;
        self.syncs.pop_front()
    }

    /// Fails a request that the leader rejected without a transaction. The error is sent in request order.
    pub(super) fn on_refused(
        &mut self,
        link: LinkId,
        session: SessionId,
        cxid: i32,
        err: ErrorCode,
        ctx: &mut FrontCtx<'_>,
    ) {
        let Some(slot) = self.slot(link).filter(|slot| self.conns[*slot].session == session) else {
            self.flow.in_flight.forget_orphan(session, cxid);
            return;
        };
        if let Stage::Creating(_) = self.conns[slot].stage {
            self.drop_conn(slot, CloseReason::Refused("the leader did not create the session"), ctx);
            return;
        }
        let is_target = |p: &PendingRequest| p.xid == cxid && p.state.awaited_opcode().is_some();
        // The internal upgrade request has xid 0, which a client may also use, so look for the upgrade first.
        let upgrade = |p: &PendingRequest| cxid == 0 && matches!(p.state, RequestState::Upgrade);
        let pending = &self.conns[slot].pending;
        let Some(i) = pending.iter().position(upgrade).or_else(|| pending.iter().position(is_target)) else { return };
        self.flow.finish_write(self.conns[slot].pending[i].state.load());
        self.audit(slot, cxid, err, None, ctx);
        if let RequestState::Upgrade = self.conns[slot].pending[i].state {
            // No reply is needed: the request that triggered the upgrade fails on its own.
            self.conns[slot].pending.remove(i);
        } else {
            self.conns[slot].pending[i].state = RequestState::Header { zxid: HeaderZxid::Last, err };
        }
        self.progress(slot, ctx);
    }

    /// Drops a request whose session has ended. The request gets no reply, and the connection is closed after the
    /// earlier requests are answered (docs/protocol/client.md 2.3).
    pub(super) fn on_dropped(&mut self, link: LinkId, session: SessionId, cxid: i32, ctx: &mut FrontCtx<'_>) {
        let is_target = |p: &PendingRequest| p.xid == cxid && p.state.awaited_opcode().is_some();
        let slot = self.slot(link).filter(|slot| self.conns[*slot].session == session);
        let Some((slot, i)) = slot.and_then(|slot| Some((slot, self.conns[slot].pending.iter().position(is_target)?)))
        else {
            self.flow.in_flight.forget_orphan(session, cxid);
            return;
        };
        let why = CloseReason::Refused("the session has expired or was closed");
        self.flow.finish_write(self.conns[slot].pending[i].state.load());
        self.conns[slot].pending[i].state = RequestState::End { reply: None, why };
        self.progress(slot, ctx);
    }

    pub(super) fn count_received(&mut self, slot: usize) {
        self.stats.received += 1;
        self.conns[slot].stats.received += 1;
    }

    pub(super) fn count_sent(&mut self, slot: usize, bytes: usize, frames: u64) {
        let conn = &mut self.conns[slot];
        self.flow.output.add(&mut conn.account, bytes);
        conn.meter.total.bytes_sent += bytes as u64;
        conn.stats.sent += frames;
        self.stats.sent += frames;
        self.stats.bytes_sent += bytes as u64;
    }

    /// Updates the statistics after replying to a request that had no transaction.
    pub(super) fn record_reply(&mut self, slot: usize, zxid: Zxid, since: Millis, len: usize, ctx: &mut FrontCtx<'_>) {
        self.stats.reads.add(ctx.now.mono_ms - since);
        self.count_reply(slot, zxid, since, len, ctx);
    }

    /// Updates the statistics after replying to a request that had a transaction.
    pub(super) fn record_write(&mut self, slot: usize, zxid: Zxid, since: Millis, len: usize, ctx: &mut FrontCtx<'_>) {
        self.stats.updates.add(ctx.now.mono_ms - since);
        self.count_reply(slot, zxid, since, len, ctx);
    }

    fn count_reply(&mut self, slot: usize, zxid: Zxid, since: Millis, bytes: usize, ctx: &mut FrontCtx<'_>) {
        self.count_sent(slot, bytes, 1);
        let latency = ctx.now.mono_ms - since;
        self.report_if_slow(slot, latency, ctx);
        self.stats.latency.add(latency);
        self.stats.record_response_size(bytes);
        let conn = &mut self.conns[slot];
        conn.seen = conn.seen.max(zxid);
        (conn.replied_at, conn.is_replying) = (ctx.now.mono_ms, true);
        let stats = &mut conn.stats;
        stats.last_zxid = zxid;
        stats.last_response = ctx.now.mono_ms;
        stats.last_latency = latency;
        stats.latency.add(latency);
    }
}
