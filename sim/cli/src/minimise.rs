//! `quorate sim minimise`: reduces a failing seed or scenario to a small scenario that fails in the same way.

mod expectation;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::mutant::Planted;
use quorate_sim::scenario::{DETERMINISM, Scenario};
use quorate_sim::search::shrink::{Size, Trial, remove_steps, shrink};
use quorate_sim::{Outcome, RunSpec};
use quorate_support::exit::SimExit;
use quorate_support::output::print;
use quorate_support::output::{self, usage};
use quorate_support::signals::Stop;
use serde::Serialize;

use crate::args::Minimise;
use crate::freeze::Frozen;
pub(super) use crate::freeze::name_of;
use crate::seed_run::{self, RunResult};
use crate::{findings, report, source};
use expectation::Missed;

/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The failure that a smaller run must reproduce.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Goal {
    verdict: &'static str,
    invariant: String,
    /// The source location, if the failure is a panic.
    place: Option<String>,
    /// The enabled planted bug, if the run passes without it.
    bug: Option<String>,
}

impl Goal {
    /// Returns the failure of a run, or `None` if the run did not fail.
    fn of(ran: &RunResult, spec: &RunSpec) -> Option<Self> {
        if !ran.failed() {
            return None;
        }
        let violation = ran.violation.as_ref()?;
        let place = panic_location(violation.invariant, &violation.text).map(str::to_owned);
        let bug = spec.mutant.clone().filter(|_| passes_without(spec));
        Some(Self { verdict: ran.verdict, invariant: violation.invariant.to_owned(), place, bug })
    }

    /// Runs `spec` and returns its outcome if it reproduces this failure and passes without the planted bug, if there
    /// is one.
    fn is_met(&self, spec: &RunSpec) -> Option<Outcome> {
        let ran = seed_run::run(spec, None, true);
        let violation = ran.violation.as_ref()?;
        let same = ran.verdict == self.verdict
            && violation.invariant == self.invariant
            && self.place.as_deref().is_none_or(|wanted| Some(wanted) == panic_location("panic", &violation.text));
        (same && (self.bug.is_none() || passes_without(spec))).then_some(ran.outcome).flatten()
    }
}

/// Returns the source location of a panic, which is the first line of its text, or `None` for other failures.
pub(super) fn panic_location<'a>(invariant: &str, text: &'a str) -> Option<&'a str> {
    (invariant == "panic").then(|| text.lines().next().unwrap_or_default())
}

/// Returns whether the scenario parser would reject `spec`, which would make the minimised file unusable.
fn is_refused(spec: &RunSpec) -> bool {
    let mut scenario = Scenario::new("candidate", spec.clone());
    scenario.version.clear();
    Scenario::parse("candidate", &scenario.to_text()).is_err()
}

fn passes_without(spec: &RunSpec) -> bool {
    let spec = seed_run::with_mutant(spec.clone(), None);
    seed_run::run(&spec, None, false).verdict == "pass"
}

/// The limits and progress of a search for a smaller failing run.
struct Search<'a> {
    /// Runs a candidate, and returns its outcome if it fails in the same way.
    reproduce: &'a (dyn Fn(&RunSpec) -> Option<Outcome> + Sync),
    jobs: u16,
    until: Instant,
    stop: &'a Stop,
    runs: AtomicU64,
    began: Instant,
    last_report: Instant,
    /// The name shown in progress lines, or `None` to print no progress.
    name: Option<&'a str>,
    size: Size,
}

impl<'a> Search<'a> {
    fn new(
        reproduce: &'a (dyn Fn(&RunSpec) -> Option<Outcome> + Sync),
        name: &'a str,
        size: Size,
        began: Instant,
        bounds: &Bounds,
        stop: &'a Stop,
    ) -> Self {
        let (jobs, until, name) = (bounds.jobs, began + bounds.budget, bounds.tell.then_some(name));
        Self { reproduce, jobs, until, stop, runs: AtomicU64::new(0), began, last_report: began, name, size }
    }

    fn report_progress(&mut self) {
        let Some(name) = self.name.filter(|_| self.last_report.elapsed() >= PROGRESS_INTERVAL) else { return };
        self.last_report = Instant::now();
        let (runs, seconds) = (self.runs.load(Ordering::Relaxed), self.began.elapsed().as_secs());
        eprintln!("{name}: {seconds} s, {runs} runs; {}", describe_size(&self.size));
    }

    /// Returns the index and outcome of the first candidate that reproduces the failure.
    fn search(&self, candidates: &[RunSpec]) -> Option<(usize, Outcome)> {
        let next = AtomicUsize::new(0);
        let best: Mutex<Option<(usize, Outcome)>> = Mutex::new(None);
        let first = AtomicUsize::new(candidates.len());
        let work = || {
            while !self.is_over() {
                let at = next.fetch_add(1, Ordering::Relaxed);
                // All earlier candidates have been claimed and will finish, so the result does not depend on thread
                // timing.
                if at >= first.load(Ordering::Acquire) {
                    break;
                }
                self.runs.fetch_add(1, Ordering::Relaxed);
                if let Some(outcome) = Some(&candidates[at]).filter(|spec| !is_refused(spec)).and_then(self.reproduce) {
                    first.fetch_min(at, Ordering::AcqRel);
                    if let Ok(mut best) = best.lock()
                        && best.as_ref().is_none_or(|(other, _)| at < *other)
                    {
                        *best = Some((at, outcome));
                    }
                }
            }
        };
        let jobs = usize::from(self.jobs).min(candidates.len());
        thread::scope(|scope| {
            for _ in 1..jobs {
                scope.spawn(work);
            }
            work();
        });
        best.into_inner().ok().flatten()
    }
}

impl Trial for Search<'_> {
    fn first(&mut self, candidates: &[RunSpec]) -> Option<(usize, Outcome)> {
        // A long list is searched in chunks to report progress in between. This does not change which candidate is
        // first.
        let chunk_len = 16 * usize::from(self.jobs);
        for (i, part) in candidates.chunks(chunk_len).enumerate() {
            let found = self.search(part);
            self.report_progress();
            if let Some((at, outcome)) = found {
                return Some((i * chunk_len + at, outcome));
            }
            if self.is_over() {
                break;
            }
        }
        None
    }
    fn is_over(&self) -> bool {
        self.stop.is_set() || Instant::now() >= self.until
    }
    fn found(&mut self, size: &Size) {
        self.size = *size;
    }
}

/// A minimised scenario and the statistics of the search that produced it.
#[derive(Debug)]
pub struct Minimised {
    /// The minimised scenario.
    pub scenario: Scenario,
    /// The id of the violated invariant, or the field of the missed expectation.
    pub invariant: String,
    /// The planted bug that causes the violation, if the run passes without it.
    pub bug: Option<String>,
    /// The size of the original failing run.
    pub before: Size,
    /// The size of the minimised run.
    pub after: Size,
    /// The number of candidate runs tried.
    pub runs: u64,
    /// The wall-clock duration of the search.
    pub took: Duration,
    /// Whether the scenario file replays deterministically and meets its expectations.
    pub replays: bool,
}

/// The time limit, thread count and verbosity of a minimisation.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The wall-clock time limit.
    pub budget: Duration,
    /// The number of worker threads.
    pub jobs: u16,
    /// Whether to print progress to standard error.
    pub tell: bool,
}

/// Minimises a failing scenario and names the result `name`.
///
/// # Errors
/// Fails if the scenario passes, is not deterministic, or panics without producing an outcome.
pub fn minimise(from: &Scenario, name: &str, bounds: &Bounds, stop: &Stop) -> Result<Minimised, String> {
    let began = Instant::now();
    let frozen = Frozen::new(from).ok_or("the run panics without producing an outcome, so it cannot be minimised")?;
    if let Some(missed) = Missed::of(from, &frozen.first) {
        let mut small = minimise_missed(&missed, name, began, bounds, stop)?;
        keep_cases(from, &mut small.scenario);
        return Ok(small);
    }
    let (ran, spec) = (&frozen.again, &frozen.scenario.spec);
    if ran.verdict == DETERMINISM {
        return Err("the run is not deterministic, so a smaller run cannot be verified".into());
    }
    let goal = Goal::of(ran, spec).ok_or_else(|| {
        let planted = spec.mutant.as_ref().map_or_else(String::new, |id| format!(" with {id} planted"));
        match findings::differences(from, &frozen.first).first().filter(|_| !from.expect.verdict.is_empty()) {
            Some(difference) => {
                format!("the run does not fail{planted}, and a smaller one cannot explain {difference}")
            }
            None => format!("the run does not fail{planted} ({}), so there is nothing to minimise", ran.verdict),
        }
    })?;
    let outcome = ran.outcome.as_ref().ok_or("the run produced no outcome, so it cannot be minimised")?;
    let before = Size::of(spec, outcome);
    let reproduce = |spec: &RunSpec| goal.is_met(spec);
    let mut search = Search::new(&reproduce, name, before, began, bounds, stop);
    let (small, outcome) = shrink(spec, outcome, &mut search);
    let runs = search.runs.into_inner();
    let after = Size::of(&small, &outcome);
    let mut scenario = scenario(&from.name, name, &goal, small, &outcome);
    keep_cases(from, &mut scenario);
    let replays = replays(&scenario, &goal);
    let Goal { invariant, bug, .. } = goal;
    Ok(Minimised { scenario, invariant, bug, before, after, runs, took: began.elapsed(), replays })
}

/// Gives `small` those cases of `from` that it still reaches.
fn keep_cases(from: &Scenario, small: &mut Scenario) {
    let triggers = seed_run::run(&small.spec, None, false).triggers;
    let is_reached = |case: &&String| triggers.iter().any(|(_, name, _)| name == *case);
    small.expect.reaches = from.expect.reaches.iter().filter(is_reached).cloned().collect();
}

/// Removes the steps without which the run still misses an expectation.
fn minimise_missed(
    missed: &Missed,
    name: &str,
    began: Instant,
    bounds: &Bounds,
    stop: &Stop,
) -> Result<Minimised, String> {
    let (from, unstable) =
        (&missed.scenario, || format!("with its faults listed, the run meets {}", missed.difference.field));
    let (outcome, _) = missed.reproduce(&from.spec).ok_or_else(unstable)?;
    let before = Size::of(&from.spec, &outcome);
    let reproduce = |spec: &RunSpec| Some(missed.reproduce(spec)?.0);
    let mut search = Search::new(&reproduce, name, before, began, bounds, stop);
    let (small, outcome) = remove_steps(&from.spec, &outcome, missed.needs_faults, &mut search);
    let (mut scenario, (_, difference)) = missed.with(&small).zip(missed.reproduce(&small)).ok_or_else(unstable)?;
    let cause = if missed.needs_faults { "" } else { "; it is missed without any fault too" };
    (scenario.name, scenario.note) = (name.into(), format!("{} minimised: {difference}{cause}", from.name));
    let replays = Scenario::parse(name, &scenario.to_text()).is_ok_and(|read| {
        findings::differences(&read, &seed_run::run(&read.spec, None, false)) == [difference.clone()]
    });
    let (after, runs) = (Size::of(&small, &outcome), search.runs.into_inner());
    Ok(Minimised {
        scenario,
        invariant: difference.field,
        bug: None,
        before,
        after,
        runs,
        took: began.elapsed(),
        replays,
    })
}

/// Builds the minimised scenario. If a planted bug causes the failure, the scenario expects to pass and lists the bug
/// in `expect.mutants`.
fn scenario(from: &str, name: &str, goal: &Goal, mut spec: RunSpec, outcome: &Outcome) -> Scenario {
    spec.checks.znodes.clear();
    let violation = outcome.violation.as_ref();
    let what = violation.map_or_else(String::new, |v| format!("{} at {} ms: {}", v.invariant, v.at_ms, v.text));
    let mut scenario = Scenario::new(name, spec);
    scenario.binary = seed_run::binary();
    let mut faults = outcome.faults_effective;
    if let Some(bug) = &goal.bug {
        scenario.spec.mutant = None;
        faults = seed_run::run(&scenario.spec, None, false).outcome.map_or(0, |o| o.faults_effective);
        scenario.expect.mutants = BTreeMap::from([(bug.clone(), vec![goal.invariant.clone()])]);
        let mistake = Planted::by_id(bug).map_or_else(String::new, |bug| format!(" ({bug:?})"));
        scenario.note = format!("{from} minimised. With {bug} planted{mistake}: {what}");
    } else {
        (scenario.expect.verdict, scenario.expect.invariant) = (goal.verdict.into(), Some(goal.invariant.clone()));
        scenario.note = format!("{from} minimised: {what}");
    }
    // Require the same number of effective faults, so that the scenario fails if its faults stop having an effect.
    scenario.expect.min_faults = Some(faults).filter(|n| *n > 0);
    scenario
}

/// Returns whether the scenario, serialised and parsed again, meets its expectations and is deterministic.
fn replays(scenario: &Scenario, goal: &Goal) -> bool {
    let Ok(read) = Scenario::parse(&scenario.name, &scenario.to_text()) else { return false };
    let mut planted = read.clone();
    planted.spec.mutant = goal.bug.clone().or(planted.spec.mutant);
    let digest = |s: &Scenario| seed_run::run(&s.spec, None, false).outcome.map(|o| o.digest);
    let fine = |s: &Scenario| findings::differences(s, &seed_run::run(&s.spec, None, false)).is_empty();
    digest(&read) == digest(scenario) && fine(&read) && fine(&planted) && digest(&planted) == digest(&planted)
}

fn describe_size(s: &Size) -> String {
    let count = |n: usize, what: &str| format!("{n} {what}{}", if n == 1 { "" } else { "s" });
    format!(
        "{}, {} ({} crashes or cuts), {} ({}), {} ms",
        count(s.servers, "server"),
        count(s.faults, "fault"),
        s.cuts,
        count(s.operations, "operation"),
        count(s.writes, "write"),
        s.ms
    )
}

/// The output of `--json`.
#[derive(Debug, Serialize)]
struct MinimiseJson<'a> {
    file: String,
    seed: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    mutant: Option<&'a str>,
    invariant: &'a str,
    before: Size,
    after: Size,
    runs: u64,
    seconds: f64,
    replays: bool,
}

impl Minimised {
    /// Returns the spec of the failing run, with the planted bug enabled if one causes the failure.
    #[must_use]
    pub fn failing(&self) -> RunSpec {
        let spec = &self.scenario.spec;
        seed_run::with_mutant(spec.clone(), self.bug.as_deref().or(spec.mutant.as_deref()))
    }

    /// Returns a human-readable summary of the minimisation.
    #[must_use]
    pub fn words(&self, file: &Path) -> String {
        let (seconds, runs) = (self.took.as_secs_f64(), self.runs);
        let mut out = format!("{}: {} in {seconds:.1} s and {runs} runs\n", self.scenario.name, self.invariant);
        let _ = writeln!(out, "  before  {}", describe_size(&self.before));
        let _ = writeln!(out, "  after   {}", describe_size(&self.after));
        let mutant = self.bug.as_ref().map_or_else(String::new, |id| format!(" --mutant {id}"));
        let _ = writeln!(out, "  replay  quorate sim replay {}{mutant}", file.display());
        out
    }

    fn json(&self, file: &Path) -> String {
        let line = MinimiseJson {
            file: file.display().to_string(),
            seed: self.scenario.spec.seed,
            mutant: self.bug.as_deref().or(self.scenario.spec.mutant.as_deref()),
            invariant: &self.invariant,
            before: self.before,
            after: self.after,
            runs: self.runs,
            seconds: self.took.as_secs_f64(),
            replays: self.replays,
        };
        format!("{}\n", serde_json::to_string(&line).unwrap_or_default())
    }
}

/// Returns the path of the minimised version of a scenario file: `NAME-min.json` in the same directory.
#[must_use]
pub(crate) fn minimised_path(file: &Path) -> PathBuf {
    file.with_file_name(format!("{}-min.json", name_of(file)))
}

/// Runs `quorate sim minimise`.
pub(crate) fn run(options: &Minimise) -> SimExit {
    let stop = Stop::on_signals();
    let from = match source::seed_or_file(&options.source, options.mutant.as_deref()) {
        Ok(from) => from,
        Err(e) => return usage(&e),
    };
    let file = options.out.clone().unwrap_or_else(|| minimised_path(Path::new(&from.name)));
    if let Err(e) = output::check_writable([file.as_path()]) {
        return usage(&e);
    }
    let bounds = Bounds { budget: options.budget, jobs: options.jobs, tell: true };
    let small = match minimise(&from, &name_of(&file), &bounds, &stop) {
        Ok(small) => small,
        Err(e) => return usage(&format!("{}: {e}", options.source)),
    };
    if !report::save_text(&small.scenario.to_text(), &file) {
        return SimExit::Usage;
    }
    print(&if options.json { small.json(&file) } else { small.words(&file) });
    for case in from.expect.reaches.iter().filter(|case| !small.scenario.expect.reaches.contains(case)) {
        eprintln!("note: {}: the smaller run does not reach {case}, so the file does not expect it", file.display());
    }
    if !small.replays {
        eprintln!("error: {}: replaying the minimised scenario does not reproduce the result", file.display());
        return SimExit::Determinism;
    }
    if stop.is_set() {
        eprintln!("interrupted: wrote the smallest failing run found so far");
        return SimExit::Stopped;
    }
    SimExit::Clean
}
