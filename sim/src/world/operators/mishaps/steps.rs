//! Carries out the steps of a [plan](super::plan).

use quorate_core::config::Configuration;
use quorate_core::disk::{MEMBERS_FILE, stored_members, with_forced_members};
use quorate_core::event::{AdminCommand, Dir, DiskOp, FileName, Input, Resolution};
use quorate_core::lineage::Verdict;
use quorate_core::mutant::Mutants;
use quorate_core::peer::Peer;

use super::plan::{Deployment, Restart, Step, Volume};
use super::site::File;
use super::{MAIN, Mishap, volumes};
use crate::base::time::Micros;
use crate::check::fact::Origin;
use crate::check::observe::Down;
use crate::disk::SimDisk;
use crate::world::World;
use crate::world::network::Block;
use crate::world::operators::errand::write_path;

impl World<'_> {
    pub(super) fn take_fleet_step(&mut self, step: Step) {
        self.journal.note(Origin::World, format_args!("the operator takes the step {step:?}"));
        let errands = std::mem::take(&mut self.fleet_mut().errands);
        self.drop_errands(errands);
        self.fleet_mut().writes_at_step = self.fleet().writes;
        if !matches!(step, Step::Resize { .. } | Step::Switch(..)) {
            self.suspend_checks("an operator replaces volumes");
        }
        match step {
            Step::Install { site, deployment, size } => {
                self.set_up_site(site, deployment, size);
                (self.fleet_mut().installed_size, self.fleet_mut().was_resized) = (size, false);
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
            Step::BackUp => self.fleet_mut().backups = MAIN.map(|n| self.nodes[n].disk.copy()).collect(),
            Step::Reboot => {
                for n in self.fleet().sites[0].voters.clone() {
                    self.stop(n, Down::Kill);
                    self.boot_after(n, 0);
                }
            }
            Step::Stop(n) => {
                self.stop(n, Down::Kill);
                self.fleet_mut().stopped = Some(n);
            }
            Step::GrowOntoOldVolumes(size) => {
                let present = std::mem::replace(&mut self.fleet_mut().sites[0].voters, (0..size).collect());
                self.begin_mishap(0, (present.len()..size).map(|n| Restart::plain(n, Volume::Earlier)).collect(), 0);
                self.fleet_mut().sites[0].voters = present;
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
        self.fleet_mut().was_resized = true;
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
        let acknowledged = self.fleet().sites[site].writes.clone();
        let mut calm_ticks = ticks_at_one;
        for restart in &restarts {
            let Restart { machine: n, late_ticks, wrong_ticks, silent_ticks, .. } = *restart;
            let (volume, file) = (self.volume_for(site, restart), self.file_for(site, restart));
            self.retire(n);
            if let Volume::Unmounted(ticks) = restart.volume {
                let own = self.nodes[n].disk.copy();
                self.fleet_mut().unmounted.push((n, own, after(late_ticks + ticks)));
                calm_ticks = calm_ticks.max(late_ticks + ticks);
            }
            volume.into_iter().for_each(|volume| self.nodes[n].disk.restore(volume));
            self.fleet_mut().files[n] = Some(file);
            if wrong_ticks > 0 {
                self.misdirect_names(n, &restart.names);
                self.fleet_mut().wrong_names.push((n, after(late_ticks + wrong_ticks)));
            }
            self.boot_after(n, late_ticks * tick);
            calm_ticks = calm_ticks.max(late_ticks + wrong_ticks).max(silent_ticks);
        }
        self.cut_off_machines(&restarts);
        let unmounted = self.fleet().unmounted.iter().map(|(_, disk, _)| disk);
        let disks: Vec<&SimDisk> =
            self.fleet().sites[site].machines.clone().map(|n| &self.nodes[n].disk).chain(unmounted).collect();
        let is_stored = |write: &u64| disks.iter().any(|disk| volumes::mentions(disk, &write_path(*write)));
        let stored = acknowledged.iter().copied().rfind(is_stored);
        let fleet = self.fleet_mut();
        (fleet.size_one_until, fleet.stopped) = (after(ticks_at_one), None);
        let (calm_at, first_write, resolved) = (after(calm_ticks), fleet.writes + 1, None);
        let has_wrong_size = ticks_at_one > 0;
        fleet.mishap =
            Some(Mishap { site, restarts, calm_at, owed, acknowledged, stored, first_write, has_wrong_size, resolved });
    }

    /// Returns the volume that takes the place of a machine's own, if any.
    fn volume_for(&self, site: usize, restart: &Restart) -> Option<SimDisk> {
        let (n, fleet) = (restart.machine, self.fleet());
        let (own, empty) = (&self.nodes[n].disk, SimDisk::new(self.spec.disk.sector as usize));
        Some(match restart.volume {
            Volume::Own => return None,
            Volume::Empty | Volume::Unmounted(_) => empty,
            Volume::Earlier => fleet.earlier_volumes[n].copy(),
            Volume::Copied => {
                let voters = &fleet.sites[1 - site].voters;
                self.nodes[voters[(n - fleet.sites[site].machines.start) % voters.len()]].disk.copy()
            }
            Volume::Older => fleet.backups[n].copy(),
            Volume::OlderFiles => {
                let mut older = fleet.backups[n].copy();
                older.copy_own_files(own);
                older
            }
            Volume::CutShort { share, is_second_pass } => {
                volumes::cut_short(own, if is_second_pass { fleet.backups[n].copy() } else { empty }, share)
            }
            Volume::WithoutLog(index) => volumes::without_log(own.copy(), index),
        })
    }

    fn file_for(&self, site: usize, restart: &Restart) -> File {
        let (n, fleet) = (restart.machine, self.fleet());
        let (site, new) = (&fleet.sites[site], fleet.sites[site].file(fleet.are_files_writable));
        if restart.has_outdated_lines && site.deployment == Deployment::Reconfig && n < fleet.installed_size {
            return new.of_template(&site.lines(0..fleet.installed_size));
        }
        // The operator keeps server lines up to date, unless the server does.
        fleet.files[n].clone().filter(|file| file.deployment.joins() || fleet.are_files_writable).unwrap_or(new)
    }

    /// Parts the machines that are to be silent from the other servers. The operator still reaches all of them.
    fn cut_off_machines(&mut self, restarts: &[Restart]) {
        let is_silent = |host: usize| restarts.iter().any(|it| it.machine == host && it.silent_ticks > 0);
        let Some(ticks) = restarts.iter().map(|it| it.silent_ticks).max().filter(|ticks| *ticks > 0) else { return };
        let hosts = 0..self.nodes.len() + self.clients.len();
        let silent: Vec<bool> = hosts.clone().map(is_silent).collect();
        let others: Vec<bool> = hosts.map(|host| host < self.nodes.len() && !is_silent(host)).collect();
        self.net.blocks.push(Block { id: 0, from: silent.clone(), to: others.clone(), port: None });
        self.net.blocks.push(Block { id: 0, from: others, to: silent, port: None });
        self.fleet_mut().silent_until = Some(self.now + ticks * self.ticks(1));
    }

    /// Mounts the volumes that are due, and ends the silence.
    pub(super) fn end_accidents(&mut self) {
        let now = self.now;
        for (n, own, _) in self.fleet_mut().unmounted.extract_if(.., |(.., at)| *at <= now).collect::<Vec<_>>() {
            self.journal.note_of(n, format_args!("the operator mounts the server's own volume, and restarts it"));
            self.stop(n, Down::Kill);
            self.nodes[n].disk.restore(own);
            self.boot_after(n, 0);
        }
        if self.fleet_mut().silent_until.take_if(|until| *until <= now).is_some() {
            self.net.blocks.clear();
            self.retry_stalled();
        }
    }

    /// Runs `quorate members resolve` on the voter with the newest transaction, if no server of the site is ready.
    /// Returns whether it does.
    pub(super) fn accept_loss(&mut self) -> bool {
        let machines = self.fleet().sites[0].voters.clone();
        let candidates = machines.iter().filter_map(|n| Some((*n, self.nodes[*n].server()?)));
        let may_lead = |(_, peer): &(usize, &Peer)| {
            peer.config().ensemble.as_ref().is_none_or(|all| all.is_voter(peer.config().sid))
        };
        let newest = candidates.filter(may_lead).max_by_key(|(_, peer)| peer.history_status().claim.logged.zxid);
        let Some((n, kept)) = newest.filter(|_| !machines.iter().any(|n| self.is_ready(*n))) else { return false };
        let (server, history) = (kept.config().sid, kept.history_status());
        let is_lost = |peer: &Peer| {
            history.lineage.check(&peer.history_status().claim, None, Mutants::none()) == Verdict::Missing
        };
        for other in machines.into_iter().filter(|n| self.nodes[*n].server().is_some_and(is_lost)).collect::<Vec<_>>() {
            let resolution = Resolution::Follow { server, committed: history.claim.logged };
            self.step(other, Input::Admin(AdminCommand::Resolve(resolution)));
        }
        self.journal.note_of(n, format_args!("the operator runs members resolve, and keeps this history"));
        self.step(n, Input::Admin(AdminCommand::Resolve(Resolution::Keep)));
        let now = self.now;
        self.fleet_mut().mishap.iter_mut().for_each(|mishap| (mishap.resolved, mishap.calm_at) = (Some(n), now));
        true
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
