//! Checks which writes may take effect once a connection has been held, left or drained (C14, C16).

use quorate_core::ids::Zxid;
use quorate_core::wire::txn::{Txn, TxnHeader, decode_record, is_move_record};

use super::{Clients, Session};
use crate::check::trigger::{Exception, Exceptions};
use crate::check::{Checked, broken};
use crate::model::Outcome;

/// Where a write stands among the requests of its session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    /// The session's newest move record that was proposed when its connection was accepted.
    pub(super) moves: Zxid,
    /// The xid of the connection's previous write, if a gap before this one would be an error.
    pub(super) previous: Option<i32>,
    /// Whether the server has closed the connection in good order without answering it.
    pub(super) is_disowned: bool,
}

/// The newest move records of a session, or zero.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moves {
    pub(super) proposed: Zxid,
    pub(super) committed: Zxid,
    /// Whether the session was local when that one was committed.
    pub(super) was_local: bool,
    /// The newest one that was proposed when the session was last attached to a connection.
    attached: Zxid,
}

impl Moves {
    /// Records a handshake. If it has a move record, returns a zxid before that record and after all earlier ones.
    pub(super) fn attach(&mut self) -> Option<Zxid> {
        let before = std::mem::replace(&mut self.attached, self.proposed);
        (before < self.proposed).then_some(before)
    }

    /// Checks that a connection is served only once its move record, which follows `before`, is committed.
    pub(super) fn check_served(&self, conn: u64, before: Option<Zxid>) -> Checked {
        if before.is_some_and(|before| self.committed <= before) {
            let what = format!("a request on connection {conn} is answered");
            return broken("C14", what, "the move record of that connection is not committed".into());
        }
        Ok(())
    }
}

impl Session {
    /// Checks that the write with this header may have an effect.
    pub(super) fn check_place(
        &self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        exceptions: &Exceptions,
        what: impl Fn() -> String,
    ) -> Checked {
        let has_effect = !matches!(txn, Txn::Error(_) | Txn::CloseSession { .. });
        let Some(write) = self.writes.get(&header.cxid).filter(|_| has_effect) else { return Ok(()) };
        let Place { moves, previous, is_disowned } = write.place;
        let is_undecided = |xid: &i32| self.writes.get(xid).is_some_and(|earlier| earlier.decided.is_none());
        let has_overtaken = self.moves.was_local && self.moves.committed.epoch() == header.zxid.epoch();
        if moves < self.moves.committed && !exceptions.allow(Exception::UnsettledSession, has_overtaken) {
            broken("C14", what(), "a later move record of the session than its connection's is committed".into())
        } else if let Some(xid) = previous.filter(is_undecided) {
            broken("C14", what(), format!("the earlier write with xid {xid} on the same connection is not committed"))
        } else if is_disowned {
            broken("C16", what(), "the server has closed its connection in good order without an answer".into())
        } else {
            Ok(())
        }
    }
}

impl Clients {
    pub(in crate::check) fn note_move(&mut self, record: &[u8]) {
        if let Ok((header, txn, _)) = decode_record(record)
            && is_move_record(&header, &txn)
            && let Some(session) = self.sessions.get_mut(&header.session.0)
        {
            session.moves.proposed = session.moves.proposed.max(header.zxid);
        }
    }

    /// Checks that no unanswered write of a connection that was closed in good order has had an effect.
    pub(in crate::check) fn drained(&mut self, conn: u64) -> Checked {
        let Some(c) = self.conns.get(&conn) else { return Ok(()) };
        let Some(session) = self.sessions.get_mut(&c.session.0) else { return Ok(()) };
        for pending in &c.pending {
            let Some(write) = session.writes.get_mut(&pending.xid) else { continue };
            write.place.is_disowned = true;
            let has_effect = |outcomes: &[Outcome]| !outcomes.iter().any(|o| matches!(o, Outcome::Error(_)));
            let is_close = write.op == quorate_core::wire::opcode::Opcode::CloseSession.code();
            if let Some((zxid, ..)) =
                write.decided.as_ref().filter(|(_, outcomes, _)| !is_close && has_effect(outcomes))
            {
                let what =
                    format!("connection {conn} is closed in good order without an answer to xid {}", pending.xid);
                return broken("C16", what, format!("that write was committed at {zxid}"));
            }
        }
        Ok(())
    }
}
