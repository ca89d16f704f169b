//! Generator 1, which is frozen. Its features depend on the range of the seed.

mod availability;
mod focus;
mod members;
mod procedures;

use super::scripts::{diverge_observer, noisy_election};
use super::{boost_ops, epoch_len, extensions};
use crate::base::rng::{Purpose, Stream};
use crate::spec::catalogue::{EXTENSION_DRAWS, FAILOVER_DRAWS, NEW_DRAWS, NEWER_DRAWS, SERVICE_DRAWS};
use crate::spec::{At, Budget, Dist, FaultKind, FaultSpec, HealedQuorum, Limits, RunSpec};
use members::{change_members, reconfigures};

/// The probability, per thousand, that a run starts with one diverged tree.
const DIVERGED_TREE_PERMILLE: u64 = 5;
/// The probability, per thousand, that a run from [`FAILOVER_DRAWS`] on has seamless failover.
const FAILOVER_PERMILLE: u64 = 850;
/// Seeds that are multiples of this number are run twice to check determinism.
const DETERMINISM_CHECK_INTERVAL: u64 = 16;

/// Adds one feature to a run, with settings from the random stream.
type Feature = fn(&mut Stream, &mut RunSpec);

impl RunSpec {
    /// Returns the run that generator 1 makes of `seed`. [`RunSpec::generated`] offers the current one.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        let is_focused = seed >= SERVICE_DRAWS && focus::is_focused(seed);
        let mut spec = if is_focused { focused(seed) } else { Self::seeded_without_extensions(seed) };
        if seed >= EXTENSION_DRAWS && !is_focused {
            add_extensions(&mut spec);
        }
        spec.checks.service = seed >= SERVICE_DRAWS;
        spec.checks.monitoring = spec.checks.service && Stream::new(seed, Purpose::Spec, 104).permille(500);
        spec.disk.keeps_own_files = seed >= FAILOVER_DRAWS && Stream::new(seed, Purpose::Spec, 106).permille(500);
        let mut failover = Stream::new(seed, Purpose::Spec, 105);
        if seed >= FAILOVER_DRAWS && failover.permille(FAILOVER_PERMILLE) {
            spec.limits.failover_hold_ms = spec.timing.tick_ms * failover.log_between(1, 30) as i64;
            // Each resumed session takes a zxid. An epoch that these alone use up would close them all again.
            let least = 4 * spec.topology.clients;
            let len = if spec.timing.epoch_len > 0 { spec.timing.epoch_len } else { epoch_len(seed) };
            if len < least.into() {
                spec.timing.epoch_len = least.into();
            }
        }
        spec
    }

    /// Like [`RunSpec::seeded`], but without the features that only seeds from [`EXTENSION_DRAWS`] on generate. This is
    /// the run that such a seed had before those features existed.
    #[must_use]
    #[doc(hidden)]
    pub fn seeded_without_extensions(seed: u64) -> Self {
        with_valid_faults(seeded(seed))
    }
}

/// Adds each extension to some runs.
fn add_extensions(spec: &mut RunSpec) {
    let features: [(u64, u64, Feature); 3] =
        [(90, 500, extensions::keeper), (91, 250, extensions::memory_budget), (92, 250, extensions::greedy_clients)];
    for (number, permille, feature) in features {
        let mut s = Stream::new(spec.seed, Purpose::Spec, number);
        if s.permille(permille) {
            feature(&mut s, spec);
        }
    }
}

/// Generates the run for a seed that dwells on one or two features.
fn focused(seed: u64) -> RunSpec {
    let mut spec = basic(seed);
    focus::add(&mut spec);
    with_valid_faults(spec)
}

fn with_valid_faults(mut spec: RunSpec) -> RunSpec {
    // Drop generated faults that fall after the fault period, because they would not be injected.
    let end_us = (spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs() * 1000;
    spec.faults.explicit.retain(|f| !matches!(f.at, At::Us { us } if us > end_us));
    rename_missing_servers(&mut spec);
    spec
}

/// Corrects the sides of faults that were generated before the ensemble was made smaller, so that a file with them is
/// valid. The run does not change, because the network numbers the clients after the servers.
fn rename_missing_servers(spec: &mut RunSpec) {
    let (servers, clients) = (spec.servers(), spec.topology.clients as usize);
    let rename = |name: &str| match crate::base::names::server(name).and_then(|n| n.checked_sub(servers)) {
        Some(client) => (client < clients).then(|| format!("c{}", client + 1)),
        None => Some(name.to_owned()),
    };
    for side in spec.faults.explicit.iter_mut().flat_map(|f| [&mut f.from, &mut f.to]).flatten() {
        let names: Vec<String> = side.split(',').filter_map(rename).collect();
        if !names.is_empty() {
            *side = names.join(",");
        }
    }
}

/// Generates the settings that runs of every kind have.
fn basic(seed: u64) -> RunSpec {
    let mut s = Stream::new(seed, Purpose::Spec, 0);
    let mut spec = RunSpec { seed, ..RunSpec::default() };
    spec.topology.voters = [3, 3, 3, 5, 5][s.index(5)];
    spec.topology.observers = [0, 0, 0, 1, 2][s.index(5)];
    groups(seed, &mut spec);
    spec.topology.clients = s.between(2, 5) as u32;
    spec.network.delay = Dist::Exp { min_us: s.log_between(1, 30_000), mean_us: s.log_between(50, 100_000) };
    spec.disk.fsync = Dist::Exp { min_us: 50, mean_us: s.log_between(100, 20_000) };
    spec.disk.write = Dist::Exp { min_us: 5, mean_us: s.log_between(10, 2000) };
    spec.timing.fault_ticks = s.between(100, 400) as i64;
    spec.workload.generate.rate = s.log_between(20, 200) as u32;
    spec.workload.generate.pipeline = s.between(1, 8) as u32;
    spec.limits = limits(seed);
    knobs(seed, &mut spec);
    let mut s = Stream::new(seed, Purpose::Spec, 52);
    if s.permille(500) {
        // With a large initLimit, a server that waits it out instead of joining an election clearly misses the liveness
        // deadline.
        spec.timing.init_limit = s.log_between(20, 200) as i64;
    }
    spec.topology.local_sessions = Stream::new(seed, Purpose::Spec, 20).permille(120);
    let feature = |number, permille| Stream::new(seed, Purpose::Spec, number).permille(permille);
    spec.topology.local_forever = feature(40, 250);
    spec.topology.enforce_quota = feature(41, 500);
    spec.topology.plain_types = feature(42, 150);
    spec.topology.super_digest = feature(43, 150);
    spec.topology.enforced_auth = feature(44, 60);
    spec.topology.forgetful_observers = feature(52, 250);
    spec.timing.never_used_ticks = if feature(45, 300) { 30 } else { 0 };
    isolate_read_only_server(seed, &mut spec);
    let mut s = Stream::new(seed, Purpose::Spec, 30);
    spec.disk.budget = match s.below(100) {
        0..3 => Budget::OneGoodCopy,
        3..5 => Budget::Unlimited,
        _ => Budget::GoodQuorum,
    };
    spec.faults.hostile = s.below(100) < 3;
    if feature(48, 300) {
        spec.disk.sector = 4096;
    }
    if feature(47, 100) {
        spec.checks.core = HealedQuorum::All;
    }
    spec.checks.twice = seed.is_multiple_of(DETERMINISM_CHECK_INTERVAL);
    spec
}

/// Generates the spec for `seed`, before late faults are removed.
fn seeded(seed: u64) -> RunSpec {
    let mut spec = basic(seed);
    let feature = |number, permille| Stream::new(seed, Purpose::Spec, number).permille(permille);
    diverged_observer(seed, &mut spec);
    if seed >= NEWER_DRAWS {
        spec.checks.operator = true;
        spec.topology.observer_masters = feature(57, 300);
        if spec.topology.observer_masters {
            spec.topology.observers = spec.topology.observers.max(1);
        }
    }
    if reconfigures(seed) {
        change_members(seed, &mut spec);
    } else if seed >= NEWER_DRAWS
        && spec.topology.groups.is_empty()
        && spec.topology.initial.is_empty()
        && feature(71, 20)
    {
        noisy_election(&mut spec);
    } else {
        add_authentication(seed, &mut spec);
    }
    availability::add(&mut spec);
    spec
}

/// Enables client or quorum authentication in some runs. Occasionally one server has a wrong password.
fn add_authentication(seed: u64, spec: &mut RunSpec) {
    let mut s = Stream::new(seed, Purpose::Spec, 56);
    if seed < NEW_DRAWS {
        return;
    }
    spec.topology.sasl = s.permille(150);
    if spec.topology.sasl {
        spec.topology.enforced_auth = s.permille(500);
    }
    spec.topology.quorum_logins = s.permille(150);
    spec.topology.impostor = spec.topology.quorum_logins && spec.topology.observers > 0 && s.permille(600);
    let plain = spec.topology.groups.is_empty() && spec.topology.weights.is_empty() && spec.topology.initial.is_empty();
    if spec.topology.quorum_logins && spec.topology.observers == 0 && spec.topology.voters > 1 && plain {
        // Without observers, the server with the wrong password is a voter.
        spec.topology.impostor = Stream::new(seed, Purpose::Spec, 65).permille(300);
        if spec.topology.impostor {
            spec.disk.budget = Budget::GoodQuorum;
        }
    }
}

/// In a few runs, gives all servers an initial history and one observer a diverged tree that no checksum on its disk
/// reveals. A voter is never chosen, because it could become leader and spread its tree.
fn diverged_observer(seed: u64, spec: &mut RunSpec) {
    let mut s = Stream::new(seed, Purpose::Spec, 53);
    if s.permille(DIVERGED_TREE_PERMILLE) {
        diverge_observer(&mut s, spec);
    }
}

/// Uses a hierarchical quorum in some runs, sometimes with voters of weight 0 or 2.
fn groups(seed: u64, spec: &mut RunSpec) {
    let mut s = Stream::new(seed, Purpose::Spec, 50);
    if !s.permille(40) {
        return;
    }
    let mut rest: Vec<usize> = (1..=[5, 6, 6, 9][s.index(4)]).collect();
    spec.topology.voters = rest.len() as u32;
    s.shuffle(&mut rest);
    for left in (1..=3).rev() {
        let mut group: Vec<usize> = rest.drain(..rest.len() / left).collect();
        group.sort_unstable();
        let names: Vec<String> = group.into_iter().map(|n| format!("s{n}")).collect();
        if names.len() > 1 {
            // Sometimes give one member of the group a weight of 0 or 2.
            let (enabled, name) = (s.permille(400), &names[s.index(names.len())]);
            let weight = if s.permille(600) { 0 } else { 2 };
            if enabled {
                spec.topology.weights.insert(name.clone(), weight);
            }
        }
        spec.topology.groups.push(names.join(","));
    }
}

/// Partitions one server from the other servers but not from its clients, so that it serves them in read-only mode.
fn isolate_read_only_server(seed: u64, spec: &mut RunSpec) {
    let mut s = Stream::new(seed, Purpose::Spec, 46);
    if !spec.topology.read_only || s.permille(250) {
        return;
    }
    let sid = s.between(1, u64::from(spec.topology.voters)) as usize;
    let others: Vec<String> = (1..=spec.servers()).filter(|n| *n != sid).map(|n| format!("s{n}")).collect();
    let (from, to) = (Some(format!("s{sid}")), Some(others.join(",")));
    let at = At::Us { us: s.between(1_000_000, 8_000_000) };
    let hold_ms = Some(s.between(3000, 15_000) as i64);
    spec.faults.explicit.push(FaultSpec { from, to, hold_ms, ..FaultSpec::new(2, at, FaultKind::Partition) });
}

/// Sets options that steer some runs into code paths that few runs would otherwise reach.
fn knobs(seed: u64, spec: &mut RunSpec) {
    let mut s = Stream::new(seed, Purpose::Spec, 5);
    spec.topology.read_only = s.permille(100);
    let late = s.permille(100);
    let (sid, after_ms) = (s.between(1, u64::from(spec.topology.voters)), s.log_between(1000, 40_000) as i64);
    if late {
        // One voter starts late with an empty disk, after the others have a history.
        let (at, node) = (At::Us { us: 20_001 }, Some(format!("s{sid}")));
        let hold_ms = Some(after_ms);
        spec.faults.explicit.push(FaultSpec { node, hold_ms, ..FaultSpec::new(1, at, FaultKind::Kill) });
    }
    if s.permille(40) {
        // Use a slow network and keep the load on until the liveness deadline, so that every joining server meets
        // proposals in flight.
        spec.network.delay = Dist::Exp { min_us: 2000, mean_us: s.between(5000, 25_000) };
        spec.timing.fault_ticks = s.between(30, 100) as i64;
        let seconds = spec.timing.fault_ticks * spec.timing.tick_ms / 1000 + 28;
        spec.workload.generate.rate = s.between(60, 150) as u32;
        spec.workload.generate.ops = spec.workload.generate.rate * seconds as u32;
    }
    let mut s = Stream::new(seed, Purpose::Spec, 8);
    if s.permille(40) {
        // Combine many short-lived sessions with snapshots that take long to write.
        spec.topology.clients = s.between(16, 40) as u32;
        spec.timing.snap_count = s.between(4, 24);
        spec.disk.write = Dist::Exp { min_us: 100, mean_us: s.between(300, 2000) };
        spec.limits.chunk = s.between(64, 192) as usize;
        spec.limits.max_connections = 0;
        spec.limits.connect_tokens = 0;
        boost_ops(seed, spec, &[("acl", 6), ("renew", 2), ("create-eph", 2)]);
    }
    let mut s = Stream::new(seed, Purpose::Spec, 9);
    if s.permille(40) {
        // Clients leave a server before it responds, and the network is slow.
        spec.network.delay = Dist::Exp { min_us: 100, mean_us: s.between(4000, 20_000) };
        spec.workload.generate.hasty = s.between(100, 600) as u32;
        boost_ops(seed, spec, &[("move", 3)]);
    }
    let mut s = Stream::new(seed, Purpose::Spec, 51);
    if s.permille(60) {
        // Clients move their session but keep using the old connection.
        spec.workload.generate.lingering = s.between(300, 1000) as u32;
        boost_ops(seed, spec, &[("move", 3)]);
    }
}

/// The probability, per thousand, that a generated limit is at one end of its range.
const EDGE_PERMILLE: u64 = 250;

/// Generates the limits for this seed: mostly the defaults, and sometimes tiny values. Each limit has its own random
/// stream.
fn limits(seed: u64) -> Limits {
    let mut number = 0;
    let mut sample = |permille: u64, low: u64, high: u64| {
        number += 1;
        let mut s = Stream::new(seed, Purpose::Sizes, number);
        s.permille(permille).then(|| {
            let sampled = s.log_between(low, high);
            if s.permille(EDGE_PERMILLE) { [low, low, high][s.index(3)] } else { sampled }
        })
    };
    let d = Limits::default();
    let size = |sampled: Option<u64>, otherwise: usize| sampled.map_or(otherwise, |n| n as usize);
    // For limits that may be zero, map the lowest value to zero.
    let down_to_none = |sampled: Option<u64>, low: u64| sampled.map(|n| if n == low { 0 } else { n });
    Limits {
        log_size: sample(250, 300, 20_000).unwrap_or(d.log_size),
        prealloc: sample(300, 1, 4096).unwrap_or(d.prealloc),
        purge_ticks: sample(300, 2, 40).map_or(d.purge_ticks, |n| n as i64),
        retain: d.retain,
        chunk: size(sample(200, 64, 4096), d.chunk),
        snap_chunk: size(sample(200, 64, 4096), d.snap_chunk),
        max_snap_syncs: size(sample(150, 1, 2), d.max_snap_syncs),
        max_diff_syncs: size(sample(150, 1, 2), d.max_diff_syncs),
        diff_log_permille: match sample(300, 1, 3000) {
            Some(n) if n % 5 == 0 => -1,
            Some(n) => n as i64,
            None => d.diff_log_permille,
        },
        window_bytes: size(down_to_none(sample(200, 200, 20_000), 200), d.window_bytes),
        learner_queue: size(sample(100, 20_000, 200_000), d.learner_queue),
        client_output: size(down_to_none(sample(150, 100, 5000), 100), d.client_output),
        outstanding: size(sample(200, 1, 20), d.outstanding),
        max_connections: size(sample(100, 2, 5), d.max_connections),
        connections_of_address: size(sample(60, 1, 3), d.connections_of_address),
        requests: size(sample(120, 1, 6), d.requests),
        request_wait_ms: sample(600, 1, 200).map_or(d.request_wait_ms, |n| n as i64),
        drop_late: sample(300, 1, 1).is_some(),
        connect_tokens: sample(60, 1, 8).map_or(d.connect_tokens, |n| n as u32),
        connect_fill_ms: sample(1000, 10, 300).map_or(d.connect_fill_ms, |n| n as i64),
        connect_freeze_ms: sample(400, 5, 100).map_or(d.connect_freeze_ms, |n| n as i64),
        snapshot_log_permille: sample(250, 100, 3000).unwrap_or(d.snapshot_log_permille),
        snapshot_pace: size(sample(250, 1, 200), d.snapshot_pace),
        ..d
    }
}
