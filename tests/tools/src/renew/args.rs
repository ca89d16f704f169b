//! The command line of `cargo tools-planted renew`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_sim_cli::args::budget;

pub(crate) const HELP: &str = "\
Run this at the root of a checkout.

A scenario file is stale if it misses an expectation, a fault has no effect, a planted bug survives it, or it would
reach its cases without its faults. It is then rewritten, without comments, with the nearest seed and timing that
work. If none does, a file in scenarios/mutants is replaced by a minimised seed, and any other is left to you. A planted
bug without a file gets one. A run that fails without a planted bug is saved, and is never varied away.

Then scenarios/corpus.txt and sim/MUTANTS.md are written. Their seeds are searched again only if they run differently.

Examples:
  cargo tools-planted renew --jobs 2                             renew everything
  cargo tools-planted renew scenarios/jira --budget 5m           search longer for the files that are still stale

Exit codes: 0 everything is up to date; 1, 3 or 4 a run failed without a planted bug, as in `quorate sim`; 2 usage
error, or the build lacks the planted bugs that a file names; 7 a file is still stale;
130 interrupted.";

/// The arguments of `cargo tools-planted renew`.
#[derive(Debug, Args)]
pub struct Renew {
    /// Renew only these scenario files and directories, and neither the corpus nor the table
    #[arg(value_name = "PATH", conflicts_with = "runs")]
    pub(crate) paths: Vec<PathBuf>,
    /// CPU time for each search for a run, such as 30s or 5m
    #[arg(long, value_name = "DURATION", value_parser = budget, default_value = "30s")]
    pub(crate) budget: Duration,
    /// Number of seeds from which the corpus is chosen; a tenth of them is tried with each planted bug
    #[arg(long, value_name = "N", default_value_t = 3000,
        value_parser = clap::value_parser!(u64).range(10..=1_000_000))]
    pub(crate) runs: u64,
    /// Number of worker threads
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) jobs: u16,
    /// Print one JSON object per file that was written or is stale
    #[arg(long)]
    pub(crate) json: bool,
    /// Directory for the scenario files of runs that fail without a planted bug
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) out: PathBuf,
}
