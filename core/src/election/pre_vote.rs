//! The pre-vote: a server leaves a silent leader only when a quorum has given that leader up (docs/failover.md).
//!
//! A learner first asks only its leader, because TCP may keep the quorum connection silent long after the network is
//! back. Without an answer it repeats its suspicion to every voter, and each answers with its state. A voter agrees if
//! it suspects the same leader, is LOOKING, or has a later leader. Safety rests on epochs, so a wrong result costs only
//! an election.

use serde::{Deserialize, Serialize};

use super::Election;
use super::by_sid::BySid;
use super::links::{Ctx, ReceivedNotification};
use crate::event::{Event, Outbox};
use crate::ids::{Millis, Now, Sid, Zxid};
use crate::message::VoterState;
use crate::mutant::plant;
use crate::quorum::{Tally, Verifier};
use crate::suspicion::{Suspicion, heartbeat_interval};
use crate::wire::notification::PreVote;

/// What the voters have said last, each with the time of its arrival.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PreVotes {
    suspects: BySid<(Millis, PreVote)>,
    states: BySid<(Millis, ReceivedNotification)>,
    /// Whether any of that has arrived since the last count.
    has_news: bool,
    /// The latest pre-vote in which a leader has named itself, until it is taken.
    question: Option<PreVote>,
    /// When this server last sent its own pre-vote.
    sent_ms: Option<Millis>,
}

/// Returns whether the sender of `n` can vote and no longer follows the suspected leader.
fn has_left(n: &ReceivedNotification, suspicion: &Suspicion) -> bool {
    match n.state {
        VoterState::Looking => n.vote.zxid != Zxid::NONE,
        VoterState::Following | VoterState::Leading => {
            (n.vote.epoch, n.vote.leader != suspicion.leader) > (suspicion.epoch, false)
        }
        VoterState::Observing => false,
    }
}

impl Election {
    /// Records the state that a server has reported.
    pub(super) fn note_state(&mut self, now: Now, n: &ReceivedNotification) {
        if self.fle.is_fast && self.fle.quorums().is_voter(n.sid) {
            self.pre_votes.states.insert(n.sid, (now.mono_ms, *n));
            self.pre_votes.has_news = true;
        }
    }

    /// Records and answers the pre-votes that have arrived.
    pub(super) fn answer_pre_votes(&mut self, now: Now, out: &mut Outbox) {
        for (sid, pre_vote) in self.links.take_pre_votes() {
            if self.fle.quorums().is_voter(sid) {
                self.pre_votes.suspects.insert(sid, (now.mono_ms, pre_vote));
                self.pre_votes.has_news = true;
            }
            if pre_vote.leader == sid {
                // A leader that asks may hear nothing, so an election need not wait for its vote.
                self.fle.silent_leader = Some(sid);
                self.pre_votes.question = Some(pre_vote);
            }
            self.links.send(sid, &mut Ctx { now, own: self.fle.announcement(), out });
        }
    }

    /// Returns the latest pre-vote in which a leader has asked whether it still has a quorum, once.
    pub(crate) const fn take_question(&mut self) -> Option<PreVote> {
        self.pre_votes.question.take()
    }

    /// Returns when this server must next repeat its suspicion.
    fn next_pre_vote(&self, suspicion: &Suspicion) -> Millis {
        let sent_ms = self.pre_votes.sent_ms.filter(|sent_ms| *sent_ms >= suspicion.since);
        sent_ms.map_or(suspicion.since, |sent_ms| sent_ms + heartbeat_interval(suspicion.timeout_ms))
    }

    /// Returns when [`Election::pre_vote`] must next be called.
    pub(crate) fn pre_vote_deadline(&self, suspicion: &Suspicion) -> Millis {
        if self.pre_votes.has_news { suspicion.since } else { self.next_pre_vote(suspicion) }
    }

    /// Sends this server's pre-vote if it is due. Returns whether a quorum agrees, which then need not wait for the
    /// leader's vote.
    pub(crate) fn pre_vote(&mut self, now: Now, suspicion: &Suspicion, quorums: &Verifier, out: &mut Outbox) -> bool {
        let Suspicion { leader, epoch, since, timeout_ms } = *suspicion;
        let own = PreVote { leader, epoch };
        // A leader waits too, because a follower that has only asked it has not given it up.
        let has_waited = now.mono_ms >= since + heartbeat_interval(timeout_ms);
        plant!(quorums.mutants(), PreVoteDoesNotWait => let has_waited = true);
        let asks_all = has_waited || leader == self.fle.me();
        if self.next_pre_vote(suspicion) <= now.mono_ms {
            self.pre_votes.sent_ms = Some(now.mono_ms);
            out.event(Event::PreVote { leader, epoch, timeout_ms, suspected_ms: now.mono_ms - since });
            self.links.send_pre_vote(suspicion, asks_all, &mut Ctx { now, own: self.fle.announcement(), out });
        }
        self.pre_votes.has_news = false;
        if !has_waited {
            return false;
        }
        let oldest = now.mono_ms - timeout_ms / 2;
        plant!(quorums.mutants(), StalePreVoteCounts => let oldest = Millis::MIN);
        let PreVotes { suspects, states, .. } = &self.pre_votes;
        let suspects = suspects.iter().filter(|(_, (at, theirs))| *at >= oldest && *theirs == own).map(|(sid, _)| sid);
        let left = states.iter().filter(|(_, (at, n))| *at >= oldest && has_left(n, suspicion)).map(|(sid, _)| sid);
        let mut agreeing = Tally::new();
        // A leader's pre-vote only asks. Followers that suspect it may yet stay, so it waits until they have left.
        let counts = |sid: &Sid| *sid != leader && self.fle.me() != leader;
        for sid in suspects.chain([self.fle.me()]).filter(counts).chain(left) {
            agreeing.add(quorums, sid);
        }
        let is_won = agreeing.is_quorum(quorums);
        plant!(quorums.mutants(), LoneSuspectLeaves => let is_won = is_won || leader != self.fle.me());
        if is_won {
            self.fle.silent_leader = Some(leader);
            out.event(Event::PreVoteWon(leader));
        }
        is_won
    }

    /// Returns the voters that have reported following the suspected leader, or being it, since the suspicion began.
    pub(crate) fn loyal_voters(&self, suspicion: Suspicion) -> impl Iterator<Item = Sid> {
        let follows = move |n: &ReceivedNotification| {
            let state = if n.sid == suspicion.leader { VoterState::Leading } else { VoterState::Following };
            (n.state, n.vote.leader, n.vote.epoch) == (state, suspicion.leader, suspicion.epoch)
        };
        self.pre_votes
            .states
            .iter()
            .filter(move |(_, (at, n))| *at >= suspicion.since && follows(n))
            .map(|(sid, _)| sid)
    }
}
