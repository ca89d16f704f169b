//! Production runs with several episodes of different faults, which show what a server remembers for too long.
//!
//! They have no twin, so a fault can name the leader of the moment.

use super::super::stream;
use super::{
    FAULT_MS, HUNG_DISK, SESSION_TIMEOUTS_MS, SYNC_LIMIT_MS, add, add_circumstance, complete, configure, on, slow_disk,
};
use crate::base::rng::Stream;
use crate::spec::{At, Choice, Fault, FaultSpec, Host, RunSpec};

/// The share of episodes, per thousand, that begin during the one before.
const OVERLAP_PERMILLE: u64 = 200;
/// The range of the calm between the other ones.
const CALM_MS: [u64; 2] = [3000, 35_000];
/// The time between two servers of a rolling restart.
const RESTART_MS: u64 = 3000;

pub(in crate::spec::generate) fn generate(seed: u64) -> RunSpec {
    let mut spec = RunSpec { seed, ..RunSpec::default() };
    configure(&mut stream(seed, "deployment"), &mut spec);
    add_circumstance(&mut stream(seed, "circumstance"), &mut spec);
    spec.timing.fault_ticks = 0;
    spec.settings.episodes = Some(true);
    let mut plan = Plan { s: stream(seed, "episodes"), spec, at_ms: FAULT_MS[0] };
    if plan.s.permille(250) {
        plan.spec.topology.observers = 1;
    }
    if plan.s.permille(400) {
        // Some clients then send only pings for a while.
        plan.spec.workload.generate.rate = 1;
    }
    let mut last_ms = 0;
    for _ in 0..plan.s.between(3, 6) {
        let lasts_ms = plan.add_episode();
        last_ms = last_ms.max(plan.at_ms + lasts_ms);
        let calm_ms = plan.s.log_between(CALM_MS[0], CALM_MS[1]);
        let overlaps = plan.s.permille(OVERLAP_PERMILLE);
        plan.at_ms = if overlaps { plan.at_ms + plan.s.below(lasts_ms + 1) } else { last_ms + calm_ms };
    }
    complete(plan.spec, last_ms)
}

struct Plan {
    s: Stream,
    spec: RunSpec,
    /// When the next episode begins.
    at_ms: u64,
}

impl Plan {
    /// Returns for how many ms the episode lasts.
    fn add_episode(&mut self) -> u64 {
        let any = Host::Server(1 + self.s.index(self.spec.servers()) as u32);
        let host = if self.s.permille(650) { Host::Leader } else { any };
        let ms =
            if self.s.permille(700) { self.s.between(2000, 2 * SYNC_LIMIT_MS) } else { self.s.log_between(50, 2000) };
        let fault = match self.s.below(24) {
            0..3 => between(Fault::Partition, [host, Host::Rest]),
            3 => between(Fault::OneWay, [host, Host::Rest]),
            4 => between(Fault::OneWay, [Host::Rest, host]),
            5 => between(Fault::Partition, [Host::All, Host::All]),
            6 => between(Fault::PacketLoss { permille: self.s.log_between(10, 200) }, [host, Host::Rest]),
            7 => between(Fault::SlowLink { more_ms: self.s.log_between(10, 1000) }, [host, Host::Rest]),
            8..10 => on(host, Fault::Pause),
            10..13 => on(host, [Fault::Shutdown, Fault::KILL, Fault::POWER_CUT][self.s.index(3)]),
            13..15 => on(any, slow_disk(&mut self.s)),
            15 => on(any, HUNG_DISK),
            16..18 => return self.reset_connections(ms),
            18..22 => return self.fail_leader_beside_slow_disks(any),
            _ => return self.restart_with_new_settings(),
        };
        self.add(0, Some(ms), fault);
        ms
    }

    /// Resets all connections between one server and the others, and often refuses new ones, as a firewall does.
    fn reset_connections(&mut self, ms: u64) -> u64 {
        // A role would mean another server after the first reset. The last voter wins the first election.
        let (servers, voters) = (self.spec.servers(), self.spec.topology.voters);
        let host = Host::Server(if self.s.permille(600) { voters } else { 1 + self.s.index(servers) as u32 });
        for choice in 0..2 * (servers as i64 - 1) {
            self.add(0, None, between(Fault::Cut { choice: Choice(choice) }, [host, Host::Rest]));
        }
        if self.s.permille(700) {
            self.add(1, Some(ms), between(Fault::Partition, [host, Host::Rest]));
        }
        ms
    }

    /// The leader fails while one disk or all are slow, or soon after that.
    fn fail_leader_beside_slow_disks(&mut self, one: Host) -> u64 {
        let (host, disk) = (if self.s.permille(300) { Host::All } else { one }, slow_disk(&mut self.s));
        let (slow_ms, fails_ms) = (self.s.between(2000, 12_000), self.s.between(4000, 10_000));
        self.add(0, Some(slow_ms), on(host, disk));
        let fault = [Fault::Pause, Fault::POWER_CUT][self.s.index(2)];
        self.add(fails_ms, Some(2 * SYNC_LIMIT_MS), on(Host::Leader, fault));
        fails_ms + 2 * SYNC_LIMIT_MS
    }

    fn restart_with_new_settings(&mut self) -> u64 {
        let timeout_ms = SESSION_TIMEOUTS_MS[self.s.index(SESSION_TIMEOUTS_MS.len())] as i64;
        // The longest one is drawn more often, because it leaves a client silent for longer than its old timeout.
        self.spec.settings.restart_session_timeout = Some(if self.s.permille(500) { 40_000 } else { timeout_ms });
        self.spec.settings.restart_leader_timeout = self.s.permille(300).then(|| self.s.log_between(200, 2000) as i64);
        let servers = self.spec.servers() as u64;
        for n in 0..servers {
            self.add(n * RESTART_MS, None, on(Host::Server(n as u32 + 1), Fault::Restart));
        }
        servers * RESTART_MS
    }

    fn add(&mut self, after_ms: u64, hold_ms: Option<u64>, fault: FaultSpec) {
        add(&mut self.spec, self.at_ms + after_ms, FaultSpec { hold_ms: hold_ms.map(|ms| ms as i64), ..fault });
    }
}

fn between(fault: Fault, hosts: [Host; 2]) -> FaultSpec {
    let [from, to] = hosts.map(|host| Some(host.to_string()));
    FaultSpec { from, to, ..FaultSpec::of(0, At::Us { us: 0 }, fault) }
}
