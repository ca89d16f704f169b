//! Shapes a service run: constant latencies, no throttle, and one fault or command.

use super::spread_load;
use crate::base::names::host_name;
use crate::base::rng::Stream;
use crate::spec::kind::WARNING_OPS;
use crate::spec::{At, Dist, Fault, FaultSpec, HealedQuorum, Host, Limits, RunSpec};

/// The range of ticks in which the fault strikes. The ensemble has started by then.
const FAULT_TICKS: [u64; 2] = [6, 9];
/// The operations that change the configuration.
const RECONFIGURATIONS: [&str; 4] = ["members", "weights", "ports", "joins"];

pub(super) fn shape(s: &mut Stream, spec: &mut RunSpec) {
    remove_disturbances(spec);
    if s.permille(600) {
        spec.limits.memory_budget.clear();
        spec.workload.generate.mix.retain(|op, _| !WARNING_OPS.contains(&op.as_str()));
    }
    spec.network.delay = Dist::Const { us: s.log_between(50, 1000) };
    spec.disk.fsync = Dist::Const { us: s.log_between(100, 1500) };
    spec.disk.write = Dist::Const { us: s.log_between(5, 100) };
    spec.timing.fault_ticks = s.between(15, 21) as i64;
    let tick = spec.timing.tick_ms.unsigned_abs();
    spread_load(spec, s.log_between(15, 100));
    let at = At::Us { us: s.between(FAULT_TICKS[0] * tick * 1000, FAULT_TICKS[1] * tick * 1000) };
    let hold_ms = Some(s.log_between(tick / 2, 8 * tick) as i64);
    let command = |fault, host: Host| FaultSpec { node: Some(host.to_string()), ..FaultSpec::of(1, at.clone(), fault) };
    let lasting = |fault, host| FaultSpec { hold_ms, ..command(fault, host) };
    let any = Host::Server(1 + s.index(spec.servers()) as u32);
    let either = if s.permille(500) { Host::Leader } else { any };
    let fault = match s.below(20) {
        0..3 => lasting(Fault::KILL, Host::Leader),
        3..5 => lasting(Fault::KILL, any),
        5 => lasting(Fault::POWER_CUT, either),
        6..8 => lasting(Fault::Pause, either),
        8..10 => command(Fault::TransferLeader, Host::Leader),
        10..12 => {
            let to = Some(host_name(s.index(spec.topology.voters as usize)));
            FaultSpec { to, ..FaultSpec::of(1, at.clone(), Fault::TransferLeader) }
        }
        12..15 => command(Fault::RestartIfRunning, either),
        15 => lasting(Fault::SlowDisk { factor: s.log_between(50, 100_000) }, Host::Follower),
        16 | 17 => {
            fill_queues(s, spec);
            let slow = command(Fault::SlowReceiver { bytes_per_s: s.log_between(2000, 10_000) }, Host::Follower);
            FaultSpec { hold_ms: Some(12 * tick as i64), ..slow }
        }
        18 => return add_greedy_client(s, spec),
        _ => return,
    };
    spec.faults.explicit.push(fault);
}

/// Turns off what may delay a request or change the leader without a fault.
fn remove_disturbances(spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.reconfig = false;
    topology.next_files = false;
    topology.forced_members = false;
    topology.impostor = false;
    topology.zookeeper.clear();
    topology.scaling.clear();
    topology.initial.clear();
    spec.faults.generate.clear();
    spec.faults.explicit.clear();
    spec.workload.explicit.clear();
    let load = &mut spec.workload.generate;
    if load.mix.is_empty() {
        load.mix = crate::spec::workload::random_mix(spec.seed);
    }
    load.mix.retain(|op, _| !RECONFIGURATIONS.contains(&op.as_str()));
    load.hasty = 0;
    load.lingering = 0;
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
    let Limits { memory_budget, turn_work, failover_hold_ms, .. } = std::mem::take(&mut spec.limits);
    spec.limits = Limits { memory_budget, turn_work, failover_hold_ms, ..Limits::default() };
    spec.timing.epoch_len = u64::from(u32::MAX - 1);
}

/// Writes several times as much as the leader may queue for one learner.
fn fill_queues(s: &mut Stream, spec: &mut RunSpec) {
    spec.timing.fault_ticks = 21;
    spec.limits.learner_queue = s.between(20_000, 40_000) as usize;
    spec.limits.memory_budget.clear();
    let load = &mut spec.workload.generate;
    load.mix = [("set", 12), ("create", 3), ("get", 1), ("sync", 1)].map(|(op, weight)| (op.into(), weight)).into();
    load.data_max = 4000;
    load.rate = s.between(60, 90) as u32;
}

fn add_greedy_client(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.clients = spec.topology.clients.max(2);
    spec.topology.greedy_clients = 1;
    spec.limits.turn_work = s.log_between(1000, 8000) as usize;
    spec.workload.generate.mix.insert("flood".into(), s.between(3, 8) as u32);
    spread_load(spec, 45);
}
