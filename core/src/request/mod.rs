//! Request processing: turns writes into transactions, turns applied transactions into replies, and serves reads.

pub mod finish;
pub mod lists;
pub mod prepare;
pub mod read;

use alloc::sync::Arc;
use core::ops::Range;

use crate::ids::SessionId;
use crate::session::Origin;
use crate::wire::records::Id;
use crate::wire::txn::SubTxn;

/// A request that the leader must order, whether it came from a local client or was forwarded by a learner.
#[derive(Clone, Copy, Debug)]
pub struct ClientRequest<'a> {
    /// The requesting session, or [`SessionId::NONE`] for a request of the leader itself.
    pub session: SessionId,
    /// The request's xid. It is 0 for createSession and for the leader's own requests.
    pub cxid: i32,
    /// The opcode. It is not validated, because another server may forward any value.
    pub op: i32,
    /// The encoded request body.
    pub body: &'a [u8],
    /// The identities that the connection had when the request was read.
    pub ids: &'a [Id<'static>],
    /// The server that the request came through.
    pub origin: Origin,
}

impl<'a> ClientRequest<'a> {
    /// Creates a request that the leader issues itself.
    #[must_use]
    pub const fn own(session: SessionId, op: i32, body: &'a [u8]) -> Self {
        Self { session, cxid: 0, op, body, ids: &[], origin: Origin::Local }
    }
}

/// A [`ClientRequest`] stored in an effect list. Its body is in the list's shared arena, so it needs no allocation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct QueuedRequest {
    pub session: SessionId,
    pub cxid: i32,
    pub op: i32,
    /// The position of the request body in the arena.
    pub body: Range<usize>,
    pub ids: Arc<[Id<'static>]>,
    pub origin: Origin,
}

impl QueuedRequest {
    /// Returns the full request, borrowing its body from `arena`.
    #[must_use]
    pub fn read<'a>(&'a self, arena: &'a [u8]) -> ClientRequest<'a> {
        let Self { session, cxid, op, origin, .. } = *self;
        ClientRequest { session, cxid, op, body: &arena[self.body.clone()], ids: &self.ids, origin }
    }

    /// Returns the path, which is not validated, if this is a request to create, delete or set one znode.
    pub(crate) fn written_path<'a>(&self, arena: &'a [u8]) -> Option<&'a [u8]> {
        // These requests begin like their transactions.
        SubTxn { kind: self.op, body: &arena[self.body.clone()] }.written().map(|(path, _)| path)
    }
}
