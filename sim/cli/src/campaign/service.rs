//! What the clients of a campaign experienced, summed over the stories of its runs.

use quorate_sim::report::story::duration_text;
use quorate_support::text::count;
use serde::{Deserialize, Serialize};

use crate::conclusion::Conclusion;
use crate::seed_run::RunResult;

/// The upper bounds, exclusive, of the classes of outage lengths in ms. The last class has no bound.
pub const OUTAGE_BOUNDS_MS: [u64; 7] = [100, 250, 500, 1000, 2500, 5000, 10_000];

/// The outages, writes and expired sessions of all runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// The number of outages in each class of [`OUTAGE_BOUNDS_MS`].
    pub outages: [u64; OUTAGE_BOUNDS_MS.len() + 1],
    /// The length of the longest outage.
    pub longest_outage_ms: u64,
    /// The lowest seed that had an outage of that length.
    pub longest_outage_seed: Option<u64>,
    /// The number of writes whose success was reported to a client.
    pub acknowledged_writes: u64,
    /// The number of acknowledged writes that were lost.
    pub lost_writes: u64,
    /// How many of the lost writes were in runs whose faults exceeded the fault model.
    pub lost_outside_fault_model: u64,
    /// The number of sessions that expired.
    pub sessions_expired: u64,
    /// The number of runs that may have lost further writes, because they ended without a leader.
    #[serde(default)]
    pub lost_unknown_runs: u64,
    /// The number of runs in which no check failed, but some could not be made. Inconclusive runs are among them.
    #[serde(default)]
    pub partly_checked_runs: u64,
}

impl Service {
    pub(super) fn of(ran: &RunResult) -> Self {
        let (seed, story) = (ran.seed, &ran.story);
        let mut outages = [0; OUTAGE_BOUNDS_MS.len() + 1];
        for outage in &story.outages {
            outages[OUTAGE_BOUNDS_MS.partition_point(|bound| *bound <= outage.length_ms)] += 1;
        }
        Self {
            outages,
            longest_outage_ms: story.longest_outage_ms,
            longest_outage_seed: (!story.outages.is_empty()).then_some(seed),
            acknowledged_writes: story.writes.acknowledged,
            lost_writes: story.writes.lost,
            lost_outside_fault_model: if story.outside_fault_model.is_some() { story.writes.lost } else { 0 },
            sessions_expired: story.expired_sessions.len() as u64,
            lost_unknown_runs: u64::from(!story.knows_lost_writes()),
            partly_checked_runs: u64::from(Conclusion::of(ran, false) == Conclusion::PartlyChecked),
        }
    }

    /// Adds other runs. The result does not depend on their order.
    pub(super) fn join(&mut self, other: &Self) {
        let rank = |service: &Self| (service.longest_outage_ms, std::cmp::Reverse(service.longest_outage_seed));
        if rank(other) > rank(self) {
            self.longest_outage_ms = other.longest_outage_ms;
            self.longest_outage_seed = other.longest_outage_seed;
        }
        let counts = [
            (&mut self.acknowledged_writes, other.acknowledged_writes),
            (&mut self.lost_writes, other.lost_writes),
            (&mut self.lost_outside_fault_model, other.lost_outside_fault_model),
            (&mut self.sessions_expired, other.sessions_expired),
            (&mut self.lost_unknown_runs, other.lost_unknown_runs),
            (&mut self.partly_checked_runs, other.partly_checked_runs),
        ];
        for (mine, theirs) in self.outages.iter_mut().zip(other.outages).chain(counts) {
            *mine = mine.saturating_add(theirs);
        }
    }

    /// Returns the figures as labels and texts. `with_seed` names the seed of the longest outage.
    pub(crate) fn rows(&self, with_seed: bool) -> [(&'static str, String); 3] {
        let mut outages = self.outages.iter().fold(0, |sum: u64, count| sum.saturating_add(*count)).to_string();
        if let Some(seed) = self.longest_outage_seed {
            outages += &format!(", the longest {}", duration_text(self.longest_outage_ms));
            if with_seed {
                outages += &format!(" (seed {seed})");
            }
        }
        let mut writes = format!("{} acknowledged, {} lost", self.acknowledged_writes, self.lost_writes);
        if self.lost_outside_fault_model > 0 {
            writes += &format!(" ({} after faults beyond the fault model)", self.lost_outside_fault_model);
        }
        if self.lost_unknown_runs > 0 {
            writes += &format!("; unknown for {} without a leader at the end", count(self.lost_unknown_runs, "run"));
        }
        [("writes", writes), ("sessions", format!("{} expired", self.sessions_expired)), ("outages", outages)]
    }
}
