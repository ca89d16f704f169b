//! A candidate that a quorum cannot follow withdraws from the election (docs/protocol/quorum.md 2.6).
//!
//! Voters relay votes, so one working link is enough for the best candidate to win every election. If the other voters
//! cannot connect to it, they fail to join it and then elect it again, although they could elect one of their own.
//!
//! A candidate that would probably lead badly withdraws for a while too. If the others need its history, it stands after
//! that time.

use serde::{Deserialize, Serialize};

use super::{FastLeaderElection, SILENCE_INTERVALS};
use crate::config::Timing;
use crate::election::by_sid::BySid;
use crate::election::links::ReceivedNotification;
use crate::ids::{Millis, Zxid};
use crate::mutant::plant;
use crate::quorum::Tally;

/// A server sits out an election after this many consecutive wins after which no quorum connected to it.
const MAX_FAILED_WINS: u32 = 2;

/// Whether this server offers itself as leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Status {
    Candidate,
    /// The server has withdrawn until it receives notifications from a quorum.
    Partitioned,
    /// The server has withdrawn until it first resends its vote after this time.
    Until(Millis, Cause),
}

/// Why a server withdraws for a while.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Cause {
    /// Voters did not connect to its quorum port.
    FailedTerms,
    /// Its followers gave it up after `syncLimit`. It would win by its id or its unanswered proposals, and fall silent
    /// again.
    Silence,
    /// Every write would wait while it starts its epoch.
    SlowDisk,
}

/// The evidence that decides whether this server withdraws.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Withdrawal {
    status: Status,
    /// When the latest notification of each voter arrived in this election.
    contact: BySid<Millis>,
    /// When another voter first voted for this server in this election.
    supported_since: Option<Millis>,
    /// The number of consecutive election wins after which no quorum connected.
    failed_terms: u32,
    /// Whether this server's last term ended because it was silent.
    was_silent: bool,
    /// The longest time in ms for which a voter tries to connect to its leader.
    connect_ms: Millis,
}

impl Withdrawal {
    pub(super) fn new(timing: &Timing) -> Self {
        Self {
            status: Status::Candidate,
            contact: BySid::default(),
            supported_since: None,
            failed_terms: 0,
            was_silent: false,
            connect_ms: timing.cnx_timeout_ms.max(timing.tick_ms * timing.connect_limit),
        }
    }
}

impl FastLeaderElection {
    /// Returns the log message that explains why this server has withdrawn, if it has.
    pub(in crate::election) const fn withdrawal_reason(&self) -> Option<&'static str> {
        match self.withdrawal.status {
            Status::Candidate => None,
            Status::Until(_, Cause::Silence) => {
                Some("letting another server win this election, because this server's followers have given it up")
            }
            Status::Until(_, Cause::SlowDisk) => {
                Some("letting another server win this election, because this server's disk is slow")
            }
            Status::Partitioned => Some(
                "withdrawing from the election until a quorum of voters is reachable, so that the others can elect a \
                 leader; check that they are running and that their election ports are reachable",
            ),
            Status::Until(_, Cause::FailedTerms) => Some(
                "sitting out this election: this server was elected twice, but no quorum of voters connected to it; \
                 check that its quorum port is reachable",
            ),
        }
    }

    /// Records that no quorum connected to this server after it won an election.
    pub(in crate::election) fn count_failed_term(&mut self) {
        self.withdrawal.failed_terms += 1;
    }

    pub(in crate::election) fn note_silent_term(&mut self) {
        self.withdrawal.was_silent = true;
    }

    /// Records that this server has been part of a quorum.
    pub(in crate::election) fn forget_failed_terms(&mut self) {
        self.withdrawal.failed_terms = 0;
    }

    /// Resets the withdrawal for a new election. A server never sits out two in a row, because the others may need its
    /// history.
    pub(super) fn reset_withdrawal(&mut self, now: Millis) {
        let sit_out_ms = self.withdrawal.connect_ms + self.contact_timeout();
        let withdrawal = &mut self.withdrawal;
        withdrawal.contact.clear();
        withdrawal.supported_since = None;
        let was_silent = core::mem::take(&mut withdrawal.was_silent);
        withdrawal.status = if withdrawal.failed_terms >= MAX_FAILED_WINS {
            withdrawal.failed_terms = 0;
            Status::Until(now + sit_out_ms, Cause::FailedTerms)
        } else if was_silent {
            Status::Until(now + 2 * self.min_interval, Cause::Silence)
        } else if self.is_fast && self.circumstances.has_slow_disk {
            Status::Until(now, Cause::SlowDisk)
        } else {
            Status::Candidate
        };
    }

    /// Records a notification. Returns whether it makes this server a candidate again.
    pub(super) fn note_contact(&mut self, now: Millis, n: &ReceivedNotification) -> bool {
        if !self.looking() || !self.verifier.is_voter(n.sid) || n.vote.zxid == Zxid::NONE {
            return false;
        }
        self.withdrawal.contact.insert(n.sid, now);
        if n.vote.leader == self.me {
            self.withdrawal.supported_since.get_or_insert(now);
        }
        let reconnected = self.withdrawal.status == Status::Partitioned && self.reaches_quorum(now);
        if reconnected {
            self.withdrawal.status = Status::Candidate;
            self.withdrawal.supported_since = None;
        }
        reconnected
    }

    /// Withdraws, or ends a timed withdrawal, before notifications are sent again.
    pub(super) fn review_withdrawal(&mut self, now: Millis) {
        match self.withdrawal.status {
            Status::Until(until, _) if now >= until => self.withdrawal.status = Status::Candidate,
            Status::Candidate if self.blocks_election(now) => self.withdrawal.status = Status::Partitioned,
            Status::Candidate | Status::Partitioned | Status::Until(..) => {}
        }
    }

    /// Returns whether other voters have been voting for this server for a long time while it is in contact with less
    /// than a quorum.
    fn blocks_election(&self, now: Millis) -> bool {
        plant!(self.mutants(), UnreachableCandidateStays => return false);
        self.vote.leader == self.me
            && self.quorum_since.is_none()
            && self.withdrawal.supported_since.is_some_and(|since| now - since >= self.contact_timeout())
            && !self.reaches_quorum(now)
    }

    fn reaches_quorum(&self, now: Millis) -> bool {
        let is_reached = |sid| self.withdrawal.contact.get(sid).is_some_and(|at| now - at <= self.contact_timeout());
        Tally::of(&self.verifier, |sid| sid == self.me || is_reached(sid)).is_quorum(&self.verifier)
    }

    /// Returns the time in ms without a notification after which a voter counts as unreachable.
    const fn contact_timeout(&self) -> Millis {
        SILENCE_INTERVALS * self.max_interval
    }
}
