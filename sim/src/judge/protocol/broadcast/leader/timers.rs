//! When a leader pings, drops a learner and steps down (docs/protocol/quorum.md 1, 4 and 8).
//!
//! A leader checks its learners and its quorum once per tick, at a phase that the monitor cannot see. A condition that
//! has held for a whole tick has therefore been seen.

use quorate_core::error::CloseReason;
use quorate_core::event::Role;
use quorate_core::ids::{Millis, Zxid};

use super::link::{Link, Stage};
use super::{Leader, News, Phase, ping_interval};
use crate::judge::protocol::broadcast::handshake::learner_flag;
use crate::judge::protocol::broadcast::{Context, require};

#[derive(Debug)]
pub(super) struct Timers {
    /// When the time limit of the current phase began, and when it ends.
    phase: (Millis, Millis),
    /// Since when no quorum has been connected.
    unconnected_since: Option<Millis>,
    /// Whether the synced voters are no quorum.
    is_short: bool,
    /// Since when they have been one again, until the leader's next check is sure to have seen that.
    restored_since: Option<Millis>,
    /// Since when a proposal has waited without any commit.
    uncommitted_since: Option<Millis>,
    /// When the learners' timers were last compared with the clock.
    reviewed_ms: Millis,
}

impl Timers {
    pub(super) fn new(cx: &Context<'_>) -> Self {
        Self {
            phase: (cx.now, cx.now + cx.sync_ms().min(cx.init_ms())),
            unconnected_since: None,
            is_short: false,
            restored_since: None,
            uncommitted_since: None,
            reviewed_ms: cx.now,
        }
    }
}

impl Link {
    /// Returns the last time at which the leader must keep the learner. The time before `since` does not count.
    fn deadline(&self, since: Millis, cx: &Context<'_>) -> Millis {
        let (heard, advanced) = (self.heard_ms.max(since), self.advanced_ms.max(since));
        if self.stage == Stage::Up {
            return heard + cx.sync_ms();
        }
        let beats = self.stage >= Stage::Offered && self.info.has(learner_flag::HEARTBEATS);
        (heard + if beats { cx.sync_ms() } else { cx.init_ms() }).min(advanced + cx.init_ms())
    }
}

impl Leader {
    pub(super) fn begin_phase(&mut self, phase: Phase, cx: &Context<'_>) {
        self.phase = phase;
        (self.timers.phase, self.timers.unconnected_since) = ((cx.now, cx.now + cx.init_ms()), None);
        (self.news.concerns_all, self.news.changes_voters) = (true, true);
    }

    /// Checks the reason for which the leader closes the link to a learner.
    pub(super) fn check_close(&mut self, i: usize, why: &CloseReason, cx: &mut Context<'_>) {
        let link = &self.links[i];
        let (sid, stage) = (link.info.sid, link.stage);
        let is_justified = match why {
            _ if stage == Stage::Arrived => {
                return require!(cx, Admission, link.may_be_refused, "it refuses server {sid}: {why}");
            }
            CloseReason::Replaced => {
                let newer = self.news.link.filter(|_| self.news.ack_epoch.is_some()).and_then(|id| self.find(id));
                let holds = newer.is_some_and(|newer| newer != i && self.links[newer].server == link.server);
                return require!(cx, OneLink, holds, "it replaces the connection of server {sid}");
            }
            CloseReason::Misbehaved(_) if self.news.ack_epoch.is_some() => return self.check_newer_history(i, cx),
            CloseReason::Timeout(_) => {
                let is_starved = link.is_fed(self.phase) && link.undrained == 0;
                cx.now > link.deadline(Millis::MIN, cx) && !is_starved
            }
            // Too many observers may need the log on disk.
            CloseReason::TooSlow => link.is_observer && link.may_lag,
            CloseReason::Refused(_) if self.news.ack_epoch.is_some() => self.may_refuse_sync(link, cx),
            // A file may turn out to be unreadable or purged, or a conflict may be confirmed.
            CloseReason::Refused(_) => stage == Stage::Rejected || link.is_fed(self.phase) || link.may_lag,
            // The limit on the size of a packet may differ between servers.
            CloseReason::Undecodable(_) => return,
            _ => false,
        };
        require!(cx, LearnerKept, is_justified, "it drops server {sid} in the stage {stage:?}: {why}");
    }

    /// Returns whether the leader may refuse to start this learner's sync.
    fn may_refuse_sync(&self, link: &Link, cx: &Context<'_>) -> bool {
        let others = self.links.iter().filter(|other| other.id != link.id && other.is_fed(self.phase)).count();
        let is_throttled = link.is_observer && others >= cx.cfg.limits.max_snap_syncs.min(cx.cfg.limits.max_diff_syncs);
        let is_ahead = self.master.is_some() && link.peer_last > self.committed;
        // A leader that steps down in the same input no longer takes the snapshot that the learner waits for.
        let awaits_snapshot = cx.peer.is_taking_snapshot() || cx.peer.role() == Role::Looking;
        is_throttled || is_ahead || awaits_snapshot || cx.may_lack_files() || cx.peer.has_wrong_tree()
    }

    pub(super) fn settle_learner_timers(&mut self, cx: &mut Context<'_>) {
        let (input, interval) = (cx.replica.input, ping_interval(cx));
        if !input.is_tick && (!input.runs_timers || cx.now < self.timers.reviewed_ms + interval) {
            return;
        }
        self.timers.reviewed_ms = cx.now;
        for link in &mut self.links {
            link.is_fresh &= cx.now < link.up_ms + interval;
            let (sid, stage, silent) = (link.info.sid, link.stage, cx.now - link.heard_ms);
            if !link.is_fed(self.phase) || link.undrained > 0 {
                // UPTODATE shortens a learner's time limit, and the leader applies that only at its next check.
                let holds = cx.now <= link.deadline(link.starved_ms, cx).max(link.up_ms) + cx.cfg.timing.tick_ms;
                require!(cx, LearnerDropped, holds, "it keeps server {sid} in the stage {stage:?} after {silent} ms");
            }
            if stage >= Stage::Forwarding || (stage >= Stage::Waiting && link.is_quorate() && !link.is_in_snapshot) {
                let pause = cx.now - link.pinged_ms;
                require!(cx, Pings, pause < interval, "it has not pinged server {sid} for {pause} ms");
            }
        }
    }

    /// Returns whether the leader and its followers from `stage` on form a quorum.
    fn has_quorum_from(&self, stage: Stage, cx: &Context<'_>) -> bool {
        let mut present = vec![false; cx.servers];
        for link in self.links.iter().filter(|link| link.stage >= stage && !link.is_observer) {
            present[link.server] = true;
        }
        self.is_quorum(|n| n == cx.n || present[n])
    }

    /// Updates the record of whether the leader has a quorum.
    pub(super) fn note_quorum(&mut self, cx: &Context<'_>) {
        let is_short = self.phase == Phase::Established && !self.has_quorum_from(Stage::Acked, cx);
        let is_connected = self.has_quorum_from(Stage::Admitted, cx);
        let timers = &mut self.timers;
        if std::mem::replace(&mut timers.is_short, is_short) && !is_short {
            timers.restored_since = Some(cx.now);
        }
        timers.unconnected_since = timers.unconnected_since.or(Some(cx.now)).filter(|_| !is_connected);
    }

    /// Records a proposal, or a commit if `has_committed`.
    pub(super) fn note_progress(&mut self, has_committed: bool, cx: &Context<'_>) {
        let since = self.timers.uncommitted_since.filter(|_| !has_committed).unwrap_or(cx.now);
        self.timers.uncommitted_since = (self.committed < self.last).then_some(since);
    }

    /// Returns whether a commit or a learner may be waiting for the leader's disk.
    fn may_need_disk(&self) -> bool {
        self.committed < self.last || self.links.iter().any(|link| link.is_fed(self.phase) || link.may_lag)
    }

    /// Checks that a server that still leads has no reason to step down.
    pub(super) fn settle_leadership(&mut self, news: &News, cx: &mut Context<'_>) {
        if news.changes_voters || self.phase < Phase::Promising {
            self.note_quorum(cx);
        }
        if !cx.replica.input.runs_timers {
            return;
        }
        let (now, tick, phase) = (cx.now, cx.cfg.timing.tick_ms, self.phase);
        let has_lasted = |since: Option<Millis>, ms| since.is_some_and(|since| now >= since + ms);
        self.timers.restored_since.take_if(|since| now >= *since + tick);
        let Timers { phase: (began, deadline), unconnected_since, .. } = self.timers;
        if phase == Phase::Established {
            // A first proposal could not commit, and would stop empty voters from counting in the next election.
            let is_unused = news.has_lost_link && self.timers.is_short && self.last == Zxid::ZERO;
            require!(cx, LeaderLeaves, !is_unused, "it has lost its quorum before its first proposal, and stays");
            require!(cx, LeaderLeaves, !has_lasted(unconnected_since, tick), "it leads without a connected quorum");
            let limit = cx.sync_ms() + tick;
            let is_stuck = cx.is_log_stalled(limit) && has_lasted(self.timers.uncommitted_since, limit + 1);
            require!(cx, LeaderLeaves, !is_stuck, "it leads with a stalled log, and commits nothing");
            return;
        }
        require!(cx, LeaderLeaves, now < deadline, "it stays in the phase {phase:?} beyond its time limit");
        let is_deserted = phase >= Phase::Promising && has_lasted(unconnected_since, cx.sync_ms() + tick + 1);
        require!(cx, LeaderLeaves, !is_deserted, "it stays in the phase {phase:?} without a connected quorum");
        let is_blocked = has_lasted(self.blocked_since().map(|since| since.max(began + tick)), tick);
        require!(cx, LeaderLeaves, !is_blocked, "it waits for a voter that had accepted its epoch before");
    }

    /// Checks the reason for which a leader steps down. Until it is established, the election may take its voters away.
    pub(super) fn check_step_down(&mut self, cx: &mut Context<'_>) {
        if self.phase < Phase::Established || self.check_transfer_end(cx) {
            return;
        }
        self.note_quorum(cx);
        let is_exhausted = self.last == Zxid::new(self.epoch, cx.cfg.limits.epoch_len);
        let has_reason = self.timers.is_short
            || self.timers.restored_since.is_some()
            || self.news.ends_leadership
            || is_exhausted
            || (cx.is_log_stalled(cx.sync_ms()) && self.may_need_disk())
            || cx.node.is_repairing()
            || cx.replica.has_diverged
            || cx.replica.is_stopping;
        require!(cx, LeaderStays, has_reason, "it steps down");
    }
}
