//! The memory that the tree may take.

use serde::{Deserialize, Serialize};

use crate::config::Limits;
use crate::error::ErrorCode;

/// The send queue of one learner may take 1/N of the memory limit.
const LEARNER_QUEUE_DIVISOR: u64 = 16;
/// The transactions that are kept for syncing learners may take 1/N of the memory limit.
const WINDOW_DIVISOR: u64 = 32;

/// The memory that the tree may take (docs/memory.md).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MemoryBudget {
    /// A leader refuses writes that would raise the tree's memory estimate above this many bytes; 0 means unlimited.
    #[serde(default)]
    pub tree_bytes: u64,
    /// The memory that the whole process can use, in bytes; 0 means unknown. Limits on buffers are shares of it.
    #[serde(default)]
    pub process_bytes: u64,
}

impl MemoryBudget {
    /// The maximum number of top-level znodes that have their own series in a metric. Further ones are not counted.
    pub const NAMESPACES: usize = 1000;
    /// The maximum length in bytes of the name of a top-level znode that has its own series in a metric.
    pub const NAMESPACE_BYTES: usize = 255;
}

impl Limits {
    /// Sets the budget and a known memory limit, and fits the buffers for replication to them.
    #[doc(hidden)]
    pub fn set_memory(&mut self, memory: &MemoryBudget) {
        let (share, most) = (|divisor: u64| to_size(memory.process_bytes / divisor), Self::default());
        // A few of the largest transactions must fit, or a healthy learner would be disconnected as too slow.
        let needed = (self.frame_max + self.frame_extra).saturating_mul(4);
        self.learner_queue_bytes = most.learner_queue_bytes.min(share(LEARNER_QUEUE_DIVISOR).max(needed));
        self.window_bytes = most.window_bytes.min(share(WINDOW_DIVISOR));
        self.memory.clone_from(memory);
    }
}

/// Converts a number of bytes, which may not fit on a small platform.
pub(crate) fn to_size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// The error for a write over the memory budget (docs/memory.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BudgetError {
    /// -8: the only code that all client libraries know and that says nothing about a znode, an ACL or the session.
    #[default]
    BadArguments,
    /// -125, which came with ZooKeeper 3.7. Some clients that do not know it crash.
    QuotaExceeded,
}

impl From<BudgetError> for ErrorCode {
    fn from(error: BudgetError) -> Self {
        match error {
            BudgetError::BadArguments => Self::BadArguments,
            BudgetError::QuotaExceeded => Self::QuotaExceeded,
        }
    }
}
