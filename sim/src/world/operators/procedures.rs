//! Runs in which an operator follows the manual's procedures and has accidents.
//!
//! The operator takes one step at a time, while faults go on, and follows the advice of every server that waits. Steps
//! give up data and start new ensembles, so no single history describes such a run. It is judged by what a client sees.

mod advice;
mod steps;

use std::sync::Arc;

use quorate_core::config::{Configuration, Ensemble, PeerConfig, SizeSource};
use quorate_core::event::{AdminCommand, Event, Input, JoinEvent};
use quorate_core::ids::Sid;
use quorate_core::join::Advice;
use quorate_core::join::SIZE_NODE;
use quorate_core::peer::Peer;

use super::errand::{Errand, Task};
use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::observe::Down;
use crate::spec::{RunSpec, setup};
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::queue::SimEvent;
use steps::Step;

/// What a machine's `zoo.cfg` says about the members.
#[derive(Clone, Debug)]
enum Deployment {
    Lines(Arc<Configuration>),
    /// `--join` with a list of this many servers, which is also the initial size.
    List(usize),
    /// `--join` with all servers, and a size from outside.
    External,
}

#[derive(Clone, Debug)]
struct Machine {
    /// `None` while its server is not meant to run. The volume stays.
    deployment: Option<Deployment>,
    /// Whether its volume is left from an earlier installation.
    is_stale: bool,
    /// The process that has been asked to leave.
    leaving: Option<u32>,
    may_stop: bool,
    /// What its server has been waiting for, and since when.
    waits: Option<(Option<Advice>, Micros)>,
}

/// The operator's machines, and what it has done with them.
#[derive(Debug)]
pub(crate) struct Site {
    machines: Vec<Machine>,
    /// The number of servers that the operator wants.
    pub(crate) size: usize,
    has_external_size: bool,
    /// The size that has yet to be written to its znode.
    unwritten_size: Option<usize>,
    /// The values that the size's znode has in the operator's backups.
    backups: Vec<usize>,
    /// The steps that are planned, last first, and the number that remain to be drawn after them.
    plan: Vec<Step>,
    steps_left: i64,
    /// How long the operator watches a server wait before following its advice.
    reaction_time: Micros,
    /// The only voter that has kept its disk, until the ensemble is complete again.
    survivor: Option<usize>,
    errands: Vec<Errand>,
    /// The number of writes that have been sent.
    writes: u64,
    /// The acknowledged writes that no step has given up, in the order of their replies.
    pub(crate) owed: Vec<u64>,
    /// The fewest voters that the operator has asked for since the ensemble was last complete.
    pub(crate) fewest_voters: usize,
    stream: Stream,
}

impl Site {
    pub(super) fn new(spec: &RunSpec) -> Option<Box<Self>> {
        let steps_left = spec.settings.operator_steps.filter(|_| spec.suits_operator(5))?;
        let mut stream = Stream::new(spec.seed, Purpose::Join, 2);
        let machine = Machine { deployment: None, is_stale: false, leaving: None, may_stop: false, waits: None };
        let (size, plan) = steps::beginning(&mut stream);
        let mut site = Self {
            machines: vec![machine; spec.servers()],
            size,
            has_external_size: stream.permille(400),
            unwritten_size: None,
            backups: Vec::new(),
            plan,
            steps_left,
            reaction_time: stream.between(2, 12) * spec.timing.tick_ms.unsigned_abs() * 1000,
            survivor: None,
            errands: Vec::new(),
            writes: 0,
            owed: Vec::new(),
            fewest_voters: size,
            stream,
        };
        let deployment = site.joining(size);
        site.machines[..size].iter_mut().for_each(|machine| machine.deployment = Some(deployment.clone()));
        Some(Box::new(site))
    }

    /// Returns the deployment of a server that is set up with `--join` for an ensemble of this size.
    const fn joining(&self, size: usize) -> Deployment {
        if self.has_external_size { Deployment::External } else { Deployment::List(size) }
    }

    pub(super) fn is_installed(&self, n: usize) -> bool {
        self.machines[n].deployment.is_some()
    }

    /// Applies the `zoo.cfg` of machine `n` to a server that starts on it. `all` lists every machine.
    pub(in crate::world) fn configure(&self, n: usize, all: &Ensemble, cfg: &mut PeerConfig) {
        cfg.features.lone_voter = true;
        match &self.machines[n].deployment {
            Some(Deployment::Lines(members)) => cfg.ensemble = Some(members.clone()),
            Some(Deployment::List(count)) => {
                setup::join(&Ensemble { members: all.members[..*count].to_vec(), version: 0 }, cfg);
                cfg.join.iter_mut().for_each(|join| join.size = SizeSource::Replicated { initial: *count as u32 });
            }
            Some(Deployment::External) | None => setup::join(all, cfg),
        }
    }

    pub(in crate::world) fn observe(&mut self, n: usize, event: &Event) {
        self.machines[n].may_stop |= matches!(event, Event::Join(JoinEvent::MayStop));
    }
}

pub(crate) fn voters(peer: &Peer) -> Vec<Sid> {
    peer.config().ensemble.iter().flat_map(|members| members.voters()).map(|voter| voter.sid).collect()
}

impl World<'_> {
    fn site(&self) -> &Site {
        self.operators.site.as_ref().expect("the run has an operator")
    }

    fn site_mut(&mut self) -> &mut Site {
        self.operators.site.as_mut().expect("the run has an operator")
    }

    /// Lets the operator look at the servers and act. It is called a few times per tick.
    pub(in crate::world) fn operate(&mut self) {
        let tick = self.ticks(1);
        let pause = self.site_mut().stream.between(tick / 8, tick / 2);
        self.queue.push(self.now + pause, SimEvent::Scale);
        self.run_errands();
        (0..self.nodes.len()).for_each(|n| self.tend(n));
        self.follow_advice();
        if self.incomplete().is_none() {
            let site = self.site_mut();
            (site.fewest_voters, site.survivor) = (site.size, None);
            self.take_step();
        }
    }

    /// Tells server `n` an external size, and retires it if it is above the size.
    fn tend(&mut self, n: usize) {
        let (node, site) = (&self.nodes[n], self.site());
        let Some(status) = node.server().filter(|_| !node.paused).and_then(Peer::join_status) else { return };
        let (size, incarnation) = (site.size, node.incarnation);
        // A server that advice has brought back stays until the others serve.
        let is_spare = n >= size && site.unwritten_size.is_none() && (0..size).all(|n| self.serves(n));
        let knows_size = status.desired_voters == Some(size as u32) || !self.serves(n);
        self.step(n, Input::Admin(AdminCommand::DesiredSize(Ok(size as u32))));
        let machine = &mut self.site_mut().machines[n];
        if machine.leaving == Some(incarnation) && machine.may_stop {
            self.journal.note_of(n, format_args!("the operator retires the server, and keeps its volume"));
            let deployment = self.site().machines[n].deployment.clone().filter(|_| n < size);
            self.deploy(n, deployment);
        } else if is_spare && knows_size && machine.leaving != Some(incarnation) {
            (machine.leaving, machine.may_stop) = (Some(incarnation), false);
            self.step(n, Input::Admin(AdminCommand::Leave));
        }
    }

    /// Stops the server on machine `n`, and starts it with `deployment`, if any.
    fn deploy(&mut self, n: usize, deployment: Option<Deployment>) {
        self.stop(n, Down::Kill);
        let machine = &mut self.site_mut().machines[n];
        (machine.deployment, machine.leaving, machine.waits) = (deployment, None, None);
        self.boot_after(n, 0);
    }

    /// Returns a server that keeps the ensemble from being what the operator wants, if there is one.
    pub(crate) fn incomplete(&self) -> Option<usize> {
        let site = self.site();
        let desired: Vec<Sid> = (1..=site.size as i64).map(Sid).collect();
        let is_ready = |n: usize| {
            let is_voter = |peer: &Peer| voters(peer) == desired && peer.advice().is_none();
            self.serves(n) && self.nodes[n].server().is_some_and(is_voter) && site.unwritten_size.is_none()
        };
        (0..self.nodes.len()).find(|n| if *n < site.size { !is_ready(*n) } else { site.is_installed(*n) })
    }

    /// Collects the replies, and sends a write to one server, and the size if that is due.
    fn run_errands(&mut self) {
        for mut errand in std::mem::take(&mut self.site_mut().errands) {
            match (self.poll_errand(&mut errand), errand.task.clone()) {
                (None, _) => self.site_mut().errands.push(errand),
                (Some(true), Task::Write { number, after }) => {
                    self.site_mut().owed.push(number);
                    self.show(&Moment::Acknowledged { n: errand.server, number, after });
                }
                (Some(true), Task::SetSize { size, .. }) => {
                    let site = self.site_mut();
                    site.unwritten_size.take_if(|unwritten| *unwritten == size);
                    site.backups.push(size);
                }
                (Some(_), _) => {}
            }
        }
        let is_idle = |n: &usize| self.serves(*n) && self.site().errands.iter().all(|errand| errand.server != *n);
        let idle: Vec<usize> = (0..self.nodes.len()).filter(is_idle).collect();
        let Some(n) = self.site_mut().stream.pick(&idle) else { return };
        let version = self.nodes[n].server().and_then(|peer| Some(peer.tree().node(SIZE_NODE)?.stat().version));
        let site = self.site_mut();
        let task = match site.unwritten_size {
            Some(size) => Task::SetSize { size, version },
            None if site.errands.is_empty() || site.stream.permille(300) => {
                site.writes += 1;
                Task::Write { number: site.writes, after: site.owed.len() }
            }
            None => return,
        };
        let errand = self.start_errand(n, task);
        self.site_mut().errands.push(errand);
    }
}
