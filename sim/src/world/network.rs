//! Simulated connections: ordered, delayed byte streams that can stall, be reset mid-stream, or become half-open.
//!
//! This module holds their state, and [`crate::world`] advances it. A partition only stalls a connection and loses no
//! data on it.

mod backoff;
mod checked;
mod chunk;
mod noise;

pub(crate) use backoff::{MIN_TIMEOUT_US, next_retransmission};
pub(crate) use checked::CheckedEnd;
pub(crate) use chunk::{Chunk, Sent};
pub(crate) use noise::{Delay, Noise, NoiseKind, PacketLimit, Tap};

use core::net::{IpAddr, Ipv4Addr};
use std::collections::{BTreeSet, VecDeque};

use quorate_core::event::Port;
use quorate_core::ids::LinkId;

use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::report::{SendOutcome, Wire};
use crate::spec::{Dist, Limits, Network as NetworkSpec};

/// The maximum number of bytes that are reported to a sender as `Drained` but not yet read by the receiver.
const WINDOW: u64 = 256 << 10;
/// If a server limits a send queue, the window is that limit divided by this number, so that small queues can fill up
/// too.
const WINDOW_DIVISOR: u64 = 8;

/// Returns the IP address of a server or client whose address has changed `moves` times.
pub(crate) const fn address_of(host: u32, moves: u8) -> IpAddr {
    let [_, high, mid, low] = host.to_be_bytes();
    IpAddr::V4(Ipv4Addr::new(10, high.wrapping_add(moves), mid, low))
}

/// A unique connection id. Slots are reused, but each use has a new generation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ConnId {
    slot: u32,
    generation: u32,
}

impl ConnId {
    /// Returns the id as a single number.
    pub(crate) const fn number(self) -> u64 {
        (self.generation as u64) << 32 | self.slot as u64
    }
}

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    /// The host index: servers come first, followed by clients.
    pub(crate) host: u32,
    /// The incarnation of the process that owns this end.
    pub(crate) incarnation: u32,
    pub(crate) link: LinkId,
    /// Whether the process still has the connection open.
    pub(crate) alive: bool,
    /// Whether the process has been notified that the connection is established.
    pub(crate) opened: bool,
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub(crate) struct Direction {
    pub(crate) chunks: VecDeque<(Micros, Chunk)>,
    /// The arrival time of the newest chunk, or of the handshake if no chunk was sent yet.
    pub(crate) last: Micros,
    sent_at: Micros,
    pub(crate) sent: u64,
    pub(crate) received: u64,
    pub(crate) drained: u64,
    /// The bytes that checksums have added, as far as they have not drained.
    pub(crate) overhead: u64,
    /// The arrival time of the FIN, if the sender has closed.
    pub(crate) fin: Option<Micros>,
    /// Whether a [`crate::world::queue::Plan::Deliver`] is scheduled.
    pub(crate) armed: bool,
    /// Whether delivery is stalled by a partition, a pause or a powered-off machine.
    pub(crate) stalled: bool,
    /// When the network lost the oldest segment that has not arrived yet, in a run with TCP's back-off.
    pub(crate) lost_at: Option<Micros>,
    /// Whether the receiving process has paused reading.
    pub(crate) read_paused: bool,
    /// When a server that has paused reading was last told that bytes have arrived.
    pub(crate) announced_at: Micros,
    /// Whether the next such announcement is scheduled.
    pub(crate) is_announcing: bool,
    /// Whether this direction is in the sender's list of pending `Drained` notifications.
    pub(crate) draining: bool,
    /// Whether the window is zero, so that bytes count as drained only once the receiver has read them.
    pub(crate) narrow: bool,
    /// The number of bytes that can count as drained before the receiver reads them.
    window: u64,
    /// The time of the receiver's last read.
    pub(crate) received_at: Micros,
}

impl Direction {
    /// Returns the number of bytes that have drained but have not been reported to the sender yet.
    pub(crate) fn to_report(&self) -> u64 {
        let window = if self.narrow { 0 } else { self.window };
        self.sent.min(self.received + window).saturating_sub(self.drained)
    }
}

/// A simulated TCP connection.
#[derive(Debug)]
pub(crate) struct Conn {
    generation: u32,
    pub(crate) port: Port,
    /// The initiating end, followed by the accepting end.
    pub(crate) ends: [End; 2],
    /// The directions, indexed by the sending end.
    pub(crate) dirs: [Direction; 2],
    /// Whether the connection has not been accepted yet.
    pub(crate) connecting: bool,
    /// Whether a closed end sends no reset when more data arrives.
    pub(crate) silent: bool,
    /// Whether it goes to an address from an earlier lookup.
    pub(crate) is_remembered: bool,
    /// The checksums of the ends that have them.
    pub(super) checked: [Option<Box<CheckedEnd>>; 2],
}

/// A rule that blocks traffic from one set of hosts to another.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    pub(crate) id: u32,
    /// Whether each host, by index, is a blocked sender.
    pub(crate) from: Vec<bool>,
    pub(crate) to: Vec<bool>,
    /// If set, only this kind of port is blocked.
    pub(crate) port: Option<Port>,
}

/// A rule that delays traffic from one set of hosts to another.
#[derive(Clone, Debug)]
pub(crate) struct Slow {
    pub(crate) id: u32,
    pub(crate) from: Vec<bool>,
    pub(crate) to: Vec<bool>,
    pub(crate) how: Delay,
}

/// All connections and active network faults.
#[derive(Debug)]
pub(crate) struct Network {
    conns: Vec<Conn>,
    free: Vec<u32>,
    spare: chunk::BufferPool,
    delay: Dist,
    link_delays: Vec<(Vec<bool>, Vec<bool>, Dist)>,
    stream: Stream,
    /// Whether any direction of any connection may be stalled.
    pub(crate) stalls: bool,
    pub(crate) blocks: Vec<Block>,
    pub(crate) slow: Vec<Slow>,
    pub(crate) paths: Vec<PacketLimit>,
    pub(crate) noise: Vec<Noise>,
    pub(crate) tap: Option<Tap>,
    /// The ids of the faults that have affected traffic, which the world marks as effective.
    pub(crate) faults_hit: BTreeSet<u32>,
    /// A connection that exceeded its packet limit and must be reset.
    pub(crate) overflowed: Option<ConnId>,
    /// The host that each server name resolves to. Names beyond the end of the list resolve to their own server.
    names: Vec<usize>,
    /// Whether each host has been healed. Faults do not affect traffic between two healed hosts.
    pub(crate) healed_hosts: Vec<bool>,
    /// Tracks individual messages, if a trace or diagram needs them.
    pub(crate) messages: Option<Box<Wire>>,
    /// The window sizes in bytes of client connections and of learner connections.
    windows: (u64, u64),
}

impl Network {
    pub(crate) fn new(
        spec: &NetworkSpec,
        seed: u64,
        hosts: &dyn Fn(&str) -> Vec<bool>,
        messages: Option<Box<Wire>>,
    ) -> Self {
        Self {
            conns: Vec::new(),
            free: Vec::new(),
            spare: chunk::BufferPool::default(),
            delay: spec.delay,
            link_delays: spec.links.iter().map(|l| (hosts(&l.from), hosts(&l.to), l.delay)).collect(),
            stream: Stream::new(seed, Purpose::Delay, 0),
            stalls: false,
            blocks: Vec::new(),
            slow: Vec::new(),
            paths: Vec::new(),
            noise: Vec::new(),
            tap: None,
            faults_hit: BTreeSet::new(),
            overflowed: None,
            names: Vec::new(),
            healed_hosts: Vec::new(),
            messages,
            windows: (WINDOW, WINDOW),
        }
    }

    /// Scales the window sizes to the servers' send queue limits.
    pub(crate) fn sized(mut self, limits: &Limits) -> Self {
        let part = |bound: usize| (bound as u64 / WINDOW_DIVISOR).min(WINDOW);
        let total_output = if limits.total_output > 0 { limits.total_output } else { usize::MAX };
        self.windows = (part(limits.client_output.min(total_output)), part(limits.learner_queue));
        self
    }

    /// Returns whether a fault blocks traffic from one host to another on this port.
    pub(crate) fn blocked(&mut self, from: u32, to: u32, port: Port) -> bool {
        let Some(id) = self.blocked_by(from, to, port) else { return false };
        self.faults_hit.insert(id);
        true
    }

    /// Returns the id of the fault that would block this traffic.
    pub(crate) fn blocked_by(&self, from: u32, to: u32, port: Port) -> Option<u32> {
        let fits = |b: &&Block| b.from[from as usize] && b.to[to as usize] && b.port.is_none_or(|only| only == port);
        self.blocks.iter().find(fits).filter(|_| !self.healed(from, to)).map(|block| block.id)
    }

    fn healed(&self, from: u32, to: u32) -> bool {
        let whole = |host: u32| self.healed_hosts.get(host as usize).is_some_and(|healed_hosts| *healed_hosts);
        whole(from) && whole(to)
    }

    /// Returns true with a probability of `n` per thousand.
    pub(crate) fn chance(&mut self, n: u64) -> bool {
        self.stream.permille(n)
    }

    /// Samples a one-way delay, including the delay added by active faults.
    pub(crate) fn delay(&mut self, from: u32, to: u32, now: Micros) -> Micros {
        let (f, t) = (from as usize, to as usize);
        let link_delays = self.link_delays.iter().find(|(a, b, _)| a[f] && b[t]).map(|(_, _, dist)| *dist);
        let mut extra: Micros = 0;
        if !self.slow.is_empty() && !self.healed(from, to) {
            for slow in self.slow.iter().filter(|s| s.from[f] && s.to[t]) {
                let more = slow.how.at(now, &mut self.stream);
                extra += more;
                if more > 0 || !matches!(slow.how, Delay::Retransmit { .. }) {
                    self.faults_hit.insert(slow.id);
                }
            }
        }
        self.stream.draw(&link_delays.unwrap_or(self.delay)) + extra
    }

    pub(crate) fn open(&mut self, port: Port, from: End, to: u32) -> ConnId {
        let other = End { host: to, incarnation: 0, link: LinkId(0), alive: false, opened: false };
        let ends = [from, other];
        let id = self.put(port, ends);
        if self.tap.is_some() {
            self.tap_opened(id, port, from.host, to);
        }
        if let Some(messages) = &mut self.messages {
            messages.opened(id.number(), port, from.host, to);
        }
        id
    }

    fn put(&mut self, port: Port, ends: [End; 2]) -> ConnId {
        let window = match port {
            Port::Client => self.windows.0,
            Port::Quorum => self.windows.1,
            Port::Election => WINDOW,
        };
        let dirs = [(); 2].map(|()| Direction { window, ..Direction::default() });
        let (silent, is_remembered, checked) = (false, false, [None, None]);
        let new = Conn { generation: 0, port, ends, dirs, connecting: true, silent, is_remembered, checked };
        if let Some(slot) = self.free.pop() {
            let generation = self.conns[slot as usize].generation;
            self.conns[slot as usize] = Conn { generation, ..new };
            return ConnId { slot, generation };
        }
        let slot = self.conns.len() as u32;
        self.conns.push(new);
        ConnId { slot, generation: 0 }
    }

    pub(crate) fn get(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.conns.get_mut(id.slot as usize).filter(|c| c.generation == id.generation)
    }

    /// Like [`Self::get`], for reading only.
    pub(crate) fn peek(&self, id: ConnId) -> Option<&Conn> {
        self.conns.get(id.slot as usize).filter(|c| c.generation == id.generation)
    }

    /// Frees a connection if both of its ends are closed.
    pub(crate) fn release(&mut self, id: ConnId) {
        let Some(conn) = self.get(id) else { return };
        if conn.ends.iter().any(|e| e.alive) {
            return;
        }
        conn.generation += 1;
        for dir in &mut conn.dirs {
            *dir = Direction::default();
        }
        self.free.push(id.slot);
        if let Some(messages) = &mut self.messages {
            messages.released(id.number());
        }
    }

    /// Reports sent bytes and their outcome to the message tracker.
    fn report(&mut self, id: ConnId, dir: usize, sent: &Sent<'_>, fate: impl FnOnce() -> SendOutcome) {
        let Some(messages) = &mut self.messages else { return };
        let fate = match (fate(), sent.payload) {
            (SendOutcome::Queued { repeated, damaged, .. }, Some(payload)) => {
                SendOutcome::Queued { bytes: payload.len(), repeated, damaged }
            }
            (fate, _) => fate,
        };
        messages.sent(id.number(), dir, sent.payload.unwrap_or(sent.bytes), fate);
    }

    /// Returns all connections with at least one open end, in slot order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (ConnId, &Conn)> {
        self.conns
            .iter()
            .enumerate()
            .filter(|(_, c)| c.ends.iter().any(|e| e.alive))
            .map(|(slot, c)| (ConnId { slot: slot as u32, generation: c.generation }, c))
    }

    /// Queues bytes for sending. Returns the time of a delivery that the caller must schedule, if any.
    pub(crate) fn send(&mut self, id: ConnId, dir: u8, now: Micros, sent: &Sent<'_>) -> Option<Micros> {
        let bytes = sent.bytes;
        let d = usize::from(dir);
        let conn = self.get(id)?;
        if bytes.is_empty() || !conn.ends[d].alive {
            return None;
        }
        let (from, to, connecting) = (conn.ends[d].host, conn.ends[1 - d].host, conn.connecting);
        let dir = &mut conn.dirs[d];
        dir.sent += bytes.len() as u64;
        if dir.fin.is_some() {
            // The connection was reset, so further bytes drain from the sender but never arrive.
            dir.received += bytes.len() as u64;
            self.report(id, d, sent, || SendOutcome::Lost);
            return None;
        }
        // Large shared buffers are not copied, because a thousand servers may send their configuration to each other at
        // once.
        let has_noise = self.has_noise();
        if has_noise {
            self.tap_record(id, d, bytes);
        }
        let waits = if has_noise { self.overflows(id, d) } else { None };
        if waits == Some(true) {
            self.overflowed = Some(id);
        }
        let delay_more = if waits == Some(false) { self.delay(from, to, now) } else { 0 };
        let dir = &mut self.get(id)?.dirs[d];
        if waits == Some(false)
            && let Some((at, newest)) = dir.chunks.back_mut()
        {
            newest.append(bytes);
            dir.last = dir.last.max(now + delay_more);
            *at = dir.last;
            self.report(id, d, sent, || SendOutcome::whole(bytes));
            return None;
        }
        let copies = sent.shared.is_none() || bytes.len() <= 1024;
        if dir.sent_at == now
            && copies
            && let Some((_, newest)) = dir.chunks.back_mut()
            && newest.is_own()
        {
            newest.append(bytes);
            self.report(id, d, sent, || SendOutcome::whole(bytes));
            return None;
        }
        dir.sent_at = now;
        let delay = self.delay(from, to, now);
        let mut chunk = Chunk::new(sent, &mut self.spare);
        if has_noise && !self.noise.is_empty() {
            let port = self.get(id)?.port;
            let arrives = self.apply_noise(from, to, port, &mut chunk);
            let dir = &mut self.get(id)?.dirs[d];
            if !arrives {
                dir.received += bytes.len() as u64;
                self.report(id, d, sent, || SendOutcome::Lost);
                return None;
            }
        }
        self.report(id, d, sent, || SendOutcome::of(bytes, chunk.bytes()));
        let dir = &mut self.get(id)?.dirs[d];
        dir.last = dir.last.max(now + delay);
        let at = dir.last;
        dir.chunks.push_back((at, chunk));
        (!connecting && !dir.armed && !dir.stalled && !dir.read_paused).then(|| {
            dir.armed = true;
            dir.chunks.front().map_or(at, |(first, _)| *first)
        })
    }

    /// Keeps the buffers of a delivered chunk for reuse.
    pub(crate) fn recycle(&mut self, chunk: Chunk) {
        self.spare.keep(chunk);
    }

    /// Closes one end, which stops reading. The bytes that it has sent still arrive, followed by a FIN if `notify` is
    /// set. Returns the time of a delivery that the caller must schedule, if any.
    pub(crate) fn close(&mut self, id: ConnId, side: usize, now: Micros, notify: bool) -> Option<Micros> {
        let conn = self.get(id)?;
        if !conn.ends[side].alive {
            return None;
        }
        conn.ends[side].alive = false;
        conn.dirs[1 - side].chunks.clear();
        if let Some(messages) = &mut self.messages {
            messages.cut(id.number(), 1 - side, 0);
        }
        let conn = self.get(id)?;
        let (from, to, other) = (conn.ends[side].host, conn.ends[1 - side].host, conn.ends[1 - side].alive);
        if !other {
            // If the connection was not accepted yet, its SYN is ignored on arrival.
            self.release(id);
            return None;
        }
        if !notify {
            return None;
        }
        let delay = self.delay(from, to, now);
        self.end_direction(id, side, now + delay)
    }

    /// Makes a FIN arrive at `at`, or after the bytes in flight if that is later. Returns the time of a delivery that
    /// the caller must schedule, if any.
    pub(crate) fn end_direction(&mut self, id: ConnId, side: usize, at: Micros) -> Option<Micros> {
        let dir = &mut self.get(id)?.dirs[side];
        if dir.fin.is_some() {
            return None;
        }
        dir.last = dir.last.max(at);
        dir.fin = Some(dir.last);
        let first = dir.chunks.front().map_or(dir.last, |(t, _)| *t);
        (!dir.armed && !dir.stalled && !dir.read_paused).then(|| {
            dir.armed = true;
            first
        })
    }

    /// Truncates the data in flight in one direction to `keep` bytes.
    pub(crate) fn cut(&mut self, id: ConnId, side: usize, keep: u64) {
        if let Some(messages) = &mut self.messages {
            messages.cut(id.number(), side, keep as usize);
        }
        let Some(conn) = self.get(id) else { return };
        let mut left = keep as usize;
        for (_, chunk) in &mut conn.dirs[side].chunks {
            let n = chunk.bytes().len().min(left);
            left -= n;
            chunk.truncate(n);
        }
    }

    /// Returns the number of bytes in flight in one direction.
    pub(crate) fn bytes_in_flight(&mut self, id: ConnId, side: usize) -> u64 {
        self.get(id).map_or(0, |c| c.dirs[side].chunks.iter().map(|(_, c)| c.bytes().len() as u64).sum())
    }
}
