//! The command line of `quorate log`, and the value parsers that it shares with the other file tools.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_core::ids::{Millis, SessionId, Zxid};
use quorate_support::logging::print_error;
use quorate_support::position::{number, zxid};
use quorate_support::text;
use quorate_support::time::Clock;

/// The examples that `--help` prints.
pub const LOG_EXAMPLES: &str = "Examples:
  quorate log /var/lib/zookeeper                        print every transaction in the logs, one per line
  quorate log log.100000001 --path /app --since 2h      show changes to /app and its descendants in the last two hours
  quorate log DIR --session 0x100001a31ae0000 --json    show the writes of one session, as one JSON object per line
  quorate log DIR --verify                              check that the logs are intact, and what a server would do
  quorate log cut log.25 --after 0x30 -o log.new        copy the log up to 0x30 into a new file

Each line shows the time (UTC), session, cxid, zxid, type and fields. Control characters in paths and values are
escaped, and long values are shortened. --json prints values in full: as `data` if they are text, otherwise as
`data_base64`. FILE may come from ZooKeeper or Quorate. DIR is a dataLogDir, a dataDir or its version-2. Printing and
verifying only read files, so they are safe while the server is running.

Exit codes: 0 no problems; 1 a log is damaged (details on standard error); 2 usage error or unreadable file.
A torn record at the end of the newest log does not count as damage, because a server truncates it.";

const CUT_EXAMPLES: &str = "Examples:
  quorate log cut log.25 --after 0x30 -o /tmp/log.25
  quorate log cut version-2/log.25 --after 0x30 --in-place      stop the server first

Everything after the zxid is dropped. If the log is damaged before that zxid, the copy ends at the damage. The original
file is changed only with --in-place, which refuses to remove a readable transaction up to that zxid.
A server also reads later logs, snapshots and Quorate's metadata. With --in-place, the command lists those that still
refer to the removed transactions.

Exit codes: 0 truncated; 1 the log is damaged before that zxid, and the copy ends at the damage; 2 nothing was written.";

/// The options of `quorate log`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Log {
    /// The subcommand to run instead of printing the logs, if any.
    #[command(subcommand)]
    pub command: Option<LogCommand>,
    /// Transaction log files, or directories that contain them
    #[arg(required = true, value_name = "FILE|DIR")]
    pub files: Vec<PathBuf>,
    /// Show only transactions that affect this znode or its descendants
    #[arg(long, value_name = "ZNODE", value_parser = znode)]
    pub path: Option<String>,
    /// Show only the transactions of this session
    #[arg(long, value_name = "ID", value_parser = session)]
    pub session: Option<SessionId>,
    /// Start at this zxid
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub from: Option<Zxid>,
    /// Stop after this zxid
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub to: Option<Zxid>,
    /// Start at this time: 2026-11-21, '14:01 +02:00' or '2h ago'. Without a zone, it is UTC
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub since: Option<Millis>,
    /// Verify the files instead of printing them: check checksums, order and the last record, and report what a server
    /// would do
    #[arg(long, conflicts_with_all = ["path", "session", "from", "to", "since"])]
    pub verify: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
}

/// The subcommands of `quorate log`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Truncate a log after a zxid, into a new file or in place
    #[command(after_help = CUT_EXAMPLES)]
    Cut(Cut),
}

/// The options of `quorate log cut`.
#[derive(Debug, Args)]
pub struct Cut {
    /// The log file
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The last transaction to keep
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub after: Zxid,
    /// The output file, which must not exist
    #[arg(short, long, value_name = "NEW", required_unless_present = "in_place")]
    pub out: Option<PathBuf>,
    /// Truncate the file itself instead of writing a copy
    #[arg(long, conflicts_with = "out")]
    pub in_place: bool,
    /// The server's dataDir, if the log is in a separate dataLogDir
    #[arg(long, value_name = "DIR", conflicts_with = "out")]
    pub data_dir: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

fn session(text: &str) -> Result<SessionId, String> {
    number(text).map(SessionId).ok_or_else(|| "a session id such as 0x100001a31ae0000".to_owned())
}

/// Parses the path of a znode, and removes trailing slashes.
pub fn znode(text: &str) -> Result<String, String> {
    if !text.starts_with('/') {
        return Err("the path of a znode, which begins with /".to_owned());
    }
    let path = text.trim_end_matches('/');
    Ok(if path.is_empty() { "/" } else { path }.to_owned())
}

/// Parses `--since`. A time without a zone is UTC, like the times that this command prints.
fn time(text: &str) -> Result<Millis, String> {
    let (time, assumption) = Clock::utc().time(text)?;
    if let Some(assumption) = assumption {
        print_error(&format!("--since {} is {} ({assumption})", text::name(text), text::time(time)));
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_paths_are_parsed() {
        assert_eq!(session("0xff00000000000001").map(|s| s.0), Ok(-0xff_ffff_ffff_ffff));
        assert_eq!(zxid("0x100000003"), Ok(Zxid::new(1, 3)));
        assert_eq!(zxid("1.52"), Ok(Zxid::new(1, 52)));
        assert!(zxid("-1.2").is_err() && zxid("1.").is_err());
        assert!(zxid("100000003x").is_err() && zxid("-1").is_err());
        assert_eq!(znode("/a/"), Ok("/a".to_owned()));
        assert_eq!(znode("//"), Ok("/".to_owned()));
        assert!(znode("a").is_err());
    }
}
