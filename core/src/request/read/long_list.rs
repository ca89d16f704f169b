//! Answers a request for a long list of children in pieces.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::request::lists::is_short;
use crate::request::read::staged::Dialect;
use crate::request::read::{MAX_LIST_BYTES, ReadContext};
use crate::tree::Listing;
use crate::watch::WatchMode;
use crate::wire::client::Request;
use crate::wire::client::keeper::{self, Filter, Operation};
use crate::wire::records::{op, perm};

/// The body of a reply with a list of children, in order.
#[derive(Debug)]
pub(crate) struct LongList {
    pub(crate) pieces: Vec<Bytes>,
    pub(crate) rest: Option<Listing>,
    /// The parent's stat, if the reply has one.
    pub(crate) end: Vec<u8>,
}

impl LongList {
    pub(crate) fn bytes(&self) -> usize {
        let encoded: usize = self.pieces.iter().map(Bytes::len).sum();
        encoded + self.rest.as_ref().map_or(0, Listing::unsent_bytes) + self.end.len()
    }
}

impl ReadContext<'_> {
    /// Executes a read if it succeeds and may give a long list of all children, of which `max` bytes are encoded now.
    #[inline]
    pub(crate) fn long_list(&mut self, code: i32, body: &[u8], dialect: Dialect, max: usize) -> Option<LongList> {
        let operation = match (code, dialect) {
            (op::GET_CHILDREN | op::GET_CHILDREN2, _) => Operation::Standard(Request::decode(code, body).ok()?),
            (keeper::op::FILTERED_LIST, Dialect::Keeper(_)) => Operation::decode(code, body).ok()?,
            _ => return None,
        };
        let (path, watch) = match &operation {
            Operation::Standard(Request::GetChildren { path, watch } | Request::GetChildren2 { path, watch }) => {
                (path.as_deref()?, *watch)
            }
            Operation::List { path, watch, filter: Filter::All, details: None } => (&**path, *watch),
            _ => return None,
        };
        let node = self.tree.node(path).filter(|node| !is_short(node, max) && self.allowed(node, perm::READ))?;
        let ((pieces, rest), mut end) = (self.lists.list(path, &node, max), Vec::new());
        if code != op::GET_CHILDREN {
            node.stat().encode(&mut end);
        }
        let list = Some(LongList { pieces, rest, end }).filter(|list| list.bytes() <= MAX_LIST_BYTES)?;
        if watch {
            self.watches.add(path, self.link, WatchMode::Child);
        }
        Some(list)
    }
}
