//! The definition of the command line and its help texts. The commands are implemented in other modules and packages.

pub mod check;
pub mod dev;
mod invocation;
pub mod serve;

use clap::{Parser, Subcommand};
use quorate_backup::args::{BACKUP_EXAMPLES, Backup, CHANGES_EXAMPLES, Changes};
pub use quorate_config::args::Sasl;
pub use quorate_config::args::Tls;
use quorate_inspect::args::history::HISTORY_EXAMPLES;
pub use quorate_inspect::args::history::History;
use quorate_inspect::args::log::LOG_EXAMPLES;
pub use quorate_inspect::args::log::Log;
use quorate_inspect::args::repair::REPAIR_EXAMPLES;
pub use quorate_inspect::args::repair::Repair;
use quorate_inspect::args::snapshot::SNAPSHOT_EXAMPLES;
pub use quorate_inspect::args::snapshot::Snapshot;
use quorate_restore::args::{RESTORE_EXAMPLES, Restore};
use quorate_shell::args::cli::SHELL_EXAMPLES;
pub use quorate_shell::args::cli::Shell;
use quorate_shell::args::digest::DIGEST_EXAMPLES;
pub use quorate_shell::args::digest::Digest;
use quorate_shell::args::may_stop::MAY_STOP_EXAMPLES;
pub use quorate_shell::args::may_stop::MayStop;
use quorate_shell::args::members::MEMBERS_EXAMPLES;
pub use quorate_shell::args::members::Members;
use quorate_shell::args::status::{STATUS_EXAMPLES, TOP_EXAMPLES};
pub use quorate_shell::args::status::{Status, Top};
use quorate_shell::args::word::WORD_EXAMPLES;
pub use quorate_shell::args::word::Word;
pub use quorate_sim_cli::args::Sim;

use check::CHECK_EXAMPLES;
pub use check::Check;
use dev::DEV_EXAMPLES;
pub use dev::Dev;
#[doc(hidden)]
pub use invocation::Invocation;
use serve::SERVE_EXAMPLES;
pub use serve::Serve;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (ZooKeeper 3.9.6)");

const EXAMPLES: &str = "Examples:
  quorate dev                          run three local servers to try things out
  quorate serve zoo.cfg                run one server from a ZooKeeper configuration file
  quorate serve 2181 ./data            run a standalone server without a configuration file
  quorate cli create /hello world      create a znode; without a command, open a shell
  quorate status                       show the role and health of every member
  quorate config-reference | less      list all configuration keys and their differences from ZooKeeper

Any ZooKeeper client can connect: kazoo, the Java and C clients, zkCli.sh -server 127.0.0.1:2181";

/// A ZooKeeper-compatible coordination service.
#[derive(Debug, Parser)]
#[command(name = "quorate", version = VERSION, after_help = EXAMPLES, arg_required_else_help = true)]
pub struct Cli {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one server from a ZooKeeper configuration file
    #[command(after_help = SERVE_EXAMPLES)]
    Serve(Serve),
    /// Check a configuration and its certificates without starting the server
    #[command(after_help = CHECK_EXAMPLES)]
    Check(Check),
    /// Run a local ensemble for development and experiments
    #[command(after_help = DEV_EXAMPLES)]
    Dev(Dev),
    /// Open an interactive shell or run one command, like zkCli.sh
    #[command(after_help = SHELL_EXAMPLES)]
    Cli(Shell),
    /// Show every member's role, zxid, lag, version, memory and disk, even without a quorum
    #[command(after_help = STATUS_EXAMPLES)]
    Status(Status),
    /// Show the busiest clients, paths and operations, live
    #[command(after_help = TOP_EXAMPLES)]
    Top(Top),
    /// List, add, remove or replace ensemble members, or transfer leadership
    #[command(after_help = MEMBERS_EXAMPLES)]
    Members(Members),
    /// Back up a running ensemble, once or continuously; list and verify backups
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup(Backup),
    /// Restore the tree or a subtree to a point in time, or look at it first
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore(Restore),
    /// Stream committed changes as JSON lines
    #[command(after_help = CHANGES_EXAMPLES)]
    Changes(Changes),
    /// Send a four-letter word to a server, with or without TLS
    #[command(after_help = WORD_EXAMPLES)]
    Word(Word),
    /// Test ensembles in the deterministic simulator, with fault injection and replay
    Sim(Sim),
    /// Inspect, verify or truncate transaction logs
    #[command(after_help = LOG_EXAMPLES)]
    Log(Log),
    /// Inspect, verify or compare snapshots
    #[command(after_help = SNAPSHOT_EXAMPLES)]
    Snapshot(Snapshot),
    /// Show who changed a znode and when, from the transaction logs
    #[command(after_help = HISTORY_EXAMPLES)]
    History(History),
    /// Check whether a server can be stopped now without losing quorum
    #[command(after_help = MAY_STOP_EXAMPLES)]
    MayStop(MayStop),
    /// Hash a password for superDigest or for a digest ACL
    #[command(after_help = DIGEST_EXAMPLES)]
    Digest(Digest),
    /// Print every configuration key, as Markdown
    ConfigReference,
    /// Assemble one whole history from the damaged data directories of stopped servers
    #[command(after_help = REPAIR_EXAMPLES)]
    Repair(Repair),
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::Parser as _;

    use super::{Cli, Command};

    #[test]
    fn may_stop_finds_the_default_dev_ensemble() {
        let Command::Dev(dev) = Cli::parse_from(["quorate", "dev"]).command else { unreachable!() };
        assert_eq!(Path::new(".").join(quorate_shell::may_stop::DEV_CONFIG), dev.dir.join("server-1/zoo.cfg"));
    }
}
