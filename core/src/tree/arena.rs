//! The storage for znodes. It uses fixed-size chunks so that a growing tree is never copied, and 32-bit ids instead of
//! pointers.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{Millis, Zxid};
use crate::wire::records::StatPersisted;

/// The index of a znode's slot in the arena. The slots of deleted znodes are reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Serialize, Deserialize)]
pub(super) struct NodeId(pub(super) u32);

impl NodeId {
    /// The id of the root, which always exists.
    pub(super) const ROOT: Self = Self(0);
    /// The sentinel that means "no znode".
    pub(super) const NONE: Self = Self(u32::MAX);

    pub(super) const fn is_none(self) -> bool {
        self.0 == u32::MAX
    }
}

/// The flag for null data, which differs from empty data.
const NULL_DATA: u32 = 1 << 31;
/// The flag for a znode below /zookeeper/, which is excluded from the tree digest.
const UNCOUNTED: u32 = 1 << 30;
/// The flag for a free slot.
const VACANT: u32 = 1 << 29;
const NAME_LEN: u32 = VACANT - 1;
/// The maximum length of a znode name in bytes.
pub(super) const MAX_NAME: usize = NAME_LEN as usize;

/// A znode. It takes 120 bytes plus one allocation that holds both name and data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) czxid: Zxid,
    pub(super) mzxid: Zxid,
    pub(super) pzxid: Zxid,
    pub(super) ctime: Millis,
    pub(super) mtime: Millis,
    pub(super) owner: i64,
    /// The name followed by the data, without spare capacity.
    blob: Box<[u8]>,
    pub(super) version: i32,
    pub(super) cversion: i32,
    pub(super) aversion: i32,
    /// The id of the znode's ACL in the ACL table.
    pub(super) acl: u32,
    pub(super) parent: NodeId,
    /// The child that was created first.
    pub(super) first_child: NodeId,
    /// The next younger sibling. In a free slot, this is the next free slot.
    pub(super) next: NodeId,
    /// The next older sibling. The oldest child points to the youngest, so that a parent can append in constant time.
    pub(super) prev: NodeId,
    pub(super) children: u32,
    /// The number of descendants at any depth.
    pub(super) below: u32,
    /// The hash of the path, cached so that the index can grow without rebuilding paths.
    pub(super) hash: u32,
    /// The CRC of the path and data, cached so that a stat-only change does not reread the data.
    pub(super) content_crc: u32,
    /// The contribution of this znode to the tree digest.
    pub(super) crc: u32,
    bits: u32,
}

impl Node {
    /// Creates a childless znode that is not yet linked into the tree.
    pub(super) fn new(name: &str, data: Option<&[u8]>, acl: u32, stat: &StatPersisted, uncounted: bool) -> Self {
        let mut node = Self {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            owner: stat.ephemeral_owner,
            blob: Box::default(),
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            acl,
            parent: NodeId::NONE,
            first_child: NodeId::NONE,
            next: NodeId::NONE,
            prev: NodeId::NONE,
            children: 0,
            below: 0,
            hash: 0,
            content_crc: 0,
            crc: 0,
            bits: if uncounted { UNCOUNTED } else { 0 },
        };
        node.set_content(name.as_bytes(), data);
        node
    }

    pub(super) const fn set_stat(&mut self, stat: &StatPersisted) {
        self.czxid = stat.czxid;
        self.mzxid = stat.mzxid;
        self.pzxid = stat.pzxid;
        self.ctime = stat.ctime;
        self.mtime = stat.mtime;
        self.owner = stat.ephemeral_owner;
        self.version = stat.version;
        self.cversion = stat.cversion;
        self.aversion = stat.aversion;
    }

    fn vacant(next: NodeId) -> Self {
        let mut node = Self::new("", None, 0, &StatPersisted::default(), true);
        node.bits |= VACANT;
        node.next = next;
        node
    }

    fn set_content(&mut self, name: &[u8], data: Option<&[u8]>) {
        assert!(name.len() <= MAX_NAME, "the name length is checked when the path is split");
        let len = name.len() as u32;
        let bytes = data.unwrap_or_default();
        let mut blob = Vec::with_capacity(name.len() + bytes.len());
        blob.extend_from_slice(name);
        blob.extend_from_slice(bytes);
        self.blob = blob.into_boxed_slice();
        self.bits = (self.bits & UNCOUNTED) | len | if data.is_none() { NULL_DATA } else { 0 };
    }

    #[inline]
    pub(super) fn set_data(&mut self, data: Option<&[u8]>) {
        let name_len = self.name_len();
        if let (Some(new), Some(old)) = (data, self.data())
            && new.len() == old.len()
        {
            // Overwriting in place avoids an allocation.
            self.blob[name_len..].copy_from_slice(new);
            return;
        }
        let old = core::mem::take(&mut self.blob);
        self.set_content(&old[..name_len], data);
    }

    const fn name_len(&self) -> usize {
        (self.bits & NAME_LEN) as usize
    }
    pub(super) const fn is_vacant(&self) -> bool {
        self.bits & VACANT != 0
    }
    /// Returns whether the znode is excluded from the tree digest.
    pub(super) const fn is_uncounted(&self) -> bool {
        self.bits & UNCOUNTED != 0
    }
    pub(super) fn name_bytes(&self) -> &[u8] {
        &self.blob[..self.name_len()]
    }
    pub(super) fn name(&self) -> &str {
        core::str::from_utf8(self.name_bytes()).expect("znode names are valid UTF-8")
    }
    pub(super) fn data(&self) -> Option<&[u8]> {
        if self.bits & NULL_DATA == 0 { Some(&self.blob[self.name_len()..]) } else { None }
    }
    pub(super) fn data_len(&self) -> usize {
        self.blob.len() - self.name_len()
    }
    pub(super) fn persisted(&self) -> StatPersisted {
        StatPersisted {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.cversion,
            aversion: self.aversion,
            ephemeral_owner: self.owner,
            pzxid: self.pzxid,
        }
    }
}

/// The number of znodes per chunk.
const CHUNK: usize = 64;

/// All znodes of a tree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Arena {
    /// The chunks of znodes; all but the last are full. They are shared with any clone of the tree that is being
    /// serialised, and are copied on the first write.
    chunks: Vec<Arc<Vec<Node>>>,
    free: Option<NodeId>,
    taken: usize,
    /// A znode whose data is a shared buffer. This is used for the configuration znode, so that thousands of simulated
    /// servers need only one copy of its text.
    shared: Option<(NodeId, Bytes)>,
}

impl Arena {
    /// Returns the number of znodes.
    pub(super) const fn len(&self) -> usize {
        self.taken
    }
    /// Returns the number of slots, including free ones.
    pub(super) fn slot_count(&self) -> usize {
        self.chunks.last().map_or(0, |last| (self.chunks.len() - 1) * CHUNK + last.len())
    }
    /// Returns the ids of all znodes.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        (0..self.slot_count() as u32).map(NodeId).filter(|id| !self.get(*id).is_vacant())
    }
    pub(super) fn insert(&mut self, node: Node) -> NodeId {
        self.taken += 1;
        if let Some(id) = self.free {
            let next = self.get(id).next;
            self.free = if next.is_none() { None } else { Some(next) };
            *self.get_mut(id) = node;
            return id;
        }
        let id = u32::try_from(self.slot_count()).ok().filter(|id| *id != u32::MAX).expect("fewer than 2^32 znodes");
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK) {
            // The first chunk starts small, because most simulated servers have very few znodes.
            let capacity = if self.chunks.is_empty() { 8 } else { CHUNK };
            self.chunks.push(Arc::new(Vec::with_capacity(capacity)));
        }
        Arc::make_mut(self.chunks.last_mut().expect("just pushed")).push(node);
        NodeId(id)
    }
    pub(super) fn remove(&mut self, id: NodeId) {
        self.unshare(id);
        let next = self.free.unwrap_or(NodeId::NONE);
        *self.get_mut(id) = Node::vacant(next);
        self.free = Some(id);
        self.taken -= 1;
    }
    /// Returns the data of a znode, or `None` if it is null.
    #[inline]
    pub(super) fn data(&self, id: NodeId) -> Option<&[u8]> {
        match &self.shared {
            Some((at, data)) if *at == id => Some(data),
            _ => self.get(id).data(),
        }
    }
    /// Sets the data of a znode to a shared buffer.
    pub(super) fn share(&mut self, id: NodeId, data: Bytes) {
        self.shared = Some((id, data));
    }
    /// Drops the shared buffer of a znode, if it has one, so that its own data is used again.
    pub(super) fn unshare(&mut self, id: NodeId) {
        self.shared.take_if(|(at, _)| *at == id);
    }
    #[inline]
    pub(super) fn get(&self, id: NodeId) -> &Node {
        &self.chunks[id.0 as usize / CHUNK][id.0 as usize % CHUNK]
    }
    #[inline]
    pub(super) fn get_mut(&mut self, id: NodeId) -> &mut Node {
        &mut Arc::make_mut(&mut self.chunks[id.0 as usize / CHUNK])[id.0 as usize % CHUNK]
    }
}
