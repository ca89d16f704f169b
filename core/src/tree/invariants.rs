//! The self-check of the data tree. It visits each znode twice, and builds no path.

use alloc::vec;

use super::arena::{Node, NodeId};
use super::{DataTree, reap};
use crate::invariant::{Checked, invariant};
use crate::wire::records::Owner;

impl DataTree {
    /// Recounts the totals and the indexes. They are incomplete while a snapshot is being loaded.
    pub(crate) fn check_invariants(&self) -> Checked {
        if self.loading.is_some() {
            return Ok(());
        }
        self.nodes.check_invariants()?;
        let (mut znodes, mut bytes, mut digest, mut ephemerals, mut candidates) = (0, 0, 0_u64, 0, 0);
        let mut acl_uses = vec![0; self.acls.id_count()];
        for id in self.nodes.ids() {
            let node = self.nodes.get(id);
            self.check_children(id, node)?;
            znodes += 1;
            bytes += node.data_len();
            digest = digest.wrapping_add(node.crc.into());
            invariant!(!node.is_uncounted() || node.crc == 0, "a znode below /zookeeper adds nothing to the digest");
            invariant!((node.acl as usize) < acl_uses.len(), "the ACL of a znode is in the table");
            acl_uses[node.acl as usize] += 1;
            if let Some(candidate) = reap::candidate(node, self.ttl_forms) {
                invariant!(self.reapable.contains(id, candidate), "an empty container or TTL znode is a candidate");
                candidates += 1;
            }
            if id == NodeId::ROOT {
                continue;
            }
            // A name is part of the path of its znode and of every descendant.
            bytes += (1 + node.name_len()) * (1 + node.below as usize);
            invariant!(self.index.contains(id, node.hash), "every znode is in the path index");
            if let Owner::Session(session) = Owner::of(node.owner, self.ttl_forms) {
                let is_listed = self.ephemerals.get(&session).is_some_and(|owned| owned.contains(&id));
                invariant!(is_listed, "every ephemeral is listed under its session");
                ephemerals += 1;
            }
        }
        invariant!(znodes == self.nodes.len(), "the number of znodes equals a recount");
        invariant!(znodes == self.nodes.get(NodeId::ROOT).below as usize + 1, "every znode descends from the root");
        invariant!(znodes == self.index.len() + 1, "the path index has no other entries");
        invariant!(bytes == self.bytes, "the size of all paths and data equals a recount");
        invariant!(digest == self.digest, "the tree digest is the sum over all znodes");
        invariant!(candidates == self.reapable.len(), "there are no other candidates for deletion");
        invariant!(ephemerals == self.ephemeral_total, "the number of ephemerals equals a recount");
        let listed: usize = self.ephemerals.values().map(|owned| owned.len().max(1)).sum();
        invariant!(listed == ephemerals, "only ephemerals and their owners are listed");
        for (top, total) in self.subtree_totals.iter() {
            invariant!(!self.nodes.get(*top).is_vacant(), "a remembered total belongs to a znode");
            let recount: usize = self.subtree(*top).map(|(_, node)| node.data_len()).sum();
            invariant!(recount as i64 == *total, "the remembered total of a subtree equals a recount");
        }
        self.acls.check_invariants(&acl_uses, self.serialiser.is_some())
    }

    /// Checks the list of a znode's children, and the counts that follow from it.
    fn check_children(&self, id: NodeId, node: &Node) -> Checked {
        let (mut at, mut older, mut children, mut below) = (node.first_child, NodeId::NONE, 0, 0);
        while !at.is_none() && children <= node.children {
            let child = self.nodes.get(at);
            invariant!(!child.is_vacant() && child.parent == id, "a child points to its parent");
            invariant!(older.is_none() || child.prev == older, "a child points to its next older sibling");
            older = at;
            at = child.next;
            children += 1;
            below += 1 + child.below;
        }
        invariant!(children == node.children, "the number of children equals a recount");
        invariant!(below == node.below, "the number of descendants equals a recount");
        invariant!(
            children == 0 || self.nodes.get(node.first_child).prev == older,
            "the oldest child points to the youngest"
        );
        Ok(())
    }
}
