//! `quorate sim freeze`: turns a seed or scenario into a self-contained scenario with every fault and operation listed.

use std::path::Path;

use quorate_sim::scenario::Scenario;
use quorate_sim::scenario::freeze::freeze;
use quorate_support::exit::SimExit;
use quorate_support::output::print;
use quorate_support::output::{self, usage};
use serde::Serialize;

use crate::args::Freeze;
use crate::seed_run::{self, RunResult};
use crate::{report, source};

/// The output of `--json`.
#[derive(Debug, Serialize)]
struct FreezeJson<'a> {
    file: String,
    seed: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    mutant: Option<&'a str>,
    verdict: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    invariant: Option<&'a str>,
    faults: usize,
    operations: usize,
    digest: String,
    frozen_digest: String,
    same: bool,
}

/// A scenario without random generators, with the original run and a verification run.
#[derive(Debug)]
pub struct Frozen {
    /// The frozen scenario.
    pub scenario: Scenario,
    /// The original run, which used the generators.
    pub first: RunResult,
    /// The run of the frozen scenario.
    pub again: RunResult,
}

impl Frozen {
    /// Freezes a scenario. Returns `None` if a run panicked without producing an outcome.
    #[must_use]
    pub fn new(from: &Scenario) -> Option<Self> {
        let mut spec = from.spec.clone();
        spec.checks.twice = false;
        let first = seed_run::run(&spec, None, true);
        let mut frozen = freeze(&spec, first.outcome.as_ref()?);
        // The verification runs what a reader of the written file gets.
        let text = Scenario::found(&from.name, frozen.clone(), first.outcome.as_ref()?).to_text();
        let read = Scenario::parse(&from.name, &text).map_or_else(|_| frozen.clone(), |read| read.spec);
        let again = seed_run::run(&read, None, false);
        frozen.checks.twice = from.spec.checks.twice;
        let mut scenario = Scenario::found(&from.name, frozen, again.outcome.as_ref()?);
        (scenario.note, scenario.binary) = (from.note.clone(), seed_run::binary());
        if scenario.note.is_empty() {
            scenario.note = again.violation.as_ref().map(|v| v.text.clone()).unwrap_or_default();
        }
        let found = std::mem::replace(&mut scenario.expect, from.expect.clone());
        let expect = &mut scenario.expect;
        (expect.verdict, expect.invariant) = (found.verdict, found.invariant);
        (expect.before_tick, expect.trace_hash) = (found.before_tick, found.trace_hash);
        if from.spec.mutant.is_some() {
            scenario.expect.mutants.clear();
        }
        // The frozen list has the operations in the order in which they were sent, and lacks those that never were.
        let positions = &first.outcome.as_ref()?.results.recorded;
        let answers = from.expect.answers.iter().filter_map(|(i, answer)| Some((*positions.get(i)?, answer.clone())));
        scenario.expect.answers = answers.collect();
        Some(Self { scenario, first, again })
    }

    fn digests(&self) -> [Option<u64>; 2] {
        [&self.first, &self.again].map(|ran| ran.outcome.as_ref().map(|o| o.digest))
    }

    /// Returns whether the original and the frozen run have the same run digest.
    #[must_use]
    pub fn is_same(&self) -> bool {
        let [first, again] = self.digests();
        first == again
    }
}

/// Runs `quorate sim freeze`.
pub(crate) fn run(options: &Freeze) -> SimExit {
    let mut from = match source::seed_or_file(&options.source, options.mutant.as_deref()) {
        Ok(from) => from,
        Err(e) => return usage(&e),
    };
    if let Err(e) = output::check_writable([options.out.as_path()]) {
        return usage(&e);
    }
    from.name = name_of(&options.out);
    let Some(frozen) = Frozen::new(&from) else {
        return usage(&format!("cannot freeze {}: the run panicked without producing an outcome", options.source));
    };
    let text = frozen.scenario.to_text();
    if let Err(problem) = Scenario::parse(&from.name, &text) {
        return usage(&format!("cannot freeze {}: {}: {}", options.source, problem.field, problem.what));
    }
    if !report::save_text(&text, &options.out) {
        return SimExit::Usage;
    }
    let (file, spec) = (options.out.display(), &frozen.scenario.spec);
    let [first, again] = frozen.digests().map(|digest| format!("{:#018x}", digest.unwrap_or_default()));
    let (faults, operations) = (spec.faults.explicit.len(), spec.workload.explicit.len());
    if options.json {
        let line = FreezeJson {
            file: file.to_string(),
            seed: spec.seed,
            mutant: spec.mutant.as_deref(),
            verdict: frozen.again.verdict,
            invariant: frozen.again.violation.as_ref().map(|v| v.invariant),
            faults,
            operations,
            digest: first,
            frozen_digest: again,
            same: frozen.is_same(),
        };
        print(&format!("{}\n", serde_json::to_string(&line).unwrap_or_default()));
    } else {
        let same =
            if frozen.is_same() { format!("digest {first} as before") } else { format!("digest {again}, was {first}") };
        let verdict = frozen.again.verdict;
        print(&format!("{file}: {faults} faults, {operations} operations, {verdict}, {same}\n"));
    }
    if frozen.is_same() {
        return SimExit::Clean;
    }
    eprintln!("error: {file}: the frozen run differs from the original run; the file was written anyway");
    SimExit::Determinism
}

/// Returns the scenario name for a file, which is the file name without its extension.
#[must_use]
pub fn name_of(file: &Path) -> String {
    file.file_stem().map_or_else(|| "scenario".into(), |stem| stem.to_string_lossy().into_owned())
}
