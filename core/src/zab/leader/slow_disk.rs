//! Moves leadership off a disk that is about to stop the ensemble (docs/failover.md).
//!
//! While a quorum commits without that disk, nothing waits for it. Joining the next leader would, so a transfer only
//! harms this server's clients until the leader cannot go on.

use super::Leader;
use super::handler::{Handler, Stage};
use crate::event::Event;
use crate::zab::Ctx;
use crate::zab::history::SLOW_LOG_MS;

impl Leader {
    /// Runs once per tick.
    pub(super) fn review_disk(&mut self, ctx: &mut Ctx<'_>) {
        let (now, timing) = (ctx.now.mono_ms, &ctx.cfg.timing);
        let lag_ms = ctx.history.log_lag_ms(now);
        // At syncLimit a stalled write ends the leadership, and at the limit on memory the commits stop.
        let must_leave = ctx.disk.writing_ms(now) > timing.tick_ms * (timing.sync_limit - 1)
            || ctx.history.ahead_bytes() > ctx.cfg.limits.slow_log_bytes() / 2;
        if !must_leave || lag_ms < SLOW_LOG_MS || !self.options.transfers_on_slow_disk || self.changes_members() {
            return;
        }
        // Without a quorum of healthy disks, the next leader would have to pass leadership on again.
        let is_healthy = |h: &Handler| h.stage == Stage::Up && !h.liveness.has_slow_disk;
        if self.followers_form_quorum(ctx.verifier, is_healthy) && self.yield_to(None, ctx).is_ok() {
            ctx.out.event(Event::LeavesSlowDisk(lag_ms));
        }
    }
}
