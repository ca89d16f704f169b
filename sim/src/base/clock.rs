//! The simulated clocks of one server. Skew, jumps and drift change what the server reads, but not the simulation's own
//! time.

use quorate_core::ids::{Millis, Now};

use crate::base::time::Micros;

/// The wall clock time at the start of a run, in ms since the Unix epoch (2026-01-01T00:00:00Z).
pub(crate) const WALL_START_MS: i64 = 1_767_225_600_000;

/// The rate of an accurate clock, in parts per million.
pub(crate) const TRUE_RATE: u64 = 1_000_000;

/// The monotonic clock and the wall clock of one server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The monotonic clock's reading in µs at the virtual time `at`.
    mono_us: u64,
    /// The virtual time since which the monotonic clock has run at `rate`.
    at: Micros,
    /// The monotonic clock's rate in parts per million.
    rate: u64,
    wall_skew_ms: Millis,
}

impl Clock {
    /// Creates a clock whose monotonic time is `mono_us` at the virtual time `at`.
    pub(crate) const fn new(at: Micros, mono_us: u64) -> Self {
        Self { mono_us, at, rate: TRUE_RATE, wall_skew_ms: 0 }
    }
    /// Resets the monotonic clock to zero for a reboot. The wall clock keeps running.
    pub(crate) const fn reboot(&mut self, at: Micros) {
        self.mono_us = 0;
        self.at = at;
    }
    /// Moves the wall clock forwards or backwards by `by_ms`.
    pub(crate) const fn jump(&mut self, by_ms: Millis) {
        self.wall_skew_ms += by_ms;
    }
    /// Returns the monotonic clock's rate in parts per million.
    pub(crate) const fn rate(&self) -> u64 {
        self.rate
    }
    /// Sets the monotonic clock's rate, in parts per million, from the virtual time `at` on.
    pub(crate) fn set_rate(&mut self, at: Micros, rate: u64) {
        self.mono_us = self.mono(at);
        self.at = at;
        self.rate = rate.max(1);
    }
    fn mono(&self, at: Micros) -> u64 {
        if self.rate == TRUE_RATE {
            return self.mono_us + (at - self.at);
        }
        self.mono_us + ((u128::from(at - self.at) * u128::from(self.rate)) / u128::from(TRUE_RATE)) as u64
    }
    /// Returns the clock readings that the server sees at the virtual time `at`.
    pub(crate) fn now(&self, at: Micros) -> Now {
        Now {
            mono_ms: (self.mono(at) / 1000) as Millis,
            wall_ms: WALL_START_MS + (at / 1000) as Millis + self.wall_skew_ms,
        }
    }
    /// Returns the first virtual time, no earlier than `at`, at which the monotonic clock has reached `mono_ms`.
    pub(crate) fn when(&self, at: Micros, mono_ms: Millis) -> Micros {
        let want = u64::try_from(mono_ms).unwrap_or(0).saturating_mul(1000);
        let have = self.mono(at);
        if want <= have {
            return at;
        }
        if self.rate == TRUE_RATE {
            return self.at.saturating_add(want - self.mono_us);
        }
        let rest = u128::from(want - self.mono_us) * u128::from(TRUE_RATE);
        let elapsed = rest.div_ceil(u128::from(self.rate));
        self.at.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_is_due_exactly_when_clock_reaches_it() {
        for rate in [1, 799_999, 1_000_000, 1_234_567] {
            let mut clock = Clock::new(0, 123_456);
            clock.set_rate(1_000, rate);
            for ms in [124, 500, 10_001] {
                let due = clock.when(2_000, ms);
                assert!(clock.now(due).mono_ms >= ms);
                assert!(due == 2_000 || clock.now(due - 1).mono_ms < ms);
            }
        }
    }

    #[test]
    fn jump_moves_only_the_wall_clock() {
        let mut clock = Clock::new(0, 0);
        let before = clock.now(5_000);
        clock.jump(-3_600_000);
        let after = clock.now(5_000);
        assert_eq!((after.mono_ms, after.wall_ms), (before.mono_ms, before.wall_ms - 3_600_000));
    }
}
