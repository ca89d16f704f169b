//! The catalogue of known bugs (docs/simulator-catalogue.md 4): which ones apply to this design, and which invariants
//! must catch each.
//!
//! Each applicable bug is planted in `core` under the same id ([`quorate_core::mutant::Planted`]), and the fuzzer must
//! detect it.

mod classical;
mod failover;
mod integrity;
mod join;
mod own;
mod pipeline;
mod stalls;
mod sync;
mod tree;
mod wider;

pub use wider::{WIDER, Wider};

/// Whether a known bug can be reproduced in this design.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Applies {
    /// The original bug can be planted unchanged.
    AsIs,
    /// The closest equivalent is planted instead. [`Row::mutation`] describes it.
    Variant,
    /// The bug cannot be planted, for the given reason.
    Absent(&'static str),
    /// The bug needs a feature that is not implemented yet.
    Later(&'static str),
}

/// One known bug.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The catalogue id: `B…` for historical ZooKeeper bugs, `K…` for textbook bugs, `Q…` for bugs found while
    /// developing Quorate, and `J…` for bugs of self-managed membership.
    pub id: &'static str,
    /// Where the bug is documented. Letters give the evidence: d diff, c commit, p pull request, j report, s source, u
    /// unverified.
    pub source: &'static str,
    /// What the planted bug does or, if it is not planted, what the original bug was.
    pub mutation: &'static str,
    /// Whether the bug applies to this design.
    pub applies: Applies,
    /// The ids of the invariants that the bug violates. If the catalogue lists fewer, [`WIDER`] explains the
    /// difference.
    pub violates: &'static [&'static str],
}

/// In generator 1, seeds from here on also generate authentication and reconfiguration.
pub const NEW_DRAWS: u64 = 2_000_000;

/// In generator 1, seeds from here on also generate observer masters and the actions of an operator.
pub const NEWER_DRAWS: u64 = 3_000_000;

/// In generator 1, seeds from here on also generate faults that test availability.
pub const AVAILABILITY_DRAWS: u64 = 4_000_000;

/// In generator 1, seeds from here on also generate Keeper's dialect, memory budgets, greedy clients and rate
/// limits.
pub const EXTENSION_DRAWS: u64 = 5_000_000;

/// In generator 1, seeds from here on also generate calm runs and runs that dwell on one or two features.
pub const SERVICE_DRAWS: u64 = 6_000_000;

/// In generator 1, most seeds from here on run with seamless failover.
pub const FAILOVER_DRAWS: u64 = 7_000_000;

/// The bugs that only seeds from `NEW_DRAWS` onwards can trigger.
const IN_NEW_DRAWS: &[&str] = &["K13", "Q35", "Q36", "Q44", "Q65"];
const IN_NEWER_DRAWS: &[&str] =
    &["Q50", "Q52", "Q53", "Q54", "Q55", "Q56", "Q57", "Q58", "Q59", "Q60", "Q61", "Q62", "Q63", "Q64"];
const IN_AVAILABILITY_DRAWS: &[&str] = &["Q66", "Q67", "Q69", "Q70"];
const IN_EXTENSION_DRAWS: &[&str] = &["Q83", "Q84", "Q85", "Q86", "Q87", "Q88", "Q89", "Q90"];
const IN_SERVICE_DRAWS: &[&str] = &["Q92", "Q93", "Q94", "Q95", "Q96", "Q97", "Q99", "Q100", "Q101", "Q102", "Q103"];

impl Row {
    /// Returns the lowest seed of generator 1 that can trigger this bug.
    #[must_use]
    pub fn first_seed(&self) -> u64 {
        match self.id {
            id if IN_NEW_DRAWS.contains(&id) => NEW_DRAWS,
            id if IN_NEWER_DRAWS.contains(&id) => NEWER_DRAWS,
            id if IN_AVAILABILITY_DRAWS.contains(&id) => AVAILABILITY_DRAWS,
            id if IN_EXTENSION_DRAWS.contains(&id) => EXTENSION_DRAWS,
            id if IN_SERVICE_DRAWS.contains(&id) => SERVICE_DRAWS,
            id if failover::ROWS.iter().any(|row| row.id == id) => FAILOVER_DRAWS,
            _ => 0,
        }
    }

    /// Returns whether a violation of `invariant` is an expected way to find this bug. The self-checks and the protocol
    /// monitor always are, because they report the mistake itself and not its damage.
    #[must_use]
    pub fn expects(&self, invariant: &str) -> bool {
        invariant.starts_with('P') || self.violates.contains(&invariant)
    }

    /// Returns whether this bug is planted in `core`.
    #[must_use]
    pub const fn is_planted(&self) -> bool {
        matches!(self.applies, Applies::AsIs | Applies::Variant)
    }

    /// Returns the file under `scenarios/` that triggers this bug, if random seeds rarely do.
    #[must_use]
    pub fn rare(&self) -> Option<&'static str> {
        own::RARE.iter().chain(stalls::RARE).chain(join::RARE).find(|(id, _)| *id == self.id).map(|(_, file)| *file)
    }
}

/// Returns all known bugs in catalogue order.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    [sync::ROWS, pipeline::ROWS, tree::ROWS, classical::ROWS, own::ROWS, failover::ROWS, own::LATER_ROWS]
        .into_iter()
        .chain([join::ROWS, integrity::ROWS, stalls::ROWS, join::LATER_ROWS])
        .flatten()
}

#[cfg(test)]
mod tests {
    use quorate_core::mutant::Planted;

    use super::rows;

    #[test]
    fn planted_bugs_match_the_catalogue() {
        let table: Vec<&str> = rows().filter(|r| r.is_planted()).map(|r| r.id).collect();
        let planted: Vec<&str> = Planted::ALL.iter().map(|(id, _)| *id).collect();
        assert_eq!(table, planted);
        assert!(rows().all(|r| !r.is_planted() || !r.violates.is_empty()));
    }
}
