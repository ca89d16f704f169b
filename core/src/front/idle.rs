//! A bucketed deadline queue for closing idle connections, separate from session expiry (docs/protocol/client.md 2.3).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{LinkId, Millis};

/// Schedules when to check each connection. A connection stores its real deadline, which moves with every activity.
/// This queue holds a possibly earlier one, and the connection is rescheduled when that passes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct IdleQueue {
    interval: Millis,
    buckets: BTreeMap<Millis, Vec<LinkId>>,
}

impl IdleQueue {
    pub(super) fn new(interval: Millis) -> Self {
        Self { interval: interval.max(1), buckets: BTreeMap::new() }
    }
    /// Returns the idle deadline for a connection that is active at `now`, rounded up to the end of a bucket.
    pub(super) fn deadline(&self, now: Millis, timeout: Millis) -> Millis {
        ((now + timeout).div_euclid(self.interval) + 1) * self.interval
    }
    pub(super) fn schedule(&mut self, link: LinkId, deadline: Millis) {
        self.buckets.entry(deadline).or_default().push(link);
    }
    /// Removes and returns the connections of the earliest bucket, if its deadline has passed.
    pub(super) fn pop_due(&mut self, now: Millis) -> Option<Vec<LinkId>> {
        if self.next_deadline()? > now { None } else { self.buckets.pop_first().map(|(_, links)| links) }
    }
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.buckets.first_key_value().map(|(at, _)| *at)
    }
    /// Returns the times at which a connection is scheduled, earliest first.
    pub(super) fn times_of(&self, link: LinkId) -> impl Iterator<Item = Millis> {
        self.buckets.iter().flat_map(move |(at, links)| links.iter().filter(move |l| **l == link).map(|_| *at))
    }
    pub(super) fn clear(&mut self) {
        self.buckets.clear();
    }
}
