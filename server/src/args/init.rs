//! The command line of `quorate init`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub(super) const INIT_EXAMPLES: &str = "Examples:
  quorate init zk1,zk2,zk3                       write ./ensemble for three servers
  export QUORATE_PROFILE=$PWD/ensemble/clients/admin
  quorate init client billing                    a certificate for the identity x509:CN=billing
  quorate init add zk4,zk5                       directories for two more servers
  quorate init renew                             new certificates for all servers and clients

Copy ensemble/servers/HOST to /etc/quorate on each host. With QUORATE_PROFILE, other commands need no options. Keep
./ensemble private: it has the keys of the CAs. No key is ever overwritten, and no server is contacted.

Exit codes: 0 success; 1 a file cannot be read or written; 2 usage error, or the directory or name exists.";

/// The arguments of `quorate init`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
#[command(override_usage = "quorate init [OPTIONS] <HOST>[,<HOST>...]\n       quorate init [OPTIONS] <COMMAND>")]
pub struct Init {
    /// Names or IP addresses by which the servers and their clients reach each server, separated by commas
    #[arg(value_name = "HOSTS", required = true)]
    pub(crate) hosts: Option<String>,
    /// Where each server will have its zoo.cfg and certificates [default: /etc/quorate]
    #[arg(long, value_name = "DIR", value_parser = on_server)]
    pub(crate) config_dir: Option<String>,
    /// Where each server will have its data [default: /var/lib/quorate]
    #[arg(long, value_name = "DIR", value_parser = on_server)]
    pub(crate) data_dir: Option<String>,
    /// The directory on this machine that has all files of the ensemble
    #[arg(long, value_name = "DIR", default_value = "ensemble", global = true)]
    pub(crate) dir: PathBuf,
    /// How many days new certificates are valid
    #[arg(long, value_name = "N", default_value_t = 730, global = true)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub(crate) days: u32,
    /// Print the result as one JSON object
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Option<InitCommand>,
}

/// The subcommands of `quorate init`.
#[derive(Debug, Subcommand)]
pub(crate) enum InitCommand {
    /// Issue a client's certificate, in a profile without the super user
    Client {
        /// The common name in the certificate: letters, digits and . _ -
        name: String,
    },
    /// Write directories for more servers, and add them to the lists of the others
    Add {
        /// Names or IP addresses, separated by commas
        hosts: String,
    },
    /// Replace certificates with new ones for the same keys
    Renew {
        /// Hosts of servers and names of clients [default: all]
        #[arg(value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
    },
}

/// Accepts only paths that zoo.cfg can hold without escapes.
fn on_server(text: &str) -> Result<String, &'static str> {
    let is_plain = text.starts_with('/') && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    is_plain.then(|| text.to_owned()).ok_or("expected an absolute path in ASCII, without spaces and backslashes")
}
