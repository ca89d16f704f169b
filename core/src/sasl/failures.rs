//! Tracks failed authentications per address, to slow down password guessing and to rate-limit log messages.

use alloc::collections::BTreeMap;
use core::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::ids::Millis;

/// One minute in ms: the minimum interval between log messages about one address, and the quiet time after which its
/// failure count resets.
const MINUTE: Millis = 60_000;
/// The number of consecutive failures answered without delay. Users mistype passwords, and applications open several
/// connections.
const UNDELAYED_FAILURES: u32 = 10;
/// The delay for the first failure beyond [`UNDELAYED_FAILURES`], in ms. It doubles with each further failure.
const INITIAL_DELAY_MS: Millis = 100;
const MAX_DELAY_MS: Millis = 1000;
/// The maximum number of addresses tracked. Beyond it, the address whose last failure is oldest is evicted.
const MAX_ADDRESSES: usize = 1024;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Failure {
    newest: Millis,
    /// The number of consecutive failures that were less than a minute apart.
    in_a_row: u32,
    logged_at: Millis,
    /// The number of failures since the last log message.
    unlogged: u64,
}

/// How to respond to a failed authentication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FailureAction {
    /// The delay before the rejection is sent, in ms.
    pub(crate) wait: Millis,
    /// If the failure should be logged, the number of failures from this address since the last log message.
    pub(crate) log_count: Option<u64>,
}

/// The recent authentication failures of each address.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AuthFailures(BTreeMap<IpAddr, Failure>);

impl AuthFailures {
    /// Records a failed authentication from an address and returns how to respond.
    pub(crate) fn add(&mut self, from: IpAddr, now: Millis) -> FailureAction {
        if self.0.len() >= MAX_ADDRESSES && !self.0.contains_key(&from) {
            let oldest = self.0.iter().min_by_key(|(_, failure)| failure.newest).map(|(address, _)| *address);
            oldest.map(|address| self.0.remove(&address));
        }
        let new = Failure { newest: now, in_a_row: 0, logged_at: now - MINUTE, unlogged: 0 };
        let failure = self.0.entry(from).or_insert(new);
        if now - failure.newest >= MINUTE {
            failure.in_a_row = 0;
        }
        failure.newest = now;
        failure.in_a_row = failure.in_a_row.saturating_add(1);
        failure.unlogged += 1;
        let log_count = (now - failure.logged_at >= MINUTE).then_some(failure.unlogged);
        if log_count.is_some() {
            failure.logged_at = now;
            failure.unlogged = 0;
        }
        let wait = match failure.in_a_row.checked_sub(UNDELAYED_FAILURES + 1) {
            None => 0,
            Some(n) => (INITIAL_DELAY_MS << n.min(10)).min(MAX_DELAY_MS),
        };
        FailureAction { wait, log_count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: IpAddr = IpAddr::V4(core::net::Ipv4Addr::LOCALHOST);

    #[test]
    fn repeated_failures_are_delayed_exponentially() {
        let mut failures = AuthFailures::default();
        let waits: alloc::vec::Vec<_> = (0..16).map(|n| failures.add(HERE, n).wait).collect();
        assert_eq!(waits, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 100, 200, 400, 800, 1000, 1000]);
        assert_eq!(failures.add(HERE, 2 * MINUTE).wait, 0, "the delay resets after a minute without failures");
    }

    #[test]
    fn each_address_is_logged_once_a_minute() {
        let mut failures = AuthFailures::default();
        let log_count = |n: i64, failures: &mut AuthFailures| failures.add(HERE, n * 10_000).log_count;
        let all: alloc::vec::Vec<_> = (0..13).map(|n| log_count(n, &mut failures)).collect();
        assert_eq!(all.iter().flatten().collect::<alloc::vec::Vec<_>>(), [&1, &6, &6]);
        assert_eq!(failures.add([10, 0, 0, 1].into(), 125_000).log_count, Some(1));
    }

    #[test]
    fn memory_is_bounded() {
        let mut failures = AuthFailures::default();
        for n in 0..3000_u32 {
            failures.add(IpAddr::V4(n.into()), n.into());
        }
        assert_eq!(failures.0.len(), MAX_ADDRESSES);
    }
}
