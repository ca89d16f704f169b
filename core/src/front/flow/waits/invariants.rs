//! The self-check of the lines.

use super::{Line, Lines, Wait};
use crate::front::flow::{Account, ConnId};
use crate::invariant::{Checked, invariant};

impl Lines {
    /// Returns the first connection in a line that still waits there.
    pub(crate) fn first_waiter<'a>(&self, line: Line, accounts: &[&'a Account]) -> Option<&'a Account> {
        let waiter = |id: &ConnId| accounts.iter().find(|account| account.id == *id && account.waits_in(line));
        self.0[line as usize].iter().find_map(waiter).copied()
    }

    pub(crate) fn check_invariants(&self, account: &Account) -> Checked {
        let next = &account.next;
        for (line, is_in_line) in self.0.iter().zip(next.is_in_line) {
            let places = line.iter().filter(|id| **id == account.id).count();
            invariant!(places == usize::from(is_in_line), "a connection knows its one place in each line");
        }
        invariant!(
            next.wait.and_then(Wait::line).is_none_or(|line| next.is_in_line[line as usize]),
            "a connection is in line for what it waits for"
        );
        invariant!(
            next.throttled_since.is_none()
                || (next.wait.is_some_and(|wait| !wait.lasts()) && account.buffered.unparsed > 0),
            "the time in the throttler ends with the wait"
        );
        invariant!(
            next.wait != Some(Wait::Throttler) || next.throttled_since.is_some(),
            "the time in the throttler is measured"
        );
        Ok(())
    }
}
