//! Sends a long value from the tree as its client reads it. It is copied only if it changes meanwhile, and then once
//! for all of its readers.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Segment;
use super::log::Run;
use crate::front::{Front, FrontCtx};
use crate::mutant::plant;
use crate::wire::txn::{Txn, TxnHeader};

impl Front {
    /// Spools the value of `len` bytes that the tree has at `path`.
    pub(in crate::front) fn spool_value(&mut self, slot: usize, path: &str, len: usize) {
        let spool = &mut self.conns[slot].spool;
        spool.rest_bytes += len;
        spool.segments.push_back(Segment::Value(self.log.refer_to(path, len)));
    }

    /// Sends up to `room` bytes of a value that was first in its spool.
    pub(super) fn send_value(&mut self, slot: usize, run: Run, room: usize, ctx: &mut FrontCtx<'_>) {
        let (conn, chunk, bytes) = (&mut self.conns[slot], &self.log.chunks[run.chunk as usize], room.min(run.len()));
        let value = chunk.path.as_ref().map_or(Some(&chunk.bytes[..]), |path| ctx.tree.node(path)?.data());
        let piece = value.and_then(|value| value.get(run.start as usize..)?.get(..bytes));
        plant!(ctx.cfg.mutants, OverwrittenValueIsNotKept => let piece = piece.or(Some(&[0; 1 << 16][..bytes])));
        ctx.out.send(conn.link, piece.expect("a value is kept before it changes"));
        conn.spool.rest_bytes -= bytes;
        if bytes < run.len() {
            conn.spool.segments.push_front(Segment::Value(Run { start: run.start + bytes as u32, ..run }));
        } else {
            self.log.release(run);
        }
        self.count_sent(slot, bytes, 0);
    }

    /// Returns whether [`Front::keep_values`] must precede the next transaction.
    pub(crate) fn refers_to_values(&self) -> bool {
        !self.log.values.is_empty()
    }

    /// Copies the values that are being sent, and that this transaction is about to change. It resumes no connection,
    /// because a read could refer to such a value again.
    pub fn keep_values(&mut self, header: &TxnHeader, txn: &Txn<'_>, ctx: &mut FrontCtx<'_>) {
        plant!(ctx.cfg.mutants, OverwrittenValueIsNotKept => return);
        let (tree, values) = (ctx.tree, &self.log.values);
        let paths: Vec<Box<str>> = if let Txn::CloseSession { .. } = txn {
            // The transaction need not name the session's ephemeral znodes.
            let is_owned = |path: &str| tree.node(path).is_some_and(|it| it.stat().ephemeral_owner == header.session.0);
            values.keys().filter(|path| is_owned(path)).cloned().collect()
        } else {
            txn.changes().filter_map(|change| Some(values.get_key_value(change.op.path()?)?.0.clone())).collect()
        };
        for path in paths {
            self.log.keep(&path, tree.node(&path).and_then(|node| node.data()).unwrap_or_default());
            self.close_overflowing(ctx);
        }
    }
}
