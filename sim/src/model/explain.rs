//! Computes the transaction that a write must produce, from the request and the tree before it (docs/protocol/client.md
//! 4 to 6).

pub(super) mod keeper;
mod memory;

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{Create, Request};
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::records::{Acl, CONTAINER_OWNER, Id, perm};
use quorate_core::wire::txn::{CreateMode, SubTxn, Txn, TxnHeader};

use super::acl::{permits, stored_acl};
use super::bounds::check_data;
use super::path::{split, valid_path};
use super::quota::Excess;
use super::{Model, State, next_version};

/// The transaction that one write should produce.
#[derive(Debug)]
enum ExpectedTxn {
    Create { path: String, data: Option<Bytes>, acl: Vec<Acl<'static>>, mode: CreateMode, counter: i32 },
    Delete(String),
    SetData { path: String, data: Option<Bytes>, version: i32 },
    SetAcl { path: String, acl: Vec<Acl<'static>>, version: i32 },
    Check(String),
}

/// The bytes of a failed operation in the record of a multi.
const ERROR_ENTRY_BYTES: usize = 12;

impl ExpectedTxn {
    /// Returns the bytes that this takes in the record of a multi, with its type and length (docs/protocol/storage.md).
    fn entry_bytes(&self) -> usize {
        let data_bytes = |data: &Option<Bytes>| 4 + data.as_ref().map_or(0, Bytes::len);
        let acl_bytes =
            |acl: &[Acl<'_>]| 4 + acl.iter().map(|e| 12 + e.id.scheme().len() + e.id.id().len()).sum::<usize>();
        let (path, rest) = match self {
            Self::Create { path, data, acl, mode, .. } => {
                let mode_bytes = match mode {
                    CreateMode::Plain { .. } => 1,
                    CreateMode::Container => 0,
                    CreateMode::Ttl(_) => 8,
                };
                (path, data_bytes(data) + acl_bytes(acl) + mode_bytes + 4)
            }
            Self::Delete(path) => (path, 0),
            Self::SetData { path, data, .. } => (path, data_bytes(data) + 4),
            Self::SetAcl { path, acl, .. } => (path, acl_bytes(acl) + 4),
            Self::Check(path) => (path, 4),
        };
        12 + path.len() + rest
    }
}

/// What a leader does besides proposing the transaction of a write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SideEffects {
    /// Whether it logs that the write exceeds a quota, unless it has recently logged such a warning.
    pub(crate) warns_of_quota: bool,
}

type Prediction = Result<ExpectedTxn, ErrorCode>;

/// The model's tree overlaid with the changes of earlier operations in the same request.
struct Projection<'a> {
    model: &'a Model,
    changed: BTreeMap<String, Option<State>>,
    /// Whether the session is global, and can therefore own ephemeral znodes.
    global: bool,
    /// The leader's last applied zxid, at which quotas are looked up.
    applied: i64,
    /// The zxid and the time of the transaction, which a check of a stat sees after earlier operations.
    stamp: (i64, i64),
    /// The bytes of a multi's record so far.
    record_bytes: usize,
    side_effects: Cell<SideEffects>,
}

impl<'a> Projection<'a> {
    fn new(model: &'a Model, session: SessionId, applied: Zxid, stamp: (i64, i64)) -> Self {
        let (global, record_bytes, side_effects) = (model.is_alive(session), TxnHeader::LEN + 4, Cell::default());
        Self { model, changed: BTreeMap::new(), global, applied: applied.0, stamp, record_bytes, side_effects }
    }
    fn check_quota(&self, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
        let excess = self.model.quota_excess(self.applied, path, count, bytes);
        if excess != Excess::None {
            self.side_effects.set(SideEffects { warns_of_quota: true });
        }
        if excess == Excess::Refused { Err(ErrorCode::QuotaExceeded) } else { Ok(()) }
    }
    fn stored_acl(&self, acl: Option<&[Acl<'_>]>, ids: &[Id<'_>]) -> Result<Vec<Acl<'static>>, ErrorCode> {
        self.model.settings.check_acl_length(acl)?;
        stored_acl(acl, ids, self.model.rules.sasl, &self.model.settings)
    }
    fn get(&self, path: &str) -> Option<&State> {
        let path = if path.is_empty() { "/" } else { path };
        match self.changed.get(path) {
            Some(state) => state.as_ref(),
            None => self.model.state(path),
        }
    }
    fn edit(&mut self, path: &str, f: impl FnOnce(&mut State)) {
        let path = if path.is_empty() { "/" } else { path };
        let mut state = self.get(path).cloned();
        if let Some(state) = &mut state {
            f(state);
        }
        self.changed.insert(path.into(), state);
    }
    fn take_effect(&mut self, want: &ExpectedTxn, session: SessionId) {
        let (zxid, time) = self.stamp;
        self.record_bytes += want.entry_bytes();
        match want {
            ExpectedTxn::Create { path, data, acl, mode, .. } => {
                let owner = match mode {
                    CreateMode::Plain { ephemeral: true } => session.0,
                    CreateMode::Plain { ephemeral: false } => 0,
                    CreateMode::Container => CONTAINER_OWNER,
                    CreateMode::Ttl(ttl) => (0xff_u64 << 56) as i64 | *ttl,
                };
                if let Some((parent, _)) = split(path) {
                    self.edit(parent, |s| {
                        s.created += 1;
                        s.children += 1;
                        s.pzxid = zxid;
                    });
                }
                self.changed.insert(path.clone(), Some(State::born(zxid, time, data.clone(), acl.clone(), owner)));
            }
            ExpectedTxn::Delete(path) => {
                if let Some((parent, _)) = split(path) {
                    self.edit(parent, |s| (s.children, s.pzxid) = (s.children - 1, zxid));
                }
                self.changed.insert(path.clone(), None);
            }
            ExpectedTxn::SetData { path, version, data } => self.edit(path, |s| {
                s.version = *version;
                s.data = data.clone();
                s.mzxid = zxid;
                s.mtime = time;
            }),
            ExpectedTxn::SetAcl { path, acl, version } => self.edit(path, |s| {
                s.acl = acl.clone().into();
                s.aversion = *version;
            }),
            ExpectedTxn::Check(_) => {}
        }
    }
}

impl Model {
    /// Checks that `txn`, the next transaction after the model's current state, is the correct result of this session's
    /// request.
    ///
    /// `applied` is the last applied zxid of the leader that prepared it. `request` is `None` if the request's body was
    /// malformed.
    pub fn explain(
        &self,
        session: SessionId,
        ids: &[Id<'_>],
        request: Option<&Request<'_>>,
        txn: &Txn<'_>,
        applied: Zxid,
    ) -> Result<(), String> {
        self.explain_in(&mut Projection::new(self, session, applied, (0, 0)), session, ids, request, txn)
    }

    /// Like [`Model::explain`], for the transaction with this header.
    pub(crate) fn explain_request(
        &self,
        header: &TxnHeader,
        ids: &[Id<'_>],
        request: Option<&Request<'_>>,
        txn: &Txn<'_>,
        applied: Zxid,
    ) -> Result<SideEffects, String> {
        let mut view = Projection::new(self, header.session, applied, (header.zxid.0, header.time));
        self.explain_in(&mut view, header.session, ids, request, txn).map(|()| view.side_effects.get())
    }

    fn explain_in(
        &self,
        view: &mut Projection<'_>,
        session: SessionId,
        ids: &[Id<'_>],
        request: Option<&Request<'_>>,
        txn: &Txn<'_>,
    ) -> Result<(), String> {
        match (request, txn) {
            // The tree does not know which connection owns a session. Such a request is rejected without a reply
            // (docs/protocol/client.md 2.4).
            (_, Txn::Error(ErrorCode::SessionMoved)) => return Ok(()),
            (Some(Request::CloseSession), Txn::CloseSession { .. })
            | (Some(Request::CreateSession { .. }), Txn::CreateSession { .. }) => return Ok(()),
            // This is checked before everything else.
            (Some(Request::Reconfig { .. }), Txn::Error(ErrorCode::ReconfigDisabled)) if !self.rules.reconfig => {
                return Ok(());
            }
            _ => {}
        }
        let global = self.is_alive(session);
        // Create flags are validated before the session (docs/protocol/client.md 4.1).
        if let Some(Request::Create(c)) = request
            && let Err(code) = view.mode(c, false)
        {
            return matches(&Err(code), txn).map_err(|e| format!("{request:?}: {e}"));
        }
        if !global && self.was_granted(session) {
            if matches!(txn, Txn::Error(ErrorCode::SessionExpired)) {
                return Ok(());
            }
            // A malformed request is rejected before its session is checked.
            if request.is_some() {
                return Err(format!("session {session} is not alive, and its write produced {txn:?}"));
            }
        }
        // A local session can do anything except own ephemeral znodes.
        if !global && !self.rules.local_sessions && request.is_some() {
            return Err(format!("session {session} is not alive, and its write produced {txn:?}"));
        }
        if matches!(request, Some(Request::Reconfig { .. })) && self.rules.reconfig {
            return self.explain_reconfig_permission(ids, txn);
        }
        let want = match request {
            Some(Request::Multi(parts)) => return explain_multi(view, session, ids, parts, txn),
            Some(Request::Create(c)) => view.create(c, ids, false),
            Some(other) => view.other(other, ids),
            None => Err(ErrorCode::MarshallingError),
        };
        matches(&want, txn).map_err(|e| format!("{request:?}: {e}"))
    }
}

/// Returns whether a request upgrades a local session to a global one (docs/protocol/client.md 2.6): create or create2
/// with an ephemeral flag, alone or in a multi.
#[must_use]
pub(crate) fn makes_ephemeral(request: &Request<'_>) -> bool {
    match request {
        Request::Create(c) => {
            matches!(WriteOp::of(c.op), Some(WriteOp::Create | WriteOp::Create2)) && matches!(c.flags, 1 | 3)
        }
        Request::Multi(parts) => parts.iter().any(makes_ephemeral),
        _ => false,
    }
}

/// Returns the result type for one operation of a multi (docs/protocol/client.md 6). Type 1 (create) has no Stat, and
/// type 15 (create2) has one.
#[must_use]
pub(crate) fn part_code(part: &Request<'_>) -> i32 {
    match part {
        Request::Create(c)
            if matches!(WriteOp::of(c.op), Some(WriteOp::Create | WriteOp::CreateTtl)) && matches!(c.flags, 0..=3) =>
        {
            WriteOp::Create.code()
        }
        Request::Create(_) => WriteOp::Create2.code(),
        other => other.op(),
    }
}

fn explain_multi(
    view: &mut Projection<'_>,
    session: SessionId,
    ids: &[Id<'_>],
    parts: &[Request<'_>],
    txn: &Txn<'_>,
) -> Result<(), String> {
    if parts.iter().any(malformed) {
        return match txn {
            Txn::Error(ErrorCode::MarshallingError) => Ok(()),
            other => Err(format!("a malformed multi produced {other:?}")),
        };
    }
    let Txn::Multi(subs) = txn else { return Err(format!("a multi produced {txn:?}")) };
    let mut wants: Vec<Prediction> = Vec::new();
    for (i, part) in parts.iter().enumerate() {
        let want = match part {
            Request::Create(c) => view.create(c, ids, true),
            other => view.other(other, ids),
        };
        // The record keeps room for the errors of the remaining operations, and for the digest.
        let reserved = view.record_bytes + (parts.len() - i - 1) * ERROR_ENTRY_BYTES + keeper::DIGEST_BYTES;
        let fits = |want: &ExpectedTxn| reserved + want.entry_bytes() <= view.model.settings.record_max();
        let want = want.and_then(|want| if fits(&want) { Ok(want) } else { Err(ErrorCode::MarshallingError) });
        if let Ok(want) = &want {
            view.take_effect(want, session);
        }
        let failed = want.is_err();
        wants.push(want);
        if failed {
            break;
        }
    }
    // The operations before the failing one stay in the record, but none of them takes effect.
    wants.resize_with(parts.len(), || Err(ErrorCode::RuntimeInconsistency));
    if subs.len() != wants.len() {
        return Err(format!("a multi of {} operations produced {} sub-transactions", wants.len(), subs.len()));
    }
    for (i, (want, sub)) in wants.iter().zip(subs).enumerate() {
        let SubTxn { kind, body } = sub;
        let txn = Txn::decode(*kind, &mut Reader::new(body)).map_err(|e| format!("part {i}: {e}"))?;
        matches(want, &txn).map_err(|e| format!("part {i} of {parts:?}: {e}"))?;
    }
    Ok(())
}

/// Returns whether this operation makes the whole multi malformed (docs/protocol/client.md 6).
fn malformed(part: &Request<'_>) -> bool {
    match part {
        Request::Create(c) => c.path.is_none() || (c.op != WriteOp::CreateTtl.code() && !(0..=4).contains(&c.flags)),
        Request::Delete { path, .. } | Request::SetData { path, .. } | Request::Check { path, .. } => path.is_none(),
        _ => true,
    }
}

impl Projection<'_> {
    fn create(&self, c: &Create<'_>, ids: &[Id<'_>], in_multi: bool) -> Prediction {
        let mode = self.mode(c, in_multi)?;
        if matches!(c.flags, 1 | 3) && !self.global {
            return Err(ErrorCode::SessionExpired);
        }
        let path = c.path.as_deref().ok_or(ErrorCode::MarshallingError)?;
        if !path.contains('/') || path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let sequential = matches!(c.flags, 2 | 3 | 6);
        self.model.settings.check_new_path(path, sequential)?;
        check_data(path, c.data)?;
        let acl = self.stored_acl(c.acl.as_deref(), ids)?;
        let (parent, _) = split(path).unwrap_or(("/", ""));
        let parent_state = self.get(parent).ok_or(ErrorCode::NoNode)?;
        check_permission(parent_state, perm::CREATE, ids)?;
        let path = if sequential { format!("{path}{:010}", parent_state.created) } else { path.to_string() };
        if !valid_path(&path) {
            return Err(ErrorCode::BadArguments);
        }
        if self.get(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if parent_state.ephemeral().is_some() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        self.check_quota(&path, 1, c.data.map_or(0, |d| d.len() as i64))?;
        let counter = parent_state.created + 1;
        Ok(ExpectedTxn::Create { path, data: c.data.map(Bytes::copy_from_slice), acl, mode, counter })
    }

    fn mode(&self, c: &Create<'_>, in_multi: bool) -> Result<CreateMode, ErrorCode> {
        let ttl_flag = matches!(c.flags, 5 | 6);
        if !(0..=6).contains(&c.flags) {
            return Err(ErrorCode::BadArguments);
        }
        if ttl_flag && !self.model.rules.extended_types {
            return Err(ErrorCode::Unimplemented);
        }
        let plain = CreateMode::Plain { ephemeral: matches!(c.flags, 1 | 3) };
        let ttl_ok = (1..=0xff_ffff_ffff).contains(&c.ttl);
        Ok(match WriteOp::of(c.op) {
            _ if in_multi && c.flags == 4 => CreateMode::Container,
            Some(WriteOp::CreateTtl) if ttl_flag && ttl_ok => CreateMode::Ttl(c.ttl),
            Some(WriteOp::CreateTtl) if in_multi && !ttl_flag => plain,
            Some(WriteOp::CreateContainer) if !ttl_flag => CreateMode::Container,
            Some(WriteOp::Create | WriteOp::Create2) if !ttl_flag => plain,
            _ => return Err(ErrorCode::BadArguments),
        })
    }

    fn other(&self, request: &Request<'_>, ids: &[Id<'_>]) -> Prediction {
        match request {
            Request::Delete { path, version } => self.delete(path.as_deref(), *version, ids),
            Request::SetData { path, data, version } => {
                check_data(path.as_deref().unwrap_or_default(), *data)?;
                let (path, state) = self.existing(path.as_deref())?;
                check_permission(state, perm::WRITE, ids)?;
                let length = |data: Option<&[u8]>| data.map_or(0, |d| d.len() as i64);
                let more = length(*data) - length(state.data.as_deref());
                self.check_quota(&path, 0, more)?;
                let version = check_version(*version, state.version)?;
                Ok(ExpectedTxn::SetData { path, data: data.map(Bytes::copy_from_slice), version })
            }
            Request::SetAcl { path, acl, version } => {
                let text = path.as_deref().ok_or(ErrorCode::MarshallingError)?;
                if !valid_path(text) {
                    return Err(ErrorCode::BadArguments);
                }
                let acl = self.stored_acl(acl.as_deref(), ids)?;
                let (path, state) = self.existing(Some(text))?;
                check_permission(state, perm::ADMIN, ids)?;
                Ok(ExpectedTxn::SetAcl { path, acl, version: check_version(*version, state.aversion)? })
            }
            Request::Check { path, version } => {
                let pinned = path.as_deref().and_then(|path| pinned_mzxid(path).filter(|_| self.get(path).is_none()));
                let (path, state) = self.existing(pinned.map(|(path, _)| path).or(path.as_deref()))?;
                check_permission(state, perm::READ, ids)?;
                if pinned.is_some_and(|(_, mzxid)| mzxid != state.mzxid) {
                    return Err(ErrorCode::BadVersion);
                }
                check_version(*version, state.version)?;
                Ok(ExpectedTxn::Check(path))
            }
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    fn existing(&self, path: Option<&str>) -> Result<(String, &State), ErrorCode> {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        if !valid_path(path) {
            return Err(ErrorCode::BadArguments);
        }
        Ok((path.to_string(), self.get(path).ok_or(ErrorCode::NoNode)?))
    }

    fn delete(&self, path: Option<&str>, version: i32, ids: &[Id<'_>]) -> Prediction {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        if is_reserved(path) || path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let (parent, _) = split(path).ok_or(ErrorCode::BadArguments)?;
        check_permission(self.get(parent).ok_or(ErrorCode::NoNode)?, perm::DELETE, ids)?;
        let state = self.get(path).ok_or(ErrorCode::NoNode)?;
        check_version(version, state.version)?;
        if state.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        Ok(ExpectedTxn::Delete(path.to_string()))
    }
}

/// Returns the znode and the mzxid that the path of a virtual znode stands for (docs/protocol/client.md 5.6).
fn pinned_mzxid(path: &str) -> Option<(&str, i64)> {
    let rest = path.strip_prefix("/zookeeper/quorate/mzxid/")?;
    let (digits, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    Some((if path.is_empty() { "/" } else { path }, u64::from_str_radix(digits, 16).ok()? as i64))
}

/// Returns whether this is one of the znodes that cannot be deleted.
fn is_reserved(path: &str) -> bool {
    matches!(path, "/" | "/zookeeper" | "/zookeeper/quota" | "/zookeeper/config")
}

/// Checks that the expected version is the current one or -1, and returns the next version.
fn check_version(expected: i32, current: i32) -> Result<i32, ErrorCode> {
    if expected == -1 || expected == current { Ok(next_version(current)) } else { Err(ErrorCode::BadVersion) }
}

fn check_permission(state: &State, wanted: i32, ids: &[Id<'_>]) -> Result<(), ErrorCode> {
    if permits(&state.acl, wanted, ids) { Ok(()) } else { Err(ErrorCode::NoAuth) }
}

fn matches(want: &Prediction, txn: &Txn<'_>) -> Result<(), String> {
    let same = match (want, txn) {
        (Err(want), Txn::Error(got)) => want == got,
        (
            Ok(ExpectedTxn::Create { path, data, acl, mode, counter }),
            Txn::Create { path: p, data: d, acl: a, mode: m, parent_cversion },
        ) => {
            *path == **p
                && data.as_deref() == *d
                && acl.len() == a.len()
                && acl.iter().zip(a).all(|(x, y)| x == y)
                && mode == m
                && (*parent_cversion == -1 || parent_cversion == counter)
        }
        (Ok(ExpectedTxn::Delete(path)), Txn::Delete { path: p })
        | (Ok(ExpectedTxn::Check(path)), Txn::Check { path: p, .. }) => *path == **p,
        (Ok(ExpectedTxn::SetData { path, data, version }), Txn::SetData { path: p, data: d, version: v }) => {
            *path == **p && data.as_deref() == *d && version == v
        }
        (Ok(ExpectedTxn::SetAcl { path, acl, version }), Txn::SetAcl { path: p, acl: a, version: v }) => {
            *path == **p && acl.len() == a.len() && acl.iter().zip(a).all(|(x, y)| x == y) && version == v
        }
        _ => false,
    };
    if same { Ok(()) } else { Err(format!("the model expects {want:?}, and the transaction is {txn:?}")) }
}
