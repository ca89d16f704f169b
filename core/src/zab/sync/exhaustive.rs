//! Tests [`plan`] exhaustively against every pair of short histories that ZAB can produce.
//!
//! There are three past epochs with up to two proposals each, and every epoch starts from any prefix of an older
//! history. The leader of a fourth epoch chooses a plan. The test applies the plan to plain lists and compares the
//! result with the leader's history.

use alloc::vec::Vec;

use bytes::Bytes;

use super::*;
use crate::wire::txnlog::Record;

type Log = Vec<Zxid>;

/// The maximum number of proposals per epoch.
const MAX_PROPOSALS: u32 = 2;

/// Returns every possible combination of histories for the leaders of epochs 1 to `epochs`.
fn worlds(epochs: i64) -> Vec<Vec<Log>> {
    let mut all: Vec<Vec<Log>> = alloc::vec![Vec::new()];
    for epoch in 1..=epochs {
        let mut next = Vec::new();
        for world in &all {
            let mut initial_histories: Vec<Log> = world.iter().flat_map(prefixes).collect();
            initial_histories.push(Log::new());
            initial_histories.sort();
            initial_histories.dedup();
            for initial in initial_histories {
                for proposals in 0..=MAX_PROPOSALS {
                    let mut log = initial.clone();
                    log.extend((1..=proposals).map(|c| Zxid::new(epoch, c)));
                    let mut world = world.clone();
                    world.push(log);
                    next.push(world);
                }
            }
        }
        all = next;
    }
    all
}

fn prefixes(log: &Log) -> impl Iterator<Item = Log> + '_ {
    (0..=log.len()).map(|n| log[..n].to_vec())
}

/// Builds the leader's in-memory history for `log`, with the first `committed` entries applied.
fn in_memory(log: &Log, committed: usize, window: usize) -> History {
    let mut h = History::new(window, 1 << 20);
    for zxid in log {
        h.push(Record { zxid: *zxid, payload: Bytes::new() });
    }
    if let Some(last) = committed.checked_sub(1) {
        h.commit_to(log[last]);
        for _ in 0..committed {
            h.applied_first();
        }
    }
    h
}

/// Returns the learner's log after it has followed `plan`, or `None` if a snapshot replaces the log.
fn apply_plan(plan: SyncPlan, leader: &Log, learner: &Log) -> Option<Log> {
    let rest = |from: Zxid| leader.iter().filter(move |z| **z > from).copied();
    match plan {
        SyncPlan::Snap => None,
        // The log on disk holds the leader's whole history. If the zxid is not in it, the leader sends a snapshot.
        SyncPlan::LogThenSnap { from } if !leader.contains(&from) && from != Zxid::ZERO => None,
        SyncPlan::Diff { from } | SyncPlan::LogThenSnap { from } => {
            assert_eq!(from, learner.last().copied().unwrap_or_default(), "DIFF starts at the learner's last zxid");
            Some(learner.iter().copied().chain(rest(from)).collect())
        }
        SyncPlan::Trunc { to } => {
            assert!(to == Zxid::ZERO || learner.contains(&to), "TRUNC names a zxid that the learner has");
            Some(learner.iter().copied().filter(|z| *z <= to).chain(rest(to)).collect())
        }
    }
}

#[test]
fn learner_ends_with_leader_history_for_all_short_histories() {
    let (mut pairs, mut snaps) = (0, 0);
    for world in worlds(4) {
        let leader = world.last().expect("four epochs");
        let inherited = leader.iter().filter(|z| z.epoch() < 4).count();
        // Every learner's log is a prefix of some leader's log, including the current leader's.
        let mut learners: Vec<Log> = world.iter().flat_map(prefixes).collect();
        learners.sort();
        learners.dedup();
        for committed in inherited..=leader.len() {
            let end = committed.checked_sub(1).map_or(Zxid::ZERO, |i| leader[i]);
            for window in [1, 100] {
                let history = in_memory(leader, committed, window);
                for learner in &learners {
                    let learner_last = learner.last().copied().unwrap_or_default();
                    for runs_quorate in [false, true] {
                        let plan = plan(&history, end, learner_last, runs_quorate, Mutants::default());
                        let plan = match plan {
                            SyncPlan::LogThenSnap { from } if last_shared(&history, from) < from => {
                                SyncPlan::Trunc { to: last_shared(&history, from) }
                            }
                            other => other,
                        };
                        pairs += 1;
                        let Some(log) = apply_plan(plan, leader, learner) else {
                            snaps += 1;
                            continue;
                        };
                        assert_eq!(&log, leader, "{plan:?} for {learner:?}, committed up to {end}");
                    }
                }
            }
        }
    }
    assert!(pairs > 100_000, "{pairs} pairs");
    // A snapshot is always correct, so also check that the plan does not fall back to one too often.
    assert!(snaps * 2 < pairs, "{snaps} of {pairs} need a snapshot");
}

/// The same comparison detects the planted bugs in the choice of the sync method.
#[test]
#[cfg(feature = "mutants")]
fn planted_sync_bugs_are_detected() {
    for mutant in [crate::mutant::Planted::DiffByRange, crate::mutant::Planted::TruncToLastOfLeader] {
        let detected = worlds(3).into_iter().any(|world| {
            let leader = world.last().expect("three epochs");
            let end = leader.last().copied().unwrap_or_default();
            let history = in_memory(leader, leader.len(), 100);
            world.iter().flat_map(prefixes).any(|learner| {
                let learner_last = learner.last().copied().unwrap_or_default();
                match plan(&history, end, learner_last, true, Mutants::planted(mutant)) {
                    SyncPlan::Diff { from } => from != learner_last,
                    SyncPlan::Trunc { to } => to != Zxid::ZERO && !learner.contains(&to),
                    SyncPlan::LogThenSnap { .. } | SyncPlan::Snap => false,
                }
            })
        });
        assert!(detected, "{mutant:?}");
    }
}
