//! One change of a restore, and the conditional requests that make it.

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::jute::{Put as _, Reader};
use quorate_core::wire::client::virtual_znodes::mzxid_path;
use quorate_core::wire::client::{MultiHeader, MultiResult, Response};
use quorate_core::wire::records::{Acl, Stat, op, perm};

use crate::{CreateMode, Error, ReplyResult, Write};

/// The creation of a temporary znode.
pub(super) const CREATE_EMPTY: Write<'static> = Write::Create {
    data: None,
    acl: &[],
    mode: CreateMode { ephemeral: false, sequential: false, container: false, ttl: None },
};

/// What a change does.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Action {
    Delete,
    Create,
    Set,
    SetAcl,
    Counter,
}

impl Action {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Create => "create",
            Self::Set => "set",
            Self::SetAcl => "setAcl",
            Self::Counter => "counter",
        }
    }
}

/// The order of the changes. Everything that frees room precedes what takes it, so that no quota or budget that the
/// result fits is exceeded on the way.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Stage {
    LiftQuotas,
    Delete,
    /// A subtree that exceeds its quota accepts only a value that brings it back within.
    ShrinkMost,
    Shrink,
    /// Raising a counter takes room for one znode, but only for a moment.
    RaiseCounters,
    Grow,
    ImposeQuotas,
    /// A restored ACL may deny the other changes.
    SetAcls,
}

/// The state of a live znode that a change was planned for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Seen {
    /// The czxid for a change of the ACL, and otherwise the mzxid. Unlike a version, neither repeats when the znode is
    /// deleted and created again.
    pub(super) zxid: Zxid,
    /// The version of the ACL or of the value.
    pub(super) version: i32,
    pub(super) data_length: i32,
    pub(super) is_ephemeral: bool,
}

impl Seen {
    pub(super) const fn of(stat: &Stat, write: &Write<'_>) -> Self {
        if matches!(write, Write::SetAcl(_)) {
            return Self { zxid: stat.czxid, version: stat.aversion, data_length: 0, is_ephemeral: false };
        }
        let is_ephemeral = stat.ephemeral_owner != 0;
        Self { zxid: stat.mzxid, version: stat.version, data_length: stat.data_length, is_ephemeral }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Operation<'t> {
    /// A write, with the state that it replaces unless it is a creation.
    Write(Write<'t>, Option<Seen>),
    /// Creates and deletes the znode `child` this many times.
    Raise { child: String, times: usize },
}

#[derive(Clone, Debug)]
pub(super) struct Change<'t> {
    pub(super) path: String,
    pub(super) operation: Operation<'t>,
    pub(super) stage: Stage,
}

impl Change<'_> {
    pub(super) const fn action(&self) -> Action {
        match self.operation {
            Operation::Write(Write::Delete, _) => Action::Delete,
            Operation::Write(Write::Create { .. }, _) => Action::Create,
            Operation::Write(Write::Set(_), _) => Action::Set,
            Operation::Write(Write::SetAcl(_), _) => Action::SetAcl,
            Operation::Raise { .. } => Action::Counter,
        }
    }

    pub(super) const fn seen(&self) -> Option<Seen> {
        if let Operation::Write(_, seen) = self.operation { seen } else { None }
    }

    /// Returns how often the change must be sent.
    pub(super) const fn times(&self) -> usize {
        if let Operation::Raise { times, .. } = self.operation { times } else { 1 }
    }

    /// Returns the path and the write that need most room, which for a counter is the creation of its child.
    pub(super) fn write(&self) -> (&str, Write<'_>) {
        match &self.operation {
            Operation::Write(write, _) => (&self.path, *write),
            Operation::Raise { child, .. } => (child, CREATE_EMPTY),
        }
    }

    /// Returns by how many znodes and bytes of values [`Change::write`] grows the tree.
    pub(super) fn growth(&self) -> (i64, i64) {
        let len = |data: Option<&[u8]>| data.map_or(0, <[u8]>::len) as i64;
        let old = self.seen().map_or(0, |seen| i64::from(seen.data_length));
        match self.write().1 {
            Write::Create { data, .. } => (1, len(data)),
            Write::Set(data) => (0, len(data) - old),
            Write::SetAcl(_) => (0, 0),
            Write::Delete => (-1, -old),
        }
    }

    /// Appends the body of a request of its own, and returns the opcode.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> i32 {
        let (path, write) = self.write();
        encode(path, write, self.seen().map_or(-1, |seen| seen.version), out)
    }

    /// Appends the operations for a multi, and returns their number. `checks_mzxid` says whether the leader can do
    /// that.
    pub(super) fn encode_parts(&self, checks_mzxid: bool, out: &mut Vec<u8>) -> usize {
        match &self.operation {
            Operation::Raise { child, .. } => {
                encode_part(child, CREATE_EMPTY, -1, out);
                encode_part(child, Write::Delete, -1, out);
                2
            }
            Operation::Write(write, Some(seen)) if checks_mzxid => {
                encode_mzxid_check(&self.path, seen.zxid, out);
                encode_part(&self.path, *write, seen.version, out);
                2
            }
            Operation::Write(write, seen) => {
                encode_part(&self.path, *write, seen.map_or(-1, |seen| seen.version), out);
                1
            }
        }
    }
}

const fn opcode(write: Write<'_>) -> i32 {
    match write {
        Write::Create { mode, .. } => mode.encoded().0,
        Write::Set(_) => op::SET_DATA,
        Write::SetAcl(_) => op::SET_ACL,
        Write::Delete => op::DELETE,
    }
}

/// Appends the body of a write without allocating, and returns its opcode.
pub(super) fn encode(path: &str, write: Write<'_>, version: i32, out: &mut Vec<u8>) -> i32 {
    let put_acl = |acl: &[Acl<'_>], out: &mut Vec<u8>| match acl {
        [] => Acl::encode_list(&[Acl::world(perm::ALL)], out),
        acl => Acl::encode_list(acl, out),
    };
    out.put_string(path);
    match write {
        Write::Create { data, acl, mode } => {
            out.put_buffer(data);
            put_acl(acl, out);
            out.put_i32(mode.encoded().1);
            mode.ttl.into_iter().for_each(|ttl| out.put_i64(ttl));
            return opcode(write);
        }
        Write::Set(data) => out.put_buffer(data),
        Write::SetAcl(acl) => put_acl(acl, out),
        Write::Delete => {}
    }
    out.put_i32(version);
    opcode(write)
}

/// Appends a write to a multi.
pub(super) fn encode_part(path: &str, write: Write<'_>, version: i32, out: &mut Vec<u8>) {
    MultiHeader { op: opcode(write), done: false, err: -1 }.encode(out);
    encode(path, write, version, out);
}

/// Appends to a multi the check that a znode still has this mzxid.
pub(super) fn encode_mzxid_check(path: &str, mzxid: Zxid, out: &mut Vec<u8>) {
    MultiHeader { op: op::CHECK, done: false, err: -1 }.encode(out);
    out.put_string(&mzxid_path(path, mzxid));
    out.put_i32(-1);
}

/// Ends a multi with an operation that every server refuses. The leader then judges the others, and applies none.
pub(super) fn end_trial(out: &mut Vec<u8>) {
    encode_part("/", Write::Delete, -1, out);
    MultiHeader::END.encode(out);
}

/// Returns the position and error of the operation that a request with this opcode has failed at, if any.
pub(super) fn refusal(opcode: i32, reply: ReplyResult) -> Result<Option<(usize, ErrorCode)>, Error> {
    let reply = match reply {
        Err(Error::Refused(code)) => return Ok(Some((0, code))),
        reply => reply?,
    };
    // Every result of a failed multi is an error.
    let first = MultiHeader::decode(&mut Reader::new(reply.body()));
    if opcode != op::MULTI || first.is_ok_and(|header| header.op != op::ERROR) {
        return Ok(None);
    }
    let failed = |(at, result): (usize, &MultiResult<'_>)| match result {
        MultiResult::Error(code) if *code != ErrorCode::Ok => Some((at, *code)),
        _ => None,
    };
    match Response::decode(op::MULTI, reply.body()) {
        Ok(Response::Multi(results)) => results.iter().enumerate().find_map(failed).map(Some),
        _ => None,
    }
    .ok_or_else(|| Error::Lost("cannot decode the server's response".to_owned()))
}
