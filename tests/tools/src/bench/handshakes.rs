//! Measures how 1,000 simultaneous TLS handshakes affect the latency of another client.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use rustix::process::setpriority_process;

use crate::bench::client::Session;
use crate::bench::latency::{ms, one_at_a_time};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::Request;
use crate::bench::servers::{Ensemble, connections};
use crate::bench::tls::{client, new_connection};
use crate::bench::{BenchSettings, rounds};

/// The number of simultaneous handshakes.
const CONCURRENT_HANDSHAKES: usize = 1000;
const PATH: &str = "/beside-handshakes";
/// The nice value of the handshake thread, so that it does not take CPU time from the measuring thread.
const NICE: i32 = 10;

struct HandshakeState {
    session: Session,
    secure: SocketAddr,
    calm: Vec<f64>,
    rates: Vec<f64>,
}

/// Measures the p99 latency of reads on the plaintext port, with and without handshakes on the TLS port.
pub(super) fn measure(setting: &BenchSettings, ensembles: &[Ensemble]) -> io::Result<Vec<Row>> {
    let count = connections().min(CONCURRENT_HANDSHAKES);
    let mut states = Vec::new();
    for ensemble in ensembles {
        let Some(secure) = ensemble.secure(0) else { return Ok(Vec::new()) };
        let mut session = Session::open(ensemble.addresses()[0])?;
        session.ensure(PATH)?;
        states.push(HandshakeState { session, secure, calm: Vec::new(), rates: Vec::new() });
    }
    let stormy = rounds(setting, setting.rounds, &mut states, |state| {
        let calm = p99(setting, &mut state.session)?;
        state.calm.push(calm);
        let (over, ready, secure) = (AtomicBool::new(false), Barrier::new(2), state.secure);
        thread::scope(|scope| {
            let storm = scope.spawn(|| run_handshakes(secure, count, &ready, &over));
            ready.wait();
            let stormy = p99(setting, &mut state.session);
            over.store(true, Ordering::Relaxed);
            state.rates.push(storm.join().map_err(|_| io::Error::other("a client thread panicked"))??);
            stormy
        })
    })?;
    let of = |pick: fn(&HandshakeState) -> &Vec<f64>| states.iter().map(|s| pick(s).clone()).collect::<Vec<_>>();
    Ok(vec![
        Row::new("one get at a time: p99".into(), "ms", of(|s| &s.calm), Threshold::None),
        Row::new(format!("the same beside {count} handshakes at once: p99"), "ms", stormy, Threshold::OfOther(1.0)),
        Row::new("handshakes meanwhile".into(), "op/s", of(|s| &s.rates), Threshold::None),
    ])
}

fn p99(setting: &BenchSettings, session: &mut Session) -> io::Result<f64> {
    Ok(ms(&one_at_a_time(setting, session, Request::Get(PATH), setting.round / 2)?, 0.99))
}

/// Repeatedly starts and completes a batch of handshakes until `over` is set, and returns the handshakes per second.
/// Waits on `ready` just before the first batch.
fn run_handshakes(server: SocketAddr, count: usize, ready: &Barrier, over: &AtomicBool) -> io::Result<f64> {
    // On Linux this affects only the calling thread. If it fails, the results are slightly worse.
    let _ = setpriority_process(None, NICE);
    let prepared =
        client().and_then(|client| (0..count).map(|_| new_connection(&client)).collect::<io::Result<Vec<_>>>());
    ready.wait();
    let (began, mut completed) = (Instant::now(), 0_u32);
    let mut next = prepared?;
    loop {
        let mut all = Vec::with_capacity(count);
        for mut conn in next {
            let mut socket = TcpStream::connect(server)?;
            conn.write_tls(&mut socket)?;
            all.push((conn, socket));
        }
        for (conn, socket) in &mut all {
            // The server may close a connection whose handshake has taken too long.
            while conn.is_handshaking() && conn.complete_io(socket).is_ok() {}
            completed += u32::from(!conn.is_handshaking());
        }
        drop(all);
        if over.load(Ordering::Relaxed) {
            break;
        }
        let client = client()?;
        next = (0..count).map(|_| new_connection(&client)).collect::<io::Result<_>>()?;
    }
    Ok(f64::from(completed) / began.elapsed().as_secs_f64())
}
