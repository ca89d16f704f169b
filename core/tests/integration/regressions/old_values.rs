//! The old values that a snapshot keeps while a tree at its memory budget is rewritten.

use crate::regressions::check;

/// Returns a script in which server 2 of `servers` holds `count` znodes of 900 kB that fill its budget, and has begun a
/// snapshot on a disk that completes nothing. Client `a` is connected to it.
fn full_tree(servers: &str, count: usize, then: &str) -> String {
    let creates: String = (0..count).map(|n| format!("quiet client a create /n{n} size=900000\n")).collect();
    format!(
        "config memory=67108864 budget={}
         {servers}
         quiet time 1000
         quiet client a connect 2
         {creates}
         hide disk quorum
         show events
         hold disk 2 bulk
         admin 2 snapshot
         {then}",
        count * 901_000 + 10_000
    )
}

const ALONE: &str = "alone 2\nquiet start 2";
const LEADER: &str = "ensemble 1 2 3\nquiet start 1 2\nquiet time 1000\nquiet start 3";
const FOLLOWER: &str = "ensemble 1 2 3\nquiet start 2 3\nquiet time 1000\nquiet start 1";

/// Rewrites more than the disk's queue and the margin of 2 MiB hold, and then creates a small znode.
const REWRITE: &str = "quiet client a set /n7 size=900000
     quiet client a set /n6 size=900000
     quiet client a set /n5 size=900000
     quiet client a set /n4 size=900000
     quiet client a set /n3 size=900000
     quiet client a create /small";

#[test]
fn writes_wait_until_the_old_values_are_written() {
    for servers in [ALONE, LEADER, FOLLOWER] {
        let waiting = format!("{REWRITE}\ntime 300\ntree 2");
        check(&full_tree(servers, 8, &waiting), &["n7 zookeeper"], &["postponed"]);
        let released = format!("{waiting}\nrelease disk 2 bulk\ntree 2\ntime 1000");
        check(&full_tree(servers, 8, &released), &["n7 small zookeeper", "2 snapshot at"], &["postponed"]);
    }
}

#[test]
fn a_stalled_disk_costs_the_snapshot_and_no_client() {
    for servers in [ALONE, LEADER, FOLLOWER] {
        let stalled = format!("{REWRITE}\ntime 400\ntree 2\ntime 3000\nquiet client a create /then\ntree 2");
        let with = ["the snapshot is postponed", "n7 small zookeeper", "small then zookeeper"];
        check(&full_tree(servers, 8, &stalled), &with, &["is looking"]);
    }
}

#[test]
fn deletions_make_room_for_their_old_values() {
    let deletes: String = (2..8).map(|n| format!("quiet client a delete /n{n}\n")).collect();
    check(&full_tree(ALONE, 8, &format!("{deletes}\ntree 2")), &[": n0 n1 zookeeper"], &["postponed", "starts again"]);
}

#[test]
fn a_multi_that_changes_the_whole_tree_restarts_the_snapshot() {
    let children: String = (0..30).map(|n| format!(" /n{n}/child")).collect();
    let multi =
        format!("client a multi{children}\nrelease disk 2 bulk\ntime 2000\nkill 2\nquiet start 2\nnode 2 /n29/child");
    check(&full_tree(ALONE, 30, &multi), &["the snapshot starts again", "2 snapshot at"], &[]);
}
