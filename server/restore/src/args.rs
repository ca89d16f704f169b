//! The command line.
#![allow(rustdoc::broken_intra_doc_links, reason = "these doc comments are help text")]

use std::path::PathBuf;

use quorate_backup::args::Connection;
use quorate_config::args::Sasl;
use quorate_core::ids::Epoch;
use quorate_inspect::args::log::znode;
use quorate_inspect::args::snapshot::EPOCH_MAX;

/// The examples of `quorate restore --help`.
pub const RESTORE_EXAMPLES: &str = "Examples:
  quorate restore --from /backup/zk --at 14:01 --path /app                  put /app back as it was at 14:01 today
  quorate restore --from /backup/zk --at 14:01 --path /app --as /app-old    the same as a copy; /app stays as it is
  quorate restore --from /var/lib/zookeeper --at '5m ago' --dry-run         list what undoing five minutes would change
  quorate restore --from s3://bucket/zk --data-dir /var/lib/zookeeper       rebuild a lost ensemble; run on every member
  quorate restore --from /backup/zk --at 14:01 --path /app/cfg --show       print a znode as it was
  quorate restore --from /backup/zk --at 14:01 --path /app --export a.json  save a subtree for `quorate cli import`
  quorate restore --from /backup/zk --at 14:01 --compare 14:05              list what changed between two times

SOURCE is a backup that `quorate backup` wrote, a dataDir of Quorate or ZooKeeper (its server may be running), or a
snapshot file. A time is written as 14:01, 14:01:30, 'yesterday 14:01', '2026-11-21 14:01' or '5m ago'. It is in this
machine's time zone unless it ends in Z, UTC, an offset (+02:00) or a zone (Europe/Berlin). A zxid is written as
0x100000034 or 1.52, and its transaction is included.

A restore into a running ensemble shows the difference and asks first. It deletes the znodes that the source lacks. If
it is interrupted, run it again with the zxid that it printed. It usually needs the credentials of the super user.

If the point is after the end of a backup, the rest is read from the admin servers. With --data-dir, and to look without
restoring, they must be named with --admin.

Exit codes: 0 success (with --dry-run: the restore is possible); 1 the source is damaged or does not cover that time,
or the restore was refused or is incomplete; 2 usage error, an unreadable source, or a --data-dir that holds data.";

/// The options that apply only to a restore into a running ensemble.
const ONLINE: [&str; 5] = ["server", "login", "login_file", "target", "skip_counters"];

/// The options of `quorate restore`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("look").conflicts_with_all(ONLINE)
    .conflicts_with_all(["data_dir", "dry_run", "yes"]))]
pub struct Restore {
    /// A backup (a directory, or a prefix at s3://, gs:// or az://), a data directory, or a snapshot file
    #[arg(long, value_name = "SOURCE")]
    pub from: String,
    /// The point to restore [default: the end of the source]
    #[arg(long, value_name = "TIME|ZXID", allow_hyphen_values = true)]
    pub at: Option<String>,
    /// Restore or look at only this znode and its descendants [default: the whole tree]
    #[arg(long, value_name = "ZNODE", value_parser = path)]
    pub path: Option<String>,
    /// The dataLogDir of a data directory whose transaction logs are not next to its snapshots
    #[arg(long, value_name = "DIR")]
    pub log_dir: Option<PathBuf>,
    /// Show what the restore would do, without doing it
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Print the result as one JSON object; with --compare, one per difference
    #[arg(long)]
    pub json: bool,

    /// Print the znode of --path: its stat, ACL and data
    #[arg(long, group = "look", requires = "path", help_heading = "Look without restoring")]
    pub show: bool,
    /// Print only the raw data of the znode of --path
    #[arg(long, group = "look", requires = "path", conflicts_with = "json", help_heading = "Look without restoring")]
    pub data: bool,
    /// Write the subtree to a new file for `quorate cli import`, or with - to standard output
    #[arg(long, value_name = "FILE", group = "look", conflicts_with = "json", help_heading = "Look without restoring")]
    pub export: Option<PathBuf>,
    /// List the znodes that changed from --at to this point; `latest` is the end of the source
    #[arg(long, value_name = "TIME|ZXID", group = "look", requires = "at", help_heading = "Look without restoring")]
    pub compare: Option<String>,

    /// Restore the whole tree into this empty dataDir instead of a running ensemble; can be repeated
    #[arg(long, value_name = "DIR", conflicts_with_all = ONLINE, conflicts_with = "path",
        help_heading = "Into empty data directories")]
    pub data_dir: Vec<PathBuf>,
    /// The epoch of the restored tree. Its first leader goes on to one from the clock [default: the source's newest epoch + 65536]
    #[arg(long, value_name = "N", requires = "data_dir", conflicts_with_all = ONLINE,
        conflicts_with_all = ["path", "look"],
        value_parser = clap::value_parser!(i64).range(1..=EPOCH_MAX), help_heading = "Into empty data directories")]
    pub epoch: Option<Epoch>,

    /// Restore under this path instead, and leave the original as it is
    #[arg(long = "as", value_name = "ZNODE", value_parser = path, help_heading = "Into a running ensemble")]
    pub target: Option<String>,
    /// Do not raise sequence counters; sequential names may then repeat
    #[arg(long, help_heading = "Into a running ensemble")]
    pub skip_counters: bool,
    #[allow(missing_docs)]
    #[command(flatten, next_help_heading = "Connection")]
    pub connection: Connection,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub sasl: Sasl,
}

impl Restore {
    /// Returns the root of the subtree that the command is about.
    pub(crate) fn root(&self) -> &str {
        self.path.as_deref().unwrap_or("/")
    }

    /// Returns how to reach the servers that have the transactions after the end of a backup, if the command has any.
    pub(crate) fn later_transactions(&self) -> Option<&Connection> {
        (self.is_online() || !self.connection.target.admin.is_empty()).then_some(&self.connection)
    }

    /// Returns whether the command restores into a running ensemble.
    #[must_use]
    pub const fn is_online(&self) -> bool {
        !(self.show || self.data || self.export.is_some() || self.compare.is_some()) && self.data_dir.is_empty()
    }
}

fn path(text: &str) -> Result<String, String> {
    let path = znode(text)?;
    quorate_client::paths::check(&path).map(|()| path)
}
