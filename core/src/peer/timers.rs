//! A server's timers. Each states its deadline once, for waking the server and for firing.
//!
//! Every input asks for every deadline. The methods here are inlined so that each `match` on a constant disappears.

use crate::election::Election;
use crate::event::Outbox;
use crate::front::Front;
use crate::ids::{Millis, Now};
use crate::mutant::plant;
use crate::peer::shutdown::Shutdown;
use crate::peer::{Peer, State};
use crate::quorum_auth::QuorumAuth;
use crate::session;
use crate::zab::learner::Learner;

/// The shortest time in ms for which a server looks for a leader before it enters read-only mode.
const MIN_READ_ONLY_DELAY_MS: Millis = 2000;

macro_rules! timers {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The timers, in the order in which they fire within a step.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(super) enum Timer {
            $($(#[$doc])* $name,)*
        }

        impl Timer {
            #[inline(always)]
            fn for_each(mut f: impl FnMut(Self)) {
                $(f(Self::$name);)*
            }
        }
    };
}

timers! {
    /// Sessions might expire elsewhere. This fires before the input, so that a late timer cannot let a reply through.
    Failover,
    /// Client work was put off. This fires on every tick and on no other input, so those never wait for it.
    Turn,
    Clients,
    Disk,
    QuorumAuth,
    Election,
    Abstention,
    Probes,
    ObserverMaster,
    Leader,
    Sessions,
    Reaper,
    Passwords,
    Learner,
    /// A learner's leader has been silent for another part of its timeout.
    Silence,
    PreVote,
    /// A server that holds connections tells the others so.
    Waiting,
    ReadOnly,
    Backoff,
    Purge,
    /// The clients are drained or out of time. This fires once all effects are handled.
    Drain,
    /// The next chunk of a snapshot is due. This fires at the end of every step, which may also start a snapshot.
    Snapshot,
}

impl Timer {
    /// Returns when the timer is due, in monotonic ms.
    #[inline(always)]
    pub(super) fn deadline(self, peer: &Peer) -> Option<Millis> {
        let Peer { state, replica, clients, .. } = peer;
        let (cfg, front, at_once) = (&replica.cfg, &clients.front, peer.started_ms);
        let established = || state.leader().filter(|leader| leader.zab.established());
        match self {
            Self::Failover => clients.failover_deadline(cfg),
            Self::Turn if clients.watches.has_retired() => Some(at_once),
            Self::Turn => front.needs_turn().then(|| front.paused_until().unwrap_or(at_once)),
            Self::Clients => front.next_deadline(),
            Self::Disk => replica.disk.next_deadline(),
            Self::QuorumAuth => peer.quorum_auth.as_ref().and_then(QuorumAuth::next_deadline),
            Self::Election => peer.election.as_ref().and_then(Election::next_deadline),
            Self::Abstention => peer.standoff.abstains_until,
            Self::Probes => peer.next_round,
            Self::ObserverMaster => state.learner().and_then(Learner::observers_deadline),
            Self::Leader => state.elected_leader().map(|zab| zab.next_deadline()),
            Self::Sessions => {
                plant!(cfg.mutants, SessionsExpireDuringTransfer => return established()?.tracker.next_deadline());
                established()?.next_expiry()
            }
            Self::Reaper => established().map(|leader| leader.reaper.next_deadline()),
            Self::Passwords => established()?.passwords.next_review,
            Self::Learner => state.learner().map(|learner| learner.next_deadline(cfg)),
            Self::Silence => state.learner().and_then(Learner::silence_deadline),
            Self::PreVote => peer.pre_vote_deadline(),
            Self::Waiting => front.notice_deadline(cfg),
            Self::ReadOnly => match state {
                State::Looking { since, read_only: false } if peer.may_serve_read_only() => {
                    Some(since + cfg.timing.tick_ms.max(MIN_READ_ONLY_DELAY_MS))
                }
                _ => None,
            },
            Self::Backoff => peer.backoff.until().filter(|_| state.is_settling()),
            Self::Purge => (cfg.storage.purge_interval_ms > 0).then_some(peer.next_purge),
            Self::Drain => match peer.shutdown {
                Shutdown::Draining { until } => Some(if front.is_drained() { at_once } else { until }),
                _ => None,
            },
            Self::Snapshot => replica.snapshot_deadline(),
        }
    }

    #[inline(always)]
    pub(super) fn fire(self, peer: &mut Peer, now: Now, out: &mut Outbox) {
        let Peer { state, replica, clients, .. } = peer;
        match (self, state) {
            (Self::Failover, state) => clients.close_overdue_connections(state, &mut replica.ctx(now, out)),
            (Self::Turn, _) => clients.with(&mut replica.ctx(now, out), |front, ctx| {
                front.give_turn(ctx);
                Front::remove_retired_watches(ctx);
            }),
            (Self::Clients, _) => clients.with(&mut replica.ctx(now, out), Front::tick),
            (Self::Disk, _) => replica.disk.tick(now, out),
            (Self::QuorumAuth, _) => peer.expire_auth_attempts(now, out),
            (Self::Election, _) => {
                let mut decision = None;
                peer.election.iter_mut().for_each(|election| election.tick(now, out, &mut decision));
                peer.on_election_result(now, decision, out);
            }
            (Self::Abstention, state) => {
                peer.standoff.abstains_until = None;
                if state.is_looking() {
                    peer.restart_election(now, out);
                }
            }
            (Self::Probes, _) => peer.run_round(now, out),
            (Self::ObserverMaster, State::Following(learner)) => learner.tick_observers(&mut replica.ctx(now, out)),
            (Self::Leader, State::Leading(leader)) => leader.zab.tick(&mut replica.ctx(now, out)),
            (Self::Sessions, State::Leading(leader)) => leader.expire_sessions(clients, &mut replica.ctx(now, out)),
            (Self::Reaper, State::Leading(leader)) => leader.reap(clients, &mut replica.ctx(now, out)),
            (Self::Learner, State::Following(learner)) => learner.tick(&mut replica.ctx(now, out)),
            (Self::Silence, State::Following(learner)) => learner.count_silence(now.mono_ms),
            (
                Self::ObserverMaster | Self::Leader | Self::Sessions | Self::Reaper | Self::Learner | Self::Silence,
                _,
            ) => {
                unreachable!("a role's timer has a deadline only in that role")
            }
            (Self::Passwords, _) => peer.review_passwords(now, false, out),
            (Self::PreVote, _) => peer.pre_vote(now, out),
            (Self::Waiting, _) => {
                let links = peer.election.as_mut().map(|election| &mut election.links);
                let shared = links.and_then(|links| links.share_wait(now.mono_ms, &replica.verifier, out));
                clients.front.share_hold(shared.unwrap_or(Millis::MIN), now.mono_ms, &replica.cfg);
            }
            (Self::ReadOnly, _) => peer.serve_read_only(now, out),
            (Self::Backoff, _) => {
                peer.backoff.clear();
                peer.start_election_when_idle(now, out);
            }
            (Self::Purge, _) => {
                peer.next_purge = now.mono_ms + replica.cfg.storage.purge_interval_ms;
                replica.disk.purge(out);
            }
            (Self::Drain, _) => peer.advance_shutdown(now, out),
            (Self::Snapshot, _) => peer.advance_snapshot(now, out),
        }
    }

    /// Fires the timer if it is due. Returns whether it was.
    #[inline(always)]
    pub(super) fn run(self, peer: &mut Peer, now: Now, out: &mut Outbox) -> bool {
        let time = if self == Self::Sessions { session::clock(now, peer.replica.cfg.mutants) } else { now.mono_ms };
        let is_due = self.deadline(peer).is_some_and(|at| at <= time);
        if is_due {
            self.fire(peer, now, out);
        }
        is_due
    }
}

impl Peer {
    /// Returns the time, in monotonic ms, at which [`Peer::step`] must be called even if no input arrives.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        let mut next = Millis::MAX;
        // A server that stops takes no result of an election, so the timer that ends it would stay due.
        let is_abandoned = |e: &Election| self.is_flushing() && self.role_history.elections > 0 && e.looking();
        Timer::for_each(
            #[inline(always)]
            |timer| {
                if timer != Timer::Election || !self.election.as_ref().is_some_and(is_abandoned) {
                    next = next.min(timer.deadline(self).unwrap_or(Millis::MAX));
                }
            },
        );
        plant!(self.replica.cfg.mutants, LearnerExpiresSessions =>
            next = next.min(self.bugs.expiry.next_deadline().unwrap_or(Millis::MAX)));
        (next < Millis::MAX).then_some(next)
    }

    /// Fires the timers that are due after an input, except those that have their own place in a step.
    pub(super) fn run_timers(&mut self, now: Now, out: &mut Outbox) {
        Timer::for_each(
            #[inline(always)]
            |timer| {
                if !matches!(timer, Timer::Failover | Timer::Turn | Timer::Drain | Timer::Snapshot) {
                    timer.run(self, now, out);
                }
                if timer == Timer::Election {
                    self.step_down_if_abandoned(now, out);
                    self.leave_if_declined(now, out);
                }
            },
        );
        plant!(self.replica.cfg.mutants, LearnerExpiresSessions => self.expire_by_own_clock(now, out));
    }
}
