//! The self-check of the memory for output.

use super::OutputMemory;
use crate::front::flow::Account;
use crate::invariant::{Checked, invariant};
use crate::request::read::StagedRead;

/// An upper bound on the bytes of a response to a handshake, which is sent whatever the limit.
const HANDSHAKE_BYTES: usize = 64;

impl OutputMemory {
    pub(crate) fn check_invariants(&self, accounts: &[&Account], events: usize) -> Checked {
        let bytes: usize = accounts.iter().map(|account| account.backlog()).sum();
        invariant!(self.bytes == bytes, "the unsent output is counted");
        let staged: usize = accounts.iter().filter_map(|account| account.staged()).map(StagedRead::bytes).sum();
        invariant!(self.staged == staged, "the staged results are counted");
        let oversized = accounts.iter().find(|account| self.is_oversized(account));
        invariant!(self.has_oversized() == oversized.is_some(), "only an open connection exceeds the limit");
        invariant!(
            self.oversized.map(|o| (o.id, o.backlog)) == oversized.map(|a| (a.id, a.backlog())),
            "the oversized reply is counted"
        );
        let ceiling = self.rooms.overflow.saturating_add(accounts.len() * HANDSHAKE_BYTES);
        invariant!(self.counted_bytes() + events <= ceiling, "replies and events stay within their room");
        Ok(())
    }
}
