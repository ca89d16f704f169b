//! Generates random faults: their target, duration and severity.

use quorate_core::event::{Port, Role};
use quorate_core::ids::Millis;

use crate::base::names::names;
use crate::base::rng::Stream;
use crate::spec::effect::Effect;
use crate::spec::{Choice, CrashPoint, Fault, FaultKind, FaultSpec, Generator, PartitionMode, Target};
use crate::world::World;
use crate::world::faults::NOW;

/// The operations that disk errors target. Fsync has a higher weight, because a failed fsync loses earlier writes.
const FAILING: &[Effect] = &[
    Effect::Write,
    Effect::Append,
    Effect::Append,
    Effect::Read,
    Effect::Fsync,
    Effect::Fsync,
    Effect::Fsync,
    Effect::Fsync,
    Effect::Create,
    Effect::Rename,
    Effect::FsyncDir,
    Effect::Truncate,
    Effect::Extend,
    Effect::PersistEpoch,
];

const PORTS: [Port; 3] = [Port::Election, Port::Quorum, Port::Client];

impl World<'_> {
    /// Returns a running server in the leader role, if there is one.
    pub(in crate::world) fn leader(&self) -> Option<usize> {
        let leads = |n: &usize| self.nodes[*n].server().is_some_and(|p| p.role() == Role::Leading);
        (0..self.nodes.len()).rev().find(leads)
    }

    fn victim(&self, on: Target, stream: &mut Stream) -> Option<usize> {
        let voters = self.spec.topology.voters as usize;
        let any = stream.index(self.nodes.len());
        match on {
            Target::Servers => Some(any),
            Target::Voters => Some(any % voters),
            Target::Leader => self.leader().or(Some(any)),
            Target::Observers => (voters < self.nodes.len()).then(|| voters + any % (self.nodes.len() - voters)),
        }
    }

    /// Generates the next fault of generator `i`.
    pub(super) fn next_fault(&mut self, i: usize) -> Option<FaultSpec> {
        let generator = self.faults.sources[i].generator.clone();
        let mut stream = self.faults.sources[i].stream.clone();
        let fault = self.generate_fault(&generator, &mut stream);
        self.faults.sources[i].stream = stream;
        fault
    }

    fn generate_fault(&self, g: &Generator, s: &mut Stream) -> Option<FaultSpec> {
        use FaultKind as K;
        let hold_ms = self.generate_hold(g, s);
        let victim = self.victim(g.on, s)?;
        let generated = match g.kind {
            K::Heal => FaultSpec::of(0, NOW, Fault::Heal),
            K::PowerCutAll => self.generate_power_cut(s),
            K::Partition => self.generate_partition(g.mode, victim, s)?,
            K::OneWay
            | K::Clog
            | K::SlowLink
            | K::PortBlock
            | K::Cut
            | K::HalfOpen
            | K::NewestFirst
            | K::Bounded
            | K::Corrupt
            | K::Lose
            | K::Duplicate
            | K::Replay => self.generate_link_fault(g.kind, victim, s)?,
            K::BitRot | K::Wipe | K::LatentError | K::Misdirected | K::StaleRead | K::LoseSnapshots => {
                let victim = self.pick_corruptible(s).filter(|n| g.kind != K::Wipe || self.may_wipe(*n))?;
                on(generate_disk_damage(g.kind, s), victim)
            }
            K::Pause => {
                let client = s.permille(200) && !self.clients.is_empty();
                let node = if client { format!("c{}", 1 + s.index(self.clients.len())) } else { names(&[victim]) };
                FaultSpec { node: Some(node), ..FaultSpec::of(0, NOW, Fault::Pause) }
            }
            K::Clone => {
                let to = Some(names(&[self.other(victim, s)?]));
                FaultSpec { to, ..on(Fault::Clone { empty: s.permille(300) }, victim) }
            }
            K::PowerCut | K::Kill => on(self.generate_crash(g, victim, s), victim),
            K::Schedule => on(Fault::Schedule(g.schedule?), victim),
            kind => on(generate_node_fault(kind, s), victim),
        };
        Some(FaultSpec { hold_ms: has_duration(generated.fault()).then_some(hold_ms), ..generated })
    }

    /// Generates a simultaneous power loss on all servers or on a majority.
    fn generate_power_cut(&self, s: &mut Stream) -> FaultSpec {
        let mut all: Vec<usize> = (0..self.nodes.len()).collect();
        s.shuffle(&mut all);
        let (majority, most) = (all.len() / 2 + 1, all.len());
        all.truncate(if s.permille(500) { most } else { s.between(majority as u64, most as u64) as usize });
        all.sort_unstable();
        FaultSpec { from: Some(names(&all)), ..FaultSpec::of(0, NOW, Fault::PowerCutAll) }
    }

    /// Generates a power loss or kill. It is either immediate, or delayed by a random number of effects after the
    /// generator's effect kind or after the current effect.
    fn generate_crash(&self, g: &Generator, victim: usize, s: &mut Stream) -> Fault {
        let cuts = g.kind == FaultKind::PowerCut;
        let aim = if let Some(effect) = &g.effect {
            let first = Effect::by_name(effect).filter(|e| *e != Effect::Any);
            Some(CrashPoint { first, then: s.log_between(1, 64) - 1 })
        } else if cuts && s.permille(500) && self.nodes[victim].is_up() {
            Some(CrashPoint { first: None, then: s.log_between(1, 256) })
        } else {
            None
        };
        if cuts { Fault::PowerCut { aim } } else { Fault::Kill { aim } }
    }

    /// Generates a network fault between `victim` and one or all other hosts.
    fn generate_link_fault(&self, kind: FaultKind, victim: usize, s: &mut Stream) -> Option<FaultSpec> {
        use FaultKind as K;
        let (one, all) = (names(&[victim]), "*".to_owned());
        let other = |s: &mut Stream| self.other(victim, s).map(|n| names(&[n]));
        // Sometimes the other side is all hosts.
        let many = |s: &mut Stream| if s.permille(400) { Some("*".to_owned()) } else { other(s) };
        Some(match kind {
            K::OneWay => {
                let other = other(s)?;
                let ends = (one, if s.permille(400) { all } else { other });
                let (from, to) = if s.permille(400) { (ends.1, ends.0) } else { ends };
                between(Fault::OneWay, from, to)
            }
            K::SlowLink => {
                let other = other(s)?;
                between(Fault::SlowLink { more_ms: s.log_between(5, 800) }, one, other)
            }
            K::PortBlock => between(Fault::PortBlock { port: PORTS[s.index(3)] }, one, all),
            K::Cut => between(Fault::Cut { choice: choice(s, 21) }, one, all),
            K::HalfOpen => between(Fault::half_open(choice(s, 21)), one, all),
            K::NewestFirst | K::Bounded => {
                let other = other(s)?;
                let (from, to) = if s.permille(400) { (all.clone(), all) } else { (one, other) };
                let fault = if kind == K::NewestFirst {
                    Fault::NewestFirst { within_ms: s.log_between(2, 200) }
                } else {
                    Fault::Bounded { packets: s.between(2, 20) as usize, cuts: s.permille(300) }
                };
                between(fault, from, to)
            }
            K::Corrupt => {
                let to = many(s)?;
                // The fault model assumes that traffic on the other ports is not corrupted.
                let port = if self.spec.faults.hostile { PORTS[s.index(3)] } else { Port::Election };
                between(Fault::Corrupt { port }, one, to)
            }
            K::Lose | K::Duplicate | K::Replay => {
                let to = many(s)?;
                let permille = s.log_between(1, 500);
                let fault = match kind {
                    K::Lose => Fault::Lose { permille },
                    K::Duplicate => Fault::Duplicate { permille },
                    _ => Fault::Replay,
                };
                between(fault, one, to)
            }
            _ => between(Fault::Clog, one, other(s)?),
        })
    }

    /// Generates a fault duration in ms, usually within the generator's range. Crashes sometimes last no time at all,
    /// and pauses less than a tick.
    fn generate_hold(&self, g: &Generator, s: &mut Stream) -> Millis {
        let tick = self.spec.timing.tick_ms;
        let [low, high] = g.hold_ticks.map(|n| n.max(1) as u64);
        let ticks = s.log_between(low, high) as i64;
        match g.kind {
            // The server restarts immediately.
            FaultKind::PowerCut | FaultKind::Kill if s.permille(50) => 0,
            FaultKind::Pause if s.permille(200) => s.log_between(10, 100) as i64,
            _ => ticks * tick,
        }
    }

    fn other(&self, not: usize, s: &mut Stream) -> Option<usize> {
        let n = self.nodes.len();
        (n > 1).then(|| (not + 1 + s.index(n - 1)) % n)
    }

    fn generate_partition(&self, mode: Option<PartitionMode>, victim: usize, s: &mut Stream) -> Option<FaultSpec> {
        let mode = mode.or_else(|| s.pick(crate::spec::generate::MODES))?;
        let n = self.nodes.len();
        let mut rest: Vec<usize> = (0..n).collect();
        s.shuffle(&mut rest);
        let first =
            if matches!(mode, PartitionMode::Leader | PartitionMode::LeaderMinority) { self.leader()? } else { victim };
        rest.retain(|x| *x != first);
        let mut side = vec![first];
        let take = match mode {
            PartitionMode::Isolate | PartitionMode::Leader | PartitionMode::Partial => 0,
            PartitionMode::Split | PartitionMode::Bridge => s.index(n.saturating_sub(1).max(1)),
            PartitionMode::Sides => (0..n.saturating_sub(1)).filter(|_| s.permille(500)).count(),
            PartitionMode::LeaderMinority => n.saturating_sub(1) / 2,
        };
        side.extend(rest.drain(..take.min(rest.len())));
        match mode {
            PartitionMode::Partial => rest.truncate(1),
            PartitionMode::Bridge if rest.len() > 1 => {
                rest.pop();
            }
            _ => {}
        }
        side.sort_unstable();
        rest.sort_unstable();
        let mut to = names(&rest);
        // Assign each client to one side of the partition.
        for c in 0..self.clients.len() {
            if mode != PartitionMode::Partial && s.permille(400) {
                to += &format!(",c{}", c + 1);
            }
        }
        Some(between(Fault::Partition, names(&side), to))
    }
}

fn on(fault: Fault, n: usize) -> FaultSpec {
    FaultSpec { node: Some(names(&[n])), ..FaultSpec::of(0, NOW, fault) }
}

fn between(fault: Fault, from: String, to: String) -> FaultSpec {
    FaultSpec { from: Some(from), to: Some(to), ..FaultSpec::of(0, NOW, fault) }
}

/// Generates a random choice below `2^bits`.
fn choice(s: &mut Stream, bits: u32) -> Choice {
    Choice(s.below(1 << bits) as i64)
}

/// Returns whether the fault has a duration. Other faults are instantaneous.
const fn has_duration(fault: Fault) -> bool {
    !matches!(
        fault,
        Fault::Heal
            | Fault::RestartIfRunning
            | Fault::HandOver
            | Fault::Cut { .. }
            | Fault::HalfOpen { .. }
            | Fault::Garbage { .. }
            | Fault::ClockJump { .. }
            | Fault::BitRot { .. }
            | Fault::LatentError { .. }
            | Fault::Misdirected { .. }
            | Fault::StaleRead { .. }
            | Fault::DiskError { times: 1, .. }
    )
}

/// Generates a fault that damages a server's durable data.
fn generate_disk_damage(kind: FaultKind, s: &mut Stream) -> Fault {
    let choice = choice(s, 30);
    match kind {
        FaultKind::Wipe => Fault::Wipe,
        FaultKind::LatentError => Fault::LatentError { choice },
        FaultKind::Misdirected => Fault::Misdirected { choice },
        FaultKind::StaleRead => Fault::StaleRead { choice },
        FaultKind::LoseSnapshots => {
            // Losing a single snapshot is the most common case.
            let (newest, unreadable) =
                [(0, false), (1, false), (1, false), (2, false), (1, true), (1, true), (2, true)][s.index(7)];
            Fault::LoseSnapshots { newest, unreadable }
        }
        _ => Fault::BitRot { choice },
    }
}

/// Generates a fault that affects a server's process, machine or disk.
fn generate_node_fault(kind: FaultKind, s: &mut Stream) -> Fault {
    use FaultKind as K;
    let signed = |size: u64, s: &mut Stream| if s.permille(500) { size as i64 } else { -(size as i64) };
    match kind {
        // Sometimes the disk hangs, so that no operation completes during the fault.
        K::SlowDisk => Fault::SlowDisk { factor: if s.permille(150) { 1_000_000 } else { s.log_between(4, 512) } },
        K::DiskError => {
            let effect = s.permille(700).then(|| FAILING[s.index(FAILING.len())]);
            // The error occurs once, or repeatedly and across restarts until the fault ends.
            let times = if s.permille(700) { 1 } else { s.log_between(2, 1 << 20) as u32 };
            Fault::DiskError { effect, times }
        }
        K::Leftovers => Fault::Leftovers { choice: choice(s, 30) },
        K::Garbage => Fault::Garbage { choice: choice(s, 30) },
        // Only scenario files swap two addresses (`to`). A learner would then follow a different server than it
        // elected, which the protocol cannot detect.
        K::AddressChange => Fault::AddressChange { choice: choice(s, 30) },
        K::SlowNode => Fault::SlowNode { step_us: s.log_between(50, 20_000) },
        K::LateTimers => Fault::LateTimers { every_ms: s.log_between(10, 2000) },
        K::Reconfigure => {
            let (tree_digest, leader_serves) = [(true, false), (false, true), (true, true)][s.index(3)];
            Fault::Reconfigure { tree_digest, leader_serves }
        }
        K::SlowReceiver => {
            Fault::SlowReceiver { bytes_per_s: if s.permille(200) { 0 } else { s.log_between(500, 50_000) } }
        }
        K::ClockJump => {
            let size = s.log_between(1, 86_400_000);
            Fault::ClockJump { ms: signed(size, s) }
        }
        K::ClockDrift => {
            let size = s.log_between(100, 200_000);
            Fault::ClockDrift { ppm: signed(size, s) }
        }
        // The remaining kinds have no parameters.
        kind => FaultSpec::new(0, NOW, kind).fault(),
    }
}
