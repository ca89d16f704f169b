//! Tests the results of shrinking. A predicate decides which candidates fail, so the candidates do not have to be run.

use quorate_sim::observe::NoCheck;
use quorate_sim::scenario::freeze::freeze;
use quorate_sim::search::shrink::{Size, Trial, shrink};
use quorate_sim::spec::{Dist, FaultKind};
use quorate_sim::{Options, Outcome, RunSpec, Verdict, Violation, run};

use crate::support::swarm;

/// A trial in which a candidate fails if the test's predicate matches it.
struct FakeTrial<F> {
    fails: F,
    outcome: Outcome,
    sizes: Vec<Size>,
}

impl<F: Fn(&RunSpec) -> bool> Trial for FakeTrial<F> {
    fn first(&mut self, candidates: &[RunSpec]) -> Option<(usize, Outcome)> {
        let at = candidates.iter().position(&self.fails)?;
        let mut outcome = self.outcome.clone();
        outcome.faults.clone_from(&candidates[at].faults.explicit);
        Some((at, outcome))
    }
    fn is_over(&self) -> bool {
        false
    }
    fn found(&mut self, size: &Size) {
        self.sizes.push(*size);
    }
}

/// Returns the frozen scenario of a seed with many faults, and an outcome that pretends that the run failed at its end.
fn failing(seed: u64) -> (RunSpec, Outcome) {
    let mut spec = swarm(seed);
    spec.topology.voters = 5;
    spec.topology.observers = 2;
    spec.timing.fault_ticks = 60;
    (spec.workload.generate.ops, spec.workload.generate.min_commits) = (100, 0);
    let mut outcome = run(&spec, &mut NoCheck, Options { record: true, ..Options::default() });
    let text = "pretended".to_owned();
    outcome.verdict = Verdict::Violation;
    outcome.violation = Some(Violation { invariant: "Z5", at_ms: outcome.end_ms, node: None, text, earlier: None });
    (freeze(&spec, &outcome), outcome)
}

fn shrunk(seed: u64, fails: impl Fn(&RunSpec) -> bool) -> (Size, RunSpec, Vec<Size>) {
    let (spec, outcome) = failing(seed);
    assert!(fails(&spec), "the original scenario must fail");
    let mut trial = FakeTrial { fails, outcome: outcome.clone(), sizes: Vec::new() };
    let (small, outcome) = shrink(&spec, &outcome, &mut trial);
    assert!((trial.fails)(&small), "the shrunk scenario must still fail");
    (Size::of(&small, &outcome), small, trial.sizes)
}

/// Returns the first seed whose scenario matches the predicate.
fn seed_with(fails: impl Fn(&RunSpec) -> bool) -> u64 {
    (0..200).find(|seed| fails(&failing(*seed).0)).expect("one of 200 seeds matches")
}

#[test]
fn only_the_necessary_parts_remain() {
    let has_power_loss = |spec: &RunSpec| spec.faults.explicit.iter().any(|f| f.kind == FaultKind::PowerCut);
    let write = |spec: &RunSpec| spec.workload.explicit.iter().any(|op| op.op == "create");
    let fails = |spec: &RunSpec| has_power_loss(spec) && write(spec);
    let (size, spec, sizes) = shrunk(seed_with(fails), fails);
    let expected = Size { servers: 1, clients: 1, faults: 1, cuts: 1, operations: 1, writes: 1, ms: size.ms };
    assert_eq!(size, expected);
    assert_eq!(spec.network.delay, Dist::Const { us: 1000 });
    let op = &spec.workload.explicit[0];
    assert_eq!((op.data.as_str(), op.version, op.client), ("", -1, 1));
    assert!(sizes.windows(2).all(|w| w[1].servers <= w[0].servers), "shrinking must never add servers");
}

#[test]
fn remaining_servers_are_renumbered() {
    // Two different servers must go down, and a client must connect to a third one.
    let fails = |spec: &RunSpec| {
        let kills = spec.faults.explicit.iter().filter(|f| matches!(f.kind, FaultKind::Kill | FaultKind::PowerCut));
        let down: Vec<&str> = kills.filter_map(|f| f.node.as_deref()).collect();
        let attached = spec.workload.explicit.iter().filter(|op| op.op == "attach");
        let up = attached.filter(|op| !down.contains(&op.path.as_str())).count();
        down.iter().any(|n| *n != down[0]) && up > 0
    };
    let (size, spec, _) = shrunk(seed_with(fails), fails);
    assert_eq!((size.servers, size.faults, size.operations), (3, 2, 0), "{spec:?}");
    let names = spec.faults.explicit.iter().filter_map(|f| f.node.clone());
    let mut names: Vec<String> = names.chain(spec.workload.explicit.iter().map(|op| op.path.clone())).collect();
    names.sort_unstable();
    assert_eq!(names, ["s1", "s2", "s3"]);
}

#[test]
fn shrinking_is_deterministic() {
    let fails = |spec: &RunSpec| spec.faults.explicit.len() >= 2 && spec.workload.explicit.len() >= 3;
    let seed = seed_with(fails);
    let (first, again) = (shrunk(seed, fails), shrunk(seed, fails));
    assert_eq!(first.1, again.1);
    assert_eq!((first.0.faults, first.1.workload.explicit.len()), (2, 3));
}

#[test]
fn only_the_necessary_settings_and_knobs_remain() {
    let (mut spec, outcome) = failing(1);
    let named = [("needless-snap", 1), ("early-step-down", 1), ("path_depth", 4), ("skip_acl", 1)];
    for (name, value) in named {
        spec.set_setting(name, value).expect("a setting");
    }
    let fails = |spec: &RunSpec| spec.setting("needless-snap").is_some() && spec.setting("path_depth").is_some();
    let (small, _) = shrink(&spec, &outcome, &mut FakeTrial { fails, outcome: outcome.clone(), sizes: Vec::new() });
    assert_eq!(named.map(|(name, _)| small.setting(name)), [Some(1), None, Some(4), None]);
}
