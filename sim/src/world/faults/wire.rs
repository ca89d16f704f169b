//! Network faults: partitions, and delayed, corrupted, duplicated or lost data.

use quorate_core::event::Port;

use crate::base::rng::{Purpose, Stream};
use crate::spec::{Choice, Fault, FaultKind, FaultSpec};
use crate::world::World;
use crate::world::network::{Block, Delay, Noise, NoiseKind, PacketLimit, Slow, Tap};
use crate::world::queue::SimEvent;

/// The probability, per thousand, that a corruption fault affects a chunk.
const CORRUPT_PERMILLE: u64 = 60;

/// The reason reported when a run leaves the fault model because a connection altered its bytes.
const UNRELIABLE_CONNECTION: &str = "the network violates TCP's delivery guarantees";

impl World<'_> {
    /// Applies a fault that affects links for its whole duration. Returns `false` if either side is empty.
    pub(super) fn apply_link_fault(&mut self, f: &FaultSpec, fault: Fault) -> bool {
        let (from, to) = (self.named(f.from.as_ref()), self.named(f.to.as_ref()));
        if !from.contains(&true) || !to.contains(&true) {
            return false;
        }
        let id = f.id;
        match fault {
            Fault::Partition => self.block(id, [from, to], true, None),
            Fault::PortBlock { port } => self.block(id, [from, to], true, Some(port)),
            Fault::SlowLink { more_ms } => {
                self.net.slow.push(Slow { id, from, to, how: Delay::More(more_ms * 1000) });
            }
            Fault::NewestFirst { within_ms } => {
                self.net.slow.push(Slow { id, from, to, how: Delay::Mirror(within_ms * 1000) });
            }
            Fault::PacketLoss { permille } => {
                // Only a production run compares pauses, and so needs the losses to end with the fault.
                let hold_ms = f.hold_ms.filter(|_| self.spec.settings.is_production());
                let until = hold_ms.map_or(u64::MAX, |ms| self.now + ms.unsigned_abs() * 1000);
                let slow = |from, to| Slow { id, from, to, how: Delay::Retransmit { permille, until } };
                self.net.slow.extend([slow(from.clone(), to.clone()), slow(to, from)]);
            }
            Fault::Bounded { packets, cuts } => self.net.paths.push(PacketLimit { id, from, to, packets, cuts }),
            Fault::Replay => {
                if self.net.tap.is_some() {
                    return false;
                }
                self.net.tap = Some(Tap { id, from, to, conn: None, bytes: Vec::new() });
            }
            Fault::Corrupt { port } => {
                if port == Port::Client || !self.all_have_checksums() {
                    self.accept_changed_bytes(port);
                }
                self.net.noise.push(self.noise(id, [from, to], Some(port), NoiseKind::Corrupt, CORRUPT_PERMILLE));
            }
            Fault::Lose { permille } | Fault::Duplicate { permille } => {
                let has_client = [&from, &to].iter().any(|side| side[self.nodes.len()..].contains(&true));
                if has_client || !self.all_have_checksums() {
                    self.leave_fault_model(UNRELIABLE_CONNECTION);
                }
                let what = if f.kind == FaultKind::Lose { NoiseKind::Lose } else { NoiseKind::Duplicate };
                self.net.noise.push(self.noise(id, [from, to], None, what, permille));
            }
            _ => self.block(id, [from, to], false, None),
        }
        true
    }

    fn all_have_checksums(&self) -> bool {
        self.has_checksums && self.mixed.zookeepers.is_empty()
    }

    /// Relaxes the checks, because changed bytes can reach a server on this port.
    pub(in crate::world) fn accept_changed_bytes(&mut self, port: Port) {
        self.relaxations.bytes_corrupted = true;
        if port != Port::Election {
            self.leave_fault_model(UNRELIABLE_CONNECTION);
        }
    }

    fn noise(&self, id: u32, ends: [Vec<bool>; 2], port: Option<Port>, what: NoiseKind, permille: u64) -> Noise {
        let [from, to] = ends;
        let rng = Stream::new(self.spec.seed, Purpose::Noise, u64::from(id));
        Noise { id, from, to, port, what, permille, rng }
    }

    pub(super) fn block(&mut self, id: u32, ends: [Vec<bool>; 2], both: bool, port: Option<Port>) {
        let [from, to] = ends;
        if both {
            self.net.blocks.push(Block { id, from: to.clone(), to: from.clone(), port });
        }
        self.net.blocks.push(Block { id, from, to, port });
    }

    /// Resets one connection between the two sides of a fault. Returns `false` if there is none.
    pub(super) fn cut_one(&mut self, f: &FaultSpec, choice: Choice) -> bool {
        let Some(id) = self.connection(f, choice) else { return false };
        self.cut(id, choice.number());
        true
    }

    /// Replays the bytes recorded by the fault's tap on a new external connection.
    pub(super) fn replay(&mut self, f: &FaultSpec) {
        let Some(tap) = self.net.tap.take_if(|tap| tap.id == f.id) else { return };
        let Some((port, from, to)) = tap.conn.map(|(_, port, from, to)| (port, from, to)) else { return };
        if tap.bytes.is_empty() {
            return;
        }
        self.faults.mark_effective(f.id);
        self.leave_fault_model("the network replayed data from another connection");
        self.send_external(from as usize, to as usize, port, &tap.bytes);
    }

    /// Sends malformed data to server `n` on an external connection.
    pub(super) fn send_garbage(&mut self, n: usize, choice: Choice) {
        let mut s = Stream::new(self.spec.seed, Purpose::Wire, 1 + choice.number());
        let port = [Port::Election, Port::Quorum, Port::Client][s.index(3)];
        let bytes = garbage(&mut s);
        let from = (n + 1 + s.index(self.nodes.len().max(2) - 1)) % self.nodes.len();
        self.send_external(from, n, port, &bytes);
    }

    /// Changes the IP address of server `n`.
    pub(super) fn change_address(&mut self, f: &FaultSpec, n: usize, choice: Choice) -> bool {
        self.begin_to_remember_names();
        // Either the two servers' names are swapped, or the name stays unresolvable until the fault ends.
        let other = f.to.as_deref().and_then(crate::base::names::server).filter(|o| *o < self.nodes.len() && *o != n);
        for moved in std::iter::once(n).chain(other) {
            self.cut_off(moved, choice.number());
        }
        match other {
            Some(other) => {
                self.net.set_host_of(n, other);
                self.net.set_host_of(other, n);
            }
            None => self.net.set_host_of(n, usize::MAX),
        }
        true
    }

    /// Gives a server a new address, and resets all connections to the old one.
    fn cut_off(&mut self, n: usize, value: u64) {
        let here = |c: &crate::world::network::Conn| c.ends.iter().any(|e| e.host as usize == n);
        let held: Vec<_> = self.net.all().filter(|(_, c)| here(c)).map(|(id, c)| (id, c.connecting)).collect();
        for (id, asking) in held {
            if asking {
                self.queue.push(self.now, SimEvent::Refuse(id));
            } else {
                self.cut(id, value);
            }
        }
        self.nodes[n].moves = self.nodes[n].moves.wrapping_add(1);
    }

    /// Makes a server's name resolve to that server again. If the name pointed to another server, the address changes
    /// again so that no misdirected connection survives. ZooKeeper's protocol does not identify the leader, so a
    /// learner would never notice.
    pub(crate) fn restore_address(&mut self, n: usize) {
        let led = self.net.host_of(n);
        self.net.set_host_of(n, n);
        if led != n && led < self.nodes.len() {
            self.cut_off(n, 0);
        }
    }

    /// Resets a connection, and delivers only a prefix of the bytes in flight.
    pub(crate) fn cut(&mut self, id: crate::world::network::ConnId, value: u64) {
        for side in 0..2 {
            let in_flight = self.net.bytes_in_flight(id, side);
            let mut keep = value.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 7;
            keep %= in_flight + 1;
            self.net.cut(id, side, keep);
            if let Some(at) = self.net.end_direction(id, side, self.now) {
                self.queue.push(at.max(self.now), SimEvent::Deliver { conn: id, dir: side as u8 });
            }
        }
    }
}

/// Generates bytes that violate the protocol.
fn garbage(s: &mut Stream) -> Vec<u8> {
    let length = s.log_between(1, 2048) as usize;
    let mut bytes: Vec<u8> = (0..length).map(|_| s.below(256) as u8).collect();
    let head: &[u8] = match s.below(6) {
        // In order: a huge frame length, a negative length, an election handshake from an unknown server, and a
        // handshake without its address.
        0 => &[0x7f, 0xff, 0xff, 0xff],
        1 => &[0xff, 0xff, 0xff, 0xfe],
        2 => &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0x7f, 0xff, 0, 0],
        3 => &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 4],
        // The first half of a FOLLOWERINFO packet.
        4 => &[0, 0, 0, 11, 0, 0, 0, 0, 0, 0, 0, 1],
        _ => &[],
    };
    bytes.splice(0..0, head.iter().copied());
    bytes
}
