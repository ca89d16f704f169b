//! Error types, grouped by the source of the error: a client ([`ErrorCode`]), a peer ([`CloseReason`]), malformed bytes
//! ([`DecodeError`]) or the disk ([`DiskError`]).

use alloc::boxed::Box;
use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Deserializer, Serialize};

use crate::failover::Fallback;

/// The error code in a reply to a client, numbered as in ZooKeeper (docs/protocol/client.md 4).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum ErrorCode {
    #[default]
    Ok,
    RuntimeInconsistency,
    MarshallingError,
    Unimplemented,
    BadArguments,
    NewConfigNoQuorum,
    ReconfigInProgress,
    UnknownSession,
    NoNode,
    NoAuth,
    BadVersion,
    NoChildrenForEphemerals,
    NodeExists,
    NotEmpty,
    SessionExpired,
    InvalidAcl,
    AuthFailed,
    SessionMoved,
    NotReadOnly,
    EphemeralOnLocalSession,
    NoWatcher,
    ReconfigDisabled,
    SessionClosedRequireSaslAuth,
    QuotaExceeded,
    ThrottledOp,
    /// An unknown code from another implementation's error transaction, preserved unchanged.
    Other(i32),
}

impl fmt::Display for ErrorCode {
    /// Writes the name that ZooKeeper's clients use.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl core::error::Error for ErrorCode {}

const CODES: &[(ErrorCode, i32)] = &[
    (ErrorCode::Ok, 0),
    (ErrorCode::RuntimeInconsistency, -2),
    (ErrorCode::MarshallingError, -5),
    (ErrorCode::Unimplemented, -6),
    (ErrorCode::BadArguments, -8),
    (ErrorCode::UnknownSession, -12),
    (ErrorCode::NewConfigNoQuorum, -13),
    (ErrorCode::ReconfigInProgress, -14),
    (ErrorCode::NoNode, -101),
    (ErrorCode::NoAuth, -102),
    (ErrorCode::BadVersion, -103),
    (ErrorCode::NoChildrenForEphemerals, -108),
    (ErrorCode::NodeExists, -110),
    (ErrorCode::NotEmpty, -111),
    (ErrorCode::SessionExpired, -112),
    (ErrorCode::InvalidAcl, -114),
    (ErrorCode::AuthFailed, -115),
    (ErrorCode::SessionMoved, -118),
    (ErrorCode::NotReadOnly, -119),
    (ErrorCode::EphemeralOnLocalSession, -120),
    (ErrorCode::NoWatcher, -121),
    (ErrorCode::ReconfigDisabled, -123),
    (ErrorCode::SessionClosedRequireSaslAuth, -124),
    (ErrorCode::QuotaExceeded, -125),
    (ErrorCode::ThrottledOp, -127),
];

impl ErrorCode {
    /// Returns the numeric code that is sent on the wire.
    #[must_use]
    pub fn code(self) -> i32 {
        if let Self::Other(code) = self {
            return code;
        }
        CODES.iter().find(|(e, _)| *e == self).map_or(-1, |(_, c)| *c)
    }
    /// Returns the error with this numeric code.
    #[must_use]
    pub fn from_code(code: i32) -> Self {
        CODES.iter().find(|(_, c)| *c == code).map_or(Self::Other(code), |(e, _)| *e)
    }
}

/// A static message string. The alias stops serde's derive macro from treating the field as borrowed from the input.
pub type Text = &'static str;

/// Deserialises a static message by leaking it, so that it lives as long as a string literal.
fn deserialize_static_str<'de, D: Deserializer<'de>>(from: D) -> Result<Text, D::Error> {
    Ok(Box::leak(String::deserialize(from)?.into_boxed_str()))
}

/// An error in decoding bytes, with its position and cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DecodeError {
    /// The byte offset of the error within the record.
    pub offset: usize,
    /// A description of what was expected or what is wrong.
    #[serde(deserialize_with = "deserialize_static_str")]
    pub what: Text,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}", self.what, self.offset)
    }
}

impl core::error::Error for DecodeError {}

/// The cause of a failed disk operation, in as much detail as the core needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DiskError {
    /// The file or directory does not exist.
    NotFound,
    /// No space left on the device.
    Full,
    /// Any other I/O error, with the driver's error message.
    Io(String),
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => f.write_str("file not found"),
            Self::Full => f.write_str(
                "no space left on device; free some disk space (set autopurge.purgeInterval to delete old \
                 snapshots and logs automatically)",
            ),
            Self::Io(what) => f.write_str(what),
        }
    }
}

impl core::error::Error for DiskError {}

/// The reason why the core closes a connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CloseReason {
    /// The connection ended normally: a closeSession or four-letter word was answered, or the role changed.
    Done,
    /// The remote side violated the protocol.
    Misbehaved(ProtocolError),
    /// The remote side sent bytes that cannot be decoded.
    Undecodable(DecodeError),
    /// The remote side was silent for too long.
    Timeout(Timeout),
    /// This server refuses to serve the connection (no leader, wrong role, too many connections, or the client's zxid
    /// is ahead).
    Refused(#[serde(deserialize_with = "deserialize_static_str")] Text),
    /// A configured limit was exceeded.
    Limit {
        /// Which limit that is.
        kind: LimitKind,
        /// The configured limit.
        limit: usize,
        /// The value that exceeded the limit.
        asked: usize,
    },
    /// A newer connection replaced this one.
    Replaced,
    /// The remote side reads too slowly, and its send queue exceeded the limit.
    TooSlow,
    /// A client connection could not be kept through a leader change.
    Failover(Fallback),
}

impl CloseReason {
    pub(crate) const fn misbehaved(rule: Text) -> Self {
        Self::Misbehaved(ProtocolError::Other(rule))
    }

    pub(crate) const fn timeout(what: Text) -> Self {
        Self::Timeout(Timeout::Other(what))
    }
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Misbehaved(what) => write!(f, "peer misbehaved: {what}"),
            Self::Undecodable(e) => write!(f, "malformed message: {e}"),
            Self::Timeout(what) => write!(f, "timeout: {what}"),
            Self::Refused(what) => write!(f, "refused: {what}"),
            Self::Limit { kind, limit, asked } => {
                let (key, what) = kind.key_and_unit();
                write!(f, "refused: {asked} {what} exceeds the limit {key}={limit}")
            }
            Self::Failover(reason) => write!(f, "not kept through a leader change: {}", reason.name()),
            Self::Replaced => f.write_str("replaced by a newer connection"),
            Self::TooSlow => f.write_str("receiver too slow: its send queue exceeded the limit"),
        }
    }
}

/// How the remote side violated the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ProtocolError {
    /// A leader that is not established has met a voter with a newer history.
    NewerHistory,
    /// A learner has accepted a later epoch than its leader's.
    StaleEpoch,
    /// An election notification is too short or too long.
    NotificationLength,
    /// The other server claims this server's id.
    DuplicateId,
    /// An error on which no program acts. The text is for people.
    Other(#[serde(deserialize_with = "deserialize_static_str")] Text),
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewerHistory => "the learner has a newer history than the leader",
            Self::StaleEpoch => "the leader's epoch is older than this server's accepted epoch",
            Self::NotificationLength => "invalid length of an election notification",
            Self::DuplicateId => "another server has the same id as this server; check the myid files",
            Self::Other(rule) => rule,
        })
    }
}

/// What did not happen in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Timeout {
    /// A synced learner has received nothing from its leader for `syncLimit` ticks.
    SilentLeader,
    /// A leader has received nothing from a learner for `syncLimit` or `initLimit` ticks.
    SilentLearner,
    /// A leader steps down because it hears no quorum, and this learner is among the silent ones.
    SilentQuorum,
    /// A timeout on which no program acts. The text is for people.
    Other(#[serde(deserialize_with = "deserialize_static_str")] Text),
}

impl fmt::Display for Timeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SilentLeader => "received nothing from the leader within syncLimit",
            Self::SilentLearner => "the learner has been silent for too long",
            Self::SilentQuorum => "no quorum has answered within quorate.leaderTimeout",
            Self::Other(what) => what,
        })
    }
}

/// A limit at which a server closes a client's connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LimitKind {
    /// The number of client connections.
    Connections,
    /// The number of client connections from one address.
    ConnectionsPerAddress,
    /// The length of a request.
    Request,
    /// The length of a request in ClickHouse Keeper's dialect.
    KeeperRequest,
    /// The memory of the watches of all clients.
    WatchBytes,
}

impl LimitKind {
    /// Returns the setting that holds the limit, and what it counts.
    const fn key_and_unit(self) -> (Text, Text) {
        match self {
            Self::Connections => ("maxCnxns", "client connections"),
            Self::ConnectionsPerAddress => ("maxClientCnxns", "connections from this address"),
            Self::Request => ("jute.maxbuffer", "bytes in one request"),
            Self::KeeperRequest => ("/keeper/max_request_size", "bytes in one request of Keeper's dialect"),
            Self::WatchBytes => ("quorate.fairness.maxWatchBytes", "bytes of watches of all clients"),
        }
    }
}
