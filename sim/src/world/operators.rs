//! The simulated operators. They act on the servers as people and orchestrators do, and judge nothing.

mod disaster;
pub(crate) mod errand;
pub(crate) mod join;
pub(crate) mod mishaps;
mod polling;
pub(crate) mod procedures;
mod rescue;
mod scaling;

use std::ops::Range;

use super::World;
use crate::base::time::Micros;
use crate::spec::RunSpec;
use crate::world::queue::SimEvent;

/// The operators of a run. Those that only some runs have are optional.
#[derive(Debug)]
pub(crate) struct Operators {
    pub(super) rescuer: rescue::Rescuer,
    pub(super) scaling: Option<scaling::Scaling>,
    pub(crate) orchestrator: Option<join::Orchestrator>,
    pub(crate) site: Option<Box<procedures::Site>>,
    pub(crate) fleet: Option<Box<mishaps::Fleet>>,
    pub(super) disaster: disaster::Disaster,
    poller: polling::Poller,
}

impl Operators {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self {
            rescuer: rescue::Rescuer::default(),
            scaling: scaling::Scaling::new(spec),
            orchestrator: join::Orchestrator::new(spec),
            site: procedures::Site::new(spec),
            fleet: mishaps::Fleet::new(spec),
            disaster: disaster::Disaster::default(),
            poller: polling::Poller::new(spec),
        }
    }

    /// Returns whether an operator installs the servers and has the only workload.
    pub(super) const fn is_in_charge(&self) -> bool {
        self.site.is_some() || self.fleet.is_some()
    }

    /// Returns the machines of each site, unless servers may still have lists or names that lead to other ensembles.
    pub(super) fn sites(&self, machines: usize, now: Micros) -> Option<Vec<Range<usize>>> {
        match (&self.fleet, &self.scaling) {
            (Some(fleet), _) if fleet.mishap.as_ref().is_some_and(|mishap| now < mishap.calm_at) => None,
            (Some(fleet), _) => Some(fleet.sites.iter().map(|site| site.machines.clone()).collect()),
            (_, Some(_)) if self.listed_size().is_none() => None,
            _ => Some(std::iter::once(0..machines).collect()),
        }
    }

    /// Returns the size of the list in the files of all servers, if an operator changes that and has finished a step.
    pub(super) fn listed_size(&self) -> Option<usize> {
        self.scaling.as_ref()?.size()
    }
}

impl World<'_> {
    /// Returns whether machine `n` has a server. It has none before an operator adds it, or after it is removed.
    pub(crate) fn is_installed(&self, n: usize) -> bool {
        let Operators { scaling, orchestrator, site, fleet, .. } = &self.operators;
        scaling.as_ref().is_none_or(|scaling| scaling.is_installed(n))
            && orchestrator.as_ref().is_none_or(|orchestrator| orchestrator.is_installed(n))
            && site.as_ref().is_none_or(|site| site.is_installed(n))
            && fleet.as_ref().is_none_or(|fleet| fleet.is_installed(n))
    }

    /// Schedules the procedures that the operator carries out during the fault period.
    pub(super) fn schedule_procedures(&mut self) {
        if self.operators.scaling.is_some() {
            self.announce_sizes();
            self.queue.push(self.ticks(1), SimEvent::Scale);
        }
        if self.operators.is_in_charge() {
            self.suspend_checks("an operator gives up data and starts new ensembles");
        }
        if self.operators.orchestrator.is_some() || self.operators.is_in_charge() {
            self.queue.push(self.ticks(1) / 4, SimEvent::Scale);
        }
        if self.spec.checks.monitoring {
            self.queue.push(self.ticks(1), SimEvent::Poll);
        }
        if self.spec.topology.forced_members {
            self.queue.push(self.ticks(self.spec.timing.fault_ticks / 2), SimEvent::ForceMembers);
        }
    }
}
