//! What a leader has exchanged with one learner.

use std::collections::VecDeque;

use quorate_core::ids::{Epoch, LinkId, Millis, SessionId, Zxid};
use quorate_core::knob::Knob;
use quorate_core::lineage::Verdict;

use super::Phase;
use crate::check::zookeeper::SNAPSHOT_END;
use crate::judge::protocol::broadcast::Context;
use crate::judge::protocol::broadcast::handshake::LearnerInfo;
use crate::judge::protocol::packets::Packet;

/// The bytes of a packet besides its data.
pub(super) const PACKET_OVERHEAD: usize = 20;
/// The bytes above which a link is busy with [`Knob::TinyLearnerQueues`].
const TINY_LINK_BYTES: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Stage {
    /// FOLLOWERINFO or OBSERVERINFO has arrived in this input.
    Arrived,
    /// The leader lacks the learner's history, and waits for a quorum's confirmation before it says so.
    Rejected,
    /// The learner waits for the epoch.
    Admitted,
    /// LEADERINFO was sent.
    Offered,
    /// ACKEPOCH has arrived.
    Waiting,
    /// DIFF, TRUNC or SNAP was sent.
    Syncing,
    /// NEWLEADER was sent.
    Forwarding,
    /// The ACK of NEWLEADER has arrived.
    Acked,
    /// UPTODATE was sent.
    Up,
}

/// A `sync` request that has no response yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingSync {
    /// The number of the input that brought it.
    pub(super) input: u64,
    /// The zxid whose commit must precede the response.
    pub(super) after: Zxid,
    /// On an observer master: the lowest and the highest number that the request may have among the forwarded ones.
    pub(super) forwarded_as: (u64, u64),
}

/// A REVALIDATE that has no response yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingRevalidation {
    pub(super) session: SessionId,
    /// The number of the input that brought it.
    pub(super) input: u64,
    /// The last proposal and the last commit at that time.
    pub(super) history: (Zxid, Zxid),
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) id: LinkId,
    /// The index of the learner's server.
    pub(super) server: usize,
    pub(super) info: LearnerInfo,
    pub(super) accepted: Epoch,
    /// The number of the input that brought the learner's introduction.
    pub(super) arrived: u64,
    pub(super) is_observer: bool,
    pub(super) is_voter: bool,
    /// The verdict of the leader's lineage on the claim.
    pub(super) by_epochs: Option<Verdict>,
    /// Whether the leader has a reason to refuse the learner.
    pub(super) may_be_refused: bool,
    pub(super) stage: Stage,
    /// The zxid in ACKEPOCH.
    pub(super) peer_last: Zxid,
    /// Whether that zxid was older than the transactions in memory when it arrived.
    pub(super) is_below_window: bool,
    /// The zxid in LINEAGE.
    pub(super) lineage: Option<Zxid>,
    pub(super) is_in_snapshot: bool,
    /// The last transaction that the learner has or was sent.
    pub(super) proposed: Zxid,
    /// The last transaction that the learner was told to be committed.
    pub(super) committed: Zxid,
    /// Whether a proposal lacks this learner's ACK.
    pub(super) owes_ack: bool,
    /// The newest ACK that has arrived before the ACK of NEWLEADER.
    pub(super) early_ack: Zxid,
    /// The bytes that are queued on the link.
    pub(super) undrained: usize,
    /// Like `undrained`, but counted packet by packet, and without snapshots.
    pub(super) packet_bytes: usize,
    /// The bytes that were queued when the sync ended.
    pub(super) sync_bytes: usize,
    /// An upper bound on the bytes of the commits that the leader holds back.
    pub(super) withheld_bytes: usize,
    /// The last input in which commits that were held back may have been sent.
    pub(super) released: u64,
    /// Whether the link has been busy since the learner last had everything.
    pub(super) may_lag: bool,
    /// The input that sent each PING that has no echo yet.
    pub(super) pings: VecDeque<u64>,
    /// The input that sent the newest PING that has an echo.
    pub(super) echoed: u64,
    /// The input that sent UPTODATE.
    pub(super) up_since: u64,
    /// When it was sent.
    pub(super) up_ms: Millis,
    /// Whether the learner may not have been sent a periodic PING since.
    pub(super) is_fresh: bool,
    /// When the last PING was sent, or when PINGs became due.
    pub(super) pinged_ms: Millis,
    /// When the learner last sent bytes or consumed a backlog.
    pub(super) heard_ms: Millis,
    /// Like `heard_ms`, but without heartbeats.
    pub(super) advanced_ms: Millis,
    /// When the learner last waited for the leader's disk. That time does not count against it.
    pub(super) starved_ms: Millis,
    pub(super) syncs: VecDeque<PendingSync>,
    pub(super) revalidations: VecDeque<PendingRevalidation>,
    pub(super) knows_transferee: bool,
}

impl Link {
    pub(super) fn new(id: LinkId, server: usize, info: LearnerInfo, accepted: Epoch, cx: &Context<'_>) -> Self {
        Self {
            id,
            server,
            info,
            accepted,
            arrived: cx.replica.input.number,
            is_observer: false,
            is_voter: cx.peer.verifier().is_voter(info.sid),
            by_epochs: None,
            may_be_refused: false,
            stage: Stage::Arrived,
            peer_last: Zxid::ZERO,
            is_below_window: false,
            lineage: None,
            is_in_snapshot: false,
            proposed: Zxid::ZERO,
            committed: Zxid::ZERO,
            owes_ack: false,
            early_ack: Zxid::ZERO,
            undrained: 0,
            packet_bytes: 0,
            sync_bytes: 0,
            withheld_bytes: 0,
            released: 0,
            may_lag: false,
            pings: VecDeque::new(),
            echoed: 0,
            up_since: 0,
            up_ms: Millis::MIN,
            is_fresh: false,
            pinged_ms: cx.now,
            heard_ms: cx.now,
            advanced_ms: cx.now,
            starved_ms: cx.now,
            syncs: VecDeque::new(),
            revalidations: VecDeque::new(),
            knows_transferee: false,
        }
    }

    pub(super) const fn is_quorate(&self) -> bool {
        self.info.flags.is_some()
    }

    /// Returns whether the leader is reading its disk for this learner's sync.
    pub(super) fn is_fed(&self, phase: Phase) -> bool {
        self.stage == Stage::Syncing || (self.stage == Stage::Waiting && phase >= Phase::Syncing)
    }

    pub(super) const fn advance(&mut self, now: Millis) {
        (self.heard_ms, self.advanced_ms) = (now, now);
    }

    pub(super) fn on_bytes_sent(&mut self, bytes: &[u8], now: Millis) {
        if self.undrained == 0 && matches!(self.stage, Stage::Waiting | Stage::Syncing) {
            self.starved_ms = now;
        }
        self.undrained += bytes.len();
        if self.is_in_snapshot && bytes.ends_with(SNAPSHOT_END) {
            self.end_snapshot(now);
        }
    }

    pub(super) const fn end_snapshot(&mut self, now: Millis) {
        if self.is_in_snapshot {
            (self.is_in_snapshot, self.pinged_ms) = (false, now);
        }
    }

    pub(super) const fn count_packet(&mut self, packet: Packet<'_>) {
        self.packet_bytes += PACKET_OVERHEAD + packet.data.len();
    }

    pub(super) fn on_drained(&mut self, bytes: usize, phase: Phase, cx: &Context<'_>) {
        self.undrained = self.undrained.saturating_sub(bytes);
        self.packet_bytes = self.packet_bytes.saturating_sub(bytes);
        let ping_bytes = self.pings.len() * (PACKET_OVERHEAD + size_of::<[i32; 2]>());
        let is_congested = self.undrained > ping_bytes + cx.cfg.limits.learner_queue_bytes / 1024;
        if is_congested || self.is_fed(phase) {
            self.advance(cx.now);
        }
    }
}

/// Returns the number of queued bytes above which a link is busy.
pub(super) fn link_limit(cx: &Context<'_>) -> usize {
    let is_tiny = cx.replica.knobs.has(Knob::TinyLearnerQueues);
    (cx.cfg.limits.learner_queue_bytes / 16).min(if is_tiny { TINY_LINK_BYTES } else { usize::MAX })
}
