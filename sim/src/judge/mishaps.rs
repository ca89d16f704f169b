//! Checks what becomes of two sites when their operator mixes up volumes and names (J7 to J11).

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
                let split = self.check_split(world, fleet, mishap, exceptions);
                let last = || {
                    check_crossing(world, fleet, mishap, exceptions)
                        .or_else(|| check_due(world, fleet, mishap, exceptions))
                };
                split.or_else(|| is_last.then(last).flatten())
            }
            _ => None,
        }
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
        let is_outnumbered = |(n, peer): &(usize, &Peer)| {
            let is_rival = |other: &Peer| !is_one_ensemble(peer, other) && voters(other).contains(&site.sid(*n));
            !is_outgrown(fleet, *n) && 2 * ready.iter().filter(|(_, other)| is_rival(other)).count() > fleet.listed(*n)
        };
        let is_excused = exceptions
            .allow(Exception::BlankServer, ready.iter().any(|(n, _)| is_blank(fleet, mishap, *n)))
            || exceptions.allow(Exception::NoMajority, !ready.iter().any(is_outnumbered));
        let text = format!("the server is ready in another ensemble than s{}; but all names are right", ready[0].0 + 1);
        (!is_excused).then_some(("J9", *n, text))
    }
}

fn ready<'a>(world: &'a World<'_>, site: &Site) -> Vec<(usize, &'a Peer)> {
    site.machines.clone().filter(|n| world.is_ready(*n)).filter_map(|n| Some((n, world.nodes[n].server()?))).collect()
}

/// The manual lets a site outgrow only a list of three or more, and states the cost.
fn is_outgrown(fleet: &Fleet, n: usize) -> bool {
    (3..fleet.site_of(n).voters.len()).contains(&fleet.listed(n))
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
    let n = fleet.due(mishap).into_iter().find(|n| !is_back(n))?;
    let cannot_yield = |n: usize| !mishap.has_own_volume(n) && world.is_ready(n) && is_outgrown(fleet, n);
    if exceptions.allow(Exception::UntrustedQuorum, fleet.due(mishap).iter().any(needs_lost_volumes))
        || exceptions.allow(Exception::NoMajority, fleet.sites[mishap.site].machines.clone().any(cannot_yield))
    {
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
