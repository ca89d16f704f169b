//! When a voter without data counts.
//!
//! Such a voter is either new, or has lost a disk on which it acknowledged transactions and epochs. It cannot tell
//! which. So it counts only while nothing suggests that the ensemble has had data, or when every voter takes part and
//! every quorum has one that still knows its history. The election and the leader's discovery phase both ask a [`Census`].

use serde::{Deserialize, Serialize};

use crate::event::Health;
use crate::ids::{Epoch, Zxid};

/// What a server knows about the beginning of its ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) enum Founding {
    /// Server lines do not tell a first start from lost disks.
    #[default]
    Unknown,
    /// With `--join`: the ensemble has been founded, and has had no leader yet.
    Pending,
    /// With `--join`: the ensemble has had a leader.
    Complete,
}

/// The data of an elected leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LeaderData {
    pub(crate) health: Health,
    /// Its current epoch.
    pub(crate) epoch: Epoch,
    /// Its last zxid.
    pub(crate) zxid: Zxid,
    /// Whether that transaction is an ensemble's, and not that of a standalone server or a restore.
    pub(crate) was_shared: bool,
}

/// Returns whether a history, given by its current epoch and last zxid, has all of a damaged log with this `end`. Epochs
/// without a transaction add nothing to it. A negative one is that of a candidate that has withdrawn.
pub(crate) fn reaches(history: (Epoch, Zxid), end: (Epoch, Zxid)) -> bool {
    history >= end || (history.0 >= 0 && history.1 == end.1)
}

/// What a server has found out about the data of the voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Census {
    founding: Founding,
    /// Whether any voter has ever reported data to this process.
    has_seen_data: bool,
    /// Whether every voter has taken part in the current election.
    is_complete: bool,
    /// Whether, at the end of the election, a voter had voted for a server with transactions.
    has_seen_transactions: bool,
    /// Whether, at the end of the election, every voter had reported that it has no history.
    is_blank: bool,
}

impl Census {
    pub(crate) const fn set_founding(&mut self, founding: Founding) {
        self.founding = founding;
    }

    /// Starts the count of a new election. Data that an earlier one has revealed is remembered.
    pub(crate) const fn restart(&mut self, is_everyone_present: bool) {
        self.is_complete = is_everyone_present;
    }

    /// Records the report of a voter, and whether all voters have reported now.
    pub(crate) const fn record(&mut self, has_data: bool, is_everyone_present: bool) {
        self.has_seen_data |= has_data;
        self.is_complete |= is_everyone_present;
    }

    /// Returns the census with which the winner of the election leads.
    pub(crate) const fn concluded(self, is_blank: bool, has_seen_transactions: bool) -> Self {
        Self { is_blank, has_seen_transactions, ..self }
    }

    /// Returns whether an empty voter may be one that has lost its data.
    pub(crate) fn suspects_loss(&self) -> bool {
        self.has_seen_data || self.founding != Founding::Unknown
    }

    /// Returns whether an empty server may vote.
    pub(crate) fn lets_empty_server_vote(&self) -> bool {
        self.is_complete || !self.suspects_loss()
    }

    /// Returns whether an empty server may lead, and so begin a history.
    pub(crate) fn lets_history_begin(&self) -> bool {
        self.founding != Founding::Complete
    }

    /// Returns whether the leader has no history, or no voter has one.
    fn is_first_start(&self, leader: LeaderData) -> bool {
        leader.zxid <= Zxid::ZERO && (self.is_blank || (leader.epoch, leader.zxid) == (0, Zxid::ZERO))
    }

    /// Returns whether the leader counts in the quorum that starts its epoch.
    pub(crate) fn counts_leader(&self, leader: LeaderData) -> bool {
        leader.health == Health::Intact || self.is_first_start(leader)
    }

    /// Returns whether empty voters count in that quorum. Until the leader has a transaction, any epoch is treated as
    /// the first, unless another voter has one: the leader may have missed them all, and the empty voters lost them.
    pub(crate) fn counts_empty_voters(&self, leader: LeaderData) -> bool {
        let may_be_first = self.founding == Founding::Unknown && !self.has_seen_transactions;
        may_be_first && leader.zxid <= Zxid::ZERO && self.counts_leader(leader)
    }

    /// Returns whether voters that are empty now may have acknowledged writes which the leader lacks.
    pub(crate) fn may_lack_writes(&self, leader: LeaderData) -> bool {
        leader.was_shared || self.founding == Founding::Complete
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const VOTERS: u32 = 5;

    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    enum Voter {
        Down,
        Empty,
        /// It has followed a leader, but has no transaction.
        Synced,
        Full,
    }

    /// Calls `check` with the census and the leader of every election among five voters, which server 1 wins.
    fn each_election(check: impl Fn(Founding, &[Voter], Census, LeaderData)) {
        let states = [Voter::Down, Voter::Empty, Voter::Synced, Voter::Full];
        for number in 0..4_usize.pow(VOTERS) {
            let voters: Vec<Voter> = (0..VOTERS).map(|n| states[number >> (2 * n) & 3]).collect();
            let (health, epoch, zxid) = match voters[0] {
                Voter::Down => continue,
                Voter::Empty => (Health::Empty, 0, Zxid::ZERO),
                Voter::Synced => (Health::Intact, 1, Zxid::ZERO),
                Voter::Full => (Health::Intact, 1, Zxid::new(1, 1)),
            };
            for founding in [Founding::Unknown, Founding::Pending, Founding::Complete] {
                let mut census = Census::default();
                census.set_founding(founding);
                census.restart(false);
                for (n, voter) in voters.iter().enumerate().skip(1).filter(|(_, voter)| **voter != Voter::Down) {
                    census.record(*voter == Voter::Full, n + 1 == voters.len() && !voters.contains(&Voter::Down));
                }
                let is_blank = !voters.contains(&Voter::Down) && !voters.contains(&Voter::Full);
                let census = census.concluded(is_blank, voters[1..].contains(&Voter::Full));
                check(founding, &voters, census, LeaderData { health, epoch, zxid, was_shared: zxid > Zxid::ZERO });
            }
        }
    }

    #[test]
    fn empty_voters_never_stand_in_for_an_absent_one_that_may_have_data() {
        each_election(|founding, voters, census, leader| {
            if voters.contains(&Voter::Down) && (founding != Founding::Unknown || voters.contains(&Voter::Full)) {
                assert!(!census.counts_empty_voters(leader), "{founding:?} {voters:?}");
                assert!(voters[0] != Voter::Empty || !census.lets_empty_server_vote(), "{founding:?} {voters:?}");
            }
        });
    }

    #[test]
    fn all_voters_together_can_always_elect() {
        each_election(|founding, voters, census, _| {
            assert!(voters.contains(&Voter::Down) || census.lets_empty_server_vote(), "{founding:?} {voters:?}");
        });
    }

    #[test]
    fn a_majority_can_make_the_first_start_with_server_lines() {
        each_election(|founding, voters, census, leader| {
            if founding == Founding::Unknown && !voters.contains(&Voter::Full) {
                assert!(census.lets_empty_server_vote() && census.lets_history_begin(), "{voters:?}");
                assert!(census.counts_leader(leader) && census.counts_empty_voters(leader), "{voters:?}");
            }
        });
    }

    #[test]
    fn an_ensemble_that_has_had_a_leader_does_not_begin_again() {
        each_election(|founding, voters, census, leader| {
            if founding == Founding::Complete {
                assert!(!census.lets_history_begin() && census.may_lack_writes(leader), "{voters:?}");
            }
        });
    }
}
