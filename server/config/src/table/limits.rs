//! Keys for sessions, connections, packet sizes, throttling and four-letter words.

use super::{MAX, int, no_effect, to_usize};
use crate::key::Property::{File, Named, Zookeeper};
use crate::key::{Key, Rule};

fn to_u32(v: i64) -> u32 {
    u32::try_from(v).unwrap_or(0)
}

/// Parses a number from 0 to 1 into parts per million. A value outside that range is clamped, with a warning.
fn parse_fraction(text: &str, ppm: &mut u32) -> Result<Option<String>, String> {
    let expected = || "expected a number from 0 to 1, such as 0.02".to_owned();
    let given: f64 = text.parse().ok().filter(|s: &f64| !s.is_nan()).ok_or_else(expected)?;
    let share = given.clamp(0.0, 1.0);
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // The value is between 0 and 1,000,000.
    let millionths = (share * 1e6).round() as u32;
    *ppm = millionths;
    Ok((!(0.0..=1.0).contains(&given)).then(|| format!("{text} is treated as {share}")))
}

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("maxClientCnxns", File, "connections", "60",
        int(-1, MAX, |s, v| s.peer.limits.max_client_cnxns = to_usize(v)),
        "The maximum number of connections from one IP address. Further connections are closed immediately. 0 \
         means no limit.").low(0)
        .show(|c| c.peer.limits.max_client_cnxns.to_string()),
    Key::new("maxCnxns", Zookeeper, "connections", "0", int(-1, MAX, |s, v| s.peer.limits.max_cnxns = to_usize(v)),
        "The maximum total number of client connections. 0 means no limit.").low(0),
    Key::new("minSessionTimeout", File, "ms", "2 x tickTime",
        int(-1, MAX, |s, v| s.min_session = Some(v).filter(|v| *v >= 0)),
        "The shortest session timeout that the server grants.").low(0)
        .show(|c| c.peer.timing.min_session_ms.to_string()),
    Key::new("maxSessionTimeout", File, "ms", "20 x tickTime",
        int(-1, MAX, |s, v| s.max_session = Some(v).filter(|v| *v >= 0)),
        "The longest session timeout that the server grants.")
        .show(|c| c.peer.timing.max_session_ms.to_string()),
    Key::new("jute.maxbuffer", Named("jute.maxbuffer"), "bytes", "1048575",
        int(1, MAX, |s, v| s.peer.limits.frame_max = to_usize(v)),
        "The maximum size of a client packet. The server closes a connection that sends a larger one.")
        .java("Quorate also accepts this key in zoo.cfg. ZooKeeper accepts it only as a -D flag."),
    Key::new("jute.maxbuffer.extrasize", Zookeeper, "bytes", "jute.maxbuffer",
        int(0, MAX, |s, v| s.frame_extra = Some(v)),
        "How many bytes a transaction may be larger than jute.maxbuffer. Values below 1024 are raised to 1024.").low(0),
    Key::new("globalOutstandingLimit", Zookeeper, "requests", "1000",
        int(1, MAX, |s, v| s.peer.limits.outstanding = to_usize(v)),
        "The maximum number of requests in flight. At the limit the server stops reading from clients.").low(1),
    Key::new("nio.sessionlessCnxnTimeout", Zookeeper, "ms", "10000",
        int(1, MAX, |s, v| s.peer.timing.sessionless_ms = v),
        "How long a connection may stay open without establishing a session.").low(10000),
    Key::new("clientTcpKeepAlive", Zookeeper, "", "false", Rule::Flag(|s, v| s.client_keep_alive = v),
        "Enables TCP keep-alive on client connections."),
    Key::new("4lw.commands.whitelist", Zookeeper, "words", "srvr (and isro with read-only mode)", Rule::Text(|s, v| {
            s.peer.features.four_letter_words = v.split(',').map(crate::properties::trim).filter(|w| !w.is_empty()).map(str::to_owned).collect();
            Ok(None)
        }),
        "Comma-separated four-letter words that the server answers, or * for all. If authentication is enforced, * \
         does not include rqld and ydld."),
    Key::new("4lw.legacyDate", Zookeeper, "", "false", Rule::Flag(|s, v| s.legacy_date = v),
        "Prints the build date in srvr and stat as MM/dd/yyyy HH:mm TZ, the format that the Go client's parser \
         expects.")
        .java("ZooKeeper does not have this key."),
    Key::new("extendedTypesEnabled", Zookeeper, "", "false", Rule::Flag(|s, v| s.peer.features.extended_types = v),
        "Enables TTL znodes. Server ids must then be at most 254."),
    Key::new("quorate.keeper.enabled", Zookeeper, "", "true", Rule::Flag(|s, v| s.peer.features.keeper_dialect = v),
        "Offers clients of this server [Keeper's dialect](clickhouse.md). If false, ClickHouse uses the server as it \
         uses ZooKeeper.").strict(),
    Key::new("quorate.keeper.writes", File, "", "false", Rule::Flag(|s, v| s.peer.features.keeper_writes = v),
        "Offers ClickHouse the write operations of Keeper's dialect, such as recursive remove. Set it on every server, \
         once all voters run a release that has it. A server offers them only while its leader has it too."),
    Key::new("quorate.failoverHold", File, "ms", "2000", int(0, MAX, |s, v| s.peer.timing.failover_hold_ms = v),
        "How long client connections [wait for a new leader](failover.md) without any progress. 0 turns seamless \
         failover off, and with it the draining of connections before the server stops, and quorate.leaderTimeout."),
    Key::new(crate::fast_detection::KEY, Zookeeper, "ms", "500", int(0, MAX, |s, v| s.peer.timing.leader_timeout_ms = v),
        "The time after which a [silent leader](failover.md) is replaced, if a quorum agrees. It grows with the round \
         trip, after needless elections and while a disk is slow. With 0, only syncLimit ends a leadership. That is \
         the default with [a few other settings](failover.md#when-fast-detection-is-off).").strict(),
    Key::new("quorate.transferOnSlowDisk", Zookeeper, "", "true",
        Rule::Flag(|s, v| s.peer.features.transfers_on_slow_disk = v),
        "Lets a leader transfer leadership before its [slow disk](slow-disks.md) stops all writes. If \
         false, writes wait for that disk once too much is in memory.").strict(),
    Key::new("quorate.scrubInterval", Zookeeper, "ms", "3600000", int(0, MAX, |s, v| s.peer.storage.scrub_interval_ms = v),
        "The time between two passes that [read the data files](integrity.md) to find corruption. With 0, only the \
         admin command scrub starts one. Missing files are noticed within seconds in either case.").strict(),
    Key::new("emulate353TTLNodes", Zookeeper, "", "false", Rule::Flag(|s, v| s.peer.features.emulate_353 = v),
        "Recognises TTL znodes that ZooKeeper 3.5.3 created. Requires extendedTypesEnabled. Server ids must then \
         be at most 127.")
        .java("Quorate uses the whole TTL of such a znode. ZooKeeper keeps only the low 40 bits, and mistakes \
             sessions of servers with ids above 127 for TTLs."),
    Key::new("enforceQuota", Zookeeper, "", "false", Rule::Flag(|s, v| s.peer.features.enforce_quota = v),
        "Rejects writes that would exceed a hard quota."),
    Key::new("znode.container.checkIntervalMs", Named("znode.container.checkIntervalMs"), "ms", "60000",
        int(1, MAX, |s, v| s.peer.timing.container_check_ms = v),
        "How often the server checks for empty containers and expired TTL znodes to delete.").low(60000),
    Key::new("znode.container.maxPerMinute", Named("znode.container.maxPerMinute"), "znodes", "10000",
        int(1, MAX, |s, v| s.peer.timing.container_max_per_minute = u32::try_from(v).unwrap_or(u32::MAX)),
        "The maximum number of containers and TTL znodes deleted per minute.").low(10000),
    Key::new("znode.container.maxNeverUsedIntervalMs", Named("znode.container.maxNeverUsedIntervalMs"), "ms", "0",
        int(0, MAX, |s, v| s.peer.timing.container_never_used_ms = v),
        "How long a container that never had a child is kept before it is deleted. 0 keeps it forever.").low(0)
        .java("The default is 300000 from ZooKeeper 3.10, and 0 before."),
    Key::new("multiRead.maxOps", Zookeeper, "operations", "0",
        no_effect(&["0"], "a multiRead takes turns with other requests, and only the size of its results is limited"),
        "The maximum number of operations in a multiRead. 0 means no limit.")
        .java("The default is 1000 from ZooKeeper 3.9.7."),
    Key::new("multiRead.maxResponseBytes", Zookeeper, "bytes", "67108864",
        no_effect(&["67108864"], "the limit is 64 MiB, or an eighth of the memory limit if that is less"),
        "The maximum size of the results of a multiRead."),
    Key::new("largeRequestThreshold", Zookeeper, "bytes", "-1",
        no_effect(&["-1"],
            "Quorate has no separate limit for large requests; it limits the buffered input of every connection"),
        "The size above which a request counts as large."),
    Key::new("largeRequestMaxBytes", Zookeeper, "bytes", "104857600",
        no_effect(&["104857600"], "Quorate has no separate limit for large requests"),
        "The maximum total size of large requests in flight."),
    Key::new("request_throttle_max_requests", Zookeeper, "requests", "0",
        int(0, MAX, |s, v| s.peer.limits.requests.max_requests = to_usize(v)),
        "The maximum number of requests from this server's clients that may wait for the ensemble. Further \
         requests wait in the throttler's queue. 0 disables the request throttler.").low(0)
        .java("Reads do not count, because they are answered immediately."),
    Key::new("request_throttle_stall_time", Zookeeper, "ms", "100",
        no_effect(&["100"], "a throttled request proceeds as soon as another request completes"),
        "How often ZooKeeper checks whether a throttled request may proceed."),
    Key::new("request_throttle_drop_stale", Zookeeper, "", "true", Rule::Flag(|s, v| s.drop_stale = v),
        "Drops stale requests from the throttler's queue and closes their connections."),
    Key::new("request_stale_latency_check", Zookeeper, "", "false", Rule::Flag(|s, v| s.latency_check = v),
        "Treats a request as stale if it has waited in the throttler's queue for longer than its session timeout."),
    Key::new("request_stale_connection_check", Zookeeper, "", "true",
        no_effect(&["true"], "queued requests are always dropped when their connection closes"),
        "Treats a request as stale if its connection is closed."),
    Key::new("request_throttler.shutdownTimeout", Zookeeper, "ms", "10000",
        no_effect(&["10000"], "queued requests have not started, and are dropped when their connection closes"),
        "How long ZooKeeper waits for the throttler's queue to drain at shutdown."),
    Key::new("requestThrottle*", Zookeeper, "", "",
        no_effect(&[],
            "ZooKeeper's manual lists this name, but its code does not read it; use the keys that start with \
         request_throttle_"),
        "Names from ZooKeeper's manual that have no effect in ZooKeeper either."),
    Key::new("throttled_op_wait_time", Zookeeper, "ms", "0", int(0, MAX, |s, v| s.peer.limits.requests.wait_ms = v),
        "How long a request may wait in the throttler's queue. After that it fails with ThrottledOp (-127) and is \
         not executed. 0 means no limit.").low(0),
    Key::new("connection_throttle_tokens", Zookeeper, "connections", "0",
        int(0, MAX, |s, v| s.peer.limits.connects.tokens = to_u32(v)),
        "The size of the connection throttler's token bucket. Each handshake takes a token. If none is left, the \
         connection is closed without a response. 0 disables the throttler.").low(0),
    Key::new("connection_throttle_fill_time", Zookeeper, "ms", "1",
        int(1, MAX, |s, v| s.peer.limits.connects.fill_ms = v),
        "The interval at which connection_throttle_fill_count tokens are added to the bucket.").low(1),
    Key::new("connection_throttle_fill_count", Zookeeper, "connections", "1",
        int(0, MAX, |s, v| s.peer.limits.connects.fill_count = to_u32(v)),
        "The number of tokens added to the bucket every connection_throttle_fill_time.").low(0),
    Key::new("connection_throttle_freeze_time", Zookeeper, "ms", "-1",
        int(-1, MAX, |s, v| s.peer.limits.connects.freeze_ms = v),
        "How often the drop probability is adjusted. The throttler rejects handshakes at random with that \
         probability, which rises while the bucket is empty. -1 disables random drops.").low(-1),
    Key::new("connection_throttle_drop_increase", Zookeeper, "probability", "0.02",
        Rule::Text(|s, v| parse_fraction(v, &mut s.peer.limits.connects.drop_increase_ppm)),
        "How much the drop probability rises at each adjustment while the bucket is empty."),
    Key::new("connection_throttle_drop_decrease", Zookeeper, "probability", "0.002",
        Rule::Text(|s, v| parse_fraction(v, &mut s.peer.limits.connects.drop_decrease_ppm)),
        "How much the drop probability falls at each adjustment while few tokens are in use."),
    Key::new("connection_throttle_decrease_ratio", Zookeeper, "fraction", "0",
        Rule::Text(|s, v| parse_fraction(v, &mut s.peer.limits.connects.decrease_ppm)),
        "The drop probability falls only while at most this fraction of the bucket's tokens is in use."),
    Key::new("connection_throttle_weight_enabled", Zookeeper, "", "false", Rule::Flag(|s, v| s.weigh_connects = v),
        "Makes a handshake take the number of tokens set by the three session weights below, instead of one."),
    Key::new("connection_throttle_global_session_weight", Zookeeper, "connections", "3",
        int(1, MAX, |s, v| s.connect_weights.0 = to_u32(v)),
        "The number of tokens that a new global session takes.").low(3),
    Key::new("connection_throttle_local_session_weight", Zookeeper, "connections", "1",
        int(1, MAX, |s, v| s.connect_weights.1 = to_u32(v)),
        "The number of tokens that a new local session takes.").low(1),
    Key::new("connection_throttle_renew_session_weight", Zookeeper, "connections", "2",
        int(1, MAX, |s, v| s.connect_weights.2 = to_u32(v)),
        "The number of tokens that resuming a session takes.").low(2),
    Key::new("maxResponseCacheSize", Zookeeper, "entries", "400",
        no_effect(&["0", "400"], "Quorate does not need a response cache"),
        "The size of ZooKeeper's cache of getData responses."),
    Key::new("maxGetChildrenResponseCacheSize", Zookeeper, "entries", "400",
        no_effect(&["0", "400"], "Quorate does not need a response cache"),
        "The size of ZooKeeper's cache of getChildren responses."),
    Key::new("enableEagerACLCheck", Zookeeper, "", "false", Rule::Flag(|s, v| s.peer.features.auth.eager_check = v),
        "In an ensemble, makes the server that receives a write check the ACLs against its own tree before it \
         forwards the write. A rejected write gets zxid 0 and creates no transaction."),
];
