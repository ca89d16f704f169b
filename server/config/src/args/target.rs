//! Command-line options that name an ensemble.

use clap::Args;

use super::Tls;

/// The client port of a command that finds no other.
pub const DEFAULT_SERVER: &str = "localhost:2181";

/// The servers of a remote command, and how to reach them (docs/cli.md#finding-the-ensemble).
#[derive(Clone, Debug, Default, Args)]
pub struct Target {
    /// Client ports of the servers, separated by commas [default: QUORATE_CONNECT or QUORATE_PROFILE, then this machine, then a
    /// `quorate dev` running in this directory]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub server: Vec<String>,
    /// Admin servers, separated by commas; append /PATH if their commands are not under /commands [default: port 8080
    /// on the hosts of --server]
    #[arg(long, value_name = "HOST:PORT[/PATH]", value_delimiter = ',')]
    pub admin: Vec<String>,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub tls: Tls,
}

impl Target {
    /// Returns whether the options name no server at all.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.server.is_empty() && self.admin.is_empty()
    }

    /// Returns `--server` as a connect string, or else this machine's default client port.
    #[must_use]
    pub fn connect_string(&self) -> String {
        if self.server.is_empty() { DEFAULT_SERVER.to_owned() } else { self.server.join(",") }
    }
}
