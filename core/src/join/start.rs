//! How a server without a configuration gets one.
//!
//! Such a server may be a voter that has lost its disk, so silence never counts as emptiness. Whatever it decides here,
//! it then votes only together with all other voters, until a leader has synchronised it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::advice::Advice;
use super::report::{Known, Report, Responses, Stage, checksum, reports};
use super::{FOUNDER, desired, is_desired, server_line};
use crate::config::{Configuration, Ensemble, JoinOptions, MAX_SIZE};
use crate::ids::Sid;
use crate::lineage::Identity;
use crate::lineage::offer::{Deployment, Offer, Source, Verdict, may_replace};
use crate::mutant::{Mutants, plant};

/// The least number of a pattern's servers that are probed. After a scale-down, the only copy of the data may be on a
/// server above the size.
const MIN_PROBED: u32 = 7;

/// What a server without a configuration knows about itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Newcomer<'a> {
    pub(crate) options: &'a JoinOptions,
    /// The desired size, if it is known.
    pub(crate) size: Option<u32>,
    /// The ensemble of its data, if it has any: it was standalone, or has been restored.
    pub(crate) identity: Option<Identity>,
    /// The server whose history `quorate members resolve` has kept in place of this one's.
    pub(crate) awaited: Option<Sid>,
    pub(crate) mutants: Mutants,
}

/// What a server without a configuration does.
#[derive(Clone, Debug)]
pub(crate) enum Start {
    /// It takes the configuration that this server has reported, and the identity of its ensemble.
    Adopt(Sid, Arc<Configuration>, Option<Identity>),
    /// It founds an ensemble with these members. That has an identity if one of them brings data.
    Found(Ensemble, Option<Identity>),
    Wait(Advice),
}

/// Returns the election addresses of the listed servers whose responses [`decide`] needs. Those above the size
/// usually do not exist, so they are probed only once the desired ones have responded.
pub(crate) fn targets(options: &JoinOptions, size: Option<u32>, responses: &Responses) -> BTreeMap<Sid, Arc<str>> {
    let has_responded = |sid| sid == options.own.sid || responses.get(&sid).is_some_and(Option::is_some);
    let count = match size {
        Some(size) if !desired(size).all(has_responded) => size,
        _ if options.list.is_pattern() => size.unwrap_or(0).max(MIN_PROBED),
        _ => MAX_SIZE,
    };
    let others = options.list.entries().iter().take(count as usize).filter(|entry| entry.sid != options.own.sid);
    others.map(|entry| (entry.sid, entry.election.clone())).collect()
}

/// Decides from the responses of the other servers.
pub(crate) fn decide(own: &Newcomer<'_>, responses: &Responses) -> Start {
    match own.awaited {
        Some(kept) => follow_kept(own, kept, responses),
        None => find_or_found(own, responses),
    }
    .unwrap_or_else(Start::Wait)
}

/// Takes the configuration of the server that an operator has chosen. Other servers may still have the discarded one.
fn follow_kept(own: &Newcomer<'_>, kept: Sid, responses: &Responses) -> Result<Start, Advice> {
    let may_lead = |(sid, _, known): &(Sid, &Report, &Known)| *sid == kept && known.active.is_voter(kept);
    let (sid, report, known) = configured(responses).find(may_lead).ok_or(Advice::Kept(kept))?;
    check_addresses(own.options, sid, report, known)?;
    Ok(Start::Adopt(sid, known.active.clone(), report.identity))
}

fn find_or_found(own: &Newcomer<'_>, responses: &Responses) -> Result<Start, Advice> {
    let (options, me) = (own.options, own.options.own.sid);
    let identity = choose_ensemble(own, responses)?;
    // An initial configuration that only an empty server knows may be one that the founder has since lost.
    // It counts only while the founder has it on disk, or the founder could start a second one.
    let is_usable = |(sid, report, known): &(Sid, &Report, &Known)| {
        let is_settled =
            known.active.version > 0 || report.has_history || me == FOUNDER || (*sid == FOUNDER && known.is_durable);
        is_settled && !report.is_foreign_to(identity)
    };
    // This server passes the members on under the identity, so a server without one comes last.
    let best = configured(responses).filter(is_usable).max_by_key(|(_, report, known)| {
        (report.relation(identity).gives_members(), known.is_serving, known.active.version)
    });
    if let Some((sid, report, known)) = best {
        check_addresses(options, sid, report, known)?;
        if known.is_serving {
            return Ok(Start::Adopt(sid, known.active.clone(), identity));
        }
    }
    let size = own.size.filter(|size| *size > 0).ok_or(Advice::NoSize)?;
    // Without a leader, the newest configuration may be on a server that no older one lists.
    let voters = best.iter().flat_map(|(.., known)| known.active.voters().map(|voter| voter.sid));
    let needed: BTreeSet<Sid> = desired(size).chain(voters).filter(|sid| *sid != me).collect();
    let report = |sid: &Sid| responses.get(sid)?.as_ref();
    let is_in_the_way =
        |report: &Report| matches!(report.stage, Stage::Foreign) || (best.is_none() && report.is_foreign_to(identity));
    let foreign: Vec<Sid> = needed.iter().copied().filter(|sid| report(sid).is_some_and(is_in_the_way)).collect();
    if !foreign.is_empty() {
        return Err(Advice::Foreigners(foreign));
    }
    let is_silent = |sid: &Sid| report(sid).is_none_or(|report| matches!(report.stage, Stage::Loading));
    let silent: Vec<Sid> = needed.into_iter().filter(is_silent).collect();
    plant!(own.mutants, FoundingOnMajority => let silent =
        if best.is_none() && silent.len() * 2 < size as usize { Vec::new() } else { silent });
    match best {
        _ if !silent.is_empty() => Err(Advice::Silent(silent)),
        Some((sid, _, known)) => Ok(Start::Adopt(sid, known.active.clone(), identity)),
        None => Ok(Start::Found(found(options, size, responses)?, identity)),
    }
}

/// Returns the identity of the ensemble that this server belongs in, if any server knows one. A server with data stays
/// with its own. Otherwise an ensemble with a leader comes first, and one that only former members remember comes last.
fn choose_ensemble(own: &Newcomer<'_>, responses: &Responses) -> Result<Option<Identity>, Advice> {
    plant!(own.mutants, ForeignConfigurationIsAdopted => return Ok(own.identity));
    if own.identity.is_some() {
        let rival =
            configured(responses).find(|(_, report, known)| known.is_serving && report.is_foreign_to(own.identity));
        return rival.map_or(Ok(own.identity), |(sid, ..)| Err(Advice::Outsider(sid)));
    }
    let rank = |sid: Sid, report: &Report| match &report.stage {
        Stage::Configured(known) => (known.is_serving, known.is_serving || known.active.is_voter(sid)),
        Stage::Unconfigured => (false, report.has_history),
        Stage::Loading | Stage::Foreign => (false, false),
    };
    let named = reports(responses).filter_map(|(sid, report)| Some((rank(sid, report), sid, report.identity?)));
    let mut named: Vec<_> = named.collect();
    let Some((first, _, identity)) = named.iter().copied().max() else { return Ok(None) };
    named.retain(|(rank, ..)| *rank == first);
    if named.iter().any(|(.., other)| other.id != identity.id) {
        return Err(Advice::SeveralEnsembles(named.into_iter().map(|(_, sid, _)| sid).collect()));
    }
    Ok(Some(identity))
}

/// Returns the first members, once every desired server has responded and none has a configuration.
fn found(options: &JoinOptions, size: u32, responses: &Responses) -> Result<Ensemble, Advice> {
    for (server, report) in reports(responses) {
        if !is_desired(server, size) {
            if report.has_history || matches!(report.stage, Stage::Loading) {
                return Err(Advice::DataAboveSize { server, size });
            }
        } else if let Some(conflict) = misplaced(options, server, report) {
            return Err(Advice::Disagreement { server, conflict });
        } else if report.settings != checksum(options) {
            return Err(Advice::Disagreement { server, conflict: "it has another list or another size".into() });
        } else if !report.is_available {
            return Err(Advice::Unavailable(server));
        }
    }
    if options.own.sid != FOUNDER {
        return Err(Advice::NotFounded);
    }
    if targets(options, Some(size), responses).keys().any(|sid| !responses.contains_key(sid)) {
        return Err(Advice::Checking(size));
    }
    let line = |sid: Sid| match responses.get(&sid) {
        _ if sid == FOUNDER => Some(options.own.clone()),
        Some(Some(report)) => report.own.clone(),
        _ => options.list.entry(sid).cloned(),
    };
    Ok(Ensemble { members: desired(size).filter_map(line).collect(), version: 0 })
}

fn configured(responses: &Responses) -> impl Iterator<Item = (Sid, &Report, &Known)> {
    reports(responses).filter_map(|(sid, report)| Some((sid, report, report.known()?)))
}

/// Explains why a server with these options cannot continue with the `stored` members, if it cannot.
#[must_use]
pub fn stored_elsewhere(options: &JoinOptions, stored: &Ensemble) -> Option<Advice> {
    let conflict = options.list.foreign_reason(stored, options.own.sid);
    let offer = Offer { source: Source::Disk, overlaps: conflict.is_none(), is_own_confirmed: false };
    let conflict = conflict.filter(|_| may_replace(Deployment::Join, offer) == Verdict::Wait)?;
    Some(Advice::StoredElsewhere { conflict, line: server_line(&options.own) })
}

/// Checks that the list agrees with `server`, and with the members that it has reported.
fn check_addresses(options: &JoinOptions, server: Sid, report: &Report, known: &Known) -> Result<(), Advice> {
    let (own, mut members) = (&options.own, known.active.members.iter());
    let other = || members.find_map(|member| options.list.conflict_with(member).filter(|_| member.sid != own.sid));
    if let Some(conflict) = misplaced(options, server, report).or_else(other) {
        return Err(Advice::Disagreement { server, conflict });
    }
    let moved = known.active.member(own.sid).and_then(|member| options.list.conflict_with(member));
    moved.map_or(Ok(()), |conflict| Err(Advice::NewAddress { server, conflict, line: server_line(own) }))
}

/// Explains why the server that has responded at position `sid` is not the one that the list has there, if it is not.
fn misplaced(options: &JoinOptions, sid: Sid, report: &Report) -> Option<String> {
    let own = report.own.as_ref()?;
    if own.sid == sid { options.list.conflict_with(own) } else { Some(format!("it calls itself server {}", own.sid)) }
}
