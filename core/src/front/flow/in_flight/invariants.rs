//! The self-check of the requests in flight.

use super::{InFlight, Load};
use crate::config::PeerConfig;
use crate::invariant::{Checked, invariant};

impl InFlight {
    /// Checks the totals against the requests of the open connections. `pipelined` of those are not the first in flight
    /// of their connection.
    pub(crate) fn check_invariants(
        &self,
        open: impl Iterator<Item = Load>,
        pipelined: usize,
        cfg: &PeerConfig,
    ) -> Checked {
        invariant!(self.orphans.values().all(|queue| !queue.is_empty()), "a session without orphans has no entry");
        let mut actual = Load::default();
        self.orphans.values().flatten().map(|orphan| orphan.load).chain(open).for_each(|load| actual.add(load));
        invariant!(self.total.multi_bytes == actual.multi_bytes, "the multis in flight are counted");
        invariant!(self.total == actual, "the requests in flight are counted");
        invariant!(pipelined <= self.max.requests, "only a connection's first request may exceed the limit");
        // The last request to be admitted may have upgraded its session.
        let throttle = cfg.limits.requests.max_requests;
        invariant!(throttle == 0 || actual.requests <= throttle + 1, "the request throttler's limit holds");
        Ok(())
    }
}
