//! Holds client connections through a leader change, and resumes them afterwards (docs/failover.md).
//!
//! A held connection keeps its identities, watches and pending requests. Its input is not parsed and its output is
//! withheld, because any frame restarts the client's timer while a leader elsewhere may expire the session. The new
//! leader's history is applied as usual, which answers the writes that survived. The others can never commit, so they
//! are sent again.

mod invariants;

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::CloseReason;
use crate::event::Event;
use crate::failover::Fallback;
use crate::front::conn::{Conn, PendingRequest, RequestState, Stage};
use crate::front::idle::IdleQueue;
use crate::front::keeper::Dialect;
use crate::front::{Front, FrontCtx, ServeInfo, SyncCaller};
use crate::ids::earlier;
use crate::ids::{LinkId, Millis, SessionId, Zxid};
use crate::mutant::plant;
use crate::wire::opcode::{Opcode, WriteOp};

/// A leader change in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Hold {
    since: Millis,
    /// When the hold ends, unless it is extended.
    until: Millis,
    /// Whether the server is joining a leader, so that only the limit of each session applies.
    is_extended: bool,
    /// When each connection is closed.
    deadlines: IdleQueue,
    keeper_writes: bool,
}

/// What is needed to submit a write again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Submission {
    pub(super) code: i32,
    pub(super) body: Box<[u8]>,
    /// The write runs with the connection's first `ids` identities.
    pub(super) ids: usize,
}

/// Returns how long a session is served without news from the leader, in ms. Half of the timeout leaves a margin for
/// activity that the leader has not heard of. PINGs are half a tick apart, so less than a tick would close healthy
/// connections.
pub(super) fn silence_limit(timeout: i32, cfg: &PeerConfig) -> Millis {
    (Millis::from(timeout) / 2).max(cfg.timing.tick_ms)
}

impl Conn {
    pub(super) const fn is_held(&self) -> bool {
        self.spool.is_held
    }

    pub(super) fn awaits_transaction(&self) -> bool {
        self.pending.iter().any(|p| p.state.awaited_opcode().is_some())
    }

    /// Returns whether the session was resumed on this connection with a move record that is not committed yet.
    pub(super) fn awaits_move_record(&self, moves_committed: Option<Zxid>) -> bool {
        moves_committed.is_some_and(|committed| committed < self.since)
    }

    /// Returns why this connection cannot be held, if it cannot.
    fn obstacle_to_hold(&self, moves_committed: Option<Zxid>, ctx: &FrontCtx<'_>) -> Option<Fallback> {
        let ends = |p: &PendingRequest| {
            matches!(
                p.state,
                RequestState::End { .. }
                    | RequestState::LoginRefused(_)
                    | RequestState::Write { op: Opcode::CloseSession, .. }
            )
        };
        // Where the old leader has dropped a request or the server has discarded input, later writes must not run.
        let expected_end = (self.stage == Stage::Closing).then(|| self.pending.len().wrapping_sub(1));
        let may_be_local = ctx.cfg.features.local_sessions && !ctx.tree.sessions().contains_key(&self.session);
        match self.stage {
            Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) => Some(Fallback::Handshake),
            _ if self.awaits_move_record(moves_committed) => Some(Fallback::Handshake),
            _ if self.moved => Some(Fallback::Moved),
            _ if self.local || may_be_local => Some(Fallback::LocalSession),
            _ => (self.pending.iter().position(ends) != expected_end).then_some(Fallback::Closing),
        }
    }
}

impl Front {
    /// Returns whether connections are being held through a leader change.
    #[must_use]
    pub const fn is_holding(&self) -> bool {
        self.hold.is_some()
    }

    pub(super) fn slots_where(&self, filter: impl Fn(&Conn) -> bool) -> Vec<usize> {
        let has_session = |conn: &Conn| conn.stage != Stage::AwaitingHandshake;
        self.conns.iter().filter(|(_, conn)| has_session(conn) && filter(conn)).map(|(slot, _)| slot).collect()
    }

    fn fall_back(&mut self, slot: usize, reason: Fallback, ctx: &mut FrontCtx<'_>) {
        self.stats.failover.closed[reason as usize] += 1;
        let link = self.remove_conn(slot, ctx);
        ctx.out.close(link, CloseReason::Failover(reason));
    }

    /// Closes the connections that match `filter`, and reports them in one event.
    fn fall_back_where(&mut self, reason: Fallback, filter: impl Fn(&Conn) -> bool, ctx: &mut FrontCtx<'_>) {
        let slots = self.slots_where(filter);
        if !slots.is_empty() {
            ctx.out.event(Event::ConnectionsNotKept { connections: slots.len(), reason });
        }
        slots.into_iter().for_each(|slot| self.fall_back(slot, reason, ctx));
    }

    /// Closes every connection for this reason and stops serving.
    pub(super) fn on_abandon_connections(&mut self, reason: Fallback, ctx: &mut FrontCtx<'_>) {
        self.fall_back_where(reason, |_| true, ctx);
        self.on_stop_serving(ctx);
    }

    /// Stops serving and holds the connections. `contact` is the last contact with the leader or its quorum, in ms.
    pub(super) fn on_suspend(&mut self, contact: Millis, ctx: &mut FrontCtx<'_>) {
        let since = ctx.now.mono_ms;
        let until = since + ctx.cfg.timing.failover_hold_ms;
        plant!(ctx.cfg.mutants, HoldWithoutDeadline => let until = Millis::MAX);
        let mut deadlines = IdleQueue::new(1);
        self.serving = None;
        for slot in self.slots_where(|_| true) {
            if let Some(reason) = self.conns[slot].obstacle_to_hold(self.moves_committed, ctx) {
                self.fall_back(slot, reason, ctx);
                continue;
            }
            let conn = &mut self.conns[slot];
            conn.spool.is_held = true;
            let deadline = contact.min(conn.replied_at) + silence_limit(conn.timeout, ctx.cfg);
            plant!(ctx.cfg.mutants, HoldWithoutDeadline => let deadline = until);
            if deadline < Millis::MAX {
                deadlines.schedule(conn.link, deadline);
            }
            self.update_flow_control(slot, ctx);
        }
        self.local.clear();
        self.syncs.clear();
        self.hold =
            Some(Hold { since, until, is_extended: false, deadlines, keeper_writes: self.offers_keeper_writes() });
    }

    /// Returns when [`Front::expire_hold`] must next be called.
    pub(crate) fn hold_deadline(&self) -> Option<Millis> {
        let hold = self.hold.as_ref()?;
        earlier(hold.deadlines.next_deadline(), Some(hold.until).filter(|_| !hold.is_extended))
    }

    /// Extends the hold while the server is joining a leader, or ends that extension.
    pub(crate) fn extend_hold(&mut self, is_extended: bool) {
        self.hold.iter_mut().for_each(|hold| hold.is_extended = is_extended);
    }

    /// Closes the held connections whose time is up.
    pub(super) fn on_expire_hold(&mut self, ctx: &mut FrontCtx<'_>) {
        let now = ctx.now.mono_ms;
        if self.hold.as_ref().is_some_and(|hold| hold.until <= now && !hold.is_extended) {
            return self.on_abandon_connections(Fallback::Deadline, ctx);
        }
        while let Some(links) = self.hold.as_mut().and_then(|hold| hold.deadlines.pop_due(now)) {
            for link in links {
                if let Some(slot) = self.slot(link) {
                    self.fall_back(slot, Fallback::Deadline, ctx);
                }
            }
        }
    }

    /// Serves the held connections again. Every transaction of earlier epochs must have been applied.
    pub(super) fn on_resume(&mut self, info: ServeInfo, is_same_epoch: bool, ctx: &mut FrontCtx<'_>) {
        let Some(hold) = self.hold.take() else { return };
        plant!(ctx.cfg.mutants, ResendInSameEpoch => let is_same_epoch = false);
        if is_same_epoch {
            self.fall_back_where(Fallback::SameEpoch, Conn::awaits_transaction, ctx);
        }
        if hold.keeper_writes != self.offers_keeper_writes() {
            self.fall_back_where(Fallback::Configuration, |conn| conn.dialect == Dialect::Keeper, ctx);
        }
        self.flow.in_flight.forget_orphans();
        self.serving = Some(info);
        let links: Vec<LinkId> = self.slots_where(|_| true).into_iter().map(|slot| self.conns[slot].link).collect();
        let mut resent = 0;
        for link in &links {
            let Some(slot) = self.slot(*link) else { continue };
            self.conns[slot].spool.is_held = false;
            self.send_spooled(slot, ctx);
            self.touch_if(true, self.session_info(slot), ctx);
            resent += self.resend(slot, ctx);
            plant!(ctx.cfg.mutants, InputOvertakesResend => self.submit_input_first(slot, ctx));
        }
        if !links.is_empty() {
            let (stats, pause_ms) = (&mut self.stats.failover, ctx.now.mono_ms - hold.since);
            stats.resumed += links.len() as u64;
            stats.resent += resent as u64;
            stats.last_pause_ms = pause_ms;
            ctx.out.event(Event::ConnectionsKept { connections: links.len(), resent, pause_ms });
        }
        // New requests are parsed only now, so that they follow the ones that were sent again.
        for link in links {
            if let Some(slot) = self.slot(link) {
                self.progress(slot, ctx);
            }
        }
    }

    /// Submits the pending writes and syncs again, and returns their number.
    fn resend(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> usize {
        let (is_learner, conn) = (self.is_learner(), &self.conns[slot]);
        let (mut bodies, before) = (conn.bodies.bytes(), ctx.effects.list.len());
        for p in &conn.pending {
            match &p.state {
                RequestState::Write { submission, .. } => {
                    let Submission { code, body, ids } = &**submission.as_ref().expect("holds keep every write");
                    let ids = if *ids == conn.ids.len() { conn.ids.clone() } else { conn.ids[..*ids].into() };
                    plant!(ctx.cfg.mutants, ResendWithLaterIdentities => let ids = conn.ids.clone());
                    conn.submit_as(ids, (p.xid, *code), body, ctx.effects);
                }
                RequestState::Sync { len } => {
                    plant!(ctx.cfg.mutants, SyncIsNotResent => continue);
                    self.syncs.extend(is_learner.then_some(SyncCaller::Client(conn.link)));
                    // A sync is the last pending request, so no body follows.
                    conn.submit_as(conn.ids.clone(), (p.xid, WriteOp::Sync.code()), &bodies[..*len], ctx.effects);
                }
                RequestState::Read { len, .. } | RequestState::Synced { len } => bodies = &bodies[*len..],
                _ => {}
            }
        }
        ctx.effects.list.len() - before
    }

    /// Handles a move record. If it is newer than the connection's own, the session has left this connection: its
    /// writes have no effect, and later transactions with the same xids are not theirs.
    pub(super) fn on_move_record(&mut self, session: SessionId, zxid: Zxid, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.by_session.get(&session.0).map(|slot| *slot as usize) else { return };
        plant!(ctx.cfg.mutants, MoveRecordIsIgnored => return);
        let conn = &mut self.conns[slot];
        conn.last_move = zxid;
        if zxid <= conn.since || matches!(conn.stage, Stage::Revalidating(_)) {
            return;
        }
        conn.moved = true;
        if conn.is_held() {
            self.fall_back(slot, Fallback::Moved, ctx);
        } else if conn.awaits_transaction() {
            self.drop_conn(slot, CloseReason::Refused("the session has moved to another server"), ctx);
        }
    }

    /// Returns a lower bound on the time in ms for which every session may be served without news from the leader.
    pub(crate) const fn shortest_silence_limit(&self) -> Option<Millis> {
        self.shortest_silence_limit
    }

    /// Closes the connections whose sessions might expire elsewhere, because the last contact was `silence` ms ago.
    pub(super) fn on_close_without_contact(&mut self, silence: Millis, ctx: &mut FrontCtx<'_>) {
        let cfg = ctx.cfg;
        let limit = |conn: &Conn| (conn.timeout > 0).then(|| silence_limit(conn.timeout, cfg));
        self.fall_back_where(Fallback::NoContact, |conn| limit(conn).is_some_and(|limit| limit <= silence), ctx);
        self.shortest_silence_limit = self.conns.iter().filter_map(|(_, conn)| limit(conn)).min();
    }
}
