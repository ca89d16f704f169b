//! Tests the checks on elections, epochs, logs and commit order, and the liveness checks after healing.

use quorate_core::error::CloseReason;
use quorate_core::error::ProtocolError;
use quorate_core::event::{Event, Health, Role};
use quorate_core::ids::{LinkId, Sid, Zxid};
use quorate_sim::check::Checks;
use quorate_sim::model::Model;
use quorate_sim::spec::{At, FaultKind, FaultSpec, HealedQuorum};
use quorate_sim::{Obs, Options, Verdict};

use crate::checks::durability::acknowledged;
use crate::checks::history::{History, z};

#[test]
fn z1_two_leaders_of_one_epoch() {
    let mut h = History::with_leader();
    h.event(1, Event::Established { epoch: 1, last_logged: Zxid::ZERO });
    h.assert_violates("Z1");
}

#[test]
fn z2_an_epoch_goes_back() {
    let mut h = History::with_leader();
    h.observe(Obs::Stopped { node: 0, how: quorate_sim::observe::Down::Kill });
    h.recovered(0, Zxid::ZERO, 0, 0);
    h.assert_violates("Z2");
}

#[test]
fn z3_epoch_acknowledged_before_it_is_durable() {
    let mut h = History::with_leader();
    h.event(0, Event::EpochAcked(2));
    h.assert_violates("Z3");
}

#[test]
fn z3_an_ack_to_an_older_leader() {
    let mut h = History::with_leader();
    let r = h.session(z(1));
    h.propose(z(1), &r);
    h.log(0, z(1), &r);
    h.event(0, Event::Durable(z(1)));
    h.event(0, Event::EpochAccepted(2));
    h.event(0, Event::EpochAcked(2));
    h.event(0, Event::Acked(z(1)));
    h.assert_violates("Z3");
}

#[test]
fn z4_logged_payload_was_never_proposed() {
    let mut h = History::with_leader();
    let r = h.session(z(1));
    h.propose(z(1), &r);
    h.event(0, Event::Logged { zxid: z(1), hash: 1 });
    h.assert_violates("Z4");
}

#[test]
fn z5_applied_before_commit() {
    let mut h = History::with_leader();
    let r = h.session(z(1));
    h.propose(z(1), &r);
    h.log(0, z(1), &r);
    h.durable(0, z(1));
    h.apply(0, z(1), &r);
    h.assert_violates("Z5");
}

#[test]
fn z10_committed_transaction_is_truncated() {
    let mut h = History::with_session();
    h.event(0, Event::Truncated(Zxid::ZERO));
    h.assert_violates("Z10");
}

#[test]
fn z11_committed_without_a_quorum() {
    let mut h = History::with_leader();
    let r = h.session(z(1));
    h.propose(z(1), &r);
    h.durable(2, z(1));
    // An observer does not count.
    h.log(3, z(1), &r);
    h.event(3, Event::Durable(z(1)));
    h.event(2, Event::Decided(z(1)));
    h.assert_violates("Z11");
}

#[test]
fn z12_committed_out_of_order() {
    let mut h = History::with_leader();
    let (a, b) = (h.session(z(1)), h.create(z(2), 0, "/a"));
    h.propose(z(1), &a);
    h.propose(z(2), &b);
    h.durable(2, z(2));
    h.log(0, z(1), &a);
    h.log(0, z(2), &b);
    h.durable(0, z(2));
    h.event(2, Event::Decided(z(2)));
    h.assert_violates("Z12");
}

#[test]
fn z13_an_ack_before_fsync_and_an_epoch_before_its_history() {
    let mut h = History::with_leader();
    let r = h.session(z(1));
    h.propose(z(1), &r);
    h.log(0, z(1), &r);
    h.event(0, Event::Acked(z(1)));
    h.assert_violates("Z13");
    let mut h = History::with_session();
    // s1 leads epoch 2 with that history, and s2 adopts the epoch without having the history.
    for n in [0, 1] {
        h.event(n, Event::EpochAccepted(2));
    }
    h.event(0, Event::EpochCurrent(2));
    h.event(1, Event::EpochAcked(2));
    h.assert_no_violation();
    h.event(1, Event::EpochCurrent(2));
    h.assert_violates("Z13");
}

/// A record that survives a power loss without an fsync is read during recovery, and may be applied if it is known to
/// be committed.
#[test]
fn z13_recovery_applies_only_what_it_has_read() {
    for (last, is_valid) in [(z(1), true), (Zxid::ZERO, false)] {
        let mut h = History::with_leader();
        let r = h.session(z(1));
        h.propose(z(1), &r);
        h.durable(2, z(1));
        h.log(0, z(1), &r);
        h.log(1, z(1), &r);
        h.durable(1, z(1));
        h.event(2, Event::Decided(z(1)));
        h.observe(Obs::Stopped { node: 0, how: quorate_sim::observe::Down::PowerCut });
        h.event(0, Event::TreeReplaced { zxid: Zxid::ZERO, digest: Model::new(false).digest() });
        h.apply(0, z(1), &r);
        let (applied, health) = (z(1), Health::Intact);
        h.event(0, Event::Recovered { last_logged: last, applied, accepted_epoch: 1, current_epoch: 1, health });
        assert_eq!(h.violated, (!is_valid).then_some("Z13"));
    }
}

#[test]
fn z14_a_hole_in_a_log() {
    let mut h = History::with_leader();
    let (a, b) = (h.session(z(1)), h.create(z(2), 0, "/a"));
    h.propose(z(1), &a);
    h.propose(z(2), &b);
    h.log(0, z(2), &b);
    h.assert_violates("Z14");
}

#[test]
fn z16_vote_does_not_match_the_log() {
    let mut h = History::with_leader();
    h.event(0, Event::ElectionStarted { round: 2, zxid: z(1), epoch: 1 });
    h.assert_violates("Z16");
}

#[test]
fn z9_leader_lacks_committed_transactions() {
    let leads = |reported: Zxid| {
        let mut h = acknowledged();
        // s1 has lost a write that only s3 still has, and s2 never had it. s1 and s2 must not establish an epoch.
        h.corrupt_disk(0);
        h.restart(0, Zxid::ZERO, Health::Damaged);
        for n in [0, 1] {
            h.event(n, Event::EpochAccepted(2));
        }
        h.event(0, Event::EpochAcked(2));
        h.event(1, Event::EpochCurrent(2));
        h.event(0, Event::EpochCurrent(2));
        h.event(0, Event::NewLeaderAcked { epoch: 2, last_logged: Zxid::ZERO });
        h.assert_no_violation();
        h.event(1, Event::Established { epoch: 2, last_logged: reported });
        h
    };
    leads(Zxid::ZERO).assert_violates("Z9");
    // The leader reports a last zxid that its log does not contain.
    leads(z(2)).assert_violates("Z9");
}

#[test]
fn z15_a_follower_with_more_than_its_leader() {
    let mut h = acknowledged();
    let r = h.create(z(3), 3, "/b");
    h.propose(z(3), &r);
    h.durable(2, z(3));
    // s1 leads epoch 2 and has all committed transactions. s3 joins it with one extra transaction that no other server
    // has.
    h.event(0, Event::RoleChanged { role: Role::Leading, epoch: 2 });
    for n in [0, 2] {
        h.event(n, Event::EpochAccepted(2));
    }
    h.event(0, Event::EpochCurrent(2));
    h.event(2, Event::RoleChanged { role: Role::Following, epoch: 2 });
    h.event(2, Event::EpochAcked(2));
    h.event(2, Event::EpochCurrent(2));
    h.assert_no_violation();
    h.event(2, Event::NewLeaderAcked { epoch: 2, last_logged: z(3) });
    h.assert_violates("Z15");
}

#[test]
fn l3_and_l7_liveness_after_healing() {
    let healed_quorum = [0, 1, 2];
    let healed = || {
        let mut h = History::with_leader();
        for n in [0, 1] {
            h.event(n, Event::UpToDate { epoch: 1, applied: Zxid::ZERO });
        }
        h.observe(Obs::Healed { core: &healed_quorum });
        h.assert_no_violation();
        h
    };
    let liveness_violation = |h: &History, writing| h.checks.owed(&healed_quorum, writing).map(|b| b.invariant);
    // There is a leader with both followers synced, but client writes get no reply.
    assert_eq!((liveness_violation(&healed(), false), liveness_violation(&healed(), true)), (None, Some("L3")));
    // The leadership keeps changing.
    let mut h = healed();
    for epoch in 2..=5 {
        assert_ne!(liveness_violation(&h, false), Some("L7"));
        for n in [0, 2] {
            h.event(n, Event::EpochAccepted(epoch));
        }
        h.event(2, Event::EpochCurrent(epoch));
        h.event(0, Event::EpochAcked(epoch));
        h.event(0, Event::EpochCurrent(epoch));
        h.event(0, Event::NewLeaderAcked { epoch, last_logged: Zxid::ZERO });
        h.event(2, Event::Established { epoch, last_logged: Zxid::ZERO });
        h.assert_no_violation();
    }
    assert_eq!(liveness_violation(&h, false), Some("L7"));
}

/// L6 needs a full simulation. With purging effectively disabled, snapshots accumulate.
#[test]
fn l6_old_files_are_not_purged() {
    let kept = |purge_ticks| {
        let mut spec = crate::support::swarm(1);
        spec.faults.swarm = false;
        spec.timing.fault_ticks = 20;
        spec.timing.snap_count = 8;
        spec.limits.purge_ticks = purge_ticks;
        spec.checks.core = HealedQuorum::All;
        let mut checks = Checks::new(&spec);
        let outcome = quorate_sim::run(&spec, &mut checks, Options::default());
        (outcome.verdict, outcome.violation.map(|v| v.invariant))
    };
    assert_eq!(kept(20), (Verdict::Pass, None));
    assert_eq!(kept(1_000_000), (Verdict::LivenessFailure, Some("L6")));
}

#[test]
fn z18_server_violates_the_protocol() {
    let closed = |what| Event::LinkClosed {
        link: LinkId(1),
        remote: None,
        sid: Some(Sid(3)),
        why: CloseReason::Misbehaved(what),
    };
    let mut h = History::with_leader();
    h.event(0, closed(ProtocolError::StaleEpoch));
    h.assert_no_violation();
    h.event(0, closed(ProtocolError::Other("received a PROPOSAL that leaves a gap in the zxids")));
    h.assert_violates("Z18");
    // Some protocol violations are allowed only after a fault that can cause them.
    let what = ProtocolError::NotificationLength;
    let mut h = History::with_leader();
    h.observe(Obs::Fault(&FaultSpec::new(1, At::Us { us: 1 }, FaultKind::Corrupt)));
    h.event(0, closed(what));
    h.assert_no_violation();
    let mut h = History::with_leader();
    h.event(0, closed(what));
    h.assert_violates("Z18");
}
