//! Repeats a production run with servers that behave as ZooKeeper's, and checks that Quorate's clients have fared no
//! worse: T1 to T5 (docs/production-runs.md).
//!
//! The two runs diverge, and near a threshold either may be unlucky. So a difference counts only if ZooKeeper also
//! rides out faults that are a little longer, and if Quorate is worse under other seeds too. A campaign
//! adds up the differences that do not count, and so finds those that are no chance.

pub(crate) mod by_fault;
mod rules;

use std::cell::RefCell;
use std::rc::Rc;

use serde::Serialize;

use super::{Findings, Judge};
use crate::Options;
use crate::base::names::{fault_name, host_name};
use crate::check::observe::{NoCheck, Verdict, Violation};
use crate::check::trigger::{Exception, Exceptions};
use crate::report::costs::{Costs, Ledger};
use crate::spec::{FaultKind, RunSpec};
use crate::world::World;
use crate::world::hook::{Finding, Judges, Moment};
use rules::Figure;

/// How much longer the faults of the further references are: a quarter, and this many ms.
const LONGER_MS: i64 = 100;
const LONGER_REFERENCES: usize = 3;
/// The maximum number of seeds for those references. With another first leader, a fault may affect an unused link.
const SEEDS_MAX: u64 = 8;
/// The number of other seeds under which Quorate must be worse too.
const REPEATS: usize = 2;

/// One way in which Quorate's clients fare worse.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Shortfall {
    /// The invariant, from `T1` to `T5`.
    pub invariant: &'static str,
    /// The name of the figure that is worse.
    pub figure: &'static str,
    /// What the clients saw on both kinds of server.
    pub text: String,
    /// The exception that accepts this cost. Without one, a production run fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<&'static str>,
}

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
    /// Where they fare worse, but not robustly.
    pub by_chance: Vec<Shortfall>,
    /// The figures in which they fare better.
    pub better: Vec<&'static str>,
    /// The faults of the run that the model survives as Quorate does, because it has the same protections.
    pub unmodelled: Vec<&'static str>,
    /// The last kind of fault on servers, by which a campaign groups its comparisons.
    #[serde(skip)]
    pub fault: &'static str,
}

/// Receives the comparison of a production run.
pub(super) type Compared = Rc<RefCell<Option<Comparison>>>;

/// Makes the judges for one twin. They only end the run.
pub(super) type Umpire = fn() -> Box<dyn Judges>;

/// Runs `spec` on both kinds of server. Fails if a server panics.
pub(super) fn compare(spec: &RunSpec, umpire: Umpire) -> Result<Comparison, Violation> {
    compare_with(spec, measure(spec, umpire)?, umpire, &Exceptions::default())
}

fn compare_with(spec: &RunSpec, quorate: Costs, umpire: Umpire, made: &Exceptions) -> Result<Comparison, Violation> {
    let mut twin = spec.clone();
    twin.topology.zookeeper = (0..spec.servers()).map(host_name).collect();
    let zookeeper = measure(&twin, umpire)?;
    let (mut suspects, mut excuses) = (Vec::new(), Vec::new());
    for figure in Figure::ALL {
        let own = Exceptions::default();
        let is_worse = rules::judge(spec, figure, &quorate, std::slice::from_ref(&zookeeper), &own).is_some();
        suspects.extend(is_worse.then_some(figure));
        excuses.push(made.add(&own).filter(|_| !is_worse).unwrap_or(Exception::DivergedTwin));
    }
    let robust = confirm(spec, twin, [&quorate, &zookeeper], &suspects, umpire)?;
    let (mut findings, mut by_chance) = (Vec::new(), Vec::new());
    for (kind, exception) in Figure::ALL.into_iter().zip(excuses) {
        let ((figure, invariant), is_chance) = (kind.names(), exception == Exception::DivergedTwin);
        if let Some((_, text)) = robust.iter().find(|(other, _)| *other == kind) {
            findings.push(Shortfall { invariant, figure, text: text.clone(), exception: None });
        } else if let Some([own, other]) = kind.excess(&quorate, &zookeeper) {
            let text = format!("{figure}: {own}, and {other} on the model of ZooKeeper");
            let list = if made.allow(exception, is_chance) { &mut by_chance } else { &mut findings };
            list.push(Shortfall { invariant, figure, text, exception: Some(exception.name()) });
        } else {
            made.allow(exception, suspects.contains(&kind));
        }
    }
    let better = Figure::ALL.into_iter().filter(|kind| kind.excess(&zookeeper, &quorate).is_some());
    let better = better.map(|kind| kind.names().0).collect();
    let name = |kind: &FaultKind| fault_name(kind.name());
    let mut unmodelled: Vec<_> = quorate.faults.iter().filter(|kind| !is_modelled(**kind)).map(name).collect();
    unmodelled.sort_unstable();
    unmodelled.dedup();
    let fault = quorate.faults.last().map_or("none", name);
    Ok(Comparison { reference: "model", quorate, zookeeper, findings, by_chance, better, unmodelled, fault })
}

/// Returns whether the model reacts to this fault as ZooKeeper does. It has Quorate's storage, memory of addresses and
/// proofs of histories.
const fn is_modelled(kind: FaultKind) -> bool {
    use FaultKind as K;
    let is_damage =
        matches!(kind, K::Wipe | K::BitRot | K::LoseFiles | K::LoseSnapshots | K::LatentError | K::Misdirected);
    let is_bad_disk = matches!(kind, K::StaleRead | K::DiskError | K::DiskFull | K::LyingDisk | K::Leftovers);
    !is_damage && !is_bad_disk && !matches!(kind, K::Restore | K::Standalone | K::Clone | K::NameService)
}

/// Returns those of the `suspects` in which `spec` is robustly worse than its `twin`, each with a description.
fn confirm(
    spec: &RunSpec,
    mut twin: RunSpec,
    [own, reference]: [&Costs; 2],
    suspects: &[Figure],
    umpire: Umpire,
) -> Result<Vec<(Figure, String)>, Violation> {
    let judge = |figure, own: &Costs, references: &[Costs]| {
        rules::judge(spec, figure, own, references, &Exceptions::default()).map(|text| (figure, text))
    };
    let worse =
        |references: &[Costs]| -> Vec<_> { suspects.iter().filter_map(|it| judge(*it, own, references)).collect() };
    for ms in twin.faults.explicit.iter_mut().filter_map(|fault| fault.hold_ms.as_mut()) {
        *ms += *ms / 4 + LONGER_MS;
    }
    // The seed decides when clients write, so a repeat needs a reference that the faults hit alike.
    let (mut references, mut alike) = (vec![reference.clone()], Vec::new());
    for other in 0..SEEDS_MAX {
        if alike.len() < LONGER_REFERENCES && !worse(&references).is_empty() {
            let costs = measure(&RunSpec { seed: spec.seed ^ other, ..twin.clone() }, umpire)?;
            alike.extend((costs.first_leader == own.first_leader).then_some(other));
            references.push(costs);
        }
    }
    let mut findings = worse(&references);
    for other in alike.into_iter().filter(|other| *other > 0).chain(SEEDS_MAX..).take(REPEATS) {
        if !findings.is_empty() {
            let again = measure(&RunSpec { seed: spec.seed ^ other, ..spec.clone() }, umpire)?;
            findings.retain(|(figure, _)| judge(*figure, &again, &references).is_some());
        }
    }
    Ok(findings)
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
pub(super) struct Twins {
    umpire: Umpire,
    compared: Compared,
}

impl Twins {
    pub(super) fn new(spec: &RunSpec, umpire: Umpire, compared: Compared) -> Option<Self> {
        spec.has_twin().then_some(Self { umpire, compared })
    }

    fn judge(&self, world: &World<'_>, findings: &mut Findings) {
        let Some(ledger) = &world.journal.ledger else { return };
        let at_ms = world.journal.ms();
        let is_violation = |finding: &&Shortfall| {
            finding.exception.is_none() && !world.spec.checks.skip.iter().any(|id| id == finding.invariant)
        };
        let violation = match compare_with(world.spec, ledger.costs(), self.umpire, &findings.exceptions) {
            Ok(comparison) => {
                let first = comparison.findings.iter().find(is_violation).cloned();
                self.compared.replace(Some(comparison));
                first.map(|Shortfall { invariant, text, .. }| Violation {
                    invariant,
                    at_ms,
                    node: None,
                    text,
                    earlier: None,
                })
            }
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
