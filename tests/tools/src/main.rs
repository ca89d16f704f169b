//! The binary that `cargo tools` runs.

use std::process::ExitCode;

use clap::Parser as _;

fn main() -> ExitCode {
    quorate_tools::Tool::parse().run()
}
