//! Indexes of long ACLs. A permission check on an indexed ACL does not scan it, so a short request cannot cost the
//! length of an ACL for each of its operations, identities or watchers.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::ip::Network;
use super::{is_anyone, is_super};
use crate::config::Auth;
use crate::invariant::{Checked, invariant};
use crate::wire::client::SharedAcl;
use crate::wire::records::{Acl, Id};

/// The maximum number of entries in an ACL without an index.
const SHORT_ENTRIES: usize = 8;
/// The maximum length in bytes of an id in an ACL without an index. An `ip` id can have any number of leading zeros.
const SHORT_ID_BYTES: usize = 256;

/// The entries of one ACL in sorted order, with the permissions of equal ids combined.
pub(crate) struct AclIndex {
    /// The ACL itself. Holding it keeps another ACL from getting the same address.
    list: SharedAcl,
    /// The permissions of `world:anyone`.
    anyone: i32,
    /// The permissions of all `x509` entries, which match that scheme's superuser.
    any_x509: i32,
    /// The permissions of all `sasl` entries, which match that scheme's superuser.
    any_sasl: i32,
    /// For each distinct id outside the `ip` scheme, its position in `list` and its permissions.
    names: Vec<(u32, i32)>,
    networks: Vec<(Network, i32)>,
    /// The distinct prefix lengths in `networks`.
    prefix_lengths: Vec<u8>,
}

fn name<'a>(id: &'a Id<'_>) -> (&'a str, &'a str) {
    (id.scheme(), id.id())
}

/// Sorts entries by `key`, and combines the permissions of those with equal keys.
fn sort_and_combine<T, K: Ord>(entries: &mut Vec<(T, i32)>, key: impl Fn(&T) -> K) {
    entries.sort_unstable_by_key(|(entry, _)| key(entry));
    entries.dedup_by(|later, kept| {
        let same = key(&later.0) == key(&kept.0);
        if same {
            kept.1 |= later.1;
        }
        same
    });
    entries.shrink_to_fit();
}

impl AclIndex {
    fn new(list: &SharedAcl) -> Self {
        let perms_of = |wanted: fn(&Id<'_>) -> bool| {
            list.iter().filter(|entry| wanted(&entry.id)).fold(0, |perms, entry| perms | entry.perms)
        };
        let (mut names, mut networks) = (Vec::new(), Vec::new());
        for (at, entry) in (0_u32..).zip(list.iter()) {
            if entry.id.scheme() == "ip" {
                networks.extend(Network::parse(entry.id.id()).map(|network| (network, entry.perms)));
            } else {
                names.push((at, entry.perms));
            }
        }
        sort_and_combine(&mut names, |at| name(&list[*at as usize].id));
        sort_and_combine(&mut networks, |network| *network);
        let mut prefix_lengths: Vec<u8> = networks.iter().map(|(network, _)| network.prefix_length()).collect();
        prefix_lengths.dedup();
        prefix_lengths.shrink_to_fit();
        Self {
            list: list.clone(),
            anyone: perms_of(is_anyone),
            any_x509: perms_of(|id| id.scheme() == "x509"),
            any_sasl: perms_of(|id| id.scheme() == "sasl"),
            names,
            networks,
            prefix_lengths,
        }
    }

    /// Returns the same as [`super::check`] does for the indexed ACL.
    pub(crate) fn check(&self, wanted: i32, ids: &[Id<'_>], auth: &Auth) -> bool {
        auth.skip_acl
            || self.anyone & wanted != 0
            || is_super(ids)
            || ids.iter().any(|id| self.granted_to(id, auth) & wanted != 0)
    }

    fn granted_to(&self, id: &Id<'_>, auth: &Auth) -> i32 {
        match id.scheme() {
            "ip" => Network::of_address(id.id()).map_or(0, |peer| self.granted_to_address(peer)),
            scheme if !auth.proves(scheme) => 0,
            "x509" if auth.x509_super.as_deref() == Some(id.id()) => self.any_x509,
            "sasl" if id.id() == "super" => self.any_sasl,
            _ => {
                let found = self.names.binary_search_by_key(&name(id), |(at, _)| name(&self.list[*at as usize].id));
                found.map_or(0, |i| self.names[i].1)
            }
        }
    }

    fn granted_to_address(&self, peer: Network) -> i32 {
        let enclosing = self.prefix_lengths.iter().filter_map(|bits| peer.widened(*bits));
        let found = enclosing.filter_map(|wide| self.networks.binary_search_by_key(&wide, |(net, _)| *net).ok());
        found.fold(0, |perms, i| perms | self.networks[i].1)
    }
}

/// The indexes of some long ACLs, found by the address of the ACL. A check has the same result without an index.
#[derive(Clone, Default)]
pub(crate) struct AclIndexes {
    by_address: BTreeMap<usize, Arc<AclIndex>>,
    /// The total number of entries in the indexed ACLs.
    entries: usize,
    /// The value of `entries` after the last [`AclIndexes::remove_unused`].
    entries_in_use: usize,
}

fn address(list: &SharedAcl) -> usize {
    Arc::as_ptr(list).cast::<Acl<'static>>().addr()
}

fn is_long(list: &[Acl<'_>]) -> bool {
    list.len() > SHORT_ENTRIES || list.iter().any(|entry| entry.id.id().len() > SHORT_ID_BYTES)
}

impl AclIndexes {
    /// Indexes an ACL if it is long.
    pub(crate) fn add(&mut self, list: &SharedAcl) {
        if is_long(list) {
            self.by_address.entry(address(list)).or_insert_with(|| {
                self.entries += list.len();
                Arc::new(AclIndex::new(list))
            });
        }
    }

    #[inline]
    pub(crate) fn get(&self, list: &SharedAcl) -> Option<&AclIndex> {
        self.by_address.get(&address(list)).map(|index| &**index)
    }

    pub(crate) fn remove(&mut self, list: &SharedAcl) {
        if self.by_address.remove(&address(list)).is_some() {
            self.entries -= list.len();
        }
    }

    /// Drops the indexes of ACLs that nothing else refers to, whenever the indexes have doubled in size.
    pub(crate) fn remove_unused(&mut self) {
        if self.entries > 2 * self.entries_in_use {
            self.by_address.retain(|_, index| Arc::strong_count(&index.list) > 1);
            self.entries = self.by_address.values().map(|index| index.list.len()).sum();
            self.entries_in_use = self.entries;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_address.is_empty()
    }

    /// Checks that exactly the long ones among `lists` have an index.
    pub(crate) fn check_invariants<'a>(&self, lists: impl Iterator<Item = &'a SharedAcl>) -> Checked {
        let (mut indexed, mut entries) = (0, 0);
        for list in lists.filter(|list| is_long(list)) {
            invariant!(self.get(list).is_some(), "every long ACL has an index");
            indexed += 1;
            entries += list.len();
        }
        invariant!(indexed == self.by_address.len(), "no index outlives its ACL");
        invariant!(entries == self.entries, "the number of indexed ACL entries equals a recount");
        Ok(())
    }
}
