//! The command line of `quorate serve`.
#![allow(rustdoc::broken_intra_doc_links, rustdoc::invalid_html_tags, reason = "these doc comments are help text")]

use std::path::PathBuf;

use clap::Args;
use quorate_config::{Override, join};
use quorate_support::logging::LogFormat;

pub(super) const SERVE_EXAMPLES: &str = "Examples:
  quorate serve /etc/zookeeper/conf/zoo.cfg
  quorate serve zoo.cfg --join zk1.example,zk2.example,zk3.example
  quorate serve zoo.cfg --join 'zk-{ordinal}.zk-members' --size kubernetes
  quorate serve zoo.cfg --log-format json
  quorate serve 2181 ./data 2000 60    <clientPort> <dataDir> [tickTime] [maxClientCnxns]
  SERVER_JVMFLAGS=-Dzookeeper.snapCount=10000 quorate serve zoo.cfg

A minimal configuration file:
  dataDir=./data
  clientPort=2181

Joining:
  With --join, every machine runs the same command, without myid or server lines. The servers found an ensemble once
  all of them say that they are empty. An empty server joins, synchronises and becomes a voter by itself.
  `quorate members resize` changes the size. At SIGTERM, a server above the size first waits for its removal.

Recording:
  --record FILE saves every input of the server's state machine, with a digest of its output. A quarter of
  --record-size holds the start of the process in FILE. The newest steps go to FILE.1 and FILE.2 in turn.
  `quorate sim replay FILE.1` replays them exactly, and continues in FILE.2 if that is newer. Add --trace or --html
  to see the steps.

  FILE.1 and FILE.2 start with a copy of the server's state, so set --record-size to four times the data size plus
  64 MiB. If the state does not fit, the server logs a warning, and the newest steps can be inspected but not replayed.

  The recordings of the last three processes are kept as FILE.old, FILE.old2 and FILE.old3, each with its .1 and .2,
  so the files can use four times --record-size. A process that never accepted a connection does not count.
  If the process is killed, the last second is lost. If the disk is too slow, recording stops and the server continues.

  WARNING: a recording contains all data and everything that clients send, including digest passwords. Only the
  owner can read the files (mode 0600). Review them before you share them.

Exit codes:
  0   stopped on request
  1   unexpected error, or the client port cannot be bound
  2   invalid configuration or arguments
  3   the data directory cannot be used
  4   a configured admin or metrics port cannot be bound
  10  transaction log or snapshot error
  14  the election port cannot be bound

RUST_LOG sets the log level (default: info).";

/// The arguments of `quorate serve`.
#[derive(Debug, Args)]
pub struct Serve {
    /// A configuration file, or: <clientPort> <dataDir> [tickTime] [maxClientCnxns]
    #[arg(required = true, num_args = 1..=4, value_name = "ZOO.CFG")]
    pub arguments: Vec<String>,
    /// Format of log lines
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
    /// Record the server's inputs to FILE for `quorate sim replay`; overrides quorate.record
    #[arg(long, value_name = "FILE")]
    pub record: Option<PathBuf>,
    /// Maximum recording size in MiB [default: quorate.recordSize, or 64]
    #[arg(long, value_name = "MIB", requires = "record", value_parser = clap::value_parser!(u32).range(8..=1 << 20))]
    pub record_size: Option<u32>,
    /// Manage the membership among these hosts, or those of a pattern with {ordinal} (from 0) or {id} (from 1)
    #[arg(long, value_name = "HOST,...")]
    join: Option<String>,
    /// The initial number of voters [default: the length of the list], or kubernetes[:STATEFULSET] to follow its replicas
    #[arg(long)]
    size: Option<String>,
    /// This server's position in the list, from 1 [default: by its host name or address]
    #[arg(long, value_name = "N")]
    id: Option<String>,
}

impl Serve {
    /// Returns the keys `quorate.join*` that the options set.
    pub(crate) fn overrides(&self) -> Vec<Override> {
        let all =
            [(join::LIST, "--join", &self.join), (join::SIZE, "--size", &self.size), (join::ID, "--id", &self.id)];
        all.into_iter().filter_map(|(key, option, value)| Some((key, option, value.clone()?))).collect()
    }
}
