//! The longer bodies and the state of this module's planted bugs.

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::disk::Recovered;
use crate::error::ErrorCode;
use crate::event::Outbox;
use crate::ids::{Now, SessionId};
use crate::peer::roles::new_tracker;
use crate::peer::{Peer, State};
use crate::session::ExpiryQueue;
use crate::wire::opcode::Opcode;
use crate::wire::packet::ForwardedRequest;
use crate::wire::txn::{Txn, decode_record};

/// The state that only planted bugs use.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct BugState {
    /// The session timers of a learner that misses the activity on other servers.
    pub(super) expiry: ExpiryQueue,
    /// The sessions that a new leader knew before it applied its initial history.
    pub(super) old_sessions: BTreeMap<SessionId, i32>,
}

impl BugState {
    pub(super) fn new(cfg: &PeerConfig) -> Self {
        Self { expiry: ExpiryQueue::new(cfg.timing.tick_ms), old_sessions: BTreeMap::new() }
    }

    pub(super) fn track_session(&mut self, now: Now, session: SessionId, txn: &Txn<'_>) {
        match txn {
            Txn::CreateSession { timeout } => self.expiry.touch(now.mono_ms, session, (*timeout).into()),
            Txn::CloseSession { .. } => self.expiry.remove(session),
            _ => {}
        }
    }
}

pub(super) fn is_no_node_error(payload: &[u8]) -> bool {
    matches!(decode_record(payload), Ok((_, Txn::Error(ErrorCode::NoNode), _)))
}

impl Peer {
    /// Truncates the uncommitted tail of the log. Returns whether there is one.
    pub(super) fn drop_uncommitted_tail(&mut self, recovered: &Recovered, out: &mut Outbox) -> bool {
        let has_tail = recovered.last_logged > recovered.committed_hint;
        if has_tail {
            self.state = State::Settling;
            self.disk.truncate(recovered.committed_hint, out);
            self.walk_wanted |= !recovered.has_snapshot;
        }
        has_tail
    }

    pub(super) fn track_only_old_sessions(&mut self, now: Now) {
        let sessions = core::mem::take(&mut self.bugs.old_sessions);
        if let State::Leading(p) | State::Standalone(p) = &mut self.state {
            p.tracker = new_tracker(&self.cfg);
            sessions.into_iter().for_each(|(session, timeout)| p.tracker.add(now.mono_ms, session, timeout, None));
        }
    }

    /// Applies only the start of a `multi`. Returns whether it did.
    pub(super) fn apply_start_of_multi(&mut self, payload: &[u8]) -> bool {
        decode_record(payload).is_ok_and(|(header, txn, _)| self.tree.begin_multi(&header, &txn))
    }

    pub(super) fn apply_uncommitted(&mut self, now: Now, out: &mut Outbox) {
        self.history.commit_to(self.disk.durable());
        self.apply_ready(now, out);
    }

    /// Returns whether this server applies a transaction after its recovery and before it serves clients.
    pub(super) fn applies_before_serving(&self) -> bool {
        self.front.serving().is_none() && !matches!(self.state, State::Recovering)
    }

    /// Answers the revalidation of a local client without confirming the quorum.
    pub(super) fn answer_unconfirmed(&mut self, now: Now, session: SessionId, valid: bool, out: &mut Outbox) {
        let before = self.with_leader(now, out, |p, _| p.zab.last_proposed());
        let (front, mut ctx) = self.front_ctx(now, out);
        front.revalidated(session, before.filter(|_| valid), &mut ctx);
    }

    pub(super) fn expire_by_own_clock(&mut self, now: Now, out: &mut Outbox) {
        for session in self.bugs.expiry.expire(now.mono_ms) {
            let request = ForwardedRequest { session, cxid: 0, op: Opcode::CloseSession.code(), body: &[] };
            self.with_learner(now, out, |l, ctx| l.forward(&request, &[], ctx));
        }
    }
}
