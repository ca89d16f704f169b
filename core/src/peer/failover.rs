//! Decides whether client connections outlive a leader (docs/failover.md). `front/hold.rs` does the holding.

mod invariants;

use crate::config::{MemberKind, PeerConfig};
use crate::event::Role;
use crate::failover::Fallback;
use crate::front::{Advance, Front, FrontEffect, Loss, Proposals, ServeInfo};
use crate::ids::{LinkId, Millis, earlier};
use crate::jute::Reader;
use crate::mutant::plant;
use crate::peer::clients::Clients;
use crate::peer::replica::member_kind;
use crate::peer::state::State;
use crate::wire::txn::TxnHeader;
use crate::zab::Ctx;
use crate::zab::leader::Mode;

pub(super) const fn holds_connections(cfg: &PeerConfig) -> bool {
    cfg.timing.failover_hold_ms > 0
}

/// A point in a leader change at which a server learns whether it can keep its clients' order, watches and
/// at-most-once execution. `front/hold/limit.rs` decides for how long.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// A role has ended, and the tree is about to be reloaded or not.
    Left { reloads: bool },
    /// A sync may be in progress.
    Syncing,
    /// The new leader's history is about to be applied.
    Applying,
    /// The server is about to serve.
    Serving,
}

/// Returns how far a server has got with joining or becoming a leader.
fn advance(state: &State, ctx: &Ctx<'_>) -> Advance {
    let step = match state {
        State::Following(learner) => learner.step(),
        State::Leading(leader) => leader.zab.phase as u8 + 1,
        _ => 0,
    };
    (step, ctx.history.last(), ctx.disk.durable())
}

/// Returns what a leader that this server has rejoined in the same epoch is still to commit, if that is known.
///
/// The leader closes the earlier connection before the sync, and then sends a follower all that it has proposed. An
/// observer gets only what is committed.
fn outstanding_proposals(state: &State, ctx: &Ctx<'_>) -> Option<Proposals> {
    state.learner().filter(|learner| learner.kind() == MemberKind::Participant)?;
    let mut proposals = Proposals::new();
    for record in ctx.history.tail() {
        let header = TxnHeader::decode(&mut Reader::new(&record.payload)).ok()?;
        proposals.entry(header.session).or_default().push(header);
    }
    Some(proposals)
}

impl Clients {
    /// Returns the last contact with the leader that a quorum has confirmed. A contact under an earlier leader stays
    /// valid, because no later leader expires a session sooner than that one could have.
    fn last_contact(&self, state: &State, ctx: &Ctx<'_>) -> Millis {
        let in_role = match state {
            State::Leading(p) if p.zab.mode == Mode::Ensemble => p.zab.quorum_contact(ctx.now.mono_ms, ctx.verifier),
            State::Following(learner) => learner.last_contact(),
            _ => ctx.now.mono_ms,
        };
        in_role.max(self.contact)
    }

    #[inline]
    fn contact_deadline(&self, cfg: &PeerConfig) -> Option<Millis> {
        let silence_limit = self.front.shortest_silence_limit()?;
        let has_leader = !matches!(self.front.serving()?.role, Role::Standalone | Role::ReadOnly);
        plant!(cfg.mutants, SessionServedWithoutContact => return None);
        has_leader.then_some(self.contact + silence_limit)
    }

    /// Returns when [`Clients::close_overdue_connections`] must next be called.
    #[inline]
    pub(super) fn failover_deadline(&self, cfg: &PeerConfig) -> Option<Millis> {
        holds_connections(cfg).then(|| earlier(self.front.hold_deadline(cfg), self.contact_deadline(cfg)))?
    }

    /// Closes the connections whose sessions might expire elsewhere.
    pub(super) fn close_overdue_connections(&mut self, state: &State, ctx: &mut Ctx<'_>) {
        let is_due = |clients: &Self| clients.contact_deadline(ctx.cfg).is_some_and(|at| at <= ctx.now.mono_ms);
        if is_due(self) {
            self.contact = self.last_contact(state, ctx);
        }
        let silence = is_due(self).then_some(ctx.now.mono_ms - self.contact);
        self.with(ctx, Front::expire_hold);
        if let Some(silence) = silence {
            self.with(ctx, |front, ctx| front.close_without_contact(silence, ctx));
        }
    }

    /// Closes a connection that resumes a session, if it is overdue already. Returns whether it has. Its request would
    /// reach the leader after the fault, and take the session from the server that the client has found meanwhile.
    pub(super) fn refuses_without_contact(&mut self, link: LinkId, state: &State, ctx: &mut Ctx<'_>) -> bool {
        let is_due = self.failover_deadline(ctx.cfg).is_some_and(|at| at <= ctx.now.mono_ms);
        if is_due {
            self.close_overdue_connections(state, ctx);
        }
        is_due && !self.front.owns(link)
    }

    /// Closes all connections and stops serving. With the feature on, they are counted under this reason.
    pub(super) fn close_connections(&mut self, reason: Fallback, ctx: &mut Ctx<'_>) {
        if holds_connections(ctx.cfg) {
            self.with(ctx, |front, ctx| front.abandon_connections(reason, ctx));
        } else {
            self.with(ctx, Front::stop_serving);
        }
    }

    /// Returns why the connections cannot be kept at this step, if they cannot.
    fn obstacle(&self, step: Step, state: &State, ctx: &Ctx<'_>) -> Option<Fallback> {
        let (cfg, served) = (ctx.cfg, self.served_epoch);
        match step {
            Step::Left { reloads: true } => Some(Fallback::Snapshot),
            Step::Left { reloads: false } => served.is_none().then_some(Fallback::LeaderUnsupported),
            Step::Syncing => {
                plant!(cfg.mutants, ConnectionKeptThroughSnapshot => return None);
                state.learner()?.took_snapshot().then_some(Fallback::Snapshot)
            }
            // The history must show every move of a session since the hold began. Without that, a transaction could be
            // taken for the result of another connection's request with the same xid.
            Step::Applying => {
                let Some(previous) = state.leader_logs_moves_since() else { return Some(Fallback::LeaderUnsupported) };
                plant!(cfg.mutants, MissedEpochIsIgnored => return None);
                (served != Some(previous) && served != Some(state.epoch())).then_some(Fallback::MissedEpoch)
            }
            Step::Serving => {
                let is_behind = ctx.history.tail().next().is_some_and(|record| record.zxid.epoch() < state.epoch());
                // Under the same leader, sessions are still owned through the previous observer master.
                let is_observer = member_kind(cfg, ctx.verifier) == MemberKind::Observer;
                let may_be_relayed = cfg.observer_port.is_some() && (is_observer || cfg.features.reconfig);
                if is_behind || ctx.history.differs().is_some() {
                    Some(Fallback::Snapshot)
                } else if cfg.ensemble.as_ref().map(|e| &e.text()[..]) != ctx.tree.committed_config() {
                    Some(Fallback::Configuration)
                } else if state.role() == Role::Leading && !cfg.features.leader_serves {
                    Some(Fallback::LeaderDoesNotServe)
                } else {
                    (may_be_relayed && served == Some(state.epoch())).then_some(Fallback::SameEpoch)
                }
            }
        }
    }

    /// Ends a hold that cannot outlast this step.
    #[inline]
    pub(super) fn check_hold(&mut self, step: Step, state: &State, ctx: &mut Ctx<'_>) {
        if self.front.is_holding()
            && let Some(reason) = self.obstacle(step, state, ctx)
        {
            self.close_connections(reason, ctx);
        }
        plant!(ctx.cfg.mutants, ResendBeforeCatchUp =>
        if step == Step::Applying && self.front.is_holding() && state.role() != Role::Leading {
            self.serve(ServeInfo { role: state.role(), min_seen: ctx.history.applied() }, state, ctx);
        });
    }

    /// Returns how the role that is about to end has lost its leader or its quorum.
    pub(super) fn before_leaving_role(&mut self, state: &State, ctx: &mut Ctx<'_>) -> Loss {
        self.check_hold(Step::Syncing, state, ctx);
        let contact = if holds_connections(ctx.cfg) { self.last_contact(state, ctx) } else { ctx.now.mono_ms };
        Loss { contact, is_fast: state.has_fast_detection() }
    }

    /// Holds or closes the connections after a role has ended. `reloads` is whether the tree is about to be reloaded.
    pub(super) fn hold_or_close(&mut self, loss: Loss, reloads: bool, ctx: &mut Ctx<'_>) {
        let role = self.front.serving().map(|info| info.role);
        let may_hold = self.front.is_holding() || role.is_some_and(|role| role != Role::ReadOnly);
        if !holds_connections(ctx.cfg) || !may_hold {
            self.with(ctx, Front::stop_serving);
        } else if let Some(reason) = self.obstacle(Step::Left { reloads }, &State::Settling, ctx) {
            self.close_connections(reason, ctx);
        } else if !self.front.is_holding() {
            // These requests are still pending, and would otherwise be submitted twice.
            self.effects.list.retain(|effect| !matches!(effect, FrontEffect::Submit { .. }));
            self.contact = loss.contact;
            let holds_local = self.leader_logs_refusals;
            plant!(ctx.cfg.mutants, LocalSessionsAreNotHeld => let holds_local = false);
            self.with(ctx, |front, ctx| front.suspend(loss, holds_local, ctx));
        }
    }

    /// Tells a hold how far the server has got, and closes what is overdue. Returns whether that has ended the hold.
    #[inline]
    pub(super) fn review_hold(&mut self, state: &State, ctx: &mut Ctx<'_>) -> bool {
        if !self.front.is_holding() {
            return false;
        }
        self.front.advance_hold(advance(state, ctx), ctx.now.mono_ms, ctx.cfg);
        self.with(ctx, Front::expire_hold);
        !self.front.is_holding()
    }

    /// Tells the front end which move records are committed. Returns whether that has let requests through.
    #[inline]
    pub(super) fn report_committed_moves(&mut self, state: &State, ctx: &mut Ctx<'_>) -> bool {
        let committed = state.leader_logs_moves_since().map(|_| ctx.history.committed());
        plant!(ctx.cfg.mutants, ResumeAnsweredBeforeMoveCommits => let committed = None);
        self.with(ctx, |front, ctx| front.commit_moves(committed, ctx));
        !self.effects.list.is_empty()
    }

    /// Starts serving clients under a leader, beginning with the held ones.
    pub(super) fn serve(&mut self, info: ServeInfo, state: &State, ctx: &mut Ctx<'_>) {
        let is_same_epoch = self.served_epoch == Some(state.epoch());
        self.served_epoch = state.leader_logs_moves_since().map(|_| state.epoch());
        self.leader_logs_refusals = state.leader_logs_refusals();
        if self.front.is_holding() {
            self.syncs.clear();
            let proposals = if is_same_epoch { outstanding_proposals(state, ctx) } else { Some(Proposals::new()) };
            self.with(ctx, |front, ctx| front.resume(info, proposals.as_ref(), ctx));
        } else {
            // A quorum confirms the handshake of each connection from here on.
            self.contact = ctx.now.mono_ms;
            plant!(ctx.cfg.mutants, ResendBeforeCatchUp => if self.front.serving().is_some() { return });
            self.with(ctx, |front, ctx| front.start_serving(info, ctx));
        }
    }
}
