//! Moves leadership off a disk that is much slower than a quorum of the others (docs/failover.md).
//!
//! Nothing waits for such a disk, but joining the next leader does, so the move costs this server's clients their
//! connections. It therefore happens only when the slowness lasts, or is about to stop the ensemble.

use super::Leader;
use super::handler::Stage;
use crate::event::Event;
use crate::quorum::Tally;
use crate::zab::Ctx;
use crate::zab::history::SLOW_LOG_MS;

/// A leader stays with a slow disk for this many times `syncLimit`.
const SYNC_LIMITS_BEFORE_TRANSFER: i64 = 3;

impl Leader {
    /// Runs once per tick.
    pub(super) fn review_disk(&mut self, ctx: &mut Ctx<'_>) {
        let (now, timing) = (ctx.now.mono_ms, &ctx.cfg.timing);
        let lag_ms = ctx.history.log_lag_ms(now);
        if lag_ms < SLOW_LOG_MS {
            self.slow_ticks = (self.slow_ticks - 1).max(0);
            return;
        }
        self.slow_ticks += 1;
        // Without holds, a transfer would close the clients of every server.
        let has_lasted =
            self.slow_ticks >= SYNC_LIMITS_BEFORE_TRANSFER * timing.sync_limit && timing.failover_hold_ms > 0;
        // At syncLimit a stalled write ends the leadership, and at the limit on memory the commits stop.
        let must_leave = has_lasted
            || ctx.disk.writing_ms(now) > timing.tick_ms * (timing.sync_limit - 1)
            || ctx.history.ahead_bytes() > ctx.cfg.limits.slow_log_bytes() / 2;
        let mut followers = Tally::new();
        for sid in self.handlers.values().filter(|h| h.stage == Stage::Up && !h.observer).filter_map(|h| h.sid) {
            followers.add(ctx.verifier, sid);
        }
        if must_leave
            && !self.changes_members()
            && followers.is_quorum(ctx.verifier)
            && self.yield_to(None, ctx).is_ok()
        {
            ctx.out.event(Event::LeavesSlowDisk(lag_ms));
        }
    }
}
