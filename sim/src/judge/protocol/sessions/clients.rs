//! Follows the handshakes on a server's client connections, and notices requests that must touch their session.

use std::collections::BTreeMap;

use quorate_core::event::{Event, LinkEvent, Port};
use quorate_core::ids::{LinkId, SessionId};
use quorate_core::wire::records::op;

use super::{Context, Rule, int_at, long_at};
use crate::check::case::Case;

/// The first bytes of a connect request, which include its session id.
const HEAD_LEN: usize = 29;
/// The protocol version that asks for 64-bit xids. One more byte follows it.
const LONG_XIDS: i32 = 11;
const PING_XID: i32 = -2;
/// The bits of a session id below the server's byte.
const SEQUENCE: i64 = (1 << 56) - 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    Handshake,
    /// The server has accepted the request to resume a global session.
    Revalidating,
    /// The server has accepted the request to resume a local session.
    ResumingLocal,
    Live,
}

#[derive(Debug, Default)]
struct Connection {
    head: Vec<u8>,
    stage: Stage,
    /// The session that the client has asked for, or was given.
    session: Option<SessionId>,
    timeout: i32,
    has_long_xids: bool,
    spoke_in_hold: bool,
}

/// A client's request to resume a session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resumption {
    pub(super) link: LinkId,
    pub(super) session: SessionId,
    pub(super) timeout: i32,
    pub(super) is_local: bool,
    /// Whether the connection is still open. Otherwise the server may have refused the request unread.
    pub(super) is_certain: bool,
}

/// The response to a handshake.
pub(super) enum Answer {
    Created {
        session: SessionId,
        timeout: i32,
    },
    /// The response to a resumed global session.
    Resumed {
        session: SessionId,
        is_valid: bool,
    },
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    connections: BTreeMap<LinkId, Connection>,
    /// The resumption that the current input may complete.
    resuming: Option<Resumption>,
    /// The link and xid of the current input, if that is one request which counts as activity.
    request: Option<(LinkId, i32)>,
    /// The sessions that the current input has certainly touched, with their timeouts.
    active: Vec<(SessionId, i32)>,
    /// The lowest sequence that a new session id may have.
    next_id: i64,
}

impl Clients {
    pub(super) fn input(&mut self, link: LinkId, event: &LinkEvent<'_>, cx: &Context<'_, '_>) {
        let bytes = match *event {
            LinkEvent::Opened { port: Port::Client, .. } => {
                self.connections.insert(link, Connection::default());
                return;
            }
            LinkEvent::Bytes(bytes) => bytes,
            _ => return,
        };
        let Some(conn) = self.connections.get_mut(&link) else { return };
        conn.spoke_in_hold |= cx.peer.front().is_holding();
        if conn.stage == Stage::Live && !conn.has_long_xids {
            let is_one_frame = int_at(bytes, 0).is_some_and(|len| i64::from(len) + 4 == bytes.len() as i64);
            let xid = int_at(bytes, 4).filter(|xid| is_one_frame && (*xid > 0 || *xid == PING_XID));
            let is_activity = int_at(bytes, 8).is_some_and(|code| code != op::AUTH && code != op::SASL);
            self.request = xid.filter(|_| is_activity).map(|xid| (link, xid));
        } else if conn.stage == Stage::Handshake {
            conn.head.extend(bytes.iter().take(HEAD_LEN - conn.head.len()));
            conn.has_long_xids = int_at(&conn.head, 4) == Some(LONG_XIDS);
            let head = conn.head.get(usize::from(conn.has_long_xids)..).unwrap_or_default();
            let session = long_at(head, 20).map(SessionId).filter(|session| *session != SessionId::NONE);
            let Some((session, asked)) = session.zip(int_at(head, 16)) else { return };
            let timing = &cx.peer.config().timing;
            conn.timeout = i64::from(asked).min(timing.max_session_ms).max(timing.min_session_ms) as i32;
            conn.session = Some(session);
            let is_local = cx.peer.front().local_sessions().iter().any(|(_, local)| local.contains(&session));
            self.resuming = Some(Resumption { link, session, timeout: conn.timeout, is_local, is_certain: false });
        }
    }

    /// Returns the resumption that the server has just handled, or may have.
    pub(super) fn resumption(&mut self, cx: &Context<'_, '_>) -> Option<Resumption> {
        let resumption = self.resuming.take()?;
        if !cx.peer.front().owns(resumption.link) {
            return Some(resumption);
        }
        cx.peer.front().session_of(resumption.link)?;
        let conn = self.connections.get_mut(&resumption.link)?;
        conn.stage = if resumption.is_local { Stage::ResumingLocal } else { Stage::Revalidating };
        Some(Resumption { is_certain: true, ..resumption })
    }

    pub(super) fn sent(&mut self, link: LinkId, bytes: &[u8], cx: &mut Context<'_, '_>) -> Option<Answer> {
        let conn = self.connections.get_mut(&link)?;
        if conn.stage == Stage::Live {
            let is_reply = int_at(bytes, 4).is_some_and(|xid| self.request == Some((link, xid)));
            if is_reply && int_at(bytes, 16) == Some(0) && !cx.peer.front().is_holding() {
                self.active.extend(conn.session.map(|session| (session, conn.timeout)));
            }
            return None;
        }
        // A connect response has 36 bytes, and one more for the read-only flag.
        int_at(bytes, 0).filter(|len| matches!(len, 36 | 37))?;
        let (granted, timeout) = (SessionId(long_at(bytes, 12)?), int_at(bytes, 8)?);
        let (asked, stage, is_valid) = (conn.session, conn.stage, granted != SessionId::NONE);
        if is_valid {
            (conn.stage, conn.session, conn.timeout) = (Stage::Live, Some(granted), timeout);
        }
        match asked {
            Some(session) => (stage == Stage::Revalidating).then_some(Answer::Resumed { session, is_valid }),
            None if is_valid => {
                self.check_new_id(granted, cx);
                Some(Answer::Created { session: granted, timeout })
            }
            None => None,
        }
    }

    fn check_new_id(&mut self, session: SessionId, cx: &mut Context<'_, '_>) {
        let lowest = std::mem::replace(&mut self.next_id, (session.0 & SEQUENCE) + 1);
        cx.rulebook.require(Rule::SessionId, is_own(session, cx) && session.0 & SEQUENCE >= lowest, || {
            format!("the server grants session {session}, and its lowest unused sequence is {lowest:#x}")
        });
    }

    pub(super) fn event(&mut self, event: &Event, cx: &mut Context<'_, '_>) {
        if matches!(event, Event::Recovered { .. }) {
            // A standalone server has applied the rest of its log by now.
            let is_member = cx.peer.config().ensemble.is_some();
            let own = cx.peer.tree().sessions().keys().filter(|session| is_member && is_own(**session, cx));
            let by_clock = (cx.input.wall_ms << 16) & SEQUENCE;
            self.next_id = own.map(|session| (session.0 & SEQUENCE) + 1).fold(self.next_id.max(by_clock), i64::max);
        } else {
            // A connection is held only after its handshake. The clients that have spoken during the hold are active.
            let is_unfinished = |conn: &Connection| conn.stage != Stage::Live && conn.session.is_some();
            cx.rulebook.cases.reach_if(Case::UnfinishedHandshake, self.connections.values().any(is_unfinished));
            let held = self.connections.values().filter(|conn| conn.stage == Stage::Live && conn.spoke_in_hold);
            self.active = held.filter_map(|conn| Some((conn.session?, conn.timeout))).collect();
            self.connections.values_mut().for_each(|conn| conn.spoke_in_hold = false);
        }
    }

    /// Returns the session and timeout of a connection that is closed, if it had a session.
    pub(super) fn closed(&mut self, link: LinkId) -> Option<(SessionId, i32)> {
        let conn = self.connections.remove(&link)?;
        conn.session.map(|session| (session, conn.timeout))
    }

    /// Returns the next session that the current input has certainly touched, with its timeout.
    pub(super) fn take_active(&mut self) -> Option<(SessionId, i32)> {
        self.request = None;
        self.active.pop()
    }

    /// Returns the session and timeout of each connection that has a session.
    pub(super) fn connected(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.connections.values().filter_map(|conn| Some((conn.session?, conn.timeout)))
    }

    /// Returns whether a client waits to resume this global session.
    pub(super) fn is_revalidating(&self, session: SessionId) -> bool {
        self.connections.values().any(|conn| conn.stage == Stage::Revalidating && conn.session == Some(session))
    }
}

/// Returns whether a session id starts with this server's byte.
pub(super) fn is_own(session: SessionId, cx: &Context<'_, '_>) -> bool {
    (session.0 >> 56) as u8 == cx.peer.config().sid.0 as u8
}
