//! Fault schedules that disrupt a learner's sync.

use super::{Next, RunningSchedule, next};
use crate::spec::effect::Effect;
use crate::spec::{Fault, FaultKind, When};
use crate::world::World;
use crate::world::node::PendingCrash;

/// The effects that mark the steps of a learner's sync.
const SYNC: &[Effect] = &[
    Effect::Following,
    Effect::AckEpoch,
    Effect::Truncate,
    Effect::SnapshotWrite,
    Effect::PersistEpoch,
    Effect::AckNewLeader,
    Effect::UpToDate,
    Effect::Unlink,
];

/// Forces a learner to sync and crashes it during the sync, possibly several times.
pub(super) fn crash_in_sync(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let wait = r.stream.pick(SYNC);
    let kind = r.crash_kind(700);
    let when = if r.stream.permille(300) { When::Before } else { When::After };
    let learner = world.not_leading(r.victim)?;
    if r.stream.permille(500) {
        world.on(Fault::KILL, learner, r.hold_ms);
    } else {
        world.isolate(learner, r.hold_ms.max(8 * r.tick_ms));
    }
    let (left, again) = (r.stream.log_between(1, 32) - 1, r.stream.below(4) as u32);
    world.arm_crash(
        learner,
        PendingCrash { kind, wait, left, when, hold_ms: Some(r.few_ticks()), again, fault_id: None },
    );
    None
}

/// Kills a learner, so that it must sync when it restarts.
pub(super) fn fall_behind(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let learner = world.not_leading(r.victim)?;
    world.on(Fault::KILL, learner, r.hold_ms);
    next(r.hold_ms, crash_leader)
}

/// Crashes the leader soon after it starts syncing the learner.
fn crash_leader(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let leader = world.leader()?;
    let (left, hold_ms) = (r.stream.log_between(1, 64) - 1, Some(r.few_ticks()));
    let (kind, wait) = (r.crash_kind(500), Some(Effect::Sync));
    world.arm_crash(leader, PendingCrash { kind, wait, left, when: When::After, hold_ms, again: 0, fault_id: None });
    None
}

/// Keeps a server down until it needs a snapshot, and cuts its power while it writes the snapshot.
pub(super) fn interrupt_snapshot(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    world.on(Fault::KILL, r.victim, r.hold_ms.max(30 * r.tick_ms));
    let (left, again) = (r.stream.log_between(1, 24) - 1, r.stream.below(3) as u32);
    let (wait, hold_ms) = (Some(Effect::SnapshotWrite), Some(r.few_ticks()));
    world.arm_crash(
        r.victim,
        PendingCrash { kind: FaultKind::PowerCut, wait, left, when: When::After, hold_ms, again, fault_id: None },
    );
    None
}

/// Slows down a follower's incoming links and its disk.
pub(super) fn slow_down(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    r.victim = world.not_leading(r.victim)?;
    let (learner, hold) = (r.victim, 2 * r.hold_ms);
    let (more_ms, factor) = (r.stream.between(50, 400), r.stream.between(8, 64));
    world.between(Fault::SlowLink { more_ms }, &world.others(learner), &[learner], hold);
    world.on(Fault::SlowDisk { factor }, learner, hold);
    next(r.hold_ms, elect_among_few)
}

/// Cuts the leader's power while the slow follower is far behind.
fn elect_among_few(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let leader = world.leader().filter(|l| *l != r.victim)?;
    world.on(Fault::POWER_CUT, leader, r.hold_ms);
    None
}

/// Kills two servers, one for much longer than the other, while a quorum continues without them.
pub(super) fn leave_two_behind(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let voters = world.spec.topology.voters as usize;
    let rest: Vec<usize> = world.others(r.victim).into_iter().filter(|n| *n >= voters || voters > 3).collect();
    let other = r.stream.pick(&rest)?;
    r.victim %= voters;
    world.on(Fault::KILL, r.victim, r.hold_ms);
    world.on(Fault::KILL, other, r.hold_ms + 40 * r.tick_ms);
    next(r.hold_ms / 2, renew_epoch)
}

/// Kills the leader, so that the remaining servers start a new epoch.
fn renew_epoch(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let leader = world.leader().unwrap_or(r.victim);
    world.on(Fault::KILL, leader, r.few_ticks());
    next(r.hold_ms / 2 + 30 * r.tick_ms, need_returned)
}

/// Kills voters until only a minimal quorum remains, which includes the server that has returned.
fn need_returned(world: &mut World<'_>, r: &mut RunningSchedule) -> Option<Next> {
    let voters = world.spec.topology.voters as usize;
    let up: Vec<usize> = (0..voters).filter(|n| *n != r.victim && world.nodes[*n].is_up()).collect();
    let gone = up.len().saturating_sub(voters / 2);
    for n in up.into_iter().rev().take(gone.max(1)) {
        world.on(Fault::KILL, n, 20 * r.tick_ms);
    }
    None
}
