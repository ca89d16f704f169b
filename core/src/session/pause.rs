//! Detects pauses of this server's own process, such as a suspended laptop, a paused virtual machine or a stopped
//! process.

use serde::{Deserialize, Serialize};

use crate::ids::Millis;

/// Detects process pauses with a timer that is due twice per tick and fires over half a tick late. The server reads
/// nothing during a pause, so client silence in that time must not expire sessions.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PauseDetector {
    interval: Millis,
    next: Millis,
}

impl PauseDetector {
    /// Creates a stopped detector for a tick of `tick` ms.
    #[must_use]
    pub(crate) const fn new(tick: Millis) -> Self {
        Self { interval: if tick > 1 { tick / 2 } else { 1 }, next: Millis::MAX }
    }

    /// Returns whether the process was paused since the last check, and schedules the next check. `now` is in ms of the
    /// monotonic clock.
    pub(crate) fn look(&mut self, now: Millis) -> bool {
        self.measure(now).is_some()
    }

    /// Like [`PauseDetector::look`], but returns the longest time that the pause can have lasted, in ms.
    pub(crate) fn measure(&mut self, now: Millis) -> Option<Millis> {
        let late = now.saturating_sub(self.next);
        self.next = now + self.interval;
        (late > self.interval).then(|| late + self.interval)
    }

    /// Starts the periodic checks, unless they are already running.
    pub(crate) fn begin(&mut self, now: Millis) {
        if self.next == Millis::MAX {
            self.next = now + self.interval;
        }
    }

    /// Stops the periodic checks, for when there are no sessions to expire.
    pub(crate) fn rest(&mut self) {
        self.next = Millis::MAX;
    }

    /// Returns when the next check is due, or `Millis::MAX` if the detector is stopped.
    #[must_use]
    pub(crate) const fn next(&self) -> Millis {
        self.next
    }
}
