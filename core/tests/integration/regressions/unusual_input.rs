//! Extreme and irregular values in the packets of other servers.

use crate::regressions::check;

#[test]
fn handles_numbers_at_the_end_of_their_range() {
    // The election round cannot be incremented.
    check(
        "ensemble 1 8 9
         quiet start 1
         quiet raw 8 -> 1 election hello
         quiet raw 9 -> 1 election hello
         quiet raw 8 -> 1 election LOOKING leader=1 round=9223372036854775807
         quiet raw 9 -> 1 election LOOKING leader=1 round=9223372036854775807
         quiet time 1000
         state 1
         quiet time 60000
         state 1",
        &["1 leader"],
        &[],
    );
    // The snapshot has the highest possible zxid.
    check(
        "ensemble 1 8 9
         quiet start 1
         elect 9 for 1 epoch=1
         quiet raw 9 -> 1 quorum LEADERINFO epoch=1
         raw 9 -> 1 quorum SNAP 0x7fffffffffffffff
         quiet raw 9 -> 1 quorum stream 0x100000001
         quiet raw 9 -> 1 quorum PROPOSAL 0x100000001 create /1
         state 1",
        &["1 looking"],
        &[],
    );
    // The proposal belongs to an epoch that has no leader.
    check(
        "ensemble 1 8 9
         quiet start 1
         elect 9 for 1 epoch=1
         quiet raw 9 -> 1 quorum LEADERINFO epoch=1
         quiet raw 9 -> 1 quorum DIFF 0x0
         raw 9 -> 1 quorum PROPOSAL 0x700000001 create /1
         state 1",
        &["1 looking"],
        &[],
    );
}

#[test]
fn error_proposal_with_counter_zero_is_ignored() {
    check(
        "ensemble 1 8 9
         seed 1 log 0x100000001..3 accepted 1 current 1
         quiet start 1
         hide disk
         elect 9 for 1 epoch=2
         quiet raw 9 -> 1 quorum LEADERINFO epoch=2
         quiet raw 9 -> 1 quorum DIFF 0x100000003
         quiet raw 9 -> 1 quorum NEWLEADER 0x200000000
         quiet raw 9 -> 1 quorum UPTODATE
         raw 9 -> 1 quorum PROPOSAL 0x200000000 error
         raw 9 -> 1 quorum PROPOSAL 0x200000001 create /1
         raw 9 -> 1 quorum COMMIT 0x200000001
         state 1
         crash 1
         start 1
         state 1",
        &[
            "1 -> 9 quorum ACK 0x200000001",
            "applied 0x200000001, serving",
            "logged 0x200000001, applied 0x100000003, Intact",
        ],
        &["Damaged"],
    );
}
