//! Combinations of faults and settings that independent draws rarely produce.

use quorate_core::config::Timing;
use quorate_core::event::Port;

use super::faults::Plan;
use crate::names::{host_name, names};
use crate::spec::{At, Choice, Fault, FaultSpec, Host};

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
        let at = At::Tick { tick: self.s.between(4, 8) as i64 };
        match self.s.below(100) {
            0..6 => self.hide_candidate(&at, leader),
            6..12 if leader >= 4 => self.cut_off_minority(&at, leader),
            12..16 => self.fall_far_behind(&at, leader),
            16..18 if has_plain_members => self.run_standalone(&at, leader),
            18..20 => self.start_slowly(),
            20..23 => self.stop_twice(&at),
            23..28 => self.lag(&at, leader),
            28..42 if has_plain_members => self.interrupt_busy_clients(leader),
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
        self.list_on(follower, Fault::KILL, at, [12, 35]);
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
        (timing.session_ms, timing.window) = ([4 * timing.tick_ms, 6 * timing.tick_ms], 1);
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
        (spec.topology.local_sessions, spec.topology.local_forever) = (false, false);
        spec.limits.failover_hold_ms = Timing::default().failover_hold_ms;
        if self.s.permille(300) {
            spec.limits.outstanding = self.s.between(1, 3) as usize;
        }
        let load = &mut spec.workload.generate;
        let mix = [("set", 12), ("create", 6), ("get", 8), ("sync", 8), ("watch", 3), ("late-auth", 1), ("move", 1)];
        load.mix = mix.map(|(op, weight)| (op.into(), weight)).into();
        (load.pipeline, load.lingering) = (load.pipeline.max(4), 500);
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
        let stop = |at, host: Host| FaultSpec { node: Some(host.to_string()), ..FaultSpec::of(0, at, Fault::Stop) };
        let after = self.list(stop(at.clone(), Host::Leader));
        self.list(stop(At::After { after, ticks: 0 }, Host::OldLeader));
    }
}
