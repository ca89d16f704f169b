//! Watches the resident size of the process, which freed memory can raise far above the tree's estimate
//! (docs/memory.md).
//!
//! Here, that size is the resident anonymous memory (`RssAnon`). The pages of the program come and go, which would hide
//! the growth of the heap.

use std::io;
use std::thread;
use std::time::Duration;

use quorate_support::process;
use quorate_support::text::size;
use tracing::warn;

use super::allocator;

const INTERVAL: Duration = Duration::from_secs(2);
/// The size in bytes below which freed memory is given back to the system. The free space in the heaps of all
/// threads can exceed a small tree.
const SMALL_BYTES: u64 = 128 << 20;
/// The share of the memory limit from which a larger process does that too, in percent. There, it stalls allocations
/// for a moment.
const RELEASE_PERCENT: u64 = 50;
/// The growth after which memory is given back again, in percent of the resident size.
const GROWTH_PERCENT: u64 = 5;
/// The share of the limit at which a warning is logged, in percent.
const WARNING_PERCENT: u64 = 80;
/// The share of the limit below which the process must shrink before the warning is repeated, in percent.
const RESET_PERCENT: u64 = 70;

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
    /// Handles a resident size in bytes, and returns whether to warn. `release` gives freed memory back and returns the
    /// new size.
    fn step(&mut self, mut resident: u64, release: impl FnOnce() -> u64) -> bool {
        let percent = |bytes: u64| bytes.saturating_mul(100).checked_div(self.limit).unwrap_or(0);
        let would_warn = |bytes| percent(bytes) >= WARNING_PERCENT && !self.has_warned;
        let has_grown = resident > self.lowest + self.lowest / 100 * GROWTH_PERCENT;
        if (has_grown && (resident < SMALL_BYTES || percent(resident) >= RELEASE_PERCENT)) || would_warn(resident) {
            resident = release();
            self.lowest = resident;
        }
        let warns = would_warn(resident);
        self.lowest = self.lowest.min(resident);
        self.has_warned = warns || (self.has_warned && percent(resident) >= RESET_PERCENT);
        warns
    }
}

/// Starts the thread that watches a process with this memory limit in bytes, which is 0 if it is unknown.
pub(super) fn watch(limit: u64) -> io::Result<()> {
    let release = || {
        allocator::release_free_pages();
        process::anonymous_memory()
    };
    let mut watch = Watch { limit, ..Watch::default() };
    thread::Builder::new().name("memory".into()).spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            if watch.step(process::anonymous_memory(), release) {
                warn!(
                    "the process uses {WARNING_PERCENT}% of its memory limit of {}, so it may run out of memory during \
                     a snapshot. If the tree is small, deleted znodes have left gaps that a restart of this server \
                     frees; otherwise give it more memory",
                    size(limit)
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
            let warned = watch.step(resident << 20, || {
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
            (850, 780, (true, false)),
            (810, 810, (true, true)),
            (820, 820, (false, false)),
            (600, 600, (false, false)),
            (800, 800, (true, true)),
        ];
        check(1000, &steps);
    }

    #[test]
    fn a_small_process_releases_memory_whatever_its_limit() {
        let steps = [(30, 28, (true, false)), (29, 28, (false, false)), (30, 28, (true, false))];
        check(0, &steps);
        check(100_000, &steps);
        check(0, &[(200, 100, (false, false))]);
    }
}
