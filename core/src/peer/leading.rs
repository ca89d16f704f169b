//! What a leader or a standalone server does besides ZAB: it turns requests into proposals, and tracks the sessions.
//! Its timers also issue requests, which close expired sessions and delete expired znodes.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::config::{Configuration, Ensemble, PeerConfig};
use crate::error::ErrorCode;
use crate::event::Event;
use crate::ids::{LinkId, Millis, SessionId, Sid, Zxid};
use crate::knob::Knob;
use crate::mutant::plant;
use crate::peer::clients::Clients;
use crate::peer::passwords::PasswordTerm;
use crate::peer::reaper::Reaper;
use crate::request::ClientRequest;
use crate::request::prepare::{MembershipState, Outcome, Preparer};
use crate::session::{self, Origin, SessionTracker};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::txn::{MOVE_CXID, Txn, TxnHeader, encode_record};
use crate::wire::txnlog::Record;
use crate::zab::leader::Leader;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::{Ctx, Effect};

/// The state of a leader or standalone server: ZAB, the pending changes that requests are validated against, the
/// session tracker and the reaper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LeaderState {
    pub(super) zab: Leader,
    pub(super) prepare: Preparer,
    pub(super) tracker: SessionTracker,
    pub(super) reaper: Reaper,
    pub(super) passwords: PasswordTerm,
    /// The move records of the resumed sessions that have not been answered yet, each with the link to answer on.
    pub(super) moves: BTreeSet<(LinkId, SessionId, Zxid)>,
    /// The buffer in which a transaction is encoded before it is copied into a shared `Bytes`.
    #[serde(skip)]
    record: Cache<Vec<u8>>,
}

impl LeaderState {
    pub(super) fn new(zab: Leader, ctx: &Ctx<'_>) -> Self {
        Self {
            zab,
            prepare: Preparer::new(ctx.cfg, ctx.tree),
            tracker: new_tracker(ctx.cfg),
            reaper: Reaper::new(),
            passwords: PasswordTerm::default(),
            moves: BTreeSet::new(),
            record: Cache::default(),
        }
    }

    /// Takes over the sessions and the znodes, now that the tree contains the quorum's history.
    pub(super) fn start(&mut self, ctx: &Ctx<'_>) {
        self.prepare = Preparer::new(ctx.cfg, ctx.tree);
        self.reaper.start(ctx.now.mono_ms, &ctx.cfg.timing);
        self.tracker = new_tracker(ctx.cfg);
        for (session, timeout) in ctx.tree.sessions() {
            self.tracker.add(clock(ctx), *session, *timeout, None);
        }
    }

    // ----- proposals -------------------------------------------------------------------------------------------------

    /// Turns a request into one transaction and proposes it, or notifies its client that it is rejected or dropped.
    /// Returns the configuration that a `reconfig` has proposed.
    ///
    /// `link` is the client's connection. It is `None` for requests that a learner forwarded or that the leader
    /// generated itself. A learner replies in commit order, so even a rejected request then needs an error transaction.
    pub(super) fn propose(
        &mut self,
        link: Option<LinkId>,
        request: &ClientRequest<'_>,
        clients: &mut Clients,
        ctx: &mut Ctx<'_>,
    ) -> Option<Arc<Configuration>> {
        let (zxid, ClientRequest { session, cxid, op, .. }) = (self.next_zxid(ctx)?, *request);
        self.record.clear();
        let (outcome, members) = if op == WriteOp::Reconfig.code() && ctx.cfg.features.reconfig {
            self.reconfigure(request, zxid, ctx)
        } else {
            (self.prepare.prepare(request, zxid, ctx.now, ctx.tree, &mut self.tracker, &mut self.record), None)
        };
        if let Some(text) = self.prepare.quota_warning() {
            ctx.out.event(Event::Warning(text));
        }
        match (outcome, link) {
            (Outcome::Txn, _) => {}
            (Outcome::Refused(code), None) => {
                let header = TxnHeader { session, cxid, zxid, time: ctx.now.wall_ms, kind: Opcode::Error.code() };
                encode_record(&header, &Txn::Error(code), None, &mut self.record);
            }
            (Outcome::Refused(code), Some(link)) => {
                clients.with(ctx, |front, ctx| front.refused(link, session, cxid, code, ctx));
                return None;
            }
            (Outcome::Dropped, Some(link)) => {
                clients.with(ctx, |front, ctx| front.dropped(link, session, cxid, ctx));
                return None;
            }
            (Outcome::Dropped, None) => return None,
        }
        let payload = ctx.history.copy_payload(&self.record);
        self.zab.propose(Record { zxid, payload }, ctx);
        if op == Opcode::CloseSession.code() {
            if link.is_none() && ctx.cfg.knobs.has(Knob::NoLocalChecks) {
                // The leader's own client is then treated like a follower's, so the preparer must drop its writes.
                ctx.out.event(Event::KnobUsed(Knob::NoLocalChecks));
            } else {
                clients.front.session_closing(session);
            }
        }
        members.map(Configuration::new)
    }

    /// Prepares a `reconfig` request. The outcome depends on which members are in sync with the leader.
    fn reconfigure(&mut self, request: &ClientRequest<'_>, zxid: Zxid, ctx: &Ctx<'_>) -> (Outcome, Option<Ensemble>) {
        let Self { zab, prepare, tracker, record, .. } = self;
        let status = MembershipState {
            members: ctx.cfg.ensemble.as_deref().map(Deref::deref),
            changing: zab.changes_members(),
            alone: ctx.cfg.features.lone_voter,
            in_step: &|members| zab.is_synced_with(members, ctx),
        };
        prepare.reconfigure(request, zxid, ctx.now, ctx.tree, tracker, &status, record)
    }

    /// Proposes a configuration that no client has asked for. It keeps its version, because other servers may already
    /// know an inherited one by that version. Returns whether it is proposed.
    pub(super) fn propose_configuration(&mut self, next: &Configuration, ctx: &mut Ctx<'_>) -> bool {
        let (zxid, mut record) = (self.zab.last_proposed().next(), Vec::new());
        if self.prepare.complete_change(next.text(), zxid, ctx.now, ctx.tree, &mut record) != Outcome::Txn {
            ctx.effects.push(Effect::StepDown("cannot propose a configuration that is too long for jute.maxbuffer"));
            return false;
        }
        self.zab.propose(Record { zxid, payload: record.into() }, ctx);
        true
    }

    /// Returns the zxid of the next proposal, or `None` if this server cannot propose.
    pub(super) fn next_zxid(&self, ctx: &mut Ctx<'_>) -> Option<Zxid> {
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

    // ----- sessions --------------------------------------------------------------------------------------------------

    pub(super) fn touch(&mut self, session: SessionId, timeout: i32, ctx: &Ctx<'_>) {
        self.tracker.touch(clock(ctx), session, timeout);
    }

    /// Starts to revalidate a session that a client resumes on `learner`, or on this server. `link` leads to that
    /// learner or to the client.
    pub(super) fn revalidate(
        &mut self,
        (link, learner): (LinkId, Option<Sid>),
        session: SessionId,
        timeout: i32,
        clients: &mut Clients,
        ctx: &mut Ctx<'_>,
    ) {
        let owner = learner.map_or(Origin::Local, |sid| self.zab.origin(sid, link));
        self.tracker.set_backlog(clock(ctx), self.zab.backlog_ms(ctx.now.mono_ms));
        let is_valid = self.tracker.revalidate(clock(ctx), session, timeout, owner);
        if is_valid && learner.is_some() {
            clients.front.session_moved(session);
        }
        let origin = if learner.is_some() { SyncOrigin::ResumedAt } else { SyncOrigin::Resumed };
        plant!(ctx.cfg.mutants, DeposedLeaderResumesSession => if is_valid {
            return self.answer_unconfirmed(origin(link, session, is_valid), clients, ctx);
        });
        plant!(ctx.cfg.mutants, DeposedLeaderEndsSession => if !is_valid {
            return self.answer_unconfirmed(origin(link, session, is_valid), clients, ctx);
        });
        // A session that is unknown here may be local to a server that holds a connection which its client has left.
        let is_logged = if is_valid {
            self.zab.logs_moves_since.is_some()
        } else {
            self.zab.logs_refusals && !self.tracker.contains(session)
        };
        if is_logged {
            // Without a record the client gets no answer, and its connection is closed when the role ends.
            let Some(zxid) = self.log_move(session, ctx) else { return };
            self.moves.extend(is_valid.then_some((link, session, zxid)));
        }
        self.zab.sync(origin(link, session, is_valid), ctx);
    }

    /// Answers a session revalidation after a quorum has confirmed this server's leadership. If the session was valid
    /// but has begun to close since, another round follows, so that the client learns of the expiry only once it is
    /// committed.
    pub(super) fn on_revalidation_confirmed(&mut self, origin: SyncOrigin, clients: &mut Clients, ctx: &mut Ctx<'_>) {
        let (SyncOrigin::Resumed(link, session, was_valid) | SyncOrigin::ResumedAt(link, session, was_valid)) = origin
        else {
            unreachable!("the origin must be a session revalidation, not a sync")
        };
        let is_local = matches!(origin, SyncOrigin::Resumed(..));
        let before = was_valid.then(|| self.take_move(link, session).unwrap_or(self.zab.last_proposed()));
        if was_valid && !self.tracker.goes_on(clock(ctx), session) {
            let origin = if is_local { SyncOrigin::Resumed } else { SyncOrigin::ResumedAt };
            self.zab.sync(origin(link, session, false), ctx);
        } else if !is_local {
            self.zab.revalidated(link, session, before, ctx);
        } else if clients.front.serves(link, session) {
            clients.with(ctx, |front, ctx| front.revalidated(session, before, ctx));
        }
    }

    /// Proposes the move record of a session and returns its zxid, unless this leader can propose no more.
    fn log_move(&mut self, session: SessionId, ctx: &mut Ctx<'_>) -> Option<Zxid> {
        let zxid = self.next_zxid(ctx)?;
        let header = TxnHeader { session, cxid: MOVE_CXID, zxid, time: ctx.now.wall_ms, kind: Opcode::Error.code() };
        let mut record = Vec::new();
        encode_record(&header, &Txn::Error(ErrorCode::SessionMoved), None, &mut record);
        let payload = ctx.history.copy_payload(&record);
        self.zab.propose(Record { zxid, payload }, ctx);
        Some(zxid)
    }

    /// Returns the zxid of the oldest move record that awaits an answer for this session on this link, and forgets it.
    fn take_move(&mut self, link: LinkId, session: SessionId) -> Option<Zxid> {
        let oldest = *self.moves.range((link, session, Zxid::ZERO)..=(link, session, Zxid(i64::MAX))).next()?;
        self.moves.remove(&oldest);
        Some(oldest.2)
    }

    /// Returns when the next session may expire. None does during a transfer: its close could not be proposed, so its
    /// client would be told of an expiry that the next leader knows nothing about.
    pub(super) fn next_expiry(&self) -> Option<Millis> {
        let may_expire = !self.zab.is_leaving();
        self.tracker.next_deadline().filter(|_| may_expire)
    }

    pub(super) fn expire_sessions(&mut self, clients: &mut Clients, ctx: &mut Ctx<'_>) {
        // A client cannot ping while its handshake waits for its move record to commit.
        for session in self.zab.resuming().filter(|_| !self.moves.is_empty()) {
            self.tracker.goes_on(clock(ctx), session);
        }
        let mut expired = Vec::new();
        self.tracker.expire(clock(ctx), &mut expired);
        for expiry in expired {
            let (session, idle_ms, timeout_ms) = (expiry.session, expiry.idle_ms, expiry.timeout_ms);
            ctx.out.event(Event::SessionExpired { session, idle_ms, timeout_ms });
            self.close_session(session, clients, ctx);
        }
    }

    fn close_session(&mut self, session: SessionId, clients: &mut Clients, ctx: &mut Ctx<'_>) {
        self.propose(None, &ClientRequest::own(session, Opcode::CloseSession.code(), &[]), clients, ctx);
    }

    /// Closes sessions that own ephemeral znodes but are missing from the session table. A leader does this when it is
    /// established (docs/protocol/storage.md 8, step 5).
    pub(super) fn close_orphans(&mut self, clients: &mut Clients, ctx: &mut Ctx<'_>) {
        let orphans = ctx.tree.ephemeral_sessions().filter(|owner| !ctx.tree.sessions().contains_key(owner));
        let (with_ttl, orphans): (Vec<_>, Vec<_>) = orphans.partition(|owner| is_ttl(*owner));
        if let Some(path) = with_ttl.first().and_then(|owner| ctx.tree.ephemerals_of(*owner).next()) {
            ctx.out.event(Event::Warning(format!(
                "the tree has TTL znodes, such as {path:?}, which neither expire nor accept children until you set \
                 extendedTypesEnabled=true on every server"
            )));
        }
        for session in orphans {
            self.tracker.add(clock(ctx), session, 0, None);
            self.close_session(session, clients, ctx);
        }
    }

    /// Proposes the deletion of a batch of expired container and TTL znodes (docs/protocol/client.md 11).
    pub(super) fn reap(&mut self, clients: &mut Clients, ctx: &mut Ctx<'_>) {
        let (now, timing) = (ctx.now, &ctx.cfg.timing);
        let limit = self.reaper.allowance(now.mono_ms, ctx.history.applied(), timing);
        if limit == 0 {
            return;
        }
        let due = ctx.tree.reapable(now.wall_ms, timing.container_never_used_ms, limit);
        for path in &due {
            let mut body = Vec::with_capacity(4 + path.len());
            crate::jute::Put::put_string(&mut body, path);
            self.propose(
                None,
                &ClientRequest::own(SessionId::NONE, Opcode::DeleteContainer.code(), &body),
                clients,
                ctx,
            );
        }
        self.reaper.record_batch(now.mono_ms, due.len(), self.zab.last_proposed(), timing);
    }
}

/// Returns the time by which sessions expire.
fn clock(ctx: &Ctx<'_>) -> Millis {
    session::clock(ctx.now, ctx.cfg.mutants)
}

/// Returns whether the owner of a znode is the encoding of a TTL, which reads as a session id while extended types are
/// disabled. ZooKeeper then deletes the znode.
const fn is_ttl(owner: SessionId) -> bool {
    owner.0 as u64 >> 40 == 0xff_0000
}

/// Creates the session tracker for a new leader.
pub(super) fn new_tracker(cfg: &PeerConfig) -> SessionTracker {
    // With local sessions, a session that the leader does not know may write, so closed sessions must be remembered.
    // A server that lags by more than the maximum session timeout has lost its clients. The close and the write can
    // each take up to `syncLimit` more between the servers, or as long as the backlog of a slow link.
    let timing = &cfg.timing;
    let longest_delay_ms = timing.max_session_ms + 2 * timing.tick_ms * timing.sync_limit;
    let retention_ms = if cfg.features.local_sessions { longest_delay_ms } else { 0 };
    plant!(cfg.mutants, EndedSessionWrites => let retention_ms = 0);
    SessionTracker::new(cfg.timing.tick_ms).planted(cfg.mutants).remembering(retention_ms)
}
