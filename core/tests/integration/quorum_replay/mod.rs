//! Replays recorded reconfigurations of real ZooKeeper ensembles (`core/tests/vectors/quorum/reconfig-*`) with Quorate
//! in place of one server. Quorate receives what the recorded server received and must send what it sent, both as
//! leader and as learner.
//!
//! The tests compare the packets of each quorum connection, in order and byte for byte; which side closes a connection;
//! and the last notification to each server in a step. After each step they compare the role, the active configuration
//! and the error codes of reconfig requests. `differences.rs` lists the intended exceptions.
//!
//! Everything that depends on clocks is ignored: PINGs, transaction times, new session ids and election rounds. A
//! packet may be sent earlier in its step than the recorded one but not later, and a commit never before its quorums.
//! Quorate receives the recorded snapshots but sends none.

mod capture;
mod clients;
mod differences;
mod replay;
mod server;
mod shown;
mod story;
mod voters;

use std::sync::LazyLock;

use differences::DIFFERENCES;
use replay::{Coverage, Side, replay};

/// Defines one test for each story and server, and the combined coverage of all of them.
macro_rules! places {
    ($($test:ident: $story:ident, $sid:literal;)*) => {
        $(#[test]
        fn $test() {
            replay(&story::$story(), $sid, &mut Coverage::default());
        })*

        static IN_ALL_PLACES: LazyLock<Coverage> = LazyLock::new(|| {
            let mut coverage = Coverage::default();
            $(replay(&story::$story(), $sid, &mut coverage);)*
            coverage
        });
    };
}

places! {
    follower_changes_ports_and_is_removed: all_kinds_of_changes, 1;
    follower_is_designated_leader_and_removes_itself: all_kinds_of_changes, 2;
    leader_reconfigures_transfers_and_is_designated_again: all_kinds_of_changes, 3;
    a_joiner_becomes_voter_observer_voter_and_leader: all_kinds_of_changes, 4;
    a_follower_with_a_pending_reconfig_follows_nobody_without_the_old_quorum: pending_reconfigs, 1;
    a_follower_with_a_pending_reconfig_does_not_lead_without_the_old_quorum: pending_reconfigs, 2;
    a_leader_dies_with_a_pending_reconfig_and_completes_it: pending_reconfigs, 3;
    first_follower_reports_leader_to_joiner: joiner_that_knows_the_leader_only, 1;
    second_follower_reports_leader_to_joiner: joiner_that_knows_the_leader_only, 2;
    leader_accepts_joiner_that_knows_only_the_leader: joiner_that_knows_the_leader_only, 3;
    a_joiner_learns_the_members_from_the_leader: joiner_that_knows_the_leader_only, 4;
}

/// The captures in which one side sends no packets, with the reason. Quorate must not send any either.
const SILENT: &[(&str, Side, &str)] = &[
    ("15-pending", Side::Learner, "the followers are frozen"),
    ("17-leader-dies", Side::Learner, "the followers are frozen until their leader is dead"),
];

#[test]
fn every_capture_is_replayed_on_both_sides() {
    let (coverage, names) = (&*IN_ALL_PLACES, capture::names());
    assert_eq!(names.len(), 19);
    for name in names {
        for side in [Side::Leader, Side::Learner] {
            let mut packets = 0;
            for (learner, leader) in capture::connections(&name) {
                let (me, other) = if side == Side::Leader { (leader, learner) } else { (learner, leader) };
                let sent = coverage.ends.get(&(name.clone(), me, side, other));
                packets +=
                    sent.unwrap_or_else(|| panic!("{name}: no replay covered server {me} as {side:?} of {other}"));
            }
            let silent = SILENT.iter().find(|row| (row.0, row.1) == (&name, side));
            assert_eq!(packets == 0, silent.is_some(), "{name}, {side:?}: {packets} packets, {silent:?}");
        }
    }
}

#[test]
fn every_listed_difference_occurs_where_listed() {
    let coverage = &*IN_ALL_PLACES;
    for (row, difference) in DIFFERENCES.iter().enumerate() {
        let places = coverage.differences.iter().filter(|place| place.0 == row);
        let places: Vec<(&str, i64)> = places.map(|(_, step, sid)| (&step[..2], *sid)).collect();
        let all = !places.is_empty() && difference.places.iter().all(|place| places.contains(place));
        assert!(all, "{} ({}): occurred in {places:?}", difference.recorded, difference.why);
    }
}
