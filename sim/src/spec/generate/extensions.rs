//! Adds Keeper's dialect, a memory budget, or greedy clients and rate limits to a run.

use super::boost_ops;
use crate::base::rng::Stream;
use crate::spec::{Generate, Limits, RunSpec};

/// The estimated size in bytes of a tree that has only ZooKeeper's own znodes.
const EMPTY_TREE_BYTES: u64 = 950;

/// Lets some of the clients speak Keeper's dialect.
pub(super) fn keeper(s: &mut Stream, spec: &mut RunSpec) {
    let top = &mut spec.topology;
    top.keeper_clients = s.between(1, u64::from(top.clients)) as u32;
    top.xid64_clients = if s.permille(500) { s.between(1, u64::from(top.clients)) as u32 } else { 0 };
    top.keeper_writes = s.permille(800);
    boost_ops(spec.seed, spec, &[("keeper", s.log_between(10, 150) as u32)]);
}

/// Sets a budget that the workload soon reaches. If the servers have different ones, a new leader may find the tree
/// beyond its own.
pub(super) fn memory_budget(s: &mut Stream, spec: &mut RunSpec) {
    let count = if s.permille(600) { spec.servers() } else { 1 };
    spec.limits.memory_budget = (0..count).map(|_| EMPTY_TREE_BYTES + s.log_between(600, 8000)).collect();
}

/// Lets clients send floods of requests, to servers with short turns and sometimes with rate limits.
pub(super) fn greedy_clients(s: &mut Stream, spec: &mut RunSpec) {
    // A run that keeps its load on until the liveness deadline has enough operations already.
    if spec.workload.generate.ops > Generate::default().ops {
        return;
    }
    spec.topology.greedy_clients = s.between(1, 2).min(u64::from(spec.topology.clients) - 1) as u32;
    boost_ops(spec.seed, spec, &[("flood", s.between(2, 6) as u32)]);
    spec.limits.turn_work = s.log_between(1000, 8000) as usize;
    if s.permille(700) {
        // Where these limits hold requests too, the checks cannot tell why a client waits.
        let (limits, default) = (&mut spec.limits, Limits::default());
        limits.requests = 0;
        limits.outstanding = default.outstanding;
        limits.client_output = default.client_output;
    }
    if s.permille(500) {
        spec.limits.rate_limits = (0..s.between(1, 2)).map(|_| rate_limit(s)).collect();
    }
}

/// Returns a limit that delays a flood, but by less than the deadline for a request.
fn rate_limit(s: &mut Stream) -> String {
    let mode = if s.permille(100) { "count " } else { "" };
    let unit = ["requests", "reads", "writes"][s.index(3)];
    let (scope, least) =
        [("per address", 50), ("per identity", 100), ("for subtree /g", 100), ("for address 10.0.0.0/8", 300)]
            [s.index(4)];
    format!("{mode}{} {unit}/s {scope}", s.log_between(least, 2 * least))
}
