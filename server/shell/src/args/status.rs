//! The command lines of `quorate status` and `quorate top`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_config::args::{self, Credentials};
use quorate_support::duration;

/// The examples that `quorate status --help` prints.
pub const STATUS_EXAMPLES: &str = "Examples:
  quorate status                                  the ensemble of the local server, or of `quorate dev`
  quorate status --admin zk1:8080,zk2:8080        start from these admin servers; one of them must respond
  quorate status --server zk1:2181                start from a client port
  quorate status --config /etc/quorate/zoo.cfg    take the members from this file, even if all of them are down
  quorate status --json | jq '.members[].role'    for scripts

The command queries every member itself, so it needs no quorum. A dash marks a value that a member does not report.

Exit codes: 0 healthy; 1 the ensemble serves, but has a problem; 2 usage error or no response; 3 no quorum.";

/// The examples that `quorate top --help` prints.
pub const TOP_EXAMPLES: &str = "Examples:
  quorate top                                     a live view of the local server's ensemble; q quits
  quorate top --admin zk1:8080 --sort bytes       rank by traffic instead of requests
  quorate top --once --limit 5                    print the tables once
  quorate top --json | jq '.clients[0]'           the busiest client, for scripts
  quorate top --json --count 60 > busy.jsonl      record 60 samples, one per line

The live view needs a terminal; otherwise the command prints one sample. If the servers enforce authentication, pass
credentials. ZooKeeper members do not report their load, and are listed as missing.

Exit codes: 0 success; 1 some members are missing from the last sample; 2 usage error, or no member reports its load.";

/// The options that select an ensemble.
#[derive(Debug, Args)]
#[group(id = "ensemble")]
pub struct Target {
    /// Admin servers, as with --admin
    #[arg(value_name = "HOST:PORT", value_delimiter = ',')]
    addresses: Vec<String>,
    /// Take the members, their ports and the TLS settings from the zoo.cfg of the local member
    #[arg(long, value_name = "FILE", conflicts_with_all = ["addresses", "admin", "server"])]
    pub config: Option<PathBuf>,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub named: args::Target,
}

impl Target {
    /// Returns whether the options select no ensemble.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.named.is_empty() && self.config.is_none()
    }

    pub(crate) fn admins(&self) -> impl Iterator<Item = &String> {
        self.addresses.iter().chain(&self.named.admin)
    }
}

/// The options of `quorate status`.
#[derive(Debug, Args)]
pub struct Status {
    #[allow(missing_docs)]
    #[command(flatten)]
    pub target: Target,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

/// The options of `quorate top`.
#[derive(Debug, Args)]
pub struct Top {
    #[allow(missing_docs)]
    #[command(flatten)]
    pub target: Target,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub credentials: Credentials,
    /// What to rank by
    #[arg(long, value_enum, default_value_t = Rank::Requests)]
    pub(crate) sort: Rank,
    /// The number of rows in each table [default: 10, or what fits the terminal]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(crate) limit: Option<u16>,
    /// The time between two samples
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = interval)]
    pub(crate) interval: u64,
    /// Print one sample and exit
    #[arg(long, conflicts_with = "count")]
    pub(crate) once: bool,
    /// Print this many samples and exit
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
    /// Print each sample as one line of JSON; one sample unless --count is given
    #[arg(long)]
    pub(crate) json: bool,
}

fn interval(text: &str) -> Result<u64, String> {
    duration::seconds(text, "1s"..="1h")
}

/// The measurement by which `quorate top` ranks its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Rank {
    /// Requests per second
    Requests,
    /// Bytes per second, received and sent
    Bytes,
    /// The server's estimated work, which finds clients with few but expensive requests
    Work,
}

impl Rank {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Bytes => "bytes",
            Self::Work => "work",
        }
    }
}
