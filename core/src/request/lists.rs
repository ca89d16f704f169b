//! Caches the encoding of a large child list, which many clients tend to request right after a change.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::account::Rooms;
use crate::config::Limits;
use crate::ids::Zxid;
use crate::jute::Put;
use crate::tree::{Listing, NodeRef};

/// A list of at most this many bytes is encoded straight into its reply, and is not cached.
const SHORT_BYTES: usize = 64 << 10;

/// A cache of the most recently requested large child list.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChildListCache {
    path: String,
    /// The znode's czxid, pzxid and number of children, which validate the cache. The count is needed because a create
    /// may leave pzxid unchanged; a delete always updates it.
    state: Option<(Zxid, Zxid, u32)>,
    /// The encoded list. Empty until the same list is requested a second time.
    pieces: Vec<Bytes>,
    bytes: usize,
    /// The most bytes that may be cached.
    room: usize,
}

impl Default for ChildListCache {
    fn default() -> Self {
        let room = Rooms::shares(&Limits::default()).list_cache;
        Self { path: String::new(), state: None, pieces: Vec::new(), bytes: 0, room }
    }
}

/// Returns whether a list is certain to be short, if at most `max` bytes are encoded at once.
pub(crate) fn is_short(node: &NodeRef<'_>, max: usize) -> bool {
    node.most_list_bytes() <= SHORT_BYTES.min(max)
}

impl ChildListCache {
    /// Appends the encoded list of the children of `node`, the znode at `path`.
    pub fn append(&mut self, path: &str, node: &NodeRef<'_>, out: &mut Vec<u8>) {
        // A list that cannot be cached would only be held twice.
        if is_short(node, usize::MAX) || (node.most_list_bytes() > self.room && node.list_bytes() > self.room) {
            encode(node, out);
        } else {
            self.list(path, node, usize::MAX).0.into_iter().for_each(|piece| out.extend_from_slice(&piece));
        }
    }

    /// Returns the same as [`NodeRef::list`], from the cache if possible.
    pub(crate) fn list(&mut self, path: &str, node: &NodeRef<'_>, max: usize) -> (Vec<Bytes>, Option<Listing>) {
        let stat = node.persisted();
        let state = Some((stat.czxid, stat.pzxid, node.num_children()));
        let known = self.state == state && self.path == path;
        if known && !self.pieces.is_empty() {
            return if self.bytes <= max { (self.pieces.clone(), None) } else { node.list(max) };
        }
        self.clear();
        (self.path, self.state) = (path.into(), state);
        let (pieces, rest) = node.list(max);
        let bytes = pieces.iter().map(Bytes::len).sum();
        if known && rest.is_none() && bytes <= self.room {
            (self.pieces, self.bytes) = (pieces.clone(), bytes);
        }
        (pieces, rest)
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set_room(&mut self, bytes: usize) {
        self.room = bytes;
        if self.bytes > bytes {
            self.clear();
        }
    }

    pub(crate) fn clear(&mut self) {
        (self.state, self.pieces, self.bytes) = (None, Vec::new(), 0);
    }
}

fn encode(node: &NodeRef<'_>, out: &mut Vec<u8>) {
    out.put_len(node.num_children() as usize);
    node.children_bytes().for_each(|name| out.put_buffer(Some(name)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{Applied, DataTree};
    use crate::wire::records::{Acl, op};
    use crate::wire::txn::{CreateMode, Txn, TxnHeader};

    const MANY: u32 = 10_000;

    struct Server {
        tree: DataTree,
        lists: ChildListCache,
        zxid: Zxid,
    }

    impl Server {
        fn apply(&mut self, txn: &Txn<'_>) {
            self.zxid = self.zxid.next();
            let header =
                TxnHeader { session: crate::ids::SessionId(1), cxid: 1, zxid: self.zxid, time: 0, kind: op::CREATE };
            self.tree.apply(&header, txn, &mut Applied::default());
        }
        fn create(&mut self, path: &str) {
            let acl = alloc::vec![Acl::world(31)];
            let mode = CreateMode::Plain { ephemeral: false };
            self.apply(&Txn::Create { path: path.into(), data: None, acl, mode, parent_cversion: -1 });
        }
        /// Lists the children three times, to exercise the cache, and compares each result with the tree.
        fn list(&mut self, path: &str) {
            let node = self.tree.node(path).unwrap();
            let mut expected = Vec::new();
            encode(&node, &mut expected);
            for _ in 0..3 {
                let mut out = alloc::vec![7];
                self.lists.append(path, &node, &mut out);
                assert!(out[1..] == expected[..]);
            }
        }
    }

    #[test]
    fn cached_list_matches_the_tree() {
        let mut s = Server { tree: DataTree::new(1, true), lists: ChildListCache::default(), zxid: Zxid::ZERO };
        for parent in ["/a", "/b"] {
            s.create(parent);
            (0..MANY).for_each(|n| s.create(&alloc::format!("{parent}/{n}")));
        }
        s.list("/a");
        assert!(!s.lists.pieces.is_empty(), "a large list must be cached when it is requested again");
        s.list("/b");
        s.list("/a");
        s.create("/a/more");
        s.list("/a");
        // The same number of children as before, but different names.
        s.apply(&Txn::Delete { path: "/a/17".into() });
        s.create("/a/again");
        s.list("/a");
        s.apply(&Txn::Delete { path: "/a/again".into() });
        s.list("/a");
        // A new znode at the same path.
        (0..MANY).for_each(|n| s.apply(&Txn::Delete { path: alloc::format!("/b/{n}").into() }));
        s.apply(&Txn::Delete { path: "/b".into() });
        s.create("/b");
        (0..MANY).for_each(|n| s.create(&alloc::format!("/b/other-{n}")));
        s.list("/b");
    }
}
