//! Checks seamless failover from outside the server: what a client may notice of a hold (C15), and which connections
//! were closed in good order (C16). The protocol monitor has the rules of each step of a hold.

mod expiry;
mod production;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::config::Timing;
use quorate_core::error::CloseReason;
use quorate_core::event::{AdminCommand, Event, Input, LinkEvent, Port, Role};
use quorate_core::ids::{Epoch, LinkId, Millis, SessionId};
use quorate_core::wire::notification::WAITING;

use super::{Findings, Judge};
use crate::spec::quorum::is_quorum_of;
use crate::spec::{FaultKind, RunSpec};
use crate::world::World;
use crate::world::hook::{Finding, Moment};
use crate::world::network::ConnId;
use expiry::Expiries;

/// The time in ms that a shutdown waits for the requests of its clients.
pub(super) const DRAIN_MS: Millis = 2000;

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
    /// When it last received bytes from a leader or a learner.
    heard_at: Millis,
    /// When it last did anything towards a leader, apart from voting again, or heard that another server waits too.
    active_at: Millis,
    /// The last bytes of each election connection since it stopped serving, in which such a notice may begin.
    tails: BTreeMap<LinkId, Vec<u8>>,
    /// Whether an election has ended since it stopped serving.
    has_elected: bool,
    /// When it must have drained its clients, if it was told to stop.
    drains_until: Option<Millis>,
}

#[derive(Debug)]
pub(super) struct Failover {
    servers: Vec<Server>,
    /// Each established epoch, with the epoch that its leader came from.
    established: BTreeMap<Epoch, Epoch>,
    /// The connections that a server has closed in good order, and that no fault has affected since.
    orderly: BTreeSet<ConnId>,
    expiries: Expiries,
}

/// Returns the longest time in ms for which a session may be served or held without news from the leader.
pub(super) fn silence_limit(timeout_ms: Millis, is_local: bool, timing: &Timing) -> Millis {
    (timeout_ms / 2).max(timing.tick_ms * if is_local { timing.sync_limit.max(1) } else { 1 })
}

/// Returns the longest time in ms after its last contact for which a server may hold connections.
pub(super) fn longest_hold(timing: &Timing) -> Millis {
    timing.failover_hold_ms.max(timing.tick_ms * timing.sync_limit)
}

/// Returns whether this is a command to stop or to transfer leadership, which destroys no reply.
pub(super) const fn is_planned(kind: FaultKind) -> bool {
    use FaultKind as K;
    matches!(kind, K::HandOver | K::TransferLeader | K::RestartIfRunning | K::Shutdown | K::Restart)
}

/// Returns the client that has its session on this link of server `n`.
pub(super) fn attached_client(world: &World<'_>, n: usize, link: LinkId) -> Option<usize> {
    let (id, _) = world.nodes[n].find(link).filter(|_| world.nodes[n].port_of(link) == Some(Port::Client))?;
    world.clients.iter().position(|client| client.conn == Some(id) && client.is_attached())
}

fn own_ms(world: &World<'_>, n: usize) -> Millis {
    world.nodes[n].clock.now(world.now).mono_ms
}

fn is_open_at(world: &World<'_>, n: usize, link: LinkId) -> bool {
    world.nodes[n].find(link).is_some_and(|(id, side)| world.net.peek(id).is_some_and(|conn| conn.ends[side].alive))
}

impl Judge for Failover {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Started(n) => self.servers[n] = Server::default(),
            Moment::Input(n, &Input::Link { link, event: LinkEvent::Bytes(bytes) }) => {
                self.observe_bytes(world, n, link, bytes);
            }
            Moment::Input(n, Input::Admin(AdminCommand::Shutdown)) => self.observe_shutdown(world, n),
            Moment::Input(n, Input::Disk { .. }) => self.servers[n].active_at = own_ms(world, n),
            Moment::Event(n, event) => self.observe_event(world, n, event, findings),
            Moment::Frames(n, link, _) => self.check_frame(world, n, link, findings),
            Moment::Close(n, link, why) => {
                self.observe_close(world, n, link, why);
                self.check_close(world, n, (link, why), findings);
            }
            Moment::Expiry(n, session) => self.check_expiry(world, n, session, findings),
            Moment::InputHandled(n) => self.check_hold(world, n, findings),
            Moment::EndOfStream { client, conn } => self.observe_end_of_stream(world, client, conn, findings),
            // A fault may destroy the last replies of a connection.
            Moment::Fault(fault) if !is_planned(fault.kind) => self.orderly.clear(),
            Moment::LostPower { .. } => self.orderly.clear(),
            // A session may have expired in a history that was given up.
            Moment::Resumed => self.expiries = Expiries::default(),
            _ => {}
        }
    }
}

impl Failover {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        (spec.limits.failover_hold_ms > 0).then(|| Self {
            servers: vec![Server::default(); spec.servers()],
            established: BTreeMap::new(),
            orderly: BTreeSet::new(),
            expiries: Expiries::default(),
        })
    }

    /// Records that server `n` reads from a link.
    fn observe_bytes(&mut self, world: &World<'_>, n: usize, link: LinkId, bytes: &[u8]) {
        match (world.nodes[n].port_of(link), world.nodes[n].find(link)) {
            (Some(Port::Quorum), _) => {
                let server = &mut self.servers[n];
                (server.heard_at, server.active_at) = (own_ms(world, n), own_ms(world, n));
            }
            (Some(Port::Election), _) if world.nodes[n].server().is_some_and(|peer| peer.front().is_holding()) => {
                let Server { tails, active_at, .. } = &mut self.servers[n];
                let tail = tails.entry(link).or_default();
                tail.extend_from_slice(bytes);
                if tail.array_windows().any(|frame| frame == WAITING) {
                    *active_at = own_ms(world, n);
                }
                tail.drain(..tail.len().saturating_sub(WAITING.len() - 1));
            }
            (Some(Port::Client), Some((id, _))) => self.expiries.observe_client_bytes(world, id),
            _ => {}
        }
    }

    /// Records that server `n` is told to stop. If that is the second time, it stops at once.
    fn observe_shutdown(&mut self, world: &World<'_>, n: usize) {
        let (now, until) = (own_ms(world, n), &mut self.servers[n].drains_until);
        *until = Some(until.map_or(now + DRAIN_MS, |_| now));
    }

    fn observe_event(&mut self, world: &World<'_>, n: usize, event: &Event, findings: &mut Findings) {
        self.expiries.observe(world, event);
        let server = &mut self.servers[n];
        if event.begins_service() {
            server.unserved_since = None;
            server.tails.clear();
            server.heard_at = own_ms(world, n);
        }
        match event {
            Event::Established { epoch, .. } | Event::UpToDate { epoch, .. } => {
                if matches!(event, Event::Established { .. }) {
                    self.established.insert(*epoch, server.elected_in);
                }
                server.epochs = [*epoch, server.epochs[0]];
            }
            Event::Recovered { current_epoch: epoch, .. } | Event::EpochCurrent(epoch) => server.current_epoch = *epoch,
            Event::Elected { .. } => {
                server.elected_in = server.current_epoch;
                if !std::mem::replace(&mut server.has_elected, true) {
                    server.active_at = own_ms(world, n);
                }
            }
            Event::RoleChanged { role, .. } => server.is_read_only = *role == Role::ReadOnly,
            Event::TreeReplaced { .. } => server.is_replaced = true,
            Event::ConnectionsKept { .. } => self.check_kept(world, n, findings),
            _ => {}
        }
    }

    fn check_kept(&self, world: &World<'_>, n: usize, findings: &mut Findings) {
        let server = &self.servers[n];
        let [epoch, before] = server.epochs;
        // The leader's history has nothing from the epochs after the one that it came from.
        let has_missed = self.established.get(&epoch).is_some_and(|previous| *previous > before);
        let links: Vec<LinkId> =
            world.nodes[n].server().into_iter().flat_map(|peer| peer.front().connections()).map(|c| c.link).collect();
        let rule = if has_missed {
            "its leader has followed another one in between, which may not have logged the moves of sessions"
        } else if server.is_replaced {
            "its tree was replaced, so results and watch events are missing"
        } else if links.into_iter().any(|link| !is_open_at(world, n, link)) {
            "it was told that one of them is closed"
        } else {
            return;
        };
        findings.unjustified(n, "C15", "the server keeps its connections through a leader change", rule);
    }

    /// Checks that server `n` may tell a client that its session is alive.
    fn check_frame(&self, world: &World<'_>, n: usize, link: LinkId, findings: &mut Findings) {
        let Some(c) = world.hold_ms(n).and_then(|_| attached_client(world, n, link)) else { return };
        let server = &self.servers[n];
        let silence = own_ms(world, n) - server.heard_at;
        let Some(peer) = world.nodes[n].server() else { return };
        let needs_contact = match (peer.role(), &peer.config().ensemble) {
            // The only voter needs no contact with another server.
            (Role::Leading | Role::Looking | Role::Recovering, Some(members))
                if is_quorum_of(members, |voter| voter == peer.config().sid) =>
            {
                false
            }
            _ if server.unserved_since.is_some() => true,
            // The role is the one after the step, which may have ended read-only mode after this frame.
            _ if server.is_read_only => false,
            (Role::Following | Role::Observing, _) | (Role::Leading, Some(_)) => true,
            _ => false,
        };
        let may_be_local =
            world.spec.topology.local_sessions && !peer.tree().sessions().contains_key(&world.clients[c].session());
        let limit = silence_limit(world.clients[c].timeout_ms(), may_be_local, &peer.config().timing);
        let rule = if server.unserved_since.is_some() && peer.config().timing.leader_timeout_ms == 0 {
            "it has no leader".to_owned()
        } else if needs_contact && silence > limit {
            format!("it has heard from no other server for {silence} ms, over half of the session timeout")
        } else {
            return self.expiries.check_session_lives(world, n, c, findings);
        };
        findings.unjustified(n, "C15", &format!("the server sends a frame to client {}", c + 1), &rule);
    }

    /// Checks after a step that server `n` holds no connection beyond its deadline.
    fn check_hold(&mut self, world: &World<'_>, n: usize, findings: &mut Findings) {
        let Some(peer) = world.hold_ms(n).and(world.nodes[n].server()) else { return };
        let server = &mut self.servers[n];
        if peer.serving() {
            server.unserved_since = None;
            (server.is_replaced, server.has_elected) = (false, false);
            return;
        }
        let now = own_ms(world, n);
        let held = now - *server.unserved_since.get_or_insert(now);
        // No other server can serve without the only voter.
        let (timing, members) = (&peer.config().timing, peer.config().ensemble.as_ref());
        let is_alone = members.is_some_and(|members| is_quorum_of(members, |voter| voter == peer.config().sid));
        if is_alone && held <= longest_hold(timing) {
            server.active_at = now;
        }
        let stuck = held.min(now - server.active_at);
        let is_overdue = |session: SessionId, timeout_ms: Millis, is_local: bool| {
            // Its session must survive a move for as long as ZooKeeper would have waited.
            let logged_ms = peer.tree().sessions().get(&session).map_or(0, |ms| (*ms).into());
            let may_move = !is_local && timeout_ms.min(logged_ms) >= timing.tick_ms * timing.sync_limit;
            let is_stuck = stuck > timing.failover_hold_ms;
            held > silence_limit(timeout_ms, is_local, timing)
                || (held > longest_hold(timing) && (is_stuck || !is_local))
                || (may_move && is_stuck)
        };
        if peer
            .front()
            .connections()
            .any(|conn| conn.session.is_some_and(|id| is_overdue(id, conn.timeout_ms.into(), conn.local)))
        {
            let happened =
                format!("the server has held a connection for {held} ms, the last {stuck} ms without progress");
            let rule = "a hold ends after half of the session timeout, after syncLimit, or after quorate.failoverHold \
                        without progress";
            findings.unjustified(n, "C15", &happened, rule);
        }
    }

    /// Records a close that promises an answer to every executed write.
    fn observe_close(&mut self, world: &World<'_>, n: usize, link: LinkId, why: &CloseReason) {
        let Some(c) = world.hold_ms(n).and_then(|_| attached_client(world, n, link)) else { return };
        if *why == CloseReason::Done && self.servers[n].drains_until.is_none_or(|until| own_ms(world, n) < until) {
            // A reset that is still on its way to the server has already destroyed replies.
            let is_open_at_client = |id: &ConnId| world.net.peek(*id).is_some_and(|conn| conn.dirs[0].fin.is_none());
            let open = world.clients[c].conn.filter(is_open_at_client);
            self.orderly.extend(open);
        }
    }

    /// Tells the checks if client `c` has just read the end of a connection that was closed in good order.
    fn observe_end_of_stream(&mut self, world: &World<'_>, c: usize, id: ConnId, findings: &mut Findings) {
        if self.orderly.remove(&id) && world.clients[c].conn == Some(id) && world.clients[c].is_attached() {
            findings.list.push(Finding::Drained { conn: world.clients[c].connection_name(), client: c });
        }
    }
}
