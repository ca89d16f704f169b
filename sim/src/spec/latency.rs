//! Bounds the time that a request takes without faults.

use crate::base::time::Micros;
use crate::spec::{Dist, RunSpec};

/// The most network hops of one request: from a client through an observer and its master to the leader, from there to
/// the followers, and back.
const HOPS: u64 = 8;
/// The most writes, each with its fsync, that one request waits for on its way. A log that rolls takes several.
const DISK_STEPS: u64 = 6;

/// Returns a latency that the mean of a few samples exceeds with negligible probability.
pub(crate) const fn high_mean(dist: Dist) -> Micros {
    match dist {
        Dist::Const { us } => us,
        Dist::Uniform { max_us, .. } => max_us,
        Dist::Exp { min_us, mean_us } => min_us.saturating_add(mean_us.saturating_mul(4)),
    }
}

/// Returns the longest time from one host to another when no fault is active.
pub(crate) fn longest_hop(spec: &RunSpec) -> Micros {
    let links = spec.network.links.iter().map(|link| link.delay);
    links.chain([spec.network.delay]).map(high_mean).max().unwrap_or(0)
}

/// Returns the longest time that one request spends in the network and on disks when no fault is active.
pub(crate) fn round_trip(spec: &RunSpec) -> Micros {
    let disk = high_mean(spec.disk.write).saturating_add(high_mean(spec.disk.fsync));
    longest_hop(spec).saturating_mul(HOPS).saturating_add(disk.saturating_mul(DISK_STEPS))
}

/// Returns whether a round trip takes at most this many ticks.
pub(crate) fn is_within(spec: &RunSpec, ticks: u64) -> bool {
    round_trip(spec) <= spec.timing.tick_ms.unsigned_abs().saturating_mul(1000 * ticks)
}
