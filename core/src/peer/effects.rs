//! Dispatches the effects that the client front end and ZAB emit during a step.

use crate::event::{Action, Outbox};
use crate::front::{FrontEffect, SyncCaller};
use crate::ids::{LinkId, Now};
use crate::jute::Reader;
use crate::mutant::plant;
use crate::peer::clients::Clients;
use crate::peer::membership::Fact;
use crate::peer::timers::Timer;
use crate::peer::{Peer, State};
use crate::request::ClientRequest;
use crate::session::Passwords;
use crate::wire::opcode::WriteOp;
use crate::wire::packet::ForwardedRequest;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::{Ctx, Effect};

impl Peer {
    /// Processes effects and applies committed transactions until no work remains.
    pub(super) fn drain_effects(&mut self, now: Now, out: &mut Outbox) {
        loop {
            if !self.clients.effects.list.is_empty() {
                self.handle_front_effects(now, out);
                continue;
            }
            if !self.replica.effects.list.is_empty() {
                self.handle_zab_effects(now, out);
                continue;
            }
            if !self.apply_ready(now, out)
                && !self.clients.report_committed_moves(&self.state, &mut self.replica.ctx(now, out))
                && !self.clients.review_hold(&self.state, &mut self.replica.ctx(now, out))
                && !Timer::Drain.run(self, now, out)
                && !self.complete_leader_transfer(now, out)
                && !self.clients.admit_behind_slow_log(&mut self.replica.ctx(now, out))
                && !self.divide_memory(now, out)
            {
                break;
            }
            self.clients.answer_syncs(&mut self.replica.ctx(now, out));
        }
        self.halt_if_flushed(out);
    }

    fn handle_front_effects(&mut self, now: Now, out: &mut Outbox) {
        let mut effects = core::mem::take(&mut self.clients.effects);
        for effect in effects.list.drain(..) {
            let Self { state, replica, clients, .. } = self;
            match effect {
                FrontEffect::Submit { link, request } => self.submit(now, link, &request.read(&effects.arena), out),
                FrontEffect::Revalidate { link, .. }
                    if clients.refuses_without_contact(link, state, &mut replica.ctx(now, out)) => {}
                FrontEffect::Revalidate { link, session, timeout } => match state {
                    State::Following(learner) => learner.revalidate(session, timeout, &mut replica.ctx(now, out)),
                    State::Leading(p) => {
                        p.revalidate((link, None), session, timeout, clients, &mut replica.ctx(now, out))
                    }
                    // Without a leader the session cannot be validated. The connection is about to be closed anyway.
                    _ => {}
                },
                FrontEffect::ResumedAtHome(session) => {
                    let ctx = &mut replica.ctx(now, out);
                    match state {
                        State::Leading(leader) => leader.tracker.resumed_at_home(session),
                        State::Following(learner) => {
                            if learner.resumed_at_home(session, ctx) {
                                // The leader's response follows.
                                continue;
                            }
                        }
                        _ => continue,
                    }
                    clients.with(ctx, |front, ctx| front.returned(session, ctx));
                }
                FrontEffect::Touch { session, timeout } => {
                    match state {
                        State::Leading(leader) => leader.touch(session, timeout, &replica.ctx(now, out)),
                        State::Following(learner) => learner.touch(session, timeout),
                        _ => {}
                    }
                    plant!(replica.cfg.mutants, LearnerExpiresSessions =>
                        self.bugs.expiry.touch(now.mono_ms, session, timeout.into()));
                }
                FrontEffect::Login(step) => out.push(Action::Login(step)),
                FrontEffect::FourLetter { link, word } => out.push(Action::FourLetter { link, word }),
            }
        }
        effects.arena.clear();
        // Reuse the drained buffer, unless new effects were queued in its replacement.
        if self.clients.effects.list.is_empty() {
            self.clients.effects = effects;
        }
    }

    fn submit(&mut self, now: Now, link: LinkId, request: &ClientRequest<'_>, out: &mut Outbox) {
        let ClientRequest { session, cxid, op, body, ids, .. } = *request;
        let ctx = &mut self.replica.ctx(now, out);
        match &mut self.state {
            State::Leading(leader) if op == WriteOp::Sync.code() => leader.zab.sync(SyncOrigin::Client(link), ctx),
            State::Leading(leader) => {
                if let Some(next) = leader.propose(Some(link), request, &mut self.clients, ctx) {
                    self.observe(Fact::Proposed(next), out);
                }
            }
            State::Following(learner) => learner.forward(&ForwardedRequest { session, cxid, op, body }, ids, ctx),
            _ => {}
        }
    }

    fn handle_zab_effects(&mut self, now: Now, out: &mut Outbox) {
        let mut list = core::mem::take(&mut self.replica.effects.list);
        let mut arena = core::mem::take(&mut self.replica.effects.arena);
        for effect in list.drain(..) {
            let ends_role = matches!(effect, Effect::StepDown(_));
            self.handle_zab_effect(now, effect, &arena, out);
            if ends_role {
                // The remaining effects belong to the role that just ended, and a new role may already have started.
                break;
            }
        }
        if self.replica.effects.list.is_empty() {
            arena.clear();
            self.replica.effects.list = list;
            self.replica.effects.arena = arena;
        }
    }

    fn handle_zab_effect(&mut self, now: Now, effect: Effect, arena: &[u8], out: &mut Outbox) {
        let Self { state, replica, clients, .. } = self;
        match effect {
            Effect::StepDown(reason) => self.step_down(now, reason, out),
            Effect::Established => self.on_established(now, out),
            Effect::UpToDate => self.on_up_to_date(now, out),
            Effect::EpochKnown(epoch) => {
                self.on_epoch_known(epoch);
                self.review_passwords(now, false, out);
            }
            Effect::PasswordNews(news) => self.on_password_news(now, news, out),
            Effect::Passwords(data) => {
                let passwords = Passwords::decode(&mut Reader::new(&data));
                passwords.into_iter().for_each(|passwords| self.set_passwords(now, passwords, out));
            }
            Effect::Conflict(conflict) => {
                self.standoff.on_conflict(conflict, &mut self.backoff, &mut replica.ctx(now, out))
            }
            Effect::SnapshotWanted => replica.hurry_snapshot(),
            Effect::ConfigurationOffered(text) => self.observe(Fact::Offered(text), out),
            Effect::Configuration(text) => {
                self.observe(Fact::Synced(text), out);
                // If NEWLEADER has carried a proposed configuration, the active one may be only in the snapshot.
                self.adopt_configuration_of_tree(out);
            }
            Effect::HandOver(to) => state.transfer_leadership(Some(to), &mut replica.ctx(now, out)),
            Effect::SyncDone(link) => self.sync_confirmed(now, Some(SyncCaller::Client(link)), out),
            Effect::OwnSyncDone(number) => self.sync_confirmed(now, Some(SyncCaller::Server(number)), out),
            Effect::SyncReply => self.sync_confirmed(now, None, out),
            Effect::Returned(session) => {
                clients.with(&mut replica.ctx(now, out), |front, ctx| front.returned(session, ctx))
            }
            Effect::Revalidated(session, before) => {
                clients.with(&mut replica.ctx(now, out), |front, ctx| front.revalidated(session, before, ctx));
            }
            Effect::Request(request) => {
                let (request, ctx) = (&request.read(arena), &mut replica.ctx(now, out));
                if let State::Following(learner) = state {
                    learner.forward_observer_request(request, ctx);
                } else if let Some(next) = state.leader_mut().and_then(|p| p.propose(None, request, clients, ctx)) {
                    self.observe(Fact::Proposed(next), out);
                }
            }
            Effect::Revalidate { .. }
            | Effect::ResumedAtHome(..)
            | Effect::Touch(..)
            | Effect::LearnerSync(_)
            | Effect::Timers(..)
            | Effect::Resumed(_) => state.serve_learner(effect, clients, &mut replica.ctx(now, out)),
        }
    }

    /// Queues the reply to a confirmed `sync` until every committed transaction is applied.
    fn sync_confirmed(&mut self, now: Now, caller: Option<SyncCaller>, out: &mut Outbox) {
        self.apply_ready(now, out);
        self.clients.syncs.push_back((self.replica.history.committed(), caller));
        self.clients.answer_syncs(&mut self.replica.ctx(now, out));
    }
}

impl State {
    /// Handles an effect that concerns a session or a learner's `sync`. An observer master forwards it to the leader.
    fn serve_learner(&mut self, effect: Effect, clients: &mut Clients, ctx: &mut Ctx<'_>) {
        match (self, effect) {
            (Self::Leading(leader), Effect::Revalidate { from, link, session, timeout }) => {
                leader.revalidate((link, Some(from)), session, timeout, clients, ctx);
            }
            (Self::Leading(leader), Effect::Resumed(origin)) => leader.on_revalidation_confirmed(origin, clients, ctx),
            (Self::Leading(leader), Effect::ResumedAtHome(link, session)) => {
                leader.tracker.resumed_at_home(session);
                leader.zab.returned(link, session, ctx);
            }
            (Self::Leading(leader), Effect::Touch(session, timeout)) => leader.touch(session, timeout, ctx),
            (Self::Leading(leader), Effect::LearnerSync(link)) => leader.zab.sync(SyncOrigin::Learner(link), ctx),
            (Self::Leading(leader), Effect::Timers(epoch, data)) => leader.resume_timers(epoch, &data, ctx),
            (Self::Following(master), Effect::Revalidate { from, link, session, timeout }) => {
                master.forward_observer_revalidation((link, from), session, timeout, ctx);
            }
            (Self::Following(master), Effect::ResumedAtHome(link, session)) => {
                master.forward_observer_resume(link, session, ctx)
            }
            (Self::Following(master), Effect::Touch(session, timeout)) => master.touch(session, timeout),
            (Self::Following(master), Effect::LearnerSync(link)) => master.forward_observer_sync(link, ctx),
            _ => {}
        }
    }
}
