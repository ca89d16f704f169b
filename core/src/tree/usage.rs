//! The data bytes in a subtree, for quotas.
//!
//! A short request can make a quota count its subtree again. The totals of large subtrees are therefore remembered once
//! they are counted, and kept up to date. A tree without quotas remembers none.

use alloc::vec::Vec;

use super::DataTree;
use super::arena::NodeId;

/// The minimum number of descendants of a znode whose total is remembered.
const REMEMBERED_MIN: u32 = 64;

impl DataTree {
    /// Returns the size in bytes of the data of a znode and all its descendants.
    pub(super) fn subtree_bytes(&mut self, top: NodeId) -> i64 {
        // The totals so far of the ancestors of `at`, from `top` down.
        let mut open: Vec<i64> = Vec::new();
        let mut at = top;
        loop {
            let node = self.nodes.get(at);
            let known = if node.below >= REMEMBERED_MIN { self.subtree_totals.get(&at).copied() } else { None };
            let mut bytes = known.unwrap_or(node.data_len() as i64);
            if known.is_none() && !node.first_child.is_none() {
                open.push(bytes);
                at = node.first_child;
                continue;
            }
            // Add the finished subtree to its parent, and finish each ancestor whose last child this was.
            loop {
                let Some(siblings) = open.pop() else { return bytes };
                bytes += siblings;
                let node = self.nodes.get(at);
                if !node.next.is_none() {
                    open.push(bytes);
                    at = node.next;
                    break;
                }
                at = node.parent;
                if self.nodes.get(at).below >= REMEMBERED_MIN {
                    self.subtree_totals.insert(at, bytes);
                }
            }
        }
    }

    /// Adds `by` to the remembered totals of a znode and its ancestors.
    #[inline]
    pub(super) fn adjust_subtree_totals(&mut self, mut at: NodeId, by: i64) {
        if by == 0 || self.subtree_totals.is_empty() {
            return;
        }
        while !at.is_none() {
            if let Some(total) = self.subtree_totals.get_mut(&at) {
                *total += by;
            }
            at = self.nodes.get(at).parent;
        }
    }
}
