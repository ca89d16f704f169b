//! Limits which disks may be corrupted, so that the ensemble can still be required to recover
//! (docs/simulator-catalogue.md 1.3, "Fault budget").

use quorate_core::Peer;
use quorate_core::event::Health;
use quorate_core::event::Role;
use quorate_core::ids::Zxid;

use crate::base::names::host_name;
use crate::base::rng::{Purpose, Stream};
use crate::check::observe::{DiskFault, Obs};
use crate::spec::quorum::Quorum;
use crate::spec::{Budget, RunSpec};
use crate::world::World;
use crate::world::node::Node;

/// The servers whose durable data the fault budget allows to be corrupted.
#[derive(Clone, Debug)]
pub(super) struct CorruptionTargets {
    victims: Vec<usize>,
    /// In mode A, the voter that is never corrupted. It must have all of a victim's data before the victim is
    /// corrupted.
    good_copy: Option<usize>,
}

impl CorruptionTargets {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let mut voters: Vec<usize> = (0..spec.topology.voters as usize).collect();
        Stream::new(spec.seed, Purpose::Rot, 0).shuffle(&mut voters);
        let (mut victims, good_copy): (Vec<usize>, _) = match spec.disk.budget {
            Budget::GoodQuorum => (Quorum::of(&spec.topology).tolerable_failures(&voters), None),
            Budget::OneGoodCopy => {
                // A voter with weight 0 never becomes leader, so it cannot be the one good copy.
                let quorum = Quorum::of(&spec.topology);
                let leads = |n: &usize| quorum.group_and_weight(*n).is_some_and(|(_, weight)| weight > 0);
                let good_copy = voters.iter().rposition(leads).map(|at| voters.remove(at));
                (voters, good_copy)
            }
            Budget::Unlimited => (voters, None),
        };
        if crate::spec::setup::impostor(spec).is_some_and(|n| spec.is_voter(n)) {
            // One voter already fails authentication, so the quorum cannot spare another one while it resyncs.
            victims.clear();
        }
        victims.extend(spec.topology.voters as usize..spec.servers());
        if spec.topology.reconfig {
            // Every configuration has at least three voters, so it tolerates the loss of any one server.
            victims.truncate(1);
        }
        let (zookeepers, sizes) = (&spec.topology.zookeeper, &spec.topology.scaling);
        if !zookeepers.is_empty() || !sizes.is_empty() {
            // ZooKeeper cannot say that it has lost data, and one or two servers have no copy to spare.
            let has_spare = sizes.iter().all(|size| *size > 2);
            victims.retain(|n| has_spare && !zookeepers.contains(&host_name(*n)));
            victims.truncate(1);
        }
        Self { victims, good_copy }
    }
}

impl World<'_> {
    /// Picks a random server whose durable data may be corrupted now.
    pub(super) fn pick_corruptible(&self, stream: &mut Stream) -> Option<usize> {
        let node = stream.pick(&self.faults.allowed.victims)?;
        self.may_corrupt(node).then_some(node)
    }

    pub(super) fn may_corrupt(&self, node: usize) -> bool {
        let allowed = &self.faults.allowed;
        let kept = allowed.good_copy.is_none_or(|k| {
            let good_copy = &self.nodes[k];
            good_copy.is_up() && good_copy.ground_truth.durable >= self.nodes[node].ground_truth.durable
        });
        allowed.victims.contains(&node) && kept && self.no_other_voter_wiped(node)
    }

    /// Returns whether no other voter is wiped and still unsynced. At most one voter may be in that state.
    fn no_other_voter_wiped(&self, node: usize) -> bool {
        let voters = self.spec.topology.voters as usize;
        self.spec.disk.budget == Budget::Unlimited
            || (0..voters).all(|n| n == node || !self.nodes[n].ground_truth.wiped)
    }

    /// Returns whether the fault budget allows erasing this server's disk now.
    pub(super) fn may_wipe(&self, node: usize) -> bool {
        if self.spec.topology.reconfig || !self.spec.topology.scaling.is_empty() {
            // The voters keep changing, so every server that may become one must have this server's data.
            let durable = self.nodes[node].ground_truth.durable;
            let has_all = |n: usize| !self.has_damaged_disk(n) && self.nodes[n].ground_truth.durable >= durable;
            let is_redundant = durable > Zxid::ZERO && (0..self.nodes.len()).all(has_all);
            return is_redundant;
        }
        let quorum = Quorum::of(&self.spec.topology);
        let has = |n: usize| {
            let other = &self.nodes[n];
            n != node
                && !other.ground_truth.wiped
                && !other.ground_truth.corrupt
                && other.ground_truth.durable >= self.nodes[node].ground_truth.durable
        };
        match self.spec.disk.budget {
            // Before the first transaction, an epoch may have been accepted, and the zxids do not show which servers
            // know of it.
            Budget::GoodQuorum => self.nodes[node].ground_truth.durable > Zxid::ZERO && quorum.is_quorum(has),
            // Empty servers can form a new ensemble with each other, so they must stay fewer than a quorum.
            Budget::OneGoodCopy => {
                let empty = |n: usize| {
                    let other = &self.nodes[n];
                    n == node || other.ground_truth.wiped || other.ground_truth.durable == Zxid::ZERO
                };
                quorum.is_quorum(|n| !empty(n))
            }
            Budget::Unlimited => true,
        }
    }

    /// Returns whether every other voter is leading or following, is intact, and has all of this server's transactions.
    pub(super) fn is_redundant(&self, node: usize) -> bool {
        let voters = self.spec.topology.voters as usize;
        (0..voters).filter(|n| *n != node).all(|n| {
            let other = &self.nodes[n];
            let follows = other.server().is_some_and(|p| matches!(p.role(), Role::Following | Role::Leading));
            follows
                && !other.ground_truth.wiped
                && !other.ground_truth.corrupt
                && other.ground_truth.durable >= self.nodes[node].ground_truth.durable
        })
    }

    /// Records permanent damage to a server's disk, and checks whether the damage exceeds the fault budget.
    pub(super) fn record_permanent_damage(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        let is_serving = node.server().is_some_and(|peer| peer.role() != Role::Recovering);
        let truth = &mut node.ground_truth;
        truth.is_repairable = is_serving && !truth.wiped && (truth.is_repairable || !truth.corrupt);
        truth.corrupt |= !truth.wiped;
        truth.damage_count += 1;
        self.journal.observe(Obs::Disk { node: n, fault: DiskFault::Lasting, log: false });
        self.check_budget();
    }

    /// Records that server `n` no longer has its data in memory, so that any damage to its files now counts.
    pub(crate) fn record_lost_memory(&mut self, n: usize) {
        let Node { ground_truth: truth, disk, .. } = &mut self.nodes[n];
        if let Some(durable) = truth.lost_files_at {
            let allowed = &self.faults.allowed;
            let has_spare = !self.spec.topology.reconfig && allowed.good_copy.is_none() && !allowed.victims.is_empty();
            let may_lose = has_spare || allowed.victims.contains(&n);
            let is_shown = if disk.has_history() {
                !disk.hides_loss(durable)
            } else {
                (truth.wiped, truth.corrupt, truth.is_repairable) = (true, false, true);
                true
            };
            truth.has_hidden_gap |= disk.hides_gap() && !disk.covers_lost_log();
            if !(is_shown && may_lose) {
                self.leave_fault_model("a server has lost both its files and its memory");
            }
        }
        if std::mem::take(&mut self.nodes[n].ground_truth.is_repairable) {
            self.check_budget();
        }
    }

    /// Records that server `n` has verified its files, and that none is damaged.
    pub(crate) fn record_verified(&mut self, n: usize) {
        let truth = &mut self.nodes[n].ground_truth;
        (truth.corrupt, truth.is_repairable) = (false, false);
        (truth.lost_files_at, truth.has_corrupt_log_end) = (None, false);
    }

    /// Records that server `n` has stored a leader's history. A gap in its logs remains until its tree is replaced.
    pub(crate) fn record_sync(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        node.ground_truth.has_hidden_gap &= node.server().is_some_and(Peer::has_wrong_tree);
        node.ground_truth.wiped = false;
    }

    fn check_budget(&mut self) {
        let voters = self.spec.topology.voters as usize;
        let voting = &self.nodes[..voters];
        // A voter that never had any data can elect a leader together with a wiped voter.
        let forgets = voting.iter().any(|node| node.ground_truth.wiped)
            && voting.iter().any(|node| node.ground_truth.durable > Zxid::ZERO);
        let damaged = |Node { ground_truth: truth, .. }: &Node| (truth.corrupt && !truth.is_repairable) || truth.wiped;
        let lacks = |node: &Node| damaged(node) || (forgets && node.ground_truth.durable == Zxid::ZERO);
        let quorum = Quorum::of(&self.spec.topology);
        let has_fixed_voters = !self.spec.topology.reconfig && self.spec.topology.scaling.is_empty();
        // Generated faults respect the budget, but faults from a scenario file or a minimised run may not.
        let within_budget = match self.spec.disk.budget {
            Budget::Unlimited => quorum.is_quorum(|n| !lacks(&voting[n])),
            Budget::GoodQuorum if has_fixed_voters => quorum.is_quorum(|n| !lacks(&voting[n])),
            Budget::GoodQuorum => quorum.is_quorum(|n| !damaged(&voting[n])),
            Budget::OneGoodCopy => true,
        };
        // A server that has been removed holds no copy that the ensemble could use.
        let is_good_copy = |(n, node)| self.voters.group_and_weight(n).is_some() && !damaged(node);
        let has_good_copy = self.nodes.iter().enumerate().any(is_good_copy);
        if !(within_budget && has_good_copy) {
            self.leave_fault_model("more disks are corrupt than the fault budget allows");
        }
    }

    /// Records that the log of server `n` ends at `last` after recovery. Leaves the fault model if the server has lost
    /// a record in a way that it cannot tell from an interrupted write.
    pub(crate) fn record_recovery(&mut self, n: usize, last: Zxid, health: Health) {
        let has_right_tree = health != Health::Damaged && !self.nodes[n].server().is_some_and(Peer::has_wrong_tree);
        if self.nodes[n].ground_truth.has_hidden_gap && has_right_tree {
            self.leave_fault_model("a server has lost an old log, which neither a zxid nor a digest reveals");
        }
        let known_end = self.nodes[n].server().and_then(Peer::damaged_log_end).map(|(_, zxid)| zxid);
        let (disk, end) = (&mut self.nodes[n].ground_truth, known_end.or((health == Health::Intact).then_some(last)));
        let is_undetected = disk.has_corrupt_log_end && end.is_some_and(|end| end < disk.durable);
        disk.lost_files_at = None;
        // The state file now records the epochs, so corruption of another epoch file is again a single fault.
        (disk.durable, disk.has_corrupt_log_end, disk.corrupt_epoch_file) = (last, false, None);
        if is_undetected {
            self.leave_fault_model("corruption made the last record of a log look like an interrupted write");
        }
    }

    /// Leaves the fault model if the new leader `n` has started with a diverged tree. No checksum reveals that before
    /// the first commit, so its tree becomes the ensemble's.
    pub(crate) fn record_diverged_leader(&mut self, n: usize) {
        let is_diverged = || self.spec.topology.initial.get(&host_name(n)).is_some_and(|disk| disk.strays);
        if self.counters.commits == 0 && is_diverged() {
            self.leave_fault_model("a server leads with a diverged tree that no checksum reveals");
        }
    }
}
