//! `cargo tools bench`: measures a build of Quorate, optionally compared with Apache ZooKeeper and etcd in the same run.
//!
//! Each server is a separate process on loopback with fsync enabled, and the operating system reports its CPU time and
//! memory. The implementations (the "sides") run at the same time and are measured in turn, after a warm-up for Java's
//! JIT compiler. Each result is the median of several rounds.
//!
//! The benchmark reaches servers only as a client does.

mod admin_load;
pub(crate) mod args;
mod backup;
mod bare;
mod bystander;
mod client;
mod client_pool;
mod etcd;
mod failover;
mod faults;
mod flood;
mod footprint;
mod frames;
mod handshakes;
mod idle;
mod inject;
mod latency;
mod load;
mod network;
mod program;
mod relay;
mod replicated;
mod report;
mod request;
mod scale;
mod servers;
mod stability;
mod storm;
mod threads;
mod throughput;
mod tls;
mod warm_up;
mod watchers;
mod watches;
mod writer;
mod zookeeper;

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_support::exit::Exit;
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::bench::args::{Against, Bench, FAULT_NAMES};
use report::{Report, Row};
use servers::Side;

/// The 100-byte value that all benchmarks write to znodes.
pub(crate) const VALUE: [u8; 100] = [b'v'; 100];

/// The settings shared by all measurements.
#[derive(Debug)]
pub(crate) struct BenchSettings {
    /// The implementations to measure, with Quorate first.
    pub sides: Vec<Side>,
    /// The number of rounds. Each result is the median over the rounds.
    pub rounds: usize,
    /// How long each implementation is under load in one round.
    pub round: Duration,
    /// How long each implementation is under load before the first round, at least.
    pub warm_up: Duration,
    /// The directory for the servers' data, which is removed when the benchmark ends.
    pub dir: PathBuf,
    /// Whether the Quorate servers run with recording enabled.
    pub record: bool,
    /// The tree sizes for the `scale` group, in znodes.
    pub znodes: Vec<u64>,
    /// The tree sizes for the `backup` group, in znodes.
    backup_znodes: Vec<u64>,
    /// The tree sizes for the `stability` and `distance` groups, in znodes.
    stability_znodes: Vec<u64>,
    /// The selected parts of the `faults` group.
    faults: Vec<&'static str>,
    stop: Arc<AtomicBool>,
}

impl BenchSettings {
    fn new(options: &Bench) -> io::Result<Self> {
        let sides = Side::choose(options)?;
        let base = options.dir.clone().unwrap_or_else(std::env::temp_dir);
        let dir = base.join(format!("quorate-bench-{}", std::process::id()));
        fs::create_dir_all(&dir)?;
        let stop = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM] {
            signal_hook::flag::register(signal, Arc::clone(&stop))?;
        }
        let round = Duration::from_secs(options.seconds);
        let sizes = |default: &[u64]| if options.znodes.is_empty() { default.to_vec() } else { options.znodes.clone() };
        let (znodes, backup_znodes) = (sizes(&scale::SIZES), sizes(&backup::SIZES));
        Ok(Self {
            sides,
            rounds: options.rounds,
            round,
            warm_up: round * 2,
            dir,
            record: options.record,
            znodes,
            backup_znodes,
            stability_znodes: sizes(&stability::SIZES),
            faults: FAULT_NAMES
                .into_iter()
                .filter(|name| options.rows.iter().any(|row| row == name || row == "faults"))
                .collect(),
            stop,
        })
    }

    /// Returns an error once SIGINT or SIGTERM has arrived. Propagating the error stops the servers and removes their
    /// files.
    pub(crate) fn go_on(&self) -> io::Result<()> {
        if self.stop.load(Ordering::Relaxed) {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "interrupted"));
        }
        Ok(())
    }

    /// Makes [`BenchSettings::go_on`] fail on all threads, as a signal does.
    fn interrupt(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Waits for `duration`, unless the benchmark is interrupted.
    fn sleep(&self, duration: Duration) -> io::Result<()> {
        let began = Instant::now();
        while let Some(left) = duration.checked_sub(began.elapsed()) {
            self.go_on()?;
            std::thread::sleep(left.min(Duration::from_millis(200)));
        }
        Ok(())
    }
}

/// Sets a flag when it is dropped, so that scoped threads stop on every path out of their scope.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Drop for BenchSettings {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// A function that measures one group of result rows.
type Measure = fn(&BenchSettings) -> io::Result<Vec<Row>>;

const GROUPS: [(&str, Measure); 25] = [
    ("get", throughput::get),
    ("set", throughput::set),
    ("ensemble", throughput::ensemble),
    ("latency", latency::measure),
    ("footprint", footprint::measure),
    ("failover", failover::measure),
    ("recording", throughput::recording),
    ("multi", throughput::multi),
    ("children", throughput::children),
    ("ephemeral", throughput::ephemeral),
    ("visits", storm::visits),
    ("storm", storm::measure),
    ("fan-out", watchers::fan_out),
    ("recursive", watchers::recursive),
    ("watches", watches::measure),
    ("scale", scale::measure),
    ("questions", admin_load::measure),
    ("tls", throughput::tls),
    ("backup", backup::measure),
    ("flood", flood::measure),
    ("replicated", replicated::measure),
    ("idle", idle::measure),
    ("faults", faults::measure),
    ("stability", stability::nearby),
    ("distance", stability::distant),
];

/// The groups that run only when named, because they need minutes, gigabytes, root or rarely used ports.
const ON_REQUEST: [&str; 8] = ["scale", "questions", "tls", "backup", "flood", "faults", "stability", "distance"];

/// The groups that can measure etcd.
const WITH_ETCD: [&str; 4] = ["failover", "replicated", "idle", "faults"];

/// Returns the group that a value of `--rows` belongs to.
fn group_of(row: &str) -> &str {
    if FAULT_NAMES.contains(&row) { "faults" } else { row }
}

/// Runs the benchmark and prints the report. With `--check`, the exit code shows whether all thresholds were met.
#[must_use]
pub(crate) fn run(options: &Bench) -> Exit {
    if !std::path::Path::new("/proc/self").exists() {
        eprintln!("error: the servers are measured through /proc, which is missing; run this on Linux");
        return Exit::Invalid;
    }
    if options.against == Some(Against::Etcd)
        && let Some(name) = options
            .rows
            .iter()
            .map(|row| group_of(row))
            .chain(options.tls.then_some("tls"))
            .find(|name| !WITH_ETCD.contains(name))
    {
        eprintln!("error: `{name}` cannot measure etcd; with --against etcd, choose from {}", WITH_ETCD.join(", "));
        return Exit::Invalid;
    }
    match measure(options) {
        Ok(report) => {
            quorate_support::output::print(&if options.json { report.json() } else { report.table() });
            if options.check && !report.floors_hold() { Exit::Unexpected } else { Exit::Clean }
        }
        Err(e) => {
            eprintln!("error: {e}");
            Exit::Unexpected
        }
    }
}

fn measure(options: &Bench) -> io::Result<Report> {
    let mut setting = BenchSettings::new(options)?;
    let sides = setting.sides.clone();
    let mut report = Report::new(&setting);
    for (name, group) in GROUPS {
        let wanted = match &options.rows[..] {
            [] if options.tls => name == "tls",
            [] if options.against == Some(Against::Etcd) && !WITH_ETCD.contains(&name) => false,
            [] => !ON_REQUEST.contains(&name),
            rows => rows.iter().any(|row| group_of(row) == name),
        };
        if wanted {
            eprintln!("{name}");
            setting.sides =
                sides.iter().filter(|side| **side != Side::Etcd || WITH_ETCD.contains(&name)).cloned().collect();
            report.rows.extend(group(&setting).map_err(|e| io::Error::new(e.kind(), format!("{name}: {e}")))?);
        }
    }
    Ok(report)
}

/// Calls `work` on each implementation's state in turn for `rounds` rounds, and returns the samples per implementation.
///
/// The order rotates between rounds, so that no implementation always runs after the other.
pub(crate) fn rounds<S>(
    setting: &BenchSettings,
    rounds: usize,
    states: &mut [S],
    mut work: impl FnMut(&mut S) -> io::Result<f64>,
) -> io::Result<Vec<Vec<f64>>> {
    let mut samples = vec![Vec::new(); states.len()];
    for round in 0..rounds {
        for turn in 0..states.len() {
            setting.go_on()?;
            let side = (turn + round) % states.len();
            let value = work(&mut states[side])?;
            eprintln!("  round {}: {} {value:.3}", round + 1, setting.sides[side]);
            samples[side].push(value);
        }
    }
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_names_match_the_groups() {
        assert_eq!(GROUPS.map(|(name, _)| name), args::GROUP_NAMES);
    }
}
