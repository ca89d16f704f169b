//! Fault schedules: named sequences of stages, each of which injects ordinary faults that are reported individually.
//!
//! A stage is a function that injects faults and returns the next stage with its delay. A schedule ends when a stage
//! returns `None`.

mod clocks;
mod disks;
mod leaders;
mod learners;
mod links;
mod restarts;

use crate::base::names::{hosts, names, server};
use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::fact::Origin;
use crate::spec::{Fault, FaultKind, FaultSpec, Schedule};
use crate::world::World;
use crate::world::faults::NOW;
use crate::world::queue::SimEvent;

/// One stage of a fault schedule.
type Stage = fn(&mut World<'_>, &mut RunningSchedule) -> Option<Next>;

/// The next stage of a schedule, and the delay before it runs.
struct Next {
    wait_ms: i64,
    stage: Stage,
}

const fn next(wait_ms: i64, stage: Stage) -> Option<Next> {
    Some(Next { wait_ms, stage })
}

/// The state of a running schedule.
#[derive(Clone, Debug)]
pub(super) struct RunningSchedule {
    stage: Stage,
    /// The number of completed stages, used by schedules that repeat a stage.
    turn: u32,
    /// The server that the schedule targets.
    victim: usize,
    /// The default duration of the schedule's faults in ms.
    hold_ms: i64,
    tick_ms: i64,
    stream: Stream,
}

impl RunningSchedule {
    /// Returns a random duration of up to five ticks, in ms.
    fn few_ticks(&mut self) -> i64 {
        self.stream.between(1, 10) as i64 * self.tick_ms / 2
    }

    /// Returns a random duration between `low` and `high` ticks, in ms.
    fn ticks(&mut self, low: u64, high: u64) -> i64 {
        self.stream.between(low, high) as i64 * self.tick_ms
    }

    /// Returns a random wait in which the ensemble works undisturbed. Runs are short, so it is a quarter of these ticks.
    fn pause(&mut self, low: u64, high: u64) -> i64 {
        self.ticks(low, high) / 4
    }

    /// Picks a power loss with a probability of `cuts_permille` per thousand, and a kill otherwise.
    fn crash_kind(&mut self, cuts_permille: u64) -> FaultKind {
        if self.stream.permille(cuts_permille) { FaultKind::PowerCut } else { FaultKind::Kill }
    }
}

/// Returns the first stage of a schedule.
const fn first(schedule: Schedule) -> Stage {
    match schedule {
        Schedule::IsolateActHeal => links::isolate,
        Schedule::Swizzle => links::stall_one,
        Schedule::Ring => links::ring,
        Schedule::CrashInSync => learners::crash_in_sync,
        Schedule::LeaderDiesInSync => learners::fall_behind,
        Schedule::SnapInterrupted => learners::interrupt_snapshot,
        Schedule::SlowLearner => learners::slow_down,
        Schedule::LeftBehind => learners::leave_two_behind,
        Schedule::DoubleElection => leaders::crash_next_leaders,
        Schedule::LeaderChange => leaders::depose,
        Schedule::UncommittedTail => leaders::grow_tail,
        Schedule::RollingRestart => restarts::restart_one,
        Schedule::CrashLoop => restarts::crash_loop,
        Schedule::ClockSkew => clocks::skew,
        Schedule::ClockSmear => clocks::smear,
        Schedule::ClockSwing => clocks::swing,
        Schedule::TwoWipes => disks::wipe_first,
        Schedule::OldDisk => disks::back_up,
        Schedule::CutFails => disks::grow_tail,
        Schedule::BadSnapshots => disks::corrupt_snapshots,
    }
}

/// Returns whether the schedule runs only once, at the start of the run.
pub(super) const fn is_once(schedule: Schedule) -> bool {
    matches!(schedule, Schedule::ClockSkew)
}

impl World<'_> {
    /// Starts the schedule that the fault `f` names.
    pub(super) fn start_schedule(&mut self, f: &FaultSpec) {
        let Some(schedule) = f.schedule else { return };
        self.faults.mark_effective(f.id);
        let mut stream = Stream::new(self.spec.seed, Purpose::Schedule, u64::from(f.id));
        let victim = f.node.as_deref().and_then(server).filter(|n| *n < self.nodes.len());
        let victim = victim.unwrap_or_else(|| stream.index(self.nodes.len()));
        // The stages assume a syncLimit of five ticks.
        let pace = self.spec.timing.sync_limit.min(5);
        let tick_ms = (self.spec.timing.tick_ms * pace / 5).max(1);
        let hold_ms = f.hold_ms.unwrap_or(10 * tick_ms).max(1);
        *self.faults.begun.entry(schedule.name()).or_default() += 1;
        self.journal.note(Origin::World, format_args!("schedule {} begins", schedule.name()));
        self.faults.running.push(RunningSchedule { stage: first(schedule), turn: 0, victim, hold_ms, tick_ms, stream });
        self.stage(self.faults.running.len() - 1);
    }

    /// Runs the next stage of running schedule `i`.
    pub(crate) fn stage(&mut self, i: usize) {
        let Some(mut running) = self.faults.running.get(i).cloned() else { return };
        let Some(Next { wait_ms, stage }) = (running.stage)(self, &mut running) else { return };
        running.stage = stage;
        running.turn += 1;
        let Some(slot) = self.faults.running.get_mut(i) else { return };
        *slot = running;
        let at = self.now + wait_ms.max(0) as Micros * 1000;
        self.queue.push_first(at, SimEvent::Stage(i as u32));
    }

    /// Injects a fault on server `n`. A `hold_ms` of 0 means no hold time.
    fn on(&mut self, fault: Fault, n: usize, hold_ms: i64) {
        let (node, hold_ms) = (Some(names(&[n])), (hold_ms > 0).then_some(hold_ms));
        self.inject_now(FaultSpec { node, hold_ms, ..FaultSpec::of(0, NOW, fault) });
    }

    /// Injects a fault on the links between two sets of servers.
    fn between(&mut self, fault: Fault, from: &[usize], to: &[usize], hold_ms: i64) {
        let (from, to) = (Some(names(from)), Some(names(to)));
        self.inject_now(FaultSpec { from, to, hold_ms: Some(hold_ms), ..FaultSpec::of(0, NOW, fault) });
    }

    /// Partitions server `n` from all other servers.
    fn isolate(&mut self, n: usize, hold_ms: i64) {
        self.between(Fault::Partition, &[n], &self.others(n), hold_ms);
    }

    /// Blocks traffic from server `n` to the other servers, but not traffic to it.
    fn silence(&mut self, n: usize, hold_ms: i64) {
        self.between(Fault::OneWay, &[n], &self.others(n), hold_ms);
    }

    fn others(&self, n: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|o| *o != n).collect()
    }

    /// Returns `n`, or another server if `n` is the leader.
    fn not_leading(&self, n: usize) -> Option<usize> {
        if Some(n) == self.leader() { self.others(n).first().copied() } else { Some(n) }
    }

    /// Parses a list of host names into one flag per host.
    pub(crate) fn named(&self, text: Option<&String>) -> Vec<bool> {
        let all = self.nodes.len() + self.clients.len();
        text.map_or_else(|| vec![false; all], |t| hosts(t, self.nodes.len(), all))
    }
}
