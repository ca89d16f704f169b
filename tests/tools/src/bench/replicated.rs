//! Measures the latency and the server CPU time of replicated writes that are sent one at a time.

use std::io;
use std::time::Duration;

use crate::bench::latency::{ms, repeat};
use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::SESSION_TIMEOUT_MS;
use crate::bench::servers::{Ensemble, EnsembleOptions, Side};
use crate::bench::warm_up::until_steady;
use crate::bench::writer::{SessionState, Writer};
use crate::bench::{BenchSettings, rounds};

const TIMEOUT: Duration = Duration::from_secs(60);

struct SingleClient<'a> {
    ensemble: &'a Ensemble,
    writer: Writer,
    p99: Vec<f64>,
    cpu: Vec<f64>,
}

/// Measures a client of the leader and a client of a follower. The CPU time is the sum over the three servers.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut ensembles = Vec::new();
    for side in &setting.sides {
        let ensemble = Ensemble::start(setting, side, "replicated", EnsembleOptions::THREE)?;
        if *side == Side::Java {
            // Single writes are too few for the JIT compiler.
            eprintln!("  warming up {side}");
            let mut load = Load::open(&ensemble.addresses(), Kind::Set)?;
            until_steady(setting, &ensemble, |time| load.run(setting, Until::Elapsed(time)))?;
        }
        ensembles.push(ensemble);
    }
    let mut rows = Vec::new();
    for (role, offset) in [("the leader", 0), ("a follower", 1)] {
        let mut clients = Vec::new();
        for (side, ensemble) in setting.sides.iter().zip(&ensembles) {
            eprintln!("  through {role}: warming up {side}");
            let servers = ensemble.addresses();
            let server = servers[(ensemble.leader(setting)? + offset) % servers.len()];
            let mut writer = side.connect(server, &mut SessionState::new(SESSION_TIMEOUT_MS), TIMEOUT)?;
            until_steady(setting, ensemble, |time| repeat(setting, time, || writer.write(TIMEOUT)))?;
            clients.push(SingleClient { ensemble, writer, p99: Vec::new(), cpu: Vec::new() });
        }
        let p50 = rounds(setting, setting.rounds, &mut clients, |client| one_round(setting, client))?;
        let (p99, cpu) = clients.into_iter().map(|client| (client.p99, client.cpu)).unzip();
        let name = |what: &str| format!("one set at a time, three servers, through {role}: {what}");
        rows.extend([
            Row::new(name("p50"), "ms", p50, Threshold::OfOther(0.5)),
            Row::new(name("p99"), "ms", p99, Threshold::None),
            Row::new(name("server CPU"), "µs/op", cpu, Threshold::OfOther(0.4)),
        ]);
    }
    Ok(rows)
}

fn one_round(setting: &BenchSettings, client: &mut SingleClient<'_>) -> io::Result<f64> {
    let before = client.ensemble.cpu_seconds()?;
    let histogram = repeat(setting, setting.round, || client.writer.write(TIMEOUT))?;
    client.cpu.push((client.ensemble.cpu_seconds()? - before) * 1e6 / histogram.len() as f64);
    client.p99.push(ms(&histogram, 0.99));
    Ok(ms(&histogram, 0.5))
}
