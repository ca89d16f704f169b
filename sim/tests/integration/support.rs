//! The runs that several tests share.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorate_sim::check::trigger::Triggers;
use quorate_sim::report::exercised::Exercised;
use quorate_sim::{Checks, Options, RunSpec, Verdict, run_counted};

/// Returns a run of three servers with many random faults. Unlike a generated run, it can be changed freely.
pub(crate) fn swarm(seed: u64) -> RunSpec {
    let mut spec = RunSpec::default();
    spec.seed = seed;
    spec
}

/// What the runs of some seeds have done together.
#[derive(Default)]
pub(crate) struct Campaign {
    pub(crate) invariants: BTreeSet<&'static str>,
    pub(crate) triggers: Triggers,
    /// The operations that the model has checked, with their error codes.
    pub(crate) checked: BTreeSet<(&'static str, i32)>,
    /// The most reconfigurations that succeeded in one run with incremental ones.
    pub(crate) incremental_reconfigs: u64,
}

impl Campaign {
    pub(crate) fn add(&mut self, spec: &RunSpec) {
        let mut checks = (Exercised::new(spec), Checks::new(spec));
        let (outcome, counted) = run_counted(spec, &mut checks, Options::default());
        assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Excused), "{}: {:?}", spec.seed, outcome.violation);
        self.invariants.extend(checks.0.invariants(spec));
        self.triggers.merge(&counted);
        for (name, err, count) in checks.1.judged().iter() {
            self.checked.insert((name, err));
            if (name, err) == ("reconfig", 0) && spec.workload.generate.mix.contains_key("joins") {
                self.incremental_reconfigs = self.incremental_reconfigs.max(count);
            }
        }
    }
}

/// The seeds that must draw every feature.
pub(crate) const FIRST_SEEDS: u64 = 300;

/// The campaign of the first seeds, which runs once for all tests.
pub(crate) static CAMPAIGN: LazyLock<Campaign> = LazyLock::new(|| {
    let mut campaign = Campaign::default();
    (0..FIRST_SEEDS).for_each(|seed| campaign.add(&RunSpec::from_seed(seed)));
    campaign
});
