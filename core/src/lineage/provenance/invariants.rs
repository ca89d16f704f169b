//! The self-checks of a provenance.

use super::{MAX_BRANCHES, Provenance};
use crate::invariant::{Checked, invariant};

impl Provenance {
    pub(crate) fn check_invariants(&self) -> Checked {
        invariant!(self.branches.len() <= MAX_BRANCHES, "the number of branches is limited");
        invariant!(self.branches.is_sorted_by(|a, b| a.zxid < b.zxid), "the branches are sorted by zxid");
        Ok(())
    }
}
