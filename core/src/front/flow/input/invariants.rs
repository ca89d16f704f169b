//! The self-check of the memory for input.

use super::InputMemory;
use crate::front::flow::Account;
use crate::invariant::{Checked, invariant};

impl InputMemory {
    pub(crate) fn check_invariants(&self, accounts: &[&Account]) -> Checked {
        let bytes: usize = accounts.iter().map(|account| account.input_bytes()).sum();
        invariant!(self.bytes == bytes, "the input of all is counted");
        let reserved = || accounts.iter().filter(|account| account.reserved > 0);
        invariant!(self.reservations == reserved().count(), "the reservations are counted");
        invariant!(reserved().all(|a| a.reserved == a.buffered.first_frame), "a reservation is for one frame");
        Ok(())
    }
}
