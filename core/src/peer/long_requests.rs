//! Warns if stored data was written under a larger `jute.maxbuffer` than this server has. Start scripts often set that
//! flag where a migration does not find it, and the next such write would lose its connection.

use alloc::format;
use alloc::string::String;

use crate::event::{Event, Outbox};
use crate::peer::replica::Replica;
use crate::tree::DataTree;
use crate::wire::txn::Txn;

/// The digits that a server appends to the path of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;

/// Returns a lower bound on the length of the request that made a transaction. The record itself may be longer than
/// the request, because the server expands ACLs and lists what a session or a recursive delete removes.
pub(super) fn least_request_bytes(txn: &Txn<'_>) -> usize {
    let bytes = txn.changes().map(|change| match change.op {
        Txn::Create { path, data, .. } | Txn::SetData { path, data, .. } => {
            path.len().saturating_sub(SEQUENCE_DIGITS) + data.map_or(0, <[u8]>::len)
        }
        _ => 0,
    });
    bytes.sum()
}

/// Returns the warning for a tree, and for a log whose longest request had `logged` bytes, if either exceeds `limit`.
#[must_use]
pub fn above_max_buffer(tree: &DataTree, logged: usize, limit: usize) -> Option<String> {
    let what = match tree.longest_value_above(limit.max(logged.saturating_sub(1))) {
        Some((path, bytes)) => format!("the value of {path} has {bytes} bytes"),
        None if logged > limit => format!("the log has a request of at least {logged} bytes"),
        None => return None,
    };
    Some(format!(
        "{what}, which exceeds jute.maxbuffer={limit}. A client that sends such a write again loses its connection. \
         Set jute.maxbuffer on every server to the value with which the data was written"
    ))
}

impl Replica {
    /// Checks the data that recovery or a leader's snapshot has brought.
    pub(super) fn warn_about_long_requests(&mut self, out: &mut Outbox) {
        let logged = core::mem::take(&mut self.longest_request);
        if let Some(warning) = above_max_buffer(&self.tree, logged, self.cfg.limits.frame_max) {
            out.event(Event::Warning(warning));
        }
    }
}
