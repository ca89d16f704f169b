//! The operator does what a waiting server says.

use std::cmp::Reverse;

use quorate_core::event::{AdminCommand, Input, Resolution, Role};
use quorate_core::ids::Sid;
use quorate_core::join::Advice;
use quorate_core::peer::Peer;

use super::{Deployment, voters};
use crate::check::case::Case;
use crate::world::World;

const fn machine_of(sid: Sid) -> usize {
    sid.0 as usize - 1
}

impl World<'_> {
    /// Follows the advice of each server that has been waiting for the same thing for a while.
    pub(super) fn follow_advice(&mut self) {
        self.keep_survivor();
        for n in 0..self.nodes.len() {
            let (now, has_faults, node) = (self.now, !self.faults.over, &self.nodes[n]);
            let Some(peer) = node.server().filter(|_| !node.paused) else { continue };
            let is_in_conflict = peer.conflicts(node.clock.now(now)).contains(&peer.config().sid);
            let waits = (is_in_conflict || peer.advice().is_some()).then(|| peer.advice().cloned());
            let site = self.site_mut();
            let earlier = site.machines[n].waits.take().filter(|(earlier, _)| Some(earlier) == waits.as_ref());
            let Some(advice) = waits else { continue };
            let since = earlier.map_or(now, |(_, since)| since);
            if now < since + site.reaction_time {
                site.machines[n].waits = Some((advice, since));
            } else if has_faults && site.stream.permille(400) {
                let deployment = site.machines[n].deployment.clone();
                self.journal.note_of(n, format_args!("the operator tries a restart before following the advice"));
                self.deploy(n, deployment);
            } else if is_in_conflict {
                self.resolve_for_installation();
            } else if let Some(advice) = advice {
                self.follow(advice);
            }
        }
    }

    /// Runs `quorate members resolve` once the only voter with data asks for that.
    fn keep_survivor(&mut self) {
        let Some(n) = self.site().survivor else { return };
        let node = &self.nodes[n];
        let obstacle = node.server().filter(|_| !node.paused).and_then(|peer| peer.obstacle(node.clock.now(self.now)));
        if obstacle.is_some_and(|text| text.contains(&format!("members resolve ZOO.CFG --keep {}", n + 1))) {
            self.journal.note_of(n, format_args!("the operator runs members resolve, and keeps this history"));
            self.step(n, Input::Admin(AdminCommand::Resolve(Resolution::Keep)));
        }
    }

    fn follow(&mut self, advice: Advice) {
        match advice {
            Advice::Silent(sids) | Advice::Surplus(sids) | Advice::NoApplicants(sids) => {
                for n in sids.into_iter().map(machine_of) {
                    if !self.site().is_installed(n) {
                        self.journal.note_of(n, format_args!("the operator starts the server, as advised"));
                        self.deploy(n, Some(self.site().joining(self.site().size.max(n + 1))));
                    }
                }
            }
            Advice::DataAboveSize { server, .. } => self.deploy(machine_of(server), None),
            Advice::FoundsAgain { size, .. } => {
                self.journal.note_of(0, format_args!("the operator extends the list to {size} servers, as advised"));
                self.triggers.reach(Case::FounderExtended);
                self.deploy(0, Some(Deployment::List(size as usize)));
            }
            Advice::Disagreement { .. } => {
                let size = self.site().size;
                (0..size).for_each(|n| self.deploy(n, Some(self.site().joining(size))));
            }
            Advice::Foreigners(_) | Advice::Outsider(_) | Advice::SeveralEnsembles(_) | Advice::Kept(_) => {
                self.resolve_for_installation()
            }
            // The others pass by themselves, or would give up data that these runs never lose.
            _ => {}
        }
    }

    /// Runs `quorate members resolve`, and keeps the history of a voter of the present installation: the first that
    /// serves, or else the one with the newest.
    fn resolve_for_installation(&mut self) {
        let site = self.site();
        let running = (0..self.nodes.len()).filter(|n| !self.nodes[*n].paused);
        let responding =
            running.filter_map(|n| Some((n, self.nodes[n].server().filter(|it| it.role() != Role::Recovering)?)));
        let (stale, present): (Vec<_>, Vec<_>) = responding.partition(|(n, _)| site.machines[*n].is_stale);
        let voting = present.into_iter().filter(|(_, peer)| voters(peer).contains(&peer.config().sid));
        let rank = |(n, peer): &(usize, &Peer)| (self.serves(*n).then_some(Reverse(*n)), peer.logged_zxid());
        let Some((_, kept)) = voting.max_by_key(rank) else { return };
        let (server, committed) = (kept.config().sid, kept.history_status().claim.committed);
        let must_set_aside = |(_, peer): &(usize, &Peer)| match peer.history_status().awaits {
            Some(awaited) => awaited != server,
            None => peer.ensemble_id() != kept.ensemble_id(),
        };
        for n in stale.into_iter().filter(must_set_aside).map(|(n, _)| n).collect::<Vec<_>>() {
            self.journal.note_of(n, format_args!("the operator runs members resolve --keep {server}"));
            self.triggers.reach(Case::StaleVolumeResolved);
            self.step(n, Input::Admin(AdminCommand::Resolve(Resolution::Follow { server, committed })));
        }
    }
}
