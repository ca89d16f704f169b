//! The self-checks of quorum rules and tallies.

use super::{Tally, Verifier};
use crate::config::Ensemble;
use crate::invariant::{Checked, invariant};

impl Verifier {
    /// Checks that these are the rules of the `active` configuration, alone or joined with another.
    pub(crate) fn check_invariants(&self, active: &Ensemble) -> Checked {
        if let Some(both) = &self.joint {
            invariant!(self.voters.is_sorted_by(|a, b| a < b), "the voters are in ascending order");
            invariant!(
                both.iter().all(|one| one.voters.iter().all(|sid| self.is_voter(*sid)))
                    && self.voters.iter().all(|sid| both.iter().any(|one| one.is_voter(*sid))),
                "joint rules have the voters of both configurations"
            );
        }
        self.active().check_rules_of(active)
    }

    /// Checks that these rules need a quorum of `proposed` too, and of no further configuration.
    pub(crate) fn check_proposed(&self, proposed: Option<&Ensemble>) -> Checked {
        invariant!(self.joint.is_some() == proposed.is_some(), "the rules are joint exactly during a reconfiguration");
        self.joint.as_ref().zip(proposed).map_or(Ok(()), |(both, proposed)| both[1].check_rules_of(proposed))
    }

    fn check_rules_of(&self, members: &Ensemble) -> Checked {
        invariant!(self.joint.is_none(), "at most two configurations decide together");
        invariant!(members.members.is_sorted_by(|a, b| a.sid < b.sid), "the members are in ascending order");
        invariant!(self.voters.iter().eq(members.voters().map(|m| &m.sid)), "the rules have the voters as members");
        let has_groups = members.voters().any(|m| m.group.is_some());
        invariant!(self.groups.is_some() == has_groups, "the rules have groups exactly if the members have");
        let Some(groups) = &self.groups else { return Ok(()) };
        invariant!(groups.member.len() == self.voters.len(), "each voter has a place in the groups");
        for (member, place) in members.voters().zip(&groups.member) {
            let weights = members.voters().filter(|m| m.group == member.group).map(|m| m.weight);
            let total = weights.fold(0, i64::saturating_add);
            invariant!(
                place.map(|(group, weight)| (groups.weight.get(group), weight))
                    == member.group.map(|_| (Some(&total), member.weight)),
                "a voter has its configured weight, and a group has the sum of its voters"
            );
        }
        Ok(())
    }
}

impl Tally {
    /// `verifier` must be the one that the tally was built with.
    pub(crate) fn check_invariants(&self, verifier: &Verifier) -> Checked {
        let bits = self.high.iter().chain([&self.low]).map(|word| word.count_ones() as usize).sum::<usize>();
        invariant!(bits == self.count, "a tally counts each server once");
        invariant!((0..verifier.voters.len()).filter(|i| self.bit(*i)).count() == bits, "a tally holds only voters");
        Ok(())
    }
}
