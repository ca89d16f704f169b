//! Tracks the container and TTL znodes that are candidates for deletion, so that finding them needs no scan of the tree
//! (docs/protocol/client.md 11).

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::arena::{Node, NodeId};
use super::{DataTree, node_ref};
use crate::config::TtlForms;
use crate::ids::Millis;
use crate::wire::records::Owner;

/// The reason why a childless znode is a candidate for deletion, with the time that determines when it is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Candidate {
    /// A container that has had children and is now empty. It is due immediately.
    Emptied,
    /// A container that never had a child, with its mtime.
    Unused(Millis),
    /// A TTL znode, with its expiry time.
    Ttl(Millis),
}

/// Classifies a znode as a candidate for deletion, or returns `None` if it is not one.
#[inline]
pub(super) fn candidate(node: &Node, ttl_forms: TtlForms) -> Option<Candidate> {
    if node.owner == 0 || node.children != 0 || node.is_vacant() {
        return None;
    }
    match Owner::of(node.owner, ttl_forms) {
        Owner::None | Owner::Session(_) => None,
        Owner::Container if node.cversion > 0 => Some(Candidate::Emptied),
        Owner::Container => Some(Candidate::Unused(node.mtime)),
        Owner::Ttl(0) => None,
        Owner::Ttl(ttl) => Some(Candidate::Ttl(node.mtime.saturating_add(ttl))),
    }
}

/// The container and TTL znodes that are candidates for deletion.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Reapable {
    emptied: BTreeSet<NodeId>,
    unused: BTreeSet<(Millis, NodeId)>,
    ttl: BTreeSet<(Millis, NodeId)>,
}

impl Reapable {
    pub(super) fn len(&self) -> usize {
        self.emptied.len() + self.unused.len() + self.ttl.len()
    }

    pub(super) fn contains(&self, id: NodeId, candidate: Candidate) -> bool {
        match candidate {
            Candidate::Emptied => self.emptied.contains(&id),
            Candidate::Unused(at) => self.unused.contains(&(at, id)),
            Candidate::Ttl(at) => self.ttl.contains(&(at, id)),
        }
    }

    /// Updates the candidate sets after a znode's classification has changed from `before` to `after`.
    pub(super) fn update(&mut self, id: NodeId, before: Option<Candidate>, after: Option<Candidate>) {
        if before == after {
            return;
        }
        match before {
            None => {}
            Some(Candidate::Emptied) => _ = self.emptied.remove(&id),
            Some(Candidate::Unused(at)) => _ = self.unused.remove(&(at, id)),
            Some(Candidate::Ttl(at)) => _ = self.ttl.remove(&(at, id)),
        }
        match after {
            None => {}
            Some(Candidate::Emptied) => _ = self.emptied.insert(id),
            Some(Candidate::Unused(at)) => _ = self.unused.insert((at, id)),
            Some(Candidate::Ttl(at)) => _ = self.ttl.insert((at, id)),
        }
    }
}

impl DataTree {
    /// Returns the paths of at most `limit` znodes that are due for deletion: first containers, then TTL znodes in
    /// order of expiry.
    ///
    /// `never_used` is the time in ms after which a container that never had a child is deleted; 0 means never.
    #[must_use]
    pub fn reapable(&self, wall_ms: Millis, never_used: Millis, limit: usize) -> Vec<String> {
        let waited = |at: &Millis| never_used > 0 && wall_ms.saturating_sub(*at) > never_used;
        let emptied = self.reapable.emptied.iter();
        let unused = self.reapable.unused.iter().take_while(|(at, _)| waited(at)).map(|(_, id)| id);
        let ttl = self.reapable.ttl.iter().take_while(|(at, _)| *at < wall_ms).map(|(_, id)| id);
        emptied.chain(unused).chain(ttl).take(limit).map(|id| node_ref::path_text(&self.nodes, *id)).collect()
    }
}
