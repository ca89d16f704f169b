//! The records that client messages, transactions and snapshots have in common: identities, ACLs, stats and opcodes.

mod stored;

use alloc::borrow::Cow;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::DecodeError;
use crate::ids::{Millis, Zxid};
use crate::jute::{JStr, Put, Reader, put_fixed};
#[doc(hidden)]
pub use stored::{CONTAINER_OWNER, Owner, StatPersisted};

/// Opcodes of client requests and transaction types.
#[allow(missing_docs)]
pub mod op {
    pub const ERROR: i32 = -1;
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const DELETE_CONTAINER: i32 = 20;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const GET_EPHEMERALS: i32 = 103;
    pub const GET_ALL_CHILDREN_NUMBER: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CREATE_SESSION: i32 = -10;
    pub const CLOSE_SESSION: i32 = -11;
}

/// Permission bits of an ACL.
#[allow(missing_docs)]
pub mod perm {
    pub const READ: i32 = 1;
    pub const WRITE: i32 = 2;
    pub const CREATE: i32 = 4;
    pub const DELETE: i32 = 8;
    pub const ADMIN: i32 = 16;
    pub const ALL: i32 = 31;
}

/// An identity, as it appears in an ACL entry or is authenticated on a connection.
#[derive(Clone, PartialEq, Eq, Debug, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Id<'a> {
    /// The authentication scheme, or `None` if it is null on the wire.
    pub scheme: Option<JStr<'a>>,
    /// The scheme-specific id, or `None` if it is null on the wire.
    pub id: Option<JStr<'a>>,
}

impl<'a> Id<'a> {
    /// Creates an identity from a scheme and an id.
    #[must_use]
    pub const fn new(scheme: &'a str, id: &'a str) -> Self {
        Self { scheme: Some(Cow::Borrowed(scheme)), id: Some(Cow::Borrowed(id)) }
    }
    /// Returns the scheme, or an empty string if it is null.
    #[must_use]
    pub fn scheme(&self) -> &str {
        self.scheme.as_deref().unwrap_or("")
    }
    /// Returns the id, or an empty string if it is null.
    #[must_use]
    pub fn id(&self) -> &str {
        self.id.as_deref().unwrap_or("")
    }
    /// Decodes an identity.
    pub fn decode(r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { scheme: r.string()?, id: r.string()? })
    }
    /// Appends the encoded identity.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_buffer(self.scheme.as_deref().map(str::as_bytes));
        out.put_buffer(self.id.as_deref().map(str::as_bytes));
    }
    /// Converts the identity into one that owns its strings.
    #[must_use]
    pub fn into_owned(self) -> Id<'static> {
        Id { scheme: self.scheme.map(|s| Cow::Owned(s.into_owned())), id: self.id.map(|s| Cow::Owned(s.into_owned())) }
    }
}

/// One entry of an access control list.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub struct Acl<'a> {
    /// The granted permissions as bits from [`perm`], stored exactly as received.
    pub perms: i32,
    /// The identity to which the permissions are granted.
    pub id: Id<'a>,
}

impl<'a> Acl<'a> {
    /// Creates an entry that grants these permissions to `world:anyone`.
    #[must_use]
    pub const fn world(perms: i32) -> Self {
        Self { perms, id: Id::new("world", "anyone") }
    }
    /// Decodes an ACL, which is a vector of entries. Returns `None` for a null vector.
    pub fn decode_list(r: &mut Reader<'a>) -> Result<Option<Vec<Self>>, DecodeError> {
        let Some(n) = r.count()? else { return Ok(None) };
        let mut list = Vec::with_capacity(n.min(r.remaining() / 12));
        for _ in 0..n {
            list.push(Self { perms: r.i32()?, id: Id::decode(r)? });
        }
        Ok(Some(list))
    }
    /// Appends an encoded ACL, which is a vector of entries.
    pub fn encode_list(list: &[Acl<'_>], out: &mut Vec<u8>) {
        out.put_len(list.len());
        for acl in list {
            out.put_i32(acl.perms);
            acl.id.encode(out);
        }
    }
    /// Converts the entry into one that owns its strings.
    #[must_use]
    pub fn into_owned(self) -> Acl<'static> {
        Acl { perms: self.perms, id: self.id.into_owned() }
    }
}

/// The stat of a znode as clients see it, encoded in 68 bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Stat {
    pub czxid: Zxid,
    pub mzxid: Zxid,
    pub ctime: Millis,
    pub mtime: Millis,
    pub version: i32,
    /// The number of child creations and deletions, computed as twice the internal create counter minus the number of
    /// children.
    pub cversion: i32,
    pub aversion: i32,
    pub ephemeral_owner: i64,
    pub data_length: i32,
    pub num_children: i32,
    pub pzxid: Zxid,
}

impl Stat {
    /// The size of an encoded stat in bytes.
    pub const LEN: usize = 68;
    /// Appends the encoded stat.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_fixed::<{ Self::LEN }>(out, |out| {
            out.put_i64(self.czxid.0);
            out.put_i64(self.mzxid.0);
            out.put_i64(self.ctime);
            out.put_i64(self.mtime);
            out.put_i32(self.version);
            out.put_i32(self.cversion);
            out.put_i32(self.aversion);
            out.put_i64(self.ephemeral_owner);
            out.put_i32(self.data_length);
            out.put_i32(self.num_children);
            out.put_i64(self.pzxid.0);
        });
    }
    /// Decodes a stat.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            czxid: Zxid(r.i64()?),
            mzxid: Zxid(r.i64()?),
            ctime: r.i64()?,
            mtime: r.i64()?,
            version: r.i32()?,
            cversion: r.i32()?,
            aversion: r.i32()?,
            ephemeral_owner: r.i64()?,
            data_length: r.i32()?,
            num_children: r.i32()?,
            pzxid: Zxid(r.i64()?),
        })
    }
}
