//! The memory budget: refuses writes that would raise the tree's memory estimate above it (docs/memory.md).
//!
//! The estimate of the projected tree is that of the applied tree plus the changes in flight. Each operation records
//! its change here after all its other checks, and before it changes the projection.

mod invariants;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ErrorCode;
use crate::ids::Zxid;
use crate::mutant::plant;
use crate::request::prepare::PrepareContext;
use crate::request::prepare::projection::{NodeView, Projection};
use crate::tree::DataTree;
use crate::tree::memory::{EPHEMERAL_BYTES, ZNODE_BYTES, acl_bytes};
use crate::wire::records::{Acl, Owner};

/// The number of characters of a path that a warning shows.
const PATH_SHOWN: usize = 200;

/// What one or more operations of a transaction in flight do to the estimate.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Change {
    zxid: Zxid,
    bytes: i64,
    /// The key of an ACL, and the change in the number of znodes that use it.
    acl: Option<(u64, i64)>,
}

impl Change {
    /// Adds a later change to this one, unless it belongs to another transaction or concerns another ACL.
    const fn absorb(&mut self, next: Self) -> bool {
        if self.zxid.0 != next.zxid.0 {
            return false;
        }
        self.acl = match (self.acl, next.acl) {
            (Some((key, by)), Some((same, more))) if key == same => Some((key, by + more)),
            (acl, None) | (None, acl) => acl,
            (Some(_), Some(_)) => return false,
        };
        self.bytes += next.bytes;
        true
    }
}

/// The budget, and the changes in flight that count against it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Budget {
    /// The budget in bytes. If it is 0, nothing is recorded or refused.
    limit: u64,
    /// The changes in zxid order.
    changes: VecDeque<Change>,
    /// The sum of the bytes of all changes.
    in_flight: i64,
    /// The sum of the changes in use for each ACL key, unless it is 0.
    acl_uses: BTreeMap<u64, i64>,
    /// The newest transaction with a change, and the sum of its bytes.
    newest: (Zxid, i64),
    /// Whether a multi is being prepared. It is judged as a whole, after its last operation.
    in_multi: bool,
    refused: u64,
}

impl Budget {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    /// Changes a budget to another. There stays none if there was none, because the changes in flight are unknown then.
    pub(super) const fn set_limit(&mut self, limit: u64) {
        if self.limit > 0 && limit > 0 {
            self.limit = limit;
        }
    }

    /// Returns the number of writes that the budget has refused.
    pub(super) const fn refused(&self) -> u64 {
        self.refused
    }

    /// Returns the bytes by which transaction `zxid`, which is being prepared, raises the estimate so far.
    pub(super) fn growth(&self, zxid: Zxid) -> i64 {
        if self.newest.0 == zxid { self.newest.1 } else { 0 }
    }

    /// Suspends the checks of single operations while a multi is prepared, or resumes them.
    pub(super) const fn set_in_multi(&mut self, in_multi: bool) {
        self.in_multi = in_multi;
    }

    /// Drops the changes up to `zxid`, which the applied tree's estimate now includes.
    pub(super) fn applied(&mut self, zxid: Zxid) {
        while let Some(change) = self.changes.front().copied().filter(|change| change.zxid <= zxid) {
            self.changes.pop_front();
            self.count(change, -1);
        }
    }

    /// Drops the changes of transaction `zxid`, which has failed.
    pub(super) fn roll_back(&mut self, zxid: Zxid) {
        while let Some(change) = self.changes.back().copied().filter(|change| change.zxid == zxid) {
            self.changes.pop_back();
            self.count(change, -1);
        }
        self.newest = (zxid, 0);
    }

    /// Records the deletion of the projected znode at `path`.
    pub(super) fn delete(&mut self, zxid: Zxid, path: &str, projection: &Projection, tree: &DataTree) {
        if self.limit > 0
            && let (_, Some(node)) = projection.get(tree, path)
        {
            let ephemeral = matches!(Owner::of(node.stat().ephemeral_owner, tree.ttl_forms()), Owner::Session(_));
            self.resize(zxid, -znode_bytes(path, node.data_len(), ephemeral));
            self.use_acl(zxid, acl_key(&node, path, tree), node.acl(), -1, tree);
        }
    }

    fn resize(&mut self, zxid: Zxid, bytes: i64) {
        if bytes != 0 {
            self.record(Change { zxid, bytes, acl: None });
        }
    }

    /// Records that one znode starts (`by` is 1) or stops (-1) using an ACL. Only the first and the last user change
    /// the estimate.
    fn use_acl(&mut self, zxid: Zxid, key: Option<u64>, list: &[Acl<'_>], by: i64, tree: &DataTree) {
        let Some(key) = key else { return };
        let before = i64::from(tree.acl_uses(key)) + self.acl_uses.get(&key).copied().unwrap_or(0);
        let bytes = if before == 0 || before + by == 0 { by * acl_bytes(list) as i64 } else { 0 };
        self.record(Change { zxid, bytes, acl: Some((key, by)) });
    }

    fn record(&mut self, change: Change) {
        self.newest = (change.zxid, self.growth(change.zxid) + change.bytes);
        self.count(change, 1);
        // A transaction that deletes many znodes with the same ACL needs only one entry.
        if !self.changes.back_mut().is_some_and(|last| last.absorb(change)) {
            self.changes.push_back(change);
        }
    }

    /// Adds a change to the sums (`sign` is 1) or subtracts it (-1).
    fn count(&mut self, change: Change, sign: i64) {
        self.in_flight += sign * change.bytes;
        if let Some((key, by)) = change.acl {
            let uses = self.acl_uses.entry(key).or_default();
            *uses += sign * by;
            if *uses == 0 {
                self.acl_uses.remove(&key);
            }
        }
    }
}

const fn znode_bytes(path: &str, data_len: usize, ephemeral: bool) -> i64 {
    (ZNODE_BYTES + (path.len() + data_len) as u64 + if ephemeral { EPHEMERAL_BYTES } else { 0 }) as i64
}

/// Returns the key of a projected znode's ACL. A stored ACL is not hashed again, because a short request can delete
/// many znodes with long ACLs.
fn acl_key(node: &NodeView<'_>, path: &str, tree: &DataTree) -> Option<u64> {
    let stored = match node {
        NodeView::Applied(stored) => Some(*stored),
        NodeView::InFlight(_) => tree.node(path).filter(|stored| Arc::ptr_eq(stored.shared_acl(), node.acl())),
    };
    stored.map_or_else(|| tree.acl_key(node.acl()), |stored| stored.acl_key())
}

impl PrepareContext<'_> {
    /// Records the creation of a znode, unless the budget refuses it.
    pub(super) fn budget_create(
        &mut self,
        path: &str,
        data_len: usize,
        acl: &[Acl<'_>],
        ephemeral: bool,
    ) -> Result<(), ErrorCode> {
        if self.budget.limit == 0 {
            return Ok(());
        }
        self.budget.resize(self.zxid, znode_bytes(path, data_len, ephemeral));
        self.budget.use_acl(self.zxid, self.tree.acl_key(acl), acl, 1, self.tree);
        self.check_budget(path)
    }

    /// Records that the data of a znode grows by `bytes`, which may be negative, unless the budget refuses it.
    pub(super) fn budget_set_data(&mut self, path: &str, bytes: i64) -> Result<(), ErrorCode> {
        if self.budget.limit == 0 {
            return Ok(());
        }
        self.budget.resize(self.zxid, bytes);
        self.check_budget(path)
    }

    /// Records that a znode gets another ACL, unless the budget refuses it.
    pub(super) fn budget_set_acl(&mut self, path: &str, acl: &[Acl<'_>]) -> Result<(), ErrorCode> {
        if self.budget.limit == 0 {
            return Ok(());
        }
        if let (_, Some(node)) = self.projection.get(self.tree, path) {
            self.budget.use_acl(self.zxid, acl_key(&node, path, self.tree), node.acl(), -1, self.tree);
        }
        self.budget.use_acl(self.zxid, self.tree.acl_key(acl), acl, 1, self.tree);
        self.check_budget(path)
    }

    /// Refuses the transaction that is being prepared, and drops its changes, if it raises the estimate and leaves it
    /// above the budget. `what` names the write in the warning.
    pub(super) fn check_budget(&mut self, what: &str) -> Result<(), ErrorCode> {
        let (limit, in_flight) = (self.budget.limit, self.budget.in_flight);
        let grows = self.budget.growth(self.zxid) > 0;
        plant!(self.rules.mutants, BudgetRefusesShrinking => let grows = true);
        if limit == 0 || self.budget.in_multi || !grows {
            return Ok(());
        }
        plant!(self.rules.mutants, BudgetIgnoresInFlight => let in_flight = self.budget.growth(self.zxid));
        let needed = self.tree.memory_estimate().saturating_add_signed(in_flight);
        if needed <= limit {
            return Ok(());
        }
        self.budget.roll_back(self.zxid);
        self.budget.refused += 1;
        let session = self.session.0;
        self.exceeded.warn(self.mono_ms, || {
            format!(
                "Memory budget exceeded: refused {what:.PATH_SHOWN$} from session 0x{session:x} [needed \
                 bytes={needed}, quorate.memory.budget={limit}]"
            )
        });
        Err(self.rules.budget_error.into())
    }
}
