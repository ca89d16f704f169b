//! Client connection statistics, as reported by the `cons`, `srvr` and `mntr` commands.

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::failover::FailoverStats;
use crate::front::Front;
use crate::front::conn::Stage;
use crate::front::flow::RateLimitUsage;
use crate::front::namespaces::{Namespaces, Usage};
use crate::front::operations::OperationCounts;
use crate::histogram::Histogram;
use crate::ids::{LinkId, Millis, SessionId, Zxid};

/// Latencies of requests in ms since the last reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// The lowest latency in ms, or 0 before the first request.
    pub min: Millis,
    /// The highest latency in ms.
    pub max: Millis,
    /// The sum of all latencies in ms.
    pub total: Millis,
    /// The number of requests measured.
    pub count: u64,
}

impl Latency {
    pub(super) fn add(&mut self, ms: Millis) {
        self.min = if self.count == 0 { ms } else { self.min.min(ms) };
        self.max = self.max.max(ms);
        self.total += ms;
        self.count += 1;
    }
}

/// This server's client traffic counters since the last reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontStats {
    /// The number of packets received from clients.
    pub received: u64,
    /// The number of packets sent to clients.
    pub sent: u64,
    /// The latency of all answered requests.
    pub latency: Latency,
    /// The number of failed authentication attempts.
    pub auth_failed: u64,
    /// The number of connections rejected by a connection limit or by the connection throttle.
    pub rejected: u64,
    /// The number of connect requests received.
    pub handshakes: u64,
    /// The number of times a connection had to wait in the request throttler.
    pub waited: u64,
    /// The number of requests dropped, with their connections, for waiting in the throttler longer than the session
    /// timeout.
    pub stale: u64,
    /// The number of requests answered with ThrottledOp.
    pub throttled: u64,
    /// The number of times a connection used up its turn and had to wait for the next.
    pub yielded: u64,
    /// The number of requests that exceeded a rate limit, whether they were delayed or only counted.
    pub rate_limited: u64,
    /// The total time for which rate limits delayed requests, in ms.
    pub rate_delay_ms: u64,
    /// The number of requests that ran earlier than a rate limit allows, so that their clients stayed connected.
    pub rate_overruns: u64,
    /// The number of times a read had to wait for memory for its reply.
    pub buffer_waits: u64,
    /// The number of connections closed at a limit on the output, input or watches of all connections.
    pub evicted: u64,
    /// The size of the latest reply in bytes, or -1 before the first. Watch events are not counted.
    pub response_last: i64,
    /// The size of the smallest reply in bytes, or -1 before the first.
    pub response_min: i64,
    /// The size of the largest reply in bytes, or -1 before the first.
    pub response_max: i64,
    /// The number of bytes received from clients.
    pub bytes_received: u64,
    /// The number of bytes sent to clients.
    pub bytes_sent: u64,
    /// The number of bytes sent to clients as watch events.
    pub event_bytes: u64,
    /// The latencies in ms of requests that produced a transaction.
    pub updates: Histogram,
    /// The latencies in ms of requests that produced no transaction.
    pub reads: Histogram,
    /// The number of watches triggered per change, indexed by the event type's code minus 1.
    pub fired: [Histogram; 4],
    /// The number of requests for each operation.
    #[serde(default)]
    pub operations: OperationCounts,
    /// What leader changes have done to the connections.
    #[serde(default)]
    pub failover: FailoverStats,
}

impl FrontStats {
    pub(super) fn new() -> Self {
        Self { response_last: -1, response_min: -1, response_max: -1, ..Self::default() }
    }
    pub(super) fn record_response_size(&mut self, bytes: usize) {
        let bytes = bytes as i64;
        self.response_last = bytes;
        self.response_min = if self.response_min < 0 { bytes } else { self.response_min.min(bytes) };
        self.response_max = self.response_max.max(bytes);
    }
}

/// The statistics of one connection since the last reset. Times are in ms of the monotonic clock.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ConnStats {
    /// When the connection was established.
    pub established: Millis,
    /// The number of packets received from the client.
    pub received: u64,
    /// The number of packets sent to the client.
    pub sent: u64,
    /// The opcode of the last request.
    pub last_op: Option<i32>,
    /// The xid of the last request, or -1 before the first.
    pub last_cxid: i64,
    /// The zxid in the last reply.
    pub last_zxid: Zxid,
    /// When the last reply was sent, or 0 before the first.
    pub last_response: Millis,
    /// The latency of the last request, in ms.
    pub last_latency: Millis,
    /// The latency of all requests.
    pub latency: Latency,
}

impl ConnStats {
    pub(super) fn new(established: Millis) -> Self {
        Self { established, last_cxid: -1, last_zxid: Zxid::NONE, ..Self::default() }
    }
}

/// A point-in-time view of one client connection.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionView {
    /// The id of the connection.
    pub link: LinkId,
    /// The client's address.
    pub remote: SocketAddr,
    /// The connection's session, once the handshake is complete.
    pub session: Option<SessionId>,
    /// The negotiated session timeout in ms, or 0 before the handshake.
    pub timeout_ms: i32,
    /// Whether the session is local, that is, known only to this server.
    pub local: bool,
    /// Whether the server is currently reading from the connection.
    pub reading: bool,
    /// The number of requests waiting for their reply.
    pub queued: usize,
    /// The number of output bytes not yet written to the socket.
    pub undrained: usize,
    /// What the `cons` command reports.
    pub stats: ConnStats,
    /// When the connection times out if it stays idle, in ms of the monotonic clock.
    pub idle_at_mono_ms: Millis,
}

impl Front {
    /// Returns the client connections, in an arbitrary but deterministic order.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionView> + '_ {
        self.conns.iter().map(|(_, c)| ConnectionView {
            link: c.link,
            remote: c.remote,
            session: matches!(c.stage, Stage::Live | Stage::Closing).then_some(c.session),
            timeout_ms: c.timeout,
            local: c.local,
            reading: !c.paused,
            queued: c.pending.len(),
            undrained: c.account.undrained(),
            stats: c.stats,
            idle_at_mono_ms: c.idle_at,
        })
    }
    /// Returns the number of client connections.
    #[must_use]
    pub fn connection_count(&self) -> usize {
        self.conns.len()
    }
    /// Returns the number of writes and syncs that are waiting for the ensemble.
    #[must_use]
    pub const fn outstanding(&self) -> usize {
        self.flow.in_flight.requests()
    }
    /// Returns the bytes of input that are buffered or reserved for all client connections.
    #[must_use]
    pub const fn buffered_input(&self) -> usize {
        self.flow.input.bytes()
    }
    /// Returns the bytes of output that are queued for all client connections.
    #[must_use]
    pub const fn buffered_output(&self) -> usize {
        self.flow.output.bytes() + self.log.bytes()
    }
    /// Returns the counters of the rate limits, in the order of the configuration.
    #[must_use]
    pub fn rate_limit_usage(&self) -> &[RateLimitUsage] {
        self.flow.rates.usage()
    }
    /// Returns the number of local sessions, which only this server knows.
    #[must_use]
    pub fn local_session_count(&self) -> usize {
        self.local.len()
    }
    /// Returns the local sessions grouped by expiry time in ms of the monotonic clock, for the `dump` command.
    #[must_use]
    pub fn local_sessions(&self) -> Vec<(Millis, Vec<SessionId>)> {
        self.local.buckets()
    }
    /// Returns the trace mask set by `stmk`. The value is only stored; ZooKeeper's mask-based tracing is not
    /// implemented.
    #[must_use]
    pub const fn trace_mask(&self) -> i64 {
        self.trace_mask
    }
    /// Returns the probability that the connection throttle drops a handshake even if tokens are available, in parts
    /// per million.
    #[must_use]
    pub const fn drop_ppm(&self) -> u32 {
        self.throttle.drop_ppm()
    }
    /// Returns each connection that has been assigned a session, with its received but unparsed bytes.
    pub fn open(&self) -> impl Iterator<Item = (LinkId, &[u8])> {
        self.conns.iter().filter(|(_, c)| c.session != SessionId::NONE).map(|(_, c)| (c.link, c.inbox.bytes()))
    }
    /// Returns the client traffic counters since the last reset.
    #[must_use]
    pub const fn stats(&self) -> &FrontStats {
        &self.stats
    }
    /// Returns the read and write statistics of each top-level znode since the last reset.
    #[must_use]
    pub fn usage(&self) -> &[Usage] {
        self.namespaces.all()
    }
    /// Returns the session of a connection, for the `wchc` and `wchp` commands.
    #[must_use]
    pub fn session_of(&self, link: LinkId) -> Option<SessionId> {
        self.slot(link).map(|slot| self.conns[slot].session).filter(|s| *s != SessionId::NONE)
    }
    /// Resets the server-wide statistics, for the `srst` command.
    pub fn reset_stats(&mut self) {
        self.stats = FrontStats::new();
        self.namespaces = Namespaces::default();
        self.ensemble_auth = super::EnsembleAuthCounts::default();
    }
    /// Resets the statistics of every connection, for the `crst` command.
    pub(crate) fn reset_connection_stats(&mut self) {
        for (_, conn) in self.conns.iter_mut() {
            conn.stats = ConnStats::new(conn.stats.established);
        }
    }
}
