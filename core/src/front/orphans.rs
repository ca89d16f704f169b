//! Tracks orphans: writes whose connection closed while they were in flight. Their transactions still arrive, and must
//! not be mistaken for the result of a request with the same xid on the session's next connection
//! (docs/protocol/client.md 1.3, 12).

use alloc::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::front::in_flight::InFlight;
use crate::ids::SessionId;
use crate::wire::opcode::Opcode;

/// A write in flight whose connection has closed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Orphan {
    xid: i32,
    op: Opcode,
    /// The size of the request body, in bytes.
    len: usize,
}

/// The orphaned writes of each session, in request order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Orphans(BTreeMap<SessionId, VecDeque<Orphan>>);

impl Orphans {
    pub(super) fn add(&mut self, session: SessionId, xid: i32, op: Opcode, len: usize) {
        self.0.entry(session).or_default().push_back(Orphan { xid, op, len });
    }

    /// Removes the session's oldest orphaned write if it matches the transaction's xid and type, and returns its body
    /// size.
    pub(super) fn take(&mut self, session: SessionId, xid: i32, txn: i32) -> Option<usize> {
        let oldest = self.0.get(&session)?.front()?;
        (oldest.xid == xid && oldest.op.may_become(txn)).then(|| self.remove(session, 0))?
    }

    /// Removes an orphaned write that the leader rejected or dropped without a transaction. Returns its body size, if
    /// it was found.
    pub(super) fn forget(&mut self, session: SessionId, xid: i32) -> Option<usize> {
        let at = self.0.get(&session)?.iter().position(|o| o.xid == xid)?;
        self.remove(session, at)
    }

    fn remove(&mut self, session: SessionId, at: usize) -> Option<usize> {
        let queue = self.0.get_mut(&session)?;
        let orphan = queue.remove(at)?;
        if queue.is_empty() {
            self.0.remove(&session);
        }
        Some(orphan.len)
    }

    /// Removes the orphaned writes of a closed session, which will get no transactions, and returns their totals.
    pub(super) fn remove_session(&mut self, session: SessionId) -> InFlight {
        sum(self.0.remove(&session).iter().flatten())
    }

    /// Returns the totals of all orphaned writes, or `None` if a session has an entry without any.
    pub(super) fn recount(&self) -> Option<InFlight> {
        self.0.values().all(|queue| !queue.is_empty()).then(|| sum(self.0.values().flatten()))
    }

    /// Removes all orphaned writes and returns their totals.
    pub(super) fn clear(&mut self) -> InFlight {
        sum(core::mem::take(&mut self.0).values().flatten())
    }
}

fn sum<'a>(orphans: impl Iterator<Item = &'a Orphan>) -> InFlight {
    let mut all = InFlight::default();
    orphans.for_each(|o| all.add(o.len));
    all
}
