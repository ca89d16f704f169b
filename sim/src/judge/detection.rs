//! Checks the promise of fast detection in a production run: a leader that dies or falls silent is replaced within
//! twice the timeout that docs/failover.md gives for the state at that time, apart from the time on the network and on
//! disks (L11). The twin cannot show a slow failover, because ZooKeeper's is slower still.

use quorate_core::event::{Event, Port};

use super::{Findings, Judge};
use crate::base::names::hosts;
use crate::base::time::Micros;
use crate::check::observe::RunKind;
use crate::spec::kind::is_undisturbed;
use crate::spec::latency::{high_mean, round_trip};
use crate::spec::{FaultKind, FaultSpec, RunSpec, setup};
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::network::End;
use crate::world::node::Node;

/// The round trips of a request that cover a longer timeout for distant servers, the pre-vote and the election.
const ROUND_TRIPS: u64 = 4;
/// The time after its end in which a fault on the network or a pause may still lengthen the timeout.
const DELAYS_AGE: Micros = 30_000_000;
/// The same for a slow disk, which is measured again every 2 s.
const DISKS_AGE: Micros = 3_000_000;
/// The fsyncs that a needed disk adds to the timeout, and those that a server takes to join.
const TIMEOUT_FSYNCS: u64 = 5;
const JOIN_FSYNCS: u64 = 20;

#[derive(Debug)]
pub(super) struct Detection {
    /// The highest and the lowest `quorate.leaderTimeout` of the run.
    key: Micros,
    lowest_key: Micros,
    /// Until when round trips may have been long.
    delayed_until: Micros,
    /// Until when a follower may not have had a PING with the current timeout, after its sync or a pause.
    unpinged_until: Micros,
    /// The longest recent fsync of each server, and until when it may count.
    slow_disks: Vec<(Micros, Micros)>,
    /// The failed leader, when it failed, and when it must have been replaced.
    awaited: Option<(usize, Micros, Micros)>,
}

impl Judge for Detection {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Fault(fault) => self.observe_fault(world, fault),
            Moment::Event(_, Event::Established { .. }) | Moment::Healed => self.awaited = None,
            Moment::Event(_, Event::UpToDate { .. }) => {
                self.unpinged_until = self.unpinged_until.max(world.now + self.key)
            }
            Moment::Time => {
                if let Some((n, since, deadline)) = self.awaited.take_if(|(.., deadline)| *deadline < world.now) {
                    let happened = format!("the leader has been out of reach since {} ms", since / 1000);
                    let rule = format!("a healthy quorum should replace it in {} ms", (deadline - since) / 1000);
                    findings.unjustified(n, "L11", &happened, &rule);
                }
            }
            _ => {}
        }
    }
}

impl Detection {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        let applies = spec.kind() == RunKind::Production && is_undisturbed(spec);
        let key_ms = setup::leader_timeout_ms(spec).filter(|_| applies)?;
        let later_ms = spec.settings.restart_leader_timeout.unwrap_or(key_ms);
        let [lowest_key, key] = [key_ms.min(later_ms), key_ms.max(later_ms)].map(|ms| ms.unsigned_abs() * 1000);
        Some(Self {
            key,
            lowest_key,
            delayed_until: 0,
            unpinged_until: 0,
            slow_disks: vec![(0, 0); spec.servers()],
            awaited: None,
        })
    }

    fn observe_fault(&mut self, world: &World<'_>, fault: &FaultSpec) {
        use FaultKind as K;
        // Servers that have been running know each other's addresses.
        if fault.is_on_clients() || fault.kind == K::NameService {
            return;
        }
        let lasts = fault.hold_ms.map_or(Micros::MAX, |ms| ms.unsigned_abs().saturating_mul(1000));
        // Another fault during a failover may prolong it.
        self.awaited = failed_leader(world, fault)
            .filter(|_| self.awaited.is_none() && world.now >= self.unpinged_until)
            .filter(|n| !is_deafening(world, fault, *n) || (world.now >= self.delayed_until && can_ask(world, *n)))
            .map(|n| (n, self.bound(world, n)))
            .filter(|(_, bound)| lasts > *bound)
            .map(|(n, bound)| (n, world.now, world.now + bound));
        let end = world.now.saturating_add(lasts);
        if fault.kind == K::Pause {
            self.unpinged_until = self.unpinged_until.max(end.saturating_add(self.key));
        }
        match fault.kind {
            K::SlowDisk => {
                let n = fault.node.as_deref().and_then(crate::base::names::server);
                let Some((n, (fsync, until))) = n.map(|n| (n, &mut self.slow_disks[n])) else { return };
                let factor = world.nodes[n].active_faults.slow_disk.map_or(1, |slow| slow.value);
                let recent = if world.now < *until { *fsync } else { 0 };
                // A server measures the write before the fsync too, in whole milliseconds.
                let usual = high_mean(world.spec.disk.fsync) + high_mean(world.spec.disk.write);
                *fsync = recent.max(factor.saturating_mul(usual).saturating_add(1000));
                *until = end.saturating_add(DISKS_AGE).max(*until);
            }
            K::Kill | K::PowerCut | K::Shutdown | K::RestartIfRunning | K::Restart | K::Cut => {}
            _ => self.delayed_until = self.delayed_until.max(end.saturating_add(DELAYS_AGE)),
        }
    }

    /// Returns the time in which the others must replace this leader.
    fn bound(&self, world: &World<'_>, leader: usize) -> Micros {
        let fsync = |n: usize| Some(self.slow_disks[n]).filter(|(_, until)| world.now < *until).map_or(0, |it| it.0);
        let all = || (0..world.nodes.len()).map(fsync);
        let suffices = |most: &Micros| world.voters.is_quorum(|n| is_left(world, leader, n) && fsync(n) <= *most);
        let needed = all().filter(suffices).min().unwrap_or(0);
        let timing = &world.spec.timing;
        let maximum = |session_ms: i64, key: Micros| {
            (session_ms.unsigned_abs() * 1000 / 2).min(world.ticks(timing.sync_limit)).max(3 * key)
        };
        let [shortest_ms, longest_ms] = timing.session_ms;
        let later_ms = world.spec.settings.restart_session_timeout.unwrap_or(shortest_ms);
        let lowest = maximum(shortest_ms.min(later_ms), self.lowest_key);
        // Only global sessions lower the maximum.
        let mut serving = world.nodes.iter().filter_map(Node::server).filter(|peer| peer.serving());
        let has_none = serving.any(|peer| peer.tree().sessions().is_empty());
        let highest = maximum(if has_none { i32::MAX.into() } else { longest_ms.max(later_ms) }, self.key);
        let delays = if world.now < self.delayed_until { 2 * self.key } else { 0 };
        let is_too_slow = all().any(|fsync| fsync.saturating_mul(JOIN_FSYNCS) >= lowest);
        let timeout = if is_too_slow { highest } else { highest.min(self.key + delays + TIMEOUT_FSYNCS * needed) };
        // A disk that does not count as slow, or not yet, may be that of the next leader.
        let may_win = |n: &usize| {
            let node = &world.nodes[*n];
            *n != leader && node.server().is_some_and(|peer| !peer.has_slow_disk(node.clock.now(world.now).mono_ms))
        };
        let slowest = (0..world.nodes.len()).filter(may_win).map(fsync).fold(needed, Micros::max);
        let steps =
            round_trip(world.spec).saturating_mul(ROUND_TRIPS).saturating_add(slowest.saturating_mul(JOIN_FSYNCS));
        steps.saturating_add(2 * timeout).min(Micros::MAX / 2)
    }
}

/// Returns whether the leader can still send. Its followers then ignore its questions for a while after a stall.
fn is_deafening(world: &World<'_>, fault: &FaultSpec, leader: usize) -> bool {
    fault.kind == FaultKind::OneWay && world.named(fault.to.as_ref())[leader]
}

/// Returns whether the leader has an election connection to every other voter. It cannot open one while it is deaf.
fn can_ask(world: &World<'_>, leader: usize) -> bool {
    let is_connected = |n: usize| {
        let joins = |end: &End| end.alive && end.opened && [leader, n].contains(&(end.host as usize));
        world.net.all().any(|(_, conn)| conn.port == Port::Election && conn.ends.iter().all(joins))
    };
    (0..world.nodes.len()).filter(|n| is_left(world, leader, *n) && world.spec.is_voter(*n)).all(is_connected)
}

fn is_left(world: &World<'_>, leader: usize, n: usize) -> bool {
    n != leader && world.nodes[n].is_up()
}

/// Returns the leader if `fault` keeps it from all other servers, which all serve, are a quorum and reach each other.
fn failed_leader(world: &World<'_>, fault: &FaultSpec) -> Option<usize> {
    use FaultKind as K;
    let (servers, leader) = (world.nodes.len(), world.faults.roles.newest_leader()?);
    let named = |text: &Option<String>| hosts(text.as_deref().unwrap_or_default(), servers, servers);
    let is_leader = |text| named(text).iter().enumerate().all(|(n, is_named)| *is_named == (n == leader));
    let has_others = |text| named(text).iter().enumerate().all(|(n, is_named)| *is_named || n == leader);
    let is_hit = match fault.kind {
        K::Pause | K::Kill | K::PowerCut => fault.effect.is_none() && is_leader(&fault.node),
        K::Partition | K::OneWay => {
            (is_leader(&fault.from) && has_others(&fault.to)) || (is_leader(&fault.to) && has_others(&fault.from))
        }
        _ => false,
    };
    let is_left = |n: usize| is_left(world, leader, n);
    let is_fit = |n: usize| world.serves(n) && !world.nodes[n].paused && !world.nodes[n].is_stopping;
    let all_serve = (0..servers).all(|n| !is_left(n) || is_fit(n));
    // TCP can keep a connection silent long after the fault that it has backed off for.
    let is_backing_off = world.net.all().any(|(_, conn)| {
        conn.port != Port::Client
            && conn.dirs.iter().any(|dir| dir.lost_at.is_some())
            && conn.ends.iter().all(|end| is_left(end.host as usize))
    });
    let is_calm = world.net.blocks.iter().all(|block| block.id == fault.id) && world.net.slow.is_empty();
    (is_hit && all_serve && is_calm && !is_backing_off && world.voters.is_quorum(is_left)).then_some(leader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::Panel;
    use crate::scenario::Scenario;
    use crate::{Checks, Options};

    /// Runs servers with this timeout, and judges them by the default one.
    fn violation(fault: &str, timeout: &str) -> Option<&'static str> {
        let spec = |timeout: &str| {
            let text = format!(
                r#"{{"schema": "quorate-scenario/2", "generator": 3, "duration": "20s", "timing": {{"tick": "2s"}},
                "settings": {{"production": true, "leader_timeout": "{timeout}"}}, "workload": false,
                "faults": [{{"at": "5s", "for": "5s", {fault}}}]}}"#
            );
            Scenario::parse("a", &text).unwrap_or_else(|problem| panic!("{problem}")).spec
        };
        let (spec, default) = (spec(timeout), spec("500ms"));
        let panel = Panel { detection: Detection::new(&default), ..Panel::default() };
        let (outcome, _) = World::new(&spec, &mut Checks::new(&spec), Box::new(panel), Options::default()).run();
        outcome.violation.map(|violation| violation.invariant)
    }

    #[test]
    fn a_slow_failover_violates_l11() {
        for fault in [
            r#""do": "pause", "node": "leader""#,
            r#""do": "partition", "from": "leader", "to": "rest""#,
            r#""do": "one-way", "from": "rest", "to": "leader""#,
        ] {
            assert_eq!([violation(fault, "500ms"), violation(fault, "2s")], [None, Some("L11")], "{fault}");
        }
        assert_eq!(violation(r#""do": "pause", "node": "follower""#, "2s"), None);
    }
}
