//! The command line of `quorate dev`.

use std::ffi::OsString;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use quorate_sim_cli::args::seed_or_commit;
use quorate_support::duration;
use quorate_support::logging::LogFormat;

pub(super) const DEV_EXAMPLES: &str = "Examples:
  quorate dev
  quorate dev --servers 5 --client-port 3181 --dir ./play
  quorate dev --servers 1 --set tickTime=500 --json
  quorate dev -- pytest                               run tests against a throw-away ensemble
  quorate dev --scenario failover.json -- pytest      play the steps of a scenario file meanwhile
  quorate dev --chaos 42 -- mvn test                  generate the steps from a seed
  quorate dev --each-reply -- pytest -k counter       repeat a test, and lose the reply to each write in turn
  quorate dev --seeds 0..20 -- pytest -k counter      repeat a test, with other faults for each seed

Each server has one client port, starting at --client-port (2181 to 2183). The quorum and election ports are the next
free ones (2184 to 2189), followed by the admin ports and the fault API. All ports listen on 127.0.0.1 only, and are
printed at startup.

With a COMMAND, --scenario or --chaos, the ensemble gets free ports and a temporary directory, unless you pass
--client-port or --dir. The command finds the connect string in QUORATE_CONNECT and the fault API in QUORATE_DEV_API.
`quorate dev` then prints what happened, and exits with the command's code; with 7 if the command succeeded but an
expectation of the scenario was not met. Real timing is not deterministic: the same steps can give different results.

--each-reply and --seeds run the command once without faults, and then on a fresh ensemble for each write or seed. At
the first failure they remove the faults that it does not need, save the scenario, and exit with the command's code.
They exit with 7 if no fault met the command, and with 125 if the servers were at fault.

To see how clients react to faults, type one of these commands while the cluster runs, run `quorate dev LINE` in
another terminal with the same --dir, or send it to the fault API (docs/testing-your-application.md):
  status                       show the servers, clients and active faults
  wait                         wait until all running servers serve clients
  kill 2                       kill server 2 at once, as with kill -9
  stop 2                       shut down server 2 gracefully
  start [2], restart 2         start server 2 again [default: all]; stop and start it
  pause 2, resume [2]          freeze server 2, as with kill -STOP; let it continue [default: all]
  cut 1 3                      close and refuse the connections between servers 1 and 3
  partition leader             silently hold all traffic between the leader and the other servers
  transfer-leader [3]          transfer leadership to server 3 [default: a follower]
  expire-session [CLIENT]      expire a session now
  drop-reply [CLIENT]          commit the next write, then close the connection before the reply; select writes with
                               op=create|set|delete|multi, path=PREFIX and count=N
  disconnect-client [CLIENT]   close a client's connection
  delay-client CLIENT 500ms    delay a client's traffic in each direction
  blackhole-client [CLIENT]    hold all traffic of a client
  heal                         end all partitions, pauses and client faults
  add [4], remove 2            start a server and add it to the ensemble (also role=observer); remove and stop one
A server is an id, leader, follower, old-leader, followers, observers or all, or a list such as 1,leader. A CLIENT is a
number or session id from `status`, the path of an ephemeral znode that it owns, or all (the default). Append for=5s
to end a fault after that time.

Each server's zoo.cfg and data are in server-N under --dir, so `quorate serve` can also run it as a separate process.
Settings that you add to a zoo.cfg are kept, and apply when that server restarts. Delete the directory to start over.";

/// The arguments of `quorate dev`.
#[derive(Clone, Debug, Args)]
pub struct Dev {
    // This field must come first, because reading a later one removes it from the matches.
    #[allow(missing_docs)]
    #[command(flatten)]
    pub given: Given,
    /// Command for a dev cluster that is already running, such as status, kill N, start N, cut N M or heal
    #[arg(value_name = "LINE", conflicts_with_all = ["command", "steps", "config"])]
    pub line: Vec<String>,
    /// Number of voting servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=31))]
    pub servers: u16,
    /// Number of observers, in addition to --servers
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=29))]
    pub observers: u16,
    /// Directory for the servers' configuration and data
    #[arg(long, default_value = "./quorate-data")]
    pub dir: PathBuf,
    /// Client port of the first server; the other servers use the following ports
    #[arg(long, default_value_t = 2181, value_parser = clap::value_parser!(u16).range(1..))]
    pub client_port: u16,
    /// Port of the fault API [default: the next free one after the servers' ports]
    #[arg(long, value_name = "PORT")]
    pub api_port: Option<u16>,
    /// Extra line for every zoo.cfg, where it stays; {id} stands for the server id. May be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub config: Vec<(String, String)>,
    /// Play the steps of this scenario file in real time
    #[arg(long, value_name = "FILE", group = "steps")]
    pub scenario: Option<PathBuf>,
    /// Play steps that are generated from this seed: a number or a commit hash
    #[arg(long, value_name = "SEED", groups = ["steps", "generated"], value_parser = seed_or_commit)]
    pub chaos: Option<u64>,
    /// How long --chaos injects faults [default: 10m]
    #[arg(long, value_name = "DURATION", requires = "chaos", conflicts_with = "scenario",
        value_parser = parse_duration)]
    pub duration: Option<Duration>,
    /// Write the steps of --chaos to this file; or the failing ones of --each-reply or --seeds, and the command's
    /// output to FILE.log [default for those: quorate-failure.json]
    #[arg(long, value_name = "FILE", requires = "generated", conflicts_with = "scenario")]
    pub save_scenario: Option<PathBuf>,
    /// Count the times of the steps from the command's first session, not from its start
    #[arg(long, requires = "steps")]
    pub wait_for_client: bool,
    /// Repeat the command, and lose the reply to each of its writes in turn
    #[arg(long, groups = ["steps", "generated"], requires = "command", conflicts_with_all = SINGLE_RUN)]
    pub each_reply: bool,
    /// Repeat the command for each seed from A up to B, with up to three faults that its requests trigger
    #[arg(long, value_name = "A..B", groups = ["steps", "generated"], requires = "command",
        conflicts_with_all = SINGLE_RUN, value_parser = parse_seeds)]
    pub seeds: Option<Range<u64>>,
    /// With --each-reply: lose at most this many replies, which are spread evenly over the writes
    #[arg(long, value_name = "N", requires = "each_reply", conflicts_with_all = ["seeds", "chaos", "scenario", "line"],
        value_parser = clap::value_parser!(u32).range(1..))]
    pub max_replies: Option<u32>,
    /// The only faults that --seeds injects, such as drop-reply,kill,partition [default: all but expire-session]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "seeds",
        conflicts_with_all = ["each_reply", "chaos", "scenario", "line"])]
    pub faults: Vec<String>,
    /// End the command after this time, and exit with 124 [default when it is repeated: five times its run without
    /// faults, plus the faults and 1m]
    #[arg(long, value_name = "DURATION", requires = "command", conflicts_with = "line", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// Exit with 7 if fewer faults meet the command
    #[arg(long, value_name = "N", requires = "command", conflicts_with = "line")]
    pub min_faults: Option<u64>,
    /// Print JSON, one object per line: the ports once the ensemble is ready, responses, and the story
    #[arg(long)]
    pub json: bool,
    /// Minimum level of the log on standard error: error, warn, info, debug, trace; error if the command is repeated
    // The servers warn of every injected fault, which would bury the progress of many runs.
    #[arg(
        long,
        default_value = "warn",
        default_value_if("each_reply", "true", "error"),
        default_value_if("seeds", ArgPredicate::IsPresent, "error")
    )]
    pub log_level: tracing::Level,
    /// Format of log lines
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
    /// Command to run against the ensemble, with its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// The options that have no meaning when the command is repeated.
const SINGLE_RUN: [&str; 4] = ["dir", "duration", "wait_for_client", "min_faults"];

impl Dev {
    /// Returns whether the command is repeated.
    pub(crate) const fn is_search(&self) -> bool {
        self.each_reply || self.seeds.is_some()
    }
}

/// Which options with a default value were on the command line.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs)]
pub struct Given {
    pub servers: bool,
    pub observers: bool,
    pub dir: bool,
    pub client_port: bool,
}

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let [servers, observers, dir, client_port] = ["servers", "observers", "dir", "client_port"]
            .map(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
        Ok(Self { servers, observers, dir, client_port })
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Given {
    fn augment_args(command: Command) -> Command {
        command
    }
    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or("expected a range such as 0..20")?;
    let range = seed_or_commit(from)?..seed_or_commit(to)?;
    if range.is_empty() { Err("the range is empty: A must be less than B".into()) } else { Ok(range) }
}

fn parse_setting(text: &str) -> Result<(String, String), String> {
    let is_key = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    match text.split_once('=') {
        Some((key, value)) if is_key(key.trim()) && !value.contains(['\n', '\r']) => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("expected one line of zoo.cfg, such as tickTime=500".to_owned()),
    }
}

/// Parses the duration of `--duration` or of a fault.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    duration::parse(text, None, "1ms"..="24h")
        .map_err(|_| format!("{text:?} is not a duration from 1ms to 24h, such as 500ms, 3s or 1h30m"))
}
