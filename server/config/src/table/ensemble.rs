//! Keys for ensemble membership, listen addresses and timeouts between servers.

use quorate_core::Sid;
use quorate_core::config::{MAX_SIZE, MemberKind, MemberList};

use super::{MAX, int};
use crate::join;
use crate::key::Property::{File, Named, Zookeeper};
use crate::key::{Key, Rule};

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("tickTime", File, "ms", "3000", int(1, MAX, |s, v| s.peer.timing.tick_ms = v),
        "The basic unit of time. It is the unit of initLimit and syncLimit, the ping interval between servers, and \
         the granularity of session expiry.")
        .show(|c| c.peer.timing.tick_ms.to_string()),
    Key::new("initLimit", File, "ticks", "none: required with server lines; 10 with quorate.join",
        int(-MAX, MAX, |s, v| s.init_limit = Some(v)),
        "How long a follower or observer may take to connect to the leader and sync with it. Must be at least 1 in \
         an ensemble.")
        .show(|c| c.peer.timing.init_limit.to_string()),
    Key::new("syncLimit", File, "ticks", "none: required with server lines; 5 with quorate.join",
        int(-MAX, MAX, |s, v| s.sync_limit = Some(v)),
        "How long the leader and a follower or observer may receive nothing from each other before they \
         disconnect. Must be at least 1 in an ensemble.")
        .show(|c| c.peer.timing.sync_limit.to_string()),
    Key::new("connectToLearnerMasterLimit", File, "ticks", "initLimit",
        int(0, MAX, |s, v| s.peer.timing.connect_limit = v),
        "How long a follower or observer keeps trying to connect to the leader. 0 means initLimit.").low(0),
    Key::new("clientPort", File, "port", "none", int(0, 65535, |s, v| s.client_port = u16::try_from(v).unwrap_or(0)),
        "The port for client connections. It can also be set after the `;` in this server's server.N line.")
        .show(|c| c.client.as_ref().map_or("-1".into(), |a| a.port.to_string())),
    Key::new("clientPortAddress", File, "host", "any address", Rule::Text(|s, v| {
            s.client_address = host(if v.is_empty() { "127.0.0.1" } else { v })?;
            Ok(v.is_empty().then(|| "an empty value means 127.0.0.1, as in ZooKeeper; remove the key to listen on \
             every address".to_owned()))
        }),
        "The address on which clientPort listens."),
    Key::new("clientPortListenBacklog", File, "connections", "-1",
        int(-1, MAX, |s, v| s.backlog = u32::try_from(v).ok().filter(|b| *b > 0)),
        "The listen backlog of the client port: the number of connections that may wait to be accepted.")
        .low(-1)
        .java("-1 means 4096, or the system's limit if that is lower. ZooKeeper's default of 50 drops connections \
             when many clients reconnect at once.")
        .show(|c| c.backlog.map_or("-1".into(), |b| b.to_string())),
    Key::new("quorumListenOnAllIPs", File, "", "false", Rule::Flag(|s, v| s.listen_on_all_ips = v),
        "Binds the quorum and election ports to all addresses instead of the host in this server's server.N line."),
    Key::new("electionPortBindRetry", Zookeeper, "tries", "3",
        int(0, MAX, |s, v| s.election_bind_retries = u32::try_from(v).unwrap_or(0)),
        "How many times the server tries to bind the election port before it exits with code 14. 0 means no \
         limit.").low(3),
    Key::new("electionAlg", File, "", "3",
        Rule::Only { values: &["3"], why: "Invalid electionAlg value. Only 3 is supported." },
        "The leader election algorithm. Only 3, fast leader election, exists.")
        .show(|_| "3".into()),
    Key::new("peerType", File, "", "participant", Rule::Text(|s, v| {
            s.peer_type = Some(match v.to_ascii_lowercase().as_str() {
                "participant" => MemberKind::Participant,
                "observer" => MemberKind::Observer,
                _ => return Err(format!("Unrecognised peertype: {v}; expected participant or observer")),
            });
            Ok(None)
        }),
        "Whether this server is a participant or an observer. Its server.N line takes precedence.")
        .show(|c| if c.peer.kind == MemberKind::Observer { "1".into() } else { "0".into() }),
    Key::new("standaloneEnabled", File, "", "true", Rule::Flag(|s, v| s.standalone_enabled = v),
        "How a configuration with a single server.N line runs: as a standalone server (true) or as an ensemble of \
         one (false)."),
    Key::new("reconfigEnabled", File, "", "false", Rule::Flag(|s, v| s.peer.features.reconfig = v),
        "Enables dynamic reconfiguration: adding and removing members while the ensemble runs \
         (docs/membership.md).").strict(),
    Key::new(join::LIST, Zookeeper, "list or pattern", "none",
        Rule::Text(|s, v| v.parse::<MemberList>().map(|list| s.join.list = Some(list)).map(|()| None)),
        "The servers that may be members, with which this one [manages its own membership](membership.md): \
         `a,b,c`, or a pattern such as `zk-{ordinal}.zk-members`. Position N is server N."),
    Key::new(join::SIZE, Zookeeper, "", "the length of the list", Rule::Text(|s, v| s.join.set_size(v).map(|()| None)),
        "The number of voters with which the ensemble is founded. `kubernetes` or `kubernetes:NAME` makes the \
         replicas of a StatefulSet the desired size at all times."),
    Key::new(join::ID, Zookeeper, "", "by host name or address", int(1, MAX_SIZE as i64, |s, v| s.join.id = Some(Sid(v))),
        "This server's position in quorate.join.").strict(),
    Key::new("dynamicConfigFile", File, "path", "none", Rule::Text(|s, v| { s.dynamic_file = path(v)?; Ok(None) }),
        "The dynamic configuration file, which holds the server, group and weight lines."),
    Key::new("multiAddress.enabled", Zookeeper, "", "false", Rule::Flag(|s, v| s.multi_address = v),
        "Allows several addresses, separated by `|`, in a server.N line (docs/multiple-addresses.md).").strict()
        .java("A server can have at most 8 addresses."),
    Key::new("multiAddress.reachabilityCheckEnabled", Zookeeper, "", "true",
        Rule::Flag(|s, v| s.peer.features.reachability_check = v),
        "Once one address of a server has refused a connection, its silent addresses count as unreachable after \
         multiAddress.reachabilityCheckTimeoutMs instead of cnxTimeout.")
        .java("Quorate dials all addresses at once and sends no ICMP echo requests."),
    Key::new("multiAddress.reachabilityCheckTimeoutMs", Zookeeper, "ms", "1000",
        int(1, MAX, |s, v| s.peer.features.reachability_check_ms = v),
        "How long a server's other addresses may take to answer after one has refused a connection.").low(1000),
    Key::new("leaderServes", Zookeeper, "", "yes", Rule::YesNo(|s, v| s.peer.features.leader_serves = v),
        "Whether the leader accepts client connections."),
    Key::new("localSessionsEnabled", File, "", "false", Rule::Flag(|s, v| s.peer.features.local_sessions = v),
        "Enables local sessions, which are not replicated and exist only on the server that the client is \
         connected to."),
    Key::new("localSessionsUpgradingEnabled", File, "", "false",
        Rule::Flag(|s, v| s.peer.features.local_sessions_upgrading = v),
        "Upgrades a local session to a global session when it creates an ephemeral znode."),
    Key::new("readonlymode.enabled", Named("readonlymode.enabled"), "", "false",
        Rule::Flag(|s, v| s.peer.features.read_only_mode = v),
        "Lets a server without a quorum serve reads to clients that allow read-only mode.")
        .java("Quorate also accepts this key in zoo.cfg. ZooKeeper accepts it only as a -D flag."),
    Key::new("cnxTimeout", Zookeeper, "ms", "5000", int(1, MAX, |s, v| s.peer.timing.cnx_timeout_ms = v),
        "The timeout for opening an election connection.").low(5000),
    Key::new("fastleader.minNotificationInterval", Zookeeper, "ms", "200",
        int(1, MAX, |s, v| s.peer.timing.min_notification_ms = v),
        "The initial timeout for receiving votes. An election also waits this long for a better vote before it \
         ends.").low(1),
    Key::new("fastleader.maxNotificationInterval", Zookeeper, "ms", "60000",
        int(1, MAX, |s, v| s.peer.timing.max_notification_ms = v),
        "The upper limit of the timeout for receiving votes.").low(1),
    Key::new("leaderConnectDelayDuringRetryMs", Named("zookeeper.leaderConnectDelayDuringRetryMs"), "ms", "100",
        int(0, MAX, |s, v| s.peer.timing.leader_connect_retry_ms = v),
        "How long a follower or observer waits between attempts to connect to the leader, up to half of the time that it \
         has to connect.").low(0),
    Key::new("observer.election.DelayMs", Zookeeper, "ms", "200",
        int(0, MAX, |s, v| s.peer.timing.observer_delay_ms = v),
        "The maximum random delay before an observer that has lost its leader looks for a new one.").low(0),
    Key::new("observerMasterPort", File, "port", "0",
        int(-1, 65535, |s, v| s.peer.observer_port = u16::try_from(v).ok().filter(|port| *port > 0)),
        "The port on which followers act as observer masters. If it is set, observers sync from a follower instead \
         of the leader. 0 or -1 disables this.").low(0)
        .java("An observer connects to the leader if no follower accepts it."),
    Key::new("tcpKeepAlive", Zookeeper, "", "false", Rule::Flag(|s, v| s.quorum_keep_alive = v),
        "Enables TCP keep-alive on election connections."),
];

pub(super) fn host(text: &str) -> Result<Option<String>, String> {
    let host = text.strip_prefix('[').and_then(|t| t.strip_suffix(']')).unwrap_or(text);
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err("expected a host name or an IP address".to_owned());
    }
    Ok(Some(host.to_owned()))
}

fn path(text: &str) -> Result<Option<String>, String> {
    if text.is_empty() { Err("expected the path of a file".to_owned()) } else { Ok(Some(text.to_owned())) }
}
