//! The three decisions, and the encoding of reports.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::advice::Advice;
use super::report::{Known, Report, Responses, Stage, checksum};
use super::resize::{Applicant, Progress, Resize};
use super::start::{Newcomer, Start};
use super::{leave, resize, start};
use crate::config::{Configuration, Ensemble, JoinOptions, Member, MemberList, SizeSource};
use crate::ids::{Millis, Sid};
use crate::lineage::Identity;
use crate::mutant::Mutants;

fn options(list: &str, me: i64) -> JoinOptions {
    let list: MemberList = list.parse().expect("a list");
    JoinOptions { own: list.entry(Sid(me)).expect("an entry").clone(), list, size: SizeSource::External }
}

const LIST: &str = "a,b,c,d,e";

fn line(id: i64) -> Member {
    options(LIST, id).own
}

fn members(ids: &[i64], version: i64) -> Arc<Configuration> {
    Configuration::new(Ensemble { members: ids.iter().map(|id| line(*id)).collect(), version })
}

fn empty(id: i64) -> Report {
    let settings = checksum(&options(LIST, id));
    Report {
        own: Some(line(id)),
        settings,
        is_available: true,
        has_history: false,
        stage: Stage::Unconfigured,
        identity: None,
        initial_size: None,
        is_kept: false,
        digest_error: None,
    }
}

fn member(id: i64, active: &Arc<Configuration>, edit: fn(&mut Known)) -> Report {
    let mut known = Known { active: active.clone(), is_serving: false, is_final: false, is_durable: true };
    edit(&mut known);
    Report { has_history: true, stage: Stage::Configured(known), ..empty(id) }
}

/// Returns the responses of the five servers, of which those without a report are silent.
fn responses(reports: &[Report]) -> Responses {
    let answered = reports.iter().map(|report| (report.own.as_ref().expect("a line").sid, Some(report.clone())));
    (1..=5).map(|id| (Sid(id), None)).chain(answered).collect()
}

fn start_of(me: i64, size: Option<u32>, responses: &Responses) -> String {
    start_with(me, size, responses, |_| {})
}

fn start_with(me: i64, size: Option<u32>, responses: &Responses, edit: fn(&mut Newcomer<'_>)) -> String {
    let options = &options(LIST, me);
    let mut own = Newcomer { options, size, identity: None, awaited: None, mutants: Mutants::default() };
    edit(&mut own);
    match start::decide(&own, responses) {
        Start::Adopt(sid, members, _) => format!("adopt {:x} from {sid}", members.version),
        Start::Found(members, _) => format!("found {}", members.members.len()),
        Start::Wait(advice) => advice.to_string(),
    }
}

const OURS: Option<Identity> = Some(Identity::of_founding(2, 0));
const THEIRS: Option<Identity> = Some(Identity::of_founding(1, 0));

fn of(identity: Option<Identity>, report: Report) -> Report {
    Report { identity, ..report }
}

#[test]
fn the_newer_configuration_of_another_ensemble_is_not_adopted() {
    let (ours, theirs) = (members(&[1, 2, 3], 5), members(&[1], 9));
    let mut reports = Vec::from([empty(2), of(OURS, member(3, &ours, |_| {})), of(THEIRS, member(4, &theirs, |_| {}))]);
    assert_eq!(start_of(1, Some(3), &responses(&reports)), "adopt 5 from 3");
    // An unused volume of 0.2.0 has no identity.
    reports[2] = member(4, &theirs, |_| {});
    assert_eq!(start_of(1, Some(3), &responses(&reports)), "adopt 5 from 3");
    reports[2] = of(THEIRS, member(4, &members(&[1, 4], 9), |_| {}));
    assert!(start_of(1, Some(3), &responses(&reports)).starts_with("servers 3, 4 have the data of different"));
    reports[1] = of(OURS, member(3, &ours, |k| k.is_serving = true));
    assert_eq!(start_of(1, Some(3), &responses(&reports)), "adopt 5 from 3");
}

#[test]
fn a_server_with_data_joins_only_the_ensemble_of_that_data() {
    let restored = |reports: &[Report]| start_with(1, Some(2), &responses(reports), |own| own.identity = OURS);
    let old = members(&[1, 2], 5);
    assert_eq!(restored(&[of(OURS, Report { has_history: true, ..empty(2) })]), "found 2");
    // A server with fixed server lines reports no identity.
    assert_eq!(restored(&[member(2, &old, |k| k.is_serving = true)]), "adopt 5 from 2");
    assert!(restored(&[of(THEIRS, member(2, &old, |_| {}))]).starts_with("the data of server 2 belongs to another"));
    assert!(
        restored(&[of(THEIRS, member(2, &old, |k| k.is_serving = true))]).starts_with("the data directory belongs")
    );
}

#[test]
fn after_a_resolution_only_the_kept_server_counts() {
    let resolved = |reports: &[Report]| start_with(1, Some(3), &responses(reports), |own| own.awaited = Some(Sid(2)));
    let discarded = member(3, &members(&[1, 3], 9), |k| k.is_serving = true);
    assert!(resolved(&[member(2, &members(&[1], 5), |_| {}), discarded.clone()]).starts_with("waiting for server 2"));
    assert_eq!(resolved(&[member(2, &members(&[1, 2, 4], 5), |_| {}), discarded]), "adopt 5 from 2");
}

#[test]
fn server_1_founds_only_if_all_desired_servers_are_empty() {
    let all = responses(&[empty(1), empty(2), empty(3)]);
    assert_eq!(start_of(1, Some(3), &all), "found 3");
    assert_eq!(start_of(2, Some(3), &all), "waiting for server 1 to found the ensemble");
    assert!(start_of(1, Some(4), &all).starts_with("waiting for a response from server 4,"));
    for size in [None, Some(0)] {
        assert!(start_of(1, size, &all).starts_with("waiting for the desired size"));
    }
    for (third, reason) in [
        (Report { stage: Stage::Loading, ..empty(3) }, "a response from server 3"),
        (Report { stage: Stage::Foreign, ..empty(3) }, "another ensemble"),
        (Report { is_available: false, ..empty(3) }, "stopping"),
        (Report { settings: 7, ..empty(3) }, "disagrees with server 3"),
    ] {
        assert!(start_of(1, Some(3), &responses(&[empty(2), third])).contains(reason), "{reason}");
    }
}

#[test]
fn data_above_the_size_prevents_a_founding() {
    let with_data = responses(&[Report { has_history: true, ..empty(3) }]);
    assert!(start_of(1, Some(1), &with_data).contains("may have data"));
    assert!(start_of(1, Some(1), &Responses::new()).starts_with("checking"));
    assert_eq!(start_of(1, Some(1), &responses(&[])), "found 1");
}

#[test]
fn without_a_leader_every_desired_server_and_every_voter_must_respond() {
    let (old, new) = (members(&[1, 2, 3], 5), members(&[1, 2, 3, 4, 5], 9));
    let mut reports = Vec::from([empty(2), member(3, &old, |_| {})]);
    assert_eq!(start_of(1, Some(3), &responses(&reports)), "adopt 5 from 3");
    assert!(start_of(1, Some(5), &responses(&reports)).contains("servers 4, 5"));
    reports.push(member(4, &new, |_| {}));
    assert!(start_of(1, Some(3), &responses(&reports)).contains("server 5"));
    reports.push(empty(5));
    assert_eq!(start_of(1, Some(3), &responses(&reports)), "adopt 9 from 4");
    assert_eq!(start_of(1, None, &responses(&[member(3, &old, |k| k.is_serving = true)])), "adopt 5 from 3");
}

#[test]
fn an_ensemble_at_other_addresses_is_not_joined() {
    let other = Configuration::new(Ensemble { members: Vec::from([options("x", 1).own, line(2)]), version: 5 });
    let reason = start_of(1, Some(3), &responses(&[member(2, &other, |k| k.is_serving = true)]));
    assert!(reason.contains("server 1 is at x:2888, but this server's list has a:2888"), "{reason}");
    assert!(reason.contains("`quorate members add 'server.1=a:2888:3888:participant'`"), "{reason}");
}

/// Returns the voters that a leader proposes at tick 20, if each of `synced` has been in sync since the given tick.
fn resized(voters: &[i64], size: u32, synced: &[(i64, Millis)], has_quorum: bool) -> Option<Vec<i64>> {
    resized_with(None, voters, size, synced, has_quorum)
}

fn resized_with(
    danger: Option<Advice>,
    voters: &[i64],
    size: u32,
    synced: &[(i64, Millis)],
    has_quorum: bool,
) -> Option<Vec<i64>> {
    let applicant = |(id, since): &(i64, Millis)| Applicant { line: line(*id), until: 99, synced_since: Some(*since) };
    let applicants: BTreeMap<Sid, Applicant> = synced.iter().map(|of| (Sid(of.0), applicant(of))).collect();
    let progress = Progress { now: 20, tick_ms: 1, applicants: &applicants, has_quorum: &|_| has_quorum, danger };
    match resize::decide(&members(voters, 5), size, &progress) {
        Resize::Propose(members) => Some(members.iter().map(|member| member.sid.0).collect()),
        Resize::Done | Resize::Wait(_) => None,
    }
}

#[test]
fn servers_are_added_together_once_they_have_stayed_in_sync() {
    assert_eq!(resized(&[1], 3, &[(2, 18), (3, 18)], true), Some(Vec::from([1, 2, 3])));
    assert_eq!(resized(&[1], 3, &[(2, 15), (3, 19)], true), None);
    assert_eq!(resized(&[1], 3, &[(2, 10), (3, 19)], true), Some(Vec::from([1, 2])));
    assert_eq!(resized(&[1, 2, 3], 3, &[(4, 0)], true), None);
}

#[test]
fn an_ensemble_grows_only_if_its_founder_cannot_found_another() {
    let grows = |danger, voters, size| resized_with(danger, voters, size, &[(2, 0), (3, 0), (4, 0), (5, 0)], true);
    for (initial, size, is_safe) in
        [(1, 2, false), (1, 3, false), (2, 2, true), (2, 3, false), (3, 5, false), (5, 5, true)]
    {
        assert_eq!(grows(resize::founds_again(initial, size), &[1], size).is_some(), is_safe, "{initial} to {size}");
    }
    assert_eq!(grows(Some(Advice::FounderSilent), &[1, 2, 3], 5), None);
    assert_eq!(grows(Some(Advice::FounderSilent), &[2], 3), Some(Vec::from([2, 3])), "the founder gets no vote");
    assert_eq!(
        grows(Some(Advice::FounderSilent), &[1, 2, 3, 4, 5], 3),
        Some(Vec::from([1, 2, 3])),
        "shrinking is safe"
    );
}

#[test]
fn servers_above_the_size_are_removed_together_if_the_rest_has_a_quorum() {
    assert_eq!(resized(&[1, 2, 3, 4, 5], 1, &[], true), Some(Vec::from([1])));
    assert_eq!(resized(&[1, 2, 3, 4, 5], 3, &[], false), None);
    assert_eq!(resized(&[4, 5], 3, &[], true), None);
}

#[test]
fn a_removal_needs_the_leader_and_a_majority_that_has_stored_it() {
    let (old, new) = (members(&[1, 2, 3, 4, 5], 5), members(&[1, 2, 3], 9));
    let confirmed = |own, reports: &[Report]| {
        leave::confirmed_removal(Sid(5), own, OURS, 3, &responses(reports), Mutants::default())
    };
    let (leader, follower) = (member(1, &new, |k| k.is_final = true), member(2, &new, |_| {}));
    assert_eq!(confirmed(Some(5), &[leader.clone(), follower.clone()]), Some(9));
    assert_eq!(confirmed(Some(5), &[of(THEIRS, leader.clone()), of(THEIRS, follower.clone())]), None);
    assert_eq!(confirmed(Some(12), &[leader.clone(), follower.clone()]), None, "it has been added again");
    assert_eq!(confirmed(Some(5), &[leader.clone(), member(2, &new, |k| k.is_durable = false)]), None);
    assert_eq!(confirmed(Some(5), &[leader, member(2, &old, |_| {})]), None);
    assert_eq!(confirmed(Some(5), &[follower, member(3, &new, |_| {})]), None);
    assert_eq!(confirmed(Some(5), &[]), None);
    let unfounded = [empty(1), empty(2), empty(3)];
    assert!(confirmed(None, &unfounded).is_some() && confirmed(Some(5), &unfounded).is_none());
}

#[test]
fn each_format_of_a_report_stays_readable() {
    let encoded = |report: &Report| {
        let mut bytes = Vec::new();
        report.encode(&mut bytes);
        bytes
    };
    let first = Report::decode(&include_bytes!("../../tests/vectors/join-report-1")[4..]).expect("a report");
    assert_eq!(encoded(&first), encoded(&member(2, &members(&[1, 2], 0x1_0000_0005), |k| k.is_serving = true)));
    let sample = include_bytes!("../../tests/vectors/join-report-2");
    let second = Report::decode(&sample[4..]).expect("a report");
    assert_eq!((second.identity.map(|it| it.id.bits()), second.initial_size), (Some(0x0123_4567_89ab_cdef), Some(3)));
    let third = Report { is_kept: true, digest_error: Some(7), ..second };
    let sample = include_bytes!("../../tests/vectors/join-report-3");
    assert_eq!(encoded(&third), sample);
    assert!(Report::decode(&sample[4..]).is_some_and(|it| it.is_kept && it.digest_error == Some(7)));
    for at in 4..sample.len() {
        let mut corrupt = sample.to_vec();
        corrupt[at] ^= 1;
        assert!(Report::decode(&corrupt[4..]).is_none() && Report::decode(&sample[4..at]).is_none(), "byte {at}");
    }
}
