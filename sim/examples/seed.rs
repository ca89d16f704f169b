//! Generates an ensemble with clients and faults from one seed, runs it and prints the verdict.
//!
//! `cargo run -p quorate-sim --example seed`

use quorate_sim::{Checks, Options, RunSpec, Verdict, run};

/// The seed that determines the ensemble, the clients and the faults.
const SEED: u64 = 7;

fn main() {
    let spec = RunSpec::from_seed(SEED);
    let outcome = run(&spec, &mut Checks::new(&spec), Options::default());
    println!(
        "seed {SEED}: {}, {} transactions, {} leader changes, {} effective faults, run digest {:#018x}",
        outcome.verdict.name(),
        outcome.commits,
        outcome.leader_changes,
        outcome.faults_effective,
        outcome.digest
    );
    // `Excused` means that the run is inconclusive: its faults went beyond the fault model.
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Excused), "{:?}", outcome.violation);

    let again = run(&spec, &mut Checks::new(&spec), Options::default());
    assert_eq!(outcome, again, "the same seed must produce the same run");
}
