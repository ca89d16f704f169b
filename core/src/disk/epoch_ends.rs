//! Where the newest epochs of the log end (docs/protocol/storage.md 10).
//!
//! The first record of an epoch can follow any other, so the zxids do not show that the end of an epoch is missing. A
//! vote with a newer `currentEpoch` would then beat the servers that still have those records. The state record
//! therefore stores these ends together with that epoch, which costs an election no further fsync.

use serde::{Deserialize, Serialize};

use crate::ids::Zxid;

/// The last zxid of each of the three newest epochs in a log, newest first. Unused places are zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EpochEnds(pub [Zxid; 3]);

impl EpochEnds {
    /// Returns the ends of the same log, once it has grown or been truncated to `last`.
    pub(super) fn up_to(self, last: Zxid) -> Self {
        let earlier = self.0.into_iter().filter(|end| end.epoch() < last.epoch());
        let mut ends = core::iter::once(last.max(Zxid::ZERO)).chain(earlier);
        Self(core::array::from_fn(|_| ends.next().unwrap_or(Zxid::ZERO)))
    }

    /// Returns the zxid that the log has reached at least.
    pub(super) const fn last(self) -> Zxid {
        self.0[0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_a_log_that_grows_and_is_truncated() {
        let z = Zxid::new;
        let ends =
            [z(1, 4), z(2, 1), z(2, 7), z(4, 2), z(5, 1)].into_iter().fold(EpochEnds::default(), EpochEnds::up_to);
        assert_eq!(ends.0, [z(5, 1), z(4, 2), z(2, 7)]);
        assert_eq!(ends.up_to(z(4, 1)).0, [z(4, 1), z(2, 7), Zxid::ZERO]);
        assert_eq!(ends.up_to(Zxid::ZERO), EpochEnds::default());
    }
}
