//! Closes connections to free memory (docs/overload.md).
//!
//! Most requests wait for memory instead. Watches cannot wait, and neither can some output, so the connection that
//! holds most is closed. So is a client that has stalled while others wait for its memory.

use alloc::vec::Vec;

use crate::error::{CloseReason, LimitKind};
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::{LinkId, Millis};

/// The number of a closed connection's watches that are removed in one step.
const WATCHES_PER_STEP: Size = Size { usual: 4096, tiny: 1 };

impl Front {
    /// Closes a connection to free its memory. If the reason is `TooSlow`, the driver discards its output too.
    pub(super) fn evict(&mut self, slot: usize, reason: CloseReason, ctx: &mut FrontCtx<'_>) {
        self.stats.evicted += 1;
        self.drop_conn(slot, reason, ctx);
    }

    /// Closes the stalled connections that hold memory which others need, if a check is due.
    pub(super) fn close_stalled(&mut self, ctx: &mut FrontCtx<'_>) {
        if !self.flow.begin_stall_check(ctx.now.mono_ms) {
            return;
        }
        let mut timeout = Millis::MAX;
        for (_, conn) in self.conns.iter_mut() {
            let (has_output, may_send) = (!conn.is_held() && conn.unsent() > 0, !conn.is_held() && !conn.paused);
            self.flow.check_progress(&mut conn.account, has_output, may_send);
            timeout = timeout.min(conn.account.stall_timeout(conn.timeout.into()));
        }
        for slot in self.conns.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
            let conn = &self.conns[slot];
            let why =
                "a request has waited for memory for half of the session timeout (quorate.fairness.maxInputBytes)";
            let cut_off = conn.account.is_cut_off(conn.timeout.into()).then_some(CloseReason::timeout(why));
            if let Some(reason) = self.flow.reason_to_evict(&conn.account, timeout).or(cut_off) {
                self.evict(slot, reason, ctx);
            }
        }
    }

    /// Returns the connection to close because output that cannot wait has exceeded its room. Such output is
    /// watch events, values that change while they are sent, and replies that are larger than expected.
    pub(super) fn overflowing_connection(&self) -> Option<usize> {
        let (output, events) = (&self.flow.output, self.log.counted_bytes(self.rooms()));
        if !output.is_overflowing(events) {
            return None;
        }
        if events > output.counted_bytes() {
            let behind = self.conns.iter().filter_map(|(slot, conn)| Some((self.log.age(conn.spool.runs())?, slot)));
            return behind.min().map(|(_, slot)| slot);
        }
        let counted = self.conns.iter().filter(|(_, conn)| !output.is_oversized(&conn.account));
        counted.max_by_key(|(_, conn)| conn.account.backlog()).map(|(slot, _)| slot)
    }

    #[inline]
    pub(super) fn close_overflowing(&mut self, ctx: &mut FrontCtx<'_>) {
        while let Some(slot) = self.overflowing_connection() {
            self.evict(slot, CloseReason::TooSlow, ctx);
        }
    }

    /// Closes the connections that hold most until every total is within its limit.
    pub(super) fn enforce_totals(&mut self, ctx: &mut FrontCtx<'_>) {
        self.close_overflowing(ctx);
        let limits = &ctx.cfg.limits;
        // The tree is not looked at while the watches are below their lowest limit.
        let limit = || limits.watches_beside(ctx.tree.memory_estimate());
        let limit = if ctx.watches.held_bytes() > limits.total_watches() / 3 { limit() } else { usize::MAX };
        // Unfiltered events name their watchers by slot.
        if ctx.watches.held_bytes() > limit && self.log.bytes() == 0 {
            ctx.watches.compact();
        }
        while ctx.watches.bytes() > limit {
            if ctx.watches.has_retired() {
                Self::remove_retired_watches(ctx);
                continue;
            }
            let Some(slot) = ctx.watches.heaviest_link().and_then(|link| self.slot(link)) else { break };
            let asked = ctx.watches.bytes();
            self.evict(slot, CloseReason::Limit { kind: LimitKind::WatchBytes, limit, asked }, ctx);
        }
    }

    /// Removes the watches of a closed connection, in steps if the input is divided into turns.
    pub(super) fn remove_watches(&self, link: LinkId, ctx: &mut FrontCtx<'_>) {
        if self.flow.turns.budget().is_some() {
            ctx.watches.retire_link(link, WATCHES_PER_STEP.get(self.knobs));
        } else {
            ctx.watches.remove_link(link);
        }
    }

    /// Removes some of the watches that closed connections have left.
    pub(crate) fn remove_retired_watches(ctx: &mut FrontCtx<'_>) {
        ctx.watches.remove_retired(WATCHES_PER_STEP.usual);
    }
}
