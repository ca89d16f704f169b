//! The `quorate sim` commands, which drive the simulator and replay recordings.
//!
//! This package handles files, threads, signals and exit codes, so that `quorate-sim` needs none of them. It must not
//! depend on the daemon or open sockets.

pub mod args;
mod attach;
mod authoring;
pub mod campaign;
mod ci;
mod conclusion;
pub mod corpus;
pub mod findings;
pub mod freeze;
mod fuzz;
mod merge;
pub mod minimise;
mod picture;
mod reach;
mod recording;
mod replay;
pub mod report;
mod resume;
mod scenario_run;
pub mod seed_run;
mod shown;
pub mod source;
pub mod suite;
mod twins;

use std::process::ExitCode;

use quorate_support::exit::SimExit;
use quorate_support::output;

use crate::args::{Sim, SimCommand};

/// Runs a `quorate sim` subcommand and returns its exit code.
pub fn sim(options: &Sim) -> ExitCode {
    seed_run::quiet_panics();
    let exit = match &options.command {
        SimCommand::Run(o) => replay::run(o),
        SimCommand::Replay(o) => replay::replay(o),
        SimCommand::New(o) => authoring::new(o),
        SimCommand::Schema => authoring::schema(),
        SimCommand::Convert(o) => authoring::convert(o),
        SimCommand::Freeze(o) => freeze::run(o),
        SimCommand::Minimise(o) => minimise::run(o),
        SimCommand::Fuzz(o) => fuzz::run(o),
        SimCommand::Attach => attach::attach(),
        SimCommand::Merge(o) => merge::run(o),
    };
    let exit = if output::is_output_lost() { exit.worse(SimExit::Usage) } else { exit };
    exit.into()
}
