//! The vocabulary of seamless failover, in which client connections outlive a leader (docs/failover.md).

use serde::{Deserialize, Serialize};

use crate::ids::Millis;

/// The reason why a connection is closed and not kept through a leader change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fallback {
    /// The handshake was not complete.
    Handshake,
    /// The session was being closed.
    Closing,
    /// The session was resumed on another connection.
    Moved,
    /// The session is local.
    LocalSession,
    /// The server did not serve again in time.
    Deadline,
    /// The server had no contact with its leader, or with a quorum, for half of the session timeout.
    NoContact,
    /// The tree was replaced or is wrong, so results and watch events are missing.
    Snapshot,
    /// The server rejoined the same leader, and cannot tell whether a write sent earlier will still commit: it is an
    /// observer, or the write may be on its way through the previous observer master.
    SameEpoch,
    /// The old or the new leader does not log session moves.
    LeaderUnsupported,
    /// Another leader may have been established in between.
    MissedEpoch,
    /// The server entered read-only mode.
    ReadOnly,
    /// `/zookeeper/config` or the features for ClickHouse changed without a transaction.
    Configuration,
    /// The server became a leader that serves no clients.
    LeaderDoesNotServe,
    /// The link to the leader has ended twice before a large write arrived, which may exceed the leader's limit.
    LargeWrite,
}

impl Fallback {
    /// Every reason with its label in metrics and logs, in the order of the variants.
    pub const ALL: [(Self, &'static str); 14] = [
        (Self::Handshake, "handshake"),
        (Self::Closing, "closing"),
        (Self::Moved, "moved"),
        (Self::LocalSession, "local_session"),
        (Self::Deadline, "deadline"),
        (Self::NoContact, "no_contact"),
        (Self::Snapshot, "snapshot"),
        (Self::SameEpoch, "same_epoch"),
        (Self::LeaderUnsupported, "leader_unsupported"),
        (Self::MissedEpoch, "missed_epoch"),
        (Self::ReadOnly, "read_only"),
        (Self::Configuration, "configuration"),
        (Self::LeaderDoesNotServe, "leader_does_not_serve"),
        (Self::LargeWrite, "large_write"),
    ];

    /// Returns the reason's label in metrics and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// What leader changes have done to the connections of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FailoverStats {
    /// The number of times that a connection was kept through a leader change.
    pub resumed: u64,
    /// The number of writes and syncs that were sent again to a new leader.
    pub resent: u64,
    /// The duration of the latest hold that kept a connection, in ms.
    pub last_pause_ms: Millis,
    /// The number of connections that were closed, indexed like [`Fallback::ALL`].
    pub closed: [u64; Fallback::ALL.len()],
}
