//! Combinations of faults and settings that independent draws rarely produce.

use quorate_core::config::Timing;
use quorate_core::event::Port;

use super::faults::Plan;
use crate::base::names::{host_name, names};
use crate::spec::{At, Budget, Choice, Dist, Fault, FaultSpec, Host, InitialDisk};

impl Plan<'_> {
    /// Adds one of the situations to some runs.
    pub(super) fn situation(&mut self) {
        let topology = &self.spec.topology;
        if topology.voters < 3 || !topology.scaling.is_empty() || !topology.initial.is_empty() {
            return;
        }
        // The last voter is the first leader, and the one before it is the best candidate after that.
        let leader = topology.voters as usize - 1;
        let has_plain_members = topology.zookeeper.is_empty() && !topology.reconfig;
        let is_majority = has_plain_members && topology.groups.is_empty() && !topology.impostor;
        let at = At::Tick { tick: self.s.between(4, 8) as i64 };
        match self.s.below(100) {
            0..6 => self.hide_candidate(&at, leader),
            6..12 if leader >= 4 => self.cut_off_minority(&at, leader),
            12..16 => self.fall_far_behind(&at, leader),
            16..18 if has_plain_members => self.run_standalone(&at, leader),
            18..20 => self.start_slowly(),
            20..23 => self.stop_twice(&at),
            23..28 => self.lag(&at, leader),
            28..38 if has_plain_members => self.interrupt_busy_clients(leader),
            38..44 => self.sync_on_slow_disk(&at, leader),
            44..54 if leader == 2 && is_majority => self.accept_unused_epoch(),
            54..64 if leader == 2 && is_majority => self.reconnect_only_acknowledger(),
            44..74 if leader == 4 && is_majority => self.reconnect_with_outstanding_proposals(&at),
            _ => {}
        }
    }

    fn lasting(&mut self, fault: Fault, at: &At, ticks: [u64; 2]) -> FaultSpec {
        let hold_ms = Some(self.s.between(ticks[0], ticks[1]) as i64 * self.spec.timing.tick_ms);
        FaultSpec { hold_ms, ..FaultSpec::of(0, at.clone(), fault) }
    }

    fn list_on(&mut self, n: usize, fault: Fault, at: &At, ticks: [u64; 2]) {
        let fault = self.lasting(fault, at, ticks);
        self.list(FaultSpec { node: Some(host_name(n)), ..fault });
    }

    fn list_between(&mut self, [from, to]: [&[usize]; 2], fault: Fault, at: &At) {
        let fault = self.lasting(fault, at, [10, 16]);
        self.list(FaultSpec { from: Some(names(from)), to: Some(names(to)), ..fault });
    }

    /// The leader dies, and the best candidate reaches too few voters or cannot be followed.
    fn hide_candidate(&mut self, at: &At, leader: usize) {
        let others: Vec<usize> = (0..leader - 1).collect();
        if leader >= 4 && self.s.permille(600) {
            self.list_between([&[leader - 1], &others[1..]], Fault::Partition, at);
        } else {
            self.list_between([&[leader - 1], &others], Fault::PortBlock { port: Port::Quorum }, at);
        }
        self.list_on(leader, Fault::KILL, at, [8, 20]);
    }

    /// The leader and one follower are cut off, and notice that later than their clients' sessions can expire.
    fn cut_off_minority(&mut self, at: &At, leader: usize) {
        let timing = &mut self.spec.timing;
        timing.sync_limit = self.s.between(8, 12) as i64;
        timing.init_limit = timing.init_limit.max(timing.sync_limit);
        timing.session_ms = [4 * timing.tick_ms, 6 * timing.tick_ms];
        let others: Vec<usize> = (1..self.spec.servers()).filter(|n| *n != leader).collect();
        self.list_between([&[0, leader], &others], Fault::Partition, at);
        // The majority must elect its own leader before the old one steps down.
        for n in others.into_iter().filter(|n| *n < leader) {
            self.list_on(n, Fault::KILL, at, [0, 1]);
        }
    }

    /// A follower misses many times as much as its leader may queue for it.
    fn fall_far_behind(&mut self, at: &At, leader: usize) {
        self.spec.limits.learner_queue = self.s.log_between(1 << 10, 8 << 10) as usize;
        self.spec.timing.snap_count = 1000;
        super::spread_load(self.spec, super::OPERATIONS[1]);
        let follower = self.s.index(leader);
        self.list_on(follower, Fault::KILL, at, [10, 25]);
    }

    /// A follower returns with a slow disk, and needs several flushes to log what it has missed.
    fn sync_on_slow_disk(&mut self, at: &At, leader: usize) {
        let spec = &mut *self.spec;
        spec.timing.snap_count = 1000;
        spec.timing.window = 500;
        spec.limits.learner_queue = self.s.log_between(1 << 10, 4 << 10) as usize;
        spec.workload.generate.data_max = spec.workload.generate.data_max.max(250);
        super::spread_load(spec, super::OPERATIONS[1]);
        let (Dist::Exp { mean_us: fsync_us, .. }
        | Dist::Const { us: fsync_us }
        | Dist::Uniform { max_us: fsync_us, .. }) = spec.disk.fsync;
        let (follower, factor) = (self.s.index(leader), (self.s.between(10_000, 40_000) / fsync_us.max(1)).max(2));
        self.list_on(follower, Fault::KILL, at, [5, 9]);
        self.list_on(follower, Fault::SlowDisk { factor }, at, [30, 30]);
    }

    /// One server has accepted an epoch that never began. It meets a leader of that epoch or of a lower one,
    /// which may be established by then.
    fn accept_unused_epoch(&mut self) {
        // No leader steps down for an observer, so that one stays locked out.
        let may_be_observer = self.spec.topology.observers > 0 && !self.spec.checks.liveness;
        let ahead = if may_be_observer && self.s.permille(700) { 3 } else { self.s.index(3) };
        let epoch = self.s.between(2, 6) as i64;
        for n in 0..=ahead.max(2) {
            let acc = if n == ahead { epoch } else { 1 };
            let disk = InitialDisk { log: vec!["1.1".into()], acc, cur: 1, ..InitialDisk::default() };
            self.spec.topology.initial.insert(host_name(n), disk);
        }
        // Every server has started after 20 ms.
        let hold_ms = Some(self.s.log_between(20, 10 * self.spec.timing.tick_ms.unsigned_abs()) as i64);
        let late = FaultSpec::of(0, At::Us { us: 20_001 }, Fault::KILL);
        self.list(FaultSpec { node: Some(host_name(ahead)), hold_ms, ..late });
    }

    /// Of three voters, only one follower has a disk that responds. It reconnects while the proposals that it has
    /// acknowledged are outstanding.
    fn reconnect_only_acknowledger(&mut self) {
        const LEADER: usize = 2;
        let timing = &mut self.spec.timing;
        timing.sync_limit = timing.sync_limit.max(5);
        timing.init_limit = timing.init_limit.max(5);
        super::spread_load(self.spec, super::OPERATIONS[1]);
        for tick in [4, 9, 14] {
            let fast = self.s.index(LEADER);
            for slow in [1 - fast, LEADER] {
                self.list_on(slow, Fault::SlowDisk { factor: 10_000 }, &At::Tick { tick }, [2, 3]);
            }
            self.cut_links(fast, LEADER, &At::Tick { tick: tick + 1 });
        }
    }

    /// Resets both connections between two servers.
    fn cut_links(&mut self, from: usize, to: usize, at: &At) {
        for choice in [Choice(0), Choice(1)] {
            let cut = FaultSpec::of(0, at.clone(), Fault::Cut { choice });
            self.list(FaultSpec { from: Some(host_name(from)), to: Some(host_name(to)), ..cut });
        }
    }

    /// Of five voters, only the leader and one follower acknowledge proposals. That follower reconnects, perhaps
    /// without them, and then the acknowledgements of the others arrive one by one.
    fn reconnect_with_outstanding_proposals(&mut self, at: &At) {
        const LEADER: usize = 4;
        let timing = &mut self.spec.timing;
        timing.sync_limit = 12;
        timing.init_limit = timing.init_limit.max(12);
        timing.session_ms = [12 * timing.tick_ms, 16 * timing.tick_ms];
        if self.s.permille(500) {
            timing.window = 1;
            self.spec.limits.diff_log_permille = -1;
        }
        super::spread_load(self.spec, super::OPERATIONS[1]);
        let mut followers: Vec<usize> = (0..LEADER).collect();
        self.s.shuffle(&mut followers);
        let (name, leader, mut after) = (Some(host_name(followers[0])), Some(host_name(LEADER)), 0);
        for (n, ticks) in followers[1..].iter().zip([[3, 6], [7, 9], [7, 9]]) {
            let mute = self.lasting(Fault::OneWay, at, ticks);
            after = self.list(FaultSpec { from: Some(host_name(*n)), to: leader.clone(), ..mute });
        }
        let later = At::After { after, ticks: 2 };
        let may_wipe = self.spec.disk.budget == Budget::GoodQuorum;
        let fault = match self.s.below(4) {
            0 if may_wipe => Fault::Wipe,
            0 | 1 => Fault::POWER_CUT,
            2 => Fault::KILL,
            _ => return self.cut_links(followers[0], LEADER, &later),
        };
        let hold_ms = Some(self.s.log_between(1, self.spec.timing.tick_ms.unsigned_abs()) as i64);
        self.list(FaultSpec { node: name, hold_ms, ..FaultSpec::of(0, later, fault) });
    }

    /// A follower reads so slowly that it is served from the leader's log.
    fn lag(&mut self, at: &At, leader: usize) {
        self.spec.limits.learner_queue = self.s.log_between(2 << 10, 20 << 10) as usize;
        self.spec.timing.window = self.s.between(1, 8);
        self.spec.workload.generate.data_max = self.spec.workload.generate.data_max.max(600);
        let (follower, bytes_per_s) = (self.s.index(leader), self.s.log_between(500, 5000));
        self.list_on(follower, Fault::SlowReceiver { bytes_per_s }, at, [10, 25]);
    }

    /// A follower runs standalone until it has expired sessions, and then needs a snapshot.
    fn run_standalone(&mut self, at: &At, leader: usize) {
        let timing = &mut self.spec.timing;
        timing.session_ms = [4 * timing.tick_ms, 6 * timing.tick_ms];
        timing.window = 1;
        self.spec.limits.diff_log_permille = -1;
        let follower = self.s.index(leader);
        self.list_on(follower, Fault::Standalone, at, [8, 12]);
    }

    /// One voter is still reading its disk while the others hold their first election.
    fn start_slowly(&mut self) {
        let (n, factor) = (self.s.index(self.spec.topology.voters as usize), self.s.log_between(100, 10_000));
        self.list_on(n, Fault::SlowDisk { factor }, &At::Us { us: 0 }, [2, 15]);
    }

    /// Servers lose their leader again and again, and hold connections that have requests in flight.
    fn interrupt_busy_clients(&mut self, leader: usize) {
        let spec = &mut *self.spec;
        let tick_ms = spec.timing.tick_ms;
        spec.timing.session_ms = [12 * tick_ms, 16 * tick_ms];
        spec.topology.local_sessions = false;
        spec.topology.local_forever = false;
        spec.limits.failover_hold_ms = Timing::default().failover_hold_ms;
        if self.s.permille(300) {
            spec.limits.outstanding = self.s.between(1, 3) as usize;
        }
        let load = &mut spec.workload.generate;
        let mix = [("set", 12), ("create", 6), ("get", 8), ("sync", 8), ("watch", 3), ("late-auth", 1), ("move", 1)];
        load.mix = mix.map(|(op, weight)| (op.into(), weight)).into();
        load.pipeline = load.pipeline.max(4);
        load.lingering = 500;
        super::spread_load(spec, super::OPERATIONS[1] * 3 / 2);
        let (ticks, everything) = (spec.timing.fault_ticks.unsigned_abs(), Some(Host::Everything.to_string()));
        // A write then takes about half a tick.
        let slow = Fault::SlowLink { more_ms: self.s.between(4, 12) };
        let slow = self.lasting(slow, &At::Tick { tick: 2 }, [ticks; 2]);
        self.list(FaultSpec { from: everything.clone(), to: everything, ..slow });
        for tick in (5..ticks as i64).step_by(4) {
            let (at, current) = (At::Tick { tick }, Some(Host::Leader.to_string()));
            let fault = |fault| FaultSpec::of(0, at.clone(), fault);
            match self.s.below(5) {
                0 => _ = self.list(FaultSpec { node: current, ..fault(Fault::HandOver) }),
                1 => _ = self.list(FaultSpec { node: current, hold_ms: Some(tick_ms), ..fault(Fault::KILL) }),
                _ => {
                    // One of the two connections is the quorum link. The follower then rejoins the same leader.
                    let to = Some(host_name(self.s.index(leader)));
                    for choice in [Choice(0), Choice(1)] {
                        self.list(FaultSpec { from: current.clone(), to: to.clone(), ..fault(Fault::Cut { choice }) });
                    }
                }
            }
        }
    }

    /// The leader is told to stop while it is stopping.
    fn stop_twice(&mut self, at: &At) {
        let stop = |at, host: Host| FaultSpec {
            node: Some(host.to_string()),
            ..FaultSpec::of(0, at, Fault::RestartIfRunning)
        };
        let after = self.list(stop(at.clone(), Host::Leader));
        self.list(stop(At::After { after, ticks: 0 }, Host::OldLeader));
    }
}
