//! Checks the promise of fast detection in a production run: a leader that dies or falls silent is replaced within
//! twice `quorate.leaderTimeout`, apart from the time on the network and on disks (L11).
//!
//! The twin cannot show a slow failover, because ZooKeeper's is slower still. A fault may lengthen the
//! timeout, so the next one is judged only after thirty calm seconds.

use quorate_core::event::Event;

use super::{Findings, Judge};
use crate::base::names::hosts;
use crate::base::time::Micros;
use crate::check::observe::RunKind;
use crate::spec::kind::is_undisturbed;
use crate::spec::latency::round_trip;
use crate::spec::{FaultKind, FaultSpec, RunSettings, RunSpec, setup};
use crate::world::World;
use crate::world::hook::Moment;

/// The round trips of a request that cover a longer timeout for distant servers, the pre-vote and the election.
const ROUND_TRIPS: u64 = 4;
/// The ticks in which the ensemble gets over a server that has left for good.
const SETTLE_TICKS: i64 = 2;
/// The time after its end in which a fault may still lengthen the timeout.
const CALM: Micros = 30_000_000;

#[derive(Debug)]
pub(super) struct Detection {
    timeout: Micros,
    /// The time from which no earlier fault has any effect.
    calm_from: Micros,
    /// The failed leader, when it failed, and when it must have been replaced.
    awaited: Option<(usize, Micros, Micros)>,
}

impl Judge for Detection {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Fault(fault) => self.observe_fault(world, fault),
            Moment::Event(_, Event::Established { .. }) | Moment::Healed => self.awaited = None,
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
    pub(super) fn new(spec: &RunSpec, settings: &RunSettings) -> Option<Self> {
        let applies = spec.kind_with(settings) == RunKind::Production && is_undisturbed(spec, settings);
        let timeout = setup::leader_timeout_ms(spec, settings).filter(|_| applies)?.unsigned_abs() * 1000;
        Some(Self { timeout, calm_from: 0, awaited: None })
    }

    fn observe_fault(&mut self, world: &World<'_>, fault: &FaultSpec) {
        let is_on_clients = fault.kind.is_on_clients() || fault.node.as_ref().is_some_and(|node| node.starts_with('c'));
        // Servers that have been running know each other's addresses.
        if is_on_clients || fault.kind == FaultKind::NameService {
            return;
        }
        let was_calm = self.calm_from <= world.now;
        let effect = match fault.hold_ms {
            Some(ms) => ms.unsigned_abs().saturating_mul(1000).saturating_add(CALM),
            None if fault.kind == FaultKind::Shutdown => world.ticks(SETTLE_TICKS),
            None => Micros::MAX,
        };
        self.calm_from = self.calm_from.max(world.now.saturating_add(effect));
        let bound = round_trip(world.spec).saturating_mul(ROUND_TRIPS).saturating_add(2 * self.timeout);
        let lasts = fault.hold_ms.is_none_or(|ms| ms.unsigned_abs() * 1000 > bound);
        self.awaited =
            failed_leader(world, fault).filter(|_| was_calm && lasts).map(|n| (n, world.now, world.now + bound));
    }
}

/// Returns the leader if `fault` keeps it from all other servers, which all serve and are a quorum.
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
    let is_left = |n: usize| n != leader && world.nodes[n].is_up();
    let all_serve = (0..servers).all(|n| !is_left(n) || world.serves(n));
    (is_hit && all_serve && world.voters.is_quorum(is_left)).then_some(leader)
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
        let panel = Panel { detection: Detection::new(&default, &RunSettings::of(&default)), ..Panel::default() };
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
