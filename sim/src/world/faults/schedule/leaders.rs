//! Fault schedules that remove the leader.

use super::{Next, RunningSchedule, next};
use crate::spec::effect::Effect;
use crate::spec::{Fault, FaultKind, When};
use crate::world::World;
use crate::world::node::PendingCrash;

/// The number of leader changes that [`depose`] causes.
const CHANGES: u32 = 8;

/// Cuts the leader's power, and arms a power loss for each new leader shortly after its election.
pub(super) fn crash_next_leaders(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let leader = world.leader()?;
    for n in world.others(leader) {
        let wait = r.stream.pick(&[Effect::Leading, Effect::Established, Effect::Elected]);
        let (left, hold_ms) = (r.stream.log_between(1, 32) - 1, Some(r.few_ticks()));
        let crash = PendingCrash {
            kind: FaultKind::PowerCut,
            wait,
            left,
            when: When::After,
            hold_ms,
            again: 0,
            fault_id: None,
        };
        world.arm_crash(n, crash);
    }
    world.on(Fault::POWER_CUT, leader, r.hold_ms);
    next(40 * r.tick_ms, cancel_crashes)
}

/// Cancels all pending crashes, so that the next leader survives.
fn cancel_crashes(world: &mut World<'_>, _: &mut RunningSchedule) -> Option<Next> {
    world.nodes.iter_mut().for_each(|n| n.active_faults.pending_crash = None);
    None
}

/// Kills, pauses or partitions the leader every few ticks. Pauses and partitions outlast the followers' timeout.
pub(super) fn depose(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    if r.turn >= CHANGES {
        return None;
    }
    let leader = world.leader().unwrap_or(r.victim);
    let (how, few) = (r.stream.below(4), r.few_ticks());
    let long = 7 * r.tick_ms + few;
    match how {
        0 => world.on(Fault::KILL, leader, few),
        1 => world.on(Fault::Pause, leader, long),
        2 => world.silence(leader, long),
        _ => world.isolate(leader, long),
    }
    next(r.few_ticks() + 4 * r.tick_ms, depose)
}

/// Blocks the leader's outgoing traffic, so that it logs transactions that no other server receives.
pub(super) fn grow_tail(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    r.victim = world.leader()?;
    world.silence(r.victim, 4 * r.tick_ms);
    next(r.ticks(1, 3), cut_power_of_all)
}

/// Cuts the power of all servers. The server with the uncommitted transactions restarts last.
fn cut_power_of_all(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    for n in 0..world.nodes.len() {
        let ms = if n == r.victim { r.hold_ms + r.few_ticks() } else { r.few_ticks() };
        world.on(Fault::POWER_CUT, n, ms);
    }
    None
}
