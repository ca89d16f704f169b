//! Leader transfer: changing the leader without an election, after a reconfiguration, at an operator's request, or
//! before a shutdown.
//!
//! The leader stops proposing, commits its outstanding proposals, and names the next leader. No ACK arrives late, no
//! log is truncated, and clients wait for only a round trip. The leader sends a PING when the transfer begins and names
//! only a follower that has responded to it, because learners would wait for a dead transferee much longer than an
//! election takes.

use serde::{Deserialize, Serialize};

use crate::event::Event;
use crate::ids::{Millis, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::mutant::plant;
use crate::quorum::Verifier;
use crate::wire::packet::kind;
use crate::zab::leader::Leader;
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::leader::rounds::Round;
use crate::zab::{Ctx, send_packet};

/// The time limit of a leader transfer in ms, or one tick if that is shorter. It is short because a shutdown waits for
/// it.
const MAX_TRANSFER_MS: Millis = 2000;

/// The reason why leadership is moving to another server.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Transferee {
    /// A reconfiguration has designated this server as the leader. The old leader commits nothing after that
    /// reconfiguration.
    Designated(Sid),
    /// A transfer was requested. The leader proposes nothing further and steps down when everything is committed.
    Asked(Transfer),
}

/// A leader transfer in progress.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Transfer {
    /// The follower that the operator has named, if any.
    to: Option<Sid>,
    /// The round of PINGs with which the transfer began.
    round: Round,
    /// When to stop waiting for followers that have not responded. After that, it equals `deadline`.
    next_timer: Millis,
    /// At this time the leader steps down without a successor.
    deadline: Millis,
}

impl Transfer {
    /// Returns whether the leader still waits for followers that have not responded.
    const fn waits(&self) -> bool {
        self.next_timer < self.deadline
    }

    /// Returns whether this follower has responded since the transfer began, and was sent everything.
    fn has_response_of(&self, h: &Handler) -> bool {
        h.echoed() >= Some(self.round) && h.lag.is_none()
    }
}

impl Leader {
    /// Starts a leader transfer to the follower `to`, or to the most suitable one. Returns the likely transferee.
    pub(crate) fn yield_to(&mut self, to: Option<Sid>, ctx: &mut Ctx<'_>) -> Result<Sid, &'static str> {
        if !self.established() || self.is_leaving() {
            return Err("this server is not an established leader, or a leader transfer is already in progress");
        }
        plant!(ctx.cfg.mutants, TransferIgnoresRequestedServer => let to = None);
        let likely = self.candidates(ctx.verifier).filter(|(sid, _)| to.is_none_or(|to| to == *sid));
        let (next, _) = likely
            .min_by_key(|(_, h)| (!h.ours, h.liveness.disks.has_any(), h.undrained))
            .ok_or("no matching follower is a synced voter")?;
        let (began, timing) = (ctx.now.mono_ms, &ctx.cfg.timing);
        let limit = timing.tick_ms.min(MAX_TRANSFER_MS);
        // Unless the operator named a follower, silent ones get only as much time as an election would give them.
        let wait = if to.is_some() { limit / 2 } else { timing.min_notification_ms.min(limit / 2) };
        let round = self.round.advance(began, false);
        let transfer = Transfer { to, round, next_timer: began + wait, deadline: began + limit };
        self.successor = Some(Transferee::Asked(transfer));
        self.review_transfer(ctx);
        Ok(next)
    }

    /// Sends the transfer's PING to followers that have not had it, and stops waiting for silent ones when their time
    /// is up.
    pub(super) fn review_transfer(&mut self, ctx: &mut Ctx<'_>) {
        let Some(Transferee::Asked(transfer)) = &mut self.successor else { return };
        if ctx.now.mono_ms >= transfer.next_timer {
            transfer.next_timer = transfer.deadline;
        }
        let followers = self.handlers.values_mut().filter(|h| h.stage == Stage::Up && !h.observer);
        for h in followers.filter(|h| !h.was_sent(transfer.round)) {
            h.send_round(transfer.round, self.last_proposed, None, ctx.out);
        }
    }

    /// Returns the followers that could lead next.
    fn candidates<'a>(&'a self, quorums: &'a Verifier) -> impl Iterator<Item = (Sid, &'a Handler)> {
        let up = self.handlers.values().filter(|h| h.stage == Stage::Up && !h.observer);
        up.filter_map(|h| Some((h.sid?, &**h))).filter(|(sid, _)| *sid != self.me && quorums.weight(*sid) > 0)
    }

    /// Returns the transferee, or `None` while the leader waits for responses.
    fn choose_transferee(&self, transfer: &Transfer, quorums: &Verifier) -> Option<Sid> {
        let has_responded = |h: &Handler| {
            plant!(quorums.mutants(), TransferToSilentFollower => return true);
            transfer.has_response_of(h)
        };
        let waits = transfer.waits();
        if let Some((sid, h)) = self.candidates(quorums).find(|(sid, _)| Some(*sid) == transfer.to)
            && (waits || has_responded(h))
        {
            return has_responded(h).then_some(sid);
        }
        // A follower with a stalled disk responds too, but could not start an epoch. A Quorate follower needs no
        // election.
        let rank = |h: &Handler| (h.unacknowledged > Zxid::ZERO, !h.ours, h.liveness.disks.has_any());
        let responsive = self.candidates(quorums).filter(|(_, h)| has_responded(h));
        let (sid, best) = responsive.min_by_key(|(_, h)| (rank(h), h.undrained))?;
        let better_may_respond =
            waits && self.candidates(quorums).any(|(_, h)| rank(h) < rank(best) || (h.ours && !best.ours));
        (!better_may_respond).then_some(sid)
    }

    /// Returns whether leadership is being transferred to another server.
    #[must_use]
    pub const fn is_leaving(&self) -> bool {
        self.successor.is_some()
    }

    /// Returns whether a transfer was requested but no eligible follower is left.
    #[must_use]
    pub(crate) fn leaves_nobody(&self, quorums: &Verifier) -> bool {
        matches!(self.successor, Some(Transferee::Asked(..))) && self.candidates(quorums).next().is_none()
    }

    /// Returns the transferee once this leader is ready to step down. `applied` is the last zxid applied to the local
    /// tree.
    #[must_use]
    pub(crate) fn hands_over_to(&self, applied: Zxid, quorums: &Verifier) -> Option<Sid> {
        match self.successor? {
            Transferee::Designated(sid) => self.change.is_none().then_some(sid),
            Transferee::Asked(transfer) => {
                let done = self.outstanding.is_empty() && applied == self.last_known();
                // ZooKeeper learners drop proposals that they have not logged when their leader disconnects
                // (ZOOKEEPER-4409).
                let is_alive = |h: &Handler| transfer.waits() || h.heard_ms > transfer.round.sent_ms;
                let acks_pending = || self.handlers.values().any(|h| h.owes > Zxid::ZERO && is_alive(h));
                if !done || acks_pending() {
                    return None;
                }
                self.choose_transferee(&transfer, quorums)
            }
        }
    }

    /// Sends SUCCESSOR to the Quorate learners, unless a reconfiguration has already named the new leader. ZooKeeper
    /// learners hold an election instead.
    pub(crate) fn announce_transferee(&self, next: Sid, ctx: &mut Ctx<'_>) {
        if let Some(Transferee::Designated(_)) = self.successor {
            return;
        }
        for h in self.handlers.values().filter(|h| h.ours && h.stage == Stage::Up) {
            send_packet(ctx.out, h.link, kind::TRANSFEREE, self.last_known(), Some(&next.0.to_be_bytes()));
        }
    }

    /// Returns when a requested transfer times out, or `Millis::MAX` if there is none.
    pub(super) const fn step_down_deadline(&self) -> Millis {
        match self.successor {
            Some(Transferee::Asked(transfer)) => transfer.deadline,
            _ => Millis::MAX,
        }
    }

    /// Returns when the next timer of a leader transfer expires.
    pub(super) fn transfer_deadline(&self) -> Millis {
        match self.successor {
            Some(Transferee::Asked(transfer)) => transfer.next_timer,
            _ => Millis::MAX,
        }
    }

    /// Starts a transfer if this leader is not a voter, which happens after it completes a reconfiguration that its
    /// predecessor began.
    pub(super) fn transfer_if_not_voter(&mut self, ctx: &mut Ctx<'_>) {
        let settled = ctx.cfg.features.reconfig && self.established() && self.change.is_none() && !self.is_leaving();
        if settled
            && !ctx.verifier.is_voter(self.me)
            && let Err(why) = self.yield_to(None, ctx)
        {
            ctx.out.event(Event::Warning(alloc::format!(
                "this leader is no longer a voter, but cannot transfer leadership: {why}"
            )));
        }
    }
}

/// The self-check.
impl Leader {
    pub(super) fn check_transfer(&self) -> Checked {
        if let Some(Transferee::Asked(transfer)) = self.successor {
            let Transfer { round: Round { sent_ms: began, .. }, next_timer, deadline, .. } = transfer;
            invariant!(
                [began, next_timer, deadline, began + MAX_TRANSFER_MS].is_sorted(),
                "the timers of a transfer are within its time limit"
            );
        }
        Ok(())
    }
}
