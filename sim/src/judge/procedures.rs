//! Checks that the manual's procedures work, by what the operator who follows them sees: J5 to J7, and L12 for
//! `quorate members resolve`.

use super::{Findings, Judge};
use crate::check::observe::{Verdict, Violation};
use crate::world::World;
use crate::world::hook::{Finding, Moment, Ruling};
use crate::world::operators::errand::{has_write, write_path};
use crate::world::operators::procedures::{Site, voters};
use quorate_core::Peer;

/// The deadline for the whole ensemble is this many times that for one recovery, because advice may lead to more.
const RECOVERIES: u64 = 4;

#[derive(Debug)]
pub(super) struct Procedures;

impl Judge for Procedures {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Acknowledged { n, number, after } => {
                let wrong = check_write(world, n, number, after).filter(|wrong| is_checked(world, wrong));
                findings.list.extend(wrong.map(|wrong| Finding::Failure(Verdict::Violation, wrong)));
            }
            Moment::Unresolved(n) => {
                let text =
                    "the server does not serve, although all servers run and an operator has run members resolve";
                findings.list.push(Finding::Failure(Verdict::LivenessFailure, violation(world, "L12", n, text.into())));
            }
            _ => {}
        }
    }
}

pub(super) fn violation(world: &World<'_>, invariant: &'static str, n: usize, text: String) -> Violation {
    Violation { invariant, at_ms: world.journal.ms(), node: Some(n), text, earlier: None }
}

pub(super) fn is_checked(world: &World<'_>, violation: &Violation) -> bool {
    let checks = &world.spec.checks;
    checks.safety && !checks.skip.iter().any(|skipped| skipped == violation.invariant)
}

/// Checks server `n`, which has acknowledged a write that was sent after this many others were (J5, J6).
fn check_write(world: &World<'_>, n: usize, number: u64, after: usize) -> Option<Violation> {
    let site = world.operators.site.as_ref()?;
    let peer = world.nodes[n].server().filter(|peer| world.serves(n) && has_write(peer, number))?;
    if let Some(lost) = site.owed[..after].iter().find(|earlier| !has_write(peer, **earlier)) {
        let (path, lost) = (write_path(number), write_path(*lost));
        let text = format!("the server acknowledges {path}; but it lacks {lost}, acknowledged before");
        return Some(violation(world, "J5", n, text));
    }
    let (count, fewest) = (voters(peer).len(), site.fewest_voters);
    (count < fewest).then(|| {
        let text = format!("the server acknowledges a write with {count} voters; but the operator wants {fewest}");
        violation(world, "J6", n, text)
    })
}

/// Ends the run once the healed ensemble is complete and has every write (J5), or at its deadline (J7).
pub(super) fn rule(world: &World<'_>, site: &Site) -> Ruling {
    let lacks_write = |n: &usize| {
        world.nodes[*n].server().is_some_and(|peer| site.owed.iter().any(|number| !has_write(peer, *number)))
    };
    let is_late = world.now > world.progress.healed_at + RECOVERIES * world.recovery_time();
    let (verdict, late) = match (world.incomplete(), (0..site.size).find(lacks_write)) {
        (None, None) => return Ruling::End,
        _ if !is_late => return Ruling::Wait,
        (None, Some(n)) => {
            (Verdict::Violation, violation(world, "J5", n, "the server lacks an acknowledged write at the end".into()))
        }
        (Some(_), _) if !world.spec.checks.liveness => return Ruling::End,
        (Some(n), _) => {
            let waits = world.nodes[n].server().and_then(Peer::advice).map(|advice| format!(" ({advice})"));
            let text = format!(
                "the server is not as the operator wants it{}; but all faults are healed, and the operator has \
                 followed all advice",
                waits.unwrap_or_default()
            );
            (Verdict::LivenessFailure, violation(world, "J7", n, text))
        }
    };
    if is_checked(world, &late) { Ruling::Fail(verdict, late) } else { Ruling::End }
}
