//! Repeats a production run with servers that behave as ZooKeeper's, and checks that Quorate's clients have fared no
//! worse: T1 to T5 (docs/production-runs.md).
//!
//! The two runs diverge, and near a threshold either may be unlucky. So a difference counts only if ZooKeeper also
//! rides out faults that are a little longer, and if Quorate is worse under another seed too.

mod rules;

use serde::Serialize;

use super::{Findings, Judge};
use crate::Options;
use crate::base::names::host_name;
use crate::check::observe::{NoCheck, RunKind, Verdict, Violation};
use crate::check::trigger::Exceptions;
use crate::report::costs::{Costs, Ledger};
use crate::spec::{RunSettings, RunSpec};
use crate::world::World;
use crate::world::hook::{Finding, Judges, Moment};
pub use rules::Shortfall;

/// How much longer the faults of the further references are: a quarter, and this many ms.
const LONGER_MS: i64 = 100;
const LONGER_REFERENCES: usize = 3;
/// The maximum number of seeds for those references. With another first leader, a fault may affect an unused link.
const SEEDS_MAX: u64 = 8;

/// What a run costs its clients on Quorate, and on the simulator's model of ZooKeeper.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Comparison {
    /// Always `model`: ZooKeeper's own code does not run.
    reference: &'static str,
    /// The costs on the servers of the run.
    pub quorate: Costs,
    /// The costs if every server behaves as ZooKeeper's.
    pub zookeeper: Costs,
    /// Where Quorate's clients fare worse, and not by chance.
    pub findings: Vec<Shortfall>,
}

/// Makes the judges for one twin. They only end the run.
pub(super) type Umpire = fn() -> Box<dyn Judges>;

/// Runs `spec` on both kinds of server. Fails if a server panics.
pub(super) fn compare(spec: &RunSpec, umpire: Umpire) -> Result<Comparison, Violation> {
    compare_with(spec, measure(spec, umpire)?, umpire, &Exceptions::default())
}

fn compare_with(spec: &RunSpec, quorate: Costs, umpire: Umpire, made: &Exceptions) -> Result<Comparison, Violation> {
    let mut twin = spec.clone();
    twin.topology.zookeeper = (0..spec.servers()).map(host_name).collect();
    let mut references = vec![measure(&twin, umpire)?];
    let mut findings = rules::shortfalls(spec, &quorate, &references, made);
    for ms in twin.faults.explicit.iter_mut().filter_map(|fault| fault.hold_ms.as_mut()) {
        *ms += *ms / 4 + LONGER_MS;
    }
    let unused = Exceptions::default();
    for other in 0..SEEDS_MAX {
        let alike = references[1..].iter().filter(|costs| costs.first_leader == quorate.first_leader).count();
        if !findings.is_empty() && alike < LONGER_REFERENCES {
            references.push(measure(&RunSpec { seed: spec.seed ^ other, ..twin.clone() }, umpire)?);
            findings = rules::shortfalls(spec, &quorate, &references, &unused);
        }
    }
    if !findings.is_empty() {
        // The seed decides when clients write, so the second one needs a reference that the faults hit alike.
        let alike = (1..).zip(&references[2..]).find(|(_, costs)| costs.first_leader == quorate.first_leader);
        let again =
            measure(&RunSpec { seed: spec.seed ^ alike.map_or(1, |(other, _)| other), ..spec.clone() }, umpire)?;
        let repeated = rules::shortfalls(spec, &again, &references, &unused);
        findings.retain(|finding| repeated.iter().any(|other| other.invariant == finding.invariant));
    }
    Ok(Comparison { reference: "model", quorate, zookeeper: references.swap_remove(0), findings })
}

fn measure(spec: &RunSpec, umpire: Umpire) -> Result<Costs, Violation> {
    let mut check = NoCheck;
    let mut world = World::new(spec, &mut check, umpire(), Options::default());
    world.journal.ledger = Some(Ledger::new(spec));
    world.mixed.counts_pauses = true;
    world.play();
    match world.journal.violation.take() {
        Some(panic) if panic.invariant == "panic" => Err(panic),
        _ => Ok(world.journal.ledger.as_ref().map(Ledger::costs).unwrap_or_default()),
    }
}

/// Judges a production run when it has ended.
#[derive(Debug)]
pub(super) struct Twins(Umpire);

impl Twins {
    pub(super) fn new(spec: &RunSpec, settings: &RunSettings, umpire: Umpire) -> Option<Self> {
        (spec.kind_with(settings) == RunKind::Production && spec.checks.safety).then_some(Self(umpire))
    }

    fn judge(&self, world: &World<'_>, findings: &mut Findings) {
        let Some(ledger) = &world.journal.ledger else { return };
        let at_ms = world.journal.ms();
        let is_checked = |finding: &Shortfall| !world.spec.checks.skip.iter().any(|id| id == finding.invariant);
        let violation = match compare_with(world.spec, ledger.costs(), self.0, &findings.exceptions) {
            Ok(comparison) => comparison
                .findings
                .into_iter()
                .find(is_checked)
                .map(|Shortfall { invariant, text }| Violation { invariant, at_ms, node: None, text, earlier: None }),
            Err(panic) => Some(Violation { at_ms, text: format!("in a twin of the run: {}", panic.text), ..panic }),
        };
        findings.list.extend(violation.map(|violation| Finding::Failure(Verdict::Violation, violation)));
    }
}

impl Judge for Twins {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if matches!(moment, Moment::Settled) {
            self.judge(world, findings);
        }
    }
}
