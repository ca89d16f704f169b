//! The arguments of `quorate sim new` and `convert`.

use std::path::PathBuf;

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
