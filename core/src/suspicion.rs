//! What failure detection in `zab` tells the pre-vote in `election` (docs/failover.md).

use crate::ids::{Epoch, Millis, Sid};

/// The doubt of a learner whether its leader is alive, or of a leader whether a quorum still follows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspicion {
    pub(crate) leader: Sid,
    pub(crate) epoch: Epoch,
    pub(crate) since: Millis,
    /// The time in ms for which the other side may be silent.
    pub(crate) timeout_ms: Millis,
}

/// Returns the time between two heartbeats, and between two pre-votes, for this timeout. Both are in ms.
pub(crate) fn heartbeat_interval(timeout_ms: Millis) -> Millis {
    (timeout_ms / 4).max(1)
}
