//! Whether another server is of this one's ensemble (docs/membership.md#servers-of-another-ensemble).
//!
//! Addresses and ids are reused, and the versions of two ensembles' configurations say nothing about each other.

use serde::{Deserialize, Serialize};

use super::{EnsembleId, Identity};

/// What a server says about its ensemble, in elections and in probes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) id: Option<EnsembleId>,
    /// Whether the server has `--join`, and its identity [is chosen](Identity::is_chosen).
    pub(crate) is_chosen: bool,
    /// Whether the server has a history to lose.
    pub(crate) has_history: bool,
}

/// What another server's latest notification shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub(crate) has_leader: bool,
    /// Whether its members have no address in common with this server's.
    pub(crate) is_apart: bool,
    /// Whether that is new, and was seen at a remembered address.
    pub(crate) is_unexpected: bool,
    pub(crate) has_older_members: bool,
}

/// What a server may take from another, from the most to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Relation {
    /// Both have the same identity.
    Kin,
    /// The other server cannot greet, or this one has no identity to compare. It is trusted as ZooKeeper trusts it.
    Unknown,
    /// It has no identity. Its votes count, but not its members.
    Nameless,
    /// It has another identity, and is treated in the same way. Servers of one ensemble can derive different identities,
    /// and must still elect. The leader's check of the lineage then decides.
    Unproven,
    /// It counts as absent.
    Foreign,
}

impl Greeting {
    pub(crate) fn new(identity: Option<Identity>, has_history: bool) -> Self {
        Self { id: identity.map(|it| it.id), is_chosen: identity.is_some_and(Identity::is_chosen), has_history }
    }

    /// Returns the relation to a server with the greeting `theirs`.
    pub(crate) fn relation(self, theirs: Option<Self>, seen: Sighting) -> Relation {
        let is_elsewhere = (seen.has_leader && seen.is_apart) || seen.is_unexpected;
        let (Some(own), Some(theirs)) = (self.id, theirs) else {
            // Newer members may be this server's own, after a reconfiguration that has replaced every address.
            let is_foreign = seen.is_unexpected || (self.id.is_some() && is_elsewhere && seen.has_older_members);
            return if is_foreign { Relation::Foreign } else { Relation::Unknown };
        };
        // An unused volume of another ensemble has nothing to lose, so it may join, and be joined.
        let would_conflict = self.has_history && (theirs.has_history || seen.has_leader);
        match theirs.id {
            Some(id) if id == own => Relation::Kin,
            _ if is_elsewhere => Relation::Foreign,
            Some(_) if self.is_chosen && theirs.is_chosen && would_conflict => Relation::Foreign,
            Some(_) => Relation::Unproven,
            None => Relation::Nameless,
        }
    }
}

impl Relation {
    /// Returns whether a newer list of members from the other server replaces this one's.
    pub(crate) fn gives_members(self) -> bool {
        self <= Self::Unknown
    }

    /// Returns whether the other server names another ensemble.
    pub(crate) fn is_other(self) -> bool {
        self >= Self::Unproven
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greetings() -> impl Iterator<Item = Greeting> + Clone {
        let id = |n: i64| (n > 0).then(|| EnsembleId::from_bits(n));
        (0..12).map(move |n| Greeting { id: id(n / 4), is_chosen: n & 1 > 0, has_history: n & 2 > 0 })
    }

    fn sightings() -> impl Iterator<Item = Sighting> {
        (0..8).map(|n| Sighting {
            has_leader: n & 1 > 0,
            is_apart: n & 2 > 0,
            has_older_members: n & 4 > 0,
            is_unexpected: false,
        })
    }

    #[test]
    fn only_proof_makes_a_server_foreign_and_only_kin_that_greets_changes_known_members() {
        for (mine, theirs) in greetings().flat_map(|mine| greetings().map(move |theirs| (mine, theirs))) {
            for seen in sightings() {
                let (relation, case) = (mine.relation(Some(theirs), seen), (mine, theirs, seen));
                assert_eq!(relation.gives_members(), mine.id.is_none() || mine.id == theirs.id, "{case:?}");
                let differs = mine.id.zip(theirs.id).is_some_and(|(own, other)| own != other);
                assert!(!differs || relation.is_other(), "{case:?}");
                let is_elsewhere = seen.has_leader && seen.is_apart && !relation.gives_members();
                let is_proven = differs && mine.is_chosen && theirs.is_chosen && mine.has_history;
                assert!(relation != Relation::Foreign || is_proven || is_elsewhere, "{case:?}");
                let may_follow = seen.has_leader && relation != Relation::Foreign;
                assert!(!(may_follow && (is_proven || is_elsewhere)), "{case:?}");
            }
            let ignores = |a: Greeting, b| a.relation(Some(b), Sighting::default()) == Relation::Foreign;
            assert_eq!(ignores(mine, theirs), ignores(theirs, mine), "one would wait for the other's vote");
        }
    }

    #[test]
    fn unexpected_server_at_a_remembered_address_counts_only_if_it_is_kin() {
        let seen = Sighting { is_apart: true, is_unexpected: true, ..Sighting::default() };
        for (mine, theirs) in greetings().flat_map(|mine| greetings().map(move |theirs| (mine, theirs))) {
            let is_kin = mine.id.is_some() && mine.id == theirs.id;
            assert_eq!(mine.relation(Some(theirs), seen), if is_kin { Relation::Kin } else { Relation::Foreign });
            assert_eq!(mine.relation(None, seen), Relation::Foreign);
        }
    }

    #[test]
    fn server_that_does_not_greet_is_trusted_unless_it_serves_elsewhere_with_older_members() {
        for (mine, seen) in greetings().flat_map(|mine| sightings().map(move |seen| (mine, seen))) {
            let is_foreign = mine.id.is_some() && seen.has_leader && seen.is_apart && seen.has_older_members;
            assert_eq!(mine.relation(None, seen), if is_foreign { Relation::Foreign } else { Relation::Unknown });
        }
    }
}
