//! Watches the resident size of the process, which freed memory can raise far above the tree's estimate
//! (docs/memory.md).

use std::io;
use std::thread;
use std::time::Duration;

use quorate_support::process;
use quorate_support::text::size;
use tracing::warn;

use super::allocator;

const INTERVAL: Duration = Duration::from_secs(2);
/// The share of the memory limit from which freed memory is given back to the system, in percent.
const RELEASE_PERCENT: u64 = 50;
/// The growth after which that is done again, in percent of the limit. It stalls allocations for a moment.
const GROWTH_PERCENT: u64 = 5;
/// The share of the limit at which a warning is logged, in percent.
const WARNING_PERCENT: u64 = 80;
/// The share of the limit below which the process must shrink before the warning is repeated, in percent.
const RESET_PERCENT: u64 = 70;

/// What has been done about the resident size so far.
#[derive(Default)]
struct Watch {
    /// The lowest resident size since memory was last released, in percent of the limit.
    lowest: u64,
    has_warned: bool,
}

impl Watch {
    /// Handles a resident size in percent of the limit, and returns whether to warn. `release` gives freed memory back
    /// and returns the new size.
    fn step(&mut self, mut percent: u64, release: impl FnOnce() -> u64) -> bool {
        let would_warn = |percent| percent >= WARNING_PERCENT && !self.has_warned;
        if percent >= RELEASE_PERCENT.max(self.lowest + GROWTH_PERCENT) || would_warn(percent) {
            percent = release();
            self.lowest = percent;
        }
        let warns = would_warn(percent);
        self.lowest = self.lowest.min(percent);
        self.has_warned = warns || (self.has_warned && percent >= RESET_PERCENT);
        warns
    }
}

/// Starts the thread that watches a process with this memory limit in bytes, unless it is 0 for unknown.
pub(super) fn watch(limit: u64) -> io::Result<()> {
    if limit == 0 {
        return Ok(());
    }
    let percent = move || process::memory().resident.saturating_mul(100) / limit;
    let release = move || {
        allocator::release_free_pages();
        percent()
    };
    let mut watch = Watch::default();
    thread::Builder::new().name("memory".into()).spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            if watch.step(percent(), release) {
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

    #[test]
    fn memory_is_released_as_the_process_grows_and_only_the_rest_causes_a_warning() {
        let mut watch = Watch::default();
        // The resident size, what a release would leave, and whether a release and a warning are expected.
        for (percent, left, expected) in [
            (49, 49, (false, false)),
            (60, 58, (true, false)),
            (62, 62, (false, false)),
            (85, 78, (true, false)),
            (81, 81, (true, true)),
            (82, 82, (false, false)),
            (60, 60, (false, false)),
            (80, 80, (true, true)),
        ] {
            let mut released = false;
            let warned = watch.step(percent, || {
                released = true;
                left
            });
            assert_eq!((released, warned), expected, "at {percent}%");
        }
    }
}
