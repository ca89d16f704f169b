//! Measures how admin requests affect client latency: metrics, an open console, a dump of many sessions, and a snapshot
//! download.

use std::fs;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use quorate_client::admin::{AdminClient, Method};
use quorate_client::probe::Transport;

use crate::bench::client::Session;
use crate::bench::report::{Row, Threshold};
use crate::bench::scale::{constant_load, serve_snapshot, write_snapshot};
use crate::bench::servers::{EnsembleOptions, Side};
use crate::bench::{BenchSettings, rounds};

const ZNODES: u64 = 1_000_000;
const SESSIONS: usize = 100_000;
/// The number of threads that open the sessions.
const OPENERS: usize = 4;

/// The pause between admin requests. The server rejects more than three snapshot requests per second.
const PAUSE: Duration = Duration::from_millis(350);

/// The timeout of each step of an admin request. It is so long that a slow response is measured instead of failing.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The row label and HTTP path of each kind of admin request.
const ADMIN_REQUESTS: [(&str, &str); 5] = [
    ("nobody asks", ""),
    ("all metrics over and over", "/commands/monitor"),
    ("a console that follows the tree", "/console/api/live?path=/"),
    ("a dump of 100,000 sessions over and over", "/commands/dump"),
    ("a snapshot over HTTP, over and over", "/commands/snapshot"),
];

/// Measures the p99 latency of a constant-rate load during each kind of admin request. Only Quorate is measured.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let Some(side @ Side::Quorate(_)) = setting.sides.first() else { return Ok(Vec::new()) };
    let snapshot = setting.dir.join("asked");
    eprintln!("  writing a snapshot of {ZNODES} znodes");
    write_snapshot(ZNODES, &snapshot)?;
    let shape = EnsembleOptions { admin: true, ..EnsembleOptions::STANDALONE };
    let (ensemble, _) = serve_snapshot(setting, side, ZNODES, &snapshot, "asked", shape)?;
    fs::remove_file(&snapshot)?;
    let (server, admin) = (ensemble.addresses()[0], ensemble.admin(0));
    eprintln!("  opening {SESSIONS} sessions");
    open_sessions(setting, server)?;
    let mut rows = Vec::new();
    for (label, path) in ADMIN_REQUESTS {
        let p99 = rounds(setting, setting.rounds, &mut [()], |()| {
            let histogram = with_admin_requests(admin, path, || constant_load(setting, server, ZNODES))?;
            Ok(histogram.value_at_quantile(0.99) as f64 / 1e6)
        })?;
        rows.push(Row::new(format!("3000 sets a second, {label}: p99"), "ms", p99, Threshold::None));
    }
    Ok(rows)
}

/// Opens many sessions and drops their connections. The sessions remain until they time out.
fn open_sessions(setting: &BenchSettings, server: SocketAddr) -> io::Result<()> {
    let some =
        || (0..SESSIONS / OPENERS).try_for_each(|_| setting.go_on().and_then(|()| Session::open(server).map(drop)));
    thread::scope(|scope| {
        let openers: Vec<_> = (0..OPENERS).map(|_| scope.spawn(some)).collect();
        openers.into_iter().try_for_each(|one| one.join().map_err(|_| io::Error::other("a client thread panicked"))?)
    })
}

/// Runs `work` while another thread repeatedly requests `path` from the admin server.
fn with_admin_requests<T>(admin: SocketAddr, path: &str, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        let requester = scope.spawn(|| {
            while !path.is_empty() && !over.load(Ordering::Relaxed) {
                http_get(admin, path, &over)?;
                thread::sleep(PAUSE);
            }
            Ok(())
        });
        let result = work();
        over.store(true, Ordering::Relaxed);
        let request_result: io::Result<()> =
            requester.join().map_err(|_| io::Error::other("the admin request thread panicked"))?;
        request_result.and(result)
    })
}

/// Sends one HTTP request and reads the whole response. A streaming response is read until `over` is set.
fn http_get(admin: SocketAddr, path: &str, over: &AtomicBool) -> io::Result<()> {
    let mut client = AdminClient::new(admin.to_string(), "", Transport::Plain).with_timeout(TIMEOUT);
    client.authorization = Some("ip".to_owned());
    let mut stream = client.send(Method::GET, path.trim_start_matches('/')).map_err(io::Error::other)?;
    if stream.status() != 200 {
        return Err(io::Error::other(format!("GET {path} failed with the status {}", stream.status())));
    }
    let mut answer = [0; 64 << 10];
    while !over.load(Ordering::Relaxed) && stream.read(&mut answer)? > 0 {}
    Ok(())
}
