//! Carries out the steps of a [plan](super::plan).

use quorate_core::config::Configuration;
use quorate_core::disk::{MEMBERS_FILE, stored_members, with_forced_members};
use quorate_core::event::{Dir, DiskOp, FileName};

use super::plan::{Deployment, Restart, Step, Volume};
use super::{MAIN, Mishap};
use crate::base::time::Micros;
use crate::check::fact::Origin;
use crate::check::observe::Down;
use crate::disk::SimDisk;
use crate::world::World;

impl World<'_> {
    pub(super) fn take_fleet_step(&mut self, step: Step) {
        self.journal.note(Origin::World, format_args!("the operator takes the step {step:?}"));
        let errands = std::mem::take(&mut self.fleet_mut().errands);
        self.drop_errands(errands);
        if !matches!(step, Step::Resize { .. } | Step::Switch(..)) {
            self.suspend_checks("an operator replaces volumes");
        }
        match step {
            Step::Install { site, deployment, size } => {
                self.set_up_site(site, deployment, size);
                self.fleet().sites[site].voters.clone().into_iter().for_each(|n| self.start_with_new_file(n));
            }
            Step::Resize { voters, by_size } => self.resize_main_site(voters, by_size),
            Step::Uninstall => self.keep_volumes(),
            Step::Switch(n, deployment) => {
                self.fleet_mut().sites[0].deployment = deployment;
                self.start_with_new_file(n);
            }
            Step::Mishap { restarts, ticks_at_one } => self.begin_mishap(0, restarts, ticks_at_one),
            Step::Copy { deployment, restarts } => {
                self.set_up_site(1, deployment, restarts.len());
                self.begin_mishap(1, restarts, 0);
            }
        }
    }

    /// Stops the servers of a site, and empties their volumes.
    fn set_up_site(&mut self, site: usize, deployment: Deployment, size: usize) {
        let site = &mut self.fleet_mut().sites[site];
        let machines = site.machines.clone();
        (site.deployment, site.voters) = (deployment, machines.clone().take(size).collect());
        site.writes.clear();
        for n in machines.clone() {
            self.retire(n);
            self.nodes[n].identity = n - machines.start;
            self.nodes[n].disk.wipe();
        }
    }

    pub(super) fn retire(&mut self, n: usize) {
        self.stop(n, Down::Kill);
        self.fleet_mut().files[n] = None;
    }

    pub(super) fn start_with_new_file(&mut self, n: usize) {
        self.retire(n);
        let fleet = self.fleet_mut();
        fleet.files[n] = Some(fleet.site_of(n).file(fleet.are_files_writable));
        self.boot_after(n, 0);
    }

    /// Starts the new servers. With server lines, each lists the present voters and itself.
    fn resize_main_site(&mut self, voters: Vec<usize>, by_size: bool) {
        let site = &mut self.fleet_mut().sites[0];
        let present = std::mem::replace(&mut site.voters, voters.clone());
        site.is_resized_by_size = by_size;
        for n in voters.into_iter().filter(|n| !present.contains(n)) {
            self.start_with_new_file(n);
            let fleet = self.fleet_mut();
            if let Some(file) = fleet.files[n].as_mut().filter(|file| !file.deployment.joins()) {
                file.lines = Configuration::new(fleet.sites[0].lines(present.iter().copied().chain([n])));
            }
        }
    }

    fn keep_volumes(&mut self) {
        for n in MAIN {
            self.retire(n);
            let mut volume = self.nodes[n].disk.copy();
            if self.fleet().is_trial {
                forget_identity(&mut volume);
            }
            self.fleet_mut().earlier_volumes.push(volume);
        }
        let fleet = self.fleet_mut();
        fleet.sites[0].voters.clear();
        fleet.is_trial = false;
    }

    fn begin_mishap(&mut self, site: usize, restarts: Vec<Restart>, ticks_at_one: u64) {
        let (now, tick) = (self.now, self.ticks(1));
        let after = |ticks: u64| -> Micros { now + ticks * tick };
        // A write that is on every server survives whichever of them lose their volumes.
        let owed = self.fleet().sites[0].writes.iter().copied().rfind(|write| self.is_everywhere(*write));
        for Restart { machine: n, volume, late_ticks, names, wrong_ticks } in &restarts {
            let (n, fleet) = (*n, self.fleet());
            let (own, other) = (&fleet.sites[site], &fleet.sites[1 - site]);
            let volume = match volume {
                Volume::Own => None,
                Volume::Empty => Some(SimDisk::new(self.spec.disk.sector as usize)),
                Volume::Earlier => Some(fleet.earlier_volumes[n].copy()),
                Volume::Copied => {
                    Some(self.nodes[other.voters[(n - own.machines.start) % other.voters.len()]].disk.copy())
                }
            };
            // The operator keeps server lines up to date, unless the server does.
            let is_kept = |deployment: Deployment| deployment.joins() || fleet.are_files_writable;
            let file = fleet.files[n].clone().filter(|file| is_kept(file.deployment));
            let file = file.unwrap_or_else(|| own.file(fleet.are_files_writable));
            self.retire(n);
            volume.into_iter().for_each(|volume| self.nodes[n].disk.restore(volume));
            self.fleet_mut().files[n] = Some(file);
            if *wrong_ticks > 0 {
                self.misdirect_names(n, names);
                self.fleet_mut().wrong_names.push((n, after(late_ticks + wrong_ticks)));
            }
            self.boot_after(n, late_ticks * tick);
        }
        let calm_at =
            after(restarts.iter().map(|it| it.late_ticks + it.wrong_ticks).max().unwrap_or(0).max(ticks_at_one));
        let fleet = self.fleet_mut();
        fleet.size_one_until = after(ticks_at_one);
        fleet.mishap = Some(Mishap { site, restarts, calm_at, owed, first_write: fleet.writes + 1 });
    }
}

/// Makes a volume one of 0.2.0, which knew an ensemble only by its first znode.
fn forget_identity(volume: &mut SimDisk) {
    let file = FileName::new(Dir::Side, MEMBERS_FILE);
    if let Some(members) = volume.bytes(&file).and_then(stored_members) {
        volume.install(&file, &with_forced_members(&[], &members));
    }
    _ = volume.execute(&DiskOp::Unlink(FileName::new(Dir::Side, "lineage-provenance")));
}
