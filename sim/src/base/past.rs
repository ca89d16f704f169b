//! Searches a history backwards from its end, because most lookups are for recent entries.

use std::collections::VecDeque;

/// Returns the index of the first entry for which `old` is false. All entries for which it is true must come first.
pub(crate) fn partition_point_from_end<T>(past: &VecDeque<T>, old: impl Fn(&T) -> bool) -> usize {
    let (mut end, mut step) = (past.len(), 1);
    while let Some(i) = end.checked_sub(step).filter(|i| !old(&past[*i])) {
        end = i;
        step = step * 2;
    }
    let mut start = end.saturating_sub(step);
    while start < end {
        let middle = start.midpoint(end);
        if old(&past[middle]) { start = middle + 1 } else { end = middle }
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_partition_point() {
        for len in 0..40_u32 {
            let past: VecDeque<u32> = (0..len).map(|n| n / 3).collect();
            for at in 0..15 {
                assert_eq!(
                    partition_point_from_end(&past, |n| *n <= at),
                    past.partition_point(|n| *n <= at),
                    "{len} {at}"
                );
            }
        }
    }
}
