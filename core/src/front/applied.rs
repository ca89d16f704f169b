//! Handles a transaction that this server has applied: sends watch events, then the reply to the client that requested
//! it (docs/protocol/client.md 7.3, 12).

use alloc::vec::Vec;

use crate::error::{CloseReason, ErrorCode};
use crate::front::audit;
use crate::front::conn::{Conn, HeaderZxid, PendingRequest, RequestState, Stage};
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::Zxid;
use crate::mutant::plant;
use crate::request::finish::AppliedWrite;
use crate::tree::{Applied, NodeChange, OpResult};
use crate::wire::client::encode_event;
use crate::wire::opcode::Opcode;
use crate::wire::records::perm;
use crate::wire::txn::{Txn, TxnHeader, is_move_record};

/// The persistent and recursive watchers of one path are a crowd if there are more than this many.
const CROWD_WATCHERS: Size = Size { usual: 8, tiny: 0 };

impl Conn {
    /// Returns the index of the pending request that produced this transaction. Only the oldest write can match, and
    /// only if the transaction was proposed after the session moved here. Xids may repeat, so any other match is a
    /// coincidence (docs/protocol/client.md 12).
    fn matching_request(&self, header: &TxnHeader) -> Option<usize> {
        let (i, oldest) = self.pending.iter().enumerate().find(|(_, p)| p.state.awaited_opcode().is_some())?;
        self.is_answered_by(oldest, header).then_some(i)
    }

    /// Returns whether this transaction answers `request`, if that is the oldest write by then.
    pub(super) fn is_answered_by(&self, request: &PendingRequest, header: &TxnHeader) -> bool {
        header.zxid > self.since
            && request.xid == header.cxid
            && request.state.awaited_opcode().is_some_and(|op| op.may_become(header.kind))
    }
}

impl Front {
    /// Handles an applied transaction: notifies watchers, replies to the requesting client, and resumes the requests
    /// queued after that one.
    #[inline]
    pub(super) fn on_applied(&mut self, header: &TxnHeader, txn: &Txn<'_>, applied: &Applied, ctx: &mut FrontCtx<'_>) {
        self.update_listings(&applied.changes, ctx);
        let changes = &applied.changes[..];
        plant!(ctx.cfg.mutants, EventBehindReply => let changes = &changes[..0]);
        // No client may see the new state before the event that announces it.
        self.notify(header.zxid, changes, ctx);
        if ctx.cfg.audit && matches!(txn, Txn::CloseSession { .. }) {
            self.audit_session_close(header, applied, ctx);
        }
        self.finish(header, txn, &applied.result, ctx);
        self.namespaces.record_write(txn);
        plant!(ctx.cfg.mutants, EventBehindReply => self.notify(header.zxid, &applied.changes, ctx));
    }

    fn notify(&mut self, zxid: Zxid, changes: &[NodeChange], ctx: &mut FrontCtx<'_>) {
        self.log.begin_transaction();
        let (mut fired, mut frame) = (core::mem::take(&mut self.fired), core::mem::take(&mut self.event_frame));
        for change in changes {
            ctx.watches.fire(change, CROWD_WATCHERS.get(self.knobs), &mut fired);
            if fired.count == 0 {
                continue;
            }
            self.stats.fired[change.kind as usize - 1].add(fired.count as i64);
            frame.clear();
            encode_event(change.kind, &change.path, zxid, &mut frame);
            if !fired.crowds.is_empty() && self.log.ends_batch(&fired.crowds) {
                self.on_batch_applied(ctx);
            }
            let mut stored = None;
            for link in &fired.links {
                let Some(slot) = self.slot(*link) else { continue };
                self.catch_up(slot, ctx);
                // Without READ permission, the watch is consumed but no event is sent.
                let may_read = ctx.tree.permits(&change.acl, perm::READ, &self.conns[slot].ids, &ctx.cfg.features.auth);
                plant!(ctx.cfg.mutants, EventsWithoutReadPermission => let may_read = true);
                if may_read {
                    self.send_event(slot, (change.kind, &frame), &mut stored, ctx);
                }
            }
            stored.into_iter().for_each(|run| self.log.release(run));
            if !fired.crowds.is_empty() {
                self.log.append_for_crowds(&frame, &fired.crowds, &change.acl);
                // These may be in a crowd too, and get the event once.
                for slot in fired.links.iter().filter_map(|link| self.by_link.get(&link.0)) {
                    self.log.skip_fresh(&mut self.conns[*slot as usize].spool.cursor);
                }
            }
            self.close_overflowing(ctx);
        }
        self.fired = fired;
        self.event_frame = frame;
    }

    fn finish(&mut self, header: &TxnHeader, txn: &Txn<'_>, result: &OpResult, ctx: &mut FrontCtx<'_>) {
        if is_move_record(header, txn) {
            return self.on_move_record(header.session, header.zxid, ctx);
        }
        let was_orphan = self.flow.in_flight.finish_orphan(header.session, header.cxid, header.kind);
        if let Txn::CloseSession { .. } = txn {
            self.reply_to_requester(header, txn, result, ctx);
            self.flow.in_flight.forget_orphans_of(header.session);
        } else if !was_orphan {
            self.reply_to_requester(header, txn, result, ctx);
        }
    }

    /// Replies to the request that produced this transaction, if the session has a connection to this server.
    fn reply_to_requester(&mut self, header: &TxnHeader, txn: &Txn<'_>, result: &OpResult, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.by_session.get(&header.session.0).map(|slot| *slot as usize) else { return };
        self.catch_up(slot, ctx);
        if let Stage::Creating(_) = self.conns[slot].stage {
            match txn {
                Txn::CreateSession { .. } => self.session_created(slot, header.zxid, ctx),
                _ => self.drop_conn(slot, CloseReason::Refused("the leader did not create the session"), ctx),
            }
            return;
        }
        let request = self.conns[slot].matching_request(header);
        plant!(ctx.cfg.mutants, TxnAnswersOldestWriteOfSession => let request = self.conns[slot].oldest_write(header));
        let Some(i) = request else {
            if let Txn::CloseSession { .. } = txn {
                // The session expired, or was closed through another server. Close the connection without a reply.
                self.drop_conn(slot, CloseReason::Done, ctx);
            }
            return;
        };
        self.flow.finish_write(self.conns[slot].pending[i].state.load());
        self.audit(slot, self.conns[slot].pending[i].xid, audit::outcome(result), Some(txn), ctx);
        let has_moved = matches!(txn, Txn::Error(ErrorCode::SessionMoved));
        plant!(ctx.cfg.mutants, MovedSessionKeepsItsConnection => let has_moved = false);
        if has_moved {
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
            self.record_write(slot, header.zxid, since, bytes, ctx);
        } else {
            // An earlier sync or a read blocked by a slow client is still queued, so this reply must wait.
            let mut reply = Vec::new();
            finished.reply_to(keeper.as_deref(), &mut reply);
            p.state = RequestState::Done(reply.into_boxed_slice());
        }
        self.progress(slot, ctx);
    }
}
