//! Finds the write that a committed transaction belongs to, and checks that it is the correct result of that write.
//!
//! A transaction names only a session and an xid, and clients restart their xids on each connection. It is therefore
//! checked against each write with that xid, and must be right for one of them. If it is right for several, it counts
//! for the oldest in the session's order, and any of them may be answered with it.

use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::client::Request;
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::txn::{Txn, TxnHeader, is_move_record};

use super::leaders::Proposal;
use super::{Clients, PendingWrite, Proposer, Session, keeper};
use crate::base::keeper::{Call, Part};
use crate::check::fact::{EarlierFact, Kind};
use crate::check::trigger::Exceptions;
use crate::check::{BrokenInvariant, Checked, broken, broken_by};
use crate::model::{Model, Outcome, SideEffects};

/// Where a transaction stands in the order of its session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    /// It follows the session's last committed write.
    Next,
    /// It comes from a connection that the session has left, and has no place in the order.
    Late,
}

/// A transaction that is being committed. The model is in the state just before it.
#[derive(Clone, Copy)]
struct Commit<'a> {
    header: &'a TxnHeader,
    txn: &'a Txn<'a>,
    proposal: &'a Proposal,
    model: &'a Model,
    exceptions: &'a Exceptions,
}

impl Commit<'_> {
    fn what(&self) -> String {
        let TxnHeader { zxid, cxid, session, .. } = self.header;
        format!("{zxid} is committed for xid {cxid} of session {session}")
    }

    fn unrequested<T>(&self) -> Result<T, BrokenInvariant> {
        broken("C2", self.what(), format!("no client requested that transaction: {:?}", self.txn))
    }
}

impl Clients {
    /// Checks that a committed transaction is the correct result of its request. The model must be in the state just
    /// before the transaction.
    pub(in crate::check) fn check_committed(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        proposal: &Proposal,
        model: &Model,
        exceptions: &Exceptions,
    ) -> Checked {
        self.matched.clear();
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
        let own = matches!(txn, Txn::CreateSession { .. })
            || (matches!(txn, Txn::CloseSession { .. } | Txn::Error(_)) && header.cxid == 0)
            // A late request from a connection that the session has left is rejected without a reply. It has no effect
            // and no place in the session order (docs/protocol/client.md 2.4).
            || moved(txn)
            // So is a late request of a session that has since been closed.
            || (matches!(txn, Txn::Error(ErrorCode::SessionExpired)) && !model.is_alive(header.session));
        let commit = Commit { header, txn, proposal, model, exceptions };
        let Some(session) = self.sessions.get_mut(&header.session.0) else {
            return if own || self.has_resumed { Ok(()) } else { commit.unrequested() };
        };
        if let Txn::CreateSession { .. } = txn {
            self.reply_counts.count("createSession (upgraded)", ErrorCode::Ok);
        }
        if is_move_record(header, txn) {
            (session.moves.committed, session.moves.was_local) = (header.zxid, !model.was_granted(header.session));
        }
        self.matched.extend(session.writes_with_xid(header.cxid));
        if own {
            return Ok(());
        }
        if session.stale_xids.contains(&header.cxid) {
            let known = format!("the request was sent on a connection that the session had left: {txn:?}");
            return broken("C10", commit.what(), known);
        }
        if self.matched.is_empty() {
            return session.check_write(header.cxid, commit).map(|_| ());
        }
        let (mut failure, mut is_in_order) = (Ok(()), true);
        self.matched.retain(|xid| {
            let position = session.check_write(*xid, commit);
            is_in_order &= position != Ok(Position::Late);
            position.map_err(|broken| failure = Err(broken)).is_ok()
        });
        let Some(oldest) = self.matched.first() else { return failure };
        if is_in_order {
            session.last_committed = Some(*oldest);
        }
        Ok(())
    }

    /// Records the outcomes that the model computed for the transaction that has just been checked.
    pub(in crate::check) fn on_committed(&mut self, header: &TxnHeader, txn: &Txn<'_>, mut outcomes: Vec<Outcome>) {
        let Some(session) = self.sessions.get_mut(&header.session.0) else { return };
        let is_certain = self.matched.len() == 1;
        for xid in &self.matched {
            let Some(write) = session.writes.get_mut(xid) else { continue };
            let outcomes = if is_certain { std::mem::take(&mut outcomes) } else { outcomes.clone() };
            let outcomes = match write.keeper.then(|| write.call()).flatten() {
                Some(call) => keeper::outcomes_by_part(&call, txn, outcomes),
                None => outcomes,
            };
            let decision = (header.zxid, outcomes, matches!(txn, Txn::Multi(_)));
            if is_certain {
                write.decided = Some(decision);
            } else {
                write.possible.push(decision);
            }
        }
    }
}

impl Session {
    /// Returns the unique xids of the unanswered writes that were sent with this xid, oldest first.
    fn writes_with_xid(&self, xid: i32) -> impl Iterator<Item = i32> {
        let unique = [0].iter().chain(&self.offsets).map(move |offset| xid.wrapping_add(*offset));
        unique.filter(move |unique| self.writes.get(unique).is_some_and(|write| write.sent_xid == xid))
    }

    /// Checks that a transaction is the result of the write with this unique xid.
    fn check_write(&mut self, xid: i32, commit: Commit<'_>) -> Result<Position, BrokenInvariant> {
        let Commit { header, txn, .. } = commit;
        let write = self.writes.get(&xid).filter(|write| write.sent_xid == header.cxid);
        // With 64-bit xids, the 31 bits of the cxid wrap around.
        if let Some(last) = self.last_committed.filter(|last| xid.wrapping_sub(*last) << 1 <= 0) {
            let is_late = match txn {
                _ if write.is_some_and(|write| write.decided.is_some()) => false,
                // A closeSession that was in flight on an old connection still closes the session after it has moved.
                Txn::CloseSession { .. } => self.closing,
                // An invalid request is rejected before the session's owner is checked (docs/protocol/client.md 4.1,
                // 8.3), so the error may commit late.
                Txn::Error(ErrorCode::BadArguments | ErrorCode::Unimplemented | ErrorCode::MarshallingError) => true,
                Txn::Error(ErrorCode::ReconfigDisabled) => write.is_none_or(|w| w.op == WriteOp::Reconfig.code()),
                _ => false,
            };
            if is_late {
                return Ok(Position::Late);
            }
            let known = format!("this or a later write of the session was already committed: {txn:?}");
            let then = self.writes.get(&last).and_then(|write| write.decided.as_ref()).map_or(Zxid::ZERO, |d| d.0);
            return broken_by("C1", commit.what(), known, EarlierFact::about(Kind::Decided, then.0));
        }
        let Some(previous) = write.map(|write| write.place.previous) else { return commit.unrequested() };
        if previous.and_then(|previous| self.writes.get(&previous)).is_some_and(|write| !write.possible.is_empty()) {
            self.writes.entry(xid).and_modify(|write| write.place.previous = None);
        }
        self.check_place(&TxnHeader { cxid: xid, ..*header }, txn, commit.exceptions, || commit.what())?;
        self.writes[&xid].explain(commit).map(|()| Position::Next)
    }
}

impl PendingWrite {
    /// Decodes the request if it has an operation that exists only in Keeper's dialect.
    fn call(&self) -> Option<Call<'_>> {
        Call::decode(self.op, &self.body, false)
    }

    /// Checks the contents of a transaction against this write.
    fn explain(&self, commit: Commit<'_>) -> Checked {
        let Commit { header, txn, proposal, model, .. } = commit;
        if header.zxid <= self.known_before {
            let second = format!("a client already knew of {} before the request was sent", self.known_before);
            return broken_by("C2", commit.what(), second, EarlierFact::about(Kind::Decided, self.known_before.0));
        }
        // Outside the dialect, a multi with its operations is malformed.
        let call = self.call();
        let request = call.is_none().then(|| Request::decode(self.op, &self.body).ok()).flatten();
        let call = call.filter(|_| self.keeper);
        let Proposer { applied, budget } = proposal.proposer;
        let proposed = EarlierFact::about(Kind::Proposed, header.zxid.0);
        if budget > 0
            && matches!(txn, Txn::Error(_) | Txn::Multi(_))
            && let Some(call) = call.clone().or_else(|| request.clone().map(as_call))
            && let Some(judged) = model.explain_refusal(header, &self.ids, &call, txn, (applied, budget))
        {
            return judged.or_else(|why| broken_by("C12", format!("{} as a refusal", commit.what()), why, proposed));
        }
        let explained = match (&call, &request, &proposal.members) {
            (Some(call), ..) => model.explain_call(header, &self.ids, call, txn, applied),
            (_, Some(reconfig @ Request::Reconfig { .. }), Some(members)) => model
                .explain_reconfig(header.zxid, &self.ids, (reconfig, self.body.len()), txn, members)
                .and_then(|()| model.explain_request(header, &self.ids, Some(reconfig), txn, applied)),
            _ => model.explain_request(header, &self.ids, request.as_ref(), txn, applied),
        };
        match explained {
            Ok(SideEffects { warns_of_quota: true }) if proposal.is_silent => {
                let second = "the write exceeds a quota, and the leader has logged no warning in its epoch";
                broken_by("D6", commit.what(), second.into(), proposed)
            }
            Ok(_) => Ok(()),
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
                broken_by(id, commit.what(), why, EarlierFact::about(Kind::Decided, then.0))
            }
        }
    }
}

/// Converts a write of ZooKeeper into the more general form of Keeper's dialect.
fn as_call(request: Request<'_>) -> Call<'_> {
    match request {
        Request::Multi(parts) => Call::Multi(parts.into_iter().map(Part::ZooKeeper).collect()),
        other => Call::Alone(Part::ZooKeeper(other)),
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
