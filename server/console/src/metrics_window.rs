//! Keeps the last hour of this server's metrics in memory, with one data point every ten seconds
//! (docs/console.md#metrics).

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use quorate_client::health::report::LostLearner;
use quorate_core::event::Role;
use quorate_core::histogram::Histogram;
use quorate_core::ids::{Millis, Sid};
use quorate_daemon::http::format_response;
use quorate_daemon::status::peer::PeerStatusProvider;
use quorate_support::time_text::now_ms;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Shared;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiResponse, ApiResult, JSON};

/// The interval between two data points.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// The number of data points in one hour.
const POINTS_PER_HOUR: usize = 360;
/// The number of data points in one minute.
const POINTS_PER_MINUTE: usize = 6;
/// With more sessions than this, disconnected learners are not tracked, because listing the learners also lists every
/// session.
const SESSIONS_MAX: usize = 20_000;
/// The maximum number of learner disconnections that are kept.
const LOST_LEARNERS_MAX: usize = 50;
/// The maximum size of another server's response, in bytes.
const RESPONSE_MAX: u64 = 1 << 20;

/// A server's metrics for one ten-second interval. Latencies are in ms, and are `None` if there was nothing to measure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Point {
    /// The end of the interval, in ms since the Unix epoch.
    pub(super) at: Millis,
    /// The number of read requests per second.
    pub(super) reads: u64,
    /// The number of write requests per second.
    pub(super) writes: u64,
    pub(super) p50: Option<i64>,
    pub(super) p99: Option<i64>,
    pub(super) p999: Option<i64>,
    /// The 99th percentile of fsync latency.
    pub(super) fsync: Option<i64>,
    /// The number of requests that are waiting for a response.
    pub(super) outstanding: u64,
    pub(super) clients: u64,
}

/// A sample of the server's gauges and cumulative counters.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    at: Millis,
    reads: Histogram,
    writes: Histogram,
    fsyncs: Histogram,
    outstanding: u64,
    clients: u64,
    /// The connected followers and observers, if this server is the leader.
    learners: Option<BTreeSet<Sid>>,
}

impl Sample {
    pub(super) fn of(source: &PeerStatusProvider<'_>) -> Self {
        let front = source.peer.front();
        let stats = front.stats();
        // The leader's view lists every session along with the learners, which is expensive with many sessions.
        let lists_learners = source.peer.role() == Role::Leading && source.peer.tree().sessions().len() <= SESSIONS_MAX;
        Self {
            at: source.now.wall_ms,
            reads: stats.reads,
            writes: stats.updates,
            fsyncs: *source.metrics.fsyncs(),
            outstanding: front.outstanding() as u64,
            clients: front.connection_count() as u64,
            learners: lists_learners.then(|| source.view().learners.iter().filter_map(|learner| learner.sid).collect()),
        }
    }
}

/// Returns the latencies recorded between each pair of (new, old) histograms, as (bucket upper bound, count) in
/// ascending order.
fn histogram_delta(pairs: &[(&Histogram, &Histogram)]) -> Vec<(i64, u64)> {
    let mut all: Vec<(i64, u64)> = Vec::new();
    for (new, old) in pairs {
        // A lower count means that the statistics were reset.
        let old = if old.count > new.count { &Histogram::NONE } else { *old };
        let buckets = new.buckets().zip(old.buckets());
        all.extend(buckets.map(|((longest, new_count), (_, old_count))| {
            (longest.min(new.max), new_count - old_count.min(new_count))
        }));
    }
    all.retain(|(_, count)| *count > 0);
    all.sort_unstable();
    all
}

/// Returns the latency that `permille` out of 1000 samples do not exceed.
fn quantile(all: &[(i64, u64)], permille: u64) -> Option<i64> {
    let count: u64 = all.iter().map(|(_, count)| count).sum();
    let wanted = (count * permille).div_ceil(1000).max(1);
    let mut seen = 0;
    all.iter()
        .find(|(_, count)| {
            seen += count;
            seen >= wanted
        })
        .map(|(ms, _)| *ms)
}

/// The data points of the last hour, and the recent samples from which new points are calculated.
#[derive(Debug, Default)]
pub(super) struct MetricsWindow {
    points: VecDeque<Point>,
    samples: VecDeque<Sample>,
    last: Option<Instant>,
    /// The learners that were connected at one sample and not at the next.
    lost_learners: VecDeque<LostLearner>,
}

impl MetricsWindow {
    /// Returns whether the next sample is due.
    pub(super) fn is_due(&self) -> bool {
        self.last.is_none_or(|last| last.elapsed() >= SAMPLE_INTERVAL)
    }

    pub(super) fn add(&mut self, now: Sample) {
        self.last = Some(Instant::now());
        if let Some(before) = self.samples.back() {
            let ms = (now.at - before.at).max(1).unsigned_abs();
            let requests = histogram_delta(&[(&now.reads, &before.reads), (&now.writes, &before.writes)]);
            let rate =
                |new: &Histogram, old: &Histogram| new.count.checked_sub(old.count).unwrap_or(new.count) * 1000 / ms;
            let point = Point {
                at: now.at,
                reads: rate(&now.reads, &before.reads),
                writes: rate(&now.writes, &before.writes),
                p50: quantile(&requests, 500),
                p99: quantile(&requests, 990),
                p999: quantile(&requests, 999),
                fsync: quantile(&histogram_delta(&[(&now.fsyncs, &before.fsyncs)]), 990),
                outstanding: now.outstanding,
                clients: now.clients,
            };
            if self.points.len() == POINTS_PER_HOUR {
                self.points.pop_front();
            }
            self.points.push_back(point);
            if let (Some(was), Some(is)) = (&before.learners, &now.learners) {
                self.lost_learners.extend(was.difference(is).map(|sid| LostLearner { at: now.at, sid: *sid }));
                self.lost_learners.drain(..self.lost_learners.len().saturating_sub(LOST_LEARNERS_MAX));
            }
        }
        if self.samples.len() > POINTS_PER_MINUTE {
            self.samples.pop_front();
        }
        self.samples.push_back(now);
    }

    /// Returns the newest `last` data points, oldest first.
    pub(super) fn points(&self, last: usize) -> Vec<Point> {
        self.points.iter().skip(self.points.len().saturating_sub(last)).cloned().collect()
    }

    /// Returns the recorded learner disconnections, oldest first.
    pub(super) fn lost_learners(&self) -> Vec<LostLearner> {
        self.lost_learners.iter().copied().collect()
    }

    /// Returns the 99th percentiles of request latency and of fsync latency over the last minute, in ms.
    pub(super) fn last_minute_p99(&self) -> (Option<i64>, Option<i64>) {
        let (Some(old), Some(new)) = (self.samples.front(), self.samples.back()) else { return (None, None) };
        let requests = histogram_delta(&[(&new.reads, &old.reads), (&new.writes, &old.writes)]);
        (quantile(&requests, 990), quantile(&histogram_delta(&[(&new.fsyncs, &old.fsyncs)]), 990))
    }

    /// Returns the number of requests per second in the latest interval.
    pub(super) fn rate(&self) -> u64 {
        self.points.back().map_or(0, |point| point.reads + point.writes)
    }
}

/// The response to the admin command `last_hour`.
#[derive(Debug, Serialize, Deserialize)]
struct MetricsReport {
    /// The id of the server that answered. Older versions do not send it.
    #[serde(default)]
    server: Option<Sid>,
    /// The interval between two data points, in ms.
    step: u64,
    /// The responding server's wall-clock time, in ms since the Unix epoch.
    now: Millis,
    points: Vec<Point>,
}

fn local_report(shared: &Shared, request: &Request) -> ApiResult<MetricsReport> {
    let last = request.number("last")?.unwrap_or(POINTS_PER_HOUR);
    Ok(MetricsReport {
        server: Some(shared.config.peer.sid),
        step: SAMPLE_INTERVAL.as_millis() as u64,
        now: now_ms(),
        points: shared.metrics().points(last),
    })
}

/// Handles `GET /commands/last_hour?last=N`.
pub(super) fn last_hour(shared: &Shared, request: &Request) -> ApiResult {
    let fields = serde_json::to_value(local_report(shared, request)?).unwrap_or_default();
    Ok(ApiResponse::new(JSON, format_response("last_hour", &fields, None).into_bytes()))
}

/// Handles `GET hour?last=N`: returns the data points of this server and of every other member that responds, with
/// times converted to this server's clock.
pub(super) fn hour(shared: &Shared, request: &Request) -> ApiResult {
    let own = local_report(shared, request)?;
    let command = format!("last_hour?last={}", request.number("last")?.unwrap_or(POINTS_PER_HOUR));
    let others = shared.command_of_others::<MetricsReport>(&[&command], None, RESPONSE_MAX)?;
    // A guessed address may lead to another member.
    let others = others.into_iter().filter(|(sid, report)| report.server.is_none_or(|server| server == *sid));
    let others = others.map(|(sid, mut report)| {
        let skew = now_ms() - report.now;
        report.points.iter_mut().for_each(|point| point.at += skew);
        json!({ "server": sid.0, "points": report.points })
    });
    Ok(ApiResponse::json(&json!({ "step": own.step, "points": own.points, "others": others.collect::<Vec<_>>() })))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(values: &[(i64, usize)]) -> Histogram {
        let mut spread = Histogram::default();
        values.iter().for_each(|(ms, times)| (0..*times).for_each(|_| spread.add(*ms)));
        spread
    }

    fn sample(at: Millis, reads: Histogram) -> Sample {
        Sample {
            at,
            reads,
            writes: Histogram::NONE,
            fsyncs: Histogram::NONE,
            outstanding: 3,
            clients: 4,
            learners: None,
        }
    }

    #[test]
    fn each_point_covers_only_its_own_interval() {
        let mut hour = MetricsWindow::default();
        hour.add(sample(0, histogram(&[(500, 100)])));
        hour.add(sample(10_000, histogram(&[(500, 100), (1, 995), (3, 5)])));
        // The statistics were reset before this sample.
        hour.add(sample(20_000, histogram(&[(2, 10)])));
        hour.add(sample(30_000, histogram(&[(2, 10)])));
        let points = hour.points(POINTS_PER_HOUR);
        let of = |i: usize| (points[i].reads, points[i].p50, points[i].p99, points[i].p999);
        assert_eq!([of(0), of(1)], [(100, Some(1), Some(1), Some(3)), (1, Some(2), Some(2), Some(2))]);
        assert_eq!((of(2), points[2].fsync), ((0, None, None, None), None));
        (0..1000).for_each(|i| hour.add(sample(i, Histogram::NONE)));
        assert_eq!((hour.points(POINTS_PER_HOUR).len(), hour.samples.len()), (POINTS_PER_HOUR, POINTS_PER_MINUTE + 1));
        assert_eq!(hour.points(2).last(), hour.points(POINTS_PER_HOUR).last());
        for (at, learners) in [(1000, vec![1, 2]), (2000, vec![1]), (3000, vec![1])] {
            let learners = Some(learners.into_iter().map(Sid).collect());
            hour.add(Sample { learners, ..sample(at, Histogram::NONE) });
        }
        assert_eq!(hour.lost_learners(), [LostLearner { at: 2000, sid: Sid(2) }]);
    }

    #[test]
    fn stall_affects_the_percentiles_for_one_minute() {
        let mut hour = MetricsWindow::default();
        hour.add(sample(0, Histogram::NONE));
        for point in 1..=7 {
            let reads = histogram(&[(500, 1), (1, point)]);
            hour.add(Sample { fsyncs: histogram(&[(2, point)]), ..sample(point as Millis * 10_000, reads) });
            assert_eq!(hour.last_minute_p99(), (Some(if point <= 6 { 500 } else { 1 }), Some(2)), "point {point}");
        }
    }
}
