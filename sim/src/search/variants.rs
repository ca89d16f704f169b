//! Runs that resemble a given one: its story with another timing, and a run that lacks its story.

use crate::base::rng::{Purpose, Stream};
use crate::spec::{At, FaultKind, RunSpec};

/// The number of variants that differ only in their seed, before the timing is varied too.
const SEEDS_FIRST: u64 = 24;
/// The number of variants after which the timing may be twice as far off.
const VARIANTS_PER_STEP: u64 = 64;

/// Returns the `n`-th variant of `spec`, in which the same faults and operations meet the same servers. Later variants
/// tend to be further from `spec`.
#[must_use]
pub fn variant(spec: &RunSpec, n: u64) -> RunSpec {
    let (mut variant, mut random) = (spec.clone(), Stream::new(n, Purpose::Spec, 0));
    if n < SEEDS_FIRST || random.permille(600) {
        variant.seed = n;
    }
    if n < SEEDS_FIRST || random.permille(150) {
        return RunSpec { seed: n, ..variant };
    }
    let distance = 4 << (n / VARIANTS_PER_STEP).min(6);
    let tick_us = spec.timing.tick_ms.unsigned_abs() * 1000;
    // An election or a sync that takes another time moves everything after it.
    let shift = if random.permille(250) { offset(&mut random, distance) } else { 0 };
    let share = 1500 / (spec.faults.explicit.len() as u64 + 1);
    for fault in &mut variant.faults.explicit {
        let own = if random.permille(share) { offset(&mut random, distance) } else { 0 };
        match &mut fault.at {
            At::Effect { n, .. } => *n = n.saturating_add_signed(own % (*n as i64 / 2 + 3)).max(1),
            at => delay(at, tick_us, shift + own),
        }
        if let Some(ms) = fault.hold_ms.as_mut().filter(|_| random.permille(share / 2)) {
            *ms += offset(&mut random, distance) % (*ms / 2 + 1);
        }
        if picks_details(fault.kind) && random.permille(share) {
            fault.value = Some(random.below(1000) as i64);
        }
    }
    variant.workload.explicit.iter_mut().for_each(|operation| delay(&mut operation.at, tick_us, shift));
    variant
}

/// Returns a number of either sign that is at most `limit`, and more often small than large.
fn offset(random: &mut Stream, limit: u64) -> i64 {
    random.log_between(1, limit) as i64 * if random.permille(500) { 1 } else { -1 }
}

/// Moves a time by `ms`. What happens at the start stays there.
fn delay(at: &mut At, tick_us: u64, ms: i64) {
    let us = match *at {
        At::Us { us } => us,
        At::Tick { tick } => tick.unsigned_abs() * tick_us,
        _ => return,
    };
    if ms != 0 && us > 0 {
        *at = At::Us { us: us.saturating_add_signed(ms * 1000) };
    }
}

/// Returns whether the value of such a fault only selects a connection, a sector or a byte.
const fn picks_details(kind: FaultKind) -> bool {
    use FaultKind::{BitRot, Cut, HalfOpen, LatentError, Misdirected, StaleRead};
    matches!(kind, BitRot | Cut | HalfOpen | LatentError | Misdirected | StaleRead)
}

/// Returns a run that must miss the cases of `spec`, and what it lacks: the faults, or else the initial disks and the
/// listed operations, or else the settings.
#[must_use]
pub fn control(spec: &RunSpec) -> (RunSpec, &'static str) {
    let mut control = spec.clone();
    (control.faults.swarm, control.faults.hostile) = (false, false);
    control.faults.explicit.clear();
    control.faults.generate.clear();
    if control != *spec {
        return (control, "faults");
    }
    control.topology.initial.clear();
    control.workload.explicit.clear();
    if control != *spec {
        return (control, "initial disks and operations");
    }
    (RunSpec { seed: spec.seed, faults: control.faults, ..RunSpec::default() }, "settings")
}
