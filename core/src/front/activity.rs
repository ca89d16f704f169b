//! Finds the busiest clients, paths and operations of the last seconds, for `quorate top` and the console.
//!
//! The counters of a connection are exact. Paths and operations are sampled: each window starts by recording every
//! request, and halves the sampling rate whenever it has taken a fixed number of samples. The cost therefore grows only
//! with the logarithm of the request rate. Nothing here affects what the server does.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::front::Front;
use crate::front::conn::Stage;
use crate::front::flow::Wait;
use crate::ids::{LinkId, Millis, SessionId};
use crate::request::read::paths;
use crate::wire::client::keeper;
use crate::wire::opcode::{Opcode, WriteOp};

/// The length of a window in ms. A report covers the current window and the one before it.
const WINDOW_MS: Millis = 5000;
/// The number of samples after which the sampling rate is halved.
const SAMPLES_PER_RATE: u64 = 256;
/// The number of paths that one window tracks.
const MAX_PATHS: usize = 256;
/// The length in bytes at which a tracked path is cut.
const MAX_PATH_BYTES: usize = 256;
/// The number of operations of one multi whose paths are recorded.
const MAX_PATHS_PER_SAMPLE: usize = 16;

/// The traffic of one connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    /// The number of reads and writes. Pings and authentication are not counted.
    pub requests: u64,
    /// The number of writes.
    pub writes: u64,
    /// The number of bytes received from the client.
    pub bytes_received: u64,
    /// The number of bytes sent to the client.
    pub bytes_sent: u64,
    /// The work charged to the connection, in the units of [`Fairness::turn_work`](crate::config::Fairness::turn_work).
    pub work: u64,
    /// The number of requests that exceeded a rate limit.
    pub limited: u64,
}

impl Traffic {
    const fn since(&self, then: &Self) -> Self {
        Self {
            requests: self.requests - then.requests,
            writes: self.writes - then.writes,
            bytes_received: self.bytes_received - then.bytes_received,
            bytes_sent: self.bytes_sent - then.bytes_sent,
            work: self.work - then.work,
            limited: self.limited - then.limited,
        }
    }
}

/// The recent activity of one connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientActivity {
    /// The id of the connection.
    pub link: LinkId,
    /// The client's address.
    pub remote: SocketAddr,
    /// The connection's session, once the handshake is complete.
    pub session: Option<SessionId>,
    /// The traffic during the recent window.
    pub recent: Traffic,
    /// The traffic since the connection was opened.
    pub total: Traffic,
    /// What the connection's next request waits for, if the server is holding it back.
    pub waiting: Option<&'static str>,
}

/// The estimated recent operations on one path.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PathActivity {
    /// The path as the client sent it, cut at 256 bytes. It need not be valid.
    pub path: String,
    /// The number of reads.
    pub reads: u64,
    /// The number of writes.
    pub writes: u64,
    /// The bytes of the requests, and of the replies that were sent at once.
    pub bytes: u64,
}

/// The estimated recent requests with one opcode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OperationActivity {
    /// The opcode.
    pub op: i32,
    /// The number of requests.
    pub requests: u64,
    /// The bytes of the requests, and of the replies that were sent at once.
    pub bytes: u64,
}

/// What this server's clients have done recently. Each list starts with the busiest entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Activity {
    /// The time that the counts cover, in ms. It is at least a second.
    pub window_ms: Millis,
    /// All client connections, by the work that they caused.
    pub clients: Vec<ClientActivity>,
    /// The busiest paths.
    pub paths: Vec<PathActivity>,
    /// The opcodes that were used.
    pub operations: Vec<OperationActivity>,
}

/// The traffic counters of one connection.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Meter {
    pub(super) total: Traffic,
    /// The totals at the start of the current and of the previous window.
    marks: [Traffic; 2],
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Window {
    start: Millis,
    /// The tracked paths, each with its rank in the Space-Saving algorithm: a new path replaces the one with the lowest
    /// rank and inherits that rank, so a path with more than 1/256 of the samples is never lost.
    paths: Vec<(u64, PathActivity)>,
    operations: Vec<OperationActivity>,
}

/// The samples of the last two windows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sampler {
    /// The current and the previous window.
    windows: [Window; 2],
    /// The number of requests that the next sample stands for.
    weight: u64,
    /// The number of requests up to and including the next sample.
    remaining: u64,
    samples: u64,
    random: u64,
}

/// Whether a request reads the tree or can change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    Read,
    Write,
}

impl Access {
    /// Classifies an opcode of either dialect. Returns `None` for requests that concern only the session.
    #[inline]
    pub(super) const fn of(code: i32) -> Option<Self> {
        match Opcode::of(code) {
            Some(Opcode::Read(_) | Opcode::Write(WriteOp::Sync)) => Some(Self::Read),
            Some(Opcode::Write(_)) => Some(Self::Write),
            _ if keeper::is_read(code) => Some(Self::Read),
            _ if keeper::is_write(code) => Some(Self::Write),
            _ => None,
        }
    }
}

impl PathActivity {
    const fn add(&mut self, more: &Self) {
        self.reads += more.reads;
        self.writes += more.writes;
        self.bytes += more.bytes;
    }
}

impl Window {
    fn add_path(&mut self, path: &[u8], counts: &PathActivity) {
        let path = String::from_utf8_lossy(&path[..path.len().min(MAX_PATH_BYTES)]);
        let at = self.paths.iter().position(|(_, known)| known.path == path).unwrap_or_else(|| {
            if self.paths.len() < MAX_PATHS {
                self.paths.push((0, PathActivity::default()));
            }
            let lowest = (0..self.paths.len()).min_by_key(|i| self.paths[*i].0).unwrap_or(0);
            self.paths[lowest].1 = PathActivity { path: path.into_owned(), ..PathActivity::default() };
            lowest
        });
        self.paths[at].0 += counts.reads + counts.writes;
        self.paths[at].1.add(counts);
    }
}

fn add_operation(all: &mut Vec<OperationActivity>, more: OperationActivity) {
    match all.iter_mut().find(|known| known.op == more.op) {
        Some(known) => (known.requests, known.bytes) = (known.requests + more.requests, known.bytes + more.bytes),
        None => all.push(more),
    }
}

impl Sampler {
    pub(super) fn new(now: Millis) -> Self {
        let window = Window { start: now, ..Window::default() };
        Self { windows: [window.clone(), window], weight: 1, remaining: 1, samples: 0, random: 0 }
    }

    /// Records a sampled request of `bytes` bytes including its reply, and chooses the next one.
    pub(super) fn record(&mut self, op: i32, body: &[u8], bytes: u64) {
        let (window, weight) = (&mut self.windows[0], self.weight);
        add_operation(&mut window.operations, OperationActivity { op, requests: weight, bytes: bytes * weight });
        let named = || paths(op, body).take(MAX_PATHS_PER_SAMPLE).filter(|path| !path.is_empty());
        let (reads, writes) = if Access::of(op) == Some(Access::Write) { (0, weight) } else { (weight, 0) };
        let bytes = bytes * weight / named().count().max(1) as u64;
        named().for_each(|path| window.add_path(path, &PathActivity { path: String::new(), reads, writes, bytes }));
        self.samples += 1;
        // The gaps are random, so that a client that repeats a fixed sequence is sampled evenly.
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let mean_gap = 1 << (self.samples / SAMPLES_PER_RATE).min(30);
        self.weight = 1 + (self.random >> 32) % (2 * mean_gap - 1);
        self.remaining = self.weight;
    }
}

impl Front {
    /// Counts a request if it is a read or a write. Returns whether it must be passed to [`Sampler::record`].
    #[inline]
    pub(super) fn count_request(&mut self, slot: usize, code: i32) -> bool {
        let Some(access) = Access::of(code) else { return false };
        let total = &mut self.conns[slot].meter.total;
        total.requests += 1;
        total.writes += u64::from(access == Access::Write);
        self.sampler.remaining -= 1;
        self.sampler.remaining == 0
    }

    /// Starts a new window if the current one has ended. Call this before counting input.
    #[inline]
    pub(super) fn advance_window(&mut self, now: Millis) {
        if now - self.sampler.windows[0].start >= WINDOW_MS {
            self.start_window(now);
        }
    }

    #[cold]
    fn start_window(&mut self, now: Millis) {
        let next = Sampler { random: self.sampler.random, ..Sampler::new(now) };
        let [ended, _] = core::mem::replace(&mut self.sampler, next).windows;
        let is_recent = now - ended.start < 2 * WINDOW_MS;
        if is_recent {
            self.sampler.windows[1] = ended;
        }
        for (_, conn) in self.conns.iter_mut() {
            let Meter { total, marks } = &mut conn.meter;
            *marks = [*total, if is_recent { marks[0] } else { *total }];
        }
    }

    /// Returns what the clients have done in the last five to ten seconds before `now`, in ms of the monotonic clock.
    #[must_use]
    pub fn activity(&self, now: Millis) -> Activity {
        // A window ends only when a client sends something, so an idle server still holds older ones.
        let recent = match now - self.sampler.windows[0].start {
            ..WINDOW_MS => 2,
            age if age < 2 * WINDOW_MS => 1,
            _ => 0,
        };
        let windows = &self.sampler.windows[..recent];
        let (mut paths, mut operations) = (Vec::new(), Vec::new());
        for window in windows {
            paths.extend(window.paths.iter().map(|(_, path)| path.clone()));
            window.operations.iter().for_each(|more| add_operation(&mut operations, *more));
        }
        paths.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        paths.dedup_by(|later, first| (later.path == first.path).then(|| first.add(later)).is_some());
        paths.sort_by_key(|path| Reverse(path.reads + path.writes));
        operations.sort_by_key(|operation| Reverse(operation.requests));
        let mut clients: Vec<ClientActivity> = (self.conns.iter())
            .map(|(_, conn)| ClientActivity {
                link: conn.link,
                remote: conn.remote,
                session: matches!(conn.stage, Stage::Live | Stage::Closing).then_some(conn.session),
                recent: conn.meter.total.since(conn.meter.marks[..recent].last().unwrap_or(&conn.meter.total)),
                total: conn.meter.total,
                waiting: conn.account.wait().map(Wait::name),
            })
            .collect();
        clients.sort_by_key(|client| Reverse(client.recent.work));
        let window_ms = windows.last().map_or(WINDOW_MS, |oldest| now - oldest.start).max(1000);
        Activity { window_ms, clients, paths, operations }
    }
}
