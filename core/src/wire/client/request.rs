//! Encodes and decodes the bodies of client requests (docs/protocol/client.md 3).

use alloc::vec::Vec;

use crate::error::DecodeError;
use crate::jute::{JStr, Put, Reader, frame};
use crate::wire::client::RequestHeader;
use crate::wire::opcode::{Opcode, ReadOp, WriteOp};
use crate::wire::records::{Acl, op};

/// Any kind of create request. The opcode and the flags are interpreted together (docs/protocol/client.md 3), so both
/// are kept as received.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Create<'a> {
    /// The opcode: create (1), create2 (15), createContainer (19) or createTTL (21).
    pub op: i32,
    pub path: Option<JStr<'a>>,
    pub data: Option<&'a [u8]>,
    pub acl: Option<Vec<Acl<'a>>>,
    pub flags: i32,
    /// The TTL in ms, or -1 if the opcode has no TTL.
    pub ttl: i64,
}

impl<'a> Create<'a> {
    /// Decodes the body of a create request with this opcode.
    pub fn decode(op: i32, r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let (path, data, acl, flags) = (r.string()?, r.buffer()?, Acl::decode_list(r)?, r.i32()?);
        let ttl = if op == op::CREATE_TTL { r.i64()? } else { -1 };
        Ok(Self { op, path, data, acl, flags, ttl })
    }
    fn encode(&self, out: &mut Vec<u8>) {
        put_path(out, &self.path);
        out.put_buffer(self.data);
        match &self.acl {
            Some(acl) => Acl::encode_list(acl, out),
            None => out.put_i32(-1),
        }
        out.put_i32(self.flags);
        if self.op == op::CREATE_TTL {
            out.put_i64(self.ttl);
        }
    }
}

/// A client request that borrows from its frame. A path is `None` if it is null on the wire.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Request<'a> {
    Create(Create<'a>),
    Delete {
        path: Option<JStr<'a>>,
        version: i32,
    },
    /// An internal request, which is rejected if a client sends it (docs/protocol/client.md 8.4).
    DeleteContainer {
        path: Option<JStr<'a>>,
    },
    Exists {
        path: Option<JStr<'a>>,
        watch: bool,
    },
    GetData {
        path: Option<JStr<'a>>,
        watch: bool,
    },
    SetData {
        path: Option<JStr<'a>>,
        data: Option<&'a [u8]>,
        version: i32,
    },
    GetAcl {
        path: Option<JStr<'a>>,
    },
    /// Replaces a znode's ACL. `version` is the expected ACL version.
    SetAcl {
        path: Option<JStr<'a>>,
        acl: Option<Vec<Acl<'a>>>,
        version: i32,
    },
    GetChildren {
        path: Option<JStr<'a>>,
        watch: bool,
    },
    GetChildren2 {
        path: Option<JStr<'a>>,
        watch: bool,
    },
    Sync {
        path: Option<JStr<'a>>,
    },
    Ping,
    /// A version check, which is valid only inside a multi.
    Check {
        path: Option<JStr<'a>>,
        version: i32,
    },
    Multi(Vec<Self>),
    MultiRead(Vec<Self>),
    Reconfig {
        joining: Option<JStr<'a>>,
        leaving: Option<JStr<'a>>,
        new_members: Option<JStr<'a>>,
        config_id: i64,
    },
    CheckWatches {
        path: Option<JStr<'a>>,
        kind: i32,
    },
    RemoveWatches {
        path: Option<JStr<'a>>,
        kind: i32,
    },
    Auth {
        scheme: Option<JStr<'a>>,
        auth: Option<&'a [u8]>,
    },
    SetWatches {
        seen: i64,
        data: Vec<JStr<'a>>,
        exist: Vec<JStr<'a>>,
        child: Vec<JStr<'a>>,
    },
    SetWatches2 {
        seen: i64,
        data: Vec<JStr<'a>>,
        exist: Vec<JStr<'a>>,
        child: Vec<JStr<'a>>,
        persistent: Vec<JStr<'a>>,
        recursive: Vec<JStr<'a>>,
    },
    AddWatch {
        path: Option<JStr<'a>>,
        mode: i32,
    },
    Sasl {
        token: Option<&'a [u8]>,
    },
    GetEphemerals {
        prefix: Option<JStr<'a>>,
    },
    GetAllChildrenNumber {
        path: Option<JStr<'a>>,
    },
    WhoAmI,
    /// An internal request, which is rejected if a client sends it (docs/protocol/client.md 8.4). The timeout is in ms.
    CreateSession {
        timeout: i32,
    },
    CloseSession,
}

/// The reason why a request cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Undecodable {
    /// The opcode is unknown. The server replies with error -6 and closes the connection.
    Opcode,
    /// The body is truncated or contains an invalid length. The server replies with error -5.
    Body(DecodeError),
}

impl From<DecodeError> for Undecodable {
    fn from(e: DecodeError) -> Self {
        Self::Body(e)
    }
}

/// The header of one operation in a multi request or reply. Only the `done` flag marks the end of the list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct MultiHeader {
    pub op: i32,
    pub done: bool,
    pub err: i32,
}

impl MultiHeader {
    /// The header that ends the list of operations.
    pub const END: Self = Self { op: -1, done: true, err: -1 };
    /// Decodes the header of a multi operation.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { op: r.i32()?, done: r.bool()?, err: r.i32()? })
    }
    /// Appends the encoded header.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i32(self.op);
        out.put_bool(self.done);
        out.put_i32(self.err);
    }
}

impl<'a> Request<'a> {
    /// Returns the opcode of the request.
    #[must_use]
    pub const fn op(&self) -> i32 {
        match self {
            Self::Create(c) => c.op,
            Self::Delete { .. } => op::DELETE,
            Self::DeleteContainer { .. } => op::DELETE_CONTAINER,
            Self::Exists { .. } => op::EXISTS,
            Self::GetData { .. } => op::GET_DATA,
            Self::SetData { .. } => op::SET_DATA,
            Self::GetAcl { .. } => op::GET_ACL,
            Self::SetAcl { .. } => op::SET_ACL,
            Self::GetChildren { .. } => op::GET_CHILDREN,
            Self::GetChildren2 { .. } => op::GET_CHILDREN2,
            Self::Sync { .. } => op::SYNC,
            Self::Ping => op::PING,
            Self::Check { .. } => op::CHECK,
            Self::Multi(_) => op::MULTI,
            Self::MultiRead(_) => op::MULTI_READ,
            Self::Reconfig { .. } => op::RECONFIG,
            Self::CheckWatches { .. } => op::CHECK_WATCHES,
            Self::RemoveWatches { .. } => op::REMOVE_WATCHES,
            Self::Auth { .. } => op::AUTH,
            Self::SetWatches { .. } => op::SET_WATCHES,
            Self::SetWatches2 { .. } => op::SET_WATCHES2,
            Self::AddWatch { .. } => op::ADD_WATCH,
            Self::Sasl { .. } => op::SASL,
            Self::GetEphemerals { .. } => op::GET_EPHEMERALS,
            Self::GetAllChildrenNumber { .. } => op::GET_ALL_CHILDREN_NUMBER,
            Self::WhoAmI => op::WHO_AM_I,
            Self::CreateSession { .. } => op::CREATE_SESSION,
            Self::CloseSession => op::CLOSE_SESSION,
        }
    }

    /// Decodes the body of a request with this opcode. Trailing bytes are ignored.
    pub fn decode(op: i32, body: &'a [u8]) -> Result<Self, Undecodable> {
        Self::decode_as(Opcode::of(op).ok_or(Undecodable::Opcode)?, body)
    }

    /// Like [`Request::decode`], but takes an opcode that is already parsed.
    #[doc(hidden)]
    pub fn decode_as(op: Opcode, body: &'a [u8]) -> Result<Self, Undecodable> {
        Self::read(op, &mut Reader::new(body))
    }

    pub(super) fn read(op: Opcode, r: &mut Reader<'a>) -> Result<Self, Undecodable> {
        Ok(match op {
            Opcode::Read(read) => match read {
                ReadOp::Exists => Self::Exists { path: r.string()?, watch: r.bool()? },
                ReadOp::GetData => Self::GetData { path: r.string()?, watch: r.bool()? },
                ReadOp::GetAcl => Self::GetAcl { path: r.string()? },
                ReadOp::GetChildren => Self::GetChildren { path: r.string()?, watch: r.bool()? },
                ReadOp::GetChildren2 => Self::GetChildren2 { path: r.string()?, watch: r.bool()? },
                ReadOp::MultiRead => Self::MultiRead(decode_parts(r)?),
                ReadOp::CheckWatches => Self::CheckWatches { path: r.string()?, kind: r.i32()? },
                ReadOp::RemoveWatches => Self::RemoveWatches { path: r.string()?, kind: r.i32()? },
                ReadOp::SetWatches => {
                    Self::SetWatches { seen: r.i64()?, data: paths(r)?, exist: paths(r)?, child: paths(r)? }
                }
                ReadOp::SetWatches2 => Self::SetWatches2 {
                    seen: r.i64()?,
                    data: paths(r)?,
                    exist: paths(r)?,
                    child: paths(r)?,
                    persistent: paths(r)?,
                    recursive: paths(r)?,
                },
                ReadOp::AddWatch => Self::AddWatch { path: r.string()?, mode: r.i32()? },
                ReadOp::GetEphemerals => Self::GetEphemerals { prefix: r.string()? },
                ReadOp::GetAllChildrenNumber => Self::GetAllChildrenNumber { path: r.string()? },
                ReadOp::WhoAmI => Self::WhoAmI,
            },
            Opcode::Write(write) => match write {
                WriteOp::Create | WriteOp::Create2 | WriteOp::CreateContainer | WriteOp::CreateTtl => {
                    Self::Create(Create::decode(write as i32, r)?)
                }
                WriteOp::Delete => Self::Delete { path: r.string()?, version: r.i32()? },
                WriteOp::SetData => Self::SetData { path: r.string()?, data: r.buffer()?, version: r.i32()? },
                WriteOp::SetAcl => Self::SetAcl { path: r.string()?, acl: Acl::decode_list(r)?, version: r.i32()? },
                WriteOp::Multi => Self::Multi(decode_parts(r)?),
                WriteOp::Reconfig => Self::Reconfig {
                    joining: r.string()?,
                    leaving: r.string()?,
                    new_members: r.string()?,
                    config_id: r.i64()?,
                },
                WriteOp::Sync => Self::Sync { path: r.string()? },
            },
            Opcode::Auth => {
                r.i32()?;
                Self::Auth { scheme: r.string()?, auth: r.buffer()? }
            }
            Opcode::Sasl => Self::Sasl { token: r.buffer()? },
            Opcode::Ping => Self::Ping,
            Opcode::CloseSession => Self::CloseSession,
            Opcode::CreateSession => Self::CreateSession { timeout: r.i32()? },
            Opcode::DeleteContainer => Self::DeleteContainer { path: r.string()? },
            Opcode::Check => Self::Check { path: r.string()?, version: r.i32()? },
            Opcode::Error => return Err(Undecodable::Opcode),
        })
    }

    /// Appends the request as a complete frame.
    pub fn encode(&self, xid: i32, out: &mut Vec<u8>) {
        frame(out, |out| {
            RequestHeader { xid, op: self.op() }.encode(out);
            self.encode_body(out);
        });
    }

    /// Appends only the request body, which is what a REQUEST packet carries after its own header.
    pub fn encode_body(&self, out: &mut Vec<u8>) {
        match self {
            Self::Create(c) => c.encode(out),
            Self::Delete { path, version } | Self::Check { path, version } => {
                put_path(out, path);
                out.put_i32(*version);
            }
            Self::DeleteContainer { path }
            | Self::GetAcl { path }
            | Self::Sync { path }
            | Self::GetAllChildrenNumber { path }
            | Self::GetEphemerals { prefix: path } => put_path(out, path),
            Self::Exists { path, watch }
            | Self::GetData { path, watch }
            | Self::GetChildren { path, watch }
            | Self::GetChildren2 { path, watch } => {
                put_path(out, path);
                out.put_bool(*watch);
            }
            Self::SetData { path, data, version } => {
                put_path(out, path);
                out.put_buffer(*data);
                out.put_i32(*version);
            }
            Self::SetAcl { path, acl, version } => {
                put_path(out, path);
                match acl {
                    Some(acl) => Acl::encode_list(acl, out),
                    None => out.put_i32(-1),
                }
                out.put_i32(*version);
            }
            Self::Multi(parts) | Self::MultiRead(parts) => {
                for part in parts {
                    MultiHeader { op: part.op(), done: false, err: -1 }.encode(out);
                    part.encode_body(out);
                }
                MultiHeader::END.encode(out);
            }
            Self::Reconfig { joining, leaving, new_members, config_id } => {
                put_path(out, joining);
                put_path(out, leaving);
                put_path(out, new_members);
                out.put_i64(*config_id);
            }
            Self::CheckWatches { path, kind } | Self::RemoveWatches { path, kind } => {
                put_path(out, path);
                out.put_i32(*kind);
            }
            Self::Auth { scheme, auth } => {
                out.put_i32(0);
                put_path(out, scheme);
                out.put_buffer(*auth);
            }
            Self::SetWatches { seen, data, exist, child } => {
                out.put_i64(*seen);
                [data, exist, child].into_iter().for_each(|list| put_paths(out, list));
            }
            Self::SetWatches2 { seen, data, exist, child, persistent, recursive } => {
                out.put_i64(*seen);
                [data, exist, child, persistent, recursive].into_iter().for_each(|list| put_paths(out, list));
            }
            Self::AddWatch { path, mode } => {
                put_path(out, path);
                out.put_i32(*mode);
            }
            Self::Sasl { token } => out.put_buffer(*token),
            Self::CreateSession { timeout } => out.put_i32(*timeout),
            Self::Ping | Self::WhoAmI | Self::CloseSession => {}
        }
    }
}

fn put_path(out: &mut Vec<u8>, path: &Option<JStr<'_>>) {
    out.put_buffer(path.as_deref().map(str::as_bytes));
}

fn put_paths(out: &mut Vec<u8>, list: &[JStr<'_>]) {
    out.put_len(list.len());
    list.iter().for_each(|p| out.put_string(p));
}

/// Decodes a vector of paths. A null vector is an error (docs/protocol/client.md 7.4).
fn paths<'a>(r: &mut Reader<'a>) -> Result<Vec<JStr<'a>>, DecodeError> {
    r.strings()?.ok_or(r.error("list of paths is null"))
}

/// Decodes the operations of a multi or multiRead. It accepts the operations of both; the caller checks which are
/// allowed.
fn decode_parts<'a>(r: &mut Reader<'a>) -> Result<Vec<Request<'a>>, DecodeError> {
    // The initial capacity is capped, so that a client cannot force a large allocation.
    let mut parts = Vec::with_capacity((r.remaining() / 64).min(256));
    loop {
        let header = MultiHeader::decode(r)?;
        if header.done {
            return Ok(parts);
        }
        let part = Opcode::of(header.op).filter(|op| op.is_part());
        let part = part.ok_or(Undecodable::Opcode).and_then(|op| Request::read(op, r));
        parts.push(part.map_err(|e| match e {
            Undecodable::Body(e) => e,
            Undecodable::Opcode => r.error("operation is not allowed in a multi"),
        })?);
    }
}

/// Checks that the body of a write request is well-formed, without allocating. A malformed write never gets a zxid
/// (docs/protocol/client.md 8.3).
///
/// A multi is not checked, because it consumes a zxid even if it is malformed. Requests other than client writes are
/// not checked either.
pub fn check_body(op: i32, body: &[u8]) -> Result<(), DecodeError> {
    if let Some(Opcode::Write(op)) = Opcode::of(op) { check_write(op, body) } else { Ok(()) }
}

/// Like [`check_body`], for a request that is known to be a write.
pub fn check_write(op: WriteOp, body: &[u8]) -> Result<(), DecodeError> {
    let mut r = Reader::new(body);
    match op {
        WriteOp::Create | WriteOp::Create2 | WriteOp::CreateContainer | WriteOp::CreateTtl => {
            r.buffer()?;
            r.buffer()?;
            skip_acl(&mut r)?;
            r.i32()?;
            if op == WriteOp::CreateTtl {
                r.i64()?;
            }
        }
        WriteOp::Delete => {
            r.buffer()?;
            r.i32()?;
        }
        WriteOp::SetData => {
            r.buffer()?;
            r.buffer()?;
            r.i32()?;
        }
        WriteOp::SetAcl => {
            r.buffer()?;
            skip_acl(&mut r)?;
            r.i32()?;
        }
        WriteOp::Sync => {
            r.buffer()?;
        }
        WriteOp::Reconfig => {
            for _ in 0..3 {
                r.buffer()?;
            }
            r.i64()?;
        }
        WriteOp::Multi => {}
    }
    Ok(())
}

fn skip_acl(r: &mut Reader<'_>) -> Result<(), DecodeError> {
    for _ in 0..r.count()?.unwrap_or(0) {
        r.i32()?;
        r.buffer()?;
        r.buffer()?;
    }
    Ok(())
}
