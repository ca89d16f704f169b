//! The learner's timers: connection retries, heartbeats, and timeouts on the leader.

use crate::config::PeerConfig;
use crate::error::CloseReason;
use crate::error::Timeout;
use crate::ids::{Millis, Zxid};
use crate::mutant::plant;
use crate::wire::packet::kind;
use crate::zab::Ctx;
use crate::zab::learner::{LOG_HAS_STALLED, Learner, Stage};

impl Learner {
    /// Runs the timers that are due.
    pub fn tick(&mut self, ctx: &mut Ctx<'_>) {
        let now = ctx.now.mono_ms;
        if let Stage::Connecting { retry_at: Some(at) } = self.stage
            && now >= at
        {
            self.connect(ctx);
        }
        if self.replace_at.is_some_and(|at| now >= at) {
            self.request_snapshot("this server's tree differs from the leader's", ctx);
        }
        if now >= self.beat_at {
            self.beat_at = now + ctx.cfg.timing.tick_ms / 2;
            self.send(ctx, kind::PING, Zxid::NONE, None);
        }
        if now >= self.stage_deadline(ctx.cfg) {
            let why = match self.stage {
                Stage::Connecting { .. } => Timeout::Other("could not connect to the leader in time"),
                Stage::Acked | Stage::Up if self.is_paused() => Timeout::Other(LOG_HAS_STALLED),
                Stage::Acked | Stage::Up => Timeout::SilentLeader,
                _ => Timeout::Other("synchronisation with the leader timed out"),
            };
            self.close(CloseReason::Timeout(why), ctx);
        }
    }

    /// Returns when [`Learner::tick`] must next be called.
    #[must_use]
    pub fn next_deadline(&self, cfg: &PeerConfig) -> Millis {
        self.stage_deadline(cfg).min(self.beat_at)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.conn.as_ref().is_some_and(|c| c.paused)
    }

    /// Returns when the current stage times out, or when an earlier retry is due.
    fn stage_deadline(&self, cfg: &PeerConfig) -> Millis {
        let timing = &cfg.timing;
        plant!(cfg.mutants, DeadElectedServerAwaitedForever => if let Stage::Connecting { retry_at } = self.stage {
            return retry_at.unwrap_or(i64::MAX);
        });
        plant!(cfg.mutants, SilentLeaderIsFollowedForever => if let Stage::Acked | Stage::Up = self.stage {
            return i64::MAX;
        });
        match self.stage {
            Stage::Connecting { retry_at: Some(at) } => at.min(self.deadline),
            Stage::Connecting { retry_at: None } => self.deadline,
            Stage::Acked | Stage::Up => {
                let silent = self.heard_ms + timing.tick_ms * timing.sync_limit;
                silent.min(self.replace_at.unwrap_or(i64::MAX))
            }
            // The learner is waiting for its own disk. If the leader times out, it closes the link.
            Stage::Accepting | Stage::Truncating(_) | Stage::Persisting(_) => i64::MAX,
            Stage::Snapshot(..) if self.is_paused() => i64::MAX,
            // A leader either gathers its quorum within this time or steps down.
            Stage::LeaderInfo => self.heard_ms + timing.tick_ms * timing.sync_limit.min(timing.init_limit),
            Stage::Start | Stage::History if self.leader_pings() => self.heard_ms + timing.tick_ms * timing.sync_limit,
            // The leader cannot send PINGs in the middle of a snapshot, and its disk may be slow to read the next
            // chunk.
            Stage::Snapshot(..) if self.leader_pings() => {
                self.heard_ms + timing.tick_ms * (2 * timing.sync_limit).min(timing.init_limit)
            }
            Stage::Start | Stage::Snapshot(..) | Stage::History => self.heard_ms + timing.tick_ms * timing.init_limit,
        }
    }
}
