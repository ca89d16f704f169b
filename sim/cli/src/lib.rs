//! The `quorate sim` commands, which drive the simulator and replay recordings.
//!
//! This package handles files, threads, signals and exit codes, so that `quorate-sim` needs none of them. It must not
//! depend on the daemon or open sockets.

pub mod args;
mod attach;
pub mod authoring;
pub mod bench;
pub mod campaign;
mod ci;
mod conclusion;
pub mod exhaust;
pub mod findings;
pub mod freeze;
pub mod fuzz;
pub mod merge;
pub mod minimise;
pub mod mutants;
pub mod picture;
pub mod reach;
pub mod recording;
pub mod renew;
pub mod replay;
pub mod report;
mod resume;
mod scenario_run;
pub mod seed_run;
pub mod shown;
pub mod source;
mod suite;
mod twins;

use std::process::ExitCode;

use crate::args::{SeedOptions, Sim, SimCommand};

/// The story of a run, which `quorate dev` also tells.
pub use quorate_sim::report::story;
/// The exit codes of `quorate sim`, re-exported at their released path.
pub use quorate_support::exit::SimExit;
pub use quorate_support::output;

/// Runs a `quorate sim` subcommand and returns its exit code.
pub fn sim(options: &Sim) -> ExitCode {
    seed_run::quiet_panics();
    let exit = execute(&options.command, &SeedOptions::default());
    let exit = if output::is_output_lost() { exit.worse(SimExit::Usage) } else { exit };
    exit.into()
}

fn execute(command: &SimCommand, seeds: &SeedOptions) -> SimExit {
    match command {
        SimCommand::Run(o) => replay::run_with(o, seeds.generator.unwrap_or_default()),
        SimCommand::Replay(o) => replay::replay_with(o, seeds.compares),
        SimCommand::New(o) => authoring::new(o),
        SimCommand::Schema(o) => authoring::schema(o),
        SimCommand::Convert(o) => authoring::convert(o),
        SimCommand::Freeze(o) => freeze::run_with(o, seeds.generator),
        SimCommand::Minimise(o) => minimise::run_with(o, seeds.generator),
        SimCommand::Fuzz(o) => fuzz::fuzz_with(o, seeds),
        SimCommand::Attach => attach::attach(),
        SimCommand::Merge(o) => merge::merge_with(o, seeds.coverage),
        SimCommand::Mutants(o) => mutants::mutants(o),
        SimCommand::Renew(o) => renew::renew(o),
        SimCommand::Exhaust(o) => exhaust::exhaust(o),
        SimCommand::Bench(o) => bench::bench(o),
        SimCommand::WithSeedOptions(command, seeds) => execute(command, seeds),
    }
}
