//! Joint quorums during a reconfiguration (docs/protocol/quorum.md 12). A decision needs a quorum of both the active
//! and the proposed configuration, so that servers that know only one of them cannot decide on their own.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::Ensemble;
use crate::ids::Sid;
use crate::mutant::plant;
use crate::quorum::{Tally, Verifier};

impl Verifier {
    /// Returns a verifier that requires both this verifier's quorum and a quorum of `proposed`.
    #[must_use]
    pub(crate) fn joined_with(&self, proposed: &Ensemble) -> Self {
        let proposed = Self::new(proposed, self.mutants);
        plant!(self.mutants, ReconfigNeedsNewQuorumOnly => return proposed);
        let mut voters: Vec<Sid> = self.voters.iter().chain(proposed.voters.iter()).copied().collect();
        voters.sort_unstable();
        voters.dedup();
        let mutants = self.mutants;
        Self { voters: voters.into(), groups: None, joint: Some(Arc::new([self.clone(), proposed])), mutants }
    }

    /// Returns whether a quorum of a proposed configuration is required too.
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.joint.is_some()
    }

    /// Returns the rules of the active configuration alone.
    #[must_use]
    pub fn active(&self) -> &Self {
        self.joint.as_ref().map_or(self, |both| &both[0])
    }

    /// Returns whether server `sid` has a non-zero weight only in the proposed configuration.
    #[must_use]
    pub fn is_new(&self, sid: Sid) -> bool {
        self.active().weight(sid) == 0 && self.weight(sid) > 0
    }

    /// Returns the verifiers that must all report a quorum, or `None` if no reconfiguration is in progress.
    pub(super) fn joint(&self) -> Option<&[Self]> {
        let both = self.joint.as_deref()?;
        plant!(self.mutants, ReconfigNeedsOldQuorumOnly => return Some(&both[..1]));
        Some(both)
    }
}

impl Tally {
    /// Converts the tally from verifier `old` to verifier `new`, dropping the servers that are not voters there.
    #[must_use]
    pub fn under(&self, old: &Verifier, new: &Verifier) -> Self {
        let mut tally = Self::new();
        for sid in old.voters().iter().filter(|sid| self.contains(old, **sid)) {
            tally.add(new, *sid);
        }
        tally
    }

    /// Returns whether the tally is a quorum of the active or of the proposed configuration. That is enough to join an
    /// existing leader: joining commits nothing, and a reconfiguration that only this server has logged must not lock
    /// it out forever.
    #[must_use]
    #[doc(hidden)]
    pub fn is_quorum_of_either(&self, verifier: &Verifier) -> bool {
        let of = |one: &Verifier| self.under(verifier, one).is_quorum(one);
        verifier.joint().map_or_else(|| self.is_quorum(verifier), |both| both.iter().any(of))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutant::Mutants;

    fn members(text: &str) -> Ensemble {
        let lines: Vec<_> = text.split(' ').map(|sid| alloc::format!("server.{sid}=h:1:2")).collect();
        Ensemble::read(&lines.join("\n")).expect("valid configuration")
    }

    #[test]
    fn joint_quorum_needs_both_configurations() {
        let old = Verifier::new(&members("1 2 3"), Mutants::default());
        let both = old.joined_with(&members("3 4 5"));
        let is_quorum = |sids: &[i64]| {
            let mut tally = Tally::new();
            sids.iter().for_each(|sid| _ = tally.add(&both, Sid(*sid)));
            tally.is_quorum(&both)
        };
        assert_eq!(both.voters(), [1, 2, 3, 4, 5].map(Sid));
        assert!(!is_quorum(&[1, 2]) && !is_quorum(&[3, 4]) && !is_quorum(&[1, 2, 4]));
        assert!(is_quorum(&[1, 3, 4]) && is_quorum(&[1, 2, 4, 5]));
    }

    #[test]
    fn tally_converts_to_another_configuration() {
        let old = Verifier::new(&members("1 2 3"), Mutants::default());
        let new = Verifier::new(&members("2 3 4"), Mutants::default());
        let mut tally = Tally::new();
        [1, 3].iter().for_each(|sid| _ = tally.add(&old, Sid(*sid)));
        let moved = tally.under(&old, &new);
        assert!(moved.contains(&new, Sid(3)) && !moved.contains(&new, Sid(2)));
        assert_eq!(moved.len(), 1);
    }
}
