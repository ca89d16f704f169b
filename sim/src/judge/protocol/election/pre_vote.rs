//! What the voters have said about a suspected leader (docs/failover.md).

use std::collections::BTreeMap;

use quorate_core::election::links::Announcement;
use quorate_core::ids::{Epoch, Millis, Sid, Zxid};
use quorate_core::message::VoterState;

/// The leader that a pre-vote names, and its epoch.
pub(super) type Suspect = (Sid, Epoch);

/// The latest messages of each server, with their times of arrival.
#[derive(Debug, Default)]
pub(super) struct PreVotes {
    pub(super) suspects: BTreeMap<Sid, (Millis, Suspect)>,
    pub(super) states: BTreeMap<Sid, (Millis, Announcement)>,
    /// This server's latest pre-vote, its timeout in ms, and the time from which it can succeed.
    pub(super) own: Option<(Suspect, Millis, Millis)>,
}

impl PreVotes {
    /// Returns whether server `sid` counts for the pre-vote of server `me`.
    pub(super) fn agrees(&self, sid: Sid, me: Sid, now: Millis) -> bool {
        let own = self.own.filter(|(.., counts_from)| now >= *counts_from);
        let Some((suspect @ (leader, epoch), timeout_ms, _)) = own else { return false };
        let is_fresh = |at: &Millis| now - at <= timeout_ms / 2;
        let suspects =
            sid == me || self.suspects.get(&sid).is_some_and(|(at, named)| is_fresh(at) && *named == suspect);
        let has_left = |n: &Announcement| match n.state {
            VoterState::Looking => n.vote.zxid != Zxid::NONE,
            VoterState::Observing => false,
            _ => n.vote.epoch > epoch || (n.vote.epoch == epoch && n.vote.leader != leader),
        };
        (suspects && sid != leader) || self.states.get(&sid).is_some_and(|(at, n)| is_fresh(at) && has_left(n))
    }
}
