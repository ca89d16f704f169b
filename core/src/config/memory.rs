//! The memory that the tree may take.

use serde::{Deserialize, Serialize};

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
