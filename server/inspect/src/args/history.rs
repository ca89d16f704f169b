//! The command line of `quorate history`.

use std::path::PathBuf;

use clap::Args;

use super::log::znode;

/// The examples that `--help` prints.
pub const HISTORY_EXAMPLES: &str = "Examples:
  quorate history /app/cfg --data-dir /var/lib/zookeeper        list every change of /app/cfg that is still in the logs
  quorate history /app/cfg --data-dir DIR --json | jq .session  the same, as one JSON object per line

Each line shows the time (UTC), zxid, session, cxid and the change. If older logs have been purged, the first line shows
the state of the znode in the oldest snapshot. DIR is a dataLogDir, a dataDir or its version-2. The command only reads
files, so it is safe to use while the server is running.

Exit codes: 0 success, even if there were no changes; 1 a log is damaged (details on standard error); 2 usage error or
unreadable file.";

/// The options of `quorate history`.
#[derive(Debug, Args)]
pub struct History {
    /// The path of the znode
    #[arg(value_name = "ZNODE", value_parser = znode)]
    pub path: String,
    /// The directory that holds the transaction logs
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
}
