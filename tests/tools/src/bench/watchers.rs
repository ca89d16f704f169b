//! Measures the delivery of watch events to many watchers.

use std::io;
use std::time::Instant;

use hdrhistogram::Histogram;

use crate::bench::client::Session;
use crate::bench::client_pool::{ClientPool, ConnectionEvent};
use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::request::{ReplyHeader, Request};
use crate::bench::servers::{Ensemble, EnsembleOptions, connections, connections_of_both_ends};
use crate::bench::warm_up::until_steady;
use crate::bench::{BenchSettings, VALUE, bare, rounds};

const PATH: &str = "/watched";

/// The result of one fan-out round.
struct RoundResult {
    /// The server CPU time per event, in µs.
    cpu: f64,
    /// The p99 latency from the set to the event, in ms.
    p99: f64,
}

struct Watched {
    ensemble: Ensemble,
    /// The result of each round.
    results: Vec<RoundResult>,
}

/// Measures the fan-out of one znode's changes to thousands of watchers.
pub(crate) fn fan_out(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let count = connections();
    let mut rows = Vec::new();
    for (name, one_shot) in [("one-shot", true), ("persistent", false)] {
        let mut states = Vec::new();
        for side in &setting.sides {
            let ensemble = Ensemble::start(setting, side, &format!("fan-out-{name}"), EnsembleOptions::STANDALONE)?;
            Session::open(ensemble.addresses()[0])?.ensure(PATH)?;
            eprintln!("  warming up {side}");
            until_steady(setting, &ensemble, |_| one_round(setting, &ensemble, one_shot, count))?;
            states.push(Watched { ensemble, results: Vec::new() });
        }
        let cpu = rounds(setting, setting.rounds, &mut states, |state| {
            let results = one_round(setting, &state.ensemble, one_shot, count)?;
            let cpu = results.cpu;
            state.results.push(results);
            Ok(cpu)
        })?;
        let p99 = states.iter().map(|s| s.results.iter().map(|t| t.p99).collect()).collect();
        let name = format!("{count} watchers, {name}");
        rows.push(Row::new(format!("{name}: server CPU per event"), "µs/op", cpu, Threshold::OfOther(0.2)));
        rows.push(Row::new(format!("{name}: p99 from set to event"), "ms", p99, Threshold::OfOther(1.0)));
    }
    eprintln!("  baseline: sending the same bytes from a bare loop");
    // In the baseline, this process holds both ends of each connection.
    let count = count.min(connections_of_both_ends());
    let name = format!("the same bytes to {count}: CPU per send");
    rows.push(Row::beside(
        "bare loop",
        name,
        "µs/op",
        bare::sends(setting.rounds, setting.round, count, || setting.go_on())?,
    ));
    Ok(rows)
}

/// Repeatedly sets the znode and waits for every watcher's event, until the round ends and at least three sets are
/// done. The time to re-register one-shot watches is not counted.
fn one_round(setting: &BenchSettings, ensemble: &Ensemble, one_shot: bool, count: usize) -> io::Result<RoundResult> {
    let mut pool = ClientPool::gather(setting, ensemble.addresses()[0], count)?;
    let mut writer = Session::open(ensemble.addresses()[0])?;
    if !one_shot {
        pool.ask(setting, |_| PATH.to_owned(), |path| Request::AddWatch(path, false))?;
    }
    let mut histogram = Histogram::<u64>::new(3).map_err(io::Error::other)?;
    let (mut cpu, mut sets, began) = (0.0, 0, Instant::now());
    while sets < 3 || began.elapsed() < setting.round {
        if one_shot {
            pool.ask(setting, |_| PATH.to_owned(), |path| Request::GetWatched(path))?;
        }
        let before = ensemble.cpu_seconds()?;
        set_and_await_events(setting, &mut writer, PATH, &mut pool, count, &mut histogram)?;
        cpu += ensemble.cpu_seconds()? - before;
        sets += 1;
    }
    pool.leave(setting)?;
    let p99 = histogram.value_at_quantile(0.99) as f64 / 1e6;
    Ok(RoundResult { cpu: cpu * 1e6 / (sets * count) as f64, p99 })
}

/// Sends one set, records the latency of each of `events` watch events, and waits for the set's response.
fn set_and_await_events(
    setting: &BenchSettings,
    writer: &mut Session,
    path: &str,
    pool: &mut ClientPool,
    events: usize,
    histogram: &mut Histogram<u64>,
) -> io::Result<()> {
    let (began, mut received) = (Instant::now(), 0);
    writer.send(Request::Set(path, &VALUE))?;
    while received < events {
        pool.turn(setting, |_, event, _| match event {
            ConnectionEvent::Frame(body) if ReplyHeader::of(body)?.xid == ReplyHeader::EVENT => {
                received += 1;
                let nanoseconds = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
                histogram.record(nanoseconds).map_err(io::Error::other)
            }
            other => Err(io::Error::other(format!("expected a watch event, got {other:?}"))),
        })?;
    }
    writer.receive()
}

/// The number of recursive watchers.
const RECURSIVE: usize = 1000;

/// The number of leaf znodes in the watched tree, 100 per subtree.
const ZNODES: u64 = 100_000;

struct Forest {
    pool: ClientPool,
    writer: Session,
    changes: u64,
}

/// Measures 1,000 recursive watches on a large tree, first all on its root and then each on its own subtree.
pub(crate) fn recursive(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for at_top in [true, false] {
        let mut states = Vec::new();
        for side in &setting.sides {
            let ensemble = Ensemble::start(setting, side, &format!("recursive-{at_top}"), EnsembleOptions::STANDALONE)?;
            eprintln!("  {side}: {ZNODES} znodes");
            let address = ensemble.addresses()[0];
            let mut writer = Session::open(address)?;
            writer.ensure("/top")?;
            (0..RECURSIVE).try_for_each(|n| writer.ensure(&part(n)))?;
            Load::open(&[address], Kind::Forest)?.run(setting, Until::Sent(ZNODES))?;
            let mut pool = ClientPool::gather(setting, address, RECURSIVE)?;
            let path = |n| if at_top { "/top".to_owned() } else { part(n) };
            pool.ask(setting, path, |path| Request::AddWatch(path, true))?;
            eprintln!("  warming up {side}");
            let mut forest = Forest { pool, writer, changes: 0 };
            until_steady(setting, &ensemble, |_| forest.round(setting, &ensemble, at_top))?;
            states.push((ensemble, forest));
        }
        let cpu =
            rounds(setting, setting.rounds, &mut states, |(ensemble, forest)| forest.round(setting, ensemble, at_top))?;
        let name =
            if at_top { "at the top: server CPU per event" } else { "at parts: server CPU per set with its event" };
        // The kernel's cost of sending one event is already about a fifth of ZooKeeper's total cost.
        let floor = Threshold::OfOther(1.0 / 3.0);
        rows.push(Row::new(format!("{RECURSIVE} recursive watchers {name}"), "µs/op", cpu, floor));
    }
    Ok(rows)
}

/// Returns the path of the subtree that belongs to watcher `n`.
fn part(n: usize) -> String {
    Load::part_of(n as u64)
}

impl Forest {
    /// Runs one round and returns the server CPU time per event, in µs.
    fn round(&mut self, setting: &BenchSettings, ensemble: &Ensemble, at_top: bool) -> io::Result<f64> {
        let before = ensemble.cpu_seconds()?;
        let count = if at_top { self.notify_all_watchers(setting)? } else { self.notify_one_watcher_each(setting)? };
        Ok((ensemble.cpu_seconds()? - before) * 1e6 / count as f64)
    }

    /// Returns the path of a leaf in the given subtree, rotating through the leaves on each call.
    fn leaf(&mut self, part: usize) -> String {
        self.changes += 1;
        let turn = self.changes % (ZNODES / RECURSIVE as u64);
        Load::leaf_of(turn * RECURSIVE as u64 + part as u64)
    }

    /// Sends one set at a time, each of which notifies all watchers. Returns the number of events.
    fn notify_all_watchers(&mut self, setting: &BenchSettings) -> io::Result<usize> {
        let mut histogram = Histogram::<u64>::new(3).map_err(io::Error::other)?;
        let (began, mut events) = (Instant::now(), 0);
        while began.elapsed() < setting.round {
            let leaf = self.leaf(events / RECURSIVE % RECURSIVE);
            set_and_await_events(setting, &mut self.writer, &leaf, &mut self.pool, RECURSIVE, &mut histogram)?;
            events += RECURSIVE;
        }
        Ok(events)
    }

    /// Makes each client repeatedly set a leaf that the next client watches, one request at a time. Returns the number
    /// of sets.
    fn notify_one_watcher_each(&mut self, setting: &BenchSettings) -> io::Result<usize> {
        let leaves: Vec<String> = (0..RECURSIVE).map(|n| self.leaf((n + 1) % RECURSIVE)).collect();
        for (n, leaf) in leaves.iter().enumerate() {
            self.pool.send(n, Request::Set(leaf, &VALUE))?;
        }
        let (began, mut sent, mut answered, mut received) = (Instant::now(), RECURSIVE, 0, 0);
        while answered < sent || received < sent {
            self.pool.turn(setting, |n, event, out| {
                let ConnectionEvent::Frame(body) = event else {
                    return Err(io::Error::other("the server closed a connection"));
                };
                let header = ReplyHeader::of(body)?;
                if header.xid == ReplyHeader::EVENT {
                    received += 1;
                    return Ok(());
                }
                header.expect(header.xid)?;
                answered += 1;
                if began.elapsed() < setting.round {
                    sent += 1;
                    Request::Set(&leaves[n], &VALUE).encode(header.xid, out);
                }
                Ok(())
            })?;
        }
        Ok(sent)
    }
}
