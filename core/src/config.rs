//! The startup configuration of one server: its ensemble, timing, limits and features. Durations are in ms unless
//! stated otherwise.

mod auth;
mod bounds;
mod change;
mod committed;
mod fairness;
mod join;
mod member;
mod memory;
mod throttle;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Write as _;
use core::ops::Deref;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{Millis, Sid};
use crate::knob::Knobs;
use crate::mutant::Mutants;
pub use auth::{Auth, DigestAlgorithm, QuorumSaslConfig};
pub use bounds::RequestBounds;
#[doc(hidden)]
pub use change::ReconfigArgs;
pub use fairness::{Fairness, RateLimit, RateScope, RateUnit};
#[doc(hidden)]
pub use join::{JoinOptions, MAX_SIZE, MemberList, SizeSource};
pub use member::{LineError, MAX_ADDRESSES, MAX_MEMBERS, PeerAddress};
pub(crate) use memory::to_size;
pub use memory::{BudgetError, MemoryBudget};
pub use throttle::RequestThrottle;

/// Trims as Java does. A no-break space stays, so a line with one is refused as by ZooKeeper.
#[doc(hidden)]
#[must_use]
pub fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// Whether a member votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum MemberKind {
    /// The member votes and may become leader.
    #[default]
    Participant,
    /// The member follows the leader but does not vote.
    Observer,
}

/// A member of the ensemble, as described by one `server.N` line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The server id: the N in `server.N`.
    pub sid: Sid,
    /// The `host:port` on which the member accepts learners while it leads. With several addresses, it is the first.
    pub quorum: Arc<str>,
    /// The `host:port` of the member's election port. With several addresses, it is the first.
    pub election: Arc<str>,
    /// The `host:port` of the member's plaintext client port, if the line has one.
    pub client: Option<Arc<str>>,
    /// Whether the member is a participant or an observer.
    pub kind: MemberKind,
    /// The member's weight in a hierarchical quorum, or 1 if there are no groups.
    pub weight: i64,
    /// The member's group in a hierarchical quorum.
    pub group: Option<i64>,
    /// The member's other addresses (`multiAddress.enabled`).
    #[serde(default)]
    pub alternates: Vec<PeerAddress>,
    /// The `host:port` of the member's TLS client port, if the line has one.
    #[serde(default)]
    pub secure_client: Option<Arc<str>>,
}

/// The members of an ensemble and the version of that configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ensemble {
    /// The members in ascending order of server id, without duplicates.
    pub members: Vec<Member>,
    /// The zxid of the reconfiguration that created this configuration; 0 while reconfiguration is disabled.
    pub version: i64,
}

impl Ensemble {
    /// Returns the member with this server id.
    #[must_use]
    pub fn member(&self, sid: Sid) -> Option<&Member> {
        self.members.binary_search_by_key(&sid, |m| m.sid).ok().map(|i| &self.members[i])
    }
    /// Returns whether the server with this id is a voting member.
    #[must_use]
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.member(sid).is_some_and(|m| m.kind == MemberKind::Participant)
    }
    /// Returns the voting members in ascending order of server id.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|m| m.kind == MemberKind::Participant)
    }
    /// Formats the configuration as it appears in election notifications, NEWLEADER and /zookeeper/config
    /// (docs/protocol/quorum.md 2.3), without a trailing newline.
    #[must_use]
    pub fn text(&self) -> String {
        let mut out = String::new();
        let mut groups: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        for m in &self.members {
            m.write_line(&mut out);
            if let Some(group) = m.group {
                groups.entry(group).or_default().push(m.sid.to_string());
            }
        }
        for (group, sids) in &groups {
            let _ = writeln!(out, "group.{group}={}", sids.join(":"));
        }
        if !groups.is_empty() {
            for m in &self.members {
                let _ = writeln!(out, "weight.{}={}", m.sid, m.weight);
            }
        }
        let _ = write!(out, "version={:x}", self.version);
        out
    }
}

/// An ensemble together with its configuration text, which is formatted once and then shared.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Configuration {
    ensemble: Ensemble,
    text: Bytes,
    /// Whether the ensemble has since committed a configuration with different quorums.
    #[serde(default)]
    superseded: bool,
}

impl Configuration {
    /// Creates the configuration for an ensemble and formats its text.
    #[must_use]
    pub fn new(ensemble: Ensemble) -> Arc<Self> {
        let text = Bytes::from(ensemble.text());
        Arc::new(Self { ensemble, text, superseded: false })
    }
    /// Returns the configuration text: [`Ensemble::text`], or the text of the newest configuration that the ensemble
    /// has committed.
    #[must_use]
    pub const fn text(&self) -> &Bytes {
        &self.text
    }
}

impl Deref for Configuration {
    type Target = Ensemble;
    fn deref(&self) -> &Ensemble {
        &self.ensemble
    }
}

/// The intervals and timeouts of a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Timing {
    /// The length of a tick in ms (`tickTime`).
    pub tick_ms: Millis,
    /// The time that a learner has to connect to the leader and sync, in ticks (`initLimit`).
    pub init_limit: i64,
    /// The time for which a leader or a synced learner may be silent before the other side disconnects, in ticks
    /// (`syncLimit`).
    pub sync_limit: i64,
    /// The time that a learner has to connect to the leader, in ticks; 0 means `init_limit`.
    pub connect_limit: i64,
    /// The minimum session timeout in ms.
    pub min_session_ms: Millis,
    /// The maximum session timeout in ms.
    pub max_session_ms: Millis,
    /// The timeout for opening an election connection, in ms.
    pub cnx_timeout_ms: Millis,
    /// The initial timeout for election notifications in ms. An election also ends after this long without a better
    /// vote.
    pub min_notification_ms: Millis,
    /// The maximum timeout for election notifications, in ms.
    pub max_notification_ms: Millis,
    /// The delay before a learner retries its connection to the leader, in ms.
    pub leader_connect_retry_ms: Millis,
    /// The maximum random delay, in ms, before an observer that has lost its leader looks for a new one
    /// (`observer.election.DelayMs`).
    pub observer_delay_ms: Millis,
    /// The time in ms after which a connection that has no session is closed.
    pub sessionless_ms: Millis,
    /// The interval in ms between checks for container and TTL znodes to delete.
    pub container_check_ms: Millis,
    /// The time in ms after which a container that never had a child is deleted; 0 means never.
    pub container_never_used_ms: Millis,
    /// The maximum number of container and TTL znodes deleted per minute.
    pub container_max_per_minute: u32,
    /// The longest time in ms for which client connections are held through a leader change; 0 turns seamless failover
    /// off (`quorate.failoverHold`).
    pub failover_hold_ms: Millis,
    /// The time in ms after which a silent leader is replaced, if a quorum agrees (`quorate.leaderTimeout`). With 0, or
    /// without seamless failover, only `syncLimit` ends a leadership.
    pub leader_timeout_ms: Millis,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            tick_ms: 3000,
            init_limit: 10,
            sync_limit: 5,
            connect_limit: 0,
            min_session_ms: 6000,
            max_session_ms: 60_000,
            cnx_timeout_ms: 5000,
            min_notification_ms: 200,
            max_notification_ms: 60_000,
            leader_connect_retry_ms: 100,
            observer_delay_ms: 200,
            sessionless_ms: 10_000,
            container_check_ms: 60_000,
            container_never_used_ms: 0,
            container_max_per_minute: 10_000,
            failover_hold_ms: 2000,
            leader_timeout_ms: 500,
        }
    }
}

/// The connection throttle (`connection_throttle_*`): a token bucket that limits the rate of client handshakes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConnectThrottle {
    /// The capacity of the token bucket; 0 disables the throttle.
    pub tokens: u32,
    /// The refill interval in ms: `fill_count` tokens are added per interval.
    pub fill_ms: Millis,
    /// The number of tokens added every `fill_ms`.
    pub fill_count: u32,
    /// The minimum time in ms between two changes of the drop probability; -1 disables random drops.
    pub freeze_ms: Millis,
    /// The increase of the drop probability while the bucket is empty, in parts per million.
    pub drop_increase_ppm: u32,
    /// The decrease of the drop probability while few tokens are in use, in parts per million.
    pub drop_decrease_ppm: u32,
    /// The drop probability decreases while at most this share of the bucket is in use, in parts per million.
    pub decrease_ppm: u32,
    /// The number of tokens that a new global session costs.
    pub global_weight: u32,
    /// The number of tokens that a new local session costs.
    pub local_weight: u32,
    /// The number of tokens that resuming a session costs.
    pub renew_weight: u32,
}

impl ConnectThrottle {
    /// A disabled throttle, with default values for all other settings.
    pub const OFF: Self = Self {
        tokens: 0,
        fill_ms: 1,
        fill_count: 1,
        freeze_ms: -1,
        drop_increase_ppm: 20_000,
        drop_decrease_ppm: 2000,
        decrease_ppm: 0,
        global_weight: 1,
        local_weight: 1,
        renew_weight: 1,
    };
}

/// The limits on sizes, connections and queues.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Limits {
    /// The maximum length of a client frame in bytes (`jute.maxbuffer`). A longer frame closes the connection.
    pub frame_max: usize,
    /// The number of bytes by which a transaction may exceed `frame_max`, since it can be larger than its request.
    pub frame_extra: usize,
    /// The maximum number of connections from one IP address; 0 means unlimited.
    pub max_client_cnxns: usize,
    /// The maximum total number of client connections; 0 means unlimited.
    pub max_cnxns: usize,
    /// The rate limit for client handshakes.
    pub connects: ConnectThrottle,
    /// The number of requests in flight at which the server stops reading from clients.
    pub outstanding: usize,
    /// The maximum number of transactions per epoch. A leader steps down before the zxid counter overflows, which
    /// starts a new epoch (Z17).
    pub epoch_len: u32,
    /// The maximum number of committed proposals kept in memory for a DIFF sync.
    pub window_count: usize,
    /// The maximum total size in bytes of the committed proposals kept in memory for a DIFF sync.
    pub window_bytes: usize,
    /// The size limit of a learner's send queue in bytes. A learner that falls further behind is served from the log.
    pub learner_queue_bytes: usize,
    /// The limit on unsent output per client, in bytes. Above it, the server handles no further request of that client
    /// until the output drains. [`Fairness::output_bytes`] limits the output of all clients together.
    pub client_output_bytes: usize,
    /// The maximum number of snapshot bytes in flight to one learner.
    pub snap_chunk_bytes: usize,
    /// The maximum number of concurrent SNAP syncs.
    pub max_snap_syncs: usize,
    /// The maximum number of concurrent DIFF syncs.
    pub max_diff_syncs: usize,
    /// The settings of the request throttler.
    pub requests: RequestThrottle,
    /// The limits on the shape of a single request.
    pub bounds: RequestBounds,
    /// How the server shares its time and its buffers among clients.
    pub fairness: Fairness,
    /// The memory that the tree may take.
    pub memory: MemoryBudget,
}

impl Limits {
    /// Returns the most bytes of transactions that clients may have waiting for slow disks.
    pub(crate) fn slow_log_bytes(&self) -> usize {
        self.learner_queue_bytes.saturating_mul(2).min(64 << 20)
    }

    /// Returns the most bytes of transactions that may wait for a server's own log, which is more than that.
    pub(crate) fn log_backlog_bytes(&self) -> usize {
        self.slow_log_bytes() + self.learner_queue_bytes / 2
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            frame_max: 0xfffff,
            frame_extra: 0xfffff,
            max_client_cnxns: 60,
            max_cnxns: 0,
            connects: ConnectThrottle::OFF,
            outstanding: 1000,
            epoch_len: u32::MAX - 1,
            window_count: 500,
            window_bytes: 16 << 20,
            learner_queue_bytes: 64 << 20,
            client_output_bytes: 1 << 20,
            snap_chunk_bytes: 1 << 20,
            max_snap_syncs: 10,
            max_diff_syncs: 100,
            requests: RequestThrottle::default(),
            bounds: RequestBounds::default(),
            fairness: Fairness::default(),
            memory: MemoryBudget::default(),
        }
    }
}

/// The compression of snapshot files (`snapshot.compression.method`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Compression {
    /// Snapshots are not compressed.
    #[default]
    None,
    /// Snapshots are compressed with gzip and named `snapshot.<zxid>.gz`.
    Gzip,
    /// Snapshots are compressed with Snappy, in the framing of snappy-java, and named `snapshot.<zxid>.snappy`.
    Snappy,
}

impl Compression {
    /// Returns the file name suffix of snapshots with this compression.
    #[must_use]
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Snappy => ".snappy",
        }
    }
}

/// The settings for the transaction log, snapshots and their retention.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Storage {
    /// A snapshot is due after a random number of transactions between half of this value and all of it, but not before
    /// the log has grown by `snapshot_log_permille`.
    pub snap_count: u64,
    /// The minimum log growth between snapshots, in thousandths of the newest snapshot's size. This keeps snapshot I/O
    /// proportional to the write load.
    pub snapshot_log_permille: u64,
    /// The size in bytes up to which a snapshot counts as small. While the newest snapshot is small, only `snap_count`
    /// determines when the next one is due.
    pub small_snapshot: u64,
    /// The rate limit for writing a snapshot, in bytes per ms; 0 means unlimited. Requests and log fsyncs proceed
    /// between the writes. It does not apply while a learner waits for the snapshot.
    pub snapshot_pace: usize,
    /// A snapshot is due once the log has grown by a random size between half of this many bytes and all of it,
    /// regardless of the other settings; 0 disables this trigger.
    pub snap_size_bytes: u64,
    /// The number of bytes to preallocate in a log file; 0 disables preallocation.
    pub prealloc_bytes: u64,
    /// Whether the log is fsynced. ZooKeeper's `forceSync=no` is unsafe.
    pub force_sync: bool,
    /// The size in bytes above which a new log file is started; 0 means unlimited.
    pub log_size_limit: u64,
    /// The number of snapshots that a purge keeps, at least 3.
    pub retain_count: usize,
    /// The interval between purges of old snapshots and logs, in ms; 0 disables purging.
    pub purge_interval_ms: Millis,
    /// Whether the server starts from a directory that has logs but no snapshot.
    pub trust_empty: bool,
    /// Whether the server may start from an empty directory that has no `initialize` file (`db.autocreate`).
    pub autocreate: bool,
    /// The compression of snapshot files. The driver compresses each file according to its suffix, so the core only
    /// sees uncompressed bytes.
    pub compression: Compression,
    /// Whether an observer writes the transactions that it receives to disk.
    pub observer_sync: bool,
    /// The maximum amount of log to read from disk for a DIFF sync, in thousandths of the newest snapshot's size
    /// (`snapshotSizeFactor`). If negative, the log is never read for a DIFF.
    pub snapshot_size_factor_permille: i64,
    /// The size in bytes of one bulk read or write.
    pub chunk_bytes: usize,
    /// The time in ms between two checks that the data files are still there. With 0, the server neither checks nor
    /// repairs them, and stops when a write finds one missing.
    pub file_check_interval_ms: Millis,
    /// The time in ms between two passes that read the data files to find corruption (`quorate.scrubInterval`). With
    /// 0, only [`AdminCommand::Scrub`](crate::event::AdminCommand::Scrub) starts one.
    pub scrub_interval_ms: Millis,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            snap_count: 100_000,
            snapshot_log_permille: 1000,
            small_snapshot: 4 << 20,
            snapshot_pace: 32 << 10,
            snap_size_bytes: 4 << 30,
            prealloc_bytes: 64 << 20,
            force_sync: true,
            log_size_limit: 0,
            retain_count: 3,
            purge_interval_ms: 0,
            trust_empty: false,
            autocreate: true,
            compression: Compression::None,
            observer_sync: true,
            snapshot_size_factor_permille: 330,
            chunk_bytes: 1 << 20,
            file_check_interval_ms: 5000,
            scrub_interval_ms: 3_600_000,
        }
    }
}

/// Optional behaviour. Each field names the corresponding ZooKeeper setting.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Features {
    /// Whether TTL znodes are enabled (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// Whether TTL znodes in the format of ZooKeeper 3.5.3 are recognised (`emulate353TTLNodes`).
    pub emulate_353: bool,
    /// Whether hard quota limits are enforced (`enforceQuota`).
    pub enforce_quota: bool,
    /// Whether transactions and snapshots carry the tree digest (`digest.enabled`).
    pub tree_digest: bool,
    /// Whether a server without a quorum serves read-only clients (`readonlymode.enabled`).
    pub read_only_mode: bool,
    /// Whether the leader accepts client connections (`leaderServes`).
    pub leader_serves: bool,
    /// Whether local sessions are enabled (`localSessionsEnabled`).
    pub local_sessions: bool,
    /// Whether a local session can be upgraded to a global one (`localSessionsUpgradingEnabled`).
    pub local_sessions_upgrading: bool,
    /// The enabled four-letter words (`4lw.commands.whitelist`); `*` enables all. `srvr` is always enabled, and so is
    /// `isro` if read-only mode is on.
    pub four_letter_words: Vec<String>,
    /// The authentication and authorisation settings.
    pub auth: Auth,
    /// Whether dynamic reconfiguration is enabled (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether an ensemble may have a single voter (`standaloneEnabled=false`).
    pub lone_voter: bool,
    /// Whether ClickHouse is offered the write operations of Keeper's dialect (`quorate.keeper.writes`).
    pub keeper_writes: bool,
    /// Whether a member may have several addresses (`multiAddress.enabled`).
    pub multi_address: bool,
    /// Whether the driver stops waiting for a member's silent addresses once another one has refused the connection
    /// (`multiAddress.reachabilityCheckEnabled`).
    pub reachability_check: bool,
    /// How long the driver still waits for those addresses, in ms (`multiAddress.reachabilityCheckTimeoutMs`).
    pub reachability_check_ms: Millis,
    /// Whether clients may speak ClickHouse Keeper's dialect (`quorate.keeper.enabled`).
    pub keeper_dialect: bool,
    /// Whether a leader transfers leadership before its slow disk stops the ensemble (`quorate.transferOnSlowDisk`).
    pub transfers_on_slow_disk: bool,
    /// The error with which a leader refuses a write over the memory budget (`quorate.memory.budgetError`).
    pub budget_error: BudgetError,
}

impl Default for Features {
    fn default() -> Self {
        Self {
            extended_types: false,
            emulate_353: false,
            enforce_quota: false,
            tree_digest: true,
            read_only_mode: false,
            leader_serves: true,
            local_sessions: false,
            local_sessions_upgrading: false,
            four_letter_words: Vec::new(),
            auth: Auth::default(),
            reconfig: false,
            lone_voter: false,
            keeper_writes: false,
            multi_address: false,
            reachability_check: true,
            reachability_check_ms: 1000,
            keeper_dialect: true,
            transfers_on_slow_disk: true,
            budget_error: BudgetError::default(),
        }
    }
}

/// The encodings of a znode's stored `ephemeralOwner` that are interpreted as a TTL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum TtlForms {
    /// No value is a TTL, because extended types are disabled.
    #[default]
    None,
    /// A TTL is encoded as 0xff in the top byte, two zero bytes, and 40 bits of ms.
    Extended,
    /// The encoding of ZooKeeper 3.5.3 is recognised too (`emulate353TTLNodes`): 0x8 in the top four bits and 60 bits
    /// of ms.
    With353,
}

impl From<bool> for TtlForms {
    /// Converts the value of `extendedTypesEnabled`, without 3.5.3 emulation.
    fn from(extended_types: bool) -> Self {
        if extended_types { Self::Extended } else { Self::None }
    }
}

impl Features {
    /// Returns the encodings of `ephemeralOwner` that are interpreted as a TTL.
    #[must_use]
    pub const fn ttl_forms(&self) -> TtlForms {
        match (self.extended_types, self.emulate_353) {
            (false, _) => TtlForms::None,
            (true, false) => TtlForms::Extended,
            (true, true) => TtlForms::With353,
        }
    }
}

/// The complete startup configuration of a `Peer`. The defaults are those of `quorate serve`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerConfig {
    /// The id of this server; 1 for a standalone server.
    pub sid: Sid,
    /// The ensemble, or `None` for a standalone server.
    pub ensemble: Option<Arc<Configuration>>,
    /// Whether this server is a participant or an observer according to `peerType`. The member list takes precedence if
    /// it contains this server.
    pub kind: MemberKind,
    /// The intervals and timeouts.
    pub timing: Timing,
    /// The limits on sizes, connections and queues.
    pub limits: Limits,
    /// The settings for the log, snapshots and their retention.
    pub storage: Storage,
    /// The optional features.
    pub features: Features,
    /// The port on which followers act as observer masters, and to which observers connect (`observerMasterPort`). If
    /// `None`, observers connect to the leader.
    pub observer_port: Option<u16>,
    /// A proposed but uncommitted configuration that a ZooKeeper server left in `zoo.cfg.dynamic.next` before this
    /// server replaced it.
    pub proposed: Option<Arc<Configuration>>,
    /// The settings for SASL authentication between servers. If `None`, it is disabled and authentication packets from
    /// peers are not understood.
    pub quorum_logins: Option<QuorumSaslConfig>,
    /// How this server manages its own membership (`quorate.join`). It needs `reconfig` and `lone_voter`, and an
    /// `ensemble` with this server's addresses.
    #[doc(hidden)]
    pub join: Option<JoinOptions>,
    /// The poor choices that this server makes on purpose. They are for tests.
    pub knobs: Knobs,
    /// The seed for hash keys, random delays and other random choices.
    pub seed: u64,
    /// Secret random bytes, from which a leader makes the key of session passwords.
    #[serde(default)]
    pub entropy: [u8; 16],
    /// Whether to report every step of every transaction as an event. The simulator's checks need these events; a real
    /// server does not.
    pub trace: bool,
    /// Whether to report each client write for the audit log (`audit.enable`). Like `slow_request_ms`, this only
    /// affects reporting and is not stored in recordings.
    #[serde(skip)]
    pub audit: bool,
    /// Requests that take longer than this many ms are reported; 0 disables the reports.
    #[serde(skip)]
    pub slow_request_ms: Millis,
    /// The planted bug to enable in test builds.
    #[doc(hidden)]
    pub mutants: Mutants,
}

impl Default for PeerConfig {
    fn default() -> Self {
        Self {
            sid: Sid::default(),
            ensemble: None,
            kind: MemberKind::default(),
            timing: Timing::default(),
            limits: Limits::default(),
            storage: Storage::default(),
            features: Features::default(),
            observer_port: None,
            proposed: None,
            quorum_logins: None,
            join: None,
            knobs: Knobs::default(),
            seed: 0,
            entropy: [0; 16],
            trace: false,
            audit: false,
            slow_request_ms: 1000,
            mutants: Mutants::default(),
        }
    }
}
