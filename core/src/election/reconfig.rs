//! Elections during a reconfiguration: which votes count, which addresses are used, and how a server learns of a newer
//! configuration (docs/protocol/quorum.md 2.5, 12).

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::{Configuration, Ensemble};
use crate::election::fle::Reaction;
use crate::election::links::ReceivedNotification;
use crate::election::{Election, OwnHistory};
use crate::event::{Event, Outbox};
use crate::ids::{Now, Sid};
use crate::mutant::{Mutants, plant};
use crate::quorum::Verifier;
use crate::wire::notification::Vote;

/// The number of configurations to remember that were received only once. Dropping older ones is harmless, because each
/// server repeats its own.
const MAX_UNCONFIRMED: usize = 8;

/// Newer configurations received in notifications. A configuration is accepted only when it has been received twice:
/// notifications have no checksum, and activating a corrupt configuration could split the ensemble permanently.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NewerConfigs {
    unconfirmed: Vec<Bytes>,
    /// The newest configuration that was received twice.
    newest: Option<Bytes>,
    /// The leader of the server that has sent it last, or that sender if it has no leader other than this server.
    source: Option<Sid>,
}

impl NewerConfigs {
    /// Records a configuration if it is newer than both this server's `own` and the newest accepted one.
    pub(super) fn record(&mut self, own: &[u8], text: &[u8], source: Sid, mutants: Mutants) {
        let known = self.newest.as_ref().map_or(own, |news| &news[..]);
        if Ensemble::version_of(text) <= Ensemble::version_of(known) {
            return;
        }
        plant!(mutants, NewsOfMembersBelievedAtOnce => self.unconfirmed.push(Bytes::copy_from_slice(text)));
        if let Some(at) = self.unconfirmed.iter().position(|seen| **seen == *text) {
            (self.newest, self.source) = (Some(self.unconfirmed.remove(at)), Some(source));
            return;
        }
        if self.unconfirmed.len() == MAX_UNCONFIRMED {
            self.unconfirmed.remove(0);
        }
        self.unconfirmed.push(Bytes::copy_from_slice(text));
    }
}

impl Election {
    /// Sets the active configuration and the quorum rules. The members of a `proposed` configuration are contacted too.
    pub fn reconfigure(
        &mut self,
        members: &Arc<Configuration>,
        proposed: Option<&Arc<Configuration>>,
        quorums: &Verifier,
    ) {
        self.links.reconfigure(members, quorums);
        if let Some(proposed) = proposed {
            self.links.may_call(proposed, quorums);
        }
        self.fle.reconfigure(quorums);
    }

    /// Handles a notification. `address` is the candidate's quorum address if the notification introduces a new
    /// candidate.
    pub(super) fn on_notification(
        &mut self,
        now: Now,
        n: &ReceivedNotification,
        address: Option<Arc<str>>,
    ) -> Reaction {
        if self.reconfig {
            self.fle.align_round(n);
        }
        let Some(address) = address.filter(|_| self.fle.accepts_candidate_from(n)) else {
            return self.fle.on_notification(now.mono_ms, n);
        };
        self.links.add_candidate(n.vote.leader, address);
        self.fle.on_vote(now.mono_ms, n, self.candidate(n.vote.leader).is_some())
    }

    /// Returns the quorum address of a candidate that only a proposed configuration lists as a voter.
    #[must_use]
    pub fn candidate(&self, sid: Sid) -> Option<&Arc<str>> {
        self.links.candidates().address(sid)
    }

    /// Takes the newest configuration that other servers have sent since the last call, if it is newer than this
    /// server's.
    pub(crate) fn take_newer_configuration(&mut self) -> Option<Bytes> {
        self.newer_configs.newest.take()
    }

    /// Returns the leader of the server that has sent that configuration, or the sender if it has no other leader than
    /// this server.
    pub(crate) const fn configuration_source(&self) -> Option<Sid> {
        self.newer_configs.source
    }

    /// Skips the election because the previous leader has named its successor. Returns the vote and round that this
    /// server reports from now on.
    pub fn skip(&mut self, now: Now, own: OwnHistory, leader: Sid, out: &mut Outbox) -> (Vote, i64) {
        self.looking_since = now.mono_ms;
        let vote = self.fle.skip(own, leader);
        out.event(Event::ElectionStarted { round: self.fle.round(), zxid: own.zxid, epoch: own.epoch });
        (vote, self.fle.round())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_configurations_are_accepted() {
        let (own, mut news) = (b"server.1=a:1:2\nversion=100000005", NewerConfigs::default());
        for (text, accepted) in [
            (&b"server.1=a:1:2\nversion=5"[..], false),
            (b"server.2=a:1:2\nversion=200000000", true),
            (b"version=x", false),
            (b"server.3=a:1:2\nversion=10000000a", false),
            (b"", false),
        ] {
            let before = news.newest.clone();
            news.record(own, text, Sid(2), Mutants::default());
            assert_eq!(news.newest, before, "{text:?} was received only once");
            news.record(own, text, Sid(2), Mutants::default());
            assert_eq!(news.newest != before, accepted, "{text:?}");
        }
    }
}
