//! When a learner connects, sends heartbeats and gives up its leader (docs/protocol/quorum.md 1 and 19).

use quorate_core::error::CloseReason;
use quorate_core::event::Role;
use quorate_core::ids::{LinkId, Millis};

use super::{Connection, Learner, News, Stage};
use crate::judge::protocol::broadcast::handshake::leader_flag;
use crate::judge::protocol::broadcast::{Context, require};

/// The number of attempts to connect to an elected leader.
const ATTEMPTS: u32 = 5;
/// The number of attempts to connect to a transferee, which may not be listening yet.
const TRANSFER_ATTEMPTS: u32 = 9;

/// A learner's attempts to connect to its leader.
#[derive(Debug)]
pub(super) struct Attempts {
    count: u32,
    deadline: Millis,
    /// The time between two attempts, which leaves room for at least two.
    delay_ms: Millis,
    /// The time until which the final attempt waits, because the leader may still be in its finalise wait.
    final_ms: Millis,
    /// When the last attempt failed.
    failed_ms: Option<Millis>,
    /// Whether the leader may have been named in a transfer, or `quorate.leaderTimeout` is on.
    may_retry_quickly: bool,
}

impl Attempts {
    pub(super) fn new(may_retry_quickly: bool, cx: &Context<'_>) -> Self {
        let timing = &cx.cfg.timing;
        let limit = match timing.connect_limit {
            0 => cx.init_ms().min(timing.cnx_timeout_ms),
            ticks => ticks * timing.tick_ms,
        };
        let delay_ms = timing.leader_connect_retry_ms.min(limit / 2);
        let final_ms = cx.now + (timing.min_notification_ms * 3 / 2).min(limit / 2);
        Self { count: 0, deadline: cx.now + limit, delay_ms, final_ms, failed_ms: None, may_retry_quickly }
    }

    /// Returns whether the next attempt is overdue.
    fn is_late(&self, now: Millis) -> bool {
        let may_wait = matches!(self.count + 1, ATTEMPTS | TRANSFER_ATTEMPTS) && now <= self.final_ms;
        !may_wait && self.failed_ms.is_some_and(|failed| now > failed + self.delay_ms)
    }
}

impl Learner {
    pub(super) fn on_connect(&mut self, link: LinkId, cx: &mut Context<'_>) {
        let attempts = &mut self.attempts;
        attempts.count += 1;
        let (count, waited) = (attempts.count, attempts.failed_ms.take().map(|failed| cx.now - failed));
        let has_waited = waited.is_none_or(|waited| waited >= attempts.delay_ms);
        let holds =
            if attempts.may_retry_quickly { count <= TRANSFER_ATTEMPTS } else { count <= ATTEMPTS && has_waited };
        require!(cx, Connect, holds && self.conn.link.is_none(), "it makes attempt {count} after {waited:?} ms");
        let is_final = count == if attempts.may_retry_quickly { TRANSFER_ATTEMPTS } else { ATTEMPTS };
        require!(cx, Connect, !is_final || cx.now >= attempts.final_ms, "it makes its final attempt early");
        self.conn = Connection { link: Some(link), ..Connection::default() };
    }

    /// Notes that the connection has failed, or that the leader has closed it.
    pub(super) fn on_closed(&mut self, cx: &Context<'_>) {
        let attempts = &mut self.attempts;
        if self.conn.stage <= Stage::Introduced {
            attempts.failed_ms = Some(cx.now);
            self.news.must_retry = attempts.count < ATTEMPTS && cx.now < attempts.deadline && !cx.replica.is_stopping;
        }
        self.end_connection(cx);
    }

    /// Returns how long the leader may be silent, or `None` if the learner waits for its own disk.
    fn silence_limit(&self, cx: &Context<'_>) -> Option<Millis> {
        let (sync, init, is_pinged) = (cx.sync_ms(), cx.init_ms(), self.conn.info.has(leader_flag::PINGS));
        match self.conn.stage {
            Stage::Connecting | Stage::Offered | Stage::Persisting => None,
            Stage::Introduced => Some(sync.min(init)),
            Stage::Promised | Stage::History => Some(if is_pinged { sync } else { init }),
            Stage::Snapshot => Some(if is_pinged { init.min(2 * sync) } else { init }),
            Stage::Acked | Stage::Up => Some(sync),
        }
    }

    /// Checks the reason for which the learner closes its connection.
    pub(super) fn on_close(&mut self, why: &CloseReason, cx: &mut Context<'_>) {
        let (stage, silent) = (self.conn.stage, cx.now - self.conn.heard_ms);
        match why {
            // Authentication fails on its own terms, and counts as a failed attempt.
            _ if stage <= Stage::Introduced && cx.cfg.quorum_logins.is_some() => {}
            CloseReason::Timeout(_) if stage == Stage::Connecting => {
                require!(cx, Connect, cx.now >= self.attempts.deadline, "it stops connecting early");
            }
            CloseReason::Timeout(_) => {
                let is_stalled = stage == Stage::Up && (cx.is_log_stalled(cx.sync_ms()) || cx.node.is_repairing());
                let holds = is_stalled || self.silence_limit(cx).is_some_and(|limit| silent >= limit);
                require!(cx, LeaderKept, holds, "it times out in the stage {stage:?} after {silent} ms of silence");
            }
            CloseReason::Misbehaved(_) if stage == Stage::Offered => {
                let (epoch, accepted) = (self.conn.epoch, cx.replica.accepted);
                require!(
                    cx,
                    StaleLeader,
                    epoch < accepted,
                    "it has accepted epoch {accepted} and refuses epoch {epoch}"
                );
            }
            CloseReason::Misbehaved(_) if stage > Stage::Offered => {
                require!(cx, LeaderKept, false, "it leaves in the stage {stage:?}: {why}");
            }
            // The learner reconnects for a snapshot, unless it is refusing the leader.
            CloseReason::Refused(_) if stage >= Stage::History => {
                let is_cut = self.conn.truncates_to.is_some() && stage < Stage::Acked;
                let is_unchecked = self.conn.info.verdict().is_none() && stage < Stage::Acked;
                let holds = is_cut || is_unchecked || cx.replica.has_diverged;
                require!(cx, LeaderKept, holds, "it leaves in the stage {stage:?}: {why}");
                self.attempts = Attempts::new(self.attempts.may_retry_quickly, cx);
                self.wants_snapshot = true;
            }
            _ => {}
        }
        self.end_connection(cx);
    }

    pub(super) fn on_heartbeat(&mut self, cx: &mut Context<'_>) {
        let due = self.conn.beat_ms.replace(cx.now + cx.cfg.timing.tick_ms / 2);
        let now = cx.now;
        require!(cx, Heartbeat, due.is_some_and(|due| due <= now), "it sends a heartbeat at {now}, due at {due:?}");
    }

    pub(super) fn settle_timers(&self, news: &News, cx: &mut Context<'_>) {
        let follows = matches!(cx.peer.role(), Role::Following | Role::Observing);
        let (conn, attempts, now) = (&self.conn, &self.attempts, cx.now);
        if news.must_retry {
            require!(cx, Connect, follows, "it gives up after {} attempts", attempts.count);
        }
        if !follows || !cx.replica.input.runs_timers {
            return;
        }
        if let Some(due) = conn.beat_ms {
            let holds = now <= due && cx.peer.next_deadline().is_some_and(|next| next <= due);
            require!(cx, Heartbeat, holds, "at {now}, it neither sends nor plans the heartbeat for {due}");
        }
        if conn.stage == Stage::Connecting {
            require!(cx, Connect, now < attempts.deadline && !attempts.is_late(now), "it neither retries nor gives up");
        } else if conn.stage >= Stage::Acked {
            let silent = now - conn.heard_ms;
            require!(cx, LeaderDropped, silent < cx.sync_ms(), "it follows after {silent} ms of silence");
            let is_stalled = news.checks_log && cx.is_log_stalled(cx.sync_ms());
            require!(cx, LeaderDropped, !is_stalled, "it follows with a stalled log");
            if conn.timeout_ms > 0 && !conn.is_paused {
                let is_timed = cx.peer.next_deadline().is_some_and(|next| next <= now + conn.timeout_ms / 2 + 2);
                require!(cx, Suspicion, is_timed, "it has no timer for the silence of its leader");
            }
        }
    }

    /// Checks that a learner with an idle disk has planned to give up a silent leader in time.
    pub(super) fn check_silence_in_sync(&self, cx: &mut Context<'_>) {
        let Some(limit) = self.silence_limit(cx) else { return };
        // The time for which the learner has waited for its disk does not count.
        let (due, stage) = (self.conn.heard_ms.max(cx.replica.disk_ms) + limit, self.conn.stage);
        let is_late = cx.replica.input.runs_timers && cx.now >= due;
        let holds = !is_late && cx.peer.next_deadline().is_some_and(|next| next <= due);
        require!(cx, LeaderDropped, holds, "it waits in the stage {stage:?} beyond {due}");
    }
}
