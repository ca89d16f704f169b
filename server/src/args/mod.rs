//! The definition of the command line and its help texts. The commands are implemented in other modules and packages.

mod check;
pub(crate) mod dev;
mod init;
mod serve;

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use quorate_backup::args::{BACKUP_EXAMPLES, Backup, CHANGES_EXAMPLES, Changes};
use quorate_inspect::args::history::{HISTORY_EXAMPLES, History};
use quorate_inspect::args::log::{LOG_EXAMPLES, Log};
use quorate_inspect::args::repair::{REPAIR_EXAMPLES, Repair};
use quorate_inspect::args::snapshot::{SNAPSHOT_EXAMPLES, Snapshot};
use quorate_restore::args::{RESTORE_EXAMPLES, Restore};
use quorate_shell::args::cli::{SHELL_EXAMPLES, Shell, with_two_dashes};
use quorate_shell::args::digest::{DIGEST_EXAMPLES, Digest};
use quorate_shell::args::may_stop::{MAY_STOP_EXAMPLES, MayStop};
use quorate_shell::args::members::{MEMBERS_EXAMPLES, Members};
use quorate_shell::args::status::{STATUS_EXAMPLES, Status, TOP_EXAMPLES, Top};
use quorate_shell::args::word::{WORD_EXAMPLES, Word};
use quorate_sim_cli::args::Sim;

use check::CHECK_EXAMPLES;
pub use check::Check;
use dev::DEV_EXAMPLES;
pub use dev::Dev;
use init::INIT_EXAMPLES;
pub use init::Init;
pub(crate) use init::InitCommand;
use serve::SERVE_EXAMPLES;
pub use serve::Serve;

/// The commands by task, as `quorate --help` lists them.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Server commands", &["init", "serve", "check", "config-reference", "digest"]),
    ("Client commands", &["cli", "changes", "word"]),
    ("Operations commands", &["status", "top", "members", "may-stop"]),
    ("Backup commands", &["backup", "restore"]),
    ("Data file commands", &["log", "snapshot", "history", "repair"]),
    ("Testing commands", &["dev", "sim"]),
];

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (ZooKeeper 3.10.0)");

const EXAMPLES: &str = "Examples:
  quorate dev                          run three local servers to try things out
  quorate init zk1,zk2,zk3             write the files of three secured servers
  quorate serve zoo.cfg                run one server from a ZooKeeper configuration file
  quorate serve 2181 ./data            run a standalone server without a configuration file
  quorate cli create /hello world      create a znode; without a command, open a shell
  quorate status                       show the role and health of every member
  quorate config-reference | less      list all configuration keys and their differences from ZooKeeper

Any ZooKeeper client can connect: kazoo, the Java and C clients, zkCli.sh -server 127.0.0.1:2181";

/// A ZooKeeper-compatible coordination service.
#[derive(Debug, Parser)]
#[command(name = "quorate", version = VERSION, after_help = EXAMPLES, arg_required_else_help = true)]
pub enum Command {
    /// Write the configuration and certificates of a secured ensemble, and renew them
    #[command(after_help = INIT_EXAMPLES)]
    Init(Init),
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

impl Command {
    /// Parses the arguments of a process, the first of which is the program's name.
    pub fn from_arguments(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let grammar = Self::command();
        let template = help_template(&grammar);
        Self::from_arg_matches(&grammar.help_template(template).try_get_matches_from(with_two_dashes(arguments))?)
    }
}

/// Lists the commands under the headings of [`GROUPS`]. clap can only list them under one.
fn help_template(grammar: &clap::Command) -> String {
    let (heading, literal) = (grammar.get_styles().get_header(), grammar.get_styles().get_literal());
    let width = grammar.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (group, names) in GROUPS {
        let _ = writeln!(text, "\n{heading}{group}:{heading:#}");
        for name in names {
            let about = grammar.find_subcommand(name).and_then(clap::Command::get_about).expect("a command has help");
            let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    text + &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grammar_is_valid() {
        Command::command().debug_assert();
    }

    #[test]
    fn every_command_is_in_one_group() {
        let grammar = Command::command();
        let mut commands: Vec<&str> = grammar.get_subcommands().map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
