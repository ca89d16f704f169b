//! Generator 3. Some seeds are production runs, and the others add combinations to the runs of generator 2. A share of
//! both is judged by outcomes alone.

mod combinations;
mod production;

use super::{Version, v2};
use crate::base::rng::{Purpose, Stream, hash_name};
use crate::spec::{Generation, RunSettings, RunSpec};

/// One in this many seeds is a production run. It costs about five other runs.
const PRODUCTION_ONE_IN: u64 = 16;
/// The share of runs, per thousand, without the protocol monitor. A wrong step then goes on until it does harm.
const OUTCOMES_ONLY_PERMILLE: u64 = 330;

pub(super) fn generate(seed: u64) -> RunSpec {
    if stream(seed, "kind").below(PRODUCTION_ONE_IN) == 0 {
        return production::generate(seed);
    }
    let mut spec = v2::generate(seed);
    combinations::add(&mut spec);
    let generation = Generation::of(Version::V3.into());
    let outcomes_only = stream(seed, "outcomes only").permille(OUTCOMES_ONLY_PERMILLE).then_some(true);
    RunSettings { generation, outcomes_only, ..RunSettings::of(&spec) }.store_in(&mut spec);
    spec
}

/// Returns the random stream for one decision, so that a change to one decision does not affect the others.
fn stream(seed: u64, decision: &str) -> Stream {
    Stream::new(seed, Purpose::Spec, hash_name(decision))
}
