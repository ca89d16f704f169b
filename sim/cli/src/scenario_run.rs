//! Replays one scenario file and compares the run with what the file expects.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use quorate_sim::observe::RunKind;
use quorate_sim::report::plain_text;
use quorate_sim::report::story::duration_text;
use quorate_sim::scenario::{Difference, Locator, Scenario};
use quorate_sim::spec::FaultKind;
use quorate_sim::twins::Comparison;
use quorate_support::exit::SimExit;

use crate::args::Replay;
use crate::ci::{Case, Status, describe_failure};
use crate::conclusion::{Conclusion, unchecked};
use crate::seed_run::{self, RunResult, UNEXPECTED};
use crate::shown::run_with_output;
use crate::{findings, report, source, twins};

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
    pub(crate) twins: Option<Comparison>,
}

/// Returns what the author of a file may not have intended, although the run does not fail.
fn notes(scenario: &Scenario, ran: &RunResult) -> impl Iterator<Item = Difference> + use<> {
    let note = |field: String, what: &str| Difference { field, what: what.into() };
    let loses = scenario.spec.faults.explicit.iter().position(|fault| fault.kind == FaultKind::Lose);
    let loses = loses.filter(|_| !scenario.spec.faults.hostile).map(|i| {
        let what = r#""lose" removes bytes from a connection; for lost packets that TCP repairs, use "packet-loss""#;
        note(format!("faults.explicit[{i}]"), what)
    });
    let lost = (ran.story.writes.lost > 0 && scenario.expect.lost_writes.is_none() && !ran.failed())
        .then(|| note("expect".into(), r#"acknowledged writes were lost; "lost_writes": 0 makes that a failure"#));
    let service = (scenario.spec.checks.service && scenario.spec.kind() != RunKind::Service).then(|| {
        let what = "steady service is checked only in a run with one fault, fast links and disks, and no throttle";
        note("checks.service".into(), what)
    });
    [scenario.other_version(), findings::unreached_rate(ran), loses, lost, service].into_iter().flatten()
}

impl ScenarioRun {
    /// Runs the scenario in `bytes`, which were read from `file`. Fails if they are not a valid scenario.
    pub(crate) fn new(file: &Path, bytes: &[u8], options: &Replay) -> Result<Self, String> {
        let (scenario, text) = source::read(file, bytes, options.mutant.as_deref())?;
        let locator = Locator::new(&file.display().to_string(), text);
        let place = |d: Difference| locator.problem(d.field, d.what).to_string();
        let spec = &scenario.spec;
        let compare = |ran: &RunResult| -> (Vec<_>, Vec<_>) {
            let is_tolerated = |difference: &Difference| {
                !options.strict
                    && ran.outcome.as_ref().is_some_and(|o| scenario.tolerates(difference, o, seed_run::binary()))
            };
            findings::differences(&scenario, ran).into_iter().partition(is_tolerated)
        };
        let twins = options.zookeeper.then(|| seed_run::twins_of(spec)).flatten();
        let misses = |ran: &RunResult| compare(ran).1.into_iter().map(place).collect();
        let (ran, diagram_written) =
            run_with_output(spec, &scenario.name, Some(file), &options.shown, false, misses, twins.as_ref());
        let (tolerated, differences) = compare(&ran);
        let tolerated = tolerated
            .into_iter()
            .map(|d| format!("{} (this depends on the build; --strict makes it a failure)", place(d)));
        Ok(Self {
            file: file.into(),
            name: scenario.name.clone(),
            differences: differences.into_iter().map(place).collect(),
            idle_faults: ran.outcome.iter().flat_map(|outcome| scenario.idle(outcome)).map(place).collect(),
            notes: notes(&scenario, &ran).map(place).chain(tolerated).collect(),
            ran,
            diagram_written,
            twins,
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
        report::json(&self.ran, Some(&self.file), Some(replayed), self.twins.as_ref())
    }

    /// Returns the result with the story of the run.
    pub(crate) fn text(&self) -> String {
        self.text_as(&self.name)
    }

    fn text_as(&self, name: &str) -> String {
        report::text(Some(name), &self.ran, !self.differences.is_empty(), None)
            + &self.twins_text()
            + &self.comparison()
    }

    fn twins_text(&self) -> String {
        self.twins.as_ref().map(twins::text).unwrap_or_default()
    }

    fn conclusion(&self) -> Conclusion {
        Conclusion::of(&self.ran, !self.differences.is_empty())
    }

    /// Returns the whole result if the file failed, and one line otherwise.
    pub(crate) fn brief_text(&self) -> String {
        let file = plain_text(&self.file.display().to_string()).into_owned();
        if self.exit() != SimExit::Clean {
            return self.text_as(&self.file.display().to_string());
        }
        let story = &self.ran.story;
        let outage = match story.outages.len() {
            0 => "no outage".into(),
            _ => format!("longest outage {}", duration_text(story.longest_outage_ms)),
        };
        let writes = || format!("{} writes acknowledged, {}", story.writes.acknowledged, story.lost_text());
        let writes = unchecked(&self.ran).unwrap_or_else(writes);
        format!("{}: {file}, {outage}, {writes}\n{}", self.conclusion().words(), self.twins_text())
    }

    fn comparison(&self) -> String {
        let is_expected = self.differences.is_empty() && self.conclusion() != Conclusion::PartlyChecked;
        let mut out = if is_expected { "  as expected\n".into() } else { String::new() };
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
            None if self.differences.is_empty() => {
                let status = if unchecked(ran).is_some() { Status::PartlyChecked } else { Status::Passed };
                (status, (self.conclusion().words().into(), unchecked(ran).unwrap_or_default()))
            }
            None => (Status::Failed, (UNEXPECTED.into(), self.differences.join("\n"))),
        };
        let comparison = if result == UNEXPECTED { String::new() } else { self.comparison() };
        Case {
            message,
            details: format!("{}{}{comparison}", ran.story, self.twins_text()),
            file: Some(self.file.clone()),
            seconds: ran.took.as_secs_f64(),
            longest_outage_ms: (!ran.story.outages.is_empty()).then_some(ran.story.longest_outage_ms),
            ..Case::new(self.file.display().to_string(), status, result)
        }
    }
}
