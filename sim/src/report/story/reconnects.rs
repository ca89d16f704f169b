//! Finds the periods in which clients try to connect and none has a connection.
//!
//! Having no connection is not enough, because the clients may have finished. Only their attempts show that they wait.

use std::collections::BTreeSet;

use super::stalls::STALL_MS;
use super::{Outage, OutageReason};

/// Tracks the clients' connections and their attempts to get one.
#[derive(Clone, Debug, Default)]
pub(super) struct Reconnects {
    /// The longest time between two attempts of a client that has not given up.
    retry_ms: u64,
    connections: BTreeSet<u64>,
    /// When a client last received anything.
    heard_ms: u64,
    /// The time since which no client has had a working connection. It is absent before the first leader.
    since: Option<u64>,
    /// The latest attempt since then.
    tried_ms: Option<u64>,
    ended: Vec<Outage>,
}

impl Reconnects {
    pub(super) fn new(retry_ms: u64) -> Self {
        Self { retry_ms, ..Self::default() }
    }

    pub(super) fn leader_established(&mut self, now: u64) {
        if self.connections.is_empty() {
            self.since.get_or_insert(now);
        }
    }

    pub(super) const fn heard(&mut self, now: u64) {
        self.heard_ms = now;
    }

    /// Records an attempt. A client that resumes its session has been waiting since it lost its connection.
    pub(super) fn connecting(&mut self, now: u64, resuming: bool) {
        if self.since.is_none() {
            return;
        }
        if !resuming && !self.is_waiting(now) {
            self.ended.extend(self.outage(now, true));
            self.since = Some(now);
        }
        self.tried_ms = Some(now);
    }

    pub(super) fn connected(&mut self, now: u64, connection: u64) {
        self.ended.extend(self.outage(now, true));
        self.since = None;
        self.tried_ms = None;
        self.heard_ms = now;
        self.connections.insert(connection);
    }

    /// Records a closed connection. `fault_ms` is the time of the latest fault.
    pub(super) fn disconnected(&mut self, now: u64, connection: u64, fault_ms: Option<u64>) {
        if self.connections.remove(&connection) && self.connections.is_empty() {
            // Clients that time out have been cut off since the fault that silenced their connections.
            let timed_out = now - self.heard_ms >= self.retry_ms / 2;
            self.since = Some(fault_ms.filter(|at| timed_out && *at >= self.heard_ms).unwrap_or(now));
        }
    }

    fn is_waiting(&self, now: u64) -> bool {
        self.tried_ms.is_some_and(|tried| now <= tried + self.retry_ms)
    }

    /// Returns the current outage if it were to end now. If the clients have given up, it ends at their last attempt.
    fn outage(&self, now: u64, recovered: bool) -> Option<Outage> {
        let (from_ms, is_waiting) = (self.since?, self.is_waiting(now));
        let length_ms = if is_waiting { now } else { self.tried_ms? } - from_ms;
        let (recovered, reason) = (recovered || !is_waiting, OutageReason::NoConnection);
        (length_ms >= STALL_MS).then_some(Outage { from_ms, length_ms, recovered, reason, after: None })
    }

    pub(super) fn outages(&self, end_ms: u64) -> impl Iterator<Item = Outage> {
        self.ended.iter().cloned().chain(self.outage(end_ms, false))
    }
}
