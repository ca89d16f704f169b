//! The command line of `quorate repair`.

use std::path::PathBuf;

use clap::Args;

/// The examples that `--help` prints.
pub const REPAIR_EXAMPLES: &str = "Examples:
  quorate repair zk1/data zk2/data zk3/data --dry-run   check whether the three directories hold a whole history
  quorate repair zk1/zoo.cfg zk2/zoo.cfg zk3/zoo.cfg    write that history into each directory that is damaged
  quorate repair /etc/quorate/zoo.cfg --from /backup    repair a standalone server from a copy of its dataDir

Use this when too many servers are damaged to elect a leader. Stop the servers, and give the directory of every voter,
or a copy of it. A server with a dataLogDir must be given by its zoo.cfg. Intact directories are only read, and replaced
files are kept in quorate-kept. If the command is interrupted, run it again.

Exit codes: 0 every damaged directory was repaired (with --dry-run: can be), or none is damaged; 1 the directories do not
prove one whole history and nothing was changed, or a repair did not finish; 2 usage error, unreadable file or running
server.";

/// The options of `quorate repair`.
#[derive(Debug, Args)]
pub struct Repair {
    /// The zoo.cfg or the dataDir of a stopped server, or a copy of a dataDir
    #[arg(value_name = "SOURCE", required = true)]
    pub sources: Vec<PathBuf>,
    /// A further source that is only read, even if it is damaged, such as a backup
    #[arg(long, value_name = "SOURCE")]
    pub from: Vec<PathBuf>,
    /// Assemble and verify the history, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}
