//! The longer bodies of the leader's planted bugs.

use crate::config::PeerConfig;
use crate::error::CloseReason;
use crate::ids::{LinkId, Millis};
use crate::mutant::unseeded_coin_flip;
use crate::quorum::Tally;
use crate::wire::txnlog::Record;
use crate::zab::Ctx;
use crate::zab::leader::Leader;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::leader::handler::Handler;

impl Leader {
    pub(super) fn forward_in_any_order(&mut self, record: &Record, ctx: &mut Ctx<'_>) {
        let learners = self.handlers.values_mut().filter(|h| h.forwarding());
        if unseeded_coin_flip() {
            learners.rev().for_each(|h| h.offer_proposal(record, ctx));
        } else {
            learners.for_each(|h| h.offer_proposal(record, ctx));
        }
    }

    pub(super) fn own_ack(&self, ctx: &Ctx<'_>) -> Tally {
        let mut acks = Tally::new();
        acks.add(ctx.verifier, self.me);
        acks
    }

    pub(super) fn commit_all(&mut self, ctx: &mut Ctx<'_>) {
        while let Some(o) = self.outstanding.pop_front() {
            self.commit(o.zxid, ctx);
        }
    }

    /// Queues a `sync` without a confirmation round. Returns whether `origin` is one.
    pub(super) fn answers_unconfirmed(&mut self, origin: SyncOrigin, ctx: &mut Ctx<'_>) -> bool {
        let is_sync = matches!(origin, SyncOrigin::Client(_) | SyncOrigin::Learner(_));
        if is_sync {
            self.confirm.believe(origin, self.last_proposed);
            self.finish_syncs(ctx);
        }
        is_sync
    }
}

impl Handler {
    /// Returns the reason to disconnect a learner that is alive, but has a long queue.
    pub(super) fn overflow(&self, now: Millis, cfg: &PeerConfig) -> Option<(LinkId, CloseReason)> {
        let overflows = self.queued() > cfg.limits.learner_queue_bytes + self.handed;
        (overflows && self.is_silent(now, cfg).is_none()).then_some((self.link, CloseReason::TooSlow))
    }
}
