//! The command line of `cargo tools-planted mutants`.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_sim_cli::args::{budget, seeds};

pub(crate) const HELP: &str = "\
A planted bug is detected (killed) by the first seed that fails with the bug and does not fail without it.

Each id is followed by the bug's origin. Letters give the evidence: c commit, d diff, j bug report, p pull request,
s source code, u unverified. Bugs that seeds rarely detect are skipped unless --ids names them, and the output names
the scenario file that detects each.

Examples:
  cargo tools-planted mutants                             test all bugs, each for up to 10 minutes of CPU time
  cargo tools-planted mutants --ids K01,B13 --budget 90s  test two bugs
  cargo tools-planted mutants --seeds 5000000..9000000    use other seeds
  cargo tools-planted mutants --table rates.md            also write the results as a table
  cargo tools-planted mutants --resume rows.json          save progress; run it again to continue

Exit codes: 0 all bugs detected; 1 a bug went undetected; 2 usage error, or a build without planted bugs;
130 interrupted before all bugs were tested (the table is not written).";

/// The default seeds of the search. They are far from the seeds that developers and tests fuzz, and fixed so that
/// results are reproducible.
const DEFAULT_SEEDS: &str = "1000000..2000000";
const DEFAULT_BUDGET: Duration = Duration::from_secs(600);
const DEFAULT_TRIALS: u64 = 200;

/// The arguments of `cargo tools-planted mutants`.
#[derive(Debug, Args)]
pub struct Mutants {
    /// Test only these planted bugs (comma-separated)
    #[arg(long, value_delimiter = ',', value_name = "ID")]
    pub ids: Vec<String>,
    /// CPU time to search for each bug before it counts as undetected, such as 10m or 90s
    #[arg(long, value_name = "DURATION", value_parser = budget, default_value = "10m")]
    pub budget: Duration,
    /// Try the seeds from A up to but excluding B, in order
    #[arg(long, value_name = "A..B", value_parser = seeds, default_value = DEFAULT_SEEDS)]
    pub seeds: Range<u64>,
    /// Number of seeds over which to measure the failure rate; fewer are used if the bug was slow to detect
    #[arg(long, value_name = "N", default_value_t = DEFAULT_TRIALS,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub trials: u64,
    /// Number of worker threads
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: u16,
    /// Print one JSON object per planted bug
    #[arg(long)]
    pub json: bool,
    /// Directory for the scenario file of each bug's first failing seed
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Write the results to this file as a Markdown table
    #[arg(long, value_name = "FILE")]
    pub table: Option<PathBuf>,
    /// Reuse the results in this file (JSON lines from the same build) and append new results to it
    #[arg(long, value_name = "FILE")]
    pub resume: Option<PathBuf>,
}

impl Mutants {
    /// Returns the command line that reproduces the results, omitting defaults and options that do not affect them.
    #[must_use]
    pub fn command(&self) -> String {
        let mut out = "cargo tools-planted mutants".to_owned();
        if !self.ids.is_empty() {
            out.push_str(&format!(" --ids {}", self.ids.join(",")));
        }
        if self.budget != DEFAULT_BUDGET {
            out.push_str(&format!(" --budget {}s", self.budget.as_secs_f64()));
        }
        if seeds(DEFAULT_SEEDS).as_ref() != Ok(&self.seeds) {
            out.push_str(&format!(" --seeds {}..{}", self.seeds.start, self.seeds.end));
        }
        if self.trials != DEFAULT_TRIALS {
            out.push_str(&format!(" --trials {}", self.trials));
        }
        if let Some(name) = self.table.as_ref().and_then(|t| t.file_name()) {
            out.push_str(&format!(" --table {}", name.display()));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::Tool;

    fn mutants(arguments: &[&str]) -> Option<Mutants> {
        match Tool::try_parse_from(["tools", "mutants"].iter().chain(arguments)).ok()? {
            Tool::Mutants(options) => Some(options),
            _ => None,
        }
    }

    #[test]
    fn parses_mutants_defaults_and_options() {
        let plain = mutants(&[]).expect("defaults");
        assert_eq!((plain.budget, plain.trials, plain.jobs), (DEFAULT_BUDGET, DEFAULT_TRIALS, 1));
        assert_eq!((plain.seeds.start, plain.ids.len()), (1_000_000, 0));
        assert_eq!(plain.command(), "cargo tools-planted mutants");
        let line = "--ids K01,B13 --budget 20m --seeds 3..9 --jobs 4 --trials 50 --json --out d --table t/M.md";
        let full = mutants(&line.split(' ').collect::<Vec<_>>()).expect("valid");
        assert_eq!((full.budget.as_secs(), full.jobs, full.json), (1200, 4, true));
        let again = "cargo tools-planted mutants --ids K01,B13 --budget 1200s --seeds 3..9 --trials 50 --table M.md";
        assert_eq!(full.command(), again);
        for bad in [["--budget", "0s"], ["--budget", "25h"], ["--budget", "99999m"], ["--trials", "0"], ["--jobs", "0"]]
        {
            assert!(mutants(&bad).is_none(), "{bad:?}");
        }
    }
}
