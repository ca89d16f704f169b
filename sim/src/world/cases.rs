//! Counts the cases that a run reaches. It only watches, so it changes neither the run nor its verdict.

mod clients;
mod disks;
mod members;
mod roles;

use quorate_core::error::CloseReason;
use quorate_core::error::LimitKind;
use quorate_core::error::ProtocolError;
use quorate_core::event::{Action, AdminCommand, Health, Input, LinkEvent, Port, Resolution, Role, SyncKind};
use quorate_core::ids::{Epoch, LinkId, Sid, Zxid};

use super::network::Network;
use super::node::Node;
use crate::base::names;
use crate::base::time::Micros;
use crate::check::ballot;
use crate::check::case::Case;
use crate::check::observe::Obs;
use crate::check::trigger::Triggers;
use crate::spec::RunSpec;
use crate::spec::quorum::Quorum;

/// The number of attempts that a learner has to connect to its leader.
const CONNECT_ATTEMPTS: u32 = 5;

/// What lasts as long as a machine.
#[derive(Debug, Default)]
struct Server {
    process: Process,
    term: Term,
    disk: disks::History,
    /// The number of times that the process has recovered.
    recoveries: u32,
    /// The health of the data, which is `None` before the first recovery.
    health: Option<Health>,
    logged: Zxid,
    applied: Zxid,
    current_epoch: Epoch,
    has_applied: bool,
    has_lost_power: bool,
    is_clone: bool,
    /// The last epoch that this server has established.
    led: Option<Epoch>,
    /// Whether the log has transactions that this member made as a standalone server.
    has_own_writes: bool,
    /// How the last unfinished sync of this learner began.
    sync: Option<SyncKind>,
}

/// What lasts as long as a process.
#[derive(Debug, Default)]
struct Process {
    /// `None` while the process is down.
    role: Option<Role>,
    has_digests: bool,
    started_at: Micros,
    is_stopping: bool,
    has_served: bool,
    has_cut_tail: bool,
    /// Whether the last role was that of a leader that was never established.
    was_unfollowed: bool,
    /// The last server that this one has elected.
    leader: Option<usize>,
    /// The last epoch in which it has served as a learner.
    followed_in: Option<Epoch>,
}

/// What lasts as long as a role.
#[derive(Debug, Default)]
struct Term {
    connects: u32,
    is_connected: bool,
    /// Whether this learner has closed its connection to the leader.
    has_closed: bool,
    has_acked_epoch: bool,
    has_begun_sync: bool,
    /// Whether this learner has served in the same epoch before.
    has_rejoined: bool,
    /// The epoch that this leader has started.
    started: Option<Epoch>,
    /// Whether the intact voters were no quorum when this leader started its epoch.
    lacked_intact_quorum: bool,
    serves: bool,
    doubts: bool,
    receives_snapshot: bool,
    has_installed_snapshot: bool,
    has_applied_in_sync: bool,
    has_logged: bool,
    /// Whether this follower joined an established leader while it could not reach another voter.
    joined_alone: bool,
    has_read_bad_file: bool,
    has_fresh_snapshot: bool,
}

/// The parts of the world that the cases depend on.
pub(super) struct Scene<'a> {
    pub(super) spec: &'a RunSpec,
    pub(super) now: Micros,
    pub(super) nodes: &'a [Node],
    pub(super) net: &'a Network,
    pub(super) voters: &'a Quorum,
}

/// The counts of a run's cases, and what must be remembered to recognise them.
#[derive(Debug)]
pub(crate) struct Cases {
    pub(crate) counts: Triggers,
    servers: Vec<Server>,
    clients: clients::Clients,
    members: members::Members,
    committed: Zxid,
    has_history: bool,
    epoch_len: u32,
    /// The leader that was established last, and its epoch.
    leader: Option<(usize, Epoch)>,
    /// Whether too few voters have been running since then.
    has_lacked_quorum: bool,
}

/// Returns the index of the server with this id.
fn index(sid: Sid) -> usize {
    (sid.0 as usize).wrapping_sub(1)
}

impl Server {
    fn is(&self, role: Role) -> bool {
        self.process.role == Some(role)
    }

    fn is_learner(&self) -> bool {
        self.is(Role::Following) || self.is(Role::Observing)
    }

    fn is_syncing(&self) -> bool {
        self.is_learner() && !self.term.serves
    }

    fn is_empty(&self) -> bool {
        self.health == Some(Health::Empty)
    }
}

impl Cases {
    pub(crate) fn new(spec: &RunSpec) -> Self {
        Self {
            counts: Triggers::default(),
            servers: (0..spec.servers()).map(|_| Server::default()).collect(),
            clients: clients::Clients::new(spec),
            members: members::Members::default(),
            committed: Zxid::ZERO,
            has_history: spec.topology.initial.values().any(|disk| !disk.log.is_empty()),
            epoch_len: crate::spec::setup::epoch_len(spec),
            leader: None,
            has_lacked_quorum: false,
        }
    }

    pub(crate) fn observe(&mut self, now: Micros, what: &Obs<'_>) {
        match what {
            Obs::Started { node, digests } => self.servers[*node].process.has_digests = *digests,
            Obs::Stopped { node, how } => self.on_crash(*node, how),
            Obs::Cloned { node, of } => self.servers[*node].is_clone = node != of,
            _ => {}
        }
        self.clients.observe(now, what, &self.servers, &mut self.counts);
    }

    pub(super) fn on_input(&mut self, scene: &Scene<'_>, n: usize, input: &Input<'_>) {
        match input {
            Input::Admin(command) => self.on_command(scene, n, command),
            Input::Link { link, event } => self.on_link(scene, n, *link, event),
            _ => {}
        }
    }

    pub(super) fn on_action(&mut self, scene: &Scene<'_>, n: usize, action: &Action) {
        match action {
            Action::Connect { port, address, .. } => {
                self.servers[n].term.connects += u32::from(*port == Port::Quorum);
                let is_wrong = names::resolve(address).is_some_and(|(name, _)| {
                    let host = scene.net.host_of(name);
                    host != name && scene.nodes.get(host).is_some_and(|node| node.listens(*port))
                });
                self.counts.reach_if(Case::WrongServer, is_wrong);
            }
            Action::Close { link, why } => self.on_close(scene, n, *link, why),
            Action::Disk { op, .. } => self.on_disk_request(scene, n, op),
            Action::Event(event) => {
                self.on_members_event(scene, n, event);
                self.on_event(scene, n, event);
            }
            _ => {}
        }
    }

    fn on_command(&mut self, scene: &Scene<'_>, n: usize, command: &AdminCommand) {
        let (server, counts) = (&mut self.servers[n], &mut self.counts);
        match command {
            AdminCommand::Shutdown => {
                let is_busy = scene.nodes[n].lanes.iter().any(|lane| !lane.ops.is_empty());
                let has_no_log = scene.spec.topology.forgetful_observers && server.is(Role::Observing);
                counts.reach_if(Case::StopInElection, server.is(Role::Looking) && is_busy);
                counts.reach_if(Case::StopInInstall, server.term.receives_snapshot);
                counts.reach_if(Case::StopWithoutLog, has_no_log && server.applied.counter() > 0);
                server.process.is_stopping = true;
            }
            AdminCommand::Leave => {
                counts.reach_if(Case::LeaveInFounding, self.servers.iter().all(|server| server.led.is_none()));
            }
            AdminCommand::Resolve(Resolution::Keep) => {
                counts.reach_if(Case::OperatorKeepsHistory, server.health == Some(Health::Damaged));
            }
            _ => {}
        }
    }

    fn on_link(&mut self, scene: &Scene<'_>, n: usize, link: LinkId, event: &LinkEvent<'_>) {
        let (server, counts) = (&mut self.servers[n], &mut self.counts);
        match event {
            LinkEvent::Opened { port: Port::Quorum, .. } if server.is_syncing() => {
                counts.reach_if(Case::ConnectRetried, server.term.connects == 2);
                counts.reach_if(Case::ConnectAtLast, server.term.connects >= CONNECT_ATTEMPTS);
                server.term.is_connected = true;
            }
            LinkEvent::Bytes(bytes) if server.is_empty() && scene.nodes[n].port_of(link) == Some(Port::Election) => {
                for vote in ballot::all(bytes).filter(|vote| vote.is_looking && vote.zxid > Zxid::ZERO) {
                    counts.reach_if(Case::OwnOldVote, self.has_history && index(vote.leader) == n);
                    counts.reach_if(Case::FalseHistory, !self.has_history);
                }
            }
            _ => {}
        }
    }

    fn on_close(&mut self, scene: &Scene<'_>, n: usize, link: LinkId, why: &CloseReason) {
        let (server, counts) = (&self.servers[n], &mut self.counts);
        match why {
            CloseReason::Misbehaved(ProtocolError::StaleEpoch) => counts.reach(Case::StaleLeader),
            CloseReason::Misbehaved(ProtocolError::DuplicateId) => counts.reach(Case::DuplicateId),
            CloseReason::Limit { kind: LimitKind::Connections, .. } => counts.reach(Case::ConnectionLimit),
            CloseReason::Refused(text) if text.contains("cannot resume") => counts.reach(Case::ReadOnlyRefuses),
            _ => {}
        }
        let ends_snapshot = server.term.receives_snapshot && scene.nodes[n].port_of(link) == Some(Port::Quorum);
        match why {
            CloseReason::Timeout(_) if ends_snapshot => counts.reach(Case::SnapshotStalls),
            CloseReason::Failover(_) if server.process.is_stopping => counts.reach(Case::HoldEndsInStop),
            _ => {}
        }
    }

    /// Returns the counts at the end of the run.
    pub(super) fn finish(&mut self) -> &Triggers {
        let is_alone = self.servers.iter().any(|server| server.is(Role::Standalone) && server.has_own_writes);
        self.counts.reach_if(Case::EndsStandalone, is_alone);
        &self.counts
    }
}
