//! Checks what clients observe: C1 session order, C2 linearizable writes, C3 single system image, C8 sync, and U1
//! acknowledged writes are committed.
//!
//! These checks run on every request, reply and commit. Each reply carries the zxid at which it was served, so one
//! O(log n) lookup in the model's history checks it, without a search. The `reply_content` module checks the contents
//! of replies.

mod failover;
pub(super) mod keeper;
mod replies;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use quorate_core::error::ErrorCode;
use quorate_core::ids::{Millis, SessionId, Sid, Zxid};
use quorate_core::wire::client::{EventKind, Request, Response};
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::records::Id;
use quorate_core::wire::txn::{Txn, TxnHeader, is_move_record};

use super::reply_counts::ReplyCounts;
use super::watch::Watches;
use super::{Checked, broken, broken_by};
use crate::fact::EarlierFact;
use crate::fact::Kind;
use crate::keeper::{Call, Part, PartResult, is_extension};
use crate::model::{self, Model, Outcome, Rules, SaslStep};
use failover::{Moves, Place};

/// A reply as decoded by its client.
#[derive(Clone, Copy)]
pub(super) struct Reply<'a> {
    pub(super) conn: u64,
    pub(super) xid: i32,
    /// The request being answered, or `None` if the client sent a malformed request.
    pub(super) request: Option<&'a Request<'a>>,
    pub(super) zxid: Zxid,
    pub(super) err: ErrorCode,
    pub(super) body: Option<&'a Response<'a>>,
    /// The raw bytes after the header, if the client kept them.
    pub(super) bytes: Option<&'a [u8]>,
    /// The request and its results if they belong to Keeper's dialect. `request` and `body` are then `None`.
    pub(super) keeper: Option<(&'a Call<'a>, &'a [PartResult<'a>])>,
    /// The virtual time at which the request was sent, in ms. `now` is the time of the reply.
    pub(super) sent_ms: Millis,
    pub(super) now: Millis,
}

/// What a proposal depends on besides the transactions before it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Proposer {
    /// The leader's last applied zxid, at which it looks up quotas.
    pub(super) applied: Zxid,
    /// The leader's memory budget in bytes, or 0.
    pub(super) budget: u64,
}

/// The initial buffer capacity for an encoded request body, in bytes. Most bodies are smaller.
const BODY_CAPACITY: usize = 256;

/// A connection's identities, in the order in which it authenticated.
pub(super) type Identities = Rc<[Id<'static>]>;

/// The kind of reply that a request should get.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ExpectedReply {
    /// The request is executed and answered normally.
    Served,
    /// The reply is only a header with this zxid and error. A zxid of `None` stands for the server's current zxid.
    Header(Option<Zxid>, ErrorCode),
    /// The reply is a SASL token, or a rejection with this error.
    Sasl(SaslStep, ErrorCode),
    /// No reply is sent, because this request or an earlier one closes the connection.
    Unanswered,
}

/// A request that has no reply yet.
#[derive(Clone, Debug)]
pub(super) struct PendingRequest {
    pub(super) xid: i32,
    pub(super) op: i32,
    /// Whether the request becomes a transaction if it is served.
    writes: bool,
    /// The newest zxid that any client knew of when the request was sent.
    pub(super) known_before: Zxid,
    /// The identities of the connection when the request was sent.
    pub(super) ids: Identities,
    pub(super) expected: ExpectedReply,
}

#[derive(Clone, Debug)]
pub(super) struct Conn {
    pub(super) session: SessionId,
    ids: Identities,
    /// The client's address as the server sees it.
    address: String,
    /// The id of the server, if it is known for certain.
    server: Option<Sid>,
    /// Whether the server is in read-only mode because it has no quorum.
    read_only: bool,
    /// Whether the client has sent a request that closes the connection.
    ending: bool,
    /// Set once the client has moved its session to another server: the highest zxid seen on this connection since
    /// then.
    left: Option<Zxid>,
    /// Whether the session has since been attached to another connection.
    superseded: bool,
    /// The place of the next write.
    place: Place,
    /// A zxid that the connection's own move record follows, if it has one.
    moves_after: Option<Zxid>,
    /// The number of SASL frames that the client has sent.
    sasl_step: u32,
    /// Whether the connection speaks Keeper's dialect.
    dialect: bool,
    /// Whether the server has announced the writes of Keeper's dialect on this connection.
    keeper_writes: bool,
    pending: VecDeque<PendingRequest>,
    /// The events with zxid -1 (triggered by setWatches) received since the last reply.
    caught_up: Vec<(EventKind, Rc<str>)>,
}

/// A connection whose handshake has just succeeded.
pub(super) struct Opened<'a> {
    pub(super) conn: u64,
    pub(super) session: SessionId,
    /// `Some` for a new session. The inner value is the server whose id is encoded in the session id, if there is one.
    pub(super) fresh: Option<Option<Sid>>,
    pub(super) address: &'a str,
    pub(super) read_only: bool,
}

/// A write request in flight.
#[derive(Clone, Debug)]
pub(super) struct PendingWrite {
    pub(super) op: i32,
    body: Vec<u8>,
    /// Whether the request is in Keeper's dialect, and the server has announced its operations.
    keeper: bool,
    known_before: Zxid,
    ids: Identities,
    place: Place,
    pub(super) decided: Option<(Zxid, Vec<Outcome>, bool)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    /// The highest zxid in any reply to this session.
    pub(super) seen: Zxid,
    /// The xid of the session's last committed write.
    last_cxid: Option<i32>,
    pub(super) writes: BTreeMap<i32, PendingWrite>,
    closing: bool,
    moves: Moves,
    /// The xids of writes sent on a connection that the session had already left.
    stale_xids: BTreeSet<i32>,
    /// The server that replied last, and when that request was sent. The server cannot have touched the session earlier
    /// than that.
    last_contact: Option<(Option<Sid>, Millis)>,
}

/// The state that the checks track for all simulated clients.
#[derive(Clone, Debug, Default)]
pub(super) struct Clients {
    conns: BTreeMap<u64, Conn>,
    pub(super) sessions: BTreeMap<i64, Session>,
    /// The newest zxid that any client knows of, from a reply, a watch event or a session expiry.
    known: Zxid,
    /// Sessions that a leader has proposed to close.
    ending: BTreeSet<SessionId>,
    /// The leader's state at each proposal. It is tracked only with enforced quotas or a memory budget.
    proposers: BTreeMap<Zxid, Proposer>,
    /// The number of reads checked against the model.
    pub(super) reads: u64,
    /// The number of acknowledged writes.
    pub(super) writes: u64,
    /// The number of checked replies by operation and error code.
    pub(super) reply_counts: ReplyCounts,
    /// How long a request may wait before it can be throttled (-127), in ms. 0 disables throttling.
    pub(super) wait_ms: Millis,
    /// Whether the run has seamless failover, and every write that is served becomes a transaction.
    pub(super) checks_gaps: bool,
    /// Whether every resumed session has a move record.
    pub(super) logs_every_move: bool,
}

/// Whether this opcode becomes a transaction.
fn is_write(code: i32) -> bool {
    let Some(opcode) = Opcode::of(code).filter(|_| !is_extension(code)) else { return false };
    match opcode {
        Opcode::Write(
            WriteOp::Create
            | WriteOp::Create2
            | WriteOp::CreateContainer
            | WriteOp::CreateTtl
            | WriteOp::Delete
            | WriteOp::SetData
            | WriteOp::SetAcl
            | WriteOp::Multi
            | WriteOp::Reconfig,
        )
        | Opcode::CloseSession => true,
        Opcode::Write(WriteOp::Sync)
        | Opcode::Read(_)
        | Opcode::Auth
        | Opcode::Sasl
        | Opcode::Ping
        | Opcode::CreateSession
        | Opcode::DeleteContainer
        | Opcode::Check
        | Opcode::Error => false,
    }
}

/// Returns whether this transaction only reports that the session has moved to another server.
fn moved(txn: &Txn<'_>) -> bool {
    match txn {
        Txn::Error(code) => *code == ErrorCode::SessionMoved,
        Txn::Multi(parts) => parts.first().is_some_and(|p| {
            p.kind == Opcode::Error.code() && p.body.get(..4) == Some(&ErrorCode::SessionMoved.code().to_be_bytes()[..])
        }),
        _ => false,
    }
}

impl Clients {
    /// Checks and records a successful handshake.
    pub(super) fn attached(&mut self, opened: &Opened<'_>, model: &Model, watches: &mut Watches) -> Checked {
        let Opened { conn, session, fresh, read_only, .. } = *opened;
        let what = || format!("connection {conn} is granted session {session}");
        if fresh.is_some() && self.sessions.contains_key(&session.0) {
            return broken("C10", what(), "a client already had this session id".into());
        }
        // The server id inside a session id keeps the ids of different servers distinct.
        if fresh == Some(None) {
            return broken("C10", what(), "the session id does not belong to any server".into());
        }
        if !model.was_granted(session) && !model.rules().local_sessions && !read_only {
            return broken("U1", what(), "no committed transaction created that session".into());
        }
        if read_only && model.was_granted(session) {
            return broken(
                "C10",
                what(),
                "a server without a quorum cannot know whether a global session is alive".into(),
            );
        }
        self.reply_counts.connected(read_only, fresh.is_some(), model.was_granted(session));
        let moves = &mut self.sessions.entry(session.0).or_default().moves;
        let moves_after = moves.attach().filter(|_| self.logs_every_move);
        let place = Place { moves: moves.proposed, previous: None, is_disowned: false };
        let ids = Identities::from([model::ip(opened.address)]);
        watches.open(conn, ids.clone());
        let conn_state = Conn {
            session,
            ids,
            address: opened.address.to_owned(),
            server: fresh.flatten(),
            read_only,
            ending: false,
            left: None,
            superseded: false,
            place,
            moves_after,
            sasl_step: 0,
            dialect: false,
            keeper_writes: false,
            pending: VecDeque::new(),
            caught_up: Vec::new(),
        };
        self.conns.values_mut().filter(|c| c.session == session).for_each(|c| c.superseded = true);
        self.conns.insert(conn, conn_state);
        Ok(())
    }

    /// Records that a client moves its session to another server but keeps this connection open, so it now sees two
    /// servers.
    pub(super) fn left(&mut self, conn: u64) {
        if let Some(c) = self.conns.get_mut(&conn) {
            c.left = self.sessions.get(&c.session.0).map(|session| session.seen);
        }
    }

    /// Forgets a closed connection.
    pub(super) fn detached(&mut self, conn: u64) {
        self.conns.remove(&conn);
    }

    /// Records a request. `request` is `None` if the body is malformed or the opcode is unknown.
    pub(super) fn on_request(
        &mut self,
        conn: u64,
        xid: i32,
        (op, request, body): (i32, Option<&Request<'_>>, &[u8]),
        rules: &Rules,
        watches: &mut Watches,
    ) -> Checked {
        let Some(c) = self.conns.get_mut(&conn) else { return Ok(()) };
        let expected = c
            .expect_reply(op, request, rules)
            .or_else(|why| broken("harness", format!("a client sends {request:?}"), why))?;
        if matches!(Opcode::of(op), Some(Opcode::Auth | Opcode::Sasl)) {
            watches.set_sent_ids(conn, c.ids.clone());
        }
        let (ids, known_before) = (c.ids.clone(), self.known);
        let pending = PendingRequest { xid, op, writes: is_write(op), known_before, ids, expected };
        self.await_reply(conn, pending, false, |kept| match request {
            Some(request) => request.encode_body(kept),
            None => kept.extend_from_slice(body),
        });
        Ok(())
    }

    /// Records a request in Keeper's dialect.
    pub(super) fn on_keeper_request(&mut self, conn: u64, xid: i32, call: &Call<'_>, rules: &Rules) {
        let Some(c) = self.conns.get_mut(&conn) else { return };
        c.dialect |= call.is_discovery();
        let is_announced = c.dialect && (c.keeper_writes || !call.needs_writes());
        let expected = c.expect_keeper_reply(call, is_announced, rules);
        let (ids, known_before) = (c.ids.clone(), self.known);
        let pending = PendingRequest { xid, op: call.op(), writes: call.is_write(), known_before, ids, expected };
        self.await_reply(conn, pending, is_announced, |kept| call.encode_body(kept));
    }

    /// Queues a request on its connection. If it becomes a transaction, `encode` supplies the body to compare that with.
    fn await_reply(&mut self, conn: u64, pending: PendingRequest, keeper: bool, encode: impl FnOnce(&mut Vec<u8>)) {
        let Some(c) = self.conns.get_mut(&conn) else { return };
        let PendingRequest { xid, op, known_before, .. } = pending;
        if pending.writes && pending.expected == ExpectedReply::Served {
            let session = self.sessions.entry(c.session.0).or_default();
            session.closing |= op == Opcode::CloseSession.code();
            if c.superseded {
                session.stale_xids.insert(xid);
            } else {
                let (mut body, ids) = (Vec::with_capacity(BODY_CAPACITY), pending.ids.clone());
                encode(&mut body);
                session
                    .writes
                    .insert(xid, PendingWrite { op, body, keeper, known_before, ids, place: c.place, decided: None });
                c.place.previous = self.checks_gaps.then_some(xid);
            }
        }
        c.pending.push_back(pending);
    }

    /// Checks the reply to a ping.
    pub(super) fn on_ping_reply(&mut self, conn: u64, zxid: Zxid, model: &Model, watches: &mut Watches) -> Checked {
        let Some(c) = self.conns.get_mut(&conn) else { return unknown(conn) };
        let what = || format!("a ping is answered at {zxid} on connection {conn}");
        // A server answers pings between the batches of a large setWatches.
        let is_restoring = c.pending.front().is_some_and(|pending| replies::sets_watches(pending.op));
        if let Some((kind, path)) = c.caught_up.first().filter(|_| !is_restoring) {
            return broken(
                "C5",
                what(),
                format!("the event {kind:?} on {path} arrived with no zxid and no setWatches request"),
            );
        }
        let Some(session) = self.sessions.get_mut(&c.session.0) else { return Ok(()) };
        c.observe_zxid(session, zxid, model, what)?;
        self.known = self.known.max(zxid);
        self.reply_counts.count("ping", ErrorCode::Ok);
        watches.replied(conn, zxid, None)
    }

    /// Checks a server's claim that a session has expired: the session must be closed, or its close must have been
    /// proposed.
    pub(super) fn on_session_expired(&mut self, session: SessionId, model: &Model) -> Checked {
        if let Some(ended) = model.ended(session) {
            self.known = self.known.max(ended);
            return Ok(());
        }
        if self.ending.contains(&session) || !model.was_granted(session) {
            return Ok(());
        }
        let second = format!("the session is alive at {}, and no leader has proposed to close it", model.last());
        let earlier = EarlierFact::about(Kind::Decided, model.last().0);
        broken_by("C6", format!("a client is told that session {session} has expired"), second, earlier)
    }

    /// Records the state in which a leader proposes `zxid`.
    pub(super) fn proposed(&mut self, zxid: Zxid, proposer: Proposer, rules: &Rules) {
        if rules.enforce_quota || proposer.budget > 0 {
            self.proposers.insert(zxid, proposer);
        }
    }

    /// Returns and forgets the state in which a leader proposed `zxid`.
    pub(super) fn take_proposer(&mut self, zxid: Zxid) -> Proposer {
        self.proposers.remove(&zxid).unwrap_or_default()
    }

    /// Records that a leader has proposed to close this session.
    pub(super) fn on_close_proposed(&mut self, session: SessionId) {
        self.ending.insert(session);
    }

    /// Returns the earliest time at which server `sid` can have last touched the session, if it sent the session's
    /// latest reply.
    pub(super) fn last_contact(&self, session: SessionId, sid: Sid) -> Option<Millis> {
        let (server, at) = self.sessions.get(&session.0)?.last_contact?;
        (server == Some(sid)).then_some(at)
    }

    /// Returns whether the client has requested to close this session.
    pub(super) fn is_closing(&self, session: SessionId) -> bool {
        self.sessions.get(&session.0).is_some_and(|s| s.closing)
    }

    /// Checks that a committed transaction is the correct result of its request. The model must be in the state just
    /// before the transaction.
    pub(super) fn check_committed(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        proposer: Proposer,
        model: &Model,
    ) -> Checked {
        if header.session == SessionId::NONE && header.kind == WriteOp::Reconfig.code() {
            // This was already checked when it was proposed (`inherited.rs`).
            return Ok(());
        }
        if header.session == SessionId::NONE {
            check_sessionless(header, txn, model)?;
            if let Txn::Delete { .. } = txn {
                self.reply_counts.count("deleteContainer (reaped)", ErrorCode::Ok);
            }
            return Ok(());
        }
        if let Txn::CreateSession { .. } = txn
            && self.sessions.contains_key(&header.session.0)
        {
            self.reply_counts.count("createSession (upgraded)", ErrorCode::Ok);
        }
        if let Some(session) = self.sessions.get_mut(&header.session.0).filter(|_| is_move_record(header, txn)) {
            session.moves.committed = header.zxid;
        }
        let own = matches!(txn, Txn::CreateSession { .. })
            || (matches!(txn, Txn::CloseSession { .. } | Txn::Error(_)) && header.cxid == 0)
            // A late request from a connection that the session has left is rejected without a reply. It has no effect
            // and no place in the session order (docs/protocol/client.md 2.4).
            || moved(txn)
            // So is a late request of a session that has since been closed.
            || (matches!(txn, Txn::Error(ErrorCode::SessionExpired)) && !model.is_alive(header.session));
        if own {
            return Ok(());
        }
        let what = || format!("{} is committed for xid {} of session {}", header.zxid, header.cxid, header.session);
        let unrequested = || broken("C2", what(), format!("no client requested that transaction: {txn:?}"));
        let Some(session) = self.sessions.get_mut(&header.session.0) else { return unrequested() };
        if session.stale_xids.contains(&header.cxid) {
            return broken(
                "C10",
                what(),
                format!("the request was sent on a connection that the session had left: {txn:?}"),
            );
        }
        // With 64-bit xids, the 31 bits of the cxid wrap around.
        if let Some(last) = session.last_cxid.filter(|last| header.cxid.wrapping_sub(*last) << 1 <= 0) {
            // A closeSession that was in flight on an old connection still closes the session after it has moved.
            if session.closing && matches!(txn, Txn::CloseSession { .. }) {
                return Ok(());
            }
            // An invalid request is rejected before the session's owner is checked (docs/protocol/client.md 4.1, 8.3),
            // so the error may commit late.
            let form = [ErrorCode::BadArguments, ErrorCode::Unimplemented, ErrorCode::MarshallingError];
            let off = session.writes.get(&header.cxid).is_none_or(|write| write.op == WriteOp::Reconfig.code());
            let is_allowed = |code| form.contains(&code) || (code == ErrorCode::ReconfigDisabled && off);
            if matches!(txn, Txn::Error(code) if is_allowed(*code)) {
                return Ok(());
            }
            let known = format!("the session's xid {last} was already committed: {txn:?}");
            let then = session.writes.get(&last).and_then(|write| write.decided.as_ref()).map_or(Zxid::ZERO, |d| d.0);
            return broken_by("C1", what(), known, EarlierFact::about(Kind::Decided, then.0));
        }
        session.check_place(header, txn, what)?;
        let Some(write) = session.writes.get_mut(&header.cxid) else { return unrequested() };
        session.last_cxid = Some(header.cxid);
        if header.zxid <= write.known_before {
            let second = format!("a client already knew of {} before the request was sent", write.known_before);
            return broken_by("C2", what(), second, EarlierFact::about(Kind::Decided, write.known_before.0));
        }
        // Outside the dialect, a multi with its operations is malformed.
        let call = write.call();
        let request = call.is_none().then(|| Request::decode(write.op, &write.body).ok()).flatten();
        let call = call.filter(|_| write.keeper);
        let Proposer { applied, budget } = proposer;
        if budget > 0
            && let Some(call) = call.clone().or_else(|| request.clone().map(as_call))
            && let Some(judged) = model.explain_refusal(header, &write.ids, &call, txn, (applied, budget))
        {
            let earlier = EarlierFact::about(Kind::Proposed, header.zxid.0);
            return judged.or_else(|why| broken_by("C12", format!("{} as a refusal", what()), why, earlier));
        }
        let explained = match &call {
            Some(call) => model.explain_keeper(header, &write.ids, call, txn, applied),
            None => model.explain(header.session, &write.ids, request.as_ref(), txn, applied),
        };
        match explained {
            Ok(()) => Ok(()),
            Err(why) => {
                let sequential = matches!(&request, Some(Request::Create(c)) if matches!(c.flags, 2 | 3 | 6));
                let id = if !model.is_alive(header.session) {
                    "D5"
                } else if sequential {
                    "D4"
                } else {
                    "C2"
                };
                // The transaction contradicts either the close of its session or the tree just before it.
                let then = model.ended(header.session).unwrap_or_else(|| model.last());
                broken_by(id, what(), why, EarlierFact::about(Kind::Decided, then.0))
            }
        }
    }

    /// Records the outcomes that the model computed for a committed transaction.
    pub(super) fn on_committed(&mut self, header: &TxnHeader, txn: &Txn<'_>, outcomes: Vec<Outcome>) -> Checked {
        if let Some(session) = self.sessions.get_mut(&header.session.0)
            && let Some(write) = session.writes.get_mut(&header.cxid)
        {
            let outcomes = match write.keeper.then(|| write.call()).flatten() {
                Some(call) => keeper::outcomes_by_part(&call, txn, outcomes),
                None => outcomes,
            };
            write.decided = Some((header.zxid, outcomes, matches!(txn, Txn::Multi(_))));
        }
        Ok(())
    }

    /// Checks a watch event. Events with zxid -1 are checked later, with the reply to setWatches.
    pub(super) fn event(
        &mut self,
        conn: u64,
        zxid: Zxid,
        kind: EventKind,
        path: &str,
        watches: &mut Watches,
    ) -> Checked {
        self.reply_counts.event(kind);
        if zxid.0 >= 0 {
            self.known = self.known.max(zxid);
            return watches.received(conn, zxid, kind, path);
        }
        if let Some(c) = self.conns.get_mut(&conn) {
            c.caught_up.push((kind, path.into()));
        }
        Ok(())
    }
}

impl PendingWrite {
    /// Decodes the request if it has an operation that exists only in Keeper's dialect.
    fn call(&self) -> Option<Call<'_>> {
        Call::decode(self.op, &self.body, false)
    }
}

/// Converts a write of ZooKeeper into the more general form of Keeper's dialect.
fn as_call(request: Request<'_>) -> Call<'_> {
    match request {
        Request::Multi(parts) => Call::Multi(parts.into_iter().map(Part::ZooKeeper).collect()),
        other => Call::Alone(Part::ZooKeeper(other)),
    }
}

impl Conn {
    fn lacks_authentication(&self, rules: &Rules) -> bool {
        rules.enforced_auth && !self.ids.iter().any(|id| id.scheme() == if rules.sasl { "sasl" } else { "digest" })
    }

    /// Returns the reply that a request in Keeper's dialect should get on this connection.
    fn expect_keeper_reply(&mut self, call: &Call<'_>, is_announced: bool, rules: &Rules) -> ExpectedReply {
        let (expected, ends) = match call {
            _ if self.ending => (ExpectedReply::Unanswered, true),
            _ if self.lacks_authentication(rules) => {
                (ExpectedReply::Header(Some(Zxid::ZERO), ErrorCode::SessionClosedRequireSaslAuth), true)
            }
            Call::Alone(_) if !is_announced => (ExpectedReply::Header(Some(Zxid(-1)), ErrorCode::Unimplemented), true),
            Call::Multi(_) if self.dialect && !is_announced => {
                (ExpectedReply::Header(None, ErrorCode::MarshallingError), false)
            }
            _ if self.read_only && call.is_write() => (ExpectedReply::Header(None, ErrorCode::NotReadOnly), false),
            _ if keeper::is_malformed_read(call) => (ExpectedReply::Header(None, ErrorCode::MarshallingError), false),
            _ => (ExpectedReply::Served, false),
        };
        self.ending = ends;
        expected
    }

    /// Checks that the zxid in a reply header is committed and does not go backwards. The comparison is per session, or
    /// per connection once the session has left this connection.
    fn observe_zxid(&mut self, session: &mut Session, zxid: Zxid, model: &Model, what: impl Fn() -> String) -> Checked {
        let seen = self.left.as_mut().unwrap_or(&mut session.seen);
        if zxid < *seen {
            let second = format!("session {} has already seen {seen}", self.session);
            return broken_by("C3", what(), second, EarlierFact::about(Kind::Decided, seen.0));
        }
        if zxid > model.last() {
            let second = format!("the last committed zxid is {}", model.last());
            return broken_by("C3", what(), second, EarlierFact::about(Kind::Decided, model.last().0));
        }
        *seen = zxid;
        Ok(())
    }

    /// Returns the reply that a request should get on this connection, or an error if the simulator cannot predict it.
    fn expect_reply(&mut self, op: i32, request: Option<&Request<'_>>, rules: &Rules) -> Result<ExpectedReply, String> {
        if self.ending {
            return Ok(ExpectedReply::Unanswered);
        }
        let (expected, ends) = self.classify(op, request, rules)?;
        self.ending = ends;
        Ok(expected)
    }

    /// Returns the expected reply, and whether the request closes the connection.
    fn classify(
        &mut self,
        op: i32,
        request: Option<&Request<'_>>,
        rules: &Rules,
    ) -> Result<(ExpectedReply, bool), String> {
        match request {
            Some(Request::Auth { scheme, auth }) => {
                let proved = model::authenticate(scheme.as_deref(), *auth, &self.address, rules.super_digest)?;
                let Some(proved) = proved else {
                    return Ok((ExpectedReply::Header(Some(Zxid::ZERO), ErrorCode::AuthFailed), true));
                };
                let new: Vec<Id<'static>> = proved.into_iter().filter(|id| !self.ids.contains(id)).collect();
                self.ids = self.ids.iter().cloned().chain(new).collect();
                return Ok((ExpectedReply::Header(Some(Zxid::ZERO), ErrorCode::Ok), false));
            }
            None if matches!(Opcode::of(op), Some(Opcode::Auth | Opcode::Sasl)) => {
                return Ok((ExpectedReply::Unanswered, true));
            }
            Some(Request::Sasl { token: None }) if rules.sasl => return Ok((ExpectedReply::Unanswered, true)),
            Some(Request::Sasl { token }) if rules.sasl => {
                let step = model::sasl_step(self.sasl_step, token.unwrap_or_default());
                self.sasl_step += 1;
                let err =
                    if rules.enforced_auth { ErrorCode::SessionClosedRequireSaslAuth } else { ErrorCode::AuthFailed };
                let refused = step == SaslStep::Nothing;
                if let SaslStep::Name(name) = step {
                    self.ids = self.ids.iter().cloned().chain([Id::new("sasl", name)]).collect();
                }
                return Ok((ExpectedReply::Sasl(step, if refused { err } else { ErrorCode::Ok }), refused));
            }
            Some(Request::Sasl { .. }) => return Ok((ExpectedReply::Served, false)),
            _ => {}
        }
        if self.lacks_authentication(rules) {
            return Ok((ExpectedReply::Header(Some(Zxid::ZERO), ErrorCode::SessionClosedRequireSaslAuth), true));
        }
        // A request that the dialect adds arrives here only if it is malformed.
        let is_added = op == Opcode::Check.code() || is_extension(op);
        if self.dialect && is_added && (self.keeper_writes || !Part::needs_writes(op)) {
            return Ok((ExpectedReply::Header(None, ErrorCode::MarshallingError), false));
        }
        let writes = is_write(op) && op != Opcode::CloseSession.code();
        if self.read_only && (writes || matches!(Opcode::of(op), Some(Opcode::Write(WriteOp::Sync) | Opcode::Check))) {
            return Ok((ExpectedReply::Header(None, ErrorCode::NotReadOnly), false));
        }
        // Clients may not send these opcodes, and unknown opcodes are treated the same way.
        if matches!(Opcode::of(op), Some(Opcode::Check | Opcode::DeleteContainer | Opcode::CreateSession))
            || !is_client_opcode(op)
        {
            return Ok((ExpectedReply::Header(Some(Zxid(-1)), ErrorCode::Unimplemented), true));
        }
        if request.is_none() && op != WriteOp::Multi.code() {
            return Ok((ExpectedReply::Header(None, ErrorCode::MarshallingError), false));
        }
        Ok((ExpectedReply::Served, op == Opcode::CloseSession.code()))
    }
}

/// Whether a client may use this opcode (docs/protocol/client.md 3). The numbers are spelled out so that this check
/// does not depend on the table in [`Opcode::of`].
const fn is_client_opcode(op: i32) -> bool {
    matches!(op, 1..=9 | 11 | 12 | 14..=19 | 21 | 22 | 100..=107) || op == Opcode::CloseSession.code()
}

/// Checks a transaction without a session. A leader may delete unused container and TTL znodes on its own (D7). Initial
/// disks also contain creates without a session.
fn check_sessionless(header: &TxnHeader, txn: &Txn<'_>, model: &Model) -> Checked {
    let what = || format!("{} is committed without a session: {txn:?}", header.zxid);
    match txn {
        Txn::Delete { path } if header.kind == Opcode::DeleteContainer.code() => {
            model.may_reap(path, header.time).or_else(|why| broken("D7", what(), why))
        }
        Txn::Error(_) => Ok(()),
        Txn::Create { path, .. } if path.starts_with("/log-") => Ok(()),
        _ => broken("C2", what(), "no client requested that transaction".into()),
    }
}

/// Reports activity on a connection that was never reported as attached, which is a bug in the simulator.
fn unknown<T>(conn: u64) -> Result<T, super::BrokenInvariant> {
    broken("harness", format!("a message arrives on connection {conn}"), "no such connection is attached".into())
}
