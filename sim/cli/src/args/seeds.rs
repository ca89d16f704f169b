//! The options that say which generator and which seeds a command uses, and what it reports beyond the result.
//!
//! Callers can write the structs of the commands as literals, so those gain no fields. A command with one of these
//! options is parsed as [`SimCommand::WithSeedOptions`].

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use quorate_sim::generate::Version;

use super::{Sim, SimCommand, help};

/// `--generator`, `--kind`, `--corpus`, `--write-corpus`, `--resume`, `--zookeeper` and `--coverage`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SeedOptions {
    pub(crate) generator: Option<Version>,
    pub(crate) kind: Option<String>,
    pub(crate) compares: bool,
    pub(crate) coverage: bool,
    pub(crate) corpus: Option<PathBuf>,
    pub(crate) write_corpus: Option<PathBuf>,
    pub(crate) resume: Option<PathBuf>,
}

pub(super) fn generator() -> Arg {
    let help =
        "Version of the generator that turns a seed into a run: 3 by default, or 1 or 2 for seeds of earlier releases";
    Arg::new("generator").long("generator").value_name("N").value_parser(value_parser!(Version)).help(help)
}

pub(super) fn zookeeper() -> Arg {
    let help = "Repeat each run on a model of ZooKeeper, and show what it costs clients on both";
    Arg::new("zookeeper").long("zookeeper").action(ArgAction::SetTrue).help(help)
}

pub(super) fn coverage() -> Arg {
    let help = "Also show the activity of the runs, their faults, and the rules, knobs and exceptions never triggered";
    Arg::new("coverage").long("coverage").action(ArgAction::SetTrue).help(help)
}

pub(super) fn of_fuzz() -> [Arg; 7] {
    let file =
        |name, help| Arg::new(name).long(name).value_name("FILE").value_parser(value_parser!(PathBuf)).help(help);
    [
        generator().conflicts_with("file"),
        Arg::new("kind")
            .long("kind")
            .value_name("KIND")
            .value_parser(["safety", "convergence", "service", "production"])
            .help("Run only the seeds of this kind")
            .conflicts_with_all(["file", "corpus", "shard"]),
        zookeeper(),
        coverage(),
        file("corpus", "Run the seeds that this file lists, with the generator that it names").conflicts_with_all([
            "file",
            "seeds",
            "base",
            "runs",
            "shard",
            "generator",
        ]),
        file("write-corpus", "Write a short list of seeds that reach every rule, knob, invariant and state reached")
            .conflicts_with("file"),
        file("resume", "Keep the summary in this file while running, and continue the campaign if the file exists")
            .conflicts_with_all(["corpus", "write-corpus", "digests", "reach"]),
    ]
}

#[derive(Debug, Args)]
#[command(after_help = help::EXAMPLES)]
struct Derived {
    #[command(subcommand)]
    command: SimCommand,
}

impl Args for Sim {
    fn augment_args(command: Command) -> Command {
        Derived::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Derived::augment_args_for_update(command)
    }
}

impl FromArgMatches for Sim {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        fn get<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Option<T> {
            matches.subcommand()?.1.try_get_one(name).ok()?.cloned()
        }
        let (corpus, write_corpus) = (get(matches, "corpus"), get(matches, "write-corpus"));
        let (kind, compares) = (get(matches, "kind"), get(matches, "zookeeper").unwrap_or_default());
        let (generator, resume) = (get(matches, "generator"), get(matches, "resume"));
        let coverage = get(matches, "coverage").unwrap_or_default();
        let options = SeedOptions { generator, kind, compares, coverage, corpus, write_corpus, resume };
        let command = Derived::from_arg_matches(matches)?.command;
        let is_plain = options == SeedOptions::default();
        Ok(Self { command: if is_plain { command } else { SimCommand::WithSeedOptions(Box::new(command), options) } })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.command.update_from_arg_matches(matches)
    }
}
