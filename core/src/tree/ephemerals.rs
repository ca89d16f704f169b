//! Searches the ephemeral znodes of a session.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::DataTree;
use super::arena::NodeId;
use super::node_ref::path_text;
use crate::ids::SessionId;

impl DataTree {
    /// Returns the number of a session's ephemeral znodes.
    #[must_use]
    pub(crate) fn ephemeral_count_of(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session).map_or(0, |ids| ids.len())
    }

    /// Returns the largest number of ephemeral znodes that one session has.
    pub(crate) fn most_ephemerals(&self) -> usize {
        self.ephemerals.values().map(|ids| ids.len()).max().unwrap_or(0)
    }

    /// Returns the paths of a session's ephemeral znodes that start with `prefix`. It builds only those paths, so that
    /// the cost is not the number of ephemerals times the length of their paths.
    pub(crate) fn ephemerals_with_prefix<'a>(
        &'a self,
        session: SessionId,
        prefix: &'a str,
    ) -> impl Iterator<Item = String> + 'a {
        let (parent, name) = prefix.rsplit_once('/').unwrap_or(("", ""));
        let is_possible = prefix.is_empty() || (prefix.starts_with('/') && !prefix.starts_with("//"));
        let parent = self.find(parent).filter(|_| is_possible);
        // Each ancestor is visited once, however many ephemerals it has.
        let (mut known, mut visited) = (BTreeMap::new(), Vec::new());
        let is_match = move |id: &&NodeId| {
            let mut at = **id;
            let found = loop {
                let node = self.nodes.get(at);
                if Some(node.parent) == parent {
                    break self.nodes.name_bytes(node).starts_with(name.as_bytes());
                }
                if node.parent == NodeId::ROOT {
                    break false;
                }
                at = node.parent;
                match known.get(&at) {
                    Some(found) => break *found,
                    None => visited.push(at),
                }
            };
            known.extend(visited.drain(..).map(|ancestor| (ancestor, found)));
            found
        };
        let ids = self.ephemerals.get(&session).filter(|_| parent.is_some());
        ids.into_iter().flatten().filter(is_match).map(|id| path_text(&self.nodes, *id))
    }
}
