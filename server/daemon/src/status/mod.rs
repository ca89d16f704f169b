//! The status of a running server as plain data, from which the four-letter words, admin commands and metrics are
//! built.

pub mod four_letter;
mod keeper_words;
pub mod listing;
pub(crate) mod open_listings;
pub mod peer;
pub(crate) mod rows;

use std::net::SocketAddr;

use quorate_core::event::Role;
use quorate_core::histogram::Histogram;
use quorate_core::ids::{Millis, SessionId, Zxid};
use quorate_support::process;
pub use quorate_support::server_history as history;

use crate::metrics::{
    Advanced, Basic, Counter, Extra, Labelled, LabelledSummary, MetricValue, Metrics, Recent, average,
};

/// Request latencies since the statistics were last reset, in ms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The lowest latency in ms, or 0 before the first request.
    pub min: i64,
    /// The highest latency in ms.
    pub max: i64,
    /// The sum of all latencies in ms.
    pub total: i64,
    /// The number of requests.
    pub count: i64,
}

impl Latency {
    /// Returns the mean latency in ms, rounded to four decimal places.
    #[must_use]
    pub fn average(&self) -> f64 {
        average(self.total, self.count)
    }
}

/// The last, smallest and largest size of a kind of message. All are -1 before the first message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The size of the last message in bytes.
    pub last: i64,
    /// The size of the smallest message in bytes.
    pub min: i64,
    /// The size of the largest message in bytes.
    pub max: i64,
}

impl Default for Sizes {
    fn default() -> Self {
        Self { last: -1, min: -1, max: -1 }
    }
}

/// A summary of a server's status, as `srvr` prints it.
#[derive(Clone, Debug)]
pub struct Overview {
    /// The server's current role.
    pub role: Role,
    /// Whether the server is serving clients. It is false during an election and without a quorum.
    pub serving: bool,
    /// The latencies of client requests.
    pub latency: Latency,
    /// The number of packets received from clients since the last reset.
    pub received: u64,
    /// The number of packets sent to clients since the last reset.
    pub sent: u64,
    /// The number of client connections, including the one that sent the four-letter word.
    pub connections: usize,
    /// The number of requests that have no response yet.
    pub outstanding: u64,
    /// The zxid of the last applied transaction.
    pub zxid: Zxid,
    /// The number of znodes. As in ZooKeeper, the root counts twice.
    pub node_count: u64,
    /// The sizes of proposals, or `None` if this server is not the leader.
    pub proposals: Option<Sizes>,
}

/// The status of one client connection.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The client's address.
    pub remote: SocketAddr,
    /// Whether the server is currently reading requests from the connection.
    pub reading: bool,
    /// The number of responses that have not been sent yet.
    pub queued: u64,
    /// The number of packets received from the client.
    pub received: u64,
    /// The number of packets sent to the client.
    pub sent: u64,
    /// The connection's session, or `None` before the handshake completes.
    pub session: Option<ConnectionSession>,
}

/// The session details of a client connection.
#[derive(Clone, Debug)]
pub struct ConnectionSession {
    /// The session id.
    pub id: SessionId,
    /// The opcode of the last request, or `None` before the first request.
    pub last_op: Option<i32>,
    /// When the connection was established, in ms since the Unix epoch.
    pub established_ms: Millis,
    /// The negotiated session timeout in ms.
    pub timeout_ms: Millis,
    /// The xid of the client's last request, or -1 before the first request.
    pub last_cxid: i64,
    /// The zxid in the last response.
    pub last_zxid: Zxid,
    /// When the last response was sent, in ms on the monotonic clock.
    pub last_response_ms: Millis,
    /// The latency of the last request in ms.
    pub last_latency: i64,
    /// The latencies of all requests on this connection.
    pub latency: Latency,
}

/// A group of sessions or connections that expire at the same time.
#[derive(Clone, Debug)]
pub struct ExpiryBucket<T> {
    /// The expiry time in ms since the Unix epoch.
    pub at_ms: Millis,
    /// The sessions or connections that expire at that time.
    pub entries: Vec<T>,
}

/// The global sessions that a server knows about.
#[derive(Clone, Debug)]
pub enum Sessions {
    /// The sessions by expiry time. Only a leader or standalone server tracks expiry.
    Owned(Vec<ExpiryBucket<SessionId>>),
    /// The sessions with their timeouts in ms, which is all that a learner knows.
    Known(Vec<(SessionId, Millis)>),
}

/// The watch counts that `wchs` prints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchTotals {
    /// The number of connections that have at least one watch.
    pub connections: usize,
    /// The number of watched paths.
    pub paths: usize,
    /// The total number of watches.
    pub watches: usize,
}

/// The disk usage of the data directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirSizes {
    /// The size of the files in the snapshot directory, in bytes.
    pub data: u64,
    /// The size of the files in the transaction log directory, in bytes.
    pub log: u64,
}

/// The values that `mntr` prints in addition to those in [`Overview`].
#[derive(Clone, Debug, Default)]
pub struct Gauges {
    /// The number of ephemeral znodes.
    pub ephemerals: u64,
    /// The number of global sessions, which the whole ensemble knows.
    pub global_sessions: u64,
    /// The number of local sessions, which only this server knows.
    pub local_sessions: u64,
    /// The number of watches.
    pub watches: u64,
    /// The total size of all znode paths and data, in bytes.
    pub data_size: u64,
    /// The sizes of responses to clients.
    pub responses: Sizes,
    /// The number of failed authentications.
    pub auth_failed: u64,
    /// The ZooKeeper counters that the state machine maintains.
    pub counters: Vec<(Counter, u64)>,
    /// The summaries without percentiles that the state machine maintains.
    pub summaries: Vec<(Basic, Histogram)>,
    /// The summaries with percentiles that the state machine maintains.
    pub advanced: Vec<(Advanced, Histogram)>,
    /// Limits and usage of the quotas of top-level znodes.
    pub quotas: Vec<Labelled>,
    /// The reads and writes of each top-level znode, and the ACK latency of each learner.
    pub usage: Vec<LabelledSummary>,
    /// The probability that the connection throttle rejects a new connection, between 0 and 1.
    pub drop_probability: f64,
    /// The time since the server took its current role, in ms.
    pub uptime_ms: Millis,
    /// The number of voters, or `None` on a standalone server.
    pub quorum_size: Option<u64>,
    /// The gauges that only a leader has, or `None` in other roles.
    pub leader: Option<LeaderGauges>,
    /// The number of synced observers, if this follower is an observer master (`observerMasterPort`).
    pub observers: Option<u64>,
    /// The id of the server that this observer is connected to: the leader or an observer master.
    pub observer_master: Option<i64>,
    /// The gauges about TLS that this configuration could raise above zero. They are not measured, so only `mntr` lists
    /// them.
    pub unmeasured: Vec<&'static str>,
    /// The recent values of all summaries.
    pub recent: Recent,
    /// Metrics that only Prometheus gets.
    pub extra: Vec<Extra>,
}

impl Gauges {
    /// Merges the state machine's counters and summaries into `metrics`.
    pub fn complete(&self, metrics: &mut Metrics) {
        metrics.add_all(&self.counters);
        self.summaries.iter().for_each(|(name, spread)| metrics.set(*name, spread));
        self.advanced.iter().for_each(|(name, spread)| metrics.set_advanced(*name, spread));
        metrics.recent = self.recent.clone();
        metrics.extra.clone_from(&self.extra);
    }
}

/// The gauges that only a leader has.
#[derive(Clone, Debug, Default)]
pub struct LeaderGauges {
    /// The number of connected learners.
    pub learners: u64,
    /// The number of synced followers, including those that do not vote.
    pub synced_followers: u64,
    /// The number of synced followers that do not vote.
    pub synced_non_voting_followers: u64,
    /// The number of synced observers.
    pub synced_observers: u64,
    /// The number of pending `sync` requests.
    pub pending_syncs: u64,
    /// The time since this server became the leader, in ms.
    pub uptime_ms: Millis,
}

/// ZooKeeper's counts of plain connections to a port that also accepts TLS. They are zero without
/// `client.portUnification`.
pub(crate) const UNIFIED_PORT_GAUGES: [&str; 2] = ["non_mtls_remote_conn_count", "non_mtls_local_conn_count"];
/// ZooKeeper's count of client TLS handshakes in progress. It is zero without a TLS port for clients.
pub(crate) const TLS_HANDSHAKE_GAUGE: &str = "outstanding_tls_handshake";

/// Returns the gauges that this server measures, under ZooKeeper's names without the prefix `zk_`.
#[must_use]
pub(crate) fn gauge_values(o: &Overview, g: &Gauges) -> Vec<(&'static str, MetricValue)> {
    let int = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
    let mut all = vec![
        ("avg_latency", MetricValue::Fraction(o.latency.average())),
        ("connection_drop_probability", MetricValue::Fraction(g.drop_probability)),
    ];
    let mut gauge = |name, value| all.push((name, MetricValue::Whole(value)));
    gauge("min_latency", o.latency.min);
    gauge("max_latency", o.latency.max);
    gauge("packets_received", int(o.received));
    gauge("packets_sent", int(o.sent));
    gauge("num_alive_connections", int(o.connections as u64));
    gauge("outstanding_requests", int(o.outstanding));
    gauge("znode_count", int(o.node_count));
    gauge("ephemerals_count", int(g.ephemerals));
    gauge("watch_count", int(g.watches));
    gauge("approximate_data_size", int(g.data_size));
    gauge("global_sessions", int(g.global_sessions));
    gauge("local_sessions", int(g.local_sessions));
    gauge("last_client_response_size", g.responses.last);
    gauge("min_client_response_size", g.responses.min);
    gauge("max_client_response_size", g.responses.max);
    gauge("auth_failed_count", int(g.auth_failed));
    gauge("uptime", g.uptime_ms);
    gauge("open_file_descriptor_count", process::open_files());
    gauge("max_file_descriptor_count", process::max_files());
    for name in UNIFIED_PORT_GAUGES.into_iter().chain([TLS_HANDSHAKE_GAUGE]).filter(|name| !g.unmeasured.contains(name))
    {
        gauge(name, 0);
    }
    if let Some(size) = g.quorum_size {
        gauge("quorum_size", int(size));
    }
    if let Some(observers) = g.observers {
        gauge("synced_observers", int(observers));
    }
    if let Some(sid) = g.observer_master {
        gauge("observer_master_id", sid);
    }
    if let Some(l) = &g.leader {
        gauge("learners", int(l.learners));
        gauge("synced_followers", int(l.synced_followers));
        gauge("synced_non_voting_followers", int(l.synced_non_voting_followers));
        gauge("synced_observers", int(l.synced_observers));
        gauge("pending_syncs", int(l.pending_syncs));
        gauge("leader_uptime", l.uptime_ms);
        let sizes = o.proposals.unwrap_or_default();
        gauge("last_proposal_size", sizes.last);
        gauge("min_proposal_size", sizes.min);
        gauge("max_proposal_size", sizes.max);
    }
    all
}

/// Provides the data for the four-letter words. Each method is called only for the words that need it.
pub trait StatusProvider {
    /// Returns the summary that `srvr` and most other words use.
    fn overview(&self) -> Overview;
    /// Returns the client connections, for `stat` and `cons`.
    fn connections(&self) -> Vec<Connection>;
    /// Returns the global sessions, for `dump`.
    fn sessions(&self) -> Sessions;
    /// Returns the local sessions by expiry time, for `dump`. Returns `None` if this server cannot have local sessions.
    fn local_sessions(&self) -> Option<Vec<ExpiryBucket<SessionId>>>;
    /// Returns each session that owns ephemeral znodes, with their paths, for `dump`.
    fn ephemerals(&self) -> Vec<(SessionId, Vec<String>)>;
    /// Returns the connections grouped by the time at which they will be closed as idle, for `dump`.
    fn connection_expiry(&self) -> Vec<ExpiryBucket<(SocketAddr, SessionId)>>;
    /// Returns the watch counts, for `wchs`.
    fn watch_totals(&self) -> WatchTotals;
    /// Returns the watched paths of each session, for `wchc`.
    fn watches_by_session(&self) -> Vec<(SessionId, Vec<String>)>;
    /// Returns the watching sessions of each path, for `wchp`.
    fn watches_by_path(&self) -> Vec<(String, Vec<SessionId>)>;
    /// Returns the active configuration in the format of `/zookeeper/config`, for `conf`.
    fn ensemble_text(&self) -> Option<String>;
    /// Returns the disk usage of the data directories, for `dirs` and `conf`.
    fn dir_sizes(&self) -> DirSizes;
    /// Returns the trace mask, for `gtmk` and `stmk`. It is stored for compatibility and has no effect.
    fn trace_mask(&self) -> i64;
    /// Returns whether this server is the leader, or follows a leader that can transfer leadership to it. `rqld` uses
    /// this.
    fn may_lead(&self) -> bool {
        false
    }
    /// Returns the current gauges, for `mntr`.
    fn gauges(&self) -> Gauges;
    /// Returns the counters and summaries, for `mntr`.
    fn metrics(&self) -> &Metrics;
    /// Returns samples of the tree digest, oldest first, for `hash`.
    fn digests(&self) -> Vec<(Zxid, u64)>;
}
