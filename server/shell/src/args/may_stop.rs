//! The command line of `quorate may-stop`.

use std::path::PathBuf;

use clap::Args;
use quorate_config::args::Target;
use quorate_support::duration;

/// The examples that `--help` prints.
pub const MAY_STOP_EXAMPLES: &str = "Examples:
  quorate may-stop && systemctl restart quorate        restart the local server only if the others keep a quorum
  quorate may-stop --admin zk3:8080 --wait 10m         poll that admin server until the answer is yes
  quorate may-stop --config /etc/quorate/zoo.cfg       check the local member; the answer is yes if it is hung or down

Name one server. It may stop if the remaining in-sync voters form a quorum, taking weights and groups into account. For
a rolling restart, check each server just before restarting it; the console shows the best order. A standalone server
may always stop: its clients wait until it is back.

Exit codes: 0 yes; 1 no or not yet (the reason is printed); 2 usage error or no response.";

/// The options of `quorate may-stop`.
#[derive(Debug, Args)]
pub struct MayStop {
    /// Check the member with this server id instead of the queried server
    #[arg(long, value_name = "N")]
    pub id: Option<i64>,
    /// Retry for up to this long until the answer is yes
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = |text: &str| duration::seconds(text, ..))]
    pub(crate) wait: u64,
    /// Check the local member that runs with this zoo.cfg. With --wait, members that are checked at the same time take
    /// turns
    #[arg(long, value_name = "FILE", conflicts_with_all = ["admin", "server", "id"])]
    pub config: Option<PathBuf>,
    /// Print the result as one JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub target: Target,
}
