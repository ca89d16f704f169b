//! Formats the result of a run as JSON or text, and writes scenario files.

use std::fmt::Write as _;
use std::path::Path;

use quorate_sim::check::coverage::Reached;
use quorate_sim::check::trigger::TriggerKind;
use quorate_sim::report::plain_text;
use quorate_sim::report::story::Story;
use quorate_sim::scenario::Scenario;
use quorate_sim::twins::Comparison;
use serde::Serialize;

use crate::conclusion::{Conclusion, beyond_fault_model, unchecked};
use crate::seed_run::{CHECKED_OUTSIDE_FAULT_MODEL, RunResult, UNEXPECTED};

/// The JSON object that reports one run.
#[derive(Debug, Serialize)]
pub struct RunJson<'a> {
    seed: u64,
    verdict: &'a str,
    /// Unlike the verdict, this also covers the file's expectations and what could not be checked.
    result: Conclusion,
    /// What could not be checked, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    unchecked: Option<String>,
    /// The run digest, which is the same for a given seed on every machine, and in every build of one version.
    digest: Option<String>,
    commits: u64,
    leader_changes: u64,
    faults_effective: u64,
    messages: u64,
    client_messages: u64,
    replies: u64,
    end_ms: i64,
    /// Whether the run missed a liveness deadline after disk faults and was given more healed servers.
    widened: bool,
    /// Present if the faults exceeded the fault model, so that the verdict covers only a few invariants.
    #[serde(skip_serializing_if = "Option::is_none")]
    outside_fault_model: Option<OutsideFaultModel<'a>>,
    /// The number of distinct states reached, if state coverage was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    tuples: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    invariant: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mutant: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    /// For a replay, the differences from the file's expectations.
    #[serde(skip_serializing_if = "Option::is_none")]
    differences: Option<Vec<String>>,
    /// For a replay, the listed faults that had no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_faults: Option<Vec<String>>,
    /// For a replay, notes about the file, such as tolerated differences.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cases: Option<Vec<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    twins: Option<&'a Comparison>,
    story: &'a Story,
    /// Whether the story's count of lost writes is complete.
    lost_writes_known: bool,
}

/// What a verdict means for a run whose faults exceeded the fault model.
#[derive(Debug, Serialize)]
struct OutsideFaultModel<'a> {
    reason: &'a str,
    /// The number of acknowledged writes that were lost.
    lost_writes: u64,
    /// The invariants that were checked from then on.
    checked: [&'static str; 3],
}

impl<'a> OutsideFaultModel<'a> {
    fn of(ran: &'a RunResult) -> Option<Self> {
        let reason = beyond_fault_model(ran)?;
        Some(Self { reason, lost_writes: ran.story.writes.lost, checked: CHECKED_OUTSIDE_FAULT_MODEL })
    }
}

/// The findings that a replay reports in addition to the result of its run.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The differences from the file's expectations.
    pub differences: Vec<String>,
    /// The faults listed in the file that had no effect.
    pub idle_faults: Vec<String>,
    /// Notes about the file, such as tolerated differences.
    pub note: Option<String>,
}

/// Returns the result of a run as one line of JSON, including the newline.
pub(crate) fn json(
    ran: &RunResult,
    file: Option<&Path>,
    replayed: Option<Replayed>,
    twins: Option<&Comparison>,
) -> String {
    let cases = ran.triggers.iter().filter(|(kind, ..)| *kind == TriggerKind::Case).map(|(_, name, _)| name);
    let cases = replayed.is_some().then(|| cases.collect());
    let (differences, idle_faults, note) =
        replayed.map_or((None, None, None), |r| (Some(r.differences), Some(r.idle_faults), r.note));
    let (o, v) = (ran.outcome.as_ref(), ran.violation.as_ref());
    let line = RunJson {
        seed: ran.seed,
        verdict: ran.verdict,
        result: Conclusion::of(ran, differences.as_ref().is_some_and(|missed| !missed.is_empty())),
        unchecked: unchecked(ran),
        digest: o.map(|o| format!("{:#018x}", o.digest)),
        commits: o.map_or(0, |o| o.commits),
        leader_changes: o.map_or(0, |o| o.leader_changes),
        faults_effective: o.map_or(0, |o| o.faults_effective),
        messages: o.map_or(0, |o| o.messages),
        client_messages: o.map_or(0, |o| o.client_messages),
        replies: o.map_or(0, |o| o.replies),
        end_ms: o.map_or(0, |o| o.end_ms),
        widened: o.is_some_and(|o| o.widened),
        outside_fault_model: OutsideFaultModel::of(ran),
        tuples: o.and_then(|o| o.reached.as_ref()).map(Reached::count),
        invariant: v.map(|v| v.invariant),
        at_ms: v.map(|v| v.at_ms),
        server: v.and_then(|v| v.node).map(|n| n + 1),
        text: v.map(|v| v.text.as_str()),
        mutant: ran.spec.mutant.as_deref(),
        file: file.map(|f| f.display().to_string()),
        differences,
        idle_faults,
        note,
        cases,
        twins,
        story: &ran.story,
        lost_writes_known: ran.story.knows_lost_writes(),
    };
    quorate_support::text::json(&line) + "\n"
}

/// Returns the result of a run as human-readable text: the verdict, the story and any violation.
/// `name` is that of its scenario, and `missed` says whether it missed an expectation.
pub(crate) fn text(name: Option<&str>, ran: &RunResult, missed: bool, file: Option<&Path>) -> String {
    let name = name.map(|name| format!("{}, ", plain_text(name))).unwrap_or_default();
    let mut out = format!("{}: {name}seed {}", Conclusion::of(ran, missed).words(), ran.seed);
    if ran.failed() && ran.verdict != UNEXPECTED {
        let _ = write!(out, ", {}", ran.verdict);
    } else if missed || ran.failed() {
        out += ", not as expected";
    }
    if let Some(o) = &ran.outcome {
        let _ = write!(
            out,
            ", digest {:#018x}, {} commits, {} leader changes, {} faults, {} messages in {} virtual ms ({} ms real)",
            o.digest,
            o.commits,
            o.leader_changes,
            o.faults_effective,
            o.messages,
            o.end_ms,
            ran.took.as_millis()
        );
        if let Some(reached) = &o.reached {
            let _ = write!(out, ", {} states covered", reached.count());
        }
    }
    out.extend(unchecked(ran).map(|why| format!("; {why}")));
    out.push('\n');
    if ran.outcome.is_some() {
        let _ = write!(out, "{}", ran.story);
    }
    if let Some(v) = &ran.violation {
        let _ = write!(out, "  {} at {} ms", v.invariant, v.at_ms);
        if let Some(node) = v.node {
            let _ = write!(out, ", server {}", node + 1);
        }
        let _ = writeln!(out, ": {}", plain_lines(&v.text));
    }
    if let Some(file) = file {
        let _ = writeln!(out, "  to repeat: quorate sim replay {}", shell_word(file));
    }
    out
}

/// Escapes the control characters in a text, except for its line breaks.
pub(crate) fn plain_lines(text: &str) -> String {
    text.split('\n').map(plain_text).collect::<Vec<_>>().join("\n")
}

/// Formats a path as one word of a shell command.
pub(crate) fn shell_word(file: &Path) -> String {
    let name = file.display().to_string();
    let is_plain = name.chars().all(|c| c.is_alphanumeric() || "/._-+,:=@".contains(c));
    if is_plain { name } else { format!("'{}'", plain_text(&name).replace('\'', r"'\''")) }
}

/// Writes a scenario file. On failure, prints an error and returns `false`.
pub fn save(scenario: &Scenario, file: &Path) -> bool {
    save_text(&scenario.to_text(), file)
}

/// Writes a file, creating its directory if needed. On failure, prints an error and returns `false`.
pub fn save_text(text: &str, file: &Path) -> bool {
    let made = file.parent().map_or(Ok(()), std::fs::create_dir_all);
    match made.and_then(|()| std::fs::write(file, text)) {
        Ok(()) => true,
        Err(e) => {
            eprintln!("error: cannot write {}: {e}", file.display());
            false
        }
    }
}

/// Writes a file so that a failure leaves its old contents, which may be the only copy.
pub(crate) fn replace(file: &Path, text: &str) -> std::io::Result<()> {
    let Ok(old) = std::fs::metadata(file).map(|old| old.is_file().then_some(old)) else {
        file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        return std::fs::write(file, text);
    };
    let Some(old) = old else { return std::fs::write(file, text) };
    let file = file.canonicalize()?;
    let temporary = file.with_extension(format!("{}.tmp", std::process::id()));
    let written = std::fs::write(&temporary, text)
        .and_then(|()| std::fs::set_permissions(&temporary, old.permissions()))
        .and_then(|()| std::fs::rename(&temporary, &file));
    written.inspect_err(|_| _ = std::fs::remove_file(&temporary))
}
