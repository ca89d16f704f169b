//! Generates runs that dwell on one feature or on a pair of features, and calm runs without faults.
//!
//! When each feature is drawn independently, a rare feature appears in few runs, and two rare features almost never
//! meet. Here every pair is equally likely.

use super::{Feature, boost_ops, extensions, procedures};
use crate::base::rng::{Purpose, Stream};
use crate::spec::catalogue::FAILOVER_DRAWS;
use crate::spec::generate::scripts::diverge_observer_master;
use crate::spec::generate::scripts::members::{enable_reconfiguration, unlogged_activation};
use crate::spec::{Dist, FaultKind, Generate, Generator, HealedQuorum, RunSpec, Target};

/// The share of runs, per thousand, that dwell on features, and the share of those that are calm.
const FOCUSED_PERMILLE: u64 = 500;
const CALM_PERMILLE: u64 = 300;

/// The features, in the order in which they are applied. Those that choose the servers come first.
const FEATURES: &[Feature] = &[
    |s, spec| reconfigure(s, spec, "members"),
    |s, spec| reconfigure(s, spec, "joins"),
    observer_masters,
    quorum_authentication,
    client_authentication,
    transfers,
    slow_voters,
    moving_clients,
    |_, spec| spec.topology.local_sessions = true,
    |s, spec| spec.timing.epoch_len = s.log_between(20, 200),
    // Frequent snapshots, and learners that need one.
    |s, spec| (spec.timing.snap_count, spec.timing.window) = (s.between(2, 20), s.between(1, 4)),
    |_, spec| boost_ops(spec.seed, spec, &[("watch", 10), ("watching", 20), ("move", 2)]),
    |_, spec| boost_ops(spec.seed, spec, &[("create-eph", 10), ("renew", 3), ("nap", 3)]),
    slow_syncs,
    |_, spec| boost_ops(spec.seed, spec, &[("container", 10), ("ttl", 10), ("quota", 3), ("hard-quota", 5)]),
    extensions::keeper,
    extensions::memory_budget,
    extensions::greedy_clients,
    |_, spec| boost_ops(spec.seed, spec, &[("long-acl", 15), ("acl", 15)]),
    tight_buffers,
    |_, spec| boost_ops(spec.seed, spec, &[("edge", 15), ("odd", 5)]),
];

/// The settings that decide which features a run can have, in [`SETTING_PERMILLE`] of the runs that dwell on features.
const SETTINGS: &[Feature] = &[
    procedures::mixed_ensemble,
    procedures::mixed_ensemble,
    procedures::zookeeper_observers,
    procedures::mixed_reconfiguration,
    procedures::mixed_reconfiguration,
    unlogged_activation,
    procedures::scaling,
    procedures::scaling,
    procedures::lost_disks,
    procedures::lost_disks,
    procedures::forced_members,
    super::diverge_observer,
    |s, spec| {
        // A transfer could make the diverged server the leader.
        spec.topology.groups.clear();
        spec.topology.weights.clear();
        spec.faults.generate.clear();
        diverge_observer_master(s, spec);
    },
];
const SETTING_PERMILLE: u64 = 450;
/// The number of features, from the first on, that choose the servers and so do not combine with a setting.
const SERVER_FEATURES: usize = 4;

/// Returns whether the run of this seed dwells on features.
pub(super) fn is_focused(seed: u64) -> bool {
    Stream::new(seed, Purpose::Spec, 100).permille(FOCUSED_PERMILLE)
}

/// Adds a pair of features, and up to two more, to a run that has none of the special situations.
pub(super) fn add(spec: &mut RunSpec) {
    let mut s = Stream::new(spec.seed, Purpose::Spec, 101);
    spec.checks.operator = true;
    // The checks from the clients' side need a network and disks that are much faster than a tick.
    spec.network.delay = Dist::Exp { min_us: s.log_between(1, 1000), mean_us: s.log_between(50, 3000) };
    spec.disk.fsync = Dist::Exp { min_us: 50, mean_us: s.log_between(100, 3000) };
    let mut chosen = vec![s.index(FEATURES.len()), s.index(FEATURES.len())];
    // These do not choose the servers, so they combine with any pair.
    chosen.extend((0..s.below(3)).map(|_| SERVER_FEATURES + s.index(FEATURES.len() - SERVER_FEATURES)));
    let mut settings = Stream::new(spec.seed, Purpose::Spec, 102);
    let setting = settings.permille(SETTING_PERMILLE).then(|| SETTINGS[settings.index(SETTINGS.len())]);
    let first = if setting.is_some() { SERVER_FEATURES } else { 0 };
    for (_, feature) in FEATURES.iter().enumerate().skip(first).filter(|(i, _)| chosen.contains(i)) {
        feature(&mut s, spec);
    }
    if spec.seed >= FAILOVER_DRAWS && setting.is_none() && s.permille(700) {
        leader_changes(&mut s, spec);
    }
    if let Some(setting) = setting {
        setting(&mut settings, spec);
    }
    if s.permille(CALM_PERMILLE)
        && !(setting.is_some() && (spec.topology.next_files || !spec.topology.initial.is_empty()))
    {
        calm(&mut s, spec);
    }
}

/// Removes all faults. Only an operator's commands and the clients' own moves remain, so nothing is tolerated.
fn calm(s: &mut Stream, spec: &mut RunSpec) {
    let faults = &mut spec.faults;
    faults.swarm = false;
    faults.hostile = false;
    faults.restart_after_healing = false;
    faults.explicit.clear();
    faults.generate.clear();
    spec.checks.core = HealedQuorum::All;
    spec.workload.generate.ops = Generate::UNTIL_HEALED;
    spec.workload.generate.rate = s.between(10, 30) as u32;
    transfers(s, spec);
}

fn reconfigure(s: &mut Stream, spec: &mut RunSpec, op: &str) {
    // `joins` relies on the first three servers, which `members` may remove.
    if !spec.topology.reconfig {
        enable_reconfiguration(spec.seed, s, spec);
        boost_ops(spec.seed, spec, &[(op, s.between(2, 9) as u32), ("edge", 3)]);
    }
}

fn observer_masters(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.observer_masters = true;
    spec.topology.observers = spec.topology.observers.max(s.between(2, 3) as u32);
}

/// Makes servers authenticate. An extra observer has a wrong password, or does not authenticate at all.
fn quorum_authentication(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.quorum_logins = true;
    if !topology.reconfig && s.permille(700) {
        topology.impostor = true;
        topology.anonymous_impostor = s.permille(500);
        topology.observers += 1;
    }
}

fn client_authentication(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    // Only the super user can reconfigure, and it authenticates with a digest.
    topology.sasl = !topology.reconfig;
    topology.enforced_auth = s.permille(500);
    topology.forged_tokens = topology.sasl;
    boost_ops(spec.seed, spec, &[("acl", 6), ("move", 3), ("edge", 3)]);
}

fn transfers(s: &mut Stream, spec: &mut RunSpec) {
    for (kind, on, least) in [(FaultKind::HandOver, Target::Servers, 600), (FaultKind::Stop, Target::Leader, 100)] {
        spec.faults.generate.push(Generator { on, ..Generator::new(kind, s.between(least, 3 * least)) });
    }
    spec.faults.generate.push(Generator::new(FaultKind::Stop, s.between(100, 300)));
}

/// Changes the leader often, while busy clients with deep pipelines move between the servers.
fn leader_changes(s: &mut Stream, spec: &mut RunSpec) {
    transfers(s, spec);
    moving_clients(s, spec);
    spec.faults
        .generate
        .push(Generator { on: Target::Leader, ..Generator::new(FaultKind::Kill, s.between(300, 1500)) });
    let workload = &mut spec.workload.generate;
    workload.pipeline = s.between(4, 32) as u32;
    workload.rate = workload.rate.max(s.log_between(50, 400) as u32);
    workload.ops = workload.ops.saturating_mul(2);
    boost_ops(spec.seed, spec, &[("sync", 5), ("late-auth", 2)]);
    if s.permille(300) {
        // A follower that is a little behind needs a snapshot.
        spec.timing.window = 1;
        spec.timing.snap_count = s.between(2, 20);
        spec.limits.diff_log_permille = -1;
        spec.faults.generate.push(Generator::new(FaultKind::Cut, s.between(5000, 20_000)));
    }
    if s.permille(300) {
        // A server that is cut off notices later than its sessions can expire.
        spec.timing.sync_limit = s.between(10, 25) as i64;
        spec.timing.init_limit = spec.timing.init_limit.max(spec.timing.sync_limit);
        spec.faults.generate.push(Generator::new(FaultKind::Partition, s.between(300, 900)));
    }
    spec.faults.generate.push(Generator::new(FaultKind::Stop, s.between(100, 900)));
    // Requests are in flight for most of the time only if a commit takes about as long as the gap between them.
    spec.disk.fsync = Dist::Exp { min_us: 200, mean_us: s.log_between(1000, 10_000) };
}

/// Pipelines syncs and writes, on disks so fast that a write can commit before an earlier sync is confirmed.
pub(super) fn slow_syncs(s: &mut Stream, spec: &mut RunSpec) {
    spec.network.delay = Dist::Exp { min_us: 100, mean_us: s.log_between(1000, 3000) };
    spec.disk.fsync = Dist::Exp { min_us: 50, mean_us: s.log_between(100, 500) };
    spec.disk.write = Dist::Exp { min_us: 5, mean_us: 20 };
    let workload = &mut spec.workload.generate;
    workload.pipeline = workload.pipeline.max(8);
    workload.rate = s.log_between(200, 2000) as u32;
    boost_ops(spec.seed, spec, &[("sync", 30), ("set", 20)]);
}

/// Makes voters read slowly, while large writes fill the leader's queues for them.
fn slow_voters(s: &mut Stream, spec: &mut RunSpec) {
    let slow = Generator::new(FaultKind::SlowReceiver, s.between(600, 2400));
    spec.faults.generate.push(Generator { on: Target::Voters, hold_ticks: [5, 60], ..slow });
    spec.workload.generate.data_max = s.between(1000, 4000) as u32;
    spec.limits.learner_queue = s.between(20_000, 60_000) as usize;
}

/// Leaves so little room for replies that reads wait for each other, and clients on slow links are disconnected.
fn tight_buffers(s: &mut Stream, spec: &mut RunSpec) {
    spec.limits.total_output = s.log_between(500, 8000) as usize;
    spec.workload.generate.data_max = spec.workload.generate.data_max.max(s.between(200, 1500) as u32);
    spec.topology.clients = spec.topology.clients.max(s.between(4, 10) as u32);
    spec.workload.generate.rate = s.log_between(100, 3000) as u32;
    boost_ops(spec.seed, spec, &[("watch", 5), ("get", 20), ("multi-read", 10)]);
}

fn moving_clients(s: &mut Stream, spec: &mut RunSpec) {
    spec.workload.generate.hasty = s.between(0, 400) as u32;
    spec.workload.generate.lingering = s.between(0, 600) as u32;
    boost_ops(spec.seed, spec, &[("move", 8)]);
}
