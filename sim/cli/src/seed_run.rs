//! Executes one simulated run and turns every outcome, including a panic, into a result.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use quorate_core::mutant::Planted;
use quorate_sim::check::trigger::Triggers;
use quorate_sim::check::{Checks, ReplyCounts};
use quorate_sim::report::exercised::Exercised;
use quorate_sim::report::story::{Story, StoryCheck};
use quorate_sim::scenario::{DETERMINISM, Scenario, verdict_of};
use quorate_sim::twins::{Comparison, compare_with_zookeeper, run_compared};
use quorate_sim::{Check, Options, Outcome, RunSpec, Verdict, Violation};

/// The invariants that are still checked after the faults have exceeded the fault model.
pub(crate) const CHECKED_OUTSIDE_FAULT_MODEL: [&str; 3] = ["U2", "U6", "U7"];
/// Says the same to people.
pub(crate) const PARTLY_CHECKED: &str = "only U2, U6, U7, P1 and P7 were checked from then on";

/// The verdict of a campaign's run that violated no invariant, but did not meet the expectations of its scenario file.
pub(crate) const UNEXPECTED: &str = "unexpected";

thread_local! {
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs a panic hook that saves the message for the run's report instead of printing it.
pub fn quiet_panics() {
    panic::set_hook(Box::new(|info| {
        LAST_PANIC.with(|last| *last.borrow_mut() = Some(info.to_string()));
    }));
}

/// Returns the digest that identifies this binary in recordings, or 0 if the binary cannot be read.
pub fn binary() -> u64 {
    static BINARY: OnceLock<u64> = OnceLock::new();
    *BINARY.get_or_init(quorate_recording::build_id)
}

/// The result of a run, which may have ended in a panic.
#[derive(Debug)]
pub struct RunResult {
    /// The seed of the run.
    pub seed: u64,
    /// The spec that ran, in the form needed to reproduce the run from a scenario file.
    pub spec: RunSpec,
    /// The verdict, spelled as in scenario files.
    pub verdict: &'static str,
    /// The simulator's outcome, or `None` if a panic escaped from the simulator.
    pub outcome: Option<Outcome>,
    /// The violation that a check reported, or the panic message.
    pub violation: Option<Violation>,
    /// The number of reads that the model checked.
    pub reads: u64,
    /// The number of writes whose result reached the client.
    pub writes: u64,
    /// How often the model checked each operation, by error code.
    pub judged: ReplyCounts,
    /// The wall-clock duration of the run.
    pub took: Duration,
    /// The leaders, faults, outages, writes and expired sessions of the run.
    pub story: Story,
    /// The ids of the invariants that the run exercised.
    pub exercised: Vec<&'static str>,
    /// How often the run triggered each rule, knob, exception and case.
    pub triggers: Triggers,
    /// The comparison with a twin, if this is a production run.
    pub twins: Option<Comparison>,
}

impl RunResult {
    /// Returns a result without an outcome or counts.
    pub(crate) fn empty(spec: &RunSpec) -> Self {
        Self {
            seed: spec.seed,
            spec: spec.clone(),
            verdict: Verdict::Pass.name(),
            outcome: None,
            violation: None,
            reads: 0,
            writes: 0,
            judged: ReplyCounts::default(),
            took: Duration::ZERO,
            story: Story::default(),
            exercised: Vec::new(),
            triggers: Triggers::default(),
            twins: None,
        }
    }

    /// Returns whether the run failed. An inconclusive run does not count as failed.
    #[must_use]
    pub fn failed(&self) -> bool {
        matches!(self.verdict, "violation" | "liveness-failure" | "panic" | "determinism" | UNEXPECTED)
    }
    /// Returns a scenario that reproduces this run.
    #[must_use]
    pub fn scenario(&self, name: &str) -> Scenario {
        let Some(outcome) = &self.outcome else {
            let mut scenario = Scenario::new(name, self.spec.clone());
            scenario.note = self.violation.as_ref().map(|v| v.text.clone()).unwrap_or_default();
            scenario.expect.verdict = self.verdict.into();
            return scenario;
        };
        let mut scenario = Scenario::found(name, self.spec.clone(), outcome);
        scenario.binary = binary();
        scenario
    }
}

/// Runs `spec`, passing each trace line to `trace` if it is given.
pub fn run(spec: &RunSpec, trace: Option<&mut dyn FnMut(&str)>, record: bool) -> RunResult {
    run_with_options(spec, Options { trace, record, ..Options::default() })
}

/// Runs `spec` with the given output options. If `spec.checks.twice` is set, repeats the run and reports a violation
/// unless the run digests match.
pub fn run_with_options(spec: &RunSpec, options: Options<'_>) -> RunResult {
    let mut ran = once(spec, options);
    if !spec.checks.twice || ran.failed() {
        return ran;
    }
    let again = once(spec, Options::default());
    let digest = |ran: &RunResult| ran.outcome.as_ref().map_or(0, |o| o.digest);
    let (first, second) = (digest(&ran), digest(&again));
    ran.took += again.took;
    if first != second {
        let text = format!("the run is not deterministic: its digest is {second:#018x}, but was {first:#018x} before");
        let at_ms = ran.outcome.as_ref().map_or(0, |o| o.end_ms);
        let violation = Violation { invariant: DETERMINISM, at_ms, node: None, text, earlier: None };
        if let Some(outcome) = &mut ran.outcome {
            outcome.verdict = Verdict::Violation;
            outcome.violation = Some(violation.clone());
        }
        ran.verdict = Verdict::Violation.name();
        ran.violation = Some(violation);
    }
    ran
}

/// Marks `ran` as nondeterministic if `again` differs. That verdict replaces any other, because a result that cannot be
/// reproduced proves nothing.
pub(crate) fn compare(ran: &mut RunResult, again: &RunResult) {
    let text = |r: &RunResult| match &r.outcome {
        Some(o) => format!("{}, digest {:#018x}", r.verdict, o.digest),
        None => format!("{} ({})", r.verdict, r.violation.as_ref().map_or("", |v| &v.text)),
    };
    let (first, second) = (text(ran), text(again));
    if first != second {
        let text = format!("the seed is not deterministic: first run: {first}; second run: {second}");
        ran.verdict = DETERMINISM;
        ran.violation = Some(Violation { invariant: DETERMINISM, at_ms: 0, node: None, text, earlier: None });
    }
}

fn once(spec: &RunSpec, options: Options<'_>) -> RunResult {
    let Options { mut trace, record, reach, tail, messages, mut picture, .. } = options;
    let began = Instant::now();
    LAST_PANIC.set(None);
    let result = panic::catch_unwind(AssertUnwindSafe(|| {
        // The recorders come first, so that they also see the event that violates an invariant.
        let mut all = ((StoryCheck::new(spec), Exercised::new(spec)), Checks::new(spec));
        let check: &mut dyn Check = if spec.checks.safety { &mut all } else { &mut all.0 };
        let traced = trace.is_some();
        let mut line = |text: &str| {
            if let Some(trace) = &mut trace {
                trace(text);
            }
        };
        let trace: Option<&mut dyn FnMut(&str)> = if traced { Some(&mut line) } else { None };
        let picture = picture.as_deref_mut();
        let options = Options { trace, record, reach, tail, messages, picture, between: None };
        let (mut outcome, triggers, twins) = run_compared(spec, check, options);
        let ((story, exercised), checks) = all;
        let mut story = story.story(outcome.end_ms);
        story
            .outside_fault_model
            .iter_mut()
            .filter(|_| !outcome.outside)
            .for_each(|why| *why += "; the checks have resumed");
        // The simulator catches server panics itself, but only the panic hook knows the source location.
        let place = LAST_PANIC.take();
        if let (Some(v), Some(place)) = (outcome.violation.as_mut().filter(|v| v.invariant == "panic"), place) {
            v.text = place;
        }
        let tally = checks.tally();
        RunResult {
            verdict: verdict_of(&outcome),
            violation: outcome.violation.clone(),
            outcome: Some(outcome),
            reads: tally.reads,
            writes: tally.writes,
            judged: checks.judged().clone(),
            story,
            exercised: exercised.invariants(spec),
            triggers,
            twins,
            ..RunResult::empty(spec)
        }
    }));
    let ran = result.unwrap_or_else(|_| {
        let text = LAST_PANIC.take().unwrap_or_else(|| "panic without a message".into());
        let violation = Violation { invariant: "panic", at_ms: 0, node: None, text, earlier: None };
        RunResult { verdict: "panic", violation: Some(violation), ..RunResult::empty(spec) }
    });
    RunResult { took: began.elapsed(), ..ran }
}

/// Returns what `spec` costs its clients on Quorate and on the model of ZooKeeper, or says why that is not known.
pub(crate) fn twins_of(spec: &RunSpec) -> Option<Comparison> {
    let note =
        |panic: Violation| eprintln!("note: seed {} has no twin, because a server panics: {}", spec.seed, panic.text);
    compare_with_zookeeper(spec).map_err(note).ok()
}

/// Returns the spec of a seed, optionally with a planted bug. Fails if this build cannot enable that bug.
pub fn spec_of(seed: u64, mutant: Option<&str>) -> Result<RunSpec, String> {
    mutant.map_or(Ok(()), can_plant)?;
    Ok(with_mutant(RunSpec::from_seed(seed), mutant))
}

/// Returns `spec` with this planted bug, or without any.
#[must_use]
pub fn with_mutant(mut spec: RunSpec, mutant: Option<&str>) -> RunSpec {
    spec.mutant = mutant.map(String::from);
    spec
}

/// Checks that the planted bug `id` exists and that this build can enable it.
pub fn can_plant(id: &str) -> Result<(), String> {
    if Planted::by_id(id).is_none() {
        let known: Vec<&str> = Planted::ALL.iter().map(|(id, _)| *id).collect();
        return Err(format!("unknown planted bug {id:?}; valid ids: {}", known.join(" ")));
    }
    if !cfg!(feature = "mutants") {
        return Err("this binary cannot enable planted bugs: build it with `--features mutants`".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_support::exit::SimExit;

    #[test]
    fn two_runs_that_differ_are_a_failure() {
        let spec = spec_of(3, None).unwrap();
        let mut ran = run(&spec, None, false);
        compare(&mut ran, &run(&spec, None, false));
        assert_eq!(ran.verdict, "pass");
        let other = run(&spec_of(4, None).unwrap(), None, false);
        compare(&mut ran, &other);
        assert_eq!((ran.verdict, ran.failed()), ("determinism", true));
        assert!(ran.violation.unwrap().text.contains("second run: pass"));
        assert_eq!(SimExit::of(ran.verdict), SimExit::Determinism);
    }
}
