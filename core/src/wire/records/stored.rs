//! A znode's stat and owner as the tree and snapshots store them.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Stat;
use crate::config::TtlForms;
use crate::error::DecodeError;
use crate::ids::{Millis, SessionId, Zxid};
use crate::jute::{Reader, put_fixed};

/// The stat of a znode as it is stored in a snapshot, in 60 bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct StatPersisted {
    pub czxid: Zxid,
    pub mzxid: Zxid,
    pub ctime: Millis,
    pub mtime: Millis,
    pub version: i32,
    /// The number of children ever created. This *internal* counter differs from the cversion that clients see.
    pub cversion: i32,
    pub aversion: i32,
    /// The id of the owning session, 0 for a persistent znode, or a special value for a container or TTL znode.
    pub ephemeral_owner: i64,
    pub pzxid: Zxid,
}

impl StatPersisted {
    /// Returns the stat that clients see of a znode with this many children and bytes of data
    /// (docs/protocol/client.md 5.1).
    #[must_use]
    #[inline]
    pub fn on_wire(&self, children: u32, data_len: usize, ttl_forms: TtlForms) -> Stat {
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.cversion.wrapping_mul(2).wrapping_sub(children as i32),
            aversion: self.aversion,
            ephemeral_owner: Owner::of(self.ephemeral_owner, ttl_forms).on_wire(),
            data_length: i32::try_from(data_len).unwrap_or(i32::MAX),
            num_children: children as i32,
            pzxid: self.pzxid,
        }
    }
    /// The size of an encoded persisted stat in bytes.
    pub const LEN: usize = 60;
    /// Decodes a persisted stat.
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
            pzxid: Zxid(r.i64()?),
        })
    }
    /// Appends the encoded persisted stat.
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
            out.put_i64(self.pzxid.0);
        });
    }
}

/// The stored `ephemeralOwner` value that marks a container znode.
pub const CONTAINER_OWNER: i64 = i64::MIN;

/// The kind of znode that a stored `ephemeralOwner` value denotes (docs/protocol/client.md 5.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    /// A persistent znode.
    None,
    /// An ephemeral znode that this session owns.
    Session(SessionId),
    /// A container znode.
    Container,
    /// A TTL znode with this time to live in ms.
    Ttl(Millis),
}

impl Owner {
    /// Interprets a stored `ephemeralOwner` value.
    #[must_use]
    pub fn of(stored: i64, forms: TtlForms) -> Self {
        if stored == 0 {
            Self::None
        } else if stored == CONTAINER_OWNER {
            Self::Container
        } else if forms != TtlForms::None && (stored as u64 >> 56) == 0xff {
            Self::Ttl(stored & 0xff_ffff_ffff)
        } else if forms == TtlForms::With353 && (stored as u64 >> 60) == 0x8 {
            Self::Ttl(stored & 0x0fff_ffff_ffff_ffff)
        } else {
            Self::Session(SessionId(stored))
        }
    }
    /// Returns the `ephemeralOwner` value to store.
    #[must_use]
    pub fn stored(self) -> i64 {
        match self {
            Self::None => 0,
            Self::Session(s) => s.0,
            Self::Container => CONTAINER_OWNER,
            Self::Ttl(ttl) => (0xff_u64 << 56) as i64 | ttl,
        }
    }
    /// Returns the `ephemeralOwner` value that clients see: the session id for an ephemeral znode, and otherwise 0.
    #[must_use]
    pub fn on_wire(self) -> i64 {
        if let Self::Session(s) = self { s.0 } else { 0 }
    }
}
