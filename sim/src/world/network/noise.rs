//! Network faults other than delay: packet limits, corruption, loss, duplication and replay. They cost nothing while
//! inactive.

use quorate_core::event::Port;

use super::backoff::MIN_TIMEOUT_US;
use super::{Chunk, ConnId, Network};
use crate::base::rng::Stream;
use crate::base::time::Micros;
use crate::spec::Dist;

/// The caps in µs on the minimum and mean delay after the fault period. Liveness deadlines are measured in ticks, and
/// an election round takes several delays.
const HEALED_MIN_DELAY_US: u64 = 5000;
const HEALED_MEAN_DELAY_US: u64 = 25_000;

/// The last retransmission always arrives, so that no delay outlasts its fault by more than 3 s.
const MAX_RETRANSMISSIONS: u32 = 4;

/// A limit on the number of packets in flight from one set of hosts to another.
#[derive(Clone, Debug)]
pub(crate) struct PacketLimit {
    pub(crate) id: u32,
    pub(crate) from: Vec<bool>,
    pub(crate) to: Vec<bool>,
    pub(crate) packets: usize,
    /// Whether exceeding the limit resets the connection. Otherwise the packet waits.
    pub(crate) cuts: bool,
}

/// The damage that a noise fault does to individual chunks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoiseKind {
    Corrupt,
    Lose,
    Duplicate,
}

/// A fault that corrupts, loses or duplicates chunks at random.
#[derive(Clone, Debug)]
pub(crate) struct Noise {
    pub(crate) id: u32,
    pub(crate) from: Vec<bool>,
    pub(crate) to: Vec<bool>,
    /// If set, only this kind of port is affected.
    pub(crate) port: Option<Port>,
    pub(crate) what: NoiseKind,
    pub(crate) permille: u64,
    /// Each fault has its own random stream, so removing one fault does not change the others.
    pub(crate) rng: Stream,
}

/// Records the bytes sent on the next matching connection, so that they can be replayed.
#[derive(Clone, Debug)]
pub(crate) struct Tap {
    pub(crate) id: u32,
    pub(crate) from: Vec<bool>,
    pub(crate) to: Vec<bool>,
    /// The recorded connection, with its port, source host and destination host.
    pub(crate) conn: Option<(ConnId, Port, u32, u32)>,
    pub(crate) bytes: Vec<u8>,
}

/// The maximum number of bytes that a tap records.
const TAP_MAX: usize = 64 << 10;

impl Network {
    /// Returns whether a packet limit, a noise fault or a tap is active.
    pub(super) fn has_noise(&self) -> bool {
        !self.paths.is_empty() || !self.noise.is_empty() || self.tap.is_some()
    }

    /// Attaches a waiting tap to a new connection if the connection matches.
    pub(super) fn tap_opened(&mut self, id: ConnId, port: Port, from: u32, to: u32) {
        if let Some(tap) = &mut self.tap
            && tap.conn.is_none()
            && port != Port::Client
            && tap.from[from as usize]
            && tap.to[to as usize]
        {
            tap.conn = Some((id, port, from, to));
        }
    }

    pub(super) fn tap_record(&mut self, id: ConnId, d: usize, bytes: &[u8]) {
        if let Some(tap) = &mut self.tap
            && d == 0
            && tap.conn.is_some_and(|(conn, ..)| conn == id)
            && tap.bytes.len() + bytes.len() <= TAP_MAX
        {
            tap.bytes.extend_from_slice(bytes);
        }
    }

    /// Checks the packet limit of a direction. Returns `Some(true)` if the connection must be reset, `Some(false)` if
    /// the bytes must wait, and `None` if the limit is not reached.
    pub(super) fn overflows(&mut self, id: ConnId, d: usize) -> Option<bool> {
        let conn = self.get(id).filter(|c| !c.connecting)?;
        let (from, to, length) = (conn.ends[d].host, conn.ends[1 - d].host, conn.dirs[d].chunks.len());
        let fits = |p: &&PacketLimit| p.from[from as usize] && p.to[to as usize];
        let path = if self.healed(from, to) { None } else { self.paths.iter().find(fits) };
        let (full, narrow) = path.map_or((None, false), |p| ((length >= p.packets).then_some((p.id, p.cuts)), true));
        if let Some(conn) = self.get(id) {
            conn.dirs[d].narrow = narrow;
        }
        let (fault, cuts) = full?;
        self.faults_hit.insert(fault);
        Some(cuts)
    }

    /// Applies the active noise faults to a chunk, which may corrupt or duplicate it. Returns `false` if the chunk is
    /// lost.
    pub(super) fn apply_noise(&mut self, from: u32, to: u32, port: Port, chunk: &mut Chunk) -> bool {
        if self.healed(from, to) {
            return true;
        }
        for i in 0..self.noise.len() {
            let noise = &mut self.noise[i];
            let here = noise.from[from as usize] && noise.to[to as usize] && noise.port.is_none_or(|p| p == port);
            let rng = &mut noise.rng;
            if !here || !rng.permille(noise.permille) {
                continue;
            }
            self.faults_hit.insert(noise.id);
            let mut bytes = chunk.bytes().to_vec();
            match noise.what {
                NoiseKind::Lose => return false,
                NoiseKind::Duplicate => bytes.extend_from_within(..),
                NoiseKind::Corrupt => match rng.below(4) {
                    0 => {
                        let keep = rng.index(bytes.len());
                        bytes.truncate(keep);
                    }
                    1 => bytes.iter_mut().take(4).for_each(|b| *b |= 0x7f),
                    _ => {
                        for _ in 0..rng.between(1, 4) {
                            let at = rng.index(bytes.len());
                            bytes[at] ^= 1 << rng.below(8);
                        }
                    }
                },
            }
            if bytes.is_empty() {
                return false;
            }
            chunk.replace(bytes);
        }
        true
    }

    /// Removes the network rules of the fault with this id.
    pub(crate) fn end(&mut self, id: u32) {
        self.blocks.retain(|b| b.id != id);
        self.slow.retain(|s| s.id != id);
        self.paths.retain(|p| p.id != id);
        self.noise.retain(|n| n.id != id);
    }

    /// Removes all network faults except delays and blocks, and caps the base delays so that responses arrive in time.
    pub(crate) fn end_fault_period(&mut self) {
        for delay in self.link_delays.iter_mut().map(|(.., delay)| delay).chain([&mut self.delay]) {
            *delay = cap_delay(*delay);
        }
        self.noise.clear();
        self.paths.clear();
        self.tap = None;
    }

    /// Makes server `name` resolve to `host`. An index beyond the last host makes the name unresolvable.
    pub(crate) fn set_host_of(&mut self, name: usize, host: usize) {
        if self.names.len() <= name {
            if name == host {
                return;
            }
            self.names.extend(self.names.len()..=name);
        }
        self.names[name] = host;
    }

    /// Returns the host that a server name resolves to.
    pub(crate) fn host_of(&self, name: usize) -> usize {
        self.names.get(name).copied().unwrap_or(name)
    }
}

/// The extra delay that a fault adds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Delay {
    /// A constant delay in µs.
    More(Micros),
    /// Reverses the order within windows of this many µs: the later a chunk is sent in a window, the earlier it arrives
    /// after it.
    Mirror(Micros),
    /// The wait for retransmissions, if each transmission is lost with this probability per thousand until the time
    /// `until`.
    Retransmit { permille: u64, until: Micros },
}

impl Delay {
    pub(super) fn at(self, now: Micros, rng: &mut Stream) -> Micros {
        match self {
            Self::More(us) => us,
            Self::Mirror(us) => 2 * (us - now % us),
            Self::Retransmit { permille, until } => (0..MAX_RETRANSMISSIONS)
                .take_while(|n| now + (MIN_TIMEOUT_US << n) - MIN_TIMEOUT_US < until && rng.permille(permille))
                .map(|n| MIN_TIMEOUT_US << n)
                .sum(),
        }
    }
}

/// Caps a delay distribution using [`HEALED_MIN_DELAY_US`] and [`HEALED_MEAN_DELAY_US`] (docs/simulator-catalogue.md
/// 3).
fn cap_delay(delay: Dist) -> Dist {
    const LONGEST: u64 = HEALED_MIN_DELAY_US + HEALED_MEAN_DELAY_US;
    match delay {
        Dist::Const { us } => Dist::Const { us: us.min(LONGEST) },
        Dist::Uniform { min_us, max_us } => Dist::Uniform { min_us: min_us.min(LONGEST), max_us: max_us.min(LONGEST) },
        Dist::Exp { min_us, mean_us } => {
            Dist::Exp { min_us: min_us.min(HEALED_MIN_DELAY_US), mean_us: mean_us.min(HEALED_MEAN_DELAY_US) }
        }
    }
}
