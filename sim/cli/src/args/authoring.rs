//! The arguments of `quorate sim new`, `convert` and `renew`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

/// The arguments of `quorate sim new`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate sim new failover.json\n  quorate sim replay failover.json")]
pub struct New {
    /// File to create; without it, the example is printed
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
}

/// The arguments of `quorate sim convert`.
#[derive(Debug, Args)]
#[command(
    after_help = "The converted file describes the same run, with the same run digest. Files that already use schema 2 \
                        stay as they are.\n\nExamples:\n  quorate sim convert old.json -o new.json\n  \
                        quorate sim convert --in-place scenarios/*.json"
)]
pub struct Convert {
    /// Scenario files; without --out or --in-place, the converted file is printed
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// File to write the converted scenario to
    #[arg(short = 'o', long = "out", value_name = "FILE", conflicts_with = "in_place")]
    pub out: Option<PathBuf>,
    /// Replace each file with its converted form
    #[arg(long)]
    pub in_place: bool,
}

/// The arguments of `quorate sim renew`.
#[derive(Debug, Args)]
#[command(after_help = super::help::RENEW_HELP)]
#[non_exhaustive]
pub struct Renew {
    /// Renew only these scenario files and directories, and neither the corpus nor the table
    #[arg(value_name = "PATH", conflicts_with = "runs")]
    pub(crate) paths: Vec<PathBuf>,
    /// CPU time for each search for a run, such as 30s or 5m
    #[arg(long, value_name = "DURATION", value_parser = super::budget, default_value = "30s")]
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
