//! Which ensemble the server at the other end of an election connection belongs to.
//!
//! Addresses and ids are reused, and the versions of two ensembles' configurations say nothing about each other. So a
//! configuration counts only if it comes from the same ensemble. Votes count regardless: the leader's check of the
//! lineage is the proof, and it also reunites members that have derived different identities.

use super::Links;
use crate::event::Outbox;
use crate::ids::{LinkId, Sid};
use crate::lineage::EnsembleId;
use crate::mutant::plant;
use crate::wire::notification::Affiliation;

impl Links {
    /// Sets the identity of this server's ensemble, and tells the connected servers if it has changed.
    pub(in crate::election) fn identify(&mut self, id: Option<EnsembleId>, out: &mut Outbox) {
        if core::mem::replace(&mut self.affiliation, id) == id {
            return;
        }
        for remote in self.remotes.values_mut() {
            if let Some(link) = remote.channel {
                remote.undrained += out.send_with(link, |buf| Affiliation(id).encode(buf));
            }
        }
    }

    /// Sends the identity on a new connection, if there is one. Returns the number of bytes.
    pub(super) fn introduce(&self, link: LinkId, out: &mut Outbox) -> usize {
        self.affiliation.map_or(0, |id| out.send_with(link, |buf| Affiliation(Some(id)).encode(buf)))
    }

    /// Returns whether the connected server `sid` has named another ensemble than this server's.
    pub(super) fn is_foreign(&self, sid: Sid) -> bool {
        plant!(self.mutants, ForeignConfigurationIsAdopted => return false);
        let remote = self.remotes.get(sid).filter(|remote| remote.channel.is_some());
        EnsembleId::differ(self.affiliation, remote.and_then(|remote| remote.affiliation))
    }

    /// Returns each connected server of another ensemble, and whether it has a leader.
    pub(in crate::election) fn foreigners(&self) -> impl Iterator<Item = (Sid, bool)> {
        self.remotes.iter().filter(|(sid, _)| self.is_foreign(*sid)).map(|(sid, remote)| (sid, remote.has_leader))
    }
}
