//! Decides whether client connections outlive a leader, and drains them before a shutdown (docs/failover.md).
//! `front/hold.rs` does the holding.

mod invariants;

use serde::{Deserialize, Serialize};

use crate::event::{Outbox, Role};
use crate::failover::Fallback;
use crate::front::{FrontEffect, ServeInfo};
use crate::ids::{Epoch, Millis, Now};
use crate::mutant::plant;
use crate::peer::{Peer, State};

/// How long a shutdown waits for the pending requests of its clients, in ms.
const MAX_DRAIN_MS: Millis = 2000;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Failover {
    /// The epoch in which this server last served clients, if that leader logs session moves.
    served_epoch: Option<Epoch>,
    /// A lower bound on the last contact with the leader or its quorum. It is refreshed only when it looks too old.
    contact: Millis,
    /// When a shutdown stops waiting for the clients.
    drain_until: Option<Millis>,
}

impl Peer {
    const fn holds_connections(&self) -> bool {
        self.cfg.timing.failover_hold_ms > 0
    }

    /// Returns the epoch that the leader was in before its election, if that leader logs session moves.
    fn leaders_previous_epoch(&self) -> Option<Epoch> {
        match &self.state {
            State::Leading(p) => p.zab.logs_moves_since,
            State::Following(l) => l.leader_logs_moves_since(),
            _ => None,
        }
    }

    /// Returns the last contact with the leader that a quorum has confirmed. A contact under an earlier leader stays
    /// valid, because each new leader grants every session a full timeout.
    fn last_contact(&self, now: Now) -> Millis {
        let in_role = match &self.state {
            State::Leading(p) => p.zab.quorum_contact(now.mono_ms, &self.verifier),
            State::Following(l) => l.last_contact(),
            _ => now.mono_ms,
        };
        in_role.max(self.failover.contact)
    }

    fn contact_deadline(&self) -> Option<Millis> {
        let silence_limit = self.front.shortest_silence_limit()?;
        let has_leader = !matches!(self.front.serving()?.role, Role::Standalone | Role::ReadOnly);
        plant!(self.cfg.mutants, SessionServedWithoutContact => return None);
        has_leader.then_some(self.failover.contact + silence_limit)
    }

    /// Returns when [`Peer::close_overdue_connections`] must next be called.
    pub(super) fn failover_deadline(&self) -> Option<Millis> {
        if !self.holds_connections() {
            return None;
        }
        [self.front.hold_deadline(), self.contact_deadline(), self.failover.drain_until].into_iter().flatten().min()
    }

    /// Closes the connections whose sessions might expire elsewhere. This runs before each input, so that a late timer
    /// cannot let a reply through.
    pub(super) fn close_overdue_connections(&mut self, now: Now, out: &mut Outbox) {
        let is_due = |peer: &Self| peer.contact_deadline().is_some_and(|at| at <= now.mono_ms);
        if is_due(self) {
            self.failover.contact = self.last_contact(now);
        }
        let silence = is_due(self).then_some(now.mono_ms - self.failover.contact);
        let (front, mut ctx) = self.front_ctx(now, out);
        front.expire_hold(&mut ctx);
        if let Some(silence) = silence {
            front.close_without_contact(silence, &mut ctx);
        }
    }

    /// Closes all connections and stops serving. With the feature on, they are counted under this reason.
    pub(super) fn close_connections(&mut self, reason: Fallback, now: Now, out: &mut Outbox) {
        let is_counted = self.holds_connections();
        let (front, mut ctx) = self.front_ctx(now, out);
        if is_counted { front.abandon_connections(reason, &mut ctx) } else { front.stop_serving(&mut ctx) }
    }

    /// Ends a hold if a snapshot is replacing the tree.
    pub(super) fn end_hold_at_snapshot(&mut self, now: Now, out: &mut Outbox) {
        plant!(self.cfg.mutants, ConnectionKeptThroughSnapshot => return);
        if self.front.is_holding() && matches!(&self.state, State::Following(l) if l.took_snapshot()) {
            self.close_connections(Fallback::Snapshot, now, out);
        }
    }

    /// Returns the time of the last contact in the role that is about to end.
    pub(super) fn before_leaving_role(&mut self, now: Now, out: &mut Outbox) -> Millis {
        self.end_hold_at_snapshot(now, out);
        if self.holds_connections() { self.last_contact(now) } else { now.mono_ms }
    }

    /// Holds or closes the connections after a role has ended. `reloads` is whether the tree is about to be reloaded.
    pub(super) fn hold_or_close(&mut self, contact: Millis, reloads: bool, now: Now, out: &mut Outbox) {
        let role = self.front.serving().map(|info| info.role);
        let may_hold = self.front.is_holding() || role.is_some_and(|role| role != Role::ReadOnly);
        if !self.holds_connections() || self.stopping || !may_hold {
            let (front, mut ctx) = self.front_ctx(now, out);
            front.stop_serving(&mut ctx);
        } else if reloads {
            self.close_connections(Fallback::Snapshot, now, out);
        } else if self.failover.served_epoch.is_none() {
            self.close_connections(Fallback::LeaderUnsupported, now, out);
        } else if !self.front.is_holding() {
            // These requests are still pending, and would otherwise be submitted twice.
            self.front_effects.list.retain(|effect| !matches!(effect, FrontEffect::Submit { .. }));
            self.failover.contact = contact;
            let (front, mut ctx) = self.front_ctx(now, out);
            front.suspend(contact, &mut ctx);
        }
    }

    /// Ends a hold unless the new leader's history shows every move of a session since the hold began. Without that, a
    /// transaction could be taken for the result of another connection's request with the same xid.
    pub(super) fn check_history_for_hold(&mut self, now: Now, out: &mut Outbox) {
        if !self.front.is_holding() {
            return;
        }
        let (served, previous) = (self.failover.served_epoch, self.leaders_previous_epoch());
        let is_next = served == previous || served == Some(self.epoch());
        plant!(self.cfg.mutants, MissedEpochIsIgnored => let is_next = true);
        if previous.is_none() {
            self.close_connections(Fallback::LeaderUnsupported, now, out);
        } else if !is_next {
            self.close_connections(Fallback::MissedEpoch, now, out);
        }
        plant!(self.cfg.mutants, ResendBeforeCatchUp => if self.front.is_holding() && self.role() != Role::Leading {
            self.serve_clients(ServeInfo { role: self.role(), min_seen: self.history.applied() }, now, out);
        });
    }

    /// Ends a hold if the clients would miss something that has happened to the tree.
    pub(super) fn check_tree_for_hold(&mut self, now: Now, out: &mut Outbox) {
        if !self.front.is_holding() {
            return;
        }
        let epoch = self.epoch();
        let is_behind = self.history.tail().next().is_some_and(|record| record.zxid.epoch() < epoch);
        let reason = if is_behind || self.history.differs().is_some() {
            Fallback::Snapshot
        } else if self.cfg.ensemble.as_ref().map(|e| &e.text()[..]) != self.tree.committed_config() {
            Fallback::Configuration
        } else if self.role() == Role::Leading && !self.cfg.features.leader_serves {
            Fallback::LeaderDoesNotServe
        } else {
            return;
        };
        self.close_connections(reason, now, out);
    }

    /// Tells the front end which move records are committed. Returns whether that has let requests through.
    pub(super) fn report_committed_moves(&mut self, now: Now, out: &mut Outbox) -> bool {
        let committed = self.leaders_previous_epoch().map(|_| self.history.committed());
        plant!(self.cfg.mutants, ResumeAnsweredBeforeMoveCommits => let committed = None);
        let (front, mut ctx) = self.front_ctx(now, out);
        front.commit_moves(committed, &mut ctx);
        !self.front_effects.list.is_empty()
    }

    /// Starts serving clients under a leader, beginning with the held ones.
    pub(super) fn serve_clients(&mut self, info: ServeInfo, now: Now, out: &mut Outbox) {
        let is_same_epoch = self.failover.served_epoch == Some(self.epoch());
        self.failover.served_epoch = self.leaders_previous_epoch().map(|_| self.epoch());
        // Under the same leader, sessions are still owned through the previous observer master.
        let may_be_relayed = self.cfg.observer_port.is_some() && (self.is_observer() || self.cfg.features.reconfig);
        if self.front.is_holding() && is_same_epoch && may_be_relayed {
            self.close_connections(Fallback::SameEpoch, now, out);
        }
        if self.front.is_holding() {
            self.syncs.clear();
        } else {
            // A quorum confirms the handshake of each connection from here on.
            self.failover.contact = now.mono_ms;
        }
        let (front, mut ctx) = self.front_ctx(now, out);
        if front.is_holding() {
            front.resume(info, is_same_epoch, &mut ctx);
        } else {
            plant!(ctx.cfg.mutants, ResendBeforeCatchUp => if front.serving().is_some() { return });
            front.start_serving(info, &mut ctx);
        }
    }

    /// Handles a request to shut down. The first one drains the clients, and a second one does not wait for that.
    pub(super) fn drain_and_shut_down(&mut self, now: Now, out: &mut Outbox) {
        plant!(self.cfg.mutants, ShutdownDoesNotDrain => return self.begin_shutdown(now, out));
        if !self.holds_connections() || self.front.is_draining() {
            self.failover.drain_until = None;
            return self.begin_shutdown(now, out);
        }
        self.failover.drain_until = Some(now.mono_ms + MAX_DRAIN_MS);
        let (front, mut ctx) = self.front_ctx(now, out);
        front.drain_all(&mut ctx);
    }

    /// Continues a shutdown whose clients are drained or out of time. Returns whether it did.
    pub(super) fn complete_drain(&mut self, now: Now, out: &mut Outbox) -> bool {
        let is_over = |until: &mut Millis| *until <= now.mono_ms || self.front.is_drained();
        let is_complete = self.failover.drain_until.take_if(is_over).is_some();
        if is_complete {
            self.begin_shutdown(now, out);
        }
        is_complete
    }
}
