//! The longer bodies of the planted bugs in this module (`tests/tools/catalogue.toml`).

use crate::event::Outbox;
use crate::front::conn::{Conn, RequestState};
use crate::front::spool::{Sink, Spool};
use crate::front::{Front, FrontCtx};
use crate::ids::SessionId;
use crate::wire::opcode::Opcode;
use crate::wire::txn::TxnHeader;

impl Conn {
    /// `TxnAnswersOldestWriteOfSession`: matches a transaction by its type alone.
    pub(super) fn oldest_write(&self, header: &TxnHeader) -> Option<usize> {
        let (i, op) = self.pending.iter().enumerate().find_map(|(i, p)| Some((i, p.state.awaited_opcode()?)))?;
        op.may_become(header.kind).then_some(i)
    }

    /// `PingAnsweredDuringHold`: sends a ping reply past the spool.
    pub(super) fn ping_if_held(&mut self, outbox: &mut Outbox) {
        if self.is_held() {
            self.xids.send_ping(&mut Sink { link: self.link, outbox, spool: &mut Spool::default() }, self.seen);
        }
    }
}

impl Front {
    /// `IdentitySurvivesConnection`: copies the identities of the session's previous connection.
    pub(super) fn inherit_identities(&mut self, slot: usize, session: SessionId) {
        if let Some(before) = self.by_session.get(&session.0) {
            self.conns[slot].ids = self.conns[*before as usize].ids.clone();
        }
    }

    /// `LoneCheckBecomesTxn`: submits a check like a write. Returns whether the request was one.
    pub(super) fn submit_lone_check(
        &mut self,
        slot: usize,
        (xid, code): (i32, i32),
        body: &[u8],
        ctx: &mut FrontCtx<'_>,
    ) -> bool {
        let state = RequestState::write(Opcode::Check, body, false, None);
        code == Opcode::Check.code() && !self.is_read_only() && self.submit_and_queue(slot, xid, code, body, state, ctx)
    }

    /// `InputOvertakesResend`: parses a connection's input, and puts it ahead of the requests that were just resent.
    pub(super) fn submit_input_first(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        if self.conns[slot].awaits_transaction() {
            let resent = self.conns[slot].pending.iter().filter(|p| p.state.is_in_flight()).count();
            let first = ctx.effects.list.len() - resent;
            self.rescan(slot, ctx);
            ctx.effects.list[first..].rotate_left(resent);
        }
    }
}
