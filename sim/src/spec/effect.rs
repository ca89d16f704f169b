//! Kinds of server effects. The simulator counts effects so that a fault can be injected at a specific one.

use quorate_core::event::{Action, Dir, DiskOp, Event, Port, Role};

/// A kind of action that a server performs, such as sending bytes or calling fsync.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum Effect {
    /// Matches every kind of effect except `SetTimer` and `LogMembers`.
    Any,
    Listen,
    Connect,
    Send,
    Close,
    Create,
    Write,
    Extend,
    Truncate,
    Fsync,
    Rename,
    Unlink,
    FsyncDir,
    Read,
    PersistEpoch,
    Snapshot,
    Propose,
    Decide,
    Apply,
    Log,
    Ack,
    AckEpoch,
    AckNewLeader,
    Sync,
    Elected,
    Established,
    UpToDate,
    Leading,
    Following,
    Looking,
    Other,
    /// A send on an election connection. It also counts as `send`.
    SendElection,
    /// A send on a connection between leader and learner. It also counts as `send`.
    SendQuorum,
    /// A reply to a client. It also counts as `send`.
    Reply,
    /// A watch event sent to a client. It also counts as `send`.
    Notify,
    /// A write to the transaction log. It also counts as `write`.
    Append,
    /// The first write to a snapshot file. It also counts as `write`.
    SnapshotWrite,
    /// The server's timer is rescheduled. It does not count as `any`.
    SetTimer,
    /// A reconfiguration is logged. It coincides with that transaction's `Log` effect, so it does not count as `any`.
    LogMembers,
}

const NAMES: &[(Effect, &str)] = &[
    (Effect::Any, "any"),
    (Effect::Listen, "listen"),
    (Effect::Connect, "connect"),
    (Effect::Send, "send"),
    (Effect::Close, "close"),
    (Effect::Create, "create"),
    (Effect::Write, "write"),
    (Effect::Extend, "extend"),
    (Effect::Truncate, "truncate"),
    (Effect::Fsync, "fsync"),
    (Effect::Rename, "rename"),
    (Effect::Unlink, "unlink"),
    (Effect::FsyncDir, "fsync-dir"),
    (Effect::Read, "read"),
    (Effect::PersistEpoch, "persist-epoch"),
    (Effect::Snapshot, "snapshot"),
    (Effect::Propose, "propose"),
    (Effect::Decide, "decide"),
    (Effect::Apply, "apply"),
    (Effect::Log, "log"),
    (Effect::Ack, "ack"),
    (Effect::AckEpoch, "ack-epoch"),
    (Effect::AckNewLeader, "ack-newleader"),
    (Effect::Sync, "sync"),
    (Effect::Elected, "elected"),
    (Effect::Established, "established"),
    (Effect::UpToDate, "up-to-date"),
    (Effect::Leading, "leading"),
    (Effect::Following, "following"),
    (Effect::Looking, "looking"),
    (Effect::Other, "other"),
    (Effect::SendElection, "send-election"),
    (Effect::SendQuorum, "send-quorum"),
    (Effect::Reply, "reply"),
    (Effect::Notify, "notify"),
    (Effect::Append, "append"),
    (Effect::SnapshotWrite, "snapshot-write"),
    (Effect::SetTimer, "set-timer"),
    (Effect::LogMembers, "log-members"),
];

impl Effect {
    /// The number of effect kinds.
    pub(crate) const COUNT: usize = NAMES.len();

    /// Returns the effect kind with this name in scenario files.
    #[must_use]
    pub(crate) fn by_name(name: &str) -> Option<Self> {
        NAMES.iter().find(|(_, n)| *n == name).map(|(e, _)| *e)
    }
    /// Returns the names of all effect kinds.
    pub fn names() -> impl Iterator<Item = &'static str> {
        NAMES.iter().map(|(_, name)| *name)
    }
    /// Returns the name used in scenario files.
    #[must_use]
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(e, _)| *e == self).map_or("other", |(_, n)| *n)
    }

    /// Returns the more general kind that this effect also counts as, or the effect itself if there is none.
    #[must_use]
    pub(crate) const fn wider(self) -> Self {
        match self {
            Self::SendElection | Self::SendQuorum | Self::Reply | Self::Notify => Self::Send,
            Self::Append | Self::SnapshotWrite => Self::Write,
            other => other,
        }
    }

    /// Classifies bytes that are sent on a connection of the given port.
    pub(crate) fn of_send(port: Port, bytes: &[u8]) -> Self {
        match port {
            Port::Election => Self::SendElection,
            Port::Quorum => Self::SendQuorum,
            // The xid follows the 4-byte frame length, and xid -1 marks a watch event.
            Port::Client if bytes.get(4..8) == Some(&[0xff; 4]) => Self::Notify,
            Port::Client => Self::Reply,
        }
    }

    /// Returns whether this effect counts towards [`Effect::Any`].
    pub(crate) const fn is_any(self) -> bool {
        !matches!(self, Self::SetTimer | Self::LogMembers)
    }

    /// Classifies an action. Disk operations are counted when they are executed, not when they are queued.
    pub(crate) fn of_action(action: &Action) -> Option<Self> {
        Some(match action {
            Action::Listen(_) | Action::Unlisten(_) => Self::Listen,
            Action::Connect { .. } => Self::Connect,
            Action::Send { .. } => Self::Send,
            Action::Close { .. } => Self::Close,
            Action::Login(_)
            | Action::Rebind { .. }
            | Action::Disk { .. }
            | Action::Pause(_)
            | Action::Resume(_)
            | Action::FourLetter { .. } => return None,
            Action::Halt(_) => Self::Other,
            Action::Event(event) => match event {
                Event::SnapshotTaken { .. } => Self::Snapshot,
                Event::Proposed { .. } => Self::Propose,
                Event::Decided(_) => Self::Decide,
                Event::Applied { .. } => Self::Apply,
                Event::Logged { .. } => Self::Log,
                Event::MembersProposed(_) => Self::LogMembers,
                Event::Acked(_) => Self::Ack,
                Event::EpochAcked(_) => Self::AckEpoch,
                Event::NewLeaderAcked { .. } => Self::AckNewLeader,
                Event::SyncChosen { .. } => Self::Sync,
                Event::Elected { .. } => Self::Elected,
                Event::Established { .. } => Self::Established,
                Event::UpToDate { .. } => Self::UpToDate,
                Event::RoleChanged { role, .. } => match role {
                    Role::Leading => Self::Leading,
                    Role::Following | Role::Observing => Self::Following,
                    Role::Looking => Self::Looking,
                    _ => return None,
                },
                _ => return None,
            },
        })
    }

    /// Classifies a disk operation.
    pub(crate) fn of_disk(op: &DiskOp) -> Self {
        match op {
            DiskOp::Create(_) => Self::Create,
            DiskOp::WriteAt(file, ..) if file.dir == Dir::Log => Self::Append,
            DiskOp::WriteAt(file, 0, _) if file.name.ends_with("snapshot.tmp") => Self::SnapshotWrite,
            DiskOp::WriteAt(..) => Self::Write,
            DiskOp::Extend(..) => Self::Extend,
            DiskOp::Truncate(..) => Self::Truncate,
            DiskOp::Fsync(_) => Self::Fsync,
            DiskOp::Rename(_, to) if to.name.ends_with("Epoch") => Self::PersistEpoch,
            DiskOp::Rename(..) | DiskOp::Preserve { .. } => Self::Rename,
            DiskOp::Unlink(_) => Self::Unlink,
            DiskOp::FsyncDir(_) => Self::FsyncDir,
            DiskOp::ReadRange(..) | DiskOp::Evict(_) | DiskOp::List(_) => Self::Read,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_indexed_by_discriminant() {
        for (i, (effect, name)) in NAMES.iter().enumerate() {
            assert_eq!(*effect as usize, i);
            assert_eq!(Effect::by_name(name), Some(*effect));
        }
        assert_eq!(Effect::LogMembers as usize + 1, Effect::COUNT);
    }
}
