//! The encoding of transactions, which is the same in a log record and in a PROPOSAL (docs/protocol/storage.md 3).

use alloc::vec::Vec;

use crate::error::{DecodeError, ErrorCode};
use crate::ids::{Millis, SessionId, Zxid};
use crate::jute::{JStr, Put, Reader, put_fixed};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::{Acl, op};

/// The header of a transaction, which identifies its request and gives its zxid, time and type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnHeader {
    /// The session that issued the request, or 0 if the leader issued it itself.
    pub session: SessionId,
    /// The request's xid.
    pub cxid: i32,
    /// The transaction's id.
    pub zxid: Zxid,
    /// The leader's wall clock time in ms since 1970.
    pub time: Millis,
    /// The transaction type, which is one of the constants in [`op`].
    pub kind: i32,
}

impl TxnHeader {
    /// The size of an encoded transaction header in bytes.
    pub const LEN: usize = 32;
    /// Decodes a transaction header.
    #[inline(always)]
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { session: SessionId(r.i64()?), cxid: r.i32()?, zxid: Zxid(r.i64()?), time: r.i64()?, kind: r.i32()? })
    }
    /// Appends the encoded transaction header.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_fixed::<{ Self::LEN }>(out, |out| {
            out.put_i64(self.session.0);
            out.put_i32(self.cxid);
            out.put_i64(self.zxid.0);
            out.put_i64(self.time);
            out.put_i32(self.kind);
        });
    }
}

/// The kind of znode that a create transaction creates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateMode {
    /// A persistent or ephemeral znode (transaction types 1 and 15).
    Plain {
        /// Whether the znode is an ephemeral of the session in the header.
        ephemeral: bool,
    },
    /// A container znode (transaction type 19).
    Container,
    /// A TTL znode with this time to live in ms (transaction type 21).
    Ttl(Millis),
}

/// A transaction's body, borrowed from its encoding.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Txn<'a> {
    CreateSession {
        timeout: i32,
    },
    /// Closes a session. `paths` lists its ephemerals, and is `None` in logs from before ZooKeeper 3.6.
    CloseSession {
        paths: Option<Vec<JStr<'a>>>,
    },
    /// Creates a znode (transaction types 1, 15, 19 and 21).
    Create {
        path: JStr<'a>,
        data: Option<&'a [u8]>,
        acl: Vec<Acl<'a>>,
        mode: CreateMode,
        /// The parent's internal create counter after this create, or -1 if it was not recorded (ZooKeeper 3.3).
        parent_cversion: i32,
    },
    /// Deletes a znode (transaction types 2 and 20).
    Delete {
        path: JStr<'a>,
    },
    /// Sets a znode's data (transaction types 5 and 16). `version` is the new data version.
    SetData {
        path: JStr<'a>,
        data: Option<&'a [u8]>,
        version: i32,
    },
    /// Sets a znode's ACL. `version` is the new ACL version.
    SetAcl {
        path: JStr<'a>,
        acl: Vec<Acl<'a>>,
        version: i32,
    },
    /// A version check, which occurs only inside a multi.
    Check {
        path: JStr<'a>,
        version: i32,
    },
    /// A multi, with the type and body of each operation.
    Multi(Vec<SubTxn<'a>>),
    Error(ErrorCode),
}

/// One operation of a multi transaction: its type and its encoded body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct SubTxn<'a> {
    pub kind: i32,
    pub body: &'a [u8],
}

impl<'a> SubTxn<'a> {
    /// Returns the path, which may not be UTF-8, and the size of the data in bytes, if this operation creates a znode,
    /// deletes it or sets its data. This is much cheaper than decoding the operation.
    #[must_use]
    #[inline]
    pub fn written(&self) -> Option<(&'a [u8], usize)> {
        let mut r = Reader::new(self.body);
        let path = r.buffer().ok()??;
        match self.kind {
            op::SET_DATA | op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => {
                Some((path, r.buffer().ok()?.map_or(0, <[u8]>::len)))
            }
            op::DELETE | op::DELETE_CONTAINER => Some((path, 0)),
            _ => None,
        }
    }
}

/// One change to a znode; see [`Txn::changes`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Change<'a> {
    /// A [`Txn::Create`], [`Txn::Delete`], [`Txn::SetData`] or [`Txn::SetAcl`].
    pub op: Txn<'a>,
    /// The type of the operation, if it is part of a multi. Otherwise the transaction's header has the type.
    pub kind_in_multi: Option<i32>,
}

impl<'a> Txn<'a> {
    /// Returns the changes that the transaction makes to znodes, in order. A failed multi makes none.
    ///
    /// Closing a session deletes its ephemeral znodes. Logs from before ZooKeeper 3.6 do not name them, so those
    /// deletions are missing.
    pub fn changes(&self) -> impl Iterator<Item = Change<'a>> {
        let (single, parts, deleted): (_, &[_], &[_]) = match self {
            Self::Multi(_) if self.is_failed_multi() => (None, &[], &[]),
            Self::Multi(parts) => (None, parts, &[]),
            Self::CloseSession { paths } => (None, &[], paths.as_deref().unwrap_or_default()),
            single => (Some(single.clone()), &[], &[]),
        };
        let deletions = deleted.iter().map(|path| Self::Delete { path: path.clone() });
        let operations = parts.iter().filter_map(|part| {
            let op = Self::decode(part.kind, &mut Reader::new(part.body)).ok()?;
            Some(Change { op, kind_in_multi: Some(part.kind) })
        });
        let all = single.into_iter().chain(deletions).map(|op| Change { op, kind_in_multi: None }).chain(operations);
        all.filter(|change| change.op.path().is_some() && !matches!(change.op, Self::Check { .. }))
    }

    /// Returns whether this is a multi of which one operation failed. It is logged with the operations before that one,
    /// but none of them takes effect.
    #[must_use]
    pub(crate) fn is_failed_multi(&self) -> bool {
        matches!(self, Self::Multi(parts) if parts.iter().any(|part| part.kind == op::ERROR))
    }

    /// Returns the path of the znode that the transaction applies to, if it applies to a single znode.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Create { path, .. }
            | Self::Delete { path }
            | Self::SetData { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. } => Some(path),
            Self::CreateSession { .. } | Self::CloseSession { .. } | Self::Multi(_) | Self::Error(_) => None,
        }
    }

    /// Decodes the body of a transaction of type `kind`. Trailing bytes stay in the reader.
    #[inline(always)]
    pub fn decode(kind: i32, r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        // Most transactions set data. Decoding those in the caller saves copying the result.
        if kind == op::SET_DATA { Self::decode_set_data(r) } else { Self::decode_any(kind, r) }
    }

    #[inline(always)]
    fn decode_set_data(r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self::SetData { path: r.string()?.unwrap_or_default(), data: r.buffer()?, version: r.i32()? })
    }

    fn decode_any(kind: i32, r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let path = |r: &mut Reader<'a>| r.string().map(Option::unwrap_or_default);
        let kind = Opcode::of(kind).ok_or(r.error("unknown transaction type"))?;
        Ok(match kind {
            Opcode::CreateSession => Self::CreateSession { timeout: r.i32()? },
            Opcode::CloseSession => {
                let absent = r.remaining() == 0 || (r.remaining() == 12 && r.rest()[..4] == [0, 0, 0, 2]);
                let paths = if absent { None } else { Some(r.strings()?.unwrap_or_default()) };
                Self::CloseSession { paths }
            }
            Opcode::Write(WriteOp::Create | WriteOp::Create2) => {
                let (path, data) = (path(r)?, r.buffer()?);
                let acl = Acl::decode_list(r)?.unwrap_or_default();
                let ephemeral = r.bool()?;
                let parent_cversion = if r.remaining() < 4 { -1 } else { r.i32()? };
                Self::Create { path, data, acl, mode: CreateMode::Plain { ephemeral }, parent_cversion }
            }
            Opcode::Write(WriteOp::CreateContainer | WriteOp::CreateTtl) => {
                let (path, data) = (path(r)?, r.buffer()?);
                let acl = Acl::decode_list(r)?.unwrap_or_default();
                let parent_cversion = r.i32()?;
                let has_ttl = kind == Opcode::Write(WriteOp::CreateTtl);
                let mode = if has_ttl { CreateMode::Ttl(r.i64()?) } else { CreateMode::Container };
                Self::Create { path, data, acl, mode, parent_cversion }
            }
            Opcode::Write(WriteOp::Delete) | Opcode::DeleteContainer => Self::Delete { path: path(r)? },
            Opcode::Write(WriteOp::SetData | WriteOp::Reconfig) => Self::decode_set_data(r)?,
            Opcode::Write(WriteOp::SetAcl) => {
                Self::SetAcl { path: path(r)?, acl: Acl::decode_list(r)?.unwrap_or_default(), version: r.i32()? }
            }
            Opcode::Check => Self::Check { path: path(r)?, version: r.i32()? },
            Opcode::Write(WriteOp::Multi) => {
                let n = r.count()?.unwrap_or(0);
                let mut parts = Vec::with_capacity(n.min(r.remaining() / 8));
                for _ in 0..n {
                    parts.push(SubTxn { kind: r.i32()?, body: r.buffer()?.unwrap_or_default() });
                }
                Self::Multi(parts)
            }
            Opcode::Error => Self::Error(ErrorCode::from_code(r.i32()?)),
            // These requests change nothing, so they never become transactions.
            Opcode::Write(WriteOp::Sync) | Opcode::Read(_) | Opcode::Auth | Opcode::Sasl | Opcode::Ping => {
                return Err(r.error("unknown transaction type"));
            }
        })
    }

    /// Appends the encoded body of a [`Txn::SetData`].
    #[inline]
    pub(crate) fn encode_set_data(path: &str, data: Option<&[u8]>, version: i32, out: &mut Vec<u8>) {
        out.put_string(path);
        out.put_buffer(data);
        out.put_i32(version);
    }

    /// Appends the encoded body. `kind` is the transaction type from the header.
    pub fn encode(&self, kind: i32, out: &mut Vec<u8>) {
        match self {
            Self::CreateSession { timeout } => out.put_i32(*timeout),
            Self::CloseSession { paths: None } => {}
            Self::CloseSession { paths: Some(paths) } => {
                out.put_len(paths.len());
                paths.iter().for_each(|p| out.put_string(p));
            }
            Self::Create { path, data, acl, mode, parent_cversion } => {
                out.put_string(path);
                out.put_buffer(*data);
                Acl::encode_list(acl, out);
                match mode {
                    CreateMode::Plain { ephemeral } => {
                        debug_assert!(kind == op::CREATE || kind == op::CREATE2);
                        out.put_bool(*ephemeral);
                        out.put_i32(*parent_cversion);
                    }
                    CreateMode::Container => out.put_i32(*parent_cversion),
                    CreateMode::Ttl(ttl) => {
                        out.put_i32(*parent_cversion);
                        out.put_i64(*ttl);
                    }
                }
            }
            Self::Delete { path } => out.put_string(path),
            Self::SetData { path, data, version } => Self::encode_set_data(path, *data, *version, out),
            Self::SetAcl { path, acl, version } => {
                out.put_string(path);
                Acl::encode_list(acl, out);
                out.put_i32(*version);
            }
            Self::Check { path, version } => {
                out.put_string(path);
                out.put_i32(*version);
            }
            Self::Multi(parts) => {
                out.put_len(parts.len());
                for part in parts {
                    out.put_i32(part.kind);
                    out.put_buffer(Some(part.body));
                }
            }
            Self::Error(code) => out.put_i32(code.code()),
        }
    }
}

/// The tree digest after a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnDigest {
    /// The version of the digest algorithm, which is 2 in every release since ZooKeeper 3.6.
    pub version: i32,
    /// The 64-bit sum of the checksums of all znodes (docs/protocol/storage.md 7).
    pub digest: u64,
}

impl TxnDigest {
    /// The version of the digest algorithm that this server implements.
    pub const VERSION: i32 = 2;
    /// The digest of the tree before the first transaction, as recorded from ZooKeeper. Snapshots of that tree omit the
    /// digest.
    pub const INITIAL: u64 = 0x51c6_d660;

    /// Returns the digest, unless another version of the algorithm has computed it.
    pub(crate) fn comparable(self) -> Option<u64> {
        (self.version == Self::VERSION).then_some(self.digest)
    }
}

/// Decodes the payload of a log record into its header, its body and, if present, its tree digest.
#[inline]
pub fn decode_record(payload: &[u8]) -> Result<(TxnHeader, Txn<'_>, Option<TxnDigest>), DecodeError> {
    let mut r = Reader::new(payload);
    let header = TxnHeader::decode(&mut r)?;
    let txn = Txn::decode(header.kind, &mut r)?;
    let digest =
        if r.remaining() >= 12 { Some(TxnDigest { version: r.i32()?, digest: r.i64()? as u64 }) } else { None };
    Ok((header, txn, digest))
}

/// Appends the encoded payload of a log record.
pub fn encode_record(header: &TxnHeader, txn: &Txn<'_>, digest: Option<u64>, out: &mut Vec<u8>) {
    header.encode(out);
    txn.encode(header.kind, out);
    if let Some(digest) = digest {
        out.put_i32(TxnDigest::VERSION);
        out.put_i64(digest as i64);
    }
}

/// The cxid of a *move record*: the error transaction that a leader logs when a session is resumed. It is the xid of
/// pings, which never become transactions.
pub(crate) const MOVE_CXID: i32 = -2;

/// Returns whether a transaction records that its session was resumed on a new connection.
#[must_use]
pub fn is_move_record(header: &TxnHeader, txn: &Txn<'_>) -> bool {
    header.cxid == MOVE_CXID && matches!(txn, Txn::Error(ErrorCode::SessionMoved))
}
