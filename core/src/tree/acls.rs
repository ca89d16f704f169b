//! The ACL table stores each distinct ACL once, with a reference count, so that a znode needs only a four-byte id.

mod invariants;

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::acl::{AclIndex, AclIndexes};
use super::memory::acl_bytes;
use crate::cache::Cache;
use crate::hash::{IndexTable, Indexed};
use crate::wire::client::SharedAcl;
use crate::wire::records::{Acl, Id, perm};

/// The id of the open ACL (`world:anyone` with all permissions), which is never written to a snapshot's ACL table
/// (docs/protocol/storage.md 4).
pub(super) const OPEN: u32 = 0;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    list: SharedAcl,
    hash: u64,
    /// The number of znodes that use this ACL.
    uses: u32,
}

/// The reference-counted ACLs of a tree, indexed by id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AclTable {
    key: (u64, u64),
    entries: Vec<Option<Entry>>,
    free: Vec<u32>,
    #[serde(skip)]
    by_list: IndexTable,
    /// The ids that became unused during the current snapshot, or `None` if no snapshot is in progress. They are freed
    /// afterwards, because ids must stay stable during a snapshot.
    unused: Option<Vec<u32>>,
    /// The memory estimate of the ACLs in use, except the open ACL.
    #[serde(skip)]
    bytes: u64,
    #[serde(skip)]
    long: Cache<AclIndexes>,
    /// The long ACLs that the last transaction freed. They keep their indexes until its watch events have been sent.
    #[serde(skip)]
    freed: Cache<Vec<SharedAcl>>,
}

impl Indexed for AclTable {
    fn index(&mut self) {
        self.bytes = self.entries.iter().skip(1).flatten().filter(|e| e.uses > 0).map(|e| acl_bytes(&e.list)).sum();
        for id in 0..self.entries.len() {
            if self.entries[id].is_some() {
                self.index_list(id as u32);
            }
        }
    }
}

impl AclTable {
    pub(super) fn new(key: (u64, u64)) -> Self {
        let mut table = Self {
            key,
            entries: Vec::new(),
            free: Vec::new(),
            by_list: IndexTable::new(),
            unused: None,
            bytes: 0,
            long: Cache::default(),
            freed: Cache::default(),
        };
        let open = table.acquire(&[Acl::world(perm::ALL)]);
        assert_eq!(open, OPEN, "the open ACL must be the first entry");
        table
    }

    /// Removes all entries except the open ACL.
    pub(super) fn clear(&mut self) {
        *self = Self::new(self.key);
    }

    /// Returns the memory estimate of the ACLs in use.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the keyed hash of an ACL.
    pub(super) fn hash(&self, list: &[Acl<'_>]) -> u64 {
        let mut hasher = SipHasher13::new_with_keys(self.key.0, self.key.1);
        list.hash(&mut hasher);
        hasher.finish()
    }

    pub(super) fn hash_of(&self, id: u32) -> u64 {
        self.entries[id as usize].as_ref().expect("a referenced ACL is in the table").hash
    }

    /// Returns the reference count of the ACL with this hash, or 0 if there is none.
    pub(super) fn uses(&self, hash: u64) -> u32 {
        let entry = |id: &u32| self.entries[*id as usize].as_ref().filter(|e| e.hash == hash);
        self.by_list.find(hash, |id| entry(id).is_some()).and_then(entry).map_or(0, |e| e.uses)
    }

    pub(super) fn get(&self, id: u32) -> &SharedAcl {
        &self.entries[id as usize].as_ref().expect("a referenced ACL is in the table").list
    }

    /// Returns the ACLs that at least one znode uses.
    pub(super) fn in_use(&self) -> impl Iterator<Item = &[Acl<'static>]> {
        self.entries.iter().flatten().filter(|e| e.uses > 0).map(|e| &e.list[..])
    }

    /// Returns whether any ACL in use contains this identity.
    pub(super) fn names(&self, id: &Id<'_>) -> bool {
        self.in_use().flatten().any(|acl| acl.id == *id)
    }

    /// Returns the id of this ACL and increments its reference count. The ACL is added if it is new.
    pub(super) fn acquire(&mut self, list: &[Acl<'_>]) -> u32 {
        if *list == [Acl::world(perm::ALL)] && !self.entries.is_empty() {
            self.retain(OPEN);
            return OPEN;
        }
        let hash = self.hash(list);
        let entries = &self.entries;
        let same = |id: &u32| entries[*id as usize].as_ref().is_some_and(|e| e.hash == hash && e.list[..] == *list);
        if let Some(id) = self.by_list.find(hash, same).copied() {
            self.retain(id);
            return id;
        }
        let list: SharedAcl = list.iter().map(|acl| acl.clone().into_owned()).collect::<Vec<_>>().into();
        let entry = Some(Entry { list, hash, uses: 0 });
        let recycled = if self.unused.is_none() { self.free.pop() } else { None };
        let id = if let Some(id) = recycled {
            self.entries[id as usize] = entry;
            id
        } else {
            self.entries.push(entry);
            u32::try_from(self.entries.len() - 1).expect("there are no more ACLs than znodes")
        };
        self.index_list(id);
        self.retain(id);
        id
    }

    fn index_list(&mut self, id: u32) {
        let hash = |id: &u32| self.entries[*id as usize].as_ref().map_or(0, |e| e.hash);
        self.by_list.insert_unique(hash(&id), id, hash);
        if let Some(entry) = &self.entries[id as usize] {
            self.long.add(&entry.list);
        }
    }

    /// Returns the index of an ACL that came from this table, if it is long.
    #[inline]
    pub(super) fn index_of(&self, list: &SharedAcl) -> Option<&AclIndex> {
        self.long.get(list)
    }

    /// Drops the indexes of the ACLs that have been freed.
    #[inline]
    pub(super) fn drop_freed_indexes(&mut self) {
        while let Some(list) = self.freed.pop() {
            self.long.remove(&list);
        }
    }

    /// Increments the reference count of an ACL.
    pub(super) fn retain(&mut self, id: u32) {
        let entry = self.entries[id as usize].as_mut().expect("a referenced ACL is in the table");
        if entry.uses == 0 && id != OPEN {
            self.bytes += acl_bytes(&entry.list);
        }
        entry.uses += 1;
    }

    /// Decrements the reference count of an ACL, and frees the ACL when it is no longer used.
    pub(super) fn release(&mut self, id: u32) {
        let entry = self.entries[id as usize].as_mut().expect("a referenced ACL is in the table");
        entry.uses -= 1;
        if entry.uses == 0 && id != OPEN {
            self.bytes -= acl_bytes(&entry.list);
            match &mut self.unused {
                Some(waiting) => waiting.push(id),
                None => self.purge(id),
            }
        }
    }

    fn purge(&mut self, id: u32) {
        let Some(entry) = self.entries[id as usize].take_if(|e| e.uses == 0) else { return };
        self.by_list.find_entry(entry.hash, |other| *other == id).expect("every ACL is in the hash index").remove();
        self.free.push(id);
        if self.long.get(&entry.list).is_some() {
            self.freed.push(entry.list);
        }
    }

    /// Keeps all ids stable until `thaw` is called. Returns the upper bound of the ids and the number of entries to
    /// write to the snapshot.
    pub(super) fn freeze(&mut self) -> (u32, usize) {
        self.unused = Some(Vec::new());
        let numbers = u32::try_from(self.entries.len()).expect("there are no more ACLs than znodes");
        (numbers, self.entries.iter().skip(1).flatten().count())
    }

    /// Returns the ACL with this id, if there is one.
    pub(super) fn entry(&self, id: u32) -> Option<&SharedAcl> {
        self.entries[id as usize].as_ref().map(|e| &e.list)
    }

    /// Frees the ACLs that became unused during a snapshot that has now finished or been cancelled.
    pub(super) fn thaw(&mut self) {
        for id in self.unused.take().unwrap_or_default() {
            self.purge(id);
        }
    }
}
