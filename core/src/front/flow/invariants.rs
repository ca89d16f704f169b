//! The self-check of flow control: the totals equal a recount, and no connection waits for what it could have.

use crate::config::PeerConfig;
use crate::front::flow::{Account, Flow, Line, Wait};
use crate::invariant::{Checked, invariant};

impl Flow {
    /// Checks the totals against the accounts of all open connections. `events` is the counted memory of watch events.
    pub(crate) fn check_invariants(&self, accounts: &[&Account], events: usize) -> Checked {
        accounts.iter().try_for_each(|account| self.lines.check_invariants(account))?;
        self.turns.check_invariants(accounts)?;
        for account in accounts.iter().filter(|account| account.wait() == Some(Wait::Rate)) {
            invariant!(self.rates.delays(account.id.link), "the delay of a request has an end");
        }
        self.input.check_invariants(accounts)?;
        self.output.check_invariants(accounts, events)
    }

    /// Checks the first connection in each line. This holds only while the server admits requests.
    pub(crate) fn check_waiters(
        &self,
        accounts: &[&Account],
        awaits_move_record: impl FnOnce(usize) -> bool,
        cfg: &PeerConfig,
    ) -> Checked {
        let first = |line| self.lines.first_waiter(line, accounts);
        if let Some(account) = first(Line::MoveRecord) {
            invariant!(
                awaits_move_record(account.id.slot),
                "a connection is resumed when its move record is committed"
            );
        }
        if first(Line::InFlight).is_some() {
            invariant!(!self.in_flight.has_room(cfg), "a connection is resumed when there is room in flight");
        }
        if first(Line::Multis).is_some() {
            invariant!(!self.in_flight.has_room_for_multis(), "a connection is resumed when there is room for multis");
        }
        if let Some(account) = first(Line::RequestMemory) {
            invariant!(!self.input.has_room_for(account), "a request is read when there is memory for it");
        }
        if first(Line::OversizedReply).is_some() {
            invariant!(self.output.has_oversized(), "one reply may always exceed the limit");
        }
        if first(Line::Room).is_some() {
            invariant!(!self.output.has_room_for_expected(), "a large read runs when the account has room");
        }
        if let Some(Wait::ReplyMemory(bytes)) = first(Line::ReplyMemory).and_then(Account::wait) {
            // Memory is promised to the connections that wait for their turn.
            invariant!(!self.output.fits(bytes) || !self.lines.is_empty(Line::Turn), "a read runs when its reply fits");
        }
        invariant!(
            self.stall_check_at.is_some() || Line::FOR_MEMORY.into_iter().all(|line| first(line).is_none()),
            "stalled clients are looked for while others wait for memory"
        );
        Ok(())
    }
}
