//! The specification of a run, as plain data.
//!
//! All defaults come from [`Default`]; [`crate::scenario`] reads and writes the enclosing file. In strings, servers are
//! named `s1`, `s2`, …, clients `c1`, `c2`, …, and `*` means all hosts. Times are virtual; a tick lasts
//! `timing.tick_ms`.

#[doc(hidden)]
pub mod effect;
mod fault;
mod faults;
pub(crate) mod generate;
mod host;
pub(crate) mod initial;
pub(crate) mod kind;
pub(crate) mod latency;
mod limits;
pub(crate) mod quorum;
#[doc(hidden)]
pub mod request;
mod settings;
pub(crate) mod setup;
pub(crate) mod workload;

use crate::base::rng::Stream;
use std::collections::BTreeMap;

#[doc(hidden)]
pub use crate::base::names::fault_name;
pub(crate) use fault::Lookups;
#[doc(hidden)]
pub use fault::{Choice, CrashPoint, Fault};
pub(crate) use faults::describe;
pub use faults::{
    At, FaultKind, FaultSpec, Faults, Generator, KINDS, PartitionMode, SCHEDULES, Schedule, Target, When,
};
#[doc(hidden)]
pub use host::Host;
pub use limits::Limits;
pub use request::Requests;
pub use settings::RunSettings;
pub(crate) use settings::{Setting, Values};

use serde::{Deserialize, Serialize};

/// The specification of one run. Together with its seed, it determines everything that happens in the run.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct RunSpec {
    /// The seed of every random choice in the run.
    #[serde(with = "hex")]
    pub seed: u64,
    /// The catalogue id of a planted bug to enable in every server. Requires the `mutants` feature.
    pub mutant: Option<String>,
    /// The servers and clients that take part.
    pub topology: Topology,
    /// The tick length, timeouts and duration of the run.
    pub timing: Timing,
    /// The behaviour of the network without faults.
    pub network: Network,
    /// The behaviour of the disks without faults.
    pub disk: DiskSpec,
    /// The server limits that determine how often rare code paths run.
    pub limits: Limits,
    /// Further settings of all servers, and their knobs.
    pub settings: RunSettings,
    /// The faults to inject.
    pub faults: Faults,
    /// The operations that clients perform.
    pub workload: Workload,
    /// The properties to check.
    pub checks: Checks,
}

/// The servers and clients of a run, and the server features that are enabled.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Topology {
    /// The number of voters, which are named s1, s2 and so on.
    pub voters: u32,
    /// The number of observers, which are numbered after the voters.
    pub observers: u32,
    /// The number of simulated clients.
    pub clients: u32,
    /// Clients connect only to the first `attachable` servers. At most 254, because the server id bytes in session ids
    /// must differ.
    pub attachable: u32,
    /// Whether a server without a quorum serves reads to clients that allow read-only mode.
    pub read_only: bool,
    /// Whether sessions stay local to their server until they need to be global.
    pub local_sessions: bool,
    /// Whether local sessions are never upgraded to global ones (`localSessionsUpgradingEnabled` is off).
    pub local_forever: bool,
    /// Whether hard quota limits are enforced.
    pub enforce_quota: bool,
    /// Whether `extendedTypesEnabled` is off, which disables TTL znodes.
    pub plain_types: bool,
    /// Whether a superDigest is configured. The last client knows its password.
    pub super_digest: bool,
    /// Whether servers require clients to use digest authentication.
    pub enforced_auth: bool,
    /// Whether clients authenticate with SASL instead of digest authentication. `enforced_auth` then requires SASL.
    pub sasl: bool,
    /// Whether servers authenticate to each other and reject unauthenticated peers.
    pub quorum_logins: bool,
    /// Whether the last server (an observer, or the voter with the largest id) has a wrong password for
    /// `quorum_logins`.
    pub impostor: bool,
    /// Whether observers run without a transaction log (`syncEnabled=false`), so that they start empty each time.
    pub forgetful_observers: bool,
    /// Whether followers act as observer masters (`observerMasterPort`).
    pub observer_masters: bool,
    /// Whether dynamic reconfiguration is enabled (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether a starting server finds a proposed configuration as ZooKeeper leaves it: in a file written before the
    /// log record.
    pub next_files: bool,
    /// The number of clients, from the first on, that speak Keeper's dialect.
    #[serde(skip_serializing_if = "is_default")]
    pub keeper_clients: u32,
    /// The number of clients, from the first on, that use 64-bit xids.
    #[serde(skip_serializing_if = "is_default")]
    pub xid64_clients: u32,
    /// Whether servers offer the writes of Keeper's dialect (`quorate.keeper.writes`).
    #[serde(skip_serializing_if = "is_default")]
    pub keeper_writes: bool,
    /// The number of clients, from the first on, that may send many requests without waiting for replies.
    #[serde(skip_serializing_if = "is_default")]
    pub greedy_clients: u32,
    /// Whether the impostor does not authenticate at all, instead of using a wrong password.
    #[serde(skip_serializing_if = "is_default")]
    pub anonymous_impostor: bool,
    /// Whether SASL clients sometimes send a response whose proof is missing or wrong.
    #[serde(skip_serializing_if = "is_default")]
    pub forged_tokens: bool,
    /// The names of the servers that behave as ZooKeeper's.
    #[serde(skip_serializing_if = "is_default")]
    pub zookeeper: Vec<String>,
    /// The sizes that an operator gives the ensemble in turn, by editing the servers' files. The first is the initial
    /// size, and 1 is a standalone server.
    #[serde(skip_serializing_if = "is_default")]
    pub scaling: Vec<u32>,
    /// Whether an operator continues from one server with `quorate members force`, halfway through the fault period.
    #[serde(skip_serializing_if = "is_default")]
    pub forced_members: bool,
    /// The groups of a hierarchical quorum, each written as `s1,s2,s3`. A quorum needs a majority of the weight in a
    /// majority of the groups. If the list is empty, a quorum is a simple majority of the voters.
    pub groups: Vec<String>,
    /// The weight of each voter in its group; the default is 1. A voter with weight 0 never becomes leader.
    pub weights: BTreeMap<String, u64>,
    /// The disk contents before the first start, by server name (`s1`, …). An unlisted server gets an empty directory.
    pub initial: BTreeMap<String, InitialDisk>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Default for Topology {
    fn default() -> Self {
        Self {
            voters: 3,
            observers: 0,
            clients: 3,
            attachable: 254,
            read_only: false,
            local_sessions: false,
            local_forever: false,
            enforce_quota: false,
            plain_types: false,
            super_digest: false,
            enforced_auth: false,
            sasl: false,
            quorum_logins: false,
            impostor: false,
            forgetful_observers: false,
            observer_masters: false,
            reconfig: false,
            next_files: false,
            keeper_clients: 0,
            xid64_clients: 0,
            keeper_writes: false,
            greedy_clients: 0,
            zookeeper: Vec::new(),
            scaling: Vec::new(),
            forced_members: false,
            anonymous_impostor: false,
            forged_tokens: false,
            groups: Vec::new(),
            weights: BTreeMap::new(),
            initial: BTreeMap::new(),
        }
    }
}

/// The contents of one server's disk before the run.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct InitialDisk {
    /// The zxids in the log, ascending, as decimal `epoch.counter`. Each transaction creates the znode
    /// `/log-EPOCH-COUNTER`, and is identical on all servers that have its zxid.
    pub log: Vec<String>,
    /// The zxids of the snapshot files, ascending. Each snapshot holds the tree built from the log up to its zxid. If
    /// no log contains that zxid, the snapshot holds this server's log up to that point plus that transaction. A
    /// snapshot holds committed data, so a quorum of voters must have the data too, unless another implementation wrote
    /// the snapshot. After a gap, the log continues in a new file that follows a snapshot.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<String>,
    /// The server's acceptedEpoch.
    pub acc: i64,
    /// The server's currentEpoch.
    pub cur: i64,
    /// The other implementation that wrote this directory, if any. Its snapshots may hold uncommitted transactions, so
    /// they do not prove a commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_by: Option<LeftBy>,
    /// Whether each snapshot has different data than other servers in the znode of its zxid. The tree digest matches
    /// the different data, so no checksum detects it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strays: bool,
}

/// Another implementation whose file layout an initial disk imitates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeftBy {
    /// ZooKeeper: a new log file after each snapshot, zero padding after the last record, and snapshots that record the
    /// highest zxid they may contain.
    Java,
    /// ZooKeeper before 3.6, whose snapshots end with the checksum.
    #[serde(rename = "java-3.5")]
    Java35,
}

/// The tick length, timeouts and duration of a run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Timing {
    /// The tickTime in ms.
    pub tick_ms: i64,
    /// The initLimit in ticks.
    #[serde(rename = "initLimit")]
    pub init_limit: i64,
    /// The syncLimit in ticks.
    #[serde(rename = "syncLimit")]
    pub sync_limit: i64,
    /// The minimum and maximum session timeout in ms. Clients request a timeout in this range.
    pub session_ms: [i64; 2],
    /// The length of the fault period in ticks, after which a quorum is healed. The workload continues until its
    /// operations are done.
    pub fault_ticks: i64,
    /// The maximum length of the run in ticks.
    pub max_ticks: i64,
    /// The number of transactions between two snapshots of a server. If 0, it is generated from the seed.
    pub snap_count: u64,
    /// The number of committed proposals kept in memory for DIFF. If 0, it is generated from the seed.
    pub window: u64,
    /// The number of ticks after which a container that never had a child may be deleted; 0 means never.
    pub never_used_ticks: i64,
    /// The maximum number of transactions per epoch, after which the leader steps down to reset the zxid counter. If 0,
    /// it is generated from the seed.
    pub epoch_len: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            tick_ms: 100,
            init_limit: 10,
            sync_limit: 5,
            session_ms: [1000, 4000],
            fault_ticks: 200,
            max_ticks: 6_000,
            snap_count: 0,
            window: 0,
            never_used_ticks: 0,
            epoch_len: 0,
        }
    }
}

/// A probability distribution of durations in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, tag = "dist", rename_all = "lowercase")]
pub enum Dist {
    /// A constant duration.
    Const {
        /// The duration in µs.
        us: u64,
    },
    /// A uniform distribution over an inclusive range.
    Uniform {
        /// The minimum duration in µs.
        min_us: u64,
        /// The maximum duration in µs.
        max_us: u64,
    },
    /// A minimum plus an exponentially distributed duration, which is capped at twenty times its mean.
    Exp {
        /// The minimum duration in µs.
        #[serde(default)]
        min_us: u64,
        /// The mean of the exponential part in µs.
        mean_us: u64,
    },
}

/// The behaviour of the network without faults.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Network {
    /// The one-way delay, sampled for each batch of bytes. A connection still delivers its bytes in order.
    pub delay: Dist,
    /// Overrides of the delay for individual directions.
    pub links: Vec<LinkDelay>,
}

impl Default for Network {
    fn default() -> Self {
        Self { delay: Dist::Exp { min_us: 100, mean_us: 1000 }, links: Vec::new() }
    }
}

/// The network delay from one set of hosts to another.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkDelay {
    /// The sender: a server, a client or `*`.
    pub from: String,
    /// The receiver: a server, a client or `*`.
    pub to: String,
    /// The one-way delay from the sender to the receiver.
    pub delay: Dist,
}

/// The behaviour of the disks without faults.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct DiskSpec {
    /// The sector size in bytes. A power loss keeps or loses each sector as a whole.
    pub sector: u32,
    /// The latency of writes, reads and directory operations.
    pub write: Dist,
    /// The latency of fsyncs.
    pub fsync: Dist,
    /// The limit on permanent disk faults, such as bit rot and lost files.
    pub budget: Budget,
    /// Whether a wipe or a restore replaces only `version-2`, as an operator of ZooKeeper would, and leaves the
    /// directory `quorate`.
    #[serde(skip_serializing_if = "is_default")]
    pub keeps_own_files: bool,
}

impl Default for DiskSpec {
    fn default() -> Self {
        Self {
            sector: 512,
            write: Dist::Exp { min_us: 10, mean_us: 50 },
            fsync: Dist::Exp { min_us: 100, mean_us: 1000 },
            budget: Budget::GoodQuorum,
            keeps_own_files: false,
        }
    }
}

/// The limit on permanent disk faults (docs/simulator-catalogue.md 1.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Budget {
    /// Mode B: only observers and a minority of the voters are ever corrupted, so a quorum stays intact.
    #[default]
    GoodQuorum,
    /// Mode A: one voter is never corrupted, and another server is corrupted only while that voter has all of its data.
    OneGoodCopy,
    /// Mode C: any disk may be corrupted. Once no intact quorum remains, servers are only required never to return
    /// wrong data.
    Unlimited,
}

/// The operations that clients perform in a run.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Workload {
    /// The settings for randomly generated operations.
    pub generate: Generate,
    /// Operations that are listed individually.
    pub explicit: Vec<ExplicitOp>,
    /// Whether clients count as having more operations, so that finishing the listed ones does not end the run. It is
    /// set when freezing a run that ended before its workload was done.
    pub unfinished: bool,
}

/// The settings for randomly generated client operations.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Generate {
    /// The weight of each operation (`crate::spec::workload::OPS`). If empty, the weights are generated from the
    /// seed.
    pub mix: BTreeMap<String, u32>,
    /// The number of znodes that clients use as registers.
    pub paths: u32,
    /// The number of operations per second, over all clients.
    pub rate: u32,
    /// The total number of operations, or [`Generate::UNTIL_HEALED`]. Within `max_ticks`, the run continues until they
    /// are done and `min_commits` is reached.
    pub ops: u32,
    /// The maximum payload size in bytes.
    pub data_max: u32,
    /// The maximum number of requests in flight on one connection.
    pub pipeline: u32,
    /// The number of transactions that must be committed before the run may end.
    pub min_commits: u64,
    /// The probability, per thousand, that a client resuming its session switches to another server before the first
    /// one responds.
    pub hasty: u32,
    /// The probability, per thousand, that a client keeps using its old connection after moving its session to another
    /// server.
    pub lingering: u32,
}

impl Generate {
    /// The value of `ops` with which clients keep working until the healed ensemble has served them again.
    pub const UNTIL_HEALED: u32 = u32::MAX;
}

impl Default for Generate {
    fn default() -> Self {
        Self {
            mix: BTreeMap::new(),
            paths: 12,
            rate: 40,
            ops: 300,
            data_max: 64,
            pipeline: 4,
            min_commits: 100,
            hasty: 0,
            lingering: 0,
        }
    }
}

/// One client operation that is listed in a scenario.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExplicitOp {
    /// The number of the client, starting at 1.
    pub client: u32,
    /// The time at which the client sends the request. A client that cannot send then sends as soon as possible.
    pub at: At,
    /// The name of the operation, or `attach`, which makes the client connect from now on to the server named in
    /// `path`, if allowed.
    pub op: String,
    /// The znode path. For multi and multi-read, a comma-separated list with one path per flag.
    #[serde(default)]
    pub path: String,
    /// The data to write.
    #[serde(default)]
    pub data: String,
    /// Options, one character each, whose meaning depends on the operation:
    ///
    /// - create: `e` ephemeral, `s` sequential, `c` container, `t` TTL of `version` ms (with `Z`, even an invalid TTL),
    ///   `2` create2. Invalid or unusual forms: `k` and `T` (flag 4 or 5 in a plain create), `z` (createTTL without its
    ///   flag), `x` (unknown flag).
    /// - ACL of create and set-acl: `p` caller only, `o` world-readable, `n` one other user only, `r` no write
    ///   permission, `i` and `j` by IP address, `D` duplicate entry, `U` invalid, `B` empty, `A` null.
    /// - create, set: `0` null data.
    /// - all operations: `N` null path.
    /// - get, exists, children, list: `w` sets a watch.
    /// - watch: `r` recursive, `m` uses `version` as the mode.
    /// - set-watches: `d` data, `e` exist, `c` child, `p` persistent, `r` recursive.
    /// - multi: `c` create, `s` set, `d` delete, `k` check, `C` create2, `K` container, `T` TTL, `e` ephemeral, `q`
    ///   sequential, `E` ephemeral sequential create2, `f` `F` `x` `X` unusual flags, `g` a read, `v` `y` version -2.
    /// - multi-read: `g` get, `l` list, `s` set, `x` exists, `N` null path.
    #[serde(default)]
    pub flags: String,
    /// The expected znode version; -1 matches any version.
    #[serde(default = "any_version")]
    pub version: i32,
    /// The data and the version of each operation of a multi. If empty, they all use `data` and `version`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<(String, i32)>,
}

impl ExplicitOp {
    /// The name of the operation that moves a client to the server or role in `path` at once.
    pub const CONNECT: &str = "connect";
}

const fn any_version() -> i32 {
    -1
}

/// The properties that a run checks.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Checks {
    /// Whether safety invariants are checked.
    pub safety: bool,
    /// Whether the ensemble must recover after the fault period.
    pub liveness: bool,
    /// How the healed quorum is chosen.
    pub core: HealedQuorum,
    /// The ids of invariants that are not checked.
    pub skip: Vec<String>,
    /// Whether the run is executed twice to check that it is deterministic.
    pub twice: bool,
    /// Whether a simulated operator intervenes, without losing data, when too few servers trust their disks to elect a
    /// leader.
    pub operator: bool,
    /// Whether all invariants are still checked after a fault outside the fault model.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub beyond_fault_model: bool,
    /// Whether the run is judged from its clients' side throughout, and commands and claims of servers are verified
    /// (docs/guarantees.md, "Steady service").
    #[serde(skip_serializing_if = "is_default")]
    pub service: bool,
    /// Whether an operator polls the servers and sends them harmless commands (L13). The audit log is on, too.
    #[serde(skip_serializing_if = "is_default")]
    pub monitoring: bool,
    /// The paths of the znodes that the outcome reports ([`crate::check::answer::Results::znodes`]).
    #[serde(skip)]
    pub znodes: Vec<String>,
}

impl Default for Checks {
    fn default() -> Self {
        Self {
            safety: true,
            liveness: true,
            core: HealedQuorum::RandomQuorum,
            skip: Vec::new(),
            twice: false,
            operator: false,
            beyond_fault_model: false,
            service: false,
            monitoring: false,
            znodes: Vec::new(),
        }
    }
}

/// How to choose the healed quorum: the servers whose faults are removed when the fault period ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealedQuorum {
    /// A random quorum of voters and a random subset of the observers. The other servers stay faulty.
    #[default]
    RandomQuorum,
    /// All servers.
    All,
    /// All servers but one, which leaves a quorum of any configuration with three or more voters. Used with
    /// reconfiguration. The excluded server is one with a corrupt disk, else one that was stopped permanently, else a
    /// random one.
    AllButOne,
    /// A minimal quorum of voters without the leader. The leader stays connected to some of them, too few for a quorum.
    PartialPartition,
}

impl Stream {
    /// Samples a duration in µs from `dist`.
    pub fn draw(&mut self, dist: &Dist) -> u64 {
        match *dist {
            Dist::Const { us } => us,
            Dist::Uniform { min_us, max_us } => self.between(min_us, max_us),
            Dist::Exp { min_us, mean_us } => min_us + self.exponential(mean_us),
        }
    }
}

impl RunSpec {
    /// Returns the total number of servers.
    #[must_use]
    pub const fn servers(&self) -> usize {
        self.topology.voters as usize + self.topology.observers as usize
    }
    /// Returns whether TTL znodes are enabled. Server id 255 would collide with the TTL marker (docs/protocol/client.md
    /// 2.2).
    #[must_use]
    pub(crate) const fn has_ttl(&self) -> bool {
        self.servers() <= 254 && !self.topology.plain_types
    }
    /// Returns whether the server with the zero-based index `node` is a voter.
    #[must_use]
    pub const fn is_voter(&self, node: usize) -> bool {
        node < self.topology.voters as usize
    }
}

/// Serialises 64-bit numbers as `0x…` strings, because some JSON parsers round large numbers. Plain numbers are
/// accepted too.
pub(crate) mod hex {
    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(value: &u64, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&format!("{value:#x}"))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<u64, D::Error> {
        struct Seed;
        impl Visitor<'_> for Seed {
            type Value = u64;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a 64-bit number, or a hexadecimal string starting with 0x")
            }
            fn visit_u64<E: Error>(self, v: u64) -> Result<u64, E> {
                Ok(v)
            }
            fn visit_str<E: Error>(self, v: &str) -> Result<u64, E> {
                let parsed = v.strip_prefix("0x").map_or_else(|| v.parse(), |hex| u64::from_str_radix(hex, 16));
                parsed.map_err(|_| E::custom(format!("{v:?} is not a 64-bit number; write it like 7 or \"0x7\"")))
            }
        }
        d.deserialize_any(Seed)
    }
}
