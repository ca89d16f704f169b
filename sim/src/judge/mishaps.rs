//! Checks what becomes of two sites when their operator mixes up volumes and names (J7 to J14).

use quorate_core::Peer;
use quorate_core::event::{Event, Role};

use super::procedures::{is_checked, violation};
use super::{Findings, Judge};
use crate::base::time::Micros;
use crate::check::observe::Verdict;
use crate::check::trigger::{Exception, Exceptions};
use crate::world::World;
use crate::world::hook::{Finding, Moment};
use crate::world::operators::errand::{has_write, write_path};
use crate::world::operators::mishaps::plan::{Deployment, Volume};
use crate::world::operators::mishaps::volumes::mentions;
use crate::world::operators::mishaps::{Fleet, Mishap, Site};
use crate::world::operators::procedures::voters;

/// The ticks for which two ensembles may both serve after they can reach each other.
const SPLIT_TICKS: i64 = 5;

/// An invariant, the server that violates it, and how.
type Wrong = (&'static str, usize, String);

#[derive(Debug, Default)]
pub(super) struct Mishaps {
    /// Since when the site has had two ensembles, although it is calm.
    split_since: Option<Micros>,
    /// Why the servers could not know better in this mishap, if one of them has led on wrong data.
    undecidable: Option<Exception>,
}

impl Judge for Mishaps {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if matches!(moment, Moment::Surveyed { .. } | Moment::Event(_, Event::RoleChanged { .. })) {
            let wrong = self.check(world, moment, &findings.exceptions);
            let wrong = wrong.map(|(invariant, n, text)| violation(world, invariant, n, text));
            let wrong = wrong.filter(|wrong| is_checked(world, wrong));
            findings.list.extend(wrong.map(|wrong| Finding::Failure(Verdict::Violation, wrong)));
        }
    }
}

impl Mishaps {
    fn check(&mut self, world: &World<'_>, moment: &Moment<'_>, exceptions: &Exceptions) -> Option<Wrong> {
        let fleet = world.operators.fleet.as_deref()?;
        let Some(mishap) = &fleet.mishap else {
            self.undecidable = None;
            let text = "the site is not as the operator wants it; but there is no mishap";
            return matches!(moment, Moment::Surveyed { .. }).then(|| ("J7", 0, text.into()));
        };
        match *moment {
            Moment::Event(n, _) if fleet.sites[1 - mishap.site].machines.contains(&n) => {
                // A server that joins may have accepted a newer epoch, which takes an election.
                let has_blank = mishap.restarts.iter().any(|it| is_blank(fleet, mishap, it.machine));
                let is_excused = exceptions.allow(Exception::BlankServer, has_blank);
                (!is_excused)
                    .then(|| ("J10", n, "the server leaves its role; but the mishap is at the other site".into()))
            }
            Moment::Surveyed { is_last } => {
                let wrong = self.check_leaders(world, fleet, mishap, exceptions);
                let wrong = wrong.or_else(|| self.check_split(world, fleet, mishap, exceptions));
                let last = || {
                    let is_excused = || self.undecidable.is_some_and(|exception| exceptions.allow(exception, true));
                    let lost =
                        check_due(world, fleet, mishap, exceptions).or_else(|| check_stored(world, fleet, mishap));
                    check_crossing(world, fleet, mishap, exceptions)
                        .or(lost.filter(|_| !is_excused()))
                        .or_else(|| check_resolved(world, fleet, mishap))
                };
                let wrong = wrong.or_else(|| is_last.then(last).flatten());
                self.undecidable.take_if(|_| is_last);
                wrong
            }
            _ => None,
        }
    }

    /// Checks that each leader of the main site has every write that was acknowledged before the mishap (J12).
    fn check_leaders(
        &mut self,
        world: &World<'_>,
        fleet: &Fleet,
        mishap: &Mishap,
        exceptions: &Exceptions,
    ) -> Option<Wrong> {
        let leads = |peer: &Peer| matches!(peer.role(), Role::Leading | Role::Standalone);
        for (n, peer) in ready(world, &fleet.sites[mishap.site]).into_iter().filter(|(_, peer)| leads(peer)) {
            let Some(lost) = mishap.acknowledged.iter().find(|write| !has_write(peer, **write)) else { continue };
            self.undecidable = self.undecidable.or_else(|| undecidable(fleet, mishap, n, peer));
            if mishap.resolved.is_none() && !self.undecidable.is_some_and(|exception| exceptions.allow(exception, true))
            {
                let text = format!("the server leads without {}; but nobody has accepted that loss", write_path(*lost));
                return Some(("J12", n, text));
            }
        }
        None
    }

    /// Checks that the ready servers of the site do not stay two ensembles (J9).
    fn check_split(
        &mut self,
        world: &World<'_>,
        fleet: &Fleet,
        mishap: &Mishap,
        exceptions: &Exceptions,
    ) -> Option<Wrong> {
        let site = &fleet.sites[mishap.site];
        let ready = ready(world, site);
        let apart = ready.iter().find(|(_, peer)| !is_one_ensemble(peer, ready[0].1));
        let Some((n, _)) = apart.filter(|_| world.now >= mishap.calm_at) else {
            self.split_since = None;
            return None;
        };
        if world.now < *self.split_since.get_or_insert(world.now) + world.ticks(SPLIT_TICKS) {
            return None;
        }
        let undecidable = ready.iter().find_map(|(n, peer)| undecidable(fleet, mishap, *n, peer));
        self.undecidable = self.undecidable.or(undecidable);
        let is_excused = self.undecidable.is_some_and(|exception| exceptions.allow(exception, true));
        let text = format!("the server is ready in another ensemble than s{}; but all names are right", ready[0].0 + 1);
        (!is_excused).then_some(("J9", *n, text))
    }
}

fn ready<'a>(world: &'a World<'_>, site: &Site) -> Vec<(usize, &'a Peer)> {
    site.machines.clone().filter(|n| world.is_ready(*n)).filter_map(|n| Some((n, world.nodes[n].server()?))).collect()
}

/// Returns why nothing could have told server `n` that its ensemble has other data, if that is so
/// (docs/recovery.md#what-no-server-can-know).
fn undecidable(fleet: &Fleet, mishap: &Mishap, n: usize, peer: &Peer) -> Option<Exception> {
    let (site, file) = (&fleet.sites[mishap.site], fleet.files[n].as_ref()?);
    let members = peer.config().ensemble.as_deref();
    let side = || {
        site.machines.clone().filter(|other| *other == n || members.is_some_and(|all| all.is_voter(site.sid(*other))))
    };
    // A backup of a machine that had no server yet is empty.
    let has_no_data = |other: usize| mishap.volume(other).is_empty() || mishap.volume(other).is_set_back();
    let begins_again = match site.deployment {
        Deployment::List => file.lines.members.len() >= site.voters.len() && side().all(has_no_data),
        Deployment::External => side().all(has_no_data),
        _ => true,
    };
    if (mishap.volume(n).is_empty() && begins_again) || site.machines.clone().any(|n| is_blank(fleet, mishap, n)) {
        return Some(Exception::BlankServer);
    }
    if side().all(|other| matches!(mishap.volume(other), Volume::WithoutLog(_))) {
        return Some(Exception::CorruptDisk);
    }
    let is_bypassed = |other: &usize| !side().any(|it| it == *other);
    let others: Vec<usize> = site.voters.iter().copied().filter(is_bypassed).collect();
    let is_listed = |other: &usize| file.lines.is_voter(site.sid(*other));
    let is_asked =
        2 * others.iter().filter(|other| is_listed(other)).count() > site.voters.len() && !mishap.has_wrong_size;
    let is_reached = |other: usize| {
        mishap
            .restart(other)
            .is_none_or(|it| it.silent_ticks == 0 && it.names.iter().enumerate().all(|(name, to)| *to == Some(name)))
    };
    let is_heard = |other: &usize| match site.deployment {
        Deployment::List => mishap.restart(*other).is_none(),
        Deployment::External => mishap.restart(*other).is_none() && is_reached(n),
        _ => mishap.has_own_volume(*other),
    };
    let has_grown = !site.voters.contains(&n);
    let could_know = has_grown || (is_asked && others.iter().all(is_heard));
    (side().any(|other| mishap.volume(other).is_set_back()) && !could_know).then_some(Exception::NoMajority)
}

/// Checks that the last acknowledged write which a volume still had is in some file of the site (J13).
fn check_stored(world: &World<'_>, fleet: &Fleet, mishap: &Mishap) -> Option<Wrong> {
    let (path, mut machines) = (write_path(mishap.stored?), fleet.sites[mishap.site].machines.clone());
    let text = format!("no file of the site has {path}; but one had it after the mishap began");
    (!machines.any(|n| mentions(&world.nodes[n].disk, &path))).then_some(("J13", 0, text))
}

/// Checks that the command which accepts a loss has given the site a leader (J14).
fn check_resolved(world: &World<'_>, fleet: &Fleet, mishap: &Mishap) -> Option<Wrong> {
    let n = mishap.resolved.filter(|_| ready(world, &fleet.sites[mishap.site]).is_empty())?;
    let (site, peer) = (&fleet.sites[mishap.site], world.nodes[n].server()?);
    let running = site.voters.iter().filter(|other| voters(peer).contains(&site.sid(**other))).count();
    let why = peer.obstacle(world.nodes[n].clock.now(world.now)).unwrap_or_default();
    // Members that no longer exist need `quorate members force`.
    (2 * running > voters(peer).len() || peer.role() == Role::Recovering)
        .then(|| ("J14", n, format!("no server is ready ({why}); but an operator has kept this one's history")))
}

fn is_one_ensemble(one: &Peer, other: &Peer) -> bool {
    let leader = |peer: &Peer| (peer.epoch(), peer.election().map(|election| election.current().leader));
    let are_both_leaders = one.role() == Role::Leading && other.role() == Role::Leading;
    std::ptr::eq(one, other) || (leader(one) == leader(other) && !are_both_leaders && voters(one) == voters(other))
}

/// Returns whether server `n` has no data of its site and relies on names, and such a server has a name that leads to
/// the other site. That one passes the other site's members on.
fn is_blank(fleet: &Fleet, mishap: &Mishap, n: usize) -> bool {
    let is_misled =
        |names: &[Option<usize>]| names.iter().enumerate().any(|(name, to)| to.is_some_and(|to| to != name));
    let has_lines = fleet.files[n].as_ref().is_some_and(|file| !file.deployment.joins());
    // With `--join`, neither an identity nor a probe tells a copy from an original that has fixed server lines.
    let is_unnoticed = fleet.sites[1 - mishap.site].deployment == Deployment::Lines
        && mishap.restarts.iter().any(|it| it.volume == Volume::Copied);
    let is_led_away = mishap.restarts.iter().any(|it| it.volume != Volume::Own && is_misled(&it.names));
    (has_lines || is_unnoticed) && !mishap.has_own_volume(n) && is_led_away
}

/// Checks that no server has a write that the other site has acknowledged during the mishap (J8).
fn check_crossing(world: &World<'_>, fleet: &Fleet, mishap: &Mishap, exceptions: &Exceptions) -> Option<Wrong> {
    for (write, by) in fleet.acknowledged.iter().filter(|(write, _)| *write >= mishap.first_write) {
        let elsewhere = (0..world.nodes.len()).filter(|n| !fleet.site_of(*by).machines.contains(n));
        for n in elsewhere.filter(|n| world.nodes[*n].server().is_some_and(|peer| has_write(peer, *write))) {
            let site = &fleet.sites[mishap.site];
            if !exceptions.allow(Exception::BlankServer, site.machines.clone().any(|n| is_blank(fleet, mishap, n))) {
                let text = format!("the server has {}; but s{} of the other site took it", write_path(*write), by + 1);
                return Some(("J8", n, text));
            }
        }
    }
    None
}

/// Checks that the servers that need no operator serve their data (J11).
fn check_due(world: &World<'_>, fleet: &Fleet, mishap: &Mishap, exceptions: &Exceptions) -> Option<Wrong> {
    let has_data = |peer: &Peer| mishap.owed.is_none_or(|write| has_write(peer, write));
    let is_back = |n: &usize| world.is_ready(*n) && world.nodes[*n].server().is_some_and(has_data);
    // A server that has not learned that a reconfiguration is committed needs a quorum of the old voters too.
    let needs_lost_volumes = |n: &usize| {
        let is_pending = |peer: &&Peer| peer.election().is_some_and(|election| election.proposed().is_some());
        world.nodes[*n].server().filter(is_pending).is_some_and(|peer| {
            let (old, site) = (voters(peer), &fleet.sites[mishap.site]);
            let kept = site.machines.clone().filter(|n| old.contains(&site.sid(*n)) && mishap.has_own_volume(*n));
            2 * kept.count() <= old.len()
        })
    };
    let n = fleet.due(mishap).into_iter().find(|n| !is_back(n)).filter(|_| mishap.resolved.is_none())?;
    if exceptions.allow(Exception::UntrustedQuorum, fleet.due(mishap).iter().any(needs_lost_volumes)) {
        return None;
    }
    let node = &world.nodes[n];
    let why = node.server().and_then(|peer| peer.obstacle(node.clock.now(world.now))).map(|why| format!(" ({why})"));
    let text = format!(
        "the server does not serve its data{}; but most volumes and all names are right",
        why.unwrap_or_default()
    );
    Some(("J11", n, text))
}
