//! The command line of `quorate sim`.

mod authoring;
mod help;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_support::duration;
use serde::{Deserialize, Serialize};

pub use authoring::{Convert, New};

/// A half-open range of seeds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Span {
    /// The first seed.
    pub from: u64,
    /// The end of the range, exclusive.
    pub to: u64,
}

/// Identifies one of the equal parts into which a campaign's seeds are split.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shard {
    /// The index of this shard, starting at 0.
    pub index: u64,
    /// The total number of shards.
    pub of: u64,
}

impl Shard {
    /// Returns the seeds of `whole` that belong to this shard.
    #[must_use]
    pub fn part(self, whole: Span) -> Span {
        let count = u128::from(whole.to - whole.from);
        let edge = |i: u64| whole.from + u64::try_from(count * u128::from(i) / u128::from(self.of)).unwrap_or(0);
        Span { from: edge(self.index), to: edge(self.index + 1) }
    }
}

/// The arguments of `quorate sim`.
#[derive(Debug, Args)]
#[command(after_help = help::EXAMPLES)]
pub struct Sim {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: SimCommand,
}

/// The subcommands of `quorate sim`.
#[derive(Debug, Subcommand)]
pub enum SimCommand {
    /// Run one seed
    #[command(after_help = help::TRACE_HELP)]
    Run(Run),
    /// Replay scenario files, directories of them, or a server recording, and compare with the expected results
    #[command(after_help = help::REPLAY_HELP)]
    Replay(Replay),
    /// Write a commented example of a scenario file
    New(New),
    /// Print the JSON Schema of scenario files, for editors and validators
    #[command(after_help = help::SCHEMA_HELP)]
    Schema,
    /// Convert scenario files from schema 1 to schema 2
    Convert(Convert),
    /// Turn a seed or scenario into a self-contained scenario with every fault and operation listed
    #[command(after_help = help::FREEZE_HELP)]
    Freeze(Freeze),
    /// Reduce a failing seed or scenario to a small scenario that fails in the same way
    #[command(after_help = help::MINIMISE_HELP)]
    Minimise(Minimise),
    /// Run many seeds on several threads, or one scenario file under many seeds
    #[command(after_help = help::FUZZ_HELP)]
    Fuzz(Box<Fuzz>),
    /// Run your application against simulated servers, through lines of JSON on standard input and output
    #[command(after_help = help::ATTACH_HELP)]
    Attach,
    /// Merge the reports of a campaign's shards
    #[command(after_help = help::MERGE_HELP)]
    Merge(Merge),
}

/// The arguments of `quorate sim run`.
#[derive(Debug, Args)]
pub struct Run {
    /// Seed to run: a decimal or hexadecimal (0x…) number, or a commit hash
    #[arg(value_name = "SEED", value_parser = seed_or_commit, required_unless_present = "seed")]
    operand: Option<u64>,
    /// The same as SEED, in the form that reports of failures print
    #[arg(long, value_parser = seed_or_commit, conflicts_with = "operand")]
    seed: Option<u64>,
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(flatten)]
    pub(crate) shown: TraceOptions,
    /// Report state coverage: the number of distinct (role, phase, log, faults, event) combinations reached
    #[arg(long)]
    pub(crate) reach: bool,
    /// Write the scenario file even if the run passes
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
}

impl Run {
    pub(crate) fn seed(&self) -> u64 {
        self.operand.or(self.seed).expect("clap requires one of them")
    }
}

/// The trace and diagram options of `run` and `replay`.
#[derive(Debug, Args)]
pub struct TraceOptions {
    /// Print one line per state transition: time, node, role, epochs, zxids and event
    #[arg(long)]
    pub trace: bool,
    /// Include network messages in the trace
    #[arg(long, requires = "trace")]
    pub messages: bool,
    /// Write the run as a self-contained HTML file: availability and latency over time, and a diagram of the messages
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
}

/// The options shared by `run` and `fuzz`.
#[derive(Debug, Args)]
pub struct Common {
    /// Print one JSON object per seed
    #[arg(long)]
    pub json: bool,
    /// Enable this planted bug (requires a build with `--features mutants`)
    #[arg(long, value_name = "ID")]
    pub mutant: Option<String>,
    /// Directory for the scenario files of failing seeds
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub out: PathBuf,
}

/// The arguments of `quorate sim replay`.
#[derive(Debug, Args)]
pub struct Replay {
    /// Scenario file, directory of scenario files, or recording made by `quorate serve --record`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Further scenario files or directories
    #[arg(value_name = "MORE")]
    pub more: Vec<PathBuf>,
    /// Number of files to replay at once
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: u16,
    /// Enable this planted bug; the result must match the bug's entry in the file's `expect.mutants`
    #[arg(long, value_name = "ID")]
    pub mutant: Option<String>,
    /// Fail on every difference, including those that are tolerated in a file made by another build
    #[arg(long)]
    pub strict: bool,
    /// Print the result as a JSON object
    #[arg(long)]
    pub json: bool,
    /// Repeat each run on a model of ZooKeeper, and show what it costs clients on both
    #[arg(long)]
    pub zookeeper: bool,
    /// The trace and diagram options.
    #[command(flatten)]
    pub shown: TraceOptions,
    /// The reports for continuous integration.
    #[command(flatten)]
    pub reports: Reports,
}

/// The reports that `replay`, `fuzz` and `merge` can write.
#[derive(Debug, Default, Args)]
pub struct Reports {
    /// Write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Write a summary to this file as Markdown, for example to $GITHUB_STEP_SUMMARY
    #[arg(long, value_name = "FILE")]
    pub markdown: Option<PathBuf>,
    /// Write an HTML report to this file, with the failures and the coverage of faults and invariants
    #[arg(long, value_name = "FILE")]
    pub html_report: Option<PathBuf>,
}

impl Reports {
    /// Returns the files to write.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Path> {
        [&self.junit, &self.markdown, &self.html_report].into_iter().filter_map(Option::as_deref)
    }
}

/// The arguments of `quorate sim freeze`.
#[derive(Debug, Args)]
pub struct Freeze {
    /// Seed (decimal or 0x…) or scenario file
    #[arg(value_name = "SEED|FILE")]
    pub source: String,
    /// File to write the scenario to
    #[arg(short = 'o', long = "out", value_name = "FILE")]
    pub out: PathBuf,
    /// Enable this planted bug (requires a build with `--features mutants`)
    #[arg(long, value_name = "ID")]
    pub mutant: Option<String>,
    /// Print the result as a JSON object
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `quorate sim minimise`.
#[derive(Debug, Args)]
pub struct Minimise {
    /// Failing seed (decimal or 0x…) or failing scenario file
    #[arg(value_name = "SEED|FILE")]
    pub source: String,
    /// Enable this planted bug (requires a build with `--features mutants`)
    #[arg(long, value_name = "ID")]
    pub mutant: Option<String>,
    /// Time limit, such as 60s or 5m; when it is reached, the smallest scenario so far is written
    #[arg(long, value_name = "DURATION", value_parser = budget, default_value = "60s")]
    pub budget: Duration,
    /// Number of worker threads
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: u16,
    /// File to write the scenario to; NAME-min.json by default
    #[arg(short = 'o', long = "out", value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Print the result as a JSON object
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `quorate sim fuzz`.
#[derive(Debug, Args)]
pub struct Fuzz {
    /// Scenario file to run under each seed; without it, each seed generates its own ensemble, faults and clients
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Run the seeds from A up to but excluding B
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// Time limit, such as 90s, 10m or 2h; without --seeds, new seeds run until the limit, which then defaults to 60s
    #[arg(long = "for", value_name = "DURATION", value_parser = time_limit)]
    pub duration: Option<Duration>,
    /// First seed to run without --seeds: a number or a commit hash; derived from the current time by default
    #[arg(long, value_name = "SEED", value_parser = base, conflicts_with = "seeds")]
    pub base: Option<u64>,
    /// Run this many seeds, starting at --base
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "seeds")]
    pub runs: Option<u64>,
    /// Split --seeds, or --base with --runs, into N equal parts and run only part I, counting from 0
    #[arg(long, value_name = "I/N", value_parser = shard)]
    pub shard: Option<Shard>,
    /// Run only the seeds of this kind
    #[arg(long, value_parser = ["safety", "convergence", "service", "production"],
        conflicts_with_all = ["file", "corpus", "shard"])]
    pub kind: Option<String>,
    /// Run the seeds that this file lists
    #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "seeds", "base", "runs", "shard"])]
    pub corpus: Option<PathBuf>,
    /// Write a short list of seeds that reach every rule, knob, invariant and state reached
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub write_corpus: Option<PathBuf>,
    /// Keep the summary in this file while running, and continue the campaign if the file exists
    #[arg(long, value_name = "FILE", conflicts_with_all = ["corpus", "write_corpus", "digests", "reach"])]
    pub resume: Option<PathBuf>,
    /// Repeat each run on a model of ZooKeeper, and show what it costs clients on both
    #[arg(long)]
    pub zookeeper: bool,
    /// Also show the activity of the runs, their faults, and the rules, knobs and exceptions never triggered
    #[arg(long)]
    pub coverage: bool,
    /// Run each seed twice and compare the run digests
    #[arg(long)]
    pub twice: bool,
    /// Do not fail a campaign that had too little activity to be meaningful
    #[arg(long)]
    pub no_floors: bool,
    /// Write the summary to this file as JSON
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
    /// Write one `SEED DIGEST` line per seed to this file, sorted by seed
    #[arg(long, value_name = "FILE")]
    pub digests: Option<PathBuf>,
    /// Write state coverage to this file: one line per state reached, rarest first
    #[arg(long, value_name = "FILE")]
    pub reach: Option<PathBuf>,
    /// Show how often the model checked each operation, by error code
    #[arg(long)]
    pub operations: bool,
    /// Number of worker threads
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: u16,
    /// The options shared by `run` and `fuzz`.
    #[command(flatten)]
    pub common: Common,
    /// Write a space-time diagram of each failing run next to its scenario file
    #[arg(long)]
    pub html: bool,
    /// Stop at the first failing seed
    #[arg(long)]
    pub first: bool,
    /// After the campaign, minimise the lowest failing seed of each violated invariant and each panic location into
    /// NAME-min.json (at most 60 s each)
    #[arg(long)]
    pub minimise: bool,
    /// The reports for continuous integration.
    #[command(flatten)]
    pub reports: Reports,
}

/// The arguments of `quorate sim merge`.
#[derive(Debug, Args)]
pub struct Merge {
    /// Reports written by `quorate sim fuzz`
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Also show the activity of the runs, their faults, and the rules, knobs and exceptions never triggered
    #[arg(long)]
    pub coverage: bool,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
    /// Write the summary to this file as JSON
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
    /// The reports for continuous integration.
    #[command(flatten)]
    pub reports: Reports,
}

pub(crate) fn seed(text: &str) -> Result<u64, String> {
    let parsed = text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
    parsed.map_err(|_| "expected an unsigned 64-bit number, in decimal or as 0x…".into())
}

/// The number of digits of a commit hash that determine its seed. Git never abbreviates a hash further by default.
const COMMIT_DIGITS: usize = 7;

/// Parses a seed, or derives one from a commit hash. A hash and its abbreviations give the same seed.
pub fn seed_or_commit(text: &str) -> Result<u64, String> {
    // Decimal digits of any other length are a number, which may be too large.
    let is_full = matches!(text.len(), 40 | 64);
    let is_hash = (COMMIT_DIGITS..=64).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_hexdigit())
        && (is_full || !text.bytes().all(|b| b.is_ascii_digit()));
    // The leading 1 keeps the seed apart from the low ranges, which people run by hand.
    let number = if is_hash { seed(&format!("0x1{}", &text[..COMMIT_DIGITS])) } else { seed(text) };
    number.map_err(|e| format!("{e}, or a commit hash of {COMMIT_DIGITS} to 64 hexadecimal digits"))
}

/// Parses the time that a search may take.
pub fn budget(text: &str) -> Result<Duration, String> {
    duration::parse(text, Some("seconds"), "1s"..="24h")
}

/// Parses the first seed of an open-ended range, which must leave room for further seeds.
fn base(text: &str) -> Result<u64, String> {
    seed_or_commit(text).and_then(|first| {
        if first < u64::MAX {
            Ok(first)
        } else {
            Err("the base seed must be less than the largest 64-bit number".into())
        }
    })
}

/// Parses a range of seeds.
pub fn seeds(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or("expected a range in the form A..B; --base takes a single seed")?;
    let range = seed(from)?..seed(to)?;
    if range.is_empty() { Err("the range is empty: A must be less than B".into()) } else { Ok(range) }
}

fn shard(text: &str) -> Result<Shard, String> {
    let parsed = text.split_once('/').and_then(|(i, n)| Some(Shard { index: i.parse().ok()?, of: n.parse().ok()? }));
    parsed.filter(|s| s.index < s.of).ok_or_else(|| "expected I/N, with I from 0 to N - 1".into())
}

/// Parses a time limit. One of more than a year is assumed to be a typo.
fn time_limit(text: &str) -> Result<Duration, String> {
    duration::parse(text, Some("seconds"), "1s"..="365d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_seed_ranges() {
        assert_eq!(seeds("3..7"), Ok(3..7));
        assert_eq!(seeds("0x10..0x20"), Ok(16..32));
        for bad in ["7..3", "7", "a..b", "1..=2", "-1..2"] {
            assert!(seeds(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn parses_shards() {
        assert_eq!(shard("2/3"), Ok(Shard { index: 2, of: 3 }));
        for bad in ["3/3", "0/0", "1", "a/2", "-1/2", ""] {
            assert!(shard(bad).is_err(), "{bad}");
        }
    }
}
