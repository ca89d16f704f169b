//! The synchronisation of a learner, and the `sync` request just after it.

use crate::regressions::check;

#[test]
fn learner_is_never_sent_a_snapshot_older_than_its_log() {
    // The log that the learner lacks is larger than the snapshot, but the snapshot is older than the learner's history.
    check(
        "config window=2
         ensemble 1 2 3
         seed 1 log 0x100000001..2f0 accepted 1 current 1
         seed 2 log 0x100000001..400 accepted 1 current 1
         seed 3 log 0x100000001..400 accepted 1 current 1
         quiet start 2 3
         quiet time 1000
         hide disk quorum
         show sync
         start 1
         time 300
         state 1",
        &["chooses Diff for 1", "applied 0x100000400, serving, Intact"],
        &["chooses Snap"],
    );
}

#[test]
fn sync_does_not_wait_for_pings_from_before_uptodate() {
    check(
        "ensemble 1 2 3
         seed 1 log 0x100000001..2 accepted 2 current 1
         seed 2 log 0x100000001..8 accepted 1 current 1
         seed 3 log 0x100000001..8 accepted 1 current 1
         quiet start 2 3
         quiet time 1000
         hide disk
         quiet hold 3 -> 1 quorum
         quiet start 1
         quiet time 500
         quiet hold disk 1 log
         quiet release 3 -> 1 quorum
         quiet time 5000
         quiet release disk 1 log
         quiet time 300
         quiet client a connect 3
         quiet kill 2
         client a sync /",
        &["3 -> a client reply xid 1"],
        &[],
    );
}

#[test]
fn learner_requests_a_snapshot_after_a_diff_with_a_gap() {
    check(
        "ensemble 1 8 9
         seed 1 log 0x100000001..3 accepted 1 current 1
         quiet start 1
         hide disk
         elect 9 for 1 epoch=2
         quiet raw 9 -> 1 quorum LEADERINFO epoch=2
         quiet raw 9 -> 1 quorum DIFF 0x100000006
         raw 9 -> 1 quorum PROPOSAL 0x100000005 create /1-5
         raw 9 -> 1 quorum LEADERINFO epoch=2
         quiet raw 9 -> 1 quorum SNAP 0x100000006
         quiet raw 9 -> 1 quorum stream 0x100000001..6
         quiet raw 9 -> 1 quorum NEWLEADER 0x200000000
         raw 9 -> 1 quorum UPTODATE
         state 1",
        &["1 -> 9 quorum ACKEPOCH current epoch -1 last zxid -1", "applied 0x100000006, serving, Intact"],
        &[],
    );
}
