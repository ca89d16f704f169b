//! Measures the write latency of a single client that sends one request at a time.

use std::io;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::bench::client::Session;
use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::Request;
use crate::bench::servers::{Ensemble, EnsembleOptions};
use crate::bench::warm_up::until_steady;
use crate::bench::{BenchSettings, VALUE, rounds};

const PATH: &str = "/latency";

struct SingleClient {
    /// Keeps the server process running until this state is dropped.
    _ensemble: Ensemble,
    session: Session,
    p99: Vec<f64>,
}

/// Measures the median and p99 latency of a set, in ms.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut states = Vec::new();
    for side in &setting.sides {
        let ensemble = Ensemble::start(setting, side, "latency", EnsembleOptions::STANDALONE)?;
        eprintln!("  warming up {side}");
        let mut load = Load::open(&ensemble.addresses(), Kind::Set)?;
        until_steady(setting, &ensemble, move |time| load.run(setting, Until::Elapsed(time)))?;
        let mut session = Session::open(ensemble.addresses()[0])?;
        session.ensure(PATH)?;
        states.push(SingleClient { _ensemble: ensemble, session, p99: Vec::new() });
    }
    let p50 = rounds(setting, setting.rounds, &mut states, |state| one_round(setting, state))?;
    let p99 = states.into_iter().map(|s| s.p99).collect();
    Ok(vec![
        Row::new("one set at a time: p50".into(), "ms", p50, Threshold::OfOther(1.0)),
        Row::new("one set at a time: p99".into(), "ms", p99, Threshold::None),
    ])
}

fn one_round(setting: &BenchSettings, state: &mut SingleClient) -> io::Result<f64> {
    let histogram = one_at_a_time(setting, &mut state.session, Request::Set(PATH, &VALUE), setting.round)?;
    state.p99.push(ms(&histogram, 0.99));
    Ok(ms(&histogram, 0.5))
}

/// Repeats a request sequentially for the duration `limit`, and returns the latencies in ns.
pub(super) fn one_at_a_time(
    setting: &BenchSettings,
    session: &mut Session,
    request: Request<'_>,
    limit: Duration,
) -> io::Result<Histogram<u64>> {
    repeat(setting, limit, || session.call(request))
}

/// Repeats `call` for the duration `limit`, and returns how long each took, in ns.
pub(super) fn repeat(
    setting: &BenchSettings,
    limit: Duration,
    mut call: impl FnMut() -> io::Result<()>,
) -> io::Result<Histogram<u64>> {
    let mut histogram = Histogram::new(3).map_err(io::Error::other)?;
    let began = Instant::now();
    while began.elapsed() < limit {
        setting.go_on()?;
        let sent = Instant::now();
        call()?;
        let nanoseconds = u64::try_from(sent.elapsed().as_nanos()).unwrap_or(u64::MAX);
        histogram.record(nanoseconds).map_err(io::Error::other)?;
    }
    Ok(histogram)
}

/// Returns a quantile in ms from a histogram of latencies in ns.
pub(super) fn ms(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1e6
}
