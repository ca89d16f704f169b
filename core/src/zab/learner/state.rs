//! The types that make up a learner's state.

use serde::{Deserialize, Serialize};

use crate::ids::{Millis, Zxid};
use crate::wire::snapshot::StreamDecoder;

/// The protocol stage of a learner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Stage {
    /// The learner is connecting to the leader, or will retry at `retry_at`.
    Connecting { retry_at: Option<Millis> },
    /// The learner is waiting for LEADERINFO.
    LeaderInfo,
    /// The learner is persisting the accepted epoch.
    Accepting,
    /// The learner is waiting for DIFF, TRUNC or SNAP.
    Start,
    /// The learner is truncating its log after this zxid.
    Truncating(Zxid),
    /// The learner is receiving the snapshot with this zxid.
    Snapshot(StreamDecoder, Zxid),
    /// The learner is receiving transactions until NEWLEADER.
    History,
    /// The learner is persisting the history that it has received and, after NEWLEADER, the epoch.
    Persisting(PersistStep),
    /// The learner has acknowledged NEWLEADER and is waiting for UPTODATE.
    Acked,
    /// The learner has received UPTODATE and takes part in the broadcast.
    Up,
}

impl super::Learner {
    /// Returns a number that grows with each step of joining the leader.
    pub(crate) const fn step(&self) -> u8 {
        match self.stage {
            Stage::Connecting { .. } | Stage::LeaderInfo => 1,
            Stage::Accepting => 2,
            Stage::Start => 3,
            Stage::Truncating(_) | Stage::Snapshot(..) => 4,
            Stage::Persisting(PersistStep::Epoch) => 7,
            Stage::Persisting(PersistStep::Log(_)) if self.batches.is_last() => 6,
            // A long sync alternates between these.
            Stage::History | Stage::Persisting(_) => 5,
            Stage::Acked => 8,
            Stage::Up => 9,
        }
    }
}

/// The write that is in progress before the ACK of NEWLEADER. The history comes first and the epoch last
/// (ZOOKEEPER-4643).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum PersistStep {
    /// The snapshot is being installed.
    Install,
    /// The intent to raise the epoch is being written.
    Intent,
    /// The history is being logged up to this zxid.
    Log(Zxid),
    /// The current epoch is being written.
    Epoch,
}

/// The part that a learner plays in the broadcast.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum LearnerKind {
    /// A voter, which acknowledges each proposal once it is durable.
    Follower,
    /// A non-voting follower. It acknowledges proposals, but the active configuration does not list it as a voter.
    Guest,
    /// An observer, which receives committed transactions and logs them.
    Observer,
    /// An observer that logs nothing after its sync (`syncEnabled=false`). It acknowledges nothing, so no quorum relies
    /// on its disk.
    ObserverWithoutLog,
}

/// The state on top of which the sync appends transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum SyncBase {
    /// The learner's existing data on disk.
    OwnLog,
    /// A full snapshot from this leader. It is loaded into the tree first, and `installed` is set once it is on disk.
    Snapshot { installed: bool },
}
