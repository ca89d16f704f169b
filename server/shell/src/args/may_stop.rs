//! The command line of `quorate may-stop`.

use std::path::PathBuf;

use clap::Args;
use quorate_config::args::Tls;

/// The examples that `--help` prints.
pub const MAY_STOP_EXAMPLES: &str = "Examples:
  quorate may-stop && systemctl restart quorate        restart the local server only if the others keep a quorum
  quorate may-stop --wait 600 zk3:8080                 poll that admin server for up to ten minutes until the answer is yes
  quorate may-stop --config /etc/quorate/zoo.cfg       check the local member; the answer is yes if it is hung or down

A server may stop if the remaining in-sync voters form a quorum, taking weights and groups into account. For a rolling
restart, check each server just before restarting it; the console shows the best order. A standalone server may always
stop: its clients wait until it is back.

Exit codes: 0 yes; 1 no or not yet (the reason is printed); 2 usage error or no response.";

/// The options of `quorate may-stop`.
#[derive(Debug, Args)]
pub struct MayStop {
    /// The admin server to query; append /PATH if its commands are not under /commands [default: QUORATE_DEV_DIR or
    /// QUORATE_CONNECT, then 127.0.0.1:8080, then a `quorate dev` running in this directory]
    #[arg(value_name = "HOST:PORT", default_value = "", hide_default_value = true)]
    pub address: String,
    /// Check the local member that runs with this zoo.cfg. With --wait, members that are checked at the same time take
    /// turns
    #[arg(long, value_name = "FILE", conflicts_with_all = ["address", "server"])]
    pub config: Option<PathBuf>,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub tls: Tls,
    /// Check the member with this server id instead of the queried server
    #[arg(long, value_name = "N")]
    pub server: Option<i64>,
    /// Retry for up to this many seconds until the answer is yes
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    pub wait: u64,
}
