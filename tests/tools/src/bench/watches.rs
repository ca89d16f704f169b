//! Measures a million watches: the memory per watch, and the CPU time to set them and to remove them when their
//! sessions close.

use std::io;

use crate::bench::client::Session;
use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::Request;
use crate::bench::servers::{Ensemble, EnsembleOptions};
use crate::bench::{BenchSettings, rounds};

/// The number of connections that set watches.
const CONNECTIONS: usize = 100;

/// The number of watches per connection.
const WATCHES_PER_CONNECTION: usize = 10_000;

/// The number of paths per setWatches request. Client libraries split that request at 128 KiB.
const BATCH: usize = 4000;

/// One way of setting up the million watches.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    persistent: bool,
    /// Whether every watch has its own path. Otherwise all connections watch the same paths.
    own_paths: bool,
    /// The threshold for memory per watch, in bytes.
    max_bytes: f64,
}

const CASES: [Case; 3] = [
    Case { name: "one-shot", persistent: false, own_paths: false, max_bytes: 64.0 },
    Case { name: "persistent", persistent: true, own_paths: false, max_bytes: 64.0 },
    Case { name: "persistent, a path each", persistent: true, own_paths: true, max_bytes: 160.0 },
];

/// Measures the memory (bytes) and CPU time (µs) per watch for each case.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut states = Vec::new();
    for side in &setting.sides {
        let ensemble = Ensemble::start(setting, side, "watches", EnsembleOptions::STANDALONE)?;
        let address = ensemble.addresses()[0];
        let mut session = Session::open(address)?;
        (0..=WATCHES_PER_CONNECTION as u64 / 1000).try_for_each(|n| session.ensure(&Load::parent_of(n * 1000)))?;
        Load::open(&[address], Kind::Create)?.run(setting, Until::Sent(WATCHES_PER_CONNECTION as u64))?;
        states.push(ensemble);
    }
    let mut rows = Vec::new();
    for case in CASES {
        let mut cpu = vec![Vec::new(); states.len()];
        let mut side = 0;
        let bytes = rounds(setting, 1, &mut states, |ensemble| {
            let (bytes, microseconds) = one_case(setting, ensemble, case)?;
            cpu[side].push(microseconds);
            side += 1;
            Ok(bytes)
        })?;
        let name = format!("a million watches, {}", case.name);
        rows.push(Row::new(
            format!("{name}: resident memory per watch"),
            "B",
            bytes,
            Threshold::AtMost(case.max_bytes),
        ));
        rows.push(Row::new(format!("{name}: set and gone, server CPU"), "µs/op", cpu, Threshold::OfOther(0.5)));
    }
    Ok(rows)
}

/// Returns the bytes and CPU µs per watch for one case. Restarts the server first, so that memory left over from an
/// earlier case does not distort the result.
fn one_case(setting: &BenchSettings, ensemble: &mut Ensemble, case: Case) -> io::Result<(f64, f64)> {
    ensemble.kill(0)?;
    ensemble.spawn(0)?;
    ensemble.wait_until_serving(setting)?;
    let address = ensemble.addresses()[0];
    let sessions: Vec<Session> = (0..CONNECTIONS).map(|_| Session::open(address)).collect::<io::Result<_>>()?;
    let (fresh, before) = (ensemble.resident()?, ensemble.cpu_seconds()?);
    let shared: Vec<String> = (0..WATCHES_PER_CONNECTION as u64).map(Load::node_of).collect();
    let mut sessions = sessions;
    for (n, session) in sessions.iter_mut().enumerate() {
        setting.go_on()?;
        let own: Vec<String> =
            if case.own_paths { shared.iter().map(|p| format!("{p}-{n:02}")).collect() } else { Vec::new() };
        for paths in if case.own_paths { &own } else { &shared }.chunks(BATCH) {
            session.call(if case.persistent {
                Request::SetWatches(&[], paths)
            } else {
                Request::SetWatches(paths, &[])
            })?;
        }
    }
    let watches = (CONNECTIONS * WATCHES_PER_CONNECTION) as f64;
    let bytes = (ensemble.resident()? - fresh) / watches;
    sessions.into_iter().try_for_each(Session::close)?;
    // The server accepts this session only after it has processed all the closes.
    Session::open(address)?;
    Ok((bytes, (ensemble.cpu_seconds()? - before) * 1e6 / watches))
}
