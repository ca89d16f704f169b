//! Searches a history backwards from its end, because most lookups are for recent entries.

use std::collections::VecDeque;

/// Returns the index of the first entry for which `is_old` is false. All entries for which it is true must come first.
pub(crate) fn partition_point_from_end<T>(history: &VecDeque<T>, is_old: impl Fn(&T) -> bool) -> usize {
    let (mut end, mut step) = (history.len(), 1);
    while let Some(i) = end.checked_sub(step).filter(|i| !is_old(&history[*i])) {
        end = i;
        step *= 2;
    }
    let mut start = end.saturating_sub(step);
    while start < end {
        let middle = start.midpoint(end);
        if is_old(&history[middle]) { start = middle + 1 } else { end = middle }
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_partition_point() {
        for len in 0..40_u32 {
            let history: VecDeque<u32> = (0..len).map(|n| n / 3).collect();
            for at in 0..15 {
                assert_eq!(
                    partition_point_from_end(&history, |n| *n <= at),
                    history.partition_point(|n| *n <= at),
                    "{len} {at}"
                );
            }
        }
    }
}
