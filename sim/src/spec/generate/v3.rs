//! Generator 3, the current one. Some seeds are production runs, some focus on one mechanism, and the others add
//! combinations to the runs of generator 2. A share of each is judged by outcomes alone.

mod combinations;
mod focus;
mod mishaps;
mod production;

use super::kinds::Kind;
use super::{Version, v2};
use crate::base::rng::{Purpose, Stream, hash_name};
use crate::spec::{Generation, RunSettings, RunSpec};

/// One in this many seeds is a production run. It costs about five other runs.
const PRODUCTION_ONE_IN: u64 = 16;
/// One in this many of the other seeds has an operator's mishaps.
const MISHAPS_ONE_IN: u64 = 40;
/// The share of the other runs with many faults, per thousand, that are focused.
const FOCUS_PERMILLE: u64 = 400;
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
    let kind = match Kind::of(seed) {
        Kind::Safety if stream(seed, "deadline").permille(DEADLINE_PERMILLE) => Kind::Convergence,
        kind => kind,
    };
    let mut spec;
    if kind != Kind::Service && stream(seed, "is focused").permille(FOCUS_PERMILLE) {
        spec = focus::generate(seed, kind);
    } else {
        spec = v2::generate_kind(seed, kind);
        combinations::add(&mut spec);
    }
    let generation = Generation::of(Version::V3.into());
    let outcomes_only = stream(seed, "outcomes only").permille(OUTCOMES_ONLY_PERMILLE).then_some(true);
    RunSettings { generation, outcomes_only, ..RunSettings::of(&spec) }.store_in(&mut spec);
    spec
}

/// Returns the random stream for one decision, so that a change to one decision does not affect the others.
fn stream(seed: u64, decision: &str) -> Stream {
    Stream::new(seed, Purpose::Spec, hash_name(decision))
}
