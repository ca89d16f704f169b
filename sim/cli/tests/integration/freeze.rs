//! Tests that a frozen scenario reproduces the original run and leaves nothing to the generators.

use std::path::Path;

use quorate_sim::scenario::Scenario;
use quorate_sim_cli::freeze::Frozen;
use quorate_sim_cli::source;

fn frozen(from: &Scenario) -> Frozen {
    let frozen = Frozen::new(from).unwrap_or_else(|| panic!("{}: no outcome", from.name));
    assert!(
        frozen.is_same(),
        "{}: the frozen outcome {:?} differs from the original {:?}",
        from.name,
        frozen.again.outcome,
        frozen.first.outcome
    );
    let (spec, text) = (&frozen.scenario.spec, frozen.scenario.to_text());
    assert!(
        !spec.faults.swarm && spec.faults.generate.is_empty(),
        "{}: the frozen scenario still generates faults",
        from.name
    );
    assert_eq!((spec.workload.generate.ops, spec.workload.generate.min_commits), (0, 0), "{}", from.name);
    assert!(spec.timing.snap_count > 0 && spec.timing.window > 0 && spec.timing.epoch_len > 0, "{}", from.name);
    let read = Scenario::parse(&from.name, &text).unwrap_or_else(|problem| panic!("{problem}"));
    assert_eq!(read.to_text(), text, "{}: the text must survive a round trip", from.name);
    let digest = quorate_sim_cli::seed_run::run(&read.spec, None, false).outcome.map(|outcome| outcome.digest);
    assert_eq!(digest, frozen.again.outcome.as_ref().map(|outcome| outcome.digest), "{}", from.name);
    frozen
}

/// A failure can be saved and minimised only if a file expresses every operation and setting of its run.
#[test]
fn every_situation_freezes_to_the_same_run() {
    let (mut faults, mut operations) = (0, 0);
    for seed in 0..130 {
        let spec = frozen(&source::seed_or_file(&seed.to_string(), None).expect("a seed")).scenario.spec;
        faults += spec.faults.explicit.len();
        operations += spec.workload.explicit.len();
    }
    assert!(faults > 500 && operations > 10_000, "{faults} faults and {operations} operations are too few");
}

#[test]
fn freezing_a_scenario_file_is_idempotent() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    for name in [
        "session/ephemerals-survive-failover",
        "network/partitioned-leader-commits-nothing",
        "disk/whole-ensemble-power-loss",
    ] {
        let from = source::file(&root.join(format!("{name}.json")), None).expect("a scenario");
        let first = frozen(&from);
        let again = frozen(&first.scenario);
        assert_eq!(again.scenario.spec, first.scenario.spec, "{name}: freezing a second time changed the spec");
    }
}

/// The frozen file must also record the condition that ends the run.
#[test]
fn runs_without_writes_or_with_unfinished_work_are_frozen() {
    let file = |rest: &str| {
        let text =
            format!(r#"{{"schema": "quorate-scenario/1", "name": "a", {rest}, "expect": {{"verdict": "pass"}}}}"#);
        Scenario::parse("a", &text).unwrap_or_else(|problem| panic!("{problem}"))
    };
    // In the first two cases no client writes, so the run must not wait for a commit.
    for (rest, is_unfinished) in [
        (r#""seed": 5, "workload": {"generate": {"mix": {"get": 1}}}"#, false),
        (r#""seed": 5, "topology": {"clients": 0}"#, false),
        (r#""seed": 5, "timing": {"max_ticks": 210}, "workload": {"generate": {"ops": 9000}}"#, true),
    ] {
        let frozen = frozen(&file(rest));
        assert_eq!(frozen.again.verdict, "pass", "{rest}");
        assert_eq!(frozen.scenario.spec.workload.unfinished, is_unfinished, "{rest}");
    }
}
