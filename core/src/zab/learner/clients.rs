//! What a learner sends to the leader for its clients: forwarded requests, session revalidations and session activity.

use alloc::vec::Vec;

use crate::ids::{Epoch, SessionId, Zxid};
use crate::jute::{Put, frame};
use crate::mutant::plant;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::packet::{ForwardedRequest, kind};
use crate::wire::records::Id;
use crate::zab::Ctx;
use crate::zab::learner::Learner;

impl Learner {
    /// Forwards a request to the leader.
    pub fn forward(&mut self, request: &ForwardedRequest<'_>, ids: &[Id<'_>], ctx: &mut Ctx<'_>) {
        if request.op == WriteOp::Sync.code() {
            self.record_local_sync();
        }
        self.forward_from(Zxid::NONE, request, ids, ctx);
    }

    /// Forwards a request to the leader. `from` encodes the id of the observer that it came from, or is `Zxid::NONE`.
    pub(super) fn forward_from(
        &mut self,
        from: Zxid,
        request: &ForwardedRequest<'_>,
        ids: &[Id<'_>],
        ctx: &mut Ctx<'_>,
    ) {
        if !self.may_forward(ctx) {
            return;
        }
        let Some(conn) = &mut self.conn else { return };
        conn.send_in_turn(ctx.out, |buf| {
            buf.put_i32(kind::REQUEST);
            buf.put_i64(from.0);
            frame(buf, |data| request.encode(data));
            if request.op == Opcode::CreateSession.code() || ids.is_empty() {
                buf.put_i32(-1);
            } else {
                buf.put_len(ids.len());
                ids.iter().for_each(|id| id.encode(buf));
            }
        });
    }

    /// Returns whether the connection to the leader accepts requests. A request can still be queued when this server
    /// closes its clients and reconnects for a snapshot.
    fn may_forward(&self, ctx: &Ctx<'_>) -> bool {
        plant!(ctx.cfg.mutants, ObserversKeptDuringResync => return true);
        self.is_synced()
    }

    /// Asks the leader whether a client may resume this session on this server.
    pub fn revalidate(&mut self, session: SessionId, timeout: i32, ctx: &mut Ctx<'_>) {
        if !self.may_forward(ctx) {
            return;
        }
        self.record_revalidation(session, None);
        self.send_revalidate(Zxid::NONE, session, timeout, ctx);
        *self.asked.entry(session).or_default() += 1;
    }

    /// Sends a REVALIDATE. `from` encodes the id of the observer that it came from, or is `Zxid::NONE`.
    pub(super) fn send_revalidate(&mut self, from: Zxid, session: SessionId, timeout: i32, ctx: &mut Ctx<'_>) {
        let mut data = Vec::with_capacity(12);
        data.put_i64(session.0);
        data.put_i32(timeout);
        self.send(ctx, kind::REVALIDATE, from, Some(&data));
    }

    /// Records a response to REVALIDATE, and returns whether it is the last one pending for this session.
    ///
    /// Responses arrive in request order, and only the last one applies to the session's current connection. Acting on
    /// an earlier one would reorder requests: the session may have been used on another server in between, and its
    /// requests from there must come first.
    pub(super) fn is_last_response(&mut self, session: SessionId) -> bool {
        match self.asked.get_mut(&session) {
            Some(pending) if *pending > 1 => {
                *pending -= 1;
                false
            }
            _ => self.asked.remove(&session).is_some(),
        }
    }

    /// Tells a Quorate leader that a local session was resumed on this server, and returns whether a response will
    /// follow.
    ///
    /// A Quorate leader may consider the session ended because another server refused it; ZooKeeper leaders keep no
    /// such record. The message is a forwarded client ping, which learners otherwise answer themselves. The leader
    /// echoes it.
    pub(crate) fn resumed_at_home(&mut self, session: SessionId, ctx: &mut Ctx<'_>) -> bool {
        if self.leader_runs_quorate() {
            self.forward(&ForwardedRequest { session, cxid: 0, op: Opcode::Ping.code(), body: &[] }, &[], ctx);
        }
        self.leader_runs_quorate()
    }

    /// Sends the leader a part of the timers that this server had as the leader of `epoch`.
    pub(crate) fn send_timers(&mut self, epoch: Epoch, data: &[u8], ctx: &mut Ctx<'_>) {
        if self.has_fast_detection() {
            self.send(ctx, kind::TIMERS, Zxid::new(epoch, 0), Some(data));
        }
    }

    /// Records activity on a session, which the reply to the leader's next PING reports.
    pub fn touch(&mut self, session: SessionId, timeout: i32) {
        self.touches.touch(session, timeout);
    }
}
