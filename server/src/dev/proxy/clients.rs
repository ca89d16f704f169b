//! The sessions that the proxy has seen, their connections, and the faults that apply to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_core::ids::{SessionId, Sid};
use quorate_core::wire::client::{ConnectResponse, Request};
use quorate_sim::report::story::StoryEvent;
use tokio::sync::{Notify, watch};

use crate::dev::journal::{Journal, server_number};

/// A session that has not ended.
#[derive(Clone, Copy, Debug)]
pub(in crate::dev) struct Session {
    pub(in crate::dev) id: SessionId,
    /// Sessions are numbered from 1, in the order in which they first connected.
    pub(in crate::dev) number: u32,
    pub(in crate::dev) timeout_ms: i32,
    /// The server to which it last connected.
    pub(in crate::dev) server: Sid,
    /// The proxy's id for its current connection.
    pub(in crate::dev) connection: Option<u64>,
}

/// The sessions to which a fault applies.
#[derive(Clone, Debug)]
pub(in crate::dev) enum Selection {
    /// All sessions, including future ones.
    All,
    Sessions(Vec<SessionId>),
}

impl Selection {
    pub(in crate::dev) fn contains(&self, session: SessionId) -> bool {
        match self {
            Self::All => true,
            Self::Sessions(sessions) => sessions.contains(&session),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::dev) enum WriteKind {
    Any,
    Create,
    Set,
    Delete,
    Multi,
    SetAcl,
}

impl WriteKind {
    const NAMES: [(&str, Self); 6] = [
        ("write", Self::Any),
        ("create", Self::Create),
        ("set", Self::Set),
        ("delete", Self::Delete),
        ("multi", Self::Multi),
        ("set-acl", Self::SetAcl),
    ];

    pub(in crate::dev) fn parse(name: &str) -> Result<Self, String> {
        let found = Self::NAMES.into_iter().find(|(known, _)| *known == name);
        found
            .map(|(_, kind)| kind)
            .ok_or_else(|| format!("{name:?} is not write, create, set, delete, multi or set-acl"))
    }

    pub(in crate::dev) fn name(self) -> &'static str {
        Self::NAMES.into_iter().find(|(_, kind)| *kind == self).map_or("write", |(name, _)| name)
    }
}

/// Selects writes by their kind and by a prefix of their path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::dev) struct WriteFilter {
    pub(in crate::dev) kind: WriteKind,
    pub(in crate::dev) prefix: Option<String>,
}

impl WriteFilter {
    fn matches(&self, request: &Request<'_>) -> bool {
        let kind = match request {
            Request::Create(_) => WriteKind::Create,
            Request::SetData { .. } => WriteKind::Set,
            Request::Delete { .. } => WriteKind::Delete,
            Request::Multi(_) => WriteKind::Multi,
            Request::SetAcl { .. } => WriteKind::SetAcl,
            _ => WriteKind::Any,
        };
        [WriteKind::Any, kind].contains(&self.kind) && self.prefix.as_ref().is_none_or(|p| writes_under(request, p))
    }
}

fn writes_under(request: &Request<'_>, prefix: &str) -> bool {
    let path = match request {
        Request::Create(create) => &create.path,
        Request::SetData { path, .. } | Request::Delete { path, .. } | Request::SetAcl { path, .. } => path,
        Request::Multi(parts) => return parts.iter().any(|part| writes_under(part, prefix)),
        _ => return false,
    };
    path.as_ref().is_some_and(|path| path.starts_with(prefix))
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::dev) enum ClientFault {
    /// Holds all traffic. Like TCP, the proxy delivers it when the fault ends.
    BlackHole,
    /// Adds this latency in each direction.
    Delay(Duration),
    /// Closes the connection in place of the reply to each of the next `count` matching writes that commit.
    DropReply { filter: WriteFilter, count: u32 },
}

#[derive(Debug, Default)]
struct State {
    sessions: BTreeMap<SessionId, Session>,
    sessions_seen: u32,
    /// The numbers of the scenario's own clients, by the address from which they are connecting.
    assigned: BTreeMap<SocketAddr, u32>,
    /// The session of each connection that has sent a handshake, and the signal that closes the connection.
    connections: BTreeMap<u64, (SessionId, Arc<Notify>)>,
    connections_seen: u64,
    faults: BTreeMap<u64, (Selection, ClientFault)>,
    replies_dropped: u64,
}

#[derive(Debug)]
pub(in crate::dev) struct Clients {
    state: Mutex<State>,
    /// Wakes the connections that hold traffic when a fault begins or ends.
    pub(super) faults_changed: watch::Sender<()>,
    pub(super) journal: Arc<Journal>,
}

impl Clients {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        Self { state: Mutex::default(), faults_changed: watch::Sender::new(()), journal }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the sessions in the order of their numbers.
    pub(in crate::dev) fn sessions(&self) -> Vec<Session> {
        let mut sessions: Vec<Session> = self.state().sessions.values().copied().collect();
        sessions.sort_by_key(|session| session.number);
        sessions
    }

    pub(in crate::dev) fn sessions_seen(&self) -> u32 {
        self.state().sessions_seen
    }

    /// Sets the first numbers aside for the scenario's own clients.
    pub(in crate::dev) fn reserve_numbers(&self, count: u32) {
        let mut state = self.state();
        state.sessions_seen = state.sessions_seen.max(count);
    }

    /// Gives this number to the session that connects from `address`, so that a client keeps it across sessions.
    pub(in crate::dev) fn assign_number(&self, address: SocketAddr, number: u32) {
        let mut state = self.state();
        state.assigned.retain(|_, assigned| *assigned != number);
        state.assigned.insert(address, number);
    }

    pub(in crate::dev) fn replies_dropped(&self) -> u64 {
        self.state().replies_dropped
    }

    /// Returns a name for a session, such as `c2`.
    pub(in crate::dev) fn name(&self, session: SessionId) -> String {
        self.state().sessions.get(&session).map_or_else(|| session.to_string(), |known| format!("c{}", known.number))
    }

    pub(in crate::dev) fn begin_fault(&self, id: u64, sessions: Selection, fault: ClientFault) {
        self.state().faults.insert(id, (sessions, fault));
        self.faults_changed.send_replace(());
    }

    pub(in crate::dev) fn end_fault(&self, id: u64) {
        self.state().faults.remove(&id);
        self.faults_changed.send_replace(());
    }

    /// Returns whether a fault is still active. One that drops replies ends by itself.
    pub(in crate::dev) fn has_fault(&self, id: u64) -> bool {
        self.state().faults.contains_key(&id)
    }

    pub(in crate::dev) fn disconnect(&self, sessions: &Selection) {
        let state = self.state();
        state.connections.values().filter(|(id, _)| sessions.contains(*id)).for_each(|(_, close)| close.notify_one());
    }

    pub(in crate::dev) fn expired(&self, session: SessionId) {
        let client = self.state().sessions.remove(&session).map(|known| format!("c{}", known.number));
        self.journal.record(StoryEvent::SessionExpired { session: session.0, client: client.as_deref() });
    }

    /// Registers a connection that has sent a handshake, and returns its id.
    pub(super) fn connecting(&self, session: SessionId, close: Arc<Notify>) -> u64 {
        let mut state = self.state();
        state.connections_seen += 1;
        let connection = state.connections_seen;
        state.connections.insert(connection, (session, close));
        self.journal.record(StoryEvent::Connecting { resuming: session != SessionId::NONE });
        connection
    }

    pub(super) fn connected(&self, connection: u64, client: SocketAddr, server: Sid, response: &ConnectResponse) {
        let ConnectResponse { session: id, timeout: timeout_ms, read_only, .. } = *response;
        let mut state = self.state();
        state.connections.entry(connection).and_modify(|(session, _)| *session = id);
        let number = state.assigned.remove(&client).or_else(|| state.sessions.get(&id).map(|known| known.number));
        let number = number.unwrap_or(state.sessions_seen + 1);
        state.sessions_seen = state.sessions_seen.max(number);
        state.sessions.insert(id, Session { id, number, timeout_ms, server, connection: Some(connection) });
        if read_only != Some(true) {
            self.journal.record(StoryEvent::Connected { connection, server: server_number(server) });
        }
    }

    pub(super) fn disconnected(&self, connection: u64) {
        let mut state = self.state();
        let Some((session, _)) = state.connections.remove(&connection) else { return };
        if let Some(session) = state.sessions.get_mut(&session) {
            session.connection.take_if(|current| *current == connection);
        }
        self.journal.record(StoryEvent::Disconnected { connection });
    }

    /// Forgets a session that its client is closing.
    pub(super) fn closed(&self, session: SessionId) {
        self.state().sessions.remove(&session);
    }

    /// Returns the latency to add to the traffic of a session, or `None` if the traffic must be held.
    pub(super) fn latency(&self, session: SessionId) -> Option<Duration> {
        let state = self.state();
        let mut faults = state.faults.values().filter(|(sessions, _)| sessions.contains(session));
        faults.try_fold(Duration::ZERO, |latency, (_, fault)| match fault {
            ClientFault::BlackHole => None,
            ClientFault::Delay(delay) => Some(latency.max(*delay)),
            ClientFault::DropReply { .. } => Some(latency),
        })
    }

    /// Returns the ids of the faults that would drop the reply to this write.
    pub(super) fn faults_for_write(&self, session: SessionId, op: i32, body: &[u8]) -> Vec<u64> {
        let state = self.state();
        let matching = state.faults.iter().filter(|(_, (sessions, fault))| match fault {
            ClientFault::DropReply { filter, .. } => {
                sessions.contains(session) && Request::decode(op, body).is_ok_and(|request| filter.matches(&request))
            }
            _ => false,
        });
        matching.map(|(id, _)| *id).collect()
    }

    /// Counts a dropped reply against the first of these faults that is still active. Returns `false` if none is.
    pub(super) fn take_reply(&self, faults: &[u64]) -> bool {
        let mut state = self.state();
        for id in faults {
            let Some((_, ClientFault::DropReply { count, .. })) = state.faults.get_mut(id) else { continue };
            *count = count.saturating_sub(1);
            if *count == 0 {
                state.faults.remove(id);
                self.journal.record(StoryEvent::FaultEnded { id: *id });
            }
            state.replies_dropped += 1;
            return true;
        }
        false
    }
}
