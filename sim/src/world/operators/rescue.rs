//! A simulated operator who intervenes when too few servers trust their disks to elect a leader
//! (docs/disk-and-recovery.md, "When no leader is elected").
//!
//! A real operator risks losing writes with these steps. The simulated one knows which servers have the committed
//! transactions, and acts only when nothing can be lost.

use quorate_core::event::{Dir, Event, FileName};
use quorate_core::ids::Zxid;

use crate::check::case::Case;
use crate::check::observe::Down;
use crate::spec::quorum::Quorum;
use crate::spec::{Fault, RunSpec};
use crate::world::World;
use crate::world::queue::SimEvent;

/// The simulated operator's knowledge of the run, and the steps already taken.
#[derive(Debug)]
pub(super) struct Operator {
    /// The highest committed zxid.
    committed: Zxid,
    /// The version and quorum of the newest active configuration. The version is -1 until one was reported.
    members: (i64, Quorum),
    has_initialised: bool,
}

impl Operator {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self { committed: Zxid::ZERO, members: (-1, Quorum::of(&spec.topology)), has_initialised: false }
    }

    /// Returns the quorum rule of the newest active configuration.
    pub(super) const fn voters(&self) -> &Quorum {
        &self.members.1
    }

    pub(super) fn set_voters(&mut self, voters: Quorum) {
        self.members.1 = voters;
    }

    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Decided(zxid) | Event::Applied { zxid, .. } => self.committed = self.committed.max(*zxid),
            Event::MembersInForce { version, text } if self.members.0 < *version => {
                self.members = (*version, Quorum::of_members(&String::from_utf8_lossy(text)));
            }
            _ => {}
        }
    }
}

impl World<'_> {
    /// Schedules the procedures that the operator carries out during the fault period.
    pub(super) fn schedule_procedures(&mut self) {
        if self.scaling.is_some() {
            self.announce_sizes();
            self.queue.push(self.ticks(1), SimEvent::Scale);
        }
        if self.site.is_some() {
            self.leave_fault_model("an operator gives up data and starts new ensembles");
        }
        if self.orchestrator.is_some() || self.site.is_some() {
            self.queue.push(self.ticks(1) / 4, SimEvent::Scale);
        }
        if self.spec.checks.monitoring {
            self.queue.push(self.ticks(1), SimEvent::Poll);
        }
        if self.spec.topology.forced_members {
            self.queue.push(self.ticks(self.spec.timing.fault_ticks / 2), SimEvent::ForceMembers);
        }
    }

    /// Takes the operator's next recovery step and heals the quorum again. Returns whether a step was possible.
    pub(super) fn call_operator(&mut self) -> bool {
        let has_acted = self.spec.checks.operator && (self.initialise_empty_servers() || self.replace_damaged_disk());
        if has_acted {
            self.heal_servers(self.progress.healed.clone());
        }
        has_acted
    }

    /// Restarts the servers that have no data with an `initialize` file, unless a fault destroyed their data.
    fn initialise_empty_servers(&mut self) -> bool {
        let is_new = |n: &usize| !self.has_damaged_disk(*n) && self.nodes[*n].ground_truth.durable == Zxid::ZERO;
        let empty: Vec<usize> = self.progress.healed.iter().copied().filter(is_new).collect();
        if empty.is_empty() || std::mem::replace(&mut self.operator.has_initialised, true) {
            return false;
        }
        for n in empty {
            self.stop(n, Down::Kill);
            self.nodes[n].booting = false;
            self.nodes[n].disk.install(&FileName::new(Dir::Base, "initialize"), &[]);
            self.monitor.note_of(n, format_args!("an operator creates the file initialize"));
        }
        self.triggers.reach(Case::OperatorInitialises);
        true
    }

    /// Replaces one corrupt disk with an empty one, preferring a voter's, if another voter has all committed
    /// transactions.
    fn replace_damaged_disk(&mut self) -> bool {
        let voters = self.operator.voters();
        let may_lead =
            |n: usize| !self.has_damaged_disk(n) && voters.group_and_weight(n).is_some_and(|(_, weight)| weight > 0);
        let has_all = |n: &usize| may_lead(*n) && self.nodes[*n].ground_truth.durable >= self.operator.committed;
        let damaged = self
            .progress
            .healed
            .iter()
            .copied()
            .filter(|n| self.has_damaged_disk(*n) && !self.nodes[*n].ground_truth.wiped);
        let Some(n) = damaged.min_by_key(|n| voters.group_and_weight(*n).is_none()) else { return false };
        if !self.progress.healed.iter().any(has_all) {
            return false;
        }
        self.triggers.reach(Case::OperatorReplacesDisk);
        self.apply_storage_fault(0, n, Fault::Wipe);
        self.nodes[n].booting = false;
        true
    }
}
