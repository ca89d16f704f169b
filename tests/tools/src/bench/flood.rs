//! Measures what a flooding client does to everybody else: the latency of a bystander on the same server, which is the
//! leader of three, and whether that server stays the leader.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use quorate_core::wire::client as wire;

use crate::bench::client::Session;
use crate::bench::latency::ms;
use crate::bench::report::{Row, Threshold};
use crate::bench::request::Request;
use crate::bench::servers::{Ensemble, EnsembleOptions, Side};
use crate::bench::{BenchSettings, VALUE, rounds};

/// The flooding client opens as many connections as the default `maxClientCnxns` allows one address.
const CONNECTIONS: usize = 60;
/// The p99 latency that a bystander must stay below, in ms.
const MAX_P99_MS: f64 = 50.0;
/// The pause between two requests of a bystander.
const PAUSE: Duration = Duration::from_millis(2);
/// How long the flood runs before the bystanders start, so that its queues are full.
const LEAD: Duration = Duration::from_millis(500);

const BYSTANDER: &str = "/bystander";
/// A znode with a value of [`LARGE_BYTES`].
const LARGE: &str = "/large";
const LARGE_BYTES: usize = 1_000_000;
/// A znode with [`CHILDREN`] children, each with a value of [`CHILD_BYTES`].
const PARENT: &str = "/f";
const CHILDREN: usize = 45_000;
const CHILD_BYTES: usize = 1300;

/// One way to overload a server.
struct Flood {
    label: &'static str,
    /// The requests that a connection sends over and over, without waiting for replies.
    frames: Vec<u8>,
    /// Whether the connection reads its replies.
    reads: bool,
}

fn children() -> Vec<String> {
    (0..CHILDREN).map(|n| format!("{PARENT}/{n}")).collect()
}

/// Returns the floods. Each large request nearly fills a frame, and the multiRead nearly reaches its limit of 64 MiB.
fn floods() -> Vec<Flood> {
    let repeat = |request: Request<'_>, count| {
        let mut frames = Vec::new();
        (1..=count).for_each(|xid| request.encode(xid, &mut frames));
        frames
    };
    let (children, mut multi_read) = (children(), Vec::new());
    let gets = children.iter().map(|path| wire::Request::GetData { path: Some(path.as_str().into()), watch: false });
    wire::Request::MultiRead(gets.collect()).encode(1, &mut multi_read);
    let absent: Vec<String> = (0..100_000).map(|n| format!("/{n:x}")).collect();
    let flood = |label, frames, reads| Flood { label, frames, reads };
    vec![
        flood("small reads", repeat(Request::Get(BYSTANDER), 4000), true),
        flood("reads of 1 MB", repeat(Request::Get(LARGE), 4000), true),
        flood("lists of 45,000 children", repeat(Request::Children(PARENT), 4000), true),
        flood("multiReads of 60 MB", multi_read.clone(), true),
        flood("multiReads that it does not read", multi_read, false),
        flood("setWatches of 100,000 paths", repeat(Request::SetWatches(&[], &absent), 1), true),
        flood("small writes", repeat(Request::Set(PARENT, &VALUE), 1000), true),
        flood("multis of 38,000 sets", repeat(Request::MultiSet(&vec![PARENT.to_owned(); 38_000], b""), 1), true),
    ]
}

/// Measures a bystander's p99 latency beside each flood, and beside all at once. Only Quorate is measured, because
/// ZooKeeper runs out of memory.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let Some(side @ Side::Quorate(_)) = setting.sides.first() else { return Ok(Vec::new()) };
    let ensemble = Ensemble::start(setting, side, "flood", EnsembleOptions::THREE)?;
    fill(setting, ensemble.addresses()[0])?;
    let floods = floods();
    let alone = floods.iter().map(|flood| (flood.label, std::slice::from_ref(flood)));
    let (mut rows, mut lost) = (Vec::new(), 0.0);
    // A leader that steps down closes every client connection, even if it is elected again.
    let mut witness = open(setting, ensemble.addresses()[ensemble.leader(setting)?])?;
    for (label, floods) in alone.chain([("all of these", &floods[..])]) {
        eprintln!("  {label}");
        let mut sets = Vec::new();
        let gets = rounds(setting, setting.rounds, &mut [()], |()| {
            let leader = ensemble.addresses()[ensemble.leader(setting)?];
            let [get, set] = one_round(setting, leader, floods)?;
            if witness.call(Request::Set(BYSTANDER, &VALUE)).is_err() {
                lost += 1.0;
                witness = open(setting, ensemble.addresses()[ensemble.leader(setting)?])?;
            }
            sets.push(set);
            Ok(get)
        })?;
        for (op, samples) in [("get", gets), ("set", vec![sets])] {
            let name = format!("beside a flood of {label}: p99 of a {op}");
            rows.push(Row::new(name, "ms", samples, Threshold::AtMost(MAX_P99_MS)));
        }
    }
    rows.push(Row::new("leaders lost during the floods".into(), "leaders", vec![vec![lost]], Threshold::AtMost(0.0)));
    Ok(rows)
}

/// Opens a session, and waits for the end of an election if necessary.
fn open(setting: &BenchSettings, server: SocketAddr) -> io::Result<Session> {
    Session::open(server).or_else(|_| Session::open_eventually(server, || setting.go_on()))
}

/// Creates the znodes that the floods use.
fn fill(setting: &BenchSettings, server: SocketAddr) -> io::Result<()> {
    let mut session = Session::open(server)?;
    session.ensure(BYSTANDER)?;
    session.ensure(PARENT)?;
    session.call(Request::Create(LARGE, &vec![b'v'; LARGE_BYTES]))?;
    let (mut stream, mut frames, mut reply) = (session.into_stream(), Vec::new(), Vec::new());
    for batch in children().chunks(500) {
        setting.go_on()?;
        frames.clear();
        batch.iter().for_each(|path| Request::Create(path, &[b'v'; CHILD_BYTES]).encode(1, &mut frames));
        stream.write_all(&frames)?;
        for _ in batch {
            crate::bench::client::read_frame(&mut stream, &mut reply)?;
            crate::bench::request::ReplyHeader::of(&reply)?.expect(1)?;
        }
    }
    Ok(())
}

/// Returns the p99 latency in ms of a bystander that reads and of one that writes, while the floods run.
fn one_round(setting: &BenchSettings, server: SocketAddr, floods: &[Flood]) -> io::Result<[f64; 2]> {
    fn join<T>(thread: ScopedJoinHandle<'_, io::Result<T>>) -> io::Result<T> {
        thread.join().map_err(|_| io::Error::other("a client thread panicked"))?
    }
    let (reader, writer) = (open(setting, server)?, open(setting, server)?);
    let connections: io::Result<Vec<_>> =
        floods.iter().cycle().take(CONNECTIONS).map(|flood| Connection::new(open(setting, server)?, flood)).collect();
    let (connections, over) = (connections?, AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| flood(server, connections, &over));
        thread::sleep(LEAD);
        let sets = scope.spawn(|| stand_by(setting, writer, Request::Set(BYSTANDER, &VALUE)));
        let (gets, sets) = (stand_by(setting, reader, Request::Get(BYSTANDER)), join(sets));
        over.store(true, Ordering::Relaxed);
        Ok([gets?, sets?])
    })
}

/// Repeats a request for one round, and returns its p99 latency in ms.
fn stand_by(setting: &BenchSettings, mut session: Session, request: Request<'_>) -> io::Result<f64> {
    let nanoseconds = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    let mut histogram = Histogram::new(3).map_err(io::Error::other)?;
    let began = Instant::now();
    while began.elapsed() < setting.round {
        setting.go_on()?;
        let sent = Instant::now();
        let is_lost = session.call(request).is_err();
        let took = if is_lost { setting.round.max(sent.elapsed()) } else { sent.elapsed() };
        // A stall also counts for the requests that it kept the bystander from sending.
        histogram.record_correct(nanoseconds(took), nanoseconds(PAUSE)).map_err(io::Error::other)?;
        if is_lost {
            break;
        }
        thread::sleep(PAUSE);
    }
    Ok(ms(&histogram, 0.99))
}

/// One connection of the flooding client.
struct Connection<'a> {
    stream: TcpStream,
    flood: &'a Flood,
    /// The offset of the next byte to send in the flood's frames.
    sent: usize,
}

impl<'a> Connection<'a> {
    fn new(session: Session, flood: &'a Flood) -> io::Result<Self> {
        let stream = session.into_stream();
        stream.set_nonblocking(true)?;
        Ok(Self { stream, flood, sent: 0 })
    }

    /// Sends and receives what the socket allows, and returns the number of bytes.
    fn pump(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let moved = |result: io::Result<usize>| match result {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Err(e) if e.kind() == ErrorKind::WouldBlock => Ok(0),
            other => other,
        };
        let sent = moved(self.stream.write(&self.flood.frames[self.sent..]))?;
        self.sent = (self.sent + sent) % self.flood.frames.len();
        Ok(sent + if self.flood.reads { moved(self.stream.read(buffer))? } else { 0 })
    }
}

/// Keeps all connections busy until `over` is set, and replaces those that the server closes. One thread does this, so
/// that the bystanders wait for the server and not for a processor.
fn flood(server: SocketAddr, mut connections: Vec<Connection<'_>>, over: &AtomicBool) {
    let mut buffer = vec![0; 1 << 20];
    while !over.load(Ordering::Relaxed) {
        let mut moved = 0;
        for connection in &mut connections {
            match connection.pump(&mut buffer) {
                Ok(bytes) => moved += bytes,
                // The server refuses sessions during an election, which the caller reports.
                Err(_) => {
                    if let Ok(next) =
                        Session::open(server).and_then(|session| Connection::new(session, connection.flood))
                    {
                        *connection = next;
                    }
                }
            }
        }
        if moved == 0 {
            thread::sleep(Duration::from_micros(500));
        }
    }
}
