//! What failure detection in `zab` tells the pre-vote in `election`, and the next leader (docs/failover.md).

use serde::{Deserialize, Serialize};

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

/// A learnt timeout halves after each period of this many ms.
const HALF_LIFE_MS: Millis = 300_000;

/// The timeout that earlier leaders have found the network to need.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LearntTimeout {
    timeout_ms: Millis,
    learnt_at: Millis,
}

impl LearntTimeout {
    pub(crate) const fn new(timeout_ms: Millis, now: Millis) -> Self {
        Self { timeout_ms, learnt_at: now }
    }

    pub(crate) fn timeout_ms(self, now: Millis) -> Millis {
        self.timeout_ms >> ((now - self.learnt_at) / HALF_LIFE_MS).clamp(0, 62)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_learnt_timeout_halves_every_five_minutes() {
        let learnt_timeout = LearntTimeout::new(2000, 7);
        assert_eq!(
            [0, 300_006, 300_007, 600_007, Millis::MAX].map(|at| learnt_timeout.timeout_ms(at)),
            [2000, 2000, 1000, 500, 0]
        );
    }
}
