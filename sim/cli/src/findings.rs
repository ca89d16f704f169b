//! Saves the scenario file of a failing run, and compares a replay with the expectations in such a file.

use std::path::{Path, PathBuf};

use quorate_sim::report::story::Story;
use quorate_sim::scenario::{Difference, Scenario};
use quorate_sim::spec::Generate;
use quorate_sim::{Outcome, RunSpec, Violation};

use crate::report;
use crate::seed_run::{self, RunResult, UNEXPECTED};

/// A workload that reaches less of its rate is reported.
const MIN_RATE_PERCENT: u64 = 80;
/// With fewer operations, chance alone could miss the rate by that much.
const MIN_RATE_SAMPLE: u64 = 400;

/// Returns the path of the scenario file for a failing seed.
#[must_use]
pub(crate) fn file_of(out: &Path, seed: u64, mutant: Option<&str>) -> PathBuf {
    out.join(match mutant {
        Some(id) => format!("quorate-{id}-seed-{seed}.json"),
        None => format!("quorate-seed-{seed}.json"),
    })
}

/// Writes the scenario of a failing run and returns its path. Returns `None` if the run did not fail or the write
/// failed.
#[must_use]
pub fn save_failure(ran: &RunResult, out: &Path) -> Option<PathBuf> {
    if !ran.failed() {
        return None;
    }
    let file = file_of(out, ran.seed, ran.spec.mutant.as_deref());
    let name = file.file_stem().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
    report::save(&ran.scenario(&name), &file).then_some(file)
}

/// Returns the differences between a run and its scenario's expectations. If a planted bug listed in `expect.mutants`
/// is enabled, that entry is the expectation.
#[must_use]
pub fn differences(scenario: &Scenario, ran: &RunResult) -> Vec<Difference> {
    let planted = scenario.spec.mutant.as_deref().zip(ran.outcome.as_ref());
    if let Some(differences) = planted.and_then(|(id, outcome)| scenario.differences_with(id, outcome)) {
        return differences;
    }
    match &ran.outcome {
        Some(outcome) => {
            let mut unmet = unmet_expectations(scenario, outcome, &ran.story);
            // An unexpected failure ends the run early, so the cases that it has missed would only distract from it.
            if !ran.failed() || ran.verdict == scenario.expect.verdict {
                unmet.extend(scenario.expect.unreached(&ran.triggers));
            }
            unmet
        }
        None if scenario.expect.verdict == ran.verdict => Vec::new(),
        None => {
            let what = format!("expected {}, got {}", scenario.expect.verdict, ran.verdict);
            vec![Difference { field: "expect.verdict".into(), what }]
        }
    }
}

fn unmet_expectations(scenario: &Scenario, outcome: &Outcome, story: &Story) -> Vec<Difference> {
    let mut unmet = scenario.differences(outcome, seed_run::binary());
    unmet.extend(scenario.expect.unmet_figures(&story.into()));
    unmet
}

/// The expectations that describe the run of a file's own seed, so that other seeds need not meet them.
const OF_ONE_SEED: [&str; 7] = [
    "expect.verdict",
    "expect.invariant",
    "expect.trace_hash",
    "expect.before_tick",
    "expect.min_commits",
    "expect.min_leader_changes",
    "expect.min_faults",
];

/// Names the expectations of a file that a campaign does not check, if it has any.
pub(crate) fn unchecked_under_seeds(scenario: &Scenario) -> Option<String> {
    let e = &scenario.expect;
    let keys = [
        ("verdict", e.verdict != "pass"),
        ("invariant", e.invariant.is_some()),
        ("trace_hash", e.trace_hash.is_some()),
        ("before_tick", e.before_tick.is_some()),
        ("min_commits", e.min_commits.is_some()),
        ("min_leader_changes", e.min_leader_changes.is_some()),
        ("min_faults", e.min_faults.is_some()),
        ("reaches", !e.reaches.is_empty()),
    ];
    let keys: Vec<String> = keys.iter().filter(|(_, is_set)| *is_set).map(|(key, _)| format!("expect.{key}")).collect();
    let why = "they describe the file's own seed, and `quorate sim replay` checks them";
    (!keys.is_empty()).then(|| format!("these expectations are not checked here: {}; {why}", keys.join(", ")))
}

/// Returns the expectations about figures, znodes and answers that a run misses, unless it has failed anyway.
pub(crate) fn missed(scenario: &Scenario, ran: &RunResult) -> Vec<Difference> {
    let outcome = ran.outcome.as_ref().filter(|_| !ran.failed());
    let mut unmet = outcome.map(|outcome| unmet_expectations(scenario, outcome, &ran.story)).unwrap_or_default();
    unmet.retain(|difference| !OF_ONE_SEED.contains(&difference.field.as_str()));
    unmet
}

/// Returns a note if the clients got far fewer answers than the workload's rate asks for, outages aside.
pub(crate) fn unreached_rate(ran: &RunResult) -> Option<Difference> {
    let (RunSpec { workload, faults, timing, .. }, Story { timeline, outages, .. }) = (&ran.spec, &ran.story);
    let (load, step) = (&workload.generate, timeline.interval_ms);
    // Clients with quirks stay silent on purpose, and the default rate is not a request by the user.
    if load.ops == 0 || faults.client_quirks || load.rate == Generate::default().rate {
        return None;
    }
    let answers: Vec<u64> = timeline.intervals.iter().map(|interval| interval.reads + interval.writes).collect();
    // The clients work only during a part of the first interval with answers, and of the last one.
    let inner = answers.iter().position(|count| *count > 0)? + 1..answers.iter().rposition(|count| *count > 0)?;
    let is_served = |i: &usize| {
        let (from, to) = (*i as u64 * step, (*i as u64 + 1) * step);
        to <= (timing.fault_ticks * timing.tick_ms).unsigned_abs()
            && outages.iter().all(|outage| to <= outage.from_ms || outage.until_ms() <= from)
    };
    let (count, ms) = inner.filter(is_served).fold((0, 0), |(count, ms), i| (count + answers[i], ms + step));
    let wanted = u64::from(load.rate) * ms / 1000;
    (wanted >= MIN_RATE_SAMPLE && count * 100 < wanted * MIN_RATE_PERCENT).then(|| {
        let what = format!(
            "the clients reached only {} of {} operations per second, because each waits when it has {} requests in \
             flight or no connection; raise workload.pipeline or topology.clients",
            count * 1000 / ms,
            load.rate,
            load.pipeline
        );
        Difference { field: "workload.rate".into(), what }
    })
}

/// Gives a passing run of a campaign the verdict [`UNEXPECTED`] if it does not meet the expectations of `scenario`.
pub(crate) fn check_expectations(scenario: &Scenario, ran: &mut RunResult) {
    let Some(outcome) = ran.outcome.as_ref().filter(|_| ran.verdict == "pass" && scenario.expect.verdict == "pass")
    else {
        return;
    };
    let unmet: Vec<String> = missed(scenario, ran).iter().map(ToString::to_string).collect();
    if !unmet.is_empty() {
        let (at_ms, text) = (outcome.end_ms, unmet.join("; "));
        ran.violation = Some(Violation { invariant: "expect", at_ms, node: None, text, earlier: None });
        ran.verdict = UNEXPECTED;
    }
}

/// Like [`save_failure`], for a run of `scenario` under another seed. A run that was not as expected is saved with the
/// expectations that it missed.
pub(crate) fn save_failure_of(scenario: Option<&Scenario>, ran: &RunResult, out: &Path) -> Option<PathBuf> {
    let Some(scenario) = scenario.filter(|_| ran.verdict == UNEXPECTED) else {
        return save_failure(ran, out);
    };
    let file = file_of(out, ran.seed, ran.spec.mutant.as_deref());
    report::save(&scenario.with_seed(ran.seed), &file).then_some(file)
}
