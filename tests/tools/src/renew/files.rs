//! Finds the scenario files that no longer prove anything, and runs that can take their place.

use std::path::{Path, PathBuf};

use quorate_core::mutant::Planted;
use quorate_sim::scenario::{Expect, Scenario};
use quorate_sim::search::variants::{control, variant};
use quorate_sim_cli::freeze::name_of;
use quorate_sim_cli::minimise::{Bounds, minimise};
use quorate_sim_cli::seed_run::{self, RunResult};
use quorate_sim_cli::{findings, source, suite};
use quorate_support::exit::SimExit;
use quorate_support::process::thread_cpu;

use super::{Renewal, SCENARIOS};
use crate::catalogue::{self, Row};

/// The directory of the files that say nothing more than that a planted bug is detected.
const GENERATED: &str = "mutants";

/// Reads the scenario files at or below `paths`.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Scenario)>, String> {
    let mut files: Vec<PathBuf> = paths.iter().filter(|path| !path.is_dir()).cloned().collect();
    paths.iter().filter(|path| path.is_dir()).try_for_each(|path| suite::collect(path, &mut files))?;
    files.retain(|file| !file.ends_with("schema.json"));
    files.sort();
    files.dedup();
    let list: Result<Vec<_>, _> =
        files.into_iter().map(|file| Ok((file.clone(), source::file(&file, None)?))).collect();
    list.and_then(|list| if list.is_empty() { Err("there are no scenario files".into()) } else { Ok(list) })
}

/// Why a scenario is not what its file says.
enum Flaw {
    Stale(String),
    /// The run fails without a planted bug, which is a finding.
    Failure(Box<RunResult>),
}

fn check_bugs(scenario: &Scenario) -> Result<(), Flaw> {
    scenario.expect.mutants.keys().filter(|_| cfg!(feature = "mutants")).try_for_each(|bug| {
        let outcome = seed_run::run(&scenario.planted(bug), None, false).outcome;
        match outcome.and_then(|outcome| scenario.differences_with(bug, &outcome)) {
            Some(differences) => differences.first().map_or(Ok(()), |first| Err(Flaw::Stale(first.to_string()))),
            None => Err(Flaw::Stale(format!("the simulator panics with {bug} planted"))),
        }
    })
}

fn check_run(scenario: &Scenario) -> Result<(), Flaw> {
    let ran = seed_run::run(&scenario.spec, None, false);
    if ran.failed() && ran.verdict != scenario.expect.verdict && scenario.spec.mutant.is_none() {
        return Err(Flaw::Failure(ran.into()));
    }
    let idle = ran.outcome.iter().flat_map(|outcome| scenario.idle(outcome));
    let unmet: Vec<_> = findings::differences(scenario, &ran).into_iter().chain(idle).map(|d| d.to_string()).collect();
    if !unmet.is_empty() {
        return Err(Flaw::Stale(unmet.join("; ")));
    }
    let (control, lacks) = control(&scenario.spec);
    let is_reached = || scenario.expect.unreached(&seed_run::run(&control, None, false).triggers).is_empty();
    match !scenario.expect.reaches.is_empty() && is_reached() {
        true => Err(Flaw::Stale(format!("expect.reaches: the run also reaches these cases without its {lacks}"))),
        false => Ok(()),
    }
}

/// Says why a scenario proves less than it claims, if it does. Its planted bugs are tried if this build has them.
#[must_use]
pub fn flaw(scenario: &Scenario) -> Option<String> {
    Some(match check_run(scenario).and_then(|()| check_bugs(scenario)).err()? {
        Flaw::Stale(why) => format!("{why}; run `cargo tools-planted renew`"),
        Flaw::Failure(ran) => format!("{}: {}", ran.verdict, ran.violation.map(|v| v.text).unwrap_or_default()),
    })
}

impl Renewal<'_> {
    /// Counts from 0 until the budget is used up.
    fn attempts(&self) -> impl Iterator<Item = u64> {
        let until = thread_cpu() + self.options.budget;
        (0..).take_while(move |_| thread_cpu() < until && !self.stop.is_set())
    }

    /// Returns the text of a candidate for `file`, if a reader of that text finds no flaw.
    fn accept(&self, file: &Path, mut candidate: Scenario) -> Option<String> {
        let name = name_of(file);
        // The file's name serves as the scenario's, and the file is maintained with the code.
        (candidate.name, candidate.version, candidate.binary) = Default::default();
        let text = candidate.to_text();
        let read = Scenario::parse(&name, &text).ok()?;
        match check_bugs(&read).and_then(|()| check_run(&read)) {
            Ok(()) => return Some(text),
            Err(Flaw::Failure(ran)) => self.save_failure(&ran, &name),
            Err(Flaw::Stale(_)) => {}
        }
        None
    }

    pub(super) fn renew_file(&self, file: &Path, scenario: &Scenario) {
        let why = match check_run(scenario).and_then(|()| check_bugs(scenario)) {
            Ok(()) => return,
            Err(Flaw::Failure(ran)) => return self.save_failure(&ran, &scenario.name),
            Err(Flaw::Stale(why)) => why,
        };
        let vary = |n| {
            let mut candidate = scenario.clone();
            candidate.spec = variant(&scenario.spec, n);
            self.accept(file, candidate)
        };
        if let Some(text) = self.attempts().find_map(vary) {
            return self.write(file, &text, "varied", &why);
        }
        let rows: Vec<_> = catalogue::rows().filter(|row| scenario.expect.mutants.contains_key(&row.id)).collect();
        let is_generated = file.parent().is_some_and(|directory| directory.ends_with(GENERATED));
        let replacement = match rows[..] {
            [row] if is_generated => self.find_seed(file, row, &scenario.expect),
            _ => None,
        };
        match replacement {
            Some(text) => self.write(file, &text, "replaced", &why),
            None if self.stop.is_set() => {}
            None => self.tell(file, "stale", &format!("{why}; edit the file, or raise --budget"), SimExit::Unexpected),
        }
    }

    pub(super) fn add_file(&self, row: &Row) {
        let words = Planted::by_id(&row.id).map(|bug| format!("{bug:?}")).unwrap_or_default();
        let words = words.chars().flat_map(|c| c.is_uppercase().then_some('-').into_iter().chain(c.to_lowercase()));
        let file = format!("{SCENARIOS}/{GENERATED}/{}-detects{}.json", row.id, String::from_iter(words));
        let file = Path::new(&file);
        match self.find_seed(file, row, &Expect::default()) {
            Some(text) => self.write(file, &text, "added", &format!("{} had no file", row.id)),
            None if self.stop.is_set() => {}
            None => {
                self.tell(file, "stale", "no seed was found; write the file, or raise --budget", SimExit::Unexpected)
            }
        }
    }

    /// Returns the text of a minimised seed that detects the bug, and that reaches the cases in `expect`.
    fn find_seed(&self, file: &Path, row: &Row, expect: &Expect) -> Option<String> {
        let name = name_of(file);
        // A file that is not named after the bug is about the invariants that it lists.
        let fits = |invariant: &str| match expect
            .mutants
            .get(&row.id)
            .filter(|_| !name.starts_with(&format!("{}-", row.id)))
        {
            Some(listed) => listed.iter().any(|id| id == invariant),
            None => row.expects(invariant),
        };
        self.attempts().find_map(|seed| {
            let ran = seed_run::run(&seed_run::spec_of(seed, Some(&row.id)).ok()?, None, false);
            let invariant = ran.violation.as_ref().filter(|v| ran.failed() && fits(v.invariant))?.invariant;
            let bounds = Bounds { budget: self.options.budget, jobs: 1, tell: false };
            let mut small = minimise(&ran.scenario(&name), &name, &bounds, &self.stop).ok()?.scenario;
            small.note =
                format!("Minimised from seed {seed}. Planted bug {} violates {invariant}: {}.", row.id, row.mutation);
            small.expect.reaches = expect.reaches.clone();
            small.expect.mutants.contains_key(&row.id).then(|| self.accept(file, small))?
        })
    }
}
