//! Fault injection, for both listed faults and fault generators.
//!
//! A generator only produces [`FaultSpec`] faults, so a generated run can be saved and replayed without its generators.
//! A fault is recorded only if it found a target.

mod budget;
mod duplicate_id;
mod generate;
mod inject;
mod pending_crash;
mod roles;
mod schedule;
mod steps;
mod storage;
mod wire;

use crate::base::names::{hosts, server};
use std::collections::{BTreeMap, BTreeSet};

use quorate_core::error::DiskError;
use quorate_core::event::DiskOp;

use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::coverage::FaultFlags;
use crate::check::observe::{DiskFault, FaultLog, Obs};
use crate::spec::effect::Effect;
use crate::spec::{At, FaultKind, FaultSpec, Generator, RunSpec, When};
use crate::world::World;
use crate::world::client::DroppedReplies;
use crate::world::hook::Moment;
use crate::world::node::Node;
use crate::world::queue::SimEvent;
use budget::CorruptionTargets;
use schedule::RunningSchedule;

/// A placeholder time for a newly generated fault, replaced when the fault is injected.
const NOW: At = At::Us { us: 0 };

/// The fault or operation that a trigger starts, by its index in the scenario file.
#[derive(Clone, Copy, Debug)]
enum TriggerAction {
    Fault(usize),
    Operation(u32),
}

/// Starts a fault or an operation at a server's n-th effect of one kind.
#[derive(Clone, Copy, Debug)]
struct Trigger {
    node: usize,
    effect: Effect,
    n: u64,
    when: When,
    then: TriggerAction,
}

impl Trigger {
    fn new(at: &At, then: TriggerAction) -> Option<Self> {
        let At::Effect { node, effect, n, when } = at else { return None };
        Some(Self { node: server(node)?, effect: Effect::by_name(effect)?, n: *n, when: *when, then })
    }
}

/// A fault generator with its random stream.
#[derive(Debug)]
struct GeneratorState {
    generator: Generator,
    stream: Stream,
}

/// The state of fault injection in a run.
#[derive(Debug)]
pub(crate) struct FaultState {
    sources: Vec<GeneratorState>,
    triggers: Vec<Trigger>,
    /// The injected faults, in order.
    pub(crate) injected: Vec<FaultSpec>,
    /// The injection time of each fault, by id. It is filled only if the run is being recorded.
    pub(crate) injected_at: BTreeMap<u32, FaultLog>,
    /// The ids of the faults that had an effect on the run.
    effective: BTreeSet<u32>,
    /// The number of times each schedule was started, by name.
    begun: BTreeMap<&'static str, u64>,
    /// The faults that are currently active.
    active: Vec<FaultSpec>,
    /// The schedules that have been started.
    running: Vec<RunningSchedule>,
    pub(crate) roles: roles::Roles,
    /// The torn writes that wait for their server to write to its log.
    tears: Vec<(usize, FaultSpec)>,
    pub(crate) dropped: Vec<DroppedReplies>,
    next_id: u32,
    /// The servers whose durable data may be corrupted.
    allowed: CorruptionTargets,
    /// Whether the fault period is over, so that no more faults are generated.
    pub(crate) over: bool,
}

impl FaultState {
    pub(crate) fn new(spec: &RunSpec) -> Self {
        let mut generators = spec.faults.generate.clone();
        if spec.faults.swarm {
            generators.extend(spec.swarm());
        }
        // Each generator has its own random stream, so adding or removing one does not affect the others.
        let mut same: BTreeMap<String, u64> = BTreeMap::new();
        let sources = generators
            .into_iter()
            .map(|generator| {
                let name = crate::spec::generate::generator_name(&generator);
                let number = crate::base::rng::hash_name(&name);
                let again = same.entry(name).or_default();
                let stream = Stream::new(spec.seed, Purpose::Faults, number ^ *again);
                *again += 1;
                GeneratorState { generator, stream }
            })
            .collect();
        let faults = spec.faults.explicit.iter().enumerate();
        let operations = spec.workload.explicit.iter().enumerate();
        let triggers = faults
            .filter_map(|(i, fault)| Trigger::new(&fault.at, TriggerAction::Fault(i)))
            .chain(operations.filter_map(|(i, op)| Trigger::new(&op.at, TriggerAction::Operation(i as u32))));
        Self {
            sources,
            triggers: triggers.collect(),
            injected: Vec::new(),
            injected_at: BTreeMap::new(),
            effective: BTreeSet::new(),
            begun: BTreeMap::new(),
            active: Vec::new(),
            running: Vec::new(),
            roles: roles::Roles::default(),
            tears: Vec::new(),
            dropped: Vec::new(),
            next_id: spec.faults.explicit.iter().map(|e| e.id).max().unwrap_or(0) + 1,
            allowed: CorruptionTargets::new(spec),
            over: false,
        }
    }

    /// Records that the fault with this id had an effect on the run.
    pub(crate) fn mark_effective(&mut self, id: u32) {
        self.effective.insert(id);
    }

    /// Records the effect of the faults that have dropped a reply.
    pub(crate) fn mark_dropped_replies(&mut self) {
        for rule in &mut self.dropped {
            if rule.hit.take().is_some() {
                self.effective.insert(rule.id);
            }
        }
    }

    /// Returns the ids of all faults that had an effect.
    pub(crate) fn all_effective(&self) -> impl Iterator<Item = u32> {
        self.effective.iter().copied()
    }

    /// Returns the number of effective faults by kind, and of started schedules by name.
    pub(crate) fn effective(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = self.begun.clone();
        for fault in self.injected.iter().filter(|f| self.effective.contains(&f.id)) {
            *counts.entry(fault.kind.name()).or_default() += 1;
        }
        counts
    }

    /// Returns the number of faults that had an effect.
    pub(crate) fn count(&self) -> u64 {
        self.injected.iter().filter(|f| self.effective.contains(&f.id)).count() as u64
    }
}

impl FaultState {
    /// Ends the fault period. No new faults are injected, and active faults no longer expire.
    pub(crate) fn stop(&mut self) {
        self.over = true;
        self.active.clear();
        self.running.clear();
        self.tears.clear();
        self.dropped.clear();
    }
}

impl World<'_> {
    /// Returns the virtual time of `at`, or `None` if it depends on events in the run.
    pub(crate) fn fixed_time(&self, at: &At) -> Option<Micros> {
        match at {
            At::Tick { tick } => Some(self.ticks(*tick)),
            At::Us { us } => Some(*us),
            At::Effect { .. } | At::After { .. } | At::Request { .. } => None,
        }
    }

    /// Schedules the listed faults that have fixed times, and the first fault of each generator.
    pub(crate) fn schedule_faults(&mut self) {
        for i in 0..self.spec.faults.explicit.len() {
            if let Some(at) = self.fixed_time(&self.spec.faults.explicit[i].at) {
                self.queue.push_first(at, SimEvent::Inject(i as u32));
            }
        }
        for i in 0..self.faults.sources.len() {
            if self.faults.sources[i].generator.schedule.is_some_and(schedule::is_once) {
                self.queue.push_first(0, SimEvent::Generate(i as u32));
            } else {
                self.schedule_generator(i);
            }
        }
    }

    fn schedule_generator(&mut self, i: usize) {
        let source = &mut self.faults.sources[i];
        let mean = 3_600_000_000 / source.generator.rate_per_h.max(1);
        let wait = source.stream.exponential(mean).max(1);
        self.queue.push_first(self.now + wait, SimEvent::Generate(i as u32));
    }

    /// Injects a fault from generator `i` and schedules the generator's next fault.
    pub(crate) fn generate(&mut self, i: usize) {
        if self.faults.over {
            return;
        }
        if let Some(fault) = self.next_fault(i) {
            self.inject_now(fault);
        }
        if !self.faults.sources[i].generator.schedule.is_some_and(schedule::is_once) {
            self.schedule_generator(i);
        }
    }

    /// Assigns a new id to a generated fault and injects it now.
    fn inject_now(&mut self, mut fault: FaultSpec) {
        fault.id = self.faults.next_id;
        fault.at = At::Us { us: self.now };
        self.faults.next_id += 1;
        self.inject(fault);
    }

    /// Injects a fault, starts a schedule or arms a delayed crash. Returns whether it found a target.
    fn inject(&mut self, fault: FaultSpec) -> bool {
        if fault.kind == FaultKind::Schedule {
            self.start_schedule(&fault);
            self.schedule_dependents(fault.id);
            return true;
        }
        if self.arm_if_delayed(&fault) {
            // Faults that follow this one are scheduled when the delayed crash happens.
            return true;
        }
        if fault.kind == FaultKind::TornWrite { self.arm_tear(fault) } else { self.strike(fault) }
    }

    /// Applies a fault now, and reports it if it found a target.
    fn strike(&mut self, fault: FaultSpec) -> bool {
        if self.work.recorded.is_some() {
            let effects = self.nodes.iter().map(|node| node.effects).collect();
            self.faults.injected_at.insert(fault.id, FaultLog { us: self.now, effects });
        }
        if let Some(path) = fault.node.as_ref().and_then(|host| self.held_by(host)) {
            self.application.hits.insert(fault.id, crate::world::application::Hit::Holder(path));
        }
        if !self.apply_fault(&fault) {
            return false;
        }
        self.show(&Moment::Fault(&fault));
        if inject::is_immediate(fault.kind) {
            self.faults.mark_effective(fault.id);
        }
        self.journal.observe(Obs::Fault(&fault));
        self.schedule_dependents(fault.id);
        if let Some(hold) = fault.hold_ms {
            self.queue.push(self.now + hold.max(0) as u64 * 1000, SimEvent::Release(fault.id));
        }
        self.faults.active.push(fault.clone());
        // Record an absolute time, because the fault that this one follows may be missing from the list of injected
        // faults. Without a delay that would not do: at the same time, this fault would come first.
        let at = match fault.at {
            At::After { after, ticks: 0 } if self.faults.injected.iter().any(|f| f.id == after) => fault.at.clone(),
            At::After { .. } => At::Us { us: self.now },
            _ => fault.at.clone(),
        };
        self.faults.injected.push(FaultSpec { at, ..fault });
        self.record_active_faults();
        true
    }

    /// Schedules the faults and operations whose time is relative to the fault `id`.
    fn schedule_dependents(&mut self, id: u32) {
        for i in 0..self.spec.faults.explicit.len() {
            if let At::After { after, ticks } = self.spec.faults.explicit[i].at
                && after == id
            {
                self.queue.push_first(self.now + self.ticks(ticks), SimEvent::Inject(i as u32));
            }
        }
        for i in 0..self.spec.workload.explicit.len() {
            if let At::After { after, ticks } = self.spec.workload.explicit[i].at
                && after == id
            {
                self.queue.push(self.now + self.ticks(ticks), SimEvent::Operation(i as u32));
            }
        }
    }

    /// Passes the currently active faults to the coverage recorder.
    pub(crate) fn record_active_faults(&mut self) {
        let Some(coverage) = &mut self.journal.coverage else { return };
        let (servers, all) = (self.nodes.len(), self.nodes.len() + self.clients.len());
        let still = |n: &Node| !n.is_up() || n.paused;
        let count = self.nodes.iter().filter(|n| still(n)).count();
        let others = self.nodes.iter().map(|n| count > usize::from(still(n)));
        let mut flags: Vec<FaultFlags> = others.map(|others| FaultFlags { others, ..FaultFlags::default() }).collect();
        // A fault without a hold time is treated as instantaneous.
        for fault in self.faults.active.iter().filter(|f| f.hold_ms.is_some()) {
            if let Some(flags) = fault.node.as_deref().and_then(server).and_then(|n| flags.get_mut(n)) {
                flags.machine = true;
            }
            for text in fault.from.iter().chain(&fault.to) {
                let named = hosts(text, servers, all);
                flags.iter_mut().zip(named).for_each(|(flags, named)| flags.network |= named);
            }
        }
        coverage.fault_flags(&flags);
    }

    /// Counts an effect and injects the faults that it triggers. Returns `true` if the server's process was stopped.
    pub(crate) fn effect(&mut self, n: usize, effect: Effect, when: When) -> bool {
        let node = &mut self.nodes[n];
        let wider = effect.wider();
        if when == When::Before {
            if let Some(coverage) = &mut self.journal.coverage {
                coverage.effect(n, effect);
            }
            node.effects[effect as usize] += 1;
            if wider != effect {
                node.effects[wider as usize] += 1;
            }
            node.effects[Effect::Any as usize] += u64::from(effect.is_any());
        }
        if self.faults.triggers.is_empty() && node.active_faults.pending_crash.is_none() {
            return false;
        }
        self.fire_triggers(n, effect, when)
    }

    /// Runs the pending crash and the triggers that wait for this effect. Returns `true` if the server's process was
    /// stopped.
    fn fire_triggers(&mut self, n: usize, effect: Effect, when: When) -> bool {
        let (node, wider) = (&self.nodes[n], effect.wider());
        // Capture the counts before any fault changes them.
        let count = |of: Effect| (of, node.effects[of as usize]);
        let counts = [count(effect), count(wider), count(Effect::Any)];
        // Healed servers get no more faults, but servers outside the healed quorum still can.
        let healed = self.faults.over && self.net.healed_hosts.get(n).copied().unwrap_or(false);
        let life = node.incarnation;
        if !healed {
            self.pending_crash(n, effect, when);
        }
        for i in 0..self.faults.triggers.len() {
            let t = self.faults.triggers[i];
            let fits = counts.contains(&(t.effect, t.n)) && (t.effect != Effect::Any || effect.is_any());
            if t.node != n || t.when != when || !fits || self.nodes[n].incarnation != life {
                continue;
            }
            match t.then {
                TriggerAction::Fault(i) if !healed => self.inject_listed(i),
                TriggerAction::Fault(_) => {}
                TriggerAction::Operation(i) => self.queue.push(self.now, SimEvent::Operation(i)),
            }
        }
        self.nodes[n].incarnation != life
    }

    /// Returns the injected error for a disk operation, if any. `what` holds the operation's kind and whether it writes
    /// to the log.
    pub(crate) fn disk_failure(&mut self, n: usize, what: (Effect, bool), op: &DiskOp) -> Option<DiskError> {
        let (effect, log) = what;
        let node = &mut self.nodes[n];
        let failing = node.active_faults.failing_disk.as_mut()?;
        let hit = match failing.effect {
            Some(only) => only == effect || only == effect.wider(),
            None => effect != Effect::Read,
        };
        if !hit || failing.left == 0 {
            return None;
        }
        failing.left -= 1;
        self.faults.mark_effective(failing.fault_id);
        // Use a separate random stream, so that removing this error does not change what survives a power loss.
        let number = u64::from(failing.fault_id) << 32 | u64::from(failing.left);
        let mut rng = Stream::new(self.spec.seed, Purpose::Failing, number);
        if let DiskOp::Fsync(name) = op
            && rng.permille(500)
        {
            let (lied, by) = (node.disk.has_lied(), node.active_faults.lying_by);
            node.disk.lose_writes(name, rng.permille(250));
            if lied {
                self.faults.mark_effective(by);
                self.leave_fault_model("an fsync falsely reported success, and a later fsync failed");
            }
        }
        self.journal.observe(Obs::Disk { node: n, fault: DiskFault::Error, log });
        Some(DiskError::Io("injected".into()))
    }
}
