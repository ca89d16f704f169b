//! The client connections and what they wait for. They can outlive a role (`peer/failover.rs`).

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::front::{Front, FrontCtx, FrontEffects, SyncCaller};
use crate::ids::{Epoch, Millis, Now, Zxid};
use crate::peer::OwnSyncs;
use crate::watch::WatchManager;
use crate::zab::Ctx;
use crate::zab::history::History;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Clients {
    pub(super) front: Front,
    pub(super) watches: WatchManager,
    #[serde(skip)]
    pub(super) effects: FrontEffects,
    /// Confirmed `sync` requests of this server and its clients, oldest first. Each is answered once its zxid has been
    /// applied. A caller of `None` stands for the oldest `sync` that was forwarded to the leader.
    pub(super) syncs: VecDeque<(Zxid, Option<SyncCaller>)>,
    pub(super) own_syncs: OwnSyncs,
    /// The own syncs that wait only for the local log, oldest first, each with the zxid that it needs.
    unlogged_syncs: VecDeque<(Zxid, u64)>,
    /// The epoch in which this server last served clients, if that leader logs session moves.
    pub(super) served_epoch: Option<Epoch>,
    /// Whether that leader also logs the sessions that it refuses, without which no local session is held.
    pub(super) leader_logs_refusals: bool,
    /// A lower bound on the last contact with the leader or its quorum. It is refreshed only when it looks too old.
    pub(super) contact: Millis,
}

impl Clients {
    pub(super) fn new(cfg: &PeerConfig, now: Now) -> Self {
        Self {
            front: Front::new(cfg, now),
            watches: WatchManager::new(cfg.seed).planted(cfg.mutants),
            effects: FrontEffects::default(),
            syncs: VecDeque::new(),
            own_syncs: OwnSyncs::default(),
            unlogged_syncs: VecDeque::new(),
            served_epoch: None,
            leader_logs_refusals: false,
            contact: 0,
        }
    }

    /// Calls `f` with the front end and its context.
    #[inline]
    pub(super) fn with<R>(&mut self, ctx: &mut Ctx<'_>, f: impl FnOnce(&mut Front, &mut FrontCtx<'_>) -> R) -> R {
        let Self { front, watches, effects, .. } = self;
        f(front, &mut FrontCtx { now: ctx.now, tree: ctx.tree, watches, out: ctx.out, effects, cfg: ctx.cfg })
    }

    /// Replies to every queued `sync` whose transactions have been applied.
    #[inline]
    pub(super) fn answer_syncs(&mut self, ctx: &mut Ctx<'_>) {
        while let Some((after, caller)) = self.syncs.front().copied()
            && after <= ctx.history.applied()
        {
            self.syncs.pop_front();
            match caller.or_else(|| self.front.take_own_sync()) {
                Some(SyncCaller::Client(link)) => self.with(ctx, |front, ctx| front.synced(link, ctx)),
                Some(SyncCaller::Server(number)) => {
                    self.unlogged_syncs.push_back((after, number));
                    self.complete_own_syncs(ctx.history);
                }
                None => self.with(ctx, Front::synced_oldest),
            }
        }
    }

    /// Completes the own syncs whose transactions are in the local log, from which a backup reads them.
    #[inline]
    pub(super) fn complete_own_syncs(&mut self, history: &History) {
        while let Some((after, number)) = self.unlogged_syncs.front().copied()
            && after <= history.applied_and_durable().0
        {
            self.unlogged_syncs.pop_front();
            self.own_syncs.completed = self.own_syncs.completed.max(number);
        }
    }

    /// Admits more writes if those in flight only wait for a slow log. Returns whether that has caused effects.
    #[inline]
    pub(super) fn admit_behind_slow_log(&mut self, ctx: &mut Ctx<'_>) -> bool {
        if self.front.waits_for_slow_log() {
            let bytes = self.front.own_bytes(ctx.history.tail(), ctx.history.slow_log_bytes(&ctx.cfg.limits));
            self.with(ctx, |front, ctx| front.exempt_proposals(bytes, ctx));
        }
        !self.effects.list.is_empty()
    }
}
