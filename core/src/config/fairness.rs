//! How the server shares its time and its buffers among clients (docs/overload.md).

mod rate;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Limits, to_size};
pub use rate::{RateLimit, RateScope, RateUnit};

/// The memory limit that is assumed if the process has none that is known, in bytes.
const ASSUMED_MEMORY_BYTES: u64 = 4 << 30;
/// The smallest total that is derived from the memory limit, in bytes.
const MIN_SHARE_BYTES: usize = 8 << 20;
/// The maximum size of the results of one multiRead or getEphemerals, however much memory there is, in bytes.
const MAX_RESULTS_BYTES: usize = 64 << 20;
/// The maximum length of a multiRead in Keeper's dialect, however much memory there is, in bytes.
const MAX_KEEPER_REQUEST_BYTES: usize = 64 << 20;

/// How the server shares its time and its buffers among clients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Fairness {
    /// The work that one connection may cause in one turn of the event loop. One unit is the cost of sending one byte,
    /// which is roughly a nanosecond.
    pub turn_work: usize,
    /// The limit on the unsent output of all connections in bytes, or 0 for the default.
    pub output_bytes: usize,
    /// The limit on the buffered input of all connections in bytes, or 0 for the default.
    pub input_bytes: usize,
    /// The limit on the memory of all watches in bytes, or 0 for the default.
    pub watch_bytes: usize,
    /// The rate limits. A request is subject to every one that matches it.
    pub rate_limits: Vec<RateLimit>,
}

impl Default for Fairness {
    fn default() -> Self {
        Self { turn_work: 1 << 20, output_bytes: 0, input_bytes: 0, watch_bytes: 0, rate_limits: Vec::new() }
    }
}

/// The totals for all clients. They default to shares of the memory limit of the process.
impl Limits {
    /// Returns the limit on the unsent output of all connections, in bytes.
    #[must_use]
    pub fn total_output(&self) -> usize {
        if self.fairness.output_bytes == 0 { self.share(16) } else { self.fairness.output_bytes }
    }

    /// Returns the limit on the buffered input of all connections, in bytes.
    #[must_use]
    pub fn total_input(&self) -> usize {
        let wanted = if self.fairness.input_bytes == 0 { self.share(16) } else { self.fairness.input_bytes };
        // One client must always be able to send the largest request.
        wanted.max(self.frame_max.saturating_mul(3))
    }

    /// Returns the limit on the memory of all watches, in bytes.
    #[must_use]
    pub fn total_watches(&self) -> usize {
        if self.fairness.watch_bytes == 0 { self.share(8) } else { self.fairness.watch_bytes }
    }

    /// Returns the limit on the memory of watches beside a tree of this many bytes. By default they get what it leaves
    /// of a quarter of the memory limit too, and give way to a larger one, down to a third of their own share.
    pub(crate) fn watches_beside(&self, tree: u64) -> usize {
        let (own, budget, quarter) = (self.total_watches(), self.memory.tree_bytes, self.memory.process_bytes / 4);
        if self.fairness.watch_bytes > 0 || budget == 0 || quarter == 0 {
            return own;
        }
        let (spare, excess) = (budget.min(quarter).saturating_sub(tree), tree.saturating_sub(quarter));
        own.saturating_add(to_size(spare)).saturating_sub(to_size(excess / 6)).max(own / 3)
    }

    /// Returns the limit on the results of one multiRead or getEphemerals, in bytes. Both can be far larger than the
    /// memory that the znodes take.
    #[must_use]
    pub fn max_results(&self) -> usize {
        self.share(8).min(MAX_RESULTS_BYTES)
    }

    /// Returns the limit on the length of a multiRead in Keeper's dialect, in bytes. ClickHouse puts any number of
    /// paths into one, where it would send ZooKeeper a request for each.
    #[must_use]
    pub fn max_keeper_request(&self) -> usize {
        (self.total_input() / 2).min(MAX_KEEPER_REQUEST_BYTES).max(self.frame_max)
    }

    /// Returns the memory limit of the process in bytes, or the one that is assumed.
    pub(crate) const fn memory_limit(&self) -> u64 {
        if self.memory.process_bytes == 0 { ASSUMED_MEMORY_BYTES } else { self.memory.process_bytes }
    }

    fn share(&self, divisor: u64) -> usize {
        to_size(self.memory_limit() / divisor).max(MIN_SHARE_BYTES)
    }
}
