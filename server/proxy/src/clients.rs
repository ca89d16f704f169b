//! The sessions that the proxy has seen, their connections, and the faults that apply to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_core::ids::{SessionId, Sid};
use quorate_core::wire::client::{ConnectResponse, Request};
use quorate_sim::report::story::StoryEvent;
use quorate_sim::spec::Requests;
use quorate_sim::spec::request::{RequestCounts, WriteFilter, is_write, write_of, written_paths};
use tokio::sync::{Notify, watch};

use crate::journal::{Journal, server_number};
use crate::triggers::Trigger;

/// A session that has not ended.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    /// The id that the server has given it.
    pub id: SessionId,
    /// Sessions are numbered from 1, in the order in which they first connected.
    pub number: u32,
    /// The negotiated timeout.
    pub timeout_ms: i32,
    /// The server to which it last connected.
    pub server: Sid,
    /// The proxy's id for its current connection.
    pub connection: Option<u64>,
}

/// The sessions to which a fault applies.
#[derive(Clone, Debug)]
pub enum Selection {
    /// All sessions, including future ones.
    All,
    /// The sessions with these ids.
    Sessions(Vec<SessionId>),
}

impl Selection {
    fn contains(&self, session: SessionId) -> bool {
        match self {
            Self::All => true,
            Self::Sessions(sessions) => sessions.contains(&session),
        }
    }
}

/// A lasting fault on the traffic of sessions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientFault {
    /// Holds all traffic. Like TCP, the proxy delivers it when the fault ends.
    BlackHole,
    /// Adds this latency in each direction.
    Delay(Duration),
    /// Closes the connection in place of the reply to each of the next `count` matching writes that commit.
    DropReply {
        /// The writes that match.
        filter: WriteFilter,
        /// The number of replies that will still be dropped.
        count: u32,
    },
}

/// A connection that has sent a handshake.
#[derive(Debug)]
struct Link {
    session: SessionId,
    is_application: bool,
    /// The signal that closes the connection.
    close: Arc<Notify>,
}

/// A write that waits for its reply.
pub(crate) struct Write {
    /// Its number among the writes of all clients.
    number: u64,
    /// The faults that would drop the reply.
    faults: Vec<u64>,
    /// Its kind and first path, if there is such a fault.
    text: String,
}

#[derive(Debug, Default)]
struct State {
    sessions: BTreeMap<SessionId, Session>,
    sessions_seen: u32,
    /// The numbers of the scenario's own clients, by the address from which they are connecting.
    assigned: BTreeMap<SocketAddr, u32>,
    /// Whether those clients stand in for the application, because no command runs.
    assigned_are_application: bool,
    connections: BTreeMap<u64, Link>,
    connections_seen: u64,
    faults: BTreeMap<u64, (Selection, ClientFault)>,
    replies_dropped: u64,
    requests: RequestCounts,
    triggers: Vec<Trigger>,
}

impl State {
    fn name(&self, session: SessionId) -> String {
        match self.sessions.get(&session) {
            Some(known) => format!("c{}", known.number),
            None if session == SessionId::NONE => "a new client".to_owned(),
            None => session.to_string(),
        }
    }

    /// Returns the session of a connection of the application.
    fn application_session(&self, connection: u64) -> Option<SessionId> {
        self.connections.get(&connection).filter(|link| link.is_application).map(|link| link.session)
    }
}

/// The sessions of all clients, and the faults on them.
#[derive(Debug)]
pub struct Clients {
    state: Mutex<State>,
    /// Wakes the connections that hold traffic when a fault begins or ends.
    pub(crate) faults_changed: watch::Sender<()>,
    pub(crate) journal: Arc<Journal>,
}

impl Clients {
    pub(crate) fn new(journal: Arc<Journal>) -> Self {
        Self { state: Mutex::default(), faults_changed: watch::Sender::new(()), journal }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the sessions in the order of their numbers.
    pub fn sessions(&self) -> Vec<Session> {
        let mut sessions: Vec<Session> = self.state().sessions.values().copied().collect();
        sessions.sort_by_key(|session| session.number);
        sessions
    }

    /// Returns the highest number that a client has.
    pub fn sessions_seen(&self) -> u32 {
        self.state().sessions_seen
    }

    /// Sets the first numbers aside for the scenario's own clients.
    pub fn reserve_numbers(&self, count: u32, are_application: bool) {
        let mut state = self.state();
        state.assigned_are_application = are_application;
        state.sessions_seen = state.sessions_seen.max(count);
    }

    /// Gives this number to the session that connects from `address`, so that a client keeps it across sessions.
    pub fn assign_number(&self, address: SocketAddr, number: u32) {
        let mut state = self.state();
        state.assigned.retain(|_, assigned| *assigned != number);
        state.assigned.insert(address, number);
    }

    /// Returns the number of replies that faults have dropped.
    pub fn replies_dropped(&self) -> u64 {
        self.state().replies_dropped
    }

    /// Returns a name for a session, such as `c2`.
    pub fn name(&self, session: SessionId) -> String {
        self.state().name(session)
    }

    /// Replaces the steps that wait for a request.
    pub fn set_triggers(&self, triggers: Vec<Trigger>) {
        self.state().triggers = triggers;
    }

    /// Records that a fault meets the application if that is connected with one of these sessions.
    pub fn hit_sessions(&self, id: u64, sessions: &[SessionId], how: &str) {
        let state = self.state();
        let is_hit = |link: &&Link| link.is_application && sessions.contains(&link.session);
        if let Some(link) = state.connections.values().find(is_hit) {
            self.journal.record(StoryEvent::ApplicationHit { id, how: &format!("{} {how}", state.name(link.session)) });
        }
    }

    /// Applies a fault until [`Clients::end_fault`].
    pub fn begin_fault(&self, id: u64, sessions: Selection, fault: ClientFault) {
        self.state().faults.insert(id, (sessions, fault));
        self.faults_changed.send_replace(());
    }

    /// Ends a fault, if it is one on clients.
    pub fn end_fault(&self, id: u64) {
        self.state().faults.remove(&id);
        self.faults_changed.send_replace(());
    }

    /// Returns whether a fault is still active. One that drops replies ends by itself.
    pub fn has_fault(&self, id: u64) -> bool {
        self.state().faults.contains_key(&id)
    }

    /// Closes the connections of these sessions.
    pub fn disconnect(&self, sessions: &Selection) {
        let state = self.state();
        state
            .connections
            .values()
            .filter(|link| sessions.contains(link.session))
            .for_each(|link| link.close.notify_one());
    }

    /// Records that a session has expired.
    pub fn expired(&self, session: SessionId) {
        let client = self.state().sessions.remove(&session).map(|known| format!("c{}", known.number));
        self.journal.record(StoryEvent::SessionExpired { session: session.0, client: client.as_deref() });
    }

    /// Registers a connection that has sent a handshake, and returns its id.
    pub(crate) fn connecting(&self, session: SessionId, client: SocketAddr, server: Sid, close: Arc<Notify>) -> u64 {
        let mut state = self.state();
        state.connections_seen += 1;
        let connection = state.connections_seen;
        let is_application = state.assigned_are_application || !state.assigned.contains_key(&client);
        state.connections.insert(connection, Link { session, is_application, close });
        self.record_connection(&state, connection, server);
        self.journal.record(StoryEvent::Connecting { resuming: session != SessionId::NONE });
        connection
    }

    pub(crate) fn connected(&self, connection: u64, client: SocketAddr, server: Sid, response: &ConnectResponse) {
        let ConnectResponse { session: id, timeout: timeout_ms, read_only, .. } = *response;
        let mut state = self.state();
        if state.application_session(connection) == Some(SessionId::NONE) {
            self.journal.update_application(|application| {
                application.sessions += 1;
                application.session_timeout_ms = application.session_timeout_ms.max(timeout_ms.unsigned_abs().into());
            });
        }
        state.connections.entry(connection).and_modify(|link| link.session = id);
        let number = state.assigned.remove(&client).or_else(|| state.sessions.get(&id).map(|known| known.number));
        let number = number.unwrap_or(state.sessions_seen + 1);
        state.sessions_seen = state.sessions_seen.max(number);
        state.sessions.insert(id, Session { id, number, timeout_ms, server, connection: Some(connection) });
        self.record_connection(&state, connection, server);
        if read_only != Some(true) {
            self.journal.record(StoryEvent::Connected { connection, server: server_number(server) });
        }
    }

    /// Tells the story of a connection of the application, under the name that its client has by now.
    fn record_connection(&self, state: &State, connection: u64, server: Sid) {
        if let Some(session) = state.application_session(connection) {
            let (client, server) = (&state.name(session), server_number(server));
            self.journal.record(StoryEvent::ApplicationConnection { connection, client, server });
        }
    }

    pub(crate) fn disconnected(&self, connection: u64) {
        let mut state = self.state();
        let Some(Link { session, .. }) = state.connections.remove(&connection) else { return };
        if let Some(session) = state.sessions.get_mut(&session) {
            session.connection.take_if(|current| *current == connection);
        }
        self.journal.record(StoryEvent::Disconnected { connection });
    }

    /// Forgets a session that its client is closing.
    pub(crate) fn closed(&self, session: SessionId) {
        self.state().sessions.remove(&session);
    }

    /// Returns the latency to add to the traffic of a session, or `None` if the traffic must be held.
    pub(crate) fn latency(&self, session: SessionId) -> Option<Duration> {
        let state = self.state();
        let mut faults = state.faults.values().filter(|(sessions, _)| sessions.contains(session));
        faults.try_fold(Duration::ZERO, |latency, (_, fault)| match fault {
            ClientFault::BlackHole => None,
            ClientFault::Delay(delay) => Some(latency.max(*delay)),
            ClientFault::DropReply { .. } => Some(latency),
        })
    }

    /// Records that the faults on a connection are holding back its traffic.
    pub(crate) fn held(&self, connection: u64) {
        let state = self.state();
        let Some(session) = state.application_session(connection) else { return };
        for (id, (sessions, fault)) in &state.faults {
            if sessions.contains(session) && !matches!(fault, ClientFault::DropReply { .. }) {
                let how = &format!("the traffic of {} had to wait", state.name(session));
                self.journal.record(StoryEvent::ApplicationHit { id: *id, how });
            }
        }
    }

    /// Counts a request. Returns the number of writes so far, and the steps that have waited for this request.
    pub(crate) fn count_request(&self, connection: u64, op: i32) -> (u64, Vec<Trigger>) {
        let state = &mut *self.state();
        if state.requests.count(op) && state.application_session(connection).is_some() {
            self.journal.update_application(|application| {
                application.requests += 1;
                application.writes += u64::from(is_write(op));
            });
        }
        let reached = state.triggers.extract_if(.., |trigger| state.requests.of(trigger.requests) == trigger.n);
        (state.requests.of(Requests::Write), reached.collect())
    }

    /// Finds the faults that would drop the reply to a write.
    pub(crate) fn begin_write(&self, session: SessionId, number: u64, op: i32, body: &[u8]) -> Write {
        let mut write = Write { number, faults: Vec::new(), text: String::new() };
        for (id, (sessions, fault)) in &self.state().faults {
            if let ClientFault::DropReply { filter, .. } = fault
                && sessions.contains(session)
                && let Ok(request) = Request::decode(op, body)
                && filter.matches(&request)
                && let Some((kind, _)) = write_of(&request)
            {
                write.faults.push(*id);
                write.text = format!("{kind} {}", written_paths(&request).first().unwrap_or(&""));
            }
        }
        write
    }

    /// Takes note of a write that has succeeded. Returns `true` if a fault that is still active drops its reply.
    pub(crate) fn drops_reply(&self, connection: u64, write: &Write) -> bool {
        let mut state = self.state();
        let session = state.application_session(connection);
        if session.is_some() {
            self.journal.update_application(|application| application.successful_writes.push(write.number));
        }
        for id in &write.faults {
            let Some((_, ClientFault::DropReply { count, .. })) = state.faults.get_mut(id) else { continue };
            *count = count.saturating_sub(1);
            if *count == 0 {
                state.faults.remove(id);
                self.journal.record(StoryEvent::FaultEnded { id: *id });
            }
            state.replies_dropped += 1;
            if let Some(session) = session {
                let Write { number, text, .. } = write;
                let how = &format!("{} lost the reply to write {number} ({text})", state.name(session));
                self.journal.record(StoryEvent::ApplicationHit { id: *id, how });
            }
            return true;
        }
        false
    }
}
