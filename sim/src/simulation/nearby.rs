//! Looks for a saved failure in the runs near its own, because the servers' timing changes between builds.

use super::{Failure, Report, START_US, Simulation};
use crate::Options;
use crate::base::rng::{Purpose, Stream};
use crate::scenario::Scenario;
use crate::spec::{At, Host};

/// The most by which the faults are moved, in ms.
const SHIFT_MAX_MS: u64 = 1500;

impl Report {
    /// If this run has passed, runs `application` at most `runs` times with its faults on other clients, at slightly other
    /// times and under other seeds. Returns the first run that fails, or else this one.
    ///
    /// A failure that another version has saved may pass only because the servers' timing has changed.
    #[must_use]
    pub fn search_nearby(
        self,
        runs: u32,
        mut application: impl FnMut(&mut Simulation<'_>) -> Result<(), Failure>,
    ) -> Self {
        search(self, runs, &mut |scenario| super::run(scenario, Options::default(), &mut application).ok()).0
    }
}

/// Returns the result and the number of runs that it took. The search ends early if `run` returns `None`.
pub(super) fn search(report: Report, runs: u32, run: &mut dyn FnMut(&Scenario) -> Option<Report>) -> (Report, u32) {
    let runs = if report.passed() { runs } else { 0 };
    for n in 1..=runs {
        match run(&variant(&report.scenario, n)) {
            Some(other) if other.symptom().is_some() => return (other, n),
            Some(_) => {}
            None => return (report, n),
        }
    }
    (report, runs)
}

/// The first variants only rotate the clients. Half of the later ones keep the seed, from which an application may draw
/// faults of its own.
fn variant(scenario: &Scenario, n: u32) -> Scenario {
    let (mut spec, mut s) = (scenario.spec.clone(), Stream::new(n.into(), Purpose::Swarm, u64::MAX - 1));
    let (clients, mut shift_us) = (spec.topology.clients, 0);
    if n >= clients {
        shift_us = 1000 * s.log_between(1, SHIFT_MAX_MS) as i64 * if s.permille(500) { 1 } else { -1 };
        spec.seed = if s.permille(500) { spec.seed } else { spec.seed.wrapping_add(n.into()) };
    }
    let last_us = (spec.timing.fault_ticks * spec.timing.tick_ms - 1).unsigned_abs() * 1000;
    for fault in &mut spec.faults.explicit {
        if let At::Us { us } = &mut fault.at {
            *us = us.saturating_add_signed(shift_us).clamp(START_US.min(*us), last_us.max(*us));
        }
        if let Some(Host::Client(c)) = fault.node.as_deref().and_then(Host::parse) {
            fault.node = Some(Host::Client((c - 1 + n) % clients + 1).to_string());
        }
    }
    Scenario { spec, ..scenario.clone() }
}
