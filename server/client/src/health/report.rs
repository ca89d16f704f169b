//! The status that one server reports, with the admin command `condition` or the four-letter word `srvr`.

use quorate_core::disk::FileStatus;
use quorate_core::event::Role;
use quorate_core::ids::{Epoch, Millis, Sid, Zxid};
use quorate_core::join::JoinStatus;
use quorate_core::session::PasswordStage;
use quorate_support::server_history::History;
use serde::{Deserialize, Serialize};

/// The disk usage of a server's snapshots and transaction logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskUsage {
    /// The modification time of the newest snapshot, in ms since the Unix epoch.
    pub snapshot_at: Option<Millis>,
    /// The size of the newest snapshot.
    pub snapshot_bytes: Option<u64>,
    /// The total size of all transaction logs.
    pub log_bytes: Option<u64>,
    /// The capacity of the disk that holds the transaction logs.
    pub size_bytes: Option<u64>,
}

/// The progress of a server that is loading its data at startup: the current file, the bytes read and the total bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LoadProgress {
    /// The name of the file that is being read.
    pub file: String,
    /// The number of bytes read so far.
    pub read: u64,
    /// The length of the file in bytes, if it is known.
    pub of: Option<u64>,
}

/// A member at the other end of a quorum connection: a learner of this server, or its leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Contact {
    /// The member's server id.
    pub sid: Sid,
    /// `leader`, `follower` or `observer`.
    pub role: String,
    /// Whether the member has finished syncing.
    pub synced: bool,
    /// The number of packets received from the member. It grows at least every half tick while the member is
    /// responsive.
    pub packets: u64,
}

/// The memory usage of a server, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemoryUsage {
    /// The resident size of the process, or the used heap of a ZooKeeper server.
    pub used_bytes: Option<u64>,
    /// The memory that the process may use, or the maximum heap of a ZooKeeper server.
    pub limit_bytes: Option<u64>,
    /// The estimated size of the tree, which counts against the budget.
    pub tree_bytes: Option<u64>,
    /// The memory budget of the tree, if there is one.
    pub budget_bytes: Option<u64>,
}

impl MemoryUsage {
    /// Returns how much of its budget the tree uses, in percent.
    #[must_use]
    pub fn budget_percent(&self) -> Option<u64> {
        self.tree_bytes?.saturating_mul(100).checked_div(self.budget_bytes?)
    }
}

/// A learner that disconnected while this server was the leader.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct LostLearner {
    /// When the disconnection was noticed, in ms since the Unix epoch.
    pub at: Millis,
    /// The learner's server id.
    pub sid: Sid,
}

/// How long a leader may be silent before it is replaced.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaderTimeout {
    /// The timeout that the leader announces.
    pub ms: Millis,
    /// What lengthens it most: `key`, `network`, `session` or `disk`.
    pub cause: String,
}

/// The status of one server, as the admin command `condition` reports it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerStatus {
    /// The server's id.
    pub sid: i64,
    /// The server's role, spelled as in the output of `srvr`.
    pub role: String,
    /// Whether the server serves clients and accepts writes.
    pub serving: bool,
    /// The epoch of the server's leader, or 0 without one.
    pub epoch: Epoch,
    /// The zxid of the newest transaction applied to the server's tree.
    pub applied: i64,
    /// The zxid of the newest transaction in the server's log.
    pub logged: i64,
    /// The number of client connections.
    pub clients: Option<u64>,
    /// The number of znodes.
    pub znodes: Option<u64>,
    /// The number of sessions in the whole ensemble.
    pub sessions: Option<u64>,
    /// The number of requests per second.
    pub rate: Option<u64>,
    /// The 99th percentile of request latency over the last minute, in ms.
    pub p99_ms: Option<i64>,
    /// The 99th percentile of fsync latency over the last minute, in ms.
    pub fsync_ms: Option<i64>,
    /// The free space on the transaction log's disk, in percent.
    pub free_percent: Option<u8>,
    /// The sizes of the files and of their disk.
    pub disk: DiskUsage,
    /// The memory usage.
    pub memory: MemoryUsage,
    /// The server's `tickTime` in ms.
    pub tick_ms: Option<Millis>,
    /// The timeout of a leader with fast detection.
    pub leader_timeout: Option<LeaderTimeout>,
    /// The progress of a server that is still loading its data.
    pub reading: Option<LoadProgress>,
    /// The time since the server started, in ms.
    pub uptime_ms: Option<Millis>,
    /// The product and its version, such as `ZooKeeper 3.9.5`. It is empty if the server does not report it.
    pub version: String,
    /// The server's recent role changes and notable events.
    pub past: History,
    /// The learners that disconnected while this server was the leader.
    pub gone: Vec<LostLearner>,
    /// The members that the server is connected to, or `None` if the server does not report them.
    pub contacts: Option<Vec<Contact>>,
    /// The state of the data directory: `empty`, `doubtful`, `damaged` or `in conflict`. `None` if it is intact.
    pub data_fault: Option<String>,
    /// Why the server does not serve, if only an operator or a missing server can change that.
    pub waiting_for: Option<String>,
    /// The listed servers for which it would wait after a restart, before it may lead.
    pub awaited_after_restart: Vec<Sid>,
    /// Which session passwords the server gives out.
    pub session_passwords: PasswordStage,
    /// When the data files were last verified, and what has been repaired.
    pub files: Option<FileStatus>,
    /// The state of the server's self-managed membership, or `None` without `--join`.
    pub join: Option<JoinStatus>,
    /// The server's wall-clock time when it reported this status, in ms since the Unix epoch.
    pub now: Millis,
}

/// Why a member did not report its status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoStatus {
    /// The member's address is known, but nothing responded there.
    Unreachable,
    /// The member's address is not known, or the response was not a status.
    NotQueryable,
}

/// Parses a role name.
#[must_use]
pub fn parse_role(word: &str) -> Option<Role> {
    const ALL: [Role; 7] = [
        Role::Recovering,
        Role::Looking,
        Role::Following,
        Role::Leading,
        Role::Observing,
        Role::ReadOnly,
        Role::Standalone,
    ];
    ALL.into_iter().find(|role| role.name() == word)
}

/// Converts a version as `srvr` prints it to the form of [`ServerStatus::version`].
#[must_use]
pub fn product_version(text: &str) -> String {
    let version = text.split(',').next().unwrap_or_default();
    match version.split_once("-quorate-") {
        Some((_, own)) => format!("Quorate {own}"),
        None => format!("ZooKeeper {}", version.split('-').next().unwrap_or_default()),
    }
}

/// Returns whether this is ZooKeeper's response, to a four-letter word or an admin command, while it has no leader.
pub(crate) fn is_not_serving(text: &str) -> bool {
    text.contains("not currently serving")
}

/// Parses the output of the four-letter word `srvr`, from either ZooKeeper or Quorate.
#[must_use]
pub fn parse_srvr(sid: Sid, text: &str) -> Option<ServerStatus> {
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
    let number = |key: &str| value(key).and_then(|text| text.parse().ok());
    if is_not_serving(text) {
        return Some(ServerStatus { sid: sid.0, role: Role::Looking.name().to_owned(), ..ServerStatus::default() });
    }
    let mode = value("Mode:").filter(|mode| parse_role(mode).is_some())?;
    let zxid = value("Zxid: 0x").and_then(|text| i64::from_str_radix(text, 16).ok())?;
    let version = product_version(value("Zookeeper version:").unwrap_or_default());
    Some(ServerStatus {
        sid: sid.0,
        role: mode.to_owned(),
        serving: mode != Role::ReadOnly.name(),
        epoch: Zxid(zxid).epoch(),
        applied: zxid,
        logged: zxid,
        // `srvr` counts its own connection.
        clients: number("Connections:").map(|count: u64| count.saturating_sub(1)),
        znodes: number("Node count:"),
        version,
        ..ServerStatus::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srvr_output_is_parsed() {
        let text = "Zookeeper version: 3.9.5-3d2bc0b0ea, built on 2026-01-01 00:00 UTC\nLatency min/avg/max: \
            0/0.5/9\nReceived: 5\n\
                    Sent: 4\nConnections: 2\nOutstanding: 0\nZxid: 0x700000012\nMode: follower\nNode count: 9\n";
        let status = parse_srvr(Sid(2), text).unwrap();
        assert_eq!((status.applied, status.epoch, status.clients, status.znodes), (0x7_0000_0012, 7, Some(1), Some(9)));
        assert_eq!((&*status.version, status.serving), ("ZooKeeper 3.9.5", true));
        let ours = text.replace("3.9.5-3d2bc0b0ea", "3.9.5-quorate-1.2.0-rc1");
        assert_eq!(parse_srvr(Sid(2), &ours).unwrap().version, "Quorate 1.2.0-rc1");
        let busy = parse_srvr(Sid(2), "This ZooKeeper instance is not currently serving requests\n").unwrap();
        assert_eq!((&*busy.role, busy.serving), ("looking", false));
        assert!(parse_srvr(Sid(2), "srvr is not executed because it is not in the whitelist.\n").is_none());
    }
}
