//! Checks what clients observe: C1 session order, C2 linearizable writes, C3 single system image, C8 sync, and U1
//! acknowledged writes are committed.
//!
//! These checks run on every request, reply and commit. Each reply carries the zxid at which it was served, so one
//! O(log n) lookup in the model's history checks it, without a search. The `reply_content` module checks the contents
//! of replies.

mod commits;
mod expected;
mod failover;
pub(super) mod keeper;
mod leaders;
mod replies;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use quorate_core::error::ErrorCode;
use quorate_core::ids::{Millis, SessionId, Sid, Zxid};
use quorate_core::peer::Peer;
use quorate_core::wire::client::{EventKind, Request, Response};
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::records::Id;

use super::reply_counts::ReplyCounts;
use super::watch::Watches;
use super::{Checked, broken, broken_by};
use crate::base::keeper::{Call, PartResult, is_extension};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::observe::Obs;
use crate::model::{Model, Outcome, Rules, Settings};
use crate::spec::{FaultKind, RunSpec};
pub(super) use expected::proved;
use failover::{Moves, Place};
use leaders::Leaders;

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

/// A transaction as the result of a write: its zxid, the outcome of each operation, and whether it is a multi.
type Decision = (Zxid, Vec<Outcome>, bool);

/// A connection's identities, in the order in which it authenticated.
pub(super) type Identities = Rc<[Id<'static>]>;

/// The kind of reply that a request should get.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ExpectedReply {
    /// The request is executed and answered normally.
    Served,
    /// The reply is only a header with this zxid and error. A zxid of `None` stands for the server's current zxid.
    Header(Option<Zxid>, ErrorCode),
    /// The reply is a SASL challenge with a new nonce.
    Challenge,
    /// The reply ends a SASL exchange with this token and this error.
    Sasl(Option<String>, ErrorCode),
    /// No reply is sent, because this request or an earlier one closes the connection.
    Unanswered,
}

/// A request that has no reply yet.
#[derive(Clone, Debug)]
pub(super) struct PendingRequest {
    /// The xid plus the offset of its connection, which makes it unique in the session.
    pub(super) xid: i32,
    /// The xid as the client sent it.
    sent_xid: i32,
    /// The highest zxid that the connection had seen when the request was sent.
    seen_before: Zxid,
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
    /// The nonce of the server's SASL challenge.
    nonce: Option<Vec<u8>>,
    /// Whether xids have 64 bits.
    has_wide_xids: bool,
    /// The most bytes in a request that the server accepts.
    frame_max: usize,
    /// What is added to the connection's xids, so that they follow those of the session's earlier connections. It is
    /// chosen at the first request.
    offset: Option<i32>,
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
    sent_xid: i32,
    pub(super) op: i32,
    body: Vec<u8>,
    /// Whether the request is in Keeper's dialect, and the server has announced its operations.
    keeper: bool,
    known_before: Zxid,
    ids: Identities,
    place: Place,
    /// The transaction that can only be the result of this write.
    pub(super) decided: Option<Decision>,
    /// The transactions that are the result either of this write or of one with the same xid on another connection.
    pub(super) possible: Vec<Decision>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    /// The highest zxid in any reply to this session.
    pub(super) seen: Zxid,
    /// The unique xid of the session's last committed write.
    last_committed: Option<i32>,
    /// The xid of the newest request, as the client sent it.
    last_sent: i32,
    /// The offsets of the connections that have restarted their xids, in ascending order.
    offsets: Vec<i32>,
    /// The writes without a reply, by their unique xids.
    pub(super) writes: BTreeMap<i32, PendingWrite>,
    closing: bool,
    moves: Moves,
    /// The xids of writes sent on a connection that the session had already left.
    stale_xids: BTreeSet<i32>,
    /// The server that replied last, and when that request was sent. The server cannot have touched the session earlier
    /// than that.
    last_contact: Option<(Option<Sid>, Millis)>,
    /// When the client sent the last request that a former leader answered, and when that one was established.
    earlier_contact: Option<(Millis, Millis)>,
}

impl Session {
    fn contact_with(&self, leader: Sid, since: Millis) -> Option<Millis> {
        // A leader that is cut off knows nothing of its successors, and commits no expiry.
        let earlier = self.earlier_contact.filter(|(_, established)| *established <= since);
        // Nor can a successor know what such a leader answers after it has been replaced.
        self.own_contact(leader, since).max(earlier.map(|(at, _)| at.min(since)))
    }

    fn own_contact(&self, leader: Sid, since: Millis) -> Option<Millis> {
        self.last_contact.filter(|(server, at)| *server == Some(leader) && *at >= since).map(|(_, at)| at)
    }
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
    leaders: Leaders,
    /// The unique xids of the writes that the transaction being committed can belong to.
    matched: Vec<i32>,
    /// The body of the request being recorded.
    body: Vec<u8>,
    /// The nonces of all SASL challenges.
    nonces: BTreeSet<Vec<u8>>,
    settings: Settings,
    /// The number of clients, from the first on, that use 64-bit xids.
    wide_clients: usize,
    /// The client whose handshake has succeeded last, and its server.
    attaching: (usize, usize),
    /// Whether a server has run without an ensemble.
    has_standalone: bool,
    /// Whether a server's clock has run at another rate than virtual time.
    has_drift: bool,
    /// Whether the checks have resumed, so that they know nothing of some sessions.
    has_resumed: bool,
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

impl Clients {
    /// Adopts the settings of a run that change what its clients are told.
    pub(super) fn configure(&mut self, spec: &RunSpec) {
        self.settings = crate::spec::workload::settings(&spec.settings);
        self.wide_clients = spec.topology.xid64_clients as usize;
    }

    pub(super) const fn resume_after(&mut self, before: &Self) {
        (self.has_resumed, self.has_drift) = (true, before.has_drift);
    }

    /// Returns whether the checks have missed the start of this session.
    pub(super) fn is_from_before(&self, session: SessionId) -> bool {
        self.has_resumed && !self.sessions.contains_key(&session.0)
    }

    /// Takes from an observation what later replies depend on, before the observation is checked.
    pub(super) fn note(&mut self, what: &Obs<'_>) {
        match what {
            Obs::Server { node, event } => self.leaders.note(*node, event),
            Obs::Started { node, .. } => self.leaders.started(*node),
            Obs::Attached { client, node, session, seen, .. } => {
                self.attaching = (*client, *node);
                // A server knows only the zxid in the handshake. kazoo, for one, ignores those in the replies to pings.
                self.sessions.entry(session.0).and_modify(|session| session.seen = session.seen.min(*seen));
            }
            Obs::Standalone { .. } => self.has_standalone = true,
            Obs::Fault(fault) => self.has_drift |= fault.kind == FaultKind::ClockDrift,
            _ => {}
        }
    }

    /// Takes the settings of a server whose tree has changed, which precedes its first reply. A scenario or an operator
    /// can give each start of a server other ones.
    pub(super) fn inspect(&mut self, node: usize, peer: &Peer) {
        let (server, config) = (self.leaders.server(node), peer.config());
        (server.frame_max, server.lone_voter) = (Some(config.limits.frame_max), config.features.lone_voter);
    }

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
        let (client, node) = self.attaching;
        let ids = expected::first_identities(opened.address, client, &self.settings);
        watches.open(conn, ids.clone());
        let conn_state = Conn {
            session,
            ids,
            server: fresh.flatten(),
            read_only,
            ending: false,
            left: None,
            superseded: false,
            place,
            moves_after,
            sasl_step: 0,
            nonce: None,
            has_wide_xids: client < self.wide_clients,
            frame_max: self.leaders.server(node).frame_max.unwrap_or(self.settings.frame_max),
            offset: None,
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
        self.body.clear();
        match request {
            Some(request) => request.encode_body(&mut self.body),
            None => self.body.extend_from_slice(body),
        }
        let expected = c.expect_reply((op, self.body.len()), request, rules, &self.settings);
        if matches!(Opcode::of(op), Some(Opcode::Auth | Opcode::Sasl)) {
            watches.set_sent_ids(conn, c.ids.clone());
        }
        self.await_reply(conn, (xid, op), expected, is_write(op), false);
        Ok(())
    }

    /// Records a request in Keeper's dialect.
    pub(super) fn on_keeper_request(&mut self, conn: u64, xid: i32, call: &Call<'_>, rules: &Rules) {
        let Some(c) = self.conns.get_mut(&conn) else { return };
        c.dialect |= call.is_discovery();
        self.body.clear();
        call.encode_body(&mut self.body);
        let is_announced = c.dialect && (c.keeper_writes || !call.needs_writes());
        let expected = c.expect_keeper_reply((call, self.body.len()), is_announced, rules);
        self.await_reply(conn, (xid, call.op()), expected, call.is_write(), is_announced);
    }

    /// Queues a request on its connection. If it becomes a transaction, its body is kept to compare that with.
    fn await_reply(
        &mut self,
        conn: u64,
        (sent_xid, op): (i32, i32),
        expected: ExpectedReply,
        writes: bool,
        keeper: bool,
    ) {
        let Some(c) = self.conns.get_mut(&conn) else { return };
        let session = self.sessions.entry(c.session.0).or_default();
        let (xid, known_before, ids) = (c.unique_xid(sent_xid, session), self.known, c.ids.clone());
        if writes && expected == ExpectedReply::Served {
            session.closing |= op == Opcode::CloseSession.code();
            if c.superseded {
                session.stale_xids.insert(sent_xid);
            } else {
                let (body, ids, place, decided, possible) = (self.body.clone(), ids.clone(), c.place, None, Vec::new());
                let write = PendingWrite { sent_xid, op, body, keeper, known_before, ids, place, decided, possible };
                session.writes.insert(xid, write);
                // A write that its server refuses leaves a gap.
                if !self.settings.checks_eagerly(op) {
                    c.place.previous = self.checks_gaps.then_some(xid);
                }
            }
        }
        let seen_before = c.left.unwrap_or(session.seen);
        c.pending.push_back(PendingRequest { xid, sent_xid, seen_before, op, writes, known_before, ids, expected });
    }

    /// Checks the reply to a ping.
    pub(super) fn on_ping_reply(&mut self, conn: u64, zxid: Zxid, model: &Model, watches: &mut Watches) -> Checked {
        let Some(c) = self.conns.get_mut(&conn) else { return unknown(conn) };
        let what = || format!("a ping is answered at {zxid} on connection {conn}");
        if let Some((kind, path)) = c.caught_up.first() {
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

    /// Records that a leader has proposed to close this session.
    pub(super) fn on_close_proposed(&mut self, session: SessionId) {
        self.ending.insert(session);
    }

    /// Returns the earliest time at which a leader can have last touched the session, by the replies that leaders have
    /// sent. Server `sid` has been the leader from `since` on.
    pub(super) fn last_contact(&self, session: SessionId, sid: Sid, since: Millis) -> Option<Millis> {
        self.sessions.get(&session.0)?.contact_with(sid, since)
    }

    /// Remembers the requests that server `sid` has answered as the leader, which it has been from `since` on.
    pub(super) fn remember_contacts(&mut self, sid: Sid, since: Millis) {
        for session in self.sessions.values_mut() {
            let own = session.own_contact(sid, since).map(|at| (at, since));
            session.earlier_contact = session.earlier_contact.max(own);
        }
    }

    /// Returns whether the client has requested to close this session.
    pub(super) fn is_closing(&self, session: SessionId) -> bool {
        self.sessions.get(&session.0).is_some_and(|s| s.closing)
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

impl Conn {
    /// Returns the xid under which the checks know a request of this connection.
    fn unique_xid(&mut self, xid: i32, session: &mut Session) -> i32 {
        if xid <= 0 {
            return xid;
        }
        let offset = *self.offset.get_or_insert_with(|| {
            let before = session.offsets.last().copied().unwrap_or(0);
            // A much lower xid has wrapped around instead.
            if xid > session.last_sent || session.last_sent >= 1 << 30 || self.superseded {
                return before;
            }
            session.offsets.push(before + session.last_sent);
            before + session.last_sent
        });
        if !self.superseded {
            session.last_sent = xid;
        }
        xid.wrapping_add(offset)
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
}

/// Reports activity on a connection that was never reported as attached, which is a bug in the simulator.
fn unknown<T>(conn: u64) -> Result<T, super::BrokenInvariant> {
    broken("harness", format!("a message arrives on connection {conn}"), "no such connection is attached".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_leaders_contact_counts_until_its_successor_is_established() {
        for (answered, counted) in [(1000, 1000), (1800, 1800), (4000, 1800)] {
            let session = Session { earlier_contact: Some((answered, 0)), ..Session::default() };
            assert_eq!(session.contact_with(Sid(2), 1800), Some(counted));
        }
    }
}
