//! General runs. Every seed can draw every feature and setting, and the spec that results leaves nothing to be drawn
//! later.
//!
//! A run has one [`Situation`], which chooses its servers, and any number of features. Its kind then gives it a length,
//! a load and faults.

mod features;
mod initial;
mod integrity;
mod limits;
mod settings;
mod situations;

use super::kinds::{self, Kind};
use super::operators;
use crate::base::rng::{Purpose, Stream, hash_name};
use crate::spec::RunSpec;
pub(super) use situations::{Situation, lengthen};

/// One in this many runs is repeated to check that it is deterministic.
const TWICE_ONE_IN: u64 = 32;
/// The probability, per thousand, that a drawn number is at one end of its range.
const BOUNDARY_PERMILLE: u64 = 300;

pub(super) fn generate(seed: u64, kind: Kind) -> RunSpec {
    let situation = Situation::of(seed, kind);
    if situation.has_operator(seed) { operators::generate(seed) } else { generate_situation(seed, kind, situation) }
}

pub(super) fn generate_situation(seed: u64, kind: Kind, situation: Situation) -> RunSpec {
    let mut spec = RunSpec { seed, ..RunSpec::default() };
    features::draw_basics(kind, &mut spec);
    limits::draw(kind, &mut spec);
    situation.choose_servers(&mut spec);
    features::draw(kind, situation, &mut spec);
    kinds::shape(kind, &mut spec);
    situation.stage(&mut spec);
    features::reconcile(&mut spec);
    if kind != Kind::Service && !situation.is_scripted() {
        integrity::add_faults(&mut spec);
    }
    spec.faults.swarm = false;
    spec.faults.hostile = false;
    spec.checks.twice = seed.is_multiple_of(TWICE_ONE_IN);
    spec.settings = settings::draw(kind, situation, &spec);
    spec
}

/// Returns the random stream for one decision, so that a change to one decision does not affect the others.
pub(super) fn stream(spec: &RunSpec, decision: &str) -> Stream {
    Stream::new(spec.seed, Purpose::Sizes, hash_name(decision))
}

/// Returns a number from `low` to `high`. Every order of magnitude is equally likely, and the two ends are common.
fn in_range(s: &mut Stream, low: u64, high: u64) -> u64 {
    if s.permille(BOUNDARY_PERMILLE) { one_of(s, &[low, low, high]) } else { s.log_between(low.max(1), high) }
}

pub(super) fn one_of<T: Copy>(s: &mut Stream, values: &[T]) -> T {
    values[s.index(values.len())]
}
