//! Measures what clients see when a server fails without closing its connections.
//!
//! Each fault and implementation has ensembles of its own. They mostly wait, so all of them run at the same time.

use std::io::{self, ErrorKind};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use crate::bench::bystander::{Bystander, SESSION_SECONDS};
use crate::bench::inject::Fault;
use crate::bench::network::Network;
use crate::bench::report::{Row, Threshold, median};
use crate::bench::servers::{Ensemble, EnsembleOptions, Placement, Side};
use crate::bench::{BenchSettings, SetOnDrop, program};

/// How long a fault lasts at most if writes do not resume, and how long an ensemble may take to recover from it.
const TIMEOUT: Duration = Duration::from_secs(90);
/// How long an ensemble must keep its leader before the next fault. A server that returns can cause an election.
const SETTLE: Duration = Duration::from_secs(2);
/// A fault lasts for this many times `--seconds`. The default outlasts the sessions and `syncLimit`.
const HOLD_FACTOR: u32 = 4;
/// ZooKeeper takes up to 45 s for a round in which it must elect, so two ensembles share more rounds than this.
const JAVA_SHARED_ABOVE: usize = 3;

const SLOW_DISK: Fault = Fault::DiskDelay(Duration::from_secs(2));
const HUNG_DISK: Fault = Fault::DiskDelay(Duration::from_secs(30 * 60));

/// A fault and the server that has it.
#[derive(Clone, Copy, Debug)]
struct Case {
    /// The value of `--rows` that selects the case.
    part: &'static str,
    name: &'static str,
    fault: Fault,
    on_leader: bool,
}

impl Case {
    const fn leader(part: &'static str, name: &'static str, fault: Fault) -> Self {
        Self { part, name, fault, on_leader: true }
    }
}

const CASES: [Case; 7] = [
    Case::leader("silent", "leader silent", Fault::Partition { incoming: true, outgoing: true }),
    Case::leader("one-way", "leader cannot send", Fault::Partition { incoming: false, outgoing: true }),
    Case::leader("one-way", "leader cannot receive", Fault::Partition { incoming: true, outgoing: false }),
    Case::leader("paused", "leader paused", Fault::Pause),
    Case::leader("hung-disk", "leader's disk hangs", HUNG_DISK),
    Case::leader("slow-disk", "leader's disk is slow", SLOW_DISK),
    Case { part: "slow-disk", name: "follower's disk is slow", fault: SLOW_DISK, on_leader: false },
];

/// The result of one round.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    /// The longest write pause on a healthy server, in seconds.
    pause: f64,
    /// The median latency of a write through the server with the slow disk, in ms.
    latency: f64,
    /// The number of the healthy servers' clients that lost their connection, and their session.
    disconnected: usize,
    expired: usize,
}

/// An ensemble that runs rounds of one case.
struct Trial<'a> {
    setting: &'a BenchSettings,
    side: &'a Side,
    case: Case,
    /// The numbers of its rounds.
    rounds: Vec<usize>,
    network: Arc<Network>,
    ensemble: Ensemble,
}

/// Measures the write pause and the lost connections and sessions for each fault.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let cases: Vec<Case> = CASES.into_iter().filter(|case| setting.faults.contains(&case.part)).collect();
    if cases.iter().any(|case| matches!(case.fault, Fault::DiskDelay(_))) {
        program::output(Command::new("strace").arg("-V"))
            .map_err(|e| io::Error::other(format!("{e}\nThe disk faults need strace (apt-get install strace)")))?;
    }
    let mut trials = Vec::new();
    for &case in &cases {
        eprintln!("  {}: starting the servers", case.name);
        for side in &setting.sides {
            let is_shared =
                *side == Side::Java && setting.rounds > JAVA_SHARED_ABOVE && !matches!(case.fault, Fault::DiskDelay(_));
            let ensembles = if is_shared { 2 } else { 1 };
            for first in 1..=ensembles {
                let network = Arc::new(Network::new(EnsembleOptions::THREE.servers)?);
                let (name, placement) = (format!("fault-{}", trials.len()), Placement::Routed(Arc::clone(&network)));
                let mut ensemble = Ensemble::configure_on(setting, side, &name, EnsembleOptions::THREE, placement)?;
                network.on_router(|| ensemble.spawn_all(setting))?;
                let rounds = (first..=setting.rounds).step_by(ensembles).collect();
                trials.push(Trial { setting, side, case, rounds, network, ensemble });
            }
        }
    }
    // The trials are in the order of the cases and sides, and each pair has all rounds.
    let outcomes = run_together(setting, &mut trials)?.concat();
    let by_side: Vec<&[Outcome]> = outcomes.chunks(setting.rounds).collect();
    let by_case = cases.into_iter().zip(by_side.chunks(setting.sides.len()));
    Ok(by_case.flat_map(|(case, outcomes)| rows(setting, case, outcomes)).collect())
}

/// Runs all rounds of all trials. The first failure interrupts the other trials.
fn run_together(setting: &BenchSettings, trials: &mut [Trial<'_>]) -> io::Result<Vec<Vec<Outcome>>> {
    let run = |trial: &mut Trial<'_>| {
        Arc::clone(&trial.network).on_router(|| trial.all_rounds()).map_err(|e| {
            setting.interrupt();
            io::Error::new(e.kind(), format!("{}, {}: {e}", trial.case.name, trial.side))
        })
    };
    let mut results: Vec<io::Result<_>> = thread::scope(|scope| {
        let threads: Vec<_> = trials.iter_mut().map(|trial| scope.spawn(|| run(trial))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a trial does not panic")).collect()
    });
    // Report the cause, not an interruption that followed from it.
    results.sort_by_key(|result| result.as_ref().is_err_and(|e| e.kind() == ErrorKind::Interrupted));
    results.into_iter().collect()
}

fn rows(setting: &BenchSettings, case: Case, outcomes: &[&[Outcome]]) -> Vec<Row> {
    let row =
        |what: &str, unit, samples, threshold| Row::new(format!("{}: {what}", case.name), unit, samples, threshold);
    let each = |pick: fn(&Outcome) -> f64| outcomes.iter().map(|rounds| rounds.iter().map(pick).collect()).collect();
    let with_sessions = || setting.sides.iter().zip(outcomes).filter(|(side, _)| **side != Side::Etcd);
    let total = |pick: fn(&Outcome) -> usize| {
        with_sessions().map(|(_, rounds)| vec![rounds.iter().map(pick).sum::<usize>() as f64]).collect()
    };
    let longest = outcomes.iter().map(|rounds| vec![rounds.iter().map(|o| o.pause).fold(0.0, f64::max)]).collect();
    let threshold = if case.fault == SLOW_DISK { Threshold::AtMost(1.0) } else { Threshold::BelowEtcdAnd(1.0) };
    let mut rows = vec![
        row("write pause", "s", each(|o| o.pause), threshold),
        row("write pause, worst round", "s", longest, Threshold::None),
    ];
    if case.fault == SLOW_DISK {
        rows.push(row("write through that server, p50", "ms", each(|o| o.latency), Threshold::AtMost(500.0)));
    }
    let sessions = format!("{SESSION_SECONDS} s sessions");
    rows.push(row(&format!("{sessions} disconnected"), "total", total(|o| o.disconnected), Threshold::AtMost(0.0)));
    rows.push(row(&format!("{sessions} expired"), "total", total(|o| o.expired), Threshold::AtMost(0.0)));
    rows
}

impl Trial<'_> {
    fn all_rounds(&mut self) -> io::Result<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        for round in self.rounds.clone() {
            let outcome = self.one_round()?;
            eprintln!(
                "  round {round}: {}, {}: {:.3} s, {} disconnected",
                self.case.name, self.side, outcome.pause, outcome.disconnected
            );
            outcomes.push(outcome);
        }
        Ok(outcomes)
    }

    /// Waits until all servers work and the leader stays, and returns the leader.
    fn settle(&mut self) -> io::Result<usize> {
        let (began, mut previous) = (Instant::now(), None);
        while began.elapsed() < TIMEOUT {
            self.ensemble.wait_until_serving(self.setting)?;
            let leader = self.ensemble.leader(self.setting)?;
            if previous.replace(leader) == Some(leader) {
                return Ok(leader);
            }
            self.setting.sleep(SETTLE)?;
        }
        Err(io::Error::other("the leader keeps changing without a fault"))
    }

    fn one_round(&mut self) -> io::Result<Outcome> {
        let leader = self.settle()?;
        let mut healthy = self.ensemble.addresses();
        let victim = if self.case.on_leader { leader } else { (leader + 1) % healthy.len() };
        let address = healthy.remove(victim);
        let on_victim = (self.case.fault == SLOW_DISK).then(|| Bystander::new(address, true));
        let kinds: &[bool] = if *self.side == Side::Etcd { &[true] } else { &[true, false] };
        let clients: Vec<Bystander> =
            healthy.iter().flat_map(|server| kinds.iter().map(|writes| Bystander::new(*server, *writes))).collect();
        let (side, stop) = (self.side, &AtomicBool::new(false));
        let (from, to) = thread::scope(|scope| {
            let _stop = SetOnDrop(stop);
            for client in clients.iter().chain(&on_victim) {
                scope.spawn(move || client.run(side, stop));
            }
            self.wait_until_served(clients.iter().chain(&on_victim))?;
            let period = self.hold_fault(victim, &clients)?;
            // A server may stop when its disk hangs.
            self.ensemble.restart_if_exited(victim)?;
            // A client learns of its session's expiry only when it reconnects.
            self.wait_until_served(clients.iter())?;
            io::Result::Ok(period)
        })?;
        let pauses = clients.iter().filter(|client| client.writes).map(|client| client.seen().longest_pause(from, to));
        Ok(Outcome {
            pause: pauses.max().unwrap_or_default().as_secs_f64(),
            latency: on_victim.map_or(f64::NAN, |client| median(&client.seen().latencies_ms(from, to))),
            disconnected: clients.iter().filter(|client| client.seen().was_disconnected).count(),
            expired: clients.iter().filter(|client| client.seen().has_expired).count(),
        })
    }

    /// Keeps the fault for its time and until writes have resumed. Returns when it began and ended.
    fn hold_fault(&self, victim: usize, clients: &[Bystander]) -> io::Result<(Instant, Instant)> {
        let from = Instant::now();
        let _fault = self.case.fault.inject(&self.network, &self.ensemble, victim)?;
        self.setting.sleep(self.setting.round * HOLD_FACTOR)?;
        if !self.are_served(clients.iter().filter(|client| client.writes))? {
            eprintln!("  {}, {}: writes did not resume during the fault", self.case.name, self.side);
        }
        Ok((from, Instant::now()))
    }

    fn wait_until_served<'a>(&self, clients: impl Iterator<Item = &'a Bystander> + Clone) -> io::Result<()> {
        let is_served = self.are_served(clients)?;
        is_served.then_some(()).ok_or_else(|| io::Error::other("a server does not answer although there is no fault"))
    }

    /// Waits until each client is served again, and returns whether that happened in time.
    fn are_served<'a>(&self, clients: impl Iterator<Item = &'a Bystander> + Clone) -> io::Result<bool> {
        let since = Instant::now();
        while !clients.clone().all(|client| client.is_served(since)) {
            if since.elapsed() > TIMEOUT {
                return Ok(false);
            }
            self.setting.sleep(Duration::from_millis(50))?;
        }
        Ok(true)
    }
}
