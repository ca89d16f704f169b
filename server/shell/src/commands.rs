//! The table of shell commands, with their options and `help` texts, and the commands `help` and `history`, which
//! read the table.

use quorate_client::failure::{Failure, Outcome};
use quorate_support::output::print_line;
use quorate_support::text::name;

use crate::words::{Flag, ParsedArgs, flag, valued};
use crate::{Shell, ensemble, follow, listing, quota, read, restore, session, transfer, write};

/// A shell command, such as `ls` or `create`.
pub(super) struct Command {
    pub(super) name: &'static str,
    /// The argument syntax. It matches zkCli's usage text, which scripts and users rely on.
    usage: &'static str,
    pub(super) about: &'static str,
    flags: &'static [Flag],
    /// The minimum number of arguments.
    min_args: usize,
    pub(super) run: fn(&mut Shell, &ParsedArgs) -> Outcome,
}

const JSON: Flag = flag("json", "Print the result as JSON");
const STAT: Flag = flag("s", "Print znode stats additionally");
const WATCH: Flag = flag("w", "Watch for changes on the znode");
const DRY_RUN: Flag = flag("dry-run", "List what would change, without changing anything");
const VERSION: Flag = valued("v", "Fail unless the current version is this one");

macro_rules! command {
    ($name:literal, $usage:literal, $about:literal, [$($flag:expr),*], $wants:literal, $run:path) => {
        Command { name: $name, usage: $usage, about: $about, flags: &[$($flag),*], min_args: $wants, run: $run }
    };
}

/// All commands, sorted by name as in zkCli's usage text.
pub(super) const COMMANDS: &[Command] = &[
    command!(
        "addWatch",
        "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is PERSISTENT_RECURSIVE",
        "Set a persistent watch on a znode or a subtree",
        [valued("m", "PERSISTENT or PERSISTENT_RECURSIVE")],
        1,
        session::add_watch
    ),
    command!(
        "addauth",
        "scheme auth",
        "Authenticate this session: addauth digest USER:PASSWORD",
        [],
        1,
        session::add_auth
    ),
    command!("close", "", "Close the session without leaving the shell", [], 0, session::close),
    command!(
        "config",
        "[-c] [-w] [-s]",
        "Show the ensemble's configuration",
        [flag("c", "Print only the version and the client connection string"), WATCH, STAT, JSON],
        0,
        ensemble::config
    ),
    command!("connect", "host:port", "Open a new session, by default on the same servers", [], 0, session::connect),
    command!(
        "create",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        "Create a znode",
        [
            flag("s", "Sequential: append a sequence number to the name"),
            flag("e", "Ephemeral: deleted when this session ends"),
            flag("c", "Container: deleted after its last child is deleted"),
            valued("t", "TTL in ms: deleted once it has no children and is unmodified for this long")
        ],
        1,
        write::create
    ),
    command!("delete", "[-v version] path", "Delete a znode without children", [VERSION], 1, write::delete),
    command!(
        "deleteall",
        "path [-b batch size]",
        "Delete a znode and all its descendants",
        [valued("b", "Number of znodes to delete per transaction"), DRY_RUN],
        1,
        crate::delete_all::delete_all
    ),
    command!(
        "delquota",
        "[-n|-b|-N|-B] path",
        "Remove a quota, or one of its limits",
        [
            flag("n", "Soft limit on the znode count"),
            flag("b", "Soft limit on bytes"),
            flag("N", "Hard limit on the znode count"),
            flag("B", "Hard limit on bytes")
        ],
        1,
        quota::del_quota
    ),
    command!("exit", "", "Same as quit", [], 0, session::quit),
    command!(
        "export",
        "path [file]",
        "Export a subtree as JSON that import can read",
        [flag("no-acl", "Omit ACLs")],
        1,
        transfer::export
    ),
    command!(
        "get",
        "[-s] [-w] [-b] [-x] path",
        "Print the data of a znode",
        [flag("b", "Output data in base64 format"), STAT, WATCH, flag("x", "Output data in hexdump format"), JSON],
        1,
        read::get
    ),
    command!("getAcl", "[-s] path", "Print the ACL of a znode", [STAT, JSON], 1, read::get_acl),
    command!(
        "getAllChildrenNumber",
        "path",
        "Count the descendants of a znode",
        [JSON],
        1,
        read::get_all_children_number
    ),
    command!("getEphemerals", "path", "List this session's ephemeral znodes", [JSON], 0, read::get_ephemerals),
    command!("help", "[command]", "List the commands, or describe one", [], 0, help),
    command!("history", "", "List recent commands, numbered for redo", [], 0, history),
    command!(
        "import",
        "path [file]",
        "Create a subtree from a file written by export",
        [
            flag("skip", "Leave existing znodes unchanged"),
            flag("overwrite", "Overwrite the data and ACL of existing znodes"),
            DRY_RUN
        ],
        1,
        transfer::import
    ),
    command!("listquota", "path", "Show the limits and usage of a quota", [JSON], 1, quota::list_quota),
    command!(
        "ls",
        "[-s] [-w] [-R] path",
        "List the children of a znode",
        [
            flag("R", "List all descendants, one per line"),
            flag("l", "Show sizes, child counts and ages"),
            STAT,
            WATCH,
            JSON
        ],
        1,
        listing::ls
    ),
    command!("printwatches", "on|off", "Turn the printing of watch events on or off", [], 0, session::print_watches),
    command!("quit", "", "Close the session and leave the shell", [], 0, session::quit),
    command!(
        "reconfig",
        "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | [-add \
         serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
        "Change the members of the ensemble",
        [
            STAT,
            VERSION,
            valued("file", "Replace the membership with the server lines of a configuration file"),
            valued("members", "Replace the membership with these server lines"),
            valued("add", "Server lines of the members to add"),
            valued("remove", "Ids of the members to remove")
        ],
        0,
        ensemble::reconfig
    ),
    command!("redo", "cmdno", "Run a command from the history again", [], 1, session::redo),
    command!(
        "removewatches",
        "path [-c|-d|-a] [-l]",
        "Remove watches from a znode",
        [
            flag("c", "Child watches"),
            flag("d", "Data watches"),
            flag("p", "Persistent watches"),
            flag("r", "Persistent recursive watches"),
            flag("a", "Watches of any type"),
            flag("l", "Remove them locally if no server is reachable")
        ],
        1,
        session::remove_watches
    ),
    command!(
        "restore",
        "[--dry-run] [--log-dir dir] [--to zxid] [--skip-counters] file|dir",
        "Replace the whole tree with that of a snapshot file or a copied data directory",
        [
            DRY_RUN,
            valued("log-dir", "The backup's dataLogDir, if its logs are not next to its snapshots"),
            valued("to", "Replay the logs only up to and including this transaction"),
            flag("skip-counters", "Do not raise the counters of sequential znodes"),
            JSON
        ],
        1,
        restore::restore
    ),
    command!(
        "set",
        "path data [-s] [-v version] [-b]",
        "Set the data of a znode",
        [flag("b", "Supply data in base64 format"), STAT, valued("v", "Set with an expected version")],
        2,
        write::set
    ),
    command!(
        "setAcl",
        "[-s] [-v version] [-R] path acl",
        "Set the ACL of a znode",
        [STAT, VERSION, flag("R", "Also set the ACL of all descendants")],
        2,
        write::set_acl
    ),
    command!(
        "setquota",
        "-n|-b|-N|-B val path",
        "Set a quota on a subtree; hard limits are enforced if the servers have enforceQuota=true",
        [
            valued("n", "Soft limit on the znode count"),
            valued("b", "Soft limit on bytes"),
            valued("N", "Hard limit on the znode count"),
            valued("B", "Hard limit on bytes")
        ],
        1,
        quota::set_quota
    ),
    command!("stat", "[-w] path", "Print the stat of a znode", [WATCH, JSON], 1, read::stat),
    command!("sync", "path", "Wait until the connected server has caught up with the leader", [], 1, read::sync),
    command!(
        "tree",
        "[-d depth] [path]",
        "Print a subtree as a tree diagram",
        [valued("d", "Maximum depth to show"), JSON],
        0,
        listing::tree
    ),
    command!("version", "", "Print the version of this shell", [JSON], 0, read::version),
    command!("watch", "path", "Print every change in a subtree until Ctrl-C", [JSON], 1, follow::watch),
    command!("whoami", "", "List the identities that this session is authenticated as", [JSON], 0, read::whoami),
];

/// Looks up a command by name.
pub(super) fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}

/// Returns the usage text that zkCli prints for an unknown command.
pub(super) fn usage() -> String {
    let lines = COMMANDS.iter().map(|command| format!("\n\t{} {}", command.name, command.usage));
    format!("ZooKeeper -server host:port -client-configuration properties-file cmd args{}", lines.collect::<String>())
}

/// Returns whether a line may contain a password or a password hash, and so must stay out of the history. The check is
/// loose so that it also catches mistyped commands.
pub(super) fn is_secret(line: &str) -> bool {
    let line = line.to_lowercase();
    line.contains("auth ") || line.contains("digest")
}

impl Command {
    /// Returns whether the command works without a session.
    pub(super) fn is_local(&self) -> bool {
        ["connect", "exit", "help", "history", "printwatches", "quit", "redo", "version"].contains(&self.name)
    }

    /// Returns the maximum number of arguments of a command that changes a znode, a file or the session. Such a command
    /// rejects a line that it does not understand completely. Other commands return `None` and ignore extra words, as
    /// in zkCli.
    fn max_args(&self) -> Option<usize> {
        match self.name {
            "close" | "reconfig" => Some(0),
            "addWatch" | "connect" | "deleteall" | "delquota" | "redo" | "removewatches" | "restore" | "setquota" => {
                Some(1)
            }
            "addauth" | "delete" | "export" | "import" | "set" | "setAcl" => Some(2),
            "create" => Some(3),
            _ => None,
        }
    }

    /// Returns whether the command changes a znode, a file or the session.
    pub(super) fn writes(&self) -> bool {
        self.max_args().is_some()
    }

    /// Builds the error for a command line that is rejected without being run.
    pub(super) fn refuse(&self, why: &str) -> Failure {
        let usage = format!("{} {}", self.name, self.usage);
        Failure::new(format!("{}: {why}; nothing was changed", self.name)).hint(format!(
            "put quotation marks around a whole path or value that has spaces. Usage: {}",
            usage.trim_end()
        ))
    }

    /// Returns the usage line. For `get` and `set` it also lists the options, as zkCli does.
    fn syntax(&self) -> String {
        let syntax = format!("{} {}", self.name, self.usage);
        if ["get", "set"].contains(&self.name) {
            syntax + "\n" + &self.options(|flag| flag.name != "json")
        } else {
            syntax
        }
    }

    /// Formats one line for each option that `is_shown` accepts.
    fn options(&self, is_shown: fn(&&Flag) -> bool) -> String {
        let left = |flag: &Flag| format!(" -{}{}", flag.name, if flag.has_value { " <arg>" } else { "" });
        let shown = || self.flags.iter().filter(is_shown);
        let width = shown().map(|flag| left(flag).len()).max().unwrap_or(0);
        shown().map(|flag| format!("{:width$}   {}\n", left(flag), flag.about)).collect()
    }

    /// Returns the text that `help COMMAND` prints.
    pub(super) fn help(&self) -> String {
        format!("{}\n\n{} {}\n{}", self.about, self.name, self.usage, self.options(|_| true)).trim_end().to_owned()
    }

    /// Parses the words after the command name into options and arguments.
    pub(super) fn parse(&self, words: &[String]) -> Outcome<ParsedArgs> {
        let words = ParsedArgs::parse(words, self.flags)
            .map_err(|why| Failure::new(why).hint(format!("{} {}", self.name, self.usage)))?;
        if let Some(extra) = self.max_args().and_then(|max| words.args.get(max)) {
            return Err(match self.name {
                // The word may be part of a password.
                "addauth" => self.refuse("too many arguments"),
                "restore" => self.refuse(&format!("unexpected argument {extra:?}")).hint(
                    "restore replaces the whole tree; `import` restores a subtree. Put quotation marks around a file \
                     name that has spaces",
                ),
                _ => self.refuse(&format!("unexpected argument {extra:?}")),
            });
        }
        if let Some(option) = words.conflicting().filter(|_| self.writes()) {
            let hint =
                if self.name == "reconfig" { "give it once, with commas between servers" } else { "give it once" };
            return Err(self.refuse(&format!("option -{option} is given twice")).hint(hint));
        }
        if words.args.len() < self.min_args { Err(Failure::new(self.syntax())) } else { Ok(words) }
    }
}

fn history(shell: &mut Shell, _: &ParsedArgs) -> Outcome {
    let first = shell.history.len().saturating_sub(11);
    for (i, line) in shell.history.iter().enumerate().skip(first) {
        let shown = if is_secret(line) { "(hidden: may contain a password)" } else { line };
        print_line(&format!("{i} - {}", name(shown)));
    }
    Ok(())
}

fn help(_: &mut Shell, words: &ParsedArgs) -> Outcome {
    let Some(word) = words.args.first() else {
        let width = COMMANDS.iter().map(|c| c.name.len()).max().unwrap_or(0);
        for command in COMMANDS {
            print_line(&format!("{:width$}  {}", command.name, command.about));
        }
        print_line("\n`help COMMAND` shows its options. Tab completes commands and paths.");
        return Ok(());
    };
    let command =
        find(word).ok_or_else(|| Failure::new(format!("unknown command {word:?}; `help` lists the commands")))?;
    print_line(&command.help());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_matches_zkcli() {
        assert!(COMMANDS.is_sorted_by_key(|command| command.name));
        let words: Vec<String> = vec!["/a".into()];
        let set = find("set").unwrap().parse(&words).unwrap_err().text;
        assert_eq!(
            set,
            "set path data [-s] [-v version] [-b]\n -b         Supply data in base64 format\n -s         Print znode \
             stats additionally\n -v <arg>   Set with an expected version\n"
        );
        assert_eq!(find("ls").unwrap().parse(&[]).unwrap_err().text, "ls [-s] [-w] [-R] path");
    }

    #[test]
    fn lines_with_passwords_are_detected() {
        for line in ["addauth digest u:p", "adauth digest u:p", "  ADDAUTH x y", "setAcl /a digest:u:h:r"] {
            assert!(is_secret(line), "{line}");
        }
        assert!(!is_secret("get /authors") && !is_secret("create /a world:anyone:r"));
    }
}
