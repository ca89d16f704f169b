//! Runs the core's [`Checksums`] on the connections between servers, and compares what they pass on with what was sent.

use quorate_core::checksums::{Checksums, Mismatch};
use quorate_core::event::Port;

use super::World;
use crate::check::case::Case;
use crate::world::hook::Moment;
use crate::world::network::{CheckedEnd, ConnId};

impl World<'_> {
    /// Gives one end of a new connection its checksums, if it has any.
    pub(super) fn add_checksums(&mut self, id: ConnId, side: usize) {
        let has_checksums = self.has_checksums;
        let Some(conn) = self.net.get(id).filter(|conn| has_checksums && conn.port != Port::Client) else { return };
        let n = conn.ends[side].host as usize;
        if let Some(peer) = self.nodes[n].server().filter(|_| !self.mixed.zookeepers.contains(&n)) {
            let checksums = Checksums::new(conn.port, side == 0).planted(peer.config().mutants);
            conn.checked[side] = Some(Box::new(CheckedEnd::new(checksums)));
        }
    }

    /// Returns what a server gets for the bytes that arrive in direction `d`, or `None` if it has no checksums.
    pub(super) fn verify(&mut self, id: ConnId, d: usize, wire: &[u8]) -> Option<(Vec<u8>, Result<(), Mismatch>)> {
        let conn = self.net.get(id)?;
        let (receiver, mut buffer) = (conn.checked[1 - d].as_mut()?, Vec::new());
        let (bytes, result) = receiver.checksums.receive(wire, &mut buffer);
        // A changed handshake can make a probe look like an election connection. The prober then expects no records,
        // and rejects them by the checksum of a response.
        let is_agreed = !receiver.is_changed;
        let (port, n) = (conn.port, conn.ends[1 - d].host as usize);
        let changed = conn.checked[d].as_mut().and_then(|end| end.compare(bytes));
        if changed == Some(true) && !is_agreed {
            self.triggers.reach(Case::ProbeMistaken);
        }
        match changed {
            Some(true) if is_agreed && !self.relaxations.outside_fault_model => self.show(&Moment::ChangedBytes(n)),
            Some(_) => self.accept_changed_bytes(port),
            None => {}
        }
        Some((bytes.to_vec(), result))
    }
}
