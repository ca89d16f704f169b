//! The notices of servers that hold their clients through a leader change (docs/failover.md).

use alloc::vec::Vec;

use super::Links;
use crate::event::Outbox;
use crate::ids::Millis;
use crate::quorum::{Tally, Verifier};
use crate::wire::notification::WAITING;

impl Links {
    /// Tells the connected servers that this one waits for a leader. Returns when a quorum, with this server, last did.
    pub(crate) fn share_wait(&mut self, now: Millis, quorums: &Verifier, out: &mut Outbox) -> Option<Millis> {
        let mut heard = Vec::from([(now, self.me)]);
        heard.extend(self.remotes.iter().filter_map(|(sid, remote)| Some((remote.waiting_ms?, sid))));
        heard.sort_unstable();
        for remote in self.remotes.values_mut().filter(|remote| remote.undrained == 0) {
            if let Some(link) = remote.channel.filter(|_| quorums.is_voter(self.me)) {
                remote.undrained = out.send_with(link, |buf| buf.extend_from_slice(WAITING));
            }
        }
        let mut waiting = Tally::new();
        heard.into_iter().rev().find_map(|(at, sid)| {
            waiting.add(quorums, sid);
            waiting.is_quorum(quorums).then_some(at)
        })
    }
}
