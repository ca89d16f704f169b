//! The liveness phase. After the fault period, a quorum is healed permanently and must recover by a deadline
//! (docs/simulator-catalogue.md 3).
//!
//! The other servers stay faulty. The judges rule on the recovery once per tick. By their rulings, this module gives
//! the quorum more help, and winds the run down: the workload finishes, and then the clients leave.

use quorate_core::event::{DiskOp, Port, Role};

use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::observe::{Down, Obs, Verdict};
use crate::spec::quorum::Quorum;
use crate::spec::{Generate, HealedQuorum};
use crate::world::World;
use crate::world::hook::{Moment, Ruling};
use crate::world::network::Block;
use crate::world::node::Node;
use crate::world::queue::SimEvent;

/// The probability, per thousand, that a server in the healed quorum is restarted within a few ticks of healing.
const RESTART_PERMILLE: u64 = 300;

/// The number of ticks allowed for an election. It covers two or three rounds of notifications, one connection timeout,
/// and the timeout of a leader that gets no followers. Most runs need one tick.
const ELECTION_TICKS: i64 = 50;
/// The number of ticks allowed for syncing the learners.
const SYNC_TICKS: i64 = 30;
/// The number of operations with which a workload without an end shows that the healed ensemble serves.
const OPERATIONS_AFTER_HEALING: u64 = 6;
/// The number of ticks without a commit after which a run outside the fault model ends.
const STUCK_TICKS: i64 = 30;
/// The longest round trip, in ticks, at which no timeout expires without a fault.
pub(crate) const SLOWEST_ROUND_TRIP_TICKS: u64 = 3;

/// The state of the liveness phase.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) healed: Vec<usize>,
    /// When the quorum was healed, or one of its servers was restarted after that.
    pub(crate) healed_at: Micros,
    /// The number of committed transactions at the previous liveness check.
    commits: u64,
    /// The last time that a new commit was seen.
    last_commit_at: Micros,
    /// The time since which there have been no requests and no commits.
    pub(crate) idle_since: Option<Micros>,
    /// The time at which the clients were told to leave.
    pub(crate) left_at: Option<Micros>,
}

impl World<'_> {
    fn choose_healed_quorum(&self) -> Vec<usize> {
        let mut healed = self.random_healed_quorum();
        // A server with a wrong password is rejected by its peers, so it cannot rejoin.
        healed.retain(|n| crate::spec::setup::impostor(self.spec) != Some(*n));
        healed
    }

    fn random_healed_quorum(&self) -> Vec<usize> {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        if self.spec.checks.core == HealedQuorum::All {
            return all;
        }
        let mut stream = Stream::new(self.spec.seed, Purpose::Core, 0);
        if self.spec.checks.core == HealedQuorum::AllButOne {
            let gone = |n: &usize| !self.nodes[*n].is_up() && !self.nodes[*n].booting;
            let lost =
                all.iter().copied().find(|n| self.has_damaged_disk(*n)).or_else(|| all.iter().copied().find(gone));
            let lost = lost.or_else(|| stream.pick(&all)).filter(|_| all.len() > 1);
            return all.into_iter().filter(|n| Some(*n) != lost).collect();
        }
        let voters = self.spec.topology.voters as usize;
        let mut order: Vec<usize> = (0..voters).collect();
        order.retain(|n| crate::spec::setup::impostor(self.spec) != Some(*n));
        stream.shuffle(&mut order);
        let partitioned = self.partly_connected();
        order.sort_by_key(|n| Some(*n) == partitioned);
        // Prefer intact disks, because a server with a corrupt disk may legitimately refuse to start.
        order.sort_by_key(|n| self.has_damaged_disk(*n));
        let quorum = Quorum::of(&self.spec.topology);
        let most = if partitioned.is_some() { quorum.quorum_prefix_len(&order) } else { voters };
        order.truncate(stream.between(quorum.quorum_prefix_len(&order) as u64, most as u64) as usize);
        let intact: Vec<usize> = order.iter().copied().filter(|n| !self.has_damaged_disk(*n)).collect();
        let mut healed = if quorum.is_quorum(|n| intact.contains(&n)) { intact } else { order };
        healed.extend((voters..self.nodes.len()).filter(|n| stream.permille(500) && !self.has_damaged_disk(*n)));
        // A wiped server must be able to rejoin an intact quorum.
        let wiped = |n: &usize| {
            self.nodes[*n].ground_truth.wiped && !self.nodes[*n].ground_truth.corrupt && stream.permille(500)
        };
        let wiped: Vec<usize> = (0..self.nodes.len()).filter(wiped).filter(|n| !healed.contains(n)).collect();
        healed.extend(wiped);
        // A server with a corrupt disk must rejoin too, unless it refuses to start, which is allowed.
        let rotten = |n: &usize| self.nodes[*n].ground_truth.corrupt && stream.permille(350);
        let rotten: Vec<usize> = (0..self.nodes.len()).filter(rotten).filter(|n| !healed.contains(n)).collect();
        healed.extend(rotten);
        healed.sort_unstable();
        healed
    }

    /// Returns the server that stays partially connected if it is not healed: the voter most likely to win an election.
    fn partly_connected(&self) -> Option<usize> {
        let running = (0..self.spec.topology.voters as usize).filter(|n| self.nodes[*n].is_up());
        let best = running.max_by_key(|n| self.nodes[*n].ground_truth.durable);
        self.leader().or(best).filter(|_| self.spec.checks.core == HealedQuorum::PartialPartition)
    }

    /// Partitions server `n` from all hosts except the largest set of healed voters that still leaves it without a
    /// quorum.
    fn partition_partly(&mut self, n: usize, healed: &[usize]) {
        let quorum = Quorum::of(&self.spec.topology);
        let mut reached = vec![n];
        for voter in healed.iter().copied().filter(|voter| self.spec.is_voter(*voter)) {
            if !quorum.is_quorum(|host| host == voter || reached.contains(&host)) {
                reached.push(voter);
            }
        }
        let hosts = 0..self.nodes.len() + self.clients.len();
        let this: Vec<bool> = hosts.clone().map(|host| host == n).collect();
        let others: Vec<bool> = hosts.map(|host| !reached.contains(&host)).collect();
        self.net.blocks.push(Block { id: 0, from: this.clone(), to: others.clone(), port: None });
        self.net.blocks.push(Block { id: 0, from: others, to: this, port: None });
    }

    pub(crate) fn has_damaged_disk(&self, n: usize) -> bool {
        self.nodes[n].ground_truth.corrupt || self.nodes[n].ground_truth.wiped
    }

    /// Ends the fault period and heals a quorum.
    pub(crate) fn heal(&mut self) {
        self.faults.stop();
        self.net.end_fault_period();
        if self.operators.fleet.is_some() {
            // The operator's mishaps are the only faults, and end by themselves.
            return;
        }
        let load = &self.spec.workload.generate;
        if load.ops == Generate::UNTIL_HEALED {
            self.work.left = self.work.left.min(OPERATIONS_AFTER_HEALING);
        }
        for n in 0..self.nodes.len() {
            self.restore_address(n);
            self.end_clone(n);
        }
        (0..self.nodes.len()).for_each(|n| self.heal_name_service(n));
        self.heal_clients();
        let healed = self.finish_scaling().unwrap_or_else(|| self.choose_healed_quorum());
        self.heal_servers(healed);
        self.schedule_liveness_check();
        self.record_active_faults();
    }

    /// Adds the remaining intact voters to the healed quorum, or the corrupt ones if no intact voter remains. Servers
    /// that cannot trust their disks count in an election only once all voters are reachable. Returns whether any
    /// server was added.
    fn extend_healed_quorum(&mut self) -> bool {
        // With reconfiguration, any server may have become a voter.
        let voters = if self.spec.topology.reconfig { self.nodes.len() } else { self.spec.topology.voters as usize };
        let impostor = crate::spec::setup::impostor(self.spec);
        let away = (0..voters).filter(|n| !self.progress.healed.contains(n) && impostor != Some(*n));
        let away: Vec<usize> = away.filter(|n| self.is_installed(*n)).collect();
        let mut healed: Vec<usize> = away.iter().copied().filter(|n| !self.has_damaged_disk(*n)).collect();
        if healed.is_empty() {
            // Doubtful servers need to reach every voter, including those with corrupt disks.
            healed = away;
        }
        // Servers above an orchestrator's size run already, and only wait to leave.
        if healed.is_empty() || self.operators.orchestrator.is_some() {
            return false;
        }
        healed.extend(&self.progress.healed);
        healed.sort_unstable();
        self.net.blocks.retain(|block| block.id != 0);
        self.heal_servers(healed);
        true
    }

    pub(super) fn heal_servers(&mut self, healed: Vec<usize>) {
        let hosts = self.nodes.len() + self.clients.len();
        self.net.healed_hosts = (0..hosts).map(|h| h >= self.nodes.len() || healed.contains(&h)).collect();
        for n in &healed {
            self.heal_node(*n);
        }
        self.abandon(&healed);
        // The servers above the size are healed too, but only so that they can leave.
        let healed = self.desired_size().map_or(healed, |size| (0..size).collect());
        let attachable: Vec<usize> = healed.iter().copied().filter(|n| self.attachable.contains(n)).collect();
        if !attachable.is_empty() {
            self.attachable = attachable;
        }
        self.retry_stalled();
        self.journal.observe(Obs::Healed { core: &healed });
        self.progress = Progress { healed, healed_at: self.now, ..Progress::default() };
        self.show(&Moment::Healed);
        let mut stream = Stream::new(self.spec.seed, Purpose::Core, u64::MAX);
        let intact: Vec<usize> = self.progress.healed.iter().copied().filter(|n| !self.has_damaged_disk(*n)).collect();
        if self.spec.faults.restart_after_healing
            && stream.permille(RESTART_PERMILLE)
            && let Some(node) = stream.pick(&intact)
        {
            // Restart one healed server during the election, so that it forgets its vote.
            let node = node as u32;
            let after = stream.log_between(100, self.ticks(4));
            self.queue.push(self.now + after, SimEvent::Flap { node, on: true });
        }
    }

    /// Restarts a server in the healed quorum, as the last fault of the run.
    fn restart(&mut self, n: usize) {
        self.stop(n, Down::Kill);
        self.nodes[n].booting = false;
        self.heal_node(n);
        self.journal.observe(Obs::Healed { core: &self.progress.healed });
        self.progress.healed_at = self.now;
        self.show(&Moment::Restarted);
    }

    /// Kills or partitions every server outside the healed quorum, which must recover without them.
    fn abandon(&mut self, healed: &[usize]) {
        let mut stream = Stream::new(self.spec.seed, Purpose::Core, 1);
        let partitioned = self.partly_connected();
        for n in (0..self.nodes.len()).filter(|n| !healed.contains(n)) {
            if Some(n) == partitioned {
                self.partition_partly(n, healed);
                continue;
            }
            let all = vec![true; self.nodes.len() + self.clients.len()];
            let this = (0..all.len()).map(|h| h == n).collect::<Vec<bool>>();
            let (mut from, mut to) = (this.clone(), all.clone());
            match stream.below(5) {
                0 => {
                    self.stop(n, Down::Kill);
                    self.nodes[n].booting = false;
                    continue;
                }
                // The server can send but receives nothing.
                1 => std::mem::swap(&mut from, &mut to),
                // The server can receive but its messages never arrive.
                2 => {}
                // The server cannot be followed, but its votes get through from time to time.
                3 => {
                    self.queue.push(self.now, SimEvent::Flap { node: n as u32, on: true });
                    self.net.blocks.push(Block { id: 0, from: all, to: this, port: None });
                }
                _ => self.net.blocks.push(Block { id: 0, from: all, to: this, port: None }),
            }
            self.net.blocks.push(Block { id: 0, from, to, port: None });
        }
    }

    /// Unblocks (`on`) or blocks the election port of a server outside the healed quorum. A server inside it is
    /// restarted instead.
    pub(crate) fn flap(&mut self, n: usize, on: bool) {
        if self.progress.healed.contains(&n) {
            return self.restart(n);
        }
        let hosts = self.nodes.len() + self.clients.len();
        let this: Vec<bool> = (0..hosts).map(|h| h == n).collect();
        let all = vec![true; hosts];
        let mut stream = Stream::new(self.spec.seed, Purpose::Core, 2 + self.now);
        self.net.blocks.retain(|b| !(b.id == 0 && (b.from == this || b.to == this)));
        let shut = [Port::Election, Port::Quorum, Port::Client];
        for port in shut.into_iter().filter(|port| !on || *port != Port::Election) {
            self.net.blocks.push(Block { id: 0, from: this.clone(), to: all.clone(), port: Some(port) });
            self.net.blocks.push(Block { id: 0, from: all.clone(), to: this.clone(), port: Some(port) });
        }
        self.retry_stalled();
        let ticks = if on { stream.between(1, 3) } else { stream.between(20, 80) };
        self.queue.push(self.now + self.ticks(ticks as i64), SimEvent::Flap { node: n as u32, on: !on });
    }

    fn schedule_liveness_check(&mut self) {
        self.queue.push(self.now + self.ticks(1), SimEvent::CheckLiveness);
    }

    pub(crate) fn done_working(&self) -> bool {
        let asked = self.work.left == 0 && !self.spec.workload.unfinished;
        asked && self.clients.iter().all(crate::world::client::Client::is_idle)
    }

    /// Returns whether the healed quorum has a deadline.
    pub(crate) fn must_recover(&self) -> bool {
        // After an operator's step, a server that the checks do not know may need `members resolve`.
        let are_checked = || (0..self.nodes.len()).all(|n| self.is_checked(n) || !self.is_installed(n));
        self.spec.checks.liveness && (!self.relaxations.outside_fault_model || are_checked())
    }

    /// Returns the time that a healed quorum may take to recover. It does not depend on initLimit, which limits
    /// how long one learner may take for a large snapshot; a healthy majority does not wait for such a learner.
    pub(crate) fn recovery_time(&self) -> Micros {
        // A follower detects a silent leader after syncLimit, and may then elect a second server that is also silent.
        let silence = 2 * self.spec.timing.sync_limit;
        self.ticks(ELECTION_TICKS + SYNC_TICKS + 3 * silence)
    }

    /// Returns whether a leader or an observer master is reading its disk for a learner, which may take long.
    pub(crate) fn is_history_being_read(&self) -> bool {
        let may_feed = |node: &&Node| node.server().is_some_and(|peer| peer.serving() || peer.role() == Role::Leading);
        let mut ops = self.nodes.iter().filter(may_feed).flat_map(|node| &node.lanes).flat_map(|lane| &lane.ops);
        ops.any(|(_, op)| matches!(op, DiskOp::ReadRange(..) | DiskOp::Evict(_)))
    }

    /// Follows the recovery and winds the run down. It is called once per tick.
    pub(super) fn follow_recovery(&mut self) {
        // An operator who follows procedures has the only workload, and repairs the ensemble.
        if self.operators.site.is_some() {
            return self.obey(self.ruling(false));
        }
        let wanted = self.counters.commits < self.spec.workload.generate.min_commits && self.work.writes_permille > 0;
        if self.work.left == 0 && wanted && self.spec.worker(0).1 > 0 {
            self.work.left += 16;
            self.work.refilled = (self.now, (self.now / 1000) as i64 / self.spec.timing.tick_ms.max(1));
            (0..self.clients.len()).for_each(|c| self.schedule_client(c));
        }
        let working = !self.done_working();
        // Session expiry also commits transactions, even when clients are idle.
        let committing = self.counters.commits != self.progress.commits;
        if committing || self.progress.last_commit_at == 0 {
            self.progress.last_commit_at = self.now;
        }
        self.progress.commits = self.counters.commits;
        if working || committing {
            self.progress.idle_since = None;
        } else if self.progress.idle_since.is_none() {
            self.progress.idle_since = Some(self.now);
        }
        if !self.must_recover() {
            // Outside the fault model, the ensemble may never commit again.
            let timeout = self.ticks(STUCK_TICKS);
            let stuck = self.relaxations.outside_fault_model && self.now > self.progress.last_commit_at + timeout;
            let is_over = !working || stuck || self.operators.disaster.has_begun();
            if is_over && !(self.relaxations.outside_fault_model && self.recover_from_disaster()) {
                self.finish();
            } else {
                self.schedule_liveness_check();
            }
            return;
        }
        self.obey(self.ruling(false));
    }

    fn obey(&mut self, ruling: Ruling) {
        match ruling {
            Ruling::Wait => {}
            Ruling::Extend => self.relaxations.extra_recovery = true,
            Ruling::Help(_) if self.extend_healed_quorum() || self.call_operator() => {
                self.relaxations.extra_recovery = true;
            }
            Ruling::Help(unmet) => return self.fail(Verdict::Excused, unmet),
            Ruling::Dismiss => self.dismiss_clients(),
            Ruling::Settle => {
                self.show(&Moment::Settled);
                return self.finish();
            }
            Ruling::End => return self.finish(),
            Ruling::Fail(verdict, violation) => return self.fail(verdict, violation),
        }
        self.schedule_liveness_check();
    }

    fn dismiss_clients(&mut self) {
        self.progress.left_at = Some(self.now);
        self.read_znodes();
        for c in 0..self.clients.len() {
            self.clients[c].leave(c % 2 == 0);
            self.schedule_client(c);
        }
    }

    pub(super) fn finish(&mut self) {
        self.journal.observe(Obs::End);
        self.over = Some(if self.journal.violation.is_some() { Verdict::Violation } else { Verdict::Pass });
    }

    /// Ends the run at `max_ticks`.
    pub(super) fn out_of_time(&mut self) {
        self.obey(self.ruling(true));
    }
}
