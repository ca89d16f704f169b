//! Counts the elections of a healthy ensemble that has full write load, a large tree to snapshot and too little CPU.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::bench::load::{Kind, Load, Until};
use crate::bench::network::Network;
use crate::bench::report::{Row, Threshold, cpu_count};
use crate::bench::servers::{Ensemble, EnsembleOptions, Placement, Side};
use crate::bench::{BenchSettings, SetOnDrop, relay, scale};

/// The tree size, unless `--znodes` is given.
pub(crate) const SIZES: [u64; 1] = [1_000_000];

/// The delay between two servers in each direction.
const DELAY: Duration = Duration::from_millis(150);
/// The `snapCount` with that delay, under which the load's pipelines carry only hundreds of writes a second.
const DISTANT_SNAP_COUNT: u64 = 2000;
/// The number of threads per CPU that do nothing but compute.
const SPINNERS_PER_CPU: usize = 2;
/// The number of snapshots that a server keeps, as with `autopurge.snapRetainCount`.
const SNAPSHOTS_KEPT: usize = 3;
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// What happened to one ensemble.
struct Outcome {
    elections: f64,
    /// How often the load lost a connection or got an error.
    interruptions: f64,
    snapshots: f64,
    /// The writes per second in each round.
    rates: Vec<f64>,
}

/// Measures an ensemble on loopback.
pub(crate) fn nearby(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    measure(setting, "overloaded", |side, znodes, snapshot| {
        let name = format!("stability-{znodes}");
        let shape = scale::with_heap_for(znodes, EnsembleOptions::THREE);
        run(setting, side, Ensemble::configure(setting, side, &name, shape)?, znodes, snapshot)
    })
}

/// Measures an ensemble whose servers are [`DELAY`] apart.
pub(crate) fn distant(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    measure(setting, &format!("overloaded, {} ms apart", DELAY.as_millis()), |side, znodes, snapshot| {
        let shape = EnsembleOptions { snap_count: DISTANT_SNAP_COUNT, ..EnsembleOptions::THREE };
        let network = Arc::new(Network::new(shape.servers)?);
        let (name, placement) = (format!("distance-{znodes}"), Placement::Relayed(Arc::clone(&network)));
        let ensemble = Ensemble::configure_on(setting, side, &name, scale::with_heap_for(znodes, shape), placement)?;
        network.on_router(|| {
            for (n, port) in ensemble.peer_ports() {
                relay::start((Network::gateway(n), port).into(), SocketAddr::from((Network::host(n), port)), DELAY)?;
            }
            run(setting, side, ensemble, znodes, snapshot)
        })
    })
}

fn measure(
    setting: &BenchSettings,
    name: &str,
    of_side: impl Fn(&Side, u64, &Path) -> io::Result<Outcome>,
) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for &znodes in &setting.stability_znodes {
        let snapshot = setting.dir.join(format!("snapshot-of-{znodes}"));
        eprintln!("  writing a snapshot of {znodes} znodes");
        scale::write_snapshot(znodes, &snapshot)?;
        let outcomes = setting.sides.iter().map(|side| of_side(side, znodes, &snapshot));
        let outcomes = outcomes.collect::<io::Result<Vec<_>>>()?;
        fs::remove_file(&snapshot)?;
        let row = |what: &str, unit, pick: fn(&Outcome) -> Vec<f64>, threshold| {
            Row::new(format!("{name}, {znodes} znodes: {what}"), unit, outcomes.iter().map(pick).collect(), threshold)
        };
        rows.extend([
            row("elections", "total", |o| vec![o.elections], Threshold::AtMost(0.0)),
            row("interruptions of the load", "total", |o| vec![o.interruptions], Threshold::AtMost(0.0)),
            row("snapshots", "total", |o| vec![o.snapshots], Threshold::None),
            row("rate", "op/s", |o| o.rates.clone(), Threshold::None),
        ]);
    }
    Ok(rows)
}

/// Starts the ensemble from the snapshot, and loads it and the machine for all rounds.
fn run(
    setting: &BenchSettings,
    side: &Side,
    mut ensemble: Ensemble,
    znodes: u64,
    snapshot: &Path,
) -> io::Result<Outcome> {
    let servers = 0..ensemble.addresses().len();
    let dirs: Vec<PathBuf> =
        servers.map(|n| scale::install_snapshot(&ensemble, n, znodes, snapshot)).collect::<io::Result<_>>()?;
    eprintln!("  starting {side}");
    ensemble.spawn_all(setting)?;
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let stop_threads = SetOnDrop(&stop);
        for _ in 0..cpu_count() * SPINNERS_PER_CPU {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop()
                }
            });
        }
        let purger = scope.spawn(|| keep_purging(&dirs, &stop));
        let mut outcome = load(setting, side, &mut ensemble, znodes)?;
        drop(stop_threads);
        outcome.snapshots = purger.join().expect("purging does not panic")? as f64;
        Ok(outcome)
    })
}

fn load(setting: &BenchSettings, side: &Side, ensemble: &mut Ensemble, znodes: u64) -> io::Result<Outcome> {
    let first_epoch = ensemble.epoch(setting)?;
    let mut outcome = Outcome { elections: 0.0, interruptions: 0.0, snapshots: 0.0, rates: Vec::new() };
    let mut current: Option<Load> = None;
    for round in 1..=setting.rounds {
        let (began, mut writes) = (Instant::now(), 0);
        while let Some(left) = setting.round.checked_sub(began.elapsed()) {
            let load = current.take().map_or_else(|| Load::open(&ensemble.addresses(), Kind::Scatter(znodes)), Ok);
            match load.and_then(|mut load| Ok((load.run(setting, Until::Elapsed(left))?, load))) {
                Ok((answered, load)) => (writes, current) = (writes + answered, Some(load)),
                Err(e) => {
                    setting.go_on()?;
                    eprintln!("  {side}: the load was interrupted: {e}");
                    outcome.interruptions += 1.0;
                    ensemble.wait_until_serving(setting)?;
                }
            }
        }
        let rate = writes as f64 / began.elapsed().as_secs_f64();
        outcome.rates.push(rate);
        outcome.elections = (ensemble.epoch(setting)? - first_epoch) as f64;
        eprintln!("  round {round}: {side} {rate:.0} op/s, {} elections so far", outcome.elections);
    }
    Ok(outcome)
}

/// Removes old files until `stop` is set, and returns the number of new snapshots. The servers' own purging runs only
/// once an hour, and the load fills a disk sooner.
fn keep_purging(dirs: &[PathBuf], stop: &AtomicBool) -> io::Result<usize> {
    let mut seen = BTreeSet::new();
    while !stop.load(Ordering::Relaxed) {
        thread::sleep(PURGE_INTERVAL);
        for dir in dirs {
            let (snapshots, logs) = (scale::files_by_zxid(dir, "snapshot.")?, scale::files_by_zxid(dir, "log.")?);
            seen.extend(snapshots.iter().map(|(_, path)| path.clone()));
            let (old, kept) = snapshots.split_at(snapshots.len().saturating_sub(SNAPSHOTS_KEPT));
            let oldest = kept.first().map_or(0, |(zxid, _)| *zxid);
            // The last log that starts before the oldest snapshot may continue after it.
            let old_logs = &logs[..logs.partition_point(|(zxid, _)| *zxid <= oldest).saturating_sub(1)];
            for (_, path) in old.iter().chain(old_logs) {
                match fs::remove_file(path) {
                    Err(e) if e.kind() == ErrorKind::NotFound => {}
                    removed => removed?,
                }
            }
        }
    }
    Ok(seen.len().saturating_sub(dirs.len()))
}
