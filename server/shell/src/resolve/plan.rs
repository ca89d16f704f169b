//! Decides what `quorate members resolve` does to each server, and what may be lost. This module does no I/O.

use std::collections::BTreeSet;

use quorate_client::failure::{Failure, Outcome};
use quorate_core::config::{Ensemble, MemberKind};
use quorate_core::event::{Health, Role};
use quorate_core::ids::{Epoch, Position, Sid, Zxid};
use quorate_core::join::servers;
use quorate_core::lineage::Verdict;
use quorate_core::mutant::Mutants;
use quorate_core::quorum::{Tally, Verifier};
use quorate_support::history_report::HistoryReport;
use serde::Serialize;

/// The steps that unblock the ensemble.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct Plan {
    /// The server whose history is kept.
    pub(super) keep: Sid,
    /// The servers that move their files to `quorate-kept` and adopt the kept history.
    pub(super) set_aside: Vec<Sid>,
    /// Voters that did not respond.
    pub(super) absent: Vec<Sid>,
    pub(super) may_be_lost: Vec<String>,
    /// Whether the kept server has no vote, and becomes the only voter. Only one with `--join` can.
    pub(super) takes_over: bool,
    /// The transaction that the next leader of these servers must have.
    #[serde(skip)]
    pub(super) position: Position,
}

fn vote(report: &HistoryReport) -> (Epoch, Zxid) {
    (report.history.current_epoch, report.history.claim.logged.zxid)
}

/// Returns whether `one` lacks transactions that `other` knows to be committed, or has others in their place.
fn lacks(one: &HistoryReport, other: &HistoryReport) -> bool {
    one.history.lineage.check(&other.history.claim, None, Mutants::none()) == Verdict::Missing
        || one.forks_from(other)
        || other.forks_from(one)
}

fn has_data(report: &HistoryReport) -> bool {
    vote(report).1 > Zxid::ZERO
}

/// Returns whether a server can lead as it is. One with `--join` may know other members than the rest, or none.
fn has_vote(report: &HistoryReport, ensemble: &Ensemble) -> bool {
    report.join.as_ref().map_or_else(|| ensemble.is_voter(report.server), |join| join.voters.contains(&report.server))
}

/// Returns whether two servers belong to different ensembles. With server lines, only a conflict proves that.
fn is_foreign(one: &HistoryReport, other: &HistoryReport) -> bool {
    // Under a ZooKeeper leader, members may have derived different identities.
    let is_together =
        one.in_quorum && other.in_quorum && (vote(one).0, &one.members) == (vote(other).0, &other.members);
    let is_comparable = one.join.is_some() || one.is_in_conflict() || other.is_in_conflict();
    let ids = one.ensemble_id.zip(other.ensemble_id).filter(|_| is_comparable);
    ids.is_some_and(|(one, other)| one != other) && !is_together
}

/// Returns the server with the newest history, unless some server has committed transactions that it lacks.
fn obvious_choice<'a>(reports: &[&'a HistoryReport], ensemble: &Ensemble) -> Outcome<&'a HistoryReport> {
    let is_left_to_others = !reports.iter().any(|r| has_vote(r, ensemble) && (has_data(r) || r.in_quorum));
    let may_take_over = |r: &HistoryReport| is_left_to_others && r.join.is_some() && has_data(r);
    let voters = reports.iter().filter(|r| has_vote(r, ensemble) || may_take_over(r));
    // A damaged server may have lost transactions without losing its epoch, so the epoch only breaks ties.
    let rank = |r: &&&HistoryReport| (r.in_quorum, vote(r).1, r.history.health == Health::Intact, vote(r).0);
    let newest = *voters.max_by_key(rank).ok_or_else(|| Failure::new("no voter responds").hint("start the voters"))?;
    if reports.iter().any(|r| r.is_in_conflict() || is_foreign(r, newest) || (!r.in_quorum && lacks(newest, r))) {
        let failure = Failure::new("the servers have conflicting histories, and histories cannot be merged");
        return Err(Failure { code: 2, ..failure }.hint("choose the one to continue with: --keep ID"));
    }
    Ok(newest)
}

fn must_set_aside(server: &HistoryReport, kept: &HistoryReport) -> bool {
    let awaits_another = server.join.is_some() && server.history.awaits.is_some_and(|awaited| awaited != kept.server);
    if is_foreign(server, kept) || awaits_another {
        return true;
    }
    if kept.in_quorum {
        return !server.in_quorum && (server.is_in_conflict() || lacks(kept, server));
    }
    let is_untrusted = server.history.health != Health::Intact || server.history.awaits.is_some();
    let would_win = vote(server) >= vote(kept) && lacks(server, kept);
    server.in_quorum || is_untrusted || would_win || lacks(kept, server)
}

/// Returns the members whose voters must agree to a decision for a server with `--join`. Until it has found its
/// ensemble, those are all that it lists.
fn members_of(kept: &HistoryReport) -> Option<Ensemble> {
    let mut ensemble = Ensemble::read(&kept.members).filter(|_| kept.join.is_some())?;
    if ensemble.voters().next().is_none() {
        ensemble.members.iter_mut().for_each(|member| member.kind = MemberKind::Participant);
    }
    Some(ensemble)
}

fn is_quorum(ensemble: &Ensemble, reports: &[&HistoryReport]) -> bool {
    let verifier = Verifier::new(ensemble, Mutants::none());
    Tally::of(&verifier, |sid| reports.iter().any(|report| report.server == sid)).is_quorum(&verifier)
}

/// Plans how to unblock the ensemble, keeping the history of `chosen` if given. Returns `None` if the servers can
/// recover without an operator.
pub(super) fn plan(reports: &[&HistoryReport], chosen: Option<Sid>) -> Outcome<Option<Plan>> {
    if let Some(loading) = reports.iter().find(|r| r.role == Role::Recovering.name()) {
        let hint = loading.cause.clone().unwrap_or_else(|| "try again soon".to_owned());
        return Err(Failure::new(format!("server {} has not loaded its data", loading.server)).hint(hint));
    }
    let chosen = chosen.map(|id| {
        let failure =
            || Failure::new(format!("server {id} does not respond")).hint("start it, or name it with --admin");
        reports.iter().copied().find(|r| r.server == id).ok_or_else(failure)
    });
    let chosen = chosen.transpose()?;
    let members = chosen.map(|r| &r.members).into_iter().chain(reports.iter().map(|r| &r.members)).next();
    let ensemble = members.and_then(|text| Ensemble::read(text));
    let ensemble =
        ensemble.ok_or_else(|| Failure::new("this is a standalone server, so there is nothing to resolve"))?;
    // The members on an old volume lack the other side, whose members have that server.
    let is_other_side = |r: &HistoryReport| {
        let has = |other: &&HistoryReport| {
            Ensemble::read(&r.members).is_some_and(|theirs| theirs.member(other.server).is_some())
        };
        reports.iter().filter(|other| other.is_in_conflict() && ensemble.is_voter(other.server)).any(has)
    };
    let follows = |r: &HistoryReport| r.in_quorum && Some(&r.members) == members;
    let is_member =
        |r: &HistoryReport| r.join.is_some() || ensemble.member(r.server).is_some() || follows(r) || is_other_side(r);
    if let Some(non_member) = reports.iter().find(|r| !is_member(r)) {
        return Err(Failure::new(format!("server {} is not a member of this ensemble", non_member.server))
            .hint("name only members with --admin"));
    }
    let kept = chosen.map_or_else(|| obvious_choice(reports, &ensemble), Ok)?;
    let keep = kept.server;
    let takes_over = !has_vote(kept, &ensemble);
    if takes_over && (kept.join.is_none() || kept.in_quorum || !has_data(kept)) {
        let role = if kept.join.is_none() { "is an observer" } else { "has no vote" };
        return Err(Failure::new(format!("server {keep} {role} and cannot lead")).hint("keep a voter's history"));
    }
    let ensemble = members_of(kept).unwrap_or(ensemble);
    if reports.iter().any(|r| r.in_quorum) && !kept.in_quorum && !kept.is_in_conflict() {
        return Err(Failure::new(format!("the ensemble has a leader, and server {keep} reports no conflict with it"))
            .hint("it will join by itself; its log shows what it is waiting for"));
    }
    let others = || reports.iter().filter(|r| r.server != keep);
    let set_aside: Vec<&HistoryReport> = others().copied().filter(|r| takes_over || must_set_aside(r, kept)).collect();
    let of_others = set_aside.iter().filter_map(|r| r.join.as_ref()).flat_map(|join| join.voters.iter().copied());
    let voters: BTreeSet<Sid> = ensemble.voters().map(|m| m.sid).chain(of_others).collect();
    let absent: Vec<Sid> = voters.into_iter().filter(|id| reports.iter().all(|r| r.server != *id)).collect();
    if !kept.in_quorum && !is_quorum(&ensemble, reports) {
        let text =
            format!("the voters whose admin servers respond are not a quorum; no response from {}", servers(&absent));
        return Err(Failure::new(text).hint(
            "start them, with empty disks if need be, and name their admin ports with --admin; if they run but their \
             admin ports cannot be reached, run `quorate members resolve ZOO.CFG --keep ID` on the server to \
             keep; if only one server is left for good, use `quorate members force`",
        ));
    }
    let has_moved = |r: &HistoryReport| r.join.as_ref().is_some_and(|join| join.voters.is_empty()) && has_data(r);
    let in_place: Vec<&HistoryReport> =
        reports.iter().copied().filter(|r| !has_moved(r) || is_foreign(r, kept)).collect();
    if !kept.in_quorum && !takes_over && !is_quorum(&ensemble, &in_place) {
        return Err(Failure::new(format!("too many voters are not at the addresses that server {keep} knows"))
            .hint(format!("stop server {keep}, and run `quorate members force` on it; the others then follow it")));
    }
    let kept_is_stuck = takes_over
        || kept.history.health != Health::Intact
        || kept.history.awaits.is_some()
        || kept.is_in_conflict()
        || kept.history.is_in_doubt;
    if set_aside.is_empty() && (kept.in_quorum || !kept_is_stuck) {
        return Ok(None);
    }
    let claim = kept.history.claim;
    Ok(Some(Plan {
        keep,
        may_be_lost: losses(kept, &set_aside, &absent),
        set_aside: set_aside.iter().map(|r| r.server).collect(),
        absent,
        takes_over,
        // A server that is about to lead commits its whole log.
        position: if kept.in_quorum { claim.committed } else { claim.logged },
    }))
}

fn losses(kept: &HistoryReport, set_aside: &[&HistoryReport], absent: &[Sid]) -> Vec<String> {
    let (keep, last) = (kept.server, vote(kept).1);
    let differs = |r: &&&HistoryReport| r.is_in_conflict() || lacks(kept, r) || vote(r).1 > last || r.in_quorum;
    let describe = |r: &&HistoryReport| {
        format!("the writes of server {} (up to {}) that server {keep} lacks", r.server, vote(r).1)
    };
    let mut lost: Vec<String> = set_aside.iter().filter(differs).map(describe).collect();
    if kept.in_quorum {
        return lost;
    }
    let is_unreadable = |r: &&HistoryReport| matches!(r.history.health, Health::Damaged | Health::Doubtful);
    let unreadable: Vec<Sid> =
        set_aside.iter().copied().chain([kept]).filter(is_unreadable).map(|r| r.server).collect();
    if !unreadable.is_empty() {
        lost.push(format!(
            "writes after {last} that only the unreadable or missing files of {} hold",
            servers(&unreadable)
        ));
    }
    if !absent.is_empty() {
        lost.push(format!("writes after {last} that only {} received", servers(absent)));
    }
    lost
}
