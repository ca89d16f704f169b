//! Models the estimate of a tree's memory, which the memory budget limits (docs/memory.md).

use std::rc::Rc;

use quorate_core::wire::records::{Acl, perm};

use super::State;
use super::compare::is_local;

/// The bytes that a znode counts besides its path and data. An ephemeral znode counts them twice.
const ZNODE_BYTES: usize = 160;
/// The bytes that a distinct ACL counts, and each of its entries besides its scheme and id.
const ACL_BYTES: usize = 128;

/// The estimated memory of a tree.
#[derive(Clone, Debug, Default)]
pub(super) struct Footprint {
    pub(super) bytes: i64,
    /// Each distinct ACL other than the open one, with the number of znodes that have it.
    acls: Vec<(Rc<[Acl<'static>]>, usize)>,
}

impl Footprint {
    /// Counts a change of the znode at `path`. `None` is a znode that does not exist.
    pub(super) fn replace(&mut self, path: &str, old: Option<&State>, new: Option<&State>) {
        let size = |state: &State| {
            let data = state.data.as_ref().filter(|_| !is_local(path)).map_or(0, |data| data.len());
            let own = ZNODE_BYTES * (1 + usize::from(state.ephemeral().is_some()));
            (own + path.trim_end_matches('/').len() + data) as i64
        };
        self.bytes += new.map_or(0, size) - old.map_or(0, size);
        if old.zip(new).is_some_and(|(old, new)| Rc::ptr_eq(&old.acl, &new.acl)) {
            return;
        }
        if let Some(acl) = new.map(|state| &state.acl).filter(|acl| ***acl != [Acl::world(perm::ALL)]) {
            if let Some((_, uses)) = self.acls.iter_mut().find(|(known, _)| known == acl) {
                *uses += 1;
            } else {
                self.bytes += acl_bytes(acl);
                self.acls.push((acl.clone(), 1));
            }
        }
        if let Some(i) = old.and_then(|state| self.acls.iter().position(|(known, _)| *known == state.acl)) {
            self.acls[i].1 -= 1;
            if self.acls[i].1 == 0 {
                self.bytes -= acl_bytes(&self.acls.swap_remove(i).0);
            }
        }
    }
}

fn acl_bytes(acl: &[Acl<'_>]) -> i64 {
    let entries = acl.iter().map(|entry| ACL_BYTES + entry.id.scheme().len() + entry.id.id().len());
    (ACL_BYTES + entries.sum::<usize>()) as i64
}
