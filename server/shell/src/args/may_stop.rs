//! The command line of `quorate may-stop`.

use std::path::PathBuf;

use clap::Args;
use quorate_config::admin_address::host_of;
use quorate_config::args::{Target, Tls};
use quorate_support::{args_from, duration};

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
#[derive(Debug)]
pub struct MayStop {
    /// The admin server to query, or empty for the default.
    pub address: String,
    /// The configuration of the local member to check.
    pub config: Option<PathBuf>,
    /// The TLS options.
    pub tls: Tls,
    /// The id of the member to check, if it is not the queried server.
    pub server: Option<i64>,
    /// How many seconds to retry for.
    pub wait: u64,
}

#[derive(Args)]
struct Options {
    /// The released spelling of --admin
    #[arg(hide = true, value_name = "HOST:PORT", conflicts_with = "admin")]
    address: Option<String>,
    /// Check the member with this server id instead of the queried server
    #[arg(long, value_name = "N")]
    id: Option<i64>,
    /// Retry for up to this long until the answer is yes
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = |text: &str| duration::seconds(text, ..))]
    wait: u64,
    /// Check the local member that runs with this zoo.cfg. With --wait, members that are checked at the same time take
    /// turns
    #[arg(long, value_name = "FILE", conflicts_with_all = ["address", "admin", "server", "id"])]
    config: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

args_from!(MayStop, Options, |Options { address, id, wait, config, target }| {
    if target.admin.len() > 1 || target.server.len() > 1 {
        return Err("the answer is about one server; name only that one, and choose another member with --id");
    }
    // A number after --server is the released spelling of --id.
    let released_id = target.server.first().and_then(|server| server.parse().ok());
    if id.is_some() && released_id.is_some() {
        return Err("--server N is the former spelling of --id N; pass only --id");
    }
    let client_port = target.server.first().filter(|_| released_id.is_none());
    let beside_client_port = client_port.map(|server| format!("{}:8080", host_of(server)));
    let address = address.or(target.admin.first().cloned()).or(beside_client_port).unwrap_or_default();
    Ok(MayStop { address, config, tls: target.tls, server: id.or(released_id), wait })
});
