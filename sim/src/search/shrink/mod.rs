//! Shrinks a failing run to a small one that fails in the same way (docs/simulator-catalogue.md 6).
//!
//! Each step produces a list of smaller runs in order of preference, and a [`Trial`] returns the first one that still
//! fails. The result does not depend on how many candidates run in parallel. Runs are frozen
//! ([`crate::scenario::freeze`]), so removing one part changes little of the rest. If that is not enough, each
//! candidate is also tried with other seeds.

mod arguments;
mod lists;
mod random_search;
mod servers;
mod settings;
mod size;
mod steps;
mod times;

use std::collections::BTreeSet;

pub use size::Size;
pub use steps::remove_steps;

use crate::check::observe::{Outcome, RunKind, Verdict};
use crate::spec::{RunSpec, Timing};

/// The levels of effort, used in order. Each gives the number of additional seeds per candidate, and the number of
/// consecutive misses after which the random search stops.
const EFFORT: &[(u64, u64)] = &[(0, 2_000), (4, 5_000), (24, 20_000), (120, 50_000), (600, 200_000)];

/// The maximum number of additional seeds for a run that is already small.
const SEEDS_IF_SMALL: u64 = 24;

/// Runs candidates.
pub trait Trial {
    /// Returns the index and outcome of the first candidate that reproduces the failure, or `None` if none does or time
    /// has run out.
    fn first(&mut self, candidates: &[RunSpec]) -> Option<(usize, Outcome)>;
    /// Returns whether time has run out.
    fn is_over(&self) -> bool;
    /// Called when a smaller failing run has been found.
    fn found(&mut self, size: &Size);
}

/// Shrinks `spec`, an explicit run that fails with `outcome`. Returns the smallest failing run found and its outcome.
pub fn shrink(spec: &RunSpec, outcome: &Outcome, trial: &mut dyn Trial) -> (RunSpec, Outcome) {
    let mut shrinker = Shrinker::new(spec, outcome, trial);
    shrinker.best.checks.twice = false;
    shrinker.tidy();
    shrinker.coarse_pass();
    for (seeds, draws) in EFFORT {
        if *seeds > SEEDS_IF_SMALL && shrinker.is_small() {
            break;
        }
        shrinker.seeds = *seeds;
        while !shrinker.trial.is_over() && shrinker.round() {}
        shrinker.random_search(*draws);
    }
    shrinker.finish();
    (shrinker.best, shrinker.outcome)
}

/// The smallest failing run so far, and the state of the search for a smaller one.
struct Shrinker<'a> {
    best: RunSpec,
    outcome: Outcome,
    /// Whether the failure is a safety violation, which is detected at the moment it happens.
    safety: bool,
    /// Whether steps that a run never reached are removed without another run, which needs a frozen spec.
    tidies: bool,
    /// The number of additional seeds tried for each candidate.
    seeds: u64,
    /// The number of random candidates generated so far.
    draws: u64,
    /// The hashes of candidates that did not reproduce the failure.
    tried: BTreeSet<u64>,
    trial: &'a mut dyn Trial,
}

impl<'a> Shrinker<'a> {
    fn new(spec: &RunSpec, outcome: &Outcome, trial: &'a mut dyn Trial) -> Self {
        let (best, safety, tried) = (spec.clone(), outcome.verdict == Verdict::Violation, BTreeSet::new());
        Self { best, outcome: outcome.clone(), safety, tidies: true, seeds: 0, draws: 0, tried, trial }
    }

    /// Tries the largest simplifications first. Once delays are constant and there are few servers and faults, later
    /// removals change little of the rest.
    fn coarse_pass(&mut self) {
        self.checks();
        self.seeds = 40;
        self.settings();
        self.seeds = 8;
        self.by_clock();
        self.late_start();
        self.servers();
        self.random_search(3_000);
    }

    fn is_small(&self) -> bool {
        Size::of(&self.best, &self.outcome).is_small()
    }

    /// Applies every shrinking step once, the largest first. Returns whether the run changed.
    fn round(&mut self) -> bool {
        let before = self.best.clone();
        self.checks();
        self.faults();
        self.operations();
        self.clients();
        self.servers();
        self.settings();
        self.holds();
        self.gaps();
        self.arguments();
        self.rounded();
        self.best != before
    }

    /// Applies final changes that do not shrink the run, but make it easier to read and more robust against code
    /// changes.
    fn finish(&mut self) {
        self.seeds = 0;
        self.without_extras();
        self.by_effects();
        self.small_seed();
        self.extend_run();
    }

    /// Adopts the first candidate that reproduces the failure, and returns its index.
    fn attempt(&mut self, candidates: Vec<RunSpec>) -> Option<usize> {
        let mut list = Vec::new();
        let mut indexes = Vec::new();
        for (place, candidate) in candidates.into_iter().enumerate() {
            let own = candidate.seed;
            if candidate == self.best || leaves_production(&self.best, &candidate) {
                continue;
            }
            for seed in std::iter::once(own).chain((0..self.seeds).filter(|seed| *seed != own)) {
                let candidate = RunSpec { seed, ..candidate.clone() };
                if !self.tried.contains(&digest(&candidate)) {
                    list.push(candidate);
                    indexes.push(place);
                }
            }
        }
        let found = if list.is_empty() || self.trial.is_over() { None } else { self.trial.first(&list) };
        let failed = found.as_ref().map_or(list.len(), |(at, _)| *at);
        if !self.trial.is_over() {
            self.tried.extend(list[..failed].iter().map(digest));
        }
        let (at, outcome) = found?;
        self.best = list.swap_remove(at);
        self.outcome = outcome;
        if self.tidies {
            self.tidy();
        }
        self.trial.found(&Size::of(&self.best, &self.outcome));
        Some(indexes[at])
    }

    /// Removes the faults and operations that the run never reached. This does not change its behaviour.
    fn tidy(&mut self) {
        let end_ms = self.outcome.violation.as_ref().map_or(self.outcome.end_ms, |v| v.at_ms);
        let injected: BTreeSet<u32> = self.outcome.faults.iter().map(|f| f.id).collect();
        self.best.faults.explicit.retain(|f| injected.contains(&f.id));
        let tick_ms = self.best.timing.tick_ms.max(1);
        self.best
            .workload
            .explicit
            .retain(|op| times::start_us(&op.at, tick_ms).is_none_or(|us| us / 1000 <= end_ms as u64));
        if self.safety {
            let end = end_ms / tick_ms + 2;
            self.best.timing.max_ticks = self.best.timing.max_ticks.min(end);
            self.best.timing.fault_ticks = self.best.timing.fault_ticks.min(self.best.timing.max_ticks);
        }
    }

    /// Returns a copy of the best run with one change applied.
    fn with(&self, change: impl FnOnce(&mut RunSpec)) -> RunSpec {
        let mut spec = self.best.clone();
        change(&mut spec);
        spec
    }
}

/// Returns whether `candidate` is a production run with other settings than `best`, which no user may have.
fn leaves_production(best: &RunSpec, candidate: &RunSpec) -> bool {
    let timing = |spec: &RunSpec| Timing { fault_ticks: 0, max_ticks: 0, ..spec.timing.clone() };
    candidate.kind() == RunKind::Production && (timing(best), &best.limits) != (timing(candidate), &candidate.limits)
}

fn digest(spec: &RunSpec) -> u64 {
    crate::base::rng::hash_name(&serde_json::json!(spec).to_string())
}
