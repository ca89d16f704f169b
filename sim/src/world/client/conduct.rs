//! What a client is waiting for, and what it has done that entitles a server to close its connection.

use quorate_core::ids::{Millis, SessionId, Zxid};
use quorate_core::wire::opcode::Opcode;

use super::keeper::Dialect;
use super::receive::decode_request;
use super::{Client, PendingRequest, State};
use crate::base::time::Micros;

/// What a client has done in its current session that a server may react to later.
#[derive(Debug, Default)]
pub(super) struct Conduct {
    /// Whether it has sent closeSession, or has the session from a read-only server, which no other server knows.
    pub(super) may_have_ended: bool,
    /// Whether it has left a handshake unanswered or kept an old connection. Another server may then take the session.
    pub(super) may_have_moved: bool,
}

impl Client {
    /// Returns whether the client is connected, reads its replies and sends pings.
    pub(crate) fn is_attentive(&self) -> bool {
        self.state == State::Attached && self.connection.silent_until == 0 && !self.paused
    }

    pub(crate) const fn timeout_ms(&self) -> Millis {
        (self.session.timeout / 1000) as Millis
    }

    pub(crate) const fn connection_name(&self) -> u64 {
        self.connection.name
    }

    pub(crate) const fn last_seen(&self) -> Zxid {
        self.session.seen
    }

    pub(crate) const fn may_have_ended(&self) -> bool {
        self.session.conduct.may_have_ended
    }

    pub(crate) const fn may_have_moved(&self) -> bool {
        self.session.conduct.may_have_moved
    }

    /// Returns what the client is waiting for, and since when that has been next in line.
    pub(crate) fn awaited(&self) -> Option<(&'static str, Micros)> {
        let connection = &self.connection;
        match self.waits_since() {
            _ if self.state == State::Handshake && !self.paused => Some(("its handshake", connection.last_received)),
            // A server delays its reply to a failed authentication.
            _ if !self.is_attentive() || connection.login.is_in_progress() => None,
            Some(since) => Some(("a request", since)),
            None => (connection.pings > 0).then(|| ("a ping", connection.last_sent.max(connection.last_received))),
        }
    }

    /// Returns whether the client has done something after which a server closes the connection.
    pub(crate) fn has_provoked_close(&self) -> bool {
        // C3 checks the outcome of these requests, including whether the connection stays open.
        let may_close = |pending: &PendingRequest| {
            if pending.frame.len() + if self.behaviour.wide_xids { 4 } else { 0 } > self.behaviour.servers.frame_max {
                return true;
            }
            let (op, body, request) = decode_request(&pending.frame);
            if self.connection.dialect.decode(op, body).is_some() {
                return self.connection.dialect != Dialect::Keeper { writes: true };
            }
            let is_internal = |op| matches!(op, Opcode::CreateSession | Opcode::DeleteContainer | Opcode::Error);
            let may_fail = |op| matches!(op, Opcode::Auth | Opcode::Sasl | Opcode::Check);
            request.is_err() || Opcode::of(op).is_none_or(|op| is_internal(op) || may_fail(op))
        };
        self.connection.wrong_password
            || self.connection.skips_authentication
            || (self.session.id != SessionId::NONE && self.session.conduct.may_have_ended)
            || self.connection.pending.iter().any(may_close)
    }
}
