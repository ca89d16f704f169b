//! What a run means to its user: it passed, it failed, or it was only partly checked.

use quorate_sim::Verdict;
use serde::Serialize;

use crate::seed_run::{PARTLY_CHECKED, RunResult};

/// The first word of a result, which is also its badge and the status of its test case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Conclusion {
    Passed,
    /// No check failed, but some could not be made.
    PartlyChecked,
    Failed,
}

impl Conclusion {
    /// `missed` says whether the run missed an expectation of its file.
    pub(crate) fn of(ran: &RunResult, missed: bool) -> Self {
        match unchecked(ran) {
            _ if missed || ran.failed() => Self::Failed,
            Some(_) => Self::PartlyChecked,
            None => Self::Passed,
        }
    }

    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::PartlyChecked => "partly checked",
            Self::Failed => "failed",
        }
    }
}

/// Returns why a run left the fault model, unless that was an operator's step which lost no write, and after which the
/// checks have resumed.
pub(crate) fn beyond_fault_model(ran: &RunResult) -> Option<&str> {
    let has_resumed = ran.outcome.as_ref().is_some_and(|outcome| !outcome.outside) && ran.story.writes.lost == 0;
    ran.story.outside_fault_model.as_deref().filter(|_| !has_resumed)
}

/// Says what was not checked in a run and why, unless everything was.
pub(crate) fn unchecked(ran: &RunResult) -> Option<String> {
    let (writes, checks) = (&ran.story.writes, &ran.spec.checks);
    Some(match beyond_fault_model(ran) {
        Some(reason) => {
            let writes = format!("{} writes acknowledged, {}", writes.acknowledged, ran.story.lost_text());
            let has_resumed = ran.outcome.as_ref().is_some_and(|outcome| !outcome.outside);
            let checked = if has_resumed { "no check has judged that loss" } else { PARTLY_CHECKED };
            format!("outside the fault model ({reason}): {writes}, and {checked}")
        }
        None if ran.failed() => return None,
        None if ran.verdict == Verdict::Excused.name() => {
            "inconclusive: the faults left the ensemble no way to recover".into()
        }
        None if !checks.safety => "checks.safety is off".into(),
        None if !checks.skip.is_empty() => format!("checks.skip turns off {}", checks.skip.join(", ")),
        None if !ran.story.knows_lost_writes() => "without a leader at the end, lost writes cannot be counted".into(),
        None => return None,
    })
}
