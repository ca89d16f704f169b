//! The self-check of turns.

use super::Turns;
use crate::front::flow::Account;
use crate::invariant::{Checked, invariant};

impl Turns {
    pub(crate) fn check_invariants(&self, accounts: &[&Account]) -> Checked {
        invariant!(self.current.is_none(), "a connection is served from the queue within one input");
        if self.began.is_none() {
            invariant!(self.spent == 0 && self.spenders.is_empty(), "a turn begins without work");
            invariant!(accounts.iter().all(|account| account.spent == 0), "the end of a turn renews every budget");
        }
        Ok(())
    }
}
