//! State coverage of a campaign: which states its runs reached, and how many runs reached each.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate_sim::check::coverage::Tuple;

use crate::seed_run::RunResult;

/// The number of runs that reached a state, and the lowest seed among them.
type Hits = (u64, u64);

/// The state coverage accumulated over the runs of a campaign.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    runs: u64,
    tuples: BTreeMap<Tuple, Hits>,
}

impl Reach {
    /// Adds the states that one run reached.
    pub(crate) fn add(&mut self, ran: &RunResult) {
        self.runs += 1;
        let Some(reached) = ran.outcome.as_ref().and_then(|o| o.reached.as_ref()) else { return };
        for tuple in reached.tuples() {
            let (hits, first) = self.tuples.entry(tuple).or_insert((0, ran.seed));
            *hits += 1;
            *first = ran.seed.min(*first);
        }
    }

    /// Returns a one-line summary that shows whether more runs are likely to reach new states. `from` is the first
    /// seed.
    #[must_use]
    pub(crate) fn words(&self, from: u64) -> String {
        let once = self.tuples.values().filter(|(hits, _)| *hits == 1).count();
        let late = self.tuples.values().filter(|(_, first)| *first >= from + self.runs / 2).count();
        format!(
            "state coverage: {} states reached, {once} in only one run, {late} only in the second half of the seeds",
            self.tuples.len()
        )
    }

    /// Returns one line per state, rarest first, with the run count, lowest seed, role, phase, log, faults and event.
    #[must_use]
    pub(crate) fn lines(&self) -> String {
        let mut list: Vec<(Hits, Tuple)> = self.tuples.iter().map(|(tuple, hits)| (*hits, *tuple)).collect();
        list.sort_unstable_by_key(|((hits, _), tuple)| (*hits, *tuple));
        let mut text = String::new();
        for ((hits, first), tuple) in list {
            let _ = writeln!(text, "{hits} {first} {tuple}");
        }
        text
    }
}
