//! Tracks orphans: writes whose connection closed while they were in flight. Their transactions still arrive, and must
//! not be mistaken for the result of a request with the same xid on the session's next connection
//! (docs/protocol/client.md 1.3, 12).

use serde::{Deserialize, Serialize};

use super::{InFlight, Load};
use crate::ids::SessionId;
use crate::wire::opcode::Opcode;

/// A write in flight whose connection has closed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Orphan {
    xid: i32,
    op: Opcode,
    pub(super) load: Load,
}

impl InFlight {
    /// Turns a write in flight into an orphan, which no longer counts as a multi.
    pub(crate) fn orphan(&mut self, session: SessionId, xid: i32, op: Opcode, load: Load) {
        self.total.multi_bytes -= load.multi_bytes;
        self.orphans.entry(session).or_default().push_back(Orphan { xid, op, load: Load { multi_bytes: 0, ..load } });
    }

    /// Removes the session's oldest orphan if it matches the transaction's xid and type. Returns whether it does.
    pub(crate) fn finish_orphan(&mut self, session: SessionId, xid: i32, txn: i32) -> bool {
        let oldest = self.orphans.get(&session).and_then(|queue| queue.front());
        let is_match = oldest.is_some_and(|oldest| oldest.xid == xid && oldest.op.may_become(txn));
        if is_match {
            self.forget_orphan(session, xid);
        }
        is_match
    }

    /// Removes the session's oldest orphan with this xid, if there is one.
    pub(crate) fn forget_orphan(&mut self, session: SessionId, xid: i32) {
        let Some(queue) = self.orphans.get_mut(&session) else { return };
        let Some(orphan) = queue.iter().position(|o| o.xid == xid).and_then(|at| queue.remove(at)) else { return };
        if queue.is_empty() {
            self.orphans.remove(&session);
        }
        self.remove(orphan.load);
    }

    /// Removes the orphans of a closed session, which will get no transactions.
    pub(crate) fn forget_orphans_of(&mut self, session: SessionId) {
        self.orphans.remove(&session).into_iter().flatten().for_each(|orphan| self.remove(orphan.load));
    }

    pub(crate) fn forget_orphans(&mut self) {
        core::mem::take(&mut self.orphans).into_values().flatten().for_each(|orphan| self.remove(orphan.load));
    }
}
