//! Adds a custom check to the standard ones: a limit on how long a client may wait for a reply.
//!
//! `cargo run -p quorate-sim --example own_check`

use quorate_sim::{Check, Checks, Obs, Observation, Options, Outcome, RunSpec, Verdict, Violation, run};

/// The maximum time that a client may wait for a reply, in virtual ms.
struct MaxLatency(i64);

impl Check for MaxLatency {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        let Obs::Replied { client, request, asked_ms, .. } = what.what else { return Ok(()) };
        let waited = what.time_ms - asked_ms;
        if waited <= self.0 {
            return Ok(());
        }
        Err(Violation::new(
            "max-latency",
            what,
            format!("client {client} waited {waited} ms for the reply to {request:?}"),
        ))
    }
}

/// Runs a seed with the standard checks and the custom one. The first violation ends the run.
fn run_with(max_latency: MaxLatency, seed: u64) -> Outcome {
    let spec = RunSpec::from_seed(seed);
    run(&spec, &mut (Checks::new(&spec), max_latency), Options::default())
}

fn main() {
    for seed in 0..10 {
        let outcome = run_with(MaxLatency(10_000), seed);
        println!("seed {seed}: {}", outcome.verdict.name());
        assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Excused), "{:?}", outcome.violation);
    }

    // Show that the check can fail: no reply arrives in zero time.
    let violation = run_with(MaxLatency(0), 0).violation.expect("a reply takes time");
    assert_eq!(violation.invariant, "max-latency");
    println!("with a limit of 0 ms: {}", violation.text);
}
