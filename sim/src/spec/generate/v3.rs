//! Generator 3, the current one. Some seeds are production runs, some focus on one mechanism, and the others add
//! combinations to the runs of generator 2. A share of each is judged by outcomes alone.

mod combinations;
mod focus;
mod mishaps;
mod production;

use super::kinds::Kind;
use super::{Version, v2};
use crate::base::rng::{Purpose, Stream, hash_name};
use crate::spec::{Budget, FaultKind, Generation, RunSettings, RunSpec};

/// One in this many seeds is a production run. It costs about five other runs.
const PRODUCTION_ONE_IN: u64 = 16;
/// One in this many of the other seeds has an operator's mishaps.
const MISHAPS_ONE_IN: u64 = 40;
/// One in this many of the remaining seeds is a production run with episodes. It costs about three other runs.
const EPISODES_ONE_IN: u64 = 16;
/// The share of runs, per thousand, in which the page cache hides bit rot.
const PAGE_CACHE_PERMILLE: u64 = 400;
/// The share of the other runs with many faults, per thousand, that are focused.
const FOCUS_PERMILLE: u64 = 400;
/// The same for those that would leave the fault model on purpose, and so be only partly checked.
const HOSTILE_FOCUS_PERMILLE: u64 = 750;
const HOSTILE: &[FaultKind] = &[FaultKind::Replay, FaultKind::LyingDisk, FaultKind::Clone, FaultKind::Standalone];
/// The share of the safety runs of generator 2, per thousand, that get a deadline.
const DEADLINE_PERMILLE: u64 = 300;
/// The share of runs, per thousand, without the protocol monitor. A wrong step then goes on until it does harm.
const OUTCOMES_ONLY_PERMILLE: u64 = 330;

pub(super) fn generate(seed: u64) -> RunSpec {
    if stream(seed, "kind").below(PRODUCTION_ONE_IN) == 0 {
        return production::generate(seed);
    }
    if stream(seed, "has mishaps").below(MISHAPS_ONE_IN) == 0 {
        return mishaps::generate(seed);
    }
    if stream(seed, "has episodes").below(EPISODES_ONE_IN) == 0 {
        return production::episodes::generate(seed);
    }
    let kind = match Kind::of(seed) {
        Kind::Safety if stream(seed, "deadline").permille(DEADLINE_PERMILLE) => Kind::Convergence,
        kind => kind,
    };
    let mut spec = v2::generate_kind(seed, kind);
    let focus_permille = if is_hostile(&spec) { HOSTILE_FOCUS_PERMILLE } else { FOCUS_PERMILLE };
    if kind != Kind::Service && stream(seed, "is focused").permille(focus_permille) {
        spec = focus::generate(seed, kind);
    } else {
        combinations::add(&mut spec);
    }
    let generation = Generation::of(Version::V3.into());
    let outcomes_only = stream(seed, "outcomes only").permille(OUTCOMES_ONLY_PERMILLE).then_some(true);
    let page_cache =
        (spec.has_fault(FaultKind::BitRot) && stream(seed, "page cache").permille(PAGE_CACHE_PERMILLE)).then_some(true);
    let resumes_checks = may_give_up_data(&spec).then_some(true);
    let mut settings = RunSettings { generation, outcomes_only, page_cache, resumes_checks, ..RunSettings::of(&spec) };
    if spec.has_fault(FaultKind::Lose) || spec.has_fault(FaultKind::Duplicate) {
        settings.checksums.get_or_insert(true);
    }
    settings.store_in(&mut spec);
    spec
}

fn is_hostile(spec: &RunSpec) -> bool {
    let changes_bytes = spec.has_fault(FaultKind::Corrupt) && !RunSettings::of(spec).has_checksums(spec);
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
