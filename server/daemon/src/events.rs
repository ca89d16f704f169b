//! Writes the state machine's events to the log. Where ZooKeeper logs the same event, the line uses ZooKeeper's
//! wording, because operators search for it (docs/operating.md#logs).

use std::net::SocketAddr;

use quorate_core::error::CloseReason;
use quorate_core::event::{Event, Port, Role, SyncKind};
use quorate_core::ids::{Millis, Sid};
use tracing::{debug, error, info, warn};

use crate::audit;
use crate::status::four_letter::{operation, peer_state};

/// The maximum number of log lines about connections per second, so that hostile clients cannot fill the disk with log
/// output.
const LINES_PER_SECOND: u32 = 50;
const SECOND: Millis = 1000;

/// Writes one server's events to the log, and rate-limits the lines about connections.
#[derive(Debug)]
pub struct EventLog {
    sid: Sid,
    fsync_warning_ms: Millis,
    second: Millis,
    lines: u32,
    suppressed: u64,
}

impl EventLog {
    /// Creates the event log of server `sid`. An fsync that takes longer than `fsync_warning_ms` is logged as a
    /// warning.
    #[must_use]
    pub fn new(sid: Sid, fsync_warning_ms: Millis) -> Self {
        Self { sid, fsync_warning_ms, second: 0, lines: 0, suppressed: 0 }
    }

    /// Counts a log line about a connection, and returns whether the rate limit allows it.
    fn may_write(&mut self, mono_ms: Millis) -> bool {
        let second = mono_ms / SECOND;
        if second != self.second {
            if self.suppressed > 0 {
                warn!("suppressed {} log lines about connections because of the rate limit", self.suppressed);
            }
            self.second = second;
            self.lines = 0;
            self.suppressed = 0;
        }
        self.lines += 1;
        if self.lines > LINES_PER_SECOND {
            self.suppressed += 1;
        }
        self.lines <= LINES_PER_SECOND
    }

    /// Logs a connection that failed its TLS handshake, and so never reached the state machine.
    pub fn refused(&mut self, mono_ms: Millis, port: Port, remote: Option<SocketAddr>, why: &str) {
        if self.may_write(mono_ms) {
            let other = remote.map_or_else(|| "(already disconnected)".to_owned(), |remote| format!("/{remote}"));
            let port = if port == Port::Client { "client" } else { "server" };
            warn!("TLS handshake failed with {port} {other}: {why}");
        }
    }

    /// Logs an event. Events that operators do not need are logged at debug level.
    pub fn write(&mut self, mono_ms: Millis, event: &Event) {
        match event {
            Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, health } => {
                info!(
                    "recovered: last logged zxid {last_logged}, applied {applied}, acceptedEpoch {accepted_epoch:#x}, currentEpoch \
                     {current_epoch:#x}, {health:?}"
                )
            }
            Event::RoleChanged { role, epoch } => role_changed(*role, *epoch),
            Event::ElectionStarted { round, zxid, .. } => {
                info!("New election. My id = {}, proposed zxid={zxid}, round {round}", self.sid);
            }
            Event::Elected { leader, took_ms } => {
                let state = if *leader == self.sid { "LEADING" } else { "FOLLOWING" };
                info!("{state} - LEADER ELECTION TOOK - {took_ms} MS, leader {leader}");
            }
            Event::SyncChosen { learner, kind, from, to } => {
                let kind = match kind {
                    SyncKind::Diff => "DIFF",
                    SyncKind::Trunc => "TRUNC",
                    SyncKind::Snap => "SNAP",
                };
                info!("Sending {kind} to learner {learner}: peer last zxid {from}, to {to}");
            }
            Event::Established { epoch, last_logged } => {
                info!("Have quorum of supporters; epoch {epoch:#x}, last zxid {last_logged}");
                info!("Peer state changed: leading - broadcast");
            }
            Event::UpToDate { epoch, applied } => {
                info!("Learner received UPTODATE message: epoch {epoch:#x}, zxid {applied}")
            }
            Event::TreeReplaced { zxid, .. } => info!("Loaded the data tree, zxid {zxid}"),
            Event::Truncated(zxid) => warn!("Truncating log to get in sync with the leader {zxid}"),
            Event::SnapshotTaken { zxid, bytes, took_ms } => {
                info!("Snapshotting: {zxid} to snapshot.{:x}: {bytes} bytes, took {took_ms}ms", zxid.0);
            }
            Event::SessionExpired { session, timeout_ms, .. } => {
                info!("Expiring session {session}, timeout of {timeout_ms}ms exceeded");
            }
            Event::DigestMismatch { zxid, ours, theirs } => {
                error!(
                    "Digests are not matching. Zxid: {zxid}, local tree digest {ours}, digest in the transaction \
                     {theirs}"
                );
            }
            Event::FsyncTook(ms) if *ms > self.fsync_warning_ms => warn!(
                "fsync-ing the write ahead log in the log writer thread took {ms}ms which will adversely effect \
                 operation latency. See the ZooKeeper troubleshooting guide"
            ),
            Event::SlowRequest { session, client, op, took_ms } if self.may_write(mono_ms) => {
                let what = op.map_or("request", operation);
                warn!("slow request: {what} of session {session} from /{client} took {took_ms}ms");
            }
            Event::LoginRefused { remote, why, count } => {
                let more = match count {
                    1 => String::new(),
                    count => format!(" ({count} failures from this address since the last report)"),
                };
                warn!("cannot authenticate /{remote}: {why}{more}");
            }
            Event::Audited(audited) => audit::write(audited),
            Event::LinkClosed { link, remote, sid, why } if *why != CloseReason::Done && self.may_write(mono_ms) => {
                let other = match (remote, sid) {
                    (_, Some(sid)) => format!("server {sid}"),
                    (Some(remote), None) => format!("/{remote}"),
                    (None, None) => format!("link {}", link.0),
                };
                match why {
                    CloseReason::Timeout(_) | CloseReason::Replaced => {
                        info!("Closing connection with {other}: {why}")
                    }
                    _ => warn!("Closing connection with {other}: {why}"),
                }
            }
            // Observers alone only stand in for the members that a server with `--join` has yet to find.
            Event::MembersInForce { version: 0, text } if !String::from_utf8_lossy(text).contains(":participant") => {}
            Event::MembersInForce { version, text } => {
                let members = String::from_utf8_lossy(text);
                info!("configuration {version:x} is now active:");
                members.lines().filter(|line| !line.starts_with("version=")).for_each(|line| info!("    {line}"));
            }
            Event::MembersInherited(Some(text)) => {
                warn!(
                    "found an unfinished reconfiguration that ZooKeeper started; to elect a leader, this server \
                     also needs a quorum of these proposed members:"
                );
                String::from_utf8_lossy(text).lines().for_each(|line| warn!("    {line}"));
            }
            Event::ConnectionsKept { connections, resent, pause_ms } => info!(
                "kept {connections} client connections through a leader change of {pause_ms} ms, and resent {resent} requests"
            ),
            Event::ConnectionsNotKept { connections, reason } => warn!(
                "closed {connections} client connections that could not be kept through a leader change: {}",
                reason.name()
            ),
            Event::PreVote { leader, timeout_ms, suspected_ms, .. } if suspected_ms * 4 < *timeout_ms => {
                info!("missing heartbeats (timeout {timeout_ms} ms); asking whether server {leader} still leads")
            }
            Event::LeavesSlowDisk(lag_ms) => warn!(
                "transferring leadership, because the log is {lag_ms} ms behind the quorum; check this server's disk"
            ),
            Event::TimersResumed { epoch, sessions, .. } => {
                info!("the leader of epoch {epoch} is back; continuing its timers of {sessions} idle sessions")
            }
            Event::Join(step) => info!("{step}"),
            Event::Warning(text) => warn!("{text}"),
            Event::Error(text) => error!("{text}"),
            other => debug!("{other:?}"),
        }
    }
}

fn role_changed(role: Role, epoch: i64) {
    match role {
        Role::Looking => info!("LOOKING"),
        Role::Leading => info!("LEADING"),
        Role::Following => info!("FOLLOWING"),
        Role::Observing => info!("OBSERVING"),
        Role::ReadOnly => {
            info!("Read-only server started: there is no quorum, so this server serves only reads")
        }
        Role::Recovering | Role::Standalone => info!("{}", role.name()),
    }
    if let Some(state) = peer_state(role)
        && role != Role::Leading
    {
        info!("Peer state changed: {}, epoch {epoch:#x}", state.replace("broadcast", "synchronization"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_log_lines_are_rate_limited() {
        let mut log = EventLog::new(Sid(1), 1000);
        let written = (0..200).filter(|_| log.may_write(5)).count();
        assert_eq!(written, 50);
        assert_eq!(log.suppressed, 150);
        assert!(log.may_write(1005));
        assert_eq!(log.suppressed, 0);
    }
}
