//! Tells a disk that is slow from one that has had a hiccup (docs/slow-disks.md).

use serde::{Deserialize, Serialize};

use super::Disk;
use super::io::{Job, MarkJob};
use crate::ids::{DiskOpId, Millis, Now};

/// A disk is slow if an fsync takes this many ms. Joining a leader then takes about as long as the default timeout.
const SLOW_FSYNC_MS: Millis = 100;
/// One fsync counts for this fraction of the average.
const AVERAGED_FSYNCS: Millis = 4;
/// A slow disk is measured again after this many ms without an fsync, so that one hiccup does not count for ever.
const MEASURE_INTERVAL_MS: Millis = 2000;

/// The durations of recent fsyncs, in ms.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Speed {
    last_ms: Millis,
    average_ms: Millis,
    /// When the last fsync ended, or `None` while the disk is being measured again.
    measured_at: Option<Millis>,
}

impl Speed {
    pub(super) const fn record(&mut self, took_ms: Millis, now: Millis) {
        (self.last_ms, self.measured_at) = (took_ms, Some(now));
        self.average_ms = (self.average_ms * (AVERAGED_FSYNCS - 1) + took_ms) / AVERAGED_FSYNCS;
    }

    /// Returns how long the next fsync is likely to take, if the current one has taken `writing_ms` so far.
    fn expected_ms(self, writing_ms: Millis) -> Millis {
        self.last_ms.min(self.average_ms).max(writing_ms / AVERAGED_FSYNCS)
    }
}

impl Disk {
    /// Returns how long the next fsync is likely to take in ms, or 0 if the disk is not slow.
    pub(crate) fn slow_fsync_ms(&self, now: Millis) -> Millis {
        Some(self.speed.expected_ms(self.writing_ms(now))).filter(|ms| *ms >= SLOW_FSYNC_MS).unwrap_or(0)
    }

    pub(crate) fn is_slow(&self, now: Millis) -> bool {
        self.slow_fsync_ms(now) > 0
    }

    /// Returns when a slow disk is measured again.
    pub(super) fn measure_at(&self) -> Option<Millis> {
        let is_wanted = self.speed.expected_ms(0) >= SLOW_FSYNC_MS && self.updates_watermark() && self.log.is_idle();
        self.speed.measured_at.filter(|_| is_wanted && !self.mark.is_busy()).map(|at| at + MEASURE_INTERVAL_MS)
    }

    /// Has the watermark written and synced, if it is time to measure the disk again.
    pub(super) fn measure_if_due(&mut self) {
        if self.measure_at().is_none_or(|at| at > self.now) {
            return;
        }
        if self.tasks.is_idle() {
            self.speed.measured_at = None;
            self.mark.sync_soon();
        } else {
            // An election may be waiting for these writes, and they would queue behind the measurement.
            self.speed.measured_at = Some(self.now);
        }
    }

    /// Measures the operation that has just completed, if it is an fsync of the watermark. A slow disk then gets fewer.
    pub(crate) fn time_watermark(&mut self, ticket: DiskOpId, now: Now) {
        if let Some(Job::Watermark(MarkJob::Sync(_))) = self.jobs.get(ticket) {
            let took_ms = self.mark.time_sync(now.mono_ms);
            // It may have waited behind a snapshot, so it can only show that the disk has become faster.
            if self.speed.measured_at.is_none() {
                self.speed.record(took_ms.min(self.speed.last_ms), now.mono_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_slow_after(fsyncs: &[Millis]) -> bool {
        let mut speed = Speed::default();
        fsyncs.iter().for_each(|ms| speed.record(*ms, 0));
        speed.expected_ms(0) >= SLOW_FSYNC_MS
    }

    #[test]
    fn a_disk_is_slow_from_one_long_or_several_slow_fsyncs_until_a_fast_one() {
        assert!(is_slow_after(&[1, 2000]) && is_slow_after(&[200, 200, 200]));
        assert!(!is_slow_after(&[1, 1, 300]) && !is_slow_after(&[2000, 2000, 1]));
    }
}
