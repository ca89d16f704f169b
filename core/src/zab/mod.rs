//! ZooKeeper Atomic Broadcast (ZAB), the replication protocol (docs/protocol/quorum.md 4 to 6).
//!
//! After an election, the winner becomes a [`leader::Leader`]. Every other server becomes a [`learner::Learner`] (a
//! follower or an observer) and connects to the leader, which keeps one [`leader::handler::Handler`] per connection.
//! The protocol then runs in three phases:
//!
//! 1. **Discovery.** Each learner reports its accepted epoch in FOLLOWERINFO or OBSERVERINFO. Once a quorum has
//!    reported, the leader picks a higher epoch and sends it in LEADERINFO. A follower persists the new accepted epoch,
//!    which makes it reject all older leaders, and replies with ACKEPOCH, which carries its current epoch and last
//!    zxid.
//! 2. **Synchronisation.** The leader makes each learner's history equal to its own with DIFF, TRUNC or SNAP
//!    ([`sync`]), and then sends NEWLEADER. The learner persists the history, then the current epoch, and only then
//!    acknowledges. When a quorum has acknowledged, the leader is *established*: its initial history is committed, and
//!    it sends UPTODATE, after which learners serve clients.
//! 3. **Broadcast.** The leader sends each transaction as a PROPOSAL. A follower logs it and sends an ACK after the
//!    fsync. When a quorum has acknowledged, the leader sends COMMIT to followers and INFORM to observers. Commits
//!    happen in zxid order.
//!
//! Quorate is wire-compatible with ZooKeeper, so an ensemble may mix both. Quorate servers recognise each other by a
//! marker in the handshake, and only then use extensions such as the history check ([`crate::lineage`]) and leader
//! transfer.
//!
//! This module does no I/O. A role works on a [`Ctx`], queues actions in the outbox, and returns [`Effect`]s to the
//! `Peer` that owns it.

mod extensions;
pub mod history;
pub mod leader;
pub mod learner;
#[cfg(feature = "mutants")]
mod planted;
pub mod sync;

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::config::PeerConfig;
use crate::disk::Disk;
use crate::event::{Event, Outbox};
use crate::histogram::Histogram;
use crate::ids::{Epoch, LinkId, Now, SessionId, Sid, Zxid};
use crate::jute::Put;
use crate::mutant::plant;
use crate::quorum::Verifier;
use crate::request::QueuedRequest;
use crate::tree::DataTree;
use crate::wire::packet::{Packet, kind};
use crate::wire::records::Id;
use crate::wire::txnlog::Record;
pub(crate) use extensions::PasswordNews;
use history::History;

/// Neither end queues more on a quorum connection that holds this many bytes, because contact waits behind them.
const LINK_BYTES: usize = 256 << 10;

/// How a server relates to its own list of members when it becomes a leader or a learner.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    /// See [`extensions::FLAG_ADDRESS`].
    pub(crate) address: Option<u32>,
    /// Whether the server can have a quorum without most of its own list, which may thus be another ensemble.
    pub(crate) bypasses_list: bool,
    /// Whether the data directory has the members of another ensemble.
    pub(crate) has_foreign_disk: bool,
}

/// The server state that a leader or learner may use while it handles one input.
#[derive(Debug)]
pub struct Ctx<'a> {
    /// The time of this input.
    pub now: Now,
    /// The server's configuration.
    pub cfg: &'a PeerConfig,
    /// The quorum rules of the active configuration and, during a reconfiguration, of the proposed one.
    pub verifier: &'a mut Verifier,
    /// The transaction log, snapshots and epoch files.
    pub disk: &'a mut Disk,
    /// The data tree. A learner loads a received snapshot into it.
    pub tree: &'a mut DataTree,
    /// The recent transactions that are held in memory.
    pub history: &'a mut History,
    /// The queue of actions for the driver.
    pub out: &'a mut Outbox,
    /// The queue of work that the role leaves to the `Peer`.
    pub effects: &'a mut Effects,
}

/// A request or notification from a leader or learner to the `Peer`, which handles them in order.
#[derive(Clone, Debug)]
pub enum Effect {
    /// The server must leave its role and return to LOOKING, for the given reason.
    StepDown(&'static str),
    /// A quorum has acknowledged NEWLEADER. The leader's initial history is committed, and it may serve clients.
    Established,
    /// The learner has received UPTODATE and may serve clients.
    UpToDate,
    /// On a leader or an observer master: something may change the stage of session passwords.
    PasswordNews(PasswordNews),
    /// On a learner: the leader has sent the key and the stage of session passwords.
    Passwords(Bytes),
    /// On a leader: a learner has requested a leader transfer to the given server.
    HandOver(Sid),
    /// On a learner: the text of the leader's active configuration.
    Configuration(Bytes),
    /// On a learner: the text of a configuration that the leader sent with NEWLEADER, and that no transaction carries.
    ConfigurationOffered(Bytes),
    /// The new leader's epoch is known. From now on, election responses carry it.
    EpochKnown(Epoch),
    /// On a leader: the files on disk cannot bring a learner up to date, so the server must take a new snapshot.
    SnapshotWanted,
    /// On a leader: a learner has forwarded a client request. The request body is in [`Effects::arena`].
    Request(QueuedRequest),
    /// On a leader: a learner has sent REVALIDATE because a client is resuming its session there.
    Revalidate {
        /// The server that the client is connected to.
        from: Sid,
        /// The link on which the REVALIDATE arrived.
        link: LinkId,
        /// The session that the client is resuming.
        session: SessionId,
        /// The session timeout in ms.
        timeout: i32,
    },
    /// On a leader: a client has resumed a local session on the learner that owns the session.
    ResumedAtHome(LinkId, SessionId),
    /// On a leader: a learner reports activity on this session, which has the given timeout in ms.
    Touch(SessionId, i32),
    /// On a leader: the learner on this link has forwarded a `sync` request.
    LearnerSync(LinkId),
    /// On a leader: the `sync` request of the local client on this link has completed.
    SyncDone(LinkId),
    /// On a learner: the leader's response to a REVALIDATE. `None` means that the session is not valid. Otherwise, the
    /// session's proposals up to the given zxid came from its earlier connections.
    Revalidated(SessionId, Option<Zxid>),
    /// On a leader: a quorum has confirmed the leadership, so the result of this session revalidation may be sent.
    Resumed(leader::confirm::SyncOrigin),
    /// On a learner: the leader has acknowledged that this local session was resumed.
    Returned(SessionId),
    /// On a learner: the leader has responded to the oldest pending `sync` request.
    SyncReply,
    /// A leader lacks transactions that a learner has committed. This server is either that leader or that learner.
    Conflict(Conflict),
    /// On a leader: a quorum has confirmed the server's own `sync` with this number.
    OwnSyncDone(u64),
    /// On a leader: the leader of this epoch has only stalled, and sends a part of its timers.
    Timers(Epoch, Bytes),
}

/// A history conflict: a leader lacks transactions that a learner knows to be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Conflict {
    pub(crate) leader: Sid,
    pub(crate) leader_last: Zxid,
    pub(crate) learner: Sid,
    pub(crate) learner_last: Zxid,
    /// Whether the leader still had a quorum afterwards, which rules out a race between two elections.
    pub(crate) confirmed: bool,
    /// Whether the leader is of another ensemble, and the learner may have a quorum without it.
    pub(crate) is_foreign: bool,
}

/// The effects of one input and the bytes that they refer to. The `Peer` clears both before the next input.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Effects {
    /// The effects, in the order in which they occurred.
    #[serde(skip)]
    pub list: Vec<Effect>,
    /// The bodies of forwarded requests.
    #[serde(skip)]
    pub arena: Vec<u8>,
    /// The total number of quorum packets received, in any role. [`Effects::clear`] does not reset it.
    pub packets: u64,
    /// The totals of proposals and commits. [`Effects::clear`] does not reset them.
    #[serde(skip)]
    pub broadcast: BroadcastStats,
    /// The identities of the last forwarded request. The next request often has the same ones.
    #[serde(skip)]
    last_ids: Cache<Arc<[Id<'static>]>>,
}

/// Statistics of the broadcast phase. They are used only for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct BroadcastStats {
    /// The number of transactions that this server has proposed as a leader.
    pub proposals: u64,
    /// The number of transactions that this server has committed as a leader.
    pub commits: u64,
    /// The number of PROPOSAL packets that this server has received as a learner.
    pub proposals_received: u64,
    /// The number of COMMIT and INFORM packets that this server has received as a learner.
    pub commits_received: u64,
    /// The time in ms from a proposal until a quorum has acknowledged it, measured on the leader.
    pub quorum_ack: Histogram,
}

/// Counts of the packets between a leader and one learner, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PacketCounts {
    /// The number of packets received from the learner.
    pub received: u64,
    /// The number of received packets that were forwarded client requests.
    pub requests: u64,
    /// The number of packets queued for the learner.
    pub sent: u64,
}

impl Effects {
    /// Returns a shared copy of the identities of a forwarded request.
    fn share_ids(&mut self, ids: &[Id<'_>]) -> Arc<[Id<'static>]> {
        if self.last_ids[..] != *ids {
            *self.last_ids = ids.iter().cloned().map(Id::into_owned).collect();
        }
        Arc::clone(&self.last_ids)
    }
    /// Appends an effect.
    pub fn push(&mut self, effect: Effect) {
        self.list.push(effect);
    }
    /// Discards all effects, after the `Peer` has handled them.
    pub fn clear(&mut self) {
        self.list.clear();
        self.arena.clear();
    }
}

/// Appends a record to the transaction log.
fn log(record: &Record, cfg: &PeerConfig, disk: &mut Disk, out: &mut Outbox) {
    plant!(cfg.mutants, ErrorTxnsAreNotLogged => if planted::is_error(record) { return });
    report_logged(record, cfg, out);
    disk.append_slice(record.zxid, &record.payload);
}

/// Reports that a record has entered the log.
#[inline]
fn report_logged(record: &Record, cfg: &PeerConfig, out: &mut Outbox) {
    if cfg.trace {
        out.event(Event::Logged { zxid: record.zxid, hash: payload_hash(&record.payload) });
    }
    if cfg.features.reconfig
        && let Some(text) = record.members()
    {
        out.event(Event::MembersProposed(text));
    }
}

/// Returns whether so much waits for the log or for a snapshot that this server must take no more for now. Unless
/// memory is scarce, the log has room for all that clients may have in flight, so it is behind only if commits do not
/// need this server's disk.
fn disk_is_behind(ctx: &Ctx<'_>) -> bool {
    ctx.disk.snapshot_holds_writes() || (ctx.disk.has_log_backlog() && ctx.history.is_backlog_full(&ctx.cfg.limits))
}

/// Payloads up to this many bytes are copied into the outbox, larger ones are shared.
const COPY_MAX: usize = 4096;

/// Sends a packet that carries a transaction. Returns the number of bytes queued.
pub(crate) fn send_record(out: &mut Outbox, link: LinkId, packet_kind: i32, record: &Record) -> usize {
    if record.payload.len() <= COPY_MAX {
        return send_packet(out, link, packet_kind, record.zxid, Some(&record.payload));
    }
    let head = out.send_with(link, |buf| {
        buf.put_i32(packet_kind);
        buf.put_i64(record.zxid.0);
        buf.put_len(record.payload.len());
    });
    out.send_shared(link, record.payload.clone());
    let end = out.send_with(link, |buf| buf.put_i32(-1));
    head + record.payload.len() + end
}

/// Sends a packet. Returns the number of bytes queued.
pub(crate) fn send_packet(out: &mut Outbox, link: LinkId, packet_kind: i32, zxid: Zxid, data: Option<&[u8]>) -> usize {
    out.send_with(link, |buf| Packet::new(packet_kind, zxid, data).encode(buf))
}

/// Sends the PROPOSAL and the COMMIT of one committed transaction. Returns the number of bytes queued.
pub(crate) fn send_proposal_and_commit(out: &mut Outbox, link: LinkId, record: &Record) -> usize {
    send_record(out, link, kind::PROPOSAL, record) + send_packet(out, link, kind::COMMIT, record.zxid, None)
}

/// Returns a stable hash of a transaction's header and body, for checks that compare histories.
#[must_use]
pub fn payload_hash(payload: &Bytes) -> u64 {
    crc32fast::hash(payload).into()
}

/// Returns the maximum size in bytes of a quorum packet's data: the largest transaction that a client request can
/// produce, plus its header.
pub(crate) fn packet_max(cfg: &PeerConfig) -> usize {
    cfg.limits.frame_max + cfg.limits.frame_extra + 4096
}
