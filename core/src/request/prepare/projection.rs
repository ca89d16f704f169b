//! The projected tree: the state after all transactions in flight are applied. It is an overlay of changed znodes on
//! the applied tree.

mod invariants;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::config::TtlForms;
use crate::hash::{IndexTable, Indexed};
use crate::ids::{SessionId, Zxid};
use crate::request::prepare::paths;
use crate::slots::Slots;
use crate::tree::{DataTree, KnownSet, KnownSets, NodeRef, PathHash, changed_stat_digest, is_counted, stat_digest};
use crate::wire::client::SharedAcl;
use crate::wire::records::{Owner, StatPersisted};

/// The projected state of a znode that a transaction in flight changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) stat: StatPersisted,
    pub(super) children: u32,
    pub(super) data_len: usize,
    pub(super) content_crc: u32,
    pub(super) acl: SharedAcl,
}

/// A znode of the projected tree, taken from the overlay if it has a change in flight and otherwise from the applied
/// tree.
#[derive(Clone, Copy, Debug)]
pub(super) enum NodeView<'a> {
    InFlight(&'a Node),
    Applied(NodeRef<'a>),
}

impl NodeView<'_> {
    pub(super) fn stat(&self) -> StatPersisted {
        match self {
            Self::InFlight(node) => node.stat,
            Self::Applied(node) => node.persisted(),
        }
    }
    pub(super) const fn children(&self) -> u32 {
        match self {
            Self::InFlight(node) => node.children,
            Self::Applied(node) => node.num_children(),
        }
    }
    pub(super) fn acl(&self) -> &SharedAcl {
        match self {
            Self::InFlight(node) => &node.acl,
            Self::Applied(node) => node.shared_acl(),
        }
    }
    pub(super) fn data_len(&self) -> usize {
        match self {
            Self::InFlight(node) => node.data_len,
            Self::Applied(node) => node.data().map_or(0, <[u8]>::len),
        }
    }
    #[inline]
    pub(super) fn content(&self) -> Content {
        let content_crc = match self {
            Self::InFlight(node) => node.content_crc,
            Self::Applied(node) => node.content_crc(),
        };
        Content { stat: self.stat(), data_len: self.data_len(), content_crc }
    }
    /// Returns a copy of the znode's state for the caller to modify.
    pub(super) fn node(&self) -> Node {
        match self {
            Self::InFlight(node) => (*node).clone(),
            Self::Applied(node) => Node {
                stat: node.persisted(),
                children: node.num_children(),
                data_len: self.data_len(),
                content_crc: node.content_crc(),
                acl: node.shared_acl().clone(),
            },
        }
    }
}

/// The result of looking up a path. It is valid until the projection changes at that path.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lookup {
    hash: PathHash,
    slot: Option<u32>,
    /// The current contribution of this path to the tree digest.
    digest: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    path: String,
    /// The hash of the path.
    hash: PathHash,
    /// The zxid of the last transaction that changes this znode.
    zxid: Zxid,
    /// The projected state, or `None` if the znode is deleted.
    node: Option<Node>,
    digest: u64,
}

/// The part of a projected znode that setData changes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Content {
    pub(super) stat: StatPersisted,
    pub(super) data_len: usize,
    pub(super) content_crc: u32,
}

impl Entry {
    /// Replaces the content of an entry whose znode exists.
    fn set_content(&mut self, new: Content) {
        let node = self.node.as_mut().expect("only an existing znode has content");
        node.stat = new.stat;
        node.data_len = new.data_len;
        node.content_crc = new.content_crc;
    }
}

/// The state of an entry before an operation in a multi changed it.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum UndoState {
    /// The entry did not exist.
    Absent,
    /// The entry's zxid, znode and digest.
    Node(Zxid, Option<Node>, u64),
    /// The entry's zxid, content and digest.
    Content(Zxid, Content, u64),
}

/// The znodes changed by transactions in flight, indexed by path, with the tree digest of the projected tree.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Projection {
    ttl_forms: TtlForms,
    entries: Slots<Entry>,
    #[serde(skip)]
    by_path: IndexTable,
    /// The ephemeral znodes in the overlay, as pairs of owning session and entry index.
    ephemerals: BTreeSet<(SessionId, u32)>,
    /// The sessions whose close is in flight. Their ephemerals in the applied tree count as deleted, because an entry
    /// for each would need more memory than the budget reserves.
    #[serde(default)]
    closing: BTreeSet<SessionId>,
    /// The same sessions, in the order of the zxids of their closes.
    #[serde(default)]
    closes: VecDeque<(Zxid, SessionId)>,
    /// The zxid and entry index of each change, in zxid order.
    queue: VecDeque<(Zxid, u32)>,
    digest: u64,
    /// The tree digest before the multi that is being prepared, if there is one.
    begun: Option<u64>,
    /// The undo log for rolling back the current multi.
    undo: Vec<(u32, UndoState)>,
    /// Path strings kept for reuse, because every transaction adds and removes entries.
    spare: Vec<String>,
    #[serde(skip)]
    pub(super) known_sets: Cache<KnownSets>,
}

/// The maximum number of undo log slots kept for reuse.
const MAX_SPARE_UNDO: usize = 256;
/// The maximum number of path strings kept for reuse. A group of commits releases those of all its operations at once.
const MAX_SPARE_PATHS: usize = 4096;
/// The number of changes whose space is kept while none is in flight. A large transaction can need much more.
const MAX_RETAINED_CHANGES: usize = 1 << 15;
/// The maximum capacity of a path string kept for reuse, in bytes.
const MAX_SPARE_PATH_BYTES: usize = 256;

impl Indexed for Projection {
    fn index(&mut self) {
        let places: Vec<usize> = self.entries.iter().map(|(at, _)| at).collect();
        places.into_iter().for_each(|at| self.index_entry(at as u32));
    }
}

impl Projection {
    /// Creates an empty overlay on `tree`. Lookups use that tree's hash keys.
    pub(super) fn new(tree: &DataTree) -> Self {
        Self {
            ttl_forms: tree.ttl_forms(),
            entries: Slots::new(),
            by_path: IndexTable::new(),
            ephemerals: BTreeSet::new(),
            closing: BTreeSet::new(),
            closes: VecDeque::new(),
            queue: VecDeque::new(),
            digest: tree.digest(),
            begun: None,
            undo: Vec::new(),
            spare: Vec::new(),
            known_sets: Cache::default(),
        }
    }

    /// Returns the tree digest of the projected tree.
    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns a handle for updating `path`, and the projected znode there, if any. The root must be given as "/".
    #[inline]
    pub(super) fn get<'a>(&'a self, tree: &'a DataTree, path: &str) -> (Lookup, Option<NodeView<'a>>) {
        self.get_hashed(tree, path, tree.path_hash(path))
    }

    /// Like [`Projection::get`], given the hash of the path.
    #[inline]
    pub(super) fn get_hashed<'a>(
        &'a self,
        tree: &'a DataTree,
        path: &str,
        hash: PathHash,
    ) -> (Lookup, Option<NodeView<'a>>) {
        let slot = self.slot(path, hash);
        if let Some(at) = slot {
            let entry = &self.entries[at as usize];
            return (Lookup { hash, slot, digest: entry.digest }, entry.node.as_ref().map(NodeView::InFlight));
        }
        let node = self.applied_node(tree, path, hash);
        (Lookup { hash, slot, digest: node.map_or(0, |n| n.digest()) }, node.map(NodeView::Applied))
    }

    /// Returns a znode of the applied tree, unless the close of its session is in flight.
    #[inline]
    fn applied_node<'a>(&self, tree: &'a DataTree, path: &str, hash: PathHash) -> Option<NodeRef<'a>> {
        let is_closing = |owner| matches!(owner, Owner::Session(session) if self.closing.contains(&session));
        tree.node_hashed(path, hash).filter(|node| self.closing.is_empty() || !is_closing(node.owner()))
    }

    #[inline]
    fn slot(&self, path: &str, hash: PathHash) -> Option<u32> {
        let same = |at: &u32| {
            let entry = &self.entries[*at as usize];
            entry.hash == hash && entry.path == path
        };
        self.by_path.find(hash.expand(), same).copied()
    }

    /// Records that transaction `zxid` sets the znode at `path` to `node`. `None` deletes the znode.
    pub(super) fn put(&mut self, place: Lookup, path: &str, zxid: Zxid, node: Option<Node>) {
        let digest = match &node {
            Some(node) if is_counted(path) => stat_digest(node.content_crc, &node.stat),
            _ => 0,
        };
        self.put_with_digest(place, path, zxid, node, digest);
    }

    fn put_with_digest(&mut self, place: Lookup, path: &str, zxid: Zxid, node: Option<Node>, digest: u64) {
        self.digest = self.digest.wrapping_sub(place.digest).wrapping_add(digest);
        let owner = self.owner(node.as_ref());
        let at = match place.slot {
            Some(at) => {
                let entry = &mut self.entries[at as usize];
                let before = (entry.zxid, core::mem::replace(&mut entry.node, node), entry.digest);
                let repeated = entry.zxid == zxid;
                entry.zxid = zxid;
                entry.digest = digest;
                let old_owner = self.owner(before.1.as_ref());
                if old_owner != owner
                    && let Some(session) = old_owner
                {
                    self.ephemerals.remove(&(session, at));
                }
                self.record_undo(at, UndoState::Node(before.0, before.1, before.2));
                if !repeated {
                    self.queue.push_back((zxid, at));
                }
                at
            }
            None => {
                let mut text = self.spare.pop().unwrap_or_default();
                text.push_str(path);
                let at = self.add(Entry { path: text, hash: place.hash, zxid, node, digest });
                self.record_undo(at, UndoState::Absent);
                self.queue.push_back((zxid, at));
                at
            }
        };
        if let Some(session) = owner {
            self.ephemerals.insert((session, at));
        }
    }

    /// Records that transaction `zxid` changes the content of a znode from `old` to `new`. `not_in_flight` is a copy of
    /// the znode if it comes from the applied tree. A znode in flight is changed in place.
    #[inline]
    pub(super) fn set_content(
        &mut self,
        place: Lookup,
        path: &str,
        zxid: Zxid,
        (old, new): (&Content, &Content),
        not_in_flight: Option<Node>,
    ) {
        self.known_sets.push(zxid, KnownSet { hash: place.hash, content_crc: new.content_crc });
        let digest = if is_counted(path) {
            changed_stat_digest(place.digest as u32, (old.content_crc, &old.stat), (new.content_crc, &new.stat)).into()
        } else {
            0
        };
        if let Some(node) = not_in_flight {
            let Content { stat, data_len, content_crc } = *new;
            return self.put_with_digest(place, path, zxid, Some(Node { stat, data_len, content_crc, ..node }), digest);
        }
        let at = place.slot.expect("a znode in flight has an entry");
        self.digest = self.digest.wrapping_sub(place.digest).wrapping_add(digest);
        let entry = &mut self.entries[at as usize];
        if entry.zxid != zxid {
            self.queue.push_back((zxid, at));
        }
        entry.set_content(*new);
        if self.begun.is_some() {
            self.undo.push((at, UndoState::Content(entry.zxid, *old, entry.digest)));
        }
        entry.zxid = zxid;
        entry.digest = digest;
    }

    fn add(&mut self, entry: Entry) -> u32 {
        let at = u32::try_from(self.entries.insert(entry)).expect("fewer than 2^32 znodes in flight");
        self.index_entry(at);
        at
    }

    fn index_entry(&mut self, at: u32) {
        let hash = |at: &u32| self.entries[*at as usize].hash.expand();
        self.by_path.insert_unique(hash(&at), at, hash);
    }

    fn remove(&mut self, at: u32) {
        let mut entry = self.entries.remove(at as usize);
        self.by_path.find_entry(entry.hash.expand(), |other| *other == at).expect("every entry is indexed").remove();
        if let Some(session) = self.owner(entry.node.as_ref()) {
            self.ephemerals.remove(&(session, at));
        }
        if self.spare.len() < MAX_SPARE_PATHS && entry.path.capacity() <= MAX_SPARE_PATH_BYTES {
            entry.path.clear();
            self.spare.push(entry.path);
        }
    }

    fn owner(&self, node: Option<&Node>) -> Option<SessionId> {
        match Owner::of(node?.stat.ephemeral_owner, self.ttl_forms) {
            Owner::Session(session) => Some(session),
            _ => None,
        }
    }

    /// Returns the paths of the session's ephemerals in the projected tree, in ascending order.
    pub(super) fn ephemerals_of(&self, session: SessionId, tree: &DataTree) -> Vec<String> {
        let changed = |path: &String| self.slot(path, tree.path_hash(path)).is_some();
        let is_open = !self.closing.contains(&session);
        let mut paths: Vec<String> = tree.ephemerals_of(session).filter(|path| is_open && !changed(path)).collect();
        let in_flight = self.ephemerals.range((session, 0)..=(session, u32::MAX));
        paths.extend(in_flight.map(|(_, at)| self.entries[*at as usize].path.clone()));
        paths.sort_unstable();
        paths
    }

    /// Records that transaction `zxid` closes `session`, and so deletes `owned`, which are all of its ephemerals.
    pub(super) fn close_session(&mut self, session: SessionId, owned: &[String], zxid: Zxid, tree: &DataTree) {
        for path in owned {
            let (place, _) = self.get(tree, path);
            match place.slot {
                Some(_) => self.put(place, path, zxid, None),
                None => self.digest = self.digest.wrapping_sub(place.digest),
            }
            let parent_path = paths::parent(path);
            let (place, parent) = self.get(tree, parent_path);
            if let Some(mut parent) = parent.as_ref().map(NodeView::node) {
                parent.children -= 1;
                parent.stat.pzxid = zxid;
                self.put(place, parent_path, zxid, Some(parent));
            }
        }
        if !owned.is_empty() && self.closing.insert(session) {
            self.closes.push_back((zxid, session));
        }
    }

    /// Returns the number of znodes in the overlay.
    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the paths below `path` that transactions in flight change and leave in the tree.
    pub(super) fn changed_below<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a str> {
        let is_below = move |other: &&str| other.strip_prefix(path).is_some_and(|rest| rest.starts_with('/'));
        self.entries.iter().filter(|(_, entry)| entry.node.is_some()).map(|(_, entry)| &*entry.path).filter(is_below)
    }

    /// Drops the changes up to `zxid`, which have now been applied to the tree.
    pub(super) fn applied(&mut self, zxid: Zxid, tree: &DataTree) {
        self.known_sets.drop_up_to(zxid);
        while let Some((closed, session)) = self.closes.front().copied()
            && closed <= zxid
        {
            self.closes.pop_front();
            self.closing.remove(&session);
        }
        while let Some((changed, at)) = self.queue.front().copied()
            && changed <= zxid
        {
            self.queue.pop_front();
            // Keep an entry that a later transaction has changed again, or whose slot a later one has reused.
            if self.entries.get(at as usize).is_some_and(|entry| entry.zxid <= zxid) {
                self.remove(at);
            }
        }
        if self.entries.is_empty() {
            if !cfg!(feature = "mutants") {
                // With planted bugs a mismatch is expected, and the simulator's checks must be the ones to find it.
                debug_assert_eq!(self.digest, tree.digest(), "projected and applied tree digests differ at {zxid}");
            }
            self.digest = tree.digest();
            if self.queue.capacity() > MAX_RETAINED_CHANGES {
                self.entries = Slots::new();
                self.by_path = IndexTable::new();
                self.queue = VecDeque::new();
            }
        }
    }

    // ----- rollback -----

    /// Starts recording changes so that they can be rolled back.
    pub(super) fn begin(&mut self) {
        debug_assert!(self.begun.is_none() && self.undo.is_empty(), "only one multi can be prepared at a time");
        self.begun = Some(self.digest);
    }

    /// Keeps the changes made since [`Projection::begin`] and discards the undo log.
    pub(super) fn keep(&mut self) {
        self.begun = None;
        self.undo.clear();
        self.undo.shrink_to(MAX_SPARE_UNDO);
    }

    /// Rolls back the changes made since [`Projection::begin`].
    pub(super) fn roll_back(&mut self) {
        let digest = self.begun.take().expect("rollback requires a preceding call to begin");
        while let Some((at, before)) = self.undo.pop() {
            let (zxid, node, digest) = match before {
                UndoState::Absent => {
                    self.remove(at);
                    continue;
                }
                UndoState::Content(zxid, content, digest) => {
                    let entry = &mut self.entries[at as usize];
                    entry.set_content(content);
                    entry.zxid = zxid;
                    entry.digest = digest;
                    continue;
                }
                UndoState::Node(zxid, node, digest) => (zxid, node, digest),
            };
            let (old, new) = (self.owner(self.entries[at as usize].node.as_ref()), self.owner(node.as_ref()));
            if let Some(session) = old {
                self.ephemerals.remove(&(session, at));
            }
            if let Some(session) = new {
                self.ephemerals.insert((session, at));
            }
            let entry = &mut self.entries[at as usize];
            entry.zxid = zxid;
            entry.node = node;
            entry.digest = digest;
        }
        self.digest = digest;
        self.undo.shrink_to(MAX_SPARE_UNDO);
    }

    fn record_undo(&mut self, at: u32, before: UndoState) {
        if self.begun.is_some() {
            self.undo.push((at, before));
        }
    }
}
