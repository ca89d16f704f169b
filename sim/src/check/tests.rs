//! Tests when disk faults justify a failure, how durability violations are reported, and which servers must make
//! progress.

use bytes::Bytes;
use quorate_core::event::{Event, Halt, Health, Role};
use quorate_core::ids::{Epoch, Zxid};

use super::Checks;
use super::proposals::{ProposalId, ROOT};
use crate::check::observe::{Check as _, DiskFault, Down, Obs, Observation};
use crate::spec::RunSpec;

fn observe(checks: &mut Checks, what: Obs<'_>) -> Option<&'static str> {
    checks.observe(&Observation { time_ms: 1, seq: 1, what }).err().map(|v| v.invariant)
}
fn event(checks: &mut Checks, node: usize, event: Event) -> Option<&'static str> {
    observe(checks, Obs::Server { node, event: &event })
}
fn halts(checks: &mut Checks, node: usize) -> Option<&'static str> {
    let halt = Halt::BadData("both copies are damaged".into());
    observe(checks, Obs::Stopped { node, how: Down::Halt(&halt) })
}
fn starts(checks: &mut Checks, node: usize) {
    assert_eq!(observe(checks, Obs::Started { node, digests: true }), None);
}
fn disk(checks: &mut Checks, fault: DiskFault) {
    assert_eq!(observe(checks, Obs::Disk { node: 0, fault, log: false }), None);
}
fn recovered(last_logged: Zxid, current_epoch: Epoch) -> Event {
    let health = Health::Intact;
    Event::Recovered { last_logged, applied: Zxid::ZERO, accepted_epoch: 2, current_epoch, health }
}

/// Returns checks for three voters, where the third leads epoch 1 and the others follow.
fn with_leader() -> Checks {
    let mut checks = Checks::new(&RunSpec::default());
    let last_logged = Zxid::ZERO;
    let mut all = |n: usize, what: Event| assert_eq!(event(&mut checks, n, what), None);
    for n in 0..3 {
        all(n, Event::RoleChanged { role: Role::Looking, epoch: 0 });
        all(n, Event::EpochAccepted(1));
        all(n, Event::EpochCurrent(1));
    }
    for n in 0..2 {
        all(n, Event::NewLeaderAcked { epoch: 1, last_logged });
    }
    all(2, Event::Established { epoch: 1, last_logged });
    for n in 0..2 {
        all(n, Event::UpToDate { epoch: 1, applied: last_logged });
    }
    checks
}

/// Gives server 0 a durable log that ends with a proposal of epoch 2.
fn ahead(checks: &mut Checks) -> ProposalId {
    let g = &mut checks.proposals;
    let at = g.propose(Zxid::new(2, 1), 7, ROOT, Bytes::new());
    g.servers[0].logged = at;
    g.set_durable(0, at);
    at
}

#[test]
fn write_error_justifies_a_halt_only_until_restart() {
    for fault in [DiskFault::Error, DiskFault::Full] {
        let mut checks = with_leader();
        disk(&mut checks, fault);
        assert_eq!(halts(&mut checks, 0), None);
        starts(&mut checks, 0);
        assert_eq!(halts(&mut checks, 0), Some("U3"));
    }
}

#[test]
fn read_error_justifies_damage_only_until_restart() {
    let damaged = Event::Recovered {
        last_logged: Zxid::ZERO,
        applied: Zxid::ZERO,
        accepted_epoch: 1,
        current_epoch: 1,
        health: Health::Damaged,
    };
    let again = |met_before: bool, met_now: bool| {
        let mut checks = with_leader();
        if met_before {
            disk(&mut checks, DiskFault::Error);
        }
        assert_eq!(observe(&mut checks, Obs::Stopped { node: 0, how: Down::Kill }), None);
        starts(&mut checks, 0);
        if met_now {
            disk(&mut checks, DiskFault::Error);
        }
        event(&mut checks, 0, damaged.clone())
    };
    assert_eq!(again(false, true), None);
    assert_eq!(again(true, false), Some("U3"));
    assert_eq!(again(false, false), Some("U3"));
}

#[test]
fn corruption_justifies_a_halt_until_repaired() {
    let mut checks = with_leader();
    disk(&mut checks, DiskFault::Lasting);
    assert_eq!(halts(&mut checks, 0), None);
    starts(&mut checks, 0);
    assert_eq!(halts(&mut checks, 0), None);
    starts(&mut checks, 0);
    assert_eq!(observe(&mut checks, Obs::Mended { node: 0 }), None);
    assert_eq!(halts(&mut checks, 0), Some("U3"));
}

#[test]
fn server_halted_by_corruption_is_exempt_from_liveness() {
    let unmet = |checks: &Checks| checks.unmet(&[0, 1, 2], false).map(|v| v.invariant);
    let mut checks = with_leader();
    assert_eq!(unmet(&checks), None);
    assert_eq!(observe(&mut checks, Obs::Stopped { node: 0, how: Down::Kill }), None);
    assert_eq!(unmet(&checks), Some("L2"));
    disk(&mut checks, DiskFault::Lasting);
    assert_eq!(halts(&mut checks, 0), None);
    starts(&mut checks, 0);
    assert_eq!(unmet(&checks), None);
    assert_eq!(event(&mut checks, 0, Event::RoleChanged { role: Role::Looking, epoch: 0 }), None);
    assert_eq!(unmet(&checks), Some("L2"), "the server has completed recovery");
}

#[test]
fn observer_with_corrupt_accepted_epoch_may_wait() {
    let unmet = |checks: &Checks| checks.unmet(&[0, 1, 2], false).map(|v| v.invariant);
    let mut checks = with_leader();
    checks.proposals.servers[0].voter = false;
    checks.proposals.servers[0].accepted = 3;
    assert_eq!(observe(&mut checks, Obs::Stopped { node: 0, how: Down::Kill }), None);
    assert_eq!(unmet(&checks), Some("L2"), "no fault explains the accepted epoch");
    disk(&mut checks, DiskFault::Lasting);
    assert_eq!(unmet(&checks), None);
    checks.proposals.servers[0].accepted = 1;
    assert_eq!(unmet(&checks), Some("L2"), "the accepted epoch does not prevent it from joining");
    checks.proposals.servers[0].accepted = 3;
    checks.proposals.servers[0].voter = true;
    assert_eq!(unmet(&checks), Some("L2"), "a leader steps down for a voter with a newer epoch");
}

#[test]
fn halted_server_counts_as_unavailable() {
    let excused = |checks: &Checks| checks.excuse(&[0, 1, 2]).is_some();
    let mut checks = with_leader();
    checks.proposals.servers[1].health = Health::Doubtful;
    checks.proposals.servers[2].health = Health::Intact;
    checks.proposals.servers[0].health = Health::Intact;
    assert!(!excused(&checks), "two voters can trust their disks");
    disk(&mut checks, DiskFault::Lasting);
    assert_eq!(halts(&mut checks, 0), None);
    assert!(excused(&checks), "only one voter can trust its disk, and server 0 is unavailable");
}

#[test]
fn l7_rounds_that_find_no_leader() {
    let mut checks = with_leader();
    assert_eq!(observe(&mut checks, Obs::Healed { core: &[0, 1, 2] }), None);
    let round = Event::ElectionStarted { round: 1, zxid: Zxid::ZERO, epoch: 1 };
    let vote = |checks: &mut Checks| {
        for _ in 0..60 {
            assert_eq!(event(checks, 0, round.clone()), None);
        }
    };
    let unmet = |checks: &Checks, core: &[usize]| checks.unmet(core, false).map(|v| v.invariant);
    vote(&mut checks);
    let settled = Event::UpToDate { epoch: 1, applied: Zxid::ZERO };
    assert_eq!(event(&mut checks, 0, settled), None);
    vote(&mut checks);
    assert_eq!(unmet(&checks, &[0, 1, 2]), Some("L2"), "a leader was found in between");
    vote(&mut checks);
    assert_eq!(unmet(&checks, &[0, 1, 2]), Some("L7"));
    assert_eq!(unmet(&checks, &[1, 2]), None, "servers outside the healed quorum need not make progress");
}

#[test]
fn z16_checks_every_vote_for_oneself() {
    let mut checks = with_leader();
    let vote = |epoch, counter| Obs::Voted { node: 0, zxid: Zxid(counter), epoch };
    assert_eq!(observe(&mut checks, vote(1, 0)), None);
    assert_eq!(observe(&mut checks, vote(2, 0)), Some("Z16"));
    assert_eq!(observe(&mut checks, vote(1, 5)), Some("Z16"));
    // A leader has truncated the server's log, but another server still votes for it with the old zxid.
    let g = &mut checks.proposals;
    let cut = g.propose(Zxid::new(1, 1), 7, ROOT, Bytes::new());
    let had = g.zxid(cut).0;
    g.servers[0].cut = true;
    assert_eq!(observe(&mut checks, vote(1, had)), None);
    assert_eq!(observe(&mut checks, vote(1, had + 1)), Some("Z16"), "the server never had that zxid");
    assert_eq!(observe(&mut checks, vote(2, had)), Some("Z16"));
    let begins = Event::ElectionStarted { round: 1, zxid: Zxid(had), epoch: 1 };
    assert_eq!(
        event(&mut checks, 0, begins),
        Some("Z16"),
        "an initial vote cannot have been adopted from another server"
    );
    checks.proposals.servers[0].cut = false;
    assert_eq!(observe(&mut checks, vote(1, had)), Some("Z16"));
}

#[test]
fn z13_reported_state_is_not_on_disk() {
    let mut checks = with_leader();
    let event = Event::Durable(Zxid::new(1, 1));
    let what = Obs::Unkept { node: 0, invariant: "Z13", event: &event, lacks: "log.1 is not synced" };
    assert_eq!(observe(&mut checks, what), Some("Z13"));
}

#[test]
fn z2_a_log_beyond_its_epoch() {
    let mut checks = with_leader();
    ahead(&mut checks);
    let last_logged = Zxid::new(2, 1);
    assert_eq!(event(&mut checks, 0, Event::NewLeaderAcked { epoch: 1, last_logged }), Some("Z2"));

    let mut checks = with_leader();
    ahead(&mut checks);
    assert_eq!(observe(&mut checks, Obs::Stopped { node: 0, how: Down::Kill }), None);
    assert_eq!(event(&mut checks, 0, recovered(last_logged, 1)), Some("Z2"));

    let mut checks = with_leader();
    let at = ahead(&mut checks);
    (checks.proposals.servers[0].logged, checks.proposals.servers[0].synced_epoch) = (ROOT, 1);
    let zxid = checks.proposals.zxid(at);
    assert_eq!(event(&mut checks, 0, Event::Logged { zxid, hash: 7 }), Some("Z2"));
}
