//! Minimises a run that violates no invariant, but misses an expectation of its file.

use std::collections::BTreeMap;

use quorate_sim::scenario::freeze::freeze_faults;
use quorate_sim::scenario::{Difference, Scenario};
use quorate_sim::spec::FaultKind;
use quorate_sim::{Outcome, RunSpec};

use crate::findings;
use crate::seed_run::{self, RunResult};

/// The missed expectation that a smaller run must miss too.
pub(super) struct Missed {
    /// The original run with its faults listed, and with only this expectation.
    pub(super) scenario: Scenario,
    pub(super) difference: Difference,
    /// Whether the run meets the expectation without its faults.
    pub(super) needs_faults: bool,
}

impl Missed {
    /// Returns the first expectation that the run of `from` misses, if any.
    pub(super) fn of(from: &Scenario, ran: &RunResult) -> Option<Self> {
        let outcome = ran.outcome.as_ref()?;
        let difference = findings::missed(from, ran).into_iter().next()?;
        let mut spec = ran.spec.clone();
        // Listed steps keep their roles, which still fit when earlier steps are gone.
        let has_schedule = spec.faults.explicit.iter().any(|fault| fault.kind == FaultKind::Schedule);
        if spec.faults.swarm || !spec.faults.generate.is_empty() || has_schedule {
            freeze_faults(&mut spec, outcome);
        }
        let mut scenario = Scenario::new(&from.name, spec);
        (scenario.note, scenario.binary) = (from.note.clone(), seed_run::binary());
        scenario.expect = from.expect.only(&difference.field);
        scenario.expect.verdict = ran.verdict.into();
        scenario.spec.checks.znodes = scenario.expect.znodes.keys().cloned().collect();
        let mut missed = Self { scenario, difference, needs_faults: false };
        missed.needs_faults = missed.is_met_without_faults(&missed.scenario.spec);
        Some(missed)
    }

    /// Returns the scenario of a spec that has fewer steps, unless it lacks the operation that the expectation is
    /// about.
    pub(super) fn with(&self, spec: &RunSpec) -> Option<Scenario> {
        let all = &self.scenario.spec.workload.explicit;
        let mut answers = BTreeMap::new();
        for (i, answer) in &self.scenario.expect.answers {
            let equals_before = all[..*i].iter().filter(|op| **op == all[*i]).count();
            let mut equals = spec.workload.explicit.iter().enumerate().filter(|(_, op)| **op == all[*i]);
            answers.insert(equals.nth(equals_before)?.0, answer.clone());
        }
        let mut scenario = self.scenario.clone();
        (scenario.spec, scenario.expect.answers) = (spec.clone(), answers);
        Some(scenario)
    }

    fn is_met_without_faults(&self, spec: &RunSpec) -> bool {
        let mut calm = spec.clone();
        calm.faults.explicit.clear();
        self.with(&calm).is_some_and(|calm| findings::missed(&calm, &seed_run::run(&calm.spec, None, false)).is_empty())
    }

    /// Runs `spec`, and returns its outcome and how it misses the expectation, if it does so for the same reason.
    ///
    /// An empty run misses many expectations. So a smaller run must still meet this one without its faults. If not even
    /// the original does, it must have the very same result.
    pub(super) fn reproduce(&self, spec: &RunSpec) -> Option<(Outcome, Difference)> {
        let (scenario, ran) = (self.with(spec)?, seed_run::run(spec, None, false));
        let difference = findings::missed(&scenario, &ran).pop().filter(|_| ran.verdict == scenario.expect.verdict)?;
        let is_same =
            if self.needs_faults { self.is_met_without_faults(spec) } else { difference.what == self.difference.what };
        Some((ran.outcome.filter(|_| is_same)?, difference))
    }
}
