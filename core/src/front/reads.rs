//! Decides when a read runs, and executes it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cell::Cell;

use crate::error::ErrorCode;
use crate::front::conn::ReadKind;
use crate::front::flow::Wait;
use crate::front::keeper::Dialect;
use crate::front::size::Size;
use crate::front::spool::Sink;
use crate::front::xids::Xids;
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::jute::{Put, frame};
use crate::mutant::plant;
use crate::request::read::set_watches::{BATCH_BYTES, batches};
use crate::request::read::{ReadContext, ReadDialect, StagedRead};
use crate::wire::client::{ReplyHeader, Request};
use crate::wire::opcode::{Opcode, ReadOp};
use crate::wire::records::{Stat, op};

/// A read is expensive if its work exceeds this amount, or the budget of a turn if that is less.
const EXPENSIVE_WORK: Size = Size { usual: 64 << 10, tiny: 512 };
/// The size of the reply to a getData besides the value, in bytes.
const VALUE_REPLY_BYTES: usize = 8 + ReplyHeader::LEN + Stat::LEN;

impl Front {
    /// Returns the context for a read with the first `ids` identities of a connection.
    fn reading<'a>(&'a mut self, slot: usize, ids: usize, ctx: &'a mut FrontCtx<'_>) -> Reading<'a> {
        let conn = &mut self.conns[slot];
        let zxid = ctx.tree.last_zxid();
        plant!(ctx.cfg.mutants, ReadNamesTheZxidThatTheClientKnew => let zxid = conn.seen);
        let context = ReadContext {
            tree: ctx.tree,
            zxid,
            lists: &mut self.lists,
            watches: ctx.watches,
            link: conn.link,
            session: conn.session,
            ids: &conn.ids[..ids],
            auth: &ctx.cfg.features.auth,
            mutants: ctx.cfg.mutants,
            join: ctx.cfg.join.as_ref(),
            max_results: self.flow.output.rooms().results,
            work: Cell::new(0),
        };
        (context, &mut conn.xids, Sink { link: conn.link, outbox: ctx.out, spool: &mut conn.spool })
    }

    fn dialect(&self, slot: usize, ctx: &FrontCtx<'_>) -> ReadDialect {
        if self.conns[slot].dialect == Dialect::Keeper {
            ReadDialect::Keeper((self.keeper_offer(ctx.cfg), ctx.cfg.limits.frame_max))
        } else {
            ReadDialect::ZooKeeper
        }
    }

    /// Decides whether a read is handled now. `work` is the part of its cost that follows from its size.
    pub(super) fn admit_read(
        &mut self,
        slot: usize,
        code: i32,
        body: &[u8],
        work: usize,
        ctx: &mut FrontCtx<'_>,
    ) -> Result<(), Wait> {
        let Some(budget) = self.flow.turns.budget() else { return Ok(()) };
        let conn = &self.conns[slot];
        let (is_queued, allowance) = (!conn.pending.is_empty(), self.flow.turns.crowded_allowance(&conn.account));
        let has_batches = matches!(code, op::SET_WATCHES | op::SET_WATCHES2) && body.len() > 2 * BATCH_BYTES;
        // An estimate costs a second lookup, which the usual read is spared.
        let may_be_divided = has_batches || code == op::MULTI_READ;
        let has_room = code == op::GET_DATA || self.flow.output.has_ample_room();
        let is_usual = !is_queued && allowance.is_none() && !may_be_divided && has_room;
        if is_usual || self.lacks_enforced_auth(slot, ctx.cfg) {
            return Ok(());
        }
        if conn.account.staged().is_some() {
            return if has_batches { self.register_batch(slot, ctx) } else { self.stage(slot, body, budget, ctx) };
        }
        let (ids, dialect) = (conn.ids.len(), self.dialect(slot, ctx));
        let estimate = self.reading(slot, ids, ctx).0.estimate(code, body, dialect);
        let cost = estimate.map_or(usize::MAX, |e| e.bytes.saturating_add(e.work).saturating_add(work));
        let is_expensive = cost > EXPENSIVE_WORK.get(self.knobs).min(budget);
        if is_expensive {
            self.charge(slot, work);
        }
        let (conn, expected) = (&mut self.conns[slot], estimate.map_or(0, |estimate| estimate.bytes));
        // A queued read runs as soon as the write before it is applied, whatever the budget and the memory.
        if is_queued && (is_expensive || conn.account.backlog() + expected > self.flow.output.window(&conn.account)) {
            return Err(Wait::Replies);
        }
        if allowance.is_some_and(|allowance| cost > allowance) {
            return Err(Wait::Turn);
        }
        if is_queued || code == op::GET_DATA {
            conn.expected_bytes = expected;
            return Ok(());
        }
        let is_unsure = estimate.is_some_and(|e| e.is_open_ended) && !self.flow.output.has_room_for_results();
        let most = (is_unsure && is_expensive).then(|| self.reading(slot, ids, ctx).0.most_bytes(code, body, dialect));
        let (output, account) = (&mut self.flow.output, &mut self.conns[slot].account);
        let Some(estimate) = estimate else {
            output.stage(account, Box::new(StagedRead::oversized()));
            return Ok(());
        };
        let most_of_list = output.list_bytes(account) + ctx.tree.listing_bytes();
        output.reserve(account, if estimate.is_list { estimate.bytes.min(most_of_list) } else { estimate.bytes })?;
        if let Some(most) = most {
            output.reserve_large(account, most)?;
        }
        if estimate.is_divisible && is_expensive {
            return self.stage(slot, body, budget, ctx);
        }
        if let Some(batches) = (has_batches && is_expensive).then(|| batches(code, body)).flatten() {
            output.stage(account, Box::new(StagedRead::of_batches(batches)));
            return self.register_batch(slot, ctx);
        }
        Ok(())
    }

    /// Registers the next batch of a large setWatches. Succeeds when the reply can be sent.
    fn register_batch(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> Result<(), Wait> {
        let Some(mut staged) = self.take_staged(slot) else { return Ok(()) };
        let (conn, batch) = (&mut self.conns[slot], staged.next_batch());
        self.flow.output.stage(&mut conn.account, staged);
        let Some(batch) = batch else { return Ok(()) };
        let (ids, mut missed) = (conn.ids.len(), Vec::new());
        self.filter_spool(slot, ctx);
        let (mut reading, xids, mut sink) = self.reading(slot, ids, ctx);
        let events = reading.restore_batch(&batch, &mut missed);
        if events > 0 {
            let bytes = xids.send(&mut sink, |out| out.extend_from_slice(&missed));
            self.count_sent(slot, bytes, events);
        }
        Err(Wait::Turn)
    }

    /// Encodes the next results of an expensive multiRead. Succeeds when the reply can be sent.
    fn stage(&mut self, slot: usize, body: &[u8], budget: usize, ctx: &mut FrontCtx<'_>) -> Result<(), Wait> {
        let conn = &self.conns[slot];
        let (ids, before) = (conn.ids.len(), conn.account.staged().map_or(0, StagedRead::bytes));
        if conn.account.staged().is_some_and(StagedRead::is_complete) {
            return Ok(());
        }
        if before > 0 {
            self.flow.output.reserve_large(&conn.account, before)?;
        }
        let mut staged = self.take_staged(slot).unwrap_or_default();
        let dialect = self.dialect(slot, ctx);
        let (mut reading, ..) = self.reading(slot, ids, ctx);
        reading.stage(&mut staged, body, dialect, budget);
        let (work, is_complete) = (reading.work.get(), staged.is_complete());
        self.flow.output.stage(&mut self.conns[slot].account, staged);
        self.charge(slot, work);
        if is_complete && work < budget { Ok(()) } else { Err(Wait::Turn) }
    }

    /// Removes and returns the results that were encoded for the connection's next request.
    pub(super) fn take_staged(&mut self, slot: usize) -> Option<Box<StagedRead>> {
        self.flow.output.take_staged(&mut self.conns[slot].account)
    }

    /// Executes a read with the first `ids` identities of its connection and sends the reply.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn read(
        &mut self,
        slot: usize,
        xid: i32,
        op: ReadKind,
        body: &[u8],
        ids: usize,
        since: Millis,
        ctx: &mut FrontCtx<'_>,
    ) {
        let (staged, dialect, cfg) = (self.take_staged(slot), self.dialect(slot, ctx), ctx.cfg);
        let (code, conn, output) = (op.code(), &self.conns[slot], &self.flow.output);
        let (window, list_bytes) = (output.window(&conn.account), output.list_bytes(&conn.account));
        let room = window.saturating_sub(conn.account.undrained() + conn.spool.rest_bytes).max(output.least_piece());
        if matches!(code, op::ADD_WATCH | op::REMOVE_WATCHES | op::SET_WATCHES2) {
            self.filter_spool(slot, ctx);
        }
        let (mut reading, xids, mut sink) = self.reading(slot, ids, ctx);
        let (mut err, mut frames, mut unsent) = (ErrorCode::Ok, 1, 0);
        let mut long_value = None;
        let mut bytes = if let Some(staged) = staged {
            let pieces;
            (err, pieces) = match op {
                ReadKind::ZooKeeper(ReadOp::SetWatches | ReadOp::SetWatches2) => (ErrorCode::Ok, Vec::new()),
                _ => reading.finish_staged(&staged, body, dialect),
            };
            let len = pieces.iter().map(|piece| piece.len()).sum();
            let head = xids.send_head(&mut sink, ReplyHeader { xid, zxid: reading.zxid, err }, len);
            pieces.into_iter().for_each(|piece| sink.send_shared(piece));
            head + len
        } else if let Some((path, node)) = reading.stored_value(code, body) {
            let (header, value) = (ReplyHeader { xid, zxid: reading.zxid, err }, node.data());
            let len = value.map_or(0, <[u8]>::len);
            reading.work.set(reading.work.get() + len + VALUE_REPLY_BYTES);
            if len <= room {
                xids.send(&mut sink, |out| {
                    frame(out, |out| {
                        header.encode(out);
                        out.put_buffer(value);
                        node.stat().encode(out);
                    });
                })
            } else {
                (unsent, long_value) = (len, Some((path, node.stat())));
                xids.send_head(&mut sink, header, 4 + len + Stat::LEN) + sink.send_with(|out| out.put_len(len))
            }
        } else if let Some(list) = reading.long_list(code, body, dialect, list_bytes) {
            let len = list.bytes();
            let head = xids.send_head(&mut sink, ReplyHeader { xid, zxid: reading.zxid, err }, len);
            reading.work.set(reading.work.get() + len);
            unsent = sink.send_list(list);
            head + len - unsent
        } else {
            let bytes = xids.send(&mut sink, |out| match (op, dialect) {
                (ReadKind::ZooKeeper(ReadOp::GetData) | ReadKind::Keeper(op::GET_DATA), _)
                    if ReadContext::may_be_virtual(body) =>
                {
                    err = reading.answer_virtual(xid, body, cfg, out);
                }
                (ReadKind::ZooKeeper(op), _) => {
                    (err, frames) = reading.reply(xid, Request::decode_as(Opcode::Read(op), body), out);
                }
                (ReadKind::Keeper(code), ReadDialect::Keeper(announced)) => {
                    (err, _) = reading.answer_keeper((xid, code), body, announced, out);
                }
                (ReadKind::Keeper(_), ReadDialect::ZooKeeper) => unreachable!("a connection keeps its dialect"),
            });
            reading.work.set(reading.work.get() + bytes);
            bytes
        };
        let work = reading.work.get();
        self.charge(slot, work);
        if let Some((path, stat)) = &long_value {
            self.spool_value(slot, path, unsent);
            let conn = &mut self.conns[slot];
            bytes +=
                Sink { link: conn.link, outbox: ctx.out, spool: &mut conn.spool }.send_with(|out| stat.encode(out));
        }
        if let (ErrorCode::Ok, Some(Opcode::Read(op))) = (err, Opcode::of(code)) {
            self.namespaces.record_read(op, body, bytes + unsent);
        }
        // The reply to a setWatches follows the events that its client has missed.
        self.count_sent(slot, 0, frames - 1);
        self.record_reply(slot, ctx.tree.last_zxid(), since, bytes, ctx);
        if unsent > 0 {
            self.stats.record_response_size(bytes + unsent);
            if long_value.is_none() {
                self.begin_listing(slot, ctx);
            }
            self.send_spooled(slot, window, ctx);
        }
    }
}

/// The context of a read, and what is needed to send its reply.
type Reading<'a> = (ReadContext<'a>, &'a mut Xids, Sink<'a>);
