//! A simulated operator who intervenes when too few servers trust their disks to elect a leader
//! (docs/disk-and-recovery.md, "When no leader is elected").
//!
//! A real operator risks losing writes with these steps. The simulated one knows which servers have the committed
//! transactions, and acts only when nothing can be lost.

use quorate_core::event::{AdminCommand, Dir, Event, FileName, Health, Input, Resolution};
use quorate_core::ids::Zxid;

use crate::check::case::Case;
use crate::check::observe::Down;
use crate::spec::Fault;
use crate::world::World;

/// A restart of the kept server ends the effect of a resolution.
const MAX_RESOLUTIONS: u32 = 3;

/// The operator's knowledge of the run, and the steps already taken.
#[derive(Debug, Default)]
pub(in crate::world) struct Rescuer {
    /// The highest committed zxid.
    committed: Zxid,
    has_initialised: bool,
    resolutions: u32,
}

impl Rescuer {
    pub(in crate::world) fn observe(&mut self, event: &Event) {
        if let Event::Decided(zxid) | Event::Applied { zxid, .. } = event {
            self.committed = self.committed.max(*zxid);
        }
    }
}

impl World<'_> {
    /// Takes the operator's next recovery step and heals the quorum again. Returns whether a step was possible.
    pub(in crate::world) fn call_operator(&mut self) -> bool {
        let has_acted = self.spec.checks.operator
            && (self.initialise_empty_servers() || self.replace_damaged_disk() || self.keep_complete_history());
        if has_acted {
            self.heal_servers(self.progress.healed.clone());
        }
        has_acted
    }

    /// Restarts the servers that have no data with an `initialize` file, unless a fault destroyed their data.
    fn initialise_empty_servers(&mut self) -> bool {
        let is_new = |n: &usize| !self.has_damaged_disk(*n) && self.nodes[*n].ground_truth.durable == Zxid::ZERO;
        let empty: Vec<usize> = self.progress.healed.iter().copied().filter(is_new).collect();
        if empty.is_empty() || std::mem::replace(&mut self.operators.rescuer.has_initialised, true) {
            return false;
        }
        for n in empty {
            self.stop(n, Down::Kill);
            self.nodes[n].booting = false;
            self.nodes[n].disk.install(&FileName::new(Dir::Base, "initialize"), &[]);
            self.journal.note_of(n, format_args!("an operator creates the file initialize"));
        }
        self.triggers.reach(Case::OperatorInitialises);
        true
    }

    /// Returns the healed voter with the newest history, if it has all committed transactions.
    fn complete_voter(&self) -> Option<usize> {
        let may_lead = |n: &usize| {
            !self.has_damaged_disk(*n) && self.voters.group_and_weight(*n).is_some_and(|(_, weight)| weight > 0)
        };
        let durable = |n: &usize| self.nodes[*n].ground_truth.durable;
        let newest = self.progress.healed.iter().copied().filter(may_lead).max_by_key(durable);
        newest.filter(|n| durable(n) >= self.operators.rescuer.committed)
    }

    /// Runs `quorate members resolve` for a voter that has all committed transactions, because the others cannot know.
    fn keep_complete_history(&mut self) -> bool {
        let Some(n) = self.complete_voter().filter(|_| self.operators.rescuer.resolutions < MAX_RESOLUTIONS) else {
            return false;
        };
        self.operators.rescuer.resolutions += 1;
        // An interrupted sync can leave a server Damaged on a disk without a fault.
        let is_set_aside = |n: usize| match self.nodes[n].server().map(|it| it.history_status().health) {
            Some(Health::Damaged) => !self.has_damaged_disk(n),
            health => health == Some(Health::Doubtful),
        };
        if (0..self.nodes.len()).any(is_set_aside) {
            self.suspend_checks("an operator's resolution sets a copy aside");
        }
        self.journal.note_of(n, format_args!("an operator runs members resolve, and keeps this history"));
        self.triggers.reach(Case::OperatorAcceptsLoss);
        self.step(n, Input::Admin(AdminCommand::Resolve(Resolution::Keep)));
        true
    }

    /// Replaces one corrupt disk with an empty one, preferring a voter's, if another voter has all committed
    /// transactions.
    fn replace_damaged_disk(&mut self) -> bool {
        let voters = &self.voters;
        let damaged = self
            .progress
            .healed
            .iter()
            .copied()
            .filter(|n| self.has_damaged_disk(*n) && !self.nodes[*n].ground_truth.wiped);
        let Some(n) = damaged.min_by_key(|n| voters.group_and_weight(*n).is_none()) else { return false };
        if self.complete_voter().is_none() {
            return false;
        }
        self.triggers.reach(Case::OperatorReplacesDisk);
        self.apply_storage_fault(0, n, Fault::Wipe);
        self.nodes[n].booting = false;
        true
    }
}
