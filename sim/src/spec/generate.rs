//! Generates the run for a seed: its servers, settings, workload and faults.
//!
//! The generator has a version, because released files and seeds must keep their meaning.

mod kinds;
mod v1;
mod v2;
mod v3;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::spec::{Generator, PartitionMode, RunSpec, Schedule};
pub use v1::swarm;
pub(crate) use v1::{epoch_len, snap_count, window};

/// A version of the generator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
#[non_exhaustive]
pub enum Version {
    /// The generator of files and reports that name none. Its features depend on the range of the seed.
    V1 = 1,
    /// Every seed can draw every feature and setting, for a safety run, a convergence run or a service run.
    #[default]
    V2 = 2,
    /// Adds production runs, which are compared with a model of ZooKeeper.
    V3 = 3,
}

#[doc(hidden)]
impl Version {
    pub(crate) const NEWEST: Self = Self::V3;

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
