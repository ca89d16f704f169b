//! Holds client connections through a leader change, and resumes them afterwards (docs/failover.md).
//!
//! A held connection keeps its identities, watches and pending requests. Its input is not parsed and its output is
//! withheld. The new leader's history is applied as usual, which answers the writes that survived. Those that it lacks
//! can never commit, so they are sent again.
//!
//! Any frame tells a client that its session is alive. Pings are therefore answered only while confirmed contact proves
//! that, and only in their turn: some clients take every frame for the reply to their oldest request.

mod invariants;
mod limit;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::CloseReason;
use crate::event::Event;
use crate::failover::Fallback;
use crate::front::conn::{Conn, PendingRequest, RequestState, Stage};
use crate::front::idle::IdleQueue;
use crate::front::keeper::Dialect;
use crate::front::spool::{Sink, Spool};
use crate::front::{Front, FrontCtx, ServeInfo, SyncCaller};
use crate::ids::earlier;
use crate::ids::{LinkId, Millis, SessionId, Zxid};
use crate::mutant::plant;
use crate::wire::client::next_frame;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::op;
use crate::wire::txn::TxnHeader;
use limit::{Facts, Held, close_at, longest_hold, notice_interval};

/// No leader refuses a request of up to this many bytes for its size, whatever its `jute.maxbuffer`.
const ALWAYS_ACCEPTED_BYTES: usize = 4000;

/// The proposals of each session that are not applied yet, oldest first.
pub(crate) type Proposals = BTreeMap<SessionId, Vec<TxnHeader>>;

/// How a server has lost its leader, or a leader its quorum.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Loss {
    /// The last contact, in ms of the monotonic clock.
    pub(crate) contact: Millis,
    /// Whether the ensemble had fast detection.
    pub(crate) is_fast: bool,
}

/// How far a server has got with joining or becoming a leader: the step, and the history that it has and has logged.
pub(crate) type Advance = (u8, Zxid, Zxid);

/// A leader change in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Hold {
    since: Millis,
    loss: Loss,
    /// The furthest that the server has got in this hold, and when. A retry is no progress.
    furthest: Advance,
    progress: Millis,
    /// The latest time at which a quorum was waiting too, so that no other server would have served the clients better.
    shared: Millis,
    /// When this server next tells the others that it waits.
    notice_at: Millis,
    /// Whether there has been no progress for `quorate.failoverHold`, so that servers may have let their clients go.
    was_stuck: bool,
    /// When each connection is looked at again. Progress only makes its limit later.
    deadlines: IdleQueue,
    keeper_writes: bool,
}

impl Hold {
    fn closes_at(&self, conn: &Conn, cfg: &PeerConfig) -> Millis {
        plant!(cfg.mutants, HoldWithoutDeadline => return Millis::MAX);
        let silent_since = (!self.loss.is_fast).then_some(conn.replied_at);
        let held = Held { began: self.began(), progress: self.progress.max(self.shared), silent_since };
        let facts = conn.facts(self.loss.contact, Some(held));
        plant!(cfg.mutants, StallHoldIsShort => return close_at(facts, &cfg.timing).min(self.ends_at(cfg)));
        close_at(facts, &cfg.timing)
    }

    /// Returns when the wait for a leader began. Without fast detection, no election can begin before the role ends.
    const fn began(&self) -> Millis {
        if self.loss.is_fast { self.loss.contact } else { self.since }
    }

    /// Returns when the hold ends if no connection is left. Until then, local sessions without one are kept.
    fn ends_at(&self, cfg: &PeerConfig) -> Millis {
        self.progress.max(self.shared) + cfg.timing.failover_hold_ms
    }

    fn schedule(&mut self, conn: &Conn, cfg: &PeerConfig) {
        self.deadlines.schedule(conn.link, self.closes_at(conn, cfg));
    }
}

/// What is needed to submit a write again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Submission {
    pub(super) code: i32,
    pub(super) body: Box<[u8]>,
    /// The write runs with the connection's first `ids` identities.
    pub(super) ids: usize,
    /// Whether a leader has failed to get it before.
    pub(super) was_lost: bool,
}

impl Conn {
    fn facts(&self, contact: Millis, held: Option<Held>) -> Facts {
        Facts { timeout: self.shorter_timeout.unwrap_or(self.timeout).into(), is_local: self.local, contact, held }
    }

    /// Returns how long the session is served without contact, in ms.
    pub(super) fn silence_limit(&self, cfg: &PeerConfig) -> Millis {
        close_at(self.facts(0, None), &cfg.timing)
    }

    /// Returns whether the client may be waiting for this server. It knows nothing of watch events in the spool.
    fn may_be_waiting(&self) -> bool {
        self.paused || !self.inbox.is_empty() || !self.pending.is_empty() || self.account.undrained() > 0
    }

    pub(super) const fn is_held(&self) -> bool {
        self.spool.is_held
    }

    pub(super) fn awaits_transaction(&self) -> bool {
        self.pending.iter().any(|p| p.state.awaited_opcode().is_some())
    }

    /// Returns the index of the first pending write that is not among `proposals`, or else the number of requests.
    fn first_unproposed(&self, proposals: &[TxnHeader]) -> usize {
        let mut rest = proposals.iter();
        let is_proposed = |p: &&PendingRequest| {
            p.state.awaited_opcode().is_none() || rest.any(|header| self.is_answered_by(p, header))
        };
        self.pending.iter().take_while(is_proposed).count()
    }

    /// Returns whether the session was resumed on this connection with a move record that is not committed yet.
    pub(super) fn awaits_move_record(&self, moves_committed: Option<Zxid>) -> bool {
        moves_committed.is_some_and(|committed| committed < self.since)
    }

    /// Returns why this connection cannot be held, if it cannot.
    fn obstacle_to_hold(
        &self,
        moves_committed: Option<Zxid>,
        holds_local: bool,
        ctx: &FrontCtx<'_>,
    ) -> Option<Fallback> {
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
            _ if (self.local || may_be_local) && !holds_local => Some(Fallback::LocalSession),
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

    /// Returns whether there is a hold that has never been stuck.
    pub(crate) fn has_advancing_hold(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| !hold.was_stuck)
    }

    /// Returns whether a hold has any connection left.
    pub(crate) fn holds_any(&self) -> bool {
        self.conns.iter().any(|(_, conn)| conn.is_held())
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

    /// Stops serving and holds the connections. `holds_local` is whether the history shows every local session that
    /// was refused on another server.
    pub(super) fn on_suspend(&mut self, loss: Loss, holds_local: bool, ctx: &mut FrontCtx<'_>) {
        let since = ctx.now.mono_ms;
        let (deadlines, keeper_writes) = (IdleQueue::new(1), self.offers_keeper_writes());
        let mut hold = Hold {
            since,
            loss,
            furthest: Advance::default(),
            progress: since,
            shared: since,
            notice_at: since + notice_interval(&ctx.cfg.timing),
            was_stuck: false,
            deadlines,
            keeper_writes,
        };
        self.serving = None;
        for slot in self.slots_where(|_| true) {
            if let Some(reason) = self.conns[slot].obstacle_to_hold(self.moves_committed, holds_local, ctx) {
                self.fall_back(slot, reason, ctx);
                continue;
            }
            let is_served = self.conns[slot].stage == Stage::Live && !self.lacks_enforced_auth(slot, ctx.cfg);
            let conn = &mut self.conns[slot];
            let is_answered = conn.pending.is_empty() && conn.spool.is_empty();
            conn.held_pings = (loss.is_fast && is_served && is_answered).then_some(conn.seen);
            conn.spool.is_held = true;
            hold.schedule(conn, ctx.cfg);
            self.rescan(slot, ctx);
        }
        if !holds_local {
            self.local.clear();
        }
        self.syncs.clear();
        self.hold = Some(hold);
    }

    /// Answers the request at the start of a held connection's `input` if it is a ping, and returns its length.
    pub(super) fn answer_held_ping(&mut self, slot: usize, input: &[u8], ctx: &mut FrontCtx<'_>) -> Option<usize> {
        let conn = &mut self.conns[slot];
        let zxid = conn.held_pings.filter(|_| conn.account.undrained() <= ctx.cfg.limits.client_output_bytes)?;
        let frame = next_frame(input, usize::MAX).ok()??;
        conn.xids.split(frame).filter(|(code, _)| *code == op::PING)?;
        // Watch events wait in the spool.
        let bytes =
            conn.xids.send_ping(&mut Sink { link: conn.link, outbox: ctx.out, spool: &mut Spool::default() }, zxid);
        conn.replied_at = ctx.now.mono_ms;
        conn.account.note_admitted();
        self.stats.operations.add(op::PING);
        self.count_received(slot);
        self.count_sent(slot, bytes, 1);
        Some(4 + frame.len())
    }

    /// Returns when [`Front::expire_hold`] must next be called.
    pub(crate) fn hold_deadline(&self, cfg: &PeerConfig) -> Option<Millis> {
        self.hold.as_ref().map(|hold| hold.deadlines.next_deadline().unwrap_or_else(|| hold.ends_at(cfg)))
    }

    /// Tells a hold how far the server has got.
    pub(crate) fn advance_hold(&mut self, advance: Advance, now: Millis, cfg: &PeerConfig) {
        if let Some(hold) = self.hold.as_mut().filter(|hold| advance > hold.furthest) {
            hold.was_stuck |= hold.progress + cfg.timing.failover_hold_ms <= now;
            (hold.furthest, hold.progress) = (advance, now);
        }
    }

    /// Returns when the other servers must next be told that this one waits.
    pub(crate) fn notice_deadline(&self, cfg: &PeerConfig) -> Option<Millis> {
        let hold = self.hold.as_ref()?;
        (hold.notice_at < hold.began() + longest_hold(&cfg.timing)).then_some(hold.notice_at)
    }

    /// Tells a hold that the others were told `now`, and when a quorum was last known to wait.
    pub(crate) fn share_hold(&mut self, shared: Millis, now: Millis, cfg: &PeerConfig) {
        if let Some(hold) = &mut self.hold {
            (hold.shared, hold.notice_at) = (hold.shared.max(shared), now + notice_interval(&cfg.timing));
        }
    }

    /// Closes the held connections whose time is up.
    pub(super) fn on_expire_hold(&mut self, ctx: &mut FrontCtx<'_>) {
        let (now, mut connections) = (ctx.now.mono_ms, 0);
        while let Some(links) = self.hold.as_mut().and_then(|hold| hold.deadlines.pop_due(now)) {
            for link in links {
                let (Some(slot), Some(hold)) = (self.slot(link), &mut self.hold) else { continue };
                if hold.closes_at(&self.conns[slot], ctx.cfg) > now {
                    hold.schedule(&self.conns[slot], ctx.cfg);
                } else {
                    connections += 1;
                    self.fall_back(slot, Fallback::Deadline, ctx);
                }
            }
        }
        if connections > 0 {
            ctx.out.event(Event::ConnectionsNotKept { connections, reason: Fallback::Deadline });
        }
        if self.hold_deadline(ctx.cfg).is_some_and(|at| at <= now) {
            self.on_stop_serving(ctx);
        }
    }

    /// Serves the held connections again. Every transaction of earlier epochs must have been applied. `proposals` is
    /// `None` if the leader may have proposed writes from here that this server does not know of.
    pub(super) fn on_resume(&mut self, info: ServeInfo, proposals: Option<&Proposals>, ctx: &mut FrontCtx<'_>) {
        let Some(hold) = self.hold.take() else { return };
        if proposals.is_none() {
            self.fall_back_where(Fallback::SameEpoch, Conn::awaits_transaction, ctx);
        }
        if hold.keeper_writes != self.offers_keeper_writes() {
            self.fall_back_where(Fallback::Configuration, |conn| conn.dialect == Dialect::Keeper, ctx);
        }
        self.serving = Some(info);
        if let Some(link) = proposals.filter(|_| self.is_learner()).and_then(|all| self.note_lost_writes(all)) {
            self.fall_back_where(Fallback::LargeWrite, |conn| conn.link == link, ctx);
        }
        self.flow.in_flight.forget_orphans();
        let links: Vec<LinkId> = self.slots_where(|_| true).into_iter().map(|slot| self.conns[slot].link).collect();
        let mut resent = 0;
        for link in &links {
            let Some(slot) = self.slot(*link) else { continue };
            let conn = &mut self.conns[slot];
            // The leader has heard of earlier activity, and a dead client must not be renewed by every election.
            let is_active = !hold.loss.is_fast || conn.heard_at >= hold.loss.contact || conn.may_be_waiting();
            let is_active = is_active || conn.shorter_timeout.is_some();
            (conn.spool.is_held, conn.held_pings) = (false, None);
            self.send_spooled(slot, self.flow.output.event_window(), ctx);
            self.touch_if(is_active, self.session_info(slot), ctx);
            let own = proposals.and_then(|proposals| proposals.get(&self.conns[slot].session));
            resent += self.resend(slot, own.map_or(&[], Vec::as_slice), ctx);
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

    /// Marks the large writes that the leader lacks, and returns the connection of the largest that was marked before.
    /// A leader with a lower limit on requests closes the link at such a write, and would do so every time.
    fn note_lost_writes(&mut self, proposals: &Proposals) -> Option<LinkId> {
        let mut largest = None;
        for (_, conn) in self.conns.iter_mut() {
            let first = conn.first_unproposed(proposals.get(&conn.session).map_or(&[], Vec::as_slice));
            for p in conn.pending.iter_mut().skip(first) {
                if let RequestState::Write { submission: Some(write), .. } = &mut p.state
                    && write.body.len() > ALWAYS_ACCEPTED_BYTES
                    && core::mem::replace(&mut write.was_lost, true)
                {
                    largest = largest.max(Some((write.body.len(), conn.link)));
                }
            }
        }
        largest.map(|(_, link)| link)
    }

    /// Submits the pending syncs again, and the writes that are not among `proposals`. Returns their number.
    fn resend(&mut self, slot: usize, proposals: &[TxnHeader], ctx: &mut FrontCtx<'_>) -> usize {
        let (is_learner, conn) = (self.is_learner(), &self.conns[slot]);
        let (mut bodies, before) = (conn.bodies.bytes(), ctx.effects.list.len());
        let first = conn.first_unproposed(proposals);
        plant!(ctx.cfg.mutants, ResendInSameEpoch => let first = 0);
        for (i, p) in conn.pending.iter().enumerate() {
            match &p.state {
                RequestState::Write { .. } | RequestState::Upgrade if i < first => {}
                RequestState::Write { submission, .. } => {
                    let Submission { code, body, ids, .. } = &**submission.as_ref().expect("holds keep every write");
                    let ids = if *ids == conn.ids.len() { conn.ids.clone() } else { conn.ids[..*ids].into() };
                    plant!(ctx.cfg.mutants, ResendWithLaterIdentities => let ids = conn.ids.clone());
                    conn.submit_as(ids, (p.xid, *code), body, ctx.effects);
                }
                RequestState::Upgrade => {
                    let request = (p.xid, Opcode::CreateSession.code());
                    conn.submit_as(conn.ids.clone(), request, &conn.timeout.to_be_bytes(), ctx.effects);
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
        // This server may not have applied the creation of the session when the client resumed it.
        self.note_logged_timeout(slot, ctx);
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

    /// Records the timeout that the tree has for the session of this connection.
    pub(super) fn note_logged_timeout(&mut self, slot: usize, ctx: &FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        conn.shorter_timeout = ctx.tree.sessions().get(&conn.session).copied().filter(|logged| *logged < conn.timeout);
        self.note_silence_limit(slot, ctx.cfg);
    }

    /// Lowers that bound to the limit of a connection that has got a session, or has upgraded it.
    pub(super) fn note_silence_limit(&mut self, slot: usize, cfg: &PeerConfig) {
        self.shortest_silence_limit = earlier(self.shortest_silence_limit, Some(self.conns[slot].silence_limit(cfg)));
    }

    /// Closes the connections whose sessions might expire elsewhere, because the last contact was `silence` ms ago.
    pub(super) fn on_close_without_contact(&mut self, silence: Millis, ctx: &mut FrontCtx<'_>) {
        let cfg = ctx.cfg;
        let limit = |conn: &Conn| (conn.timeout > 0).then(|| conn.silence_limit(cfg));
        self.fall_back_where(Fallback::NoContact, |conn| limit(conn).is_some_and(|limit| limit <= silence), ctx);
        self.shortest_silence_limit = self.conns.iter().filter_map(|(_, conn)| limit(conn)).min();
    }
}
