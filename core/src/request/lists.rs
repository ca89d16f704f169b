//! Caches the encoding of a large child list, which many clients tend to request right after a change.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::Zxid;
use crate::jute::Put;
use crate::tree::NodeRef;

#[doc(hidden)]
pub use crate::compat::request_lists::*;

/// The minimum number of children for which a list is cached.
const MIN_CACHED_CHILDREN: u32 = 1000;
/// The maximum size of a cached list, in bytes.
const MAX_CACHED_BYTES: usize = 16 << 20;

/// A cache of the most recently requested large child list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ChildListCache {
    path: String,
    /// The znode's czxid, pzxid and number of children, which validate the cache. The count is needed because a create
    /// may leave pzxid unchanged; a delete always updates it.
    state: Option<(Zxid, Zxid, u32)>,
    /// The encoded child names. Empty until the same list is requested a second time.
    names: Vec<u8>,
}

impl ChildListCache {
    /// Appends the encoded list of the children of `node`, the znode at `path`.
    pub fn append(&mut self, path: &str, node: &NodeRef<'_>, out: &mut Vec<u8>) {
        if node.num_children() < MIN_CACHED_CHILDREN {
            encode(node, out);
            return;
        }
        let stat = node.persisted();
        let state = Some((stat.czxid, stat.pzxid, node.num_children()));
        let known = self.state == state && self.path == path;
        if known && !self.names.is_empty() {
            out.extend_from_slice(&self.names);
            return;
        }
        let start = out.len();
        encode(node, out);
        self.names.clear();
        if known && out.len() - start <= MAX_CACHED_BYTES {
            self.names.extend_from_slice(&out[start..]);
        } else {
            self.path = path.into();
            self.state = state;
        }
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
            (0..MIN_CACHED_CHILDREN + 5).for_each(|n| s.create(&alloc::format!("{parent}/{n}")));
        }
        s.list("/a");
        assert!(!s.lists.names.is_empty(), "a large list must be cached when it is requested again");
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
        (0..MIN_CACHED_CHILDREN + 5).for_each(|n| s.apply(&Txn::Delete { path: alloc::format!("/b/{n}").into() }));
        s.apply(&Txn::Delete { path: "/b".into() });
        s.create("/b");
        (0..MIN_CACHED_CHILDREN + 5).for_each(|n| s.create(&alloc::format!("/b/other-{n}")));
        s.list("/b");
    }
}
