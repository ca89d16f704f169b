//! Quorum rules (docs/protocol/quorum.md 11).
//!
//! By default, a quorum is a majority of the voters. With groups and weights (hierarchical quorums), it needs more than
//! half of the weight in more than half of the groups; groups with weight zero are ignored. During a reconfiguration,
//! it must be a quorum of both the active and the proposed configuration. In every case, any two quorums share a voter.
//!
//! A [`Verifier`] holds the rules of a configuration, and a [`Tally`] counts servers against them. Neither knows about
//! roles.

mod census;
mod invariants;
mod joint;

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Ensemble;
use crate::ids::Sid;
use crate::mutant::{Mutants, plant};
pub(crate) use census::{Census, Founding, LeaderData, reaches};

/// Decides which sets of servers are a quorum of one configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Verifier {
    /// The voters in ascending order. Clones of the verifier share the list.
    voters: Arc<[Sid]>,
    groups: Option<Groups>,
    /// During a reconfiguration, the rules of the active and the proposed configuration. A quorum must satisfy both.
    joint: Option<Arc<[Self; 2]>>,
    mutants: Mutants,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Groups {
    /// The group index and weight of each voter, in the order of `voters`.
    member: Vec<Option<(usize, i64)>>,
    /// The total weight of each group.
    weight: Vec<i64>,
}

impl Verifier {
    /// Creates the verifier for a configuration.
    #[must_use]
    pub fn new(ensemble: &Ensemble, mutants: Mutants) -> Self {
        let voters = ensemble.voters().map(|m| m.sid).collect();
        let mut ids: Vec<i64> = ensemble.voters().filter_map(|m| m.group).collect();
        ids.sort_unstable();
        ids.dedup();
        let groups = (!ids.is_empty()).then(|| {
            let mut weight = alloc::vec![0; ids.len()];
            let member = ensemble
                .voters()
                .map(|m| {
                    let group = ids.binary_search(&m.group?).ok()?;
                    weight[group] = i64::saturating_add(weight[group], m.weight);
                    Some((group, m.weight))
                })
                .collect();
            Groups { member, weight }
        });
        Self { voters, groups, joint: None, mutants }
    }

    /// Creates the verifier for a standalone server.
    #[must_use]
    pub fn alone(sid: Sid) -> Self {
        Self { voters: Arc::new([sid]), groups: None, joint: None, mutants: Mutants::default() }
    }

    /// Returns the voters in ascending order.
    #[must_use]
    pub fn voters(&self) -> &[Sid] {
        &self.voters
    }

    /// Returns the position of `sid` in [`Verifier::voters`].
    #[must_use]
    pub fn index(&self, sid: Sid) -> Option<usize> {
        // Ids are usually consecutive, so try the direct offset first.
        let guess = usize::try_from(sid.0.wrapping_sub(self.voters.first()?.0)).ok();
        guess.filter(|i| self.voters.get(*i) == Some(&sid)).or_else(|| self.voters.binary_search(&sid).ok())
    }

    /// Returns whether server `sid` is a voter.
    #[must_use]
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.index(sid).is_some()
    }

    /// Returns whether server `sid` may be a candidate in an election.
    #[must_use]
    pub(crate) fn is_electable(&self, sid: Sid) -> bool {
        plant!(self.mutants, ObserverIsElected => return true);
        self.is_voter(sid)
    }

    /// Returns the enabled planted bugs.
    pub(crate) const fn mutants(&self) -> Mutants {
        self.mutants
    }

    /// Returns the weight of server `sid`. It is 0 for non-voters and, with groups, for voters outside every group. A
    /// server with weight 0 never wins an election.
    #[must_use]
    pub fn weight(&self, sid: Sid) -> i64 {
        if let Some(both) = &self.joint {
            return both.iter().map(|one| one.weight(sid)).max().unwrap_or_default();
        }
        match (self.index(sid), &self.groups) {
            (None, _) => 0,
            (Some(_), None) => 1,
            (Some(i), Some(groups)) => groups.member[i].map_or(0, |(_, w)| w),
        }
    }

    /// Returns the number of voters that form a majority.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

/// A set of voters, such as those that have acknowledged a proposal. Adding a voter and testing for a majority take
/// O(1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    low: u64,
    high: Vec<u64>,
    count: usize,
}

impl Tally {
    /// Creates an empty tally.
    #[must_use]
    pub const fn new() -> Self {
        Self { low: 0, high: Vec::new(), count: 0 }
    }

    /// Returns the tally of the voters that `count`.
    #[doc(hidden)]
    pub fn of(verifier: &Verifier, count: impl Fn(Sid) -> bool) -> Self {
        let mut tally = Self::new();
        verifier.voters().iter().filter(|sid| count(**sid)).for_each(|sid| _ = tally.add(verifier, *sid));
        tally
    }

    /// Adds server `sid` if it is a voter. Returns whether the tally changed.
    pub fn add(&mut self, verifier: &Verifier, sid: Sid) -> bool {
        let Some(i) = verifier.index(sid) else {
            plant!(verifier.mutants, ObserverAcksCount => self.count += 1);
            return false;
        };
        if self.bit(i) {
            plant!(verifier.mutants, DuplicateAcksCount => self.count += 1);
            return false;
        }
        if i < 64 {
            self.low |= 1 << i;
        } else {
            let word = i / 64 - 1;
            if self.high.len() <= word {
                self.high.resize(word + 1, 0);
            }
            self.high[word] |= 1 << (i % 64);
        }
        self.count += 1;
        true
    }

    /// Removes server `sid`.
    pub fn remove(&mut self, verifier: &Verifier, sid: Sid) {
        let Some(i) = verifier.index(sid).filter(|i| self.bit(*i)) else { return };
        if i < 64 {
            self.low &= !(1 << i);
        } else {
            self.high[i / 64 - 1] &= !(1 << (i % 64));
        }
        self.count -= 1;
    }

    /// Returns whether the tally contains server `sid`.
    #[must_use]
    pub fn contains(&self, verifier: &Verifier, sid: Sid) -> bool {
        verifier.index(sid).is_some_and(|i| self.bit(i))
    }

    /// Returns the number of voters in the tally.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.count
    }

    /// Returns whether the tally contains no voters.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns whether the tally is a quorum. `verifier` must be the one that it was built with.
    #[must_use]
    pub fn is_quorum(&self, verifier: &Verifier) -> bool {
        if let Some(both) = verifier.joint() {
            return both.iter().all(|one| self.under(verifier, one).is_quorum(one));
        }
        plant!(verifier.mutants, GroupsAndWeightsIgnored => return self.count >= verifier.majority());
        let Some(groups) = &verifier.groups else {
            plant!(verifier.mutants, HalfOfTheVotersIsAQuorum => return self.count >= verifier.voters.len() / 2);
            return self.count >= verifier.majority();
        };
        let mut have = alloc::vec![0_i64; groups.weight.len()];
        for (i, member) in groups.member.iter().enumerate() {
            if let Some((group, weight)) = member
                && self.bit(i)
            {
                have[*group] = i64::saturating_add(have[*group], *weight);
            }
        }
        let live = groups.weight.iter().filter(|w| **w > 0).count();
        let won = have.iter().zip(&groups.weight).filter(|(have, all)| **all > 0 && **have > **all / 2).count();
        won > live / 2
    }

    fn bit(&self, i: usize) -> bool {
        if i < 64 { self.low >> i & 1 == 1 } else { self.high.get(i / 64 - 1).is_some_and(|w| w >> (i % 64) & 1 == 1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Member, MemberKind};

    fn ensemble(groups: &[(i64, Option<i64>, i64)]) -> Ensemble {
        let members = groups
            .iter()
            .map(|(sid, group, weight)| Member {
                sid: Sid(*sid),
                quorum: "h:1".into(),
                election: "h:2".into(),
                client: None,
                secure_client: None,
                alternates: Vec::new(),
                kind: MemberKind::Participant,
                weight: *weight,
                group: *group,
            })
            .collect();
        Ensemble { members, version: 0 }
    }

    fn quorum(v: &Verifier, sids: &[i64]) -> bool {
        let mut t = Tally::new();
        sids.iter().for_each(|s| {
            t.add(v, Sid(*s));
        });
        t.is_quorum(v)
    }

    #[test]
    fn majority_counts_each_voter_once() {
        let v = Verifier::new(&ensemble(&[(1, None, 1), (2, None, 1), (3, None, 1)]), Mutants::default());
        assert!(!quorum(&v, &[1, 1, 1]));
        assert!(!quorum(&v, &[1, 9]));
        assert!(quorum(&v, &[1, 3]));
    }

    #[test]
    fn majority_of_more_than_64_voters() {
        let all: Vec<_> = (1..=201).map(|i| (i, None, 1)).collect();
        let v = Verifier::new(&ensemble(&all), Mutants::default());
        assert!(!quorum(&v, &(1..=100).collect::<Vec<_>>()));
        assert!(quorum(&v, &(101..=201).collect::<Vec<_>>()));
    }

    #[test]
    fn hierarchical_quorum_needs_most_weight_in_most_groups() {
        let e = ensemble(&[
            (1, Some(1), 1),
            (2, Some(1), 1),
            (3, Some(1), 1),
            (4, Some(2), 1),
            (5, Some(2), 1),
            (6, Some(2), 1),
            (7, Some(3), 0),
        ]);
        let v = Verifier::new(&e, Mutants::default());
        assert!(!quorum(&v, &[1, 2, 4]));
        assert!(quorum(&v, &[1, 2, 4, 5]));
        assert!(!quorum(&v, &[1, 2, 3, 7]));
        assert_eq!(v.weight(Sid(7)), 0);
    }
}
