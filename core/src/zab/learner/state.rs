//! The types that make up a learner's state.

use serde::{Deserialize, Serialize};

use crate::ids::{LinkId, Millis, Zxid};
use crate::jute::Reader;
use crate::wire::inbuf::InBuf;
use crate::wire::snapshot::StreamDecoder;
use crate::zab::extensions::{FLAG_CONTACT, FLAG_INHERITS, FLAG_KEEPER_WRITES, FLAG_PINGS, FLAG_VOTES, QUORATE_MARKER};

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
    Cutting(Zxid),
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

/// The software that the leader runs, according to its LEADERINFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Implementation {
    /// The leader does not run Quorate, or has not sent LEADERINFO yet.
    Other,
    /// The leader runs Quorate. `pings` is whether both sides send heartbeats until UPTODATE. `votes` is whether the
    /// leader's active or proposed configuration lists this learner as a voter. `keeper_writes` is whether it prepares
    /// the writes of Keeper's dialect.
    Quorate {
        pings: bool,
        #[serde(default)]
        votes: bool,
        keeper_writes: bool,
        /// Whether the configuration in NEWLEADER may be one that the leader has inherited and not yet activated.
        #[serde(default)]
        inherits: bool,
        confirms_contact: bool,
    },
}

/// The state on top of which the sync appends transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum SyncBase {
    /// The learner's existing data on disk.
    OwnLog,
    /// A full snapshot from this leader. It is loaded into the tree first, and `installed` is set once it is on disk.
    Snapshot { installed: bool },
}

/// The connection to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Connection {
    pub(super) link: LinkId,
    pub(super) inbuf: InBuf,
    /// The number of bytes that are queued and not yet sent.
    pub(super) undrained: usize,
    /// Whether the driver was told to stop reading from the link.
    pub(super) paused: bool,
}

impl Implementation {
    /// Parses the data of a LEADERINFO. A Quorate leader appends its marker and flags to the protocol version.
    pub(super) fn read(data: &[u8]) -> Self {
        let word = |at: usize| Reader::new(data.get(at..).unwrap_or_default()).i32();
        if word(4) != Ok(QUORATE_MARKER) {
            return Self::Other;
        }
        let flags = word(8).unwrap_or_default();
        Self::Quorate {
            pings: flags & FLAG_PINGS != 0,
            votes: flags & FLAG_VOTES != 0,
            keeper_writes: flags & FLAG_KEEPER_WRITES != 0,
            inherits: flags & FLAG_INHERITS != 0,
            confirms_contact: flags & FLAG_CONTACT != 0,
        }
    }

    /// Returns whether the leader may count this learner as a voter, even if the learner believes that it has no vote.
    /// A proposed configuration also needs a quorum, and the learner may not have seen it. A ZooKeeper leader sends no
    /// such flag: it may count any follower, but never an observer.
    pub(super) fn may_count(self, duty: LearnerKind) -> bool {
        matches!(self, Self::Quorate { votes: true, .. }) || (self == Self::Other && duty == LearnerKind::Guest)
    }
}
