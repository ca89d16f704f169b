//! Draws the features of servers and clients. Each is independent of the others, and of the run's situation.

use super::situations::Situation;
use super::{in_range, one_of, stream};
use crate::base::names::names;
use crate::base::rng::Stream;
use crate::spec::generate::kinds::Kind;
use crate::spec::generate::{boost_ops, extensions};
use crate::spec::{At, Budget, FaultKind, FaultSpec, Generator, RunSpec, Target, Timing};

/// The operations of the mix, each with the share of runs that have it, per thousand, and its highest weight. Those
/// that end a connection or a session have a low one.
const OPERATIONS: &[(&[&str], u64, u64)] = &[
    (&["set", "create"], 1000, 8),
    (&["get", "create-seq", "create-eph", "delete", "multi", "sync", "watch"], 650, 6),
    (&["multi-read", "exists", "children", "set-acl", "container", "ttl", "lists"], 500, 3),
    (&["acl", "hard-quota", "edge"], 750, 4),
    (&["login"], 750, 2),
    (&["watching", "kinds", "multi-kinds"], 550, 4),
    (&["odd", "long-acl", "late-auth"], 400, 2),
    (&["check", "move", "renew", "quota", "nap"], 500, 1),
];

/// A run has few operations, so it often dwells on one family of them.
const FAMILIES: &[&[(&str, u32)]] = &[
    &[("set", 40), ("create", 10)],
    &[("sync", 30), ("set", 20)],
    &[("watch", 10), ("watching", 25), ("move", 3)],
    &[("create-eph", 15), ("renew", 5), ("nap", 4)],
    &[("container", 20), ("ttl", 15)],
    &[("quota", 5), ("hard-quota", 30)],
    &[("long-acl", 10), ("acl", 25), ("late-auth", 4)],
    &[("edge", 25), ("odd", 6)],
    &[("kinds", 15), ("multi-kinds", 15), ("multi", 10)],
];

type Feature = fn(&mut Stream, &mut RunSpec);

/// The features of every kind of run, each with the share of runs that have it, per thousand.
const FEATURES: &[(&str, u64, Feature)] = &[
    ("family", 650, |s, spec| boost_ops(spec.seed, spec, one_of(s, FAMILIES))),
    ("local sessions", 150, |s, spec| {
        spec.topology.local_sessions = true;
        spec.topology.local_forever = s.permille(300);
    }),
    ("quotas", 700, |_, spec| spec.topology.enforce_quota = true),
    ("plain types", 150, |_, spec| spec.topology.plain_types = true),
    ("super user", 450, |_, spec| spec.topology.super_digest = true),
    ("enforced digest", 60, |_, spec| spec.topology.enforced_auth = true),
    ("sasl", 400, sasl),
    ("quorum logins", 150, |_, spec| spec.topology.quorum_logins = true),
    ("forgetful observers", 250, |_, spec| spec.topology.forgetful_observers = spec.topology.observers > 0),
    ("read-only mode", 120, |_, spec| spec.topology.read_only = true),
    ("keeper", 300, extensions::keeper),
    ("memory budget", 150, extensions::memory_budget),
    ("own files", 500, |_, spec| spec.disk.keeps_own_files = true),
    ("large sectors", 300, |_, spec| spec.disk.sector = 4096),
    ("monitoring", 400, |_, spec| spec.checks.monitoring = true),
];

/// The features that delay requests or inject faults, which a service run or a script does not bear.
const DISTURBING: &[(&str, u64, Feature)] = &[
    ("moving clients", 350, moving_clients),
    ("many sessions", 30, many_sessions),
    ("greedy clients", 120, extensions::greedy_clients),
    ("tight buffers", 70, tight_buffers),
    ("slow voters", 70, slow_voters),
    ("transfers", 200, transfers),
    ("isolated reader", 750, isolate_read_only_server),
];

/// Draws what a situation starts from.
pub(super) fn draw_basics(kind: Kind, spec: &mut RunSpec) {
    let s = &mut stream(spec, "basics");
    let sizes = [3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 4, 2];
    spec.topology.voters = one_of(s, &sizes[..sizes.len() - usize::from(kind != Kind::Safety)]);
    spec.topology.observers =
        if spec.topology.voters > 3 { u32::from(s.permille(150)) } else { one_of(s, &[0, 0, 0, 1, 2]) };
    spec.topology.clients = s.between(2, 5) as u32;
    spec.checks.operator = true;
    if kind != Kind::Service {
        spec.faults.hostile = s.permille(50);
        spec.disk.budget = match s.below(100) {
            0..5 => Budget::OneGoodCopy,
            5..7 => Budget::Unlimited,
            _ => Budget::GoodQuorum,
        };
    }
    let load = &mut spec.workload.generate;
    load.paths = one_of(s, &[1, 3, 6, 12, 12]);
    for (ops, permille, most) in OPERATIONS {
        for op in *ops {
            load.mix.extend(s.permille(*permille).then(|| ((*op).to_owned(), s.log_between(1, *most) as u32)));
        }
    }
    boost_ops(spec.seed, spec, &[("set", 6), ("create", 3)]);
}

pub(super) fn draw(kind: Kind, situation: Situation, spec: &mut RunSpec) {
    let s = &mut stream(spec, "observer masters");
    if situation.is_open() && spec.topology.observers > 0 && s.permille(250) {
        spec.topology.observer_masters = true;
    }
    let disturbing = if kind == Kind::Service || situation.is_scripted() { &[] } else { DISTURBING };
    for (name, permille, feature) in FEATURES.iter().chain(disturbing) {
        let mut s = stream(spec, name);
        if s.permille(*permille) {
            feature(&mut s, spec);
        }
    }
}

/// Turns off the features that the run's servers cannot have, and turns on those that they need.
pub(super) fn reconcile(spec: &mut RunSpec) {
    let (topology, timing) = (&mut spec.topology, &mut spec.timing);
    if topology.reconfig {
        // Only the super user may reconfigure, and it authenticates with a digest. An observer may become a voter.
        // Servers that follow a desired size are left to it.
        topology.super_digest = topology.scaling.is_empty();
        topology.sasl = false;
        topology.forged_tokens = false;
        topology.forgetful_observers = false;
    }
    if !topology.zookeeper.is_empty() {
        // ZooKeeper has neither Keeper's writes nor a way to tell a leader of a local session that was resumed.
        topology.keeper_writes = false;
        topology.local_sessions = false;
        topology.local_forever = false;
        // Without heartbeats during a sync, only initLimit ends the wait for a leader that has vanished.
        timing.init_limit = Timing::default().init_limit;
    }
    if topology.read_only {
        // Nothing proves that ZooKeeper's snapshot is committed, and a read-only server would serve it.
        topology.initial.values_mut().for_each(|disk| disk.left_by = None);
    }
    topology.forgetful_observers &= topology.observers > 0;
    // Each resumed session takes a zxid. An epoch that these alone use up would close them all again.
    timing.epoch_len = timing.epoch_len.max(4 * u64::from(topology.clients));
}

fn sasl(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.sasl = true;
    topology.enforced_auth = s.permille(350);
    topology.forged_tokens = s.permille(700);
}

fn moving_clients(s: &mut Stream, spec: &mut RunSpec) {
    let load = &mut spec.workload.generate;
    load.hasty = s.between(0, 500) as u32;
    load.lingering = s.between(0, 800) as u32;
    boost_ops(spec.seed, spec, &[("move", s.between(3, 10) as u32)]);
}

/// Many sessions begin and end while snapshots are written in small parts.
fn many_sessions(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.clients = s.between(8, 16) as u32;
    spec.timing.snap_count = s.between(4, 24);
    spec.limits.chunk = s.between(64, 192) as usize;
    spec.limits.max_connections = 0;
    spec.limits.connect_tokens = 0;
    boost_ops(spec.seed, spec, &[("acl", 6), ("renew", 6), ("create-eph", 6)]);
}

/// Leaves so little room for replies that reads wait for each other, and clients on slow links are disconnected.
fn tight_buffers(s: &mut Stream, spec: &mut RunSpec) {
    spec.limits.total_output = in_range(s, 500, 4000) as usize;
    spec.workload.generate.data_max = s.between(200, 1500) as u32;
    spec.topology.clients = spec.topology.clients.max(s.between(4, 6) as u32);
    boost_ops(spec.seed, spec, &[("watch", 5), ("get", 20), ("multi-read", 10)]);
}

/// Makes voters read slowly, while large writes fill the leader's queues for them.
fn slow_voters(s: &mut Stream, spec: &mut RunSpec) {
    let slow = Generator::new(FaultKind::SlowReceiver, s.between(2000, 5000));
    spec.faults.generate.push(Generator { on: Target::Voters, hold_ticks: [5, 30], ..slow });
    spec.workload.generate.data_max = s.between(2000, 4000) as u32;
    spec.limits.learner_queue = in_range(s, 20_000, 40_000) as usize;
    boost_ops(spec.seed, spec, &[("set", 60)]);
}

fn transfers(s: &mut Stream, spec: &mut RunSpec) {
    for (kind, on) in [(FaultKind::HandOver, Target::Servers), (FaultKind::RestartIfRunning, Target::Leader)] {
        let command = Generator::new(kind, s.log_between(600, 4000));
        spec.faults.generate.push(Generator { on, hold_ticks: [1, 6], ..command });
    }
}

/// Partitions one server from the other servers but not from its clients, so that it serves them in read-only mode.
fn isolate_read_only_server(s: &mut Stream, spec: &mut RunSpec) {
    if !spec.topology.read_only {
        return;
    }
    let alone = s.index(spec.topology.voters as usize);
    let others: Vec<usize> = (0..spec.servers()).filter(|n| *n != alone).collect();
    let cut = FaultSpec::new(1, At::Tick { tick: s.between(4, 7) as i64 }, FaultKind::Partition);
    let hold_ms = Some(s.between(28, 38) as i64 * spec.timing.tick_ms);
    spec.faults.explicit.push(FaultSpec { from: Some(names(&[alone])), to: Some(names(&others)), hold_ms, ..cut });
}
