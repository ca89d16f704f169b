//! Read-only access to a single znode.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::DataTree;
use super::arena::{Arena, Node, NodeId};
use super::index::push_path;
use crate::config::{Auth, TtlForms};
use crate::wire::client::SharedAcl;
use crate::wire::records::{Acl, Id, Owner, Stat, StatPersisted};

/// A read-only reference to a znode in a tree.
#[derive(Clone, Copy)]
pub struct NodeRef<'a> {
    pub(super) tree: &'a DataTree,
    pub(super) node: &'a Node,
    pub(super) id: NodeId,
}

impl<'a> NodeRef<'a> {
    /// Returns the stat as clients see it.
    #[must_use]
    pub fn stat(&self) -> Stat {
        wire_stat(&self.tree.nodes, self.id, self.tree.ttl_forms)
    }
    /// Returns the stat as it is stored in snapshots and hashed into the tree digest.
    #[must_use]
    pub fn persisted(&self) -> StatPersisted {
        self.node.persisted()
    }
    /// Returns the znode's data, or `None` if the data is null.
    #[must_use]
    pub fn data(&self) -> Option<&'a [u8]> {
        self.tree.nodes.data(self.id)
    }
    /// Returns the znode's ACL.
    #[must_use]
    pub fn acl(&self) -> &'a [Acl<'static>] {
        self.tree.acls.get(self.node.acl)
    }
    /// Returns the znode's ACL as a shared handle that is cheap to clone.
    #[must_use]
    pub fn shared_acl(&self) -> &'a SharedAcl {
        self.tree.acls.get(self.node.acl)
    }
    /// Returns whether the znode's ACL grants any of the permission bits in `wanted` to a client with these identities.
    #[must_use]
    pub fn permits(&self, wanted: i32, ids: &[Id<'_>], auth: &Auth) -> bool {
        self.tree.permits(self.shared_acl(), wanted, ids, auth)
    }
    /// Returns the number of direct children.
    #[must_use]
    pub const fn num_children(&self) -> u32 {
        self.node.children
    }
    /// Returns the names of the direct children, oldest first. After a restart, they are in snapshot order.
    pub fn children(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let nodes = &self.tree.nodes;
        self.child_nodes().map(|child| nodes.name(child))
    }
    /// Returns the names of the direct children as UTF-8 bytes, which avoids validating every name of a long list
    /// again.
    pub(crate) fn children_bytes(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let nodes = &self.tree.nodes;
        self.child_nodes().map(|child| nodes.name_bytes(child))
    }
    fn child_nodes(&self) -> impl Iterator<Item = &'a Node> + use<'a> {
        Children { nodes: &self.tree.nodes, next: self.node.first_child }
    }
    /// Returns the oldest child. Together with [`NodeRef::younger`], this lets a caller read a long list of children in
    /// chunks.
    #[must_use]
    pub fn first_child(&self) -> Option<Self> {
        self.node_at(self.node.first_child)
    }
    /// Returns the next younger sibling.
    #[must_use]
    pub fn younger(&self) -> Option<Self> {
        self.node_at(self.node.next)
    }
    /// Returns the parent, or `None` for the root.
    #[must_use]
    pub fn parent(&self) -> Option<Self> {
        (self.id != NodeId::ROOT).then(|| self.tree.at(self.node.parent))
    }
    fn node_at(&self, id: NodeId) -> Option<Self> {
        (!id.is_none()).then(|| self.tree.at(id))
    }
    /// Returns the znode's name, which is empty for the root.
    #[must_use]
    pub fn name(&self) -> &'a str {
        self.tree.nodes.name(self.node)
    }
    /// Returns the number of descendants at any depth.
    #[must_use]
    pub const fn below(&self) -> u32 {
        self.node.below
    }
    /// Returns whether the znode is persistent, ephemeral, a container or a TTL znode.
    #[must_use]
    pub fn owner(&self) -> Owner {
        Owner::of(self.node.owner, self.tree.ttl_forms)
    }
    /// Returns the znode's contribution to the tree digest, as computed by [`super::node_digest`].
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.node.crc as u64
    }
    /// Returns the znode's [`super::content_crc`], or 0 if the znode is excluded from the tree digest.
    #[must_use]
    pub(crate) const fn content_crc(&self) -> u32 {
        self.node.content_crc
    }
    /// Returns the znode's path, which is "/" for the root.
    #[must_use]
    pub fn path(&self) -> String {
        path_text(&self.tree.nodes, self.id)
    }
}

impl fmt::Debug for NodeRef<'_> {
    /// Prints only the path and stat, not the whole tree.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeRef").field("path", &self.path()).field("stat", &self.stat()).finish()
    }
}

struct Children<'a> {
    nodes: &'a Arena,
    next: NodeId,
}

impl<'a> Iterator for Children<'a> {
    type Item = &'a Node;
    #[inline]
    fn next(&mut self) -> Option<&'a Node> {
        if self.next.is_none() {
            return None;
        }
        let node = self.nodes.get(self.next);
        self.next = node.next;
        Some(node)
    }
}

/// Returns the stat of a znode as clients see it (docs/protocol/client.md 5.1).
#[inline]
pub(super) fn wire_stat(nodes: &Arena, id: NodeId, ttl_forms: TtlForms) -> Stat {
    let node = nodes.get(id);
    node.persisted().on_wire(node.children, nodes.data(id).map_or(0, <[u8]>::len), ttl_forms)
}

/// Returns the path of a znode, which is "/" for the root.
pub(super) fn path_text(nodes: &Arena, id: NodeId) -> String {
    if id == NodeId::ROOT {
        return "/".into();
    }
    let mut bytes = Vec::new();
    push_path(nodes, id, &mut bytes);
    String::from_utf8(bytes).expect("znode names are valid UTF-8")
}
