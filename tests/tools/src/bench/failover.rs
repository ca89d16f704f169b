//! Measures failover: the time from killing the leader to the next acknowledged write.

use std::io;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::SESSION_TIMEOUT_MS;
use crate::bench::servers::{Ensemble, EnsembleOptions, Side};
use crate::bench::writer::SessionState;
use crate::bench::{BenchSettings, rounds};

/// The maximum time to wait for an acknowledged write.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of one write attempt, after which the client retries.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for etcd, which leaves a write that it has forwarded to a dead leader unanswered for seconds.
const ETCD_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);

/// Measures the failover time of a three-server ensemble, in seconds.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut states = Vec::new();
    for side in &setting.sides {
        let ensemble = Ensemble::start(setting, side, "failover", EnsembleOptions::THREE)?;
        if *side != Side::Etcd {
            eprintln!("  warming up {side}");
            Load::open(&ensemble.addresses(), Kind::Set)?.run(setting, Until::Elapsed(setting.warm_up / 2))?;
        }
        states.push((side, ensemble));
    }
    let seconds = rounds(setting, setting.rounds, &mut states, |(side, ensemble)| one_round(setting, side, ensemble))?;
    Ok(vec![Row::new("leader killed to next acknowledged write".into(), "s", seconds, Threshold::OfOther(1.0))])
}

fn one_round(setting: &BenchSettings, side: &Side, ensemble: &mut Ensemble) -> io::Result<f64> {
    let leader = ensemble.leader(setting)?;
    let mut survivors = ensemble.addresses();
    survivors.remove(leader);
    let began = Instant::now();
    ensemble.kill(leader)?;
    let seconds = first_write(side, &survivors, began)?;
    ensemble.spawn(leader)?;
    ensemble.wait_until_serving(setting)?;
    Ok(seconds)
}

/// Tries to write to all surviving servers in parallel, and returns the seconds from `began` to the first
/// acknowledgement.
fn first_write(side: &Side, servers: &[SocketAddr], began: Instant) -> io::Result<f64> {
    let (acknowledged, first) = mpsc::channel();
    for server in servers.iter().copied() {
        let (side, acknowledged) = (side.clone(), acknowledged.clone());
        let timeout = if side == Side::Etcd { ETCD_ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT };
        thread::spawn(move || {
            while began.elapsed() < TIMEOUT {
                let writer = side.connect(server, &mut SessionState::new(SESSION_TIMEOUT_MS), timeout);
                let written = writer.and_then(|mut writer| writer.write(timeout));
                if written.is_ok() {
                    // The send fails if another thread was first and the receiver is gone.
                    let _ = acknowledged.send(began.elapsed().as_secs_f64());
                    return;
                }
                thread::sleep(Duration::from_millis(2));
            }
        });
    }
    first.recv_timeout(TIMEOUT).map_err(|_| io::Error::other("no write was acknowledged within a minute"))
}
