//! A simulated operator who scales the ensemble by editing `zoo.cfg` (docs/membership.md, "Scaling without
//! reconfiguration"), while faults go on. A list of one server makes it standalone.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_core::config::{Configuration, Ensemble};

use crate::base::time::Micros;
use crate::check::fact::Origin;
use crate::check::observe::{Down, Obs};
use crate::spec::RunSpec;
use crate::spec::quorum::Quorum;
use crate::world::World;
use crate::world::queue::SimEvent;

/// The ticks that the operator waits for a restarted server to serve.
const WAIT_TICKS: i64 = 15;
/// The ticks that the operator waits between two sizes.
const PAUSE_TICKS: i64 = 4;

/// The progress of the operator. A size of `n` means the list of the first `n` servers.
#[derive(Debug)]
pub(in crate::world) struct Scaling {
    /// The size that all servers agreed on last.
    from: usize,
    /// The size that is being rolled out, or `from`.
    to: usize,
    later: VecDeque<usize>,
    /// The size of the list in each server's file, or 0 if the server is not installed.
    files: Vec<usize>,
    /// The size of the list that each server was last started with.
    running: Vec<usize>,
    /// The time of the operator's last action.
    acted_at: Micros,
}

impl Scaling {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        let mut later: VecDeque<usize> = spec.topology.scaling.iter().map(|size| *size as usize).collect();
        let from = later.pop_front().filter(|_| !spec.joins())?;
        let files: Vec<usize> = (0..spec.servers()).map(|n| if n < from { from } else { 0 }).collect();
        Some(Self { from, to: from, later, running: files.clone(), files, acted_at: 0 })
    }

    pub(super) fn size(&self) -> Option<usize> {
        (self.from == self.to).then_some(self.to)
    }

    pub(super) fn is_installed(&self, n: usize) -> bool {
        self.files[n] > 0
    }

    /// Returns the members that server `n` reads at its start, or `None` if it is standalone.
    pub(in crate::world) fn start(&mut self, n: usize, all: &Ensemble) -> Option<Arc<Configuration>> {
        self.running[n] = self.files[n];
        let members = all.members[..self.files[n]].to_vec();
        (members.len() > 1).then(|| Configuration::new(Ensemble { members, version: 0 }))
    }
}

impl World<'_> {
    /// Tells the checks which lists are in use.
    pub(super) fn announce_sizes(&mut self) {
        let Some(Scaling { from, to, .. }) = self.operators.scaling else { return };
        self.voters = Quorum::plain(to);
        self.journal.observe(Obs::Scaling { sizes: [from, to] });
    }

    /// Takes the operator's next step if the servers are ready for it. It is called once per tick.
    pub(in crate::world) fn continue_scaling(&mut self) {
        let Some(Scaling { from, to, acted_at, .. }) = self.operators.scaling.as_ref().filter(|_| !self.faults.over)
        else {
            return;
        };
        let (from, to, waited) = (*from, *to, self.now - acted_at);
        self.queue.push(self.now + self.ticks(1), SimEvent::Scale);
        let all_serve = (0..to).all(|n| self.serves(n));
        let is_waiting = waited < self.ticks(WAIT_TICKS);
        if from == to {
            if all_serve && (!is_waiting || waited >= self.ticks(PAUSE_TICKS)) {
                self.begin_step();
            }
        } else if all_serve || !is_waiting {
            // A server may be unable to join until others have the new list too.
            self.roll_out(all_serve);
        }
    }

    fn begin_step(&mut self) {
        let Some(scaling) = &mut self.operators.scaling else { return };
        let Some(to) = scaling.later.pop_front() else { return };
        let from = scaling.from;
        scaling.to = to;
        scaling.acted_at = self.now;
        scaling.files.iter_mut().take(to).skip(from).for_each(|size| *size = to);
        self.journal.note(Origin::World, format_args!("an operator scales the ensemble from {from} to {to} servers"));
        self.announce_sizes();
        if from.abs_diff(to) > 1 {
            self.suspend_checks("an operator added or removed several servers at once");
        }
        (from..to).for_each(|n| self.boot_after(n, 0));
    }

    /// Restarts the next server that stays with the new list, the leader last. Then stops those that leave, and waits.
    fn roll_out(&mut self, all_serve: bool) {
        let leader = self.established_leader();
        let serving: Vec<bool> = (0..self.nodes.len()).map(|n| self.serves(n)).collect();
        let Some(scaling) = &mut self.operators.scaling else { return };
        let (from, to) = (scaling.from, scaling.to);
        let outdated = (0..to).filter(|n| scaling.running[*n] != to).min_by_key(|n| (serving[*n], Some(*n) == leader));
        if let Some(next) = outdated {
            // A leader that leaves is restarted unchanged first.
            let n = leader.filter(|n| *n >= to && scaling.files[..to].iter().all(|size| *size == from)).unwrap_or(next);
            scaling.files[next] = to;
            scaling.acted_at = self.now;
            self.command(n, self.nodes[n].incarnation, true);
        } else if scaling.files[to..].iter().any(|size| *size > 0) {
            scaling.files[to..].fill(0);
            scaling.acted_at = self.now;
            (to..from).for_each(|n| self.stop(n, Down::Kill));
        } else if all_serve {
            scaling.from = to;
            scaling.acted_at = self.now;
            self.announce_sizes();
        }
    }

    /// Completes the current step at once, and returns the servers that make up the ensemble from now on.
    pub(in crate::world) fn finish_scaling(&mut self) -> Option<Vec<usize>> {
        let scaling = self.operators.scaling.as_mut()?;
        let to = scaling.to;
        scaling.files.iter_mut().enumerate().for_each(|(n, size)| *size = if n < to { to } else { 0 });
        let outdated: Vec<usize> = (0..self.nodes.len()).filter(|n| scaling.running[*n] != scaling.files[*n]).collect();
        scaling.from = to;
        for n in outdated {
            self.stop(n, Down::Kill);
        }
        Some((0..to).collect())
    }
}
