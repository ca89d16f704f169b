//! Each planted bug is found by a seed that passes without the bug, and the saved scenario file finds the bug again.
#![cfg(feature = "mutants")]

use std::panic;
use std::sync::Once;
use std::time::Duration;

use quorate_sim::scenario::Scenario;
use quorate_sim_cli::minimise::{Bounds, minimise};
use quorate_sim_cli::{seed_run, source};
use quorate_support::signals::Stop;
use quorate_tools::catalogue;
use quorate_tools::mutants::{SearchOptions, replays, search};
use rustix::process::{Pid, Signal, kill_process};

use crate::tool;

/// The number of seeds within which every planted bug must be found. Do not raise it without a reason.
const SEEDS: u64 = 20_000;

/// Installs the simulator's panic hook in addition to the default one. The hook is process-wide, and on its own it would
/// hide the failure messages of all other tests.
fn record_panics() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let print = panic::take_hook();
        seed_run::quiet_panics();
        let record = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            record(info);
            print(info);
        }));
    });
}

#[test]
fn every_planted_bug_is_found() {
    record_panics();
    let how = SearchOptions { seeds: 0..SEEDS, budget: Duration::from_secs(600), trials: 1, jobs: 2 };
    let mut missed = Vec::new();
    // Only one seed in tens of thousands finds a bug of the `Q` series, so scenario files cover those.
    for row in catalogue::rows().filter(|row| row.is_planted() && !row.id.starts_with('Q')) {
        let found = search(&row.id, &how, &Stop::default(), |_| ()).expect("this build can plant bugs");
        let Some((ran, _)) = found.kill else {
            missed.push(&row.id);
            continue;
        };
        assert!(replays(&ran), "{}, seed {}: the saved scenario gives a different result", row.id, ran.seed);
    }
    assert!(missed.is_empty(), "not found within {SEEDS} seeds: {missed:?}");
}

/// Minimising a failing seed yields a small scenario that still finds the bug, whatever the number of threads.
#[test]
fn failing_seeds_are_minimised() {
    record_panics();
    for id in ["K06", "B52"] {
        // A fixed seed would stop finding its bug when the server's timing changes.
        let scenario =
            |seed: u64| source::seed_or_file(&seed.to_string(), Some(id)).expect("this build can plant bugs");
        let fails = |from: &Scenario| seed_run::run(&from.spec, None, false).failed();
        let from = (0..1000).map(scenario).find(fails).expect("a seed finds the bug");
        let small = |jobs| {
            let bounds = Bounds { budget: Duration::from_secs(600), jobs, tell: false };
            minimise(&from, "small", &bounds, &Stop::default()).expect("the seed fails")
        };
        let (one, two) = (small(1), small(2));
        assert_eq!(one.scenario, two.scenario, "{id}: the result must not depend on the number of threads");
        assert!(one.replays, "{id}: {}", one.scenario.to_text());
        let after = one.after;
        assert!(after.servers <= 3 && after.cuts <= 3 && after.writes <= 3, "{id}: {after:?}");
        assert_eq!(one.scenario.expect.mutants.keys().collect::<Vec<_>>(), [id]);
    }
    let clean = source::seed_or_file("7", None).expect("a seed");
    let bounds = Bounds { budget: Duration::from_secs(1), jobs: 1, tell: false };
    let why = minimise(&clean, "small", &bounds, &Stop::default()).expect_err("the seed passes");
    assert!(why.contains("does not fail"), "{why}");
}

/// An interrupted search exits with 130 and does not overwrite the results table.
#[test]
fn sigint_stops_the_search_and_keeps_the_table() {
    let table = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("interrupted-table.md");
    std::fs::write(&table, "whole").expect("writable");
    // The first bug is found quickly; the second is almost never found.
    let mut child = tool("mutants")
        .args(["--ids", "K01,Q15", "--trials", "1", "--json", "--table"])
        .arg(&table)
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::null())
        .spawn()
        .expect("the tool starts");
    let mut output = std::io::BufReader::new(child.stdout.take().expect("piped"));
    let mut line = String::new();
    std::io::BufRead::read_line(&mut output, &mut line).expect("a row");
    kill_process(Pid::from_child(&child), Signal::INT).expect("the tool runs");
    assert!(line.contains("K01"), "{line}");
    std::io::copy(&mut output, &mut std::io::sink()).expect("the remaining output is readable");
    assert_eq!(child.wait().expect("the process exits").code(), Some(130));
    assert_eq!(std::fs::read_to_string(&table).expect("the table still exists"), "whole");
}
