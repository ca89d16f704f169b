//! The events that traces and diagrams show.

use quorate_core::ids::{Epoch, Zxid};

use crate::base::time::Micros;

/// The place where an event happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// A server, by zero-based index.
    Server(u32),
    /// A client, by zero-based index.
    Client(u32),
    /// The simulation as a whole, not a particular host.
    World,
}

/// The kind of an event, which determines the meaning of [`Fact::numbers`]. The order matches [`Kind::NAMES`], which
/// diagrams embed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum Kind {
    Started,
    /// A power loss. Numbers: unsynced changes, surviving changes.
    Survived,
    Stopped,
    /// A server recovered from disk. Numbers: last logged zxid, applied zxid, accepted epoch, current epoch.
    Recovered,
    /// A server changed its role. Numbers: role, epoch.
    Role,
    /// A server started an election. Numbers: epoch, zxid.
    ElectionStarted,
    Elected,
    /// A server accepted an epoch. Numbers: epoch.
    EpochAccepted,
    EpochCurrent,
    EpochAcked,
    SyncChosen,
    /// A learner acknowledged NEWLEADER. Numbers: epoch, zxid.
    NewLeaderAcked,
    Established,
    UpToDate,
    /// The leader proposed a transaction. For this and the following transaction events, the first number is the zxid.
    Proposed,
    Logged,
    Durable,
    Acked,
    Decided,
    Applied,
    Replaced,
    Truncated,
    Snapshot,
    Expired,
    Mismatch,
    Closed,
    Note,
    /// A disk operation. Numbers: duration in µs, type (0 append, 1 fsync, 2 other, 3 read), status (1 failed, 2 never
    /// completed).
    Disk,
    /// A fault was injected. Numbers: fault id.
    Fault,
    FaultEnds,
    Healed,
    Outside,
    /// A client established or resumed its session. Numbers: server, timeout in ms.
    Attached,
    Detached,
    Refused,
    /// A client sent a request. Numbers: xid, server.
    Asked,
    /// A client received a reply. Numbers: xid, zxid, error code, time of the request in µs.
    Replied,
    /// A client received a ping response. Numbers: zxid.
    Ponged,
    Watch,
    /// A message was sent. Numbers: message id, receiver's lane, class, flags (1 duplicated, 2 corrupted).
    Sent,
    /// A message was received. Numbers: message id, delay in µs, newest zxid that it reports as committed, sender's
    /// lane.
    Received,
    /// A message was lost. Numbers: message id, receiver's lane.
    Lost,
    Violation,
    End,
}

#[doc(hidden)]
impl Kind {
    /// The names of all kinds, indexed by discriminant.
    pub const NAMES: [&'static str; Self::End as usize + 1] = [
        "started",
        "survived",
        "stopped",
        "recovered",
        "role",
        "election",
        "elected",
        "acc",
        "cur",
        "ackepoch",
        "sync",
        "acknewleader",
        "established",
        "uptodate",
        "proposed",
        "logged",
        "durable",
        "acked",
        "decided",
        "applied",
        "replaced",
        "truncated",
        "snapshot",
        "expired",
        "mismatch",
        "closed",
        "note",
        "disk",
        "fault",
        "faultends",
        "healed",
        "outside",
        "attached",
        "detached",
        "refused",
        "asked",
        "replied",
        "ponged",
        "watch",
        "sent",
        "received",
        "lost",
        "violation",
        "end",
    ];

    /// Returns whether this kind of event describes a network message.
    #[must_use]
    pub(crate) const fn is_message(self) -> bool {
        matches!(self, Self::Sent | Self::Received | Self::Lost | Self::Ponged)
    }

    /// Returns the importance of this kind when a report must omit events, from 0 (omitted first) to 2 (omitted last).
    #[must_use]
    pub(crate) const fn weight(self) -> u8 {
        match self {
            Self::Sent
            | Self::Received
            | Self::Lost
            | Self::Ponged
            | Self::Disk
            | Self::Acked
            | Self::Logged
            | Self::Durable
            | Self::Applied
            | Self::Closed => 0,
            Self::Asked | Self::Replied | Self::Watch | Self::Proposed | Self::Decided | Self::Snapshot => 1,
            _ => 2,
        }
    }
}

/// The part of the protocol that a message belongs to, in the order used by diagrams.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum Class {
    Election,
    Sync,
    Broadcast,
    Client,
    Ping,
}

/// One event in a trace or diagram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fact {
    /// The virtual time of the event in µs.
    pub at: Micros,
    /// The host on which the event happened.
    pub who: Origin,
    /// The kind of event.
    pub kind: Kind,
    /// Numeric details whose meaning is documented on each [`Kind`].
    pub numbers: [i64; 4],
    /// A human-readable description of the event.
    pub text: String,
}

/// Identifies the earlier event that a violation contradicts: the most recent event that matches these fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlierFact {
    /// The kind of event to match.
    pub kind: Kind,
    /// If set, only events of this server match.
    pub node: Option<usize>,
    /// If set, only events with this first number (a zxid or an epoch) match.
    pub number: Option<i64>,
}

#[doc(hidden)]
impl EarlierFact {
    /// Matches the most recent event of this kind on any host.
    #[must_use]
    pub const fn any(kind: Kind) -> Self {
        Self { kind, node: None, number: None }
    }
    /// Matches the most recent event of this kind on one server.
    #[must_use]
    pub const fn of(kind: Kind, node: usize) -> Self {
        Self { kind, node: Some(node), number: None }
    }
    /// Matches the most recent event of this kind for the given zxid or epoch, on any host.
    #[must_use]
    pub const fn about(kind: Kind, number: i64) -> Self {
        Self { kind, node: None, number: Some(number) }
    }
    /// Restricts the match to events of one server.
    #[must_use]
    pub const fn at(mut self, node: usize) -> Self {
        self.node = Some(node);
        self
    }
}

/// Formats a zxid as decimal `epoch.counter`, as scenario files do.
#[must_use]
pub fn zxid_text(zxid: Zxid) -> String {
    match zxid {
        z if z.0 < 0 => "-".into(),
        z => format!("{}.{}", z.epoch(), z.counter()),
    }
}

/// Formats an epoch for traces and diagrams.
pub(crate) fn epoch_text(epoch: Epoch) -> String {
    format!("epoch {epoch}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_indexed_by_discriminant() {
        for (kind, name) in [
            (Kind::Started, "started"),
            (Kind::EpochAccepted, "acc"),
            (Kind::Proposed, "proposed"),
            (Kind::Disk, "disk"),
            (Kind::Attached, "attached"),
            (Kind::Sent, "sent"),
            (Kind::End, "end"),
        ] {
            assert_eq!(Kind::NAMES[kind as usize], name);
        }
        assert_eq!(zxid_text(Zxid::new(3, 17)), "3.17");
    }
}
