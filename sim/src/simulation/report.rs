//! The result of an application's run, which keeps the application's failure apart from Quorate's.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::check::observe::{Outcome, Verdict, Violation};
use crate::check::trigger::Triggers;
use crate::report::plain_text;
use crate::report::story::{Story, StoryCheck};
use crate::scenario::{Figures, Scenario, VERSION};
use crate::world::application::Hit;

/// How an application failed. Any error converts into it, so `?` works in an application.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Failure {
    /// What two runs that fail in the same way have in common. A minimised run fails with the same kind.
    pub kind: String,
    /// The details.
    pub text: String,
}

impl Failure {
    /// Creates a failure. `kind` must not contain values that vary between runs.
    pub fn new(kind: impl Into<String>, text: impl Into<String>) -> Self {
        Self { kind: kind.into(), text: text.into() }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(std::any::type_name::<E>(), error.to_string())
    }
}

impl From<&Story> for Figures {
    fn from(story: &Story) -> Self {
        Self {
            longest_outage_ms: story.longest_outage_ms,
            lost_writes: story.writes.lost,
            acknowledged_writes: story.writes.acknowledged,
            sessions_expired: story.expired_sessions.len() as u64,
            leader_changes: story.leaders.len().saturating_sub(1) as u64,
        }
    }
}

/// What happened in an application's run. `Display` prints the verdict and the story.
#[derive(Clone, Debug)]
pub struct Report {
    pub(super) scenario: Scenario,
    failure: Option<Failure>,
    pub(super) outcome: Outcome,
    story: Story,
    faults_met: u64,
    /// The parts of the scenario that had no effect.
    pub(super) notes: Vec<String>,
    /// How the servers differed from default ones.
    pub(super) differences: Vec<String>,
    pub(super) hits: BTreeMap<u32, Hit>,
}

impl Report {
    pub(super) fn new(
        scenario: Scenario,
        failure: Option<Failure>,
        outcome: Outcome,
        triggers: &Triggers,
        observed: &StoryCheck,
    ) -> Self {
        let (story, faults_met) = (observed.story(outcome.end_ms), observed.faults_met(&outcome.took));
        let unmet = || {
            // As in `quorate dev`, `min_faults` counts the faults that met the application.
            let mut unmet = scenario.differences(&Outcome { faults_effective: faults_met, ..outcome.clone() }, 0);
            unmet.extend(scenario.expect.unmet_figures(&Figures::from(&story)));
            unmet.extend(scenario.expect.unreached(triggers));
            let text = unmet.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
            outcome.violation.is_none().then_some(Failure::new(&unmet.first()?.field, text))
        };
        let failure = failure.or_else(unmet);
        Self {
            scenario: Scenario { version: VERSION.into(), ..scenario },
            failure,
            outcome,
            story,
            faults_met,
            notes: Vec::new(),
            differences: Vec::new(),
            hits: BTreeMap::new(),
        }
    }

    /// Returns whether neither the application nor Quorate failed, and the run was conclusive.
    #[must_use]
    pub const fn passed(&self) -> bool {
        self.failure.is_none() && self.outcome.violation.is_none()
    }

    /// Returns the application's failure, or the expectation of the scenario that the run has missed.
    #[must_use]
    pub const fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// Returns the guarantee that Quorate has broken. That is never the application's fault.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.outcome.violation.as_ref().filter(|_| self.outcome.verdict != Verdict::Excused)
    }

    /// Returns the number of faults that the application could notice. A run without any has tested little.
    #[must_use]
    pub const fn faults_met(&self) -> u64 {
        self.faults_met
    }

    /// Returns the scenario that repeats this run, with its faults listed. [`Scenario::to_text`] makes it a file.
    #[must_use]
    pub const fn scenario(&self) -> &Scenario {
        &self.scenario
    }

    /// Returns the run digest, the faults and the counters of the run.
    #[must_use]
    pub const fn outcome(&self) -> &Outcome {
        &self.outcome
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn story(&self) -> &Story {
        &self.story
    }

    /// Returns the verdict as `quorate sim attach` spells it.
    #[doc(hidden)]
    #[must_use]
    pub fn verdict(&self) -> &'static str {
        match (self.violation(), &self.outcome.violation, &self.failure) {
            (Some(_), ..) => "quorate-failed",
            (None, Some(_), _) => "inconclusive",
            (None, None, Some(_)) => "application-failed",
            (None, None, None) => "passed",
        }
    }

    /// Returns the story, and how the servers differed from default ones.
    pub(super) fn story_text(&self) -> String {
        self.differences.iter().fold(self.story.to_string(), |text, line| format!("{text}  {:<9} {line}\n", "servers"))
    }

    /// Returns what a smaller run must have in common with this one, if this one failed.
    pub(super) fn symptom(&self) -> Option<(&'static str, &str)> {
        let invariant = self.violation().map(|violation| violation.invariant);
        Some((self.verdict(), invariant.or(self.failure.as_ref().map(|failure| &*failure.kind))?))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}: {}", self.outcome.seed, self.verdict().replace('-', " "))?;
        if let Some(violation) = &self.outcome.violation {
            writeln!(f, "  {:<9} {}", violation.invariant, plain_text(&violation.text))?;
        }
        if let Some(failure) = &self.failure {
            writeln!(f, "  {:<9} {}", "failure", plain_text(&failure.text))?;
        }
        f.write_str(&self.story_text())?;
        self.notes.iter().try_for_each(|note| writeln!(f, "  {:<9} {note}", "note"))
    }
}
