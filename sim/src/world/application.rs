//! The connections of an application that takes the place of the simulated clients, and the event loop that stops for
//! it.

use std::collections::{BTreeMap, BTreeSet};

use super::World;
use crate::base::time::Micros;
use crate::check::fact::Origin;
use crate::check::observe::{Obs, Outcome};
use crate::check::trigger::Triggers;
use crate::model::Settings;
use crate::world::client::{Observer, ObserverCtx, Relayed};
use crate::world::network::ConnId;
use crate::world::queue::SimEvent;
use quorate_core::ids::SessionId;

/// The ticks after the application's end within which the liveness checks have long reached a verdict.
const WIND_DOWN_TICKS: i64 = 3000;

/// A connection from an application to a simulated server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Connection(ConnId);

/// What happens to an application in a simulation. Clients are numbered from 1.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The TCP connection is established.
    Opened(Connection),
    /// Whole frames have arrived.
    Data(Connection, Vec<u8>),
    /// The connection was refused, reset, or closed by the server.
    Closed(Connection),
    /// The client's process is frozen. None of its code may run until it is resumed.
    Paused(u32),
    /// The client's process continues.
    Resumed(u32),
    /// The fault period is over.
    Healed,
}

/// What a fault has hit, in terms that still apply if the timing changes.
#[derive(Clone, Debug)]
pub(crate) enum Hit {
    /// The client that held this path.
    Holder(String),
    /// The reply to a write of this kind to a path with this prefix.
    Write(String, String),
}

/// Returns the path, or its parent's if the name has a sequence number or a random part.
pub(super) fn stable_prefix(path: &str) -> &str {
    const SHORTEST_NUMBER: usize = 8;
    let (parent, name) = path.rsplit_once('/').unwrap_or_default();
    let varies = name.split(|c: char| !c.is_ascii_hexdigit()).any(|digits| digits.len() >= SHORTEST_NUMBER);
    if varies { &path[..parent.len().max(1)] } else { path }
}

/// What the world knows of an application. It is empty in a run with simulated clients.
#[derive(Debug, Default)]
pub(crate) struct Application {
    conns: BTreeMap<ConnId, Observer>,
    conns_opened: u64,
    /// The client of each session that the application takes to be alive.
    sessions: BTreeMap<SessionId, usize>,
    /// The sessions that a fault ends as soon as they have a connection.
    expiring: BTreeSet<SessionId>,
    /// Whether a connection may have something to send that it could not send before.
    is_unblocked: bool,
    /// What the application has been told about each client's pause, and about the end of the faults.
    paused: Vec<bool>,
    is_healed: bool,
    servers: Settings,
    passwords: BTreeSet<(SessionId, Vec<u8>)>,
    pub(crate) events: Vec<Event>,
    /// By the id of the fault.
    pub(crate) hits: BTreeMap<u32, Hit>,
    /// The session timeouts that were asked for and granted, in ms.
    pub(crate) timeouts: BTreeSet<[i32; 2]>,
    /// How the application has violated the protocol, which ends the run.
    pub(crate) misuse: Option<String>,
}

impl Application {
    pub(super) fn has(&self, id: ConnId) -> bool {
        self.conns.contains_key(&id)
    }

    pub(super) fn sessions_of(&self, c: usize) -> impl Iterator<Item = SessionId> {
        self.sessions.iter().filter(move |(_, client)| **client == c).map(|(session, _)| *session)
    }

    /// Returns the connections on which client `c` has a session.
    pub(super) fn attached(&self, c: usize) -> impl Iterator<Item = ConnId> {
        self.conns.iter().filter(move |(_, conn)| conn.client == c && conn.session().is_some()).map(|(id, _)| *id)
    }

    /// Ends the sessions of client `c`. Returns `false` if it has none.
    pub(super) fn expire(&mut self, c: usize) -> bool {
        let sessions: Vec<SessionId> = self.sessions_of(c).collect();
        self.expiring.extend(sessions.iter().copied());
        self.is_unblocked = true;
        !sessions.is_empty()
    }
}

impl World<'_> {
    /// Starts the servers and the faults, with the simulated clients retired.
    pub(crate) fn prepare_for_application(&mut self) {
        self.clients.iter_mut().for_each(super::client::Client::retire);
        // The application need not write, so no write can be expected after healing.
        self.work.writes_permille = 0;
        self.application.paused = vec![false; self.clients.len()];
        self.application.servers = crate::spec::workload::settings(&self.spec.settings);
        self.prepare();
    }

    /// Returns whether the run cannot go on.
    pub(crate) const fn has_ended(&self) -> bool {
        self.over.is_some() || self.journal.violation.is_some() || self.application.misuse.is_some()
    }

    /// Does something for the application, and then what follows from it at the same time.
    pub(crate) fn on_behalf(&mut self, act: impl FnOnce(&mut Self)) {
        if !self.has_ended() {
            self.catch_panic(|world| {
                act(world);
                world.update_application();
            });
        }
    }

    /// Executes events until the time `until`, or until `is_done`.
    pub(crate) fn advance(&mut self, until: Micros, is_done: impl Fn(&Self) -> bool) {
        while !self.has_ended() && !is_done(self) {
            let is_due = self.queue.next_at().is_some_and(|at| at <= until);
            let Some((at, event)) = is_due.then(|| self.queue.pop()).flatten() else {
                self.now = self.now.max(until);
                self.journal.now = self.now;
                self.net.messages.iter_mut().for_each(|wire| wire.now = self.now);
                return;
            };
            match event {
                SimEvent::Heal if self.faults.over => {}
                // It would end the run, which only the application may do.
                SimEvent::CheckLiveness if !self.must_recover() => {}
                event => self.on_behalf(|world| world.at(at, event)),
            }
        }
    }

    /// Tells the application what the faults have changed, and sends what has been waiting.
    fn update_application(&mut self) {
        let application = &mut self.application;
        for (number, (client, told)) in (1..).zip(self.clients.iter().zip(&mut application.paused)) {
            if std::mem::replace(told, client.paused) != client.paused {
                application.events.push(if client.paused { Event::Paused(number) } else { Event::Resumed(number) });
                application.is_unblocked = true;
            }
        }
        if self.faults.over && !std::mem::replace(&mut application.is_healed, true) {
            application.events.push(Event::Healed);
        }
        if std::mem::take(&mut application.is_unblocked) {
            let ids: Vec<ConnId> = application.conns.keys().copied().collect();
            ids.into_iter().for_each(|id| self.forward(id));
        }
    }

    /// Ends the fault period now, unless it is over.
    pub(crate) fn heal_for_application(&mut self) {
        if !self.faults.over {
            self.on_behalf(Self::heal);
        }
    }

    /// Goes on after the application has ended until the ensemble `has_recovered`, because a stuck application may be
    /// the servers' fault.
    pub(crate) fn conclude(mut self, has_recovered: impl Fn(&Self) -> bool) -> (Outcome, Triggers) {
        self.application.misuse = None;
        self.read_znodes();
        self.heal_for_application();
        self.advance(self.now + self.ticks(WIND_DOWN_TICKS), |world| !world.must_recover() || has_recovered(world));
        self.on_behalf(Self::finish);
        let triggers = self.take_triggers();
        (self.outcome(), triggers)
    }

    /// Returns each client with a request that a running server has not answered, and since when it has waited.
    pub(crate) fn application_waits(&self) -> impl Iterator<Item = (usize, Micros)> {
        self.application.conns.iter().filter_map(|(id, conn)| {
            let since = conn.waits_since()?;
            self.net.all().any(|(open, ends)| open == *id && ends.ends[1].alive).then_some((conn.client, since))
        })
    }

    pub(crate) fn connect_application(&mut self, c: usize, server: usize) -> Connection {
        let id = self.dial_as_client(c, server);
        let application = &mut self.application;
        application.conns_opened += 1;
        let name = (c as u64) << 32 | application.conns_opened;
        application.conns.insert(id, Observer::new(name, c, (self.nodes.len() + c) as u32));
        let resuming = application.sessions_of(c).next().is_some();
        self.on_behalf(|world| {
            world.journal.observe(Obs::Connecting { client: c, resuming });
            world.journal.observe(Obs::Dialed { conn: name, client: c, node: server });
        });
        Connection(id)
    }

    pub(crate) fn send_for_application(&mut self, Connection(id): Connection, bytes: &[u8]) {
        let Some(conn) = self.application.conns.get_mut(&id) else { return };
        conn.unsent.extend_from_slice(bytes);
        self.journal.digest.number(self.now ^ id.number());
        self.journal.digest.bytes(bytes);
        self.forward(id);
    }

    pub(crate) fn close_for_application(&mut self, conn: Connection) {
        let is_about =
            |event: &Event| matches!(event, Event::Opened(c) | Event::Data(c, _) | Event::Closed(c) if *c == conn);
        self.application_closed(conn.0);
        self.application.events.retain(|event| !is_about(event));
    }

    pub(crate) fn note_for_application(&mut self, client: Option<usize>, text: &str) {
        self.journal.digest.bytes(text.as_bytes());
        self.journal.note(client.map_or(Origin::World, |c| Origin::Client(c as u32)), format_args!("{text}"));
    }

    pub(super) fn application_opened(&mut self, id: ConnId) {
        // Addresses can be swapped, so this need not be the server that the application named.
        let Some(node) = self.net.get(id).map(|conn| conn.ends[1].host as usize) else { return };
        self.application.events.push(Event::Opened(Connection(id)));
        self.relay(id, |conn, _| conn.opened(node));
        self.forward(id);
    }

    pub(super) fn application_bytes(&mut self, id: ConnId, bytes: &[u8]) {
        self.relay(id, |conn, ctx| conn.receive(bytes, ctx));
        self.forward(id);
    }

    /// Closes the application's end of a connection, unless it is closed.
    pub(super) fn application_closed(&mut self, id: ConnId) {
        let Some(conn) = self.application.conns.remove(&id) else { return };
        conn.closed(&mut self.journal);
        self.hang_up(id, 0, true);
        self.application.events.push(Event::Closed(Connection(id)));
    }

    fn forward(&mut self, id: ConnId) {
        let Some(conn) = self.application.conns.get(&id) else { return };
        if conn.session().is_some_and(|session| self.application.expiring.contains(&session)) {
            self.relay(id, Observer::expire);
        } else if !self.clients[conn.client].paused {
            self.relay(id, Observer::forward);
        }
    }

    fn relay(&mut self, id: ConnId, step: impl FnOnce(&mut Observer, &mut ObserverCtx<'_, '_>)) {
        let application = &mut self.application;
        let Some(conn) = application.conns.get_mut(&id) else { return };
        let (journal, dropped, servers) = (&mut self.journal, &mut self.faults.dropped, &application.servers);
        let passwords = &mut application.passwords;
        let mut ctx = ObserverCtx { now: self.now, journal, dropped, servers, passwords, out: Relayed::default() };
        step(conn, &mut ctx);
        let (c, out) = (conn.client, ctx.out);
        for rule in &self.faults.dropped {
            if let Some((kind, path)) = rule.hit.as_ref().filter(|(_, path)| path.starts_with('/')) {
                application.hits.insert(rule.id, Hit::Write(kind.clone(), stable_prefix(path).into()));
            }
        }
        application.timeouts.extend(out.timeouts);
        self.faults.mark_dropped_replies();
        self.clients[c].replies += out.replies;
        if let Some(what) = out.misuse {
            application.misuse = Some(format!("client {} sent {what}", c + 1));
        }
        if let Some((session, is_known)) = out.ended {
            application.expiring.remove(&session);
            application.sessions.retain(|other, _| !is_known || *other != session);
        }
        if !out.to_application.is_empty() {
            application.events.push(Event::Data(Connection(id), out.to_application));
        }
        if let Some(session) = out.claims {
            // The server is about to close the session's other connections. Until then it may answer on them, which
            // a client must expect but the checks cannot follow.
            application.sessions.insert(session, c);
            let others = application.conns.iter().filter(|(other, conn)| **other != id && conn.claims(session));
            let others: Vec<ConnId> = others.map(|(other, _)| *other).collect();
            others.into_iter().for_each(|other| self.application_closed(other));
        }
        if !out.to_server.is_empty() {
            self.send_as_client(id, &out.to_server);
        }
        if out.resets {
            self.application_closed(id);
        }
    }
}
