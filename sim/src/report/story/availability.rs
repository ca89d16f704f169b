//! Finds the periods in which no leader can reach a quorum.
//!
//! A partitioned or paused leader believes that it serves until its timeout. Its clients wait from the moment of the
//! fault, so the outage is measured from then.

use std::collections::BTreeMap;

use super::stalls::STALL_MS;
use super::{Disruption, Outage, OutageReason};
use crate::spec::quorum::Quorum;

/// Tracks which servers serve and can reach each other.
#[derive(Clone, Debug)]
pub(super) struct Availability {
    quorum: Quorum,
    reconnect_ms: u64,
    /// The id and epoch of the newest leader, while it leads.
    leader: Option<(u32, i64)>,
    /// The epoch in which each serving server serves.
    serving: BTreeMap<u32, i64>,
    /// The active pauses and partitions, by fault id.
    disruptions: BTreeMap<u64, Disruption>,
    /// The server of each client connection.
    connections: BTreeMap<u64, u32>,
    /// Whether there has ever been a quorum.
    started: bool,
    /// The start of the current outage.
    down_since: Option<u64>,
    /// Whether a client has been connected since the previous outage.
    had_clients: bool,
    /// Whether the last outage is over for the servers, but no client has reconnected yet.
    awaiting_client: bool,
    ended: Vec<Outage>,
}

impl Availability {
    pub(super) const fn new(quorum: Quorum, reconnect_ms: u64) -> Self {
        Self {
            quorum,
            reconnect_ms,
            leader: None,
            serving: BTreeMap::new(),
            disruptions: BTreeMap::new(),
            connections: BTreeMap::new(),
            started: false,
            down_since: None,
            had_clients: false,
            awaiting_client: false,
            ended: Vec::new(),
        }
    }

    pub(super) const fn leader(&self) -> Option<(u32, i64)> {
        self.leader
    }

    pub(super) fn leading(&mut self, now: u64, server: u32, epoch: i64) {
        self.leader = Some((server, epoch));
        self.serving.insert(server, epoch);
        self.update(now);
    }

    /// Records that a server follows in `epoch`, or does not serve at all.
    pub(super) fn following(&mut self, now: u64, server: u32, epoch: Option<i64>) {
        self.leader = self.leader.filter(|(leader, _)| *leader != server);
        let before = match epoch {
            Some(epoch) => self.serving.insert(server, epoch),
            None => self.serving.remove(&server),
        };
        if before != epoch || epoch.is_some() {
            self.update(now);
        }
    }

    pub(super) fn reconfigured(&mut self, now: u64, quorum: Quorum) {
        self.quorum = quorum;
        self.update(now);
    }

    pub(super) fn fault(&mut self, now: u64, id: u64, disruption: Disruption) {
        if matches!(disruption, Disruption::Pause(_) | Disruption::Partition(..)) {
            // A disruption during the first election turns the rest of it into an outage.
            self.started = true;
            self.disruptions.insert(id, disruption);
            self.update(now);
        }
    }

    pub(super) fn fault_ended(&mut self, now: u64, id: u64) {
        if self.disruptions.remove(&id).is_some() {
            self.update(now);
        }
    }

    pub(super) fn connected(&mut self, now: u64, connection: u64, server: u32) {
        self.connections.insert(connection, server);
        self.had_clients = true;
        if std::mem::take(&mut self.awaiting_client)
            && let Some(last) = self.ended.last_mut().filter(|last| now <= last.until_ms() + self.reconnect_ms)
        {
            last.length_ms = now - last.from_ms;
        }
    }

    pub(super) fn disconnected(&mut self, connection: u64) {
        self.connections.remove(&connection);
    }

    /// Returns whether a connection's server is cut off, while a quorum serves other clients.
    pub(super) fn is_cut_off(&self, connection: u64) -> bool {
        let is_away = |server: &u32| !self.disruptions.is_empty() && !self.is_with_leader(*server);
        self.connections.get(&connection).is_some_and(is_away)
            && self.down_since.is_none()
            && !self.connections.values().all(is_away)
    }

    /// Returns whether `server` serves under the current leader and can exchange messages with it.
    fn is_with_leader(&self, server: u32) -> bool {
        let Some((leader, epoch)) = self.leader else { return false };
        let separates = |disruption: &Disruption| match disruption {
            Disruption::Pause(paused) => *paused == server || *paused == leader,
            Disruption::Partition(a, b) => {
                let across = |x, y| a.contains(&x) && b.contains(&y);
                server != leader && (across(server, leader) || across(leader, server))
            }
            _ => false,
        };
        self.serving.get(&server) == Some(&epoch) && !self.disruptions.values().any(separates)
    }

    fn update(&mut self, now: u64) {
        let available = self.leader.is_some() && self.quorum.is_quorum(|index| self.is_with_leader(index as u32 + 1));
        if !available {
            if self.started && self.down_since.is_none() {
                // If no client got through since the previous outage, clients see both as one.
                let waiting = std::mem::take(&mut self.awaiting_client);
                let previous = self.ended.pop_if(|last| waiting && now <= last.until_ms() + self.reconnect_ms);
                self.had_clients |= previous.is_some();
                self.down_since = Some(previous.map_or(now, |outage| outage.from_ms));
            }
            return;
        }
        self.started = true;
        if let Some(from_ms) = self.down_since.take().filter(|from_ms| *from_ms < now) {
            self.ended.push(no_quorum(from_ms, now, true));
            let served = self.connections.values().any(|server| self.is_with_leader(*server));
            self.awaiting_client = self.had_clients && !served;
            self.had_clients = !self.connections.is_empty();
        }
    }

    /// Returns all outages up to `end_ms`, merged with those that the clients' requests and connections show.
    pub(super) fn outages(&self, end_ms: u64, of_clients: Vec<Outage>) -> Vec<Outage> {
        let mut all = of_clients;
        all.extend(self.ended.iter().cloned());
        let down_since = if self.started { self.down_since } else { Some(0) };
        all.extend(down_since.filter(|from_ms| *from_ms < end_ms).map(|from_ms| no_quorum(from_ms, end_ms, false)));
        all.sort_by_key(|outage| outage.from_ms);
        // The longest part gives the reason. A cause counts for more than its effects, which may outlast it.
        let weight = |part: &Outage| match part.reason {
            OutageReason::NoQuorum => part.length_ms + self.reconnect_ms,
            OutageReason::NoConnection => part.length_ms + STALL_MS,
            OutageReason::WritesStalled | OutageReason::WritesRefused => part.length_ms,
        };
        let (mut merged, mut heaviest, mut lost_quorum) = (Vec::<Outage>::new(), 0, false);
        for part in all {
            let is_no_quorum = part.reason == OutageReason::NoQuorum;
            let Some(last) = merged.last_mut().filter(|last| part.from_ms <= last.until_ms()) else {
                heaviest = weight(&part);
                lost_quorum = is_no_quorum;
                merged.push(part);
                continue;
            };
            let until_ms = last.until_ms().max(part.until_ms());
            // A write that was merely in flight when the quorum was lost does not make the outage begin earlier.
            if is_no_quorum && !lost_quorum && part.from_ms < last.from_ms + STALL_MS {
                last.from_ms = part.from_ms;
            }
            lost_quorum |= is_no_quorum;
            last.length_ms = until_ms - last.from_ms;
            last.recovered &= part.recovered;
            if weight(&part) > heaviest {
                heaviest = weight(&part);
                last.reason = part.reason;
            }
        }
        merged
    }
}

const fn no_quorum(from_ms: u64, until_ms: u64, recovered: bool) -> Outage {
    Outage { from_ms, length_ms: until_ms - from_ms, recovered, reason: OutageReason::NoQuorum, after: None }
}
