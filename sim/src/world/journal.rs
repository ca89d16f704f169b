//! The journal of a run, which distributes every observation to the checks, the run digest and the trace.

mod requests;

use crate::base::digest::Digest;
use std::fmt::Arguments;

use quorate_core::ids::Millis;
use quorate_core::peer::Peer;

use crate::base::time::Micros;
use crate::check::coverage::Recorder;
use crate::check::fact::Kind;
use crate::check::fact::Origin;
use crate::check::observe::{Check, Obs, Observation, Violation};
use crate::check::survivors::Survivors;
use crate::disk::SimDisk;
use crate::report::Reporter;
use crate::report::costs::Ledger;
use crate::spec::RunSpec;
use crate::world::cases::Cases;
use requests::RequestTriggers;

/// Passes observations to the checks, the coverage recorder and the reporter, and holds the run digest.
pub(crate) struct Journal<'a> {
    check: &'a mut dyn Check,
    /// Produces the trace and the diagram, if either was requested.
    pub(crate) reporter: Option<Reporter<'a>>,
    pub(crate) digest: Digest,
    seq: u64,
    pub(crate) now: Micros,
    pub(crate) violation: Option<Violation>,
    pub(crate) coverage: Option<Recorder>,
    pub(crate) requests: RequestTriggers,
    pub(crate) cases: Cases,
    /// Present if the run is compared with a twin.
    pub(crate) ledger: Option<Ledger>,
}

impl<'a> Journal<'a> {
    pub(crate) fn new(check: &'a mut dyn Check, reporter: Option<Reporter<'a>>, spec: &RunSpec) -> Self {
        let (digest, requests) = (Digest::new(spec.seed), RequestTriggers::new(spec));
        Self {
            check,
            reporter,
            digest,
            seq: 0,
            now: 0,
            violation: None,
            coverage: None,
            requests,
            cases: Cases::new(spec),
            ledger: None,
        }
    }

    /// Returns the virtual time in ms.
    pub(crate) const fn ms(&self) -> Millis {
        (self.now / 1000) as Millis
    }

    /// Passes an observation to the checks and the reporter, and returns its sequence number.
    pub(crate) fn observe(&mut self, what: Obs<'_>) -> u64 {
        self.seq += 1;
        self.requests.observe(&what);
        self.cases.observe(self.now, &what);
        if let Some(ledger) = &mut self.ledger {
            ledger.observe(self.now / 1000, &what);
        }
        if let Some(coverage) = &mut self.coverage {
            match what {
                Obs::Server { node, event } => coverage.event(node, event),
                Obs::Started { node, .. } => coverage.started(node),
                _ => {}
            }
        }
        if let Some(reporter) = &mut self.reporter {
            reporter.observe(self.now, &what);
        }
        let observation = Observation { time_ms: self.ms(), seq: self.seq, what };
        if self.violation.is_none()
            && let Err(violation) = self.check.observe(&observation)
        {
            self.violated(violation);
        }
        self.seq
    }

    /// Lets the checks read a server's state and files. It is not an event, so traces and digests omit it.
    pub(crate) fn inspect(&mut self, node: usize, peer: &Peer, disk: &SimDisk) {
        if self.violation.is_none()
            && let Err(violation) = self.check.inspect(node, peer, disk)
        {
            self.violated(Violation { at_ms: self.ms(), node: Some(node), ..violation });
        }
    }

    /// Lets the checks start again from these ensembles. Returns whether they have.
    pub(crate) fn resume(&mut self, survivors: &[Survivors<'_>]) -> bool {
        self.note(Origin::World, format_args!("the servers agree on a history, from which the checks resume"));
        self.check.resume(survivors)
    }

    /// Records a violation, which ends the run.
    pub(crate) fn violated(&mut self, violation: Violation) {
        if let Some(reporter) = &mut self.reporter {
            reporter.violation(self.now, &violation);
        }
        self.violation = Some(violation);
    }

    pub(crate) fn check(&self) -> &dyn Check {
        self.check
    }

    /// Adds a note to the trace without passing it to the checks.
    pub(crate) fn note(&mut self, who: Origin, what: Arguments<'_>) {
        if let Some(reporter) = &mut self.reporter {
            reporter.note(self.now, who, Kind::Note, [0; 4], what);
        }
    }

    /// Adds a note about a server to the trace.
    pub(crate) fn note_of(&mut self, node: usize, what: Arguments<'_>) {
        self.note(Origin::Server(node as u32), what);
    }

    pub(crate) fn take_tail(&mut self) -> Vec<String> {
        self.reporter.as_mut().map(Reporter::take_tail).unwrap_or_default()
    }
}
