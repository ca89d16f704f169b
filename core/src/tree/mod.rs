//! The `DataTree`: znodes, sessions, ephemerals, the ACL table, quotas, the tree digest and snapshot serialisation.
//!
//! Applying a transaction never fails and reads no clock, so the same code handles live transactions and replay over a
//! fuzzy snapshot.

pub mod acl;
mod acls;
mod applied;
mod apply;
mod arena;
mod contents;
mod digest;
mod ephemerals;
mod index;
mod invariants;
mod known;
mod listing;
mod load;
pub mod memory;
mod node_ref;
mod nodes;
mod overhead;
#[cfg(feature = "mutants")]
mod planted;
pub mod quota;
mod reap;
pub(crate) mod replay;
mod serialise;
mod ttl_counts;
mod usage;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use crate::wire::client::{NodeChange, SharedAcl};
pub use applied::{Applied, Changes, OpResult};
pub use apply::DigestCheck;
pub(crate) use digest::changed_stat_digest;
pub(crate) use digest::{content_crc, stat_digest};
pub use digest::{is_counted, node_digest};
pub(crate) use known::{KnownSet, KnownSets};
pub(crate) use listing::Listing;
pub use node_ref::NodeRef;
pub(crate) use overhead::SnapshotPressure;
pub(crate) use ttl_counts::TtlCounts;

use crate::cache::Cache;
use crate::config::Ensemble;
use crate::config::{Auth, TtlForms};
use crate::hash::Indexed;
use crate::ids::{Millis, SessionId, Zxid};
use crate::mutant::{Mutants, plant};
use crate::wire::records::{Acl, Id, Owner, StatPersisted, perm};
use acls::AclTable;
use arena::{Arena, Node, NodeId};
use index::PathIndex;
use load::Loading;
use overhead::Allowance;
use quota::Quotas;
use reap::Reapable;
pub use replay::{Replay, Replayed};
use serialise::Serialiser;

/// The path of the znode that holds the dynamic configuration.
pub(crate) const CONFIG_NODE: &str = "/zookeeper/config";

/// A keyed hash of a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PathHash(u32);

impl PathHash {
    /// Expands the hash to the 64 bits that a hash table needs.
    pub(crate) const fn expand(self) -> u64 {
        index::expand_hash(self.0)
    }
}

/// The replicated state of one server.
#[derive(Clone, Serialize, Deserialize)]
pub struct DataTree {
    ttl_forms: TtlForms,
    nodes: Arena,
    index: PathIndex,
    acls: AclTable,
    sessions: BTreeMap<SessionId, i32>,
    ephemerals: BTreeMap<SessionId, BTreeSet<NodeId>>,
    /// The number of znodes in `ephemerals`.
    #[serde(skip)]
    ephemeral_total: usize,
    reapable: Reapable,
    #[serde(skip)]
    ttl_counts: TtlCounts,
    quotas: Quotas,
    /// The data bytes in the large subtrees that a quota has counted, by their root.
    #[serde(skip)]
    subtree_totals: Cache<BTreeMap<NodeId, i64>>,
    last_zxid: Zxid,
    digest: u64,
    /// The total size of all paths and data in bytes.
    bytes: usize,
    allowance: Allowance,
    /// Whether values are stored. Without them, the tree still has its digest.
    keeps_values: bool,
    serialiser: Option<Serialiser>,
    has_overflowed: bool,
    loading: Option<Loading>,
    #[cfg(feature = "mutants")]
    #[serde(skip)]
    bug_state: planted::BugState,
    mutants: Mutants,
}

impl Indexed for DataTree {
    fn index(&mut self) {
        self.index.rebuild(&self.nodes);
        self.acls.index();
        self.ephemeral_total = self.ephemerals.values().map(BTreeSet::len).sum();
    }
}

impl fmt::Debug for DataTree {
    /// Prints the tree digest instead of the znodes. The digest covers all znodes except those below `/zookeeper`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataTree")
            .field("last_zxid", &self.last_zxid)
            .field("nodes", &self.nodes.len())
            .field("sessions", &self.sessions)
            .field("digest", &self.digest)
            .field("is_serialising", &self.serialiser.is_some())
            .field("loading", &self.loading.is_some())
            .finish_non_exhaustive()
    }
}

impl DataTree {
    /// Returns the approximate serialised size of the tree in bytes.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.bytes + self.nodes.len() * 64
    }

    /// Creates an empty tree. The hash keys are derived from `seed`, and `ttl_forms` selects which `ephemeralOwner`
    /// values are TTLs.
    #[must_use]
    pub fn new(seed: u64, ttl_forms: impl Into<TtlForms>) -> Self {
        let mut tree = Self {
            ttl_forms: ttl_forms.into(),
            nodes: Arena::default(),
            index: PathIndex::new((seed, !seed)),
            acls: AclTable::new((!seed, seed)),
            sessions: BTreeMap::new(),
            ephemerals: BTreeMap::new(),
            ephemeral_total: 0,
            reapable: Reapable::default(),
            ttl_counts: TtlCounts::default(),
            quotas: Quotas::default(),
            subtree_totals: Cache::default(),
            last_zxid: Zxid::ZERO,
            digest: 0,
            bytes: 0,
            allowance: Allowance::OUTSIDE_A_SERVER,
            keeps_values: true,
            serialiser: None,
            has_overflowed: false,
            loading: None,
            #[cfg(feature = "mutants")]
            bug_state: planted::BugState::default(),
            mutants: Mutants::default(),
        };
        tree.clear();
        tree
    }

    /// Makes this tree store every value as an empty one. It can then only be used to compare digests.
    #[must_use]
    pub(crate) const fn without_values(mut self) -> Self {
        self.keeps_values = false;
        self
    }

    /// Enables a planted bug in this tree.
    #[must_use]
    pub const fn planted(mut self, mutants: Mutants) -> Self {
        self.mutants = mutants;
        self
    }

    /// Resets the tree to zxid 0, with only the reserved znodes (docs/protocol/storage.md 4).
    pub fn clear(&mut self) {
        self.reset_to_root();
        self.add_reserved();
    }

    /// Prefetches znodes that are about to be read or changed into the CPU cache.
    pub(crate) fn prefetch(&self, paths: &[PathHash]) {
        self.index.prefetch(paths.iter().map(|hash| hash.0), &self.nodes);
    }

    /// Removes everything except an empty root znode.
    fn reset_to_root(&mut self) {
        self.nodes = Arena::default();
        self.index.clear();
        self.acls.clear();
        self.sessions.clear();
        self.ephemerals.clear();
        self.ephemeral_total = 0;
        self.reapable = Reapable::default();
        self.quotas = Quotas::default();
        self.subtree_totals.clear();
        self.last_zxid = Zxid::ZERO;
        self.bytes = 0;
        self.serialiser = None;
        self.loading = None;
        plant!(self.mutants, MultiInTwoSteps => self.bug_state.begun = None);
        self.acls.retain(acls::OPEN);
        let mut root = Node::new(acls::OPEN, &StatPersisted::default(), false);
        root.content_crc = content_crc("", Some(&[]));
        self.digest = stat_digest(root.content_crc, &root.persisted());
        root.crc = self.digest as u32;
        let root = self.nodes.insert(root, "", Some(&[]));
        assert_eq!(root, NodeId::ROOT, "the root must be the first znode");
    }

    fn add_reserved(&mut self) {
        let plain = StatPersisted::default();
        let config = StatPersisted { aversion: -1, ..plain };
        let reserved = [
            ("/zookeeper", perm::ALL, plain),
            (CONFIG_NODE, perm::READ, config),
            ("/zookeeper/quota", perm::ALL, plain),
        ];
        for (path, perms, stat) in reserved {
            if self.find(path).is_none() {
                let acl = self.acls.acquire(&[Acl::world(perms)]);
                let (parent, name) = self.parent_and_name(path).expect("reserved znodes are listed parents first");
                self.attach(parent, path, name, Some(&[]), acl, &stat);
            }
        }
    }

    /// Returns the znode with this path. Both "" and "/" are the root.
    #[must_use]
    pub fn node(&self, path: &str) -> Option<NodeRef<'_>> {
        self.find(path).map(|id| self.at(id))
    }

    /// Returns the znode with this path, given the path's precomputed [`DataTree::path_hash`].
    #[must_use]
    pub(crate) fn node_hashed(&self, path: &str, hash: PathHash) -> Option<NodeRef<'_>> {
        debug_assert_eq!(hash, self.path_hash(path), "the hash must come from this tree");
        self.index.find_hashed(path, hash.0, &self.nodes).map(|id| self.at(id))
    }

    /// Returns the hash under which this tree indexes a path. Clients choose the paths, so the hash key is secret.
    #[must_use]
    pub(crate) fn path_hash(&self, path: &str) -> PathHash {
        PathHash(self.index.hash(path))
    }

    fn find(&self, path: &str) -> Option<NodeId> {
        self.index.find(path, &self.nodes)
    }

    fn at(&self, id: NodeId) -> NodeRef<'_> {
        NodeRef { tree: self, node: self.nodes.get(id), id }
    }

    /// Returns the number of znodes, including the root.
    #[must_use]
    pub const fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the total size of all paths and data in bytes (`approximate_data_size`).
    #[must_use]
    pub const fn data_size(&self) -> usize {
        self.bytes
    }

    /// Returns the number of ephemeral znodes.
    #[must_use]
    pub const fn ephemeral_count(&self) -> usize {
        self.ephemeral_total
    }

    /// Returns the zxid of the newest applied transaction.
    #[must_use]
    pub const fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Returns the tree digest, version 2 (docs/protocol/storage.md 7).
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the encodings of `ephemeralOwner` that this tree interprets as a TTL.
    #[must_use]
    pub const fn ttl_forms(&self) -> TtlForms {
        self.ttl_forms
    }

    /// Whether a session owns this znode. The session ids of server 255 look like TTLs, so the session table decides.
    #[must_use]
    pub fn is_ephemeral(&self, node: &NodeRef<'_>) -> bool {
        match node.owner() {
            Owner::Session(_) => true,
            Owner::Ttl(_) => self.sessions().contains_key(&SessionId(node.persisted().ephemeral_owner)),
            Owner::None | Owner::Container => false,
        }
    }

    /// Returns the global sessions with their timeouts in ms.
    #[must_use]
    pub const fn sessions(&self) -> &BTreeMap<SessionId, i32> {
        &self.sessions
    }

    /// Returns the sessions that own ephemeral znodes.
    pub fn ephemeral_sessions(&self) -> impl Iterator<Item = SessionId> + '_ {
        self.ephemerals.keys().copied()
    }

    /// Returns the paths of a session's ephemeral znodes.
    pub fn ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> + '_ {
        let ids = self.ephemerals.get(&session);
        ids.into_iter().flatten().map(|id| node_ref::path_text(&self.nodes, *id))
    }

    /// Returns the distinct ACLs in use, in no particular order.
    pub fn acls_in_use(&self) -> impl Iterator<Item = &[Acl<'static>]> {
        self.acls.in_use()
    }

    /// Like [`acl::check`], but does not scan a long ACL that belongs to a znode or to a change of the last
    /// transaction.
    #[must_use]
    #[inline]
    pub fn permits(&self, list: &SharedAcl, wanted: i32, ids: &[Id<'_>], auth: &Auth) -> bool {
        match self.acls.index_of(list) {
            Some(index) => index.check(wanted, ids, auth),
            None => acl::check(list, wanted, ids, auth),
        }
    }

    /// Returns whether the ACL of any znode contains this identity.
    #[must_use]
    pub fn names(&self, id: &Id<'_>) -> bool {
        self.acls.names(id)
    }

    /// Returns the path and the length of the longest value, if it has more than `limit` bytes. It visits every znode.
    pub(crate) fn longest_value_above(&self, limit: usize) -> Option<(String, usize)> {
        let all = self.subtree(self.find("/").filter(|_| self.bytes > limit)?);
        let (id, node) = all.filter(|(_, node)| node.data_len() > limit).max_by_key(|(_, node)| node.data_len())?;
        Some((node_ref::path_text(&self.nodes, id), node.data_len()))
    }

    /// Returns the number of descendants of a znode. For the path "" the count includes the root, and for "/" it does
    /// not (docs/protocol/client.md 5.5).
    #[must_use]
    pub fn all_children_number(&self, path: &str) -> usize {
        let below = self.find(path).map_or(0, |id| self.nodes.get(id).below as usize);
        below + usize::from(path.is_empty())
    }

    /// Returns the configuration text in /zookeeper/config. A reconfiguration sets the znode's version to -1. Any other
    /// version means that an operator wrote the data, which activates nothing.
    pub(crate) fn committed_config(&self) -> Option<&[u8]> {
        self.node(CONFIG_NODE).filter(|node| node.persisted().version == -1)?.data()
    }

    /// Returns the members that a reconfiguration or a leader has left in the tree.
    #[must_use]
    pub fn members(&self) -> Option<Ensemble> {
        Ensemble::read(core::str::from_utf8(self.committed_config()?).ok()?)
    }

    /// Stores the configuration text in /zookeeper/config. This is not a logged transaction; each server does it
    /// locally (docs/protocol/storage.md 4).
    pub fn set_config_text(&mut self, text: Bytes, version: i64, wall_ms: Millis) {
        let Some(id) = self.find(CONFIG_NODE) else { return };
        self.set_data(id, CONFIG_NODE, Some(&[]), |node| {
            node.version = -1;
            node.mzxid = Zxid(version);
            node.mtime = wall_ms;
        });
        self.nodes.share(id, text);
    }
}
