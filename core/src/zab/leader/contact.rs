//! The leader's failure detection: it disconnects silent learners, and steps down without a quorum.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::CloseReason;
use crate::ids::{Millis, Sid};
use crate::mutant::plant;
use crate::quorum::{Tally, Verifier};
use crate::wire::packet::kind;

use crate::zab::leader::handler::{Handler, Stage, SyncSource};
use crate::zab::leader::{Leader, Mode, Phase};
use crate::zab::{Ctx, Effect};

/// The leader's record of its contact with the voters.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Contact {
    /// When this server was elected.
    elected: Millis,
    /// The time of the last check that found a quorum of voters connected.
    joined_ms: Millis,
    /// The latest time that a quorum is known to have confirmed. Followers may have disconnected since.
    pub(super) quorum_ms: Millis,
    /// Whether an echo has arrived since clock readings were last returned.
    pub(super) has_news: bool,
    /// Whether the leader is established but the synced voters no longer form a quorum.
    pub(super) short: bool,
    /// Whether the quorum, or the most recently dropped learners, had timed out.
    pub(super) silence: bool,
}

impl Contact {
    pub(super) const fn new(now: Millis) -> Self {
        Self { elected: now, joined_ms: now, quorum_ms: now, has_news: false, short: false, silence: false }
    }
}

impl Leader {
    /// Returns whether this leader cannot commit anything until more voters join it.
    #[must_use]
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.mode == Mode::Ensemble && (self.contact.short || !self.established())
    }

    /// Returns whether the leader and the followers that match `filter` form a quorum.
    pub(super) fn has_quorum(&self, verifier: &Verifier, filter: impl Fn(&Handler) -> bool) -> bool {
        let mut tally = self.tally_followers(verifier, filter);
        tally.add(verifier, self.me);
        tally.is_quorum(verifier)
    }

    /// Returns whether the followers that match `filter` form a quorum without the leader.
    pub(super) fn followers_form_quorum(&self, verifier: &Verifier, filter: impl Fn(&Handler) -> bool) -> bool {
        self.tally_followers(verifier, filter).is_quorum(verifier)
    }

    fn tally_followers(&self, verifier: &Verifier, filter: impl Fn(&Handler) -> bool) -> Tally {
        let mut tally = Tally::new();
        for h in self.handlers.values().filter(|h| !h.observer && filter(h)) {
            h.sid.into_iter().for_each(|sid| _ = tally.add(verifier, sid));
        }
        tally
    }

    /// Returns the time in ms since this leader was elected.
    #[must_use]
    pub(crate) fn waits_for(&self, now: Millis) -> Millis {
        now - self.contact.elected
    }

    /// Returns whether the most recently dropped learners had timed out.
    #[must_use]
    pub(crate) const fn heard_nothing(&self) -> bool {
        self.contact.silence
    }

    /// Returns each connected follower and the time at which it last showed activity.
    pub fn connected(&self) -> impl Iterator<Item = (Sid, Millis)> {
        self.handlers.values().filter(|h| !h.observer).filter_map(|h| Some((h.sid?, h.heard_ms)))
    }

    /// Returns the number of proposals that are not committed yet.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.outstanding.len()
    }
    /// Returns the number of unanswered `sync` requests, from local clients and from learners.
    #[must_use]
    pub fn pending_syncs(&self) -> usize {
        self.confirm.waiting()
    }
    /// Sends a heartbeat to Quorate learners that are waiting for their sync. ZooKeeper learners would treat a PING at
    /// this stage as an error. These PINGs are not echoed, so they are not counted.
    pub(super) fn ping_waiting(&mut self, ctx: &mut Ctx<'_>) {
        let waits = |stage| matches!(stage, Stage::Waiting | Stage::Feeding(SyncSource::Probe(_) | SyncSource::Log(_)));
        for h in self.handlers.values_mut().filter(|h| h.ours && waits(h.stage)) {
            h.send(ctx.out, kind::PING, self.last_proposed, None);
        }
    }

    /// Runs once per tick. Disconnects silent learners, and steps down if the leader has no quorum.
    pub(super) fn check_liveness(&mut self, ctx: &mut Ctx<'_>) {
        let now = ctx.now.mono_ms;
        let sync = ctx.cfg.timing.tick_ms * ctx.cfg.timing.sync_limit;
        let mut to_drop = Vec::new();
        self.remember_contact(ctx);
        for h in self.handlers.values_mut() {
            h.handed = h.handed.min(h.queued());
            // During a sync, a learner shows that it is alive by draining its queue. An empty queue means that it is
            // waiting for the leader's disk.
            if matches!(h.stage, Stage::Feeding(_)) && h.undrained == 0 {
                h.advances(now);
            }
            if let Some(why) = h.is_silent(now, ctx.cfg) {
                to_drop.push((h.link, CloseReason::Timeout(why)));
            }
            plant!(ctx.cfg.mutants, SlowNetworkCountsAsSlowLearner => to_drop.extend(h.overflow(now, ctx.cfg)));
        }
        if !(to_drop.is_empty() && self.contact.short) {
            self.contact.silence = to_drop.iter().any(|(_, why)| matches!(why, CloseReason::Timeout(_)));
        }
        for (link, why) in to_drop {
            self.with_handler(link, ctx, |_, _, _| Err(why));
        }
        if self.mode == Mode::ObserverMaster {
            return;
        }
        self.contact.short = self.established() && !self.has_quorum(ctx.verifier, Handler::synced);
        let connected = self.has_quorum(ctx.verifier, |_| true);
        if connected {
            self.contact.joined_ms = now;
        }
        let is_establishing = matches!(self.phase, Phase::Promising | Phase::Syncing);
        plant!(ctx.cfg.mutants, WouldBeLeaderWaitsForRestartedVoters => let is_establishing = false);
        if self.established() && self.is_blocked_by_disk(sync, ctx) {
            ctx.effects.push(Effect::StepDown("a write to the transaction log has taken longer than syncLimit"));
        } else if is_establishing && !connected && (self.contact.silence || now - self.contact.joined_ms > sync) {
            // The voters that left may be following another leader, and this server would never be told.
            ctx.effects.push(Effect::StepDown("lost the quorum of voters before the leader was established"));
        } else if self.needs_newer_epoch(ctx) {
            ctx.effects.push(Effect::StepDown(
                "a voter had already accepted this epoch, so a newer epoch is needed to count its vote",
            ));
        } else if self.contact.short && !connected {
            // A leader stays while a quorum is connected, because learners that are still syncing will count soon.
            plant!(ctx.cfg.mutants, LeaderServesWithoutQuorum => return);
            ctx.effects.push(Effect::StepDown("too few synced voters are connected to form a quorum"));
        }
    }

    /// Returns whether a tick has passed without a quorum of ACKEPOCH while a connected voter cannot count, because it
    /// had already accepted this epoch.
    fn needs_newer_epoch(&self, ctx: &Ctx<'_>) -> bool {
        plant!(ctx.cfg.mutants, PromiseToAnotherIsAwaited => return false);
        let timing = &ctx.cfg.timing;
        let since = self.deadline - timing.tick_ms * timing.init_limit;
        let cannot_count = |h: &Handler| {
            let voter = h.sid.filter(|sid| !h.observer && ctx.verifier.is_voter(*sid));
            h.promised_before && voter.is_some_and(|sid| !self.discovery.promised.contains(ctx.verifier, sid))
        };
        self.phase == Phase::Promising
            && ctx.now.mono_ms - since >= timing.tick_ms
            && self.handlers.values().any(|h| cannot_count(h))
    }
}
