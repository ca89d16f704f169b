//! The rules for what a client may see and in which order, one predicate each. The planted bugs that break them
//! (`sim/src/catalogue`) are confined to this file, to keep the calling code simple.

use crate::config::PeerConfig;
use crate::error::ErrorCode;
use crate::front::conn::{Conn, PendingRequest, RequestState};
use crate::front::spool::{Sink, Spool};
use crate::front::{Front, FrontCtx};
use crate::ids::{SessionId, Zxid};
use crate::mutant::Planted;
use crate::tree::{DataTree, NodeChange};
use crate::wire::records::perm;
use crate::wire::txn::{Txn, TxnHeader};

/// Rules for the order of replies.
impl Conn {
    /// Returns whether queued reads must wait because the client is not consuming its output. If a later write is in
    /// flight, the read runs at once instead: that write may be applied at any time, and the read must not see it.
    pub(super) fn holds_reads(&self, cfg: &PeerConfig) -> bool {
        if cfg.mutants.has(Planted::HeldReadsRunAfterCatchUp) && self.is_held() {
            return true;
        }
        let early = usize::from(cfg.mutants.has(Planted::OutputAtItsBoundIsTooMuch));
        self.unsent() + early > cfg.limits.client_output_bytes
            && (!self.pending.iter().any(|p| p.state.is_in_flight())
                || cfg.mutants.has(Planted::SlowReadSeesLaterWrite))
    }

    /// Returns whether the newest request is a sync that is still in flight. A later write must not be submitted until
    /// the sync completes, because the sync's reply reflects everything applied when it is sent.
    pub(super) fn awaits_sync(&self, cfg: &PeerConfig) -> bool {
        matches!(self.pending.back(), Some(PendingRequest { state: RequestState::Sync { .. }, .. }))
            && !cfg.mutants.has(Planted::ReplyNamesOlderZxid)
    }

    /// Returns the zxid for a write reply that had to wait. An earlier read or sync may have been answered with a
    /// higher zxid than the write's own, and reply zxids must not decrease.
    pub(super) fn zxid_of_reply(&self, txn_zxid: Zxid, cfg: &PeerConfig) -> Zxid {
        if cfg.mutants.has(Planted::ReplyNamesOlderZxid) { txn_zxid } else { txn_zxid.max(self.seen) }
    }

    /// Returns the zxid for the reply to a read: the last zxid applied to the tree that served it.
    pub(super) fn zxid_of_read(&self, tree: Zxid, cfg: &PeerConfig) -> Zxid {
        if cfg.mutants.has(Planted::ReadNamesTheZxidThatTheClientKnew) { self.seen } else { tree }
    }

    /// Returns the index of the pending request that produced this transaction. Only the oldest write can match, and
    /// only if the transaction was proposed after the session moved here. Xids may repeat, so any other match is a
    /// coincidence (docs/protocol/client.md 12).
    pub(super) fn matching_request(&self, header: &TxnHeader, cfg: &PeerConfig) -> Option<usize> {
        let waiting = |(i, p): (usize, &PendingRequest)| Some((i, p.xid, p.state.awaited_opcode()?));
        let (i, xid, op) = self.pending.iter().enumerate().find_map(waiting)?;
        let is_match = (header.zxid > self.since && xid == header.cxid)
            || cfg.mutants.has(Planted::TxnAnswersOldestWriteOfSession);
        (is_match && op.may_become(header.kind)).then_some(i)
    }
}

/// Rules for watch notifications.
impl Conn {
    /// Returns whether the client has READ permission on the changed znode. Without it, the watch is consumed but no
    /// event is sent.
    pub(super) fn may_be_notified_of(&self, change: &NodeChange, tree: &DataTree, cfg: &PeerConfig) -> bool {
        tree.permits(&change.acl, perm::READ, &self.ids, &cfg.features.auth)
            || cfg.mutants.has(Planted::EventsWithoutReadPermission)
    }
}

/// Returns whether the client has seen a newer zxid than this server. Serving it would show it older state than it has
/// already seen.
pub(super) fn is_ahead(client: Zxid, server: Zxid, cfg: &PeerConfig) -> bool {
    client > server && !cfg.mutants.has(Planted::ClientAheadOfServerIsAccepted)
}

/// Returns whether the transaction is a SessionMoved error, which closes the session's connection to this server.
pub(super) fn has_moved(txn: &Txn<'_>, cfg: &PeerConfig) -> bool {
    matches!(txn, Txn::Error(ErrorCode::SessionMoved)) && !cfg.mutants.has(Planted::MovedSessionKeepsItsConnection)
}

/// Planted bugs that have no corresponding rule.
impl Front {
    pub(super) fn inject_resumption_bug(&mut self, slot: usize, session: SessionId, cfg: &PeerConfig) {
        if cfg.mutants.has(Planted::IdentitySurvivesConnection)
            && let Some(before) = self.by_session.get(&session.0)
        {
            self.conns[slot].ids = self.conns[*before as usize].ids.clone();
        }
    }
}

impl Conn {
    pub(super) fn inject_ping_during_hold(&mut self, ctx: &mut FrontCtx<'_>) {
        if ctx.cfg.mutants.has(Planted::PingAnsweredDuringHold) && self.is_held() {
            self.xids.send_early_ping(
                &mut Sink { link: self.link, outbox: ctx.out, spool: &mut Spool::default() },
                self.seen,
            );
        }
    }
}
