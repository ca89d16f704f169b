//! The binary's whole command line: [`Cli`], its grouped help, and the options that a released struct cannot hold.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::builder::ArgPredicate;
use clap::{Arg, ArgAction, ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _};
use quorate_config::Override;
use quorate_config::args::Credentials;
use quorate_shell::args::cli::with_two_dashes;

use super::dev::Testing;
use super::serve::Joining;
use super::{Cli, Command};

/// The commands by task, as `quorate --help` lists them.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Server commands", &["serve", "check", "config-reference", "digest"]),
    ("Client commands", &["cli", "changes", "word"]),
    ("Operations commands", &["status", "top", "members", "may-stop"]),
    ("Backup commands", &["backup", "restore"]),
    ("Data file commands", &["log", "snapshot", "history", "repair"]),
    ("Testing commands", &["dev", "sim"]),
];

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    /// The command, with most of its options.
    pub command: Command,
    /// The credentials of `cli`.
    pub login: Option<String>,
    /// Whether the command has `--json`. `MayStop` has no field for it.
    pub json: bool,
    /// The `--peers` of `check`.
    pub peers: bool,
    /// The `--at` of `snapshot`.
    pub at: Option<String>,
    /// The keys that `--join`, `--size` and `--id` of `serve` set.
    pub overrides: Vec<Override>,
    /// The options of `dev` for testing a command.
    pub testing: Testing,
    /// All that was matched, including which values are defaults.
    pub matches: ArgMatches,
}

impl Invocation {
    /// Parses the arguments of the process, the first of which is the program's name.
    pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let mut grammar = grammar();
        let matches = grammar.try_get_matches_from_mut(with_two_dashes(arguments))?;
        let (name, own) = matches.subcommand().expect("a command is required");
        let with_usage = |e: clap::Error| e.format(grammar.find_subcommand_mut(name).expect("it was matched"));
        let command = Cli::from_arg_matches(&matches).map_err(with_usage)?.command;
        let login = if name == "cli" { Credentials::from_arg_matches(own)?.given() } else { None };
        let json = name == "may-stop" && own.get_flag("json");
        let peers = name == "check" && own.get_flag("peers");
        let at = if name == "snapshot" { own.get_one("at").cloned() } else { None };
        let overrides = if name == "serve" { Joining::from_arg_matches(own)?.overrides() } else { Vec::new() };

        let testing = if name == "dev" { Testing::from_arg_matches(own)? } else { Testing::default() };
        Ok(Self { command, login, json, peers, at, overrides, testing, matches })
    }
}

fn grammar() -> clap::Command {
    let json = Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print the result as one JSON object");
    let peers = Arg::new("peers").long("peers").action(ArgAction::SetTrue);
    let peers = peers.help("Instead, compare the members with those of the other servers, before a start");
    let at = Arg::new("at").long("at").value_name("TIME|ZXID").conflicts_with_all(["to", "verify"]);
    let at = at.allow_hyphen_values(true).help("Replay the logs only up to and including this point");
    // An exported QUORATE_LOGIN is usually the super user, who would bypass the ACLs in every shell and script.
    let login = |login: Arg| login.help("Digest credentials, as with `addauth`; QUORATE_LOGIN does not apply here");
    let grammar = Cli::command()
        .mut_subcommand("cli", |cli| {
            let about = cli.get_about().cloned().unwrap_or_default();
            Credentials::augment_args(cli).about(about).mut_arg("login", login)
        })
        .mut_subcommand("serve", |serve| {
            let about = serve.get_about().cloned().unwrap_or_default();
            Joining::augment_args(serve).about(about)
        })
        .mut_subcommand("dev", |dev| {
            let about = dev.get_about().cloned().unwrap_or_default();
            // The servers warn of every injected fault, which would bury the progress of many runs.
            let repeats = [("each_reply", ArgPredicate::Equals("true".into())), ("seeds", ArgPredicate::IsPresent)];
            let quiet = |level: Arg| level.default_value_ifs(repeats.map(|(id, given)| (id, given, "error")));
            Testing::augment_args(dev).about(about).long_about(None).mut_arg("log_level", quiet)
        })
        .mut_subcommand("check", |check| check.arg(peers))
        .mut_subcommand("may-stop", |may_stop| may_stop.arg(json))
        .mut_subcommand("snapshot", |snapshot| snapshot.arg(at));
    let template = help_template(&grammar);
    grammar.help_template(template)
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
        grammar().debug_assert();
    }

    #[test]
    fn every_command_is_in_one_group() {
        let grammar = grammar();
        let mut commands: Vec<&str> = grammar.get_subcommands().map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
