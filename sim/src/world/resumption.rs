//! Suspends the checks while an operator's step may give up data, and resumes them once the servers agree on a history
//! (docs/guarantees.md, "Operators' steps").

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use quorate_core::event::{Event, Role};
use quorate_core::peer::Peer;

use super::World;
use super::hook::Moment;
use crate::base::time::Micros;
use crate::check::ancestry::{Ancestry, EMPTY, TxnId};
use crate::check::case::Case;
use crate::check::fact::Origin;
use crate::check::observe::Obs;
use crate::check::survivors::{Survivor, Survivors};

/// How often per tick the world looks whether the checks can resume.
const LOOKS_PER_TICK: u64 = 16;

/// What is needed to resume the checks. A fault beyond the fault model discards it.
#[derive(Debug)]
pub(super) struct Resumption {
    ancestry: Ancestry,
    records: BTreeMap<TxnId, Bytes>,
    /// The machines with which the checks have resumed. It is empty while they are suspended.
    machines: BTreeSet<usize>,
    /// Whether the checks have accepted the history. Nothing in the run depends on that.
    is_accepted: bool,
    next_look: Micros,
}

impl Resumption {
    pub(super) fn new(servers: usize) -> Box<Self> {
        let (ancestry, machines) = (Ancestry::new(servers), BTreeSet::new());
        Box::new(Self { ancestry, records: BTreeMap::new(), machines, is_accepted: false, next_look: 0 })
    }
}

const fn takes_part(role: Role) -> bool {
    matches!(role, Role::Leading | Role::Following | Role::Observing | Role::Standalone)
}

impl World<'_> {
    /// Marks the run as outside the fault model. From now on, servers are only required never to return wrong data.
    pub(crate) fn leave_fault_model(&mut self, why: &'static str) {
        // Such an operator's steps are the only damage to disks.
        if !self.operators.is_in_charge() {
            self.resumption = None;
        }
        self.suspend_checks(why);
    }

    /// Like [`Self::leave_fault_model`], but only until the servers agree on a history again.
    pub(crate) fn suspend_checks(&mut self, why: &'static str) {
        if self.spec.checks.beyond_fault_model {
            return self.journal.note(Origin::World, format_args!("outside the fault model, but still checked: {why}"));
        }
        self.resumption.iter_mut().for_each(|resumption| resumption.machines.clear());
        self.relaxations.outside_fault_model = true;
        self.journal.observe(Obs::Outside { why });
    }

    /// Returns whether all checks apply to server `n`.
    pub(crate) fn is_checked(&self, n: usize) -> bool {
        !self.relaxations.outside_fault_model || self.resumption.as_ref().is_some_and(|it| it.machines.contains(&n))
    }

    pub(super) fn are_checks_suspended(&self) -> bool {
        let have_resumed = |it: &Resumption| it.is_accepted && !it.machines.is_empty();
        self.relaxations.outside_fault_model && !self.resumption.as_deref().is_some_and(have_resumed)
    }

    /// Follows the histories. It is called before the checks see an event.
    pub(super) fn follow_history(&mut self, n: usize, event: &Event) {
        let Some(resumption) = &mut self.resumption else { return };
        resumption.ancestry.observe(&Obs::Server { node: n, event });
        let is_unknown = !resumption.machines.is_empty() && !resumption.machines.contains(&n);
        match *event {
            Event::Proposed { zxid, hash, ref record } => _ = resumption.records.insert((zxid, hash), record.clone()),
            Event::RoleChanged { role, .. } if is_unknown && takes_part(role) => {
                self.suspend_checks("a server returns with the history from before an operator's step");
            }
            _ => {}
        }
    }

    /// Resumes suspended checks if that is possible now. It is called between two events.
    pub(super) fn try_to_resume(&mut self) {
        let pause = self.ticks(1) / LOOKS_PER_TICK;
        let is_due = |it: &&mut Box<Resumption>| it.machines.is_empty() && it.next_look <= self.now;
        let Some(resumption) = self.resumption.as_mut().filter(is_due) else { return };
        resumption.next_look = self.now + pause;
        let Some(mut resumption) = self.resumption.take() else { return };
        let Some(sites) = self.settled_sites(&resumption.ancestry) else {
            return self.resumption = Some(resumption);
        };
        let survivors = sites.into_iter().map(|(machines, serving)| {
            let history = resumption.ancestry.history(resumption.ancestry.held_by(serving[0]));
            let history = history.map(|txn| Some((txn, resumption.records.get(&txn)?.clone())));
            let survivor = |&machine: &usize| {
                let (node, is_forgetful) = (&self.nodes[machine], self.spec.topology.forgetful_observers);
                Some(Survivor {
                    machine,
                    peer: node.server()?,
                    has_corrupt_disk: node.ground_truth.corrupt,
                    is_forgetful,
                })
            };
            resumption.machines.extend(&serving);
            Some(Survivors {
                spec: self.spec,
                now: self.journal.ms(),
                machines,
                history: history.collect::<Option<Vec<_>>>()?.into_iter().rev().collect(),
                servers: serving.iter().filter_map(survivor).collect(),
                listed: self.operators.listed_size(),
                is_healed: self.faults.over,
            })
        });
        let survivors: Vec<_> = survivors.collect();
        let survivors: Option<Vec<_>> = survivors.into_iter().collect();
        resumption.is_accepted = survivors.is_some_and(|survivors| self.journal.resume(&survivors));
        self.resumption = Some(resumption);
        self.triggers.reach(Case::ChecksResume);
        self.show(&Moment::Resumed);
        // The checks cannot know what the requests of an older session were.
        for c in 0..self.clients.len() {
            if !self.operators.is_in_charge() && self.clients[c].expire() {
                self.schedule_client(c);
            }
        }
    }

    /// Returns the machines of each site that serves, and those of them that do, if the first site does and every
    /// server that takes part in an ensemble is at rest in that of its site.
    fn settled_sites(&self, ancestry: &Ancestry) -> Option<Vec<(Range<usize>, Vec<usize>)>> {
        let peer = |n: usize| self.nodes[n].server().filter(|peer| takes_part(peer.role()));
        let settled = |machines: Range<usize>| {
            let serving: Vec<usize> = machines.clone().filter(|n| peer(*n).is_some()).collect();
            let leaders: Vec<&Peer> =
                serving.iter().filter_map(|n| peer(*n)).filter(|it| it.role() == Role::Leading).collect();
            let is_at_rest = |&n: &usize| {
                let (Some(own), &[leader]) = (peer(n), &leaders[..]) else { return false };
                let tree = ancestry.held_by(n);
                let has_history = tree != EMPTY && tree == ancestry.held_by(serving[0]);
                let is_synced = self.serves(n) && own.epoch() == leader.epoch() && own.role() != Role::Standalone;
                let has_members = own.config().ensemble.as_ref().map(|it| it.version)
                    == leader.config().ensemble.as_ref().map(|it| it.version);
                let is_idle = own.applied_zxid() == leader.logged_zxid() && self.nodes[n].is_disk_idle();
                has_history && is_synced && has_members && is_idle
            };
            let has_quorum = |leader: &&Peer| {
                let is_serving = |sid| serving.iter().filter_map(|n| peer(*n)).any(|it| it.config().sid == sid);
                leader.config().ensemble.as_ref().is_some_and(|all| crate::spec::quorum::is_quorum_of(all, is_serving))
            };
            (serving.iter().all(is_at_rest) && leaders.iter().all(has_quorum)).then_some((machines, serving))
        };
        let sites =
            self.operators.sites(self.nodes.len(), self.now).filter(|_| self.relaxations.outside_fault_model)?;
        let mut sites = sites.into_iter().map(settled).collect::<Option<Vec<_>>>()?;
        let has_main_site = !sites[0].1.is_empty();
        sites.retain(|(_, serving)| !serving.is_empty());
        has_main_site.then_some(sites)
    }
}
