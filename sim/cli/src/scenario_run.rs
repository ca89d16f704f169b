//! Replays one scenario file and compares the run with what the file expects.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use quorate_sim::report::plain_text;
use quorate_sim::report::story::duration_text;
use quorate_sim::scenario::{Difference, Locator};
use quorate_support::exit::SimExit;

use crate::args::Replay;
use crate::ci::{Case, Status, describe_failure};
use crate::seed_run::{self, RunResult, UNEXPECTED};
use crate::shown::run_with_output;
use crate::{findings, report, source};

/// The result of replaying a scenario file. Differences and notes start with their position in the file.
#[derive(Debug)]
pub(crate) struct ScenarioRun {
    file: PathBuf,
    name: String,
    pub(crate) ran: RunResult,
    differences: Vec<String>,
    idle_faults: Vec<String>,
    notes: Vec<String>,
    diagram_written: bool,
}

impl ScenarioRun {
    /// Runs the scenario in `bytes`, which were read from `file`. Fails if they are not a valid scenario.
    pub(crate) fn new(file: &Path, bytes: &[u8], options: &Replay) -> Result<Self, String> {
        let (scenario, text) = source::read(file, bytes, options.mutant.as_deref())?;
        let locator = Locator::new(&file.display().to_string(), text);
        let place = |d: Difference| locator.problem(d.field, d.what).to_string();
        let spec = &scenario.spec;
        let (ran, diagram_written) = run_with_output(spec, &scenario.name, Some(file), &options.shown, |shown| {
            seed_run::run_with_options(spec, shown)
        });
        let is_tolerated = |difference: &Difference| {
            !options.strict
                && ran.outcome.as_ref().is_some_and(|o| scenario.tolerates(difference, o, seed_run::binary()))
        };
        let (tolerated, differences): (Vec<_>, Vec<_>) =
            findings::differences(&scenario, &ran).into_iter().partition(is_tolerated);
        let tolerated = tolerated
            .into_iter()
            .map(|d| format!("{} (this depends on the build; --strict makes it a failure)", place(d)));
        Ok(Self {
            file: file.into(),
            name: scenario.name.clone(),
            differences: differences.into_iter().map(place).collect(),
            idle_faults: ran.outcome.iter().flat_map(|outcome| scenario.idle(outcome)).map(place).collect(),
            notes: scenario.other_version().map(place).into_iter().chain(tolerated).collect(),
            ran,
            diagram_written,
        })
    }

    pub(crate) fn exit(&self) -> SimExit {
        let expected = if self.differences.is_empty() { SimExit::Clean } else { SimExit::Unexpected };
        let written = if self.diagram_written { SimExit::Clean } else { SimExit::Usage };
        SimExit::of(self.ran.verdict).worse(expected).worse(written)
    }

    pub(crate) fn json(&self) -> String {
        let note = (!self.notes.is_empty()).then(|| self.notes.join("\n"));
        let replayed =
            report::Replayed { differences: self.differences.clone(), idle_faults: self.idle_faults.clone(), note };
        report::json(&self.ran, self.ran.spec.mutant.as_deref(), Some(&self.file), Some(replayed))
    }

    /// Returns the result with the story of the run.
    pub(crate) fn text(&self) -> String {
        format!("{}: {}{}", plain_text(&self.name), report::text(&self.ran, None), self.comparison())
    }

    /// Returns one line if the file passed, and the whole result otherwise.
    pub(crate) fn brief_text(&self) -> String {
        let file = plain_text(&self.file.display().to_string()).into_owned();
        if self.exit() != SimExit::Clean {
            return format!("{file}: {}{}", report::text(&self.ran, None), self.comparison());
        }
        let story = &self.ran.story;
        let outage = match story.outages.len() {
            0 => "no outage".into(),
            _ => format!("longest outage {}", duration_text(story.longest_outage_ms)),
        };
        let (verdict, writes, caveat) = (self.ran.verdict, story.writes, report::caveat(story));
        format!(
            "{file}: {verdict}, {outage}, {} writes acknowledged, {} lost{caveat}\n",
            writes.acknowledged, writes.lost
        )
    }

    fn comparison(&self) -> String {
        let mut out = if self.differences.is_empty() { "  as expected\n".into() } else { String::new() };
        for difference in &self.differences {
            let _ = writeln!(out, "  not as expected: {}", plain_text(difference));
        }
        for note in self.idle_faults.iter().chain(&self.notes) {
            let _ = writeln!(out, "  note: {}", plain_text(note));
        }
        out
    }

    pub(crate) fn case(&self) -> Case {
        let ran = &self.ran;
        let (status, (result, message)) = match ran.violation.as_ref().filter(|_| ran.failed()) {
            Some(v) => (Status::Failed, describe_failure(ran.verdict, v.invariant, v.at_ms, &v.text)),
            None if self.differences.is_empty() => (Status::Passed, (ran.verdict.into(), String::new())),
            None => (Status::Failed, (UNEXPECTED.into(), self.differences.join("\n"))),
        };
        let comparison = if result == UNEXPECTED { String::new() } else { self.comparison() };
        Case {
            message,
            details: format!("{}{comparison}", ran.story),
            file: Some(self.file.clone()),
            seconds: ran.took.as_secs_f64(),
            longest_outage_ms: (!ran.story.outages.is_empty()).then_some(ran.story.longest_outage_ms),
            ..Case::new(self.file.display().to_string(), status, result)
        }
    }
}
