//! Removes the faults that an application's failure does not need, with the application as the test.

use super::{Failure, Report, Simulation};
use crate::Options;
use crate::check::observe::Outcome;
use crate::scenario::Scenario;
use crate::search::shrink::{Size, Trial, remove_steps};
use crate::spec::{At, FaultKind, FaultSpec, Host, RunSpec};
use crate::world::application::Hit;

/// The number of other seeds under which a run is tried without one of its faults. A fault that only shifts the timing
/// is needed under one seed, but not under all.
const OTHER_SEEDS: u64 = 8;

impl Report {
    /// Runs `application` at most `runs` times, and returns the run with the fewest faults that fails as this one did.
    /// Its seed may differ, and its faults name the lock or the write that they hit. A run that has passed is returned as it is.
    #[must_use]
    pub fn minimise(self, runs: u32, mut application: impl FnMut(&mut Simulation<'_>) -> Result<(), Failure>) -> Self {
        minimise(self, runs, &mut |scenario| super::run(scenario, Options::default(), &mut application).ok()).0
    }
}

/// Returns the smallest run and the number of runs that it took. The search ends early if `run` returns `None`.
pub(super) fn minimise(report: Report, runs: u32, run: &mut dyn FnMut(&Scenario) -> Option<Report>) -> (Report, u32) {
    if report.symptom().is_none() {
        return (report, 0);
    }
    let mut search = Search { best: report, run, runs: 0, limit: runs };
    let (spec, took) = (&search.best.scenario.spec, &search.best.outcome.took);
    let mut obvious = vec![without(spec, |_| true), without(spec, |id| !took.contains(&id))];
    obvious.retain(|candidate| candidate != spec);
    obvious.dedup();
    search.first(&obvious);
    loop {
        let Report { scenario, outcome, .. } = search.best.clone();
        remove_steps(&scenario.spec, &outcome, false, &mut search);
        let spec = &search.best.scenario.spec;
        let faults = if spec.faults.explicit.len() > 1 { &spec.faults.explicit[..] } else { &[] };
        let smaller: Vec<RunSpec> = faults.iter().map(|fault| without(spec, |id| id == fault.id)).collect();
        let seeds = (0..OTHER_SEEDS).filter(|seed| *seed != spec.seed);
        let reseeded = seeds.flat_map(|seed| smaller.iter().map(move |spec| RunSpec { seed, ..spec.clone() }));
        if search.first(&reseeded.collect::<Vec<_>>()).is_none() {
            search.name_targets();
            return (search.best, search.runs);
        }
    }
}

/// Returns `spec` without the faults whose ids are selected, except those that the time of another fault refers to.
fn without(spec: &RunSpec, is_selected: impl Fn(u32) -> bool) -> RunSpec {
    let is_followed = |id| {
        let mut kept = spec.faults.explicit.iter().filter(|fault| !is_selected(fault.id));
        kept.any(|fault| matches!(fault.at, At::After { after, .. } if after == id))
    };
    let mut smaller = spec.clone();
    smaller.faults.explicit.retain(|fault| !is_selected(fault.id) || is_followed(fault.id));
    smaller
}

struct Search<'a> {
    best: Report,
    run: &'a mut dyn FnMut(&Scenario) -> Option<Report>,
    runs: u32,
    limit: u32,
}

/// Returns versions of a fault that select what it has hit, the most general first.
fn aimed_at(hit: &Hit, fault: &FaultSpec) -> Vec<FaultSpec> {
    match hit {
        Hit::Holder(path) if fault.kind.is_on_clients() || fault.kind == FaultKind::Pause => {
            vec![FaultSpec { node: None, owner: None, holder: Some(path.clone()), ..fault.clone() }]
        }
        Hit::Holder(_) => Vec::new(),
        Hit::Write(op, path) => {
            let own = FaultSpec { op: Some(op.clone()), path: Some(path.clone()), ..fault.clone() };
            vec![FaultSpec { node: Some(Host::Clients.to_string()), owner: None, holder: None, ..own.clone() }, own]
        }
    }
}

impl Search<'_> {
    /// Makes each fault select what it has hit, if the run then still fails. Which client holds a lock at a given time
    /// changes with any change of the servers' timing.
    fn name_targets(&mut self) {
        for i in 0..self.best.scenario.spec.faults.explicit.len() {
            let spec = self.best.scenario.spec.clone();
            let fault = &spec.faults.explicit[i];
            let aimed = self.best.hits.get(&fault.id).map(|hit| aimed_at(hit, fault)).unwrap_or_default();
            for aimed in aimed.into_iter().take_while(|aimed| aimed != fault) {
                let mut candidate = spec.clone();
                candidate.faults.explicit[i] = aimed;
                if self.is_over() || self.adopts(&candidate) {
                    break;
                }
            }
        }
    }

    /// Runs the candidate, which becomes the best run if it fails in the same way.
    fn adopts(&mut self, spec: &RunSpec) -> bool {
        self.runs += 1;
        match (self.run)(&Scenario { spec: spec.clone(), ..self.best.scenario.clone() }) {
            Some(report) if report.symptom() == self.best.symptom() => {
                self.best = report;
                return true;
            }
            Some(_) => {}
            None => self.limit = 0,
        }
        false
    }
}

impl Trial for Search<'_> {
    fn first(&mut self, candidates: &[RunSpec]) -> Option<(usize, Outcome)> {
        for (i, spec) in candidates.iter().enumerate() {
            if self.is_over() {
                break;
            }
            if spec.faults.explicit.len() >= self.best.scenario.spec.faults.explicit.len() {
                continue;
            }
            if self.adopts(spec) {
                return Some((i, self.best.outcome.clone()));
            }
        }
        None
    }

    fn is_over(&self) -> bool {
        self.runs >= self.limit
    }

    fn found(&mut self, _: &Size) {}
}
