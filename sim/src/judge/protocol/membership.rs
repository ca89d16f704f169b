//! The rules of reconfiguration (docs/protocol/quorum.md 12). They apply to servers with `reconfigEnabled`. The
//! reference model checks the arguments of a request.

mod history;
mod leader;

use std::sync::Arc;

use quorate_core::Peer;
use quorate_core::config::{Configuration, MemberKind};
use quorate_core::election::Election;
use quorate_core::event::{Action, Dir, Event, FileName, Input, LinkEvent, Port, Role};
use quorate_core::ids::{Epoch, Sid, Zxid};
use quorate_core::wire::packet::kind;
use quorate_core::wire::txnlog::Record;

use super::packets::Packet;
use super::{Rulebook, Step, rules};
use crate::spec::quorum::{Electorate, version_of};
use crate::world::World;
use crate::world::node::Node;
use history::History;
use leader::Term;

rules! { P3 Membership;
    OneAtATime "one-reconfig-at-a-time"
        "a reconfiguration is refused as concurrent exactly while another is not active",
    SyncedQuorum "synced-new-quorum"
        "a valid configuration is accepted exactly if the leader and its synced followers are a quorum of it",
    ActiveCommit "commit-by-active-quorum"
        "a commit needs a quorum of the active voters, and a leader not yet replaced",
    JointCommit "commit-by-joint-quorum" "from a reconfiguration until it is active, a commit needs both quorums",
    PromptCommit "commit-after-recount" "a leader commits each proposal that has the quorums that now apply to it",
    Successor "designated-leader" "a reconfiguration names its leader, or else the new voter with the most ACKs",
    Handover "deposed-leader-leaves" "a leader leads on after a reconfiguration only if it has named no successor",
    Discovery "epoch-by-both-quorums"
        "an epoch needs quorums of the active and the proposed configuration at each step",
    Offer "configuration-in-newleader" "NEWLEADER carries the pending configuration at first, and later the active one",
    Stored "offered-configuration-stored" "a learner acknowledges NEWLEADER with its proposed configuration on disk, and no other",
    Adopted "offered-configuration-adopted"
        "at UPTODATE, a learner has activated the committed configuration of NEWLEADER",
    Committed "only-committed-configurations"
        "a server activates only committed configurations, and never an older one",
    Applied "applied-configuration-active"
        "a server votes and serves under the newest configuration that it has applied",
    Pending "vote-under-pending-configuration"
        "an election counts the newest logged or else the inherited configuration",
    FirstVersion "first-version" "the initial configuration gets a version in its first epoch",
    Introduction "learner-kind"
        "a learner reports its active version, and whether its configurations make it an observer",
    Rejoin "promotion-and-demotion" "a learner that has become a voter or an observer does not stay in its old role",
    Ports "ports-follow-configuration" "a server listens at the addresses of its active configuration",
}

/// The largest ensemble that these rules apply to.
const MAX_SERVERS: usize = 63;

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {
    history: History,
    servers: Vec<Option<Server>>,
}

#[derive(Debug)]
struct Server {
    me: Sid,
    active: Arc<Configuration>,
    /// The configuration that was pending when the latest election started.
    pending: Option<Arc<Configuration>>,
    /// Whether the server was an observer when the latest election ended.
    was_observer: bool,
    /// The version of the inherited configuration.
    inherited: Option<i64>,
    /// Whether the latest NEWLEADER has brought that configuration, so that the log says nothing about it.
    is_from_leader: bool,
    /// The version in the latest NEWLEADER.
    offered: i64,
    /// The version of the proposal that the last synchronisation has stored outside the log.
    stored: Option<i64>,
    applied: Zxid,
    durable: Zxid,
    is_recovering: bool,
    /// Whether the server has announced a new client address since its last activation.
    has_moved_client_port: bool,
    /// Whether the server has activated or applied a configuration, or begun to serve, in this turn.
    has_changed: bool,
    term: Option<Term>,
}

impl Monitor {
    pub(super) fn new(servers: usize) -> Self {
        Self { history: History::default(), servers: (0..servers).map(|_| None).collect() }
    }

    pub(super) fn observe(&mut self, world: &World<'_>, n: usize, step: &Step<'_>, rulebook: &mut Rulebook) {
        let node = &world.nodes[n];
        let Some(peer) = node.server().filter(|peer| peer.config().features.reconfig) else { return };
        if matches!(step, Step::Started) {
            let cfg = peer.config();
            self.history.is_forked |= cfg.ensemble.is_none();
            let active = cfg.ensemble.clone().filter(|_| self.servers.len() <= MAX_SERVERS);
            self.servers[n] = active.map(|active| Server::new(cfg.sid, active));
        }
        let Some(server) = self.servers[n].as_mut().filter(|_| !self.history.is_forked) else { return };
        match (*step, &mut server.term) {
            (Step::Input(input), Some(term)) => {
                term.begin_input();
                if let Input::Link { link, event: LinkEvent::Closed } = input {
                    term.closed(*link);
                }
            }
            (Step::Action(Action::Close { link, .. }, _), Some(term)) => term.closed(*link),
            (Step::Action(Action::Unlisten(Port::Quorum), _), term) => *term = None,
            (Step::Action(Action::Rebind { port: Port::Client, .. }, _), _) => server.has_moved_client_port = true,
            (Step::Action(Action::Event(event), _), _) => {
                server.on_event(node, peer, event, &mut self.history, rulebook)
            }
            (Step::Received(link, packet), Some(term)) => term.received(link, packet),
            (Step::Received(link, packet), None) if packet.kind == kind::NEWLEADER && !link.is_accepted() => {
                (server.offered, server.is_from_leader) = (version_of(packet.data), false);
            }
            (Step::Sent(link, packet), term) => {
                term.iter_mut().for_each(|term| term.sent(link, packet, rulebook));
                server.check_packet(peer, packet, &self.history, rulebook);
            }
            (Step::TurnEnded, _) => server.end_turn(node, peer, &self.history, rulebook),
            _ => {}
        }
    }
}

impl Server {
    const fn new(me: Sid, active: Arc<Configuration>) -> Self {
        Self {
            me,
            active,
            pending: None,
            was_observer: false,
            inherited: None,
            is_from_leader: false,
            offered: 0,
            stored: None,
            applied: Zxid::ZERO,
            durable: Zxid::ZERO,
            is_recovering: true,
            has_moved_client_port: false,
            has_changed: false,
            term: None,
        }
    }

    fn on_event(&mut self, node: &Node, peer: &Peer, event: &Event, history: &mut History, rulebook: &mut Rulebook) {
        match (event, &mut self.term) {
            (Event::Proposed { zxid, record, .. }, Some(term)) => {
                let next = Record { zxid: *zxid, payload: record.clone() }.members().and_then(Configuration::read);
                term.propose(*zxid, record, next.as_ref(), rulebook);
                history.proposed.extend(next.map(|next| (*zxid, next)));
            }
            (Event::Acked(zxid), Some(term)) => term.acknowledge(self.me, *zxid, true),
            (Event::Decided(zxid), Some(term)) => history.committed.extend(term.decide(*zxid, rulebook)),
            (Event::EpochAccepted(epoch), Some(term)) => {
                let is_newer = term.members.proposed.as_ref().is_none_or(|next| Zxid(next.version).epoch() < *epoch);
                let holds = is_newer && term.members.is_quorum(|sid| term.connected.has(sid));
                rulebook.require(Rule::Discovery, holds, || format!("the leader chooses epoch {epoch}"));
            }
            (Event::EpochCurrent(epoch), Some(term)) => {
                let holds = term.members.is_quorum(|sid| term.accepted.has(sid));
                rulebook.require(Rule::Discovery, holds, || format!("the leader starts epoch {epoch}"));
            }
            (Event::Established { epoch, last_logged }, Some(term)) => {
                let holds = term.members.is_quorum(|sid| term.synced.has(sid));
                rulebook.require(Rule::Discovery, holds, || format!("the leader is established in epoch {epoch}"));
                history.establish(*epoch, *last_logged);
                history.committed.extend(term.members.proposed.as_ref().map(|next| next.version));
                (term.is_established, self.has_changed) = (true, true);
            }
            (Event::ElectionStarted { .. }, _) => {
                self.pending = Electorate::at_election(&self.active, peer).proposed;
                self.check_applied(history, rulebook);
                self.check_pending(peer.logged_zxid(), history, rulebook);
            }
            (Event::Elected { leader, .. }, term) => {
                let members = Electorate { active: self.active.clone(), proposed: self.pending.clone() };
                *term = (*leader == self.me).then(|| Term::new(self.me, members));
                self.was_observer = self.observes(self.pending.as_ref());
            }
            (Event::MembersInForce { text, .. }, _) => {
                Configuration::read(text.clone()).into_iter().for_each(|next| self.activate(next, history, rulebook));
            }
            (Event::MembersInherited(text), _) => {
                self.inherited = text.as_deref().map(version_of);
                self.is_from_leader = !self.is_recovering && self.inherited == Some(self.offered);
            }
            (Event::RoleChanged { role: Role::Recovering, .. }, _) => self.is_recovering = true,
            (Event::Recovered { applied, last_logged, .. }, _) => {
                (self.applied, self.durable, self.is_recovering) = (*applied, *last_logged, false);
            }
            (Event::Durable(zxid), _) => self.durable = *zxid,
            (Event::TreeReplaced { zxid, .. }, _) => self.applied = *zxid,
            (Event::Applied { zxid, .. }, _) => {
                self.applied = *zxid;
                self.has_changed |= history.proposed.contains_key(zxid);
            }
            (Event::NewLeaderAcked { epoch, last_logged }, _) => {
                self.check_stored((node, peer), (*epoch, *last_logged), history, rulebook);
            }
            (Event::UpToDate { .. }, _) => {
                let mut unapplied = history.in_log(peer.logged_zxid()).filter(|(at, _)| *at > self.applied);
                let waits = self.inherited == Some(self.offered) || unapplied.any(|(_, c)| c.version == self.offered);
                rulebook.require(Rule::Adopted, waits || self.active.version >= self.offered, || {
                    format!(
                        "the learner keeps version {:x} after NEWLEADER with {:x}",
                        self.active.version, self.offered
                    )
                });
                self.has_changed = true;
            }
            _ => {}
        }
    }

    fn activate(&mut self, next: Arc<Configuration>, history: &History, rulebook: &mut Rulebook) {
        let (old, new) = (self.active.version, next.version);
        let is_proposal = history.proposed.values().any(|proposed| proposed.version == new);
        let is_first = self.active.voters().next().is_none();
        let is_final = !is_proposal || history.committed.contains(&new);
        rulebook.require(
            Rule::Committed,
            is_final && (new > old || (new == old && (self.is_recovering || is_first))),
            || format!("the server activates version {new:x} after {old:x}"),
        );
        let client = |of: &Configuration| of.member(self.me).and_then(|own| own.client.clone());
        if client(&next).is_some() && client(&next) != client(&self.active) && !self.is_recovering {
            rulebook.require(Rule::Ports, self.has_moved_client_port, || "the server keeps its client address".into());
        }
        self.term.iter_mut().for_each(|term| term.activate(next.clone()));
        self.pending.take_if(|pending| pending.version <= new);
        (self.active, self.has_moved_client_port, self.has_changed) = (next, false, true);
    }

    /// A configuration that has no member in common with the server's own may be from another ensemble.
    fn check_applied(&self, history: &History, rulebook: &mut Rulebook) {
        if let Some((_, newest)) = history.in_log(self.applied).next()
            && self.active.shares_a_member_with(newest)
        {
            rulebook.require(Rule::Applied, self.active.version >= newest.version, || {
                format!("the server has applied version {:x}, but uses {:x}", newest.version, self.active.version)
            });
        }
    }

    fn check_pending(&self, last: Zxid, history: &History, rulebook: &mut Rulebook) {
        let (active, pending) = (self.active.version, self.pending.as_ref().map(|next| next.version));
        let mut logged = history.in_log(last).filter(|(at, _)| *at > self.applied).map(|(_, next)| next.version);
        let inherited = self.inherited.filter(|version| *version > active);
        let holds = match logged.next().filter(|version| *version > active) {
            // Only one reconfiguration is pending at a time, so those before the last are committed.
            Some(newest) => pending == Some(newest) && logged.all(|earlier| earlier <= active || earlier == newest),
            None if inherited.is_some_and(|version| version > last.0 || self.is_from_leader) => pending == inherited,
            None => pending.is_none() || pending == inherited,
        };
        rulebook
            .require(Rule::Pending, holds, || format!("the server votes under versions {active:x} and {pending:x?}"));
    }

    /// The first version of the initial configuration needs no record, and one of this epoch arrives as a transaction.
    fn check_stored(
        &mut self,
        (node, peer): (&Node, &Peer),
        (epoch, last): (Epoch, Zxid),
        history: &History,
        rulebook: &mut Rulebook,
    ) {
        let (offered, active) = (self.offered, self.active.version);
        let is_in_file = |version: i64| {
            let line = format!("version={version:x}");
            let file = node.disk.bytes(&FileName::new(Dir::Side, "members")).unwrap_or_default();
            file.windows(line.len()).any(|window| window == line.as_bytes())
        };
        if let Some(dropped) = self.stored.take().filter(|version| *version != offered && *version > active) {
            rulebook.require(Rule::Stored, !is_in_file(dropped), || format!("the learner keeps version {dropped:x}"));
        }
        if offered <= active || Zxid(offered).counter() == 0 || Zxid(offered).epoch() >= epoch {
            return;
        }
        // A snapshot can carry a configuration that its sender has activated without a transaction.
        let in_tree = peer.tree().node("/zookeeper/config").and_then(|node| node.data()).map_or(0, version_of);
        let is_logged = in_tree >= offered || history.in_log(last).any(|(_, members)| members.version >= offered);
        self.stored = (!is_logged).then_some(offered);
        rulebook.require(Rule::Stored, is_logged || (self.inherited == Some(offered) && is_in_file(offered)), || {
            format!("the learner acknowledges NEWLEADER without version {offered:x}")
        });
    }

    /// Returns whether the server must be an observer.
    fn observes(&self, proposed: Option<&Arc<Configuration>>) -> bool {
        self.active.member(self.me).is_some_and(|own| own.kind == MemberKind::Observer)
            && !proposed.is_some_and(|next| next.is_voter(self.me))
    }

    fn check_packet(&self, peer: &Peer, packet: Packet<'_>, history: &History, rulebook: &mut Rulebook) {
        let active = self.active.version;
        if let kind::FOLLOWERINFO | kind::OBSERVERINFO = packet.kind {
            let version = packet.data.get(12..).and_then(<[u8]>::first_chunk).copied().map(i64::from_be_bytes);
            let is_observer = packet.kind == kind::OBSERVERINFO;
            rulebook.require(Rule::Introduction, version == Some(active) && is_observer == self.was_observer, || {
                format!("the learner reports version {version:x?} (as an observer: {is_observer})")
            });
        } else if packet.kind == kind::NEWLEADER {
            let offered = version_of(packet.data);
            let is_early = self.term.as_ref().is_some_and(|term| !term.is_established);
            let newest = history.in_log(peer.logged_zxid()).next();
            let logged = newest.filter(|(at, next)| *at > self.applied && next.version > active);
            let holds = match self.pending.as_ref().or(logged.map(|(_, next)| next)).filter(|_| is_early) {
                Some(next) => packet.data == &next.text()[..],
                None if active == 0 && self.term.as_ref().is_none_or(|term| term.members.proposed.is_none()) => {
                    offered == packet.zxid.0 || (offered == 0 && self.term.is_none())
                }
                None => packet.data == &self.active.text()[..],
            };
            rulebook
                .require(Rule::Offer, holds, || format!("NEWLEADER carries version {offered:x}; {active:x} is active"));
        }
    }

    fn end_turn(&mut self, node: &Node, peer: &Peer, history: &History, rulebook: &mut Rulebook) {
        if let Some(term) = self.term.as_ref().filter(|_| self.durable == peer.logged_zxid()) {
            term.require_commits(rulebook);
        }
        if !std::mem::take(&mut self.has_changed) || peer.role() == Role::Recovering {
            return;
        }
        if let Some(own) = self.active.member(self.me) {
            let leads_there = peer.config().observer_port.is_none() || peer.role() == Role::Leading;
            let holds = node.is_bound_to(Port::Election, &own.election)
                && (!leads_there || node.is_bound_to(Port::Quorum, &own.quorum));
            rulebook.require(Rule::Ports, holds, || {
                format!("the server does not listen at {} and {}", own.election, own.quorum)
            });
        }
        if !peer.serving() || peer.role() == Role::ReadOnly {
            return;
        }
        self.check_applied(history, rulebook);
        if let Some(version) = self.inherited {
            rulebook.require(Rule::Pending, version > self.active.version, || {
                format!("the server still inherits {version:x}")
            });
        }
        let Some(term) = &self.term else {
            let observes = self.observes(peer.election().and_then(Election::proposed));
            let holds = observes == (peer.role() == Role::Observing);
            return rulebook.require(Rule::Rejoin, holds, || format!("the server stays {}", peer.role().name()));
        };
        if term.members.proposed.is_none() {
            rulebook
                .require(Rule::FirstVersion, self.active.version != 0, || "the leader serves with version 0".into());
            rulebook.require(Rule::Handover, !term.is_deposed, || "the leader stays after naming its successor".into());
        }
    }
}
