//! The command line.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_config::args::{Credentials, Target};
use quorate_core::ids::{Position, Zxid};
use quorate_support::duration;
use quorate_support::position::zxid;

/// The examples of `quorate backup --help`.
pub const BACKUP_EXAMPLES: &str = "\
Examples:
  quorate backup /backup/zk --admin zk1:8080 --login-file login
  quorate backup s3://bucket/zk --follow --keep-for 7d --admin zk1:8080,zk2:8080,zk3:8080 --login-file login
  quorate backup list /backup/zk
  quorate backup verify /backup/zk

Name all admin servers, for failover. The file of --login-file holds one line, such as super:PASSWORD. Without --keep or
--keep-for, nothing is removed.

Settings for object storage come from the provider's environment variables, and from ~/.aws. `quorate restore` reads the
backup.

Exit codes: 0 success: the newest point can be restored; 1 the backup failed or is damaged; 2 usage error.";

/// The examples of `quorate changes --help`.
pub const CHANGES_EXAMPLES: &str = "\
Examples:
  quorate changes --admin zk1:8080 --path /app
  quorate changes --admin zk1:8080 --from 0x100000001 --no-follow --login-file login
  quorate changes --admin zk1:8080,zk2:8080,zk3:8080 --resume position >> changes.jsonl

Exit codes: 0 success; 1 the start is no longer available, or no server can be used; 2 usage error.";

/// How to reach the admin servers.
#[derive(Debug, Args)]
pub struct Connection {
    #[allow(missing_docs)]
    #[command(flatten)]
    pub target: Target,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub credentials: Credentials,
}

/// The rules of retention.
#[derive(Debug, Args)]
pub struct Keep {
    /// Keep every point of this period restorable, such as 7d, and remove older ones
    #[arg(long, value_name = "DURATION", value_parser = period)]
    pub keep_for: Option<Duration>,
    /// Keep this many snapshots and the log after them; with --keep-for, whatever either wants
    #[arg(long, value_name = "COUNT")]
    pub keep: Option<NonZeroUsize>,
}

/// The options of `quorate backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Backup {
    /// A directory, or a prefix at s3://, gs:// or az://: new, empty, or holding this ensemble's backup
    #[arg(value_name = "DEST", required = true)]
    pub destination: Option<String>,
    /// Keep copying committed transactions until stopped
    #[arg(long)]
    pub follow: bool,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub keep: Keep,
    /// Take a new snapshot now, in addition to the log
    #[arg(long)]
    pub snapshot: bool,
    /// Take a new snapshot when the newest one is this old
    #[arg(long, value_name = "DURATION", value_parser = period, default_value = "24h")]
    pub snapshot_every: Duration,
    /// How often to store the transactions that have arrived [default: 500ms for a directory, 1s for object storage]
    #[arg(long, value_name = "DURATION", value_parser = interval)]
    pub interval: Option<Duration>,
    /// Continue after a gap although the servers cannot prove that they have the backup's history, as after a restore
    /// into data directories
    #[arg(long)]
    pub new_history: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub connection: Connection,
    /// The subcommand to run instead of taking a backup.
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
}

/// The subcommands of `quorate backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// List the ranges of zxids and times that can be restored
    #[command(after_help = "Examples:\n  quorate backup list /backup/zk\n  quorate backup list s3://bucket/zk --json")]
    List(Stored),
    /// Replay the whole backup, and compare its checksums and tree digests
    #[command(after_help = "Examples:\n  quorate backup verify /backup/zk\n\nExits with 1 if the backup is damaged.")]
    Verify(Stored),
    /// Remove old snapshots and logs without taking a backup
    #[command(after_help = PRUNE_EXAMPLES)]
    Prune(Prune),
    /// Rebuild the manifest from the snapshots and logs that are intact
    #[command(after_help = REPAIR_EXAMPLES)]
    Repair(Repair),
}

const PRUNE_EXAMPLES: &str = "\
Examples:
  quorate backup prune /backup/zk --keep 1 --dry-run
  quorate backup prune s3://bucket/zk --keep-for 2d

--keep-for counts from the end of the backup. Exits with 1, and removes nothing, if the newest point is damaged or
another command is writing the backup.";

const REPAIR_EXAMPLES: &str = "\
Examples:
  quorate backup repair /backup/zk --dry-run
  quorate backup repair s3://bucket/zk

It replays the whole backup, and deletes nothing. Exits with 1 if no snapshot is intact or another command is writing
the backup.";

/// The options of `quorate backup prune`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("rule").args(["keep", "keep_for"]).required(true).multiple(true))]
pub struct Prune {
    #[allow(missing_docs)]
    #[command(flatten)]
    pub stored: Stored,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub keep: Keep,
    /// Show what would be removed, without removing it
    #[arg(long)]
    pub dry_run: bool,
}

/// The options of `quorate backup repair`.
#[derive(Debug, Args)]
pub struct Repair {
    #[allow(missing_docs)]
    #[command(flatten)]
    pub stored: Stored,
    /// Show what the new manifest would list, without writing it
    #[arg(long)]
    pub dry_run: bool,
}

/// The options of the commands that need no server.
#[derive(Debug, Args)]
pub struct Stored {
    /// A directory, or a prefix at s3://, gs:// or az://
    #[arg(value_name = "DEST")]
    pub destination: String,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

/// The options of `quorate changes`.
#[derive(Debug, Args)]
pub struct Changes {
    /// Start with this transaction [default: the next one]
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub from: Option<Zxid>,
    /// Start after this position, such as that of the last line that was printed, or after this zxid
    #[arg(long, value_name = "POSITION", value_parser = position, conflicts_with = "from")]
    pub after: Option<Position>,
    /// Save the position in this file, and start from it if it exists
    #[arg(long, value_name = "FILE")]
    pub resume: Option<PathBuf>,
    /// Print only changes to this znode and its descendants
    #[arg(long, value_name = "PATH", value_parser = znode, default_value = "/")]
    pub path: String,
    /// Exit after the last committed transaction instead of waiting for more
    #[arg(long)]
    pub no_follow: bool,
    /// Print JSON lines, which this command always does
    #[arg(long)]
    pub json: bool,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub connection: Connection,
}

pub(crate) fn position(text: &str) -> Result<Position, &'static str> {
    quorate_support::position::parse(text, |text| zxid(text).ok())
        .ok_or("expected a position such as 0x100000003:5e1f09c2, or a zxid such as 0x100000003")
}

fn znode(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with('/') && !text.contains("//");
    is_valid.then(|| text.to_owned()).ok_or("expected the path of a znode, such as /app")
}

fn period(text: &str) -> Result<Duration, String> {
    duration::parse(text, None, "1ms"..)
}

fn interval(text: &str) -> Result<Duration, String> {
    duration::parse(text, None, "1ms"..="1h")
}
