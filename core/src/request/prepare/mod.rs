//! Turns each request into one transaction, on the leader (docs/protocol/client.md 4.1, 5, 6).
//!
//! A request is validated against the *projected* tree: the applied tree plus the changes of all transactions in
//! flight. Each transaction carries the tree digest of that projection, so that every server can verify that it reached
//! the same state.

mod bounds;
mod budget;
mod create;
mod keeper;
mod multi;
mod ops;
mod paths;
#[cfg(feature = "mutants")]
mod planted;
mod projection;
mod quota;
mod reconfig;
mod sessions;

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::config::{Auth, BudgetError, PeerConfig, RequestBounds};
use crate::error::ErrorCode;
use crate::hash::indexed;
use crate::ids::{Millis, Now, SessionId, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::jute::Put;
use crate::mutant::{Mutants, plant};
use crate::request::ClientRequest;
pub use crate::request::ClientRequest as Incoming;
use crate::session::{self, Origin, SessionTracker};
use crate::tree::acl::{self, AclIndexes};
use crate::tree::{DataTree, KnownSets};
use crate::wire::client::keeper::is_write as is_keeper_write;
use crate::wire::client::{Request, SharedAcl, Undecodable};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::Id;
use crate::wire::txn::{Txn, TxnDigest, TxnHeader, encode_record};
use bounds::BoundWarnings;
use budget::Budget;
use projection::Projection;
use quota::QuotaViolations;
pub(crate) use reconfig::MembershipState;

/// The size in bytes of the tree digest, which follows the body of a record.
const DIGEST_LEN: usize = 12;
/// An upper bound on the bytes that a record's header, a sequence number and the counters add to a request.
const OVERHEAD_MAX: usize = 64;

/// The result of preparing a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A transaction record was appended to the output. It may be an error transaction.
    Txn,
    /// The request was dropped without a reply, because its session has ended.
    Dropped,
    /// The request failed with this error and produced no transaction.
    Refused(ErrorCode),
}

/// The configuration settings that affect how requests are prepared.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Rules {
    sid: Sid,
    extended_types: bool,
    enforce_quota: bool,
    auth: Auth,
    tree_digest: bool,
    local_sessions: bool,
    multi_address: bool,
    container_never_used_ms: Millis,
    /// The maximum size of a transaction record, in bytes. ZooKeeper can neither receive a larger one nor read it from
    /// its log.
    record_max: usize,
    /// The number of bytes by which an ACL may grow when its "auth" entries are expanded to the client's identities.
    /// This keeps the record within the size limit.
    growth_max: usize,
    bounds: RequestBounds,
    budget_error: BudgetError,
    mutants: Mutants,
}

impl Rules {
    /// Returns whether a record with this many bytes of header and body, and its tree digest, is within the limit.
    const fn fits(&self, bytes: usize) -> bool {
        bytes + DIGEST_LEN <= self.record_max
    }

    /// Returns whether the record of a single operation may be too long. Each byte of invalid UTF-8 in its request
    /// becomes three, and "auth" ACL entries are expanded.
    const fn may_overflow(&self, request_bytes: usize) -> bool {
        !self.fits(3 * request_bytes + self.growth_max + OVERHEAD_MAX)
    }
}

/// Turns requests into transactions, one at a time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Preparer {
    rules: Rules,
    #[serde(deserialize_with = "indexed")]
    projection: Projection,
    /// The ACL of the last create or setACL, cached because most requests use the same one.
    last_acl: SharedAcl,
    /// The indexes of the long ACLs that transactions in flight introduce.
    #[serde(skip)]
    long_acls: Cache<AclIndexes>,
    bound_warnings: BoundWarnings,
    exceeded: QuotaViolations,
    budget: Budget,
    /// The number of voters beyond which no request grows an ensemble in which this server votes.
    voter_limit: Option<(Sid, u32)>,
}

/// The context for preparing one request: the state to validate against, the requester, and the transaction's header
/// values.
struct PrepareContext<'a> {
    rules: &'a Rules,
    projection: &'a mut Projection,
    last_acl: &'a mut SharedAcl,
    long_acls: &'a mut AclIndexes,
    bound_warnings: &'a mut BoundWarnings,
    exceeded: &'a mut QuotaViolations,
    budget: &'a mut Budget,
    tree: &'a DataTree,
    ids: &'a [Id<'static>],
    session: SessionId,
    /// Whether the session is known to the whole ensemble: only then may it own ephemerals.
    global: bool,
    zxid: Zxid,
    time: Millis,
    mono_ms: Millis,
}

impl Preparer {
    /// Creates a preparer with no transactions in flight. All later calls must be given the same `tree`.
    #[must_use]
    pub fn new(cfg: &PeerConfig, tree: &DataTree) -> Self {
        let features = &cfg.features;
        let rules = Rules {
            sid: cfg.sid,
            extended_types: features.extended_types,
            enforce_quota: features.enforce_quota,
            auth: features.auth.clone(),
            tree_digest: features.tree_digest,
            local_sessions: features.local_sessions,
            multi_address: features.multi_address,
            container_never_used_ms: cfg.timing.container_never_used_ms,
            record_max: cfg.limits.frame_max + cfg.limits.frame_extra,
            growth_max: acl::growth_max(&cfg.limits),
            bounds: cfg.limits.bounds.clone(),
            budget_error: features.budget_error,
            mutants: cfg.mutants,
        };
        Self {
            rules,
            projection: Projection::new(tree),
            last_acl: SharedAcl::from([]),
            long_acls: Cache::default(),
            bound_warnings: BoundWarnings::default(),
            exceeded: QuotaViolations::default(),
            budget: Budget::new(cfg.limits.memory.tree_bytes),
            voter_limit: None,
        }
    }

    pub(crate) const fn set_budget(&mut self, bytes: u64) {
        self.budget.set_limit(bytes);
    }

    /// Turns a request into the transaction `zxid` and appends the record to `out`.
    ///
    /// Unless the outcome is [`Outcome::Txn`], nothing is appended and the zxid remains unused. The caller must propose
    /// every prepared transaction, because later requests are validated as if it had been applied.
    #[allow(clippy::too_many_arguments)]
    pub fn prepare(
        &mut self,
        incoming: &ClientRequest<'_>,
        zxid: Zxid,
        now: Now,
        tree: &DataTree,
        tracker: &mut SessionTracker,
        out: &mut Vec<u8>,
    ) -> Outcome {
        self.build_record(incoming, zxid, now, out, |this, header, out| {
            this.body(incoming, header, now, tree, tracker, out).map_err(|failure| failure.or_moved(incoming, tracker))
        })
    }

    /// Encodes a transaction record whose body is written by the closure `body`, or an error record if that fails with
    /// a logged error or makes the record too long.
    fn build_record(
        &mut self,
        incoming: &ClientRequest<'_>,
        zxid: Zxid,
        now: Now,
        out: &mut Vec<u8>,
        body: impl FnOnce(&mut Self, &TxnHeader, &mut Vec<u8>) -> Result<(), Failure>,
    ) -> Outcome {
        let start = out.len();
        let kind = if is_keeper_write(incoming.op) { WriteOp::Multi.code() } else { incoming.op };
        let mut header = TxnHeader { session: incoming.session, cxid: incoming.cxid, zxid, time: now.wall_ms, kind };
        header.encode(out);
        // A multi rolls itself back. Other requests pay for an undo log only if they may need it.
        let is_tentative = kind != WriteOp::Multi.code() && self.rules.may_overflow(incoming.body.len());
        if is_tentative {
            self.projection.begin();
        }
        let result = body(self, &header, out).and_then(|()| {
            self.rules.fits(out.len() - start).then_some(()).ok_or(Failure::Logged(ErrorCode::MarshallingError))
        });
        match result {
            Ok(()) if is_tentative => self.projection.keep(),
            Err(_) if is_tentative => self.projection.roll_back(),
            _ => {}
        }
        match result.inspect_err(|_| self.budget.roll_back(zxid)) {
            Ok(()) => {
                if self.rules.tree_digest {
                    out.put_i32(TxnDigest::VERSION);
                    out.put_i64(self.projection.digest() as i64);
                }
                Outcome::Txn
            }
            Err(Failure::Logged(code)) => {
                out.truncate(start);
                header.kind = Opcode::Error.code();
                encode_record(&header, &Txn::Error(code), None, out);
                Outcome::Txn
            }
            Err(Failure::Dropped) => {
                out.truncate(start);
                Outcome::Dropped
            }
            Err(Failure::Refused(code)) => {
                out.truncate(start);
                Outcome::Refused(code)
            }
        }
    }

    /// Takes the warning to log if the last request exceeded a quota or a limit.
    pub fn quota_warning(&mut self) -> Option<String> {
        self.exceeded.take().or_else(|| self.bound_warnings.take())
    }
    /// Returns the number of writes rejected by a hard quota, per top-level znode.
    #[must_use]
    pub fn quota_refusals(&self) -> Vec<(String, u64)> {
        self.exceeded.refusals()
    }
    /// Returns the number of writes that the memory budget has refused.
    #[must_use]
    pub const fn memory_refusals(&self) -> u64 {
        self.budget.refused()
    }

    /// Returns the values that applying the transactions in flight can reuse.
    pub(crate) fn known_sets(&mut self) -> &mut KnownSets {
        &mut self.projection.known_sets
    }

    /// Tells the preparer that all transactions up to `zxid` have been applied to `tree`.
    pub fn applied(&mut self, zxid: Zxid, tree: &DataTree) {
        self.projection.applied(zxid, tree);
        if !self.long_acls.is_empty() && self.projection.len() == 0 {
            // The next use of the last ACL must index it again.
            self.long_acls = Cache::default();
            self.last_acl = SharedAcl::from([]);
        }
        self.budget.applied(zxid);
    }

    /// Checks the changes in flight against `tree`, between two requests.
    pub(crate) fn check_invariants(&self, tree: &DataTree) -> Checked {
        self.projection.check_invariants(tree)?;
        self.budget.check_invariants(tree)?;
        let is_idle = self.projection.len() == 0;
        invariant!(!is_idle || self.budget.is_idle(), "only changes in flight count against the budget");
        Ok(())
    }

    /// Creates the context for preparing one request, assuming that its session is global.
    fn context<'a>(
        &'a mut self,
        incoming: &ClientRequest<'a>,
        header: &TxnHeader,
        now: Now,
        tree: &'a DataTree,
    ) -> PrepareContext<'a> {
        PrepareContext {
            rules: &self.rules,
            projection: &mut self.projection,
            last_acl: &mut self.last_acl,
            long_acls: &mut self.long_acls,
            bound_warnings: &mut self.bound_warnings,
            exceeded: &mut self.exceeded,
            budget: &mut self.budget,
            tree,
            ids: incoming.ids,
            session: incoming.session,
            global: true,
            zxid: header.zxid,
            time: header.time,
            mono_ms: now.mono_ms,
        }
    }

    /// Appends the body of the transaction.
    fn body(
        &mut self,
        incoming: &ClientRequest<'_>,
        header: &TxnHeader,
        now: Now,
        tree: &DataTree,
        tracker: &mut SessionTracker,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let Some(op) = Opcode::of(incoming.op) else {
            if !is_keeper_write(incoming.op) {
                return Err(Failure::Refused(ErrorCode::Unimplemented));
            }
            let global = self.rules.check_session(incoming, tracker)?;
            let mut ctx = PrepareContext { global, ..self.context(incoming, header, now, tree) };
            return Ok(ctx.keeper_write(incoming.op, incoming.body, out)?);
        };
        match op {
            Opcode::CreateSession => return create_session(incoming, now, self.rules.mutants, tracker, out),
            Opcode::CloseSession => {
                self.close_session(header, tree, out);
                tracker.close(incoming.session);
                return Ok(());
            }
            // Reconfig only gets here if reconfigEnabled is false, which is checked before anything else. Otherwise it
            // goes to [`Preparer::reconfigure`].
            Opcode::Write(WriteOp::Reconfig) => return Err(Failure::Logged(ErrorCode::ReconfigDisabled)),
            // Only the leader's own reaper deletes containers (docs/protocol/client.md 8.4).
            Opcode::DeleteContainer if incoming.session != SessionId::NONE || incoming.origin != Origin::Local => {
                return Err(Failure::Logged(ErrorCode::Unimplemented));
            }
            // A check is valid only inside a multi.
            Opcode::Check => {
                plant!(self.rules.mutants, LoneCheckBecomesTxn =>
                    return self.lone_check(incoming, header, now, tree, tracker, out));
                return Err(Failure::Refused(ErrorCode::Unimplemented));
            }
            Opcode::Write(_)
            | Opcode::DeleteContainer
            | Opcode::Read(_)
            | Opcode::Auth
            | Opcode::Sasl
            | Opcode::Ping
            | Opcode::Error => {}
        }
        let decoded = Request::decode_as(op, incoming.body);
        let request = match &decoded {
            Ok(request) => request,
            // A malformed multi still consumes a zxid (docs/protocol/client.md 8.3).
            Err(Undecodable::Body(_)) if op == Opcode::Write(WriteOp::Multi) => {
                return Err(Failure::Logged(ErrorCode::MarshallingError));
            }
            Err(Undecodable::Body(_)) => return Err(Failure::Refused(ErrorCode::MarshallingError)),
            Err(Undecodable::Opcode) => return Err(Failure::Refused(ErrorCode::Unimplemented)),
        };
        let session_check = self.rules.check_session(incoming, tracker);
        if let Err(Failure::Dropped) = session_check {
            return Err(Failure::Dropped);
        }
        let mut ctx =
            PrepareContext { global: matches!(session_check, Ok(true)), ..self.context(incoming, header, now, tree) };
        if let Request::Create(create) = request {
            // The flags are validated before the session (docs/protocol/client.md 4.1).
            let kind = ctx.create_kind(create)?;
            session_check?;
            ctx.create(create, kind, out)?;
            return Ok(());
        }
        session_check?;
        match request {
            Request::Delete { path, version } => ctx.delete(path.as_deref(), *version, out)?,
            Request::DeleteContainer { path } => ctx.delete_container(path.as_deref(), out)?,
            Request::SetData { path, data, version } => ctx.set_data(path.as_deref(), None, *data, *version, out)?,
            Request::SetAcl { path, acl, version } => ctx.set_acl(path.as_deref(), acl.as_deref(), *version, out)?,
            Request::Multi(parts) => ctx.multi(parts, out)?,
            // Syncs and reads need no transaction, and the other request types were handled above.
            Request::Sync { .. }
            | Request::Exists { .. }
            | Request::GetData { .. }
            | Request::GetAcl { .. }
            | Request::GetChildren { .. }
            | Request::GetChildren2 { .. }
            | Request::MultiRead(_)
            | Request::CheckWatches { .. }
            | Request::RemoveWatches { .. }
            | Request::SetWatches { .. }
            | Request::SetWatches2 { .. }
            | Request::AddWatch { .. }
            | Request::GetEphemerals { .. }
            | Request::GetAllChildrenNumber { .. }
            | Request::WhoAmI
            | Request::Ping
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::Create(_)
            | Request::Check { .. }
            | Request::Reconfig { .. }
            | Request::CreateSession { .. }
            | Request::CloseSession => return Err(Failure::Refused(ErrorCode::Unimplemented)),
        }
        Ok(())
    }
}

/// The ways in which preparing a request can fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    /// An error transaction is logged, so the failure consumes a zxid (docs/protocol/client.md 1.4).
    Logged(ErrorCode),
    Dropped,
    Refused(ErrorCode),
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self::Logged(code)
    }
}

/// Prepares createSession. Rejects a session id that is in use or has recently ended.
fn create_session(
    incoming: &ClientRequest<'_>,
    now: Now,
    mutants: Mutants,
    tracker: &mut SessionTracker,
    out: &mut Vec<u8>,
) -> Result<(), Failure> {
    let Ok(Request::CreateSession { timeout }) = Request::decode_as(Opcode::CreateSession, incoming.body) else {
        return Err(Failure::Refused(ErrorCode::MarshallingError));
    };
    let used = tracker.contains(incoming.session) || tracker.has_ended(incoming.session);
    if incoming.session == SessionId::NONE || used {
        return Err(Failure::Refused(ErrorCode::SessionExpired));
    }
    tracker.add(session::clock(now, mutants), incoming.session, timeout, Some(incoming.origin));
    out.put_i32(timeout);
    Ok(())
}
