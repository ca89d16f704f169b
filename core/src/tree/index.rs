//! The index from paths to znodes. A lookup computes one keyed hash of the whole path, probes the table, and then
//! compares names up to the root.

use alloc::vec::Vec;
use core::hint::black_box;

use hashbrown::hash_table::Entry;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::arena::{Arena, Node, NodeId};
use crate::hash::IndexTable;

/// The number of shards in the index. Shards grow independently, because rehashing the whole index at once would pause
/// the server.
pub(super) const SHARDS: usize = 64;
/// A tree with fewer znodes stays in the CPU cache, so prefetching would only add work.
const PREFETCH_MIN_ZNODES: usize = 1024;
/// The maximum number of znodes that one call prefetches. More would evict each other before they are used.
const PREFETCH_MAX_ZNODES: usize = 1024;
/// The number of lookups that go through the stages of a prefetch together.
pub(super) const PREFETCH_GROUP: usize = 16;
/// The number of bytes of a znode's data that are prefetched. The CPU detects a longer copy by itself.
const PREFETCH_DATA_BYTES: usize = 128;
/// A shard with room for this many znodes does not shrink.
const SMALL_SHARD: usize = 256;

/// An index of all znodes except the root, by path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PathIndex {
    key: (u64, u64),
    #[serde(skip)]
    parts: Vec<IndexTable<NodeId>>,
}

/// Expands a 32-bit hash to the 64 bits that the hash table needs. The low bits select the bucket and the top seven are
/// the tag.
pub(super) const fn expand_hash(hash: u32) -> u64 {
    (hash as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn rehash(nodes: &Arena) -> impl Fn(&NodeId) -> u64 {
    |id| expand_hash(nodes.get(*id).hash)
}

/// Returns the shard that holds a znode with this hash.
pub(super) const fn shard_of(hash: u32) -> usize {
    hash as usize >> 26
}

impl PathIndex {
    /// Creates an empty index. Clients choose the paths, so the hash key must be secret to prevent deliberate
    /// collisions.
    pub(super) fn new(key: (u64, u64)) -> Self {
        Self { key, parts: (0..SHARDS).map(|_| IndexTable::new()).collect() }
    }

    /// Rebuilds the index from all znodes in the arena.
    pub(super) fn rebuild(&mut self, nodes: &Arena) {
        *self = Self::new(self.key);
        for id in nodes.ids().filter(|id| *id != NodeId::ROOT) {
            let hash = nodes.get(id).hash;
            self.parts[shard_of(hash)].insert_unique(expand_hash(hash), id, rehash(nodes));
        }
    }

    pub(super) fn clear(&mut self) {
        self.parts.iter_mut().for_each(|part| *part = IndexTable::new());
    }

    /// Returns the number of indexed znodes.
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(|part| part.len()).sum()
    }

    /// Returns whether the znode is indexed under this hash.
    pub(super) fn contains(&self, id: NodeId, hash: u32) -> bool {
        self.parts[shard_of(hash)].find(expand_hash(hash), |other| *other == id).is_some()
    }

    pub(super) fn hash(&self, path: &str) -> u32 {
        self.hash_bytes(path.as_bytes())
    }

    pub(super) fn hash_bytes(&self, path: &[u8]) -> u32 {
        SipHasher13::new_with_keys(self.key.0, self.key.1).hash(path) as u32
    }

    /// Returns the znode with this path. Both "" and "/" are the root.
    pub(super) fn find(&self, path: &str, nodes: &Arena) -> Option<NodeId> {
        self.find_hashed(path, self.hash(path), nodes)
    }

    /// Looks up a path whose hash is already known. The hash is ignored for the root.
    pub(super) fn find_hashed(&self, path: &str, hash: u32, nodes: &Arena) -> Option<NodeId> {
        if path.is_empty() || path == "/" {
            return Some(NodeId::ROOT);
        }
        let found = self.parts[shard_of(hash)]
            .find(expand_hash(hash), |id| nodes.get(*id).hash == hash && has_path(nodes, *id, path));
        found.copied()
    }

    /// Prefetches the znodes with these hashes into the CPU cache. One lookup is a chain of dependent cache misses, and
    /// running many lookups in stages lets their misses overlap.
    pub(super) fn prefetch(&self, hashes: impl Iterator<Item = u32>, nodes: &Arena) {
        if nodes.len() < PREFETCH_MIN_ZNODES {
            return;
        }
        let (mut group, mut len) = ([0; PREFETCH_GROUP], 0);
        for hash in hashes.take(PREFETCH_MAX_ZNODES) {
            group[len] = hash;
            len += 1;
            if len == PREFETCH_GROUP {
                self.prefetch_group(&group, nodes);
                len = 0;
            }
        }
        if len > 1 {
            self.prefetch_group(&group[..len], nodes);
        }
    }

    /// Safe Rust has no prefetch instruction, so each stage loads what it wants cached. The loops are short and their
    /// branches predictable, which lets the CPU run several iterations ahead of a miss.
    fn prefetch_group(&self, hashes: &[u32], nodes: &Arena) {
        let mut ids = [NodeId::ROOT; PREFETCH_GROUP];
        for (id, hash) in ids.iter_mut().zip(hashes) {
            // The first entry with the right tag is nearly always the znode, and comparing would wait for a miss.
            *id = self.parts[shard_of(*hash)].find(expand_hash(*hash), |_| true).map_or(NodeId::ROOT, |found| *found);
        }
        let mut group = [nodes.get(NodeId::ROOT); PREFETCH_GROUP];
        for (node, id) in group.iter_mut().zip(&ids[..hashes.len()]) {
            *node = nodes.get(*id);
        }
        let group = &group[..hashes.len()];
        // A znode spans up to three cache lines.
        black_box(group.iter().fold(0, |sum, node| sum ^ node.data_len() ^ node.owner as usize));
        let mut bytes = [[&0; 3]; PREFETCH_GROUP];
        for ((bytes, node), id) in bytes.iter_mut().zip(group).zip(ids) {
            let data = nodes.data(id).unwrap_or_default();
            let data = &data[..data.len().min(PREFETCH_DATA_BYTES)];
            let [name, middle, end] = [nodes.name_bytes(node).first(), data.get(data.len() / 2), data.last()];
            *bytes = [name.unwrap_or(&0), middle.unwrap_or(&0), end.unwrap_or(&0)];
        }
        black_box(bytes[..hashes.len()].iter().fold(0, |sum, [name, middle, end]| sum ^ **name ^ **middle ^ **end));
    }

    /// Adds a znode with this hash. Returns false, and adds nothing, if its parent already has a child with the same
    /// name.
    pub(super) fn insert(&mut self, id: NodeId, hash: u32, nodes: &Arena) -> bool {
        let same = |other: &NodeId| {
            let (other, node) = (nodes.get(*other), nodes.get(id));
            (other.hash, other.parent) == (hash, node.parent) && nodes.name_bytes(other) == nodes.name_bytes(node)
        };
        match self.parts[shard_of(hash)].entry(expand_hash(hash), same, rehash(nodes)) {
            Entry::Occupied(_) => false,
            Entry::Vacant(place) => {
                place.insert(id);
                true
            }
        }
    }

    /// Reserves capacity for this total number of znodes, to avoid repeated rehashing.
    pub(super) fn reserve(&mut self, znodes: usize, nodes: &Arena) {
        // The margin allows for shards that get more than the average.
        let each = znodes / SHARDS + znodes / SHARDS / 32;
        for part in &mut self.parts {
            let more = each.saturating_sub(part.len());
            part.reserve(more, rehash(nodes));
        }
    }

    pub(super) fn remove(&mut self, id: NodeId, nodes: &Arena) {
        let hash = nodes.get(id).hash;
        let part = &mut self.parts[shard_of(hash)];
        part.find_entry(expand_hash(hash), |other| *other == id).expect("every znode is in the index").remove();
        // The estimate of a znode has no room for an emptier shard.
        let len = part.len();
        if part.capacity() > SMALL_SHARD.max(len * 4) {
            part.shrink_to(len * 3 / 2, rehash(nodes));
        }
    }

    /// Records that a znode with this hash has another id.
    pub(super) fn relocate(&mut self, from: NodeId, to: NodeId, hash: u32) {
        let entry = self.parts[shard_of(hash)].find_mut(expand_hash(hash), |other| *other == from);
        *entry.expect("every znode is in the index") = to;
    }
}

/// Returns whether the znode `id` has this path.
fn has_path(nodes: &Arena, mut id: NodeId, path: &str) -> bool {
    let mut rest = path.as_bytes();
    while id != NodeId::ROOT {
        let node = nodes.get(id);
        let Some(above) = rest.strip_suffix(nodes.name_bytes(node)).and_then(|rest| rest.strip_suffix(b"/")) else {
            return false;
        };
        rest = above;
        id = node.parent;
    }
    rest.is_empty()
}

/// Returns a znode and its ancestors, excluding the root.
fn self_and_ancestors(nodes: &Arena, id: NodeId) -> impl Iterator<Item = &Node> {
    let below_root = |id: NodeId| if id == NodeId::ROOT { None } else { Some(nodes.get(id)) };
    core::iter::successors(below_root(id), move |node| below_root(node.parent))
}

/// Returns the length of a znode's path in bytes, which is 0 for the root.
pub(super) fn path_len(nodes: &Arena, id: NodeId) -> usize {
    self_and_ancestors(nodes, id).map(|node| 1 + node.name_len()).sum()
}

/// Appends the path of a znode. The path of the root is empty.
pub(super) fn push_path(nodes: &Arena, id: NodeId, out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + path_len(nodes, id), b'/');
    let mut end = out.len();
    for node in self_and_ancestors(nodes, id) {
        let name = nodes.name_bytes(node);
        out[end - name.len()..end].copy_from_slice(name);
        end -= name.len() + 1;
    }
    debug_assert_eq!(end, start);
}
