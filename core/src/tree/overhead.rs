//! Bounds the memory that a tree takes beyond its estimate: the gaps that deleted znodes leave, and the old values that
//! a snapshot keeps (docs/memory.md). Both may use what the tree leaves of its budget.

use serde::{Deserialize, Serialize};

use super::arena::NodeId;
use super::{Changes, DataTree};
use crate::config::Limits;

/// The gaps may take 1/N of the estimate even at the budget. Closing them all would copy the tree for every change.
const MIN_GAPS_DIVISOR: u64 = 32;
/// The gaps may take 1/N of the estimate if the budget has room.
const MAX_GAPS_DIVISOR: u64 = 4;
/// They may take 1/N of the budget in addition, so that a small tree whose znodes come and go is left alone.
const IGNORED_GAPS_DIVISOR: u64 = 512;
/// The old values may take 1/N of the memory limit even at the budget, before writes wait.
const MARGIN_DIVISOR: u64 = 64;
/// The smallest such margin in bytes, which is two chunks of a snapshot.
const MIN_MARGIN_BYTES: u64 = 2 << 20;
/// The bytes of old values that may follow once writes wait. The writes in flight have about 16 MiB.
const OVERSHOOT_BYTES: u64 = 20 << 20;

/// The memory that a tree may take with its overhead, in bytes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Allowance {
    budget: u64,
    margin: u64,
    /// What the server's account has left for the old values.
    room: u64,
}

impl Allowance {
    /// The caller of [`DataTree::walk`] could not tell that its snapshot was given up, so the old values have no limit.
    pub(super) const OUTSIDE_A_SERVER: Self = Self { budget: 2 << 30, margin: u64::MAX, room: u64::MAX };

    fn new(limits: &Limits) -> Self {
        let memory = limits.memory_limit();
        let budget = if limits.memory.tree_bytes == 0 { memory / 2 } else { limits.memory.tree_bytes };
        Self { budget, margin: (memory / MARGIN_DIVISOR).max(MIN_MARGIN_BYTES), room: u64::MAX }
    }
}

/// How urgent it is to write the old values that a snapshot keeps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum SnapshotPressure {
    /// The snapshot may take its time.
    Low,
    /// The snapshot must be written as fast as the disk allows.
    High,
    /// Writes must also wait.
    Full,
    /// The snapshot must be given up. A single multi can change the whole tree, so waiting does not always suffice.
    Overflowing,
}

impl DataTree {
    /// Fits the tree's overhead to the memory budget in these limits.
    #[must_use]
    pub fn within(mut self, limits: &Limits) -> Self {
        self.fit_to(limits);
        self
    }

    pub(crate) fn fit_to(&mut self, limits: &Limits) {
        self.allowance = Allowance::new(limits);
    }

    pub(crate) const fn set_snapshot_room(&mut self, bytes: usize) {
        self.allowance.room = bytes as u64;
    }

    /// Returns the memory of the tree with its gaps, in bytes.
    #[inline]
    pub(crate) fn footprint(&self) -> u64 {
        self.estimate_with_configuration() + self.nodes.gaps() as u64
    }

    /// Returns the bytes that the tree leaves of its budget.
    fn spare_bytes(&self) -> u64 {
        self.allowance.budget.saturating_sub(self.estimate_with_configuration())
    }

    /// Returns how urgent the snapshot in progress is. It is [`SnapshotPressure::Low`] if there is none.
    #[inline]
    pub(crate) fn snapshot_pressure(&self) -> SnapshotPressure {
        let kept = self.kept_bytes();
        if kept == 0 {
            return SnapshotPressure::Low;
        }
        let share = self.spare_bytes().saturating_sub(self.nodes.gaps() as u64).saturating_add(self.allowance.margin);
        let room = share.min(self.allowance.room);
        match kept {
            _ if kept > room.saturating_add(OVERSHOOT_BYTES) => SnapshotPressure::Overflowing,
            _ if kept > room => SnapshotPressure::Full,
            _ if kept > room / 4 => SnapshotPressure::High,
            _ => SnapshotPressure::Low,
        }
    }

    /// Returns the bytes that the gaps may take. They get only half of the room, so that a snapshot finds some.
    fn allowed_gaps(&self) -> u64 {
        let estimate = self.estimate_with_configuration();
        let wanted = estimate / MAX_GAPS_DIVISOR + self.allowance.budget / IGNORED_GAPS_DIVISOR;
        wanted.min(self.spare_bytes().saturating_sub(self.kept_bytes()) / 2).max(estimate / MIN_GAPS_DIVISOR)
    }

    /// Closes gaps until the rest are allowed. This changes the ids of znodes, so call it only between transactions.
    /// The work is in proportion to what the last transaction has freed, plus one segment.
    #[inline]
    pub(super) fn close_gaps(&mut self, changes: &mut Changes) {
        while self.nodes.gaps() > 0 && self.nodes.gaps() as u64 > self.allowed_gaps() {
            let last = NodeId(self.nodes.slot_count() as u32 - 1);
            if !self.nodes.gaps_are_mostly_slots() {
                self.nodes.compact_contents();
            } else if self.nodes.get(last).is_vacant() {
                self.nodes.drop_last_slot();
            } else {
                changes.push_move(last, self.relocate(last));
            }
        }
    }
}
