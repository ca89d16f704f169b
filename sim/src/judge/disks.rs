//! Compares what a server reports with the bytes on its disk: that its data is durable (Z13) and has no gap (Z14), and
//! that it erases no committed transaction (U7).

use quorate_core::event::{Event, Health};

use super::{Findings, Judge};
use crate::check::durability::{self, Durability};
use crate::check::erasure::Erasure;
use crate::check::trigger::Exception;
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::{Finding, Moment};

#[derive(Debug)]
pub(super) struct Disks {
    /// The writes of each server's current process.
    durability: Vec<Durability>,
    erasure: Erasure,
}

impl Judge for Disks {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Started(n) => self.restart(n),
            Moment::DiskDone(n, op) => self.durability[n].done(op),
            Moment::Event(n, event) => self.check_event(world, n, event, findings),
            _ => {}
        }
    }
}

impl Disks {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self { durability: (0..spec.servers()).map(|_| Durability::default()).collect(), erasure: Erasure::default() }
    }

    fn restart(&mut self, n: usize) {
        self.durability[n] = Durability::default();
        self.erasure.started(n);
    }

    fn check_event(&mut self, world: &World<'_>, n: usize, event: &Event, findings: &mut Findings) {
        let disk = &world.nodes[n].disk;
        let has_lost_files = world.nodes[n].ground_truth.lost_files_at.is_some();
        if let Some(lacks) = self.durability[n].check_event(event, disk)
            && !findings.exceptions.allow(Exception::CorruptDisk, has_lost_files)
        {
            findings.unkept(n, "Z13", event, lacks);
        }
        // An observer without a log has no copy to lose, and changed bytes can forge a leader's proof.
        let has_no_log = world.spec.topology.forgetful_observers && !world.spec.is_voter(n);
        if let Some(erased) = self.erasure.observe(n, event, disk)
            && !findings.exceptions.allow(Exception::ObserverWithoutLog, has_no_log)
            && !findings.exceptions.allow(Exception::CorruptDisk, has_lost_files)
            && !findings.exceptions.allow(Exception::CorruptVotes, world.relaxations.bytes_corrupted)
        {
            findings.unkept(n, "U7", event, erased);
        }
        let is_whole = || disk.is_intact() && !world.nodes[n].ground_truth.has_hidden_gap;
        // A server that awaits the history which an operator has kept counts in quorums, but has no copy yet.
        let awaits = || world.nodes[n].server().is_some_and(|peer| peer.history_status().awaits.is_some());
        if matches!(event, Event::Recovered { health: Health::Intact, .. }) && is_whole() && !awaits() {
            if let Some(hole) = durability::find_gap(disk) {
                findings.unkept(n, "Z14", event, hole);
            }
            findings.list.push(Finding::Repaired { node: n });
        }
    }
}
