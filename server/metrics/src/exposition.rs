//! Formats metrics as `mntr` keys and in the Prometheus text format (docs/metrics.md).
//!
//! `mntr` lists all of ZooKeeper's metrics. The Prometheus output declares all of them too, but has values only for
//! those that this server measures, so that an unmeasured metric is not mistaken for a zero.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use quorate_core::histogram::Histogram;

use super::own::OPERATIONS;
use super::{Advanced, Basic, Counter, Metrics, Recent, Summary};

/// The value of a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MetricValue {
    /// An integer, such as a count, a size or a time in ms.
    Whole(i64),
    /// A floating-point number, such as a mean or a ratio.
    Fraction(f64),
}

impl fmt::Display for MetricValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(n) => n.fmt(f),
            // Keep the decimal point, as Java does: `0.0`, not `0`.
            Self::Fraction(x) => write!(f, "{x:?}"),
        }
    }
}

/// The counters that this package or the state machine measures in every configuration, besides [`OPERATIONS`].
const COUNTED: &[Counter] = &[
    Counter::BytesReceivedCount,
    Counter::CommitCount,
    Counter::ConnectionRejected,
    Counter::ConnectionRequestCount,
    Counter::DiffCount,
    Counter::DigestMismatchesCount,
    Counter::EnsembleAuthFail,
    Counter::EnsembleAuthSkip,
    Counter::EnsembleAuthSuccess,
    Counter::LearnerCommitReceivedCount,
    Counter::LearnerProposalReceivedCount,
    Counter::LookingCount,
    Counter::OpCountTotal,
    Counter::ProposalCount,
    Counter::RequestThrottleWaitCount,
    Counter::ResponseBytes,
    Counter::RestoreErrorCount,
    Counter::RestoreRateLimitedCount,
    Counter::SnapCount,
    Counter::SnapshotErrorCount,
    Counter::SnapshotRateLimitedCount,
    Counter::StaleRequestsDropped,
    Counter::StaleSessionsExpired,
    Counter::ThrottledOps,
    Counter::TtlNodeCreatedCount,
    Counter::TtlNodeDeletedCount,
    Counter::UnsuccessfulHandshake,
    Counter::WatchBytes,
    // These two are correctly zero: handshakes are not limited, and an unrecoverable error exits the process.
    Counter::TlsHandshakeExceeded,
    Counter::UnrecoverableErrorCount,
];
/// The summaries without percentiles that this server measures.
const RECORDED: &[Basic] = &[
    Basic::Dbinittime,
    Basic::ElectionTime,
    Basic::FollowerSyncTime,
    Basic::Fsynctime,
    Basic::LeaderUnavailableTime,
    Basic::NodeChangedWatchCount,
    Basic::NodeChildrenWatchCount,
    Basic::NodeCreatedWatchCount,
    Basic::NodeDeletedWatchCount,
    Basic::ObserverSyncTime,
    Basic::Snapshottime,
    Basic::UnavailableTime,
];
/// The summaries with percentiles that this server measures. Dashboards query JVM pauses, which are correctly zero
/// because there is no JVM.
const RECORDED_ADVANCED: &[Advanced] =
    &[Advanced::JvmPauseTimeMs, Advanced::QuorumAckLatency, Advanced::Readlatency, Advanced::Updatelatency];
/// The names and types of ZooKeeper's labelled metrics that this server does not measure. For the measured ones, see
/// [`Labelled`].
const LABELLED: &[(&str, &str)] = &[("learner_handler_qp_size", "summary"), ("learner_handler_qp_time_ms", "summary")];
/// ZooKeeper's gauges that do not always have a value: those of a leader, and those about TLS.
const OPTIONAL: &[&str] = &[
    "last_proposal_size",
    "leader_uptime",
    "learners",
    "max_proposal_size",
    "min_proposal_size",
    "non_mtls_local_conn_count",
    "non_mtls_remote_conn_count",
    "outstanding_tls_handshake",
    "pending_syncs",
    "quorum_size",
    "synced_followers",
    "synced_non_voting_followers",
    "synced_observers",
];

/// A metric that only Prometheus gets, because `mntr` has exactly ZooKeeper's keys.
#[derive(Clone, Debug)]
pub struct Extra {
    /// The metric's name.
    pub name: &'static str,
    /// `gauge` or `counter`.
    pub kind: &'static str,
    /// The current value.
    pub value: MetricValue,
}

/// A metric with one value for each value of its label `key`.
#[derive(Clone, Debug, Default)]
pub struct Labelled {
    /// The metric's name.
    pub name: &'static str,
    /// The Prometheus type: `gauge` or `counter`.
    pub kind: &'static str,
    /// Each value of the label, with the metric's value for it.
    pub values: Vec<(String, i64)>,
}

/// A metric with one summary for each value of its label `key`.
#[derive(Clone, Debug, Default)]
pub struct LabelledSummary {
    /// The metric's name.
    pub name: &'static str,
    /// Each value of the label, with the histogram for it.
    pub values: Vec<(String, Histogram)>,
    /// The values from which the quantiles are computed.
    pub recent: Recent,
}

const BASIC_QUANTILES: &[(&str, f64)] = &[("0.5", 0.5)];
/// ZooKeeper has 0.9 before version 3.10, and 0.95 since.
const ADVANCED_QUANTILES: &[(&str, f64)] = &[("0.5", 0.5), ("0.9", 0.9), ("0.95", 0.95), ("0.99", 0.99)];

/// Returns all counters that this server measures.
fn counted() -> impl Iterator<Item = Counter> {
    COUNTED.iter().copied().chain(OPERATIONS.map(|(counter, _)| counter))
}

impl Summary {
    /// Returns the summary's `mntr` keys, without the prefix `zk_`, and their values.
    pub(super) fn keys(&self, name: &str, percentiles: bool) -> Vec<(String, MetricValue)> {
        let mut all = vec![(format!("avg_{name}"), MetricValue::Fraction(self.average()))];
        for (key, value) in [("min", self.min), ("max", self.max), ("cnt", self.count), ("sum", self.sum)] {
            all.push((format!("{key}_{name}"), MetricValue::Whole(value)));
        }
        let labels = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)];
        for (label, quantile) in labels.into_iter().filter(|_| percentiles) {
            let value = i64::try_from(self.percentile(quantile)).unwrap_or(i64::MAX);
            all.push((format!("{label}_{name}"), MetricValue::Whole(value)));
        }
        all
    }
}

impl Metrics {
    /// Returns the metrics that this server measures, under their `mntr` keys without the prefix `zk_`.
    #[must_use]
    pub fn measured(&self) -> Vec<(String, MetricValue)> {
        let counters = counted().map(|c| (c.name().to_owned(), MetricValue::Whole(self.counter(c))));
        let basic = RECORDED.iter().flat_map(|b| self.basic[*b as usize].keys(b.name(), false));
        let advanced = RECORDED_ADVANCED.iter().flat_map(|a| self.advanced[*a as usize].keys(a.name(), true));
        counters.chain(basic).chain(advanced).collect()
    }

    /// Formats `gauges`, followed by all counters and summaries, in the Prometheus text format.
    #[must_use]
    pub fn prometheus(&self, gauges: &[(&'static str, MetricValue)]) -> String {
        let mut out = String::new();
        for (name, value) in gauges {
            family(&mut out, name, "gauge", *value);
        }
        for name in OPTIONAL.iter().filter(|name| gauges.iter().all(|(known, _)| known != *name)) {
            write_header(&mut out, name, "gauge");
        }
        for counter in Counter::ALL {
            let is_counted = counted().any(|known| known == *counter);
            for name in exported_names(counter.name(), "counter") {
                if is_counted {
                    family(&mut out, &name, "counter", MetricValue::Whole(self.counter(*counter)));
                } else {
                    write_header(&mut out, &name, "counter");
                }
            }
        }
        for (basic, values) in Basic::ALL.iter().zip(&self.basic) {
            summary(&mut out, basic.name(), RECORDED.contains(basic).then_some(values), &self.recent, BASIC_QUANTILES);
        }
        for (advanced, values) in Advanced::ALL.iter().zip(&self.advanced) {
            summary(
                &mut out,
                advanced.name(),
                RECORDED_ADVANCED.contains(advanced).then_some(values),
                &self.recent,
                ADVANCED_QUANTILES,
            );
        }
        LABELLED.iter().for_each(|(name, kind)| write_header(&mut out, name, kind));
        histogram(&mut out, "quorate_fsync_seconds", "Duration of transaction log fsyncs in seconds.", &self.fsyncs);
        self.extra.iter().for_each(|extra| family(&mut out, extra.name, extra.kind, extra.value));
        out
    }
}

impl Labelled {
    /// Appends the metric in the Prometheus text format.
    pub fn print(&self, out: &mut String) {
        for name in exported_names(self.name, self.kind) {
            write_header(out, &name, self.kind);
            for (key, value) in &self.values {
                let _ = writeln!(out, "{name}{{key=\"{}\"}} {value}", escaped(key));
            }
        }
    }
    /// Returns the metric's `mntr` keys, without the prefix `zk_`, and their values.
    pub fn keys(&self) -> impl Iterator<Item = (String, MetricValue)> + '_ {
        with_keys(&self.values).map(|(key, value)| (format!("{key}_{}", self.name), MetricValue::Whole(*value)))
    }
}

impl LabelledSummary {
    /// Appends the summaries in the Prometheus text format.
    pub fn print(&self, out: &mut String) {
        write_header(out, self.name, "summary");
        for (key, spread) in &self.values {
            quantiles(out, self.name, Some(key), &Summary::from_histogram(spread), &self.recent, BASIC_QUANTILES);
        }
    }
    /// Returns the summaries' `mntr` keys, without the prefix `zk_`, and their values.
    pub fn keys(&self) -> impl Iterator<Item = (String, MetricValue)> + '_ {
        with_keys(&self.values)
            .flat_map(|(key, spread)| Summary::from_histogram(spread).keys(&format!("{key}_{}", self.name), false))
    }
}

/// Returns a metric's names in Prometheus. ZooKeeper's counters end in `_total` only from version 3.10, and an alert on
/// an absent name never fires, so they have both names.
fn exported_names(name: &str, kind: &str) -> impl Iterator<Item = String> {
    let with_suffix = (kind == "counter" && !name.ends_with("_total")).then(|| format!("{name}_total"));
    std::iter::once(name.to_owned()).chain(with_suffix)
}

/// Escapes a label value for the Prometheus text format.
fn escaped(key: &str) -> String {
    key.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Replaces each label with a unique key of letters, digits and underscores, because collectors fail on other
/// characters. Those become underscores or, where labels would then be equal, their code points as in `a_u2d_b`.
fn with_keys<T>(values: &[(String, T)]) -> impl Iterator<Item = (String, &T)> {
    let is_foreign = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    values.iter().for_each(|(label, _)| *uses.entry(label.replace(is_foreign, "_")).or_default() += 1);
    let mut spelled = BTreeSet::new();
    values.iter().map(move |(label, value)| {
        let short = label.replace(is_foreign, "_");
        if uses[&short] == 1 || short == *label {
            return (short, value);
        }
        let spell = |c: char| if is_foreign(c) { format!("_u{:x}_", u32::from(c)) } else { c.to_string() };
        let mut key: String = label.chars().map(spell).collect();
        while uses.contains_key(&key) || !spelled.insert(key.clone()) {
            key.push('_');
        }
        (key, value)
    })
}

/// Appends a metric's `HELP` and `TYPE` lines. As in ZooKeeper, the help text is just the name.
fn write_header(out: &mut String, name: &str, kind: &str) {
    let _ = writeln!(out, "# HELP {name} {name}\n# TYPE {name} {kind}");
}

/// Appends a metric without labels in the Prometheus text format.
pub fn family(out: &mut String, name: &str, kind: &str, value: MetricValue) {
    write_header(out, name, kind);
    let _ = writeln!(out, "{name} {value}");
}

/// Appends durations as a Prometheus histogram in seconds. Each bucket's bound is twice the previous one.
pub fn histogram(out: &mut String, name: &str, help: &str, of: &Histogram) {
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} histogram");
    let mut cumulative = 0;
    for (index, (upper_bound, count)) in of.buckets().enumerate() {
        cumulative += count;
        // Durations are truncated to whole ms, so a bucket that ends at 3 ms holds everything below 4 ms.
        if (index == 0 || index % 2 == 1) && upper_bound < i64::MAX {
            let _ = writeln!(out, "{name}_bucket{{le=\"{}\"}} {cumulative}", seconds(upper_bound + 1));
        }
    }
    let _ = writeln!(
        out,
        "{name}_bucket{{le=\"+Inf\"}} {cumulative}\n{name}_sum {}\n{name}_count {cumulative}",
        seconds(of.sum)
    );
}

#[allow(clippy::cast_precision_loss)] // The value is only displayed.
fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

fn summary(out: &mut String, name: &'static str, of: Option<&Summary>, recent: &Recent, quantiles: &[(&str, f64)]) {
    write_header(out, name, "summary");
    if let Some(of) = of {
        self::quantiles(out, name, None, of, recent, quantiles);
    }
}

/// Appends the recent quantiles of a summary, and its count and sum since the start. `key` is its label, if it has one.
fn quantiles(
    out: &mut String,
    name: &'static str,
    key: Option<&str>,
    of: &Summary,
    recent: &Recent,
    quantiles: &[(&str, f64)],
) {
    let labels = key.map(|key| format!("key=\"{}\",", escaped(key))).unwrap_or_default();
    for (label, quantile) in quantiles {
        let value = recent.quantile(name, key.unwrap_or_default(), of, *quantile);
        let value = value.map_or_else(|| "NaN".to_owned(), |value| value.to_string());
        let _ = writeln!(out, "{name}{{{labels}quantile=\"{label}\"}} {value}");
    }
    let labels = labels.strip_suffix(',').map(|labels| format!("{{{labels}}}")).unwrap_or_default();
    let _ = writeln!(out, "{name}_count{labels} {}\n{name}_sum{labels} {}", of.count, of.sum);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_labels_get_different_keys() {
        let cases = [
            ("my-app", "my_app"),
            ("a-b", "a_u2d_b_"),
            ("a.b", "a_u2e_b"),
            ("a_b", "a_b"),
            ("a_u2d_b", "a_u2d_b"),
            ("订单", "_u8ba2__u5355_"),
            ("用户", "_u7528__u6237_"),
        ];
        let values = cases.map(|(label, key)| (label.to_owned(), key));
        with_keys(&values).for_each(|(key, want)| assert_eq!(key, *want));
    }
}
