//! The operator's steps: the procedures of docs/membership.md, and the accidents that call for them.

use quorate_core::config::{Configuration, Ensemble};
use quorate_core::disk::{MEMBERS_FILE, with_forced_members};
use quorate_core::event::{Dir, FileName};
use quorate_core::ids::Zxid;
use quorate_core::join::SIZE_NODE;
use quorate_core::join::is_restored;
use quorate_core::lineage::FORCED_EPOCH_GAP;

use super::Deployment;
use crate::base::rng::Stream;
use crate::check::case::Case;
use crate::check::fact::Origin;
use crate::spec::{Fault, setup};
use crate::world::World;
use crate::world::operators::errand::has_write;

const SIZES: [usize; 6] = [1, 1, 2, 3, 3, 5];
/// The operator who removes an installation remembers this many volumes. The others are then too few for a quorum.
const REMEMBERED_VOLUMES: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Resize(usize),
    /// This many disks are replaced at once.
    LoseDisks(usize),
    /// An online restore of the whole tree.
    Restore,
    /// All machines but one are lost, and replaced after `quorate members force`.
    Force,
    /// The installation is removed with its first volumes, and a new one of this size takes its names.
    Reinstall(usize),
    /// A rolling restart leaves `--join` for server lines, or adopts it.
    Switch,
    /// This server is restarted with the other deployment.
    SwitchServer(usize),
}

fn draw(stream: &mut Stream) -> Step {
    let size = SIZES[stream.index(SIZES.len())];
    match stream.below(16) {
        0..6 => Step::Resize(size),
        6..9 => Step::LoseDisks(1),
        9 => Step::LoseDisks(2),
        10..13 => Step::Restore,
        13 => Step::Force,
        14 => Step::Reinstall(size),
        _ => Step::Switch,
    }
}

/// Returns the first size, and the first steps in reverse order. The machines often have a past: volumes with the
/// configuration of an ensemble that had shrunk, in which fewer servers are a quorum than in the new one.
pub(super) fn beginning(stream: &mut Stream) -> (usize, Vec<Step>) {
    let [one, other] = [(); 2].map(|()| SIZES[stream.index(SIZES.len())]);
    if stream.permille(400) {
        let (earlier, size) = (one.min(other), one.max(other).min(REMEMBERED_VOLUMES));
        (5, vec![Step::Resize(5), Step::Reinstall(size), Step::Resize(earlier)])
    } else {
        (one, Vec::new())
    }
}

impl World<'_> {
    /// Takes the next step, if one is due. The ensemble is complete.
    pub(super) fn take_step(&mut self) {
        let (is_over, site) = (self.faults.over, self.site_mut());
        // Each state of the ensemble gets a write.
        if is_over || site.owed.is_empty() || site.stream.permille(600) {
            return;
        }
        let Some(step) = site.plan.pop().or_else(|| (site.steps_left > 0).then(|| draw(&mut site.stream))) else {
            return;
        };
        let (size, has_lines) = (site.size, matches!(site.machines[0].deployment, Some(Deployment::Lines(_))));
        let applies = match step {
            Step::Resize(to) => !has_lines && to != size,
            Step::LoseDisks(count) => {
                if has_lines {
                    count == 1 && size > 2
                } else {
                    count < size
                }
            }
            Step::Restore => !has_lines && !site.backups.is_empty(),
            Step::Force => !has_lines && size > 1,
            Step::Reinstall(_) | Step::Switch | Step::SwitchServer(_) => true,
        };
        if !applies {
            return;
        }
        site.steps_left -= i64::from(!matches!(step, Step::SwitchServer(_)));
        self.journal.note(Origin::World, format_args!("the operator takes the step {step:?}"));
        match step {
            Step::Resize(to) => self.resize(to),
            Step::LoseDisks(count) => self.replace_disks(count),
            Step::Restore => self.restore_online(),
            Step::Force => self.continue_from_survivor(),
            Step::Reinstall(to) => self.reinstall(to),
            Step::Switch => self.site_mut().plan.extend((0..size).map(Step::SwitchServer)),
            Step::SwitchServer(n) => self.switch_deployment(n),
        }
    }

    /// Starts the new servers with a list that includes them, and sets the size. The others keep their lists.
    fn resize(&mut self, to: usize) {
        let site = self.site_mut();
        let (from, deployment) = (std::mem::replace(&mut site.size, to), site.joining(to));
        site.fewest_voters = site.fewest_voters.min(to);
        site.unwritten_size = (!site.has_external_size).then_some(to);
        (from..to).for_each(|n| self.deploy(n, Some(deployment.clone())));
    }

    fn empty_volume(&mut self, n: usize) {
        self.apply_storage_fault(0, n, Fault::Wipe);
        self.site_mut().machines[n].is_stale = false;
        self.boot_after(n, 0);
    }

    /// Gives up the writes that server `n` lacks.
    fn keep_only_writes_of(&mut self, n: usize) {
        self.suspend_checks("an operator continues without a quorum's disks");
        let errands = std::mem::take(&mut self.site_mut().errands);
        self.drop_errands(errands);
        let (Some(site), Some(peer)) = (&mut self.operators.site, self.nodes[n].server()) else { return };
        site.owed.retain(|number| has_write(peer, *number));
    }

    fn replace_disks(&mut self, count: usize) {
        let site = self.site_mut();
        let mut order: Vec<usize> = (0..site.size).collect();
        if site.stream.permille(500) {
            site.stream.shuffle(&mut order);
        }
        // A quorum may have acknowledged a write without the servers that remain.
        if count > (order.len() - 1) / 2 {
            self.keep_only_writes_of(order[count]);
            self.site_mut().survivor = (2 * count > order.len()).then_some(order[count]);
        }
        order[..count].iter().for_each(|n| self.empty_volume(*n));
    }

    /// Restores an earlier backup. Only what it says about the members matters here.
    fn restore_online(&mut self) {
        let is_included = is_restored(SIZE_NODE, setup::mutants(self.spec));
        let site = self.site_mut();
        let earlier = site.stream.pick(&site.backups);
        site.unwritten_size = earlier.filter(|_| is_included);
        let is_other_size = earlier != Some(site.size);
        self.triggers.reach_if(Case::RestoreOfOtherSize, is_other_size);
    }

    fn continue_from_survivor(&mut self) {
        let site = self.site_mut();
        let (size, survivor) = (site.size, site.stream.index(site.size.min(REMEMBERED_VOLUMES)));
        (site.fewest_voters, site.unwritten_size) = (1, (!site.has_external_size).then_some(size));
        self.keep_only_writes_of(survivor);
        let epoch = self.nodes[survivor].server().map_or(0, quorate_core::Peer::epoch) + FORCED_EPOCH_GAP;
        let own = Ensemble { members: vec![self.ensemble.members[survivor].clone()], version: Zxid::new(epoch, 0).0 };
        (0..size).filter(|n| *n != survivor).for_each(|n| self.empty_volume(n));
        self.deploy(survivor, self.site().machines[survivor].deployment.clone());
        let (disk, members) = (&mut self.nodes[survivor].disk, FileName::new(Dir::Side, MEMBERS_FILE));
        disk.install(&members, &with_forced_members(disk.bytes(&members).unwrap_or_default(), &own));
        disk.install(&FileName::new(Dir::Data, "acceptedEpoch"), epoch.to_string().as_bytes());
    }

    fn reinstall(&mut self, size: usize) {
        self.suspend_checks("an operator installs the servers again");
        let errands = std::mem::take(&mut self.site_mut().errands);
        self.drop_errands(errands);
        let site = self.site_mut();
        (site.size, site.fewest_voters) = (size, size);
        site.owed.clear();
        site.backups.clear();
        let deployment = site.joining(size);
        for n in 0..self.nodes.len() {
            self.deploy(n, (n < size).then(|| deployment.clone()));
            self.site_mut().machines[n].is_stale = true;
            if n < size.max(REMEMBERED_VOLUMES) {
                self.empty_volume(n);
            }
        }
    }

    fn switch_deployment(&mut self, n: usize) {
        let site = self.site();
        let lines = Ensemble { members: self.ensemble.members[..site.size].to_vec(), version: 0 };
        let next = match site.machines[n].deployment {
            Some(Deployment::Lines(_)) => site.joining(site.size),
            _ => Deployment::Lines(Configuration::new(lines)),
        };
        self.deploy(n, Some(next));
    }
}
