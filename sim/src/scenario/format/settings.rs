//! Describes the sections of a file that hold settings, and their defaults.

use serde_json::{Value, json};

use super::shape::{Hosts, Key, Shape, Unit, key};
use crate::base::names::fault_name;
use crate::scenario::INVARIANTS;
use crate::scenario::bounds::limit;
use crate::spec::effect::Effect;
use crate::spec::workload::OPS;
use crate::spec::{Generate, HealedQuorum, KINDS, RunSpec, SCHEDULES};

/// The operations of the default workload, with their weights. None of them affects a session or a connection.
const PLAIN_MIX: [(&str, u32); 3] = [("set", 6), ("get", 3), ("children", 1)];
/// The default session timeout in ms.
const SESSION_MS: i64 = 4000;

/// Returns the run of a file that says nothing: a steady workload, and nothing that disturbs it.
pub(super) fn defaults() -> RunSpec {
    let mut spec = RunSpec::default();
    spec.timing.session_ms = [SESSION_MS; 2];
    spec.timing.epoch_len = u64::from(u32::MAX - 1);
    spec.faults.swarm = false;
    spec.faults.restart_after_healing = false;
    spec.faults.client_quirks = false;
    spec.checks.core = HealedQuorum::All;
    let mix = PLAIN_MIX.iter().map(|(name, weight)| ((*name).to_owned(), *weight)).collect();
    spec.workload.generate = Generate { mix, ops: Generate::UNTIL_HEALED, min_commits: 0, ..Generate::default() };
    spec
}

fn flag(name: &'static str, doc: &'static str) -> Key {
    key(name, Shape::Bool, doc)
}

fn number(name: &'static str, min: i64, doc: &'static str) -> Key {
    key(name, Shape::Int(min, limit(name)), doc)
}

fn duration(name: &'static str, lowered: &'static str, unit: Unit, min: i64, doc: &'static str) -> Key {
    key(name, Shape::Duration(unit, min, limit(lowered)), doc).to(lowered)
}

/// A number that the seed may choose instead.
fn number_or_seed(name: &'static str, doc: &'static str) -> Key {
    key(name, Shape::choice("word", &[("seed", 0)]).or(Shape::Int(1, limit(name))), doc)
}

pub(super) fn effect() -> Shape {
    Shape::words("effect", Effect::names()).named("Effect")
}

pub(super) fn schedule() -> Shape {
    Shape::words("schedule", SCHEDULES.iter().map(|(_, name)| *name)).named("Schedule")
}

/// A distribution of latencies: one duration, `{min, max}` or `{min, mean}`.
fn latency() -> Shape {
    fn tagged(mut value: Value, dist: &str) -> Value {
        value["dist"] = dist.into();
        value
    }
    let part = |name, lowered, doc| duration(name, lowered, Unit::Us, 0, doc);
    let constant = Shape::Duration(Unit::Us, 0, limit("us"));
    let uniform = vec![
        part("min", "min_us", "The shortest latency.").required(),
        part("max", "max_us", "The longest latency; the distribution is uniform.").required(),
    ];
    let exponential = vec![
        part("min", "min_us", "The shortest latency."),
        part("mean", "mean_us", "The mean of an exponentially distributed time that is added to min.").required(),
    ];
    constant
        .mapped(|us| json!({"dist": "const", "us": us}), |dist| dist.get("us").cloned())
        .or(Shape::Object(uniform).mapped(|value| tagged(value, "uniform"), |dist| Some(dist.clone())))
        .or(Shape::Object(exponential).mapped(|value| tagged(value, "exp"), |dist| Some(dist.clone())))
        .named("Latency")
}

pub(super) fn topology() -> Shape {
    let server = || Shape::Hosts(Hosts::ServerName);
    let clients = |name, doc| key(name, Shape::Int(0, limit("clients")), doc);
    let initial = vec![
        key("log", Shape::Text.list(), "The zxids in the log, ascending, as \"EPOCH.COUNTER\"."),
        key("snapshots", Shape::Text.list(), "The zxids of the snapshots, ascending."),
        key("accepted_epoch", Shape::Int(0, limit("acc")), "The server's acceptedEpoch.").to("acc"),
        key("current_epoch", Shape::Int(0, limit("cur")), "The server's currentEpoch.").to("cur"),
        key("left_by", Shape::words("implementation", ["java", "java-3.5"]), "ZooKeeper wrote this directory."),
        flag("diverged", "The snapshots hold other data than those of the other servers.").to("strays"),
    ];
    Shape::Object(vec![
        key("servers", Shape::Int(1, limit("voters")), "The number of voting servers: s1, s2, …").to("voters"),
        number("observers", 0, "The number of observers, which are numbered after the voting servers."),
        number("clients", 0, "The number of clients: c1, c2, …"),
        number("attachable", 1, "Clients connect only to this many servers, from s1 on."),
        flag("read_only", "A server without a quorum serves reads."),
        flag("local_sessions", "Sessions stay local to their server until they need to be global."),
        flag("local_forever", "Local sessions are never upgraded."),
        flag("enforce_quota", "Hard quotas are enforced."),
        flag("plain_types", "TTL znodes are disabled."),
        flag("super_digest", "The last client is the super user."),
        flag("enforced_auth", "Clients must authenticate."),
        flag("sasl", "Clients authenticate with SASL."),
        flag("quorum_logins", "Servers authenticate to each other."),
        flag("impostor", "The last server has a wrong password for quorum_logins."),
        flag("anonymous_impostor", "The impostor does not authenticate at all."),
        flag("forged_tokens", "SASL clients sometimes send a response whose proof is missing or wrong."),
        flag("forgetful_observers", "Observers keep no log (syncEnabled=false)."),
        flag("observer_masters", "Followers serve observers (observerMasterPort)."),
        flag("reconfig", "Dynamic reconfiguration is enabled."),
        flag("next_files", "A starting server finds a proposed configuration in a file, as ZooKeeper leaves it."),
        clients("keeper_clients", "This many clients, from c1 on, speak ClickHouse Keeper's dialect."),
        clients("xid64_clients", "This many clients, from c1 on, use 64-bit xids."),
        flag("keeper_writes", "Servers offer the writes of Keeper's dialect (quorate.keeper.writes)."),
        clients("greedy_clients", "This many clients, from c1 on, have up to 128 requests in flight, and send floods."),
        key("zookeeper", server().list(), "The servers that behave as ZooKeeper's on the wire."),
        key(
            "scaling",
            Shape::Int(1, limit("voters")).list(),
            "The sizes that the ensemble gets in turn: by --join with reconfig, else by editing files.",
        ),
        flag("forced_members", "An operator runs `members force` halfway through the faults."),
        key("groups", Shape::Hosts(Hosts::ServerNames).list(), "The groups of a hierarchical quorum."),
        key("weights", Shape::map(server(), Shape::Int(0, limit("weights"))), "The weight of each voter in its group."),
        key("initial", Shape::map(server(), Shape::Object(initial)), "The contents of the disks before the run."),
    ])
}

pub(super) fn timing() -> Shape {
    let session = Shape::Duration(Unit::Ms, 1, limit("session_ms")).or_range();
    Shape::Object(vec![
        duration("tick", "tick_ms", Unit::Ms, 1, "ZooKeeper's tickTime."),
        number("initLimit", 1, "The ticks in which a follower must sync with its leader."),
        number("syncLimit", 1, "The ticks of silence after which servers give up on each other."),
        key("session_timeout", session, "The session timeout, or [min, max] for one per client.").to("session_ms"),
        duration("max_duration", "max_ticks", Unit::Ticks, 1, "The limit for the whole run, including the recovery."),
        number_or_seed("snap_count", "The number of transactions between two snapshots."),
        number_or_seed("window", "The number of committed transactions that a server keeps in memory for followers."),
        number_or_seed("epoch_len", "The number of transactions after which a leader steps down."),
        duration("never_used", "never_used_ticks", Unit::Ticks, 0, "When an unused container is deleted; 0s is never."),
    ])
}

pub(super) fn network() -> Shape {
    let link = vec![
        key("from", Shape::Hosts(Hosts::Names), "The senders.").required(),
        key("to", Shape::Hosts(Hosts::Names), "The receivers.").required(),
        key("delay", latency(), "The one-way delay.").required(),
    ];
    Shape::Object(vec![
        key("delay", latency(), "The one-way delay between any two hosts."),
        key("links", Shape::Object(link).list(), "Other delays for some directions."),
    ])
}

pub(super) fn disk() -> Shape {
    let budget = Shape::words("budget", ["good-quorum", "one-good-copy", "unlimited"]);
    Shape::Object(vec![
        key("fsync", latency(), "The latency of an fsync."),
        key("write", latency(), "The latency of other disk operations."),
        number("sector", 1, "The bytes that a power loss keeps or loses together."),
        key("budget", budget, "How many disks may be damaged within the fault model."),
        flag("keeps_own_files", "A wipe or a restore replaces only version-2, and leaves the directory quorate."),
    ])
}

pub(super) fn limits() -> Shape {
    let signed = |name| -limit(name);
    let bytes = || Shape::Int(0, 1 << 40);
    let only = |list: &Value| list.get(1).is_none().then(|| list[0].clone());
    let budgets = bytes().mapped(|bytes| json!([bytes]), only).or(bytes().list());
    Shape::Object(vec![
        number("log_size", 0, "The bytes after which the log rolls; 0 is never."),
        number("prealloc", 0, "The bytes that are preallocated in a log file."),
        duration("purge_interval", "purge_ticks", Unit::Ticks, 0, "The time between two purges; 0s is never."),
        number("retain", 0, "The number of snapshots that a purge keeps, at least 3."),
        number("chunk", 1, "The bytes of one bulk read or write."),
        number(
            "snapshot_log_permille",
            0,
            "The log needed for a snapshot, in thousandths of the last one; 0 is none up to 128 KiB, and then 1000.",
        ),
        number("snapshot_pace", 0, "The bytes per ms at which a snapshot is written; 0 is unlimited."),
        number("snap_chunk", 1, "The snapshot bytes in flight to one learner."),
        number("max_snap_syncs", 1, "The number of concurrent SNAP syncs."),
        number("max_diff_syncs", 1, "The number of concurrent DIFF syncs."),
        number(
            "diff_log_permille",
            signed("diff_log_permille"),
            "The log read for a DIFF, in thousandths of a snapshot.",
        ),
        number("window_bytes", 0, "The bytes of committed transactions that are kept in memory."),
        number("learner_queue", 0, "The bytes queued for a learner before it is served from the log."),
        number("client_output", 0, "The bytes queued for a client before the server stops reading from it."),
        number("outstanding", 1, "The requests in flight at which a server stops reading."),
        number("max_connections", 0, "The number of client connections; 0 is unlimited."),
        number("connections_of_address", 0, "The number of connections per address; 0 is unlimited."),
        number("requests", 0, "The requests in flight before the throttler holds further ones; 0 is off."),
        duration("request_wait", "request_wait_ms", Unit::Ms, 0, "When a throttled request is rejected; 0s is never."),
        flag("drop_late", "A request that was throttled for longer than its session timeout is dropped."),
        number("connect_tokens", 0, "The handshakes allowed in a burst; 0 is unlimited."),
        duration("connect_fill", "connect_fill_ms", Unit::Ms, 0, "The time in which one more handshake is allowed."),
        duration(
            "connect_freeze",
            "connect_freeze_ms",
            Unit::Ms,
            signed("connect_freeze_ms"),
            "How often the probability of dropping a handshake is adjusted; negative is never.",
        ),
        key("memory_budget", budgets, "The bytes that the tree may take, or a list with a budget for each server."),
        key(
            "failover_hold_ms",
            Shape::Int(0, 1 << 30),
            "How long servers hold connections through a leader change (quorate.failoverHold); 0 is off.",
        ),
        key("total_output", Shape::Int(1, 1 << 30), "The bytes of unsent replies to all clients of a server."),
        key("turn_work", Shape::Int(1, 1 << 30), "The work of one connection in one turn; a read costs 256 or more."),
        key("rate_limits", Shape::Text.list(), "The rate limits of each server, such as \"50 writes/s per address\"."),
    ])
}

pub(super) fn workload() -> Shape {
    let weights = Shape::map(Shape::words("operation", OPS.iter().copied()), Shape::Int(0, limit("mix")));
    let mix = Shape::Choice("word", vec![("seed", json!({}))]).or(weights);
    let total = Shape::choice("word", &[("until-healed", Generate::UNTIL_HEALED)]).or(Shape::Int(0, limit("ops")));
    let settings = Shape::Object(vec![
        number("rate", 1, "The operations per second, over all clients."),
        key("total", total, "The number of operations. The run continues until they are done.").to("ops"),
        key("mix", mix, "The weight of each kind of operation."),
        number("paths", 1, "The number of znodes in use: /r0, /r1, …"),
        number("data_max", 0, "The largest data in bytes."),
        number("pipeline", 1, "The requests in flight on one connection."),
        number("min_commits", 0, "The run continues until this many transactions are committed."),
        number("hasty", 0, "How often per thousand a client leaves a server before the handshake is answered."),
        number("lingering", 0, "How often per thousand a client that moves keeps using its old connection."),
        flag("unfinished", "The run continues until max_duration, as the run did from which this file was frozen."),
    ]);
    let switch = |on: Value| if on == true { json!({}) } else { json!({"ops": 0}) };
    Shape::Bool.mapped(switch, as_switch).or(settings)
}

/// Writes `true` or `false` for a section that also has a long form.
fn as_switch(value: &Value) -> Option<Value> {
    value.as_bool().map(Value::from)
}

pub(super) fn random_faults() -> Shape {
    let kinds = Shape::Choice("fault", KINDS.iter().map(|(_, kind)| (fault_name(kind), (*kind).into())).collect());
    let modes = ["isolate", "split", "leader", "leader-minority", "partial", "bridge", "sides"];
    let lasts = Shape::Duration(Unit::Ticks, 0, limit("hold_ticks")).or_range();
    let generator = vec![
        key("do", kinds, "The kind of fault.").to("kind").required(),
        key("per_hour", Shape::Int(1, limit("rate_per_h")), "The mean number per hour.").to("rate_per_h").required(),
        key("on", Shape::words("target", ["servers", "voters", "leader", "observers"]), "The servers to choose from."),
        key("for", lasts, "The duration of each fault, or [min, max].").to("hold_ticks"),
        key("mode", Shape::words("mode", modes), "The shape of a partition."),
        key("effect", effect(), "A crash or kill comes shortly after the next effect of this kind."),
        key("schedule", schedule(), "The schedule to start."),
    ];
    let settings = Shape::Object(vec![
        flag("swarm", "The seed chooses kinds of faults and their rates, as in `quorate sim fuzz`."),
        flag("hostile", "The swarm may include faults outside the fault model."),
        key("generate", Shape::Object(generator).list(), "Faults of given kinds at random times."),
        flag("restart_after_healing", "One server may be restarted just after the final healing."),
        flag("client_quirks", "Clients sometimes send a wrong password, skip authentication or use an old handshake."),
    ]);
    Shape::Bool.mapped(|on| json!({"swarm": on}), as_switch).or(settings)
}

pub(super) fn checks() -> Shape {
    let heal = Shape::words("choice", ["all", "random-quorum", "all-but-one", "partial-partition"]);
    Shape::Object(vec![
        flag("safety", "The safety invariants are checked."),
        flag("liveness", "The ensemble must recover after the final healing."),
        key("heal", heal, "The servers that the final healing includes. The others are cut off.").to("core"),
        key("skip", Shape::words("invariant", INVARIANTS.iter().copied()).list(), "Invariants that are not checked."),
        flag("twice", "The run is repeated to check that it is deterministic."),
        flag("monitoring", "An operator polls the servers and sends them harmless commands."),
        flag("operator", "An operator steps in if too few servers trust their disks to elect a leader."),
        flag("service", "In a run with one fault, clients must be served promptly and keep their connections."),
        flag("beyond_fault_model", "All invariants stay on after a fault that no ensemble can be expected to survive."),
    ])
}
