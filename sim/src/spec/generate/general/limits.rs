//! Draws the timeouts and limits that are fields of the spec. The default of each is its most common value.

use quorate_core::config as server;

use super::{in_range, one_of, stream};
use crate::spec::generate::kinds::Kind;
use crate::spec::{Limits, RunSpec, Timing};

pub(super) fn draw(kind: Kind, spec: &mut RunSpec) {
    let limits = server::Limits::default();
    spec.timing.snap_count = server::Storage::default().snap_count;
    spec.timing.window = limits.window_count as u64;
    spec.timing.epoch_len = limits.epoch_len.into();
    if kind != Kind::Service {
        spec.timing = timing(kind, spec);
        spec.limits = self::limits(spec);
    }
}

/// Returns a number in a range for a share of the runs, per thousand.
fn sometimes(spec: &RunSpec, name: &str, permille: u64, low: u64, high: u64) -> Option<u64> {
    let mut s = stream(spec, name);
    s.permille(permille).then(|| in_range(&mut s, low, high))
}

fn timing(kind: Kind, spec: &RunSpec) -> Timing {
    let (d, s) = (&spec.timing, &mut stream(spec, "timing"));
    let draw = |name, permille, low, high| sometimes(spec, name, permille, low, high);
    let signed = |name, permille, low, high| draw(name, permille, low, high).map(|n| n as i64);
    let is_safety = kind == Kind::Safety;
    let tick_ms = if is_safety && s.permille(80) { one_of(s, &[50, 70, 150]) } else { d.tick_ms };
    // A server that waits out a large initLimit, instead of joining an election, misses the deadline.
    let init_limit = if is_safety { signed("init_limit", 300, 2, 40) } else { signed("init_limit", 500, 150, 300) };
    let shortest = signed("session", 350, 2, 10).map(|ticks| ticks * tick_ms);
    Timing {
        tick_ms,
        init_limit: init_limit.unwrap_or(d.init_limit),
        sync_limit: signed("sync_limit", 300, if is_safety { 1 } else { 2 }, 20).unwrap_or(d.sync_limit),
        session_ms: shortest.map_or(d.session_ms, |ms| [ms, ms * one_of(s, &[1, 2, 4, 10])]),
        // The run's kind chooses these two.
        fault_ticks: d.fault_ticks,
        max_ticks: d.max_ticks,
        snap_count: draw("snap_count", 750, 1, 120).unwrap_or(d.snap_count),
        window: draw("window", 600, 1, 60).unwrap_or(d.window),
        never_used_ticks: signed("never_used", 300, 1, 30).unwrap_or(d.never_used_ticks),
        epoch_len: draw("epoch_len", 140, 8, 40).unwrap_or(d.epoch_len),
    }
}

fn limits(spec: &RunSpec) -> Limits {
    let (d, s) = (&spec.limits, &mut stream(spec, "limits"));
    let draw = |name, permille, low, high| sometimes(spec, name, permille, low, high);
    let signed = |name, permille, low, high| draw(name, permille, low, high).map(|n| n as i64);
    let size = |name, permille, low, high| draw(name, permille, low, high).map(|n| n as usize);
    let (requests, connect_tokens) = (size("requests", 120, 1, 6), draw("connect_tokens", 80, 1, 8));
    Limits {
        log_size: draw("log_size", 300, 300, 10_000).unwrap_or(d.log_size),
        prealloc: draw("prealloc", 300, 0, 4096).unwrap_or(d.prealloc),
        purge_ticks: signed("purge", 550, 1, 20).map_or(d.purge_ticks, |n| if s.permille(100) { 0 } else { n }),
        // A server keeps three snapshots even if it is told to keep fewer.
        retain: size("retain", 200, 1, 6).unwrap_or(d.retain),
        chunk: size("chunk", 200, 64, 4096).unwrap_or(d.chunk),
        snapshot_log_permille: draw("snapshot_log", 250, 100, 3000).unwrap_or(d.snapshot_log_permille),
        snapshot_pace: size("snapshot_pace", 250, 20, 200).unwrap_or(d.snapshot_pace),
        snap_chunk: size("snap_chunk", 250, 64, 4096).unwrap_or(d.snap_chunk),
        max_snap_syncs: size("max_snap_syncs", 200, 1, 2).unwrap_or(d.max_snap_syncs),
        max_diff_syncs: size("max_diff_syncs", 200, 1, 2).unwrap_or(d.max_diff_syncs),
        diff_log_permille: signed("diff_log", 450, 0, 30_000)
            .map_or(d.diff_log_permille, |n| if s.permille(250) { -1 } else { n }),
        window_bytes: size("window_bytes", 200, 0, 10_000).unwrap_or(d.window_bytes),
        learner_queue: size("learner_queue", 100, 20_000, 200_000).unwrap_or(d.learner_queue),
        client_output: size("client_output", 150, 100, 5000)
            .map_or(d.client_output, |n| if s.permille(150) { 0 } else { n }),
        outstanding: size("outstanding", 200, 1, 20).unwrap_or(d.outstanding),
        max_connections: size("max_connections", 80, 2, 5).unwrap_or(d.max_connections),
        connections_of_address: size("connections_of_address", 80, 1, 3).unwrap_or(d.connections_of_address),
        requests: requests.unwrap_or(d.requests),
        request_wait_ms: requests.and(signed("request_wait", 600, 1, 200)).unwrap_or(d.request_wait_ms),
        drop_late: requests.is_some() && s.permille(400),
        connect_tokens: connect_tokens.map_or(d.connect_tokens, |n| n as u32),
        connect_fill_ms: connect_tokens.and(signed("connect_fill", 900, 10, 300)).unwrap_or(d.connect_fill_ms),
        connect_freeze_ms: connect_tokens.and(signed("connect_freeze", 600, 0, 100)).unwrap_or(d.connect_freeze_ms),
        failover_hold_ms: match s.below(100) {
            0..12 => 0,
            12..15 => 1,
            15..40 => spec.timing.tick_ms * in_range(s, 1, 30) as i64,
            _ => d.failover_hold_ms,
        },
        // Features draw these, together with the clients that reach them.
        memory_budget: Vec::new(),
        turn_work: d.turn_work,
        total_output: d.total_output,
        rate_limits: Vec::new(),
    }
}
