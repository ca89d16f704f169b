//! The self-check of the ACL table.

use super::{AclTable, OPEN};
use crate::invariant::{Checked, invariant};
use crate::tree::memory::acl_bytes;

impl AclTable {
    /// Returns the upper bound of the ids.
    pub(in crate::tree) const fn id_count(&self) -> usize {
        self.entries.len()
    }

    /// Compares the table with `uses`, the number of znodes that have each id.
    pub(in crate::tree) fn check_invariants(&self, uses: &[u32], is_serialising: bool) -> Checked {
        invariant!(self.unused.is_some() == is_serialising, "ids are kept stable exactly during a snapshot");
        let (mut stored, mut bytes) = (0, 0);
        for ((id, entry), &uses) in (0_u32..).zip(&self.entries).zip(uses) {
            let Some(entry) = entry else {
                invariant!(uses == 0, "no znode has a freed ACL");
                continue;
            };
            stored += 1;
            // The table itself holds one reference to the open ACL.
            invariant!(entry.uses == uses + u32::from(id == OPEN), "the references to an ACL equal a recount");
            let is_waiting = || self.unused.as_ref().is_some_and(|unused| unused.contains(&id));
            invariant!(entry.uses > 0 || is_waiting(), "an unused ACL is freed, at the latest after the snapshot");
            invariant!(self.by_list.find(entry.hash, |other| *other == id).is_some(), "every ACL is in the hash index");
            if uses > 0 && id != OPEN {
                bytes += acl_bytes(&entry.list);
            }
        }
        invariant!(stored == self.by_list.len(), "the hash index has no other entries");
        invariant!(bytes == self.bytes, "the memory estimate of the ACLs equals a recount");
        let is_free = |id: &u32| self.entries[*id as usize].is_none();
        invariant!(
            self.free.len() + stored == self.entries.len() && self.free.iter().all(is_free),
            "the free list has exactly the ids without an ACL"
        );
        let lists = self.entries.iter().flatten().map(|entry| &entry.list).chain(self.freed.iter());
        self.long.check_invariants(lists)
    }
}
