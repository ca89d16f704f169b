//! Rounds of PINGs, and which learner has echoed which.
//!
//! The echo of a PING proves that the learner still followed this leader when the PING was sent. A `sync`, a leader
//! transfer and confirmed contact all need that proof. Each remembers a round, and waits for echoes of it or of a later
//! one, as etcd's raft confirms reads.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::Leader;
use super::handler::{Handler, Stage};
use crate::event::Outbox;
use crate::ids::{LinkId, Millis, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::quorum::{Tally, Verifier};
use crate::wire::packet::kind;

/// PINGs that the leader sends at one time. A later round compares as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(super) struct Round {
    number: u64,
    pub(super) sent_ms: Millis,
    /// Whether the PINGs are heartbeats, which announce the timeout, measure the round trip and confirm contact.
    pub(super) is_heartbeat: bool,
}

impl Round {
    /// Moves on to the next round, and returns it.
    pub(super) const fn advance(&mut self, now: Millis, is_heartbeat: bool) -> Self {
        *self = Self { number: self.number + 1, sent_ms: now, is_heartbeat };
        *self
    }
}

/// The rounds of one learner. A PING carries no number, but echoes arrive in order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Echoes {
    /// The rounds that have no echo yet, oldest first.
    pub(super) awaited: VecDeque<Round>,
    newest: Option<Round>,
}

impl Handler {
    /// Queues the PING of a round. Learners do not echo those that they receive before UPTODATE.
    pub(super) fn send_round(&mut self, round: Round, last_proposed: Zxid, data: Option<&[u8]>, out: &mut Outbox) {
        self.send(out, kind::PING, last_proposed, data);
        if self.stage == Stage::Up {
            self.pings.0 += 1;
            self.echoes.awaited.push_back(round);
        }
    }

    /// Records an echo, and returns its round.
    pub(super) fn receive_echo(&mut self) -> Option<Round> {
        let round = self.echoes.awaited.pop_front()?;
        self.pings.1 += 1;
        Some(*self.echoes.newest.insert(round))
    }

    /// Returns the newest round that the learner has echoed.
    pub(super) const fn echoed(&self) -> Option<Round> {
        self.echoes.newest
    }

    /// Returns whether the learner was sent this round or a later one.
    pub(super) fn was_sent(&self, round: Round) -> bool {
        self.echoes.awaited.back().copied().or(self.echoed()) >= Some(round)
    }

    pub(super) fn check_rounds(&self) -> Checked {
        let Echoes { awaited, newest } = &self.echoes;
        invariant!(newest.iter().chain(awaited).is_sorted(), "a learner echoes the rounds in order");
        invariant!(self.stage == Stage::Up || awaited.is_empty(), "only a learner that is up to date echoes");
        invariant!(self.pings.0 == self.pings.1 + awaited.len() as u64, "each PING is echoed or awaited");
        Ok(())
    }
}

/// A learner that waits for a quorum to echo a round that was sent at `since_ms` or later.
pub(super) struct Wait {
    pub(super) link: LinkId,
    pub(super) since_ms: Millis,
    /// The learner's id, unless it is an observer.
    pub(super) follower: Option<Sid>,
}

/// The newest round that each follower has echoed, newest first.
pub(super) struct EchoedRounds(Vec<(Sid, Round)>);

impl EchoedRounds {
    /// Returns when the newest round that a quorum has echoed was sent, or `Millis::MIN`. The `present` servers need no
    /// echo, and count as of `now`.
    pub(super) fn by_quorum(&self, present: impl IntoIterator<Item = Sid>, now: Millis, verifier: &Verifier) -> Millis {
        let mut tally = Tally::new();
        let completes_quorum = |(sid, _): &(Sid, Millis)| {
            tally.add(verifier, *sid);
            tally.is_quorum(verifier)
        };
        let echoed = self.0.iter().map(|(sid, round)| (*sid, round.sent_ms));
        present.into_iter().map(|sid| (sid, now)).chain(echoed).find(completes_quorum).map_or(Millis::MIN, |(_, at)| at)
    }

    /// Keeps the waits for which [`Self::by_quorum`] has reached their time, with the leader and their follower present.
    /// One tally serves them all, because a tally for each would make a round of PINGs cubic in the voters.
    pub(super) fn retain_confirmed(&self, waits: &mut Vec<Wait>, leader: Sid, verifier: &Verifier) {
        let mut tally = Tally::new();
        tally.add(verifier, leader);
        let mut echoed = self.0.iter().peekable();
        waits.sort_unstable_by_key(|wait| Reverse(wait.since_ms));
        waits.retain(|wait| {
            while let Some((sid, _)) = echoed.next_if(|(_, round)| round.sent_ms >= wait.since_ms) {
                tally.add(verifier, *sid);
            }
            let added = wait.follower.filter(|sid| tally.add(verifier, *sid));
            let is_confirmed = tally.is_quorum(verifier);
            if let Some(sid) = added {
                tally.remove(verifier, sid);
            }
            is_confirmed
        });
    }
}

impl Leader {
    /// Returns the age of the oldest PING without an echo, in ms. Requests queue up with the echoes, and on a slow
    /// link they can fall behind by any time, although the learner is never silent.
    pub(crate) fn backlog_ms(&self, now: Millis) -> Millis {
        let awaited = self.handlers.values().filter_map(|h| h.echoes.awaited.front());
        awaited.map(|round| now - round.sent_ms).max().unwrap_or(0)
    }

    pub(super) fn echoed_rounds(&self) -> EchoedRounds {
        let followers = self.handlers.values().filter(|h| !h.observer);
        let mut rounds: Vec<(Sid, Round)> = followers.filter_map(|h| h.sid.zip(h.echoed())).collect();
        rounds.sort_unstable_by_key(|(_, round)| Reverse(*round));
        EchoedRounds(rounds)
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use quickcheck::{Gen, QuickCheck};

    use super::*;
    use crate::config::Ensemble;
    use crate::mutant::Mutants;

    const LEADER: Sid = Sid(1);
    const NOW: Millis = 3;

    /// Returns a majority, weighted groups, and a reconfiguration.
    fn verifiers() -> [Verifier; 3] {
        let ensemble = |sids: &[i64], groups: &str| {
            let members: String = sids.iter().map(|sid| format!("server.{sid}=h{sid}:1:2:participant\n")).collect();
            Ensemble::read(&format!("{members}{groups}version=0")).unwrap()
        };
        let majority = Verifier::new(&ensemble(&[1, 2, 3, 4, 5], ""), Mutants::default());
        let groups = ensemble(&[1, 2, 3, 4, 5, 6], "group.1=1:2:3\ngroup.2=4:5\ngroup.3=6\nweight.4=3\n");
        let joint = majority.joined_with(&ensemble(&[4, 5, 6], ""));
        [majority, Verifier::new(&groups, Mutants::default()), joint]
    }

    #[test]
    fn shared_tally_confirms_the_same_waits_as_a_tally_for_each() {
        /// Each learner has the time of the round that it echoed, the time of its wait, and whether it follows.
        fn agree(learners: [(Option<u8>, u8, bool); 6]) -> bool {
            let time = |pick: u8| Millis::from(pick) % (NOW + 1);
            let learners = (2..).zip(learners).map(|(id, learner): (u8, _)| (id, Sid(id.into()), learner));
            let waits = || {
                learners.clone().map(|(id, sid, (_, since, follows))| Wait {
                    link: LinkId(id.into()),
                    since_ms: time(since),
                    follower: follows.then_some(sid),
                })
            };
            let round = |pick| Round { sent_ms: time(pick), ..Round::default() };
            let echoes = learners.clone().filter_map(|(_, sid, (echo, ..))| Some((sid, round(echo?))));
            let mut echoed = EchoedRounds(echoes.collect());
            echoed.0.sort_by_key(|(_, round)| Reverse(*round));

            verifiers().iter().all(|verifier| {
                let is_confirmed = |wait: &Wait| {
                    echoed.by_quorum([LEADER].into_iter().chain(wait.follower), NOW, verifier) >= wait.since_ms
                };
                let mut kept: Vec<Wait> = waits().collect();
                echoed.retain_confirmed(&mut kept, LEADER, verifier);
                kept.sort_by_key(|wait| wait.link);
                kept.iter().map(|wait| wait.link).eq(waits().filter(is_confirmed).map(|wait| wait.link))
            })
        }
        QuickCheck::new().tests(500).rng(Gen::from_size_and_seed(10, 1)).quickcheck(agree as fn(_) -> bool);
    }
}
