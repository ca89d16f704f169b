//! The rules of elections. They compare what a server does with the votes that were sent (`ballots`), and with those
//! that it has received (`reports`). None predicts the server's steps, so they share no mistake of design with `core`.

mod ballots;
mod reports;

use super::{Rulebook, Step, rules};
use crate::check::trigger::{Exception, Exceptions};
use crate::world::World;
use ballots::Ballots;
use reports::Reports;

rules! { P2 Election;
    VoteWasStated "vote-was-stated" "a vote for another server has a history that this candidate has stated itself",
    VoteCoversOwn "vote-covers-own-history" "a voter supports only a candidate with at least its own epoch and zxid",
    VoteNeverWorse "vote-never-worse" "within a round, a voter never changes to a candidate with an older history",
    DamagedAbstains "damaged-is-no-candidate" "a damaged server never states a history for itself",
    LeaderHasQuorum "winner-has-quorum" "a server wins only if a quorum has sent a vote for it in one round of this election",
    PreVoteHasContact "pre-vote-has-contact" "a pre-vote succeeds only if a quorum was heard within its timeout",
    CandidateHasWeight "candidate-has-weight" "no server votes for a voter of weight 0, unless a proposal may give it one",
    PreVoteQuorum "pre-vote-quorum" "a pre-vote succeeds only if a quorum has given the leader up within its timeout",
    Join "join-leader" "a LOOKING server joins a leader that a quorum, with that leader, has reported to it",
    Abandoned "abandoned-leader" "a leader without learners steps down within two ticks if a quorum is LOOKING",
    NewerConfiguration "announced-configuration" "a configuration from a vote is activated only once it has arrived twice",
}

/// The largest ensemble that these rules apply to. They count all votes again for each notification.
const MAX_SERVERS: usize = 32;

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {
    ballots: Ballots,
    reports: Vec<Reports>,
}

impl Monitor {
    pub(super) fn new(servers: usize) -> Self {
        Self { ballots: Ballots::new(servers), reports: (0..servers).map(|_| Reports::default()).collect() }
    }

    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        n: usize,
        step: &Step<'_>,
        exceptions: &Exceptions,
        rulebook: &mut Rulebook,
    ) {
        if self.reports.len() <= MAX_SERVERS {
            let is_trusted = || !exceptions.allow(Exception::CorruptVotes, world.relaxations.bytes_corrupted);
            self.ballots.observe(world, n, step, is_trusted, rulebook);
            self.reports[n].observe(world, n, step, is_trusted, rulebook);
        }
    }
}
