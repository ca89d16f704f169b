//! Runs in which an operator has two sites, and mixes up their volumes and names.
//!
//! The operator takes a step when both sites are as it wants them. After a mishap it only watches. If the servers do
//! not recover by themselves, the run ends, after one `quorate members resolve` if the mishap was an accident of volumes.

mod accidents;
pub(crate) mod plan;
mod site;
mod steps;
pub(crate) mod volumes;

use std::collections::VecDeque;
use std::ops::Range;

use quorate_core::config::{Configuration, PeerConfig};
use quorate_core::event::{AdminCommand, Event, Input, Port, Role};
use quorate_core::join::SIZE_NODE;

use super::errand::{Errand, Task, has_write};
use super::procedures::voters;
use crate::base::names::port_number;
use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::observe::Verdict;
use crate::disk::SimDisk;
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::queue::SimEvent;
use plan::{Deployment, Restart, Step, Volume};
use site::File;
pub(crate) use site::Site;

const MAIN: Range<usize> = 0..5;
const NEIGHBOUR: Range<usize> = 5..8;
/// The ticks after which a list that has not grown is taken to need a restart of server 1.
const STEP_TIMEOUT_TICKS: i64 = 25;
/// The least and the most ticks for which the operator watches once all servers run and all names are right.
const WATCH_TICKS: [i64; 2] = [15, 100];

/// A mishap that is going on.
#[derive(Debug)]
pub(crate) struct Mishap {
    pub(crate) site: usize,
    pub(crate) restarts: Vec<Restart>,
    /// From this time on, all servers run and all names are right.
    pub(crate) calm_at: Micros,
    /// A write that every server of the main site had before.
    pub(crate) owed: Option<u64>,
    /// The number of the first write since the volumes were copied.
    pub(crate) first_write: u64,
    /// The writes that the site has acknowledged before, and the last one that is still on one of its volumes.
    pub(crate) acknowledged: Vec<u64>,
    pub(crate) stored: Option<u64>,
    /// Whether an external size was too small at first.
    pub(crate) has_wrong_size: bool,
    /// The machine whose history the operator has kept, because the site waited.
    pub(crate) resolved: Option<usize>,
}

impl Mishap {
    pub(crate) fn has_own_volume(&self, n: usize) -> bool {
        self.volume(n) == Volume::Own
    }

    pub(crate) fn restart(&self, n: usize) -> Option<&Restart> {
        self.restarts.iter().find(|it| it.machine == n)
    }

    pub(crate) fn volume(&self, n: usize) -> Volume {
        self.restart(n).map_or(Volume::Own, |it| it.volume)
    }
}

/// The operator's machines, and what it has done with them.
#[derive(Debug)]
pub(crate) struct Fleet {
    pub(crate) sites: [Site; 2],
    /// The file of each machine whose server is meant to run.
    pub(crate) files: Vec<Option<File>>,
    are_files_writable: bool,
    steps: VecDeque<Step>,
    stepped_at: Micros,
    pub(crate) mishap: Option<Mishap>,
    /// The machines whose names are wrong, and until when.
    wrong_names: Vec<(usize, Micros)>,
    size_one_until: Micros,
    earlier_volumes: Vec<SimDisk>,
    backups: Vec<SimDisk>,
    /// The volumes that are not mounted, each with its machine and the time of its return.
    pub(crate) unmounted: Vec<(usize, SimDisk, Micros)>,
    silent_until: Option<Micros>,
    /// A voter of the main site that is down on purpose.
    stopped: Option<usize>,
    installed_size: usize,
    /// Whether the main site has changed its members, so that a copy may not know them yet.
    was_resized: bool,
    has_accidents: bool,
    /// The number of writes that had been sent at the last step.
    writes_at_step: u64,
    /// Whether the main site must not get a znode yet.
    is_trial: bool,
    errands: Vec<Errand>,
    /// The number of writes that have been sent, and the machine that has acknowledged each.
    writes: u64,
    pub(crate) acknowledged: Vec<(u64, usize)>,
    stream: Stream,
}

impl Fleet {
    pub(super) fn new(spec: &RunSpec) -> Option<Box<Self>> {
        let mishaps = spec.settings.operator_mishaps.filter(|_| spec.suits_operator(NEIGHBOUR.end))?;
        let mut stream = Stream::new(spec.seed, Purpose::Join, 4);
        let has_accidents = spec.settings.volume_accidents == Some(true);
        let plan = if has_accidents { accidents::draw(&mut stream, mishaps) } else { plan::draw(&mut stream, mishaps) };
        Some(Box::new(Self {
            sites: [MAIN, NEIGHBOUR].map(Site::new),
            files: vec![None; NEIGHBOUR.end],
            are_files_writable: stream.permille(600),
            steps: plan.steps,
            stepped_at: 0,
            mishap: None,
            wrong_names: Vec::new(),
            size_one_until: 0,
            earlier_volumes: Vec::new(),
            backups: Vec::new(),
            unmounted: Vec::new(),
            silent_until: None,
            stopped: None,
            installed_size: 0,
            was_resized: false,
            has_accidents,
            writes_at_step: 0,
            is_trial: plan.has_trial,
            errands: Vec::new(),
            writes: 0,
            acknowledged: Vec::new(),
            stream,
        }))
    }

    pub(super) fn is_installed(&self, n: usize) -> bool {
        self.files[n].is_some()
    }

    pub(crate) fn site_of(&self, n: usize) -> &Site {
        &self.sites[usize::from(NEIGHBOUR.contains(&n))]
    }

    pub(in crate::world) fn configure(&mut self, n: usize, cfg: &mut PeerConfig) {
        self.files[n].iter_mut().for_each(|file| file.configure(cfg));
    }

    pub(in crate::world) fn observe(&mut self, n: usize, event: &Event) {
        let me = self.site_of(n).sid(n);
        if let (Event::MembersInForce { version: 1.., text }, Some(file)) = (event, &mut self.files[n]) {
            Configuration::read(text.clone()).into_iter().for_each(|active| file.rewrite(me, active));
        }
    }

    /// Returns the servers that must recover from the mishap by themselves: those with their own volumes and lines, if
    /// they are a majority, and those on copies that have server lines for the same voters.
    pub(crate) fn due(&self, mishap: &Mishap) -> Vec<usize> {
        let site = &self.sites[mishap.site];
        if mishap.site == 1 {
            let has_same_voters = site.voters.len() == self.sites[0].voters.len() && !self.was_resized;
            return if has_same_voters && !site.deployment.joins() { site.voters.clone() } else { Vec::new() };
        }
        let is_own = |n: &usize| {
            let has_own_lines =
                site.deployment != Deployment::Reconfig || mishap.restart(*n).is_none_or(|it| !it.has_outdated_lines);
            has_own_lines && matches!(mishap.volume(*n), Volume::Own | Volume::Unmounted(_))
        };
        let own: Vec<usize> = site.voters.iter().copied().filter(is_own).collect();
        // Beside another ensemble's volume, a minority of a list that was not shortened may itself be on old volumes.
        let has_foreign_volume = mishap.restarts.iter().any(|it| matches!(it.volume, Volume::Earlier | Volume::Copied));
        let file = own.first().and_then(|n| self.files[*n].as_ref()).filter(|file| file.deployment == Deployment::List);
        let listed = file.filter(|_| has_foreign_volume).map_or(0, |file| file.lines.members.len());
        if 2 * own.len() > site.voters.len().max(listed) { own } else { Vec::new() }
    }
}

impl World<'_> {
    fn fleet(&self) -> &Fleet {
        self.operators.fleet.as_ref().expect("the run has a fleet")
    }

    fn fleet_mut(&mut self) -> &mut Fleet {
        self.operators.fleet.as_mut().expect("the run has a fleet")
    }

    /// Returns whether server `n` passes the readiness probe. With `--join`, only a voter does.
    pub(crate) fn is_ready(&self, n: usize) -> bool {
        let counts =
            |peer: &quorate_core::Peer| peer.config().join.is_none() || voters(peer).contains(&peer.config().sid);
        self.serves(n) && self.nodes[n].server().is_some_and(counts)
    }

    /// Returns whether the server `n` is ready, and has the voters that its site is to have.
    fn is_as_desired(&self, n: usize) -> bool {
        let site = self.fleet().site_of(n);
        let desired: Vec<_> = site.voters.iter().map(|n| site.sid(*n)).collect();
        self.is_ready(n)
            && self.nodes[n]
                .server()
                .is_some_and(|peer| site.deployment == Deployment::Standalone || voters(peer) == desired)
    }

    /// Returns the voters of the main site that are meant to run.
    fn running_voters(&self) -> impl Iterator<Item = usize> {
        self.fleet().sites[0].voters.iter().copied().filter(|n| self.fleet().stopped != Some(*n))
    }

    fn is_everywhere(&self, write: u64) -> bool {
        self.running_voters().all(|n| self.nodes[n].server().is_some_and(|peer| has_write(peer, write)))
    }

    /// Returns whether the main site is one ensemble of the desired voters, and has had time for a write.
    pub(crate) fn is_main_site_complete(&self) -> bool {
        let Fleet { sites: [main, _], is_trial, has_accidents, writes_at_step, .. } = self.fleet();
        let is_done = |write: &u64| self.is_everywhere(*write) && (!has_accidents || write > writes_at_step);
        let has_write = *is_trial || main.voters.is_empty() || main.writes.last().is_some_and(is_done);
        has_write && self.running_voters().all(|n| self.is_as_desired(n))
    }

    /// Lets the operator look at the servers and act. It is called a few times per tick.
    pub(in crate::world) fn run_fleet(&mut self) {
        let (now, tick) = (self.now, self.ticks(1));
        let fleet = self.fleet_mut();
        let pause = fleet.stream.between(tick / 4, tick / 2);
        let healed: Vec<_> = fleet.wrong_names.extract_if(.., |(_, until)| *until <= now).collect();
        healed.into_iter().for_each(|(n, _)| self.heal_name_service(n));
        self.queue.push(now + pause, SimEvent::Scale);
        self.end_accidents();
        self.tell_sizes();
        self.run_fleet_errands();
        if let Some(mishap) = &self.fleet().mishap {
            let has_recovered = self.is_main_site_complete() || !self.fleet().due(mishap).is_empty();
            let is_back = has_recovered && self.fleet().due(mishap).into_iter().all(|n| self.is_ready(n));
            let is_last = now > mishap.calm_at + self.ticks(WATCH_TICKS[usize::from(!is_back)]);
            let may_resolve = self.fleet().has_accidents && mishap.resolved.is_none();
            self.show(&Moment::Surveyed { is_last });
            if is_last && !(may_resolve && self.accept_loss()) {
                self.end_mishap();
            }
        } else if self.is_main_site_complete() && now >= self.fleet().stepped_at + tick {
            self.take_next_step();
        } else if now > self.fleet().stepped_at + self.ticks(WATCH_TICKS[1]) {
            self.show(&Moment::Surveyed { is_last: true });
            self.over.get_or_insert(Verdict::Pass);
        } else if now > self.fleet().stepped_at + self.ticks(STEP_TIMEOUT_TICKS) {
            self.extend_list_of_founder();
        }
    }

    fn take_next_step(&mut self) {
        let fleet = self.fleet();
        let spare: Vec<usize> = MAIN.filter(|n| !fleet.sites[0].voters.contains(n)).collect();
        let is_neighbour_due = !fleet.has_accidents
            && fleet.steps.front().is_some_and(|step| matches!(step, Step::Install { site: 0, .. }));
        if is_neighbour_due
            && !fleet.sites[1].voters.iter().all(|n| self.is_ready(*n) && !fleet.sites[1].writes.is_empty())
        {
            return;
        }
        // A server that cannot write its file knows of a removal only when its log's watermark has passed that.
        let waits = !fleet.are_files_writable && spare.iter().any(|n| fleet.is_installed(*n));
        spare.into_iter().for_each(|n| self.retire(n));
        self.fleet_mut().stepped_at = self.now + if waits { self.ticks(WATCH_TICKS[0]) } else { 0 };
        if waits {
            return;
        }
        match self.fleet_mut().steps.pop_front() {
            Some(step) => self.take_fleet_step(step),
            // The checks of a run's end compare all machines, as one ensemble.
            None => self.over = Some(Verdict::Pass),
        }
    }

    /// Goes on only if the mishap has left the main site its own data on every server.
    fn end_mishap(&mut self) {
        let mishap = self.fleet_mut().mishap.take().filter(|mishap| mishap.resolved.is_none());
        let is_whole = |mishap: &Mishap| {
            !self.fleet().has_accidents || mishap.acknowledged.iter().all(|it| self.is_everywhere(*it))
        };
        let owed = mishap.filter(is_whole).and_then(|mishap| mishap.owed);
        // Empty servers may have acknowledged writes in an ensemble of their own.
        let writes = self.fleet().sites[0].writes.iter().copied().filter(|it| self.is_everywhere(*it)).collect();
        (self.fleet_mut().sites[0].writes, self.fleet_mut().stepped_at) = (writes, self.now);
        if !owed.is_some_and(|write| self.is_everywhere(write))
            || !self.fleet().sites[0].voters.iter().all(|n| self.is_as_desired(*n))
        {
            self.over.get_or_insert(Verdict::Pass);
        }
    }

    /// Restarts server 1 with the whole list, without which a leader may refuse to grow.
    fn extend_list_of_founder(&mut self) {
        let fleet = self.fleet();
        let is_short = |file: &File| file.lines.members.len() < fleet.sites[0].voters.len();
        if fleet.files[0].as_ref().is_some_and(|file| file.deployment == Deployment::List && is_short(file)) {
            self.start_with_new_file(0);
        }
    }

    fn tell_sizes(&mut self) {
        for n in 0..self.nodes.len() {
            let fleet = self.fleet();
            let is_one = MAIN.contains(&n) && self.now < fleet.size_one_until;
            let size = if is_one { 1 } else { fleet.site_of(n).voters.len() as u32 };
            if fleet.files[n].as_ref().is_some_and(|file| file.deployment == Deployment::External) {
                self.step(n, Input::Admin(AdminCommand::DesiredSize(Ok(size))));
            }
        }
    }

    /// Collects the replies, and sends a request to one ready server.
    fn run_fleet_errands(&mut self) {
        for mut errand in std::mem::take(&mut self.fleet_mut().errands) {
            match (self.poll_errand(&mut errand), &errand.task) {
                (None, _) => self.fleet_mut().errands.push(errand),
                (Some(true), Task::Write { number, .. }) => {
                    let fleet = self.fleet_mut();
                    fleet.sites[usize::from(NEIGHBOUR.contains(&errand.server))].writes.push(*number);
                    fleet.acknowledged.push((*number, errand.server));
                }
                (Some(_), _) => {}
            }
        }
        let is_idle = |n: &usize| self.is_ready(*n) && self.fleet().errands.iter().all(|errand| errand.server != *n);
        let idle: Vec<usize> = (0..self.nodes.len()).filter(is_idle).collect();
        let Some(n) = self.fleet_mut().stream.pick(&idle) else { return };
        let (change, fleet) = (self.change_of_members(n), self.fleet_mut());
        let task = change.or_else(|| {
            fleet.writes += 1;
            (!fleet.is_trial && fleet.stream.permille(500)).then_some(Task::Write { number: fleet.writes, after: 0 })
        });
        if let Some(task) = task {
            let errand = self.start_errand(n, task);
            self.fleet_mut().errands.push(errand);
        }
    }

    /// Returns the request to the leader `n` that brings its site to the desired voters, if one is due.
    fn change_of_members(&self, n: usize) -> Option<Task> {
        let fleet = self.fleet();
        let peer = self.nodes[n].server().filter(|peer| peer.role() == Role::Leading && fleet.mishap.is_none())?;
        let (site, stored) = (fleet.site_of(n), peer.tree().node(SIZE_NODE));
        let set_size = Task::SetSize { size: site.voters.len(), version: stored.map(|node| node.stat().version) };
        let is_size_right = stored.map(|node| node.data() == Some(site.voters.len().to_string().as_bytes()));
        match (site.deployment, is_size_right) {
            (_, Some(false)) => Some(set_size),
            _ if self.is_as_desired(n) => None,
            (Deployment::Lines | Deployment::Standalone | Deployment::External, _) | (Deployment::List, Some(true)) => {
                None
            }
            (Deployment::List, None) if site.is_resized_by_size => Some(set_size),
            // As `members add` does, wait until the new servers are in sync.
            _ if !site.voters.iter().all(|n| self.serves(*n)) => None,
            (Deployment::List | Deployment::Reconfig, _) => {
                let text = site.lines(site.voters.iter().copied()).text();
                let lines = text.lines().filter(|line| line.starts_with("server."));
                let lines = lines.map(|line| format!("{line};{}\n", port_number(Port::Client))).collect();
                Some(Task::Reconfigure { lines, version: peer.config().ensemble.as_ref()?.version })
            }
        }
    }
}
