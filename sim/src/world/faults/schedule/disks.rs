//! Fault schedules that wipe, corrupt or restore disks.

use super::{Next, RunningSchedule, next};
use crate::spec::Fault;
use crate::spec::effect::Effect;
use crate::world::World;

/// Restarts a server with an empty disk.
pub(super) fn wipe_first(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    r.victim = world.pick_corruptible(&mut r.stream).filter(|v| world.may_wipe(*v))?;
    world.on(Fault::Wipe, r.victim, r.hold_ms);
    next(r.hold_ms + r.pause(10, 100), wipe_second)
}

/// Wipes a second server, if the first has fully resynced.
fn wipe_second(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let second = r.stream.pick(&world.others(r.victim))?;
    if world.is_redundant(second) {
        world.on(Fault::Wipe, second, r.hold_ms);
    }
    None
}

/// Backs up a server's disk.
pub(super) fn back_up(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    world.on(Fault::Backup, r.victim, 0);
    next(r.hold_ms + r.pause(10, 100), restore)
}

/// Restarts the server with its disk restored from the backup.
fn restore(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    world.on(Fault::Restore, r.victim, r.few_ticks());
    None
}

/// Blocks the leader's outgoing traffic, so that it logs transactions that the next leader will make it truncate.
pub(super) fn grow_tail(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    r.victim = world.leader()?;
    world.silence(r.victim, 4 * r.tick_ms);
    next(r.ticks(1, 3), fail_truncation)
}

/// Keeps the old leader down during an election, and makes its disk fail during the truncation.
fn fail_truncation(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let down = 8 * r.tick_ms + r.few_ticks();
    let effect = Some(r.stream.pick(&[Effect::Truncate, Effect::Truncate, Effect::Truncate, Effect::Unlink])?);
    world.on(Fault::POWER_CUT, r.victim, down);
    world.on(Fault::DiskError { effect, times: 1 }, r.victim, 0);
    next(down + r.pause(10, 40), start_again)
}

/// Restarts the server with the files that the failed truncation left.
fn start_again(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    world.on(Fault::POWER_CUT, r.victim, r.few_ticks());
    None
}

/// Restarts a server with its newest snapshots unreadable.
pub(super) fn corrupt_snapshots(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    r.victim = world.pick_corruptible(&mut r.stream).filter(|v| world.is_redundant(*v))?;
    let hold_ms = r.few_ticks();
    let newest = r.stream.between(2, 4) as usize;
    world.on(Fault::LoseSnapshots { newest, unreadable: true }, r.victim, hold_ms);
    next(r.pause(5, 60), kill)
}

/// Restarts the server again after it has run for a while.
fn kill(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    world.on(Fault::KILL, r.victim, r.few_ticks());
    None
}
