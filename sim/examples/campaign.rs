//! Runs seeds and scenario files until one fails, and prints each run's digest. In a build with planted bugs, a file
//! must instead detect each bug that it names. `.ci/run` and the tools in `tests/simulator` use this program, because it
//! builds much faster than the whole binary.
//!
//! `cargo run -p quorate-sim --example campaign -- 0..10 scenarios/members/*.json`

// This program reads its arguments and files, which the library must not do.
#![allow(clippy::disallowed_methods)]

use std::error::Error;

use quorate_sim::scenario::{DETERMINISM, Scenario};
use quorate_sim::{Checks, Options, Outcome, RunSpec, Verdict, run};

fn checked_run(name: &str, spec: &RunSpec) -> Outcome {
    let outcome = run(spec, &mut Checks::new(spec), Options::default());
    println!("{name} {:#018x}", outcome.digest);
    outcome
}

fn seed(seed: u64) -> Result<(), Box<dyn Error>> {
    let outcome = checked_run(&seed.to_string(), &RunSpec::from_seed(seed));
    match outcome.violation.filter(|_| outcome.verdict != Verdict::Excused) {
        Some(violation) => Err(format!("seed {seed} violates {}", violation.invariant).into()),
        None => Ok(()),
    }
}

fn detects(path: &str, scenario: &Scenario, bug: &str) -> Result<(), Box<dyn Error>> {
    let (name, spec) = (format!("{path} with {bug}"), scenario.planted(bug));
    let outcome = checked_run(&name, &spec);
    let expects_difference = spec.checks.twice && scenario.expect.mutants[bug].iter().any(|id| id == DETERMINISM);
    if expects_difference && checked_run(&name, &spec).digest != outcome.digest {
        return Ok(());
    }
    match scenario.differences_with(bug, &outcome).iter().flatten().next() {
        Some(difference) => Err(format!("{path}: {difference}; run `cargo tools-planted renew`").into()),
        None => Ok(()),
    }
}

fn file(path: &str) -> Result<(), Box<dyn Error>> {
    let scenario = Scenario::parse(path, &std::fs::read_to_string(path)?).map_err(|problem| problem.to_string())?;
    if cfg!(feature = "mutants") {
        return scenario.expect.mutants.keys().try_for_each(|bug| detects(path, &scenario, bug));
    }
    if scenario.spec.mutant.is_some() {
        println!("{path} needs a planted bug");
        return Ok(());
    }
    let outcome = checked_run(path, &scenario.spec);
    match scenario.differences(&outcome, 0).first() {
        Some(difference) => Err(format!("{path}: {difference}").into()),
        None => Ok(()),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    std::env::args().skip(1).try_for_each(|argument| match argument.split_once("..") {
        Some((first, end)) if !argument.ends_with(".json") => (first.parse()?..end.parse()?).try_for_each(seed),
        _ => file(&argument),
    })
}
