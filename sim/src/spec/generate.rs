//! Generates the run for a seed: its servers, settings, workload and faults.
//!
//! Generator 3 is the current one, and may change between releases. Generators 1 and 2 are frozen, because released
//! files name them. The three share code, so a test compares the frozen ones with samples of their draws. If a change
//! fails that test, make it in `v3`, or copy the shared function there first.

mod defaults;
mod extensions;
mod kinds;
mod scripts;
mod v1;
mod v2;
mod v3;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::spec::workload::random_mix;
use crate::spec::{Generator, PartitionMode, RunSpec, Schedule};
pub use defaults::swarm;
pub(crate) use defaults::{epoch_len, snap_count, window};

/// A version of the generator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
#[non_exhaustive]
pub enum Version {
    /// Frozen. The generator of files and reports that name none. Its features depend on the range of the seed.
    V1 = 1,
    /// Frozen. Every seed can draw every feature and setting, for a safety run, a convergence run or a service run.
    V2 = 2,
    /// The current generator. It adds focused runs, and production runs, which are compared with a model of ZooKeeper.
    #[default]
    V3 = 3,
}

#[doc(hidden)]
impl Version {
    /// Returns the version that `spec` comes from, or whose rules it follows.
    #[must_use]
    pub fn of(spec: &RunSpec) -> Self {
        spec.generator().try_into().unwrap_or_default()
    }
}

impl From<Version> for u32 {
    fn from(version: Version) -> Self {
        version as Self
    }
}

impl TryFrom<u32> for Version {
    type Error = String;

    fn try_from(number: u32) -> Result<Self, String> {
        number.to_string().parse()
    }
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "1" => Ok(Self::V1),
            "2" => Ok(Self::V2),
            "3" => Ok(Self::V3),
            _ => Err(format!("unknown generator {}; this version of Quorate has 1, 2 and 3", text.escape_debug())),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        u32::from(*self).fmt(f)
    }
}

impl RunSpec {
    /// Returns the fault generators that `faults.swarm` adds.
    #[must_use]
    #[doc(hidden)]
    pub fn swarm(&self) -> Vec<Generator> {
        swarm(self)
    }

    /// Returns the run of `seed`, which is that of `quorate sim run`.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        v3::generate(seed)
    }

    /// Returns the run that a version of the generator makes of `seed`.
    #[must_use]
    pub fn generated(version: Version, seed: u64) -> Self {
        match version {
            Version::V1 => Self::seeded(seed),
            Version::V2 => v2::generate(seed),
            Version::V3 => v3::generate(seed),
        }
    }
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
    format!("{} {schedule} {}", g.kind.name(), g.effect.as_deref().unwrap_or_default())
}

/// All partition shapes. Released files depend on their order.
pub(crate) const MODES: &[PartitionMode] = &[
    PartitionMode::Isolate,
    PartitionMode::Split,
    PartitionMode::Leader,
    PartitionMode::LeaderMinority,
    PartitionMode::Partial,
    PartitionMode::Bridge,
    PartitionMode::Sides,
];
