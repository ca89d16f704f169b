//! Fault schedules that restart servers.

use super::{Next, RunningSchedule, next};
use crate::spec::{Fault, When};
use crate::world::World;
use crate::world::node::PendingCrash;

/// Restarts each server once, one after the other.
pub(super) fn restart_one(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let (servers, turn) = (world.nodes.len(), r.turn as usize);
    if turn >= servers {
        return None;
    }
    let fault = if r.stream.permille(500) { Fault::POWER_CUT } else { Fault::KILL };
    world.on(fault, (r.victim + turn) % servers, r.few_ticks());
    next(r.few_ticks() + r.pause(0, 30), restart_one)
}

/// Crashes a server repeatedly during its recovery.
pub(super) fn crash_loop(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let (left, again) = (r.stream.log_between(1, 64), r.stream.between(1, 7) as u32);
    let (kind, hold_ms) = (r.crash_kind(700), Some(r.stream.between(0, 300) as i64));
    world.arm_crash(
        r.victim,
        PendingCrash { kind, wait: None, left, when: When::After, hold_ms, again, fault_id: None },
    );
    None
}
