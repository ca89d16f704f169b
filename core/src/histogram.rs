//! A fixed-size histogram for latency metrics.

use serde::{Deserialize, Serialize};

const BUCKETS: usize = 32;

/// A histogram of durations in ms or of counts, with the number, sum, minimum and maximum of the samples. Each value up
/// to 3 has its own bucket. Above that, there are two buckets per power of two.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Histogram {
    /// The number of samples.
    pub count: u64,
    /// The sum of all samples.
    pub sum: i64,
    /// The smallest sample, or 0 if there are none.
    pub min: i64,
    /// The largest sample, or 0 if there are none.
    pub max: i64,
    buckets: [u64; BUCKETS],
}

impl Histogram {
    /// An empty histogram.
    pub const NONE: Self = Self { count: 0, sum: 0, min: 0, max: 0, buckets: [0; BUCKETS] };

    /// Records one sample. Negative values count as 0.
    #[inline]
    pub fn add(&mut self, ms: i64) {
        let ms = ms.max(0);
        self.min = if self.count == 0 { ms } else { self.min.min(ms) };
        self.max = self.max.max(ms);
        self.sum = self.sum.saturating_add(ms);
        self.count += 1;
        self.buckets[bucket_index(ms)] += 1;
    }

    /// Returns the inclusive upper bound and the sample count of each bucket, in ascending order. The counts are not
    /// cumulative. The last bound is `i64::MAX`.
    pub fn buckets(&self) -> impl Iterator<Item = (i64, u64)> + '_ {
        self.buckets
            .iter()
            .enumerate()
            .map(|(i, count)| (if i == BUCKETS - 1 { i64::MAX } else { upper_bound(i) }, *count))
    }
}

fn bucket_index(ms: i64) -> usize {
    if ms < 2 {
        return usize::from(ms == 1);
    }
    let doublings = ms.ilog2();
    let half = (ms >> (doublings - 1)) & 1;
    (2 * doublings as usize + usize::from(half == 1)).min(BUCKETS - 1)
}

fn upper_bound(place: usize) -> i64 {
    let place = place as i64;
    if place < 2 { place } else { ((3 + place % 2) << (place / 2 - 1)) - 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_falls_into_the_right_bucket() {
        for ms in 0..40_000 {
            let at = bucket_index(ms);
            assert!(ms <= upper_bound(at) && (at == 0 || ms > upper_bound(at - 1)), "{ms}");
        }
        let mut histogram = Histogram::default();
        [5, -1, 3, i64::MAX].into_iter().for_each(|ms| histogram.add(ms));
        assert_eq!((histogram.count, histogram.min, histogram.max, histogram.sum), (4, 0, i64::MAX, i64::MAX));
        let filled: alloc::vec::Vec<_> = histogram.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(0, 1), (3, 1), (5, 1), (i64::MAX, 1)]);
    }
}
