//! The command line of `quorate check`.

use std::path::PathBuf;

use clap::Args;

pub(super) const CHECK_EXAMPLES: &str = "Examples:
  quorate check /etc/zookeeper/conf/zoo.cfg
  quorate check zoo.cfg && systemctl restart zookeeper
  quorate check --peers zoo.cfg

Loads the configuration as `quorate serve` would, including key stores and trust stores. Reports which ports use TLS,
and the host names and expiry date of each certificate. Opens no ports and changes nothing.

--peers sends the four-letter word conf to the plaintext client ports of the other members. It fails if their voters and
those in ZOO.CFG could elect two leaders; it skips servers that do not serve, and ensembles with groups. If an empty
server with reconfigEnabled=true finds a running ensemble, it prints the server lines to use instead.

Exit codes:
  0  the server would start, and its certificates would be accepted; with --peers, no conflict was found
  1  with --peers: the voters conflict with those of a running server
  2  the configuration is invalid, or its certificates would be rejected";

/// The arguments of `quorate check`.
#[derive(Debug, Args)]
pub struct Check {
    /// Path of the configuration file to check
    #[arg(value_name = "ZOO.CFG")]
    pub file: PathBuf,
    /// Instead, compare the members with those of the other servers, before a start
    #[arg(long)]
    pub peers: bool,
}
