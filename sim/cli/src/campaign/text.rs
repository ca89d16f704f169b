//! A campaign as text: the few lines of its result, and the tables that options ask for.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate_sim::report::plain_text;
use quorate_support::exit::SimExit;
use quorate_support::text::count;

use super::{Failure, Summary};
use crate::conclusion::Conclusion;
use crate::twins::Totals;

/// The most faults without an effect that are named. A frozen run can have hundreds.
const MAX_IDLE_STEPS: usize = 5;

type Row = (&'static str, String);

fn lines(rows: &[Row]) -> String {
    let width = rows.iter().map(|(label, _)| label.len()).fold(9, usize::max);
    rows.iter().map(|(label, text)| format!("  {label:<width$} {}\n", plain_text(text))).collect()
}

/// Names a key of [`Summary::faults`]. Two variants of a fault are counted separately, so they get their key too.
pub(crate) fn fault_label(kind: &str) -> String {
    let variant = match kind {
        "torn-write" => " (torn)",
        "restart-if-running" => " (if_running)",
        _ => "",
    };
    format!("{}{variant}", quorate_sim::spec::fault_name(kind))
}

impl Summary {
    /// Says whether the campaign passed, what failed, what clients lost, and which listed faults had no effect.
    pub(crate) fn result_text(&self, colour: bool) -> String {
        let (words, tint) = match self.conclusion() {
            _ if self.exit == SimExit::Stopped as u8 => ("interrupted", 39),
            conclusion @ Conclusion::Failed => (conclusion.words(), 31),
            conclusion @ Conclusion::Passed => (conclusion.words(), 32),
            conclusion @ Conclusion::PartlyChecked => (conclusion.words(), 39),
        };
        let mut out = if colour { format!("\x1b[{tint}m{words}\x1b[0m") } else { words.into() };
        let _ = write!(out, ": {}, {} failed", count(self.runs, "run"), self.failed());
        out.extend(self.settings.twice.then(|| format!(", {} nondeterministic", self.nondeterministic)));
        let _ = write!(out, "; {} passed, {} partly checked", self.fully_passed(), self.partly_checked());
        let _ = writeln!(out, ", {:.1} s", self.seconds);

        let mut rows = self.failure_rows();
        rows.extend(self.service.rows(true));
        rows.extend(self.fault_rows());
        rows.extend(self.caveat().map(|caveat| ("note", caveat)));
        rows.extend(self.twins.iter().flat_map(Totals::summary));
        out + &lines(&rows)
    }

    /// Returns a row for each way in which runs failed, and for each other reason why the campaign did.
    fn failure_rows(&self) -> Vec<Row> {
        let mut groups: BTreeMap<String, (&Failure, u64)> = BTreeMap::new();
        for failure in &self.failures {
            let name = match failure.expectation() {
                Some(field) => format!("missed {field}"),
                None if failure.verdict == failure.invariant => failure.verdict.clone(),
                None => format!("{} {}", failure.verdict, failure.invariant),
            };
            groups.entry(name).or_insert((failure, 0)).1 += 1;
        }
        let runs = groups.into_iter().map(|(name, (first, runs))| {
            let file = first.file.as_deref().unwrap_or("no file");
            format!("{name} in {}, first with seed {}: {file}", count(runs, "run"), first.seed)
        });
        let missing = self.missing.iter().map(|part| format!("no report covers {part}"));
        runs.chain(self.shortfalls.iter().cloned()).chain(missing).map(|text| ("failure", text)).collect()
    }

    /// Returns the number of faults that took effect, and the listed ones that never did.
    pub(crate) fn fault_rows(&self) -> Vec<Row> {
        let mut total = format!("{} took effect", self.faults_effective.sum);
        let idle = self.idle_steps.as_deref().filter(|_| self.finished_runs() > 0);
        match idle.map(<[_]>::len) {
            None => {}
            Some(0) => total += ", and each listed fault did in some run",
            Some(never) => total += &format!(", but {} never did", count(never as u64, "listed fault")),
        }
        let named = idle.into_iter().flatten().take(MAX_IDLE_STEPS).map(|step| ("no effect", step.text.clone()));
        [("faults", total)].into_iter().chain(named).collect()
    }

    /// Returns the kinds of run, and the rules, knobs and exceptions that none of them triggered.
    pub(crate) fn trigger_rows(&self) -> Vec<Row> {
        let kinds: Vec<String> = self.kinds.iter().map(|(kind, runs)| format!("{runs} {kind}")).collect();
        let mut rows = vec![("kinds of run", kinds.join(", "))];
        for (label, counts) in [("rules", &self.rules), ("knobs", &self.knobs), ("exceptions", &self.exceptions)] {
            let never: Vec<&str> = counts.iter().filter(|(_, count)| **count == 0).map(|(name, _)| &**name).collect();
            let list = if never.is_empty() { String::new() } else { format!("; never: {}", never.join(", ")) };
            let text = format!("{} of {} triggered{list}", counts.len() - never.len(), counts.len());
            rows.extend((!counts.is_empty()).then_some((label, text)));
        }
        rows.retain(|(_, text)| !text.is_empty());
        rows
    }

    /// Returns what the runs triggered, their activity, and the faults that took effect.
    pub(crate) fn coverage_table(&self) -> String {
        let mut out = format!("coverage:\n{}", lines(&self.trigger_rows()));
        let _ = writeln!(out, "  {:<22} {:>14} {:>10} {:>12}", "per run", "total", "min", "mean");
        for (what, a) in [
            ("commits", self.commits),
            ("leader changes", self.leader_changes),
            ("effective faults", self.faults_effective),
            ("reads checked", self.reads),
            ("writes checked", self.writes),
            ("quorum messages", self.messages),
            ("virtual ms", self.virtual_ms),
        ] {
            let _ = writeln!(out, "  {what:<22} {:>14} {:>10} {:>12.1}", a.sum, a.min, a.mean);
        }
        let _ = writeln!(out, "  {:<22} {:>14} {:>10}", "fault", "took effect", "in runs");
        let faults: BTreeMap<_, _> = self.faults.iter().map(|(kind, count)| (fault_label(kind), count)).collect();
        for (name, count) in faults {
            let _ = writeln!(out, "  {:<22} {:>14} {:>10}", plain_text(&name), count.effective, count.runs);
        }
        out + &self.twins_by_fault.table()
    }

    /// Returns a table of how often the model checked each operation: the successes first, then each error code.
    #[must_use]
    pub(crate) fn operations_table(&self) -> String {
        let mut out = format!("  {:<40} {:>10}  errors\n", "operation checked", "ok");
        for (name, counts) in &self.operations {
            let _ = write!(out, "  {name:<40} {:>10} ", counts.get(&0).copied().unwrap_or(0));
            for (err, count) in counts.iter().rev().filter(|(err, _)| **err != 0) {
                let _ = write!(out, " {err}: {count}");
            }
            out.push('\n');
        }
        let all: u64 = self.operations.values().flat_map(BTreeMap::values).sum();
        let _ = writeln!(out, "  {all} checks in total, covering {} kinds of operation", self.operations.len());
        out
    }
}
