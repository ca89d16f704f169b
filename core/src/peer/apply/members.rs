//! Which configuration is in force here (see `config/committed.rs`), and which one takes part because it was proposed.
//!
//! The log knows both: what it holds decided is in force, and the newest one that it holds undecided has to agree to every leader and every
//! decision. So there is no other file to keep in step with it; those that operators and ZooKeeper read are written after it.
//! Only ZooKeeper leaves a proposal that no log has (`peer/inherited.rs`).
//!
//! Without `reconfigEnabled=true` this server goes on following when its ensemble changes: whoever leads counts acknowledgements by the
//! configuration in force, and an acknowledgement says no more than what is on this disk. To end instead would take the service from its
//! clients, and an acknowledgement from the leader, without need. It votes for nobody and leads nobody, as it would count by a list that
//! counts no more: both halves of an ensemble could have a leader then. That begins with the proposal in its log, as others may know that
//! it is committed.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::config::{Configuration, Ensemble};
use crate::event::{Action, Event, Outbox, Port};
use crate::ids::{Sid, Zxid};
use crate::peer::{Peer, State};
use crate::quorum::Verifier;
use crate::tree::CONFIG_NODE;
use crate::wire::txn::TxnHeader;

fn read(text: &[u8]) -> Option<Ensemble> {
    Ensemble::read(core::str::from_utf8(text).ok()?)
}

impl Peer {
    /// Whether the quorums that this server knows may not be those of its ensemble any more.
    pub(in crate::peer) fn is_superseded(&self) -> bool {
        let Some(own) = &self.cfg.ensemble else { return false };
        let other = |newer: &Ensemble| newer.version > own.version && !own.has_quorums_of(newer);
        let proposed = || self.history.proposed_members().filter_map(|text| read(&text)).any(|newer| other(&newer));
        !self.cfg.features.reconfig && (own.is_superseded() || proposed())
    }

    /// Says which members are in force when the disk was read.
    pub(in crate::peer) fn name_members(&self, out: &mut Outbox) {
        if let Some(own) = self.cfg.ensemble.as_ref().filter(|_| self.cfg.features.reconfig) {
            out.event(Event::MembersInForce { version: own.version, text: own.text().clone() });
        }
    }

    /// The tree that is read from disk may hold a newer configuration.
    pub(super) fn remember_configuration(&mut self, out: &mut Outbox) {
        let Some(own) = &self.cfg.ensemble else { return };
        let Some(node) = self.tree.node(CONFIG_NODE) else { return };
        // What an operator has written into the znode is in force nowhere.
        let Some(data) = node.data().filter(|_| node.persisted().version == -1) else { return };
        let Some(known) = read(data).filter(|known| known.version > own.version) else { return };
        if own.shares_a_member_with(&known) {
            let text = Bytes::copy_from_slice(data);
            self.learn_configuration(text, out);
        }
    }

    /// A reconfig was applied.
    pub(super) fn members_decided(&mut self, header: &TxnHeader, text: Bytes, out: &mut Outbox) {
        let version = Ensemble::version_of(&text);
        if version != header.zxid.0 {
            // Inherited members are older than their transaction, and clients take the znode's mzxid for their version.
            self.tree.set_config_text(text.clone(), version, header.time);
        }
        self.learn_configuration(text, out);
    }

    /// The ensemble has committed this configuration, or an older one.
    pub(in crate::peer) fn learn_configuration(&mut self, text: Bytes, out: &mut Outbox) {
        let Some(own) = &self.cfg.ensemble else { return };
        let Some(newer) = read(&text).filter(|newer| newer.version > own.version) else { return };
        if self.cfg.features.reconfig {
            self.put_in_force(newer, text, out);
            return;
        }
        let lines = if own.has_quorums_of(&newer) { Vec::new() } else { own.advice(&newer) };
        self.cfg.ensemble = Some(own.with_committed(&newer, text));
        for line in lines {
            out.event(Event::Warning(line));
        }
        // Its version may have come without a transaction: a snapshot keeps it.
        self.walk_wanted = true;
    }

    /// A leader has named its members. One of another implementation names those that it has proposed: they count when they are decided.
    pub(in crate::peer) fn learn_from_leader(&mut self, text: Bytes, out: &mut Outbox) {
        let at = self.history.proposal_of_members(Ensemble::version_of(&text));
        let undecided = at.is_some_and(|at| self.history.committed() < at);
        if !(undecided && self.cfg.features.reconfig) {
            self.learn_configuration(text, out);
        }
    }

    fn put_in_force(&mut self, newer: Ensemble, text: Bytes, out: &mut Outbox) {
        let version = newer.version;
        let next = Configuration::in_words(newer, text.clone());
        let verifier = Verifier::new(&next, self.cfg.mutants);
        let before = core::mem::replace(&mut self.verifier, verifier);
        let own = self.cfg.ensemble.replace(next.clone());
        if let State::Leading(p) = &mut self.state {
            p.zab.recount(&before, &self.verifier);
        }
        if let Some(election) = &mut self.election {
            election.reconfigure(&next, None, &self.verifier);
        }
        self.move_ports(own.as_deref(), &next, out);
        if !matches!(self.state, State::Recovering) {
            out.event(Event::MembersInForce { version, text });
        }
        // The first one comes without a transaction: a snapshot keeps it.
        self.walk_wanted |= version & 0xffff_ffff == 0;
    }

    /// Where the new members have this server at another address it listens there.
    fn move_ports(&self, own: Option<&Configuration>, next: &Configuration, out: &mut Outbox) {
        let me = self.cfg.sid;
        let Some(there) = next.member(me) else { return };
        let here = own.and_then(|own| own.member(me));
        let ports = [
            (Port::Client, here.and_then(|m| m.client.as_ref()), there.client.as_ref()),
            (Port::Quorum, here.map(|m| &m.quorum), Some(&there.quorum)),
            (Port::Election, here.map(|m| &m.election), Some(&there.election)),
        ];
        // Where it serves observers the port is elsewhere, until it leads.
        let elsewhere = self.cfg.observer_port.is_some() && !matches!(self.state, State::Leading(_));
        for (port, here, there) in ports.into_iter().filter(|(port, ..)| *port != Port::Quorum || !elsewhere) {
            if let Some(address) = there.filter(|there| here != Some(there)) {
                out.push(Action::Event(Event::PortMoves { port, address: address.clone() }));
            }
        }
    }

    /// A first configuration has no version. From the first term in which it is in force it has one, so that it is newer than the list of
    /// whoever wants to join.
    pub(in crate::peer) fn name_first_members(&mut self, out: &mut Outbox) {
        let Some(own) = self.cfg.ensemble.as_ref().filter(|own| own.version == 0 && self.cfg.features.reconfig) else {
            return;
        };
        let next = own.with_version(Zxid::new(self.epoch(), 0).0);
        self.put_in_force(Ensemble::clone(&next), next.text().clone(), out);
    }

    /// The members that the log proposes, and that are not in force yet.
    pub(in crate::peer) fn logged_members(&self) -> Option<Arc<Configuration>> {
        let (own, text) = (self.cfg.ensemble.as_ref()?, self.history.newest_members()?);
        Configuration::read(text).filter(|next| next.version > own.version)
    }

    /// Before a vote: the quorums that the log speaks of.
    pub(in crate::peer) fn count_by_log(&mut self, out: &mut Outbox) {
        if !self.cfg.features.reconfig {
            return;
        }
        let mut logged: Vec<Bytes> = self.history.proposed_members().collect();
        logged.pop();
        // Only one is on its way at a time: what stands before the last one was decided, and others hear of it from here.
        if let Some(decided) = logged.pop() {
            self.learn_configuration(decided, out);
        }
        self.settle_inherited(out);
        let Some(own) = &self.cfg.ensemble else { return };
        let proposed = self.logged_members().or_else(|| self.inherited_members().cloned());
        self.verifier = Verifier::new(own, self.cfg.mutants);
        if let Some(next) = &proposed {
            self.verifier = self.verifier.joined_with(next);
        }
        if let Some(election) = &mut self.election {
            election.reconfigure(own, proposed.as_ref(), &self.verifier);
        }
    }

    /// Where a leader is asked for history: proposed members may have elected one who is new.
    pub(in crate::peer) fn quorum_address(&self, leader: Sid) -> Option<Arc<str>> {
        let listed = self.cfg.ensemble.as_ref().and_then(|own| own.member(leader)).map(|m| &m.quorum);
        listed.or_else(|| self.election.as_ref()?.candidate(leader)).cloned()
    }

    /// Somebody names a newer configuration in an election. It is in force elsewhere, so it counts here too.
    pub(in crate::peer) fn hear_of_members(&mut self, out: &mut Outbox) -> bool {
        let Some(text) = self.election.as_mut().and_then(|e| e.take_news()) else { return false };
        let version = self.cfg.ensemble.as_ref().map_or(0, |own| own.version);
        if !self.cfg.features.reconfig || !matches!(self.state, State::Looking { .. }) {
            return false;
        }
        self.learn_configuration(text, out);
        self.cfg.ensemble.as_ref().is_some_and(|own| own.version > version)
    }
}
