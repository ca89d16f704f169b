//! The self-checks of a lineage.

use super::{Lineage, MAX_EPOCHS};
use crate::invariant::{Checked, invariant};

impl Lineage {
    pub(crate) fn check_invariants(&self) -> Checked {
        invariant!(self.ends.len() <= MAX_EPOCHS, "the number of epochs in a lineage is limited");
        invariant!(self.ends.is_sorted_by(|a, b| a.zxid.epoch() < b.zxid.epoch()), "a lineage lists each epoch once");
        Ok(())
    }
}
