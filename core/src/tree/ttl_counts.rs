//! Counts the TTL znodes that transactions create and delete, for metrics. No behaviour depends on the counts.

use super::DataTree;
use super::arena::NodeId;
use crate::wire::records::Owner;

/// The numbers of TTL znodes since the server started or its statistics were reset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TtlCounts {
    /// The number that were created.
    pub created: u64,
    /// The number that expired or were deleted.
    pub deleted: u64,
}

impl DataTree {
    /// Returns how many TTL znodes the applied transactions have created and deleted.
    #[must_use]
    pub const fn ttl_counts(&self) -> TtlCounts {
        self.ttl_counts
    }

    pub(crate) fn reset_ttl_counts(&mut self) {
        self.ttl_counts = TtlCounts::default();
    }

    pub(super) fn has_ttl(&self, id: NodeId) -> bool {
        matches!(self.at(id).owner(), Owner::Ttl(_))
    }
}
