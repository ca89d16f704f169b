//! Generates the run of a seed: its servers, settings, workload and faults.
//!
//! Some seeds are `production` runs, some have an operator's `mishaps`, and some `focus` on one mechanism. The others
//! are `general` runs with further `combinations`. A share of each is judged by outcomes alone.

mod combinations;
mod defaults;
mod extensions;
mod focus;
mod general;
mod kinds;
mod mishaps;
mod operators;
mod production;
mod scripts;

use crate::base::rng::{Purpose, Stream, hash_name};
use crate::spec::workload::random_mix;
use crate::spec::{Budget, FaultKind, Generator, PartitionMode, RunSpec, Schedule};
pub(crate) use defaults::{epoch_len, snap_count, window};
use kinds::Kind;

/// One in this many seeds is a production run. It costs about five other runs.
const PRODUCTION_ONE_IN: u64 = 16;
/// One in this many of the other seeds has an operator's mishaps.
const MISHAPS_ONE_IN: u64 = 40;
/// One in this many of the other seeds has accidents with volumes. It is cheap, and few such runs can lose a write.
const ACCIDENTS_ONE_IN: u64 = 12;
/// One in this many of the remaining seeds is a production run with episodes. It costs about three other runs.
const EPISODES_ONE_IN: u64 = 16;
/// The share of runs, per thousand, in which the page cache hides bit rot.
const PAGE_CACHE_PERMILLE: u64 = 400;
/// The share of the other runs with many faults, per thousand, that are focused.
const FOCUS_PERMILLE: u64 = 400;
/// The same for those that would leave the fault model on purpose, and so be only partly checked.
const HOSTILE_FOCUS_PERMILLE: u64 = 750;
const HOSTILE: &[FaultKind] = &[FaultKind::Replay, FaultKind::LyingDisk, FaultKind::Clone, FaultKind::Standalone];
/// The share of the safety runs, per thousand, that get a deadline.
const DEADLINE_PERMILLE: u64 = 300;
/// The share of runs, per thousand, without the protocol monitor. A wrong step then goes on until it does harm.
const OUTCOMES_ONLY_PERMILLE: u64 = 330;

impl RunSpec {
    /// Returns the run of `seed`, which is that of `quorate sim run`. It may differ between versions of Quorate.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        generate(seed)
    }
}

fn generate(seed: u64) -> RunSpec {
    if stream(seed, "kind").below(PRODUCTION_ONE_IN) == 0 {
        return production::generate(seed);
    }
    if stream(seed, "has mishaps").below(MISHAPS_ONE_IN) == 0 {
        return mishaps::generate(seed);
    }
    if stream(seed, "has accidents").below(ACCIDENTS_ONE_IN) == 0 {
        return mishaps::generate_accidents(seed);
    }
    if stream(seed, "has episodes").below(EPISODES_ONE_IN) == 0 {
        return production::episodes::generate(seed);
    }
    let kind = match Kind::of(seed) {
        Kind::Safety if stream(seed, "deadline").permille(DEADLINE_PERMILLE) => Kind::Convergence,
        kind => kind,
    };
    let mut spec = general::generate(seed, kind);
    let focus_permille = if is_hostile(&spec) { HOSTILE_FOCUS_PERMILLE } else { FOCUS_PERMILLE };
    if kind != Kind::Service && stream(seed, "is focused").permille(focus_permille) {
        spec = focus::generate(seed, kind);
    } else {
        combinations::add(&mut spec);
    }
    spec.settings.outcomes_only = stream(seed, "outcomes only").permille(OUTCOMES_ONLY_PERMILLE).then_some(true);
    spec.settings.page_cache =
        (spec.has_fault(FaultKind::BitRot) && stream(seed, "page cache").permille(PAGE_CACHE_PERMILLE)).then_some(true);
    spec.settings.resumes_checks = may_give_up_data(&spec).then_some(true);
    if spec.has_fault(FaultKind::Lose) || spec.has_fault(FaultKind::Duplicate) {
        spec.settings.checksums.get_or_insert(true);
    }
    spec
}

fn is_hostile(spec: &RunSpec) -> bool {
    let changes_bytes = spec.has_fault(FaultKind::Corrupt) && !spec.has_checksums();
    spec.disk.budget == Budget::Unlimited || changes_bytes || HOSTILE.iter().any(|kind| spec.has_fault(*kind))
}

fn may_give_up_data(spec: &RunSpec) -> bool {
    let top = &spec.topology;
    let skips_sizes = !top.reconfig && top.scaling.windows(2).any(|sizes| sizes[0].abs_diff(sizes[1]) > 1);
    top.forced_members || skips_sizes || spec.has_fault(FaultKind::Standalone) || spec.has_operator()
}

/// Returns the random stream for one decision, so that a change to one decision does not affect the others.
fn stream(seed: u64, decision: &str) -> Stream {
    Stream::new(seed, Purpose::Spec, hash_name(decision))
}

/// Increases the weights of `ops` in the operation mix of this seed.
fn boost_ops(seed: u64, spec: &mut RunSpec, ops: &[(&str, u32)]) {
    let given = &mut spec.workload.generate.mix;
    if given.is_empty() {
        *given = random_mix(seed);
    }
    for (op, weight) in ops {
        *given.entry((*op).to_owned()).or_default() += weight;
    }
}

/// Returns the name that identifies a fault generator. It seeds that generator's random stream, so it must not change.
pub(crate) fn generator_name(g: &Generator) -> String {
    let schedule = g.schedule.map_or("", Schedule::name);
    let kind = if g.kind == FaultKind::RestartIfRunning { "stop" } else { g.kind.name() };
    format!("{kind} {schedule} {}", g.effect.as_deref().unwrap_or_default())
}

/// All partition shapes. Stored runs depend on their order.
pub(crate) const MODES: &[PartitionMode] = &[
    PartitionMode::Isolate,
    PartitionMode::Split,
    PartitionMode::Leader,
    PartitionMode::LeaderMinority,
    PartitionMode::Partial,
    PartitionMode::Bridge,
    PartitionMode::Sides,
];
