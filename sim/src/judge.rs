//! The judges, which check a run with facts that only the simulator has. Each owns its state, and sees every
//! [`Moment`] with a world that it cannot change. No judge depends on another, so a [`Panel`] may leave some out.
//!
//! | judge | properties | runs on |
//! | --- | --- | --- |
//! | `fairness` | L9 L10 | a reply, a closed connection, an expiry, the end of a server's turn |
//! | `reports` | L13, L12 for statistics | each poll of an operator, the end of the run |
//! | `memory` | L13 for the account, with the knob `tiny-memory` | the end of a server's turn |
//! | `join` | J1 J2 J3 | a founding, a resize, a server that may stop |
//! | `timeouts` | C6 L2 L6 L8 L11, as far as a timeout needs a cause | a dropped link or session, a transfer |
//! | `failover` | C15 C17, the closes of C16; C6 C13 in production runs | each input, a frame for a client, a kept or closed connection, an expiry |
//! | `service` | L11 L12 L13 C6 C13, in service runs | four times within the bound on an answer, a changed role, a closed connection, an expiry |
//! | `detection` | L11, in production runs | a fault, and each moment until there is a new leader |
//! | `claims` | Z20 U3 | twice per tick, recovery, the start of an election |
//! | `disks` | Z13 Z14 against the bytes on disk, U7 | each acknowledgement, recovery |
//! | `integrity` | Z22 U10 U11, U3 for repairs | changed bytes, a completed pass or repair, recovery |
//! | `mixed` | Z21 | each packet for a ZooKeeper learner |
//! | `procedures` | J5 J6 J7, L12 for `members resolve` | each write of an operator, the state after healing |
//! | `mishaps` | J7 to J14 | each look of an operator at two sites, a changed role |
//! | `protocol` | P1 to P7 | each step of a server |
//! | `twins` | T1 to T5, in production runs | the end of the run |
//! | `liveness` | the deadlines of L1 to L7, J4 | once per tick after healing |

mod claims;
mod detection;
mod disks;
mod failover;
mod fairness;
mod integrity;
mod join;
mod liveness;
mod memory;
mod mishaps;
mod mixed;
mod procedures;
pub(crate) mod protocol;
mod reports;
mod service;
mod timeouts;
mod twins;

use quorate_core::event::Event;

use crate::Options;
use crate::check::observe::{Check, Outcome, Violation};
use crate::check::trigger::{Exceptions, Triggers};
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::{Finding, Judges, Moment, Ruling};
pub(crate) use liveness::has_recovered;
pub use twins::by_fault::{ByFault, REFERENCE, is_about_twins};
pub use twins::{Comparison, Shortfall};

/// Runs the simulation described by `spec`, and passes every observation to `check`.
pub fn run<'a>(spec: &'a RunSpec, check: &'a mut dyn Check, options: Options<'a>) -> Outcome {
    run_counted(spec, check, options).0
}

/// Like [`run`], but also returns how often the run triggered each rule, knob, exception and case.
pub fn run_counted<'a>(spec: &'a RunSpec, check: &'a mut dyn Check, options: Options<'a>) -> (Outcome, Triggers) {
    let (outcome, triggers, _) = run_compared(spec, check, options);
    (outcome, triggers)
}

/// Like [`run_counted`], but also returns the comparison with the twin of a production run.
pub fn run_compared<'a>(
    spec: &'a RunSpec,
    check: &'a mut dyn Check,
    options: Options<'a>,
) -> (Outcome, Triggers, Option<Comparison>) {
    let compared = twins::Compared::default();
    let (outcome, triggers) = World::new(spec, check, Box::new(Panel::comparing(spec, &compared)), options).run();
    (outcome, triggers, compared.take())
}

/// Returns what `spec` costs its clients on Quorate, and on a model of ZooKeeper. No invariant is checked.
///
/// # Errors
/// Returns the panic of a server.
pub fn compare_with_zookeeper(spec: &RunSpec) -> Result<Comparison, Violation> {
    twins::compare(spec, Panel::of_twin)
}

/// Checks one group of properties.
trait Judge {
    /// Looks at the world at one moment. Most moments concern few judges, so this only dispatches, and is inlined.
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings);
}

impl<J: Judge> Judge for Option<J> {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if let Some(judge) = self {
            judge.observe(world, moment, findings);
        }
    }
}

/// What the judges have found at the current moment, and the exceptions that they have made in the run.
#[derive(Debug, Default)]
struct Findings {
    list: Vec<Finding>,
    exceptions: Exceptions,
}

impl Findings {
    /// Reports that server `node` did something for which the run gives no cause.
    fn unjustified(&mut self, node: usize, invariant: &'static str, happened: &str, rule: &str) {
        self.list.push(Finding::Unjustified { node, invariant, happened: happened.into(), rule: rule.into() });
    }

    /// Reports that an event of server `node` contradicts what the simulator knows.
    fn unkept(&mut self, node: usize, invariant: &'static str, event: &Event, lacks: String) {
        self.list.push(Finding::Unkept { node, invariant, event: event.clone(), lacks });
    }
}

/// The judges of one run. The rulings of `liveness` and `procedures` are never left out, because they end the run.
#[derive(Debug, Default)]
pub(crate) struct Panel {
    fairness: Option<fairness::Fairness>,
    reports: Option<reports::Reports>,
    memory: Option<memory::Memory>,
    join: Option<join::Join>,
    timeouts: Option<timeouts::Timeouts>,
    failover: Option<failover::Failover>,
    service: Option<service::Service>,
    detection: Option<detection::Detection>,
    claims: Option<claims::Claims>,
    disks: Option<disks::Disks>,
    integrity: Option<integrity::Integrity>,
    mixed: Option<mixed::Mixed>,
    procedures: Option<procedures::Procedures>,
    mishaps: Option<mishaps::Mishaps>,
    protocol: Option<protocol::Protocol>,
    twins: Option<twins::Twins>,
    liveness: liveness::Liveness,
    findings: Findings,
}

impl Panel {
    /// Returns every judge that applies to this run.
    pub(crate) fn new(spec: &RunSpec) -> Self {
        Self::comparing(spec, &twins::Compared::default())
    }

    fn comparing(spec: &RunSpec, compared: &twins::Compared) -> Self {
        let settings = &spec.settings;
        if settings.operator_mishaps.is_some() {
            // The other judges take all machines for one ensemble.
            return Self { mishaps: Some(mishaps::Mishaps::default()), ..Self::default() };
        }
        Self {
            fairness: fairness::Fairness::new(spec),
            reports: reports::Reports::new(spec),
            memory: memory::Memory::new(settings),
            join: Some(join::Join),
            timeouts: Some(timeouts::Timeouts),
            failover: failover::Failover::new(spec),
            service: service::Service::new(spec),
            detection: detection::Detection::new(spec),
            claims: Some(claims::Claims::new(spec)),
            disks: Some(disks::Disks::new(spec)),
            integrity: Some(integrity::Integrity::new(spec)),
            mixed: Some(mixed::Mixed),
            procedures: Some(procedures::Procedures),
            mishaps: None,
            protocol: protocol::Protocol::new(spec),
            twins: twins::Twins::new(spec, Self::of_twin, compared.clone()),
            liveness: liveness::Liveness::default(),
            findings: Findings::default(),
        }
    }

    /// Returns the judges of a run that is only measured.
    fn of_twin() -> Box<dyn Judges> {
        Box::<Self>::default()
    }

    /// The first violation ends the run, so this order decides which invariant a failure names.
    #[inline(always)]
    fn show_to_all(&mut self, world: &World<'_>, moment: &Moment<'_>) {
        let findings = &mut self.findings;
        self.fairness.observe(world, moment, findings);
        self.reports.observe(world, moment, findings);
        self.memory.observe(world, moment, findings);
        self.join.observe(world, moment, findings);
        self.timeouts.observe(world, moment, findings);
        self.failover.observe(world, moment, findings);
        self.service.observe(world, moment, findings);
        self.detection.observe(world, moment, findings);
        self.claims.observe(world, moment, findings);
        self.disks.observe(world, moment, findings);
        self.integrity.observe(world, moment, findings);
        self.mixed.observe(world, moment, findings);
        self.procedures.observe(world, moment, findings);
        self.mishaps.observe(world, moment, findings);
        self.protocol.observe(world, moment, findings);
        self.twins.observe(world, moment, findings);
        self.liveness.observe(world, moment, findings);
    }
}

impl Judges for Panel {
    /// Each frequent moment is spelled out, so that the compiler leaves in its arm only the judges that it concerns.
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>) -> Option<Vec<Finding>> {
        match *moment {
            Moment::Time => self.show_to_all(world, &Moment::Time),
            Moment::Input(n, input) => self.show_to_all(world, &Moment::Input(n, input)),
            Moment::Action(n, action, bytes) => self.show_to_all(world, &Moment::Action(n, action, bytes)),
            Moment::InputHandled(n) => self.show_to_all(world, &Moment::InputHandled(n)),
            Moment::TurnEnded(n) => self.show_to_all(world, &Moment::TurnEnded(n)),
            _ => self.show_to_all(world, moment),
        }
        if self.findings.list.is_empty() { None } else { Some(std::mem::take(&mut self.findings.list)) }
    }

    fn rule(&mut self, world: &World<'_>, is_out_of_time: bool) -> Ruling {
        let exceptions = &self.findings.exceptions;
        match &world.operators.site {
            // That operator decides when the run ends.
            _ if world.operators.fleet.is_some() => Ruling::End,
            _ if is_out_of_time => self.liveness.rule_at_limit(world, exceptions),
            Some(site) => procedures::rule(world, site),
            None => self.liveness.rule(world, exceptions),
        }
    }

    fn count(&self, triggers: &mut Triggers) {
        self.protocol.iter().for_each(|protocol| protocol.count(triggers));
        self.findings.exceptions.count(triggers);
    }
}
