//! Passes each observation and question to the checks that apply: all of them, those beyond the fault model, or those
//! that have resumed.

use quorate_core::ids::{Millis, SessionId};
use quorate_core::peer::Peer;

use super::observe::{Check, Obs, Observation, Violation};
use super::survivors::Survivors;
use super::trigger::Triggers;
use super::{BrokenInvariant, Checks, resumed, session};
use crate::disk::SimDisk;

impl Checks {
    /// Passes an observation to the checks that have resumed. Leaving the fault model ends them.
    fn check_resumed(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        match what.what {
            Obs::Outside { .. } => {
                self.resumed.drain(..).for_each(|it| it.checks.count_exceptions(&mut self.earlier_exceptions));
            }
            Obs::Fault(fault) => self.note_fault(fault.kind),
            _ => {}
        }
        self.resumed.iter_mut().try_for_each(|resumed| resumed.observe(what))
    }

    /// Returns the checks that know the present state of the servers, if any do.
    fn current(&self) -> Option<&Self> {
        if self.outside.is_none() { Some(self) } else { self.resumed.first().map(|resumed| &resumed.checks) }
    }
}

impl Check for Checks {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        self.backup.time_ms = what.time_ms;
        if self.outside.is_some() {
            self.check_resumed(what)?;
        }
        let checked = match &mut self.outside {
            Some(outside)
                if !matches!(
                    what.what,
                    Obs::Unkept { invariant: "U7", .. } | Obs::Unjustified { invariant: "P1" | "P7", .. }
                ) =>
            {
                outside.observe(&what.what)
            }
            _ => self.check_observation(what),
        };
        let Err(b) = checked else { return Ok(()) };
        if self.skips(b.invariant) {
            self.has_skipped = true;
            return Ok(());
        }
        let node = match what.what {
            Obs::Server { node, .. }
            | Obs::Unkept { node, .. }
            | Obs::Unjustified { node, .. }
            | Obs::Voted { node, .. }
            | Obs::Stopped { node, .. }
            | Obs::Attached { node, .. } => Some(node),
            _ => None,
        };
        Err(Violation { at_ms: what.time_ms, node, ..b.into_violation() })
    }

    fn inspect(&mut self, node: usize, peer: &Peer, disk: &SimDisk) -> Result<(), Violation> {
        self.clients.inspect(node, peer);
        if self.outside.is_none() && !self.proposals.servers[node].has_diverged() {
            self.backup.visit(&self.proposals, node, peer, disk);
        }
        self.resumed.iter_mut().try_for_each(|resumed| resumed.inspect(node, peer, disk))
    }

    fn unmet(&self, core: &[usize], writing: bool) -> Option<Violation> {
        self.current()?.owed(core, writing).filter(|b| !self.skips(b.invariant)).map(BrokenInvariant::into_violation)
    }

    fn undead(&self) -> Option<Violation> {
        self.current()?.undying(|_| false).filter(|b| !self.skips(b.invariant)).map(BrokenInvariant::into_violation)
    }

    fn last_contact(&self, node: usize, session: SessionId) -> Option<Millis> {
        self.current().and_then(|checks| session::last_contact(&checks.proposals, node, session, &checks.clients))
    }

    fn excuse(&self, core: &[usize]) -> Option<String> {
        self.current()?.inconclusive_reason(core)
    }

    fn resume(&mut self, survivors: &[Survivors<'_>]) -> bool {
        let has_digests = self.outside.as_ref().is_some_and(|outside| outside.digests);
        let resumed = survivors.iter().map(|survivors| resumed::Resumed::new(survivors, self, has_digests));
        self.resumed = resumed.collect::<Option<_>>().unwrap_or_default();
        !self.resumed.is_empty()
    }

    fn count_exceptions(&self, triggers: &mut Triggers) {
        self.proposals.exceptions.count(triggers);
        triggers.merge(&self.backup.cases);
        triggers.merge(&self.earlier_exceptions);
        self.resumed.iter().for_each(|resumed| resumed.checks.count_exceptions(triggers));
    }
}
