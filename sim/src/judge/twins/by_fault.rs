//! Compares the production runs of a campaign with their twins, for each kind of fault.
//!
//! A single run excuses a difference that is not robust as chance. But chance favours neither side, so a campaign shows
//! whether such differences are chance indeed.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::Comparison;
use crate::report::plain_text;

/// What every report calls the twins.
pub const REFERENCE: &str = "the model of ZooKeeper";

/// The standard deviations by which the worse runs must outnumber the better ones. Chance does that once in 30,000.
const DEVIATIONS: u128 = 4;

/// Returns whether a campaign's shortfall is one of [`ByFault::shortfalls`]. Reports store them as text.
#[must_use]
pub fn is_about_twins(shortfall: &str) -> bool {
    shortfall.contains(REFERENCE)
}

/// The numbers of runs in which one figure differs from the twin's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Runs {
    better: u64,
    /// Worse, but not robustly.
    unlucky: u64,
    /// Worse for a cause that an exception accepts.
    excused: u64,
}

impl Runs {
    const fn is_beyond_chance(self) -> bool {
        let (worse, better) = (self.unlucky as u128, self.better as u128);
        worse.saturating_sub(better).pow(2) > DEVIATIONS.pow(2) * (worse + better)
    }
}

/// Those numbers, by the name of the fault and of the figure.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ByFault(BTreeMap<String, BTreeMap<String, Runs>>);

impl ByFault {
    /// Returns whether no run has differed from its twin.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn runs(&mut self, fault: &str, figure: &str) -> &mut Runs {
        self.0.entry(fault.into()).or_default().entry(figure.into()).or_default()
    }

    fn all(&self) -> impl Iterator<Item = (&str, &str, Runs)> {
        self.0.iter().flat_map(|(fault, all)| all.iter().map(move |(figure, runs)| (&**fault, &**figure, *runs)))
    }

    /// Counts one run.
    pub fn add(&mut self, comparison: &Comparison) {
        let Comparison { fault, better, by_chance, findings, .. } = comparison;
        better.iter().for_each(|figure| self.runs(fault, figure).better += 1);
        by_chance.iter().for_each(|cost| self.runs(fault, cost.figure).unlucky += 1);
        let excused = findings.iter().filter(|cost| cost.exception.is_some());
        excused.for_each(|cost| self.runs(fault, cost.figure).excused += 1);
    }

    /// Adds the runs of another campaign.
    pub fn join(&mut self, other: &Self) {
        for (fault, figure, more) in other.all() {
            let Runs { better, unlucky, excused } = self.runs(fault, figure);
            for (sum, more) in [(better, more.better), (unlucky, more.unlucky), (excused, more.excused)] {
                *sum = sum.saturating_add(more);
            }
        }
    }

    /// Describes each figure in which clients fare worse more often than chance explains.
    pub fn shortfalls(&self) -> impl Iterator<Item = String> {
        self.all().filter(|(.., runs)| runs.is_beyond_chance()).map(|(fault, figure, Runs { better, unlucky, .. })| {
            format!("{figure} under {fault}: worse than on {REFERENCE} in {unlucky} runs, and better in only {better}")
        })
    }

    /// Returns the numbers as lines of text.
    #[must_use]
    pub fn table(&self) -> String {
        let mut out = String::new();
        let mut line = |what: &str, [better, unlucky, excused]: [String; 3]| {
            let _ = writeln!(out, "  {:<40} {better:>7} {unlucky:>8} {excused:>8}", plain_text(what));
        };
        if !self.is_empty() {
            line("production runs against their twins", ["better", "unlucky", "excused"].map(String::from));
        }
        for (fault, figure, Runs { better, unlucky, excused }) in self.all() {
            line(&format!("{fault}: {figure}"), [better, unlucky, excused].map(|runs| runs.to_string()));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_majority_of_unlucky_runs_is_a_shortfall() {
        for (better, unlucky, excused, is_shortfall) in [
            (0, 16, 0, false),
            (0, 17, 0, true),
            (100, 150, 0, false),
            (100, 170, 0, true),
            (900, 0, 0, false),
            (0, 0, 99, false),
        ] {
            let mut totals = ByFault::default();
            *totals.runs("pause", "lost sessions") = Runs { better, unlucky, excused };
            assert_eq!(totals.shortfalls().count(), usize::from(is_shortfall), "{better} {unlucky} {excused}");
        }
    }
}
