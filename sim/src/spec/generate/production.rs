//! Production runs: the manual's configuration, the clients of an application, one kind of mild fault and one
//! circumstance (docs/production-runs.md).
//!
//! Faults name machines and not roles, so that they hit the same machine in a twin with another leader.

pub(super) mod episodes;

use quorate_core::config::{Limits as ServerLimits, Storage};

use super::stream;
use crate::base::names::{host_name, names};
use crate::base::rng::Stream;
use crate::spec::workload::{Create, Kind, Lifetime, Op, WatchMode};
use crate::spec::{
    At, Dist, Fault, FaultSpec, Generate, HealedQuorum, Host, Limits, LinkDelay, Lookups, RunSpec, Timing,
};

const TICK_MS: u64 = 2000;
const SYNC_LIMIT_MS: u64 = 5 * TICK_MS;
/// The defaults of common clients and applications, between the server's own bounds.
const SESSION_TIMEOUTS_MS: [u64; 6] = [4000, 6000, 10_000, 18_000, 30_000, 40_000];
/// When the idle clients create their znodes, and when a circumstance begins.
const SETUP_MS: u64 = 5000;
const CIRCUMSTANCE_MS: u64 = 6000;
/// The range of times at which the fault first strikes.
const FAULT_MS: [u64; 2] = [10_000, 14_000];
/// The range of durations. Most runs stay below the second, within which every threshold of a server lies.
const DURATION_MS: [u64; 3] = [60_000, 100_000, 600_000];
const LONG_PERMILLE: u64 = 50;
/// The time that is left after the last fault.
const CALM_MS: u64 = 20_000;
/// The ticks in which a run must end after its duration.
const END_TICKS: i64 = 400;
/// The most operations of a run with a heavy load. The load ends after them.
const MAX_OPERATIONS: u64 = 6000;
/// The share of runs, per thousand, without the protocol monitor. It sees little in them that other runs do not show.
const OUTCOMES_ONLY_PERMILLE: u64 = 800;
/// The share of runs, per thousand, in which the name service is down too. That alone must cost the clients nothing.
const NAME_SERVICE_PERMILLE: u64 = 200;

pub(super) fn generate(seed: u64) -> RunSpec {
    let mut spec = RunSpec { seed, ..RunSpec::default() };
    configure(&mut stream(seed, "deployment"), &mut spec);
    add_circumstance(&mut stream(seed, "circumstance"), &mut spec);
    let last_ms = add_faults(&mut stream(seed, "fault"), &mut spec);
    complete(spec, last_ms)
}

/// Adds the clients and the settings to a run whose last fault ends at `last_ms`.
fn complete(mut spec: RunSpec, last_ms: u64) -> RunSpec {
    let seed = spec.seed;
    let timing = &mut spec.timing;
    timing.fault_ticks = timing.fault_ticks.max((last_ms + CALM_MS).div_ceil(TICK_MS) as i64);
    timing.max_ticks = timing.fault_ticks + END_TICKS;
    let idle_clients = add_clients(&mut stream(seed, "clients"), &mut spec);
    let s = &mut stream(seed, "name service");
    if s.permille(NAME_SERVICE_PERMILLE) {
        let lookups = if s.permille(500) { Lookups::Fail } else { Lookups::Hang };
        add(&mut spec, CIRCUMSTANCE_MS, on(Host::All, Fault::NameService { lookups }));
    }
    spec.settings.production = Some(true);
    spec.settings.outcomes_only = stream(seed, "outcomes only").permille(OUTCOMES_ONLY_PERMILLE).then_some(true);
    spec.settings.idle_clients = Some(idle_clients.into());
    spec
}

/// Gives the servers the configuration of docs/deploying.md, fast disks and a fast network.
fn configure(s: &mut Stream, spec: &mut RunSpec) {
    let (limits, storage) = (ServerLimits::default(), Storage::default());
    spec.topology.voters = if s.permille(600) { 3 } else { 5 };
    spec.topology.local_sessions = s.permille(200);
    let longest_ms = DURATION_MS[1 + usize::from(s.permille(LONG_PERMILLE))];
    spec.timing = Timing {
        tick_ms: TICK_MS as i64,
        session_ms: [SESSION_TIMEOUTS_MS[s.index(SESSION_TIMEOUTS_MS.len())] as i64; 2],
        fault_ticks: s.log_between(DURATION_MS[0], longest_ms).div_ceil(TICK_MS) as i64,
        snap_count: storage.snap_count,
        window: limits.window_count as u64,
        epoch_len: limits.epoch_len.into(),
        ..Timing::default()
    };
    spec.limits = Limits {
        purge_ticks: 0,
        chunk: storage.chunk_bytes,
        snap_chunk: limits.snap_chunk_bytes,
        prealloc: 256 << 10,
        ..Limits::default()
    };
    spec.network.delay = Dist::Exp { min_us: 100, mean_us: 100 };
    (spec.disk.fsync, spec.disk.write) = (Dist::Const { us: 1000 }, Dist::Const { us: 10 });
    spec.checks.core = HealedQuorum::All;
    let faults = &mut spec.faults;
    (faults.swarm, faults.restart_after_healing, faults.client_quirks) = (false, false, false);
    let rate = s.log_between(1, 10) as u32;
    spec.workload.generate = Generate { rate, ops: Generate::UNTIL_HEALED, min_commits: 0, ..Generate::default() };
}

fn add_circumstance(s: &mut Stream, spec: &mut RunSpec) {
    let any = Host::Server(1 + s.index(spec.servers()) as u32);
    match s.below(7) {
        0 => {
            let rate = s.log_between(100, 400);
            let load = &mut spec.workload.generate;
            (load.rate, load.pipeline) = (rate as u32, 32);
            load.ops = MAX_OPERATIONS.min(rate * 25) as u32;
        }
        1 => spread_over_sites(s, spec),
        2 => add(spec, CIRCUMSTANCE_MS, on(any, Fault::Shutdown)),
        3 | 4 => add(spec, CIRCUMSTANCE_MS, on(any, slow_disk(s))),
        5 => spec.topology.observers = 2,
        _ => {}
    }
}

/// Puts the servers into three sites in turn. Clients stay close to every server.
fn spread_over_sites(s: &mut Stream, spec: &mut RunSpec) {
    let site = |first: usize| names(&(first..spec.servers()).step_by(3).collect::<Vec<_>>());
    let farthest_us = s.log_between(5000, 120_000);
    let both_ways = |(a, b)| {
        let delay = Dist::Const { us: s.between(farthest_us / 3, farthest_us) };
        [(a, b), (b, a)].map(|(from, to)| LinkDelay { from: site(from), to: site(to), delay })
    };
    spec.network.links = [(0, 1), (0, 2), (1, 2)].into_iter().flat_map(both_ways).collect();
}

/// A disk whose fsyncs outlast every fault.
const HUNG_DISK: Fault = Fault::SlowDisk { factor: 1_000_000 };

/// Returns a disk that takes from 50 ms to 3 s for an fsync.
fn slow_disk(s: &mut Stream) -> Fault {
    Fault::SlowDisk { factor: s.log_between(50, 3000) }
}

/// Adds the run's fault and its repeats. Returns when the last one ends, in ms.
fn add_faults(s: &mut Stream, spec: &mut RunSpec) -> u64 {
    let voters = spec.topology.voters as usize;
    // The last voter wins the first election.
    let node = if s.permille(600) { voters - 1 } else { s.index(spec.servers()) };
    let target = Host::Server(node as u32 + 1);
    let mut hold_ms = s.log_between(50, 4 * SYNC_LIMIT_MS);
    let fault = match s.below(20) {
        0..6 => between(s, spec, node, Fault::Partition),
        6 => between(s, spec, node, Fault::OneWay),
        7 => {
            let permille = s.log_between(10, 300);
            between(s, spec, node, Fault::PacketLoss { permille })
        }
        8 | 9 => {
            let more_ms = s.log_between(10, 2000);
            between(s, spec, node, Fault::SlowLink { more_ms })
        }
        10..13 => on(target, Fault::Pause),
        kind @ 13..16 => {
            // A disk that is slow for a moment delays only one write.
            hold_ms = s.log_between(1000, 12 * SYNC_LIMIT_MS);
            on(target, if kind == 15 { HUNG_DISK } else { slow_disk(s) })
        }
        _ => {
            // No process starts any sooner.
            hold_ms = hold_ms.max(1000);
            on(target, [Fault::Shutdown, Fault::KILL, Fault::KILL, Fault::POWER_CUT][s.index(4)])
        }
    };
    let first_ms = s.between(FAULT_MS[0], FAULT_MS[1]);
    let period_ms = hold_ms + s.log_between(2000, 30_000);
    let end_ms = spec.timing.fault_ticks.unsigned_abs() * TICK_MS - CALM_MS;
    let room = end_ms.saturating_sub(first_ms + hold_ms) / period_ms;
    let repeats = if s.permille(400) { room.min(30) } else { 0 };
    for i in 0..=repeats {
        add(spec, first_ms + i * period_ms, FaultSpec { hold_ms: Some(hold_ms as i64), ..fault.clone() });
    }
    first_ms + repeats * period_ms + hold_ms
}

/// Returns a network fault on one link of a server, on all its links to servers, on its machine, or among all servers.
fn between(s: &mut Stream, spec: &RunSpec, node: usize, fault: Fault) -> FaultSpec {
    let all: Vec<usize> = (0..spec.servers()).collect();
    let others: Vec<usize> = all.iter().copied().filter(|other| *other != node).collect();
    let (from, to) = match s.below(8) {
        0 => (host_name(node), host_name(others[s.index(others.len())])),
        1 | 2 => (host_name(node), Host::Everything.to_string()),
        3 | 4 => (names(&all), names(&all)),
        _ => (host_name(node), names(&others)),
    };
    let (from, to) = if fault != Fault::Partition && s.permille(500) { (to, from) } else { (from, to) };
    FaultSpec { from: Some(from), to: Some(to), ..FaultSpec::of(0, At::Us { us: 0 }, fault) }
}

fn on(host: Host, fault: Fault) -> FaultSpec {
    FaultSpec { node: Some(host.to_string()), ..FaultSpec::of(0, At::Us { us: 0 }, fault) }
}

fn add(spec: &mut RunSpec, at_ms: u64, fault: FaultSpec) {
    let id = spec.faults.explicit.len() as u32 + 1;
    spec.faults.explicit.push(FaultSpec { id, at: At::Us { us: at_ms * 1000 }, ..fault });
}

/// Adds one client that dies, and for each server one that holds a lock and watches, and one that works. Returns the
/// number of those that do not work.
fn add_clients(s: &mut Stream, spec: &mut RunSpec) -> u32 {
    let servers = spec.servers();
    spec.topology.clients = 2 * servers as u32 + 1;
    let lease = Op { version: s.log_between(5000, 40_000) as i32, ..create(Create::of(Lifetime::Ttl), "/lease") };
    let job = [create(Create::of(Lifetime::Container), "/job"), create(Create::EPHEMERAL, "/job/owner"), lease];
    let watch = Op::new(Kind::AddWatch(WatchMode::Persistent), "/r0");
    let holders =
        (1..=servers).flat_map(|c| [(c, create(Create::EPHEMERAL, &format!("/lock{c}"))), (c, watch.clone())]);
    let all = job.into_iter().map(|op| (0, op)).chain(holders);
    spec.workload.explicit = all.map(|(c, op)| op.explicit(c, At::Us { us: SETUP_MS * 1000 })).collect();
    add(spec, s.between(SETUP_MS + 3000, FAULT_MS[1]), on(Host::Client(1), Fault::Pause));
    // These creates are often ephemeral, which would make a local session global.
    let creates = u32::from(!spec.topology.local_sessions);
    let mix = [("set", 60), ("get", 8), ("create-seq", creates), ("create-eph", creates)];
    spec.workload.generate.mix = mix.map(|(op, weight)| (op.into(), weight)).into();
    servers as u32 + 1
}

fn create(create: Create, path: &str) -> Op {
    Op::new(Kind::Create(create), path)
}
