//! What an operator of two sites does. Deployments, sizes, volumes, names and starts are drawn independently.

use std::collections::VecDeque;

use super::{MAIN, NEIGHBOUR};
use crate::base::rng::Stream;

/// The longest time for which a name is wrong or a start is late.
pub(super) const MAX_DELAY_TICKS: u64 = 20;

/// What `zoo.cfg` says about the members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Deployment {
    Lines,
    /// Server lines with `reconfigEnabled`.
    Reconfig,
    /// `--join` with a list, whose length is the initial size.
    List,
    /// `--join` with a size from outside.
    External,
    Standalone,
}

pub(super) const DEPLOYMENTS: [Deployment; 4] =
    [Deployment::Lines, Deployment::Reconfig, Deployment::List, Deployment::External];

impl Deployment {
    pub(crate) const fn joins(self) -> bool {
        matches!(self, Self::List | Self::External)
    }

    pub(crate) const fn is_fixed(self) -> bool {
        matches!(self, Self::Lines | Self::Standalone)
    }
}

/// The volume with which a server starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Volume {
    Own,
    Empty,
    /// That of an earlier installation on the same machines, which had shrunk.
    Earlier,
    /// A copy from a running server of the other site.
    Copied,
    /// Its own, as it was at an earlier step.
    Older,
    /// Its own, with the `version-2` of an earlier step.
    OlderFiles,
    /// A copy of its own that has ended after a share of the files, per thousand. It may overwrite an older one.
    CutShort {
        share: u64,
        is_second_pass: bool,
    },
    /// Its own, without one of the older logs.
    WithoutLog(usize),
    /// An empty one, until its own is mounted after this many ticks.
    Unmounted(u64),
}

impl Volume {
    pub(crate) const fn is_empty(self) -> bool {
        matches!(self, Self::Empty | Self::Unmounted(_))
    }

    /// Returns whether the volume is whole, and has another history or less of it.
    pub(crate) const fn is_set_back(self) -> bool {
        matches!(self, Self::Earlier | Self::Copied | Self::Older)
    }
}

/// What happens to one machine in a mishap.
#[derive(Clone, Debug)]
pub(crate) struct Restart {
    pub(crate) machine: usize,
    pub(crate) volume: Volume,
    pub(super) late_ticks: u64,
    /// The machine to which each name leads at first, if any.
    pub(crate) names: Vec<Option<usize>>,
    pub(super) wrong_ticks: u64,
    /// The ticks after the start for which only the machines that are cut off too can be reached.
    pub(crate) silent_ticks: u64,
    /// Whether the server lines come from the template of the installation, which spells the hosts differently.
    pub(crate) has_outdated_lines: bool,
}

impl Restart {
    pub(super) const fn plain(machine: usize, volume: Volume) -> Self {
        let (late_ticks, wrong_ticks, silent_ticks) = (0, 0, 0);
        Self { machine, volume, late_ticks, names: Vec::new(), wrong_ticks, silent_ticks, has_outdated_lines: false }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// The site starts again, with empty volumes.
    Install { site: usize, deployment: Deployment, size: usize },
    /// The main site gets these voters, by its size or else by a reconfiguration.
    Resize { voters: Vec<usize>, by_size: bool },
    /// The main site is removed, and its volumes are kept.
    Uninstall,
    /// This server of the main site restarts with another deployment.
    Switch(usize, Deployment),
    /// Servers of the main site restart. For the first ticks, an external size is 1.
    Mishap { restarts: Vec<Restart>, ticks_at_one: u64 },
    /// The neighbour starts again, on copies of the main site's volumes.
    Copy { deployment: Deployment, restarts: Vec<Restart> },
    /// The operator copies the volumes of the main site while it runs.
    BackUp,
    /// All servers of the main site restart, which begins a new epoch and a new log.
    Reboot,
    /// This server of the main site stays down until the next mishap, and misses writes.
    Stop(usize),
    /// The main site is to grow to this size, onto machines that still have the volumes of an earlier installation.
    GrowOntoOldVolumes(usize),
}

/// The steps of a run.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) steps: VecDeque<Step>,
    /// Whether the earlier installation is a trial of 0.2.0, which has no znode and therefore no identity.
    pub(super) has_trial: bool,
}

pub(super) fn one_of<T: Copy>(s: &mut Stream, values: &[T]) -> T {
    values[s.index(values.len())]
}

pub(super) fn draw(s: &mut Stream, mishaps: i64) -> Plan {
    let (mut steps, has_past, has_trial) = (VecDeque::new(), s.permille(500), s.permille(300));
    if has_past {
        let deployment = if has_trial { Deployment::External } else { one_of(s, &DEPLOYMENTS[1..]) };
        let (size, left) = one_of(s, &[(3, 1), (5, 1), (5, 1), (5, 3)]);
        let first = if deployment.joins() { 0 } else { s.index(size - left + 1) };
        steps.push_back(Step::Install { site: 0, deployment, size });
        steps.push_back(Step::Resize { voters: (first..first + left).collect(), by_size: true });
        steps.push_back(Step::Uninstall);
    }
    let (mut deployment, mut size) = (one_of(s, &DEPLOYMENTS), one_of(s, &[1, 3, 3, 3, 5]));
    let (neighbours, mut is_neighbour_kin) = (one_of(s, &[1, 3]), false);
    steps.push_back(Step::Install { site: 1, deployment: one_of(s, &DEPLOYMENTS), size: neighbours });
    steps.push_back(Step::Install { site: 0, deployment, size });
    for _ in 0..mishaps {
        if deployment != Deployment::Lines && s.permille(150) {
            deployment = one_of(s, &DEPLOYMENTS[1..]);
            steps.extend((0..size).map(|n| Step::Switch(n, deployment)));
        }
        if deployment != Deployment::Lines && s.permille(if size == 1 { 800 } else { 300 }) {
            size = one_of(s, &[1, 3, 3, 3, 5, 5]);
            steps.push_back(Step::Resize { voters: (0..size).collect(), by_size: s.permille(500) });
        }
        if s.permille(150) {
            let copies = NEIGHBOUR.take(size).map(|n| restart(s, n, Volume::Copied, &[])).collect();
            steps.push_back(Step::Copy { deployment: one_of(s, &DEPLOYMENTS), restarts: copies });
            is_neighbour_kin = true;
            continue;
        }
        // Two serving copies have one identity, so nothing could tell their names or volumes apart.
        let others: Vec<usize> = NEIGHBOUR.take(if is_neighbour_kin { 0 } else { neighbours }).collect();
        let mut volumes = vec![Volume::Own, Volume::Own, Volume::Own, Volume::Own, Volume::Empty, Volume::Empty];
        volumes.extend([Volume::Earlier; 3].into_iter().filter(|_| has_past));
        volumes.extend(others.first().map(|_| Volume::Copied));
        let (is_through_zero, first) = (s.permille(400), s.index(size));
        let machines: Vec<usize> = (0..size).filter(|n| is_through_zero || *n == first || s.permille(200)).collect();
        let mut restarts = Vec::new();
        for n in machines {
            let (volume, others) = (one_of(s, &volumes), if s.permille(500) { &others[..] } else { &[] });
            restarts.push(restart(s, n, volume, others));
        }
        let ticks_at_one = if is_through_zero && s.permille(500) { s.between(1, MAX_DELAY_TICKS) } else { 0 };
        restarts.iter_mut().skip(1).for_each(|restart| restart.late_ticks += ticks_at_one);
        steps.push_back(Step::Mishap { restarts, ticks_at_one });
    }
    Plan { steps, has_trial: has_past && has_trial }
}

/// Draws the start and the names of machine `n`. A wrong name is unknown, or leads to one of the `others`.
fn restart(s: &mut Stream, n: usize, volume: Volume, others: &[usize]) -> Restart {
    let [late_ticks, wrong_ticks] = [(); 2].map(|()| if s.permille(500) { s.between(1, MAX_DELAY_TICKS) } else { 0 });
    let is_right = |s: &mut Stream, name| wrong_ticks == 0 || name == n || s.permille(400);
    let names = MAIN.chain(NEIGHBOUR).map(|name| match is_right(s, name) {
        true => Some(name),
        false => s.pick(others).filter(|_| s.permille(600)),
    });
    Restart { late_ticks, names: names.collect(), wrong_ticks, ..Restart::plain(n, volume) }
}
