//! Resets sizes, periods and delays to their defaults.

use std::collections::BTreeMap;

use super::Shrinker;
use crate::spec::{Checks, Dist, Generate, HealedQuorum, Limits, RunSpec, Timing, Topology};

/// A number of transactions that a small run never reaches.
const MANY: u64 = 100_000;

/// A function that simplifies one setting.
type Simplification = fn(&mut RunSpec);

/// The simplifications, with the most effective first.
const SIMPLIFICATIONS: &[Simplification] = &[
    |s| s.network.links.clear(),
    |s| s.network.delay = Dist::Const { us: 1000 },
    |s| s.disk.fsync = Dist::Const { us: 1000 },
    |s| s.disk.write = Dist::Const { us: 50 },
    |s| s.limits = Limits::default(),
    |s| s.settings = Default::default(),
    |s| s.disk.budget = Default::default(),
    |s| s.disk.sector = 512,
    |s| s.disk.keeps_own_files = false,
    |s| s.timing.snap_count = MANY,
    |s| s.timing.window = 500,
    |s| s.timing.epoch_len = u64::from(u32::MAX - 1),
    |s| s.timing.session_ms = Timing::default().session_ms,
    |s| s.timing.init_limit = Timing::default().init_limit,
    |s| s.timing.sync_limit = Timing::default().sync_limit,
    |s| s.timing.tick_ms = Timing::default().tick_ms,
    |s| s.topology.local_sessions = false,
    |s| s.topology.local_forever = false,
    |s| s.topology.enforce_quota = false,
    |s| s.topology.plain_types = false,
    |s| s.topology.super_digest = false,
    |s| s.topology.enforced_auth = false,
    |s| s.topology.forged_tokens = false,
    |s| s.topology.sasl = false,
    |s| s.topology.anonymous_impostor = false,
    |s| s.topology.impostor = false,
    |s| (s.topology.quorum_logins, s.topology.impostor) = (false, false),
    |s| s.topology.forgetful_observers = false,
    |s| s.topology.observer_masters = false,
    |s| s.topology.next_files = false,
    |s| s.topology.zookeeper.clear(),
    |s| s.topology.scaling.clear(),
    |s| _ = s.topology.scaling.pop(),
    |s| s.topology.forced_members = false,
    |s| s.topology.xid64_clients = 0,
    |s| s.topology.keeper_writes = false,
    |s| s.topology.keeper_clients = 0,
    |s| s.topology.greedy_clients = 0,
    |s| s.checks.operator = false,
    |s| {
        s.topology.groups.clear();
        s.topology.weights.clear();
    },
    |s| s.topology.weights.clear(),
    |s| s.timing.never_used_ticks = 0,
    |s| s.topology.read_only = false,
    |s| s.topology.attachable = Topology::default().attachable,
    |s| s.topology.initial.clear(),
    |s| s.workload.generate = Generate { ops: 0, min_commits: 0, ..Generate::default() },
    |s| s.workload.unfinished = false,
    |s| s.limits.log_size = Limits::default().log_size,
    |s| s.limits.prealloc = Limits::default().prealloc,
    |s| s.limits.purge_ticks = Limits::default().purge_ticks,
    |s| s.limits.retain = Limits::default().retain,
    |s| s.limits.chunk = Limits::default().chunk,
    |s| (s.limits.snapshot_log_permille, s.limits.snapshot_pace) = (0, 0),
    |s| s.limits.snapshot_pace = 0,
    |s| s.limits.snap_chunk = Limits::default().snap_chunk,
    |s| s.limits.max_snap_syncs = Limits::default().max_snap_syncs,
    |s| s.limits.max_diff_syncs = Limits::default().max_diff_syncs,
    |s| s.limits.diff_log_permille = Limits::default().diff_log_permille,
    |s| s.limits.window_bytes = Limits::default().window_bytes,
    |s| s.limits.learner_queue = Limits::default().learner_queue,
    |s| s.limits.client_output = Limits::default().client_output,
    |s| s.limits.outstanding = Limits::default().outstanding,
    |s| s.limits.max_connections = Limits::default().max_connections,
    |s| s.limits.connections_of_address = 0,
    |s| (s.limits.requests, s.limits.request_wait_ms, s.limits.drop_late) = (0, 0, false),
    |s| (s.limits.request_wait_ms, s.limits.drop_late) = (0, false),
    |s| s.limits.connect_tokens = 0,
    |s| s.limits.turn_work = 0,
    |s| s.limits.total_output = 0,
    |s| s.limits.failover_hold_ms = Limits::default().failover_hold_ms,
    |s| s.checks.monitoring = false,
    |s| s.limits.rate_limits.clear(),
    |s| s.limits.memory_budget.clear(),
    |s| s.limits.memory_budget = s.limits.memory_budget.iter().min().copied().into_iter().collect(),
];

/// The number of leading entries in `SIMPLIFICATIONS` that make delays constant.
const DELAYS: usize = 4;

impl Shrinker<'_> {
    pub(super) fn settings(&mut self) {
        let these =
            |list: &'static [Simplification]| move |spec: &mut RunSpec| list.iter().for_each(|simple| simple(spec));
        for list in [SIMPLIFICATIONS, &SIMPLIFICATIONS[..DELAYS]] {
            let candidate = self.with(these(list));
            if self.attempt(vec![candidate]).is_some() {
                break;
            }
        }
        let seeds = std::mem::take(&mut self.seeds);
        for simple in SIMPLIFICATIONS {
            self.seeds = seeds / 8;
            let candidate = self.with(simple);
            self.attempt(vec![candidate]);
        }
        for name in BTreeMap::from_iter(self.best.settings.named()).into_keys() {
            self.attempt(vec![self.with(|spec| spec.settings.remove(name))]);
        }
        self.seeds = seeds;
    }

    /// Simplifies the checks. A safety violation needs neither healing nor the liveness check.
    pub(super) fn checks(&mut self) {
        let checks =
            Checks { liveness: !self.safety, core: HealedQuorum::All, twice: false, ..self.best.checks.clone() };
        let simple = self.with(|spec| spec.checks = checks);
        let never = self.with(|spec| spec.timing.fault_ticks = spec.timing.max_ticks);
        let both = RunSpec { timing: never.timing.clone(), ..simple.clone() };
        let candidates = if self.safety { vec![both, simple, never] } else { vec![simple] };
        self.attempt(candidates);
    }

    /// Turns off the random behaviour that a scenario file must ask for, unless the failure needs it.
    pub(super) fn without_extras(&mut self) {
        self.attempt(vec![self.with(|spec| spec.faults.restart_after_healing = false)]);
        self.attempt(vec![self.with(|spec| spec.faults.client_quirks = false)]);
    }

    /// Switches to the smallest seed below 16 that still reproduces the failure.
    pub(super) fn small_seed(&mut self) {
        let candidates = (0..self.best.seed.min(16)).map(|seed| self.with(|spec| spec.seed = seed)).collect();
        self.attempt(candidates);
    }
}
