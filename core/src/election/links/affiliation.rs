//! The greetings on the election connections, which decide what counts of the other server's notifications.

use alloc::vec::Vec;

use super::{Announcement, Ctx, LinkState, Links, NotificationEncoder, Remote};
use crate::config::Ensemble;
use crate::error::CloseReason;
use crate::event::Outbox;
use crate::ids::{LinkId, Sid};
use crate::lineage::{Greeting, Relation, Sighting};
use crate::mutant::plant;
use crate::wire::notification::{Affiliation, Notification, VoterState};

impl NotificationEncoder {
    /// Sends a notification whose members have version 0. The expected server recognises them, and no other adopts them.
    pub(super) fn send_unversioned(&mut self, link: LinkId, own: &Announcement, out: &mut Outbox) -> usize {
        let lines = self.config.split_inclusive(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"version="));
        let text: Vec<u8> = lines.flatten().chain(b"version=0").copied().collect();
        out.send_with(link, |buf| Notification { config: Some(&text), ..self.notification(own) }.encode(buf))
    }
}

impl Links {
    /// Sets this server's greeting, and tells the connected servers if it has changed.
    pub(in crate::election) fn greet(&mut self, own: Greeting, out: &mut Outbox) {
        if self.affiliation.replace(own) == Some(own) {
            return;
        }
        for remote in self.remotes.values_mut() {
            if let Some(link) = remote.channel {
                remote.undrained += out.send_with(link, |buf| Affiliation(own).encode(buf));
            }
        }
    }

    /// Sends the greeting on a new connection, if there is one. Returns the number of bytes.
    pub(super) fn introduce(&self, link: LinkId, out: &mut Outbox) -> usize {
        self.affiliation.map_or(0, |own| out.send_with(link, |buf| Affiliation(own).encode(buf)))
    }

    /// Records that `link` leads to a remembered address, which may have passed to another machine.
    pub(super) fn distrust(&mut self, link: LinkId) {
        if let Some(&LinkState::Dialing(sid)) = self.links.get(&link).map(|link| &link.kind) {
            self.remotes.or_default(sid).remembered = Some(link);
        }
    }

    /// Records what a notification shows about its sender's ensemble, and returns the relation to it.
    pub(super) fn note_affiliation(&mut self, sid: Sid, n: &Notification<'_>, ctx: &mut Ctx<'_>) -> Relation {
        let text = n.config.filter(|text| **text != self.text.config[..]);
        let theirs = text.and_then(|text| Ensemble::read(core::str::from_utf8(text).ok()?));
        let has_own_quorum = |theirs: &Ensemble| theirs.bypasses(sid, self.ensemble.voters());
        let is_apart = theirs.as_ref().is_some_and(|theirs| !self.ensemble.shares_a_member_with(theirs));
        let remote = self.remotes.or_default(sid);
        if !remote.is_unproved {
            remote.was_apart = is_apart;
        }
        remote.has_own_quorum = theirs.as_ref().is_some_and(has_own_quorum);
        remote.seen = Sighting {
            has_leader: n.state != VoterState::Looking,
            is_apart,
            is_unexpected: is_apart && !remote.was_apart,
            has_older_members: theirs.is_some_and(|theirs| theirs.version < self.ensemble.version),
        };
        let relation = self.relation(sid);
        if relation != Relation::Foreign && core::mem::take(&mut self.remotes.or_default(sid).is_unproved) {
            self.send(sid, ctx);
        }
        relation
    }

    pub(super) fn relation(&self, sid: Sid) -> Relation {
        plant!(self.mutants, ForeignConfigurationIsAdopted => return Relation::Unknown);
        let (own, remote) = (self.affiliation.unwrap_or_default(), self.remotes.get(sid));
        remote.map_or(Relation::Unknown, |remote| own.relation(remote.affiliation, remote.seen))
    }

    /// Returns whether the connection to `sid` may lead to the wrong machine.
    pub(super) fn may_mislead(&self, sid: Sid) -> bool {
        plant!(self.mutants, WrongAddressIsKept => return false);
        match self.relation(sid) {
            Relation::Kin => false,
            Relation::Foreign => true,
            _ => self.remotes.get(sid).is_some_and(|remote| remote.seen.is_apart),
        }
    }

    /// Closes those connections. Their answers could otherwise end each new election before they are replaced.
    pub(in crate::election) fn close_misleading(&mut self, out: &mut Outbox) {
        let misleading = self.remotes.iter().filter(|(sid, _)| self.may_mislead(*sid));
        for link in misleading.filter_map(|(_, remote)| remote.channel).collect::<Vec<_>>() {
            self.drop_link(link, CloseReason::Replaced, out);
        }
    }

    /// Returns each connected server that names another ensemble, and whether it has a leader.
    pub(in crate::election) fn foreigners(&self) -> impl Iterator<Item = (Sid, bool)> {
        let is_foreign = |(sid, remote): &(Sid, &Remote)| remote.channel.is_some() && self.relation(*sid).is_other();
        self.remotes.iter().filter(is_foreign).map(|(sid, remote)| (sid, remote.seen.has_leader))
    }

    /// See [`Election::rivals`](crate::election::Election::rivals). One that is apart may be behind a wrong name.
    pub(in crate::election) fn rivals(&self) -> impl Iterator<Item = Sid> {
        let is_rival = |sid: Sid| self.remotes.get(sid).is_some_and(|it| it.has_own_quorum && !it.seen.is_apart);
        self.foreigners()
            .filter(move |(sid, has_leader)| *has_leader && self.ensemble.is_voter(*sid) && is_rival(*sid))
            .map(|(sid, _)| sid)
    }
}
