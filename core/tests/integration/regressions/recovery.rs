//! What a server concludes about a corrupt or torn log.

use crate::regressions::check;

#[test]
fn refused_truncation_reloads_the_disk_before_the_next_vote() {
    check(
        "ensemble 1 8 9
         seed 1 log 0x100000001..4 0x300000001..2 accepted 3 current 3
         quiet start 1
         hide disk
         elect 9 for 1 epoch=4
         quiet raw 9 -> 1 quorum LEADERINFO epoch=4
         write 1 log/log.100000001 rubbish-where-there-was-a-log
         raw 9 -> 1 quorum TRUNC 0x100000004
         raw 9 -> 1 quorum LEADERINFO epoch=4
         raw 9 -x 1 quorum
         state 1",
        &["requesting a full snapshot from the leader", "1 looking", "Damaged"],
        &[],
    );
}

#[test]
fn leader_is_no_longer_doubtful_once_followers_have_its_history() {
    check(
        "ensemble 1 2 3
         seed 1 log 0x100000001..3 accepted 1 current 1
         seed 2 log 0x100000001..3 accepted 1 current 1
         seed 3 log 0x100000001..4 accepted 1 current 1
         tear 3 0x100000004
         quiet start 1 2 3
         quiet time 1000
         hide disk
         state 3
         crash 3
         quiet time 300
         quiet start 3
         quiet time 30
         state 3",
        &["3 leader of 3, epoch 2, logged 0x100000003, applied 0x100000003, serving, Intact"],
        &["Doubtful"],
    );
}
