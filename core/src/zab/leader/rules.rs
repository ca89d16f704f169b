//! The leader's safety rules, one function each. The planted bugs (`sim/src/catalogue`) that break a rule are also
//! here, which keeps them out of the protocol code.

use crate::config::PeerConfig;
use crate::ids::{Epoch, Millis, Sid, Zxid};
use crate::mutant::{Planted, unseeded_coin_flip};
use crate::quorum::Tally;
use crate::wire::txnlog::Record;
use crate::zab::Ctx;
use crate::zab::leader::Leader;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::leader::handler::{Handler, Stage};

/// Rules for discovery and synchronisation.
impl Leader {
    /// Returns the deadline for a quorum to connect. Servers that elected this one connect immediately, and only this
    /// timeout reveals that they follow another leader.
    pub(super) fn join_deadline(ctx: &Ctx<'_>) -> Millis {
        if ctx.cfg.mutants.has(Planted::AbandonedLeaderWaitsForever) {
            return Millis::MAX;
        }
        let timing = &ctx.cfg.timing;
        ctx.now.mono_ms + timing.tick_ms * timing.sync_limit.min(timing.init_limit)
    }

    /// Returns the new epoch. It is higher than every known accepted epoch, so that a quorum can accept it.
    pub(super) fn new_epoch(&self, ctx: &Ctx<'_>) -> Epoch {
        let own_only = ctx.cfg.mutants.has(Planted::NewEpochFromOwnPromiseOnly);
        1 + if own_only { ctx.disk.accepted_epoch() } else { self.discovery.highest_accepted_epoch }
    }

    /// Returns whether server `sid` may have accepted an epoch as a voter, before a quorum did. With reconfiguration
    /// enabled, any server may have: it may have lost its vote since, or the reconfiguration that made it a voter may
    /// have been discarded.
    pub(super) fn may_have_voted(sid: Sid, ctx: &Ctx<'_>) -> bool {
        ctx.verifier.is_voter(sid)
            || (ctx.cfg.features.reconfig && !ctx.cfg.mutants.has(Planted::EpochOfNonVoterIsIgnored))
    }

    /// Returns the zxid before this epoch's first proposal. The counter restarts in each epoch.
    pub(super) fn epoch_start_zxid(&self, ctx: &Ctx<'_>) -> Zxid {
        if ctx.cfg.mutants.has(Planted::NewLeaderExtendsOldEpoch) { self.initial } else { Zxid::new(self.epoch, 0) }
    }

    /// Returns whether the records sent from the log on disk have reached the in-memory history.
    pub(super) fn reaches_window(h: &Handler, ctx: &Ctx<'_>) -> bool {
        h.sent >= ctx.history.floor() || ctx.cfg.mutants.has(Planted::FirstLogChunkCountsAsAll)
    }

    /// Returns whether the leader must step down for lack of a synced quorum. It keeps leading while a quorum is
    /// `connected`, because learners that are still syncing will count soon.
    pub(super) fn must_step_down(&self, connected: bool, ctx: &Ctx<'_>) -> bool {
        self.contact.short && !connected && !ctx.cfg.mutants.has(Planted::LeaderServesWithoutQuorum)
    }
}

/// Rules for proposals and acknowledgements.
impl Leader {
    /// Returns whether the zxid counter of this epoch allows another proposal.
    pub(super) fn epoch_has_capacity(&self, cfg: &PeerConfig) -> bool {
        let over = u32::from(cfg.mutants.has(Planted::EpochHasOneTxnTooMany));
        self.last_proposed.counter() < cfg.limits.epoch_len.saturating_add(over)
            || cfg.mutants.has(Planted::EpochGoesOnBehindCounterEnd)
    }

    /// Sends a proposal to the learners in link order, so that equal inputs produce equal actions.
    pub(super) fn forward(&mut self, record: &Record, ctx: &mut Ctx<'_>) {
        let learners = self.handlers.values_mut().filter(|h| h.forwarding());
        if ctx.cfg.mutants.has(Planted::OrderFromRandomHasher) && unseeded_coin_flip() {
            learners.rev().for_each(|h| h.offer_proposal(record, ctx));
        } else {
            learners.for_each(|h| h.offer_proposal(record, ctx));
        }
    }

    /// Returns the ACKs that a new proposal starts with: none, because not even the leader has it on disk yet.
    pub(super) fn initial_acks(&self, ctx: &Ctx<'_>) -> Tally {
        let mut acks = Tally::new();
        if ctx.cfg.mutants.has(Planted::LeaderCountsItselfBeforeFsync) {
            acks.add(ctx.verifier, self.me);
        }
        acks
    }

    /// Returns whether an ACK of `zxid` counts. An ACK from an earlier epoch refers to another transaction with the
    /// same counter.
    pub(super) fn counts_ack_of(&self, zxid: Zxid, ctx: &Ctx<'_>) -> bool {
        zxid.epoch() == self.epoch || ctx.cfg.mutants.has(Planted::AckOfOldEpochCounts)
    }

    /// Returns whether a learner receives commits. It does from NEWLEADER on, even before UPTODATE.
    pub(super) fn receives_commits(h: &Handler, cfg: &PeerConfig) -> bool {
        let forgotten = cfg.mutants.has(Planted::ObserverMissesCommitsBeforeUpToDate);
        h.forwarding() && !(forgotten && h.observer && h.stage != Stage::Up)
    }

    /// Returns whether a request needs a confirmation round. All do, because only a quorum can prove that this server
    /// still leads.
    pub(super) fn must_be_confirmed(origin: SyncOrigin, ctx: &Ctx<'_>) -> bool {
        let sync = matches!(origin, SyncOrigin::Client(_) | SyncOrigin::Learner(_));
        !(sync && ctx.cfg.mutants.has(Planted::DeposedLeaderAnswersSync))
    }
}

impl Handler {
    /// Returns whether the learner must be disconnected for the length of its queue. None must, because one that lags
    /// is served from the log.
    #[must_use]
    pub fn is_too_slow(&self, _now: Millis, cfg: &PeerConfig) -> bool {
        cfg.mutants.has(Planted::SlowNetworkCountsAsSlowLearner)
            && self.queued() > cfg.limits.learner_queue_bytes + self.handed
    }
}

/// Hooks that do nothing unless a planted bug is enabled.
impl Leader {
    pub(super) fn planted_at_accept_epoch(&mut self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::AckEpochBeforeAcceptedEpochIsDurable) {
            self.epoch_accepted(ctx);
        }
    }

    pub(super) fn planted_at_quorum(&mut self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::LaterQuorumCommitsEarlierProposal) {
            while let Some(o) = self.outstanding.pop_front() {
                self.commit(o.zxid, ctx);
            }
        }
    }
}
