//! The writer's wall clock, checked against its monotonic clock and against the previous writer.
//!
//! A step changes the offset between the two clocks. Either offset may be the wrong one, so the writer remembers the
//! extremes for one to two windows, and each decision uses the one that keeps more.

use super::Tuning;
use crate::ids::{Millis, Now};

/// The offset of a clock about which nothing is known: thousands of years, but far from overflow.
const UNKNOWN_OFFSET: Millis = 1 << 50;

/// The lowest and the highest offsets within one window.
#[derive(Clone, Copy, Debug)]
struct Offsets {
    lowest_seen: Millis,
    highest_seen: Millis,
    /// The extremes that also allow for a step since the previous writer.
    lowest: Millis,
    highest: Millis,
}

/// What the writer knows about the present.
#[derive(Clone, Copy, Debug)]
pub(super) struct Time {
    pub(super) now: Now,
    /// The wall time without the recent steps forward that this process has seen.
    pub(super) steady: Millis,
    /// The wall time without the recent steps back that it has seen.
    pub(super) peak: Millis,
    /// The true time is not before this.
    pub(super) earliest: Millis,
    /// The true time is not after this.
    pub(super) latest: Millis,
}

#[derive(Clone, Debug)]
pub(super) struct Clock {
    now: Now,
    /// The current window and the one before it.
    windows: [Offsets; 2],
    window_began_at: Millis,
}

impl Offsets {
    const fn of(now: Now) -> Self {
        let offset = now.wall_ms.saturating_sub(now.mono_ms);
        Self { lowest_seen: offset, highest_seen: offset, lowest: offset, highest: offset }
    }

    fn join(self, other: Self) -> Self {
        Self {
            lowest_seen: self.lowest_seen.min(other.lowest_seen),
            highest_seen: self.highest_seen.max(other.highest_seen),
            lowest: self.lowest.min(other.lowest),
            highest: self.highest.max(other.highest),
        }
    }
}

impl Clock {
    pub(super) const fn new(now: Now) -> Self {
        Self { now, windows: [Offsets::of(now); 2], window_began_at: now.mono_ms }
    }

    /// Takes a reading. Returns the step in ms since the previous one, if there was any.
    pub(super) fn read(&mut self, now: Now, tuning: &Tuning) -> Option<Millis> {
        let (before, offsets) = (Offsets::of(self.now), Offsets::of(now));
        if now.mono_ms - self.window_began_at >= tuning.clock_window_ms {
            self.windows = [offsets, self.windows[0]];
            self.window_began_at = now.mono_ms;
        }
        self.now = now;
        self.windows[0] = self.windows[0].join(offsets);
        Some(offsets.lowest.saturating_sub(before.lowest)).filter(|step| step.abs() > tuning.clock_tolerance_ms)
    }

    /// Allows for a step since the previous writer's last `steady` and `peak` times. Time without a writer looks like a
    /// step forward, so only the next writer believes it.
    pub(super) fn continue_after(&mut self, [steady, peak]: [Millis; 2], tuning: &Tuning) {
        let window = &mut self.windows[0];
        let offset = steady.saturating_sub(self.now.mono_ms);
        window.lowest = window.lowest.min(offset.saturating_add(tuning.clock_tolerance_ms));
        if peak.saturating_sub(self.now.wall_ms) > tuning.clock_tolerance_ms {
            window.highest = UNKNOWN_OFFSET;
        }
    }

    pub(super) fn time(&self) -> Time {
        let (offsets, at) = (self.windows[0].join(self.windows[1]), |offset| self.now.mono_ms.saturating_add(offset));
        Time {
            now: self.now,
            steady: at(offsets.lowest_seen),
            peak: at(offsets.highest_seen),
            earliest: at(offsets.lowest),
            latest: at(offsets.highest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Millis = 3_600_000;

    const fn at(mono_ms: Millis, offset: Millis) -> Now {
        Now { mono_ms, wall_ms: mono_ms + offset }
    }

    #[test]
    fn a_step_is_believed_only_if_it_lasts() {
        let (tuning, mut clock) = (Tuning::default(), Clock::new(at(0, 0)));
        assert_eq!(clock.read(at(1, 100 * HOUR), &tuning), Some(100 * HOUR));
        assert_eq!((clock.time().earliest, clock.time().latest), (1, 100 * HOUR + 1));
        assert_eq!(clock.read(at(HOUR, 100 * HOUR), &tuning), None);
        assert_eq!(clock.time().earliest, HOUR);
        clock.read(at(2 * HOUR, 100 * HOUR), &tuning);
        assert_eq!(clock.time().earliest, 102 * HOUR);
    }

    #[test]
    fn a_new_process_allows_for_a_step_since_the_previous_one() {
        let continued = |wall| {
            let mut clock = Clock::new(at(0, wall));
            clock.continue_after([10 * HOUR; 2], &Tuning::default());
            clock.time()
        };
        let (ahead, behind) = (continued(99 * HOUR), continued(HOUR));
        assert_eq!((ahead.earliest, ahead.steady, ahead.latest), (10 * HOUR + 5000, 99 * HOUR, 99 * HOUR));
        assert_eq!((behind.earliest, behind.latest), (HOUR, UNKNOWN_OFFSET));
    }

    #[test]
    fn a_step_back_that_one_process_has_seen_does_not_deceive_the_next() {
        let (tuning, mut first, mut next) = (Tuning::default(), Clock::new(at(0, 10 * HOUR)), Clock::new(at(2, 0)));
        first.read(at(1, 0), &tuning);
        next.continue_after([first.time().steady, first.time().peak], &tuning);
        assert!(next.time().latest > 10 * HOUR);
    }
}
