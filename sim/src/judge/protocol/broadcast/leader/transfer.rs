//! Leader transfer (docs/protocol/quorum.md 12). The rules of membership cover a leader that a reconfiguration deposes.

use quorate_core::ids::{Millis, Sid, Zxid};

use super::link::{Link, Stage};
use super::{Leader, News, Phase};
use crate::judge::protocol::broadcast::handshake::server_of;
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

/// The time limit of a transfer in ms, or one tick if that is shorter.
const MAX_TRANSFER_MS: Millis = 2000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    /// The follower that the request names.
    to: Option<Sid>,
    /// The number of the input in which the transfer began.
    input: u64,
    /// Until when the leader waits for silent followers.
    waits_until: Millis,
    deadline: Millis,
    /// Whether the next leader may be designated by a reconfiguration, or by a request that the monitor missed.
    may_be_designated: bool,
    /// The server that TRANSFEREE has named.
    named: Option<Sid>,
}

impl Transfer {
    /// Returns whether the follower is sure to have responded, and to have been sent everything.
    fn has_response_of(&self, link: &Link) -> bool {
        link.up_since < self.input && link.echoed >= self.input && link.pings.is_empty() && !link.may_lag
    }
}

impl Leader {
    /// Returns the followers that could lead next.
    fn candidates(&self) -> impl Iterator<Item = &Link> {
        let followers = self.links.iter().filter(|link| link.stage == Stage::Up && !link.is_observer);
        followers.filter(|link| self.quorums.weight(link.server) > Some(0))
    }

    pub(super) fn settle_transfer(&mut self, news: &News, cx: &mut Context<'_>) {
        if self.transfer.is_none() {
            return self.settle_transfer_start(news, cx);
        }
        let is_activating = self.is_activating();
        self.transfer.iter_mut().for_each(|transfer| transfer.may_be_designated |= is_activating);
        let Some(transfer) = self.transfer.filter(|transfer| !transfer.may_be_designated) else { return };
        if !cx.replica.input.runs_timers {
            return;
        }
        require!(cx, TransferEnd, cx.now < transfer.deadline, "it continues a transfer beyond its time limit");
        let is_ready = cx.replica.applied == self.last
            && self.links.iter().all(|link| !link.owes_ack)
            && self.candidates().next().is_some()
            && self.candidates().all(|link| transfer.has_response_of(link));
        require!(cx, TransferEnd, !is_ready, "it continues a transfer although every follower is ready");
    }

    fn settle_transfer_start(&mut self, news: &News, cx: &mut Context<'_>) {
        let (requests, is_leaving) = (&news.transfer_requests, cx.peer.is_transferring_leadership());
        if !is_leaving && requests.is_empty() {
            return;
        }
        let has_match = |to: Option<Sid>| self.candidates().any(|link| to.is_none_or(|to| to == link.info.sid));
        let honoured = requests.iter().copied().find(|to| self.phase == Phase::Established && has_match(*to));
        // The followers at the time of the request are unknown if the same input has changed them.
        let may_be_designated = self.is_activating() || news.changes_voters;
        let has_own_reason =
            may_be_designated || news.leaves_slow_disk || cx.replica.is_stopping || !self.quorums.is_voter(cx.n);
        let holds =
            if is_leaving { honoured.is_some() || has_own_reason } else { honoured.is_none() || news.changes_voters };
        require!(cx, TransferStart, holds, "the requests are {requests:?}; transfer started: {is_leaving}");
        let (to, limit) = (honoured.flatten(), cx.cfg.timing.tick_ms.min(MAX_TRANSFER_MS));
        let wait = if to.is_some() { limit / 2 } else { cx.cfg.timing.min_notification_ms.min(limit / 2) };
        self.transfer = is_leaving.then_some(Transfer {
            to,
            input: cx.replica.input.number,
            waits_until: cx.now + wait,
            deadline: cx.now + limit,
            may_be_designated,
            named: None,
        });
    }

    pub(super) fn on_transferee(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let named = server_of(packet);
        self.links[i].knows_transferee = true;
        let is_right = match self.transfer {
            Some(Transfer { named: earlier @ Some(_), .. }) => named == earlier,
            Some(transfer) => named.is_some_and(|named| self.may_name(named, &transfer, packet.zxid, cx)),
            None => false,
        };
        let requested = self.transfer.and_then(|transfer| transfer.to);
        require!(cx, TransferChoice, is_right, "it names {named:?} after a request for {requested:?}");
        self.transfer.iter_mut().for_each(|transfer| transfer.named = named);
    }

    fn may_name(&self, named: Sid, transfer: &Transfer, zxid: Zxid, cx: &Context<'_>) -> bool {
        let Some(link) = self.candidates().find(|link| link.info.sid == named) else { return false };
        let waits = cx.now < transfer.waits_until && !transfer.may_be_designated;
        // ZooKeeper drops the proposals that it has not logged when its leader disconnects.
        let awaits_ack = waits && self.links.iter().any(|other| other.owes_ack && !other.is_quorate());
        let is_done = zxid == self.last && cx.replica.applied == self.last && !awaits_ack;
        let rank = |link: &Link| (link.owes_ack, !link.is_quorate());
        let is_better = |other: &&Link| Some(other.info.sid) == transfer.to || rank(other) < rank(link);
        let is_best = transfer.may_be_designated
            || Some(named) == transfer.to
            || !self.candidates().filter(is_better).any(|other| waits || transfer.has_response_of(other));
        is_done && link.echoed >= transfer.input && self.has_proposals(link) && is_best
    }

    /// Checks a step-down that ends a transfer. Returns whether the transfer is a reason for it.
    pub(super) fn check_transfer_end(&self, cx: &mut Context<'_>) -> bool {
        let is_reconfigured = self.reconfigs.last().is_some_and(|zxid| *zxid <= self.committed);
        let Some(transfer) = self.transfer else {
            // The commit and the activation of a reconfiguration may fall into one input.
            return is_reconfigured && self.news.changes_voters;
        };
        let mut audience = self.links.iter().filter(|link| link.stage == Stage::Up && link.is_quorate()).peekable();
        let is_visible = audience.peek().is_some();
        if transfer.named.is_some() {
            require!(cx, TransferEnd, audience.all(|link| link.knows_transferee), "it does not tell every learner");
        }
        let may_be_designated = transfer.may_be_designated || (is_reconfigured && self.news.changes_voters);
        transfer.named.is_some() || !is_visible || may_be_designated || cx.now >= transfer.deadline
    }
}
