//! The identifiers that all layers use.

use core::fmt;

use serde::{Deserialize, Serialize};

/// A transaction id: epoch in the high 32 bits, counter in the low 32 bits.
///
/// Signed as on the wire. [`Zxid::NONE`] (-1) means "no usable history" in votes and in ACKEPOCH.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Zxid(pub i64);

impl Zxid {
    /// The zxid that means "no history". An empty server uses it among servers that have data, and a learner uses it to
    /// request a full snapshot.
    pub const NONE: Self = Self(-1);
    /// The zxid before the first transaction.
    pub const ZERO: Self = Self(0);

    /// Returns the zxid with this epoch and counter.
    #[must_use]
    pub const fn new(epoch: Epoch, counter: u32) -> Self {
        Self((epoch << 32) | counter as i64)
    }
    /// Returns the epoch, which is the high 32 bits. The epoch of zxid -1 is -1.
    #[must_use]
    pub const fn epoch(self) -> Epoch {
        self.0 >> 32
    }
    /// Returns the counter, which is the low 32 bits.
    #[must_use]
    pub const fn counter(self) -> u32 {
        (self.0 & 0xffff_ffff) as u32
    }
    /// Returns the next zxid in the same epoch. The caller must ensure that the counter does not overflow.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
    /// Returns whether this zxid can directly follow `last` in a log: it is the next one, or the first of a later epoch.
    pub(crate) const fn follows(self, last: Self) -> bool {
        matches!(self.0.checked_sub(1), Some(before) if before == last.0)
            || (self.epoch() > last.epoch() && self.counter() == 1)
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < 0 { write!(f, "{}", self.0) } else { write!(f, "{:#x}", self.0) }
    }
}
impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A transaction together with the history that it belongs to. Two histories can use the same zxid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    /// The zxid of the transaction.
    pub zxid: Zxid,
    /// A checksum of the first transaction of the same epoch, if known.
    pub origin: Option<u32>,
}

impl Position {
    /// Returns whether this position is a proposed transaction or a restored snapshot, as opposed to the mere start of
    /// an epoch.
    pub(crate) const fn is_transaction(self) -> bool {
        self.zxid.counter() > 0 || self.origin.is_some()
    }
}

/// The number of a leader's term of office, which is the only fencing token. It is limited to 31 bits because ACKEPOCH
/// carries it as an int.
pub type Epoch = i64;

/// A duration or a point in time, in milliseconds. Each use states which clock it refers to.
pub type Millis = i64;

/// Returns the earlier of two optional deadlines.
pub(crate) fn earlier(a: Option<Millis>, b: Option<Millis>) -> Option<Millis> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

/// Server id: the N of `server.N` and the content of `myid`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
pub struct Sid(pub i64);

impl fmt::Display for Sid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A client session's id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct SessionId(pub i64);

impl SessionId {
    /// The session id of transactions that no client requested, such as container deletion.
    pub const NONE: Self = Self(0);

    /// Returns the low byte of the id of the server that created the session (docs/protocol/client.md 2.2).
    #[must_use]
    pub const fn server_byte(self) -> i64 {
        (self.0 as u64 >> 56) as i64
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}
impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// The id of a connection. Ids are never reused.
///
/// The driver numbers accepted connections from [`LinkId::ACCEPTED`] upwards. The core numbers outgoing connections
/// below that value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct LinkId(pub u64);

impl LinkId {
    /// The lowest id of an accepted connection.
    pub const ACCEPTED: u64 = 1 << 63;
    /// Returns whether this is an accepted connection, as opposed to one that the core opened.
    #[must_use]
    pub const fn is_accepted(self) -> bool {
        self.0 >= Self::ACCEPTED
    }
}

/// The id of a disk operation. It is unique for the lifetime of a `Peer`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct DiskOpId(pub u64);

/// The time at which an input is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Now {
    /// The monotonic clock, in ms from an arbitrary origin.
    pub mono_ms: Millis,
    /// The wall clock, in ms since 1970. It is used only to timestamp transactions, to expire TTL znodes, and to choose
    /// the base of session ids.
    pub wall_ms: Millis,
}
