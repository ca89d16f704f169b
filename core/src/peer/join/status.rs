//! What a server with `--join` reports about its membership.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::{Joining, Leaving, Members};
use crate::config::{Ensemble, SizeSource};
use crate::event::Health;
use crate::ids::{Now, Sid};
use crate::join::advice::Advice;
use crate::join::report::reports;
use crate::join::{FOUNDER, JoinStatus, is_desired, resize};
use crate::mutant::plant;
use crate::peer::standoff::STALLED_TICKS;
use crate::peer::{Peer, State};
use crate::quorum::Tally;

#[doc(hidden)]
impl Peer {
    /// Returns the state of this server's self-managed membership, or `None` without `--join`.
    #[must_use]
    pub fn join_status(&self) -> Option<JoinStatus> {
        let joining = self.joining.as_ref()?;
        let voters = self.known_members().map(|active| voters(active)).unwrap_or_default();
        let is_external = joining.options.size == SizeSource::External;
        Some(JoinStatus {
            server: self.replica.cfg.sid,
            size_source: if is_external { "external" } else { "replicated" }.into(),
            desired_voters: joining.size.or((!is_external && !voters.is_empty()).then_some(voters.len() as u32)),
            size_error: joining.size_error.clone(),
            voters,
            leaving: joining.leaving != Leaving::No,
            waiting_for: self.advice().map(Advice::to_string),
        })
    }

    #[doc(hidden)]
    pub fn advice(&self) -> Option<&Advice> {
        self.joining.as_ref()?.advice.as_ref()
    }

    /// Returns whether this server stays out, because the servers around it are an ensemble with other data.
    pub(in crate::peer) fn is_outsider(&self) -> bool {
        matches!(self.advice(), Some(Advice::Outsider(_))) && !self.serves_with_leader()
    }

    /// Explains why a server with `--join` has no leader, if its membership is the reason.
    pub(in crate::peer) fn join_obstacle(&self) -> Option<String> {
        let is_leaderless = matches!(self.state, State::Looking { .. }) || self.awaits_members() || self.is_outsider();
        self.advice().filter(|_| is_leaderless).map(Advice::to_string)
    }

    /// Returns what this server waits for. `of_decision` is the reason that its latest decision gave.
    pub(super) fn current_advice(&self, now: Now, of_decision: Option<Advice>) -> Option<Advice> {
        let joining = self.joining.as_ref()?;
        if let Members::Elsewhere { advice, .. } = &joining.members {
            return Some(advice.clone());
        }
        let Some(active) = self.known_members() else { return of_decision };
        let foreigners = self.foreigners();
        let named = (!foreigners.is_empty()).then(|| Advice::Foreigners(foreigners.keys().copied().collect()));
        if self.serves_with_leader() {
            plant!(self.replica.cfg.mutants, FounderIsForgotten => return named.or(of_decision));
            return named.or(of_decision).or_else(|| joining.own_advice(active));
        }
        if now.mono_ms - joining.served_ms < STALLED_TICKS * self.replica.cfg.timing.tick_ms {
            return None;
        }
        // While its other members are a quorum, a name may only lead to the wrong machine.
        let is_out =
            !Tally::of(&self.replica.verifier, |sid| !foreigners.contains_key(&sid)).is_quorum(&self.replica.verifier);
        let outsider =
            foreigners.iter().find(|(_, has_leader)| **has_leader && is_out).map(|(sid, _)| Advice::Outsider(*sid));
        outsider.or_else(|| self.stall_advice(joining, active).or(named).filter(|_| self.is_stalled(now)))
    }

    /// Returns each server of another ensemble that is in contact with this one, and whether it has a leader.
    pub(in crate::peer) fn foreigners(&self) -> BTreeMap<Sid, bool> {
        let responded = reports(self.probes.responses()).filter(|(_, report)| report.is_foreign_to(self.identity()));
        let called = self.joining.iter().flat_map(|it| &it.foreign_callers).map(|(sid, (leads, _))| (*sid, *leads));
        let connected = self.election.iter().flat_map(|election| election.foreigners());
        called.chain(connected).chain(responded.map(|(sid, report)| (sid, report.is_serving()))).collect()
    }

    fn stall_advice(&self, joining: &Joining, active: &Ensemble) -> Option<Advice> {
        let (voters, size) = (voters(active), joining.size.filter(|size| *size > 0));
        let surplus: Vec<Sid> =
            voters.iter().copied().filter(|sid| size.is_some_and(|n| !is_desired(*sid, n))).collect();
        if !surplus.is_empty() {
            return Some(Advice::Surplus(surplus));
        }
        let is_explained = self.election.as_ref().is_some_and(|election| election.stall_reason().is_some());
        (self.replica.disk.health() == Health::Empty && !is_explained).then_some(Advice::Empty(voters))
    }
}

impl Joining {
    /// Returns what a server that has a leader waits for on its own behalf.
    fn own_advice(&self, active: &Ensemble) -> Option<Advice> {
        let (server, source) = (self.options.own.sid, self.options.size);
        Some(match (self.exceeded_size(), self.usable_size()) {
            (Some(size), _) if self.removed_in.is_some() => Advice::Removed { server, size, source },
            (Some(size), _) => Advice::Removal(size),
            // An earlier version, or `quorate members add`, may have grown the ensemble without this check.
            _ if active.is_voter(server) => {
                let initial = self.initial_size().filter(|_| server == FOUNDER)?;
                resize::founds_again(initial, active.voters().count() as u32)?
            }
            (None, Some(_)) => Advice::Promotion,
            (None, None) if self.size_error.is_some() => Advice::SizeUnreadable,
            (None, None) => Advice::NoVote { server, source },
        })
    }
}

fn voters(members: &Ensemble) -> Vec<Sid> {
    members.voters().map(|voter| voter.sid).collect()
}
