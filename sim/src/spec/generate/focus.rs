//! Focused runs, whose faults and load keep one mechanism of the server busy.
//!
//! Independent draws reach these mechanisms in few runs, and then only once. A mistake in one of them usually needs a
//! second coincidence to do harm, so a focused run repeats its situation and leaves most other faults out.

use quorate_core::event::Port;
use quorate_core::knob::Knob;

use super::{HOSTILE, stream};
use crate::base::rng::Stream;
use crate::spec::effect::Effect;
use crate::spec::fault::CrashPoint;
use crate::spec::generate::general::{self, Situation, lengthen, one_of};
use crate::spec::generate::kinds::Kind;
use crate::spec::{At, Budget, Choice, Fault, FaultKind, FaultSpec, Generator, Host, RunSpec};

/// The fault period of a focused run, and the tick by which its ensemble has started.
const TICKS: u64 = 30;
const FIRST_TICK: u64 = 4;

/// The servers of a focus that works with any fixed membership.
const FIXED: &[Situation] = &[Situation::Plain, Situation::Plain, Situation::Groups, Situation::ObserverMasters];

/// Each focus, with its weight and the situations that it starts from.
type Focus = (u64, &'static [Situation], fn(&mut Plan));
const FOCUSES: &[Focus] = &[
    (5, FIXED, Plan::stall_servers),
    (3, &[Situation::Plain], Plan::damage_shared_voter),
    (2, FIXED, Plan::lag_learners),
    (2, FIXED, Plan::repair_files),
    (2, FIXED, Plan::contend_for_znodes),
    (2, FIXED, Plan::watch_slowly),
    (1, FIXED, Plan::read_in_turns),
    (2, &[Situation::Reconfig("members")], Plan::reconfigure_under_load),
    (2, &[Situation::Join], Plan::resize_without_some_servers),
];
/// These are drawn apart, each by its name and with its share per thousand, so that the other seeds keep their runs.
const APART: [(&str, Focus); 3] = [
    ("memory", (80, FIXED, Plan::exhaust_memory)),
    ("lost files", (80, FIXED, Plan::restart_on_damaged_files)),
    ("hung disks", (40, FIXED, Plan::hang_disks)),
];

pub(super) fn generate(seed: u64, kind: Kind) -> RunSpec {
    let mut s = stream(seed, "focus");
    let all: Vec<&Focus> = FOCUSES.iter().flat_map(|focus| (0..focus.0).map(move |_| focus)).collect();
    let apart = APART.into_iter().find(|(name, focus)| stream(seed, name).permille(focus.0));
    let (_, situations, focus) = apart.map_or_else(|| *one_of(&mut s, &all), |(_, focus)| focus);
    let spec = general::generate_situation(seed, kind, one_of(&mut s, situations));
    let mut plan = Plan { s, spec };
    plan.spec.faults.explicit.clear();
    plan.spec.faults.generate.retain(|generator| !HOSTILE.contains(&generator.kind));
    plan.spec.faults.generate.truncate(plan.s.index(2));
    if plan.spec.disk.budget == Budget::Unlimited {
        plan.spec.disk.budget = Budget::GoodQuorum;
    }
    lengthen(&mut plan.spec, TICKS as i64);
    focus(&mut plan);
    let end = plan.spec.timing.fault_ticks;
    plan.spec.faults.explicit.retain(|fault| matches!(fault.at, At::Tick { tick } if tick < end));
    plan.spec
}

/// A run whose faults and load are being chosen.
struct Plan {
    s: Stream,
    spec: RunSpec,
}

impl Plan {
    /// Servers fall silent again and again, often before the ensemble has got over the last time.
    fn stall_servers(&mut self) {
        let (tick, sync_limit) = (self.tick_ms(), self.s.between(6, 20));
        self.set_sync_limit(sync_limit);
        self.spec.timing.session_ms = [self.s.between(3, 8), self.s.between(8, 24)].map(|n| (n * tick) as i64);
        self.spec.topology.local_sessions |= self.s.permille(200);
        self.spec.topology.local_forever = false;
        self.load(90, &[("set", 12), ("get", 4), ("sync", 4), ("watch", 4), ("create-eph", 4), ("nap", 2)]);
        self.delay_messages();
        let mut at = FIRST_TICK;
        while at < TICKS {
            let any = self.any_server();
            let (host, ticks) = (one_of(&mut self.s, &[Host::Leader, Host::Leader, any]), [1, sync_limit]);
            match self.s.below(10) {
                0..3 => self.on(at, ticks, Fault::Pause, host),
                3..6 => self.between(at, ticks, Fault::Partition, [host, Host::Rest]),
                6 => self.between(at, ticks, Fault::OneWay, [host, Host::Rest]),
                7 => self.between(at, ticks, Fault::OneWay, [Host::Rest, host]),
                8 => self.on(at, ticks, Fault::SlowDisk { factor: 10_000 }, host),
                // Old messages go on arriving after the others have last heard of the server.
                _ => {
                    for later in 0..4 {
                        let slow = Fault::SlowLink { more_ms: tick };
                        self.between(at + later, [TICKS; 2], slow, [Host::Rest, any]);
                    }
                    self.between(at + 5, [sync_limit; 2], Fault::OneWay, [any, Host::Rest]);
                }
            }
            at += self.s.between(2, 7);
        }
    }

    /// Two of three voters commit without the third. One of them loses data, and then reaches the outdated voter, which
    /// the intact one still cannot join.
    fn damage_shared_voter(&mut self) {
        let topology = &mut self.spec.topology;
        (topology.voters, topology.observers, topology.observer_masters) = (3, 0, false);
        topology.forgetful_observers = false;
        topology.initial.clear();
        self.spec.limits.memory_budget.truncate(1);
        self.spec.settings.quorum_login_servers = None;
        self.spec.faults.generate.clear();
        self.spec.disk.budget = Budget::GoodQuorum;
        // If the outdated voter is the first leader, it keeps that role until the damaged one returns.
        self.set_sync_limit(20);
        self.load(80, &[("set", 12), ("create", 6), ("get", 3)]);
        let mut voters = [1, 2, 3].map(Host::Server);
        self.s.shuffle(&mut voters[..2 + usize::from(self.spec.seed.is_multiple_of(2))]);
        let ([intact, damaged, outdated], at) = (voters, self.s.between(10, 16));
        let switch = at + self.s.below(3);
        let has_votes = self.s.permille(400);
        let apart = if has_votes { switch - FIRST_TICK } else { TICKS };
        self.between(FIRST_TICK, [apart; 2], Fault::Partition, [outdated, intact]);
        self.between(FIRST_TICK, [switch - FIRST_TICK; 2], Fault::Partition, [outdated, damaged]);
        if has_votes {
            self.between(switch, [2, 8], Fault::PortBlock { port: Port::Quorum }, [intact, outdated]);
        } else {
            self.between(switch, [TICKS; 2], Fault::Partition, [intact, damaged]);
        }
        let choice = self.choice();
        let losses = [Fault::Wipe, Fault::BitRot { choice }, Fault::LoseSnapshots { newest: 0, unreadable: true }];
        let loss = one_of(&mut self.s, &losses);
        self.on(at, [0, 1], loss, damaged);
        self.on(at, [0, 1], Fault::KILL, damaged);
        if self.s.permille(600) {
            let step = one_of(&mut self.s, &[Effect::Sync, Effect::Truncate, Effect::PersistEpoch, Effect::Rename]);
            let aim = Some(CrashPoint { first: Some(step), then: self.s.below(12) });
            self.on(at + 1, [0, 1], Fault::PowerCut { aim }, damaged);
        }
    }

    /// Learners fall behind and catch up, while their clients wait for answers from the leader.
    fn lag_learners(&mut self) {
        self.spec.limits.learner_queue = self.s.log_between(1 << 10, 8 << 10) as usize;
        self.set_sync_limit(10);
        self.spec.workload.generate.data_max = self.s.between(200, 600) as u32;
        self.spec.workload.generate.paths = 3;
        self.load(160, &[("set", 24), ("sync", 10), ("get", 10), ("move", 1)]);
        for at in (FIRST_TICK..TICKS).step_by(6) {
            let (slow, host) = (Fault::SlowReceiver { bytes_per_s: self.s.log_between(500, 8000) }, self.any_server());
            self.on(at, [2, 8], slow, host);
        }
    }

    /// Files rot or vanish under busy servers, which restart soon after they have repaired them.
    fn repair_files(&mut self) {
        let tick = self.spec.timing.tick_ms;
        (self.spec.settings.file_check, self.spec.settings.scrub_interval) = (Some(tick), Some(tick));
        self.load(160, &[("set", 12), ("create", 6), ("create-eph", 2)]);
        self.delay_messages();
        for at in (FIRST_TICK + 2..TICKS).step_by(8) {
            let (choice, host) = (self.choice(), self.any_server());
            let damage =
                if choice.number().is_multiple_of(3) { Fault::BitRot { choice } } else { Fault::LoseFiles { choice } };
            self.on(at, [0, 0], damage, host);
            if self.s.permille(500) {
                let later = at + self.s.between(4, 7);
                self.on(later, [0, 1], Fault::POWER_CUT, host);
            }
        }
    }

    /// The logs of many epochs pile up. Then one server's files are damaged, and it stops before it can repair them.
    fn restart_on_damaged_files(&mut self) {
        self.spec.faults.generate.clear();
        self.spec.disk.budget = Budget::GoodQuorum;
        self.spec.timing.snap_count = self.s.log_between(40, 400);
        self.spec.limits.log_size = self.s.log_between(300, 4000);
        self.load(120, &[("create", 8), ("create-seq", 4), ("set", 4), ("multi", 1)]);
        self.spec.settings.loses_logs = self.s.permille(500).then_some(true);
        // The last voter wins a tie.
        let host = if self.s.permille(500) { Host::Server(self.spec.topology.voters) } else { self.any_server() };
        let last = self.s.between(16, 24);
        for at in (FIRST_TICK..last).step_by(self.s.between(2, 4) as usize) {
            let change = one_of(&mut self.s, &[Fault::HandOver, Fault::HandOver, Fault::KILL]);
            self.on(at, [0, 1], change, Host::Leader);
        }
        let choice = self.choice();
        let loss = Fault::LoseFiles { choice };
        let damage = one_of(&mut self.s, &[loss, loss, loss, Fault::BitRot { choice }, Fault::Restore]);
        if damage == Fault::Restore {
            self.spec.disk.keeps_own_files = true;
            let copied = self.s.between(FIRST_TICK + 2, last);
            self.on(copied, [0, 0], Fault::Backup, host);
        }
        self.on(last + 1, [0, 0], damage, host);
        let stopped = one_of(&mut self.s, &[host, Host::All]);
        self.on(last + 1, [0, 2], Fault::POWER_CUT, stopped);
    }

    /// One disk at a time hangs, while more is committed than may wait for it in memory.
    fn hang_disks(&mut self) {
        self.spec.limits.learner_queue = self.s.log_between(4000, 20_000) as usize;
        self.set_sync_limit(10);
        let load = &mut self.spec.workload.generate;
        (load.data_max, load.pipeline) = (300, 8);
        self.load(300, &[("set", 8), ("create-seq", 2), ("get", 2)]);
        for at in (FIRST_TICK + 2..TICKS).step_by(14) {
            let host = if self.s.permille(500) { Host::Leader } else { self.any_server() };
            self.on(at, [6, 12], Fault::SlowDisk { factor: 100_000 }, host);
        }
    }

    /// Many requests for the same few znodes are in flight at once.
    fn contend_for_znodes(&mut self) {
        self.spec.workload.generate.pipeline = 16;
        self.load(100, &[("crowd", 1)]);
        self.delay_messages();
    }

    /// Watchers have unsent events and replies when the leader changes.
    fn watch_slowly(&mut self) {
        self.turn_on(Knob::TinyClientBuffers);
        self.spec.workload.generate.paths = 3;
        self.load(140, &[("watch", 8), ("watching", 4), ("set", 16), ("multi", 8), ("create", 4), ("delete", 4)]);
        let slow = Fault::SlowLink { more_ms: self.s.log_between(5, 60) };
        for fault in [slow, Fault::Bounded { packets: 1, cuts: false }] {
            self.between(FIRST_TICK, [TICKS; 2], fault, [Host::All, Host::Clients]);
        }
        for at in (FIRST_TICK + 2..TICKS).step_by(6) {
            let change = one_of(&mut self.s, &[Fault::HandOver, Fault::KILL, Fault::Pause]);
            self.on(at, [1, 4], change, Host::Leader);
        }
    }

    /// Slow clients, learners and disks compete for a small account, while long lists of children change.
    fn exhaust_memory(&mut self) {
        self.turn_on(Knob::TinyMemory);
        self.spec.topology.greedy_clients = self.s.below(2) as u32;
        let load = &mut self.spec.workload.generate;
        (load.paths, load.data_max, load.pipeline) = (4, 300, 8);
        let writes = [("create-seq", 16), ("create-eph", 4), ("delete", 10), ("set", 10), ("renew", 1)];
        self.load(200, &[&writes[..], &[("children", 16), ("multi-read", 3), ("watch", 3), ("flood", 1)]].concat());
        let slow = Fault::SlowLink { more_ms: self.s.log_between(2, 30) };
        for fault in [slow, Fault::Bounded { packets: 1, cuts: false }] {
            self.between(FIRST_TICK, [TICKS; 2], fault, [Host::All, Host::Clients]);
        }
        for at in (FIRST_TICK + 2..TICKS).step_by(5) {
            let disk = Fault::SlowDisk { factor: self.s.log_between(10, 300) };
            let link = Fault::SlowReceiver { bytes_per_s: self.s.log_between(2000, 20_000) };
            let (fault, host) = (one_of(&mut self.s, &[disk, link, Fault::HandOver, Fault::KILL]), self.any_server());
            self.on(at, [1, 4], fault, if fault == Fault::HandOver { Host::Leader } else { host });
        }
    }

    /// Slow servers apply writes between the turns of large reads.
    fn read_in_turns(&mut self) {
        self.spec.topology.greedy_clients = 1;
        self.spec.limits.turn_work = 1000;
        let load = &mut self.spec.workload.generate;
        (load.paths, load.data_max) = (3, 250);
        self.load(100, &[("flood", 1), ("set", 6), ("create", 1)]);
        let slow = Fault::SlowNode { step_us: self.s.log_between(500, 4000) };
        self.on(FIRST_TICK, [TICKS; 2], slow, Host::All);
    }

    /// Writes are in flight while the members change and leaders fail.
    fn reconfigure_under_load(&mut self) {
        self.spec.settings.lone_voter = None;
        self.spec.workload.generate.pipeline = 8;
        self.load(140, &[("members", 5), ("set", 12), ("create", 3), ("sync", 2)]);
        self.delay_messages();
        for at in (FIRST_TICK + 2..TICKS).step_by(6) {
            let (slow, host) = (Fault::SlowDisk { factor: self.s.log_between(10, 1000) }, self.any_server());
            self.on(at, [2, 6], slow, host);
        }
        self.at_random(FaultKind::PowerCut, Some(Effect::LogMembers), 2);
    }

    /// The desired size changes while some servers are down, and all lose power now and then.
    fn resize_without_some_servers(&mut self) {
        for at in (FIRST_TICK + 4..self.spec.timing.fault_ticks.unsigned_abs()).step_by(8) {
            let host = self.any_server();
            self.on(at, [4, 20], Fault::KILL, host);
        }
        self.at_random(FaultKind::PowerCutAll, None, 1);
    }

    fn turn_on(&mut self, knob: Knob) {
        self.spec.settings.knobs = self.spec.settings.each_knob().chain([knob]).collect();
    }

    const fn tick_ms(&self) -> u64 {
        self.spec.timing.tick_ms.unsigned_abs()
    }

    fn any_server(&mut self) -> Host {
        Host::Server(1 + self.s.index(self.spec.servers()) as u32)
    }

    fn choice(&mut self) -> Choice {
        Choice(self.s.below(1 << 20) as i64)
    }

    fn set_sync_limit(&mut self, ticks: u64) {
        let timing = &mut self.spec.timing;
        (timing.sync_limit, timing.init_limit) = (ticks as i64, timing.init_limit.max(ticks as i64));
    }

    /// Replaces the mix, and spreads this many operations over the fault period.
    fn load(&mut self, operations: u64, mix: &[(&str, u32)]) {
        let ms = self.spec.timing.fault_ticks.unsigned_abs() * self.tick_ms();
        let load = &mut self.spec.workload.generate;
        load.mix = mix.iter().map(|(op, weight)| ((*op).to_owned(), *weight)).collect();
        load.rate = (operations * 1000).div_ceil(ms) as u32;
    }

    /// Makes each step of the protocol take long enough for other things to happen meanwhile.
    fn delay_messages(&mut self) {
        let slow = Fault::SlowLink { more_ms: self.s.log_between(2, self.tick_ms() / 5) };
        self.between(2, [TICKS; 2], slow, [Host::All, Host::All]);
    }

    fn at_random(&mut self, kind: FaultKind, step: Option<Effect>, count: u64) {
        let rate_per_h = count * 3_600_000 / (self.spec.timing.fault_ticks.unsigned_abs() * self.tick_ms());
        let effect = step.map(|step| step.name().into());
        self.spec.faults.generate.push(Generator { effect, hold_ticks: [1, 4], ..Generator::new(kind, rate_per_h) });
    }

    fn on(&mut self, tick: u64, ticks: [u64; 2], fault: Fault, host: Host) {
        let fault = self.lasting(tick, ticks, fault);
        self.spec.faults.explicit.push(FaultSpec { node: Some(host.to_string()), ..fault });
    }

    fn between(&mut self, tick: u64, ticks: [u64; 2], fault: Fault, hosts: [Host; 2]) {
        let (fault, [from, to]) = (self.lasting(tick, ticks, fault), hosts.map(|host| Some(host.to_string())));
        self.spec.faults.explicit.push(FaultSpec { from, to, ..fault });
    }

    /// Returns a fault that begins at `tick`, and lasts for a time within this range of ticks.
    fn lasting(&mut self, tick: u64, ticks: [u64; 2], fault: Fault) -> FaultSpec {
        let [shortest, longest] = ticks.map(|ticks| (ticks * self.tick_ms()).max(1));
        let (id, hold_ms) = (self.spec.faults.explicit.len() as u32 + 1, self.s.log_between(shortest, longest));
        let lasts = !matches!(fault, Fault::HandOver | Fault::LoseFiles { .. } | Fault::BitRot { .. });
        FaultSpec {
            hold_ms: lasts.then_some(hold_ms as i64),
            ..FaultSpec::of(id, At::Tick { tick: tick as i64 }, fault)
        }
    }
}
