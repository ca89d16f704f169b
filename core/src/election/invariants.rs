//! The self-checks of the election.

use super::Election;
use crate::config::Configuration;
use crate::invariant::{Checked, invariant};

impl Election {
    /// `members` is the server's active configuration.
    pub(crate) fn check_invariants(&self, members: &Configuration) -> Checked {
        self.fle.check_invariants()?;
        self.links.check_invariants(members, self.fle.quorums())?;
        invariant!(
            self.fle.round() == 0 || self.waits_for_loading_until.is_some(),
            "the wait for loading voters starts with the first election"
        );
        Ok(())
    }
}
