//! Random search for smaller runs, using subsets of the operations and faults, settings that need fewer of them, other
//! seeds and shifted times.
//!
//! Delta debugging gets stuck when two things must change together, such as halving both the operations and the
//! snapshot interval. This search changes several things at once, and only tries candidates that are smaller. It is
//! deterministic.

use super::{Shrinker, times};
use crate::base::names::host_name;
use crate::base::rng::{Purpose, Stream};
use crate::spec::{At, Dist, FaultKind, FaultSpec, LinkDelay, RunSpec};

/// The number of candidates generated at a time.
const BATCH: u64 = 64;

impl Shrinker<'_> {
    /// Tries random candidates until `max_misses` in a row do not reproduce the failure.
    pub(super) fn random_search(&mut self, max_misses: u64) {
        let mut misses = 0;
        while misses < max_misses && !self.trial.is_over() && !self.is_small() {
            let candidates: Vec<RunSpec> = (0..BATCH).filter_map(|_| self.random_candidate()).collect();
            let seeds = std::mem::take(&mut self.seeds);
            misses = if self.attempt(candidates).is_some() { 0 } else { misses + BATCH };
            self.seeds = seeds;
        }
    }

    /// Generates a random candidate, and returns it if it is smaller than the best run.
    fn random_candidate(&mut self) -> Option<RunSpec> {
        self.draws += 1;
        let s = &mut Stream::new(0, Purpose::Shrink, self.draws);
        let before = cost(&self.best);
        let mut spec =
            if self.best.topology.voters > 3 && s.permille(500) { self.three_voters(s) } else { self.best.clone() };
        if s.permille(700) {
            let ops = &mut spec.workload.explicit;
            let left = s.log_between(1, ops.len().max(1) as u64) as usize - 1;
            if s.permille(500) {
                let from = s.index(ops.len() - left.min(ops.len()) + 1);
                let mut i = 0..;
                ops.retain(|op| i.next().is_some_and(|i| (from..from + left).contains(&i)) || op.op == "attach");
            } else {
                thin(ops, left, s);
            }
        }
        if s.permille(500) {
            let faults = &mut spec.faults.explicit;
            let left = s.log_between(1, faults.len() as u64 + 1) as usize - 1;
            thin(faults, left, s);
        }
        super::lists::remove_orphans(&mut spec);
        for _ in 0..s.below(3) {
            perturb(&mut spec, s);
        }
        for _ in 0..s.below(3) {
            times::move_random_event(&mut spec, s);
        }
        if s.permille(500) {
            spec.seed = s.below(64);
        }
        (cost(&spec) < before).then_some(spec)
    }
}

/// Removes random elements until `left` remain, keeping their order.
fn thin<T>(list: &mut Vec<T>, left: usize, s: &mut Stream) {
    while list.len() > left {
        list.remove(s.index(list.len()));
    }
}

/// Estimates how hard a run is to read. Lower is better.
fn cost(spec: &RunSpec) -> usize {
    let faults = spec.faults.explicit.len();
    let attached = spec.workload.explicit.iter().filter(|op| op.op == "attach").count();
    let ops = spec.workload.explicit.len() - attached;
    20 * spec.servers() + 6 * faults + 4 * ops + attached + spec.network.links.len()
}

/// Applies a random change that may trigger the failure with fewer operations: frequent snapshots, a small log window,
/// or a slow or late server.
fn perturb(spec: &mut RunSpec, s: &mut Stream) {
    let server = host_name(s.index(spec.servers()));
    match s.below(8) {
        0 | 1 => spec.timing.snap_count = s.log_between(1, 32),
        2 => spec.timing.window = s.log_between(1, 8),
        3 => spec.limits.diff_log_permille = -1,
        4 => spec.disk.fsync = Dist::Const { us: [200, 5000, 20_000, 50_000][s.index(4)] },
        5 => spec.network.delay = Dist::Const { us: [100, 5000, 20_000, 50_000][s.index(4)] },
        6 => {
            let delay = Dist::Const { us: [20_000, 100_000, 300_000][s.index(3)] };
            let (from, to) = if s.permille(700) { ("*".to_owned(), server) } else { (server, "*".to_owned()) };
            spec.network.links = vec![LinkDelay { from, to, delay }];
        }
        _ => {
            // Kill a server early, so that it has no data when the others already have a history.
            let id = spec.faults.explicit.iter().map(|f| f.id).max().unwrap_or(0) + 1;
            let hold_ms = Some(s.log_between(100, 2000) as i64 / 100 * 100);
            let fault =
                FaultSpec { node: Some(server), hold_ms, ..FaultSpec::new(id, At::Us { us: 30_000 }, FaultKind::Kill) };
            spec.faults.explicit.insert(0, fault);
        }
    }
}
