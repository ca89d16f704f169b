//! The self-check of the rate limits.

use super::Rates;
use crate::front::flow::{Account, Wait};
use crate::invariant::{Checked, invariant};

impl Rates {
    pub(crate) fn check_invariants(&self, accounts: &[&Account]) -> Checked {
        let queues = || self.buckets.values().map(|bucket| &bucket.queue);
        for (_, key) in &self.due {
            let has_queue = self.buckets.get(key).is_some_and(|bucket| !bucket.queue.is_empty());
            invariant!(has_queue, "only a bucket with a queue has a payment due");
        }
        let waiting = queues().filter(|queue| !queue.is_empty()).count();
        invariant!(waiting == self.due.len(), "every bucket with a queue has one payment due");
        invariant!(queues().flatten().all(|debt| debt.operations > 0), "a debt that is paid leaves its queue");
        for account in accounts.iter().filter(|account| account.wait() == Some(Wait::Rate)) {
            let debts = queues().flatten().filter(|debt| debt.conn == account.id).count();
            invariant!(debts > 0 && account.unpaid_rates == Some(debts), "a delayed request waits for its debts");
        }
        Ok(())
    }
}
