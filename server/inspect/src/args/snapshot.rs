//! The command line of `quorate snapshot`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_core::ids::Epoch;

use super::log::znode;

/// The highest epoch that a restore may start at. Epochs have 31 bits, and some must remain for later elections.
pub const EPOCH_MAX: Epoch = 0x7ff0_0000;

/// The examples that `--help` prints.
pub const SNAPSHOT_EXAMPLES: &str = "Examples:
  quorate snapshot /var/lib/zookeeper                   summarise the current tree: zxid, znodes, bytes, sessions, digest
  quorate snapshot snapshot.24.gz --tree --depth 2      show the size of each subtree
  quorate snapshot DIR --tree /app --depth 1            the same below /app
  quorate snapshot DIR --path /app/cfg                  show one znode: stat, ACL, data
  quorate snapshot DIR --path /app/cfg --data > cfg     save its raw data
  quorate snapshot DIR --path /app/cfg --at 14:01       show the znode as it was at that local time, or after a zxid
  quorate snapshot DIR --verify                         check that every snapshot can be loaded
  quorate snapshot snapshot.24 --compare snapshot.69    list znodes added, removed and changed from the first to the second
  quorate snapshot import snapshot_42.bin.zstd DATADIR  convert a snapshot of ClickHouse Keeper

FILE may come from ZooKeeper or Quorate, and may be uncompressed, gz or snappy. It is read without logs, unless
--log-dir names them. DIR is a dataDir or its version-2: its newest snapshot is loaded and the logs after it are
replayed, whereas --verify checks every snapshot in it. Control characters in paths and values are escaped, except
with --data when standard output is not a terminal.

Exit codes: 0 no problems; 1 a snapshot or log is damaged, --compare found differences, or the znode does not exist;
2 usage error or unreadable file.";

const IMPORT_EXAMPLES: &str = "Examples:
  quorate snapshot import /var/lib/clickhouse/coordination /var/lib/zookeeper      the newest snapshot of a stopped Keeper
  quorate snapshot import snapshot_42.bin.zstd /var/lib/zookeeper --log-dir log    on every member, then start the servers

Stop ClickHouse, send Keeper the four-letter word csnp, and stop Keeper first. Znodes keep their data, ACLs, versions
and sequence counters. Sessions, ephemeral znodes and /keeper are dropped. Keeper's changelog is not replayed, and the
import is refused if it has writes that the snapshot lacks. Import the same snapshot, with the same options, on every
member. DATADIR may hold myid and configuration files, but no data.

Exit codes: 0 imported; 1 the snapshot is damaged, of an unknown format, too large or older than the changelog, or has
a znode that Quorate cannot store; 2 DATADIR holds data, or something cannot be read or written. With 1 and 2 nothing
was imported.";

/// The options of `quorate snapshot`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Snapshot {
    /// The subcommand to run instead of inspecting a snapshot, if any.
    #[command(subcommand)]
    pub command: Option<SnapshotCommand>,
    /// A snapshot file, or a directory that contains snapshots
    #[arg(required = true, value_name = "FILE|DIR")]
    pub file: Option<PathBuf>,
    /// Show the data size and znode count of each subtree under this znode
    #[arg(long, value_name = "ZNODE", num_args = 0..=1, default_missing_value = "/", value_parser = znode,
        conflicts_with_all = ["path", "verify", "compare"])]
    pub tree: Option<String>,
    /// The number of levels that --tree shows
    #[arg(long, value_name = "N", default_value_t = 2, requires = "tree")]
    pub depth: usize,
    /// Show one znode: its stat, ACL and data
    #[arg(long, value_name = "ZNODE", value_parser = znode, conflicts_with_all = ["verify", "compare"])]
    pub path: Option<String>,
    /// Print only the raw data of the --path znode
    #[arg(long, requires = "path", conflicts_with = "json")]
    pub data: bool,
    /// Verify checksums, tree structure and the tree digest
    #[arg(long, conflicts_with = "compare")]
    pub verify: bool,
    /// List the znodes that differ in another snapshot
    #[arg(long, value_name = "FILE|DIR")]
    pub compare: Option<PathBuf>,
    /// The server's dataLogDir, if its transaction logs are not next to its snapshots
    #[arg(long, value_name = "DIR", conflicts_with = "verify")]
    pub log_dir: Option<PathBuf>,
    /// Replay the logs only up to and including this point
    #[arg(long, value_name = "TIME|ZXID", allow_hyphen_values = true, conflicts_with = "verify")]
    pub at: Option<String>,
    /// The dataLogDir that belongs to the directory of --compare
    #[arg(long, value_name = "DIR", requires = "compare")]
    pub compare_log_dir: Option<PathBuf>,
    /// Print JSON: one object in total, or one per subtree, difference or file
    #[arg(long)]
    pub json: bool,
}

/// The subcommands of `quorate snapshot`.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Convert a snapshot of ClickHouse Keeper into an empty data directory
    #[command(after_help = IMPORT_EXAMPLES)]
    Import(Import),
}

/// The options of `quorate snapshot import`.
#[derive(Debug, Args)]
pub struct Import {
    /// A snapshot file of Keeper, or its coordination or snapshot directory for the newest one
    #[arg(value_name = "FILE|DIR")]
    pub file: PathBuf,
    /// The dataDir of a server that has no data yet; it is created if it does not exist
    #[arg(value_name = "DATADIR")]
    pub data_dir: PathBuf,
    /// Keeper's log_storage_path [default: the snapshot's directory, or log or logs beside that]
    #[arg(long, value_name = "DIR")]
    pub log_dir: Option<PathBuf>,
    /// Do not check the changelog; any writes after the snapshot are lost
    #[arg(long, conflicts_with = "log_dir")]
    pub ignore_changelog: bool,
    /// Leave out znodes whose parent is missing or ephemeral, with their descendants
    #[arg(long)]
    pub drop_orphans: bool,
    /// The most that a file may hold after decompression [default: 100 times its size, at least 256]
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_size: Option<u32>,
    /// The epoch to start at, above any that clients have seen [default: the upper half of Keeper's zxid + 65536]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..=EPOCH_MAX))]
    pub epoch: Option<Epoch>,
    /// Print the result as a JSON object
    #[arg(long)]
    pub json: bool,
}
