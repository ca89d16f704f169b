//! Reads the data for the four-letter words, admin commands and metrics from a running `Peer`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::{Mutex, PoisonError};

use quorate_config::data_dir::VERSION_DIR;
use quorate_config::{ListenAddress, ServerConfig};
use quorate_core::config::MemoryBudget;
use quorate_core::event::{Health, Role};
use quorate_core::front::{ConnectionView, Latency as CoreLatency, Usage};
use quorate_core::histogram::Histogram;
use quorate_core::ids::{LinkId, Millis, Now, SessionId, Sid, Zxid};
use quorate_core::peer::{LearnerView, Peer, View};
use quorate_core::tree::DataTree;
use quorate_core::tree::quota::QuotaValues;
use quorate_support::{logging, process};

use crate::memory::Account;
use crate::metrics::{
    Advanced, Basic, Counter, Extra, Labelled, LabelledSummary, MetricValue, Metrics, Recent, Windows,
    failover_metrics, integrity_metrics, operation_counters, overload_metrics, stall_metrics,
};
use crate::status::history::History;
use crate::status::open_listings::{Key, ListingReader, OpenListings};
use crate::status::rows::{Listing, Rows, Subject};
use crate::status::{
    Connection, ConnectionSession, DirSizes, ExpiryBucket, Gauges, Latency, LeaderGauges, Overview, Sessions, Sizes,
    StatusProvider, TLS_HANDSHAKE_GAUGE, UNIFIED_PORT_GAUGES, WatchTotals,
};
use crate::visibility::Viewer;

/// The listings that are being sent may take 1/N of the memory limit, plus one listing.
const LISTINGS_DIVISOR: u64 = 8;

/// A read-only view of a running server, which four-letter words and queries from other threads use.
pub struct PeerStatusProvider<'a> {
    /// The server's state machine.
    pub peer: &'a Peer,
    /// The current time.
    pub now: Now,
    /// The address of the client that sent the four-letter word. It counts as a connection, although the state machine
    /// no longer tracks it.
    pub caller: Option<SocketAddr>,
    /// The server's configuration.
    pub config: &'a ServerConfig,
    /// The server's counters and summaries.
    pub metrics: &'a Metrics,
    /// When this server took its current role, such as that of the leader, in ms on the monotonic clock.
    pub leading_since: Millis,
    /// The trace mask that was set through the admin server, unless `stmk` has set one since.
    pub trace_mask: Option<i64>,
    /// The zxid of the newest snapshot that this server has taken.
    pub snapshot: Option<Zxid>,
    /// When each learner started to sync, in ms since the Unix epoch.
    pub(crate) learners_since: &'a BTreeMap<Sid, Millis>,
    /// The server's recent role changes and notable events.
    pub past: &'a History,
    /// The number of connections to other servers that were closed because their bytes had changed.
    pub(crate) checksum_mismatches: u64,
    /// The recent values of the summaries. Reading the gauges takes a sample.
    pub(crate) windows: &'a Mutex<Windows>,
    pub(crate) listings: &'a OpenListings,
    pub(crate) memory: &'a Arc<Account>,
}

impl PeerStatusProvider<'_> {
    /// Returns the client address of this server according to the active configuration.
    pub fn client_address(&self) -> Option<ListenAddress> {
        self.config.place(self.ensemble_text().as_deref()).client
    }

    /// Returns the server's current role, epochs and learners.
    #[must_use]
    pub fn view(&self) -> View {
        self.peer.view(self.now)
    }
    /// Returns a reader of a recent listing with this key, or else of a new one. The error says why it has no memory.
    pub(crate) fn open_listing(
        &self,
        key: Key,
        subject: Option<Subject>,
        build: impl FnOnce() -> Listing,
    ) -> Result<ListingReader, String> {
        self.memory.update(self.peer);
        let needed = |free| subject.map_or(0, |subject| Rows::bytes_of(subject, self.peer, free));
        self.listings.open(key, (self.memory, self.memory.share(LISTINGS_DIVISOR)), needed, build)
    }
    fn to_wall_ms(&self, mono_ms: Millis) -> Millis {
        self.now.wall_ms - (self.now.mono_ms - mono_ms)
    }
    fn session_of(&self, link: LinkId) -> Option<SessionId> {
        self.peer.front().session_of(link)
    }
    fn connection(&self, c: &ConnectionView) -> Connection {
        Connection {
            remote: c.remote,
            reading: c.reading,
            queued: c.queued as u64,
            received: c.stats.received,
            sent: c.stats.sent,
            session: c.session.map(|id| ConnectionSession {
                id,
                last_op: c.stats.last_op,
                established_ms: self.to_wall_ms(c.stats.established),
                timeout_ms: c.timeout_ms.into(),
                last_cxid: c.stats.last_cxid,
                last_zxid: c.stats.last_zxid,
                last_response_ms: c.stats.last_response,
                last_latency: c.stats.last_latency,
                latency: latency(&c.stats.latency),
            }),
        }
    }
    fn buckets(&self, buckets: Vec<(Millis, Vec<SessionId>)>) -> Vec<ExpiryBucket<SessionId>> {
        buckets.into_iter().map(|(at, entries)| ExpiryBucket { at_ms: self.to_wall_ms(at), entries }).collect()
    }
    fn unmeasured(&self) -> Vec<&'static str> {
        let tls = &self.config.tls;
        let of_unified_port = UNIFIED_PORT_GAUGES.into_iter().filter(|_| tls.client_port);
        of_unified_port.chain(tls.clients.is_some().then_some(TLS_HANDSHAKE_GAUGE)).collect()
    }
    fn extra(&self, view: &View) -> Vec<Extra> {
        let flag = |name, is_set: bool| Extra { name, kind: "gauge", value: MetricValue::Whole(is_set.into()) };
        let dropped = MetricValue::Whole(i64::try_from(logging::dropped_lines()).unwrap_or(i64::MAX));
        let mut all = vec![
            flag("quorate_serving", view.serving && view.role != Role::ReadOnly),
            flag("quorate_leader", view.serving && matches!(view.role, Role::Leading | Role::Standalone)),
            flag("quorate_data_suspect", !matches!(view.health, Health::Intact | Health::Empty)),
            Extra { name: "quorate_log_lines_dropped_total", kind: "counter", value: dropped },
        ];
        if let Some(join) = self.peer.join_status() {
            let count = |name, n: u32| Extra { name, kind: "gauge", value: MetricValue::Whole(n.into()) };
            all.extend(join.desired_voters.map(|size| count("quorate_desired_voters", size)));
            all.push(count("quorate_voters", u32::try_from(join.voters.len()).unwrap_or(u32::MAX)));
            all.push(flag("quorate_size_unreadable", join.size_error.is_some()));
        }
        if let Some(start) = process::start_time().filter(|_| self.config.http.process) {
            all.push(Extra {
                name: "process_start_time_seconds",
                kind: "gauge",
                value: MetricValue::Fraction(start.as_secs_f64()),
            });
        }
        all
    }
    /// Samples all summaries and gives the gauges their recent values.
    fn with_recent(&self, mut gauges: Gauges) -> Gauges {
        let basic = gauges.summaries.iter().map(|(basic, spread)| (basic.name(), "", spread));
        let advanced = gauges.advanced.iter().map(|(advanced, spread)| (advanced.name(), "", spread));
        let labelled =
            gauges.usage.iter().flat_map(|of| of.values.iter().map(|(key, spread)| (of.name, &**key, spread)));
        let of_core = basic.chain(advanced).chain(labelled);
        let mut windows = self.windows.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = self.metrics.sample(&mut windows, self.now.mono_ms, of_core);
        gauges.usage.iter_mut().for_each(|of| of.recent = recent.clone());
        Gauges { recent, ..gauges }
    }
    fn leader(&self, view: &View) -> Option<LeaderGauges> {
        let ensemble = self.peer.config().ensemble.as_ref();
        let votes =
            |learner: &&LearnerView| learner.sid.zip(ensemble).is_some_and(|(sid, ensemble)| ensemble.is_voter(sid));
        let synced = |observer| view.learners.iter().filter(move |l| l.synced && l.observer == observer);
        (view.role == Role::Leading).then(|| LeaderGauges {
            learners: view.learners.len() as u64,
            synced_followers: synced(false).count() as u64,
            synced_non_voting_followers: synced(false).filter(|learner| !votes(learner)).count() as u64,
            synced_observers: synced(true).count() as u64,
            pending_syncs: view.pending_syncs as u64,
            uptime_ms: self.now.mono_ms - self.leading_since,
        })
    }
}

fn latency(l: &CoreLatency) -> Latency {
    Latency { min: l.min, max: l.max, total: l.total, count: i64::try_from(l.count).unwrap_or(i64::MAX) }
}

impl StatusProvider for PeerStatusProvider<'_> {
    fn overview(&self) -> Overview {
        let front = self.peer.front();
        let stats = front.stats();
        let role = self.peer.role();
        Overview {
            role,
            serving: self.peer.serving(),
            latency: latency(&stats.latency),
            received: stats.received,
            sent: stats.sent,
            connections: front.connection_count() + usize::from(self.caller.is_some()),
            outstanding: front.outstanding() as u64,
            zxid: self.peer.applied_zxid(),
            node_count: self.peer.tree().node_count() as u64 + 1,
            proposals: self.peer.proposal_sizes().map(|s| Sizes { last: s.last, min: s.min, max: s.max }),
        }
    }
    fn connections(&self) -> Vec<Connection> {
        let caller = self.caller.map(|remote| Connection {
            remote,
            reading: false,
            queued: 0,
            received: 1,
            sent: 0,
            session: None,
        });
        self.peer.front().connections().map(|c| self.connection(&c)).chain(caller).collect()
    }
    fn sessions(&self) -> Sessions {
        match self.peer.role() {
            Role::Leading | Role::Standalone => Sessions::Owned(self.buckets(self.view().expiry)),
            _ => Sessions::Known(self.peer.tree().sessions().iter().map(|(s, t)| (*s, Millis::from(*t))).collect()),
        }
    }
    fn local_sessions(&self) -> Option<Vec<ExpiryBucket<SessionId>>> {
        let may = self.peer.config().features.local_sessions || self.peer.role() == Role::ReadOnly;
        may.then(|| self.buckets(self.peer.front().local_sessions()))
    }
    fn ephemerals(&self) -> Vec<(SessionId, Vec<String>)> {
        let tree = self.peer.tree();
        tree.ephemeral_sessions().map(|s| (s, tree.ephemerals_of(s).collect())).collect()
    }
    fn connection_expiry(&self) -> Vec<ExpiryBucket<(SocketAddr, SessionId)>> {
        let mut all: Vec<_> = self.peer.front().connections().collect();
        all.sort_by_key(|c| (c.idle_at_mono_ms, c.link));
        let mut buckets: Vec<ExpiryBucket<_>> = Vec::new();
        for c in all {
            let (at_ms, entry) = (self.to_wall_ms(c.idle_at_mono_ms), (c.remote, c.session.unwrap_or(SessionId::NONE)));
            match buckets.last_mut() {
                Some(last) if last.at_ms == at_ms => last.entries.push(entry),
                _ => buckets.push(ExpiryBucket { at_ms, entries: vec![entry] }),
            }
        }
        buckets
    }
    fn watch_totals(&self) -> WatchTotals {
        let t = self.peer.watches().totals();
        WatchTotals { connections: t.connections, paths: t.paths, watches: t.watches }
    }
    fn watches_by_session(&self) -> Vec<(SessionId, Vec<String>)> {
        let lists = self.peer.watches().by_link().into_iter();
        lists.filter_map(|(link, paths)| Some((self.session_of(link)?, paths))).collect()
    }
    fn watches_by_path(&self) -> Vec<(String, Vec<SessionId>)> {
        let lists = self.peer.watches().by_path().into_iter();
        lists.map(|(path, links)| (path, links.into_iter().filter_map(|l| self.session_of(l)).collect())).collect()
    }
    fn ensemble_text(&self) -> Option<String> {
        self.peer.config().ensemble.as_ref().map(|e| String::from_utf8_lossy(e.text()).into_owned())
    }
    fn dir_sizes(&self) -> DirSizes {
        dir_sizes(self.config)
    }
    fn trace_mask(&self) -> i64 {
        self.trace_mask.unwrap_or_else(|| self.peer.front().trace_mask())
    }
    fn may_lead(&self) -> bool {
        self.peer.may_lead()
    }
    fn gauges(&self) -> Gauges {
        let (peer, view) = (self.peer, self.view());
        let (stats, broadcast) = (peer.front().stats(), peer.broadcast());
        let ensemble_auth = peer.front().ensemble_auth();
        let serves_observers = peer.config().observer_port.is_some();
        // ZooKeeper does not count a response's length prefix. -1 stands for no response.
        let size = |frame: i64| (frame - 4).max(-1);
        // Metrics need no login, so they name only what anyone could list.
        let is_root_open = Viewer::new(peer, &[]).is_listed("/", "/any");
        let mut gauges = Gauges {
            ephemerals: peer.tree().ephemeral_count() as u64,
            global_sessions: view.global_sessions as u64,
            local_sessions: peer.front().local_session_count() as u64,
            watches: peer.watches().count() as u64,
            data_size: peer.tree().data_size() as u64,
            responses: Sizes {
                last: size(stats.response_last),
                min: size(stats.response_min),
                max: size(stats.response_max),
            },
            auth_failed: peer.auth_failed(),
            counters: vec![
                (Counter::BytesReceivedCount, stats.bytes_received),
                (Counter::CommitCount, broadcast.commits),
                (Counter::ConnectionRejected, stats.rejected),
                (Counter::ConnectionRequestCount, stats.handshakes),
                (Counter::EnsembleAuthFail, ensemble_auth.failed),
                (Counter::EnsembleAuthSkip, ensemble_auth.skipped),
                (Counter::EnsembleAuthSuccess, ensemble_auth.succeeded),
                (Counter::LearnerCommitReceivedCount, broadcast.commits_received),
                (Counter::LearnerProposalReceivedCount, broadcast.proposals_received),
                (Counter::ProposalCount, broadcast.proposals),
                (Counter::RequestThrottleWaitCount, stats.waited),
                (Counter::ResponseBytes, stats.bytes_sent - stats.event_bytes),
                (Counter::StaleRequestsDropped, stats.stale),
                (Counter::ThrottledOps, stats.throttled),
                (Counter::WatchBytes, stats.event_bytes),
            ],
            // The order must match that of the watch event types in `stats.fired`.
            summaries: [
                Basic::NodeCreatedWatchCount,
                Basic::NodeDeletedWatchCount,
                Basic::NodeChangedWatchCount,
                Basic::NodeChildrenWatchCount,
            ]
            .into_iter()
            .zip(stats.fired)
            .collect(),
            advanced: vec![
                (Advanced::Readlatency, stats.reads),
                (Advanced::Updatelatency, stats.updates),
                (Advanced::QuorumAckLatency, broadcast.quorum_ack),
            ],
            quotas: if is_root_open { quotas(peer.tree(), &view) } else { Vec::new() },
            usage: usage(if is_root_open { peer.front().usage() } else { &[] }, &view),
            drop_probability: f64::from(peer.front().drop_ppm()) / 1e6,
            uptime_ms: self.now.mono_ms - self.leading_since,
            quorum_size: (view.role != Role::Standalone).then_some(view.voters as u64),
            leader: self.leader(&view),
            observers: (view.role == Role::Following && serves_observers)
                .then(|| view.learners.iter().filter(|l| l.synced).count() as u64),
            observer_master: view.master.filter(|_| view.role == Role::Observing).map(|sid| sid.0),
            unmeasured: self.unmeasured(),
            recent: Recent::default(),
            extra: self.extra(&view),
        };
        gauges.counters.extend(operation_counters(peer));
        gauges.extra.extend(overload_metrics(peer, &view));
        gauges.extra.extend(failover_metrics(peer));
        gauges.extra.extend(stall_metrics(peer, self.now));
        gauges.extra.extend(integrity_metrics(peer, self.checksum_mismatches));
        self.with_recent(gauges)
    }
    fn metrics(&self) -> &Metrics {
        self.metrics
    }
    fn digests(&self) -> Vec<(Zxid, u64)> {
        vec![(self.peer.applied_zxid(), self.peer.tree().digest())]
    }
}

/// Returns the quota limits, usage and violations of the top-level znodes.
fn quotas(tree: &DataTree, view: &View) -> Vec<Labelled> {
    let of = |name| Labelled { name, kind: "gauge", values: Vec::new() };
    let mut all = [
        of("quota_bytes_limit_per_namespace"),
        of("quota_bytes_usage_per_namespace"),
        of("quota_count_limit_per_namespace"),
        of("quota_count_usage_per_namespace"),
    ];
    let names =
        tree.node("/zookeeper/quota").into_iter().flat_map(|quota| quota.children().take(MemoryBudget::NAMESPACES));
    for name in names.filter(|name| name.len() <= MemoryBudget::NAMESPACE_BYTES) {
        let numbers = |what| {
            let node = tree.node(&format!("/zookeeper/quota/{name}/zookeeper_{what}"));
            node.map(|node| QuotaValues::parse(node.data())).unwrap_or_default()
        };
        let (limits, used) = (numbers("limits"), numbers("stats"));
        let bytes = limits.bytes.or(limits.bytes_hard);
        let count = limits.count.or(limits.count_hard);
        let values = [bytes, bytes.and(used.bytes), count, count.and(used.count)];
        for (of, value) in all.iter_mut().zip(values) {
            of.values.extend(value.map(|value| (name.to_owned(), value)));
        }
    }
    let refused = view.quota_refusals.iter();
    let refused = Labelled {
        name: "quota_exceeded_error_per_namespace",
        kind: "counter",
        values: refused.map(|(name, times)| (name.clone(), i64::try_from(*times).unwrap_or(i64::MAX))).collect(),
    };
    all.into_iter().chain([refused]).collect()
}

/// Returns the read and write summaries of each top-level znode, and the ACK latency of each learner.
fn usage(all: &[Usage], view: &View) -> Vec<LabelledSummary> {
    let of = |name, pick: fn(&Usage) -> &Histogram| {
        let values = all.iter().filter(|usage| pick(usage).count > 0);
        let values = values.map(|usage| (usage.name.to_string(), *pick(usage))).collect();
        LabelledSummary { name, values, recent: Recent::default() }
    };
    let learners = view.learners.iter().filter(|learner| learner.acks.count > 0);
    let acks = learners.filter_map(|learner| Some((learner.sid?.to_string(), learner.acks))).collect();
    vec![
        of("read_per_namespace", |usage| &usage.reads),
        of("write_per_namespace", |usage| &usage.writes),
        LabelledSummary { name: "ack_latency", values: acks, recent: Recent::default() },
    ]
}

/// Returns the disk usage of the snapshot and transaction log directories.
#[must_use]
pub fn dir_sizes(config: &ServerConfig) -> DirSizes {
    DirSizes {
        data: dir_size(&config.data_dir.join(VERSION_DIR)),
        log: dir_size(&config.data_log_dir.join(VERSION_DIR)),
    }
}

/// Returns the total size of the files in a directory, in bytes.
fn dir_size(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    entries.flatten().filter_map(|e| e.metadata().ok()).filter(|m| m.is_file()).map(|m| m.len()).sum()
}
