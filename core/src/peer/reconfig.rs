//! Tells the [`Membership`](super::membership::Membership) what the server learns, and passes its changes on.

use alloc::format;
use alloc::sync::Arc;

use bytes::Bytes;

use crate::config::{Configuration, Ensemble, Member, PeerConfig};
use crate::election::Election;
use crate::event::{Action, Event, Health, Outbox, Port};
use crate::lineage::offer::Source;
use crate::peer::Peer;
use crate::peer::membership::{Change, Fact};
use crate::quorum::Verifier;

impl Peer {
    /// Passes a fact to the membership, and its changes to the copies in the configuration, the quorum rules, the
    /// leader and the election. Nothing else writes those.
    pub(super) fn observe(&mut self, fact: Fact, out: &mut Outbox) {
        let Self { state, replica, membership, election, joining, consent, .. } = self;
        for change in membership.observe(fact, &replica.log()) {
            match change {
                Change::Activated(next) => {
                    let (version, text) = (next.version, next.text().clone());
                    if !replica.cfg.features.multi_address && next.members.iter().any(Member::has_multiple_addresses) {
                        out.event(Event::Warning(format!(
                            "configuration {version:x} gives a server several addresses; set multiAddress.enabled=true \
                             on this server, or it will not start again"
                        )));
                    }
                    let before = core::mem::replace(&mut replica.verifier, Verifier::new(&next, replica.cfg.mutants));
                    if let Some(leader) = state.leader_mut() {
                        leader.zab.recount(&before, &replica.verifier);
                    }
                    if let Some(election) = election {
                        election.reconfigure(&next, None, &replica.verifier);
                    }
                    move_ports(&replica.cfg, state.leader().is_some(), joining.is_some(), &next, out);
                    replica.cfg.ensemble = Some(next);
                    if !state.is_recovering() {
                        if joining.is_some() {
                            replica.store_active_members(text.clone(), out);
                        }
                        consent.lines = None;
                        out.event(Event::MembersInForce { version, text });
                    }
                    // The first version is assigned without a transaction, so take a snapshot to persist it.
                    replica.is_snapshot_wanted |= version & 0xffff_ffff == 0;
                }
                Change::Relabelled(own, advice) => {
                    replica.cfg.ensemble = Some(own);
                    advice.into_iter().for_each(|line| out.event(Event::Warning(line)));
                    // The version may have been assigned without a transaction, so take a snapshot to persist it.
                    replica.is_snapshot_wanted = true;
                }
                Change::Inherited(text) => out.event(Event::MembersInherited(text)),
                Change::Pending(next) => {
                    let (Some(own), Some(election)) = (&replica.cfg.ensemble, &mut *election) else { continue };
                    let active = Verifier::new(own, replica.cfg.mutants);
                    replica.verifier = next.as_ref().map(|next| active.joined_with(next)).unwrap_or(active);
                    election.reconfigure(own, next.as_ref(), &replica.verifier);
                }
                Change::Proposed(next) => {
                    let Some(leader) = state.leader_mut() else { continue };
                    let joint = replica.verifier.active().joined_with(&next);
                    let before = core::mem::replace(&mut replica.verifier, joint);
                    let at = leader.zab.last_proposed();
                    leader.zab.begin_reconfig(at, Ensemble::clone(&next), before, &replica.verifier);
                }
            }
        }
    }

    /// Adopts the configuration in the tree if it is newer than the active one. That happens when the tree comes from a
    /// snapshot, whether the server's own or a leader's.
    pub(super) fn adopt_configuration_of_tree(&mut self, out: &mut Outbox) {
        if let Some(text) = self.replica.tree.committed_config().map(Bytes::copy_from_slice) {
            self.observe(Fact::Committed(Source::Disk, text), out);
        }
    }

    /// Adopts a newer configuration that another server announced during an election, because it is already active
    /// there. Returns whether the configuration changed.
    pub(super) fn adopt_announced_configuration(&mut self, out: &mut Outbox) -> bool {
        let Some(text) = self.election.as_mut().and_then(|e| e.take_newer_configuration()) else { return false };
        let version = |peer: &Self| peer.membership.active().map(|own| own.version);
        let before = version(self);
        if self.state.is_looking() {
            let source = if self.is_hearsay(&text) { Source::Hearsay } else { Source::Peer };
            self.observe(Fact::Committed(source, text), out);
        }
        version(self) > before
    }

    /// See [`Source::Hearsay`].
    fn is_hearsay(&self, text: &Bytes) -> bool {
        let source = self.election.as_ref().and_then(Election::configuration_source);
        let source = source.filter(|_| self.replica.disk.health() == Health::Empty);
        source.zip(self.membership.active()).is_some_and(|(source, own)| {
            let offered = Configuration::read(text.clone());
            offered.is_some_and(|next| !next.is_voter(source) && next.bypasses(self.replica.cfg.sid, own.voters()))
        })
    }
}

/// Returns the client ports of a line as [`Action::Rebind`] names them: the plaintext port, then the secure one.
fn client_ports(member: Option<&Member>) -> [Arc<str>; 2] {
    let secure = member.and_then(|member| member.secure_client.as_deref()).unwrap_or_default();
    [member.and_then(|member| member.client.clone()).unwrap_or_default(), format!(";{secure}").into()]
}

/// Reports each port that must be rebound because the new configuration gives this server a different address. The
/// client ports of a server that `joins` come from its own settings, and its line only follows them.
fn move_ports(cfg: &PeerConfig, is_leader: bool, joins: bool, next: &Configuration, out: &mut Outbox) {
    let me = cfg.sid;
    let Some(new) = next.member(me) else { return };
    let old = cfg.ensemble.as_ref().and_then(|own| own.member(me));
    // A line without any client port closes none, because that would leave the server without clients.
    let [old_plain, old_secure] = client_ports(old);
    let [plain, secure] = client_ports(Some(new)).map(|address| (new.has_client_port() && !joins).then_some(address));
    let ports = [
        (Port::Client, Some(old_plain), plain),
        (Port::Client, Some(old_secure), secure),
        (Port::Quorum, old.map(Member::quorum_list), Some(new.quorum_list())),
        (Port::Election, old.map(Member::election_list), Some(new.election_list())),
    ];
    // With an observer master port configured, the server listens there instead of on the quorum port until it
    // leads.
    let uses_observer_port = cfg.observer_port.is_some() && !is_leader;
    for (port, old, new) in ports.into_iter().filter(|(port, ..)| *port != Port::Quorum || !uses_observer_port) {
        if let Some(address) = new.filter(|new| old.as_ref() != Some(new)) {
            out.push(Action::Rebind { port, address });
        }
    }
}
