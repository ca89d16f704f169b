//! Until when a connection is served or held (docs/failover.md).
//!
//! A server leaves its role only on evidence, and serves until then, which rides out a stall. So a hold need not know
//! its cause, only whether it advances, or whether a quorum waits as well.

use crate::config::Timing;
use crate::ids::Millis;

/// What decides when a connection is closed. Times are in ms of the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    /// The session's timeout as granted, or as in the tree if that is shorter.
    pub(super) timeout: Millis,
    pub(super) is_local: bool,
    /// The last confirmed contact.
    pub(super) contact: Millis,
    pub(super) held: Option<Held>,
}

/// The further facts of a held connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    /// When the wait for a leader began.
    pub(super) began: Millis,
    /// When the hold began, last got further than ever before, or was last shared by a quorum.
    pub(super) progress: Millis,
    /// Without fast detection no ping is answered, and this is when the client last got a reply.
    pub(super) silent_since: Option<Millis>,
}

/// Returns the time after which ZooKeeper lets its clients go, or `quorate.failoverHold` if that is longer.
pub(super) fn longest_hold(timing: &Timing) -> Millis {
    (timing.tick_ms * timing.sync_limit.max(1)).max(timing.failover_hold_ms)
}

/// Returns the time between two notices that a server waits. Most leader changes end before the first.
pub(super) fn notice_interval(timing: &Timing) -> Millis {
    (timing.failover_hold_ms / 4).max(25)
}

/// Returns when the connection is closed, unless the facts change.
pub(super) fn close_at(facts: Facts, timing: &Timing) -> Millis {
    let Facts { timeout, is_local, contact, held } = facts;
    let sync_ms = timing.tick_ms * timing.sync_limit.max(1);
    // Half of the timeout leaves a margin for activity that the leader has not heard of. Less than a tick would close
    // healthy connections.
    let half = (timeout / 2).max(timing.tick_ms);
    // A local session holds no lock.
    let lock = contact + if is_local { half.max(sync_ms) } else { half };
    let Some(Held { began, progress, silent_since }) = held else { return lock };

    // A local session ends with its connection, so it is worth the wait while the hold advances.
    let stall = if is_local { Millis::MAX } else { began + longest_hold(timing) };
    let (least, silent) = match silent_since {
        // The client needs time to move before it gives up a silent server.
        Some(since) => (progress, since + half),
        // A client gives its session up a timeout after it has left, or at once if that is local and cannot move. That
        // must not happen while ZooKeeper would still wait.
        None => (contact + sync_ms - if is_local { 0 } else { timeout }, Millis::MAX),
    };
    let stuck = (progress + timing.failover_hold_ms).max(least);
    lock.min(stall).min(stuck).min(silent)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn timing(tick_ms: Millis, failover_hold_ms: Millis) -> Timing {
        Timing { tick_ms, sync_limit: 5, failover_hold_ms, ..Timing::default() }
    }

    fn held(timeout: Millis, is_local: bool, progress: Millis) -> Facts {
        Facts { timeout, is_local, contact: 0, held: Some(Held { began: 0, progress, silent_since: None }) }
    }

    /// Returns every combination of facts and settings, with the last contact at 0.
    fn all() -> Vec<(Facts, Timing)> {
        let mut all = Vec::new();
        for (tick_ms, hold_ms) in [(2000, 2000), (2000, 1), (2000, 30_000), (50, 2000)] {
            for timeout in [1, 100, 4000, 6000, 9000, 18_000, 40_000, i32::MAX.into()] {
                let holds = [0, 600, 2500, 9999, 10_000, 60_000].into_iter().flat_map(|progress| {
                    [None, Some(-9000), Some(-1), Some(0)]
                        .map(|silent_since| Some(Held { began: 0, progress, silent_since }))
                });
                for held in holds.chain([None]) {
                    let facts = [false, true].map(|is_local| Facts { timeout, is_local, contact: 0, held });
                    all.extend(facts.map(|facts| (facts, timing(tick_ms, hold_ms))));
                }
            }
        }
        all
    }

    #[test]
    fn the_examples_of_the_manual_hold() {
        let at = |facts| close_at(facts, &timing(2000, 2000));
        assert_eq!(at(Facts { held: None, ..held(30_000, false, 0) }), 15_000);
        assert_eq!([0, 700, 9000].map(|progress| at(held(30_000, false, progress))), [2000, 2700, 10_000]);
        assert_eq!([4000, 6000, 7000, 10_000].map(|timeout| at(held(timeout, false, 0))), [2000, 3000, 3000, 2000]);
        assert_eq!(at(held(4000, true, 0)), 10_000);
        assert_eq!([0, 9000, 30_000].map(|progress| at(held(40_000, true, progress))), [10_000, 11_000, 20_000]);
    }

    #[test]
    fn a_global_session_is_closed_before_it_can_expire_elsewhere() {
        for (facts, timing) in all() {
            if !facts.is_local && facts.timeout >= 2 * timing.tick_ms {
                // The leader may lack a third of the timeout in activity.
                assert!(close_at(facts, &timing) < facts.timeout - facts.timeout / 3, "{facts:?}");
            }
        }
    }

    #[test]
    fn a_hold_outlasts_neither_the_service_nor_both_of_its_settings() {
        for (facts, timing) in all().into_iter().filter(|(facts, _)| facts.held.is_some()) {
            let at = close_at(facts, &timing);
            assert!(at <= close_at(Facts { held: None, ..facts }, &timing), "{facts:?}");
            assert!(facts.is_local || at <= timing.failover_hold_ms.max(5 * timing.tick_ms), "{facts:?}");
        }
    }

    #[test]
    fn only_the_limit_for_locks_costs_a_session_that_zookeeper_keeps() {
        for (facts, timing) in all() {
            let at = close_at(facts, &timing);
            if facts.held.is_none_or(|held| held.silent_since.is_none()) {
                let is_given_up_at = at + if facts.is_local { 0 } else { facts.timeout };
                let is_for_lock = !facts.is_local && at == close_at(Facts { held: None, ..facts }, &timing);
                assert!(is_given_up_at >= 5 * timing.tick_ms || is_for_lock, "{facts:?}");
            }
        }
    }

    #[test]
    fn contact_and_progress_never_shorten_the_time_and_the_clock_does_not_matter() {
        for (facts, timing) in all() {
            let at = close_at(facts, &timing);
            let later = |contact: Millis, ms: Millis| {
                let shift = |held: Held| Held {
                    began: held.began + ms,
                    progress: held.progress + ms,
                    silent_since: held.silent_since.map(|at| at + ms),
                };
                close_at(Facts { contact, held: facts.held.map(shift), ..facts }, &timing)
            };
            assert!(later(700, 0) >= at && later(0, 700) >= at, "{facts:?}");
            assert_eq!(later(700, 700), at + 700, "{facts:?}");
        }
    }
}
