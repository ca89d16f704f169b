//! Draws what a scenario leaves to its seed: sizes that it does not give, and the faults of `"swarm": true`.
//!
//! Stored runs depend on these draws.

use super::{MODES, generator_name};
use crate::base::rng::{Purpose, Stream, hash_name};
use crate::spec::{FaultKind, Generator, RunSpec, SCHEDULES, Schedule, Target, Timing};

/// Generates the number of transactions between two snapshots. It is small so that every run takes some, and sometimes
/// so small that a snapshot falls on every epoch boundary.
pub(crate) fn snap_count(seed: u64) -> u64 {
    let mut knob = Stream::new(seed, Purpose::Spec, 6);
    if knob.permille(200) {
        return knob.between(1, 12);
    }
    Stream::new(seed, Purpose::Spec, 2).log_between(20, 400)
}

/// Generates the number of committed proposals kept in memory. It is sometimes too small for any learner to sync from
/// memory.
pub(crate) fn window(seed: u64) -> u64 {
    let mut knob = Stream::new(seed, Purpose::Spec, 7);
    if knob.permille(150) {
        return knob.between(1, 4);
    }
    Stream::new(seed, Purpose::Spec, 3).log_between(5, 500)
}

/// Generates the maximum number of transactions per epoch. It is sometimes so small that leaders step down to reset the
/// zxid counter.
pub(crate) fn epoch_len(seed: u64) -> u64 {
    let mut s = Stream::new(seed, Purpose::Spec, 21);
    if s.permille(100) { s.log_between(50, 400) } else { u64::from(u32::MAX - 1) }
}

/// The fault kinds for swarm testing, with their minimum and maximum rates per hour of virtual time at the default tick
/// length. Fault durations are in ticks, so rates are scaled to stay constant per tick; otherwise longer ticks would
/// never leave a quorum.
const SWARM: &[(FaultKind, u64, u64)] = &[
    (FaultKind::PowerCut, 60, 2400),
    (FaultKind::Kill, 60, 1200),
    (FaultKind::PowerCutAll, 30, 600),
    (FaultKind::Pause, 60, 1200),
    (FaultKind::Partition, 60, 1200),
    (FaultKind::OneWay, 60, 1200),
    (FaultKind::Cut, 60, 7200),
    (FaultKind::Clog, 60, 3600),
    (FaultKind::PortBlock, 60, 600),
    (FaultKind::HalfOpen, 60, 2400),
    (FaultKind::SlowReceiver, 60, 600),
    (FaultKind::SlowLink, 60, 1200),
    (FaultKind::SlowDisk, 60, 1200),
    (FaultKind::DiskError, 20, 600),
    (FaultKind::DiskFull, 20, 300),
    (FaultKind::BitRot, 20, 600),
    (FaultKind::ClockJump, 60, 1200),
    (FaultKind::ClockDrift, 60, 600),
    (FaultKind::NewestFirst, 60, 1200),
    (FaultKind::Bounded, 60, 600),
    (FaultKind::AddressChange, 60, 600),
    (FaultKind::Garbage, 60, 2400),
    (FaultKind::Corrupt, 60, 600),
    (FaultKind::SlowNode, 60, 600),
    (FaultKind::Wipe, 20, 120),
    (FaultKind::Reconfigure, 60, 600),
    (FaultKind::LatentError, 10, 120),
    (FaultKind::Misdirected, 10, 120),
    (FaultKind::StaleRead, 10, 120),
    (FaultKind::Leftovers, 60, 600),
    (FaultKind::LoseSnapshots, 10, 120),
    (FaultKind::Suspend, 60, 600),
    (FaultKind::LateTimers, 60, 600),
    (FaultKind::RestartIfRunning, 60, 1200),
    (FaultKind::HandOver, 60, 1200),
];

/// Fault kinds that are generated only in hostile runs.
const HOSTILE: &[(FaultKind, u64, u64)] = &[
    (FaultKind::Lose, 60, 600),
    (FaultKind::Duplicate, 60, 600),
    (FaultKind::Replay, 120, 1200),
    (FaultKind::LyingDisk, 60, 600),
    (FaultKind::Clone, 20, 240),
];

/// The effects at which delayed crashes are generated.
const CRASH_EFFECTS: &[&str] = &[
    "looking",
    "elected",
    "following",
    "ack-epoch",
    "ack-newleader",
    "established",
    "persist-epoch",
    "truncate",
    "snapshot-write",
    "snapshot",
    "sync",
    "propose",
];

impl RunSpec {
    /// Returns the fault generators that `faults.swarm` adds.
    #[must_use]
    #[doc(hidden)]
    pub fn swarm(&self) -> Vec<Generator> {
        swarm(self)
    }
}

/// Returns the fault generators for this seed: a random subset of the kinds and schedules, with rates that span orders
/// of magnitude. Each has its own random stream, so adding a kind does not affect the others.
fn swarm(spec: &RunSpec) -> Vec<Generator> {
    let mut s = Stream::new(spec.seed, Purpose::Spec, 4);
    let share = s.between(40, 360);
    // Rates assume 100 ms ticks. Fault durations are in ticks, so keep the rate per tick constant for other tick
    // lengths.
    let (default_tick, tick) = (Timing::default().tick_ms.unsigned_abs(), spec.timing.tick_ms.max(1).unsigned_abs());
    let mut list = Vec::new();
    let mut add = |mut g: Generator, share: u64, low: u64, high: u64| {
        let mut s = Stream::new(spec.seed, Purpose::Swarm, hash_name(&generator_name(&g)));
        let enabled = s.permille(share);
        g.rate_per_h = (s.log_between(low, high) * default_tick / tick).max(1);
        g.on = [Target::Servers, Target::Servers, Target::Leader, Target::Voters][s.index(4)];
        // Sometimes a fault outlasts every timeout, or the whole fault period.
        let longest = if s.permille(80) { 1000 } else { 128 };
        g.hold_ticks = [1, s.log_between(4, longest) as i64];
        if g.kind == FaultKind::Partition && s.permille(700) {
            g.mode = s.pick(MODES);
        }
        if enabled {
            list.push(g);
        }
    };
    for (kind, low, high) in SWARM {
        add(Generator::new(*kind, 0), share, *low, *high);
    }
    for aim in CRASH_EFFECTS {
        for kind in [FaultKind::PowerCut, FaultKind::Kill] {
            add(Generator { effect: Some((*aim).into()), ..Generator::new(kind, 0) }, share / 8, 60, 1200);
        }
    }
    for (schedule, _) in SCHEDULES {
        let outside = *schedule == Schedule::OldDisk;
        let share = if outside && !spec.faults.hostile { 0 } else { share / 3 };
        add(Generator { schedule: Some(*schedule), ..Generator::new(FaultKind::Schedule, 0) }, share, 60, 600);
    }
    if spec.faults.hostile {
        for (kind, low, high) in HOSTILE {
            add(Generator::new(*kind, 0), 400, *low, *high);
        }
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without scaling, 2 s ticks left the ensemble without a quorum for most of a run, so the benchmark measured an
    /// idle system.
    #[test]
    fn fault_rate_per_tick_is_independent_of_tick_length() {
        for seed in 0..20 {
            let mut spec = RunSpec { seed, ..RunSpec::default() };
            let usual = swarm(&spec);
            spec.timing.tick_ms *= 20;
            let long = swarm(&spec);
            assert_eq!(usual.len(), long.len());
            for (usual, long) in usual.iter().zip(&long) {
                assert_eq!((usual.kind, usual.hold_ticks), (long.kind, long.hold_ticks));
                assert_eq!(long.rate_per_h, (usual.rate_per_h / 20).max(1), "{usual:?}");
            }
        }
    }
}
