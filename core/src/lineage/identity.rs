//! The identity of an ensemble (docs/recovery.md, "The ensemble's identity").
//!
//! With `--join`, the founder chooses it. Otherwise it is computed from replicated data, so that servers arrive at the
//! same value even if their leader is ZooKeeper or an earlier version. From then on it is stored, and a leader passes
//! it to its learners.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;
use core::num::ParseIntError;

use serde::{Deserialize, Serialize};

use crate::hash::nth_random;
use crate::ids::{Millis, Zxid};
use crate::jute::{Put as _, Reader};

/// Identifies an ensemble across elections, reconfigurations and upgrades. Its text is 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct EnsembleId(u64);

impl EnsembleId {
    pub(crate) const fn bits(self) -> i64 {
        self.0 as i64
    }

    pub(crate) const fn from_bits(bits: i64) -> Self {
        Self(bits as u64)
    }
}

impl fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl From<EnsembleId> for String {
    fn from(id: EnsembleId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for EnsembleId {
    type Error = ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u64::from_str_radix(&text, 16).map(Self)
    }
}

/// An ensemble's id and its age. If two servers with one history disagree, the smaller value is the older, and wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The zxid that created the znode from which the id was computed, or zero after a founding or a restore.
    since: Zxid,
    pub(crate) id: EnsembleId,
}

impl Identity {
    /// Returns whether a founding or a restore has chosen the id. Two such ids are never those of one ensemble.
    pub(crate) fn is_chosen(self) -> bool {
        self.since == Zxid::ZERO
    }

    /// Returns the identity that derives from the znode with this creation zxid and time.
    pub(crate) const fn of_znode(czxid: Zxid, ctime: Millis) -> Self {
        Self { since: czxid, id: EnsembleId(nth_random(ctime as u64, czxid.0 as u64)) }
    }

    /// Returns the identity of an ensemble that is founded at this time, with this checksum of its list. Ids are
    /// public, so the server's seed has no part in it.
    pub(crate) const fn of_founding(wall_ms: Millis, list: u32) -> Self {
        Self { since: Zxid::ZERO, id: EnsembleId(nth_random(wall_ms as u64, list as u64)) }
    }

    /// Returns the identity of an ensemble that starts from the restored snapshot with this zxid and tree digest.
    pub(crate) const fn of_restored(zxid: Zxid, digest: u64) -> Self {
        Self { since: Zxid::ZERO, id: EnsembleId(nth_random(digest, zxid.0 as u64)) }
    }
}

pub(crate) fn put_identity(out: &mut Vec<u8>, identity: Option<Identity>) {
    out.put_bool(identity.is_some());
    out.put_i64(identity.map_or(0, |identity| identity.since.0));
    out.put_i64(identity.map_or(0, |identity| identity.id.bits()));
}

/// Returns `None` if the bytes end too early.
pub(crate) fn read_identity(r: &mut Reader<'_>) -> Option<Option<Identity>> {
    let (known, since, id) = (r.bool().ok()?, Zxid(r.i64().ok()?), EnsembleId::from_bits(r.i64().ok()?));
    Some(known.then_some(Identity { since, id }))
}
