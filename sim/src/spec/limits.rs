//! Server limits that determine how often rare code paths run. The defaults suit a small server.

use quorate_core::config::Timing;
use serde::{Deserialize, Serialize};

/// The size limits and throttles that simulated servers are configured with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Limits {
    /// The size in bytes above which the log rolls to a new file; 0 means never.
    pub log_size: u64,
    /// The number of bytes to preallocate in a log file; 0 disables preallocation.
    pub prealloc: u64,
    /// The number of ticks between two purges; 0 disables purging.
    pub purge_ticks: i64,
    /// The number of snapshots that a purge keeps, at least 3.
    pub retain: usize,
    /// The size in bytes of one bulk read or write.
    pub chunk: usize,
    /// The amount of log required before the next snapshot, in thousandths of the newest snapshot's size; 0 means any
    /// amount while that is small, and else the server's default.
    pub snapshot_log_permille: u64,
    /// The snapshot write rate in bytes per ms; 0 means as fast as the disk allows.
    pub snapshot_pace: usize,
    /// The maximum number of snapshot bytes in flight to one learner.
    pub snap_chunk: usize,
    /// The maximum number of concurrent SNAP syncs.
    pub max_snap_syncs: usize,
    /// The maximum number of concurrent DIFF syncs.
    pub max_diff_syncs: usize,
    /// The amount of log that may be read for a DIFF, in thousandths of the newest snapshot's size; negative means
    /// none.
    pub diff_log_permille: i64,
    /// The maximum size in bytes of the committed proposals kept in memory for DIFF.
    pub window_bytes: usize,
    /// The size in bytes of a learner's send queue above which the learner is disconnected.
    pub learner_queue: usize,
    /// The size in bytes of a client's send queue above which the server stops reading from the client.
    pub client_output: usize,
    /// The number of requests in flight at which the server stops reading from clients.
    pub outstanding: usize,
    /// The maximum number of client connections; 0 means no limit.
    pub max_connections: usize,
    /// The maximum number of client connections per address (maxClientCnxns); 0 means no limit.
    pub connections_of_address: usize,
    /// The number of client requests in flight on a server before further ones wait (request_throttle_max_requests); 0
    /// disables the throttler.
    pub requests: usize,
    /// The time in ms after which a request waiting in the throttler is rejected (throttled_op_wait_time); 0 means
    /// never.
    pub request_wait_ms: i64,
    /// Whether a request that waited in the throttler for longer than its session timeout is dropped, along with its
    /// connection.
    pub drop_late: bool,
    /// The number of handshakes allowed in a burst (connection_throttle_tokens); 0 disables connection throttling.
    pub connect_tokens: u32,
    /// The time in ms in which the connection throttle gains one token.
    pub connect_fill_ms: i64,
    /// The interval in ms at which the connection throttle adjusts its drop probability; negative disables random
    /// drops.
    pub connect_freeze_ms: i64,
    /// The memory budgets for the tree in bytes, which the servers take in turn; none or 0 means no budget.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub memory_budget: Vec<u64>,
    /// The work that one connection may cause in one turn of a server; 0 means the server's default.
    #[serde(skip_serializing_if = "super::is_default")]
    pub turn_work: usize,
    /// The limit on the unsent output of all client connections of a server, in bytes; 0 means the server's default.
    #[serde(skip_serializing_if = "super::is_default")]
    pub total_output: usize,
    /// The longest time in ms for which servers hold connections through a leader change; 0 turns seamless failover
    /// off.
    #[serde(skip_serializing_if = "is_default_hold")]
    pub failover_hold_ms: i64,
    /// The rate limits, written as in a server's configuration: `50 writes/s per address`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rate_limits: Vec<String>,
}

fn is_default_hold(ms: &i64) -> bool {
    *ms == Timing::default().failover_hold_ms
}

impl Limits {
    /// Returns the memory budget in bytes of the server with this index, or 0 if it has none.
    #[must_use]
    pub(crate) fn memory_budget_of(&self, server: usize) -> u64 {
        self.memory_budget.iter().cycle().nth(server).copied().unwrap_or(0)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            log_size: 0,
            prealloc: 16 << 10,
            purge_ticks: 50,
            retain: 3,
            chunk: 4 << 10,
            snapshot_log_permille: 0,
            snapshot_pace: 0,
            snap_chunk: 16 << 10,
            max_snap_syncs: 10,
            max_diff_syncs: 100,
            diff_log_permille: 330,
            window_bytes: 16 << 20,
            learner_queue: 64 << 20,
            client_output: 1 << 20,
            outstanding: 1000,
            max_connections: 0,
            connections_of_address: 0,
            requests: 0,
            request_wait_ms: 0,
            drop_late: false,
            connect_tokens: 0,
            connect_fill_ms: 1,
            connect_freeze_ms: -1,
            memory_budget: Vec::new(),
            turn_work: 0,
            total_output: 0,
            failover_hold_ms: Timing::default().failover_hold_ms,
            rate_limits: Vec::new(),
        }
    }
}
