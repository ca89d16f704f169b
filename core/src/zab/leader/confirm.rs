//! Leadership confirmation, which makes `sync` linearizable and the revalidation of a resumed session reliable.
//!
//! Before it responds, the leader waits until a quorum of voters has echoed a PING that was sent after the request
//! arrived. This proves that no newer leader existed at that time, like ReadIndex in Raft. One round of PINGs serves
//! all requests that were waiting when it started. ZooKeeper's leader skips this step, so a deposed one can give a
//! stale response.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{LinkId, SessionId, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::mutant::plant;
use crate::quorum::{Tally, Verifier};

/// A request that waits for a quorum to confirm the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SyncOrigin {
    /// A `sync` from a client of this server.
    Client(LinkId),
    /// A `sync` that a learner has forwarded for one of its clients.
    Learner(LinkId),
    /// A client of this server is resuming its session on this link. The flag is whether the session is valid.
    /// Confirmation is needed because a newer leader may have created or moved the session.
    Resumed(LinkId, SessionId, bool),
    /// A client of the learner on this link is resuming its session. The flag is whether the session is valid.
    ResumedAt(LinkId, SessionId, bool),
    /// A learner has committed transactions that this leader lacks. If a quorum confirms the leader, the histories
    /// conflict.
    Rejected(LinkId),
    /// The `sync` with this number, which the server performs on its own behalf.
    Own(u64),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct PendingRequest {
    origin: SyncOrigin,
    /// The proposal that must commit before the response is sent, or zero if there is none.
    after: Zxid,
}

/// The requests that wait for the next confirmation round, for the current round, or for a commit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ConfirmationQueue {
    next: Vec<PendingRequest>,
    round: Vec<PendingRequest>,
    echoed: Tally,
    ready: VecDeque<PendingRequest>,
    /// Confirmed requests that need no commit. They are kept apart so that the requests in `ready` do not delay them.
    free: VecDeque<SyncOrigin>,
}

impl ConfirmationQueue {
    /// Queues a request for the next round. It also waits until proposal `after` commits, unless that is
    /// [`Zxid::ZERO`].
    pub(crate) fn add(&mut self, origin: SyncOrigin, after: Zxid) {
        self.next.push(PendingRequest { origin, after });
    }
    /// Queues a request that waits only for commits and skips confirmation. Used by the planted bug
    /// `DeposedLeaderAnswersSync`.
    #[cfg(feature = "mutants")]
    pub(crate) fn believe(&mut self, origin: SyncOrigin, last: Zxid) {
        self.ready.push_back(PendingRequest { origin, after: last });
    }
    /// Starts a round for all queued requests and counts the leader's own vote. The caller sends the PINGs.
    pub(crate) fn start(&mut self, verifier: &Verifier, me: Sid) {
        assert!(self.round.is_empty(), "only one confirmation round runs at a time");
        core::mem::swap(&mut self.round, &mut self.next);
        self.echoed = Tally::new();
        self.echo(verifier, me);
    }
    /// Records that server `sid` has echoed a PING of the current round.
    pub(crate) fn echo(&mut self, verifier: &Verifier, sid: Sid) {
        self.echoed.add(verifier, sid);
        self.complete_round(verifier);
    }
    /// Ends the round if a quorum has responded.
    fn complete_round(&mut self, verifier: &Verifier) {
        if self.echoed.is_quorum(verifier) {
            for waiting in self.round.drain(..) {
                if waiting.after == Zxid::ZERO {
                    self.free.push_back(waiting.origin);
                } else {
                    self.ready.push_back(waiting);
                }
            }
        }
    }
    /// Recounts the echoes of the current round after the quorum rules have changed.
    pub(crate) fn recount(&mut self, old: &Verifier, new: &Verifier) {
        self.echoed = self.echoed.under(old, new);
        plant!(new.mutants(), RecountLeavesSyncRoundOpen => return);
        self.complete_round(new);
    }
    /// Recounts the echoes, and adds that of the leader `me` if it was not a voter before. The new quorum may need it.
    pub(super) fn recount_with_leader(&mut self, old: &Verifier, new: &Verifier, me: Sid) {
        self.recount(old, new);
        if self.in_round() && !old.is_voter(me) {
            self.echo(new, me);
        }
    }
    /// Returns the number of requests that have not been answered yet.
    #[must_use]
    pub(crate) fn waiting(&self) -> usize {
        self.next.len() + self.round.len() + self.ready.len() + self.free.len()
    }
    /// Returns whether this request is still waiting for confirmation or is queued for a commit.
    #[must_use]
    pub(crate) fn awaits(&self, origin: SyncOrigin) -> bool {
        self.next.iter().chain(&self.round).chain(&self.ready).any(|waiting| waiting.origin == origin)
    }
    pub(super) fn resuming(&self) -> impl Iterator<Item = SessionId> {
        self.next.iter().chain(&self.round).chain(&self.ready).filter_map(|waiting| match waiting.origin {
            SyncOrigin::Resumed(_, session, true) | SyncOrigin::ResumedAt(_, session, true) => Some(session),
            _ => None,
        })
    }
    /// Returns whether a confirmation round is in progress.
    #[must_use]
    pub(crate) fn in_round(&self) -> bool {
        !self.round.is_empty()
    }
    /// Returns whether requests are queued and no round is in progress.
    #[must_use]
    pub(crate) fn wants_round(&self) -> bool {
        self.round.is_empty() && !self.next.is_empty()
    }
    /// Removes and returns the next request that is confirmed and whose preceding proposals have all committed.
    pub(crate) fn pop(&mut self, committed: Zxid) -> Option<SyncOrigin> {
        if let Some(origin) = self.free.pop_front() {
            return Some(origin);
        }
        if self.ready.front()?.after > committed {
            return None;
        }
        self.ready.pop_front().map(|w| w.origin)
    }
}

/// The self-check.
impl ConfirmationQueue {
    /// Returns how many unanswered requests have this origin.
    pub(super) fn count(&self, origin: SyncOrigin) -> usize {
        let waiting = self.next.iter().chain(&self.round).chain(&self.ready).map(|waiting| &waiting.origin);
        waiting.chain(&self.free).filter(|other| **other == origin).count()
    }

    /// Checks that every request waits for something. All proposals up to `decided` are committed.
    pub(super) fn check_invariants(&self, verifier: &Verifier, decided: Zxid) -> Checked {
        invariant!(!self.wants_round(), "a confirmation round starts as soon as a request needs one");
        invariant!(!self.in_round() || !self.echoed.is_quorum(verifier), "a quorum of echoes ends the round");
        invariant!(
            self.free.is_empty() && self.ready.front().is_none_or(|waiting| waiting.after > decided),
            "a confirmed request is answered as soon as the proposals before it are committed"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_becomes_a_voter_during_a_round_counts_itself() {
        let (me, sync) = (Sid(1), SyncOrigin::Client(LinkId(7)));
        let (old, new) = (Verifier::alone(Sid(2)), Verifier::alone(me));
        let mut queue = ConfirmationQueue::default();
        queue.add(sync, Zxid::ZERO);
        queue.start(&old, me);
        assert_eq!(queue.pop(Zxid::ZERO), None);
        queue.recount_with_leader(&old, &new, me);
        assert_eq!(queue.pop(Zxid::ZERO), Some(sync));
    }
}
