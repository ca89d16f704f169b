//! Watches the resident size of the process, which freed memory can raise far above the tree's estimate
//! (docs/memory.md).
//!
//! Here, that size is the resident anonymous memory (`RssAnon`). The pages of the program come and go, which would hide
//! the growth of the heap.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use quorate_support::process;
use quorate_support::text::size;
use tracing::warn;

use super::allocator;

/// The shortest and the longest time between two readings, in ms.
const INTERVAL_MS: [u64; 2] = [20, 2000];
/// The fastest growth that is expected, in bytes per ms.
const GROWTH_BYTES_PER_MS: u64 = 1 << 20;
/// The size in bytes below which freed memory is given back to the system. The free space in the heaps of all
/// threads can exceed a small tree.
const SMALL_BYTES: u64 = 128 << 20;
/// The share of the memory limit from which a larger process does that too, in percent. There, it stalls allocations
/// for a moment.
const RELEASE_PERCENT: u64 = 50;
/// The growth after which memory is given back again, in percent of the resident size.
const GROWTH_PERCENT: u64 = 5;
/// The share of the limit from which memory is given back without any growth, in percent. A burst may need what the one
/// before has freed, and cannot get it from the heap of another thread.
const SCARCE_PERCENT: u64 = 75;
/// The pause between such releases is this many times the duration of the last one, but at least [`MIN_PAUSE`].
const PAUSE_FACTOR: u32 = 100;
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The share of the limit at which a warning is logged, in percent.
const WARNING_PERCENT: u64 = 90;
/// The share of the limit below which the process must shrink before the warning is repeated, in percent.
const RESET_PERCENT: u64 = 80;

/// What has been done about the resident size so far.
#[derive(Default)]
struct Watch {
    /// The memory limit in bytes, or 0 if it is unknown.
    limit: u64,
    /// The lowest resident size since memory was last released, in bytes.
    lowest: u64,
    has_warned: bool,
}

impl Watch {
    /// Returns the time until the next reading, which must come before the process can reach its limit.
    fn interval(&self, resident: u64) -> Duration {
        let [shortest, longest] = INTERVAL_MS;
        let headroom = if self.limit == 0 { u64::MAX } else { self.limit.saturating_sub(resident) };
        Duration::from_millis((headroom / GROWTH_BYTES_PER_MS).clamp(shortest, longest))
    }

    /// Handles a resident size in bytes, and returns whether to warn. `release` gives freed memory back and returns the
    /// new size. `has_paused` is whether the pause after the last release has ended.
    fn step(&mut self, mut resident: u64, has_paused: bool, release: impl FnOnce() -> u64) -> bool {
        let percent = |bytes: u64| bytes.saturating_mul(100).checked_div(self.limit).unwrap_or(0);
        let would_warn = |bytes| percent(bytes) >= WARNING_PERCENT && !self.has_warned;
        let has_grown = resident > self.lowest + self.lowest / 100 * GROWTH_PERCENT;
        let is_worthwhile = has_grown && (resident < SMALL_BYTES || percent(resident) >= RELEASE_PERCENT);
        if is_worthwhile || (has_paused && percent(resident) >= SCARCE_PERCENT) || would_warn(resident) {
            resident = release();
            self.lowest = resident;
        }
        let warns = would_warn(resident);
        self.lowest = self.lowest.min(resident);
        self.has_warned = warns || (self.has_warned && percent(resident) >= RESET_PERCENT);
        warns
    }
}

/// Starts the thread that watches the process. `limit` returns its memory limit in bytes, or 0 if that is unknown.
pub(super) fn watch(mut limit: impl FnMut() -> u64 + Send + 'static) -> io::Result<()> {
    let mut watch = Watch::default();
    allocator::small_thread("memory").spawn(move || {
        let (mut resident, mut paused_until) = (0, Instant::now());
        loop {
            watch.limit = limit();
            thread::sleep(watch.interval(resident));
            resident = process::anonymous_memory();
            let began = Instant::now();
            let has_paused = began >= paused_until;
            let release = || {
                allocator::release_free_pages();
                paused_until = Instant::now() + MIN_PAUSE.max(began.elapsed() * PAUSE_FACTOR);
                process::anonymous_memory()
            };
            if watch.step(resident, has_paused, release) {
                warn!(
                    "the process uses {WARNING_PERCENT}% of its memory limit of {}, so it may run out of memory. Give \
                     it more memory, or lower quorate.memory.budget and delete znodes",
                    size(watch.limit)
                );
            }
        }
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has the resident size and what a release would leave, in MiB, and whether a release and a warning are
    /// expected.
    fn check(limit: u64, steps: &[(u64, u64, (bool, bool))]) {
        let mut watch = Watch { limit: limit << 20, ..Watch::default() };
        for &(resident, left, expected) in steps {
            let mut released = false;
            let warned = watch.step(resident << 20, false, || {
                released = true;
                left << 20
            });
            assert_eq!((released, warned), expected, "at {resident} MiB");
        }
    }

    #[test]
    fn memory_is_released_as_the_process_grows_and_only_the_rest_causes_a_warning() {
        let steps = [
            (490, 490, (false, false)),
            (600, 580, (true, false)),
            (605, 605, (false, false)),
            (950, 880, (true, false)),
            (910, 910, (true, true)),
            (920, 920, (false, false)),
            (700, 700, (false, false)),
            (900, 900, (true, true)),
        ];
        check(1000, &steps);
    }

    #[test]
    fn a_process_near_its_limit_releases_memory_after_each_pause() {
        for (resident, has_paused, lowest) in [(800, true, 700), (800, false, 800), (740, true, 740)] {
            let mut watch = Watch { limit: 1000 << 20, lowest: 850 << 20, has_warned: false };
            watch.step(resident << 20, has_paused, || 700 << 20);
            assert_eq!(watch.lowest >> 20, lowest);
        }
    }

    #[test]
    fn a_small_process_releases_memory_whatever_its_limit() {
        let steps = [(30, 28, (true, false)), (29, 28, (false, false)), (30, 28, (true, false))];
        check(0, &steps);
        check(100_000, &steps);
        check(0, &[(200, 100, (false, false))]);
    }
}
