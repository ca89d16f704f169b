//! What a leader knows of slow disks. It moves off one that is about to stop the ensemble (docs/slow-disks.md).
//!
//! While a quorum commits without that disk, nothing waits for it. Joining the next leader would, so a transfer only
//! harms this server's clients until the leader cannot go on.

use serde::{Deserialize, Serialize};

use super::Leader;
use super::handler::{Handler, Stage};
use crate::event::Event;
use crate::ids::{Millis, Zxid};
use crate::jute::Reader;
use crate::quorum::Verifier;
use crate::wire::packet::Packet;
use crate::zab::Ctx;
use crate::zab::history::SLOW_LOG_MS;

/// The ms that an fsync takes on a learner and on the slowest of its observers. A disk that is not slow counts as 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SlowDisks {
    pub(crate) own_ms: Millis,
    pub(crate) observers_ms: Millis,
}

impl SlowDisks {
    pub(crate) const fn has_any(self) -> bool {
        self.own_ms > 0 || self.observers_ms > 0
    }

    pub(crate) fn encode(self) -> [[u8; 4]; 2] {
        [self.own_ms, self.observers_ms].map(|ms| i32::try_from(ms).unwrap_or(i32::MAX).to_be_bytes())
    }

    /// Reads a SLOW_DISK. That of 0.3.0 has no figures, so its disk may be as slow as any.
    pub(super) fn decode(p: &Packet<'_>) -> Self {
        let mut data = Reader::new(p.data.unwrap_or_default());
        let unknown = if p.zxid == Zxid::ZERO { 0 } else { i32::MAX };
        let [own_ms, observers_ms] =
            [data.i32().unwrap_or(unknown), data.i32().unwrap_or(0)].map(|ms| ms.max(0).into());
        Self { own_ms, observers_ms }
    }
}

impl Leader {
    /// Returns how long an fsync takes on the slowest disk that a learner has reported.
    pub(crate) fn slowest_fsync_ms(&self) -> Millis {
        self.handlers.values().map(|h| h.liveness.disks.own_ms.max(h.liveness.disks.observers_ms)).max().unwrap_or(0)
    }

    /// Returns how long an fsync takes on the slowest disk of the fastest quorum without this leader. If there is no
    /// such quorum, an election needs every voter, and this server's fsync takes `own_ms`.
    pub(super) fn needed_fsync_ms(&self, own_ms: Millis, verifier: &Verifier) -> Millis {
        let of_voters = || self.handlers.values().filter(|h| !h.observer).map(|h| h.liveness.disks.own_ms);
        let suffices = |ms: &Millis| self.followers_form_quorum(verifier, |h| h.liveness.disks.own_ms <= *ms);
        of_voters().filter(suffices).min().unwrap_or_else(|| of_voters().fold(own_ms, Millis::max))
    }

    /// Runs once per tick.
    pub(super) fn review_disk(&mut self, ctx: &mut Ctx<'_>) {
        let (now, timing) = (ctx.now.mono_ms, &ctx.cfg.timing);
        let lag_ms = ctx.history.log_lag_ms(now);
        // A tick later the leader would step down, and at the limit on memory the commits stop.
        let must_leave = self.is_blocked_by_disk(timing.tick_ms * (timing.sync_limit - 1), ctx)
            || ctx.history.ahead_bytes() > ctx.history.slow_log_bytes(&ctx.cfg.limits) / 2;
        if !must_leave || lag_ms < SLOW_LOG_MS || !ctx.cfg.features.transfers_on_slow_disk || self.changes_members() {
            return;
        }
        // Without a quorum of healthy disks, the next leader would have to pass leadership on again.
        let is_healthy = |h: &Handler| h.stage == Stage::Up && !h.liveness.disks.has_any();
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
