//! Quorums while the members change: those of the configuration in force and those of the proposed one have to agree, so that no server
//! that knows only one of them can decide without the other (docs/protocol/quorum.md 12).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::Ensemble;
use crate::ids::Sid;
use crate::mutant::Planted;
use crate::quorum::{Tally, Verifier};

impl Verifier {
    /// These quorums, and from now on those of the proposed members too.
    #[must_use]
    pub fn joined_with(&self, proposed: &Ensemble) -> Self {
        let proposed = Self::new(proposed, self.mutants);
        if self.mutants.has(Planted::ReconfigNeedsNewQuorumOnly) {
            return proposed;
        }
        let mut voters: Vec<Sid> = self.voters.iter().chain(proposed.voters.iter()).copied().collect();
        voters.sort_unstable();
        voters.dedup();
        let mutants = self.mutants;
        Self { voters: voters.into(), groups: None, joint: Some(Arc::new([self.clone(), proposed])), mutants }
    }

    /// Whether a proposed configuration takes part.
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.joint.is_some()
    }

    /// The quorums of the members in force alone: everybody knows them.
    #[must_use]
    pub fn in_force(&self) -> &Self {
        self.joint.as_ref().map_or(self, |both| &both[0])
    }

    /// Whether only the proposed members give this server a vote with a weight.
    #[must_use]
    pub fn is_new(&self, sid: Sid) -> bool {
        self.in_force().weight(sid) == 0 && self.weight(sid) > 0
    }

    /// Whose quorums have to agree.
    pub(super) fn joint(&self) -> Option<&[Self]> {
        let both = self.joint.as_deref()?;
        Some(if self.mutants.has(Planted::ReconfigNeedsOldQuorumOnly) { &both[..1] } else { both })
    }
}

impl Tally {
    /// The same servers, counted by other quorums. Who has no vote there is left out.
    #[must_use]
    pub fn under(&self, was: &Verifier, is: &Verifier) -> Self {
        let mut tally = Self::new();
        for sid in was.voters().iter().filter(|sid| self.contains(was, **sid)) {
            tally.add(is, *sid);
        }
        tally
    }

    /// Whether the set is a quorum of the members in force, or of the proposed ones. That is enough to join a leader that others follow:
    /// it decides nothing, and a proposal that only this server has logged must not keep it out for good.
    #[must_use]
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
        Ensemble::read(&lines.join("\n")).expect("members")
    }

    #[test]
    fn both_sides_have_to_agree() {
        let old = Verifier::new(&members("1 2 3"), Mutants::default());
        let both = old.joined_with(&members("3 4 5"));
        let decide = |sids: &[i64]| {
            let mut tally = Tally::new();
            sids.iter().for_each(|sid| _ = tally.add(&both, Sid(*sid)));
            tally.is_quorum(&both)
        };
        assert_eq!(both.voters(), [1, 2, 3, 4, 5].map(Sid));
        assert!(!decide(&[1, 2]) && !decide(&[3, 4]) && !decide(&[1, 2, 4]));
        assert!(decide(&[1, 3, 4]) && decide(&[1, 2, 4, 5]));
    }

    #[test]
    fn who_was_counted_is_counted_elsewhere() {
        let old = Verifier::new(&members("1 2 3"), Mutants::default());
        let new = Verifier::new(&members("2 3 4"), Mutants::default());
        let mut tally = Tally::new();
        [1, 3].iter().for_each(|sid| _ = tally.add(&old, Sid(*sid)));
        let moved = tally.under(&old, &new);
        assert!(moved.contains(&new, Sid(3)) && !moved.contains(&new, Sid(2)));
        assert_eq!(moved.len(), 1);
    }
}
