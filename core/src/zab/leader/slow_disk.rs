//! Moves leadership off a disk that is about to stop the ensemble (docs/failover.md).
//!
//! While a quorum commits without that disk, nothing waits for it. Joining the next leader would, so a transfer only
//! harms this server's clients until the leader cannot go on.

use super::Leader;
use super::handler::{Handler, Stage};
use crate::event::Event;
use crate::ids::Millis;
use crate::zab::Ctx;
use crate::zab::history::SLOW_LOG_MS;

impl Leader {
    /// Runs once per tick.
    pub(super) fn review_disk(&mut self, ctx: &mut Ctx<'_>) {
        let (now, timing) = (ctx.now.mono_ms, &ctx.cfg.timing);
        let lag_ms = ctx.history.log_lag_ms(now);
        // A tick later the leader would step down, and at the limit on memory the commits stop.
        let must_leave = self.is_blocked_by_disk(timing.tick_ms * (timing.sync_limit - 1), ctx)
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

    /// Returns whether a write to the log has taken over `limit_ms`, and a commit or a learner needs the disk.
    pub(super) fn is_blocked_by_disk(&self, limit_ms: Millis, ctx: &Ctx<'_>) -> bool {
        let now = ctx.now.mono_ms;
        let reads_file = |h: &Handler| {
            matches!(h.stage, Stage::Feeding(_)) || h.lag.as_ref().is_some_and(|lag| lag.reader.is_some())
        };
        ctx.disk.writing_ms(now) > limit_ms
            && (self.outstanding.front().is_some_and(|o| now - o.since > limit_ms)
                || self.handlers.values().any(|h| reads_file(h)))
    }
}
