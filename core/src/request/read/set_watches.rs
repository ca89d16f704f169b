//! Divides a large setWatches into batches, so that it can be spread over several turns.
//!
//! Each batch is a setWatches of its own, as the Java client sends them. A change between two batches triggers a watch
//! that is already registered, and shows in the stat of a znode that a later batch names.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::jute::JStr;
use crate::request::read::ReadContext;
use crate::wire::client::Request;
use crate::wire::records::op;

/// The size in bytes at which a batch ends. Registering that many watches takes about a millisecond.
pub(crate) const BATCH_BYTES: usize = 16 << 10;

/// Returns the bodies of setWatches2 requests that together do what this request does. Returns `None` if it is
/// malformed or of another kind.
pub(crate) fn batches(code: i32, body: &[u8]) -> Option<VecDeque<Vec<u8>>> {
    let (seen, lists) = match Request::decode(code, body).ok()? {
        Request::SetWatches { seen, data, exist, child } => (seen, [data, exist, child, Vec::new(), Vec::new()]),
        Request::SetWatches2 { seen, data, exist, child, persistent, recursive } => {
            (seen, [data, exist, child, persistent, recursive])
        }
        _ => return None,
    };
    let mut paths = lists.into_iter().enumerate().flat_map(|(kind, list)| list.into_iter().map(move |p| (kind, p)));
    let next_batch = || {
        let (mut lists, mut bytes): ([Vec<JStr<'_>>; 5], _) = (Default::default(), 0);
        while bytes < BATCH_BYTES
            && let Some((kind, path)) = paths.next()
        {
            bytes += 4 + path.len();
            lists[kind].push(path);
        }
        let ([data, exist, child, persistent, recursive], mut batch) = (lists, Vec::new());
        Request::SetWatches2 { seen, data, exist, child, persistent, recursive }.encode_body(&mut batch);
        (bytes > 0).then_some(batch)
    };
    Some(core::iter::from_fn(next_batch).collect())
}

impl ReadContext<'_> {
    /// Registers the watches of one batch, and appends the events that the client has missed. Returns their number.
    pub(crate) fn restore_batch(&mut self, batch: &[u8], out: &mut Vec<u8>) -> u64 {
        Request::decode(op::SET_WATCHES2, batch).map_or(0, |request| self.restore_watches(&request, out))
    }
}
