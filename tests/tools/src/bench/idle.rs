//! Measures the CPU time of an ensemble that has no clients.

use std::io;

use crate::bench::report::{Row, Threshold};
use crate::bench::servers::{Ensemble, EnsembleOptions};
use crate::bench::{BenchSettings, rounds, threads};

/// Measures the share of a core that the busiest of three servers takes.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let start = |side| Ensemble::start(setting, side, "idle", EnsembleOptions::THREE);
    let mut ensembles = setting.sides.iter().map(start).collect::<io::Result<Vec<_>>>()?;
    setting.sleep(setting.warm_up)?;
    let percent = rounds(setting, setting.rounds, &mut ensembles, |ensemble| {
        let each = || ensemble.pids().map(|pid| threads::cpu_seconds(pid, "")).collect::<io::Result<Vec<f64>>>();
        let before = each()?;
        setting.sleep(setting.round)?;
        let busiest = each()?.iter().zip(before).map(|(after, before)| after - before).fold(0.0, f64::max);
        Ok(busiest / setting.round.as_secs_f64() * 100.0)
    })?;
    Ok(vec![Row::new("idle, three servers: share of a core, busiest".into(), "%", percent, Threshold::AtMost(0.5))])
}
