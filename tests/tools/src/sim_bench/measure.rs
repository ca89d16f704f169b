//! The measurements of `cargo tools sim-bench`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_sim::check::Checks;
use quorate_sim::scenario::INVARIANTS;
use quorate_sim::spec::HealedQuorum;
use quorate_sim::{Check, Obs, Observation, Options, Outcome, RunSpec, Verdict, Violation};
use quorate_support::process;

use super::{Row, SimBench, Threshold, history};

/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The minimum CPU time over which a rate is measured.
const MIN_CPU_TIME: Duration = Duration::from_secs(5);
/// The number of seeds in a measured campaign.
const SEEDS: u64 = 32;
/// The minimum number of transactions that the large ensemble must commit.
const WRITES: u64 = 100;

/// The minimum number of responses per virtual second, out of 100 requests. Faults lose some, but a lower rate means
/// that the ensemble is mostly idle, which would inflate the measured speed.
const MIN_RESPONSE_RATE: f64 = 75.0;

/// The number of operations in the history whose check is timed.
const OPERATIONS: u32 = 1_000_000;

/// Wraps a check to print progress and to sample memory use at the end of the run.
struct Progress<'a> {
    inner: &'a mut dyn Check,
    name: &'a str,
    began: Instant,
    last_report: Instant,
    /// The resident memory at the end of the run, in bytes.
    resident: u64,
}

impl Check for Progress<'_> {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        if what.seq.is_multiple_of(1024) && self.last_report.elapsed() >= PROGRESS_INTERVAL {
            self.last_report = Instant::now();
            let real = self.began.elapsed().as_secs();
            eprintln!("{}: {} virtual ms in {real} s, {} observations", self.name, what.time_ms, what.seq);
        }
        if matches!(what.what, Obs::End) {
            self.resident = process::memory().resident;
        }
        self.inner.observe(what)
    }
    fn unmet(&self, core: &[usize], writing: bool) -> Option<Violation> {
        self.inner.unmet(core, writing)
    }
    fn undead(&self) -> Option<Violation> {
        self.inner.undead()
    }
    fn excuse(&self, core: &[usize]) -> Option<String> {
        self.inner.excuse(core)
    }
}

/// A run that did not fail, and its cost.
struct Timed {
    outcome: Outcome,
    cpu: Duration,
    wall: Duration,
    /// The resident memory at the end of the run, in bytes.
    resident: u64,
}

fn timed(name: &str, mut spec: RunSpec) -> Result<Timed, String> {
    // The thresholds are for the servers and the simulated world. The monitor models each server a second time.
    spec.checks.skip.extend(INVARIANTS.iter().filter(|id| id.starts_with('P')).map(|id| (*id).to_owned()));
    let spec = &spec;
    let (began, cpu) = (Instant::now(), process::thread_cpu());
    let mut checks = Checks::new(spec);
    let mut progress = Progress { inner: &mut checks, name, began, last_report: began, resident: 0 };
    let outcome = quorate_sim::run(spec, &mut progress, Options::default());
    let (wall, resident) = (began.elapsed(), progress.resident);
    let cpu = process::thread_cpu() - cpu;
    if !matches!(outcome.verdict, Verdict::Pass | Verdict::Excused) {
        let why = outcome.violation.map(|v| format!(": {}: {}", v.invariant, v.text)).unwrap_or_default();
        return Err(format!("{name}: the run of seed {} ended with {}{why}", spec.seed, outcome.verdict.name()));
    }
    Ok(Timed { outcome, cpu, wall, resident })
}

/// The totals over the runs of several seeds.
#[derive(Default)]
struct Sum {
    runs: u64,
    cpu: Duration,
    virtual_s: f64,
    packets: u64,
    commits: u64,
    replies: u64,
    leader_changes: u64,
    faults: u64,
}

/// Runs a campaign three times and returns the one with the median CPU time. The seeds are fixed, because the cost of a
/// run depends on its faults.
fn campaign(name: &str, spec_of: impl Fn(u64) -> RunSpec) -> Result<Sum, String> {
    eprintln!("{name}: {SEEDS} runs, repeated three times");
    let all = (0..3).map(|_| once(name, &spec_of)).collect::<Result<Vec<_>, _>>()?;
    Ok(median_by(all, |sum| sum.cpu))
}

fn once(name: &str, spec_of: impl Fn(u64) -> RunSpec) -> Result<Sum, String> {
    let mut sum = Sum::default();
    for seed in 1..=SEEDS {
        let run = timed(name, spec_of(seed))?;
        let o = &run.outcome;
        sum.runs += 1;
        sum.cpu += run.cpu;
        sum.virtual_s += o.end_ms as f64 / 1000.0;
        sum.packets += o.packets;
        sum.commits += o.commits;
        sum.replies += o.replies;
        sum.leader_changes += o.leader_changes;
        sum.faults += o.faults_effective;
    }
    Ok(sum)
}

impl Sum {
    fn per_cpu(&self, n: f64) -> f64 {
        n / self.cpu.as_secs_f64()
    }
    fn per_run(&self, n: u64) -> f64 {
        n as f64 / self.runs as f64
    }
    fn per_virtual_second(&self, n: u64) -> f64 {
        n as f64 / self.virtual_s
    }
}

/// Returns a typical spec: five voters, ten clients, 2 s ticks, 30 s sessions, and the seed's random faults for
/// `seconds`.
fn usual(seed: u64, seconds: i64, ops: u32) -> RunSpec {
    let mut spec = RunSpec::default();
    spec.seed = seed;
    spec.topology.voters = 5;
    spec.topology.clients = 10;
    spec.timing.tick_ms = 2000;
    spec.timing.session_ms = [30_000, 30_000];
    spec.timing.fault_ticks = seconds / 2;
    spec.timing.snap_count = 10_000;
    spec.timing.window = 500;
    let g = &mut spec.workload.generate;
    g.mix = mix(&[("set", 4), ("create", 1), ("get", 3), ("exists", 1), ("children", 1)]);
    g.rate = 100;
    g.ops = ops;
    g.min_commits = 0;
    spec
}

fn mix(weights: &[(&str, u32)]) -> BTreeMap<String, u32> {
    weights.iter().map(|(op, weight)| ((*op).to_owned(), *weight)).collect()
}

/// Measures the ratio of virtual time to CPU time at 100 operations per second, half of them writes.
pub(super) fn ratio(_: &SimBench) -> Result<Vec<Row>, String> {
    let sum = campaign("ratio", |seed| usual(seed, 600, 60_000))?;
    Ok(vec![
        Row::new("simulated : real, 5 servers, 100 op/s", sum.per_cpu(sum.virtual_s), "x")
            .floor(Threshold::AtLeast(1000.0)),
        Row::new("  answers", sum.per_virtual_second(sum.replies), "per virtual s")
            .floor(Threshold::AtLeast(MIN_RESPONSE_RATE)),
        Row::new("  commits", sum.per_virtual_second(sum.commits), "per virtual s"),
        Row::new("  leader changes", sum.per_run(sum.leader_changes), "a run"),
        Row::new("  effective faults", sum.per_run(sum.faults), "a run"),
    ])
}

/// Measures the ratio of virtual time to CPU time without client operations.
pub(super) fn idle(_: &SimBench) -> Result<Vec<Row>, String> {
    let sum = campaign("idle", |seed| usual(seed, 3600, 0))?;
    Ok(vec![
        Row::new("simulated : real, 5 servers, no operations", sum.per_cpu(sum.virtual_s), "x")
            .floor(Threshold::AtLeast(5000.0)),
        Row::new("  leader changes", sum.per_run(sum.leader_changes), "a run"),
        Row::new("  effective faults", sum.per_run(sum.faults), "a run"),
    ])
}

/// Returns a spec without faults in which clients write as fast as the servers respond.
fn busy(voters: u32, clients: u32, ops: u32) -> RunSpec {
    let mut spec = RunSpec::default();
    spec.seed = 1;
    spec.topology.voters = voters;
    spec.topology.clients = clients;
    spec.faults.swarm = false;
    spec.timing.fault_ticks = 1;
    spec.timing.max_ticks = 1_000_000;
    spec.checks.core = HealedQuorum::All;
    spec.timing.snap_count = 10_000;
    spec.timing.window = 500;
    let g = &mut spec.workload.generate;
    g.mix = mix(&[("set", 8), ("create", 1), ("delete", 1), ("get", 1)]);
    g.paths = 100;
    g.data_max = 100;
    g.rate = u32::MAX;
    g.ops = ops;
    g.min_commits = 0;
    spec
}

/// Returns the item with the median cost, which filters out slowdowns caused by other processes.
fn median_by<T>(all: impl IntoIterator<Item = T>, cost: impl Fn(&T) -> Duration) -> T {
    let mut all: Vec<T> = all.into_iter().collect();
    all.sort_by_key(cost);
    all.swap_remove(all.len() / 2)
}

/// Raises the operation count until `spec` runs long enough to be measured, then returns the median of three runs.
fn long_run(name: &str, mut spec: RunSpec) -> Result<Timed, String> {
    eprintln!("{name}");
    loop {
        let run = timed(name, spec.clone())?;
        if run.cpu >= MIN_CPU_TIME {
            let others = [timed(name, spec.clone())?, timed(name, spec)?];
            return Ok(median_by([run].into_iter().chain(others), |run| run.cpu));
        }
        let factor = 1.2 * MIN_CPU_TIME.as_secs_f64() / run.cpu.as_secs_f64().max(0.01);
        let g = &mut spec.workload.generate;
        g.ops = (f64::from(g.ops) * factor.max(1.2)) as u32;
    }
}

fn rates(what: &str, run: &Timed, messages: f64, commits: Option<f64>) -> Vec<Row> {
    let per_second = |n: u64| n as f64 / run.cpu.as_secs_f64();
    let o = &run.outcome;
    let committed = Row::new("  commits", per_second(o.commits), "per CPU s");
    vec![
        Row::new(format!("quorum messages, {what}"), per_second(o.packets), "per CPU s")
            .floor(Threshold::AtLeast(messages)),
        match commits {
            Some(least) => committed.floor(Threshold::AtLeast(least)),
            None => committed,
        },
        Row::new("  in batches", per_second(o.messages), "per CPU s"),
    ]
}

/// Measures quorum messages delivered per CPU second with five servers, under full load and with five clients that send
/// one request at a time.
///
/// A message is a quorum packet (PROPOSAL, ACK, COMMIT, PING, REQUEST, …) that its receiver has decoded. A batch is
/// what the simulated network delivers at once, like one socket read. With fewer clients the batches are smaller, so
/// each packet costs more.
pub(super) fn rate(_: &SimBench) -> Result<Vec<Row>, String> {
    let mut many = busy(5, 20, 50_000);
    many.workload.generate.pipeline = 16;
    let mut few = busy(5, 5, 50_000);
    few.workload.generate.pipeline = 1;
    let mut rows = rates("5 servers, 20 clients", &long_run("rate", many)?, 800_000.0, Some(60_000.0));
    rows.extend(rates("5 clients, 1 request each", &long_run("rate", few)?, 300_000.0, None));
    Ok(rows)
}

/// Measures quorum messages delivered per CPU second with five voters and 995 observers.
pub(super) fn observers(_: &SimBench) -> Result<Vec<Row>, String> {
    let mut spec = busy(5, 20, 2000);
    spec.topology.observers = 995;
    spec.workload.generate.pipeline = 16;
    Ok(rates("1,000 servers (995 observers)", &long_run("observers", spec)?, 300_000.0, None))
}

/// Measures the cost of a minimal run, in which five servers elect a leader and one client sends one operation.
pub(super) fn start(_: &SimBench) -> Result<Vec<Row>, String> {
    let sum = campaign("start", |seed| {
        let mut spec = busy(5, 1, 1);
        spec.seed = seed;
        spec
    })?;
    let ms = 1000.0 * sum.cpu.as_secs_f64() / sum.runs as f64;
    Ok(vec![
        Row::new("start and end of one run, 5 servers", ms, "ms").floor(Threshold::AtMost(3.0)),
        Row::new("  commits", sum.per_run(sum.commits), "a run"),
        Row::new("  virtual time", 1000.0 * sum.virtual_s / sum.runs as f64, "ms"),
    ])
}

/// Measures CPU time and idle memory with five voters and thousands of observers, after writes have reached all of
/// them.
pub(super) fn servers(options: &SimBench) -> Result<Vec<Row>, String> {
    let before = process::memory().resident;
    let mut spec = busy(5, 1, 3);
    spec.topology.observers = options.servers - 5;
    eprintln!("servers: {}", options.servers);
    let run = timed("servers", spec)?;
    let each = run.resident.saturating_sub(before) as f64 / f64::from(options.servers) / 1024.0;
    Ok(vec![
        Row::new(
            format!("{} servers, {} writes reach all", options.servers, run.outcome.commits),
            run.cpu.as_secs_f64(),
            "CPU s",
        ),
        Row::new("  memory of each when idle", each, "KiB").floor(Threshold::AtMost(64.0)),
        Row::new("  virtual time", run.outcome.end_ms as f64 / 1000.0, "s"),
    ])
}

/// Measures the time to check a history of a million client operations, half of them writes.
pub(super) fn history(_: &SimBench) -> Result<Vec<Row>, String> {
    eprintln!("history");
    let mut spec = busy(1, 20, OPERATIONS);
    spec.workload.generate.mix = usual(1, 0, 0).workload.generate.mix;
    spec.workload.generate.pipeline = 16;
    // Use the median of three, because other load on the machine slows down memory-bound work.
    let mut runs = (0..3).map(|_| history::check(&spec)).collect::<Result<Vec<_>, _>>()?;
    runs.sort_by_key(|run| run.cpu);
    let checked = &runs[1];
    let operations = checked.tally.reads + checked.tally.writes;
    let million = 1e6 * checked.cpu.as_secs_f64() / operations as f64;
    Ok(vec![
        Row::new("history check, a million operations", million, "CPU s").floor(Threshold::AtMost(2.0)),
        Row::new("  reads judged", checked.tally.reads as f64, ""),
        Row::new("  writes judged", checked.tally.writes as f64, ""),
        Row::new("  observations", checked.observations as f64, ""),
    ])
}

/// Measures a large ensemble from a cold start until every server has applied the writes.
pub(super) fn scale(options: &SimBench) -> Result<Vec<Row>, String> {
    let voters = options.voters;
    eprintln!("scale: {voters} voters");
    let run = timed("scale", busy(voters, 3, 150))?;
    if run.outcome.commits < WRITES {
        return Err(format!("scale: only {} transactions were committed", run.outcome.commits));
    }
    let peak = process::memory().peak as f64 / f64::from(1 << 30);
    let commits = run.outcome.commits;
    Ok(vec![
        Row::new(format!("{voters} voters elect, {commits} commits"), run.cpu.as_secs_f64(), "CPU s")
            .floor(Threshold::AtMost(60.0)),
        Row::new("  real time", run.wall.as_secs_f64(), "s"),
        Row::new("  peak memory", peak, "GiB").floor(Threshold::AtMost(8.0)),
        Row::new("  virtual time", run.outcome.end_ms as f64 / 1000.0, "s"),
        Row::new("  quorum messages", run.outcome.packets as f64, ""),
        Row::new("  batches between servers", run.outcome.messages as f64, ""),
    ])
}
