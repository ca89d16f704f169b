//! Election rules for a *new voter*: a server that has a vote or a weight only in a proposed configuration
//! (docs/protocol/quorum.md 12).
//!
//! ZooKeeper voters cannot follow a new voter: they ignore it, or elect it and then lack its address. A new voter is
//! therefore the candidate of last resort. It votes for any server whose history is as recent as its own. If it is
//! ahead of them all, it first lets the others try without it, then stands as a candidate, and withdraws again if it is
//! not elected.

use serde::{Deserialize, Serialize};

use super::{FastLeaderElection, LatestVote, NO_CANDIDATE, Reaction};
use crate::election::links::ReceivedNotification;
use crate::ids::{Millis, Sid};
use crate::mutant::plant;
use crate::quorum::Tally;
use crate::wire::notification::{Vote, VoterState};

/// The number of minimum notification intervals for which a new voter lets the others try first. Their finalise wait
/// takes one.
const DEFER_INTERVALS: Millis = 3;
/// The number of maximum notification intervals for which a new voter stands as a candidate.
const CANDIDACY_INTERVALS: Millis = 10;

/// The candidacy of a new voter in the current election, with the time at which each state began.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Candidacy {
    HoldsBack,
    /// The new voter's history is newer than those of a quorum of the active voters.
    Ahead(Millis),
    Stands(Millis),
    /// The new voter has joined a leader that it did not vote for, and has not served clients since.
    Yielded,
}

impl FastLeaderElection {
    pub(super) fn is_new_voter(&self) -> bool {
        self.verifier.is_new(self.me) && self.looking() && self.can_vote()
    }

    /// Returns whether this server is a new voter that is not standing as a candidate.
    pub(super) fn holds_back(&self) -> bool {
        self.is_new_voter() && !matches!(self.candidacy, Candidacy::Stands(_))
    }

    fn has_votes_from_active_quorum(&self) -> bool {
        let active = self.verifier.active();
        Tally::of(active, |sid| self.seen.get(sid).is_some()).is_quorum(active)
    }

    /// Returns the vote for a new voter that this server carries over into the round that `n` starts. A server that
    /// missed the reconfiguration does not wait for the new voter. Without the carry-over, it would decide on this
    /// server's first vote, fail to join that leader, and start another round, forever.
    pub(super) fn carried_vote(&self, n: &ReceivedNotification) -> Option<Vote> {
        let candidate = self.vote.leader;
        // The candidate itself must have cast this vote in the round that is ending, so that a vote for a dead server
        // expires.
        let stands =
            |seen: &LatestVote| (seen.state, seen.round, seen.vote) == (VoterState::Looking, self.round, self.vote);
        let carries_over =
            self.verifier.is_new(candidate) && n.sid != candidate && self.seen.get(candidate).is_some_and(stands);
        plant!(self.mutants(), NewRoundForgetsNewVoter => return None);
        carries_over.then_some(self.vote)
    }

    /// Returns whether to join a new voter as leader on its followers' reports alone, because they form a quorum with
    /// this server.
    ///
    /// This server has missed the reconfiguration and never contacts that leader in an election, so both would wait
    /// forever. It joins only once per round, or two servers that follow a dead leader would keep convincing each
    /// other.
    pub(super) fn joins_on_follower_reports(&mut self, leader: Sid, round: i64) -> bool {
        if self.verifier.is_electable(leader) || self.joined_on_reports_in == Some(round) {
            return false;
        }
        let joins = self.completes_quorum_of(leader);
        if joins {
            self.joined_on_reports_in = Some(round);
        }
        joins
    }

    /// Handles a vote for a candidate that is not electable here. If that candidate is this server, it moves the voters
    /// to the next round.
    ///
    /// A joining server votes for itself until it learns that the active configuration lacks it. Voters that know it
    /// from a proposed configuration adopt that vote, and never return to a worse one within a round. If they need this
    /// server for a quorum, they would wait forever. Voters ignore a server without a candidate, so it then names
    /// itself, in a vote that loses to every other.
    pub(super) fn decline_candidacy(&mut self, now: Millis, n: &ReceivedNotification) -> Reaction {
        let is_nominated = n.vote.leader == self.me && n.state == VoterState::Looking && n.round >= self.round;
        if !is_nominated {
            return Reaction::Nothing;
        }
        if self.vote.leader == NO_CANDIDATE {
            self.vote.leader = self.me;
        }
        self.round = n.round.saturating_add(1);
        self.recount(now);
        Reaction::Broadcast
    }

    /// Sets the candidacy at the start of an election. If this server deferred last time and that leader failed, its
    /// history may be needed, so it stands at once.
    pub(super) fn begin_candidacy(&mut self, now: Millis) {
        let is_needed = self.candidacy == Candidacy::Yielded;
        plant!(self.mutants(), NewVoterNeverStands => let is_needed = false);
        self.candidacy = if is_needed { Candidacy::Stands(now) } else { Candidacy::HoldsBack };
    }

    /// Records whether this server has deferred to `leader`, the winner of the election.
    pub(super) fn end_candidacy(&mut self, leader: Sid) {
        if self.is_new_voter() && self.vote.leader == self.me && leader != self.me {
            self.candidacy = Candidacy::Yielded;
        }
    }

    /// Resets the candidacy when this server starts serving clients.
    pub(in crate::election) fn forget_candidacy(&mut self) {
        self.candidacy = Candidacy::HoldsBack;
    }

    /// Advances the candidacy timers. Called before notifications are resent.
    pub(super) fn review_candidacy(&mut self, now: Millis) {
        plant!(self.mutants(), NewVoterNeverStands => return);
        if !self.is_new_voter() || self.vote.leader != self.me {
            return;
        }
        self.candidacy = match self.candidacy {
            Candidacy::HoldsBack if self.has_votes_from_active_quorum() => Candidacy::Ahead(now),
            Candidacy::Ahead(since) if now - since >= DEFER_INTERVALS * self.min_interval => Candidacy::Stands(now),
            Candidacy::Stands(since)
                if now - since >= CANDIDACY_INTERVALS * self.max_interval && self.quorum_since.is_none() =>
            {
                Candidacy::HoldsBack
            }
            unchanged => unchanged,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Ensemble, Timing};
    use crate::election::OwnHistory;
    use crate::ids::Zxid;
    use crate::mutant::Mutants;
    use crate::quorum::Verifier;

    fn vote(sid: i64, counter: u32) -> Vote {
        Vote { leader: Sid(sid), zxid: Zxid::new(1, counter), epoch: 1 }
    }

    /// Returns new voter 3, with five transactions, after it has received the votes of servers 1 and 2, with `counter`
    /// each.
    fn new_voter_after_votes(counter: u32) -> FastLeaderElection {
        let [old, new] = ["server.1=a:1:2\nserver.2=b:1:2", "server.1=a:1:2\nserver.3=c:1:2\nserver.4=d:1:2"]
            .map(|text| Ensemble::read(text).expect("valid configuration"));
        let mut fle = FastLeaderElection::new(
            Sid(3),
            Verifier::new(&old, Mutants::default()).joined_with(&new),
            &Timing::default(),
        );
        fle.look(0, OwnHistory { zxid: Zxid::new(1, 5), epoch: 1, damaged: false, empty: false });
        for sid in [1, 2] {
            fle.on_notification(
                0,
                &ReceivedNotification {
                    sid: Sid(sid),
                    state: VoterState::Looking,
                    vote: vote(sid, counter),
                    round: 1,
                    version: 2,
                },
            );
        }
        fle
    }

    /// Passes the current notification of `from` to `to`, as [`crate::election::Election`] does.
    fn notify(servers: &mut [FastLeaderElection], from: usize, to: usize) {
        let said = servers[from].announcement();
        let n = ReceivedNotification {
            sid: servers[from].me,
            state: said.state,
            vote: said.vote,
            round: said.round,
            version: 2,
        };
        servers[to].align_round(&n);
        servers[to].on_notification(0, &n);
    }

    /// Returns voters 1 and 2, which vote for server 3, and that server, which now knows that it is not a voter.
    fn voters_and_nominated_joiner() -> [FastLeaderElection; 3] {
        let quorums = |count: usize| {
            let lines: alloc::vec::Vec<_> = (1..=count).map(|sid| alloc::format!("server.{sid}=h{sid}:1:2")).collect();
            Ensemble::read(&lines.join("\n")).expect("valid configuration")
        };
        let verifier = |count| Verifier::new(&quorums(count), Mutants::default());
        let own = OwnHistory { zxid: Zxid::new(1, 5), epoch: 1, damaged: false, empty: false };
        // Servers 1 and 2 know a proposal of five members. Server 3 has only its first file, which lists three.
        let joint = || verifier(2).joined_with(&quorums(5));
        let mut servers = [(1, joint()), (2, joint()), (3, verifier(3))]
            .map(|(sid, verifier)| FastLeaderElection::new(Sid(sid), verifier, &Timing::default()));
        servers.iter_mut().for_each(|server| _ = server.look(0, own));
        let in_transit = servers[1].clone();
        notify(&mut servers, 2, 0);
        notify(&mut servers, 2, 1);
        // Server 3 learns the active configuration, and then receives an older vote of server 2.
        servers[2].reconfigure(&verifier(2));
        servers[2].look(0, own);
        let mut delayed = [in_transit, servers[2].clone()];
        notify(&mut delayed, 0, 1);
        servers[2] = delayed[1].clone();
        assert_eq!(servers.each_ref().map(|server| server.vote.leader.0), [3, 3, 2]);
        servers
    }

    /// Returns the leaders that the two voters elect.
    fn finish_election(mut servers: [FastLeaderElection; 3]) -> [Option<Sid>; 2] {
        for _ in 0..3 {
            [(2, 0), (2, 1), (0, 1), (1, 0), (0, 2), (1, 2)]
                .into_iter()
                .for_each(|(from, to)| notify(&mut servers, from, to));
        }
        [0, 1].map(|n| servers[n].conclude(10_000, |_| false).map(|decision| decision.leader))
    }

    #[test]
    fn voters_elect_another_server_after_a_joiner_stops_voting_for_itself() {
        assert_eq!(finish_election(voters_and_nominated_joiner()), [Some(Sid(2)); 2]);
    }

    #[test]
    fn voters_elect_another_server_after_a_joiner_has_followed_unsuccessfully() {
        let mut servers = voters_and_nominated_joiner();
        let (vote, own) = (servers[2].vote, servers[2].own);
        servers[2].settle(VoterState::Following, vote);
        notify(&mut servers, 2, 0);
        notify(&mut servers, 2, 1);
        servers[2].look(0, own);
        assert_eq!(finish_election(servers), [Some(Sid(2)); 2]);
    }

    #[test]
    fn follower_reports_count_once_per_round() {
        let old = Ensemble::read("server.1=a:1:2\nserver.2=b:1:2").expect("valid configuration");
        let mut fle = FastLeaderElection::new(Sid(1), Verifier::new(&old, Mutants::default()), &Timing::default());
        let joins = [7, 7, 8].map(|round| {
            fle.look(0, OwnHistory { zxid: Zxid::new(1, 4), epoch: 1, damaged: false, empty: false });
            let report =
                ReceivedNotification { sid: Sid(2), state: VoterState::Following, vote: vote(3, 5), round, version: 2 };
            matches!(fle.on_vote(0, &report, true), Reaction::Join(_))
        });
        assert_eq!(joins, [true, false, true]);
    }

    #[test]
    fn tie_goes_to_existing_voter() {
        assert_eq!(new_voter_after_votes(5).announcement().vote, vote(2, 5));
    }

    #[test]
    fn new_voter_that_is_ahead_alternates_between_deferring_and_standing() {
        let (mut fle, mut announced) = (new_voter_after_votes(4), alloc::vec::Vec::new());
        for now in (0..20_000).step_by(100) {
            fle.resend_due(now);
            announced.push((fle.round(), fle.announcement().vote == vote(3, 5)));
        }
        announced.dedup();
        assert_eq!(announced, [(1, false), (1, true), (2, false), (2, true)]);
    }
}
