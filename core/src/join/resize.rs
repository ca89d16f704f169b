//! Which reconfiguration brings the voters closer to the desired ones.
//!
//! Only the size removes a server. One that is down or stopping stays a voter, because it usually comes back.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::advice::Advice;
use super::{FOUNDER, desired, is_desired};
use crate::config::{Ensemble, Member, MemberKind};
use crate::ids::{Millis, Sid};
use crate::mutant::{Mutants, plant};

/// The ticks for which a server must have been in sync before it becomes a voter.
const STABLE_TICKS: Millis = 2;
/// The ticks for which a server waits for the other new ones. One change from 1 to 3 voters avoids the ensemble of 2,
/// which any failure stops.
const GROUP_TICKS: Millis = 10;

/// A learner that has asked the leader to become a voter, or to correct its line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Applicant {
    pub(crate) line: Member,
    /// When the application lapses unless it is repeated.
    pub(crate) until: Millis,
    /// Since when the learner has been in sync without a break.
    pub(crate) synced_since: Option<Millis>,
}

/// What a leader does about its voters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Resize {
    /// The voters are the desired ones.
    Done,
    /// It proposes these members.
    Propose(Vec<Member>),
    Wait(Advice),
}

/// What a leader knows about its learners.
pub(crate) struct Progress<'a> {
    pub(crate) now: Millis,
    pub(crate) tick_ms: Millis,
    pub(crate) applicants: &'a BTreeMap<Sid, Applicant>,
    /// Returns whether the leader and its synced followers are a quorum of a configuration.
    pub(crate) has_quorum: &'a dyn Fn(&Ensemble) -> bool,
    /// Why the founder's initial size does not allow the desired one, if it does not or is unknown.
    pub(crate) danger: Option<Advice>,
}

/// Explains why an ensemble of `size` is not safe if its founder has this `initial` size.
///
/// A founder without data knows only its own list and size, and founds an ensemble if that many servers are empty. A
/// member beyond them could have the only data.
#[must_use]
pub fn founds_again(initial: u32, size: u32) -> Option<Advice> {
    (size > initial).then_some(Advice::FoundsAgain { initial, size })
}

/// Returns whether a restore brings back the znode at `path`. Those below `/zookeeper/config`, such as the size,
/// control the present servers, and are no part of the data.
#[must_use]
pub fn is_restored(path: &str, mutants: Mutants) -> bool {
    plant!(mutants, SizeIsRestored => return true);
    !path.starts_with("/zookeeper/config/")
}

/// Returns whether the `active` configuration lists this voter with other client ports than it has.
pub(crate) fn is_outdated(active: &Ensemble, own: &Member) -> bool {
    let differs = |line: &Member| (&line.client, &line.secure_client) != (&own.client, &own.secure_client);
    own.has_client_port() && active.is_voter(own.sid) && active.member(own.sid).is_some_and(differs)
}

/// Returns the members with the client ports of these `lines`, if that changes any.
pub(crate) fn with_client_ports<'a>(active: &Ensemble, lines: impl Iterator<Item = &'a Member>) -> Option<Vec<Member>> {
    let mut members = active.members.clone();
    for own in lines.filter(|own| is_outdated(active, own)) {
        let line = members.iter_mut().find(|line| line.sid == own.sid)?;
        (line.client, line.secure_client) = (own.client.clone(), own.secure_client.clone());
    }
    (members != active.members).then_some(members)
}

/// Decides on at most one change of the `active` configuration, for a size of at least 1.
pub(crate) fn decide(active: &Ensemble, size: u32, progress: &Progress<'_>) -> Resize {
    let is_surplus = |member: &Member| member.kind == MemberKind::Participant && !is_desired(member.sid, size);
    let missing: Vec<Sid> = desired(size).filter(|sid| !active.is_voter(*sid)).collect();
    let shrinks = active.members.iter().any(is_surplus);
    if missing.is_empty() && !shrinks {
        return Resize::Done;
    }
    if active.members.iter().any(|member| member.group.is_some()) {
        return Resize::Wait(Advice::Groups);
    }
    let synced_for = |ticks: Millis| {
        let applicants = missing.iter().filter_map(|sid| progress.applicants.get(sid));
        applicants.filter(move |a| a.synced_since.is_some_and(|since| progress.now - since >= ticks * progress.tick_ms))
    };
    let adds = synced_for(STABLE_TICKS).count() == missing.len() || synced_for(GROUP_TICKS).next().is_some();
    let added: Vec<&Member> = synced_for(STABLE_TICKS).filter(|_| adds).map(|a| &a.line).collect();
    if added.is_empty() && !shrinks {
        return Resize::Wait(Advice::NoApplicants(missing));
    }
    let has_founder = active.is_voter(FOUNDER) || added.iter().any(|line| line.sid == FOUNDER);
    if let Some(advice) = progress.danger.clone().filter(|_| has_founder && !added.is_empty()) {
        return Resize::Wait(advice);
    }
    let kept = active.members.iter().filter(|member| !is_surplus(member));
    let members: BTreeMap<Sid, &Member> = kept.chain(added).map(|member| (member.sid, member)).collect();
    let next = Ensemble { members: members.into_values().cloned().collect(), version: active.version };
    if next.voters().next().is_some() && (progress.has_quorum)(&next) {
        Resize::Propose(next.members)
    } else {
        Resize::Wait(Advice::NoMajority(size))
    }
}
