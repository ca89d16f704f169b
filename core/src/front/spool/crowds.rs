//! Events for crowds: the many persistent or recursive watchers of one path.
//!
//! Such an event is stored once, without a look at any watcher. After a batch of transactions, each member of a crowd
//! gets all new events of that kind as one unfiltered segment, from which it picks its own as its client reads. A batch
//! therefore costs its changes plus its watchers, and not their product.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Segment;
use super::log::{Log, Run, Sequence};
use crate::front::conn::Conn;
use crate::front::{Front, FrontCtx};
use crate::mutant::plant;
use crate::tree::memory::acl_bytes;
use crate::watch::Crowd;
use crate::wire::client::SharedAcl;
use crate::wire::records::perm;

/// The memory of a block besides its ACL, in bytes.
const BLOCK_BYTES: usize = 64;
/// A batch ends before a member would skip more blocks in a row, so that its work follows its own events.
const MAX_SKIPPED_BLOCKS: usize = 4;

/// Consecutive events of a chunk that are for the same watchers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Block {
    end: u32,
    crowds: Vec<Crowd>,
    acl: SharedAcl,
}

/// A place in the events for crowds: the number of a chunk, and an offset in it.
pub(in crate::front) type Cursor = (u64, u32);

impl Log {
    pub(in crate::front) fn append_for_crowds(&mut self, frame: &[u8], crowds: &[Crowd], acl: &SharedAcl) {
        let is_alike = |block: &Block| block.crowds == crowds && block.acl == *acl;
        let blocks = self.open[Sequence::Crowds as usize].map_or(&[][..], |at| &self.chunks[at].blocks);
        // The tree may drop an ACL that a block still needs.
        let is_counted = blocks.iter().rev().take(2).any(|block| block.acl == *acl);
        let overhead = match blocks.last() {
            Some(last) if is_alike(last) => 0,
            _ => BLOCK_BYTES + if is_counted { 0 } else { acl_bytes(acl) as usize },
        };
        let run = self.append(Sequence::Crowds, frame, overhead);
        let blocks = &mut self.chunks[run.chunk as usize].blocks;
        self.fresh_blocks += usize::from(!blocks.last().is_some_and(is_alike));
        self.fresh_crowds.extend(crowds.iter().map(|crowd| (*crowd, self.fresh_blocks)));
        match blocks.last_mut() {
            Some(last) if is_alike(last) => last.end = run.end,
            _ => blocks.push(Block { end: run.end, crowds: crowds.into(), acl: acl.clone() }),
        }
        match self.fresh.last_mut() {
            Some(last) if last.chunk == run.chunk => {
                last.end = run.end;
                self.release(run);
            }
            _ => self.fresh.push(run),
        }
    }

    /// Returns whether an event for these crowds belongs in another batch; see [`MAX_SKIPPED_BLOCKS`].
    pub(in crate::front) fn ends_batch(&self, crowds: &[Crowd]) -> bool {
        let skipped = |crowd| self.fresh_blocks - self.fresh_crowds.get(crowd).unwrap_or(&0);
        crowds.iter().chain(self.fresh_crowds.keys()).any(|crowd| skipped(crowd) >= MAX_SKIPPED_BLOCKS)
    }

    fn end_of(&self, run: &Run) -> Cursor {
        (self.chunks[run.chunk as usize].number, run.end)
    }

    /// Moves a cursor behind the newest event.
    pub(in crate::front) fn skip_fresh(&self, cursor: &mut Cursor) {
        *cursor = self.fresh.last().map_or(*cursor, |run| self.end_of(run));
    }
}

impl Conn {
    /// Turns an unfiltered run that has been taken from the spool into the first events that are for this connection,
    /// if there are any, and the unfiltered rest. `ids` is the number of identities that it had at their time.
    pub(super) fn filter(&mut self, run: Run, ids: u16, log: &mut Log, ctx: &FrontCtx<'_>) -> Option<Run> {
        let (mut start, mut found) = (run.start, None);
        let blocks = &log.chunks[run.chunk as usize].blocks;
        for block in &blocks[blocks.partition_point(|block| block.end <= run.start)..] {
            let part = Run { start, end: block.end.min(run.end), ..run };
            let may_read = || ctx.tree.permits(&block.acl, perm::READ, &self.ids[..ids.into()], &ctx.cfg.features.auth);
            start = part.end;
            if block.crowds.iter().any(|crowd| ctx.watches.is_in(self.link, *crowd)) && may_read() {
                found = Some(part);
            }
            if found.is_some() || start == run.end {
                break;
            }
        }
        let found = found.map(|part| log.retain(part));
        self.spool.event_bytes -= (start - run.start) as usize - found.map_or(0, Run::len);
        if start < run.end {
            self.spool.segments.push_front(Segment::Events(Run { start, ..run }, Some(ids)));
        } else {
            log.release(run);
        }
        found
    }
}

impl Front {
    /// Spools the events for crowds that a connection has not got yet. This must precede any other output for it.
    #[inline]
    pub(in crate::front) fn catch_up(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let (conn, log) = (&mut self.conns[slot], &mut self.log);
        let cursor = conn.spool.cursor;
        log.skip_fresh(&mut conn.spool.cursor);
        if cursor == conn.spool.cursor || !ctx.watches.has_lasting(conn.link) {
            return;
        }
        let ids = u16::try_from(conn.ids.len()).unwrap_or(u16::MAX);
        for at in log.fresh.partition_point(|run| log.end_of(run) <= cursor)..log.fresh.len() {
            let run = log.fresh[at];
            let start = if log.end_of(&run).0 == cursor.0 { run.start.max(cursor.1) } else { run.start };
            conn.spool.push_events(Run { start, ..run }, Some(ids), log);
        }
        self.send_spooled(slot, self.flow.output.event_window(), ctx);
    }

    /// Passes the new events on to the members of their crowds. This must follow each batch of transactions.
    pub(in crate::front) fn on_batch_applied(&mut self, ctx: &mut FrontCtx<'_>) {
        let crowds = core::mem::take(&mut self.log.fresh_crowds);
        self.log.fresh_blocks = 0;
        plant!(ctx.cfg.mutants, OnlyOneCrowdIsWoken => let crowds = crowds.into_iter().take(1).collect());
        for link in crowds.into_keys().flat_map(|crowd| ctx.watches.members(crowd)).collect::<Vec<_>>() {
            if let Some(slot) = self.slot(link) {
                self.catch_up(slot, ctx);
            }
        }
        while let Some(run) = self.log.fresh.pop() {
            self.log.release(run);
        }
    }

    /// Filters all events in a connection's spool, because its watches are about to change.
    pub(in crate::front) fn filter_spool(&mut self, slot: usize, ctx: &FrontCtx<'_>) {
        let (conn, mut filtered) = (&mut self.conns[slot], VecDeque::new());
        while let Some(segment) = conn.spool.segments.pop_front() {
            filtered.extend(match segment {
                Segment::Events(run, Some(ids)) => {
                    conn.filter(run, ids, &mut self.log, ctx).map(|own| Segment::Events(own, None))
                }
                other => Some(other),
            });
        }
        conn.spool.segments = filtered;
    }
}
