//! The outcome of applying a transaction: the changes that trigger watches, and the result for the reply.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use serde::{Deserialize, Serialize};

use super::arena::NodeId;
use crate::error::ErrorCode;
use crate::wire::client::{EventKind, NodeChange, SharedAcl};
use crate::wire::records::Stat;

/// The result of a transaction or of one operation in a multi. Each stat is taken immediately after its operation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OpResult {
    /// The operation had no effect. In a failed multi, the operations before the failing one have the code
    /// [`ErrorCode::Ok`].
    Error(ErrorCode),
    /// The result of any kind of create.
    Created(Stat),
    /// The result of delete or deleteContainer.
    Deleted,
    /// The result of setData or reconfig.
    SetData(Stat),
    /// The result of setACL.
    SetAcl(Stat),
    /// The result of a check inside a multi.
    Checked,
    /// The results of a multi, one per operation.
    Multi(Vec<Self>),
    /// The result of createSession.
    SessionCreated,
    /// The result of closeSession.
    SessionClosed,
}

impl Default for OpResult {
    fn default() -> Self {
        Self::Error(ErrorCode::Ok)
    }
}

/// What has become of the znode in a slot.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum SlotChange {
    /// It was deleted, and the change with this index has its path.
    Vacated {
        slot: NodeId,
        change: u32,
    },
    Moved {
        from: NodeId,
        to: NodeId,
    },
}

/// The changes of one transaction, in the order in which they trigger watches. The allocations are reused for the next
/// transaction.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    all: Vec<NodeChange>,
    used: usize,
    slots: Vec<SlotChange>,
}

impl Deref for Changes {
    type Target = [NodeChange];
    fn deref(&self) -> &[NodeChange] {
        &self.all[..self.used]
    }
}

/// The maximum capacity in bytes of a path buffer that is kept for reuse.
const RETAINED_PATH_MAX: usize = 1 << 10;
/// The maximum number of entries in an ACL that stays referenced after `clear`.
const RETAINED_ACL_MAX: usize = 8;
/// The maximum number of changes whose allocations are kept for reuse.
const RETAINED_CHANGES_MAX: usize = 128;

impl Changes {
    /// Removes all changes, and keeps small allocations for reuse.
    #[inline]
    pub fn clear(&mut self) {
        for change in &mut self.all[..self.used] {
            if change.path.capacity() > RETAINED_PATH_MAX {
                change.path = String::new();
            }
            if change.acl.len() > RETAINED_ACL_MAX {
                change.acl = SharedAcl::default();
            }
        }
        if self.all.len() > RETAINED_CHANGES_MAX {
            self.all.truncate(RETAINED_CHANGES_MAX);
            self.all.shrink_to_fit();
        }
        self.used = 0;
        self.slots.clear();
        self.slots.shrink_to(RETAINED_CHANGES_MAX);
    }

    pub(super) fn slots(&self) -> &[SlotChange] {
        &self.slots
    }

    /// Adds the deletion of the znode in a slot.
    pub(super) fn push_deletion(&mut self, slot: NodeId, path: &str, acl: &SharedAcl) {
        self.slots.push(SlotChange::Vacated { slot, change: self.used as u32 });
        self.push(EventKind::Deleted, path, acl);
    }

    pub(super) fn push_move(&mut self, from: NodeId, to: NodeId) {
        self.slots.push(SlotChange::Moved { from, to });
    }

    /// Makes room for exactly `count` more changes. Doubling could take more than the memory budget reserves.
    pub(super) fn reserve(&mut self, count: usize) {
        self.all.reserve_exact((self.used + count).saturating_sub(self.all.len()));
    }

    /// Adds a change.
    pub(super) fn push(&mut self, kind: EventKind, path: &str, acl: &SharedAcl) {
        let path = if path.is_empty() { "/" } else { path };
        match self.all.get_mut(self.used) {
            Some(old) => {
                old.kind = kind;
                old.path.clear();
                old.path.push_str(path);
                // Most changes have the same ACL, and a new reference costs two atomic operations.
                if !Arc::ptr_eq(&old.acl, acl) {
                    old.acl = acl.clone();
                }
            }
            None => self.all.push(NodeChange { kind, path: path.into(), acl: acl.clone() }),
        }
        self.used += 1;
    }
}

/// The effects of an applied transaction. The value is reused for the next transaction.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Applied {
    /// The changes that trigger watches, in order.
    pub changes: Changes,
    /// The result to send in the reply.
    pub result: OpResult,
}
