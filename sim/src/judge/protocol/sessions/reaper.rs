//! The shadow of the schedule on which a leader deletes container and TTL znodes (docs/protocol/client.md 11).

use quorate_core::ids::{Millis, Zxid};

use super::{Context, Rule};

/// What a check does if it runs during the current input.
#[derive(Clone, Copy, Debug)]
struct Check {
    deletions: usize,
    next: Millis,
}

#[derive(Debug)]
pub(super) struct Reaper {
    /// The possible times of the next check. There are several while the monitor cannot tell whether a check that
    /// found nothing has run.
    times: Vec<Millis>,
    last_deletion: Zxid,
    check: Option<Check>,
    /// The number of deletions that the current input has caused.
    deletions: usize,
}

impl Reaper {
    pub(super) fn new(cx: &Context<'_, '_>) -> Self {
        let first = cx.input.now + cx.peer.config().timing.container_check_ms;
        Self { times: vec![first], last_deletion: Zxid::ZERO, check: None, deletions: 0 }
    }

    pub(super) fn begin_input(&mut self, cx: &Context<'_, '_>) {
        if self.times.iter().all(|at| *at > cx.input.now) {
            return;
        }
        // The deletions of a minute are spread over 600 batches.
        let timing = &cx.peer.config().timing;
        let per_minute = Millis::from(timing.container_max_per_minute.max(1));
        let batch = (per_minute / 600).max(1);
        let (pause, batch) = (60_000 * batch / per_minute, batch as usize);
        let (deletions, wait) = if self.last_deletion > cx.peer.applied_zxid() {
            (0, pause)
        } else {
            match cx.peer.tree().reapable(cx.input.wall_ms, timing.container_never_used_ms, batch).len() {
                0 => (0, timing.container_check_ms),
                due if due >= batch => (batch, pause),
                due => (due, timing.container_check_ms.max(pause)),
            }
        };
        self.check = Some(Check { deletions, next: cx.input.now + wait.max(1) });
    }

    /// Continues the schedule of the previous leader.
    pub(super) fn resume(&mut self, next: Millis, cx: &mut Context<'_, '_>) {
        let latest = cx.input.now + cx.peer.config().timing.container_check_ms.max(60_000);
        cx.rulebook
            .require(Rule::ReaperTimer, next <= latest, || format!("the server puts its next check off to {next}"));
        (self.times, self.check) = (vec![next], None);
    }

    pub(super) const fn deleted(&mut self, zxid: Zxid) {
        self.deletions += 1;
        self.last_deletion = zxid;
    }

    pub(super) fn end_input(&mut self, cx: &mut Context<'_, '_>) {
        let (now, check, deletions) = (cx.input.now, self.check.take(), std::mem::take(&mut self.deletions));
        let expected = check.map_or(0, |check| check.deletions);
        if deletions > 0 || (expected > 0 && cx.input.runs_timers && self.times.iter().all(|at| *at <= now)) {
            cx.rulebook.require(Rule::Reaping, deletions == expected, || {
                format!("the server proposes {deletions} deletions instead of {expected}")
            });
        }
        if let Some(check) = check {
            if deletions > 0 {
                self.times.clear();
            } else if cx.input.runs_timers {
                self.times.retain(|at| *at > now);
            }
            if deletions == expected && !self.times.contains(&check.next) {
                self.times.push(check.next);
            }
        }
        if self.times.len() > 1 || cx.input.is_tick {
            let next = cx.peer.next_deadline().unwrap_or(Millis::MAX);
            self.times.retain(|at| *at >= next);
            cx.rulebook.require(Rule::ReaperTimer, !self.times.is_empty(), || {
                format!("at {now} ms by its clock, the server's next timer is for {next}")
            });
        }
    }
}
