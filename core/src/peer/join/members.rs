//! How a server with `--join` comes by its members and the identity of its ensemble.

use alloc::sync::Arc;
use alloc::vec;

use bytes::Bytes;

use super::Members;
use crate::config::{Configuration, Ensemble};
use crate::event::{Event, Health, JoinEvent, Outbox};
use crate::ids::{Epoch, Now, Zxid};
use crate::join::advice::Advice;
use crate::join::report::checksum;
use crate::join::start::{self, Newcomer, Start, stored_elsewhere};
use crate::lineage::{FORCED_EPOCH_GAP, Greeting, Identity, Relation};
use crate::peer::membership::Fact;
use crate::peer::{Peer, Replica};
use crate::quorum::Founding;

impl Peer {
    /// Returns whether this server must stay out of elections, because it does not know its ensemble.
    pub(in crate::peer) fn awaits_members(&self) -> bool {
        self.joining.as_ref().is_some_and(|joining| joining.members != Members::Known)
    }

    /// Returns the active configuration, unless it only stands in until the server has found its ensemble.
    pub(in crate::peer) fn known_members(&self) -> Option<&Arc<Configuration>> {
        self.membership.active().filter(|_| !self.awaits_members())
    }

    pub(super) fn has_history(&self) -> bool {
        let disk = &self.replica.disk;
        let has_lost_data = matches!(disk.health(), Health::Doubtful | Health::Damaged);
        self.replica.history.last() > Zxid::ZERO || disk.current_epoch() > 0 || has_lost_data
    }

    /// Activates the newest configuration that recovery has found. Server lines count only together with a history,
    /// because an empty server must not start one from them.
    pub(in crate::peer) fn recover_joined_members(&mut self, out: &mut Outbox) {
        let stored = self.replica.disk.unlogged_members().active.and_then(Configuration::read);
        let Some(joining) = &mut self.joining else { return };
        if stored.is_none() && self.replica.awaited_server().is_some() {
            // The members were set aside with the history.
            joining.members = Members::Unknown;
            self.probes.forget(|_| true, out);
            return self
                .election
                .iter_mut()
                .for_each(|election| election.forget_ensemble(&self.replica.cfg.timing, out));
        }
        let was_known = joining.members == Members::Known;
        let has_voters = |members: &Arc<Configuration>| members.voters().next().is_some();
        let in_tree = || Configuration::read(Bytes::copy_from_slice(self.replica.tree.committed_config()?));
        let active =
            self.membership.active().cloned().filter(|own| has_voters(own) && (was_known || self.has_history()));
        let found = active.or_else(in_tree).into_iter().chain(stored).filter(has_voters);
        let (Some(newest), Some(joining)) = (found.max_by_key(|members| members.version), &mut self.joining) else {
            return;
        };
        match stored_elsewhere(&joining.options, &newest).filter(|_| !was_known) {
            Some(advice) => joining.members = Members::Elsewhere { advice, version: newest.version },
            None => self.take_members(newest, out),
        }
    }

    fn take_members(&mut self, members: Arc<Configuration>, out: &mut Outbox) {
        self.joining.iter_mut().for_each(|joining| joining.members = Members::Known);
        self.replica.store_active_members(members.text().clone(), out);
        if self.membership.active().is_none_or(|own| own.text() != members.text()) {
            self.observe(Fact::Joined(members), out);
        }
        self.brief_election(out);
    }

    /// Tells the election which ensemble the active configuration is of, and whether that has had a leader.
    pub(in crate::peer) fn brief_election(&mut self, out: &mut Outbox) {
        let Replica { cfg, history, .. } = &self.replica;
        let Some(version) = self.known_members().filter(|_| cfg.features.reconfig).map(|active| active.version) else {
            return;
        };
        let mut own = Greeting::new(history.provenance().identity, history.last() > Zxid::ZERO);
        // With server lines, only the leader's check of the lineage tells the operator about a conflict.
        own.is_chosen &= self.joining.is_some();
        let Some(election) = &mut self.election else { return };
        election.greet(own, out);
        if self.joining.is_some() {
            election.set_founding(if version == 0 { Founding::Pending } else { Founding::Complete });
        }
    }

    /// Adopts or founds an ensemble, if the responses to the probes allow that. Otherwise returns why not.
    pub(super) fn find_members(&mut self, now: Now, out: &mut Outbox) -> Option<Advice> {
        let joining = self.joining.as_ref().filter(|_| self.awaits_members() && self.takes_decisions())?;
        let (options, responses) = (&joining.options, self.probes.responses());
        let own = Newcomer {
            options,
            size: joining.usable_size(),
            identity: self.identity(),
            awaited: self.replica.awaited_server(),
            mutants: self.replica.cfg.mutants,
        };
        let decision = start::decide(&own, responses);
        if let Members::Elsewhere { version, .. } = joining.members {
            // The stored members give way only to a later configuration of the same ensemble, which has moved this
            // server while it was down.
            let Start::Adopt(sid, members, _) = &decision else { return None };
            let source = responses.get(sid)?.as_ref().filter(|report| report.is_serving())?;
            if members.version <= version || source.relation(own.identity) != Relation::Kin {
                return None;
            }
        }
        let (event, members, identity) = match decision {
            Start::Wait(advice) => return Some(advice),
            Start::Adopt(sid, members, identity) => (JoinEvent::Adopted(sid), members, identity),
            Start::Found(members, identity) => {
                let identity = identity.unwrap_or_else(|| Identity::of_founding(now.wall_ms, checksum(options)));
                (JoinEvent::Founded(members.members.len() as u32), Configuration::new(members), Some(identity))
            }
        };
        out.event(Event::Join(event));
        self.replica.history.reconcile_identity(identity);
        self.take_members(members, out);
        self.joining.iter_mut().for_each(|joining| (joining.advice, joining.served_ms) = (None, now.mono_ms));
        self.start_election_when_idle(now, out);
        None
    }

    /// Makes this server the only voter, as `quorate members force` does, if `quorate members resolve` keeps its
    /// history although it has no vote.
    pub(in crate::peer) fn take_over(&mut self, out: &mut Outbox) {
        let is_voter = self.known_members().is_some_and(|active| active.is_voter(self.replica.cfg.sid));
        let has_copy = self.replica.history.last() > Zxid::ZERO;
        let Some(joining) = self.joining.as_ref().filter(|_| has_copy && !is_voter) else { return };
        let known = self.membership.active().map_or(0, |active| Zxid(active.version).epoch());
        let newest = self.replica.disk.accepted_epoch().max(self.replica.history.last().epoch()).max(known);
        let epoch = newest + FORCED_EPOCH_GAP;
        if epoch >= Epoch::from(i32::MAX) {
            return out.event(Event::Warning("cannot lead: the epoch number has reached its maximum".into()));
        }
        let members = Ensemble { members: vec![joining.options.own.clone()], version: Zxid::new(epoch, 0).0 };
        self.replica.disk.write_accepted(epoch, out);
        self.take_members(Configuration::new(members), out);
    }
}
