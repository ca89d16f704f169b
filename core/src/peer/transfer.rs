//! Leader transfer: the old leader names its successor, and the election is skipped (docs/protocol/quorum.md 12). A
//! transfer happens when a reconfiguration requires a new leader, when the leader shuts down, or on an operator's
//! request.
//!
//! A server that a reconfiguration turns from voter into observer, or the reverse, rejoins its leader by the same
//! mechanism.

use alloc::format;

use crate::election::Decision;
use crate::event::{Event, Outbox};
use crate::front::Front;
use crate::ids::{Now, Sid};
use crate::peer::replica::member_kind;
use crate::peer::{Peer, Shutdown, State};
use crate::zab::Ctx;
use crate::zab::leader::Mode;

#[doc(hidden)]
impl Peer {
    /// Returns whether this server is an established leader, or can ask its leader to transfer leadership to it.
    #[must_use]
    pub fn may_lead(&self) -> bool {
        match &self.state {
            State::Leading(p) => p.zab.mode == Mode::Ensemble && p.zab.established(),
            State::Following(l) => {
                self.replica.verifier.is_voter(self.replica.cfg.sid) && l.can_request_leadership().is_ok()
            }
            _ => false,
        }
    }

    /// Returns whether this server is a leader that has stopped proposing, so that another can take over.
    #[must_use]
    pub fn is_transferring_leadership(&self) -> bool {
        matches!(&self.state, State::Leading(p) if p.zab.is_leaving())
    }

    /// Leaves the current role if a leader transfer is ready to complete or this server's member kind has changed.
    /// Returns whether the role was left.
    pub(super) fn complete_leader_transfer(&mut self, now: Now, out: &mut Outbox) -> bool {
        if matches!(self.shutdown, Shutdown::Transferring)
            && let State::Leading(p) = &self.state
            && p.zab.leaves_nobody(&self.replica.verifier)
        {
            self.leave_role(now, out);
            return true;
        }
        let applied = self.replica.history.applied();
        let next = match &self.state {
            State::Leading(p) => p.zab.hands_over_to(applied, &self.replica.verifier),
            State::Following(l) => {
                let other = l.transferee(applied).filter(|next| *next != l.leader);
                let kind_changed = self.replica.cfg.features.reconfig
                    && l.is_up()
                    && l.kind() != member_kind(&self.replica.cfg, &self.replica.verifier);
                other.or_else(|| kind_changed.then_some(l.leader))
            }
            _ => None,
        };
        let Some(next) = next else { return false };
        if let State::Leading(leader) = &self.state {
            leader.zab.announce_transferee(next, &mut self.replica.ctx(now, out));
        }
        self.leave_role(now, out);
        if !matches!(self.state, State::Settling | State::Recovering) {
            return true;
        }
        self.role_history.transferee = Some(next);
        self.backoff.clear();
        if self.state.is_settling() {
            self.replica.disk.flush(now, out);
            self.start_election_when_idle(now, out);
        }
        true
    }

    /// Restarts the election and discards the votes received so far, for example because a new configuration has become
    /// active.
    pub(super) fn restart_election(&mut self, now: Now, out: &mut Outbox) {
        if let State::Looking { read_only: true, .. } = self.state {
            self.clients.with(&mut self.replica.ctx(now, out), Front::stop_serving);
        }
        self.start_election(now, out);
    }

    /// Follows the leader named in a leader transfer, or leads if this server was named. Returns `false` if an election
    /// is needed instead.
    pub(super) fn join_successor(&mut self, now: Now, out: &mut Outbox) -> bool {
        let Some(leader) = self.role_history.transferee.take() else { return false };
        let is_voter = self.membership.active().is_some_and(|e| e.is_voter(leader));
        let own = self.own_history();
        if !is_voter || (leader == self.replica.cfg.sid && (own.damaged || own.empty)) {
            return false;
        }
        let Some(election) = &mut self.election else { return false };
        let (vote, round) = election.skip(now, own, leader, out);
        self.on_election_result(now, Some(Decision { leader, vote, round, nothing_anywhere: false }), out);
        if let State::Following(learner) = &mut self.state {
            learner.expect_transferee();
        }
        true
    }
}

impl State {
    /// Handles a request to transfer leadership to `to`. If `to` is `None`, a leader picks the transferee and a
    /// follower asks for leadership itself.
    pub(super) fn transfer_leadership(&mut self, to: Option<Sid>, ctx: &mut Ctx<'_>) {
        let me = ctx.cfg.sid;
        let reason = match self {
            Self::Leading(p) if p.zab.mode == Mode::Ensemble && to == Some(me) => None,
            Self::Leading(p) if p.zab.mode == Mode::Ensemble => p.zab.yield_to(to, ctx).err(),
            Self::Following(learner) => learner.request_leadership(to.unwrap_or(me), ctx).err(),
            _ => Some("this server has no leader"),
        };
        if let Some(reason) = reason {
            ctx.out.event(Event::Warning(format!("cannot transfer leadership: {reason}")));
        }
    }
}
