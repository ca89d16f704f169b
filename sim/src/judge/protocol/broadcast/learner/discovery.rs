//! A learner's introduction, and its acceptance of the leader's epoch (docs/protocol/quorum.md 4 and 19).

use quorate_core::event::Health;
use quorate_core::ids::{Epoch, Zxid};
use quorate_core::wire::packet::kind;

use super::{Learner, Stage};
use crate::judge::protocol::broadcast::handshake::{LeaderInfo, LearnerInfo, flag_if, leader_flag, learner_flag};
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

impl Learner {
    pub(super) fn on_learner_info(&mut self, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (status, sent, zxid) = (cx.peer.history_status(), LearnerInfo::read(packet.data), packet.zxid);
        let has_failover = cx.cfg.timing.failover_hold_ms > 0;
        let flags = learner_flag::HEARTBEATS
            | learner_flag::CLAIM
            | learner_flag::PASSWORDS
            | learner_flag::SAMPLES
            | flag_if(status.health == Health::Doubtful, learner_flag::DOUBTFUL)
            | flag_if(status.health == Health::Empty, learner_flag::EMPTY)
            | flag_if(status.health == Health::Damaged && cx.peer.damaged_log_end().is_some(), learner_flag::LOG_END)
            | flag_if(has_failover, learner_flag::CONTACT)
            | flag_if(cx.leader_timeout_ms() > 0, learner_flag::PRE_VOTE)
            | flag_if(has_failover && cx.cfg.observer_port.is_none(), learner_flag::AWAITS_MOVES);
        // The connections that it held at its election may have been closed since.
        let holds_any = cx.peer.front().is_holding() && cx.peer.front().connections().any(|c| c.session.is_some());
        let claims_hold = has_failover && sent.as_ref().is_some_and(|sent| sent.has(learner_flag::HOLDS));
        let flags = flags | flag_if(holds_any || claims_hold, learner_flag::HOLDS) | learner_flag::ADDRESS;
        let expected = (cx.cfg.sid, cx.cfg.ensemble.as_ref().map_or(0, |own| own.version), Some(flags));
        let holds = self.conn.stage == Stage::Connecting
            && zxid == Zxid::new(cx.replica.accepted, 0)
            && sent.is_some_and(|sent| (sent.sid, sent.config_version, sent.flags) == expected);
        require!(cx, LearnerInfo, holds, "it sends {sent:?} with {zxid} in place of {expected:?}");

        if let Some(claim) = sent.and_then(|sent| sent.claim) {
            let (committed, last) = (claim.committed.zxid, cx.peer.logged_zxid());
            let served = Some(cx.replica.applied).filter(|applied| cx.replica.has_served && applied.counter() > 0);
            // A server that has set its history aside claims the one that it waits for.
            let is_own = status.awaits.is_some() || cx.ledger.contains(last, committed) != Some(false);
            let holds =
                claim.logged.zxid == last && is_own && Some(committed) >= served && committed <= cx.ledger.committed;
            require!(cx, Claim, holds, "its log ends at {last}, it has served {served:?}, and it sends {claim:?}");
        }
        (self.health, self.is_observer) = (status.health, packet.kind == kind::OBSERVERINFO);
        (self.conn.stage, self.conn.heard_ms) = (Stage::Introduced, cx.now);
    }

    pub(super) fn on_leader_info(&mut self, packet: Packet<'_>, cx: &Context<'_>) {
        let (info, epoch) = (LeaderInfo::read(packet.data), packet.zxid.epoch());
        // ZooKeeper does not say whether it counts a follower.
        self.is_promoted |= info.has(leader_flag::VOTES) || (info.flags.is_none() && !self.is_observer);
        self.is_observer &= !self.is_promoted;
        // Only Quorate knows that it must not count a voter that may have lost the end of its log.
        self.wants_snapshot |= self.health == Health::Doubtful && info.flags.is_none();
        self.conn.is_counted = self.votes() && epoch > cx.replica.accepted;
        (self.conn.stage, self.conn.epoch, self.conn.info) = (Stage::Offered, epoch, info);
        self.conn.beat_ms = info.has(leader_flag::PINGS).then_some(cx.now + cx.cfg.timing.tick_ms / 2);
    }

    pub(super) fn on_ack_epoch(&mut self, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (epoch, accepted, is_counted) = (self.conn.epoch, cx.replica.accepted, self.conn.is_counted);
        require!(cx, StaleLeader, epoch >= accepted, "it has accepted epoch {accepted} and follows epoch {epoch}");
        let sent = packet.data.first_chunk().map(|current| Epoch::from(i32::from_be_bytes(*current)));
        let is_counted = is_counted && !(self.is_vote_unclear && sent == Some(-1));
        let expected = if is_counted { cx.replica.current } else { -1 };
        let holds = self.conn.stage == Stage::Offered && sent == Some(expected) && (!is_counted || accepted == epoch);
        require!(
            cx,
            AckEpoch,
            holds,
            "it has accepted {accepted} and answers epoch {epoch} with {sent:?}, not {expected}"
        );

        let (zxid, last) = (packet.zxid, cx.peer.logged_zxid());
        // An empty server needs a snapshot unless the election has shown that the leader is empty too.
        let may_ask = self.wants_snapshot || self.health == Health::Empty;
        let holds = if zxid == Zxid::NONE { may_ask } else { zxid == last && !self.wants_snapshot };
        require!(cx, SnapshotRequest, holds, "its log ends at {last}, and it reports {zxid}");
        (self.conn.stage, self.conn.received) = (Stage::Promised, last);
    }

    /// Checks that a learner which has not answered LEADERINFO is waiting for its disk.
    pub(super) fn settle_offer(&self, cx: &mut Context<'_>) {
        let (epoch, accepted) = (self.conn.epoch, cx.replica.accepted);
        require!(cx, StaleLeader, epoch >= accepted, "it has accepted epoch {accepted} and follows epoch {epoch}");
        require!(cx, AckEpoch, self.conn.is_counted && accepted < epoch, "it does not answer epoch {epoch}");
    }
}
