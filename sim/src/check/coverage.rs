//! State coverage: which events servers saw in which role, phase, log state and fault situation.
//!
//! A coverage tuple is (role, phase, log, faults, event). An event is a server's [`Effect`] or a message that it reads.
//! The number and rarity of the tuples that runs reach show how well the generators explore the state space. Coverage
//! does not guide the generators (`docs/simulator.md`).

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use quorate_core::event::{Event, Port, Role};
use quorate_core::ids::{Epoch, Zxid};
use quorate_core::wire::packet::{kind, kind_name};

use crate::spec::effect::Effect;

const ROLES: &[&str] = &["recovering", "looking", "following", "observing", "leading"];
/// The phases of a role: discovery, sync until NEWLEADER is acknowledged, waiting for UPTODATE, and broadcast.
const PHASES: &[&str] = &["start", "synchronising", "waiting", "broadcast"];
/// The states of a server's log relative to the committed history.
const LOGS: &[&str] = &["behind", "equal", "ahead", "diverged"];
/// The names of the combinations of the `network` and `machine` flags in [`FaultFlags`].
const FAULTS: &[&str] = &["none", "network", "machine", "network+machine"];
/// Message numbers for the election and client ports. They follow the quorum packet types, where 0 means unrecognised
/// bytes.
const NOTIFICATION: i32 = kind::INFORM_AND_ACTIVATE + 1;
const CLIENT: i32 = kind::INFORM_AND_ACTIVATE + 2;
const EVENTS: usize = Effect::COUNT + CLIENT as usize + 1;
const TUPLES: usize = ROLES.len() * PHASES.len() * LOGS.len() * 2 * FAULTS.len() * EVENTS;

/// One state coverage tuple. Its `Display` output names each component.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Tuple(u32);

impl fmt::Display for Tuple {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0 as usize;
        let mut part = |size: usize| {
            let part = rest % size;
            rest /= size;
            part
        };
        let event = part(EVENTS);
        let (fault, others) = (FAULTS[part(FAULTS.len())], ["", "+others"][part(2)]);
        let (log, phase, role) = (LOGS[part(LOGS.len())], PHASES[part(PHASES.len())], ROLES[part(ROLES.len())]);
        write!(f, "{role} {phase} {log} {fault}{others} ")?;
        let Some(message) = event.checked_sub(Effect::COUNT) else {
            return f.write_str(Effect::names().nth(event).unwrap_or_default());
        };
        match message as i32 {
            0 => f.write_str("read-bytes"),
            NOTIFICATION => f.write_str("read-notification"),
            CLIENT => f.write_str("read-client"),
            packet => write!(f, "read-{}", kind_name(packet)),
        }
    }
}

/// The set of coverage tuples that a run has reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reached(Vec<u64>);

impl Default for Reached {
    fn default() -> Self {
        Self(vec![0; TUPLES.div_ceil(64)])
    }
}

impl Reached {
    fn put(&mut self, tuple: usize) {
        self.0[tuple / 64] |= 1 << (tuple % 64);
    }
    /// Returns the number of tuples in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }
    /// Returns all tuples in ascending order.
    pub fn tuples(&self) -> impl Iterator<Item = Tuple> {
        let bits = |word: u64| (0..64).filter(move |bit| word >> bit & 1 == 1);
        self.0.iter().zip(0..).flat_map(move |(word, i)| bits(*word).map(move |bit| Tuple(i * 64 + bit)))
    }
}

/// The kinds of faults that currently affect a server.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct FaultFlags {
    /// Whether a fault affects the server's connections.
    pub(crate) network: bool,
    /// Whether a fault affects the server's process, disk or clock.
    pub(crate) machine: bool,
    /// Whether any other server is down or paused.
    pub(crate) others: bool,
}

/// The current state of one server, for coverage purposes.
#[derive(Clone, Copy, Default, Debug)]
struct ServerState {
    role: usize,
    phase: usize,
    logged: Zxid,
    fault_flags: FaultFlags,
}

/// Records the state coverage of a run.
#[derive(Debug)]
pub(crate) struct Recorder {
    servers: Vec<ServerState>,
    /// The highest committed zxid. `ends` holds the highest one of each epoch.
    tip: Zxid,
    ends: BTreeMap<Epoch, Zxid>,
    pub(crate) reached: Reached,
}

impl Recorder {
    pub(crate) fn new(servers: usize) -> Self {
        let (servers, ends) = (vec![ServerState::default(); servers], BTreeMap::new());
        Self { servers, tip: Zxid::ZERO, ends, reached: Reached::default() }
    }

    /// Updates the faults that affect each server.
    pub(crate) fn fault_flags(&mut self, fault_flags: &[FaultFlags]) {
        self.servers.iter_mut().zip(fault_flags).for_each(|(state, fault_flags)| state.fault_flags = *fault_flags);
    }

    /// Records that server `n` has started.
    pub(crate) fn started(&mut self, n: usize) {
        (self.servers[n].role, self.servers[n].phase) = (0, 0);
    }

    /// Records an effect of server `n`.
    pub(crate) fn effect(&mut self, n: usize, effect: Effect) {
        self.put(n, effect as usize);
    }

    /// Records the messages in bytes that server `n` has read.
    pub(crate) fn read(&mut self, n: usize, port: Port, mut bytes: &[u8]) {
        let message = |number: i32| Effect::COUNT + usize::try_from(number).unwrap_or(0);
        match port {
            Port::Election => self.put(n, message(NOTIFICATION)),
            Port::Client => self.put(n, message(CLIENT)),
            // Quorum packets have no length prefix, so snapshot data or a partial packet is occasionally mistaken for a
            // packet.
            Port::Quorum => loop {
                let number = |at: usize| bytes.get(at..at + 4).map(|b| i32::from_be_bytes([b[0], b[1], b[2], b[3]]));
                let kind = number(0).filter(|k| (1..=kind::INFORM_AND_ACTIVATE).contains(k)).unwrap_or(0);
                self.put(n, message(kind));
                let data = number(12).and_then(|len| usize::try_from(len.max(0)).ok()).unwrap_or(0);
                match bytes.get(data.saturating_add(20)..) {
                    Some(rest) if kind > 0 && !rest.is_empty() => bytes = rest,
                    _ => break,
                }
            },
        }
    }

    /// Updates the state of server `n` from an event that it reported.
    pub(crate) fn event(&mut self, n: usize, event: &Event) {
        let state = &mut self.servers[n];
        match event {
            Event::RoleChanged { role, .. } => {
                state.phase = 0;
                state.role = match role {
                    Role::Recovering => 0,
                    Role::Looking | Role::ReadOnly => 1,
                    Role::Following => 2,
                    Role::Observing => 3,
                    Role::Leading | Role::Standalone => 4,
                };
            }
            Event::EpochAcked(_) | Event::EpochCurrent(_) if state.phase == 0 => state.phase = 1,
            Event::NewLeaderAcked { .. } => state.phase = 2,
            Event::UpToDate { .. } => state.phase = 3,
            Event::Established { last_logged, .. } => {
                state.phase = 3;
                self.record_commit(*last_logged);
            }
            Event::Decided(zxid) => self.record_commit(*zxid),
            Event::Logged { zxid, .. } => state.logged = *zxid,
            Event::Truncated(to) => state.logged = state.logged.min(*to),
            Event::TreeReplaced { zxid, .. } if state.role != 0 => state.logged = *zxid,
            Event::Recovered { last_logged, .. } => state.logged = *last_logged,
            _ => {}
        }
    }

    fn record_commit(&mut self, zxid: Zxid) {
        self.tip = self.tip.max(zxid);
        let end = self.ends.entry(zxid.epoch()).or_default();
        *end = (*end).max(zxid);
    }

    /// Returns the index in `LOGS` for a log that ends at `logged`: behind, equal to, ahead of or diverged from the
    /// committed history.
    fn relation(&self, logged: Zxid) -> usize {
        if logged.epoch() < self.tip.epoch() {
            let end = self.ends.get(&logged.epoch()).copied().unwrap_or_default();
            return if logged > end { 3 } else { 0 };
        }
        match logged.cmp(&self.tip) {
            Ordering::Less => 0,
            Ordering::Equal => 1,
            Ordering::Greater => 2,
        }
    }

    fn put(&mut self, n: usize, event: usize) {
        let ServerState { role, phase, logged, fault_flags } = self.servers[n];
        let faults = usize::from(fault_flags.network) | usize::from(fault_flags.machine) << 1;
        let mut tuple = (role * PHASES.len() + phase) * LOGS.len() + self.relation(logged);
        tuple = tuple * 2 + usize::from(fault_flags.others);
        self.reached.put((tuple * FAULTS.len() + faults) * EVENTS + event);
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::wire::packet::Packet;

    use super::*;

    fn texts(recorder: &Recorder) -> Vec<String> {
        recorder.reached.tuples().map(|t| t.to_string()).collect()
    }

    #[test]
    fn each_packet_yields_a_named_tuple() {
        let mut bytes = Vec::new();
        Packet::new(kind::PROPOSAL, Zxid::new(1, 1), Some(b"xyz")).encode(&mut bytes);
        Packet::new(kind::COMMIT, Zxid::new(1, 1), None).encode(&mut bytes);
        let mut recorder = Recorder::new(2);
        recorder.event(1, &Event::RoleChanged { role: Role::Following, epoch: 1 });
        recorder.event(1, &Event::UpToDate { epoch: 1, applied: Zxid::ZERO });
        recorder.fault_flags(&[FaultFlags::default(), FaultFlags { network: true, machine: false, others: true }]);
        recorder.read(1, Port::Quorum, &bytes);
        recorder.read(1, Port::Quorum, b"a snapshot");
        let at = "following broadcast equal network+others read-";
        assert_eq!(texts(&recorder), ["bytes", "PROPOSAL", "COMMIT"].map(|what| format!("{at}{what}")));
        assert_eq!(recorder.reached.count(), 3);
    }

    #[test]
    fn log_state_is_relative_to_committed_history() {
        let mut recorder = Recorder::new(1);
        let mut log_state_after = |event: Event| {
            recorder.event(0, &event);
            LOGS[recorder.relation(recorder.servers[0].logged)]
        };
        let logged = |epoch, counter| Event::Logged { zxid: Zxid::new(epoch, counter), hash: 0 };
        assert_eq!(log_state_after(logged(1, 1)), "ahead");
        assert_eq!(log_state_after(Event::Decided(Zxid::new(1, 1))), "equal");
        assert_eq!(log_state_after(logged(1, 2)), "ahead");
        assert_eq!(log_state_after(Event::Decided(Zxid::new(2, 1))), "diverged");
        assert_eq!(log_state_after(Event::Truncated(Zxid::new(1, 1))), "behind");
    }
}
