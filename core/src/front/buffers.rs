//! Bounds the memory that all connections hold together for unsent output and for watches (docs/overload.md).
//!
//! Output is bounded by making large reads wait, because many healthy clients may ask for large replies at once. One
//! connection at a time may exceed the limit with an *oversized* reply, so that every reply can be sent eventually.
//! Watches cannot wait for memory, so the connection that holds most is closed.

mod invariants;

use serde::{Deserialize, Serialize};

use crate::config::Limits;
use crate::error::CloseReason;
use crate::front::admission::Wait;
use crate::front::conn::Conn;
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::LinkId;
use crate::mutant::plant;

/// The largest output window of a connection, in bytes.
const MAX_WINDOW_BYTES: Size = Size { usual: 256 << 10, tiny: 64 };
/// A connection's output window, kept within this range, is the size in bytes up to which its replies never wait.
const SMALL_BACKLOG_BYTES: (usize, usize) = (4 << 10, 64 << 10);
/// Replies above this size in bytes may use only half of the limit, which leaves the rest to ordinary reads.
const LARGE_REPLY_BYTES: usize = 2 << 20;
/// The number of a closed connection's watches that are removed in one step.
const WATCHES_PER_STEP: Size = Size { usual: 4096, tiny: 1 };

/// The memory that all connections hold for output, and its limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Buffers {
    /// The bytes of unsent output and of staged results.
    pub(super) output: usize,
    max_output: usize,
    max_watches: usize,
    pub(super) max_results: usize,
    /// The connection whose output does not count towards the limit.
    oversized: Option<LinkId>,
}

impl Buffers {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            output: 0,
            max_output: limits.total_output(),
            max_watches: limits.total_watches(),
            max_results: limits.max_results(),
            oversized: None,
        }
    }

    /// Returns whether a reply of any size may be sent.
    pub(super) const fn has_ample_room(&self) -> bool {
        self.output <= self.max_output / 2 && self.oversized.is_none()
    }

    pub(super) fn is_oversized(&self, link: LinkId) -> bool {
        self.oversized == Some(link)
    }

    fn large_reply(&self) -> usize {
        LARGE_REPLY_BYTES.min(self.max_output / 4)
    }
}

impl Conn {
    pub(super) fn staged_bytes(&self) -> usize {
        self.staged.as_ref().map_or(0, |staged| staged.bytes())
    }

    fn backlog(&self) -> usize {
        self.undrained + self.staged_bytes()
    }
}

impl Front {
    /// Returns the bytes of output that are queued for all client connections.
    #[must_use]
    pub const fn buffered_output(&self) -> usize {
        self.buffers.output + self.events.bytes()
    }

    /// Returns how many bytes of output each connection may have with the driver before its events are spooled.
    pub(super) fn output_window(&self) -> usize {
        (self.buffers.max_output / 2 / self.conns.len().max(1)).clamp(1, MAX_WINDOW_BYTES.get(self.knobs))
    }

    /// Returns whether the events that watchers have not read come near the point at which one is closed.
    pub(super) const fn has_event_backlog(&self) -> bool {
        self.events.bytes() / 3 > self.buffers.max_output / 2
    }

    /// Returns the bytes of output that count towards the limit.
    fn counted_output(&self) -> usize {
        let oversized = self.buffers.oversized.and_then(|link| self.slot(link));
        self.buffers.output - oversized.map_or(0, |slot| self.conns[slot].backlog())
    }

    /// Decides whether there is room for a reply of this size.
    pub(super) fn reserve_output(&mut self, slot: usize, bytes: usize) -> Result<(), Wait> {
        let conn = &self.conns[slot];
        let small_backlog = self.output_window().clamp(SMALL_BACKLOG_BYTES.0, SMALL_BACKLOG_BYTES.1);
        if conn.undrained.saturating_add(bytes) <= small_backlog.min(self.buffers.large_reply()) {
            return Ok(());
        }
        if bytes > self.buffers.large_reply() {
            return self.reserve_large_output(slot, bytes);
        }
        if self.counted_output() + bytes <= self.buffers.max_output || self.buffers.is_oversized(conn.link) {
            return Ok(());
        }
        self.stats.buffer_waits += 1;
        Err(Wait::ReplyMemory(bytes))
    }

    /// Like [`Front::reserve_output`], for a reply that may have to be the oversized one.
    pub(super) fn reserve_large_output(&mut self, slot: usize, bytes: usize) -> Result<(), Wait> {
        if self.counted_output().saturating_add(bytes) <= self.buffers.max_output / 2 || self.try_become_oversized(slot)
        {
            return Ok(());
        }
        self.stats.buffer_waits += 1;
        Err(Wait::OversizedReply)
    }

    /// Lets a connection exceed the limit unless another one does. Returns whether it may.
    pub(super) fn try_become_oversized(&mut self, slot: usize) -> bool {
        let link = self.conns[slot].link;
        *self.buffers.oversized.get_or_insert(link) == link
    }

    /// Returns whether the reply that a connection waits to send fits beside the `promised` bytes, and adds it to them.
    pub(super) fn promise_output(&self, slot: usize, promised: &mut usize) -> bool {
        if let Some(Wait::ReplyMemory(bytes)) = self.conns[slot].next.wait() {
            *promised += bytes;
        }
        self.counted_output() + *promised <= self.buffers.max_output
    }

    /// Makes a reply that was sent without an estimate the oversized one, if it has turned out to be that large.
    pub(super) fn note_large_reply(&mut self, slot: usize) {
        let conn = &self.conns[slot];
        if conn.undrained > self.buffers.max_output / 2 {
            self.buffers.oversized.get_or_insert(conn.link);
        }
    }

    /// Records that `bytes` bytes of a connection's output have been written.
    pub(super) fn release_output(&mut self, slot: usize, bytes: usize) {
        let conn = &mut self.conns[slot];
        let bytes = bytes.min(conn.undrained);
        conn.undrained -= bytes;
        if conn.unsent() == 0 {
            conn.reading.reset()
        } else {
            conn.reading.add(bytes)
        }
        self.buffers.output -= bytes;
        if self.buffers.oversized == Some(conn.link)
            && conn.staged.is_none()
            && conn.undrained <= self.buffers.large_reply()
        {
            self.buffers.oversized = None;
        }
    }

    /// Releases everything that a removed connection held.
    pub(super) fn release_all(&mut self, conn: &Conn, ctx: &mut FrontCtx<'_>) {
        self.buffers.output -= conn.backlog();
        plant!(ctx.cfg.mutants, OutputOfClosedConnectionStaysCounted => self.buffers.output += conn.backlog());
        self.events.release_all(&conn.spool);
        self.input.release(conn);
        self.buffers.oversized.take_if(|link| *link == conn.link);
        if self.turns.budget().is_some() {
            ctx.watches.retire_link(conn.link, WATCHES_PER_STEP.get(self.knobs));
        } else {
            ctx.watches.remove_link(conn.link);
        }
    }

    /// Returns the connection to close because output that cannot wait has reached twice the limit. Such output is
    /// watch events, small replies and the replies to reads that were queued between writes.
    pub(super) fn overflowing_connection(&self) -> Option<usize> {
        let (ceiling, events) = (self.buffers.max_output.saturating_mul(2), self.events.counted_bytes());
        if self.buffers.output + events <= ceiling || self.counted_output() + events <= ceiling {
            return None;
        }
        if events > self.counted_output() {
            let behind = self.conns.iter().filter_map(|(slot, conn)| Some((self.events.position(&conn.spool)?, slot)));
            return behind.min().map(|(_, slot)| slot);
        }
        let counted = self.conns.iter().filter(|(_, conn)| !self.buffers.is_oversized(conn.link));
        counted.max_by_key(|(_, conn)| conn.backlog()).map(|(slot, _)| slot)
    }

    /// Closes a connection to free the memory of its output.
    pub(super) fn evict_reader(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        self.stats.evicted += 1;
        // The driver discards the output of a connection that is closed for this reason.
        self.drop_conn(slot, CloseReason::TooSlow, ctx);
    }

    /// Closes the connections that hold most until every total is within its limit.
    pub(super) fn enforce_totals(&mut self, ctx: &mut FrontCtx<'_>) {
        while let Some(slot) = self.overflowing_connection() {
            self.evict_reader(slot, ctx);
        }
        while ctx.watches.bytes() > self.buffers.max_watches && ctx.watches.bytes() > self.watch_limit(ctx) {
            if ctx.watches.has_retired() {
                Self::remove_retired_watches(ctx);
                continue;
            }
            let Some(slot) = ctx.watches.heaviest_link().and_then(|link| self.slot(link)) else { break };
            let (key, what) = ("quorate.fairness.maxWatchBytes", "bytes of watches of all clients");
            let (limit, asked) = (self.watch_limit(ctx), ctx.watches.bytes());
            self.stats.evicted += 1;
            self.drop_conn(slot, CloseReason::Limit { key, limit, asked, what }, ctx);
        }
    }

    /// Returns the limit on the memory of watches. By default they may also use what the tree leaves of its budget.
    fn watch_limit(&self, ctx: &FrontCtx<'_>) -> usize {
        let limits = &ctx.cfg.limits;
        let budget = if limits.fairness.watch_bytes == 0 { limits.memory.tree_bytes } else { 0 };
        let spare = budget.min(limits.memory.process_bytes / 4).saturating_sub(ctx.tree.memory_estimate());
        self.buffers.max_watches.saturating_add(usize::try_from(spare).unwrap_or(usize::MAX))
    }

    /// Removes some of the watches that closed connections have left.
    pub fn remove_retired_watches(ctx: &mut FrontCtx<'_>) {
        ctx.watches.remove_retired(WATCHES_PER_STEP.usual);
    }
}
