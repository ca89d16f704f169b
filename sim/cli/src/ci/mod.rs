//! Reports for continuous integration: JUnit XML, a Markdown summary and an HTML page.
//!
//! A campaign and a replay of scenario files are both turned into [`Results`], from which each format is written.

mod coverage;
mod html;
mod junit;
mod markdown;

use std::path::PathBuf;

use quorate_sim::report::exercised::rule_of;
use quorate_sim::report::plain_text;
use quorate_support::exit::SimExit;
use quorate_support::text::count;

use crate::args::Reports;
use crate::campaign::{Ended, Failure, Summary};
use crate::conclusion::Conclusion;
use crate::report;
use crate::twins::Totals;

/// The most failures that the Markdown and HTML reports describe. GitHub rejects a step summary above 1 MiB.
const MAX_DESCRIBED: usize = 50;

/// How a test case ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Status {
    Passed,
    /// No check failed, but some could not be made.
    PartlyChecked,
    Failed,
    /// The case could not be run, for example because its file is invalid.
    Error,
    Skipped,
}

/// One test case: a scenario file, a failing seed, or all passing seeds together.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) status: Status,
    /// The result in a word or two, such as `passed` or `violation Z5`.
    pub(crate) result: String,
    /// Why the case did not pass.
    pub(crate) message: String,
    /// The story of the run and any notes, as indented lines.
    pub(crate) details: String,
    /// The scenario file that reproduces the case.
    pub(crate) file: Option<PathBuf>,
    pub(crate) seconds: f64,
    pub(crate) longest_outage_ms: Option<u64>,
}

impl Case {
    pub(crate) fn new(name: impl Into<String>, status: Status, result: impl Into<String>) -> Self {
        let (name, result, message, details) = (name.into(), result.into(), String::new(), String::new());
        Self { name, status, result, message, details, file: None, seconds: 0.0, longest_outage_ms: None }
    }

    fn of_failure(failure: &Failure) -> Self {
        let (result, message) = describe_failure(&failure.verdict, &failure.invariant, failure.at_ms, &failure.text);
        Self {
            message,
            details: failure.story.clone(),
            file: failure.file.as_ref().map(PathBuf::from),
            ..Self::new(format!("seed {}", failure.seed), Status::Failed, result)
        }
    }

    pub(crate) const fn is_bad(&self) -> bool {
        matches!(self.status, Status::Failed | Status::Error)
    }

    /// Returns the message, the story and the command that repeats the case.
    fn full_text(&self) -> String {
        let repeat =
            self.file.as_ref().map(|file| format!("to repeat: quorate sim replay {}", report::shell_word(file)));
        let parts = [self.message.as_str(), self.details.as_str(), repeat.as_deref().unwrap_or_default()];
        parts.iter().flat_map(|part| part.lines()).map(plain_text).collect::<Vec<_>>().join("\n")
    }
}

/// Returns [`Case::result`] and [`Case::message`] for a failed run.
pub(crate) fn describe_failure(verdict: &str, invariant: &str, at_ms: i64, text: &str) -> (String, String) {
    match rule_of(invariant).filter(|_| invariant != verdict) {
        Some(rule) => (format!("{verdict} {invariant}"), format!("{invariant} ({rule}) at {at_ms} ms: {text}")),
        None => (verdict.to_owned(), text.to_owned()),
    }
}

/// The results of a campaign or of a replay.
#[derive(Debug)]
pub(crate) struct Results<'a> {
    /// The name of the test suite, such as `quorate sim fuzz`.
    pub(crate) title: String,
    /// The result in one line, such as `200 runs, 0 failed`.
    pub(crate) headline: String,
    pub(crate) exit: SimExit,
    pub(crate) cases: Vec<Case>,
    /// Whether each case is a scenario file. Otherwise the cases are those of a campaign.
    pub(crate) of_files: bool,
    pub(crate) totals: &'a Summary,
}

impl<'a> Results<'a> {
    /// Describes a finished campaign.
    pub(crate) fn of_campaign(totals: &'a Summary, exit: SimExit) -> Self {
        let faults = totals.fault_rows();
        let faults: String = faults.iter().map(|(label, text)| format!("\n{label}: {text}")).collect();
        let mut cases: Vec<Case> = totals.failures.iter().map(Case::of_failure).collect();
        let mut add = |name: &str, status, result: &str, message: String| {
            cases.push(Case { message, ..Case::new(name, status, result) });
        };
        let (worse, idle): (Vec<_>, Vec<_>) =
            totals.shortfalls.iter().cloned().partition(|text| quorate_sim::twins::is_about_twins(text));
        if !worse.is_empty() {
            add("twins", Status::Failed, "worse than the twins too often", worse.join("\n"));
        }
        if !idle.is_empty() {
            add("activity thresholds", Status::Failed, "too little activity", idle.join("\n") + &faults);
        }
        if !totals.missing.is_empty() {
            add("all shards", Status::Error, "incomplete", format!("no report covers {}", totals.missing.join(", ")));
        }
        if totals.ended == Ended::Stopped {
            add("remaining seeds", Status::Error, "interrupted", "a signal interrupted the campaign".into());
        }
        if totals.inconclusive > 0 {
            let message =
                format!("{} could not recover from faults beyond the fault model", count(totals.inconclusive, "run"));
            add("inconclusive seeds", Status::Skipped, "inconclusive", message);
        }
        let partly = totals.partly_checked() - totals.inconclusive;
        if partly > 0 {
            let message = totals.caveat().unwrap_or_else(|| format!("{} partly checked", count(partly, "run")));
            add("partly checked seeds", Status::PartlyChecked, Conclusion::PartlyChecked.words(), message);
        }
        if totals.fully_passed() > 0 {
            // The name is the same in every campaign, so that a CI server can show its history.
            let passed =
                format!("{} passed, of the seeds {}", count(totals.fully_passed(), "run"), totals.seeds_text());
            let details = format!("{passed}{faults}");
            cases.push(Case {
                details,
                seconds: totals.seconds,
                ..Case::new("passing seeds", Status::Passed, "passed")
            });
        }
        let scenario = totals.settings.scenario.as_ref().map(|scenario| format!(" {}", scenario.file));
        Self {
            title: format!("quorate sim fuzz{}", scenario.unwrap_or_default()),
            headline: format!("{}, {} failed", count(totals.runs, "run"), totals.failed()),
            exit,
            cases,
            of_files: false,
            totals,
        }
    }

    fn verdict(&self) -> &'static str {
        match self.exit {
            SimExit::Clean if !self.of_files => self.totals.conclusion().words(),
            SimExit::Clean if self.cases.iter().any(|case| case.status == Status::PartlyChecked) => {
                Conclusion::PartlyChecked.words()
            }
            SimExit::Clean => Conclusion::Passed.words(),
            SimExit::Stopped => "interrupted",
            _ => Conclusion::Failed.words(),
        }
    }

    /// Returns the main figures as labels and texts.
    fn figures(&self) -> Vec<(&'static str, String)> {
        let totals = self.totals;
        let mut rows = Vec::new();
        if !self.of_files {
            rows.push(("seeds", totals.seeds_text()));
            let (passed, partly, failed) = (totals.fully_passed(), totals.partly_checked(), totals.failed());
            let runs = format!(
                "{passed} passed, {partly} partly checked ({} inconclusive), {failed} failed",
                totals.inconclusive
            );
            rows.push(("runs", runs));
        }
        rows.extend(totals.caveat().map(|caveat| ("partly checked", caveat)));
        let simulated = totals.virtual_ms.sum as f64 / 1000.0;
        rows.push(("time", format!("{simulated:.0} s simulated in {:.1} s", totals.seconds)));
        let (commits, changes) =
            (count(totals.commits.sum, "commit"), count(totals.leader_changes.sum, "leader change"));
        rows.push(("activity", format!("{commits}, {changes}")));
        rows.extend(totals.service.rows(!self.of_files));
        rows.extend(totals.fault_rows());
        rows.extend(totals.settings.mutant.clone().map(|id| ("planted bug", id)));
        rows.extend(totals.twins.iter().flat_map(Totals::summary));
        rows.push(("version", totals.settings.version.clone()));
        rows
    }

    /// Writes the requested reports. On failure, prints an error and returns `false`.
    pub(crate) fn write(&self, reports: &Reports) -> bool {
        let written = [
            reports.junit.as_ref().map(|file| report::save_text(&junit::document(self), file)),
            reports.markdown.as_ref().map(|file| report::save_text(&markdown::document(self), file)),
            reports.html_report.as_ref().map(|file| report::save_text(&html::document(self, file), file)),
        ];
        !written.contains(&Some(false))
    }
}

/// Escapes text for XML and HTML, in elements and in attributes. XML cannot represent most control characters at all.
fn escape(text: &str) -> String {
    let lines: Vec<_> = text.split('\n').map(plain_text).collect();
    lines.join("\n").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
