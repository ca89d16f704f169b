//! Tracks the active configuration (see `config/committed.rs`) and the proposed configuration that also takes part in
//! quorums.
//!
//! The log is the source of truth for both. Its last committed configuration is active, and its newest uncommitted one
//! must also agree to every election and every commit. No other file has to be kept consistent with the log: the files
//! that operators and ZooKeeper read are written afterwards. Only ZooKeeper can leave a proposal that is not in any log
//! (`peer/inherited.rs`).
//!
//! Without `reconfigEnabled=true`, this server keeps following when the ensemble is reconfigured. That is safe, because
//! the leader counts acknowledgements by the active configuration, and an acknowledgement only states what is on this
//! server's disk. Exiting instead would needlessly disconnect its clients and cost the leader an acknowledgement.
//! However, the server neither votes nor leads, because it would count quorums by an outdated member list, and two
//! halves of the ensemble could then each elect a leader. This restriction starts as soon as the proposal is in its
//! log, because other servers may already know that it is committed.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::config::{Configuration, Ensemble, Member};
use crate::event::{Action, Event, Outbox, Port};
use crate::ids::{Sid, Zxid};
use crate::mutant::plant;
use crate::peer::{Peer, State};
use crate::quorum::Verifier;
use crate::wire::txn::TxnHeader;

fn parse_ensemble(text: &[u8]) -> Option<Ensemble> {
    Ensemble::read(core::str::from_utf8(text).ok()?)
}

/// Returns the client ports of a line as [`Event::PortMoves`] names them: the plaintext port, then the secure one.
fn client_ports(member: Option<&Member>) -> [Arc<str>; 2] {
    let secure = member.and_then(|member| member.secure_client.as_deref()).unwrap_or_default();
    [member.and_then(|member| member.client.clone()).unwrap_or_default(), format!(";{secure}").into()]
}

impl Peer {
    /// Returns whether reconfiguration is disabled on this server and the ensemble may have moved to different quorums.
    pub(in crate::peer) fn is_superseded(&self) -> bool {
        let Some(own) = &self.cfg.ensemble else { return false };
        let changes_quorums = |newer: &Ensemble| newer.version > own.version && !own.has_quorums_of(newer);
        let proposed = || {
            self.history
                .proposed_members()
                .filter_map(|text| parse_ensemble(&text))
                .any(|newer| changes_quorums(&newer))
        };
        !self.cfg.features.reconfig && (own.is_superseded() || proposed())
    }

    /// Reports the active configuration after recovery.
    pub(in crate::peer) fn report_configuration(&self, out: &mut Outbox) {
        if let Some(own) = self.cfg.ensemble.as_ref().filter(|_| self.cfg.features.reconfig) {
            out.event(Event::MembersInForce { version: own.version, text: own.text().clone() });
        }
    }

    /// Adopts the configuration in the tree if it is newer than the active one. That happens when the tree comes from a
    /// snapshot, whether the server's own or a leader's.
    pub(in crate::peer) fn adopt_configuration_of_tree(&mut self, out: &mut Outbox) {
        let Some(own) = &self.cfg.ensemble else { return };
        let Some(data) = self.tree.committed_config() else { return };
        let is_newer = |data: &&[u8]| Ensemble::version_of(data) > own.version;
        let Some(known) = Some(data).filter(is_newer).and_then(parse_ensemble) else { return };
        plant!(self.cfg.mutants, RecoveryKeepsOldMembers => return);
        if own.shares_a_member_with(&known) {
            let text = Bytes::copy_from_slice(data);
            self.learn_configuration(text, out);
        }
    }

    /// Adopts the configuration of a `reconfig` transaction that was just applied.
    pub(super) fn on_reconfig_applied(&mut self, header: &TxnHeader, text: Bytes, out: &mut Outbox) {
        let version = Ensemble::version_of(&text);
        if version != header.zxid.0 {
            // An inherited configuration is older than its transaction. Clients read the znode's mzxid as the
            // configuration version, so correct it.
            self.tree.set_config_text(text.clone(), version, header.time);
        }
        self.learn_configuration(text, out);
    }

    /// Adopts a committed configuration, unless it is no newer than the active one.
    pub(in crate::peer) fn learn_configuration(&mut self, text: Bytes, out: &mut Outbox) {
        let Some(own) = &self.cfg.ensemble else { return };
        let Some(newer) = parse_ensemble(&text).filter(|newer| newer.version > own.version) else { return };
        if self.cfg.features.reconfig {
            self.activate_configuration(newer, text, out);
            return;
        }
        let lines = if own.has_quorums_of(&newer) { Vec::new() } else { own.advice(&newer) };
        self.cfg.ensemble = Some(own.with_committed(&newer, text));
        for line in lines {
            out.event(Event::Warning(line));
        }
        // The version may have been assigned without a transaction, so take a snapshot to persist it.
        self.walk_wanted = true;
    }

    /// Adopts the configuration that the leader sent. A ZooKeeper leader may send one that it has only proposed, which
    /// takes effect when it is committed.
    pub(in crate::peer) fn learn_from_leader(&mut self, text: Bytes, out: &mut Outbox) {
        let at = self.history.proposal_of_members(Ensemble::version_of(&text));
        let uncommitted = at.is_some_and(|at| self.history.committed() < at);
        if !(uncommitted && self.cfg.features.reconfig) {
            self.learn_configuration(text, out);
        }
    }

    fn activate_configuration(&mut self, newer: Ensemble, text: Bytes, out: &mut Outbox) {
        let version = newer.version;
        if !self.cfg.features.multi_address && newer.members.iter().any(Member::has_multiple_addresses) {
            out.event(Event::Warning(format!(
                "configuration {version:x} gives a server several addresses; set multiAddress.enabled=true on this \
                 server, or it will not start again"
            )));
        }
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
        // The first version is assigned without a transaction, so take a snapshot to persist it.
        self.walk_wanted |= version & 0xffff_ffff == 0;
    }

    /// Reports each port that must be rebound because the new configuration gives this server a different address.
    fn move_ports(&self, own: Option<&Configuration>, next: &Configuration, out: &mut Outbox) {
        let me = self.cfg.sid;
        let Some(new) = next.member(me) else { return };
        let old = own.and_then(|own| own.member(me));
        // A line without any client port closes none, because that would leave the server without clients.
        let [old_plain, old_secure] = client_ports(old);
        let [plain, secure] = client_ports(Some(new)).map(|address| new.has_client_port().then_some(address));
        let ports = [
            (Port::Client, Some(old_plain), plain),
            (Port::Client, Some(old_secure), secure),
            (Port::Quorum, old.map(Member::quorum_list), Some(new.quorum_list())),
            (Port::Election, old.map(Member::election_list), Some(new.election_list())),
        ];
        // With an observer master port configured, the server listens there instead of on the quorum port until it
        // leads.
        let uses_observer_port = self.cfg.observer_port.is_some() && !matches!(self.state, State::Leading(_));
        for (port, old, new) in ports.into_iter().filter(|(port, ..)| *port != Port::Quorum || !uses_observer_port) {
            if let Some(address) = new.filter(|new| old.as_ref() != Some(new)) {
                out.push(Action::Event(Event::PortMoves { port, address }));
            }
        }
    }

    /// Assigns a version to the initial configuration, which starts without one, in the first epoch in which it is
    /// active. That makes it newer than the member list of any server that wants to join.
    pub(in crate::peer) fn version_initial_configuration(&mut self, out: &mut Outbox) {
        let Some(own) = self.cfg.ensemble.as_ref().filter(|own| own.version == 0 && self.cfg.features.reconfig) else {
            return;
        };
        let next = own.with_version(Zxid::new(self.epoch(), 0).0);
        self.activate_configuration(Ensemble::clone(&next), next.text().clone(), out);
    }

    /// Returns the newest configuration in the log, if it is not active yet.
    pub(in crate::peer) fn logged_members(&self) -> Option<Arc<Configuration>> {
        let (own, text) = (self.cfg.ensemble.as_ref()?, self.history.newest_members()?);
        Configuration::read(text).filter(|next| next.version > own.version)
    }

    /// Rebuilds the quorum verifier from the active configuration and any pending reconfiguration. This must happen
    /// before the server votes.
    pub(in crate::peer) fn update_quorums_from_log(&mut self, out: &mut Outbox) {
        if !self.cfg.features.reconfig {
            return;
        }
        let stored = self.disk.unlogged_members().proposed;
        let mut logged: Vec<Bytes> = self.history.proposed_members().chain(stored).collect();
        logged.sort_by_key(|text| Ensemble::version_of(text));
        logged.dedup();
        logged.pop();
        // Only one reconfiguration is in flight at a time, so the one before the last has been committed. Adopting it
        // also lets other servers learn it from this one.
        if let Some(committed) = logged.pop() {
            self.learn_configuration(committed, out);
        }
        self.drop_resolved_inherited(out);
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

    /// Returns the quorum addresses of `leader`. A leader that was elected under a proposed configuration may not be in
    /// the active one.
    pub(in crate::peer) fn quorum_address(&self, leader: Sid) -> Option<Arc<str>> {
        let listed = self.cfg.ensemble.as_ref().and_then(|own| own.member(leader)).map(Member::quorum_list);
        listed.or_else(|| self.election.as_ref()?.candidate(leader).cloned())
    }

    /// Adopts a newer configuration that another server announced during an election, because it is already active
    /// there. Returns whether the configuration changed.
    pub(in crate::peer) fn adopt_announced_configuration(&mut self, out: &mut Outbox) -> bool {
        let Some(text) = self.election.as_mut().and_then(|e| e.take_news()) else { return false };
        let version = self.cfg.ensemble.as_ref().map_or(0, |own| own.version);
        if !self.cfg.features.reconfig || !matches!(self.state, State::Looking { .. }) {
            return false;
        }
        self.learn_configuration(text, out);
        self.cfg.ensemble.as_ref().is_some_and(|own| own.version > version)
    }
}
