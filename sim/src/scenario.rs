//! Strict parsing and writing of JSON scenario files (docs/scenarios.md).
//!
//! A file holds a complete [`RunSpec`], a name and the expected outcome. A setting that a run cannot honour is never
//! ignored: it is an error that names the file, line, column and field. `upgrade` brings a stored file to
//! today's form, which `format` reads and writes.

mod bounds;
mod duplicates;
mod expectations;
mod format;
#[doc(hidden)]
pub mod freeze;
mod idle;
mod invariants;
mod json_position;
mod problem;
mod reaches;
mod script;
mod upgrade;
mod validate;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use expectations::{ExpectedAnswer, ExpectedZnode, Range};
pub use format::json_schema;
pub(crate) use format::{quiet_run, read_fault};
pub use invariants::INVARIANTS;
pub use problem::{Problem, Problems, is_schema_2, text};
#[doc(hidden)]
pub use script::{Action, Call, Clients, Operation, Script, Step};

#[doc(hidden)]
pub use crate::{
    check::answer::{Answer, Znode, result_name},
    spec::Host,
};
#[doc(hidden)]
pub use {expectations::Figures, problem::Locator};

use crate::check::observe::{Outcome, Verdict};
use crate::spec::{At, RunSpec};

/// The invariant that is violated when two runs of the same spec differ.
#[doc(hidden)]
pub const DETERMINISM: &str = "determinism";

/// The identifier of the format.
#[doc(hidden)]
pub const SCHEMA: &str = "quorate-scenario/2";

/// The identifier of the first format, which is only read.
const SCHEMA_1: &str = "quorate-scenario/1";

/// The version of this build, as written in scenario files.
#[doc(hidden)]
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A run together with its expected outcome.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Scenario {
    /// The scenario's name, which by convention matches its file name.
    pub name: String,
    /// A description of what the scenario demonstrates.
    pub note: String,
    /// The version of the build that wrote the file, or empty if unknown.
    pub version: String,
    /// The hash of the binary that wrote the file, as used in recordings, or 0 if unknown.
    pub binary: u64,
    /// The specification of the run.
    pub spec: RunSpec,
    /// The expected outcome of the run.
    pub expect: Expect,
}

/// The expected outcome of a scenario. Absent fields are not checked.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Expect {
    /// One of `pass`, `violation`, `liveness-failure`, `inconclusive`, `panic`.
    pub verdict: String,
    /// The id of the invariant that must be violated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invariant: Option<String>,
    /// The tick before which the run must end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_tick: Option<i64>,
    /// The expected [`Outcome::digest`] as `0x…`. It changes with the code, so only files of discovered failures keep
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_hash: Option<String>,
    /// The minimum number of committed transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_commits: Option<u64>,
    /// The minimum number of leaders established after the first one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_leader_changes: Option<u64>,
    /// The minimum number of faults that must have an effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_faults: Option<u64>,
    /// The planted bugs (catalogue ids) that this run must detect, each with a list of invariants of which one must be
    /// violated. This field does not enable the bugs; without them the run must give [`Expect::verdict`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub mutants: BTreeMap<String, Vec<String>>,
    /// The cases, protocol rules, knobs and exceptions that the run must reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reaches: Vec<String>,
    /// The length of the longest outage in ms.
    #[serde(skip)]
    pub longest_outage_ms: Option<Range>,
    /// The number of writes that were acknowledged and then lost.
    #[serde(skip)]
    pub lost_writes: Option<Range>,
    /// The number of acknowledged writes.
    #[serde(skip)]
    pub acknowledged_writes: Option<Range>,
    /// The number of expired sessions.
    #[serde(skip)]
    pub sessions_expired: Option<Range>,
    /// The number of leaders after the first one.
    #[serde(skip)]
    pub leader_changes: Option<Range>,
    /// The znodes at the end of the run, by path. The run reports those in [`crate::spec::Checks::znodes`].
    #[serde(skip)]
    pub znodes: BTreeMap<String, ExpectedZnode>,
    /// The answers to the listed operations, by their index in the list.
    #[serde(skip)]
    pub answers: BTreeMap<usize, ExpectedAnswer>,
}

/// The build features that a scenario file may require.
const FEATURES: &[&str] = &["mutants"];

/// A difference between the expected and the actual outcome of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The path of the relevant field in the file, such as `expect.verdict`.
    pub field: String,
    /// A description of the difference.
    pub what: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.what)
    }
}

impl Scenario {
    /// Creates a scenario of this version that expects its run to pass.
    #[must_use]
    pub fn new(name: impl Into<String>, spec: RunSpec) -> Self {
        let expect = Expect { verdict: "pass".into(), ..Expect::default() };
        Self { name: name.into(), note: String::new(), version: VERSION.into(), binary: 0, spec, expect }
    }

    /// Returns the run with a planted bug.
    ///
    /// A file that expects only harm from the bug, and none of P1 to P7, exists to show that the harm is detected. Those
    /// rules would end the run before any harm is done, so they are off.
    #[must_use]
    #[doc(hidden)]
    pub fn planted(&self, bug: &str) -> RunSpec {
        let mut spec = RunSpec { mutant: Some(bug.into()), ..self.spec.clone() };
        if self.expect.mutants.get(bug).is_some_and(|ids| !ids.iter().any(|id| id.starts_with('P'))) {
            spec.settings.outcomes_only = Some(true);
        }
        spec
    }

    /// Parses the text of a scenario file. `file` is used in error messages and as the default name.
    ///
    /// # Errors
    /// Returns the first problem found, with its position.
    pub fn parse(file: &str, text: &str) -> Result<Self, Problem> {
        Self::parse_all(file, text).map_err(|mut problems| problems.0.swap_remove(0))
    }

    /// Like [`Scenario::parse`], but reports every problem.
    ///
    /// # Errors
    /// Returns at least one problem.
    pub fn parse_all(file: &str, text: &str) -> Result<Self, Problems> {
        let unclosed =
            |byte| Problem::byte(file, text, byte, String::new(), "this comment is never closed with */".into());
        let plain = format::blank(text).map_err(unclosed)?;
        problem::check_list_lengths(file, &plain)?;
        let stored: Value = serde_json::from_str(&plain).map_err(|e| format::syntax_error(file, &plain, &e))?;
        let is_converted = stored["schema"] == SCHEMA_1;
        let (value, _) = upgrade::upgrade(stored).map_err(|(field, what)| Problem::at(file, text, field, what))?;
        format::parse(file, &plain, &value, is_converted)
    }

    /// Serialises the scenario with only the values that differ from the defaults.
    #[must_use]
    pub fn to_text(&self) -> String {
        format::text(self)
    }

    /// Returns the same scenario under another seed. A file that holds only a seed becomes the run of that seed.
    #[must_use]
    #[doc(hidden)]
    pub fn with_seed(&self, seed: u64) -> Self {
        let generated = |seed| {
            let mut spec = RunSpec { mutant: self.spec.mutant.clone(), ..RunSpec::from_seed(seed) };
            spec.checks.znodes.clone_from(&self.spec.checks.znodes);
            spec
        };
        // A saved run spells out what its seed generated, and names the build that wrote it.
        let is_generated = self.version.is_empty() && self.spec == generated(self.spec.seed);
        let spec = if is_generated { generated(seed) } else { RunSpec { seed, ..self.spec.clone() } };
        let trace_hash = self.expect.trace_hash.clone().filter(|_| seed == self.spec.seed);
        Self { spec, expect: Expect { trace_hash, ..self.expect.clone() }, ..self.clone() }
    }

    /// Creates a scenario from a completed run, with the run's outcome as the expectation.
    #[must_use]
    #[doc(hidden)]
    pub fn found(name: &str, spec: RunSpec, outcome: &Outcome) -> Self {
        let tick = spec.timing.tick_ms.max(1);
        let expect = Expect {
            verdict: verdict_of(outcome).into(),
            invariant: outcome.violation.as_ref().map(|v| v.invariant.to_string()),
            before_tick: outcome.violation.as_ref().map(|v| v.at_ms / tick + 1),
            trace_hash: Some(format!("{:#018x}", outcome.digest)),
            ..Expect::default()
        };
        let differs = outcome.violation.as_ref().is_some_and(|v| v.invariant == DETERMINISM);
        let expect = Expect { trace_hash: expect.trace_hash.filter(|_| !differs), ..expect };
        let note = outcome.violation.as_ref().map(|v| v.text.clone()).unwrap_or_default();
        Self { name: name.into(), note, version: VERSION.into(), binary: 0, spec, expect }
    }

    /// Returns a warning if another version wrote the file.
    #[must_use]
    #[doc(hidden)]
    pub fn other_version(&self) -> Option<Difference> {
        let other = !self.version.is_empty() && self.version != VERSION;
        let what = || {
            format!(
                "written by version {}, but this is {VERSION}: a seed may generate a different run, although \
                 listed faults and operations are still replayed",
                self.version
            )
        };
        other.then(|| Difference { field: "build.version".into(), what: what() })
    }

    /// Returns whether another build wrote the file. `binary` is the hash of this binary, or 0 if unknown.
    fn is_of_other_build(&self, binary: u64) -> bool {
        self.other_version().is_some() || (self.binary != 0 && binary != 0 && self.binary != binary)
    }

    /// Whether one of [`Scenario::differences`] is explained by the file being written for another build, so that it is
    /// not a failure.
    ///
    /// Builds differ in the order of their messages and disk operations. That changes the trace hash and can keep a
    /// fault from triggering. It never excuses a violation, a liveness failure or a panic.
    #[must_use]
    #[doc(hidden)]
    pub fn tolerates(&self, difference: &Difference, outcome: &Outcome, binary: u64) -> bool {
        let other_build = self.is_of_other_build(binary);
        let idle: Vec<_> = self.spec.faults.explicit.iter().filter(|fault| !outcome.took.contains(&fault.id)).collect();
        // A file without `build.binary` may be of any build. Only a trigger that counts a server's effects is tied to
        // one.
        let counts_effects = self.binary == 0 && idle.iter().any(|fault| matches!(fault.at, At::Effect { .. }));
        let faults_missed = !idle.is_empty() && (other_build || counts_effects);
        let is_safe = |verdict: &str| matches!(verdict, "pass" | "inconclusive");
        match difference.field.as_str() {
            "expect.trace_hash" => other_build,
            "expect.verdict" => other_build && is_safe(&self.expect.verdict) && is_safe(verdict_of(outcome)),
            "expect.min_faults" => {
                faults_missed && self.expect.min_faults <= Some(outcome.faults_effective + idle.len() as u64)
            }
            "expect.min_leader_changes" => faults_missed,
            _ => false,
        }
    }

    /// Returns the listed faults that had no effect in this run. The list is empty after a violation, which ends a run
    /// before all faults are due.
    #[must_use]
    #[doc(hidden)]
    pub fn idle(&self, outcome: &Outcome) -> Vec<Difference> {
        let list = self.spec.faults.explicit.iter().enumerate();
        list.filter(|(_, fault)| outcome.verdict != Verdict::Violation && !outcome.took.contains(&fault.id))
            .map(|(i, fault)| idle::note(i, fault))
            .collect()
    }

    /// Explains why the run digest may differ from the expected one. `binary` is the hash of this binary.
    fn other_hash(&self, wanted: &str, got: u64, binary: u64) -> String {
        let got = format!("this run has {got:#018x}");
        if self.other_version().is_some() {
            return format!("{wanted} is the hash of another version ({}, this is {VERSION}); {got}", self.version);
        }
        match (self.binary, binary) {
            (0, _) | (_, 0) => {
                format!("expected {wanted}, possibly from another build (the file does not name one); {got}")
            }
            (a, b) if a == b => format!("the run differs: this build produced {wanted} when it wrote the file; {got}"),
            (a, b) => {
                format!(
                    "{wanted} is the hash of another build of {VERSION} (binary {a:#018x}, this is {b:#018x}); {got}"
                )
            }
        }
    }

    /// Compares the outcome with the expectation for this planted bug. Returns an empty list if they match, and `None`
    /// if the file has no expectation for the bug.
    #[must_use]
    #[doc(hidden)]
    pub fn differences_with(&self, mutant: &str, outcome: &Outcome) -> Option<Vec<Difference>> {
        let any_of = self.expect.mutants.get(mutant)?;
        let got = outcome.violation.as_ref().map_or("none", |v| v.invariant);
        let found = outcome.verdict != Verdict::Excused && any_of.iter().any(|id| id == got);
        let what = format!("expected any of {} with {mutant} planted, got {got}", any_of.join(" "));
        Some(if found { Vec::new() } else { vec![Difference { field: format!("expect.mutants.{mutant}"), what }] })
    }

    /// Returns the differences between the outcome and the expectation. `binary` is the hash of this binary, or 0 if
    /// unknown. The figures of the story are not in an outcome; [`Expect::unmet_figures`] compares those, and
    /// [`Expect::unreached`] the cases.
    #[must_use]
    pub fn differences(&self, outcome: &Outcome, binary: u64) -> Vec<Difference> {
        let e = &self.expect;
        let mut out = Vec::new();
        let mut add = |key: &str, what: String| out.push(Difference { field: format!("expect.{key}"), what });
        let verdict = verdict_of(outcome);
        if e.verdict != verdict {
            add("verdict", format!("expected {}, got {verdict}", e.verdict));
        }
        let got = outcome.violation.as_ref().map_or("none", |v| v.invariant);
        if let Some(wanted) = e.invariant.as_ref().filter(|wanted| *wanted != got) {
            add("invariant", format!("expected {wanted}, got {got}"));
        }
        let at = outcome.violation.as_ref().map_or(outcome.end_ms, |v| v.at_ms) / self.spec.timing.tick_ms.max(1);
        if let Some(tick) = e.before_tick.filter(|tick| at >= *tick) {
            add("before_tick", format!("expected {tick}, got {at}"));
        }
        if let Some(wanted) = e.trace_hash.as_ref().filter(|text| validate::hash(text) != Some(outcome.digest)) {
            add("trace_hash", self.other_hash(wanted, outcome.digest, binary));
        }
        for (what, wanted, got) in [
            ("min_commits", e.min_commits, outcome.commits),
            ("min_leader_changes", e.min_leader_changes, outcome.leader_changes),
            ("min_faults", e.min_faults, outcome.faults_effective),
        ] {
            if let Some(wanted) = wanted.filter(|wanted| got < *wanted) {
                add(what, format!("expected {wanted}, got {got}"));
            }
        }
        // A violation ends the run early, so missing answers and znodes would only distract from it.
        if outcome.verdict != Verdict::Violation {
            out.extend(e.unmet_answers(&outcome.results.answers));
            out.extend(e.unmet_znodes(&outcome.results.znodes));
        }
        out
    }
}

/// Returns the verdict name of an outcome. A failed assertion has its own name, `panic`.
#[must_use]
#[doc(hidden)]
pub fn verdict_of(outcome: &Outcome) -> &'static str {
    match &outcome.violation {
        Some(v) if v.invariant == "panic" && outcome.verdict == Verdict::Violation => "panic",
        _ => outcome.verdict.name(),
    }
}
