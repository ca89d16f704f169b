//! The self-check of the transactions in memory.

use alloc::collections::VecDeque;

use crate::invariant::{Checked, invariant};
use crate::wire::txnlog::Record;
use crate::zab::history::History;

fn payload_bytes(records: &VecDeque<Record>) -> usize {
    records.iter().map(|record| record.payload.len()).sum()
}

impl History {
    pub(crate) fn check_invariants(&self) -> Checked {
        invariant!(self.window_bytes == payload_bytes(&self.window), "the size of the window is that of its records");
        invariant!(self.tail_bytes == payload_bytes(&self.tail), "the size of the tail is that of its records");
        invariant!(!self.is_window_too_large(), "the window is within its limits");
        let zxids = self.window.iter().chain(&self.tail).map(|record| record.zxid);
        invariant!(
            [self.floor].into_iter().chain(zxids).is_sorted_by(|a, b| a < b),
            "the zxids increase from the floor"
        );
        invariant!(
            self.window.back().map_or(self.floor, |record| record.zxid) == self.applied,
            "the window ends with the last applied transaction"
        );
        invariant!(self.applied <= self.committed, "only committed transactions are applied");
        invariant!(self.lineage.last().zxid == self.last(), "the lineage ends where the history ends");
        self.check_ahead()
    }
}
