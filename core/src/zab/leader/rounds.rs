//! Rounds of PINGs, and which learner has echoed which.
//!
//! The echo of a PING proves that the learner still followed this leader when the PING was sent. A `sync`, a leader
//! transfer and confirmed contact all need that proof. Each remembers a round, and waits for echoes of it or of a later
//! one, as etcd's raft confirms reads.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Leader;
use super::handler::{Handler, Stage};
use crate::event::Outbox;
use crate::ids::{Millis, Sid, Zxid};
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
        rounds.sort_unstable_by_key(|(_, round)| core::cmp::Reverse(*round));
        EchoedRounds(rounds)
    }
}
