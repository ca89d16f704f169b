//! Schedules and rate-limits the deletion of expired container and TTL znodes (docs/protocol/client.md 11).

use serde::{Deserialize, Serialize};

use crate::config::Timing;
use crate::ids::{Millis, Zxid};

const MINUTE_MS: Millis = 60_000;
/// The deletions allowed per minute are split into this many batches, so that no burst delays clients.
const BATCHES_PER_MINUTE: u32 = 600;

/// The schedule for deleting container and TTL znodes. Only a leader or a standalone server has one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Reaper {
    next: Millis,
    /// When the schedule was started, until its first check.
    started: Option<Millis>,
    /// The zxid of the most recently proposed deletion.
    asked: Zxid,
}

impl Reaper {
    /// Creates a reaper that stays idle until [`Reaper::start`] is called.
    pub(super) const fn new() -> Self {
        Self { next: Millis::MAX, started: None, asked: Zxid::ZERO }
    }

    /// Schedules the first check for one check interval after `now`. Called when a leader is established.
    pub(super) const fn start(&mut self, now: Millis, timing: &Timing) {
        self.next = now.saturating_add(timing.container_check_ms);
        self.started = Some(now);
    }

    /// Continues the schedule of the previous leader, whose next check was `remaining_ms` away.
    pub(super) fn resume(&mut self, remaining_ms: Millis) {
        if let Some(started) = self.started.take() {
            self.next = self.next.min(started + remaining_ms);
        }
    }

    /// Returns the time of the next check, in monotonic ms.
    pub(super) const fn next_deadline(&self) -> Millis {
        self.next
    }

    /// Returns the ms from `contact` until a successor must check. A batch that is not applied yet may be lost.
    pub(super) fn remaining_ms(&self, contact: Millis, applied: Zxid) -> Millis {
        if self.asked > applied { 0 } else { self.next.saturating_sub(contact) }
    }

    /// Returns how many znodes may be deleted now. This is zero until the previous batch has been applied, because the
    /// tree still contains those znodes.
    pub(super) fn allowance(&mut self, now: Millis, applied: Zxid, timing: &Timing) -> usize {
        if self.next > now {
            return 0;
        }
        self.started = None;
        let (batch_size, pause) = pace(timing.container_max_per_minute);
        if self.asked > applied {
            self.next = now.saturating_add(pause);
            return 0;
        }
        batch_size
    }

    /// Records that `found` deletions were proposed, the last of them at zxid `last`, and schedules the next check.
    pub(super) fn record_batch(&mut self, now: Millis, found: usize, last: Zxid, timing: &Timing) {
        let (batch_size, pause) = pace(timing.container_max_per_minute);
        let interval = timing.container_check_ms;
        let wait = match found {
            0 => interval,
            // The batch was full, so more znodes may be due.
            found if found >= batch_size => pause,
            _ => interval.max(pause),
        };
        self.next = now.saturating_add(wait.max(1));
        if found > 0 {
            self.asked = last;
        }
    }
}

/// Returns the batch size and the pause after each batch, in ms.
fn pace(per_minute: u32) -> (usize, Millis) {
    let per_minute = per_minute.max(1);
    let batch_size = (per_minute / BATCHES_PER_MINUTE).max(1);
    (batch_size as usize, (MINUTE_MS * Millis::from(batch_size)).div_euclid(per_minute.into()).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of the expired znodes are deleted in five minutes if each deletion takes `apply_delay` ms to be
    /// applied.
    fn deleted(timing: &Timing, mut remaining: usize, apply_delay: Millis) -> usize {
        let (mut reaper, mut total, mut zxid) = (Reaper::new(), 0, Zxid::ZERO);
        let mut applied = (0, Zxid::ZERO);
        reaper.start(0, timing);
        for now in 0..5 * MINUTE_MS {
            if zxid > applied.1 && now >= applied.0 {
                applied.1 = zxid;
            }
            let allowed = reaper.allowance(now, applied.1, timing);
            if allowed == 0 {
                continue;
            }
            let found = allowed.min(remaining);
            if found > 0 {
                zxid = Zxid(zxid.0 + found as i64);
                applied.0 = now + apply_delay;
            }
            (remaining, total) = (remaining - found, total + found);
            reaper.record_batch(now, found, zxid, timing);
        }
        total
    }

    fn timing(check_ms: Millis, per_minute: u32) -> Timing {
        Timing { container_check_ms: check_ms, container_max_per_minute: per_minute, ..Timing::default() }
    }

    #[test]
    fn deletions_per_minute_are_limited() {
        for (check_ms, per_minute) in [(1, 10_000), (1000, 10_000), (60_000, 10_000), (1, 7), (1000, 1), (1, 599)] {
            let total = deleted(&timing(check_ms, per_minute), usize::MAX, 0);
            let limit = 5 * per_minute as usize + 20;
            assert!(
                total <= limit && total + limit / 3 >= limit - 20,
                "deleted {total}, limit {limit}, check interval {check_ms} ms"
            );
        }
        // The limit also holds when every check finds less than a full batch.
        let t = timing(1, 10_000);
        let mut reaper = Reaper::new();
        reaper.start(0, &t);
        let mut total = 0;
        for now in 0..MINUTE_MS {
            if reaper.allowance(now, Zxid::ZERO, &t) > 0 {
                total += 15;
                reaper.record_batch(now, 15, Zxid::ZERO, &t);
            }
        }
        assert!(total <= 10_000, "{total}");
    }

    #[test]
    fn no_deletion_is_proposed_twice() {
        // Each batch takes ten seconds to be applied, and nothing is proposed in the meantime.
        assert_eq!(deleted(&timing(1000, 10_000), usize::MAX, 10_000), 16 * 30);
        assert_eq!(deleted(&timing(1000, 10_000), 20, 10_000), 20);
    }

    #[test]
    fn waits_one_interval_after_start_and_after_an_empty_check() {
        let t = timing(60_000, 10_000);
        let mut reaper = Reaper::new();
        assert_eq!(reaper.allowance(Millis::MAX - 1, Zxid::ZERO, &t), 0);
        reaper.start(500, &t);
        assert_eq!((reaper.next_deadline(), reaper.allowance(60_499, Zxid::ZERO, &t)), (60_500, 0));
        assert_eq!(reaper.allowance(60_500, Zxid::ZERO, &t), 16);
        reaper.record_batch(60_500, 0, Zxid::ZERO, &t);
        assert_eq!(reaper.next_deadline(), 120_500);
    }

    #[test]
    fn a_successor_repeats_a_check_whose_batch_is_not_applied() {
        let (mut reaper, batch) = (Reaper::new(), Zxid::new(1, 5));
        reaper.record_batch(1000, 1, batch, &timing(60_000, 10_000));
        assert_eq!([Zxid::new(1, 4), batch].map(|applied| reaper.remaining_ms(2000, applied)), [0, 59_000]);
    }
}
