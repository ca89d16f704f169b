//! Chooses the faults of a safety or convergence run: a few kinds for each run, dense and aimed at the steps of the
//! protocol.

use quorate_core::event::Port;

use crate::base::names::host_name;
use crate::base::rng::Stream;
use crate::spec::effect::Effect;
use crate::spec::{
    At, Choice, Fault, FaultKind as K, FaultSpec, Generator, Host, RunSpec, SCHEDULES, Schedule, Target, When,
};

/// The id of the first listed fault. Lower ones are left to the features that list their own.
const FIRST_ID: u32 = 100;
/// The ticks in which the ensemble starts.
const START_TICKS: u64 = 3;

/// The kinds that generators inject. Each has a weight, and the number of faults that take the place of one crash.
const RANDOM: &[(K, u64, u64)] = &[
    (K::PowerCut, 10, 1),
    (K::Kill, 8, 1),
    (K::PowerCutAll, 4, 1),
    (K::Pause, 6, 1),
    (K::Partition, 10, 1),
    (K::OneWay, 8, 1),
    (K::Cut, 8, 4),
    (K::Clog, 4, 2),
    (K::PortBlock, 3, 1),
    (K::HalfOpen, 4, 2),
    (K::SlowReceiver, 4, 1),
    (K::SlowLink, 4, 2),
    (K::SlowDisk, 6, 1),
    (K::DiskError, 8, 1),
    (K::DiskFull, 2, 1),
    (K::ClockJump, 2, 2),
    (K::ClockDrift, 2, 1),
    (K::NewestFirst, 2, 2),
    (K::Bounded, 2, 1),
    (K::AddressChange, 2, 1),
    (K::Garbage, 2, 3),
    (K::Corrupt, 2, 1),
    (K::SlowNode, 2, 1),
    (K::Reconfigure, 2, 1),
    (K::Leftovers, 2, 1),
    (K::Suspend, 2, 1),
    (K::LateTimers, 2, 1),
    (K::RestartIfRunning, 7, 1),
    (K::HandOver, 9, 2),
];

/// The kinds that damage durable data. A server notices most of them only when it starts.
const DAMAGE: &[K] =
    &[K::BitRot, K::BitRot, K::Wipe, K::Wipe, K::LatentError, K::Misdirected, K::StaleRead, K::LoseSnapshots];

/// The kinds that are outside the fault model.
const HOSTILE: &[K] = &[K::Lose, K::Duplicate, K::Replay, K::LyingDisk, K::Clone];

/// The schedules that leave a server with proposals to truncate, or far behind. They are drawn more often.
const DIVERGING: &[Schedule] = &[
    Schedule::UncommittedTail,
    Schedule::UncommittedTail,
    Schedule::CutFails,
    Schedule::LeaderChange,
    Schedule::CrashInSync,
    Schedule::LeaderDiesInSync,
];

/// The steps at which faults are aimed, each with the number of times that one server may take it in a run.
const STEPS: &[(Effect, u64)] = &[
    (Effect::Looking, 4),
    (Effect::Elected, 4),
    (Effect::Following, 3),
    (Effect::Leading, 2),
    (Effect::AckEpoch, 3),
    (Effect::PersistEpoch, 8),
    (Effect::Sync, 5),
    (Effect::Truncate, 2),
    (Effect::AckNewLeader, 3),
    (Effect::Established, 2),
    (Effect::UpToDate, 3),
    (Effect::Propose, 20),
    (Effect::Decide, 20),
    (Effect::Ack, 30),
    (Effect::Apply, 40),
    (Effect::SnapshotWrite, 4),
    (Effect::Snapshot, 4),
    (Effect::Rename, 12),
    (Effect::Unlink, 4),
];

/// Adds the generators and the listed faults of a run.
pub(super) fn add(s: &mut Stream, spec: &mut RunSpec) {
    let mut plan = Plan { s, spec };
    plan.situation();
    let has_situation = !plan.spec.faults.explicit.is_empty();
    if plan.spec.faults.hostile {
        plan.hostile();
        plan.hostile();
    }
    // Other faults often get in the way of a situation.
    // A listed wipe has used up the fault budget.
    let has_wipe = plan.spec.faults.explicit.iter().any(|fault| fault.kind == K::Wipe);
    if has_wipe || (has_situation && plan.s.permille(600)) {
        return plan.random();
    }
    for _ in 0..plan.s.between(1, 3) {
        plan.random();
    }
    if plan.s.permille(400) {
        plan.aimed_crashes();
    }
    if plan.s.permille(300) {
        plan.damage();
    }
    for _ in 0..plan.s.below(3) {
        plan.schedule();
    }
    for _ in 0..plan.s.below(4) {
        plan.aimed();
    }
    for _ in 0..plan.s.below(3) {
        plan.step();
    }
}

/// A run whose faults are being chosen.
pub(super) struct Plan<'a> {
    pub(super) s: &'a mut Stream,
    pub(super) spec: &'a mut RunSpec,
}

impl Plan<'_> {
    fn pick<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.s.index(list.len())]
    }

    /// Returns the longest duration of most faults in ticks, which is just enough for a timeout.
    const fn usual_ticks(&self) -> i64 {
        self.spec.timing.sync_limit + 4
    }

    fn hold_ms(&mut self) -> Option<i64> {
        let tick = self.spec.timing.tick_ms.unsigned_abs();
        Some(self.s.between(tick / 2, tick * self.usual_ticks().unsigned_abs()) as i64)
    }

    /// Returns a time after the start that leaves `margin` ticks of the fault period.
    fn time(&mut self, margin: i64) -> At {
        let tick = self.spec.timing.tick_ms.unsigned_abs() * 1000;
        let last = (self.spec.timing.fault_ticks - margin).unsigned_abs();
        At::Us { us: self.s.between(START_TICKS * tick, last * tick) }
    }

    /// Adds a generator that injects `count` faults in an average run.
    fn generate(&mut self, generator: Generator, count: u64) {
        let ms = (self.spec.timing.fault_ticks * self.spec.timing.tick_ms).unsigned_abs();
        // Sometimes a fault outlasts every timeout.
        let longest = if self.s.permille(150) { self.spec.timing.fault_ticks } else { self.usual_ticks() };
        let on = self.pick(&[Target::Servers, Target::Servers, Target::Leader, Target::Leader, Target::Voters]);
        let generator = Generator { rate_per_h: count * 3_600_000 / ms, on, hold_ticks: [1, longest], ..generator };
        self.spec.faults.generate.push(generator);
    }

    pub(super) fn list(&mut self, fault: FaultSpec) -> u32 {
        let listed = &mut self.spec.faults.explicit;
        let id = FIRST_ID + listed.len() as u32;
        listed.push(FaultSpec { id, ..fault });
        id
    }

    fn random(&mut self) {
        let mut left = self.s.below(RANDOM.iter().map(|(_, weight, _)| weight).sum());
        for (kind, weight, factor) in RANDOM {
            if left < *weight {
                let count = factor * self.s.between(1, 3);
                return self.generate(Generator::new(*kind, 0), count);
            }
            left -= weight;
        }
    }

    /// Adds crashes that wait for the next step of one kind.
    fn aimed_crashes(&mut self) {
        let (kind, (effect, _)) = (self.pick(&[K::PowerCut, K::PowerCut, K::Kill]), self.pick(STEPS));
        let count = self.s.between(2, 5);
        self.generate(Generator { effect: Some(effect.name().into()), ..Generator::new(kind, 0) }, count);
    }

    /// Damages disks, and restarts servers so that they read them.
    fn damage(&mut self) {
        for _ in 0..self.s.between(1, 2) {
            let (kind, count) = (self.pick(DAMAGE), self.s.between(1, 3));
            self.generate(Generator::new(kind, 0), count);
        }
        let (at, schedule) = (self.time(10), self.pick(&[Schedule::RollingRestart, Schedule::BadSnapshots]));
        self.list(FaultSpec::of(0, at, Fault::Schedule(schedule)));
        let (at, from, hold_ms) = (self.time(1), Some(self.servers_but(None)), Some(self.spec.timing.tick_ms));
        self.list(FaultSpec { from, hold_ms, ..FaultSpec::new(0, at, K::PowerCutAll) });
    }

    fn schedule(&mut self) {
        let schedule = if self.s.permille(400) { self.pick(DIVERGING) } else { self.pick(SCHEDULES).0 };
        if schedule != Schedule::OldDisk {
            let at = if schedule == Schedule::ClockSkew { At::Us { us: 0 } } else { self.time(10) };
            let hold_ms = self.hold_ms();
            self.list(FaultSpec { hold_ms, ..FaultSpec::of(0, at, Fault::Schedule(schedule)) });
        }
    }

    fn servers_but(&self, except: Option<usize>) -> String {
        (0..self.spec.servers()).filter(|n| Some(*n) != except).map(host_name).collect::<Vec<_>>().join(",")
    }

    /// Adds a fault that hits a server exactly at one of its steps.
    fn aimed(&mut self) {
        let is_change = self.spec.topology.reconfig && self.s.permille(500);
        let (effect, most) = if is_change { (Effect::LogMembers, 3) } else { self.pick(STEPS) };
        // The last voter is the first leader.
        let first_leader = self.spec.topology.voters as usize - 1;
        let n = if self.s.permille(400) { first_leader } else { self.s.index(self.spec.servers()) };
        let (name, when) = (host_name(n), self.pick(&[When::Before, When::After]));
        let at = At::Effect { node: name.clone(), effect: effect.name().into(), n: self.s.between(1, most), when };
        let (one, others, hold_ms) = (Some(name), Some(self.servers_but(Some(n))), self.hold_ms());
        let fault = |fault| FaultSpec { hold_ms, ..FaultSpec::of(0, at.clone(), fault) };
        let on = |what| FaultSpec { node: one.clone(), ..fault(what) };
        let outgoing = |what| FaultSpec { from: one.clone(), to: others.clone(), ..fault(what) };
        let aimed = match self.s.below(if self.spec.servers() > 1 { 12 } else { 7 }) {
            0 | 1 => on(Fault::POWER_CUT),
            2 => on(Fault::KILL),
            3 => on(Fault::SlowDisk { factor: self.s.log_between(8, 2000) }),
            4 => on(Fault::DiskError { effect: None, times: 1 }),
            5 => FaultSpec { hold_ms: None, ..on(Fault::RestartIfRunning) },
            6 => FaultSpec { hold_ms: None, ..on(Fault::HandOver) },
            7 => outgoing(Fault::Partition),
            8 | 9 => outgoing(Fault::OneWay),
            10 => FaultSpec { from: others.clone(), to: one.clone(), ..fault(Fault::OneWay) },
            _ => FaultSpec { hold_ms: None, ..outgoing(Fault::Cut { choice: Choice(self.s.below(1 << 21) as i64) }) },
        };
        self.list(aimed);
    }

    /// Adds one of the faults that no generator injects.
    fn step(&mut self) {
        let (at, hold_ms) = (self.time(6), self.hold_ms());
        let server = Host::Server(1 + self.s.index(self.spec.servers()) as u32);
        let server = self.pick(&[server, Host::Leader]);
        let client = Host::Client(1 + self.s.index(self.spec.topology.clients.max(1) as usize) as u32);
        let on = |fault, host: Host| FaultSpec { node: Some(host.to_string()), ..FaultSpec::of(0, at.clone(), fault) };
        let lasting = |fault, host| FaultSpec { hold_ms, ..on(fault, host) };
        let step = match self.s.below(15) {
            0..3 => lasting(Fault::TornWrite, server),
            3 => lasting(Fault::Shutdown, server),
            4 => on(Fault::Restart, server),
            5 => on(Fault::TransferLeader, Host::Leader),
            6 => on(Fault::ExpireSession, client),
            7 => on(Fault::DropReply { count: self.s.between(1, 3) as u32 }, client),
            8 => lasting(Fault::DelayClient { by_ms: self.s.log_between(5, 300) }, client),
            9 => FaultSpec { hold_ms: hold_ms.map(|ms| 2 * ms), ..on(Fault::BlackholeClient, client) },
            10 => on(Fault::DisconnectClient, Host::Clients),
            11 if self.spec.servers() > 1 => {
                let loss = lasting(Fault::PacketLoss { permille: self.s.log_between(20, 400) }, server);
                FaultSpec { from: loss.node.clone(), to: Some(Host::Rest.to_string()), node: None, ..loss }
            }
            12 | 13 => {
                let (begins, ends) = self.pick(&[(Fault::Pause, Fault::Resume), (Fault::KILL, Fault::Start)]);
                let after = self.list(on(begins, server));
                FaultSpec { at: At::After { after, ticks: self.s.between(1, 5) as i64 }, ..on(ends, server) }
            }
            _ => FaultSpec::of(0, at.clone(), Fault::Heal),
        };
        self.list(step);
    }

    /// Adds faults of one kind that is outside the fault model.
    fn hostile(&mut self) {
        let (at, hold_ms) = (self.time(15), self.hold_ms());
        let node = Some(host_name(self.s.index(self.spec.servers())));
        match self.s.below(HOSTILE.len() as u64 + 3) {
            0 => {
                let (from, to) = (node, Some(Host::Everything.to_string()));
                let port = self.pick(&[Port::Quorum, Port::Client]);
                self.list(FaultSpec { from, to, hold_ms, ..FaultSpec::of(0, at, Fault::Corrupt { port }) });
            }
            1 => _ = self.list(FaultSpec { node, hold_ms, ..FaultSpec::of(0, at, Fault::Standalone) }),
            2 => _ = self.list(FaultSpec { hold_ms, ..FaultSpec::of(0, at, Fault::Schedule(Schedule::OldDisk)) }),
            _ => {
                let kind = self.pick(HOSTILE);
                self.generate(Generator::new(kind, 0), 5);
            }
        }
    }
}
