//! Reports completed requests: every write if the audit log is enabled, and every slow request.

use alloc::boxed::Box;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::error::ErrorCode;
use crate::event::{AuditEntry, Event};
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::tree::{Applied, OpResult};
use crate::wire::client::{EventKind, keeper};
use crate::wire::opcode::WriteOp;
use crate::wire::txn::{Txn, TxnHeader};

/// The xid, opcode and body of a write that has no result yet, kept for the audit log.
pub(super) type UnauditedWrite = (i32, i32, Bytes);

impl Front {
    /// Saves a copy of a write for the audit log until its result is known, because an error transaction does not
    /// contain the request that failed.
    pub(super) fn keep_for_audit(&mut self, slot: usize, xid: i32, op: i32, body: &[u8], ctx: &FrontCtx<'_>) {
        if ctx.cfg.audit && (WriteOp::of(op).is_some_and(|op| op != WriteOp::Sync) || keeper::is_write(op)) {
            self.conns[slot].unaudited.push_back((xid, op, Bytes::copy_from_slice(body)));
        }
    }

    /// Emits the audit event for the write with this xid, now that its result is known.
    pub(super) fn audit(
        &mut self,
        slot: usize,
        xid: i32,
        err: ErrorCode,
        txn: Option<&Txn<'_>>,
        ctx: &mut FrontCtx<'_>,
    ) {
        let conn = &mut self.conns[slot];
        let Some(i) = conn.unaudited.iter().position(|write| write.0 == xid) else { return };
        let Some((_, op, body)) = conn.unaudited.remove(i) else { return };
        let mut paths = Vec::new();
        txn.into_iter().for_each(|txn| collect_created_paths(txn, &mut paths));
        let ids = conn.ids.iter().map(|id| (id.scheme().to_string(), id.id().to_string())).collect();
        let audited = AuditEntry { session: conn.session, client: Some(conn.remote), ids, op, body, paths, err };
        ctx.out.event(Event::Audited(Box::new(audited)));
    }

    /// Emits the audit event for the ephemeral znodes deleted at the end of a session. Every server does this.
    pub(super) fn audit_session_close(&self, header: &TxnHeader, applied: &Applied, ctx: &mut FrontCtx<'_>) {
        let deleted = applied.changes.iter().filter(|change| change.kind == EventKind::Deleted);
        let paths: Vec<String> = deleted.map(|change| change.path.clone()).collect();
        if !paths.is_empty() {
            let (op, err) = (header.kind, ErrorCode::Ok);
            let (ids, body) = (Vec::new(), Bytes::new());
            let audited = AuditEntry { session: header.session, client: None, ids, op, body, paths, err };
            ctx.out.event(Event::Audited(Box::new(audited)));
        }
    }

    /// Emits a slow request event if the reply just sent took longer than the configured threshold.
    pub(super) fn report_if_slow(&self, slot: usize, took_ms: Millis, ctx: &mut FrontCtx<'_>) {
        let limit = ctx.cfg.slow_request_ms;
        if limit > 0 && took_ms > limit {
            let conn = &self.conns[slot];
            // If more requests are pending, the last opcode received belongs to one of those.
            let op = conn.stats.last_op.filter(|_| conn.pending.is_empty());
            ctx.out.event(Event::SlowRequest { session: conn.session, client: conn.remote, op, took_ms });
        }
    }
}

/// Appends the final path of every znode that the transaction creates, including any sequence suffix.
fn collect_created_paths(txn: &Txn<'_>, paths: &mut Vec<String>) {
    let created = txn.changes().filter(|change| matches!(change.op, Txn::Create { .. }));
    paths.extend(created.filter_map(|change| change.op.path().map(String::from)));
}

/// Returns the error code of a transaction's result. For a multi, that is the code of the first failed operation.
pub(super) fn outcome(result: &OpResult) -> ErrorCode {
    match result {
        OpResult::Error(err) => *err,
        OpResult::Multi(all) => all.iter().map(outcome).find(|err| *err != ErrorCode::Ok).unwrap_or(ErrorCode::Ok),
        _ => ErrorCode::Ok,
    }
}
