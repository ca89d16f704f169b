//! Dispatches the effects that the client front end and ZAB emit during a step.

use crate::event::{Action, Event, Outbox};
use crate::front::{FrontEffect, SyncCaller};
use crate::ids::{Now, Zxid};
use crate::mutant::plant;
use crate::peer::{Peer, State};
use crate::session;
use crate::zab::Effect;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::learner::observer_master::is_observer_master_effect;

impl Peer {
    pub(super) fn handle_front_effects(&mut self, now: Now, out: &mut Outbox) {
        let mut effects = core::mem::take(&mut self.front_effects);
        for effect in effects.list.drain(..) {
            match effect {
                FrontEffect::Submit { link, request } => self.submit(now, link, &request.read(&effects.arena), out),
                FrontEffect::Revalidate { link, session, timeout } => {
                    self.revalidate(now, (link, session), timeout, out)
                }
                FrontEffect::ResumedAtHome(session) => self.on_resumed_on_owner(now, session, out),
                FrontEffect::Touch { session, timeout } => self.touch(now, session, timeout),
                FrontEffect::Login(step) => out.push(Action::Event(Event::Login(step))),
                FrontEffect::FourLetter { link, word } => out.push(Action::FourLetter { link, word }),
            }
        }
        effects.arena.clear();
        // Reuse the drained buffer, unless new effects were queued in its replacement.
        if self.front_effects.list.is_empty() {
            self.front_effects = effects;
        }
    }

    /// Admits more writes if those in flight only wait for a slow log. Returns whether that has caused effects.
    pub(super) fn admit_behind_slow_log(&mut self, now: Now, out: &mut Outbox) -> bool {
        if self.front.waits_for_slow_log() {
            let bytes = self.front.own_bytes(self.history.tail(), &self.cfg);
            let (front, mut ctx) = self.front_ctx(now, out);
            front.exempt_proposals(bytes, &mut ctx);
        }
        !self.front_effects.list.is_empty()
    }

    pub(super) fn handle_zab_effects(&mut self, now: Now, out: &mut Outbox) {
        let mut list = core::mem::take(&mut self.effects.list);
        let mut arena = core::mem::take(&mut self.effects.arena);
        for effect in list.drain(..) {
            let ends_role = matches!(effect, Effect::StepDown(_));
            self.handle_zab_effect(now, effect, &arena, out);
            if ends_role {
                // The remaining effects belong to the role that just ended, and a new role may already have started.
                break;
            }
        }
        if self.effects.list.is_empty() {
            arena.clear();
            self.effects.list = list;
            self.effects.arena = arena;
        }
    }

    /// Forwards a request from an observer to the leader. This server is the observer's master.
    fn forward_for_observer(&mut self, now: Now, effect: Effect, arena: &[u8], out: &mut Outbox) {
        self.with_learner(now, out, |l, ctx| match effect {
            Effect::Request(request) => l.pass_on(&request.read(arena), ctx),
            Effect::Revalidate { from, link, session, timeout } => {
                l.pass_question_on((link, from), session, timeout, ctx);
            }
            Effect::ResumedAtHome(link, session) => l.pass_return_on(link, session, ctx),
            Effect::Touch(session, timeout) => l.touch(session, timeout),
            Effect::LearnerSync(link) => l.pass_sync_on(link, ctx),
            _ => unreachable!("the effect must come from an observer"),
        });
    }

    fn handle_zab_effect(&mut self, now: Now, effect: Effect, arena: &[u8], out: &mut Outbox) {
        if matches!(self.state, State::Following(_)) && is_observer_master_effect(&effect) {
            return self.forward_for_observer(now, effect, arena, out);
        }
        match effect {
            Effect::StepDown(reason) => self.step_down(now, reason, out),
            Effect::Established => self.on_established(now, out),
            Effect::EpochKnown(epoch) => self.on_epoch_known(epoch),
            Effect::Conflict(conflict) => self.on_conflict(now, conflict, out),
            Effect::SnapshotWanted => self.request_snapshot(),
            Effect::ConfigurationOffered(text) => self.inherit_from_leader(text, out),
            Effect::Configuration(text) => {
                self.learn_from_leader(text, out);
                // The sync may have removed a proposed reconfiguration from the log.
                self.update_quorums_from_log(out);
            }
            Effect::UpToDate => {
                // The history now includes every transaction whose effects the leader's fuzzy snapshot may contain.
                let fuzzy = matches!(&self.state, State::Following(l) if l.took_snapshot());
                let until = if fuzzy { Zxid(i64::MAX) } else { self.fuzzy_until };
                self.fuzzy_until = until.min(self.history.last());
                self.check_history_for_hold(now, out);
                self.apply_ready(now, out);
                if !self.serving() {
                    // Applying the history revealed a tree digest mismatch with the leader.
                    return;
                }
                out.event(Event::UpToDate { epoch: self.epoch(), applied: self.history.applied() });
                if matches!(&self.state, State::Following(l) if l.has_deposed_leader(&self.cfg)) {
                    return self.step_down(
                        now,
                        "reconfiguration removed or moved the leader; starting an election",
                        out,
                    );
                }
                self.begin_serving(now, out);
                self.with_learner(now, out, |l, ctx| l.serve_observers(ctx));
            }
            Effect::HandOver(to) => self.transfer_leadership(now, Some(to), out),
            Effect::Request(request) => self.propose_request(now, None, &request.read(arena), out),
            Effect::Revalidate { from, link, session, timeout } => {
                self.with_leader(now, out, |p, ctx| {
                    let valid = p.tracker.revalidate(
                        session::clock(ctx.now, ctx.cfg.mutants),
                        session,
                        timeout,
                        p.zab.origin(from, link),
                    );
                    plant!(ctx.cfg.mutants, DeposedLeaderResumesSession => if valid {
                        p.zab.revalidated(link, session, Some(p.zab.last_proposed()), ctx);
                        return valid;
                    });
                    plant!(ctx.cfg.mutants, DeposedLeaderEndsSession => if !valid {
                        p.zab.revalidated(link, session, None, ctx);
                        return valid;
                    });
                    if !valid || p.log_move(link, session, ctx) {
                        p.zab.sync(SyncOrigin::ResumedAt(link, session, valid), ctx);
                    }
                    valid
                })
                .filter(|valid| *valid)
                .inspect(|_| self.front.session_moved(session));
            }
            Effect::ResumedAtHome(link, session) => {
                self.with_leader(now, out, |p, ctx| {
                    p.tracker.resumed_at_home(session);
                    p.zab.returned(link, session, ctx);
                });
            }
            Effect::Returned(session) => {
                let (front, mut ctx) = self.front_ctx(now, out);
                front.returned(session, &mut ctx);
            }
            Effect::Touch(session, timeout) => {
                self.with_leader(now, out, |p, ctx| {
                    p.tracker.touch(session::clock(ctx.now, ctx.cfg.mutants), session, timeout)
                });
            }
            Effect::LearnerSync(link) => {
                self.with_leader(now, out, |p, ctx| p.zab.sync(SyncOrigin::Learner(link), ctx));
            }
            Effect::SyncDone(link) => self.sync_confirmed(now, Some(SyncCaller::Client(link)), out),
            Effect::OwnSyncDone(number) => self.sync_confirmed(now, Some(SyncCaller::Server(number)), out),
            Effect::SyncReply => self.sync_confirmed(now, None, out),
            Effect::Resumed(origin) => self.on_revalidation_confirmed(now, origin, out),
            Effect::Revalidated(session, before) => {
                let (front, mut ctx) = self.front_ctx(now, out);
                front.revalidated(session, before, &mut ctx);
            }
        }
    }
}
