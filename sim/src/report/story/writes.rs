//! Follows the clients' writes: their results, their latency, and whether later leaders have them.

use std::collections::BTreeMap;

use quorate_core::ids::{Epoch, Zxid};

use super::stalls::{STALL_MS, Stalls};
use super::{Interval, Outage, OutageReason, Timeline, Writes};

/// The length of a timeline's intervals at the start of a run. It doubles whenever there are too many.
const FIRST_INTERVAL_MS: u64 = 25;
const MAX_INTERVALS: u64 = 256;

/// The state of the writes in a run.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteLog {
    pub(super) totals: Writes,
    pub(super) timeline: Timeline,
    pub(super) stalls: Stalls,
    /// When a write was first refused and when one last failed, while none has succeeded since.
    refusals: Option<(u64, u64)>,
    /// The earlier periods in which all writes were refused.
    ended: Vec<Outage>,
    /// The number of answered writes by latency in ms.
    latencies: BTreeMap<u64, u64>,
    /// The zxids of the acknowledged writes that are not known to be lost, by epoch.
    acknowledged: BTreeMap<Epoch, Vec<Zxid>>,
    /// The last zxid before each epoch in its leader's history.
    predecessors: BTreeMap<Epoch, Zxid>,
    newest_epoch: Epoch,
}

impl WriteLog {
    /// Records a reply. `zxid` is present if the write succeeded.
    pub(super) fn answered(&mut self, now: u64, connection: u64, zxid: Option<Zxid>) {
        let Some(latency) = self.stalls.answered(now, connection) else { return };
        *self.latencies.entry(latency).or_default() += 1;
        let interval = self.interval(now);
        interval.writes += 1;
        interval.total_latency_ms += latency;
        interval.max_latency_ms = interval.max_latency_ms.max(latency);
        match zxid {
            Some(zxid) => {
                self.ended.extend(self.refusal(now, true));
                self.refusals = None;
                self.totals.acknowledged += 1;
                self.acknowledged.entry(zxid.epoch()).or_default().push(zxid);
            }
            None => {
                self.totals.rejected += 1;
                self.refusals = self.refusals.map(|(first, _)| (first, now));
            }
        }
    }

    pub(super) fn refused(&mut self, now: u64) {
        self.refusals.get_or_insert((now, now));
    }

    pub(super) fn read(&mut self, now: u64) {
        self.interval(now).reads += 1;
    }

    pub(super) fn disconnected(&mut self, now: u64, connection: u64) {
        if let unanswered @ 1.. = self.stalls.disconnected(now, connection) {
            self.totals.unanswered += unanswered;
            self.interval(now).unanswered += unanswered;
        }
    }

    fn refusal(&self, now: u64, recovered: bool) -> Option<Outage> {
        let (from_ms, _) = self.refusals.filter(|(first, last)| last - first >= STALL_MS)?;
        Some(Outage { from_ms, length_ms: now - from_ms, recovered, reason: OutageReason::WritesRefused, after: None })
    }

    /// Returns the periods up to `end_ms` in which writes waited and none was answered, or in which all failed.
    pub(super) fn outages(&self, end_ms: u64) -> impl Iterator<Item = Outage> {
        self.ended.iter().cloned().chain(self.refusal(end_ms, false)).chain(self.stalls.outages(end_ms))
    }

    fn interval(&mut self, now: u64) -> &mut Interval {
        let Timeline { interval_ms, intervals } = &mut self.timeline;
        *interval_ms = FIRST_INTERVAL_MS.max(*interval_ms);
        while now / *interval_ms >= MAX_INTERVALS {
            *interval_ms *= 2;
            *intervals = intervals.chunks(2).map(|pair| pair.iter().fold(Interval::default(), combine)).collect();
        }
        let index = (now / *interval_ms) as usize;
        if intervals.len() <= index {
            intervals.resize(index + 1, Interval::default());
        }
        &mut intervals[index]
    }

    /// Counts the acknowledged writes that are missing from a new leader's history, which ends at `history`.
    pub(super) fn new_leader(&mut self, epoch: Epoch, history: Option<Zxid>) {
        self.newest_epoch = epoch;
        let Some(history) = history else { return };
        let missing = self.missing_from(history);
        for (epoch, zxids) in &mut self.acknowledged {
            let before = zxids.len();
            if let Some(last) = missing(*epoch) {
                zxids.retain(|zxid| *zxid <= last);
            }
            self.totals.lost += (before - zxids.len()) as u64;
        }
        if history.epoch() < epoch {
            self.predecessors.insert(epoch, history);
        }
    }

    /// Returns a function that gives, for an epoch, the zxid after which its transactions are missing from the history
    /// that ends at `end`. The function returns `None` for an epoch that is older than what is known of that history.
    fn missing_from(&self, end: Zxid) -> impl Fn(Epoch) -> Option<Zxid> + use<> {
        let ends = std::iter::successors(Some(end), |zxid| self.predecessors.get(&zxid.epoch()).copied());
        let ends: BTreeMap<Epoch, Zxid> = ends.map(|zxid| (zxid.epoch(), zxid)).collect();
        move |epoch| ends.range(..=epoch).next_back().map(|(_, zxid)| *zxid)
    }

    pub(super) fn summary(&self) -> Writes {
        let mut totals = self.totals;
        totals.unanswered += self.stalls.waiting();
        // A reply from an earlier epoch may have arrived after the newest leader was established.
        if let Some(history) = self.predecessors.get(&self.newest_epoch) {
            let missing = self.missing_from(*history);
            for (epoch, zxids) in self.acknowledged.range(..self.newest_epoch) {
                let last = missing(*epoch);
                totals.lost += zxids.iter().filter(|zxid| last.is_some_and(|last| **zxid > last)).count() as u64;
            }
        }
        let (half, mut seen) = ((totals.acknowledged + totals.rejected).div_ceil(2), 0);
        let median = self.latencies.iter().find(|(_, count)| {
            seen += **count;
            seen >= half
        });
        totals.median_latency_ms = median.map_or(0, |(ms, _)| *ms);
        totals.max_latency_ms = self.latencies.keys().next_back().copied().unwrap_or(0);
        totals
    }
}

fn combine(a: Interval, b: &Interval) -> Interval {
    Interval {
        reads: a.reads + b.reads,
        writes: a.writes + b.writes,
        unanswered: a.unanswered + b.unanswered,
        total_latency_ms: a.total_latency_ms + b.total_latency_ms,
        max_latency_ms: a.max_latency_ms.max(b.max_latency_ms),
    }
}
