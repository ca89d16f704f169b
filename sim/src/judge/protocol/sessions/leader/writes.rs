//! Judges each proposal by the state of its session.

use quorate_core::error::ErrorCode;
use quorate_core::ids::SessionId;
use quorate_core::jute::Reader;
use quorate_core::wire::records::op;
use quorate_core::wire::txn::TxnHeader;

use super::super::clients::{Clients, is_own};
use super::super::{Context, Rule};
use super::{Forwarded, Leader, Message, Origin, Owner, Session};

/// The cxid of a move record (docs/failover.md).
const MOVE_CXID: i32 = -2;

impl Leader {
    pub(super) fn proposed(&mut self, record: &[u8], clients: &Clients, cx: &mut Context<'_, '_>) {
        let mut body = Reader::new(record);
        let Ok(header) = TxnHeader::decode(&mut body) else { return };
        // An error record starts with its code, and a createSession with the timeout.
        let first = body.i32().unwrap_or_default();
        let error = if header.kind == op::ERROR { ErrorCode::from_code(first) } else { ErrorCode::Ok };
        let TxnHeader { session, cxid, zxid, kind, .. } = header;
        let is_for = |write: &Forwarded| {
            let closes = |code| code == op::CLOSE_SESSION;
            (write.session, write.cxid) == (session, cxid) && closes(write.op) == closes(kind)
        };
        let forwarded = self.next_write().filter(is_for).filter(|_| !self.to_close.contains(&session));
        if forwarded.is_some() {
            while self.handle_message(cx) {}
            self.inbox.pop_front();
            cx.rulebook.require(Rule::RequestProposed, header.time == cx.input.wall_ms, || {
                format!("the server proposes {zxid} with the time {}, which is not that of its clock", header.time)
            });
        } else if session == SessionId::NONE {
            if kind != op::RECONFIG {
                self.reaper.deleted(zxid);
            }
            return;
        } else if cxid == MOVE_CXID && error == ErrorCode::SessionMoved {
            return self.move_proposed(session, cx);
        }
        let origin = forwarded.map_or_else(|| Origin::leader(cx), |write| write.origin);
        match forwarded.map_or(kind, |write| write.op) {
            op::CREATE_SESSION => {
                self.creation_proposed(session, (error == ErrorCode::Ok).then_some(first), origin, cx)
            }
            op::CLOSE_SESSION => {
                let is_requested = cxid != 0 || clients.connected().any(|(connected, _)| connected == session);
                let is_due = self.to_close.contains(&session);
                if is_due || !(forwarded.is_some() || is_requested) {
                    cx.rulebook.require(Rule::OwnClose, is_due, || format!("the server closes session {session}"));
                    self.to_close.retain(|due| *due != session);
                }
                if self.live.remove(&session).is_some() || is_due {
                    self.closing.insert(session, zxid);
                }
                self.closes.push_back((zxid, session));
                self.has_changes = true;
            }
            // The order of a client's write and a revalidation in the same input is not visible.
            _ if forwarded.is_none() && self.inbox.iter().any(|message| message.revalidates(session)) => {}
            code => self.write_proposed(&header, code, error, origin, cx),
        }
    }

    /// Returns whether the leader must, and whether it may, treat a session that is not live as over.
    fn is_over(&self, session: SessionId, cx: &Context<'_, '_>) -> (bool, bool) {
        let (is_closing, ended) = (self.closing.contains_key(&session), self.ended.get(&session));
        let is_remembered = ended.is_some_and(|ended| ended.is_certain && cx.input.now < ended.until);
        (is_closing || is_remembered, is_closing || ended.is_some())
    }

    /// Judges a createSession. `timeout` is `None` if it has failed.
    fn creation_proposed(&mut self, session: SessionId, timeout: Option<i32>, by: Origin, cx: &mut Context<'_, '_>) {
        let (is_live, (is_over, may_be_over)) = (self.live.contains_key(&session), self.is_over(session, cx));
        let is_right = if timeout.is_some() { !is_live && !is_over } else { is_live || may_be_over };
        cx.rulebook.require(Rule::SessionCreation, is_right, || {
            format!("the server {} session {session}", if timeout.is_some() { "creates" } else { "refuses to create" })
        });
        if let Some(timeout) = timeout {
            self.live.insert(session, Session::new(timeout, Owner::Known(by), cx));
            self.has_changes = true;
        }
    }

    fn write_proposed(
        &mut self,
        header: &TxnHeader,
        code: i32,
        error: ErrorCode,
        by: Origin,
        cx: &mut Context<'_, '_>,
    ) {
        let TxnHeader { session, zxid, .. } = *header;
        let happened = || format!("the server proposes {zxid} with {error:?} for session {session} at {}", by.server);
        // These errors take precedence over the end of a session, and the first two can also hide its owner
        // (docs/protocol/client.md 4.1).
        let hides_owner = matches!(error, ErrorCode::Unimplemented | ErrorCode::MarshallingError);
        let hides_end = hides_owner || matches!(error, ErrorCode::BadArguments | ErrorCode::ReconfigDisabled);
        let (is_moved, is_expired) = (error == ErrorCode::SessionMoved, error == ErrorCode::SessionExpired);
        match self.live.get_mut(&session) {
            Some(known) if hides_owner && known.owner == Owner::Unclaimed => known.owner = Owner::Unknown,
            Some(_) if hides_owner => {}
            None if hides_end => {}
            Some(known) => {
                cx.rulebook.require(Rule::SessionAlive, !is_expired, happened);
                if known.owner != Owner::Unknown {
                    let is_elsewhere = matches!(known.owner, Owner::Known(owner) if owner != by);
                    cx.rulebook.require(Rule::SessionOwner, is_moved == is_elsewhere, happened);
                }
                if !is_moved {
                    known.owner = Owner::Known(by);
                }
            }
            None => {
                let (is_over, may_be_over) = self.is_over(session, cx);
                let may_be_local =
                    cx.peer.config().features.local_sessions && (by == Origin::leader(cx) || !is_own(session, cx));
                // A local session also gets SessionExpired for an ephemeral znode.
                let may_fail = may_be_over || !matches!(code, op::DELETE | op::SET_DATA | op::SET_ACL);
                let is_right =
                    if is_over || !may_be_local { is_expired } else { !is_moved && (may_fail || !is_expired) };
                cx.rulebook.require(Rule::SessionAlive, is_right, happened);
            }
        }
    }
}

impl Message {
    fn revalidates(&self, session: SessionId) -> bool {
        matches!(self, Self::Revalidate(question) if question.session == session)
    }
}
