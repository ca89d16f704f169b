//! Tells a disk that is slow from one that has had a hiccup (docs/failover.md).

use serde::{Deserialize, Serialize};

use super::Disk;
use crate::ids::Millis;

/// A disk is slow if an fsync takes this many ms. Joining a leader then takes about as long as the default timeout.
const SLOW_FSYNC_MS: Millis = 100;
/// One fsync counts for this fraction of the average.
const AVERAGED_FSYNCS: Millis = 4;

/// The durations of the log's recent fsyncs, in ms.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Speed {
    last_ms: Millis,
    average_ms: Millis,
}

impl Speed {
    pub(super) const fn record(&mut self, took_ms: Millis) {
        self.last_ms = took_ms;
        self.average_ms = (self.average_ms * (AVERAGED_FSYNCS - 1) + took_ms) / AVERAGED_FSYNCS;
    }

    /// Returns how long the next fsync is likely to take, if the current one has taken `writing_ms` so far.
    fn expected_ms(self, writing_ms: Millis) -> Millis {
        self.last_ms.min(self.average_ms).max(writing_ms / AVERAGED_FSYNCS)
    }
}

impl Disk {
    /// Returns how long the next fsync is likely to take, in ms.
    pub(crate) fn expected_fsync_ms(&self, now: Millis) -> Millis {
        self.speed.expected_ms(self.writing_ms(now))
    }

    pub(crate) fn is_slow(&self, now: Millis) -> bool {
        self.expected_fsync_ms(now) >= SLOW_FSYNC_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_slow_after(fsyncs: &[Millis]) -> bool {
        let mut speed = Speed::default();
        fsyncs.iter().for_each(|ms| speed.record(*ms));
        speed.expected_ms(0) >= SLOW_FSYNC_MS
    }

    #[test]
    fn a_disk_is_slow_from_one_long_or_several_slow_fsyncs_until_a_fast_one() {
        assert!(is_slow_after(&[1, 2000]) && is_slow_after(&[200, 200, 200]));
        assert!(!is_slow_after(&[1, 1, 300]) && !is_slow_after(&[2000, 2000, 1]));
    }
}
