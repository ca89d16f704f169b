//! The tools of Quorate's maintainers. They are not published, and `.cargo/config.toml` has the aliases that run them.

mod bench;
pub mod catalogue;
pub mod mutants;
pub mod renew;
mod sim_bench;

use std::process::ExitCode;

use clap::Parser;
use quorate_sim_cli::seed_run::quiet_panics;
use quorate_support::exit::Exit;
use quorate_support::output::is_output_lost;

/// The tools of Quorate's maintainers
#[derive(Debug, Parser)]
#[command(bin_name = "cargo tools")]
pub enum Tool {
    /// Benchmark local servers: CPU, latency, memory, startup and failover
    #[command(after_help = bench::args::EXAMPLES)]
    Bench(bench::args::Bench),
    /// Measure the simulator's speed and scalability
    SimBench(sim_bench::SimBench),
    /// Enable each planted bug in turn and check that some seed detects it
    #[command(after_help = mutants::args::HELP)]
    Mutants(mutants::args::Mutants),
    /// Renew the scenario files, the corpus and the table of planted bugs after a change of the protocol
    #[command(after_help = renew::args::HELP)]
    Renew(renew::args::Renew),
}

impl Tool {
    /// Runs the tool and returns its exit code.
    pub fn run(&self) -> ExitCode {
        if matches!(self, Self::Mutants(_) | Self::Renew(_)) {
            quiet_panics();
        }
        let exit: ExitCode = match self {
            Self::Bench(options) => bench::run(options).into(),
            Self::SimBench(options) => sim_bench::run(options).into(),
            Self::Mutants(options) => mutants::run(options).into(),
            Self::Renew(options) => renew::run(options).into(),
        };
        if exit == ExitCode::SUCCESS && is_output_lost() { Exit::Unexpected.into() } else { exit }
    }
}
