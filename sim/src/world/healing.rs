//! The liveness phase. After the fault period, a quorum is healed permanently and must recover by a deadline
//! (docs/simulator-catalogue.md 3).
//!
//! The other servers stay faulty. The checks know which conditions are still unmet, and `recovery` knows the
//! deadline. This module also winds the run down: the workload finishes, the ensemble becomes idle, and all
//! sessions end.

use quorate_core::event::{Port, Role};

use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::observe::{Down, Obs, Verdict, Violation};
use crate::spec::quorum::Quorum;
use crate::spec::{Generate, HealedQuorum};
use crate::world::World;
use crate::world::network::Block;
use crate::world::queue::SimEvent;

/// The probability, per thousand, that a server in the healed quorum is restarted within a few ticks of healing.
const RESTART_PERMILLE: u64 = 300;

/// The number of ticks allowed for a starting server to read its disk. Reading a slow disk in 64-byte chunks takes long
/// but is still progress.
const RECOVERY_TICKS: i64 = 300;

/// The share of writes, per thousand generated operations, that is enough to expect a write between healing and the L3
/// deadline.
const FREQUENT_WRITES_PERMILLE: u64 = 50;

/// The state of the liveness phase.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(super) healed: Vec<usize>,
    healed_at: Micros,
    /// The time from which the deadline is measured: when the quorum was healed and had read its disks.
    pub(super) started_at: Micros,
    /// The number of times that the deadline has restarted because the recovery is slow.
    pub(super) extensions: u32,
    /// The last time that the healed quorum had no leader and too few trusted disks to elect one.
    pub(super) doubted_at: Micros,
    /// The last time that a server was seen reading the history for a learner.
    pub(super) history_read_at: Micros,
    /// The number of committed transactions at the previous liveness check.
    commits: u64,
    /// The last time that a new commit was seen.
    last_commit_at: Micros,
    /// The time since which there have been no requests and no commits.
    pub(super) idle_since: Option<Micros>,
    /// The time at which the clients were told to leave.
    left_at: Option<Micros>,
    /// Whether the leak checks have passed once, so that only overdue snapshots remain to be checked.
    tidied: bool,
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

    pub(super) fn has_damaged_disk(&self, n: usize) -> bool {
        self.nodes[n].ground_truth.corrupt || self.nodes[n].ground_truth.wiped
    }

    /// Ends the fault period and heals a quorum.
    pub(crate) fn heal(&mut self) {
        self.faults.stop();
        self.net.end_fault_period();
        let load = &self.spec.workload.generate;
        if load.ops == Generate::UNTIL_HEALED {
            self.work.left = self.work.left.min(self.settings.generation.operations_after_healing);
        }
        for n in 0..self.nodes.len() {
            self.restore_address(n);
            self.end_clone(n);
        }
        self.heal_clients();
        let healed = self.finish_scaling().unwrap_or_else(|| self.choose_healed_quorum());
        self.heal_servers(healed);
        self.schedule_liveness_check();
        self.record_active_faults();
    }

    /// Adds the remaining intact voters to the healed quorum, or the corrupt ones if no intact voter remains. Servers
    /// that cannot trust their disks count in an election only once all voters are reachable. Returns whether any
    /// server was added.
    pub(super) fn extend_healed_quorum(&mut self) -> bool {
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
        if healed.is_empty() {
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
        self.monitor.observe(Obs::Healed { core: &healed });
        self.progress = Progress { healed, healed_at: self.now, started_at: self.now, ..Progress::default() };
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
        self.monitor.observe(Obs::Healed { core: &self.progress.healed });
        self.progress.healed_at = self.now;
        self.progress.started_at = self.now;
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

    pub(super) fn schedule_liveness_check(&mut self) {
        self.queue.push(self.now + self.ticks(1), SimEvent::CheckLiveness);
    }

    fn done_working(&self) -> bool {
        let asked = self.work.left == 0 && !self.spec.workload.unfinished;
        asked && self.clients.iter().all(crate::world::client::Client::is_idle)
    }

    /// Returns whether a write should complete soon (L3): clients generate writes often, or a listed write is overdue.
    fn writing(&self) -> bool {
        let generating = self.work.left > 0 || self.spec.workload.unfinished;
        let overdue = self.now.saturating_sub(self.deadline("L3"));
        (generating && self.work.writes_permille >= FREQUENT_WRITES_PERMILLE)
            || self.clients.iter().any(|c| c.has_overdue_write(overdue))
    }

    /// Checks the liveness conditions and winds the run down. It is called once per tick.
    pub(crate) fn check_liveness(&mut self) {
        let wanted = self.counters.commits < self.spec.workload.generate.min_commits && self.work.writes_permille > 0;
        if self.work.left == 0 && wanted && !self.clients.is_empty() {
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
        let reads = |n: &usize| self.nodes[*n].server().is_some_and(|peer| peer.role() == Role::Recovering);
        if self.now < self.progress.healed_at + self.ticks(RECOVERY_TICKS) && self.progress.healed.iter().any(reads) {
            self.progress.started_at = self.now;
        }
        if !self.spec.checks.liveness || self.relaxations.outside_fault_model {
            // Outside the fault model, the ensemble may never commit again.
            let timeout = self.ticks(self.settings.generation.stuck_ticks);
            let stuck = self.relaxations.outside_fault_model && self.now > self.progress.last_commit_at + timeout;
            let is_over = !working || stuck || self.disaster.has_begun();
            if is_over && !(self.relaxations.outside_fault_model && self.recover_from_disaster()) {
                self.finish();
            } else {
                self.schedule_liveness_check();
            }
            return;
        }
        let unmet = self.monitor.check().unmet(&self.progress.healed, self.writing()).or_else(|| self.unresized());
        let is_recovered = unmet.is_none();
        unmet.iter().for_each(|unmet| self.note_reasons(unmet.invariant));
        if let Some(late) = unmet.filter(|unmet| self.is_late(unmet.invariant)).or_else(|| self.unanswered()) {
            return self.on_missed_deadline(late);
        }
        match self.progress.left_at {
            Some(left_at) => return self.wind_down(left_at, is_recovered),
            None if is_recovered && !working => self.dismiss_clients(),
            None => {}
        }
        self.schedule_liveness_check();
    }

    /// Records evidence that may later justify a missed deadline for this invariant.
    fn note_reasons(&mut self, invariant: &str) {
        if invariant == "L1" && self.untrusted_quorum().is_some() {
            self.progress.doubted_at = self.now;
        }
        if self.is_history_being_read() {
            self.progress.history_read_at = self.now;
        }
    }

    fn dismiss_clients(&mut self) {
        self.progress.left_at = Some(self.now);
        self.read_znodes();
        for c in 0..self.clients.len() {
            self.clients[c].leave(c % 2 == 0);
            self.schedule_client(c);
        }
    }

    /// Ends the run once the clients and their sessions are gone, and the servers have tidied up.
    fn wind_down(&mut self, left_at: Micros, is_recovered: bool) {
        let timeouts = 2 * self.spec.timing.session_ms[1].unsigned_abs() * 1000;
        let (mut since, mut bound) = (left_at, self.deadline("L5") + timeouts);
        let mut unmet = self.cannot_leave();
        if unmet.is_none() && is_recovered {
            if !self.progress.tidied {
                // A new leader grants every session a full timeout.
                since = since.max(self.leadership.established_at);
                unmet = self.monitor.check().undead().or_else(|| self.find_leak());
            }
            self.progress.tidied = unmet.is_none();
            if self.progress.tidied {
                unmet = self.find_overdue_snapshot();
                if unmet.is_none() {
                    self.check_healed_data();
                    return self.finish();
                }
                bound = self.longest_snapshot();
            }
        }
        match unmet.filter(|_| self.is_overdue(since, bound)) {
            Some(late) => self.on_missed_deadline(late),
            None => self.schedule_liveness_check(),
        }
    }

    /// Returns an L3 violation if a client is still closing its session.
    fn cannot_leave(&self) -> Option<Violation> {
        let waiting = self.clients.iter().position(|c| !c.is_gone())? + 1;
        let text = format!("client {waiting} got no response to closeSession, although the healed quorum is healthy");
        Some(Violation { invariant: "L3", at_ms: 0, node: None, text, earlier: Some(EarlierFact::any(Kind::Healed)) })
    }

    /// Returns an L3 violation if a request on an open connection has had no response for longer than a full recovery
    /// takes.
    fn unanswered(&self) -> Option<Violation> {
        let is_late = |at: &Micros| self.is_overdue(self.progress.started_at.max(*at), self.deadline("L3"));
        let waits = self.clients.iter().enumerate().filter_map(|(c, client)| Some((c, client.waits_since()?)));
        let (c, at) = waits.chain(self.application_waits()).find(|(_, at)| is_late(at))?;
        let text = format!(
            "client {} has waited for a response since {} ms, although the healed quorum is healthy",
            c + 1,
            at / 1000
        );
        Some(Violation { invariant: "L3", at_ms: 0, node: None, text, earlier: None })
    }

    pub(super) fn finish(&mut self) {
        self.monitor.observe(Obs::End);
        self.over = Some(if self.monitor.violation.is_some() { Verdict::Violation } else { Verdict::Pass });
    }

    /// Ends the run at `max_ticks`. A missed liveness deadline is a failure, but an unfinished workload is not.
    pub(crate) fn out_of_time(&mut self) {
        let unmet = self.monitor.check().unmet(&self.progress.healed, self.writing());
        match unmet {
            Some(unmet)
                if self.spec.checks.liveness
                    && !self.relaxations.outside_fault_model
                    && self.faults.over
                    && self.is_late(unmet.invariant) =>
            {
                self.on_missed_deadline(unmet);
            }
            _ => self.finish(),
        }
    }
}
