//! The faults of a run, with the field names of the scenario file.

use serde::{Deserialize, Serialize};

use super::{Host, Requests};

/// Defines an enum and a table that maps each variant to its name. The table leaves out the variants in brackets.
macro_rules! named {
    (
        $(#[$enum_doc:meta])* enum $enum:ident;
        $(#[$table_doc:meta])* const $table:ident;
        $($(#[$doc:meta])* $variant:ident $name:literal,)*
        $([$($(#[$new_doc:meta])* $new:ident $new_name:literal,)*])?
    ) => {
        $(#[$enum_doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
        pub enum $enum {
            $($(#[$doc])* #[serde(rename = $name)] $variant,)*
            $($($(#[$new_doc])* #[serde(rename = $new_name)] $new,)*)?
        }

        impl $enum {
            /// Returns the name used in JSON results.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                    $($(Self::$new => $new_name,)*)?
                }
            }
        }

        $(#[$table_doc])*
        #[doc(hidden)]
        pub const $table: &[($enum, &str)] = &[$(($enum::$variant, $name),)*];
    };
}

/// The faults of a run, both generated and listed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Faults {
    /// Whether swarm testing is on: the seed chooses additional fault generators and their rates.
    pub swarm: bool,
    /// Whether swarm testing may violate the protocol's assumption that connections deliver bytes unchanged and in
    /// order.
    pub hostile: bool,
    /// Fault generators in addition to those chosen by swarm testing.
    pub generate: Vec<Generator>,
    /// Faults that are listed individually, each with an id and a time.
    pub explicit: Vec<FaultSpec>,
    /// Whether the seed may restart one server just after the final healing.
    #[serde(skip_serializing_if = "is_on")]
    pub restart_after_healing: bool,
    /// Whether clients sometimes misbehave: they send a wrong password, skip authentication, use the old handshake,
    /// return to the server that has just failed them, or delete what a listed operation created.
    #[serde(skip_serializing_if = "is_on")]
    pub client_quirks: bool,
}

#[allow(clippy::trivially_copy_pass_by_ref)]
const fn is_on(flag: &bool) -> bool {
    *flag
}

impl Default for Faults {
    fn default() -> Self {
        Self {
            swarm: true,
            hostile: false,
            generate: Vec::new(),
            explicit: Vec::new(),
            restart_after_healing: true,
            client_quirks: true,
        }
    }
}

named! {
    /// A kind of fault. docs/simulator-catalogue.md describes them.
    enum FaultKind;
    /// Every fault kind that a seed can generate, with its name.
    const KINDS;

    /// One server loses power and part of its unsynced data. It restarts after the hold time.
    PowerCut "power-cut",
    /// A server process is killed; the page cache survives.
    Kill "kill",
    /// All servers, or a majority, lose power at once.
    PowerCutAll "power-cut-all",
    /// A server or client process is paused for the hold time.
    Pause "pause",
    /// Starts a stopped server. Useful in explicit fault lists.
    Start "start",
    /// Traffic between two sets of hosts stalls in both directions.
    Partition "partition",
    /// Traffic from one set of hosts to another stalls in that direction only.
    OneWay "one-way",
    /// A connection is reset while data is in flight.
    Cut "cut",
    /// Traffic in one direction stalls and then arrives in a burst.
    Clog "clog",
    /// One kind of port is blocked between servers.
    PortBlock "port-block",
    /// A connection closes on one side only. The other side notices when it writes, or never.
    HalfOpen "half-open",
    /// A server reads slowly or not at all, so its senders' buffers do not drain.
    SlowReceiver "slow-receiver",
    /// Traffic in one direction has a long delay.
    SlowLink "slow-link",
    /// Disk operations are slow.
    SlowDisk "slow-disk",
    /// Reads, writes, fsyncs or directory operations fail with EIO, once or repeatedly.
    DiskError "disk-error",
    /// The disk is full for the hold time.
    DiskFull "disk-full",
    /// Bits flip in durable data.
    BitRot "bit-rot",
    /// The wall clock jumps.
    ClockJump "clock-jump",
    /// The monotonic clock runs too fast or too slow.
    ClockDrift "clock-drift",
    /// Ends all active faults, such as partitions, stalls and slowdowns. Useful in explicit fault lists.
    Heal "heal",
    /// Traffic is reordered across connections so that the newest bytes arrive first.
    NewestFirst "newest-first",
    /// Only a few packets can be in flight in one direction. Further packets wait or reset the connection.
    Bounded "bounded",
    /// A server's address changes. Its connections break, and for the hold time its host name resolves to nothing or to
    /// another server.
    AddressChange "address-change",
    /// An external connection sends malformed data: random bytes, a huge length or half a frame.
    Garbage "garbage",
    /// Bits flip in the traffic of one kind of port. This is outside the fault model on the client port, and on
    /// the quorum port of servers without checksums.
    Corrupt "corrupt",
    /// Chunks in flight are lost like datagrams. This is outside the fault model.
    Lose "lose",
    /// Chunks in flight arrive twice. This is outside the fault model.
    Duplicate "duplicate",
    /// The bytes sent on one connection are replayed on a new one. This is outside the fault model.
    Replay "replay",
    /// A process takes a long time to handle each input.
    SlowNode "slow-node",
    /// The server restarts with an empty disk.
    Wipe "wipe",
    /// The server restarts with different settings.
    Reconfigure "reconfigure",
    /// Fsyncs report success without making data durable. A later power loss is outside the fault model.
    LyingDisk "lying-disk",
    /// Durable sectors become unreadable.
    LatentError "latent-error",
    /// A misdirected write puts data in the wrong sector.
    Misdirected "misdirected",
    /// A sector returns its contents from before the last write.
    StaleRead "stale-read",
    /// The server restarts and finds leftover temporary files and an empty newest log file.
    Leftovers "leftovers",
    /// The server's disk is backed up for a later `restore`.
    Backup "backup",
    /// The server restarts with its disk restored from the backup. This is outside the fault model.
    Restore "restore",
    /// The server restarts with its newest snapshots, or all of them, missing or unreadable.
    LoseSnapshots "lose-snapshots",
    /// The machine is suspended, which also stops its monotonic clock.
    Suspend "suspend",
    /// Timers fire late, and several at once.
    LateTimers "late-timers",
    /// The machine restarts with the id of the server named in `to`. This is outside the fault model.
    Clone "clone",
    /// The server shuts down gracefully and restarts soon after. A leader transfers leadership first.
    RestartIfRunning "restart-if-running",
    /// Requests a leader transfer to this server, or away from it if it is the leader.
    HandOver "hand-over",
    /// Starts the fault schedule named in `schedule`.
    Schedule "schedule",
    [
        /// The server loses power during its next log write, of which only the beginning reaches the disk.
        TornWrite "torn-write",
        /// The server shuts down gracefully and stays down.
        Shutdown "shutdown",
        /// A running server shuts down gracefully and starts again. A stopped one starts.
        Restart "restart",
        /// A paused process continues.
        Resume "resume",
        /// Leadership goes to the server in `to`, or to the best successor.
        TransferLeader "transfer-leader",
        /// The sessions of some clients end, and they learn it when they reconnect.
        ExpireSession "expire-session",
        /// A write commits, but its client's connection closes before the reply.
        DropReply "drop-reply",
        /// The traffic of some clients is delayed in both directions.
        DelayClient "delay-client",
        /// The traffic of some clients stalls in both directions.
        BlackholeClient "blackhole-client",
        /// The connections of some clients are reset.
        DisconnectClient "disconnect-client",
        /// A member restarts as a standalone server, and later as a member again. This is outside the fault model.
        Standalone "standalone",
        /// Packets between two sets of hosts are lost, and TCP sends them again.
        PacketLoss "packet-loss",
        /// A server gets another `jute.maxbuffer`, which applies from its next start.
        MaxBuffer "set-maxbuffer",
        /// Files vanish while their server keeps running.
        LoseFiles "lose-files",
        /// The lookups of host names on a machine fail, hang, return stale addresses or deny every name.
        NameService "name-service",
    ]
}

#[doc(hidden)]
impl FaultKind {
    /// Returns whether `node` names the clients that a fault of this kind affects.
    #[must_use]
    pub(crate) const fn is_on_clients(self) -> bool {
        matches!(
            self,
            Self::ExpireSession | Self::DropReply | Self::DelayClient | Self::BlackholeClient | Self::DisconnectClient
        )
    }

    /// Returns whether faults of this kind are only ever listed, and so are not among the [`KINDS`].
    #[must_use]
    pub(crate) fn is_step(self) -> bool {
        self > Self::Schedule
    }
}

named! {
    /// A named sequence of faults. A schedule is injected as individual faults, and the run reports those.
    enum Schedule;
    /// Every schedule with its name in scenario files.
    const SCHEDULES;

    /// One server is isolated while the others continue, and then reconnects.
    IsolateActHeal "isolate-act-heal",
    /// A learner crashes repeatedly at different steps of its sync.
    CrashInSync "crash-in-sync",
    /// The leader crashes while it syncs a learner.
    LeaderDiesInSync "leader-dies-in-sync",
    /// The leader crashes, and the next leader crashes as soon as it is elected.
    DoubleElection "double-election",
    /// A follower falls far behind, and then the leader crashes, so the follower takes part in an election with few
    /// voters.
    SlowLearner "slow-learner",
    /// The leader loses its followers every few ticks while the workload continues.
    LeaderChange "leader-change",
    /// Every server is restarted, one by one.
    RollingRestart "rolling-restart",
    /// A server crashes repeatedly during recovery.
    CrashLoop "crash-loop",
    /// A random subset of the links stalls one by one and recovers in a different order.
    Swizzle "swizzle",
    /// Each server can reach only its two neighbours in a ring.
    Ring "ring",
    /// Two servers lose their disks, the second after the first has recovered.
    TwoWipes "two-wipes",
    /// All servers lose power while one of them has transactions that the others lack.
    UncommittedTail "uncommitted-tail",
    /// A server falls so far behind that it needs a snapshot, and the transfer is interrupted.
    SnapInterrupted "snap-interrupted",
    /// The servers' wall clocks differ from the start of the run.
    ClockSkew "clock-skew",
    /// A wall clock is moved in many small steps.
    ClockSmear "clock-smear",
    /// A wall clock jumps back and forth.
    ClockSwing "clock-swing",
    /// A server's disk is later restored from an old backup.
    OldDisk "old-disk",
    /// A server has transactions that the others lack, and its disk fails while it truncates them.
    CutFails "cut-fails",
    /// Two servers fall behind, and the first to return becomes the leader of the other.
    LeftBehind "left-behind",
    /// A server's newest snapshots become unreadable. The server starts, runs for a while, and restarts.
    BadSnapshots "bad-snapshots",
}

/// Generates faults of one kind at random times.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Generator {
    /// The kind of fault to generate.
    pub kind: FaultKind,
    /// The average number of faults per hour of virtual time.
    pub rate_per_h: u64,
    /// The servers that the faults may target.
    #[serde(default)]
    pub on: Target,
    /// The minimum and maximum duration of a fault in ticks.
    #[serde(default = "hold")]
    pub hold_ticks: [i64; 2],
    /// The shape of generated partitions.
    #[serde(default)]
    pub mode: Option<PartitionMode>,
    /// For power losses and kills: crash a random number of effects after the next effect of this kind, instead of
    /// immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<String>,
    /// The schedule to start if `kind` is `schedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
}

impl Generator {
    /// Creates a generator of `kind` with an average of `rate_per_h` faults per hour.
    #[must_use]
    pub const fn new(kind: FaultKind, rate_per_h: u64) -> Self {
        Self { kind, rate_per_h, on: Target::Servers, hold_ticks: hold(), mode: None, effect: None, schedule: None }
    }
}

const fn hold() -> [i64; 2] {
    [2, 60]
}

/// The servers that a fault generator may target.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// Any server.
    #[default]
    Servers,
    /// Any voter.
    Voters,
    /// The current leader.
    Leader,
    /// Any observer.
    Observers,
}

/// The shape of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionMode {
    /// One server is isolated from all others. Each client stays connected to it at random.
    Isolate,
    /// The servers are split into two sides of random size.
    Split,
    /// The leader is isolated from all other servers.
    Leader,
    /// The leader and a minority are separated from the other servers.
    LeaderMinority,
    /// Two servers cannot reach each other, but all other hosts reach both.
    Partial,
    /// The servers are split into two sides, except for one server that reaches both.
    Bridge,
    /// Each server is assigned to one of two sides independently.
    Sides,
}

/// One fault as written in a scenario file, with its id, time and target.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FaultSpec {
    /// The id by which `after` and the minimiser refer to this fault.
    pub id: u32,
    /// The time at which the fault is injected.
    pub at: At,
    /// The kind of fault.
    #[serde(rename = "do")]
    pub kind: FaultKind,
    /// The target server of a process, disk, clock or slow-receiver fault. A pause may also target a client.
    /// This and the two sides may be a comma-separated list of any [`Host`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The first side of a network fault: a comma-separated list of servers or clients, or `*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The second side of a network fault, in the same format as `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The duration of the fault in ms. If absent, the fault lasts until it is healed, and a crashed server stays down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_ms: Option<i64>,
    /// A parameter whose meaning depends on the kind:
    ///
    /// - clock-jump, slow-link, newest-first, late-timers: a time in ms.
    /// - clock-drift: parts per million.
    /// - slow-disk: the latency factor.
    /// - slow-node: µs per input.
    /// - slow-receiver: bytes per second.
    /// - bounded: the packet limit; if negative, exceeding it resets the connection.
    /// - lose, duplicate, packet-loss: the probability per thousand.
    /// - name-service: what lookups do (0 fail, 1 hang, 2 return stale addresses, 3 deny every name).
    /// - set-maxbuffer: the limit in bytes.
    /// - port-block, corrupt: the port (0 election, 1 quorum, 2 client).
    /// - lose-snapshots: the number of snapshots (0 for all); if negative, they become unreadable instead of being
    ///   deleted.
    /// - clone: 0 for a copy of the other server's disk, 1 for an empty disk.
    /// - disk-error: the number of failing operations.
    /// - reconfigure: the settings to toggle (1 tree digest, 2 leaderServes, 3 both).
    /// - power-cut and kill with `effect`: the number of further effects to wait for.
    /// - other kinds (cut, half-open, bit-rot, …): a number that determines random details, such as which connection is
    ///   reset and at which byte.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<i64>,
    /// The kind of effect (`write`, `fsync`, …) that a disk error is limited to, or that a power loss or kill waits
    /// for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<String>,
    /// The schedule to start if the kind is `schedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// For a fault on clients, instead of `node`: the ephemeral znode, or its parent, whose owners it hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Like `owner`, but selects only the owner of that znode, or else of its oldest ephemeral child.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// For drop-reply: the only operation whose reply is dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub op: Option<String>,
    /// For drop-reply: the prefix of the paths whose replies are dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

impl FaultSpec {
    /// Returns whether the targets are known only when the fault is injected, or are several servers.
    pub(crate) fn needs_resolving(&self) -> bool {
        let mut hosts = [&self.node, &self.from, &self.to].into_iter().flat_map(|names| Host::list(names.as_ref()));
        self.owner.is_some()
            || self.holder.is_some()
            || self.node.as_ref().is_some_and(|names| names.contains(','))
            || hosts.any(Host::is_role)
    }

    /// Creates a fault of the given kind with all optional fields unset.
    #[must_use]
    pub const fn new(id: u32, at: At, kind: FaultKind) -> Self {
        Self {
            id,
            at,
            kind,
            node: None,
            from: None,
            to: None,
            hold_ms: None,
            value: None,
            effect: None,
            schedule: None,
            owner: None,
            holder: None,
            op: None,
            path: None,
        }
    }
}

/// A point in time during a run, specified in one of five ways.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, untagged, expecting = "expected a time such as {\"tick\": 3} or {\"us\": 500}")]
pub enum At {
    /// A time in ticks.
    Tick {
        /// The number of ticks since the start of the run.
        tick: i64,
    },
    /// A time in microseconds.
    Us {
        /// The number of microseconds since the start of the run.
        us: u64,
    },
    /// The time of a server's n-th effect of one kind (see [`crate::spec::effect::Effect`]).
    Effect {
        /// The name of the server.
        node: String,
        /// The name of the effect kind.
        effect: String,
        /// The number of the effect, counted from 1 since the start of the run.
        n: u64,
        /// Whether the time is just before or just after the effect.
        #[serde(default)]
        when: When,
    },
    /// A time relative to the injection of a fault.
    After {
        /// The id of the earlier fault.
        after: u32,
        /// The delay after that fault, in ticks.
        ticks: i64,
    },
    /// The time at which the clients send their n-th request, before it reaches a server. Only a fault can have it.
    Request {
        /// The requests that count.
        request: Requests,
        /// The number of the request, counted from 1 since the start of the run.
        n: u64,
    },
}

/// Whether a fault is injected just before or just after an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum When {
    /// Before the effect, so a crash prevents it.
    Before,
    /// After the effect was performed.
    #[default]
    After,
}

/// Returns a one-line description of a fault.
pub(crate) fn describe(fault: &FaultSpec) -> String {
    let mut text = format!("fault {} {}", fault.id, crate::base::names::fault_name(fault.kind.name()));
    let parts = [("on", &fault.node), ("from", &fault.from), ("to", &fault.to), ("effect", &fault.effect)];
    let on_clients =
        [("owner of", &fault.owner), ("holder of", &fault.holder), ("op", &fault.op), ("path", &fault.path)];
    for (word, value) in parts.into_iter().chain(on_clients) {
        if let Some(value) = value {
            text += &format!(" {word} {value}");
        }
    }
    if let Some(ms) = fault.hold_ms {
        text += &format!(" for {ms} ms");
    }
    if let Some(value) = fault.value {
        text += &format!(" value {value}");
    }
    text
}
