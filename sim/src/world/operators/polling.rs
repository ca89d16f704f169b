//! A simulated operator who polls the servers and sends them harmless commands. What a server reports must match the
//! run (L13), and each command must have its effect (L12). One server is polled per tick.

use std::collections::BTreeSet;

use quorate_core::disk::inspect::snapshot_zxid;
use quorate_core::event::{AdminCommand, Dir, Input, Port};
use quorate_core::ids::Zxid;
use quorate_core::peer::Peer;

use super::World;
use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::spec::RunSpec;
use crate::world::queue::SimEvent;

/// A word that is always allowed, one that is refused, and the one that has an argument.
const WORDS: [&[u8]; 3] = [b"srvr", b"dump", b"stmk\0\0\0\0\0\0\0\x01"];
/// The most requests that a server may count in the turn in which it resets its statistics.
const REQUESTS_PER_TURN: u64 = 256;

/// The state of the operator.
#[derive(Debug)]
pub(super) struct Monitoring {
    stream: Stream,
    /// The snapshot that was asked for last: the server, the zxid that it had applied, and the time.
    snapshot: Option<(usize, Zxid, Micros)>,
    /// The servers that were told to shed connections.
    shedding: BTreeSet<usize>,
    /// For each server, the proposals that it has made since it started or reset its statistics.
    pub(super) proposals: Vec<u64>,
}

impl Monitoring {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let stream = Stream::new(spec.seed, Purpose::Spec, 103);
        Self { stream, snapshot: None, shedding: BTreeSet::default(), proposals: vec![0; spec.servers()] }
    }

    pub(super) fn has_shed(&self, n: usize) -> bool {
        self.shedding.contains(&n)
    }
}

impl World<'_> {
    /// Polls a random server, and sometimes sends it a command.
    pub(super) fn poll_server(&mut self) {
        self.queue.push(self.now + self.ticks(1), SimEvent::Poll);
        let n = self.monitoring.stream.index(self.nodes.len());
        if self.nodes[n].paused || self.nodes[n].server().is_none() {
            return;
        }
        self.check_reports(n);
        self.check_snapshot_command();
        // The checks at the end of a run wait until the servers are idle.
        if !self.faults.over {
            self.send_harmless_command(n);
        }
    }

    fn send_harmless_command(&mut self, n: usize) {
        let command = match self.monitoring.stream.below(self.settings.generation.polls_per_command) {
            0 => AdminCommand::Snapshot,
            1 => AdminCommand::ResetStats,
            2 => AdminCommand::ResetConnectionStats,
            3 if self.hold_ms(n).is_some() && self.spec.seed.is_multiple_of(2) => {
                self.monitoring.shedding.insert(n);
                AdminCommand::Shed(50)
            }
            3 => {
                let word = WORDS[self.monitoring.stream.index(WORDS.len())];
                return self.send_external(n, n, Port::Client, word);
            }
            4 if self.steady_since(n).is_some() => return self.check_stored_data(n),
            5 | 6 if self.settings.generation.sends_sync_commands && !self.mixed.zookeepers.contains(&n) => {
                AdminCommand::Sync
            }
            _ => return,
        };
        let received = |peer: &Peer| match command {
            AdminCommand::ResetStats => peer.front().stats().received,
            AdminCommand::ResetConnectionStats => peer.front().connections().map(|conn| conn.received).sum(),
            _ => 0,
        };
        let before = self.nodes[n].server().map_or(0, received);
        if command == AdminCommand::ResetStats {
            self.monitoring.proposals[n] = 0;
        }
        self.step(n, Input::Admin(command.clone()));
        let Some(peer) = self.nodes[n].server() else { return };
        if command == AdminCommand::Snapshot {
            self.monitoring.snapshot = Some((n, peer.applied_zxid(), self.now));
        } else if before > REQUESTS_PER_TURN && received(peer) >= before {
            self.unjustified(n, "L12", "the server still has its statistics", "it was told to reset them");
        }
    }

    /// Checks that a steady server has the snapshot that was asked for, once it says that it is taking none.
    fn check_snapshot_command(&mut self) {
        let Some((n, applied, at)) = self.monitoring.snapshot else { return };
        let node = &self.nodes[n];
        let is_idle = node.server().is_some_and(|peer| !peer.is_taking_snapshot())
            && node.lanes.iter().all(|lane| lane.ops.is_empty());
        if !is_idle || self.steady_since(n).is_none_or(|since| since > at) {
            return;
        }
        self.monitoring.snapshot = None;
        if node.disk.names(Dir::Data).filter_map(snapshot_zxid).all(|zxid| zxid < applied) {
            let rule = format!("it was told to take one at {} ms", at / 1000);
            self.unjustified(n, "L12", &format!("the server has no snapshot at {applied} or later"), &rule);
        }
    }
}
