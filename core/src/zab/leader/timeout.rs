//! How long the leader may be silent before its followers replace it (docs/failover.md).
//!
//! An election is worth having only if it ends sooner than the silence is likely to. So the timeout grows with what
//! makes silence normal, and with what makes an election slow.

use crate::ids::Millis;

/// The round trips that a healthy leader can seem to be silent for.
const ROUND_TRIPS: Millis = 3;
/// Round trips make the timeout at most this many times `quorate.leaderTimeout`.
const MAX_FACTOR: Millis = 3;
/// The ephemeral znodes that even a busy server deletes in one ms, when their session ends.
const EPHEMERALS_PER_MS: usize = 100;
/// The fsyncs that a server waits for, one after another, while it joins a leader.
const FSYNCS_TO_JOIN: Millis = 5;
/// The fsyncs that it can take if it was writing, and must catch up with a quorum that does not wait for it.
const FSYNCS_TO_CATCH_UP: Millis = 20;

/// What decides the timeout. Each is measured again at least once per tick, and a disk that is not slow counts as 0.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Facts {
    /// `quorate.leaderTimeout`.
    pub(super) least_ms: Millis,
    /// Half of the shortest session timeout, or `syncLimit`. From then on, waiting for a leader closes connections.
    pub(super) longest_wait_ms: Millis,
    /// The longest recent round trip to the learner.
    pub(super) round_trip_ms: Millis,
    /// The ephemeral znodes of the largest session.
    pub(super) ephemerals: usize,
    /// An fsync on the slowest disk that the next election needs.
    pub(super) needed_fsync_ms: Millis,
    /// An fsync on the slowest disk of all.
    pub(super) slowest_fsync_ms: Millis,
}

/// A leader timeout, and what each cause adds to `quorate.leaderTimeout` before the maximum applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderTimeout {
    pub(crate) ms: Millis,
    pub(crate) network_ms: Millis,
    pub(crate) session_ms: Millis,
    pub(crate) disk_ms: Millis,
}

pub(super) fn leader_timeout(facts: Facts) -> LeaderTimeout {
    let most = facts.longest_wait_ms.max(MAX_FACTOR * facts.least_ms);
    let network_ms = (ROUND_TRIPS * facts.round_trip_ms).min((MAX_FACTOR - 1) * facts.least_ms);
    let session_ms = (facts.ephemerals / EPHEMERALS_PER_MS) as Millis;
    // A server that cannot join in time loses its clients, and those that know no other server their sessions.
    let misses_election = FSYNCS_TO_CATCH_UP * facts.slowest_fsync_ms >= most;
    let disk_ms = if misses_election { most } else { FSYNCS_TO_JOIN * facts.needed_fsync_ms };
    LeaderTimeout { ms: most.min(facts.least_ms + network_ms + session_ms + disk_ms), network_ms, session_ms, disk_ms }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const CALM: Facts = Facts {
        least_ms: 500,
        longest_wait_ms: 10_000,
        round_trip_ms: 0,
        ephemerals: 0,
        needed_fsync_ms: 0,
        slowest_fsync_ms: 0,
    };

    fn all() -> Vec<Facts> {
        let fsyncs = [0, 100, 150, 499, 500, 2000, i32::MAX.into()];
        let mut all = Vec::new();
        for (least_ms, longest_wait_ms) in [(500, 10_000), (500, 2000), (500, 1), (1, 10_000), (30_000, 10_000)] {
            for (round_trip_ms, ephemerals) in [0, 1, 200, 500].into_iter().flat_map(|ms| [(ms, 0), (ms, 1 << 20)]) {
                for (i, needed_fsync_ms) in fsyncs.into_iter().enumerate() {
                    let facts = Facts { least_ms, longest_wait_ms, round_trip_ms, ephemerals, needed_fsync_ms, ..CALM };
                    all.extend(fsyncs[i..].iter().map(|ms| Facts { slowest_fsync_ms: *ms, ..facts }));
                }
            }
        }
        all
    }

    #[test]
    fn the_examples_of_the_manual_hold() {
        let ms = |facts| leader_timeout(facts).ms;
        assert_eq!(ms(CALM), 500);
        assert_eq!([100, 500].map(|round_trip_ms| ms(Facts { round_trip_ms, ..CALM })), [800, 1500]);
        assert_eq!(ms(Facts { ephemerals: 50_000, ..CALM }), 1000);
        assert_eq!([150, 500].map(|slowest_fsync_ms| ms(Facts { slowest_fsync_ms, ..CALM })), [500, 10_000]);
        assert_eq!(ms(Facts { needed_fsync_ms: 150, slowest_fsync_ms: 150, ..CALM }), 1250);
    }

    #[test]
    fn the_timeout_is_within_its_bounds_and_every_ms_above_the_key_has_a_cause() {
        for facts in all() {
            let LeaderTimeout { ms, network_ms, session_ms, disk_ms } = leader_timeout(facts);
            assert!(ms >= facts.least_ms && ms <= facts.longest_wait_ms.max(3 * facts.least_ms), "{facts:?}");
            assert!(ms <= facts.least_ms + network_ms + session_ms + disk_ms, "{facts:?}");
            assert_eq!(network_ms > 0, facts.round_trip_ms > 0, "{facts:?}");
            assert_eq!(session_ms > 0, facts.ephemerals > 0, "{facts:?}");
            assert!(disk_ms == 0 || facts.slowest_fsync_ms > 0, "{facts:?}");
        }
    }

    #[test]
    fn a_worse_fact_never_shortens_the_timeout() {
        for facts in all() {
            let slowest_fsync_ms = 2 * facts.slowest_fsync_ms + 100;
            for worse in [
                Facts { round_trip_ms: facts.round_trip_ms + 50, ..facts },
                Facts { ephemerals: facts.ephemerals + 5000, ..facts },
                Facts { needed_fsync_ms: facts.slowest_fsync_ms, ..facts },
                Facts { slowest_fsync_ms, ..facts },
            ] {
                assert!(leader_timeout(worse).ms >= leader_timeout(facts).ms, "{facts:?} {worse:?}");
            }
        }
    }
}
