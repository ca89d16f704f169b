//! Counts the checked replies by operation and result. A run that exercises few operations proves little.

use std::collections::BTreeMap;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::{EventKind, MultiResult, Request, Response};
use quorate_core::wire::opcode::{Opcode, ReadOp, WriteOp};

use super::clients::{ExpectedReply, PendingRequest, Reply};
use crate::base::keeper::{Call, Part, PartResult};

/// The number of checked replies by operation name and error code (0 for success).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplyCounts(BTreeMap<(&'static str, i32), u64>);

/// The name of an opcode (docs/protocol/client.md 3).
const fn name(code: i32) -> &'static str {
    const UNKNOWN: &str = "unknown opcode";
    let Some(opcode) = Opcode::of(code) else { return UNKNOWN };
    match opcode {
        Opcode::Write(WriteOp::Create) => "create",
        Opcode::Write(WriteOp::Create2) => "create2",
        Opcode::Write(WriteOp::CreateContainer) => "createContainer",
        Opcode::Write(WriteOp::CreateTtl) => "createTTL",
        Opcode::Write(WriteOp::Delete) => "delete",
        Opcode::DeleteContainer => "deleteContainer",
        Opcode::Read(ReadOp::Exists) => "exists",
        Opcode::Read(ReadOp::GetData) => "getData",
        Opcode::Write(WriteOp::SetData) => "setData",
        Opcode::Read(ReadOp::GetAcl) => "getACL",
        Opcode::Write(WriteOp::SetAcl) => "setACL",
        Opcode::Read(ReadOp::GetChildren) => "getChildren",
        Opcode::Read(ReadOp::GetChildren2) => "getChildren2",
        Opcode::Write(WriteOp::Sync) => "sync",
        Opcode::Ping => "ping",
        Opcode::Check => "check",
        Opcode::Write(WriteOp::Multi) => "multi",
        Opcode::Read(ReadOp::MultiRead) => "multiRead",
        Opcode::Write(WriteOp::Reconfig) => "reconfig",
        Opcode::Read(ReadOp::CheckWatches) => "checkWatches",
        Opcode::Read(ReadOp::RemoveWatches) => "removeWatches",
        Opcode::Auth => "auth",
        Opcode::Read(ReadOp::SetWatches) => "setWatches",
        Opcode::Read(ReadOp::SetWatches2) => "setWatches2",
        Opcode::Read(ReadOp::AddWatch) => "addWatch",
        Opcode::Sasl => "sasl",
        Opcode::Read(ReadOp::GetEphemerals) => "getEphemerals",
        Opcode::Read(ReadOp::GetAllChildrenNumber) => "getAllChildrenNumber",
        Opcode::Read(ReadOp::WhoAmI) => "whoAmI",
        Opcode::CreateSession => "createSession",
        Opcode::CloseSession => "closeSession",
        Opcode::Error => UNKNOWN,
    }
}

/// The name of an op inside a multi or multiRead.
const fn part_name(code: i32) -> &'static str {
    const OTHER: &str = "multi: other";
    let Some(opcode) = Opcode::of(code) else { return OTHER };
    match opcode {
        Opcode::Write(WriteOp::Create) => "multi: create",
        Opcode::Write(WriteOp::Create2) => "multi: create2",
        Opcode::Write(WriteOp::CreateContainer) => "multi: createContainer",
        Opcode::Write(WriteOp::CreateTtl) => "multi: createTTL",
        Opcode::Write(WriteOp::Delete) => "multi: delete",
        Opcode::Write(WriteOp::SetData) => "multi: setData",
        Opcode::Check => "multi: check",
        Opcode::Read(ReadOp::GetData) => "multiRead: getData",
        Opcode::Read(ReadOp::GetChildren) => "multiRead: getChildren",
        Opcode::Write(WriteOp::SetAcl | WriteOp::Multi | WriteOp::Reconfig | WriteOp::Sync)
        | Opcode::Read(_)
        | Opcode::Auth
        | Opcode::Sasl
        | Opcode::Ping
        | Opcode::CloseSession
        | Opcode::CreateSession
        | Opcode::DeleteContainer
        | Opcode::Error => OTHER,
    }
}

/// The name of an op inside a multi or multiRead in Keeper's dialect.
const fn keeper_part_name(part: &Part<'_>) -> &'static str {
    match part {
        Part::ZooKeeper(Request::Exists { .. }) => "multiRead: exists",
        Part::ZooKeeper(Request::GetChildren2 { .. }) => "multiRead: getChildren2",
        Part::ZooKeeper(request) => part_name(request.op()),
        Part::FilteredList { .. } => "multiRead: filteredList",
        Part::ListWithData { .. } => "multiRead: listWithData",
        Part::ListRecursive { .. } => "multiRead: listRecursive",
        Part::CheckNotExists { .. } => "multi: checkNotExists",
        Part::CreateIfNotExists(_) => "multi: createIfNotExists",
        Part::RemoveRecursive { .. } => "multi: removeRecursive",
        Part::CheckStat { .. } => "multi: checkStat",
        Part::TryRemove { .. } => "multi: tryRemove",
    }
}

impl ReplyCounts {
    /// Iterates over the operation names, error codes and counts.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, i32, u64)> {
        self.0.iter().map(|((name, err), count)| (*name, *err, *count))
    }

    pub(super) fn count(&mut self, name: &'static str, err: ErrorCode) {
        *self.0.entry((name, err.code())).or_default() += 1;
    }

    pub(super) fn event(&mut self, kind: EventKind) {
        let name = match kind {
            EventKind::Created => "event: NodeCreated",
            EventKind::Deleted => "event: NodeDeleted",
            EventKind::DataChanged => "event: NodeDataChanged",
            EventKind::ChildrenChanged => "event: NodeChildrenChanged",
        };
        self.count(name, ErrorCode::Ok);
    }

    pub(super) fn connected(&mut self, read_only: bool, fresh: bool, global: bool) {
        let name = match (read_only, fresh, global) {
            (true, true, _) => "connect: new session, read-only server",
            (true, false, _) => "connect: session resumed, read-only server",
            (false, true, true) => "connect: new session",
            (false, false, true) => "connect: session resumed",
            (false, true, false) => "connect: new local session",
            (false, false, false) => "connect: local session resumed",
        };
        self.count(name, ErrorCode::Ok);
    }

    /// Counts a reconnect that was rejected because the session has expired.
    pub(super) fn refused(&mut self) {
        self.count("connect: session is gone", ErrorCode::SessionExpired);
    }

    fn keeper_reply(&mut self, call: &Call<'_>, err: ErrorCode, results: &[PartResult<'_>]) {
        let whole = match call {
            Call::Alone(part) if part.setting().is_some() => "getData of a Keeper setting",
            Call::Alone(Part::ZooKeeper(_)) => "check in Keeper's dialect",
            Call::Alone(part) => return self.count(part.name(), err),
            Call::Multi(_) => "multi in Keeper's dialect",
            Call::MultiRead(_) => "multiRead in Keeper's dialect",
        };
        self.count(whole, err);
        for (part, result) in call.parts().iter().zip(results).filter(|_| !matches!(call, Call::Alone(_))) {
            self.count(keeper_part_name(part), result.as_ref().err().copied().unwrap_or(ErrorCode::Ok));
        }
    }

    pub(super) fn reply(&mut self, p: &PendingRequest, reply: &Reply<'_>) {
        if let Some((call, results)) = reply.keeper {
            return self.keeper_reply(call, reply.err, results);
        }
        self.count(name(p.op), reply.err);
        if reply.request.is_none() && reply.err == ErrorCode::MarshallingError {
            self.count("undecodable body", reply.err);
        }
        if p.expected != ExpectedReply::Served {
            return;
        }
        match (reply.request, reply.body) {
            (Some(Request::Multi(parts) | Request::MultiRead(parts)), Some(Response::Multi(results))) => {
                for (part, result) in parts.iter().zip(results) {
                    let err = if let MultiResult::Error(err) = result { *err } else { ErrorCode::Ok };
                    self.count(part_name(part.op()), err);
                }
            }
            (Some(Request::Create(c)), _) => {
                let flags = match c.flags {
                    0 => "create flags 0",
                    1 => "create flags 1 (ephemeral)",
                    2 => "create flags 2 (sequential)",
                    3 => "create flags 3 (ephemeral sequential)",
                    4 => "create flags 4 (container)",
                    5 => "create flags 5 (TTL)",
                    6 => "create flags 6 (TTL sequential)",
                    _ => "create flags unknown",
                };
                self.count(flags, reply.err);
            }
            _ => {}
        }
    }
}
