//! Checks the decisions of servers that manage their own membership (J1 to J3), and that they reach the size (J4).

use quorate_core::event::{Event, JoinEvent, Port};
use quorate_core::ids::Zxid;

use super::{Findings, Judge};
use crate::check::observe::Violation;
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::operators::join::sid;

#[derive(Debug)]
pub(super) struct Join;

impl Judge for Join {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if let Moment::Event(n, Event::Join(decision)) = *moment {
            check_decision(world, n, decision, findings);
        }
    }
}

fn check_decision(world: &World<'_>, n: usize, decision: &JoinEvent, findings: &mut Findings) {
    let Some(orchestrator) = &world.operators.orchestrator else { return };
    let told = orchestrator.told(n, world.nodes[n].incarnation);
    match decision {
        JoinEvent::Founded(_) => {
            if let Some(other) = (0..told).find(|other| world.nodes[*other].ground_truth.durable > Zxid::ZERO) {
                let known = format!("server {} is desired, and has a history", other + 1);
                findings.unjustified(n, "J1", "the server founds an ensemble", &known);
            }
        }
        JoinEvent::Resizing(next) => {
            let active = world.nodes[n].server().and_then(|peer| peer.config().ensemble.clone()).unwrap_or_default();
            let is_wrong = |other: &usize| {
                let will_vote = next.contains(&sid(*other));
                will_vote != active.is_voter(sid(*other)) && (told == 0 || will_vote != (*other < told))
            };
            if let Some(other) = (0..world.nodes.len()).find(is_wrong) {
                let happened = format!("the leader proposes to add or remove server {}", other + 1);
                findings.unjustified(n, "J2", &happened, &format!("the last size that it has read is {told}"));
            }
            let reached =
                (0..world.nodes.len()).filter(|other| next.contains(&sid(*other)) && reaches(world, n, *other));
            if 2 * reached.count() <= next.len() {
                let happened = format!("the leader proposes a change to {} voters", next.len());
                findings.unjustified(n, "J2", &happened, "it has no connections to a majority of them");
            }
        }
        JoinEvent::MayStop
            if !orchestrator.is_installed(n)
                && orchestrator.is_founded()
                && world.voters.group_and_weight(n).is_some() =>
        {
            let happened = format!("the server stops for good, because it is above the size of {told}");
            findings.unjustified(n, "J3", &happened, "it is a voter of the newest active configuration");
        }
        _ => {}
    }
}

/// Returns whether server `n` is `other`, or has not seen the end of a quorum connection to it.
fn reaches(world: &World<'_>, n: usize, other: usize) -> bool {
    let ends = world.net.all().filter(|(_, conn)| conn.port == Port::Quorum).map(|(_, conn)| conn.ends);
    n == other || ends.into_iter().any(|[far, near]| near.alive && [near.host, far.host] == [n as u32, other as u32])
}

/// Returns a violation of J4 until the voters are the desired servers, and the others have stopped.
pub(super) fn unresized(world: &World<'_>) -> Option<Violation> {
    let size = world.desired_size()?;
    let is_wrong = |n: &usize| {
        let votes = world.voters.group_and_weight(*n).is_some();
        if *n < size { !votes } else { votes || world.is_installed(*n) }
    };
    let n = (0..world.nodes.len()).find(is_wrong)?;
    let state = if n < size { "is not a voter" } else { "is a voter, or has not been allowed to stop" };
    let text = format!("server {} {state}; but the desired size is {size}, and all faults are healed", n + 1);
    Some(Violation { invariant: "J4", at_ms: 0, node: Some(n), text, earlier: None })
}
