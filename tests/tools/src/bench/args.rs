//! The command line of `cargo tools bench`.

use std::path::PathBuf;

use clap::Args;
use quorate_support::duration;

/// The examples that `--help` prints.
pub(crate) const EXAMPLES: &str = "Examples:
  cargo tools bench                               measure only Quorate; takes about three minutes
  cargo tools bench --against java --check        compare with ZooKeeper 3.10.0; exit with 1 if a threshold is missed
  cargo tools bench --rows get,set --rounds 3 --seconds 2 --against java
  cargo tools bench --rows scale --against java   up to ten million znodes; needs minutes and 11 GB of disk and memory
  cargo tools bench --tls --against java          compare get and set over TLS 1.3 with plaintext, and measure handshakes
  cargo tools bench --rows backup --rounds 3      latency with a following backup, and the time to back up and restore
  cargo tools bench --rows flood --check          a bystander's latency beside clients that flood the leader
  cargo tools bench --rows replicated,idle --against all      single writes on three servers, beside ZooKeeper and etcd
  cargo tools bench --rows faults --rounds 20 --against all   pauses when the leader is silent or a disk is slow
  cargo tools bench --rows stability --rounds 20 --seconds 60 --check   no election in 20 minutes of overload
  cargo tools bench --json > bench.json

Progress goes to standard error and the result to standard output. Use a release build on an otherwise idle machine.
`--against java` requires Java and Maven. To measure an installed ZooKeeper instead, set ZOOKEEPER_CLASSPATH to its
jars. Without either, it warns and measures Debian's libzookeeper-java.
`--against etcd` runs `etcd` from the search path, or ETCD_BINARY, in `failover`, `replicated`, `idle` and `faults`.
`faults` and `distance` need root and iproute2, and `faults` also strace.";

/// The measurement groups.
pub(crate) const GROUP_NAMES: [&str; 25] = [
    "get",
    "set",
    "ensemble",
    "latency",
    "footprint",
    "failover",
    "recording",
    "multi",
    "children",
    "ephemeral",
    "visits",
    "storm",
    "fan-out",
    "recursive",
    "watches",
    "scale",
    "questions",
    "tls",
    "backup",
    "flood",
    "replicated",
    "idle",
    "faults",
    "stability",
    "distance",
];

/// The parts of the `faults` group, which `--rows` accepts too.
pub(crate) const FAULT_NAMES: [&str; 5] = ["silent", "one-way", "paused", "hung-disk", "slow-disk"];

/// The arguments of `cargo tools bench`.
#[derive(Debug, Args)]
pub struct Bench {
    /// The build of Quorate to measure [default: the quorate beside this tool, which `cargo build --release` writes]
    #[arg(long, value_name = "FILE", conflicts_with = "only_other")]
    pub program: Option<PathBuf>,
    /// Also measure another implementation and compare the results
    #[arg(long, value_enum)]
    pub against: Option<Against>,
    /// Measure only the other implementation
    #[arg(long, requires = "against")]
    pub only_other: bool,
    /// Measurements to run (comma-separated); by default all except `scale`, `questions`, `tls`, `backup`, `flood`,
    /// `stability`, `distance` and `faults`, which is `silent` to `slow-disk`
    #[arg(long, value_delimiter = ',', value_parser = [&GROUP_NAMES[..], &FAULT_NAMES].concat())]
    pub rows: Vec<String>,
    /// Measure the cost of TLS: like --rows tls, but shortened to under two minutes
    #[arg(long, conflicts_with = "rows")]
    pub tls: bool,
    /// Number of rounds; each result is the median over the rounds (3 by default with --tls)
    #[arg(long, default_value_t = 5, default_value_if("tls", "true", "3"), value_parser = rounds)]
    pub rounds: usize,
    /// Seconds of load per implementation in each round (2 by default with --tls)
    #[arg(long, default_value_t = 3, default_value_if("tls", "true", "2"), value_parser = seconds)]
    pub seconds: u64,
    /// Directory for the servers' data; the system's temporary directory by default
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Enable recording (`serve --record`) on the Quorate servers to measure its cost
    #[arg(long)]
    pub record: bool,
    /// Tree sizes in znodes; by default 10,000, one million and ten million for `scale`, 100,000 and one million for
    /// `backup`, one million for `stability` and `distance`
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub znodes: Vec<u64>,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
    /// Exit with 1 if a threshold is missed
    #[arg(long)]
    pub check: bool,
}

/// The implementations that `--against` accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Against {
    /// Apache ZooKeeper 3.10.0, which Maven downloads on first use
    Java,
    /// The installed etcd, in the measurements that do not need ZooKeeper's protocol
    Etcd,
    /// Both ZooKeeper and etcd
    All,
}

fn seconds(text: &str) -> Result<u64, String> {
    duration::seconds(text, "1s"..="10m")
}

fn rounds(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(n @ 1..=1000) => Ok(n),
        _ => Err("expected a number from 1 to 1000".to_owned()),
    }
}
