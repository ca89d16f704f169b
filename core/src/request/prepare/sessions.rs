//! Session checks for writes, and the preparation of closeSession (docs/protocol/client.md 2.3, 2.4, 2.6).

use alloc::borrow::Cow;
use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::ids::SessionId;
use crate::mutant::plant;
use crate::request::ClientRequest;
use crate::request::prepare::{Failure, Preparer, Rules};
use crate::session::{Origin, SessionStatus, SessionTracker};
use crate::tree::DataTree;
use crate::wire::txn::{Txn, TxnHeader};

impl Failure {
    /// Replaces an error that is found before the session is checked by SessionMoved, if the session has moved. The new
    /// connection may have a write with the same xid, and would take any other error for the answer to that write.
    pub(super) fn or_moved(self, incoming: &ClientRequest<'_>, tracker: &mut SessionTracker) -> Self {
        use ErrorCode::{BadArguments, MarshallingError, ReconfigDisabled, Unimplemented};
        let is_early = matches!(self, Self::Logged(BadArguments | MarshallingError | ReconfigDisabled | Unimplemented));
        if is_early && tracker.check(incoming.session, incoming.origin) == SessionStatus::Moved {
            return Self::Logged(ErrorCode::SessionMoved);
        }
        self
    }
}

impl Rules {
    /// Checks that the request's session may write, and returns whether the session is global.
    ///
    /// If the session has ended or is closing, a request from one of this server's clients is dropped, because the
    /// close ends its connection. A forwarded request gets an error transaction instead, because the learner matches
    /// its clients' writes against the log.
    pub(super) fn check_session(
        &self,
        incoming: &ClientRequest<'_>,
        tracker: &mut SessionTracker,
    ) -> Result<bool, Failure> {
        let ended = match incoming.origin {
            Origin::Local => Failure::Dropped,
            Origin::Learner(_) | Origin::Relayed { .. } => Failure::Logged(ErrorCode::SessionExpired),
        };
        if incoming.session == SessionId::NONE && incoming.origin == Origin::Local {
            // This is the leader's own request.
            return Ok(false);
        }
        match tracker.check(incoming.session, incoming.origin) {
            SessionStatus::Good => Ok(true),
            SessionStatus::Moved => Err(Failure::Logged(ErrorCode::SessionMoved)),
            SessionStatus::Closing => {
                plant!(self.mutants, RequestBehindCloseIsAccepted => return Ok(true));
                Err(ended)
            }
            SessionStatus::Unknown if self.local_sessions && self.may_be_local(incoming) => Ok(false),
            SessionStatus::Unknown => Err(ended),
        }
    }

    /// Returns whether a session that the leader does not know can be a local session. The id of a learner's local
    /// session cannot start with the leader's server id byte.
    fn may_be_local(&self, incoming: &ClientRequest<'_>) -> bool {
        incoming.origin == Origin::Local || incoming.session.server_byte() != (self.sid.0 & 0xff)
    }
}

impl Preparer {
    /// Prepares closeSession. The transaction lists all ephemerals of the session, including those whose creation is
    /// still in flight (ZOOKEEPER-3145).
    pub(super) fn close_session(&mut self, header: &TxnHeader, tree: &DataTree, out: &mut Vec<u8>) {
        let owned = self.projection.ephemerals_of(header.session, tree);
        for path in &owned {
            self.budget.delete(header.zxid, path, &self.projection, tree);
        }
        self.projection.close_session(header.session, &owned, header.zxid, tree);
        // A list too large for the record can be omitted, since every server finds the session's ephemerals itself. The
        // list exists for Java servers, which can miss ephemerals that are in flight.
        let list_bytes = 4 + owned.iter().map(|path| 4 + path.len()).sum::<usize>();
        let owned = if self.rules.fits(out.len() + list_bytes) { owned } else { Vec::new() };
        let paths = owned.iter().map(|path| Cow::Borrowed(path.as_str())).collect();
        Txn::CloseSession { paths: Some(paths) }.encode(header.kind, out);
    }
}
