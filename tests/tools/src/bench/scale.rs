//! Measures how a server scales with the tree size: throughput, latency during snapshots, disk writes, memory and
//! restart time.
//!
//! Both implementations start from the same generated snapshot, because creating ten million znodes through a server
//! takes minutes.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use quorate_core::ids::Zxid;
use quorate_core::tree::DataTree;
use quorate_core::wire::records::StatPersisted;
use quorate_core::wire::snapshot::{FileEncoder, SnapSink};

use crate::bench::client::{Session, read_frame};
use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::{ReplyHeader, Request};
use crate::bench::servers::{Ensemble, EnsembleOptions, Side};
use crate::bench::warm_up::until_steady;
use crate::bench::{BenchSettings, VALUE};

/// The tree sizes, in znodes, that are measured unless `--znodes` is given.
pub(crate) const SIZES: [u64; 3] = [10_000, 1_000_000, 10_000_000];

/// The rate of the constant load over all its connections, in sets per second.
const RATE: u32 = 3000;
const CONNECTIONS: u32 = 8;

/// The log size between snapshots, in KiB, that keeps a large tree's snapshot always in progress. It equals a few
/// seconds of the constant load. With less, ZooKeeper does nothing but roll its log.
const FREQUENT_SNAPSHOT_KIB: u64 = 2048;

/// A `snapCount` so high that it never triggers a snapshot.
const NEVER: u64 = 1 << 40;

/// The parent of the sequential znodes.
const QUEUE: &str = "/queue";
/// The number of connections that create sequential znodes, and also the number of requests in flight on each.
const IN_FLIGHT: usize = 16;

const MEGABYTE: f64 = 1e6;
const CHUNK_BYTES: usize = 1 << 20;

/// A running server and the load generator connected to it.
struct Loaded {
    ensemble: Ensemble,
    load: Load,
}

/// Measures every tree size and returns the result rows.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for znodes in &setting.znodes {
        rows.extend(of_size(setting, *znodes)?);
    }
    Ok(rows)
}

/// Measures one tree size. The implementations run one after the other, because an idle server may still be writing a
/// large snapshot or collecting garbage.
fn of_size(setting: &BenchSettings, znodes: u64) -> io::Result<Vec<Row>> {
    let snapshot = setting.dir.join(format!("snapshot-of-{znodes}"));
    eprintln!("  writing a snapshot of {znodes} znodes");
    write_snapshot(znodes, &snapshot)?;
    let sides = setting.sides.iter().map(|side| of_side(setting, side, znodes, &snapshot));
    let sides = sides.collect::<io::Result<Vec<_>>>()?;
    fs::remove_file(&snapshot)?;
    let joined = sides.into_iter().reduce(|rows, more| rows.into_iter().zip(more).map(|(a, b)| a.join(b)).collect());
    Ok(joined.unwrap_or_default())
}

/// Measures one implementation at one tree size.
fn of_side(setting: &BenchSettings, side: &Side, znodes: u64, snapshot: &Path) -> io::Result<Vec<Row>> {
    // Measure latency before the full write load, because the disk may need minutes to settle after that load.
    let never = EnsembleOptions { snap_count: NEVER, ..EnsembleOptions::STANDALONE };
    let quiet = latency_percentiles(setting, side, znodes, snapshot, "quiet", never)?;
    let often = EnsembleOptions { snap_size_kib: FREQUENT_SNAPSHOT_KIB, ..EnsembleOptions::STANDALONE };
    let busy = latency_percentiles(setting, side, znodes, snapshot, "busy", often)?;

    let (mut usual, started) = start(setting, side, znodes, snapshot, "usual", EnsembleOptions::STANDALONE)?;
    let memory = usual.ensemble.resident()? / MEGABYTE;
    let rate = each_round(setting, side, || {
        let began = Instant::now();
        let answered = usual.load.run(setting, Until::Elapsed(setting.round))?;
        Ok(answered as f64 / began.elapsed().as_secs_f64())
    })?;
    let written = usual.ensemble.bytes_written()? / usual.load.answered() as f64;
    let creates = each_round(setting, side, || {
        purge_snapshots(&usual.ensemble)?;
        let histogram = create_sequential(setting, usual.ensemble.addresses()[0])?;
        Ok(histogram.value_at_quantile(0.99) as f64 / 1e6)
    })?;
    usual.ensemble.kill(0)?;
    let again = spawn(setting, &mut usual.ensemble)?;
    stop_and_delete(usual.ensemble)?;

    let ratio = median(&busy[2]) / median(&quiet[2]);
    let row =
        |name: &str, unit, samples, floor| Row::new(format!("{znodes} znodes: {name}"), unit, vec![samples], floor);
    let mut rows = vec![
        row(
            "start to first session, from a snapshot",
            "s",
            vec![started],
            Threshold::AtMost(znodes as f64 / 1e6 + 0.2),
        ),
        row("resident memory", "MB", vec![memory], Threshold::AtMost(znodes as f64 * 260.0 / MEGABYTE + 20.0)),
        row("sets as fast as they go", "op/s", rate, Threshold::None),
        row("written to the disk for each of them", "B", vec![written], Threshold::None),
        row("sequential creates in one place, as fast as they go: p99", "ms", creates, Threshold::OfOther(1.0)),
        row("kill -9, then the first session", "s", vec![again], Threshold::OfOther(1.0)),
    ];
    for (when, tail, floor) in
        [("no snapshots", quiet, Threshold::None), ("one snapshot after the other", busy, Threshold::OfOther(1.0))]
    {
        for ((quantile, floor), samples) in
            [("p50", Threshold::None), ("p99", floor), ("p99.9", floor)].into_iter().zip(tail)
        {
            rows.push(row(&format!("{RATE} sets a second, {when}: {quantile}"), "ms", samples, floor));
        }
    }
    rows.push(row("p99.9 with snapshots, against that without", "", vec![ratio], Threshold::AtMost(2.0)));
    Ok(rows)
}

fn each_round(setting: &BenchSettings, side: &Side, mut work: impl FnMut() -> io::Result<f64>) -> io::Result<Vec<f64>> {
    let one = |round| {
        setting.go_on()?;
        let value = work()?;
        eprintln!("  round {}: {side} {value:.3}", round + 1);
        Ok(value)
    };
    (0..setting.rounds).map(one).collect()
}

/// The number of recent snapshots to keep. ZooKeeper writes gigabytes of snapshots under load.
const SNAPSHOTS: usize = 2;

/// Removes all but the newest snapshots.
fn purge_snapshots(ensemble: &Ensemble) -> io::Result<()> {
    let snapshots = files_by_zxid(&ensemble.data(0).join("version-2"), "snapshot.")?;
    let old = snapshots.len().saturating_sub(SNAPSHOTS);
    snapshots[..old].iter().try_for_each(|(_, path)| fs::remove_file(path))
}

/// Returns the files whose name is `prefix` and a zxid, oldest first.
pub(super) fn files_by_zxid(dir: &Path, prefix: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let zxid = name.strip_prefix(prefix).and_then(|zxid| u64::from_str_radix(zxid, 16).ok());
        files.extend(zxid.map(|zxid| (zxid, path)));
    }
    files.sort_unstable();
    Ok(files)
}

/// Stops a server and deletes its data to free disk space for the next one.
fn stop_and_delete(ensemble: Ensemble) -> io::Result<()> {
    let data = ensemble.data(0);
    drop(ensemble);
    fs::remove_dir_all(data)
}

/// Starts a server from the snapshot and connects the load. Also returns the seconds until the server's first session.
fn start(
    setting: &BenchSettings,
    side: &Side,
    znodes: u64,
    snapshot: &Path,
    name: &str,
    shape: EnsembleOptions,
) -> io::Result<(Loaded, f64)> {
    let (ensemble, took) = serve_snapshot(setting, side, znodes, snapshot, name, shape)?;
    eprintln!("  {side} serves {znodes} znodes");
    let mut load = Load::open(&ensemble.addresses(), Kind::Scatter(znodes))?;
    if *side == Side::Java {
        until_steady(setting, &ensemble, |time| {
            purge_snapshots(&ensemble)?;
            load.run(setting, Until::Elapsed(time))
        })?;
    }
    Ok((Loaded { ensemble, load }, took))
}

/// Starts a server from the snapshot. Also returns the seconds until its first session.
pub(super) fn serve_snapshot(
    setting: &BenchSettings,
    side: &Side,
    znodes: u64,
    snapshot: &Path,
    name: &str,
    shape: EnsembleOptions,
) -> io::Result<(Ensemble, f64)> {
    let mut ensemble = Ensemble::configure(setting, side, &format!("{name}-{znodes}"), with_heap_for(znodes, shape))?;
    install_snapshot(&ensemble, 0, znodes, snapshot)?;
    let took = spawn(setting, &mut ensemble)?;
    Ok((ensemble, took))
}

/// Gives Java enough memory for a tree of this size.
pub(super) const fn with_heap_for(znodes: u64, shape: EnsembleOptions) -> EnsembleOptions {
    EnsembleOptions { heap_mb: 1000 + znodes / 1000, ..shape }
}

/// Puts the snapshot into the data directory of server `n`, and returns the directory of its snapshots and logs.
pub(super) fn install_snapshot(ensemble: &Ensemble, n: usize, znodes: u64, snapshot: &Path) -> io::Result<PathBuf> {
    let data = ensemble.data(n).join("version-2");
    fs::create_dir_all(&data)?;
    // Link instead of copying, because the kernel would flush a copy to disk during the latency measurement.
    fs::hard_link(snapshot, data.join(format!("snapshot.{:x}", last_zxid(znodes).0)))?;
    Ok(data)
}

/// Starts the server and returns the seconds until it accepts its first session.
fn spawn(setting: &BenchSettings, ensemble: &mut Ensemble) -> io::Result<f64> {
    let began = Instant::now();
    ensemble.spawn(0)?;
    ensemble.wait_until_serving(setting)?;
    Ok(began.elapsed().as_secs_f64())
}

/// Returns the p50, p99 and p99.9 latencies of the constant load in ms, with one sample per round.
fn latency_percentiles(
    setting: &BenchSettings,
    side: &Side,
    znodes: u64,
    snapshot: &Path,
    name: &str,
    shape: EnsembleOptions,
) -> io::Result<[Vec<f64>; 3]> {
    let (state, _) = start(setting, side, znodes, snapshot, name, shape)?;
    let mut tail = [Vec::new(), Vec::new(), Vec::new()];
    each_round(setting, side, || {
        purge_snapshots(&state.ensemble)?;
        // ZooKeeper leaves whole snapshots in the page cache. Flush them now so that their writeback is not measured.
        rustix::fs::sync();
        let histogram = constant_load(setting, state.ensemble.addresses()[0], znodes)?;
        let ms = |quantile: f64| histogram.value_at_quantile(quantile) as f64 / 1e6;
        tail.iter_mut().zip([0.5, 0.99, 0.999]).for_each(|(samples, quantile)| samples.push(ms(quantile)));
        Ok(ms(0.999))
    })?;
    stop_and_delete(state.ensemble)?;
    Ok(tail)
}

/// The send schedule of one connection of the constant load.
#[derive(Clone, Copy)]
struct Schedule {
    began: Instant,
    connection: u32,
    sets: u32,
    znodes: u64,
}

impl Schedule {
    /// Returns the position of this connection's `k`th set among the sets of all connections.
    const fn place(&self, k: u32) -> u32 {
        k * CONNECTIONS + self.connection
    }
    fn due(&self, k: u32) -> Instant {
        self.began + Duration::from_secs(1) / RATE * self.place(k)
    }

    /// Sends each set at its scheduled time, without waiting for earlier responses. The receiving thread reports any
    /// failure.
    fn send(&self, setting: &BenchSettings, mut to: TcpStream) -> io::Result<()> {
        let mut frame = Vec::new();
        for k in 0..self.sets {
            if let Err(e) = setting.go_on() {
                to.shutdown(Shutdown::Both)?;
                return Err(e);
            }
            thread::sleep(self.due(k).saturating_duration_since(Instant::now()));
            let path = Load::node_of(Load::scattered(self.place(k).into(), self.znodes));
            frame.clear();
            Request::Set(&path, &VALUE).encode(k.cast_signed() + 1, &mut frame);
            to.write_all(&frame)?;
        }
        Ok(())
    }

    /// Returns the latencies in ns. Each is measured from the scheduled send time, so it includes any delay caused by
    /// earlier sets.
    fn receive(&self, mut from: impl Read) -> io::Result<Histogram<u64>> {
        let mut histogram = Histogram::<u64>::new(3).map_err(io::Error::other)?;
        let mut body = Vec::new();
        for k in 0..self.sets {
            read_frame(&mut from, &mut body)?;
            ReplyHeader::of(&body)?.expect(k.cast_signed() + 1)?;
            let nanoseconds = u64::try_from(self.due(k).elapsed().as_nanos()).unwrap_or(u64::MAX);
            histogram.record(nanoseconds).map_err(io::Error::other)?;
        }
        Ok(histogram)
    }
}

/// Sends [`RATE`] evenly spaced sets per second for one round and returns their latencies in ns.
pub(super) fn constant_load(setting: &BenchSettings, server: SocketAddr, znodes: u64) -> io::Result<Histogram<u64>> {
    let sets = u32::try_from(setting.round.as_secs()).unwrap_or(u32::MAX).saturating_mul(RATE) / CONNECTIONS;
    let began = Instant::now();
    thread::scope(|scope| {
        let mut answers = Vec::new();
        for connection in 0..CONNECTIONS {
            let stream = Session::open(server)?.into_stream();
            let replies = BufReader::new(stream.try_clone()?);
            let schedule = Schedule { began, connection, sets, znodes };
            scope.spawn(move || schedule.send(setting, stream));
            answers.push(scope.spawn(move || schedule.receive(replies)));
        }
        merge_histograms(answers)
    })
}

/// Creates sequential znodes under one parent as fast as possible for one round, and returns the latencies in ns.
fn create_sequential(setting: &BenchSettings, server: SocketAddr) -> io::Result<Histogram<u64>> {
    let until = Instant::now() + setting.round;
    let one = || -> io::Result<Histogram<u64>> {
        let mut histogram = Histogram::<u64>::new(3).map_err(io::Error::other)?;
        let mut to = Session::open(server)?.into_stream();
        let mut from = BufReader::new(to.try_clone()?);
        let (mut sent, mut frame, mut body) = (VecDeque::new(), Vec::new(), Vec::new());
        let (mut asked, mut answered) = (0, 0);
        loop {
            setting.go_on()?;
            while sent.len() < IN_FLIGHT && Instant::now() < until {
                asked += 1;
                frame.clear();
                Request::CreateSequential(&format!("{QUEUE}/item-"), &VALUE).encode(asked, &mut frame);
                sent.push_back(Instant::now());
                to.write_all(&frame)?;
            }
            let Some(at) = sent.pop_front() else { return Ok(histogram) };
            read_frame(&mut from, &mut body)?;
            answered += 1;
            ReplyHeader::of(&body)?.expect(answered)?;
            let nanoseconds = u64::try_from(at.elapsed().as_nanos()).unwrap_or(u64::MAX);
            histogram.record(nanoseconds).map_err(io::Error::other)?;
        }
    };
    Session::open(server)?.ensure(QUEUE)?;
    thread::scope(|scope| merge_histograms((0..IN_FLIGHT).map(|_| scope.spawn(one)).collect()))
}

/// Joins the client threads and merges their histograms.
fn merge_histograms(clients: Vec<ScopedJoinHandle<'_, io::Result<Histogram<u64>>>>) -> io::Result<Histogram<u64>> {
    let mut all = Histogram::<u64>::new(3).map_err(io::Error::other)?;
    for client in clients {
        let one = client.join().map_err(|_| io::Error::other("a client thread panicked"))??;
        all.add(one).map_err(io::Error::other)?;
    }
    Ok(all)
}

fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the last zxid of the generated snapshot, which has one transaction per znode and per parent.
fn last_zxid(znodes: u64) -> Zxid {
    Zxid(i64::try_from(znodes + znodes.div_ceil(1000)).unwrap_or(i64::MAX))
}

/// Writes a snapshot file with the znodes that [`Kind::Create`] would create.
pub(super) fn write_snapshot(znodes: u64, path: &Path) -> io::Result<()> {
    let mut tree = DataTree::new(0, false);
    let mut zxid = 0;
    let mut add = |path: &str| -> io::Result<()> {
        zxid += 1;
        let at = Zxid(zxid);
        let stat = StatPersisted { czxid: at, mzxid: at, pzxid: at, ..StatPersisted::default() };
        SnapSink::node(&mut tree, path, Some(&VALUE), -1, &stat).map_err(io::Error::other)
    };
    for n in 0..znodes {
        if n % 1000 == 0 {
            add(&Load::parent_of(n))?;
        }
        add(&Load::node_of(n))?;
    }
    let (mut encoder, header) = FileEncoder::new();
    let mut file = BufWriter::new(File::create(path)?);
    file.write_all(&header)?;
    tree.begin_walk();
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    loop {
        chunk.clear();
        let end = tree.walk(CHUNK_BYTES, &mut chunk);
        encoder.body(&chunk);
        file.write_all(&chunk)?;
        if end {
            break;
        }
    }
    file.write_all(&encoder.finish(last_zxid(znodes), Some(tree.digest())))?;
    file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()
}
