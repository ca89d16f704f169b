//! What a restore is to bring back.

use quorate_core::join::is_restored;
use quorate_core::mutant::Mutants;
use quorate_core::tree::{DataTree, NodeRef};
use quorate_support::text::name;

use crate::paths::{self, is_system};

/// The znodes to restore, and where they go.
#[derive(Clone, Copy, Debug)]
pub struct Goal<'t> {
    pub(super) tree: &'t DataTree,
    /// The root of the subtree in `tree`.
    from: &'t str,
    /// The path that `from` gets in the running ensemble.
    pub(super) to: &'t str,
    pub(super) with_counters: bool,
}

impl<'t> Goal<'t> {
    /// Selects the whole tree. `with_counters` also raises the sequence counters.
    pub const fn whole(tree: &'t DataTree, with_counters: bool) -> Self {
        Self { tree, from: "/", to: "/", with_counters }
    }

    /// Selects the subtree `from`, to be restored at `to`. Fails unless `from` can be restored there.
    pub fn subtree(tree: &'t DataTree, from: &'t str, to: &'t str, with_counters: bool) -> Result<Self, String> {
        let node = tree.node(from).ok_or_else(|| format!("{} did not exist", name(from)))?;
        if tree.is_ephemeral(&node) {
            return Err(format!("{} was an ephemeral znode, which only its own client can create", name(from)));
        }
        if !is_restored(from, Mutants::none()) {
            return Err(format!(
                "{} controls the members, which no restore changes; use `quorate members`",
                name(from)
            ));
        }
        if from != to && (is_system(from) || is_system(to)) {
            return Err("the znodes in /zookeeper can only be restored at their own paths".to_owned());
        }
        Ok(Self { tree, from, to, with_counters })
    }

    /// Returns whether the restore manages this live path. A copy leaves `/zookeeper` alone, and every restore
    /// the znodes that control the members.
    pub(super) fn covers(&self, path: &str) -> bool {
        (self.from == self.to || !is_system(path)) && is_restored(path, Mutants::none())
    }

    /// Returns the snapshot's znode that belongs at the live `path`. Ephemeral znodes are not restored.
    pub fn node(&self, path: &str) -> Option<NodeRef<'t>> {
        let node = if self.from == self.to {
            self.tree.node(path)
        } else {
            let original = paths::absolute(self.from, paths::relative(path, self.to)?);
            self.tree.node(&original).filter(|_| !is_system(path) && !is_system(&original))
        };
        node.filter(|node| !self.tree.is_ephemeral(node))
    }

    /// Returns the znode that the source had at the live `path`, if it is restored there and not as a copy.
    pub(super) fn original(&self, path: &str) -> Option<NodeRef<'t>> {
        self.node(path).filter(|_| self.from == self.to)
    }

    /// Returns the parent of the subtree in the source. The ancestors of a copy get its ACL, so that the copy is as
    /// well protected.
    pub(super) fn source_parent(&self) -> Option<NodeRef<'t>> {
        self.tree.node(paths::parent(self.from).unwrap_or("/"))
    }

    /// Returns the children of `node` that are restored below its live `path`, with their own live paths.
    pub(super) fn children(&self, node: &NodeRef<'t>, path: &str) -> Vec<(String, NodeRef<'t>)> {
        let is_copy_of_system =
            |child: &NodeRef<'_>| self.from != self.to && child.name() == "zookeeper" && is_system(&child.path());
        std::iter::successors(node.first_child(), NodeRef::younger)
            .filter(|child| !self.tree.is_ephemeral(child) && !is_copy_of_system(child))
            .map(|child| (paths::child(path, child.name()), child))
            .filter(|(path, _)| self.covers(path))
            .collect()
    }
}
