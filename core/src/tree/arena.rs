//! The storage for znodes. It uses fixed-size chunks so that a growing tree is never copied, and 32-bit ids instead of
//! pointers.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::contents::{Contents, Extent};
use crate::ids::{Millis, Zxid};
use crate::invariant::{Checked, invariant};
use crate::wire::records::StatPersisted;

/// The index of a znode's slot in the arena. The slots of deleted znodes are reused, and a znode can move to
/// another slot between two transactions.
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

/// A znode without its name and data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) czxid: Zxid,
    pub(super) mzxid: Zxid,
    pub(super) pzxid: Zxid,
    pub(super) ctime: Millis,
    pub(super) mtime: Millis,
    pub(super) owner: i64,
    /// The position of the name, which is followed by the data.
    content: Extent,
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
    /// In a free slot, this is the previous free slot.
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
    pub(super) fn new(acl: u32, stat: &StatPersisted, uncounted: bool) -> Self {
        Self {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            owner: stat.ephemeral_owner,
            content: Extent::default(),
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
        }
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
        Self { bits: VACANT, next, ..Self::new(0, &StatPersisted::default(), true) }
    }

    pub(super) const fn name_len(&self) -> usize {
        (self.bits & NAME_LEN) as usize
    }
    pub(super) const fn is_vacant(&self) -> bool {
        self.bits & VACANT != 0
    }
    /// Returns whether the znode is excluded from the tree digest.
    pub(super) const fn is_uncounted(&self) -> bool {
        self.bits & UNCOUNTED != 0
    }
    pub(super) const fn data_len(&self) -> usize {
        self.content.len() - self.name_len()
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
/// The size of a slot in bytes. It is fixed, so that znodes move alike on every platform.
const SLOT_BYTES: usize = 120;
const _: () = assert!(size_of::<Node>() <= SLOT_BYTES);

/// All znodes of a tree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Arena {
    /// The chunks of znodes; all but the last are full. They are shared with any clone of the tree that is being
    /// serialised, and are copied on the first write.
    chunks: Vec<Arc<Vec<Node>>>,
    contents: Contents,
    /// The first of the free slots, which form a doubly linked list.
    free: Option<NodeId>,
    taken: usize,
    vacant: usize,
    /// The size of all names, and of the longest that there has ever been, in bytes.
    name_bytes: usize,
    longest_name: usize,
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
    pub(super) const fn total_name_bytes(&self) -> usize {
        self.name_bytes
    }
    pub(super) const fn longest_name(&self) -> usize {
        self.longest_name
    }
    /// Returns the bytes that free slots and removed contents take.
    #[inline]
    pub(super) const fn gaps(&self) -> usize {
        self.vacant * SLOT_BYTES + self.contents.gaps()
    }
    pub(super) const fn gaps_are_mostly_slots(&self) -> bool {
        self.vacant * SLOT_BYTES > self.contents.gaps()
    }
    pub(super) fn insert(&mut self, node: Node, name: &str, data: Option<&[u8]>) -> NodeId {
        let id = self.occupy(node);
        self.name_bytes += name.len();
        self.longest_name = self.longest_name.max(name.len());
        self.store(id, name.as_bytes(), data);
        id
    }
    fn occupy(&mut self, node: Node) -> NodeId {
        self.taken += 1;
        if let Some(id) = self.free {
            self.unlist(id);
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
        self.name_bytes -= self.get(id).name_len();
        self.contents.remove(self.get(id).content);
        self.vacate(id);
    }
    fn vacate(&mut self, id: NodeId) {
        let next = self.free.replace(id);
        if let Some(next) = next {
            self.get_mut(next).prev = id;
        }
        *self.get_mut(id) = Node::vacant(next.unwrap_or(NodeId::NONE));
        self.taken -= 1;
        self.vacant += 1;
    }
    /// Takes a slot out of the list of free slots.
    fn unlist(&mut self, id: NodeId) {
        let Node { prev, next, .. } = *self.get(id);
        if prev.is_none() {
            self.free = (!next.is_none()).then_some(next);
        } else {
            self.get_mut(prev).next = next;
        }
        if !next.is_none() {
            self.get_mut(next).prev = prev;
        }
        self.vacant -= 1;
    }
    /// Moves a znode to a free slot, and returns its new id. The caller must correct all references to it.
    pub(super) fn relocate(&mut self, from: NodeId) -> NodeId {
        let to = self.occupy(self.get(from).clone());
        self.contents.set_owner(self.get(to).content, to);
        self.vacate(from);
        if let Some((at, _)) = self.shared.as_mut().filter(|(at, _)| *at == from) {
            *at = to;
        }
        to
    }
    /// Drops the last slot, which must be free.
    pub(super) fn drop_last_slot(&mut self) {
        self.unlist(NodeId(self.slot_count() as u32 - 1));
        Arc::make_mut(self.chunks.last_mut().expect("the root has a slot")).pop();
        self.chunks.pop_if(|last| last.is_empty());
    }
    /// Closes some of the gaps between the contents.
    pub(super) fn compact_contents(&mut self) {
        self.contents.compact(|id, to| slot_mut(&mut self.chunks, id).content = to);
    }
    fn store(&mut self, id: NodeId, name: &[u8], data: Option<&[u8]>) {
        assert!(name.len() <= MAX_NAME, "the name length is checked when the path is split");
        let content = self.contents.insert(id, [name, data.unwrap_or_default()]);
        let node = self.get_mut(id);
        node.content = content;
        node.bits = (node.bits & UNCOUNTED) | name.len() as u32 | if data.is_none() { NULL_DATA } else { 0 };
    }
    /// Replaces the data of a znode, whether it was its own or a shared buffer.
    #[inline]
    pub(super) fn set_data(&mut self, id: NodeId, data: Option<&[u8]>) {
        self.unshare(id);
        let node = self.get(id);
        let (content, name_len) = (node.content, node.name_len());
        match data {
            Some(new) if node.bits & NULL_DATA == 0 && new.len() == node.data_len() => {
                self.contents.get_mut(content)[name_len..].copy_from_slice(new);
            }
            _ => {
                let name = self.name_bytes(node).to_vec();
                self.contents.remove(content);
                self.store(id, &name, data);
            }
        }
    }
    #[inline]
    pub(super) fn name_bytes(&self, node: &Node) -> &[u8] {
        &self.contents.get(node.content)[..node.name_len()]
    }
    pub(super) fn name(&self, node: &Node) -> &str {
        core::str::from_utf8(self.name_bytes(node)).expect("znode names are valid UTF-8")
    }
    /// Returns the data of a znode, or `None` if it is null.
    #[inline]
    pub(super) fn data(&self, id: NodeId) -> Option<&[u8]> {
        match (&self.shared, self.get(id)) {
            (Some((at, data)), _) if *at == id => Some(data),
            (_, node) => (node.bits & NULL_DATA == 0).then(|| &self.contents.get(node.content)[node.name_len()..]),
        }
    }
    /// Sets the data of a znode to a shared buffer.
    pub(super) fn share(&mut self, id: NodeId, data: Bytes) {
        self.shared = Some((id, data));
    }
    /// Drops the shared buffer of a znode, if it has one, so that its own data is used again.
    fn unshare(&mut self, id: NodeId) {
        self.shared.take_if(|(at, _)| *at == id);
    }
    #[inline]
    pub(super) fn get(&self, id: NodeId) -> &Node {
        &self.chunks[id.0 as usize / CHUNK][id.0 as usize % CHUNK]
    }
    #[inline]
    pub(super) fn get_mut(&mut self, id: NodeId) -> &mut Node {
        slot_mut(&mut self.chunks, id)
    }
    pub(super) fn check_invariants(&self) -> Checked {
        let (mut at, mut before, mut listed) = (self.free.unwrap_or(NodeId::NONE), NodeId::NONE, 0);
        while !at.is_none() && listed <= self.vacant {
            let slot = self.get(at);
            invariant!(slot.is_vacant() && slot.prev == before, "a listed slot is free and points to the previous one");
            (before, at, listed) = (at, slot.next, listed + 1);
        }
        invariant!(listed == self.vacant && listed + self.taken == self.slot_count(), "every free slot is listed");
        self.contents.check_invariants(self.taken, |id| self.get(id).content)
    }
}

#[inline]
fn slot_mut(chunks: &mut [Arc<Vec<Node>>], id: NodeId) -> &mut Node {
    &mut Arc::make_mut(&mut chunks[id.0 as usize / CHUNK])[id.0 as usize % CHUNK]
}
