//! Handles a transaction that this server has applied: sends watch events, then the reply to the client that requested
//! it (docs/protocol/client.md 7.3, 12).

use alloc::vec::Vec;

use crate::error::{CloseReason, ErrorCode};
use crate::front::audit;
use crate::front::conn::{HeaderZxid, RequestState, Stage};
use crate::front::rules::has_moved;
use crate::front::{Front, FrontCtx};
use crate::ids::Zxid;
use crate::mutant::Planted;
use crate::request::finish::AppliedWrite;
use crate::tree::{Applied, NodeChange, OpResult};
use crate::wire::client::encode_event;
use crate::wire::opcode::Opcode;
use crate::wire::txn::{Txn, TxnHeader, is_move_record};

impl Front {
    /// Handles an applied transaction: notifies watchers, replies to the requesting client, and resumes the requests
    /// queued after that one.
    pub fn applied(&mut self, header: &TxnHeader, txn: &Txn<'_>, applied: &Applied, ctx: &mut FrontCtx<'_>) {
        // No client may see the new state before the event that announces it.
        let events_first = !ctx.cfg.mutants.has(Planted::EventBehindReply);
        if events_first {
            self.notify(header.zxid, &applied.changes, ctx);
        }
        if ctx.cfg.audit && matches!(txn, Txn::CloseSession { .. }) {
            self.audit_session_close(header, applied, ctx);
        }
        self.finish(header, txn, &applied.result, ctx);
        self.namespaces.record_write(txn);
        if !events_first {
            self.notify(header.zxid, &applied.changes, ctx);
        }
        self.resume_blocked(ctx);
    }

    fn notify(&mut self, zxid: Zxid, changes: &[NodeChange], ctx: &mut FrontCtx<'_>) {
        self.events.begin_transaction();
        let (mut fired, mut frame) = (core::mem::take(&mut self.fired), core::mem::take(&mut self.event_frame));
        for change in changes {
            ctx.watches.fire(change, &mut fired);
            if fired.is_empty() {
                continue;
            }
            self.stats.record_fired(&fired);
            frame.clear();
            encode_event(change.kind, &change.path, zxid, &mut frame);
            let mut stored = None;
            for (link, _) in fired.drain(..) {
                let Some(slot) = self.slot(link) else { continue };
                if !self.conns[slot].may_be_notified_of(change, ctx.tree, ctx.cfg) {
                    continue;
                }
                self.send_event(slot, (change.kind, &frame), &mut stored, ctx);
                if let Some(slot) = self.overflowing_connection() {
                    self.evict_reader(slot, ctx);
                }
            }
            if let Some(run) = stored {
                self.events.release(run);
            }
        }
        (self.fired, self.event_frame) = (fired, frame);
    }

    fn finish(&mut self, header: &TxnHeader, txn: &Txn<'_>, result: &OpResult, ctx: &mut FrontCtx<'_>) {
        if is_move_record(header, txn) {
            return self.on_move_record(header.session, header.zxid, ctx);
        }
        if let Some(len) = self.orphans.take(header.session, header.cxid, header.kind) {
            self.in_flight.sub(len);
            if !matches!(txn, Txn::CloseSession { .. }) {
                return;
            }
        }
        self.reply_to_requester(header, txn, result, ctx);
        if let Txn::CloseSession { .. } = txn {
            self.in_flight.sub_all(self.orphans.remove_session(header.session));
        }
    }

    /// Replies to the request that produced this transaction, if the session has a connection to this server.
    fn reply_to_requester(&mut self, header: &TxnHeader, txn: &Txn<'_>, result: &OpResult, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.by_session.get(&header.session.0).map(|slot| *slot as usize) else { return };
        if let Stage::Creating(_) = self.conns[slot].stage {
            match txn {
                Txn::CreateSession { .. } => self.session_created(slot, header.zxid, ctx),
                _ => self.drop_conn(slot, CloseReason::Refused("the leader did not create the session"), ctx),
            }
            return;
        }
        let Some(i) = self.conns[slot].matching_request(header, ctx.cfg) else {
            if let Txn::CloseSession { .. } = txn {
                // The session expired, or was closed through another server. Close the connection without a reply.
                self.drop_conn(slot, CloseReason::Done, ctx);
            }
            return;
        };
        self.leave_flight(slot, i);
        self.audit(slot, self.conns[slot].pending[i].xid, audit::outcome(result), Some(txn), ctx);
        if has_moved(txn, ctx.cfg) {
            self.conns[slot].pending.remove(i);
            self.drop_conn(slot, CloseReason::Refused("the session has moved to another server"), ctx);
            return;
        }
        let p = &mut self.conns[slot].pending[i];
        let RequestState::Write { op, local_session, ref mut keeper, .. } = p.state else {
            self.conns[slot].pending.remove(i);
            self.progress(slot, ctx);
            return;
        };
        let keeper = keeper.take();
        let finished = AppliedWrite { xid: p.xid, op, header, txn, result, local_session };
        if op == Opcode::CloseSession {
            let err = if let OpResult::Error(code) = result { *code } else { ErrorCode::Ok };
            let reply = Some((HeaderZxid::Fixed(header.zxid.0), err));
            p.state = RequestState::End { reply, why: CloseReason::Done };
        } else if i == 0 {
            let since = p.since;
            self.conns[slot].pending.pop_front();
            let bytes = self.conns[slot].send(ctx.out, |out| {
                finished.reply_to(keeper.as_deref(), out);
            });
            self.record_write_reply(slot, header.zxid, since, bytes, ctx);
        } else {
            // An earlier sync or a read blocked by a slow client is still queued, so this reply must wait.
            let mut reply = Vec::new();
            finished.reply_to(keeper.as_deref(), &mut reply);
            p.state = RequestState::Done(reply.into_boxed_slice());
        }
        self.progress(slot, ctx);
    }
}
