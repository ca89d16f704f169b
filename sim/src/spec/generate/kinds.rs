//! Gives a run the shape of its kind: its length, load, latencies, faults and checks (docs/guarantees.md, "Kinds of
//! run").
//!
//! A run costs CPU time for each server, tick and operation, while latency is free. So runs are short, the load is
//! light, and links and disks are slow enough that a request is in flight when a fault strikes.

mod faults;
mod service;
mod situations;

use crate::base::rng::{Purpose, Stream};
pub(super) use crate::spec::kind::RunKind as Kind;
use crate::spec::quorum::Quorum;
use crate::spec::{Dist, Generate, HealedQuorum, RunSpec};

/// The random streams of this module.
const KIND_STREAM: u64 = 300;
const SHAPE_STREAM: u64 = 301;

/// The ticks after the fault period in which a safety run may finish its work.
const SAFETY_END_TICKS: i64 = 30;
/// The range of the number of operations in a fault period, with three servers.
const OPERATIONS: [u64; 2] = [40, 135];

impl Kind {
    /// Returns the kind of run that `seed` generates.
    pub(super) fn of(seed: u64) -> Self {
        match Stream::new(seed, Purpose::Spec, KIND_STREAM).below(100) {
            0..62 => Self::Safety,
            62..84 => Self::Convergence,
            _ => Self::Service,
        }
    }
}

/// Makes a run of this kind from a spec that has its topology, features and limits.
pub(super) fn shape(kind: Kind, spec: &mut RunSpec) {
    let mut s = Stream::new(spec.seed, Purpose::Spec, SHAPE_STREAM);
    spec.checks.liveness = kind != Kind::Safety;
    spec.checks.service = kind == Kind::Service;
    spec.faults.swarm = false;
    spec.faults.restart_after_healing = kind == Kind::Convergence;
    let load = &mut spec.workload.generate;
    load.ops = Generate::UNTIL_HEALED;
    load.min_commits = 0;
    load.pipeline = s.log_between(1, 32) as u32;
    shorten_sessions(&mut s, spec);
    if kind == Kind::Service {
        return service::shape(&mut s, spec);
    }
    spec.timing.fault_ticks = s.between(18, 30) as i64;
    if s.permille(750) {
        // Servers can then time out several times within the fault period.
        spec.timing.sync_limit = spec.timing.sync_limit.min(s.between(2, 4) as i64);
    }
    draw_latencies(&mut s, spec, kind);
    let operations = s.log_between(OPERATIONS[0], OPERATIONS[1]);
    spread_load(spec, operations);
    faults::add(&mut s, spec);
    if kind == Kind::Safety {
        spec.timing.max_ticks = spec.timing.fault_ticks + SAFETY_END_TICKS;
    }
    if spec.checks.core == HealedQuorum::RandomQuorum {
        spec.checks.core = healed_quorum(&mut s, spec, kind);
    }
}

/// In most runs, lets sessions expire soon.
fn shorten_sessions(s: &mut Stream, spec: &mut RunSpec) {
    let timing = &mut spec.timing;
    if s.permille(880) {
        let ([shortest, longest], ticks) = (timing.session_ms, s.between(5, 12) as i64);
        timing.session_ms = [shortest.min(4 * timing.tick_ms), longest.min(ticks * timing.tick_ms)];
    }
}

/// Draws the latencies that remain when the faults are healed. A convergence run needs them well below a tick.
pub(super) fn draw_latencies(s: &mut Stream, spec: &mut RunSpec, kind: Kind) {
    let [hop, fsync, write] = if kind == Kind::Safety { [12_000, 20_000, 1500] } else { [1400, 1600, 150] };
    let mean_us = s.log_between(hop / 40, hop);
    spec.network.delay = match s.below(10) {
        // With a constant delay, a race has the same outcome in every round.
        0 => Dist::Const { us: mean_us },
        _ => Dist::Exp { min_us: s.log_between(1, mean_us), mean_us },
    };
    spec.disk.fsync = Dist::Exp { min_us: 50, mean_us: s.log_between(fsync / 40, fsync) };
    spec.disk.write = Dist::Exp { min_us: 5, mean_us: s.log_between(10, write) };
}

/// Spreads operations over the fault period. There are fewer with more than three servers, and with floods.
fn spread_load(spec: &mut RunSpec, operations: u64) {
    let cost = (spec.servers() as u64).max(3) + 1 + 2 * u64::from(spec.topology.greedy_clients.min(1));
    let ms = (spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs();
    spec.workload.generate.rate = (operations * 4 * 1000 / (cost * ms)).max(1) as u32;
}

fn healed_quorum(s: &mut Stream, spec: &RunSpec, kind: Kind) -> HealedQuorum {
    let topology = &spec.topology;
    let is_plain = topology.groups.is_empty() && topology.initial.is_empty() && !topology.impostor;
    let quorum = Quorum::of(topology);
    match s.below(100) {
        // A leader that is a quorum by itself may be one that serves no clients.
        _ if (0..spec.servers()).any(|alone| quorum.is_quorum(|n| n == alone)) => HealedQuorum::All,
        // Every damaged disk is recovered, and the checks at the end of the run get their turn soon.
        _ if kind == Kind::Safety || topology.reconfig => HealedQuorum::All,
        0..25 => HealedQuorum::All,
        25..50 if is_plain && topology.voters >= 5 => HealedQuorum::PartialPartition,
        _ => HealedQuorum::RandomQuorum,
    }
}
