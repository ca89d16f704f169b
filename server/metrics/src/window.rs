//! The recent values of each summary, from which Prometheus gets its quantiles.
//!
//! Summaries accumulate since the start. Each sample adds what is new since the previous sample to the current time slot, and old
//! slots expire. The window has the length of ZooKeeper 3.9's: five slots of two minutes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::ids::Millis;

use super::Summary;

/// The length of one time slot in ms.
const SLOT_MS: Millis = 120_000;
/// The number of time slots in the window.
const SLOTS: Millis = 5;
/// The interval between samples, in ms, while nothing scrapes the server.
const SAMPLE_INTERVAL_MS: Millis = 30_000;

/// The number of values in each bucket of a histogram, by the bucket's upper bound.
pub(super) type Buckets = BTreeMap<i64, u64>;

/// A summary's name and its label `key`, which is empty if it has no label.
type SeriesId = (&'static str, String);

#[derive(Debug, Default)]
struct Series {
    /// The cumulative buckets at the previous sample.
    previous: Buckets,
    /// The values that were added in each slot, with the slot's number, oldest first.
    slots: VecDeque<(Millis, Buckets)>,
}

impl Series {
    /// Takes a sample and returns the buckets of the window.
    fn sample(&mut self, slot: Millis, current: Buckets) -> Buckets {
        let count = |buckets: &Buckets, bound| buckets.get(&bound).copied().unwrap_or(0);
        if self.previous.iter().any(|(bound, previous)| count(&current, *bound) < *previous) {
            // The statistics were reset.
            *self = Self::default();
        }
        self.slots.retain(|(number, _)| slot - number < SLOTS);
        if self.slots.back().is_none_or(|(number, _)| *number != slot) {
            self.slots.push_back((slot, Buckets::new()));
        }
        if let Some((_, newest)) = self.slots.back_mut() {
            let added = current.iter().map(|(bound, now)| (*bound, now - count(&self.previous, *bound)));
            added.filter(|(_, added)| *added > 0).for_each(|(bound, added)| *newest.entry(bound).or_default() += added);
        }
        self.previous = current;
        let mut window = Buckets::new();
        for (bound, count) in self.slots.iter().flat_map(|(_, buckets)| buckets) {
            *window.entry(*bound).or_default() += count;
        }
        window
    }
}

/// The windows of all summaries of one server.
#[derive(Debug, Default)]
pub struct Windows {
    series: BTreeMap<SeriesId, Series>,
    sampled_at: Option<Millis>,
}

impl Windows {
    /// Whether the last sample is too old.
    #[must_use]
    pub fn is_sample_due(&self, now: Millis) -> bool {
        self.sampled_at.is_none_or(|at| now - at >= SAMPLE_INTERVAL_MS)
    }

    /// Takes a sample of these summaries and forgets all others.
    pub(super) fn sample(&mut self, now: Millis, summaries: impl Iterator<Item = (SeriesId, Buckets)>) -> Recent {
        self.sampled_at = Some(now);
        let mut known = std::mem::take(&mut self.series);
        let mut windows = BTreeMap::new();
        for (id, current) in summaries.filter(|(_, current)| !current.is_empty()) {
            let mut series = known.remove(&id).unwrap_or_default();
            windows.insert(id.clone(), series.sample(now.div_euclid(SLOT_MS), current));
            self.series.insert(id, series);
        }
        Recent(Some(Arc::new(windows)))
    }
}

/// The values of the last eight to ten minutes of each summary. With the default, quantiles cover all values instead.
#[derive(Clone, Debug, Default)]
pub struct Recent(Option<Arc<BTreeMap<SeriesId, Buckets>>>);

impl Recent {
    /// A quantile of the summary with this name and label. `None` if it has no recent value.
    pub(super) fn quantile(&self, name: &'static str, key: &str, summary: &Summary, quantile: f64) -> Option<i64> {
        let Some(windows) = &self.0 else {
            return (summary.count > 0).then(|| i64::try_from(summary.percentile(quantile)).unwrap_or(i64::MAX));
        };
        let buckets = windows.get(&(name, key.to_owned()))?;
        let rank = (buckets.values().sum::<u64>() as f64 * quantile).ceil() as u64;
        let mut seen = 0;
        let (bound, _) = buckets.iter().find(|(_, count)| {
            seen += **count;
            seen >= rank
        })?;
        Some((*bound).min(summary.max))
    }
}
