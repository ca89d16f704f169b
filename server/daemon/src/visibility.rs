//! Which paths the admin port reveals to a caller: only those that a client with the same identities could find by
//! listing children (docs/http.md#access-control).

use quorate_core::config::Auth;
use quorate_core::peer::Peer;
use quorate_core::tree::{DataTree, NodeRef, acl};
use quorate_core::wire::records::{Id, perm};

/// The current tree, as a caller with certain identities may see it.
#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    tree: &'a DataTree,
    ids: &'a [Id<'static>],
    auth: &'a Auth,
}

impl<'a> Viewer<'a> {
    /// Creates the view of a caller with these identities.
    #[must_use]
    pub fn new(peer: &'a Peer, ids: &'a [Id<'static>]) -> Self {
        Self { tree: peer.tree(), ids, auth: &peer.config().features.auth }
    }

    /// Whether the caller may read every znode.
    pub(crate) fn sees_everything(&self) -> bool {
        self.tree.acls_in_use().all(|list| acl::check(list, perm::READ, self.ids, self.auth))
    }

    /// Returns the topmost ancestor of `path` whose children the caller may not list, if there is one. `path` need not
    /// exist or be valid, because clients can watch and request any path.
    #[must_use]
    pub fn closed_ancestor(&self, path: &str) -> Option<NodeRef<'a>> {
        let ends: Vec<usize> = path.match_indices('/').map(|(at, _)| at).filter(|_| path != "/").collect();
        let existing = ends.partition_point(|end| self.tree.node(&path[..*end]).is_some());
        let nearest = self.tree.node(&path[..*ends[..existing].last()?]);
        std::iter::successors(nearest, NodeRef::parent).filter(|node| !self.may_list(node)).last()
    }

    /// Whether a client that starts at `from` finds this znode, or found it before it was deleted, by listing children.
    /// `from` is the path itself or one of its ancestors. The permissions of a deleted ancestor are unknown, so what
    /// was below it is hidden.
    #[must_use]
    pub fn is_listed(&self, from: &str, path: &str) -> bool {
        let depth = |path: &str| if path == "/" { 0 } else { path.matches('/').count() };
        let steps = depth(path).saturating_sub(depth(from));
        let parent = path.rsplit_once('/').and_then(|(parent, _)| self.tree.node(parent));
        let ancestors = std::iter::successors(parent, NodeRef::parent).take(steps);
        ancestors.take_while(|node| self.may_list(node)).count() == steps
    }

    fn may_list(&self, node: &NodeRef<'_>) -> bool {
        node.permits(perm::READ, self.ids, self.auth)
    }
}
