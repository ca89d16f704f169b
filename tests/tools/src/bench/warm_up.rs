//! Loads servers until they are in a steady state. Java's JIT compiler takes CPU time from the server, which meanwhile
//! also runs slower code.

use std::io;
use std::time::{Duration, Instant};

use crate::bench::servers::Ensemble;
use crate::bench::{BenchSettings, threads};

/// Part of the names of HotSpot's compiler threads, such as `C2 CompilerThread0`.
const COMPILER_THREADS: &str = "CompilerThre";
/// The share of the servers' CPU time below which the compiler counts as finished.
const STEADY_SHARE: f64 = 0.02;
/// The longest warm-up, in rounds.
const MAX_ROUNDS: usize = 60;

/// Calls `work` with the time for which it must load the ensemble, until a round passes almost without compilation.
pub(crate) fn until_steady<T>(
    setting: &BenchSettings,
    ensemble: &Ensemble,
    mut work: impl FnMut(Duration) -> io::Result<T>,
) -> io::Result<()> {
    let compiling = || ensemble.pids().map(|pid| threads::cpu_seconds(pid, COMPILER_THREADS)).sum::<io::Result<f64>>();
    let began = Instant::now();
    work(setting.warm_up)?;
    if compiling()? == 0.0 {
        return Ok(());
    }
    for _ in 0..MAX_ROUNDS {
        let (compiled, used) = (compiling()?, ensemble.cpu_seconds()?);
        work(setting.round)?;
        let share = (compiling()? - compiled) / (ensemble.cpu_seconds()? - used);
        // The share is negative if a compiler thread has ended, which says nothing about the others.
        if (0.0..STEADY_SHARE).contains(&share) {
            eprintln!("  steady after {} s", began.elapsed().as_secs());
            return Ok(());
        }
    }
    eprintln!("  warning: Java still compiles after {} s; raise --seconds", began.elapsed().as_secs());
    Ok(())
}
