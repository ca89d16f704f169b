//! Tests of `expect.reaches`, in each command that reads or writes a scenario.

use std::time::Duration;

use quorate_sim::scenario::Scenario;
use quorate_sim::{Options, Simulation};
use quorate_sim_cli::freeze::Frozen;
use quorate_sim_cli::minimise::{Bounds, minimise};
use quorate_sim_cli::{findings, seed_run};
use quorate_support::signals::Stop;

const POWER_CUT: &str = r#"{"at": "1s", "do": "power-cut-all", "node": "*", "for": "100ms"}"#;

fn parse(faults: &str, expect: &str) -> Result<Scenario, String> {
    let keys = format!(r#""duration": "2s", "faults": [{faults}], "expect": {{{expect}}}"#);
    let text = format!(r#"{{"schema": "quorate-scenario/2", {keys}}}"#);
    Scenario::parse("s.json", &text).map_err(|problem| problem.to_string())
}

fn differences(scenario: &Scenario) -> Vec<String> {
    let ran = seed_run::run(&scenario.spec, None, false);
    findings::differences(scenario, &ran).iter().map(ToString::to_string).collect()
}

#[test]
fn a_run_that_misses_a_case_says_which() {
    let expect = r#""reaches": ["sync-diff", "all-lose-power"]"#;
    assert_eq!(differences(&parse(POWER_CUT, expect).unwrap()), [""; 0]);
    let calm = parse("", expect).unwrap();
    let [missed] = &differences(&calm)[..] else { panic!("{:?}", differences(&calm)) };
    assert!(missed.starts_with("expect.reaches[1]: the run missed all-lose-power (every server"), "{missed}");
}

#[test]
fn invalid_names_are_refused() {
    for (expect, error) in [
        (r#""reaches": ["torn-tale"]"#, r#"unknown case "torn-tale"; did you mean "torn-tail"?"#),
        (r#""reaches": ["x"]"#, "`quorate sim schema` lists"),
        (r#""reaches": []"#, "list at least one case"),
        (r#""reaches": "torn-tail""#, "expected a list"),
        (r#""mutants": {"reaches": ["Z1"]}"#, "unknown planted bug"),
    ] {
        let got = parse("", expect).unwrap_err();
        assert!(got.contains(error), "{got}");
    }
}

#[test]
fn cases_survive_writing_and_freezing() {
    let scenario = parse(POWER_CUT, r#""reaches": ["all-lose-power"], "mutants": {"K01": ["Z13"]}"#).unwrap();
    let frozen = Frozen::new(&scenario).unwrap().scenario;
    for text in [scenario.to_text(), scenario.with_seed(3).to_text(), frozen.to_text()] {
        let expect = Scenario::parse("s.json", &text).unwrap().expect;
        assert!(expect.reaches == ["all-lose-power"] && expect.mutants.keys().eq(["K01"]), "{text}");
    }
}

#[test]
fn a_minimised_file_keeps_the_cases_that_it_reaches() {
    let expect = r#""reaches": ["all-lose-power", "clone-syncs"], "longest_outage": "50ms""#;
    let bounds = Bounds { budget: Duration::from_secs(600), jobs: 1, tell: false };
    let small = minimise(&parse(POWER_CUT, expect).unwrap(), "small", &bounds, &Stop::default()).unwrap();
    assert_eq!(small.scenario.expect.reaches, ["all-lose-power"]);
}

#[test]
fn the_run_of_an_application_must_reach_its_cases() {
    let failure = |faults| {
        let scenario = parse(faults, r#""reaches": ["quorum-returns"]"#).unwrap();
        let report = Simulation::run(&scenario, Options::default(), |sim| {
            sim.run_until(Duration::from_secs(2)).unwrap();
            Ok(())
        });
        report.unwrap().failure().map(|failure| failure.kind.clone())
    };
    assert_eq!((failure(POWER_CUT), failure("")), (None, Some("expect.reaches[0]".into())));
}
