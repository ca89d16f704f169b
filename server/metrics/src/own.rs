//! Reads the metrics about operations, overload, failover and integrity from the state machine.

use quorate_core::failover::Fallback;
use quorate_core::ids::Now;
use quorate_core::peer::{Peer, View};
use quorate_core::wire::records::op;

use super::{Counter, Extra, Labelled, MetricValue};

/// The counter of each operation. One opcode stands for all variants of its operation.
pub(super) const OPERATIONS: [(Counter, i32); 23] = [
    (Counter::OpCountAddWatch, op::ADD_WATCH),
    (Counter::OpCountCheck, op::CHECK),
    (Counter::OpCountCheckWatches, op::CHECK_WATCHES),
    (Counter::OpCountCloseSession, op::CLOSE_SESSION),
    (Counter::OpCountCreate, op::CREATE),
    (Counter::OpCountCreateSession, op::CREATE_SESSION),
    (Counter::OpCountDelete, op::DELETE),
    (Counter::OpCountExists, op::EXISTS),
    (Counter::OpCountGetAcl, op::GET_ACL),
    (Counter::OpCountGetAllChildrenNumber, op::GET_ALL_CHILDREN_NUMBER),
    (Counter::OpCountGetChildren, op::GET_CHILDREN),
    (Counter::OpCountGetData, op::GET_DATA),
    (Counter::OpCountGetEphemerals, op::GET_EPHEMERALS),
    (Counter::OpCountMulti, op::MULTI),
    (Counter::OpCountMultiRead, op::MULTI_READ),
    (Counter::OpCountPing, op::PING),
    (Counter::OpCountReconfig, op::RECONFIG),
    (Counter::OpCountRemoveWatches, op::REMOVE_WATCHES),
    (Counter::OpCountSetAcl, op::SET_ACL),
    (Counter::OpCountSetData, op::SET_DATA),
    (Counter::OpCountSetWatches, op::SET_WATCHES),
    (Counter::OpCountSync, op::SYNC),
    (Counter::OpCountWhoAmI, op::WHO_AM_I),
];

/// Returns the counters of operations and TTL znodes, which ZooKeeper has from version 3.10.
#[must_use]
pub fn operation_counters(peer: &Peer) -> Vec<(Counter, u64)> {
    let (counts, ttl) = (peer.front().stats().operations, peer.tree().ttl_counts());
    let others = [
        (Counter::OpCountTotal, counts.total()),
        (Counter::TtlNodeCreatedCount, ttl.created),
        (Counter::TtlNodeDeletedCount, ttl.deleted),
    ];
    OPERATIONS.into_iter().map(|(counter, code)| (counter, counts.of(code))).chain(others).collect()
}

/// Returns the metrics of the memory budget, the client buffers and fairness. A budget or limit that does not exist is
/// left out, so that no ratio divides by zero.
#[must_use]
pub fn overload_metrics(peer: &Peer, view: &View) -> Vec<Extra> {
    let (limits, front) = (&peer.config().limits, peer.front());
    let stats = front.stats();
    let used = [
        ("quorate_memory_tree_bytes", peer.tree().memory_estimate()),
        ("quorate_memory_backup_bytes", peer.tree().estimate_without_values()),
        ("quorate_client_output_bytes", front.buffered_output() as u64),
        ("quorate_client_input_bytes", front.buffered_input() as u64),
        ("quorate_watch_bytes", peer.watches().bytes() as u64),
    ];
    let allowed = [
        ("quorate_memory_budget_bytes", limits.memory.tree_bytes),
        ("quorate_memory_limit_bytes", limits.memory.process_bytes),
        ("quorate_client_output_limit_bytes", limits.total_output() as u64),
        ("quorate_client_input_limit_bytes", limits.total_input() as u64),
        ("quorate_watch_limit_bytes", limits.total_watches() as u64),
    ];
    let counters = [
        ("quorate_memory_refused_writes_total", view.memory_refusals),
        ("quorate_turns_yielded_total", stats.yielded),
        ("quorate_rate_limited_requests_total", stats.rate_limited),
        ("quorate_rate_limit_delay_ms_total", stats.rate_delay_ms),
        ("quorate_rate_limit_overruns_total", stats.rate_overruns),
        ("quorate_reply_buffer_waits_total", stats.buffer_waits),
        ("quorate_evicted_connections_total", stats.evicted),
    ];
    let account = peer.memory_account().into_iter().flat_map(|account| {
        [
            ("quorate_memory_account_bytes", account.held as u64),
            ("quorate_memory_account_limit_bytes", account.size as u64),
        ]
    });
    let gauges = used.into_iter().chain(account).chain(allowed.into_iter().filter(|(_, bytes)| *bytes > 0));
    let all = gauges.map(|gauge| ("gauge", gauge)).chain(counters.map(|counter| ("counter", counter)));
    all.map(|(kind, (name, n))| Extra { name, kind, value: MetricValue::Whole(whole(n)) }).collect()
}

fn whole(n: u64) -> i64 {
    n.try_into().unwrap_or(i64::MAX)
}

/// Returns the metrics of seamless failover, if it is on.
#[must_use]
pub fn failover_metrics(peer: &Peer) -> Vec<Extra> {
    let stats = peer.front().stats().failover;
    let all = [
        ("quorate_failover_kept_connections_total", "counter", whole(stats.resumed)),
        ("quorate_failover_resent_requests_total", "counter", whole(stats.resent)),
        ("quorate_failover_last_pause_ms", "gauge", stats.last_pause_ms),
    ];
    let shown = all.into_iter().filter(|_| peer.config().timing.failover_hold_ms > 0);
    shown.map(|(name, kind, n)| Extra { name, kind, value: MetricValue::Whole(n) }).collect()
}

/// Returns the number of connections that seamless failover could not keep, by reason, if it is on.
#[must_use]
pub fn failover_fallbacks(peer: &Peer) -> Option<Labelled> {
    let closed = Fallback::ALL.into_iter().zip(peer.front().stats().failover.closed);
    let values = closed.map(|((_, name), n)| (name.to_owned(), whole(n))).collect();
    let is_on = peer.config().timing.failover_hold_ms > 0;
    is_on.then_some(Labelled { name: "quorate_failover_fallbacks_total", kind: "counter", values })
}

/// Returns the metrics of failure detection and of a slow disk. A standalone server has none.
#[must_use]
pub fn stall_metrics(peer: &Peer, now: Now) -> Vec<Extra> {
    let all = [
        ("quorate_log_lag_ms", peer.log_lag_ms(now)),
        ("quorate_fast_detection", peer.has_fast_detection().into()),
        ("quorate_leader_timeout_ms", peer.leader_timeout_ms().unwrap_or(0)),
        ("quorate_slow_disk", peer.has_slow_disk(now.mono_ms).into()),
    ];
    let shown = all.into_iter().filter(|_| peer.config().ensemble.is_some());
    shown.map(|(name, n)| Extra { name, kind: "gauge", value: MetricValue::Whole(n) }).collect()
}

/// Returns the metrics of the checksums between servers, and of the checks and repairs of the data files.
#[must_use]
pub fn integrity_metrics(peer: &Peer, checksum_mismatches: u64) -> Vec<Extra> {
    let files = peer.file_status();
    let all = [
        ("quorate_checksum_mismatches_total", "counter", whole(checksum_mismatches)),
        ("quorate_scrubs_total", "counter", whole(files.passes)),
        ("quorate_last_scrub_timestamp_seconds", "gauge", files.verified_at_ms.unwrap_or(0) / 1000),
        ("quorate_file_repairs_total", "counter", whole(files.repairs)),
        ("quorate_file_repair_pending", "gauge", files.problem.is_some().into()),
    ];
    all.map(|(name, kind, n)| Extra { name, kind, value: MetricValue::Whole(n) }).into()
}
