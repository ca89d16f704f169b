//! When each server was in contact with a quorum, by what the network delivered on quorum connections.
//!
//! The bytes are not read. Each send is stamped with what its server had heard by then, so this shows what a server
//! could have known, whatever it has made of that.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use crate::spec::RunSpec;
use crate::spec::latency::longest_hop;

/// Shorter gaps are not recorded, in ms. No default closes a connection for them.
const LEAST_GAP_MS: u64 = 250;

/// What a sender knew. All are virtual times in ms.
#[derive(Clone, Copy, Debug)]
struct Stamp {
    sent: u64,
    /// When the receiver had sent the newest bytes that the sender had read.
    echo: u64,
    /// The same for the newest bytes after which the sender had had contact with a quorum.
    confirmed: u64,
}

/// What a server has had from another.
#[derive(Debug, Default)]
struct Heard {
    arrived: u64,
    sent: u64,
    echo: u64,
    confirmed: u64,
    /// When each later send arrived, and when it was made.
    unconfirmed: VecDeque<(u64, u64)>,
}

/// Is given a test for membership, and returns whether the members are a quorum.
pub(crate) type IsQuorum<'a> = &'a dyn Fn(&dyn Fn(usize) -> bool) -> bool;

/// One direction of a connection, and the bytes that it has carried so far.
pub(crate) struct Flow {
    pub(crate) direction: (u64, usize),
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) bytes: u64,
}

/// From `since` until `until`, a server's newest contact was that of `since`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Gap {
    pub(crate) since: u64,
    pub(crate) until: u64,
}

impl Gap {
    /// Returns when the gap has lasted for half of a session's timeout, and when it has ended for the server.
    pub(crate) fn overdue(self, spec: &RunSpec, timeout_ms: u64) -> RangeInclusive<u64> {
        // Contact is confirmed only with PINGs, and waits for two of them. A leader sends four in its timeout.
        let settings = &spec.settings;
        let key_ms = settings.leader_timeout.max(settings.restart_leader_timeout).unwrap_or(0);
        let pings_ms = (spec.timing.tick_ms / 4).max(key_ms.min(spec.timing.tick_ms) / 2).unsigned_abs();
        let from = self.since + (timeout_ms / 2).saturating_sub(pings_ms);
        from..=if from <= self.until { self.until.saturating_add(pings_ms + 4 * longest_hop(spec) / 1000) } else { 0 }
    }
}

#[derive(Debug)]
struct Server {
    heard: BTreeMap<usize, Heard>,
    contact: u64,
    gaps: Vec<Gap>,
}

impl Server {
    /// Returns whether the servers `present` and those that have echoed the time `at` are a quorum.
    fn is_confirmed(&self, at: u64, present: [usize; 2], is_quorum: IsQuorum<'_>) -> bool {
        is_quorum(&|n| present.contains(&n) || self.heard.get(&n).is_some_and(|heard| heard.echo >= at))
    }
}

#[derive(Debug)]
pub(crate) struct Contacts {
    servers: Vec<Server>,
    /// The stamps that are on their way, each with the end of its bytes.
    in_flight: BTreeMap<(u64, usize), VecDeque<(u64, Stamp)>>,
}

impl Contacts {
    pub(crate) fn new(servers: usize) -> Self {
        let server = |_| Server { heard: BTreeMap::new(), contact: 0, gaps: Vec::new() };
        Self { servers: (0..servers).map(server).collect(), in_flight: BTreeMap::new() }
    }

    pub(crate) fn sent(&mut self, now: u64, flow: &Flow, is_quorum: IsQuorum<'_>) {
        let sender = &mut self.servers[flow.from];
        let mut heard = sender.heard.remove(&flow.to).unwrap_or_default();
        while let Some(&(arrived, sent)) = heard.unconfirmed.front()
            && (arrived <= sender.contact || sender.is_confirmed(arrived, [flow.from, flow.to], is_quorum))
        {
            heard.unconfirmed.pop_front();
            heard.confirmed = sent;
        }
        // A learner, which has opened the connection, renews its contact only in answer to its leader.
        let sent = if flow.direction.1 == 0 { heard.arrived } else { now };
        let stamp = Stamp { sent, echo: heard.sent, confirmed: heard.confirmed };
        sender.heard.insert(flow.to, heard);
        self.in_flight.entry(flow.direction).or_default().push_back((flow.bytes, stamp));
    }

    pub(crate) fn received(&mut self, now: u64, flow: &Flow, is_quorum: IsQuorum<'_>) {
        let Some(stamps) = self.in_flight.get_mut(&flow.direction) else { return };
        let arrived = stamps.partition_point(|(end, _)| *end <= flow.bytes);
        let Some((_, stamp)) = stamps.drain(..arrived).next_back() else { return };
        let server = &mut self.servers[flow.to];
        let heard = server.heard.entry(flow.from).or_default();
        (heard.arrived, heard.sent, heard.echo) = (now, stamp.sent, stamp.echo);
        heard.unconfirmed.push_back((now, stamp.sent));
        let echoes = server.heard.values().map(|heard| heard.echo).filter(|at| *at > server.contact);
        let direct = echoes.filter(|at| server.is_confirmed(*at, [flow.to; 2], is_quorum));
        let contact = direct.fold(stamp.confirmed, u64::max);
        if contact > server.contact {
            let gap = Gap { since: std::mem::replace(&mut server.contact, contact), until: now };
            server.gaps.extend((now - gap.since >= LEAST_GAP_MS).then_some(gap));
        }
    }

    /// Returns the gaps of server `n`, oldest first. The last one is still open.
    pub(crate) fn gaps_of(&self, n: usize) -> impl DoubleEndedIterator<Item = Gap> {
        let server = &self.servers[n];
        server.gaps.iter().copied().chain([Gap { since: server.contact, until: u64::MAX }])
    }

    pub(crate) fn gaps(&self) -> Vec<Vec<Gap>> {
        (0..self.servers.len()).map(|n| self.gaps_of(n).collect()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Server 0 leads five, and exchanges bytes with each follower every 100 ms, as far as `is_open` allows.
    fn longest_gaps(is_open: impl Fn(usize, usize, u64) -> bool) -> Vec<u64> {
        let mut contacts = Contacts::new(5);
        let is_quorum: IsQuorum<'_> = &|includes| (0..5).filter(|n| includes(*n)).count() >= 3;
        for now in (100..10_000).step_by(100) {
            for (from, to) in (1..5).flat_map(|n| [(0, n), (n, 0)]) {
                let flow = Flow { direction: (from as u64, to), from, to, bytes: now };
                contacts.sent(now, &flow, is_quorum);
                if is_open(from, to, now) {
                    contacts.received(now, &flow, is_quorum);
                }
            }
        }
        let longest = |gaps: &Vec<Gap>| gaps.iter().map(|gap| gap.until.min(10_000) - gap.since).max().unwrap_or(0);
        contacts.gaps().iter().map(|gaps| longest(gaps) / 1000).collect()
    }

    #[test]
    fn a_server_lacks_contact_if_it_or_its_leader_is_cut_off_in_either_direction() {
        let is_calm = |now| !(2000..5000).contains(&now);
        assert_eq!(longest_gaps(|_, _, _| true), [0; 5]);
        assert_eq!(longest_gaps(|from, _, now| from != 1 || is_calm(now)), [0, 3, 0, 0, 0]);
        assert_eq!(longest_gaps(|_, to, now| to != 1 || is_calm(now)), [0, 3, 0, 0, 0]);
        assert_eq!(longest_gaps(|from, to, now| from + to == 1 || is_calm(now)), [3; 5]);
    }
}
