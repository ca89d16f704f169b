//! The run in which a scenario must detect a planted bug (`expect.mutants`).

use super::Scenario;
use crate::spec::generate::Version;
use crate::spec::{RunSettings, RunSpec};

/// Returns the run of `scenario` with a planted bug.
///
/// A file that expects only harm from the bug, and none of P1 to P7, exists to show that the harm is detected. Those
/// rules would end the run before any harm is done, so they are off.
#[must_use]
pub fn planted(scenario: &Scenario, bug: &str) -> RunSpec {
    let mut spec = RunSpec { mutant: Some(bug.into()), ..scenario.spec.clone() };
    let expects_harm = scenario.expect.mutants.get(bug).is_some_and(|ids| !ids.iter().any(|id| id.starts_with('P')));
    // A file of an earlier generator cannot hold the setting.
    if expects_harm && Version::of(&spec) >= Version::V3 {
        RunSettings { outcomes_only: Some(true), ..RunSettings::of(&spec) }.store_in(&mut spec);
    }
    spec
}
