//! The totals of a fuzzing campaign, and the thresholds that detect a campaign with too little activity.

mod service;
pub(crate) mod stored;
mod text;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::knob::Knob;
use quorate_sim::Verdict;
use quorate_sim::check::trigger::{Exception, TriggerKind};
use quorate_sim::twins::ByFault;
use quorate_support::exit::SimExit;
use quorate_support::text::count;
use quorate_support::version;
use serde::{Deserialize, Serialize};

pub use crate::args::{Shard, Span};
use crate::conclusion::{Conclusion, beyond_fault_model};
use crate::seed_run::{PARTLY_CHECKED, RunResult, UNEXPECTED};
use crate::twins::Totals;
pub use service::{OUTAGE_BOUNDS_MS, Service};
pub(crate) use text::fault_label;

/// The schema version of the summary's JSON. Increment it for any change that could break a reader.
pub(crate) const SCHEMA: u32 = 2;

/// The number of commits that a run needs to count as productive.
const MIN_COMMITS: u64 = 5;
/// The minimum share of productive runs in a campaign, per thousand.
const RUNS_PERMILLE: u64 = 950;
/// The minimum mean number of leader changes per run.
const MEAN_LEADER_CHANGES: u64 = 1;
/// The minimum mean number of effective faults per run.
const MEAN_FAULTS: u64 = 3;
/// At most one in this many runs may be inconclusive. A higher share means that generated faults exceed the fault model
/// too often.
const INCONCLUSIVE_ONE_IN: u64 = 100;
/// At most one in this many runs may need extra servers to recover before it passes. The measured share was 2.1 % of
/// 3,000 seeds.
const WIDENED_ONE_IN: u64 = 25;
/// The minimum number of runs for the activity thresholds to apply. Means over fewer runs are not reliable.
pub const FLOOR_RUNS: u64 = 200;
/// The number of runs in which each listed fault must have had an effect once. In fewer, it may miss by chance.
const IDLE_STEP_RUNS: u64 = 10;

/// The number of ranges of seeds that a text names. A corpus has hundreds.
const MAX_LISTED_RANGES: usize = 16;

/// The largest run count accepted in a report, so that arithmetic on the count cannot overflow.
const MAX_RUNS: u64 = 1 << 48;

/// The sum, minimum and mean of one counter over the runs of a campaign.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Amount {
    /// The sum over all runs.
    pub sum: u64,
    /// The lowest value in any run.
    pub min: u64,
    /// The mean per run.
    pub mean: f64,
}

impl Amount {
    fn add(&mut self, n: u64, runs_before: u64) {
        self.min = if runs_before == 0 { n } else { self.min.min(n) };
        self.sum += n;
        self.mean = self.sum as f64 / (runs_before + 1) as f64;
    }
    fn join(&mut self, other: Self, runs: u64, others: u64) {
        self.min = match (runs, others) {
            (0, _) => other.min,
            (_, 0) => self.min,
            _ => self.min.min(other.min),
        };
        self.sum = self.sum.saturating_add(other.sum);
        self.mean = self.sum as f64 / (runs + others).max(1) as f64;
    }
}

/// The statistics of one kind of fault over a campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KindCount {
    /// The number of runs in which this kind of fault was enabled.
    pub drawn: u64,
    /// The number of times that such a fault had an effect. For a fault schedule, the number of times that it started.
    pub effective: u64,
    /// The number of runs in which such a fault had an effect.
    pub runs: u64,
}

/// The statistics of one invariant over a campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InvariantCount {
    /// The number of runs in which an event occurred that could violate the invariant.
    pub runs: u64,
    /// The number of runs that violated it.
    pub violations: u64,
}

/// The scenario file that a campaign ran under each seed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScenarioFile {
    /// The path of the file.
    pub file: String,
    /// A hash of the scenario, which shows whether the shards of a campaign ran the same one.
    pub hash: String,
}

/// A failed run of a campaign.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failure {
    /// The seed of the failed run.
    pub seed: u64,
    /// The verdict, spelled as in scenario files.
    pub verdict: String,
    /// The id of the violated invariant.
    pub invariant: String,
    /// The virtual time of the violation, in ms.
    pub at_ms: i64,
    /// A description of the two facts that contradict each other.
    pub text: String,
    /// The scenario file that reproduces the failure.
    pub file: Option<String>,
    /// The story of the run as text.
    #[serde(default)]
    pub story: String,
}

impl Failure {
    /// Returns the first expectation that the run missed, if that is why it failed. The text begins with its field.
    pub(crate) fn expectation(&self) -> Option<&str> {
        self.text.split(": ").next().filter(|_| self.verdict == UNEXPECTED)
    }
}

/// An entry of a file's `faults` that has had no effect in any run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IdleStep {
    /// The ids of the entry's repeats.
    ids: Vec<u32>,
    text: String,
}

type Counts = BTreeMap<String, u64>;

fn add_count(counts: &mut Counts, name: &str, count: u64) {
    let sum = counts.entry(name.to_owned()).or_default();
    *sum = sum.saturating_add(count);
}

/// The options of a campaign. All shards of one campaign must have the same settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The version of the binary that ran the campaign.
    pub version: String,
    /// The id of the enabled planted bug, if any.
    pub mutant: Option<String>,
    /// Whether each seed ran twice.
    pub twice: bool,
    /// Whether the activity thresholds are enforced.
    pub floors: bool,
    /// The seed range of all shards together, or `None` if `--seeds` was not given.
    pub whole: Option<Span>,
    /// The scenario that ran under each seed, or `None` if each seed generated its own.
    #[serde(default)]
    pub scenario: Option<ScenarioFile>,
}

/// Why a campaign ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ended {
    /// All seeds have run.
    #[default]
    Complete,
    /// The time limit of `--for` was reached.
    Time,
    /// A seed failed and `--first` was given.
    First,
    /// A signal interrupted the campaign.
    Stopped,
}

/// The totals of a campaign. `quorate sim fuzz --help` describes the JSON form.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// Always `campaign`. The per-seed JSON lines have no `kind` key, so it identifies the summary.
    pub kind: String,
    /// The schema version, `SCHEMA`.
    pub schema: u32,
    /// The options that the campaign ran with.
    pub settings: Settings,
    /// The shard that this summary covers, if the campaign was split.
    pub shard: Option<Shard>,
    /// The reason why the campaign ended.
    pub ended: Ended,
    /// The seeds that have run.
    pub seeds: Vec<Span>,
    /// The wall-clock duration in seconds, summed over the parts of a merged campaign.
    pub seconds: f64,
    /// The total number of runs.
    pub runs: u64,
    /// The number of runs that passed.
    pub pass: u64,
    /// The number of runs that violated a safety invariant.
    pub violations: u64,
    /// The number of runs in which the ensemble did not recover in time.
    pub liveness_failures: u64,
    /// The number of inconclusive runs, whose faults exceeded the fault model and made recovery impossible.
    pub inconclusive: u64,
    /// The number of passing runs that needed extra recovery: they missed a liveness deadline after disk faults, and
    /// met it once more servers were healed.
    #[serde(default)]
    pub widened: u64,
    /// The number of passing runs whose faults exceeded the fault model, after which most checks were off.
    #[serde(default)]
    pub outside_fault_model: u64,
    /// The number of runs that panicked.
    pub panics: u64,
    /// The number of seeds whose repeated runs differed.
    pub nondeterministic: u64,
    /// The number of runs that violated no invariant, but did not meet the expectations of the scenario file.
    #[serde(default)]
    pub unexpected: u64,
    /// The number of runs that reached 5 commits or were ended by a failure.
    pub worked: u64,
    /// The number of committed transactions.
    pub commits: Amount,
    /// The number of leaders established after the first one.
    pub leader_changes: Amount,
    /// The number of faults that had an effect.
    pub faults_effective: Amount,
    /// The number of message batches delivered between servers.
    pub messages: Amount,
    /// The virtual duration of the runs, in ms.
    pub virtual_ms: Amount,
    /// The number of reads that the model checked.
    pub reads: Amount,
    /// The number of writes whose result reached the client.
    pub writes: Amount,
    /// How often the model checked each operation, by error code (0 for success).
    #[serde(default)]
    pub operations: BTreeMap<String, BTreeMap<i32, u64>>,
    /// The statistics of each kind of fault.
    pub faults: BTreeMap<String, KindCount>,
    /// The statistics of each invariant that was exercised, by id.
    #[serde(default)]
    pub invariants: BTreeMap<String, InvariantCount>,
    /// The outages, writes and expired sessions of all runs.
    #[serde(default)]
    pub service: Service,
    /// The number of runs of each kind.
    #[serde(default)]
    kinds: Counts,
    /// How often each rule, knob and exception was triggered, including those that never were.
    #[serde(default)]
    rules: Counts,
    #[serde(default)]
    knobs: Counts,
    #[serde(default)]
    exceptions: Counts,
    /// The comparisons of `--zookeeper`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) twins: Option<Totals>,
    /// The production runs that differ from their twins.
    #[serde(default, skip_serializing_if = "ByFault::is_empty")]
    pub(crate) twins_by_fault: ByFault,
    /// `None` if the campaign has no file that lists faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    idle_steps: Option<Vec<IdleStep>>,
    /// The failed runs, sorted by seed.
    pub failures: Vec<Failure>,
    /// A description of each activity threshold that the campaign missed.
    pub shortfalls: Vec<String>,
    /// The shards and seed ranges that are missing from a merged campaign.
    #[serde(default)]
    pub missing: Vec<String>,
    /// The exit code.
    pub exit: u8,
}

impl Summary {
    /// Creates an empty summary.
    #[must_use]
    pub fn new(mut settings: Settings, shard: Option<Shard>) -> Self {
        settings.version = version::QUORATE.into();
        Self {
            kind: "campaign".into(),
            schema: SCHEMA,
            settings,
            shard,
            rules: quorate_sim::protocol_rules().map(|rule| (rule.name.into(), 0)).collect(),
            knobs: Knob::ALL.iter().map(|knob| (knob.name().into(), 0)).collect(),
            exceptions: Exception::ALL.iter().map(|exception| (exception.name().into(), 0)).collect(),
            ..Self::default()
        }
    }

    /// Counts these entries of the file's `faults` as idle until they have an effect.
    pub(crate) fn watch_faults(&mut self, entries: Vec<(Vec<u32>, String)>) {
        let idle: Vec<_> = entries.into_iter().map(|(ids, text)| IdleStep { ids, text }).collect();
        self.idle_steps = (!idle.is_empty()).then_some(idle);
    }

    /// Checks that the counters are consistent with each other. An error names the invalid field and gives the reason.
    pub(crate) fn consistent(&self) -> Result<(), (&'static str, String)> {
        if let Some(shard) = self.shard.filter(|s| s.index >= s.of) {
            return Err(("shard.index", format!("index {} is out of range for {} shards", shard.index, shard.of)));
        }
        let seeds: u128 = self.seeds.iter().map(|s| u128::from(s.to.saturating_sub(s.from))).sum();
        if self.runs > MAX_RUNS {
            return Err(("runs", format!("{} is implausibly large", self.runs)));
        }
        if u128::from(self.runs) != seeds {
            return Err((
                "runs",
                format!("{} runs are reported, but the seed ranges contain {seeds} seeds", self.runs),
            ));
        }
        let ended = [
            self.violations,
            self.liveness_failures,
            self.inconclusive,
            self.panics,
            self.nondeterministic,
            self.unexpected,
        ];
        let other: u128 = ended.into_iter().map(u128::from).sum();
        if u128::from(self.pass) + other != seeds {
            return Err((
                "pass",
                format!("{} passing runs and {other} other runs do not add up to {} runs", self.pass, self.runs),
            ));
        }
        for (field, count) in [("widened", self.widened), ("outside_fault_model", self.outside_fault_model)] {
            if count > self.pass {
                return Err((field, format!("{count} exceeds the {} runs that passed", self.pass)));
            }
        }
        if self.worked > self.runs {
            return Err(("worked", format!("{} exceeds the total of {} runs", self.worked, self.runs)));
        }
        Ok(())
    }

    /// Returns the number of failed runs.
    #[must_use]
    pub fn failed(&self) -> u64 {
        self.violations + self.liveness_failures + self.panics + self.nondeterministic + self.unexpected
    }

    /// Returns the number of runs in which no check failed, but some could not be made.
    pub(crate) fn partly_checked(&self) -> u64 {
        // A report of an earlier build lacks the count.
        self.service
            .partly_checked_runs
            .max(self.outside_fault_model + self.inconclusive)
            .min(self.pass + self.inconclusive)
    }

    /// Returns the number of runs that cannot have ended before all their faults were due.
    fn finished_runs(&self) -> u64 {
        self.pass + self.inconclusive + self.unexpected + self.liveness_failures
    }

    pub(crate) fn fully_passed(&self) -> u64 {
        self.pass + self.inconclusive - self.partly_checked()
    }

    /// Some generated runs leave the fault model on purpose, so those alone do not make a campaign partly checked.
    pub(crate) fn conclusion(&self) -> Conclusion {
        let is_partial = self.settings.scenario.is_some() || self.fully_passed() == 0;
        match self.partly_checked() {
            _ if self.failed() > 0 || !self.shortfalls.is_empty() || !self.missing.is_empty() => Conclusion::Failed,
            1.. if is_partial => Conclusion::PartlyChecked,
            _ => Conclusion::Passed,
        }
    }

    /// Returns the ranges of seeds that have run, as `--seeds` takes them.
    pub(crate) fn seeds_text(&self) -> String {
        let ranges: Vec<String> = self.seeds.iter().map(|span| format!("{}..{}", span.from, span.to)).collect();
        match ranges.split_at_checked(MAX_LISTED_RANGES) {
            Some((listed, rest @ [_, ..])) => format!("{} and {} more ranges", listed.join(", "), rest.len()),
            _ => ranges.join(", "),
        }
    }

    /// Says how many of the passing runs left the fault model, if any did.
    pub(crate) fn caveat(&self) -> Option<String> {
        let runs = self.outside_fault_model;
        (runs > 0).then(|| format!("{runs} of the runs left the fault model, and {PARTLY_CHECKED}"))
    }

    /// Adds a run to the totals. `file` is its scenario file, if one was written.
    pub fn add(&mut self, ran: &RunResult, file: Option<String>) {
        match ran.verdict {
            "violation" => self.violations += 1,
            "liveness-failure" => self.liveness_failures += 1,
            verdict if verdict == Verdict::Excused.name() => self.inconclusive += 1,
            "panic" => self.panics += 1,
            "determinism" => self.nondeterministic += 1,
            UNEXPECTED => self.unexpected += 1,
            _ => self.pass += 1,
        }
        let before = self.runs;
        self.runs += 1;
        if let Some(v) = ran.violation.as_ref().filter(|_| ran.failed()) {
            self.failures.push(Failure {
                seed: ran.seed,
                verdict: ran.verdict.into(),
                invariant: v.invariant.into(),
                at_ms: v.at_ms,
                text: v.text.clone(),
                file,
                story: ran.story.to_string(),
            });
        }
        let o = ran.outcome.as_ref();
        self.widened += u64::from(ran.verdict == "pass" && o.is_some_and(|o| o.widened));
        self.outside_fault_model += u64::from(ran.verdict == "pass" && beyond_fault_model(ran).is_some());
        let commits = o.map_or(0, |o| o.commits);
        self.worked += u64::from(commits >= MIN_COMMITS || ran.failed());
        self.commits.add(commits, before);
        self.leader_changes.add(o.map_or(0, |o| o.leader_changes), before);
        self.faults_effective.add(o.map_or(0, |o| o.faults_effective), before);
        self.messages.add(o.map_or(0, |o| o.messages), before);
        self.virtual_ms.add(o.map_or(0, |o| o.end_ms.unsigned_abs()), before);
        self.reads.add(ran.reads, before);
        self.writes.add(ran.writes, before);
        for (name, err, count) in ran.judged.iter() {
            *self.operations.entry(name.to_owned()).or_default().entry(err).or_default() += count;
        }
        self.count_faults(ran);
        self.count_triggers(ran);
        self.count_invariants(ran);
        self.service.join(&Service::of(ran));
    }

    fn count_triggers(&mut self, ran: &RunResult) {
        add_count(&mut self.kinds, ran.spec.kind().name(), 1);
        for (kind, name, count) in ran.triggers.iter() {
            match kind {
                TriggerKind::Rule => add_count(&mut self.rules, name, count),
                TriggerKind::Knob => add_count(&mut self.knobs, name, count),
                TriggerKind::Exception => add_count(&mut self.exceptions, name, count),
                _ => {}
            }
        }
    }

    fn count_invariants(&mut self, ran: &RunResult) {
        let is_violation = matches!(ran.verdict, "violation" | "liveness-failure");
        let violated = ran.violation.as_ref().filter(|_| is_violation).map(|v| v.invariant);
        for id in ran.exercised.iter().copied().filter(|id| Some(*id) != violated).chain(violated) {
            let count = self.invariants.entry(id.to_owned()).or_default();
            count.runs += 1;
            count.violations += u64::from(Some(id) == violated);
        }
    }

    fn count_faults(&mut self, ran: &RunResult) {
        if let Some((idle, outcome)) = self.idle_steps.as_mut().zip(ran.outcome.as_ref()) {
            idle.retain(|step| !step.ids.iter().any(|id| outcome.took.contains(id)));
        }
        let spec = &ran.spec;
        let swarm = if spec.faults.swarm { spec.swarm() } else { Vec::new() };
        for generator in swarm.iter().chain(&spec.faults.generate) {
            let name = generator.schedule.map_or(generator.kind.name(), |schedule| schedule.name());
            self.faults.entry(name.into()).or_default().drawn += 1;
        }
        for (name, times) in ran.outcome.iter().flat_map(|o| &o.effective) {
            let count = self.faults.entry((*name).to_owned()).or_default();
            count.effective += times;
            count.runs += 1;
        }
    }

    /// Returns a description of each activity threshold that the campaign misses.
    fn missed_thresholds(&self) -> Vec<String> {
        let mut out = Vec::new();
        let idle = self.idle_steps.as_ref().map_or(0, Vec::len);
        // Another shard may see the effect, so that is left to the merge.
        if self.settings.floors && idle > 0 && self.finished_runs() >= IDLE_STEP_RUNS && self.shard.is_none() {
            let faults = count(idle as u64, "listed fault");
            out.push(format!("too little activity: {faults} had no effect in any run; --no-floors accepts that"));
        }
        // Every run of one file may lean the same way.
        if self.settings.scenario.is_none() {
            out.extend(self.twins_by_fault.shortfalls());
        }
        if self.runs < FLOOR_RUNS || !self.settings.floors || self.settings.scenario.is_some() {
            return out;
        }
        if self.worked * 1000 < self.runs * RUNS_PERMILLE {
            out.push(format!(
                "too little activity: only {} of {} runs had enough commits (minimum 95 %)",
                self.worked, self.runs
            ));
        }
        if self.leader_changes.sum < self.runs * MEAN_LEADER_CHANGES {
            out.push(format!(
                "too little activity: {:.2} leader changes per run (minimum 1)",
                self.leader_changes.mean
            ));
        }
        if self.faults_effective.sum < self.runs * MEAN_FAULTS {
            out.push(format!(
                "too little activity: {:.2} effective faults per run (minimum 3)",
                self.faults_effective.mean
            ));
        }
        if self.inconclusive * INCONCLUSIVE_ONE_IN > self.runs {
            out.push(format!(
                "{} of {} runs were inconclusive (maximum 1 %): the generated faults exceed the fault model too often",
                self.inconclusive, self.runs
            ));
        }
        if self.widened * WIDENED_ONE_IN > self.runs {
            out.push(format!(
                "{} of {} runs needed extra recovery after disk faults (maximum 4 %): the ensemble is unavailable \
                 too often",
                self.widened, self.runs
            ));
        }
        out
    }

    /// Completes the summary after the last run: sorts the failures, checks the thresholds and returns the exit code.
    pub fn finish(&mut self) -> SimExit {
        self.failures.sort_by_key(|f| f.seed);
        self.shortfalls = self.missed_thresholds();
        let mut exit = SimExit::Clean;
        for (count, how) in [
            (self.unexpected, SimExit::Unexpected),
            (self.liveness_failures, SimExit::Liveness),
            (self.panics, SimExit::Panic),
            (self.nondeterministic, SimExit::Determinism),
            (self.violations, SimExit::Violation),
        ] {
            if count > 0 {
                exit = exit.worse(how);
            }
        }
        if exit == SimExit::Clean && !self.shortfalls.is_empty() {
            exit = SimExit::Floors;
        }
        if exit == SimExit::Clean && self.ended == Ended::Stopped {
            exit = SimExit::Stopped;
        }
        if !self.missing.is_empty() {
            exit = exit.worse(SimExit::Usage);
        }
        self.exit = exit as u8;
        exit
    }

    /// Returns the summary as one line of JSON, including the newline.
    #[must_use]
    pub fn json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }

    /// Merges another part into this summary. The caller must have checked that both belong to the same campaign.
    pub fn join(&mut self, other: Self) {
        let (runs, others) = (self.runs, other.runs);
        self.runs += other.runs;
        self.pass += other.pass;
        self.violations += other.violations;
        self.liveness_failures += other.liveness_failures;
        self.inconclusive += other.inconclusive;
        self.widened += other.widened;
        self.outside_fault_model += other.outside_fault_model;
        self.panics += other.panics;
        self.nondeterministic += other.nondeterministic;
        self.unexpected += other.unexpected;
        self.service.join(&other.service);
        self.worked += other.worked;
        self.seconds += other.seconds;
        for (a, b) in [
            (&mut self.commits, other.commits),
            (&mut self.leader_changes, other.leader_changes),
            (&mut self.faults_effective, other.faults_effective),
            (&mut self.messages, other.messages),
            (&mut self.virtual_ms, other.virtual_ms),
            (&mut self.reads, other.reads),
            (&mut self.writes, other.writes),
        ] {
            a.join(b, runs, others);
        }
        for (name, counts) in other.operations {
            let mine = self.operations.entry(name).or_default();
            for (err, count) in counts {
                let all = mine.entry(err).or_default();
                *all = all.saturating_add(count);
            }
        }
        for (name, count) in other.faults {
            let mine = self.faults.entry(name).or_default();
            mine.drawn = mine.drawn.saturating_add(count.drawn);
            mine.effective = mine.effective.saturating_add(count.effective);
            mine.runs = mine.runs.saturating_add(count.runs);
        }
        for (id, count) in other.invariants {
            let mine = self.invariants.entry(id).or_default();
            mine.runs = mine.runs.saturating_add(count.runs);
            mine.violations = mine.violations.saturating_add(count.violations);
        }
        let mine = [&mut self.kinds, &mut self.rules, &mut self.knobs, &mut self.exceptions];
        for (mine, theirs) in mine.into_iter().zip([other.kinds, other.rules, other.knobs, other.exceptions]) {
            theirs.iter().for_each(|(name, count)| add_count(mine, name, *count));
        }
        self.twins_by_fault.join(&other.twins_by_fault);
        other.twins.iter().for_each(|twins| Totals::join(&mut self.twins, twins));
        self.idle_steps = self.idle_steps.take().zip(other.idle_steps).map(|(mine, theirs)| {
            let theirs: BTreeSet<_> = theirs.iter().map(|step| &step.ids).collect();
            mine.into_iter().filter(|step| theirs.contains(&step.ids)).collect()
        });
        self.failures.extend(other.failures);
        if self.ended == Ended::Complete {
            self.ended = other.ended;
        }
        self.add_seeds(other.seeds);
    }

    /// Adds a seed that has run. Seeds arrive nearly in order, so few ranges have to move.
    pub(crate) fn add_seed(&mut self, seed: u64) {
        let mut span = Span { from: seed, to: seed + 1 };
        let touching =
            self.seeds.partition_point(|s| s.to < span.from)..self.seeds.partition_point(|s| s.from <= span.to);
        for other in &self.seeds[touching.clone()] {
            span = Span { from: span.from.min(other.from), to: span.to.max(other.to) };
        }
        self.seeds.splice(touching, [span]);
    }

    /// Adds ranges of seeds that have run, and joins those that touch.
    fn add_seeds(&mut self, spans: impl IntoIterator<Item = Span>) {
        self.seeds.extend(spans);
        self.seeds.sort_unstable();
        self.seeds.retain(|s| s.from < s.to);
        self.seeds.dedup_by(|next, last| {
            let touches = next.from == last.to;
            if touches {
                last.to = next.to;
            }
            touches
        });
    }
}
