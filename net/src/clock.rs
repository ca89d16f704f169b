//! The monotonic clock and the wall clock.

use std::time::{Duration, SystemTime};

use quorate_core::ids::{Millis, Now};
use rustix::time::{ClockId, clock_gettime};

/// A clock that runs while the machine is suspended, because sessions expire on the other servers meanwhile.
#[cfg(target_os = "linux")]
const MONOTONIC: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const MONOTONIC: ClockId = ClockId::Monotonic;

/// Provides the current time. Reads the monotonic clock on every call and the wall clock once per loop iteration.
#[derive(Debug)]
pub(crate) struct Clock {
    origin: Duration,
    /// The wall clock minus the monotonic clock, in µs.
    wall_offset: i64,
}

impl Clock {
    pub(crate) fn new() -> Self {
        let mut clock = Self { origin: monotonic(), wall_offset: 0 };
        clock.refresh_wall_clock();
        clock
    }

    /// Starts at one second, so that a deadline of 0 is already in the past at the first step.
    fn elapsed(&self) -> Duration {
        monotonic().saturating_sub(self.origin) + Duration::from_secs(1)
    }

    /// Reads the wall clock again to pick up any adjustment.
    pub(crate) fn refresh_wall_clock(&mut self) {
        let wall = match SystemTime::now().duration_since(SystemTime::UNIX_EPOCH) {
            Ok(since) => micros(since),
            Err(before) => -micros(before.duration()),
        };
        self.wall_offset = wall - micros(self.elapsed());
    }

    pub(crate) fn now(&self) -> Now {
        let mono = micros(self.elapsed());
        Now { mono_ms: mono / 1000, wall_ms: (mono + self.wall_offset).div_euclid(1000) }
    }

    /// Returns the time remaining until `at` on the monotonic clock.
    pub(crate) fn until(&self, at: Millis) -> Duration {
        let at = Duration::from_millis(u64::try_from(at).unwrap_or(0));
        at.saturating_sub(self.elapsed())
    }
}

fn monotonic() -> Duration {
    clock_gettime(MONOTONIC).try_into().unwrap_or_default()
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}
