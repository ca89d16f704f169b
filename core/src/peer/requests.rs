//! Routes requests from clients and learners, and turns them into proposals on the leader. The leader's timers also
//! issue requests, which close expired sessions and delete expired znodes.

use alloc::format;
use alloc::vec::Vec;
use core::ops::Deref;

use crate::config::Ensemble;
use crate::error::ErrorCode;
use crate::event::{Event, Outbox};
use crate::front::SyncCaller;
use crate::ids::{LinkId, Millis, Now, SessionId, Zxid};
use crate::knob::Knob;
use crate::mutant::plant;
use crate::peer::{LeaderState, Peer, State};
use crate::request::ClientRequest;
use crate::request::prepare::{MembershipState, Outcome};
use crate::session::{self, Origin};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::packet::ForwardedRequest;
use crate::wire::txn::{MOVE_CXID, Txn, TxnHeader, encode_record};
use crate::wire::txnlog::Record;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::{Ctx, Effect};

/// Returns whether the owner of a znode is the encoding of a TTL, which reads as a session id while extended types are
/// disabled. ZooKeeper then deletes the znode.
const fn is_ttl(owner: SessionId) -> bool {
    owner.0 as u64 >> 40 == 0xff_0000
}

/// The result of trying to propose a request.
enum ProposeResult {
    /// The request was proposed as a transaction.
    Proposed,
    /// The request failed with this error, and no transaction was proposed.
    Refused(ErrorCode),
    /// The request was dropped because its session has ended, so no client expects a reply.
    Dropped,
    /// This server cannot propose now: it is not an established leader, or it is stepping down.
    NotLeading,
}

impl Peer {
    pub(super) fn submit(&mut self, now: Now, link: LinkId, request: &ClientRequest<'_>, out: &mut Outbox) {
        if request.op == WriteOp::Sync.code()
            && self.with_leader(now, out, |p, ctx| p.zab.sync(SyncOrigin::Client(link), ctx)).is_some()
        {
            return;
        }
        if let State::Following(_) = &self.state {
            let ClientRequest { session, cxid, op, body, ids, .. } = *request;
            self.with_learner(now, out, |l, ctx| l.forward(&ForwardedRequest { session, cxid, op, body }, ids, ctx));
            return;
        }
        self.propose_request(now, Some(link), request, out);
    }

    /// Proposes a request, and notifies its client if the request is rejected or dropped. `link` is the client's
    /// connection, if the client is connected to this server.
    pub(super) fn propose_request(
        &mut self,
        now: Now,
        link: Option<LinkId>,
        request: &ClientRequest<'_>,
        out: &mut Outbox,
    ) {
        let mut record = core::mem::take(&mut self.buffers.record);
        record.clear();
        let propose =
            |p: &mut LeaderState, ctx: &mut Ctx<'_>| p.propose_request(request, link.is_some(), &mut record, ctx);
        let result = self.with_leader(now, out, propose).unwrap_or(ProposeResult::NotLeading);
        self.buffers.record = record;
        let ClientRequest { session, cxid, .. } = *request;
        match (result, link) {
            // The leader's own client is then treated like a follower's, so the preparer must drop its writes.
            (ProposeResult::Proposed, None)
                if request.op == Opcode::CloseSession.code() && self.options.knobs.has(Knob::NoLocalChecks) =>
            {
                out.event(Event::KnobUsed(Knob::NoLocalChecks));
            }
            (ProposeResult::Proposed, _) if request.op == Opcode::CloseSession.code() => {
                self.front.session_closing(session)
            }
            (ProposeResult::Refused(code), Some(link)) => {
                let (front, mut ctx) = self.front_ctx(now, out);
                front.refused(link, session, cxid, code, &mut ctx);
            }
            (ProposeResult::Dropped, Some(link)) => {
                let (front, mut ctx) = self.front_ctx(now, out);
                front.dropped(link, session, cxid, &mut ctx);
            }
            (
                ProposeResult::Proposed
                | ProposeResult::NotLeading
                | ProposeResult::Refused(_)
                | ProposeResult::Dropped,
                _,
            ) => {}
        }
    }

    pub(super) fn revalidate(
        &mut self,
        now: Now,
        (link, session): (LinkId, SessionId),
        timeout: i32,
        out: &mut Outbox,
    ) {
        match &mut self.state {
            State::Following(_) => self.with_learner(now, out, |l, ctx| l.revalidate(session, timeout, ctx)),
            State::Leading(p) | State::Standalone(p) => {
                let at = session::clock(now, self.cfg.mutants);
                let valid = p.tracker.revalidate(at, session, timeout, Origin::Local);
                plant!(self.cfg.mutants, DeposedLeaderResumesSession => if valid {
                    return self.answer_unconfirmed(now, session, valid, out);
                });
                plant!(self.cfg.mutants, DeposedLeaderEndsSession => if !valid {
                    return self.answer_unconfirmed(now, session, valid, out);
                });
                self.with_leader(now, out, |p, ctx| {
                    if !valid || p.log_move(link, session, ctx) {
                        p.zab.sync(SyncOrigin::Resumed(link, session, valid), ctx);
                    }
                });
            }
            // Without a leader the session cannot be validated. The client connections are about to be closed anyway.
            _ => {}
        }
    }

    /// Answers a session revalidation after a quorum has confirmed this server's leadership. If the session was valid
    /// but has begun to close since, another round follows, so that the client learns of the expiry only once it is
    /// committed.
    pub(super) fn on_revalidation_confirmed(&mut self, now: Now, origin: SyncOrigin, out: &mut Outbox) {
        let (link, session, was_valid) = match origin {
            SyncOrigin::Resumed(link, session, was_valid) | SyncOrigin::ResumedAt(link, session, was_valid) => {
                (link, session, was_valid)
            }
            SyncOrigin::Client(_) | SyncOrigin::Learner(_) | SyncOrigin::Rejected(_) | SyncOrigin::Own(_) => {
                unreachable!("the origin must be a session revalidation, not a sync")
            }
        };
        let is_local = matches!(origin, SyncOrigin::Resumed(..));
        let response = self.with_leader(now, out, |p, ctx| {
            let record = if was_valid { p.take_move(link, session) } else { None };
            let before = record.unwrap_or(p.zab.last_proposed());
            let is_valid = was_valid && p.tracker.goes_on(session::clock(ctx.now, ctx.cfg.mutants), session);
            if was_valid && !is_valid {
                let make_origin = if is_local { SyncOrigin::Resumed } else { SyncOrigin::ResumedAt };
                p.zab.sync(make_origin(link, session, false), ctx);
                return None;
            }
            if !is_local {
                p.zab.revalidated(link, session, is_valid.then_some(before), ctx);
                return None;
            }
            Some(is_valid.then_some(before))
        });
        let (front, mut ctx) = self.front_ctx(now, out);
        if let Some(before) = response.flatten()
            && front.serves(link, session)
        {
            front.revalidated(session, before, &mut ctx);
        }
    }

    pub(super) fn on_resumed_on_owner(&mut self, now: Now, session: SessionId, out: &mut Outbox) {
        let mut is_done = true;
        match &mut self.state {
            State::Following(_) => self.with_learner(now, out, |l, ctx| is_done = !l.resumed_at_home(session, ctx)),
            State::Leading(p) | State::Standalone(p) => p.tracker.resumed_at_home(session),
            _ => return,
        }
        if is_done {
            let (front, mut ctx) = self.front_ctx(now, out);
            front.returned(session, &mut ctx);
        }
    }

    pub(super) fn touch(&mut self, now: Now, session: SessionId, timeout: i32) {
        match &mut self.state {
            State::Leading(p) | State::Standalone(p) => {
                p.tracker.touch(session::clock(now, self.cfg.mutants), session, timeout)
            }
            State::Following(l) => l.touch(session, timeout),
            _ => {}
        }
        plant!(self.cfg.mutants, LearnerExpiresSessions =>
            self.bugs.expiry.touch(now.mono_ms, session, timeout.into()));
    }

    /// Queues the reply to a confirmed `sync` until every committed transaction is applied, which may have to wait for
    /// the local disk. A `caller` of `None` stands for the oldest `sync` that was forwarded to the leader.
    pub(super) fn sync_confirmed(&mut self, now: Now, caller: Option<SyncCaller>, out: &mut Outbox) {
        self.apply_ready(now, out);
        self.syncs.push_back((self.history.committed(), caller));
        self.answer_syncs(now, out);
    }

    /// Replies to every queued `sync` whose transactions have been applied.
    pub(super) fn answer_syncs(&mut self, now: Now, out: &mut Outbox) {
        while let Some((after, caller)) = self.syncs.front().copied()
            && after <= self.history.applied()
        {
            self.syncs.pop_front();
            let (front, mut ctx) = self.front_ctx(now, out);
            match caller.or_else(|| front.take_own_sync()) {
                Some(SyncCaller::Client(link)) => front.synced(link, &mut ctx),
                Some(SyncCaller::Server(number)) => self.own_syncs.completed = self.own_syncs.completed.max(number),
                None => front.synced_oldest(&mut ctx),
            }
        }
    }

    // ----- leader timers ---------------------------------------------------------------------------------------------

    pub(super) fn run_leader_timers(&mut self, now: Now, out: &mut Outbox) {
        self.with_leader(now, out, |p, ctx| {
            if ctx.cfg.ensemble.is_some() && p.zab.next_deadline() <= ctx.now.mono_ms {
                p.zab.tick(ctx);
            }
        });
        let (State::Leading(p) | State::Standalone(p)) = &mut self.state else { return };
        if !p.zab.established() {
            return;
        }
        let mut expired = Vec::new();
        let next_expiry = p.next_expiry();
        plant!(self.cfg.mutants, SessionsExpireDuringTransfer => let next_expiry = p.tracker.next_deadline());
        if next_expiry.is_some_and(|at| at <= session::clock(now, self.cfg.mutants)) {
            // A client cannot ping while its handshake waits for its move record to commit.
            for session in p.zab.resuming().filter(|_| !p.moves.is_empty()) {
                p.tracker.goes_on(session::clock(now, self.cfg.mutants), session);
            }
            p.tracker.expire(session::clock(now, self.cfg.mutants), &mut expired);
        }
        let reap_limit = p.reaper.allowance(now.mono_ms, self.history.applied(), &self.cfg.timing);
        for expiry in expired {
            out.event(Event::SessionExpired {
                session: expiry.session,
                idle_ms: expiry.idle_ms,
                timeout_ms: expiry.timeout_ms,
            });
            self.close_session(now, expiry.session, out);
        }
        if reap_limit > 0 {
            self.reap(now, reap_limit, out);
        }
    }

    fn close_session(&mut self, now: Now, session: SessionId, out: &mut Outbox) {
        self.propose_request(now, None, &ClientRequest::own(session, Opcode::CloseSession.code(), &[]), out);
    }

    /// Closes sessions that own ephemeral znodes but are missing from the session table. A leader does this when it is
    /// established (docs/protocol/storage.md 8, step 5).
    pub(super) fn close_orphans(&mut self, now: Now, out: &mut Outbox) {
        let sessions = self.tree.sessions();
        let orphans: Vec<SessionId> = self.tree.ephemeral_sessions().filter(|s| !sessions.contains_key(s)).collect();
        let (with_ttl, orphans): (Vec<_>, Vec<_>) = orphans.into_iter().partition(|owner| is_ttl(*owner));
        if let Some(path) = with_ttl.first().and_then(|owner| self.tree.ephemerals_of(*owner).next()) {
            out.event(Event::Warning(format!(
                "the tree has TTL znodes, such as {path:?}, which neither expire nor accept children until you set \
                 extendedTypesEnabled=true on every server"
            )));
        }
        for session in orphans {
            if let State::Leading(p) | State::Standalone(p) = &mut self.state {
                p.tracker.add(session::clock(now, self.cfg.mutants), session, 0, None);
            }
            self.close_session(now, session, out);
        }
    }

    /// Proposes the deletion of at most `limit` expired container and TTL znodes (docs/protocol/client.md 11).
    fn reap(&mut self, now: Now, limit: usize, out: &mut Outbox) {
        let never_used = self.cfg.timing.container_never_used_ms;
        let due = self.tree.reapable(now.wall_ms, never_used, limit);
        for path in &due {
            let mut body = Vec::with_capacity(4 + path.len());
            crate::jute::Put::put_string(&mut body, path);
            let request = ClientRequest::own(SessionId::NONE, Opcode::DeleteContainer.code(), &body);
            self.propose_request(now, None, &request, out);
        }
        if let State::Leading(p) | State::Standalone(p) = &mut self.state {
            p.reaper.record_batch(now.mono_ms, due.len(), p.zab.last_proposed(), &self.cfg.timing);
        }
    }

    /// Returns the zxid of the last applied transaction, which is the state that clients read.
    #[must_use]
    pub fn applied_zxid(&self) -> Zxid {
        self.history.applied()
    }
}

impl LeaderState {
    /// Returns when the next session may expire. None does during a transfer: its close could not be proposed, so its
    /// client would be told of an expiry that the next leader knows nothing about.
    pub(super) fn next_expiry(&self) -> Option<Millis> {
        let may_expire = !self.zab.is_leaving();
        self.tracker.next_deadline().filter(|_| may_expire)
    }

    /// Returns the zxid of the next proposal, or `None` if this server cannot propose.
    fn next_zxid(&self, ctx: &mut Ctx<'_>) -> Option<Zxid> {
        if !self.zab.established() || self.zab.is_leaving() {
            return None;
        }
        let zxid = self.zab.next_zxid(ctx.cfg);
        if zxid.is_none() {
            // Stepping down leads to a new epoch, which resets the counter (Z17).
            ctx.effects.push(Effect::StepDown(
                "the zxid counter of this epoch is exhausted; stepping down to start a new epoch",
            ));
        }
        zxid
    }

    /// Proposes the move record of a resumed session, if this leader logs moves. Returns false if it can propose no
    /// more. The client then gets no answer, and its connection is closed when the role ends.
    pub(super) fn log_move(&mut self, link: LinkId, session: SessionId, ctx: &mut Ctx<'_>) -> bool {
        if self.zab.logs_moves_since.is_none() {
            return true;
        }
        let Some(zxid) = self.next_zxid(ctx) else { return false };
        let header = TxnHeader { session, cxid: MOVE_CXID, zxid, time: ctx.now.wall_ms, kind: Opcode::Error.code() };
        let mut record = Vec::new();
        encode_record(&header, &Txn::Error(ErrorCode::SessionMoved), None, &mut record);
        let payload = ctx.history.copy_payload(&record);
        self.zab.propose(Record { zxid, payload }, ctx);
        self.moves.insert((link, session, zxid));
        true
    }

    /// Returns the zxid of the oldest move record that awaits an answer for this session on this link, and forgets it.
    fn take_move(&mut self, link: LinkId, session: SessionId) -> Option<Zxid> {
        let oldest = *self.moves.range((link, session, Zxid::ZERO)..=(link, session, Zxid(i64::MAX))).next()?;
        self.moves.remove(&oldest);
        Some(oldest.2)
    }

    /// Turns a request into one transaction and proposes it, if this server is an established leader or standalone.
    /// `record` must be empty and receives the encoded transaction.
    ///
    /// `is_local` is false for requests that a learner forwarded or that the leader generated itself. A learner replies
    /// in commit order, so even a rejected request then needs an error transaction.
    fn propose_request(
        &mut self,
        request: &ClientRequest<'_>,
        is_local: bool,
        record: &mut Vec<u8>,
        ctx: &mut Ctx<'_>,
    ) -> ProposeResult {
        let Some(zxid) = self.next_zxid(ctx) else { return ProposeResult::NotLeading };
        let (outcome, members) = if request.op == WriteOp::Reconfig.code() && ctx.cfg.features.reconfig {
            self.reconfigure(request, zxid, record, ctx)
        } else {
            (self.prepare.prepare(request, zxid, ctx.now, ctx.tree, &mut self.tracker, record), None)
        };
        if let Some(text) = self.prepare.quota_warning() {
            ctx.out.event(Event::Warning(text));
        }
        match outcome {
            Outcome::Txn => {}
            Outcome::Dropped => return ProposeResult::Dropped,
            Outcome::Refused(code) if is_local => return ProposeResult::Refused(code),
            Outcome::Refused(code) => {
                let ClientRequest { session, cxid, .. } = *request;
                let header = TxnHeader { session, cxid, zxid, time: ctx.now.wall_ms, kind: Opcode::Error.code() };
                encode_record(&header, &Txn::Error(code), None, record);
            }
        }
        if let Some(members) = members {
            self.zab.change_members(zxid, members, ctx);
        }
        let payload = ctx.history.copy_payload(record);
        self.zab.propose(Record { zxid, payload }, ctx);
        ProposeResult::Proposed
    }

    /// Prepares a `reconfig` request. The outcome depends on which members are in sync with the leader.
    fn reconfigure(
        &mut self,
        request: &ClientRequest<'_>,
        zxid: Zxid,
        record: &mut Vec<u8>,
        ctx: &Ctx<'_>,
    ) -> (Outcome, Option<Ensemble>) {
        let Self { zab, prepare, tracker, .. } = self;
        let status = MembershipState {
            members: ctx.cfg.ensemble.as_deref().map(Deref::deref),
            changing: zab.changes_members(),
            alone: ctx.cfg.features.lone_voter,
            in_step: &|members| zab.is_synced_with(members, ctx),
        };
        prepare.reconfigure(request, zxid, ctx.now, ctx.tree, tracker, &status, record)
    }
}
