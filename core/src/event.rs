//! The inputs of a `Peer`, the actions and events that it produces, and the buffer that passes them to the driver.

mod join;
mod outbox;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::{CloseReason, DiskError, ErrorCode};
use crate::failover::Fallback;
use crate::ids::{DiskOpId, Epoch, LinkId, Millis, Position, SessionId, Sid, Zxid};
use crate::knob::Knob;
use crate::sasl;
pub use join::JoinEvent;
pub use outbox::Outbox;

/// The listening ports of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Port {
    /// The port for client connections.
    Client,
    /// The port for leader election. It is always open in an ensemble.
    Election,
    /// The port to which learners connect. It is open only while the server leads.
    Quorum,
}

/// An input to the state machine.
#[derive(Clone, Debug)]
pub enum Input<'a> {
    /// The next deadline has passed. An early or extra tick is harmless.
    Tick,
    /// Something happened on a connection.
    Link {
        /// The connection on which the event occurred.
        link: LinkId,
        /// The event that occurred on the connection.
        event: LinkEvent<'a>,
    },
    /// A disk operation has completed.
    Disk {
        /// The id that [`Outbox::disk`] returned for the operation.
        ticket: DiskOpId,
        /// The result of the disk operation.
        result: Result<DiskReply, DiskError>,
    },
    /// An operator has issued a command.
    Admin(AdminCommand),
    /// The driver's response to an [`Action::Login`].
    Login {
        /// The connection that is being authenticated.
        link: LinkId,
        /// The result of the authentication step.
        answer: sasl::Answer,
    },
}

/// An event on a connection.
#[derive(Clone, Debug)]
pub enum LinkEvent<'a> {
    /// The connection was accepted on `port`, or an outgoing connection that the core requested was established.
    Opened {
        /// The port that accepted the connection, or the kind of port that an outgoing connection leads to.
        port: Port,
        /// The address of the remote side.
        remote: SocketAddr,
    },
    /// The transport has authenticated a client, for example by its certificate. This event occurs once per identity,
    /// after `Opened` and before the first bytes. Most connections have no such identity.
    Proved {
        /// The authentication scheme, as it appears in ACLs.
        scheme: &'a str,
        /// The client's id, as it appears in ACLs.
        id: &'a str,
    },
    /// Bytes have arrived. They need not start or end at a message boundary. On a paused connection to a client, the
    /// driver reports each arrival without its bytes, so that the client keeps its session.
    Bytes(&'a [u8]),
    /// The connection was closed or could not be established. This is the last event of any connection that the core
    /// did not close itself.
    Closed,
    /// The other machine has refused this outgoing connection: it is up, and nothing listens. `Closed` follows.
    Refused,
    /// This outgoing connection leads to the last known address of a name that cannot be looked up. `Opened` follows.
    Remembered,
    /// This many queued bytes have been written to the network.
    Drained(usize),
}

/// A command from an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Stops the server: a leader transfers leadership, queues are flushed, and [`Action::Halt`] follows.
    Shutdown,
    /// Take a snapshot now.
    Snapshot,
    /// Reset server statistics (`srst`).
    ResetStats,
    /// Reset connection statistics (`crst`).
    ResetConnectionStats,
    /// Transfers leadership to the given server. With `None`, a leader picks the best transferee. A follower forwards
    /// the request to its leader.
    HandOver(Option<Sid>),
    /// Resolves a deadlock over which history to keep (`quorate members resolve`).
    Resolve(Resolution),
    /// Drains and closes this percentage of the client connections (`shed_connections`).
    Shed(u8),
    /// Performs a `sync` on the server's own behalf. [`Peer::own_syncs`](crate::peer::Peer::own_syncs) shows when it
    /// has completed.
    Sync,
    /// Tells a server with an external source of its ensemble's size what that source says, or why it cannot be read.
    DesiredSize(Result<u32, String>),
    /// Announces a shutdown. [`JoinEvent::MayStop`] follows at once, unless the server is above the desired size and
    /// must first be removed.
    Leave,
    /// Reads the data files now, and repairs what is missing or corrupt.
    Scrub,
    /// Tells the server that its memory limit, and with it the tree's budget, has changed. It is ignored unless the
    /// server has had a known limit from its start.
    MemoryLimit {
        /// The budget of the tree in bytes, or 0 for none.
        tree_bytes: u64,
        /// The memory limit in bytes.
        process_bytes: u64,
    },
    /// Tells the server how many bytes its host holds for the admin server, or waits to get.
    AdminMemory(u64),
    /// Tells the server how many bytes the kernel holds for the clients that wait or are behind.
    SocketMemory(u64),
    /// Has the leader give out the session passwords that ZooKeeper accepts, or with `false` secret ones again.
    PrepareRollback(bool),
}

/// An operator's decision about the history of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Resolution {
    /// The ensemble continues with this server's history, as far as it is readable.
    Keep,
    /// This server sets its files aside, counts in quorums again, and takes the history of another server.
    Follow {
        /// The server whose history is kept.
        server: Sid,
        /// A committed transaction of that history, or the default if none is known. A leader must have it.
        committed: Position,
    },
}

/// One of the directories in which a server stores data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dir {
    /// `dataDir/version-2`, which holds snapshots and epoch files.
    Data,
    /// `dataLogDir/version-2`, which holds transaction logs. It may be the same directory as `Data`.
    Log,
    /// `dataDir/quorate`, which holds files that only Quorate uses. Without it, the data directory is still valid for
    /// ZooKeeper.
    Side,
    /// `dataDir` itself, which holds `myid` and `initialize`.
    Base,
}

/// The location of one of a server's data files. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileName {
    /// The directory that contains the file.
    pub dir: Dir,
    /// The name of the file within its directory, without a path separator.
    pub name: Arc<str>,
}

impl FileName {
    /// Returns the location of the file `name` in `dir`.
    #[must_use]
    pub fn new(dir: Dir, name: &str) -> Self {
        Self { dir, name: name.into() }
    }
}

/// One of the two queues for disk operations. Operations run in order within a lane. To order operations across lanes,
/// the core must wait for their completion.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Lane {
    /// The lane for the transaction log and the epoch files.
    Log,
    /// The lane for snapshots, reads of old logs, and purging.
    Bulk,
}

/// A primitive disk operation. File contents and lengths survive a crash only after an `Fsync` of the file. Creations,
/// renames and unlinks survive only after an `FsyncDir`. An `Fsync` or a read of a file that something else has removed
/// should fail with [`DiskError::NotFound`], even if the driver still has it open.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DiskOp {
    /// Creates an empty file, or truncates an existing file to zero length.
    Create(FileName),
    /// Writes at an offset, growing the file where needed.
    WriteAt(FileName, u64, Bytes),
    /// Makes the file at least this long; the new part reads as zeros.
    Extend(FileName, u64),
    /// Truncates the file to this length.
    Truncate(FileName, u64),
    /// Makes the file's bytes and length durable.
    Fsync(FileName),
    /// Renames, replacing the target.
    Rename(FileName, FileName),
    /// Removes a file.
    Unlink(FileName),
    /// Makes creations, renames and unlinks in this directory durable.
    FsyncDir(Dir),
    /// Reads a range given as offset and length. The result is shorter only at the end of the file.
    ReadRange(FileName, u64, u64),
    /// Forgets what is cached of a file, so that the next reads come from the disk.
    Evict(FileName),
    /// Lists the files of a directory with their lengths. A missing directory is created.
    List(Dir),
    /// Durably preserves a file under the same name in `quorate-kept/<set>`, next to the file's directory. The original
    /// stays. If the set already contains the file, it is not replaced.
    Preserve {
        /// The file to preserve.
        file: FileName,
        /// The name of the set of preserved files, without a path separator.
        set: Arc<str>,
        /// The original is about to be modified, so a hard link is not enough.
        copy: bool,
    },
}

impl DiskOp {
    /// The maximum number of completed operations that a lane may hold back before it reports them.
    pub const HELD_BACK: usize = 16;

    /// Returns whether a lane must report the completion of this operation immediately: an fsync releases replies, a
    /// read triggers the next read, and a failure may stop the server. Other completions are reported together with
    /// later ones.
    #[must_use]
    pub const fn is_urgent(&self, failed: bool) -> bool {
        failed || matches!(self, Self::Fsync(_) | Self::ReadRange(..) | Self::Evict(_))
    }
}

/// The result of a successful disk operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskReply {
    /// The operation completed and returns no data.
    Done,
    /// The bytes that were read.
    Data(Bytes),
    /// The names and lengths of the files in a directory, in any order.
    Files(Vec<(String, u64)>),
}

/// The bytes of an [`Action::Send`]: either a range of the outbox's buffer or a shared buffer.
#[derive(Clone, Debug)]
pub enum Payload {
    /// A range of the outbox's buffer, which [`Outbox::bytes_of`] resolves.
    Inline(Range<usize>),
    /// A buffer that is shared with other connections or with the log.
    Shared(Bytes),
}

/// An action that the driver must perform.
#[derive(Clone, Debug)]
pub enum Action {
    /// Accept connections on this port. Repeating it is harmless.
    Listen(Port),
    /// Stop accepting connections on this port. Existing connections stay open.
    Unlisten(Port),
    /// Use new addresses for this port, which the active configuration has assigned. If the port is open, bind it
    /// again. Existing connections stay open.
    Rebind {
        /// The port whose address has changed.
        port: Port,
        /// The new `host:port`, or several separated by `|`. For the client port, a leading `;` means the TLS port, as
        /// in a server line, and an empty address closes the port.
        address: Arc<str>,
    },
    /// Open a connection, and report `LinkEvent::Opened` or `Closed`. The driver looks the host name up again for every
    /// attempt, and uses its last addresses while that fails.
    Connect {
        /// The id of the new connection.
        link: LinkId,
        /// The kind of port to connect to.
        port: Port,
        /// The `host:port` to connect to, as written in the configuration. Several addresses are separated by `|`; the
        /// driver dials all of them and keeps the first connection.
        address: Arc<str>,
    },
    /// Queue bytes on a connection, and report `LinkEvent::Drained` when they are written. Bytes sent before the
    /// connection is open are dropped.
    Send {
        /// The connection to send on.
        link: LinkId,
        /// The bytes to send.
        payload: Payload,
    },
    /// Close a connection after its queued bytes are written; the driver limits how long it waits. No further event
    /// follows for the connection.
    Close {
        /// The connection to close.
        link: LinkId,
        /// The reason for closing the connection, for logging.
        why: CloseReason,
    },
    /// Stop reading from a connection.
    Pause(LinkId),
    /// Resume reading from a paused connection.
    Resume(LinkId),
    /// Perform a disk operation, and report its result in an `Input::Disk` with the same id.
    Disk {
        /// The queue in which the operation runs.
        lane: Lane,
        /// The id of the disk operation.
        ticket: DiskOpId,
        /// The disk operation to perform.
        op: DiskOp,
    },
    /// Answer the four-letter word that a new client connection has sent, and then close the connection.
    FourLetter {
        /// The connection that sent the word. The core no longer tracks it.
        link: LinkId,
        /// The four-letter word.
        word: [u8; 4],
    },
    /// Perform a step of SASL authentication, which needs credentials, and report its result in an [`Input::Login`],
    /// immediately or later.
    Login(sasl::Step),
    /// Report an event to logs, metrics, simulator checks and diagrams.
    Event(Event),
    /// Stop the server, after a clean shutdown or a fatal error. No input is handled afterwards.
    Halt(Halt),
}

/// The reason why a server stops.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Halt {
    /// An operator requested a shutdown.
    Shutdown,
    /// A disk operation that the protocol relies on for durability has failed. Recovery at the next start determines
    /// what is on disk.
    Disk(String),
    /// The data directory is unusable. The message describes the problem and the remedy.
    BadData(String),
}

impl core::fmt::Display for Halt {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::Shutdown => "it was told to stop",
            Self::Disk(why) | Self::BadData(why) => why,
        })
    }
}

/// The current role of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum Role {
    /// The server is loading its state from disk.
    Recovering,
    /// The server is in a leader election (LOOKING).
    Looking,
    /// The server follows a leader (FOLLOWING), with or without a vote.
    Following,
    /// The server is the leader (LEADING).
    Leading,
    /// The server is an observer (OBSERVING).
    Observing,
    /// The server has no quorum and serves reads to clients that accept read-only mode.
    ReadOnly,
    /// The server runs without an ensemble.
    Standalone,
}

impl Role {
    /// Returns the name of the role as it appears in ZooKeeper's logs and in `srvr`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Recovering => "recovering",
            Self::Looking => "looking",
            Self::Following => "follower",
            Self::Leading => "leader",
            Self::Observing => "observer",
            Self::ReadOnly => "read-only",
            Self::Standalone => "standalone",
        }
    }
}

/// The way in which a leader syncs a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum SyncKind {
    /// The leader sends the transactions that the learner lacks.
    Diff,
    /// The learner truncates its log before it receives the missing transactions.
    Trunc,
    /// The leader sends a full snapshot.
    Snap,
}

/// How far the disk can be trusted after recovery (docs/disk-and-recovery.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum Health {
    /// The data on disk is complete.
    Intact,
    /// The disk has no history and no `initialize` file. The server counts towards a quorum only together with other
    /// empty servers.
    Empty,
    /// Recovery truncated a log tail above the watermark, and the server may have acknowledged those transactions.
    Doubtful,
    /// Durable data has been lost. Until a leader has synced it, the server counts only for a candidate that has at
    /// least as much as its log had, and only if it knows how much that was.
    Damaged,
}

/// An audit log entry: a change that a client made or attempted.
#[derive(Clone, PartialEq, Debug)]
pub struct AuditEntry {
    /// The session that issued the request.
    pub session: SessionId,
    /// The client's address, or `None` if the session had already ended.
    pub client: Option<SocketAddr>,
    /// The client's authenticated identities, as pairs of scheme and id.
    pub ids: Vec<(String, String)>,
    /// The opcode of the request.
    pub op: i32,
    /// The body of the request, without its header.
    pub body: Bytes,
    /// The paths that were created, in order. For a session that ended, these are the deleted ephemerals.
    pub paths: Vec<String>,
    /// The result of the request.
    pub err: ErrorCode,
}

/// An event in the core. Drivers log and count events, and the simulator checks them and shows them in diagrams.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The server has finished recovering its state from disk.
    Recovered {
        /// The newest zxid in the log and the snapshots.
        last_logged: Zxid,
        /// The zxid of the last transaction applied to the tree.
        applied: Zxid,
        /// The accepted epoch stored on disk.
        accepted_epoch: Epoch,
        /// The epoch of the last leader that this server has synced with.
        current_epoch: Epoch,
        /// How far the recovered data can be trusted.
        health: Health,
    },
    /// The role changed.
    RoleChanged {
        /// The new role.
        role: Role,
        /// The current epoch, or 0 during an election.
        epoch: Epoch,
    },
    /// An election round has begun, with this server's initial vote.
    ElectionStarted {
        /// The number of the election round (ZooKeeper's logical clock).
        round: i64,
        /// The last logged zxid that this server announced in its vote.
        zxid: Zxid,
        /// The current epoch that this server announced in its vote.
        epoch: Epoch,
    },
    /// A leader was elected as far as this server knows.
    Elected {
        /// The id of the elected server.
        leader: Sid,
        /// The time in ms since this server entered LOOKING.
        took_ms: Millis,
    },
    /// acceptedEpoch is durable.
    EpochAccepted(Epoch),
    /// currentEpoch is durable.
    EpochCurrent(Epoch),
    /// An ACKEPOCH for this epoch was sent.
    EpochAcked(Epoch),
    /// The leader has chosen how to sync a learner.
    SyncChosen {
        /// The id of the learner.
        learner: Sid,
        /// The kind of sync.
        kind: SyncKind,
        /// The learner's last zxid before the sync.
        from: Zxid,
        /// For TRUNC and SNAP, the zxid to truncate to or the zxid of the snapshot.
        to: Zxid,
    },
    /// This learner has acknowledged NEWLEADER, so its epoch and its history up to `last_logged` are durable.
    NewLeaderAcked {
        /// The epoch of the new leader.
        epoch: Epoch,
        /// The newest durable zxid.
        last_logged: Zxid,
    },
    /// A quorum has acknowledged this leader's NEWLEADER.
    Established {
        /// The epoch of the new leader.
        epoch: Epoch,
        /// The leader's newest zxid, which is the end of its initial history.
        last_logged: Zxid,
    },
    /// This learner has received UPTODATE and starts serving clients.
    UpToDate {
        /// The epoch of the leader.
        epoch: Epoch,
        /// The zxid of the last applied transaction.
        applied: Zxid,
    },
    /// This leader has proposed a transaction.
    Proposed {
        /// The transaction's id.
        zxid: Zxid,
        /// A hash of the transaction's header and body.
        hash: u64,
        /// The header, body and tree digest as logged and sent. The simulator checks every record against its model.
        record: Bytes,
    },
    /// A transaction was appended to the log; it may not be durable yet.
    Logged {
        /// The transaction's id.
        zxid: Zxid,
        /// A hash of the transaction's header and body.
        hash: u64,
    },
    /// Everything up to this zxid is fsynced in the log.
    Durable(Zxid),
    /// An ACK for this proposal was sent to the leader, or counted by the leader for itself.
    Acked(Zxid),
    /// The leader has committed this zxid.
    Decided(Zxid),
    /// A committed transaction was applied to the tree.
    Applied {
        /// The transaction's id.
        zxid: Zxid,
        /// A hash of the transaction's header and body.
        hash: u64,
        /// The tree digest after the transaction.
        digest: u64,
        /// Whether the tree digest was compared with the digest in the record. A mismatch is reported immediately as
        /// [`Event::DigestMismatch`]. Records of failed requests carry no digest, and transactions that a fuzzy
        /// snapshot may already contain are not compared.
        compared: bool,
    },
    /// The tree was replaced by a snapshot at this zxid.
    TreeReplaced {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The tree digest after loading the snapshot.
        digest: u64,
    },
    /// Log entries above this zxid were removed.
    Truncated(Zxid),
    /// A snapshot became durable.
    SnapshotTaken {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The size of the snapshot in bytes.
        bytes: u64,
        /// The time in ms from the start of serialisation until the file was renamed.
        took_ms: Millis,
    },
    /// A proposed configuration was appended to the log. The payload is its text.
    MembersProposed(Bytes),
    /// ZooKeeper proposed this configuration, and it is not in this server's log, so the driver must pass it at the
    /// next start ([`PeerConfig::proposed`](crate::config::PeerConfig::proposed)). `None` means that it is no longer
    /// needed.
    MembersInherited(Option<Bytes>),
    /// A new configuration has become active.
    MembersInForce {
        /// The version of the configuration.
        version: i64,
        /// The text of the configuration.
        text: Bytes,
    },
    /// The leader has expired a session.
    SessionExpired {
        /// The expired session.
        session: SessionId,
        /// The time in ms since the session was last active.
        idle_ms: Millis,
        /// The session timeout in ms.
        timeout_ms: Millis,
    },
    /// The digest in a record does not match the tree digest, which indicates divergence or a bug.
    DigestMismatch {
        /// The transaction after which the digests differ.
        zxid: Zxid,
        /// The tree digest that this server computed.
        ours: u64,
        /// The tree digest in the record.
        theirs: u64,
    },
    /// A write was answered, or a session ended and its ephemerals were deleted. This is reported only if `audit` is
    /// enabled.
    Audited(Box<AuditEntry>),
    /// A request took longer than the configuration's `slow_request_ms`.
    SlowRequest {
        /// The session that issued the request.
        session: SessionId,
        /// The client's address.
        client: SocketAddr,
        /// The opcode of the request, if known.
        op: Option<i32>,
        /// The time in ms from the arrival of the request until its reply.
        took_ms: Millis,
    },
    /// Authentication attempts from one address have failed. The first failure is reported immediately, and further
    /// failures once a minute.
    LoginRefused {
        /// The remote address of the latest attempt.
        remote: SocketAddr,
        /// The reason why the latest attempt failed.
        why: String,
        /// The number of failures since the last report.
        count: u64,
    },
    /// An fsync of the log took this many ms.
    FsyncTook(Millis),
    /// A connection was refused or closed for a reason that an operator should see.
    LinkClosed {
        /// The connection that was closed.
        link: LinkId,
        /// The remote address, if known.
        remote: Option<SocketAddr>,
        /// The id of the remote server, if known.
        sid: Option<Sid>,
        /// The reason why the connection was closed.
        why: CloseReason,
    },
    /// A warning for the operator.
    Warning(String),
    /// An error that requires action from the operator.
    Error(String),
    /// A leader that a quorum has confirmed lacks transactions that the learner knows to be committed. Both report it.
    Conflict {
        /// The id of the leader.
        leader: Sid,
        /// The id of the learner, which refuses to follow.
        learner: Sid,
    },
    /// A server that manages its own membership has taken a step.
    Join(JoinEvent),
    /// Client connections were kept through a leader change.
    ConnectionsKept {
        /// The number of connections.
        connections: usize,
        /// The number of writes and syncs that were sent again.
        resent: usize,
        /// The time in ms for which the connections were held.
        pause_ms: Millis,
    },
    /// Client connections were closed because a condition for keeping them failed.
    ConnectionsNotKept {
        /// The number of connections.
        connections: usize,
        /// The condition that failed.
        reason: Fallback,
    },
    /// The server made a poor choice because this knob is on.
    KnobUsed(Knob),
    /// This server asks the other voters whether they still follow a leader, which may be itself (docs/failover.md).
    /// For the first quarter of the timeout, a learner asks only its leader.
    PreVote {
        /// The id of the leader.
        leader: Sid,
        /// The epoch of the leader.
        epoch: Epoch,
        /// The time in ms for which the leader or its quorum may be silent.
        timeout_ms: Millis,
        /// The time in ms since the suspicion began. The question is repeated four times per timeout while it lasts.
        suspected_ms: Millis,
    },
    /// A quorum has given up this leader, so this server leaves its role.
    PreVoteWon(Sid),
    /// This leader has chosen its epoch, and offers it while it writes acceptedEpoch.
    EpochChosen(Epoch),
    /// Enough voters have accepted this leader's epoch, and it syncs them while it writes currentEpoch.
    EpochStarted(Epoch),
    /// This leader has begun to transfer leadership, because its log is this many ms behind the quorum.
    LeavesSlowDisk(Millis),
    /// This leader continues timers of its predecessor, which had only stalled (docs/failover.md).
    TimersResumed {
        /// The epoch of the predecessor.
        epoch: Epoch,
        /// The number of sessions whose earlier silence now counts.
        sessions: usize,
        /// The time of the next check for container and TTL znodes, in ms of the monotonic clock.
        next_check_ms: Millis,
    },
}

impl Event {
    /// Returns whether the server starts serving clients with this event: it leads a quorum, has synced with its
    /// leader, runs standalone, or has entered read-only mode. This is also true for a leader on which `leader_serves`
    /// is off.
    #[must_use]
    pub const fn begins_service(&self) -> bool {
        match self {
            Self::Established { .. } | Self::UpToDate { .. } => true,
            Self::RoleChanged { role, .. } => matches!(role, Role::Standalone | Role::ReadOnly),
            _ => false,
        }
    }
}
