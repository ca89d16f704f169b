//! The counters and summaries of one server, under ZooKeeper's names. They are updated from the state machine's events.
//!
//! This package must not know about ports, files or the configuration.

mod exposition;
mod names;
mod own;
mod window;

use std::fmt::Write as _;

use hdrhistogram::Histogram as HdrHistogram;
use quorate_core::event::{Event, Role, SyncKind};
use quorate_core::histogram::Histogram;
use quorate_core::ids::Millis;

pub use self::exposition::{Extra, Labelled, LabelledSummary, MetricValue, family, histogram};
pub use self::names::{Advanced, Basic, Counter};
pub use self::own::{
    failover_fallbacks, failover_metrics, integrity_metrics, operation_counters, overload_metrics, stall_metrics,
};
use self::window::Buckets;
pub use self::window::{Recent, Windows};

/// The precision of percentiles, in significant decimal digits.
const SIGNIFICANT_DIGITS: u8 = 2;

/// The minimum, maximum, sum and count of a series of values. The histogram for percentiles is allocated with the first
/// value.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    count: i64,
    sum: i64,
    min: i64,
    max: i64,
    histogram: Option<Box<HdrHistogram<u64>>>,
}

impl Summary {
    /// Converts one of the state machine's coarse histograms. Each value counts as the upper bound of its bucket.
    fn from_histogram(spread: &Histogram) -> Self {
        let mut histogram = HdrHistogram::new(SIGNIFICANT_DIGITS).ok().map(Box::new);
        for (upper_bound, count) in spread.buckets().filter(|(_, count)| *count > 0) {
            if let Some(histogram) = &mut histogram {
                let value = upper_bound.clamp(spread.min, spread.max);
                record(histogram, value, count);
            }
        }
        let count = i64::try_from(spread.count).unwrap_or(i64::MAX);
        Self { count, sum: spread.sum, min: spread.min, max: spread.max, histogram }
    }
    fn record(&mut self, value: i64) {
        if self.count == 0 {
            (self.min, self.max) = (value, value);
        }
        self.count += 1;
        self.sum = self.sum.saturating_add(value);
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        if self.histogram.is_none() {
            self.histogram = HdrHistogram::new(SIGNIFICANT_DIGITS).ok().map(Box::new);
        }
        if let Some(histogram) = &mut self.histogram {
            record(histogram, value, 1);
        }
    }
    /// Returns the mean, rounded as ZooKeeper rounds it.
    #[must_use]
    pub fn average(&self) -> f64 {
        average(self.sum, self.count)
    }
    fn buckets(&self) -> Buckets {
        let recorded = self.histogram.iter().flat_map(|histogram| histogram.iter_recorded());
        recorded.map(|v| (i64::try_from(v.value_iterated_to()).unwrap_or(i64::MAX), v.count_at_value())).collect()
    }
    fn percentile(&self, quantile: f64) -> u64 {
        self.histogram.as_ref().map_or(0, |h| h.value_at_quantile(quantile))
    }
}

/// Adds a value and lets the histogram grow. `saturating_record` would clamp the value to the histogram's initial range instead.
fn record(histogram: &mut HdrHistogram<u64>, value: i64, count: u64) {
    // Growing fails only where usize is too small for the range.
    let _ = histogram.record_n(u64::try_from(value).unwrap_or(0), count);
}

/// Returns the mean rounded to four decimal places, or 0 if `count` is 0.
#[must_use]
pub fn average(sum: i64, count: i64) -> f64 {
    if count == 0 {
        return 0.0;
    }
    #[allow(clippy::cast_precision_loss)] // The value is only displayed.
    let mean = sum as f64 / count as f64;
    (mean * 10_000.0).round() / 10_000.0
}

/// All metrics of one server.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// The number of transaction log fsyncs that took longer than `fsync.warningthresholdms`.
    pub slow_fsyncs: i64,
    counters: Vec<i64>,
    basic: Vec<Summary>,
    advanced: Vec<Summary>,
    fsyncs: Histogram,
    /// The values from which the quantiles are computed.
    pub recent: Recent,
    /// The metrics that only Prometheus gets.
    pub extra: Vec<Extra>,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            slow_fsyncs: 0,
            counters: vec![0; Counter::ALL.len()],
            basic: vec![Summary::default(); Basic::ALL.len()],
            advanced: vec![Summary::default(); Advanced::ALL.len()],
            fsyncs: Histogram::NONE,
            recent: Recent::default(),
            extra: Vec::new(),
        }
    }
}

impl Metrics {
    /// Adds to a counter.
    pub fn add(&mut self, counter: Counter, by: i64) {
        self.counters[counter as usize] += by;
    }
    /// Adds each of these values to its counter.
    pub fn add_all(&mut self, counters: &[(Counter, u64)]) {
        for (counter, times) in counters {
            self.add(*counter, i64::try_from(*times).unwrap_or(i64::MAX));
        }
    }
    /// Replaces a summary with the values of a histogram.
    pub fn set(&mut self, summary: Basic, spread: &Histogram) {
        self.basic[summary as usize] = Summary::from_histogram(spread);
    }
    /// Replaces a summary that has percentiles with the values of a histogram.
    pub fn set_advanced(&mut self, summary: Advanced, spread: &Histogram) {
        self.advanced[summary as usize] = Summary::from_histogram(spread);
    }
    /// Returns the durations of the transaction log's fsyncs in ms.
    #[must_use]
    pub const fn fsyncs(&self) -> &Histogram {
        &self.fsyncs
    }
    /// Returns the value of a counter.
    #[must_use]
    pub fn counter(&self, counter: Counter) -> i64 {
        self.counters[counter as usize]
    }
    /// Adds a value to a summary.
    pub fn record(&mut self, summary: Basic, value: i64) {
        self.basic[summary as usize].record(value);
    }
    /// Adds a value to a summary that has percentiles.
    #[cfg(test)]
    pub(crate) fn record_advanced(&mut self, summary: Advanced, value: i64) {
        self.advanced[summary as usize].record(value);
    }
    /// Resets all metrics, for `srst`.
    pub fn reset(&mut self) {
        *self = Self::default();
    }
    /// Samples this server's summaries, and those of the state machine, into the sliding windows. Returns the recent
    /// values.
    pub fn sample<'a>(
        &self,
        windows: &mut Windows,
        now: Millis,
        core_summaries: impl Iterator<Item = (&'static str, &'a str, &'a Histogram)>,
    ) -> Recent {
        let names =
            Basic::ALL.iter().map(|basic| basic.name()).chain(Advanced::ALL.iter().map(|advanced| advanced.name()));
        let own = names
            .zip(self.basic.iter().chain(&self.advanced))
            .map(|(name, summary)| ((name, String::new()), summary.buckets()));
        let core_summaries = core_summaries.map(|(name, key, spread)| {
            ((name, key.to_owned()), spread.buckets().filter(|(_, count)| *count > 0).collect())
        });
        windows.sample(now, own.chain(core_summaries))
    }
    /// Updates the metrics that an event affects.
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::RoleChanged { role: Role::Looking, .. } => self.add(Counter::LookingCount, 1),
            Event::Elected { took_ms, .. } => self.record(Basic::ElectionTime, *took_ms),
            Event::SyncChosen { kind: SyncKind::Snap, .. } => self.add(Counter::SnapCount, 1),
            Event::SyncChosen { .. } => self.add(Counter::DiffCount, 1),
            Event::SnapshotTaken { took_ms, .. } => self.record(Basic::Snapshottime, *took_ms),
            Event::SessionExpired { .. } => self.add(Counter::StaleSessionsExpired, 1),
            Event::DigestMismatch { .. } => self.add(Counter::DigestMismatchesCount, 1),
            Event::FsyncTook(ms) => {
                self.record(Basic::Fsynctime, *ms);
                self.fsyncs.add(*ms);
            }
            _ => {}
        }
    }
    /// Appends the counters and summaries in the format of `mntr`.
    pub fn print(&self, out: &mut String) {
        for counter in Counter::ALL {
            let _ = writeln!(out, "zk_{}\t{}", counter.name(), self.counter(*counter));
        }
        let basic = Basic::ALL.iter().zip(&self.basic).flat_map(|(b, summary)| summary.keys(b.name(), false));
        let advanced = Advanced::ALL.iter().zip(&self.advanced).flat_map(|(a, summary)| summary.keys(a.name(), true));
        for (key, value) in basic.chain(advanced) {
            let _ = writeln!(out, "zk_{key}\t{value}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_are_printed_for_mntr_and_prometheus() {
        let mut metrics = Metrics::default();
        for ms in [4, 8, 20] {
            metrics.record_advanced(Advanced::Updatelatency, ms);
        }
        metrics.observe(&Event::FsyncTook(21));
        let mut text = String::new();
        metrics.print(&mut text);
        for line in [
            "zk_avg_updatelatency\t10.6667",
            "zk_min_updatelatency\t4",
            "zk_max_updatelatency\t20",
            "zk_cnt_updatelatency\t3",
            "zk_sum_updatelatency\t32",
            "zk_p50_updatelatency\t8",
            "zk_p999_updatelatency\t20",
            "zk_avg_fsynctime\t21.0",
            "zk_avg_jvm_pause_time_ms\t0.0",
            "zk_p99_jvm_pause_time_ms\t0",
            "zk_commit_count\t0",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        }
        let text = metrics.prometheus(&[("uptime", MetricValue::Whole(5))]);
        assert!(text.starts_with("# HELP uptime uptime\n# TYPE uptime gauge\nuptime 5\n"), "{text}");
        assert!(text.contains("# TYPE looking_count counter\nlooking_count 0\n"), "{text}");
        let fsync = "# TYPE fsynctime summary\nfsynctime{quantile=\"0.5\"} 21\nfsynctime_count 1\nfsynctime_sum 21\n";
        assert!(text.contains(fsync), "{text}");
        assert!(text.contains("election_time{quantile=\"0.5\"} NaN\n"), "{text}");
        assert!(text.contains("# TYPE stale_replies counter\n") && !text.contains("\nstale_replies "), "{text}");
        let fsyncs = "quorate_fsync_seconds_bucket{le=\"0.016\"} 0\nquorate_fsync_seconds_bucket{le=\"0.032\"} 1\n";
        assert!(text.contains(fsyncs), "{text}");
        metrics.set_advanced(Advanced::Readlatency, &metrics.fsyncs.clone());
        assert_eq!(metrics.advanced[Advanced::Readlatency as usize].percentile(0.99), 21);
        metrics.reset();
        assert!(metrics.basic.iter().all(|s| s.count == 0));
    }

    #[test]
    fn percentiles_of_long_durations_are_not_clamped() {
        let mut metrics = Metrics::default();
        let mut reads = Histogram::NONE;
        reads.add(5000);
        metrics.set_advanced(Advanced::Readlatency, &reads);
        metrics.observe(&Event::FsyncTook(5000));
        for summary in [&metrics.advanced[Advanced::Readlatency as usize], &metrics.basic[Basic::Fsynctime as usize]] {
            assert!((5000..5050).contains(&summary.percentile(0.5)), "{}", summary.percentile(0.5));
        }
    }

    #[test]
    fn quantiles_cover_the_last_ten_minutes() {
        let (mut metrics, mut windows, mut reads) = (Metrics::default(), Windows::default(), Histogram::NONE);
        // Adds `count` durations at that minute. Returns the medians of fsyncs, reads and reads of one znode, and the count of fsyncs.
        let mut scrape = |minute: i64, count: usize, ms: i64| {
            for _ in 0..count {
                metrics.observe(&Event::FsyncTook(ms));
                reads.add(ms);
            }
            let core_summaries = [("readlatency", "", &reads), ("read_per_namespace", "app", &reads)];
            let mut scraped = metrics.clone();
            scraped.recent = metrics.sample(&mut windows, minute * 60_000, core_summaries.into_iter());
            scraped.set_advanced(Advanced::Readlatency, &reads);
            let mut text = scraped.prometheus(&[]);
            let values = vec![("app".to_owned(), reads)];
            LabelledSummary { name: "read_per_namespace", values, recent: scraped.recent }.print(&mut text);
            let series = [
                "fsynctime{quantile=\"0.5\"} ",
                "readlatency{quantile=\"0.5\"} ",
                "read_per_namespace{key=\"app\",quantile=\"0.5\"} ",
                "fsynctime_count ",
            ];
            series.map(|series| text.lines().find_map(|line| line.strip_prefix(series)).unwrap()).join(" ")
        };
        assert_eq!(scrape(0, 1000, 1), "1 1 1 1000");
        assert_eq!(scrape(9, 0, 0), "1 1 1 1000");
        assert_eq!(scrape(10, 3, 2000), "2000 2000 2000 1003", "a slowdown is not hidden by a long healthy past");
        assert_eq!(scrape(20, 0, 0), "NaN NaN NaN 1003");
        assert_eq!(scrape(21, 1, 2), "2 2 2 1004", "and it does not stay in the quantiles");
    }
}
