//! Leader transfer: the old leader names its successor, and the election is skipped (docs/protocol/quorum.md 12). A
//! transfer happens when a reconfiguration requires a new leader, when the leader shuts down, or on an operator's
//! request.
//!
//! A server that a reconfiguration turns from voter into observer, or the reverse, rejoins its leader by the same
//! mechanism.

use alloc::format;

use crate::config::MemberKind;
use crate::election::Decision;
use crate::event::{Event, Outbox};
use crate::ids::{Now, Sid};
use crate::peer::{LeaderState, Peer, State};
use crate::zab::Ctx;

impl Peer {
    /// Returns whether this server acts as a participant or an observer. A server that is not in the configuration
    /// follows without a vote.
    pub(super) fn member_kind(&self) -> MemberKind {
        if self.verifier.is_voter(self.cfg.sid) {
            // This includes servers that vote only in a proposed configuration, because no leader can be established
            // without a quorum of that configuration.
            return MemberKind::Participant;
        }
        let listed = self.cfg.ensemble.as_ref().and_then(|e| e.member(self.cfg.sid)).map(|m| m.kind);
        listed.unwrap_or(if self.cfg.features.reconfig { MemberKind::Participant } else { self.cfg.kind })
    }

    /// Returns whether this server is an established leader, or can ask its leader to transfer leadership to it.
    #[must_use]
    pub fn may_lead(&self) -> bool {
        match &self.state {
            State::Leading(p) => p.zab.established(),
            State::Following(l) => self.verifier.is_voter(self.cfg.sid) && l.can_request_leadership().is_ok(),
            _ => false,
        }
    }

    /// Returns whether this server is a leader that has stopped proposing, so that another can take over.
    #[must_use]
    pub fn is_transferring_leadership(&self) -> bool {
        matches!(&self.state, State::Leading(p) if p.zab.is_leaving())
    }

    /// Handles a request to transfer leadership to `to`. If `to` is `None`, a leader picks the transferee and a
    /// follower asks for leadership itself.
    pub(super) fn transfer_leadership(&mut self, now: Now, to: Option<Sid>, out: &mut Outbox) {
        let me = self.cfg.sid;
        let reason = match &self.state {
            State::Leading(_) if to == Some(me) => return,
            State::Leading(_) => self.with_leader(now, out, |p, ctx| p.zab.yield_to(to, ctx)).and_then(Result::err),
            State::Following(_) => {
                let mut result = Ok(());
                self.with_learner(now, out, |l, ctx| result = l.request_leadership(to.unwrap_or(me), ctx));
                result.err()
            }
            _ => Some("this server has no leader"),
        };
        if let Some(reason) = reason {
            out.event(Event::Warning(format!("cannot transfer leadership: {reason}")));
        }
    }

    /// Starts a graceful shutdown. A leader first transfers leadership to a synced follower, so that writes stall for
    /// one round trip instead of an election. A second request shuts down without waiting for the transfer.
    pub(super) fn begin_shutdown(&mut self, now: Now, out: &mut Outbox) {
        let start_transfer =
            |p: &mut LeaderState, ctx: &mut Ctx<'_>| p.zab.is_leaving() || p.zab.yield_to(None, ctx).is_ok();
        let waits = !self.retires && self.with_leader(now, out, start_transfer) == Some(true);
        self.retires = true;
        if !waits {
            self.leave_role(now, out);
            self.maybe_stop(out);
        }
    }

    /// Leaves the current role if a leader transfer is ready to complete or this server's member kind has changed.
    /// Returns whether the role was left.
    pub(super) fn complete_leader_transfer(&mut self, now: Now, out: &mut Outbox) -> bool {
        if self.retires
            && let State::Leading(p) = &self.state
            && p.zab.leaves_nobody(&self.verifier)
        {
            self.leave_role(now, out);
            return true;
        }
        let applied = self.history.applied();
        let next = match &self.state {
            State::Leading(p) => p.zab.hands_over_to(applied, &self.verifier),
            State::Following(l) => {
                let other = l.transferee(applied).filter(|next| *next != l.leader);
                let kind_changed = self.cfg.features.reconfig && l.is_up() && l.kind() != self.member_kind();
                other.or_else(|| kind_changed.then_some(l.leader))
            }
            _ => None,
        };
        let Some(next) = next else { return false };
        self.with_leader(now, out, |p, ctx| p.zab.announce_transferee(next, ctx));
        self.leave_role(now, out);
        if !matches!(self.state, State::Settling | State::Recovering) {
            return true;
        }
        self.past.transferee = Some(next);
        self.past.next_election_at = None;
        if matches!(self.state, State::Settling) {
            self.disk.flush(now, out);
            self.start_election_when_idle(now, out);
        }
        true
    }

    /// Restarts the election and discards the votes received so far, for example because a new configuration has become
    /// active.
    pub(super) fn restart_election(&mut self, now: Now, out: &mut Outbox) {
        if let State::Looking { read_only: true, .. } = self.state {
            let (front, mut ctx) = self.front_ctx(now, out);
            front.stop_serving(&mut ctx);
        }
        self.start_election(now, out);
    }

    /// Follows the leader named in a leader transfer, or leads if this server was named. Returns `false` if an election
    /// is needed instead.
    pub(super) fn join_successor(&mut self, now: Now, out: &mut Outbox) -> bool {
        let Some(leader) = self.past.transferee.take() else { return false };
        let is_voter = self.cfg.ensemble.as_ref().is_some_and(|e| e.is_voter(leader));
        let own = self.own_history();
        if !is_voter || (leader == self.cfg.sid && (own.damaged || own.empty)) {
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
