//! Checks a reply in this order: its position, throttling, what it implies about the session, the expected kind of
//! reply, the zxid in its header, and finally its contents.

use std::collections::BTreeSet;
use std::rc::Rc;

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::request::read::is_read;
use quorate_core::wire::client::{EventKind, Response};
use quorate_core::wire::opcode::{Opcode, ReadOp, WriteOp};

use super::{Clients, Conn, ExpectedReply, PendingRequest, Reply, Session, keeper, unknown};
use crate::base::keeper::{Call, FEATURE_FLAGS, PartResult, announces_writes};
use crate::check::fact::{EarlierFact, Kind};
use crate::check::reply_counts::ReplyCounts;
use crate::check::watch::Watches;
use crate::check::{BrokenInvariant, Checked, broken, broken_by, reply_content};
use crate::model::{self, Model, sasl};

/// A reply together with the state needed to check it.
struct ReplyCheck<'a> {
    reply: &'a Reply<'a>,
    pending: PendingRequest,
    /// The events without a zxid that arrived just before the reply.
    caught_up: Vec<(EventKind, Rc<str>)>,
    conn: &'a mut Conn,
    session: &'a mut Session,
    /// The newest zxid that any client knows of.
    known: &'a mut Zxid,
    judged: &'a mut ReplyCounts,
    model: &'a Model,
    watches: &'a mut Watches,
}

impl Clients {
    /// Checks a reply. If it acknowledges a write, returns the write's zxid.
    pub(in crate::check) fn replied(
        &mut self,
        reply: &Reply<'_>,
        model: &Model,
        watches: &mut Watches,
    ) -> Result<Option<Zxid>, BrokenInvariant> {
        let Some(conn) = self.conns.get_mut(&reply.conn) else { return unknown(reply.conn) };
        let pending = conn.in_order(reply)?;
        let caught_up = std::mem::take(&mut conn.caught_up);
        let Some(session) = self.sessions.get_mut(&conn.session.0) else { return Ok(None) };
        let (known, judged) = (&mut self.known, &mut self.reply_counts);
        let mut check = ReplyCheck { reply, pending, caught_up, conn, session, known, judged, model, watches };
        if reply.err == ErrorCode::ThrottledOp {
            check.throttled(self.wait_ms, self.has_drift)?;
            return Ok(None);
        }
        if model.settings().checks_eagerly(check.pending.op) && check.is_refused_eagerly(self.has_standalone)? {
            return Ok(None);
        }
        check.check_session()?;
        check.check_encoding()?;
        check.check_expected(&mut self.nonces)?;
        if check.has_fixed_zxid() {
            return Ok(None);
        }
        let seen = check.conn.left.unwrap_or(check.session.seen);
        check.check_zxid()?;
        if check.pending.expected != ExpectedReply::Served {
            return Ok(None);
        }
        if check.pending.op != Opcode::Sasl.code() {
            check.session.moves.check_served(reply.conn, check.conn.moves_after)?;
        }
        if check.pending.writes {
            let done = check.check_write(seen)?;
            self.writes += u64::from(done.is_some());
            return Ok(done);
        }
        self.reads += u64::from(check.check_non_write()?);
        Ok(None)
    }
}

impl Conn {
    /// Checks that replies arrive in request order (C1), and removes and returns the request that this reply answers.
    fn in_order(&mut self, reply: &Reply<'_>) -> Result<PendingRequest, BrokenInvariant> {
        let Some(pending) = self.pending.pop_front() else {
            return broken("C1", reply.what(), "no request is waiting for a reply".into());
        };
        if pending.sent_xid != reply.xid {
            let known = format!("the oldest unanswered request is xid {} (op {})", pending.sent_xid, pending.op);
            return broken("C1", reply.what(), known);
        }
        Ok(pending)
    }
}

impl Reply<'_> {
    fn what(&self) -> String {
        let Self { conn, xid, request, zxid, err, body, .. } = self;
        if let Some((call, results)) = self.keeper {
            return format!("{call:?} (xid {xid}, connection {conn}) is answered at {zxid} with {err:?} {results:?}");
        }
        format!("{request:?} (xid {xid}, connection {conn}) is answered at {zxid} with {err:?} {body:?}")
    }
}

impl ReplyCheck<'_> {
    fn broken<T>(&self, invariant: &'static str, known: impl Into<String>) -> Result<T, BrokenInvariant> {
        broken(invariant, self.reply.what(), known.into())
    }

    /// Checks the reply to a request that was throttled after waiting too long. The request must not have been
    /// executed, and its reply must keep its place in the order. Exempt requests are never throttled, and a throttled
    /// request does not touch the session (docs/protocol/client.md 1.4).
    fn throttled(&mut self, wait_ms: i64, has_drift: bool) -> Checked {
        let pending = &self.pending;
        let exempt = pending.op == Opcode::CloseSession.code()
            || !matches!(pending.expected, ExpectedReply::Served | ExpectedReply::Header(None, _));
        // Virtual time measures the wait only if the server's clock keeps to it. Each reading is rounded by up to 1 ms.
        let waited = self.reply.now - self.reply.sent_ms;
        if exempt || wait_ms == 0 || (!has_drift && waited + 2 < wait_ms) || self.reply.body.is_some() {
            return self.broken(
                "C3",
                format!("the request should not be throttled (it waited {waited} ms; the limit is {wait_ms} ms)"),
            );
        }
        if self.session.writes.remove(&pending.xid).is_some_and(|write| write.decided.is_some()) {
            return self.broken("C2", "the throttled write was committed");
        }
        self.judged.reply(&self.pending, self.reply);
        self.observe_zxid()?;
        self.watches.replied(self.reply.conn, self.reply.zxid, Some(&self.pending.ids))
    }

    /// Checks whether the server has refused a write by the ACLs in its own tree, which it shows by zxid 0. A
    /// standalone server never does.
    fn is_refused_eagerly(&mut self, has_standalone: bool) -> Result<bool, BrokenInvariant> {
        let (reply, pending) = (self.reply, &self.pending);
        let Some(request) = reply.request.filter(|_| pending.expected == ExpectedReply::Served) else {
            return Ok(false);
        };
        let is_refused = reply.zxid == Zxid::ZERO && reply.err != ErrorCode::Ok;
        let results = self.model.eager_results(pending.seen_before, &pending.ids, request);
        let result = if is_refused { reply.err } else { ErrorCode::Ok };
        if !results.contains(&result) && (is_refused || !has_standalone) {
            return self.broken("C3", format!("the server's own check of the ACL should give one of {results:?}"));
        }
        if is_refused {
            if self.session.writes.remove(&pending.xid).is_some_and(|write| write.decided.is_some()) {
                return self.broken("C2", "the refused write was committed");
            }
            self.check_encoding()?;
        }
        Ok(is_refused)
    }

    /// Checks what a reply implies about its session: the session is alive and attached to this connection (C10).
    fn check_session(&mut self) -> Checked {
        let (op, err, superseded) = (self.pending.op, self.reply.err, self.conn.superseded);
        if superseded && self.pending.expected == ExpectedReply::Served && self.pending.writes {
            return self.broken(
                "C10",
                "the session had moved to another connection, so the server should have closed this one",
            );
        }
        // Authentication requests, and requests rejected for lack of authentication, do not touch the session
        // (docs/protocol/client.md 2.3).
        if !superseded
            && !matches!(Opcode::of(op), Some(Opcode::Auth | Opcode::Sasl))
            && err != ErrorCode::SessionClosedRequireSaslAuth
        {
            self.session.last_contact = Some((self.conn.server, self.reply.sent_ms));
        }
        if err == ErrorCode::SessionMoved {
            return self.broken("C10", "the client has abandoned every other connection of this session");
        }
        Ok(())
    }

    /// Checks that the reply is encoded exactly as ZooKeeper would encode it (C3), and that only setWatches triggers
    /// events without a zxid (C5).
    fn check_encoding(&mut self) -> Checked {
        if let Some(bytes) = self.reply.bytes {
            model::check_encoding(self.reply.body, bytes).or_else(|why| self.broken("C3", why))?;
        }
        if let Some((kind, path)) = self.caught_up.first().filter(|_| !sets_watches(self.pending.op)) {
            return self
                .broken("C5", format!("the event {kind:?} on {path} arrived with no zxid and no setWatches request"));
        }
        self.judged.reply(&self.pending, self.reply);
        Ok(())
    }

    /// Checks the reply against the kind of reply that was predicted when the request was sent.
    fn check_expected(&mut self, nonces: &mut BTreeSet<Vec<u8>>) -> Checked {
        let Reply { zxid, err, body, .. } = *self.reply;
        match &self.pending.expected {
            ExpectedReply::Unanswered => {
                self.broken("C1", "the server should have closed the connection without replying")
            }
            ExpectedReply::Header(_, want) if err != *want || body.is_some_and(|b| *b != Response::Empty) => {
                self.broken("C3", format!("the reply should be {want:?} with no body"))
            }
            ExpectedReply::Header(Some(fixed), _) if zxid != *fixed => {
                self.broken("C3", format!("the zxid in the header should be {fixed}"))
            }
            ExpectedReply::Served if self.pending.op == Opcode::Sasl.code() => {
                let valid = zxid == Zxid::ZERO && body == Some(&Response::Token(None));
                if valid {
                    Ok(())
                } else {
                    self.broken("C3", "SASL is not configured, so the reply should have zxid 0 and no token")
                }
            }
            ExpectedReply::Challenge => {
                let challenge = if let Some(Response::Token(token)) = body { *token } else { None };
                match challenge.and_then(sasl::nonce_of).filter(|_| (zxid, err) == (Zxid::ZERO, ErrorCode::Ok)) {
                    Some(nonce) if nonces.insert(nonce.into()) => {
                        self.conn.nonce = Some(nonce.into());
                        Ok(())
                    }
                    Some(_) => self.broken("C3", "an earlier SASL challenge had the same nonce"),
                    None => self.broken("C3", "the reply should be a DIGEST-MD5 challenge with zxid 0"),
                }
            }
            ExpectedReply::Sasl(token, want) => {
                let response = Response::Token(token.as_deref().map(str::as_bytes));
                if (zxid, err, body) == (Zxid::ZERO, *want, Some(&response)) {
                    Ok(())
                } else {
                    self.broken("C3", format!("the SASL exchange should end with {want:?} and the token {token:?}"))
                }
            }
            ExpectedReply::Header(..) | ExpectedReply::Served => Ok(()),
        }
    }

    /// Returns whether the header carries a fixed zxid instead of the server's current one.
    fn has_fixed_zxid(&self) -> bool {
        matches!(self.pending.expected, ExpectedReply::Header(Some(_), _)) || self.pending.op == Opcode::Sasl.code()
    }

    fn observe_zxid(&mut self) -> Checked {
        let (reply, zxid) = (self.reply, self.reply.zxid);
        self.conn.observe_zxid(self.session, zxid, self.model, || reply.what())?;
        *self.known = (*self.known).max(zxid);
        Ok(())
    }

    /// Checks the zxid in the header. It must not be older than one the session has seen, and a read must not reflect a
    /// write that the client sent after it.
    fn check_zxid(&mut self) -> Checked {
        self.observe_zxid()?;
        let zxid = self.reply.zxid;
        if self.reply.keeper.map_or_else(|| is_read(self.pending.op), |(call, _)| !call.is_write()) {
            let writes = &self.session.writes;
            let mut later = self.conn.pending.iter().filter_map(|later| writes.get(&later.xid)?.decided.as_ref());
            if let Some((then, ..)) = later.find(|(then, ..)| *then <= zxid) {
                let second = format!("the reply reflects the write at {then}, which the client sent after this read");
                return broken_by("C1", self.reply.what(), second, EarlierFact::about(Kind::Decided, then.0));
            }
        }
        self.watches.replied(self.reply.conn, zxid, Some(&self.pending.ids))
    }

    /// Checks the reply to a write and returns the zxid that it acknowledges. `seen` is the highest zxid that the
    /// session had seen before.
    fn check_write(&mut self, seen: Zxid) -> Result<Option<Zxid>, BrokenInvariant> {
        let granted = self.model.was_granted(self.conn.session);
        if self.pending.op == Opcode::CloseSession.code() && !granted {
            // A local session is closed without a transaction.
            let valid = self.reply.err == ErrorCode::Ok;
            return if valid { Ok(None) } else { self.broken("C3", "closing a local session should always succeed") };
        }
        let local = !granted && !self.model.rules().upgrading;
        let judged = reply_content::check_write(self.session, &self.pending, self.reply, seen, local);
        judged.or_else(|(invariant, why)| self.broken(invariant, why))
    }

    /// Checks the reply to any request other than a write. Returns whether it was checked against the model's tree.
    fn check_non_write(&mut self) -> Result<bool, BrokenInvariant> {
        if let Some((call, results)) = self.reply.keeper {
            return self.check_keeper_read(call, results);
        }
        let (reply, pending, model) = (self.reply, &self.pending, self.model);
        if pending.op == WriteOp::Sync.code() && reply.zxid < pending.known_before {
            let second = format!("a client already knew of {} before the sync was sent", pending.known_before);
            return broken_by("C8", reply.what(), second, EarlierFact::about(Kind::Decided, pending.known_before.0));
        }
        if sets_watches(pending.op) {
            let judged = reply_content::set_watches(reply, pending, &self.caught_up, model, self.watches);
            return judged.map(|()| false).or_else(|why| self.broken("C5", why));
        }
        if let Some(judged) = reply_content::check_connection_reply(reply, pending, model, self.watches) {
            return judged.map(|()| false).or_else(|(invariant, why)| self.broken(invariant, why));
        }
        let Some(read) = reply.request else { return Ok(false) };
        if let Some(judged) = model.check_virtual_read(reply.zxid, &pending.ids, read, (reply.err, reply.body)) {
            return judged.map(|()| true).or_else(|why| self.broken("C3", why));
        }
        let judged = model
            .check_read(reply.zxid, self.conn.session, &pending.ids, read, reply.err, reply.body)
            .or_else(|why| broken_by("C3", reply.what(), why, EarlierFact::about(Kind::Decided, reply.zxid.0)))?;
        reply_content::arm(reply, model, self.watches);
        Ok(judged)
    }

    /// Checks each result of a read in Keeper's dialect, and registers the watches that it has set.
    fn check_keeper_read(&mut self, call: &Call<'_>, results: &[PartResult<'_>]) -> Result<bool, BrokenInvariant> {
        let (reply, model) = (self.reply, self.model);
        let sizes = call.parts().iter().map(|part| model.recursive_list_bytes(reply.zxid, &self.pending.ids, part));
        let [least, most] = sizes.fold([0; 2], |[least, most], size| [least.max(size[0]), most.max(size[1])]);
        if reply.err == ErrorCode::MarshallingError && most > self.conn.frame_max {
            return Ok(true);
        }
        if least > self.conn.frame_max {
            return self.broken("C3", format!("a list of {least} bytes does not fit into a frame"));
        }
        if results.len() != call.parts().len() {
            return self.broken("C3", "each operation should have a result");
        }
        let mut judged = false;
        for (part, result) in call.parts().iter().zip(results) {
            if let Some(path) = part.setting() {
                let data = match result.as_ref().map(|body| &body.response) {
                    Ok(Response::Data { data, .. }) => *data,
                    Ok(Response::Stat(_)) => continue,
                    _ => None,
                };
                keeper::check_setting(path, data, model.rules(), self.conn.read_only)
                    .or_else(|why| self.broken("C3", why))?;
                self.conn.keeper_writes |= path == FEATURE_FLAGS && data.is_some_and(announces_writes);
                continue;
            }
            judged |= model
                .check_keeper_read(reply.zxid, self.conn.session, &self.pending.ids, part, result)
                .or_else(|why| broken_by("C3", reply.what(), why, EarlierFact::about(Kind::Decided, reply.zxid.0)))?;
            let (request, err) = (part.watch_equivalent(), result.as_ref().err().copied().unwrap_or(ErrorCode::Ok));
            reply_content::arm(&Reply { request: request.as_ref(), err, ..*reply }, model, self.watches);
        }
        Ok(judged)
    }
}

pub(super) const fn sets_watches(code: i32) -> bool {
    matches!(Opcode::of(code), Some(Opcode::Read(ReadOp::SetWatches | ReadOp::SetWatches2)))
}
