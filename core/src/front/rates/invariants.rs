//! The self-check of the rate limits.

use crate::front::Front;
use crate::front::admission::Wait;
use crate::front::conn::Stage;
use crate::invariant::{Checked, invariant};

impl Front {
    pub(in crate::front) fn check_rates(&self) -> Checked {
        let rates = &self.rates;
        let queues = || rates.buckets.values().map(|bucket| &bucket.queue);
        for (_, key) in &rates.due {
            let has_queue = rates.buckets.get(key).is_some_and(|bucket| !bucket.queue.is_empty());
            invariant!(has_queue, "only a bucket with a queue has a payment due");
        }
        let waiting = queues().filter(|queue| !queue.is_empty()).count();
        invariant!(waiting == rates.due.len(), "every bucket with a queue has one payment due");
        invariant!(queues().flatten().all(|debt| debt.operations > 0), "a debt that is paid leaves its queue");
        for conn in self.all() {
            if conn.next.wait() == Some(Wait::Rate) {
                let debts = queues().flatten().filter(|debt| debt.link == conn.link).count();
                invariant!(debts > 0 && conn.next.unpaid_rates == Some(debts), "a delayed request waits for its debts");
            }
            invariant!(
                conn.next.unpaid_rates.is_none() || !conn.inbox.is_empty() || conn.stage == Stage::Closing,
                "a payment covers one request"
            );
        }
        Ok(())
    }
}
