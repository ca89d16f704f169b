//! The leader's state for one learner connection, like ZooKeeper's `LearnerHandler`: protocol stage, send queue and
//! liveness.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::heartbeats::Liveness;
use crate::config::PeerConfig;
use crate::disk::ReaderId;
use crate::error::Timeout;
use crate::event::Outbox;
use crate::histogram::Histogram;
use crate::ids::{Epoch, LinkId, Millis, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::lineage::Verdict;
use crate::mutant::plant;
use crate::wire::inbuf::InBuf;
use crate::wire::packet::{Packet, activation, kind};
use crate::wire::txnlog::Record;
use crate::zab::extensions::decode_observer_id;
use crate::zab::leader::confirmed_contact::Readings;
use crate::zab::leader::lag::Lag;
use crate::zab::leader::rounds::Echoes;
use crate::zab::{PacketCounts, send_packet, send_proposal_and_commit, send_record};

/// The largest packet data, in bytes, that is copied for each learner. Larger data is shared.
const COPY_MAX: usize = 1024;
/// A send queue that is longer than its limit divided by this number indicates a congested network.
const CONGESTION_DIVISOR: usize = 1024;
/// The size in bytes of a PING that announces the timeout.
const PING_BYTES: usize = 28;

/// The file that the leader is reading in order to sync a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SyncSource {
    /// The leader is searching its log on disk for the learner's last zxid.
    Probe(ReaderId),
    /// The leader is sending the finished snapshot file with this zxid.
    Snapshot(ReaderId, Zxid),
    /// The leader is sending transactions from its log on disk.
    Log(ReaderId),
}

/// The protocol stage of a learner connection, as the leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Stage {
    /// The leader is waiting for FOLLOWERINFO or OBSERVERINFO.
    Info,
    /// The leader has not yet chosen and persisted the new epoch.
    EpochPending,
    /// The leader has sent LEADERINFO and is waiting for ACKEPOCH.
    AckEpoch,
    /// The learner has sent ACKEPOCH and waits until a quorum has done so.
    Waiting,
    /// The leader is syncing the learner from a file on disk.
    Feeding(SyncSource),
    /// The leader has queued NEWLEADER and now forwards new proposals.
    Forwarding,
    /// The learner has acknowledged NEWLEADER, but the leader is not established yet.
    Acked,
    /// The leader has queued UPTODATE.
    Up,
}

/// The leader's state for one learner connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Handler {
    /// The link to the learner.
    pub link: LinkId,
    /// The learner's address.
    #[serde(with = "crate::address")]
    pub remote: SocketAddr,
    /// Received bytes that do not form a complete packet yet.
    pub inbuf: InBuf,
    /// The learner's server id, once it has identified itself.
    pub sid: Option<Sid>,
    /// Whether the leader treats the learner as an observer.
    pub observer: bool,
    /// Whether the learner is a Quorate server, which it shows by a marker after its `LearnerInfo`.
    pub ours: bool,
    /// Whether the learner sends heartbeat PINGs until UPTODATE, even while its disk is busy.
    pub beats: bool,
    /// Whether the learner can check secret session passwords.
    pub(crate) checks_passwords: bool,
    /// Whether the learner reported its health as `Doubtful`: it may have lost the end of its log.
    pub doubtful: bool,
    /// Whether the learner reported its health as `Empty`: it has no history and may have lost its data.
    pub empty: bool,
    /// The newest epoch and zxid that the learner can have acknowledged, if it is damaged and knows them.
    pub(crate) damaged_log_end: Option<(Epoch, Zxid)>,
    /// The checksum of the address in the learner's own file, if it has stated that.
    pub(crate) address: Option<u32>,
    /// Whether the rejected learner is of another ensemble, which may need its vote.
    pub(crate) is_foreign: bool,
    /// Whether this leader has the learner's committed transactions; `None` if the learner sent no claim.
    pub(crate) verdict: Option<Verdict>,
    /// Whether the epochs alone would have proved the claim; `None` if the learner sent no samples.
    pub(crate) shares_epoch: Option<bool>,
    /// The learner's id and last zxid, if it was rejected because this leader lacks its committed transactions.
    pub(crate) rejected: Option<(Sid, Zxid)>,
    /// The end of the learner's log according to its claim, which it sends even if it asks for a snapshot.
    pub(crate) claimed: Zxid,
    /// The protocol stage of this connection.
    pub stage: Stage,
    /// The learner's last logged zxid, from ACKEPOCH.
    pub peer_last: Zxid,
    /// The learner's accepted epoch, from FOLLOWERINFO or OBSERVERINFO.
    pub accepted: Epoch,
    /// Whether the learner had already accepted this epoch, possibly from another leader. If so, its ACKEPOCH does not
    /// count.
    pub(crate) promised_before: bool,
    /// When the learner last showed that it is alive, by sending a packet or by draining a backlog.
    pub heard_ms: Millis,
    /// Whether the learner sends its clock reading in each echo, and expects it back in CONTACT.
    pub(super) confirms_contact: bool,
    /// Whether the learner delays the requests of a resumed session until its move record is committed.
    pub(super) awaits_moves: bool,
    /// Whether the learner holds client connections, which a snapshot would close.
    pub(super) holds_clients: bool,
    pub(super) echoes: Echoes,
    pub(super) readings: Readings,
    pub(super) liveness: Liveness,
    /// When the learner last made progress. Unlike `heard_ms`, this ignores heartbeat PINGs.
    pub advanced_ms: Millis,
    /// Where the leader has stopped queueing transactions, if the link was busy.
    pub(super) lag: Option<Lag>,
    /// The number of bytes that are queued on the link and not yet sent.
    pub undrained: usize,
    /// An upper bound on the queued bytes that belong to the initial sync. They are queued all at once and do not count
    /// against the queue limit.
    pub(crate) handed: usize,
    /// The last zxid that was queued as part of the sync.
    pub sent: Zxid,
    /// COMMIT and INFORM packets that are held back between NEWLEADER and UPTODATE, because they crash ZooKeeper 3.8
    /// learners (ZOOKEEPER-4394).
    pub held: Vec<u8>,
    /// Pending `sync` requests, oldest first. Each entry has the last proposed zxid at its arrival, and the COMMIT and
    /// INFORM packets that must not overtake its response. Quorate learners need this ordering only if they serve
    /// ZooKeeper observers.
    syncs: VecDeque<(Zxid, Vec<u8>)>,
    /// The number of pending `sync` requests that commits may overtake. They are older than those in `syncs`.
    unordered_syncs: usize,
    /// Whether the learner is an observer master that has forwarded a `sync` from a ZooKeeper observer.
    pub(crate) relays_java_syncs: bool,
    /// The newest proposal that the learner has not acknowledged; zero if there is none.
    pub(crate) unacknowledged: Zxid,
    /// The newest proposal that a non-Quorate learner has not acknowledged; zero if there is none.
    pub(crate) owes: Zxid,
    /// ACKs of proposals that arrived before the ACK of NEWLEADER (ZOOKEEPER-4685).
    pub early_acks: Vec<Zxid>,
    /// The number of PINGs queued since UPTODATE, and the number of echoes received.
    pub pings: (u64, u64),
    /// Whether [`TinyLearnerQueues`](crate::knob::Knob::TinyLearnerQueues) is on.
    pub(super) has_tiny_queue: bool,
    /// Whether the leader has closed the link, so that this handler is about to be dropped.
    pub closed: bool,
    /// The packet counts that the `observers` admin command reports.
    #[serde(skip)]
    pub packets: PacketCounts,
    /// The latency in ms of the learner's ACKs. ACKs that arrive after the commit are not included.
    #[serde(skip)]
    pub acks: Histogram,
}

impl Handler {
    /// Creates the handler for a newly accepted connection.
    #[must_use]
    pub fn new(link: LinkId, remote: SocketAddr, now: Millis) -> Self {
        Self {
            link,
            remote,
            inbuf: InBuf::default(),
            sid: None,
            observer: false,
            ours: false,
            beats: false,
            doubtful: false,
            empty: false,
            damaged_log_end: None,
            address: None,
            is_foreign: false,
            verdict: None,
            shares_epoch: None,
            checks_passwords: false,
            rejected: None,
            claimed: Zxid::ZERO,
            stage: Stage::Info,
            peer_last: Zxid::ZERO,
            accepted: 0,
            promised_before: false,
            heard_ms: now,
            confirms_contact: false,
            awaits_moves: false,
            holds_clients: false,
            echoes: Echoes::default(),
            readings: Readings::default(),
            liveness: Liveness::default(),
            advanced_ms: now,
            lag: None,
            undrained: 0,
            handed: 0,
            sent: Zxid::ZERO,
            held: Vec::new(),
            syncs: VecDeque::new(),
            unordered_syncs: 0,
            relays_java_syncs: false,
            unacknowledged: Zxid::ZERO,
            owes: Zxid::ZERO,
            early_acks: Vec::new(),
            pings: (0, 0),
            has_tiny_queue: false,
            closed: false,
            packets: PacketCounts::default(),
            acks: Histogram::NONE,
        }
    }

    /// Returns the server whose client sent a forwarded request. A Quorate observer master encodes the observer's id in
    /// the packet's `zxid`.
    #[must_use]
    pub(crate) fn speaks_for(&self, zxid: Zxid) -> Sid {
        let observer = if self.ours { decode_observer_id(zxid) } else { None };
        observer.or(self.sid).expect("a synced learner has identified itself")
    }

    /// Records that the learner made progress: it sent something other than a heartbeat, or it consumed queued data.
    pub(crate) fn advances(&mut self, now: Millis) {
        self.heard_ms = now;
        self.advanced_ms = now;
    }

    /// Returns the reason to disconnect the learner if it has been silent for too long or its sync has stalled.
    #[must_use]
    pub fn is_silent(&self, now: Millis, cfg: &PeerConfig) -> Option<Timeout> {
        let timing = &cfg.timing;
        let (init, sync) = (timing.tick_ms * timing.init_limit, timing.tick_ms * timing.sync_limit);
        let pings_expected =
            self.stage == Stage::Up || (self.beats && !matches!(self.stage, Stage::Info | Stage::EpochPending));
        plant!(cfg.mutants, SilentLearnersHaveInitLimit => let pings_expected = self.stage == Stage::Up);
        if now - self.heard_ms > if pings_expected { sync } else { init } {
            return Some(Timeout::SilentLearner);
        }
        (self.stage != Stage::Up && now - self.advanced_ms > init)
            .then_some(Timeout::Other("the learner did not sync within initLimit"))
    }

    /// Returns whether the leader forwards new proposals and commits to this learner.
    #[must_use]
    pub fn forwarding(&self) -> bool {
        matches!(self.stage, Stage::Forwarding | Stage::Acked | Stage::Up)
    }

    /// Returns whether the learner has acknowledged NEWLEADER, and so has the leader's history on disk.
    #[must_use]
    pub fn synced(&self) -> bool {
        matches!(self.stage, Stage::Acked | Stage::Up)
    }

    /// Returns the reader of the file from which the learner is being served.
    pub(super) fn reader(&self) -> Option<ReaderId> {
        match self.stage {
            Stage::Feeding(SyncSource::Probe(r) | SyncSource::Snapshot(r, _) | SyncSource::Log(r)) => Some(r),
            _ => self.lag.as_ref()?.reader,
        }
    }

    /// Queues a packet.
    pub fn send(&mut self, out: &mut Outbox, packet_kind: i32, zxid: Zxid, data: Option<&[u8]>) {
        self.packets.sent += 1;
        self.undrained += send_packet(out, self.link, packet_kind, zxid, data);
    }

    /// Queues a packet that may go to thousands of learners, without copying large data for each.
    pub fn send_shared(&mut self, out: &mut Outbox, packet_kind: i32, zxid: Zxid, data: &Bytes) {
        if data.len() <= COPY_MAX {
            return self.send(out, packet_kind, zxid, Some(data));
        }
        self.packets.sent += 1;
        let packet = Packet::new(packet_kind, zxid, Some(data));
        let head = out.send_with(self.link, |buf| packet.encode_head(buf));
        out.send_shared(self.link, data.clone());
        let tail = out.send_with(self.link, |buf| packet.encode_tail(buf));
        self.undrained += head + data.len() + tail;
    }

    /// Queues the PROPOSAL and the COMMIT of a transaction during the sync.
    pub(crate) fn send_history(&mut self, out: &mut Outbox, record: &Record) {
        debug_assert!(record.zxid > self.sent, "the sync sends each transaction once and in order");
        self.packets.sent += 2;
        self.undrained += send_proposal_and_commit(out, self.link, record);
        self.sent = record.zxid;
    }

    /// Queues a PROPOSAL for a follower. An observer receives the transaction only when it commits.
    pub fn propose(&mut self, out: &mut Outbox, record: &Record) {
        if !self.observer {
            self.packets.sent += 1;
            self.owes = if self.ours { Zxid::ZERO } else { record.zxid };
            self.unacknowledged = record.zxid;
            self.undrained += send_record(out, self.link, kind::PROPOSAL, record);
        }
    }

    /// Returns the number of bytes that wait to be sent to this learner, including packets that are held back.
    #[must_use]
    pub fn queued(&self) -> usize {
        let kept = self.lag.as_ref().map_or(0, |lag| lag.kept_bytes);
        self.undrained + kept + self.held.len() + self.syncs.iter().map(|(_, held)| held.len()).sum::<usize>()
    }

    /// Records that `bytes` bytes were sent. If a backlog remains, the network is the bottleneck, and the drained bytes
    /// prove that the learner is reading. Unanswered PINGs are no backlog, or they could keep a mute learner for ever.
    pub fn drained(&mut self, bytes: usize, now: Millis, cfg: &PeerConfig) {
        self.undrained = self.undrained.saturating_sub(bytes);
        let backlog = self.undrained.saturating_sub(PING_BYTES * self.echoes.awaited.len());
        if backlog > cfg.limits.learner_queue_bytes / CONGESTION_DIVISOR {
            self.advances(now);
        }
    }

    /// Records a forwarded `sync` that arrived while `last_proposed` was the newest proposal.
    ///
    /// A ZooKeeper learner keeps its clients' syncs and writes in one queue. If it receives a COMMIT whose request is
    /// not at the head, it assumes that the request came from another server, and never answers that request or any
    /// later one (docs/protocol/quorum.md 6). Quorate delays the SYNC response for a round of PINGs, so it must also
    /// hold back the commits of later proposals. An observer master relays packets in the order of arrival, so it needs
    /// the same ordering for its ZooKeeper observers.
    pub(crate) fn sync_arrived(&mut self, last_proposed: Zxid) {
        if !self.ours || self.relays_java_syncs {
            self.syncs.push_back((last_proposed, Vec::new()));
        } else {
            self.unordered_syncs += 1;
        }
    }

    /// Queues the response to the oldest pending `sync`, followed by the commits that were held back for it.
    pub(crate) fn sync_done(&mut self, out: &mut Outbox) {
        self.send(out, kind::SYNC, Zxid::ZERO, None);
        if self.unordered_syncs > 0 {
            self.unordered_syncs -= 1;
        } else if let Some((_, held)) = self.syncs.pop_front()
            && !held.is_empty()
        {
            self.undrained += held.len();
            out.send(self.link, &held);
        }
    }

    /// Queues the COMMIT or INFORM for a transaction, or holds it back until UPTODATE or an earlier `sync` response is
    /// sent.
    pub(crate) fn queue_commit(&mut self, out: &mut Outbox, record: &Record) {
        let (packet_kind, data) =
            if self.observer { (kind::INFORM, Some(&record.payload[..])) } else { (kind::COMMIT, None) };
        self.packets.sent += 1;
        let behind = self.syncs.iter_mut().rev().find(|(last_proposed, _)| *last_proposed < record.zxid);
        if let Some((_, held)) = behind {
            Packet::new(packet_kind, record.zxid, data).encode(held);
        } else if self.stage == Stage::Up {
            self.undrained += match data {
                Some(_) => send_record(out, self.link, packet_kind, record),
                None => send_packet(out, self.link, packet_kind, record.zxid, None),
            };
        } else {
            Packet::new(packet_kind, record.zxid, data).encode(&mut self.held);
        }
    }

    /// Like [`Handler::queue_commit`], for a reconfiguration. `leader` is the leader of the new configuration.
    pub fn activate(&mut self, out: &mut Outbox, record: &Record, leader: Sid) {
        let (packet_kind, data) = if self.observer {
            (kind::INFORM_AND_ACTIVATE, activation(leader, &record.payload))
        } else {
            (kind::COMMIT_AND_ACTIVATE, activation(leader, &[]))
        };
        self.packets.sent += 1;
        let behind = self.syncs.iter_mut().rev().find(|(last_proposed, _)| *last_proposed < record.zxid);
        let held = match behind {
            Some((_, held)) => held,
            None if self.stage == Stage::Up => {
                self.undrained += send_packet(out, self.link, packet_kind, record.zxid, Some(&data));
                return;
            }
            None => &mut self.held,
        };
        Packet::new(packet_kind, record.zxid, Some(&data)).encode(held);
    }

    /// Queues UPTODATE, followed by the commits that were held back for it.
    pub(crate) fn up_to_date(&mut self, out: &mut Outbox) {
        assert_eq!(self.stage, Stage::Acked, "UPTODATE follows ACK(NEWLEADER)");
        self.stage = Stage::Up;
        self.pings = (0, 0);
        self.send(out, kind::UPTODATE, Zxid::NONE, None);
        let held = core::mem::take(&mut self.held);
        self.undrained += held.len();
        out.send(self.link, &held);
    }

    /// Queues a PING that belongs to no round.
    pub fn ping(&mut self, out: &mut Outbox, last_proposed: Zxid) {
        self.pings.0 += 1;
        self.send(out, kind::PING, last_proposed, None);
    }
}

/// The self-check.
impl Handler {
    /// Returns the number of forwarded `sync` requests whose response has not been queued.
    pub(super) fn pending_syncs(&self) -> usize {
        self.syncs.len() + self.unordered_syncs
    }

    pub(super) fn check_invariants(&self) -> Checked {
        invariant!(
            self.sid.is_some() == (self.stage != Stage::Info && self.rejected.is_none()),
            "exactly the admitted learners have an id"
        );
        invariant!(self.sid.is_none() || self.verdict != Some(Verdict::Missing), "a conflict admits no learner");
        invariant!(self.advanced_ms <= self.heard_ms, "progress shows that a learner is alive");
        invariant!(
            self.held.is_empty() || matches!(self.stage, Stage::Forwarding | Stage::Acked),
            "commits are held back for UPTODATE only after NEWLEADER"
        );
        invariant!(
            self.early_acks.is_empty() || self.stage == Stage::Forwarding,
            "early ACKs count with the ACK of NEWLEADER"
        );
        self.check_rounds()?;
        invariant!(
            self.owes == if self.ours { Zxid::ZERO } else { self.unacknowledged },
            "only a ZooKeeper follower owes its newest ACK"
        );
        invariant!(!self.observer || self.unacknowledged == Zxid::ZERO, "an observer gets no proposals");
        invariant!(self.lag.is_none() || self.forwarding(), "only a learner that has been sent NEWLEADER lags");
        self.lag.as_ref().map_or(Ok(()), Lag::check_invariants)
    }
}
