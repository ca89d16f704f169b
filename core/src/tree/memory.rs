//! The estimate of the memory that a tree takes (docs/memory.md). It depends only on the tree's contents, so it is the
//! same on every server and in every build.

use super::{CONFIG_NODE, DataTree, NodeRef, acls};
use crate::wire::records::{Acl, perm};

/// The bytes that a znode counts besides its path and data: its slot, its index entry and the header of its content.
pub const ZNODE_BYTES: u64 = 160;
/// The further bytes that an ephemeral znode counts. They leave room to delete all ephemerals of a session at once.
pub const EPHEMERAL_BYTES: u64 = 160;
/// The bytes that a distinct ACL counts besides its entries.
pub const ACL_BYTES: u64 = 128;
/// The bytes that an entry of a distinct ACL counts besides its scheme and id.
pub(crate) const ACL_ENTRY_BYTES: u64 = 128;

/// Returns the bytes that an ACL counts, however many znodes use it.
#[must_use]
pub fn acl_bytes(list: &[Acl<'_>]) -> u64 {
    let texts = list.iter().flat_map(|acl| [&acl.id.scheme, &acl.id.id]).flatten();
    ACL_BYTES + ACL_ENTRY_BYTES * list.len() as u64 + texts.map(|text| text.len() as u64).sum::<u64>()
}

impl DataTree {
    /// Returns the estimated memory of the znodes and their ACLs in bytes, in constant time.
    #[must_use]
    pub fn memory_estimate(&self) -> u64 {
        // The configuration's text is left out, because `bytes` has it only from a reconfiguration to the next term.
        // During a load, the index may or may not have that znode yet.
        let config = self.find(CONFIG_NODE).filter(|_| self.loading.is_none());
        let config = config.map_or(0, |id| self.nodes.get(id).data_len());
        self.estimate_with_configuration() - config as u64
    }

    /// Returns the estimated memory of this tree [without its values](DataTree::without_values), in bytes.
    pub fn estimate_without_values(&self) -> u64 {
        self.estimate_with_configuration() - self.bytes as u64 + self.nodes.total_name_bytes() as u64
    }

    /// Returns nearly the same as [`DataTree::memory_estimate`], without a lookup.
    #[inline]
    pub(super) fn estimate_with_configuration(&self) -> u64 {
        self.bytes as u64
            + ZNODE_BYTES * self.nodes.len() as u64
            + EPHEMERAL_BYTES * self.ephemeral_total as u64
            + self.acls.bytes()
    }

    /// Returns the key that identifies an ACL in this tree, or `None` for the open ACL, which counts nothing.
    pub(crate) fn acl_key(&self, list: &[Acl<'_>]) -> Option<u64> {
        (*list != [Acl::world(perm::ALL)]).then(|| self.acls.hash(list))
    }

    /// Returns the number of znodes that use the ACL with this key.
    pub(crate) fn acl_uses(&self, key: u64) -> u32 {
        self.acls.uses(key)
    }
}

impl NodeRef<'_> {
    /// Returns the [`DataTree::acl_key`] of the znode's ACL, in constant time.
    pub(crate) fn acl_key(&self) -> Option<u64> {
        (self.node.acl != acls::OPEN).then(|| self.tree.acls.hash_of(self.node.acl))
    }
}
