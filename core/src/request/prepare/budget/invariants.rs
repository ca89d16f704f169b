//! The self-check of the memory budget.

use alloc::collections::BTreeMap;

use super::Budget;
use crate::invariant::{Checked, invariant};
use crate::tree::DataTree;

impl Budget {
    /// Returns whether no change is recorded.
    pub(in crate::request::prepare) fn is_idle(&self) -> bool {
        self.changes.is_empty()
    }

    /// Recounts the sums of the changes in flight on top of `tree`.
    pub(in crate::request::prepare) fn check_invariants(&self, tree: &DataTree) -> Checked {
        invariant!(!self.in_multi, "single operations are checked again after a multi");
        invariant!(self.limit > 0 || self.is_idle(), "nothing is recorded without a budget");
        let zxids = self.changes.iter().map(|change| change.zxid);
        invariant!([tree.last_zxid().next()].into_iter().chain(zxids).is_sorted(), "changes are in flight, in order");
        let bytes: i64 = self.changes.iter().map(|change| change.bytes).sum();
        invariant!(bytes == self.in_flight, "the bytes in flight equal a recount");
        let mut acl_uses = BTreeMap::new();
        for (key, by) in self.changes.iter().filter_map(|change| change.acl) {
            *acl_uses.entry(key).or_insert(0) += by;
        }
        acl_uses.retain(|_, by| *by != 0);
        invariant!(acl_uses == self.acl_uses, "the uses of ACLs in flight equal a recount");
        Ok(())
    }
}
