//! Determines which sets of voters form a quorum (docs/protocol/quorum.md 11). It is independent of the implementation
//! in `core`, which it is used to check.

use std::sync::Arc;

use quorate_core::Peer;
use quorate_core::config::{Configuration, Ensemble};
use quorate_core::election::Election;
use quorate_core::ids::Sid;

use crate::spec::Topology;

/// The groups of voters and their weights. A majority quorum is a single group in which every voter has weight 1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Quorum {
    /// The members of each group, as zero-based server index and weight.
    groups: Vec<Vec<(usize, u64)>>,
}

impl Quorum {
    pub(crate) fn of(topology: &Topology) -> Self {
        let member = |name: &str| {
            let n = name.trim().strip_prefix('s')?.parse::<usize>().ok()?.checked_sub(1)?;
            Some((n, topology.weights.get(name.trim()).copied().unwrap_or(1)))
        };
        let groups = topology.groups.iter().map(|names| names.split(',').filter_map(member).collect());
        let groups: Vec<Vec<(usize, u64)>> = groups.collect();
        if groups.is_empty() { Self::plain(topology.voters as usize) } else { Self { groups } }
    }

    /// Parses the quorum from the text of a configuration.
    pub(crate) fn of_members(text: &str) -> Self {
        let entries = |prefix: &'static str| text.lines().filter_map(move |l| l.strip_prefix(prefix)?.split_once('='));
        let voter = |id: &str| {
            entries("server.").find(|(sid, line)| *sid == id && line.contains(":participant"))?;
            let weight = entries("weight.").find(|(sid, _)| *sid == id).map_or(Some(1), |(_, w)| w.parse().ok())?;
            Some((id.parse::<usize>().ok()?.checked_sub(1)?, weight))
        };
        let mut groups: Vec<Vec<_>> =
            entries("group.").map(|(_, ids)| ids.split(':').filter_map(voter).collect()).collect();
        if groups.is_empty() {
            groups.push(entries("server.").filter_map(|(id, _)| voter(id)).collect());
        }
        Self { groups }
    }

    /// Returns a simple majority quorum over the first `voters` servers.
    pub(crate) fn plain(voters: usize) -> Self {
        Self { groups: vec![(0..voters).map(|n| (n, 1)).collect()] }
    }

    /// Returns the zero-based indexes of the voters.
    pub(crate) fn voters(&self) -> impl Iterator<Item = usize> {
        self.groups.iter().flatten().map(|(index, _)| *index)
    }

    /// Returns the quorum size for a simple majority, or `None` if groups or weights apply.
    pub(crate) fn majority_size(&self) -> Option<usize> {
        let [all] = self.groups.as_slice() else { return None };
        all.iter().all(|(_, weight)| *weight == 1).then(|| all.len() / 2 + 1)
    }

    /// Returns whether the servers selected by the predicate form a quorum: more than half of the weight in more than
    /// half of the groups with non-zero weight.
    pub(crate) fn is_quorum(&self, includes: impl Fn(usize) -> bool) -> bool {
        let (mut counted, mut won) = (0, 0);
        for group in &self.groups {
            let all: u64 = group.iter().map(|(_, weight)| weight).sum();
            let theirs: u64 = group.iter().filter(|(n, _)| includes(*n)).map(|(_, weight)| weight).sum();
            counted += usize::from(all > 0);
            won += usize::from(theirs * 2 > all);
        }
        won * 2 > counted
    }

    /// Returns a voter's zero-based group index and its weight.
    pub(crate) fn group_and_weight(&self, node: usize) -> Option<(usize, u64)> {
        let found = |group: &Vec<(usize, u64)>| group.iter().find(|(n, _)| *n == node).map(|(_, weight)| *weight);
        self.groups.iter().enumerate().find_map(|(g, group)| Some((g, found(group)?)))
    }

    /// Greedily selects, from all voters in the given order, a set without which the others still form a quorum.
    pub(crate) fn tolerable_failures(&self, order: &[usize]) -> Vec<usize> {
        if let Some(majority_size) = self.majority_size() {
            return order[..order.len().saturating_sub(majority_size)].to_vec();
        }
        let mut missed = Vec::new();
        let mut present = vec![true; order.len()];
        for n in order {
            present[*n] = false;
            if self.is_quorum(|n| present[n]) {
                missed.push(*n);
            } else {
                present[*n] = true;
            }
        }
        missed
    }

    /// Returns the length of the shortest prefix of `order` that forms a quorum.
    pub(crate) fn quorum_prefix_len(&self, order: &[usize]) -> usize {
        if let Some(majority_size) = self.majority_size() {
            return majority_size.min(order.len());
        }
        let mut present = vec![false; order.len()];
        let decide = |n: &usize| {
            present[*n] = true;
            self.is_quorum(|n| present[n])
        };
        order.iter().position(decide).map_or(order.len(), |last| last + 1)
    }
}

/// Returns the weight of server `sid` in a configuration. It is 0 for a non-voter.
pub(crate) fn weight_in(members: &Ensemble, sid: Sid) -> i64 {
    let Some(voter) = members.voters().find(|m| m.sid == sid) else { return 0 };
    match voter.group {
        Some(_) => voter.weight,
        None => i64::from(members.voters().all(|m| m.group.is_none())),
    }
}

/// Returns whether the servers selected by the predicate form a quorum of a configuration.
pub(crate) fn is_quorum_of(members: &Ensemble, includes: impl Fn(Sid) -> bool) -> bool {
    if members.voters().all(|m| m.group.is_none()) {
        return members.voters().filter(|m| includes(m.sid)).count() * 2 > members.voters().count();
    }
    let (mut counted, mut won) = (0, 0);
    for first in members.voters().filter(|m| m.group.is_some()) {
        let group = || members.voters().filter(|m| m.group == first.group);
        let all: i128 = group().map(|m| i128::from(m.weight)).sum();
        if all > 0 && group().next().is_some_and(|m| m.sid == first.sid) {
            let theirs: i128 = group().filter(|m| includes(m.sid)).map(|m| i128::from(m.weight)).sum();
            counted += 1;
            won += usize::from(theirs * 2 > all);
        }
    }
    won * 2 > counted
}

/// The configurations that decide together: the active one, and during a reconfiguration the proposed one.
#[derive(Clone, Debug)]
pub(crate) struct Electorate {
    pub(crate) active: Arc<Configuration>,
    pub(crate) proposed: Option<Arc<Configuration>>,
}

impl Electorate {
    /// Returns the configurations with which `peer` has started an election in its last input, while `active` was
    /// active. It may have applied the proposed one later in that input.
    pub(crate) fn at_election(active: &Arc<Configuration>, peer: &Peer) -> Self {
        let applied = peer.config().ensemble.as_ref().filter(|newest| newest.version > active.version);
        Self { active: active.clone(), proposed: applied.or(peer.election().and_then(Election::proposed)).cloned() }
    }

    fn both(&self) -> impl Iterator<Item = &Arc<Configuration>> {
        std::iter::once(&self.active).chain(&self.proposed)
    }

    pub(crate) fn is_voter(&self, sid: Sid) -> bool {
        self.both().any(|members| members.is_voter(sid))
    }

    pub(crate) fn is_quorum(&self, includes: impl Fn(Sid) -> bool) -> bool {
        self.both().all(|members| is_quorum_of(members, &includes))
    }
}

/// Returns the version in the last line of a configuration text, or 0 if there is none.
pub(crate) fn version_of(text: &[u8]) -> i64 {
    let digits = text.rsplit(|byte| *byte == b'\n').next().and_then(|line| line.strip_prefix(b"version="));
    digits.and_then(|digits| i64::from_str_radix(std::str::from_utf8(digits).ok()?.trim(), 16).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(list: &[&str], weights: &[(&str, u64)]) -> Quorum {
        let groups = list.iter().map(|s| (*s).to_owned()).collect();
        let weights = weights.iter().map(|(s, w)| ((*s).to_owned(), *w)).collect();
        Quorum::of(&Topology { voters: 9, groups, weights, ..Topology::default() })
    }
    fn forms_quorum(q: &Quorum, these: &[usize]) -> bool {
        q.is_quorum(|n| these.contains(&(n + 1)))
    }

    #[test]
    fn simple_majority_applies_without_groups() {
        let q = groups(&[], &[]);
        assert_eq!(q.majority_size(), Some(5));
        assert!(forms_quorum(&q, &[1, 2, 3, 4, 9]) && !forms_quorum(&q, &[1, 2, 3, 4]));
        assert_eq!(Quorum::plain(4).tolerable_failures(&[3, 2, 1, 0]), [3]);
        assert_eq!(
            (Quorum::plain(4).quorum_prefix_len(&[3, 2, 1, 0]), Quorum::plain(5).quorum_prefix_len(&[3, 2, 1, 0, 4])),
            (3, 3)
        );
    }

    #[test]
    fn quorum_needs_majority_of_groups() {
        let q = groups(&["s1,s2,s3", "s4,s5,s6", "s7,s8,s9"], &[]);
        assert_eq!((q.majority_size(), q.group_and_weight(4)), (None, Some((1, 1))));
        assert!(forms_quorum(&q, &[1, 2, 4, 5]), "a quorum with fewer than half of the voters");
        assert!(!forms_quorum(&q, &[1, 2, 3, 4, 7]), "no quorum despite more than half of the voters");
        assert_eq!(
            q.tolerable_failures(&[0, 1, 2, 3, 4, 6, 5, 7, 8]),
            [0, 1, 2, 3, 6],
            "one whole group and one voter of each other group"
        );
        assert_eq!(q.quorum_prefix_len(&[0, 3, 6, 1, 2, 4, 5, 7, 8]), 6);
    }

    #[test]
    fn zero_weights_do_not_count() {
        let q = groups(&["s1,s2", "s3,s4,s5"], &[("s1", 0), ("s3", 3)]);
        assert!(forms_quorum(&q, &[2, 3]) && !forms_quorum(&q, &[1, 3, 4, 5]) && !forms_quorum(&q, &[2, 4, 5]));
        let q = groups(&["s1,s2,s3", "s4"], &[("s4", 0)]);
        assert!(forms_quorum(&q, &[1, 2]), "a group with zero weight is ignored");
        assert!(!forms_quorum(&groups(&["s1,s2", "s3,s4"], &[]), &[1, 2]), "half of the groups is not more than half");
    }
}
