//! Checks seamless failover from outside the server: the rules of a hold (C15), that a planned transfer closes no
//! connection (C13), and which connections were closed in good order (C16).

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::error::CloseReason;
use quorate_core::event::{Event, Port, Role, SyncKind};
use quorate_core::failover::Fallback;
use quorate_core::ids::{Epoch, LinkId, Millis, SessionId, Zxid};
use quorate_core::peer::Peer;
use quorate_core::wire::txn::{decode_record, is_move_record};

use super::World;
use crate::base::time::Micros;
use crate::check::observe::Obs;
use crate::spec::quorum::is_quorum_of;
use crate::spec::setup;
use crate::world::network::ConnId;

/// The time in ms that a shutdown waits for the requests of its clients.
const DRAIN_MS: Millis = 2000;

/// What the simulator has seen of one process. Times are in ms of the server's own clock.
#[derive(Clone, Debug, Default)]
struct Server {
    /// Since when it has not served, or `None` while it serves.
    unserved_since: Option<Millis>,
    /// The epoch in which it last began to serve, and the one before that.
    epochs: [Epoch; 2],
    /// Its current epoch, and the one with which it last finished an election.
    current_epoch: Epoch,
    elected_in: Epoch,
    /// Whether it serves in read-only mode, which promises no contact with a leader.
    is_read_only: bool,
    /// Whether its tree was replaced since it stopped serving.
    is_replaced: bool,
    /// Whether a leader has sent it a snapshot since the last planned transfer began.
    got_snapshot: bool,
    /// When it last received bytes from a leader or a learner.
    heard_at: Millis,
    /// When it must have drained its clients, if it was told to stop.
    drains_until: Option<Millis>,
}

#[derive(Debug)]
pub(super) struct Failover {
    servers: Vec<Server>,
    /// Each established epoch, with the epoch that its leader came from.
    established: BTreeMap<Epoch, Epoch>,
    /// The newest move record of each session.
    moves: BTreeMap<SessionId, Zxid>,
    /// When a transfer was requested in a healthy ensemble, unless something else has happened since.
    pub(super) planned_at: Option<Micros>,
    /// The connections that a server has closed in good order, and that no fault has affected since.
    orderly: BTreeSet<ConnId>,
}

impl Failover {
    pub(super) fn new(servers: usize) -> Self {
        let servers = vec![Server::default(); servers];
        Self {
            servers,
            established: BTreeMap::new(),
            moves: BTreeMap::new(),
            planned_at: None,
            orderly: BTreeSet::default(),
        }
    }

    pub(super) fn started(&mut self, n: usize) {
        self.servers[n] = Server::default();
    }

    pub(super) fn plan_transfer(&mut self, at: Option<Micros>) {
        self.planned_at = at;
        self.servers.iter_mut().for_each(|server| server.got_snapshot = false);
    }

    /// Records a fault, which may destroy the last replies of a connection.
    pub(super) fn disturb(&mut self) {
        self.planned_at = None;
        self.orderly.clear();
    }
}

impl World<'_> {
    /// Returns the time for which server `n` may hold connections, if it has the feature.
    pub(super) fn hold_ms(&self, n: usize) -> Option<Millis> {
        let hold = self.spec.limits.failover_hold_ms;
        (hold > 0 && !self.mixed.zookeepers.contains(&n)).then_some(hold)
    }

    fn own_ms(&self, n: usize) -> Millis {
        self.nodes[n].clock.now(self.now).mono_ms
    }

    /// Returns the longest time in ms for which a session may be served or held without news from the leader.
    fn silence_limit(&self, timeout_ms: Millis) -> Millis {
        (timeout_ms / 2).max(self.spec.timing.tick_ms)
    }

    /// Returns the client that has its session on this link of server `n`.
    fn attached_client(&self, n: usize, link: LinkId) -> Option<usize> {
        let (id, _) = self.nodes[n].find(link).filter(|_| self.nodes[n].port_of(link) == Some(Port::Client))?;
        self.clients.iter().position(|client| client.conn == Some(id) && client.is_attached())
    }

    /// Returns whether server `n` may still be waiting for the move record of this session to commit.
    pub(super) fn may_await_move(&self, n: usize, session: SessionId) -> bool {
        let applied = self.nodes[n].server().map(Peer::applied_zxid);
        self.failover.moves.get(&session).copied() > applied
    }

    pub(super) fn observe_quorum_bytes(&mut self, n: usize) {
        self.failover.servers[n].heard_at = self.own_ms(n);
    }

    /// Records that server `n` is told to stop. If that is the second time, it stops at once.
    pub(super) fn observe_shutdown(&mut self, n: usize) {
        let now = self.own_ms(n);
        let until = &mut self.failover.servers[n].drains_until;
        *until = Some(until.map_or(now + DRAIN_MS, |_| now));
    }

    /// Returns whether the process of server `n` has been told to stop.
    pub(super) fn is_stopping(&self, n: usize) -> bool {
        self.failover.servers[n].drains_until.is_some()
    }

    pub(super) fn observe_failover(&mut self, n: usize, event: &Event) {
        let (now, failover) = (self.own_ms(n), &mut self.failover);
        let server = &mut failover.servers[n];
        if event.begins_service() {
            server.unserved_since = None;
            server.heard_at = now;
        }
        match event {
            Event::Established { epoch, .. } | Event::UpToDate { epoch, .. } => {
                if matches!(event, Event::Established { .. }) {
                    failover.established.insert(*epoch, server.elected_in);
                }
                server.epochs = [*epoch, server.epochs[0]];
            }
            Event::Recovered { current_epoch: epoch, .. } | Event::EpochCurrent(epoch) => server.current_epoch = *epoch,
            Event::Elected { .. } => server.elected_in = server.current_epoch,
            Event::RoleChanged { role, .. } => server.is_read_only = *role == Role::ReadOnly,
            Event::Proposed { zxid, record, .. } if self.spec.limits.failover_hold_ms > 0 => {
                let moved = decode_record(record).ok().filter(|(header, txn, _)| is_move_record(header, txn));
                if let Some((header, ..)) = moved {
                    let newest = failover.moves.entry(header.session).or_default();
                    *newest = (*newest).max(*zxid);
                }
            }
            Event::TreeReplaced { .. } => server.is_replaced = true,
            Event::SyncChosen { learner, kind: SyncKind::Snap, .. } => {
                failover.servers.get_mut(learner.0 as usize - 1).into_iter().for_each(|s| s.got_snapshot = true);
            }
            Event::ConnectionsKept { .. } => self.check_kept(n),
            _ => {}
        }
    }

    fn check_kept(&mut self, n: usize) {
        let server = &self.failover.servers[n];
        let [epoch, before] = server.epochs;
        // The leader's history has nothing from the epochs after the one that it came from.
        let has_missed = self.failover.established.get(&epoch).is_some_and(|previous| *previous > before);
        let links: Vec<LinkId> =
            self.nodes[n].server().into_iter().flat_map(|peer| peer.front().connections()).map(|c| c.link).collect();
        let rule = if has_missed {
            "its leader has followed another one in between, which may not have logged the moves of sessions"
        } else if server.is_replaced {
            "its tree was replaced, so results and watch events are missing"
        } else if links.into_iter().any(|link| !self.is_open_at(n, link)) {
            "it was told that one of them is closed"
        } else {
            return;
        };
        self.unjustified(n, "C15", "the server keeps its connections through a leader change", rule);
    }

    fn is_open_at(&mut self, n: usize, link: LinkId) -> bool {
        self.nodes[n].find(link).is_some_and(|(id, side)| self.net.get(id).is_some_and(|conn| conn.ends[side].alive))
    }

    /// Checks that server `n` may tell a client that its session is alive.
    pub(super) fn check_frame(&mut self, n: usize, link: LinkId) {
        let Some(c) = self.hold_ms(n).and_then(|_| self.attached_client(n, link)) else { return };
        let server = &self.failover.servers[n];
        let silence = self.own_ms(n) - server.heard_at;
        let needs_contact = |peer: &Peer| match (peer.role(), &peer.config().ensemble) {
            // The role is the one after the step, which may have ended read-only mode after this frame.
            _ if server.is_read_only || !setup::requires_contact(self.spec, &self.settings) => false,
            (Role::Following | Role::Observing, _) => true,
            (Role::Leading, Some(members)) => !is_quorum_of(members, |voter| voter == peer.config().sid),
            _ => false,
        };
        let rule = if server.unserved_since.is_some() {
            "it has no leader".to_owned()
        } else if silence > self.silence_limit(self.clients[c].timeout_ms())
            && self.nodes[n].server().is_some_and(needs_contact)
        {
            format!("it has heard from no other server for {silence} ms, over half of the session timeout")
        } else {
            return self.check_session_lives(n, c);
        };
        self.unjustified(n, "C15", &format!("the server sends a frame to client {}", c + 1), &rule);
    }

    /// Checks after a step that server `n` holds no connection beyond its deadline.
    pub(super) fn check_hold(&mut self, n: usize) {
        let (Some(hold), Some(peer)) = (self.hold_ms(n), self.nodes[n].server()) else { return };
        let now = self.own_ms(n);
        let server = &mut self.failover.servers[n];
        if peer.serving() {
            server.unserved_since = None;
            server.is_replaced = false;
            return;
        }
        let held = now - *server.unserved_since.get_or_insert(now);
        let hold = if peer.epoch() > 0 { Millis::MAX } else { hold };
        let timeout = peer.front().connections().filter_map(|conn| conn.session.map(|_| conn.timeout_ms)).min();
        if timeout.is_some_and(|timeout| held > hold.min(self.silence_limit(timeout.into()))) {
            let happened = format!("the server has held a connection for {held} ms without a leader");
            self.unjustified(
                n,
                "C15",
                &happened,
                "a hold ends after half of the session timeout, or after quorate.failoverHold without a new leader",
            );
        }
    }

    /// Records a close that promises an answer to every executed write, and checks that a planned transfer causes none.
    pub(super) fn check_fallback(&mut self, n: usize, link: LinkId, why: &CloseReason) {
        let Some((hold, c)) = self.hold_ms(n).and_then(|hold| Some((hold, self.attached_client(n, link)?))) else {
            return;
        };
        let server = self.failover.servers[n].clone();
        if *why == CloseReason::Done && server.drains_until.is_none_or(|until| self.own_ms(n) < until) {
            // A reset that is still on its way to the server has already destroyed replies.
            let is_open_at_client = |id: &ConnId| self.net.get(*id).is_some_and(|conn| conn.dirs[0].fin.is_none());
            let open = self.clients[c].conn.filter(is_open_at_client);
            self.failover.orderly.extend(open);
        }
        let is_voter = self.operator.voters().group_and_weight(n).is_some();
        let Some(at) = self.failover.planned_at.filter(|_| is_voter && server.drains_until.is_none()) else { return };
        let (elapsed_ms, timeout_ms) = (((self.now - at) / 1000) as Millis, self.clients[c].timeout_ms());
        let is_explained = match why {
            _ if self.now - at > self.planned_change_time() => true,
            CloseReason::Failover(Fallback::Deadline | Fallback::NoContact) => {
                // A client that pings has had a reply within a third of its timeout, which leaves a sixth to wait.
                let has_pinged = self.attentive_since(c).is_some_and(|since| since + timeout_ms as Micros * 500 < at);
                elapsed_ms >= hold * 3 / 4 || elapsed_ms >= timeout_ms / 8 || !has_pinged
            }
            CloseReason::Failover(Fallback::Snapshot) => server.got_snapshot,
            CloseReason::Failover(Fallback::LocalSession) => self.spec.topology.local_sessions,
            CloseReason::Failover(Fallback::LeaderDoesNotServe) => !self.nodes[n].features.leader_serves,
            CloseReason::Failover(Fallback::Moved) => self.clients[c].may_have_moved(),
            _ => self.explains_disconnect(n, c, why),
        };
        if !is_explained {
            let happened = format!("the server closes the connection of client {} ({why})", c + 1);
            self.unjustified(n, "C13", &happened, "a transfer in a healthy ensemble must keep it");
        }
    }

    /// Tells the checks if client `c` has just read the end of a connection that was closed in good order.
    pub(super) fn observe_end_of_stream(&mut self, c: usize, id: ConnId) {
        if self.failover.orderly.remove(&id) && self.clients[c].conn == Some(id) && self.clients[c].is_attached() {
            self.monitor.observe(Obs::Drained { conn: self.clients[c].connection_name(), client: c });
        }
    }
}
