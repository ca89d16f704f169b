//! Slow disks and long syncs must not cause timeouts.

use crate::regressions::check;

#[test]
fn learner_gets_time_to_persist_after_a_long_sync() {
    check(
        "config window=2 factor=-1
         ensemble 1 2 3
         seed 1 accepted 1 current 1
         seed 2 log 0x100000001..8 accepted 1 current 1
         seed 3 log 0x100000001..8 accepted 1 current 1
         quiet start 2 3
         quiet time 1000
         hide disk
         quiet hold disk 3 bulk
         quiet start 1
         quiet time 15000
         quiet step disk 3 bulk
         quiet hold disk 1 log
         quiet time 15000
         quiet release disk 3 bulk
         time 5000
         release disk 1 log
         time 300
         state 1",
        &["1 is up to date in epoch 2", "applied 0x100000008, serving"],
        &["learner has been silent"],
    );
}

#[test]
fn slow_local_disk_does_not_time_out_the_leader() {
    check(
        "config chunk=100
         ensemble 1 2 3
         seed 1 log 0x100000001..2 accepted 2 current 1
         seed 2 log 0x100000001..8 accepted 1 current 1
         seed 3 log 0x100000001..8 accepted 1 current 1
         quiet start 2 3
         quiet time 1000
         hide disk
         quiet client a connect 3
         quiet hold 3 -> 1 quorum
         quiet start 1
         quiet time 500
         quiet hold disk 1 log
         quiet release 3 -> 1 quorum
         quiet client a create /a
         quiet client a create /b
         quiet client a create /c
         quiet time 15000
         release disk 1 log
         time 300
         state 1",
        &["1 is up to date in epoch 2", "serving, Intact"],
        &["received nothing"],
    );
}

#[test]
fn reconnection_for_a_snapshot_gets_a_fresh_timeout() {
    check(
        "ensemble 1 8 9
         seed 1 log 0x100000001..4 0x300000001..2 accepted 3 current 3
         quiet start 1
         hide disk
         elect 9 for 1 epoch=4
         quiet raw 9 -> 1 quorum LEADERINFO epoch=4
         quiet hold disk 1 log
         quiet raw 9 -> 1 quorum TRUNC 0x100000006
         quiet time 25000
         release disk 1 log
         time 10
         raw 9 -> 1 quorum LEADERINFO epoch=4",
        &["1 -> 9 quorum ACKEPOCH current epoch -1 last zxid -1"],
        &["could not connect to the leader"],
    );
}
