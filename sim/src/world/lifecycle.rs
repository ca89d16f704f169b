//! Starts and stops the processes on the simulated machines.

use quorate_core::config::PeerConfig;
use quorate_core::event::{AdminCommand, Input, Port, Role};
use quorate_core::ids::Millis;
use quorate_core::peer::Peer;

use super::World;
use super::hook::Moment;
use crate::base::time::Micros;
use crate::check::fact::{Kind, Origin};
use crate::check::observe::{Down, Obs};
use crate::spec::setup;
use crate::world::process::Process;
use crate::world::queue::SimEvent;

/// The delay in µs before a server that exited by itself is restarted.
const RESTART_DELAY_US: Micros = 500_000;

impl World<'_> {
    /// Returns the time for which server `n` may hold connections, if it has the feature.
    pub(crate) fn hold_ms(&self, n: usize) -> Option<Millis> {
        let hold = self.spec.limits.failover_hold_ms;
        (hold > 0 && !self.mixed.zookeepers.contains(&n)).then_some(hold)
    }

    /// Returns whether server `n` serves reads and writes.
    pub(crate) fn serves(&self, n: usize) -> bool {
        self.nodes[n].server().is_some_and(|peer| peer.serving() && peer.role() != Role::ReadOnly)
    }

    /// Starts a server's process.
    pub(crate) fn boot(&mut self, n: usize, incarnation: u32) {
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation || node.is_up() || !node.booting {
            return;
        }
        node.booting = false;
        if !self.is_installed(n) {
            return;
        }
        let node = &mut self.nodes[n];
        let rebooted = !node.power;
        node.power = true;
        if rebooted {
            node.clock.reboot(self.now);
        }
        let switches = self.nodes[n].features.clone();
        let digests = switches.tree_digest;
        let members = self.nodes[n].members.clone().unwrap_or_else(|| self.ensemble.clone());
        let cfg = setup::peer_config(self.spec, &members, n, self.nodes[n].identity, incarnation, switches);
        let cfg = match self.config_overrides.get(n) {
            Some(config_overrides) => {
                let PeerConfig { storage, seed, trace, mutants, .. } = cfg;
                PeerConfig { storage, seed, trace, mutants, ..config_overrides.clone() }
            }
            None => cfg,
        };
        let node = &mut self.nodes[n];
        if let Some(own) = members.member(cfg.sid) {
            node.bind(Port::Quorum, &own.quorum);
            node.bind(Port::Election, &own.election);
        }
        let (now, script) = (node.clock.now(self.now), node.script.take());
        let mut cfg = PeerConfig { proposed: node.proposed.clone(), ..cfg };
        if let Some(scaling) = &mut self.operators.scaling {
            cfg.ensemble = scaling.start(n, &self.ensemble);
        }
        if incarnation > 0 {
            setup::change_at_restart(&self.spec.settings, &mut cfg);
        }
        // A twin that shared the transfer could not show what it costs.
        cfg.features.transfers_on_slow_disk &=
            !(self.spec.settings.is_production() && self.mixed.zookeepers.contains(&n));
        if self.spec.joins() {
            setup::join(&self.ensemble, &mut cfg);
        }
        self.operators.site.iter().for_each(|site| site.configure(n, &self.ensemble, &mut cfg));
        self.operators.fleet.iter_mut().for_each(|fleet| fleet.configure(n, &mut cfg));
        cfg.ensemble.take_if(|_| self.nodes[n].active_faults.standalone);
        cfg.limits.frame_max = self.nodes[n].frame_max.unwrap_or(cfg.limits.frame_max);
        cfg.timing.failover_hold_ms = self.hold_ms(n).unwrap_or(cfg.timing.failover_hold_ms);
        self.journal.observe(Obs::Started { node: n, digests });
        if cfg.ensemble.is_none() {
            self.journal.observe(Obs::Standalone { node: n });
        }
        if let Some(proposed) = &cfg.proposed {
            self.journal.observe(Obs::FoundProposed { node: n, text: proposed.text() });
        }
        self.record_active_faults();
        self.journal.digest.number(self.now ^ 0xb007 ^ ((n as u64) << 48));
        self.running = Some(n);
        let server = || Process::Server(Box::new(Peer::new(cfg, now)));
        let mut process = script.map_or_else(server, Process::Script);
        process.start(now, &mut self.nodes[n].out);
        self.nodes[n].process = Some(process);
        self.running = None;
        self.forget_names(n);
        self.show(&Moment::Started(n));
        self.end_turn(n);
        self.retry_stalled();
    }

    /// Reports the disk operations in progress that will never complete.
    pub(super) fn report_unfinished_disk_ops(&mut self, n: usize) {
        let Some(reporter) = &mut self.journal.reporter else { return };
        for lane in &self.nodes[n].lanes {
            if let (Some(_), Some((_, op))) = (lane.due, lane.ops.front()) {
                reporter.disk_interrupted(self.now, lane.began, n, op);
            }
        }
    }

    /// Stops a server's process. The caller must schedule a [`SimEvent::Boot`] if the server should restart.
    pub(crate) fn stop(&mut self, n: usize, how: Down<'_>) {
        let node = &mut self.nodes[n];
        if !node.is_up() {
            return;
        }
        self.report_unfinished_disk_ops(n);
        let node = &mut self.nodes[n];
        self.journal.digest.number(self.now ^ 0xdead ^ ((n as u64) << 48));
        let held = node.end();
        node.restore_clock_rate(self.now);
        let cut = how == Down::PowerCut;
        // A machine that loses power cannot close its connections. Its peers either get a reset at once (from a switch)
        // or have to time out.
        let silent = cut && node.crash_stream.permille(500);
        if cut {
            node.power = !silent;
            let (lied, by) = (node.disk.has_lied(), node.active_faults.lying_by);
            let survived = node.disk.power_cut(&mut node.crash_stream);
            if let Some(reporter) = &mut self.journal.reporter {
                let numbers = [survived.at_stake as i64, survived.kept as i64, i64::from(!survived.torn.is_empty()), 0];
                reporter.note(self.now, Origin::Server(n as u32), Kind::Survived, numbers, format_args!("{survived}"));
            }
            self.show(&Moment::LostPower { n, has_holes: survived.holes > 0 });
            if lied {
                self.faults.mark_effective(by);
                self.leave_fault_model("power was lost after an fsync falsely reported success");
            }
        }
        self.record_lost_memory(n);
        for (conn, side) in held {
            if cut {
                let in_flight = self.net.bytes_in_flight(conn, side);
                let keep = self.nodes[n].crash_stream.below(in_flight + 1);
                self.net.cut(conn, side, keep);
            }
            self.hang_up(conn, side, !silent);
        }
        self.journal.observe(Obs::Stopped { node: n, how });
        self.show(&Moment::Stopped(n));
        self.record_active_faults();
    }

    /// Sends a server an admin command to shut down (`stop`) or to transfer leadership.
    pub(super) fn command(&mut self, n: usize, incarnation: u32, stop: bool) {
        let node = &self.nodes[n];
        let Some(peer) = node.server().filter(|_| node.incarnation == incarnation && !node.paused) else { return };
        let leads = peer.role() == Role::Leading;
        if self.mixed.zookeepers.contains(&n) {
            // ZooKeeper has no leader transfer, and a shutdown just ends its process.
            if stop {
                self.stop_and_restart(n, Down::Kill);
            }
            return;
        }
        let command = match (stop, leads) {
            (true, _) => AdminCommand::Shutdown,
            (false, true) => AdminCommand::HandOver(None),
            (false, false) => AdminCommand::HandOver(Some(peer.config().sid)),
        };
        if leads {
            self.leadership.transfer_at = Some((self.now, peer.epoch()));
        }
        self.nodes[n].is_stopping |= stop;
        self.step(n, Input::Admin(command));
    }

    /// Stops a server, and starts it again as a service manager would, unless it was told to stay down.
    pub(super) fn stop_and_restart(&mut self, n: usize, how: Down<'_>) {
        let again = self.nodes[n].server().is_some() && !self.nodes[n].active_faults.stays_down;
        self.stop(n, how);
        if again {
            self.boot_after(n, RESTART_DELAY_US);
        }
    }

    /// Schedules the start of a stopped server in `us` microseconds.
    pub(crate) fn boot_after(&mut self, n: usize, us: Micros) {
        let node = &mut self.nodes[n];
        if !node.is_up() {
            node.booting = true;
            self.queue.push(self.now + us, SimEvent::Boot { node: n as u32, incarnation: node.incarnation });
        }
    }
}
