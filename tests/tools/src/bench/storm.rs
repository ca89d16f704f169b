//! Measures the CPU and memory cost of many clients that connect at the same time.

use std::io;
use std::time::{Duration, Instant};

use crate::bench::client_pool::{ClientPool, ConnectionEvent};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::{ReplyHeader, Request, expect_session};
use crate::bench::servers::{Ensemble, EnsembleOptions, connections};
use crate::bench::warm_up::until_steady;
use crate::bench::{BenchSettings, VALUE, rounds};

struct Stormed {
    ensemble: Ensemble,
    rates: Vec<f64>,
}

/// Measures the CPU time to accept a connection and create its session, and the memory per idle session.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let count = connections();
    let (mut states, mut memory) = (Vec::new(), Vec::new());
    for side in &setting.sides {
        let ensemble = Ensemble::start(setting, side, "storm", EnsembleOptions::STANDALONE)?;
        eprintln!("  warming up {side}");
        let fresh = ensemble.resident()?;
        let pool = ClientPool::gather(setting, ensemble.addresses()[0], count)?;
        memory.push(vec![(ensemble.resident()? - fresh) / count as f64]);
        pool.leave(setting)?;
        until_steady(setting, &ensemble, |_| {
            ClientPool::gather(setting, ensemble.addresses()[0], count)?.leave(setting)
        })?;
        states.push(Stormed { ensemble, rates: Vec::new() });
    }
    let cpu = rounds(setting, setting.rounds, &mut states, |state| {
        let (began, before) = (Instant::now(), state.ensemble.cpu_seconds()?);
        let pool = ClientPool::gather(setting, state.ensemble.addresses()[0], count)?;
        state.rates.push(count as f64 / began.elapsed().as_secs_f64());
        let cpu = (state.ensemble.cpu_seconds()? - before) * 1e6 / count as f64;
        pool.leave(setting)?;
        Ok(cpu)
    })?;
    let rates = states.into_iter().map(|s| s.rates).collect();
    Ok(vec![
        Row::new(format!("storm of {count} connects: server CPU"), "µs/op", cpu, Threshold::OfOther(0.25)),
        Row::new(format!("storm of {count} connects: rate"), "op/s", rates, Threshold::None),
        Row::new(format!("resident memory per session, of {count}"), "B", memory, Threshold::AtMost(SESSION_BYTES)),
    ])
}

/// The threshold for memory per idle session, in bytes.
const SESSION_BYTES: f64 = 1500.0;

/// The number of concurrent short-lived clients, each of which creates one ephemeral znode.
const SHORT_LIVED_CLIENTS: usize = 64;

/// Measures short-lived sessions that connect, create an ephemeral znode and close, which deletes the znode.
pub(crate) fn visits(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut states = Vec::new();
    for side in &setting.sides {
        let ensemble = Ensemble::start(setting, side, "visits", EnsembleOptions::STANDALONE)?;
        eprintln!("  warming up {side}");
        until_steady(setting, &ensemble, |time| run_short_sessions(setting, &ensemble, time))?;
        states.push(ensemble);
    }
    let cpu = rounds(setting, setting.rounds, &mut states, |ensemble| {
        let before = ensemble.cpu_seconds()?;
        let visits = run_short_sessions(setting, ensemble, setting.round)?;
        Ok((ensemble.cpu_seconds()? - before) * 1e6 / visits as f64)
    })?;
    let name = "connect, create an ephemeral, close: server CPU";
    // Three quarters of Quorate's time is kernel work for connections and fsync, which costs ZooKeeper the same.
    Ok(vec![Row::new(name.into(), "µs/op", cpu, Threshold::OfOther(0.4))])
}

/// Runs short-lived sessions for the duration `limit` and returns how many completed.
fn run_short_sessions(setting: &BenchSettings, ensemble: &Ensemble, limit: Duration) -> io::Result<u64> {
    let mut pool = ClientPool::new(ensemble.addresses()[0])?;
    (0..SHORT_LIVED_CLIENTS).try_for_each(|n| pool.connect(n))?;
    let (began, mut visits) = (Instant::now(), 0);
    // The number of frames that each client has received in its current session.
    let mut got = [0; SHORT_LIVED_CLIENTS];
    let mut gone = Vec::new();
    let mut open = SHORT_LIVED_CLIENTS;
    while open > 0 {
        pool.turn(setting, |n, event, out| {
            match (event, got[n]) {
                (ConnectionEvent::Frame(body), 0) => {
                    expect_session(body)?;
                    Request::CreateEphemeral(&format!("/visitor-{n:02}"), &VALUE).encode(1, out);
                }
                (ConnectionEvent::Frame(body), 1) => {
                    ReplyHeader::of(body)?.expect(1)?;
                    Request::CloseSession.encode(2, out);
                }
                (ConnectionEvent::Frame(body), 2) => ReplyHeader::of(body)?.expect(2)?,
                (ConnectionEvent::End, 3) => {
                    visits += 1;
                    gone.push(n);
                }
                (other, so_far) => return Err(io::Error::other(format!("unexpected {other:?} after {so_far} frames"))),
            }
            got[n] += 1;
            Ok(())
        })?;
        for n in gone.drain(..) {
            if began.elapsed() < limit {
                got[n] = 0;
                pool.connect(n)?;
            } else {
                open -= 1;
            }
        }
    }
    Ok(visits)
}
