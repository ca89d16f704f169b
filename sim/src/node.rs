//! One simulated machine and the process on it.

use crate::time::NEVER;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::config::{Configuration, Features};
use quorate_core::error::DiskError;
use quorate_core::event::{DiskOp, DiskReply, Outbox, Port};
use quorate_core::ids::{LinkId, Ticket, Zxid};
use quorate_core::peer::Peer;
use quorate_core::sasl::Answer;

use crate::clock::Clock;
use crate::digest::Digest;
use crate::disk::SimDisk;
use crate::durability::Durability;
use crate::effect::Effect;
use crate::names::is_moved;
use crate::network::ConnId;
use crate::process::{Machine, Process};
use crate::rng::{Purpose, Stream};
use crate::spec::{FaultKind, RunSpec, When};
use crate::time::Micros;

/// A queue of disk operations; one is under way.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    pub(crate) ops: VecDeque<(Ticket, DiskOp)>,
    /// When the first one ends; [`NEVER`] while the process stands still.
    pub(crate) due: Option<Micros>,
    /// When the first one began.
    pub(crate) began: Micros,
    /// It began while the disk was slow.
    pub(crate) slow: bool,
    /// What has ended and is told with what comes behind it.
    pub(crate) ended: Vec<Ended>,
}

/// How an operation ended.
type Ended = (Ticket, Result<DiskReply, DiskError>);

/// What operations on a disk fail with.
#[derive(Clone, Debug)]
pub(crate) struct Failing {
    /// These only; otherwise writes, fsyncs and what changes names.
    pub(crate) effect: Option<Effect>,
    /// So many.
    pub(crate) left: u32,
    /// Because of this fault.
    pub(crate) by: u32,
}

/// Something that a fault has set until it ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    /// The fault.
    pub(crate) by: u32,
    pub(crate) value: u64,
}

/// A server is to end at an effect that is still to come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doom {
    pub(crate) kind: FaultKind,
    /// First an effect of this kind.
    pub(crate) wait: Option<Effect>,
    /// Then so many of any kind; once nothing is waited for: the number of the last one.
    pub(crate) left: u64,
    pub(crate) when: When,
    /// It comes back after so long, if at all.
    pub(crate) hold_ms: Option<i64>,
    /// So many times more, each time somewhere in what the server does when it has come back.
    pub(crate) again: u32,
    /// The explicit fault that aimed it.
    pub(crate) by: Option<u32>,
}

/// What faults have set on a machine and its process, until they end.
#[derive(Debug, Default)]
pub(crate) struct Afflictions {
    /// Disk operations take so many times as long.
    pub(crate) slow_disk: Option<Hold>,
    pub(crate) failing_disk: Option<Failing>,
    /// The fault for which its disk was full last …
    pub(crate) full_by: u32,
    /// … and for which fsyncs were lies.
    pub(crate) lying_by: u32,
    /// It takes so many bytes a second from each connection.
    pub(crate) slow_receiver: Option<Hold>,
    /// An input takes it so many microseconds.
    pub(crate) slow_steps: Option<Hold>,
    /// Its timers fire at multiples of so many microseconds only.
    pub(crate) late_timers: Option<Hold>,
    /// The rate of its clock before the machine was suspended.
    pub(crate) rate_before: Option<u64>,
    /// It is to end at an effect that is still to come.
    pub(crate) doom: Option<Doom>,
}

/// What the world knows of the history on a disk, and its server perhaps does not.
#[derive(Debug, Default)]
pub(crate) struct Truth {
    /// Everything up to here is durable, as the server says.
    pub(crate) durable: Zxid,
    /// Durable bytes were spoiled.
    pub(crate) rotten: bool,
    /// What was spoiled is everything: it starts as an empty server.
    pub(crate) wiped: bool,
    /// Which of the epoch files was spoiled first.
    pub(crate) rotten_epoch: Option<usize>,
}

/// The connections of a process, and its listening ports.
#[derive(Debug, Default)]
struct Held {
    listening: [bool; 3],
    /// Ports that have their other number.
    moved: [bool; 3],
    /// Those that it has asked for, in the order of their links' names …
    dialed: Vec<(ConnId, Port)>,
    /// … and those that it has accepted.
    accepted: Vec<(ConnId, Port)>,
}

/// See the module.
pub(crate) struct Node {
    pub(crate) process: Option<Process>,
    /// What starts here in place of a server.
    pub(crate) script: Option<Box<dyn Machine>>,
    pub(crate) out: Outbox,
    /// Number of the process on this machine.
    pub(crate) life: u32,
    pub(crate) disk: SimDisk,
    /// What its process has written and not vouched for.
    pub(crate) durability: Durability,
    pub(crate) clock: Clock,
    held: Held,
    /// The machine answers on the network.
    pub(crate) power: bool,
    pub(crate) paused: bool,
    /// When it was last paused, and when it went on.
    pub(crate) paused_at: Micros,
    pub(crate) resumed_at: Micros,
    /// The planned tick.
    pub(crate) wake_at: Micros,
    pub(crate) lanes: [Lane; 2],
    pub(crate) drains: Vec<(ConnId, u8)>,
    pub(crate) drain_planned: bool,
    /// What is to be told of logins, in the order in which it was asked.
    pub(crate) logins: VecDeque<(LinkId, Answer)>,
    /// A start is planned.
    pub(crate) booting: bool,
    /// The tree has moved since the checks looked at it: to where, and whether it was replaced.
    pub(crate) moved: Option<(Zxid, bool)>,
    /// A slow process is busy until then.
    pub(crate) busy_until: Micros,
    /// A copy of the disk that was put aside.
    pub(crate) backup: Option<SimDisk>,
    /// Whose id its process has.
    pub(crate) identity: usize,
    /// Its own disk, while its process has the id of another one.
    pub(crate) own: Option<SimDisk>,
    /// So often it has got another address.
    pub(crate) moves: u8,
    /// The members that its files name, where they were written since the run began.
    pub(crate) members: Option<Arc<Configuration>>,
    /// Those that its files propose, where they are ZooKeeper's.
    pub(crate) proposed: Option<Arc<Configuration>>,
    /// The server has asked that they stay, whatever term begins.
    pub(crate) keeps_proposed: bool,
    /// When it last found a leader.
    pub(crate) elected_at: Micros,
    /// The switches that it starts with.
    pub(crate) features: Features,
    pub(crate) effects: [u64; Effect::COUNT],
    /// Large bytes that were sent last, and their digest.
    large: (Bytes, u64),
    /// Quorum packets that earlier processes have read.
    packets: u64,
    pub(crate) afflictions: Afflictions,
    pub(crate) truth: Truth,
    pub(crate) disk_stream: Stream,
    pub(crate) crash_stream: Stream,
}

const fn number(port: Port) -> usize {
    match port {
        Port::Client => 0,
        Port::Election => 1,
        Port::Quorum => 2,
    }
}

impl Node {
    pub(crate) fn new(spec: &RunSpec, node: usize) -> Self {
        let mut peer_stream = Stream::new(spec.seed, Purpose::Peer, node as u64);
        Self {
            process: None,
            script: None,
            out: Outbox::new(),
            life: 0,
            disk: SimDisk::new(spec.disk.sector as usize),
            durability: Durability::default(),
            clock: Clock::new(0, peer_stream.below(1 << 40)),
            held: Held::default(),
            power: true,
            paused: false,
            paused_at: 0,
            resumed_at: 0,
            wake_at: NEVER,
            lanes: Default::default(),
            drains: Vec::new(),
            drain_planned: false,
            logins: VecDeque::new(),
            booting: false,
            moved: None,
            busy_until: 0,
            backup: None,
            identity: node,
            own: None,
            moves: 0,
            members: None,
            proposed: None,
            keeps_proposed: false,
            elected_at: 0,
            features: Features { tree_digest: true, leader_serves: true, ..Features::default() },
            effects: [0; Effect::COUNT],
            large: (Bytes::new(), 0),
            packets: 0,
            afflictions: Afflictions::default(),
            truth: Truth::default(),
            disk_stream: Stream::new(spec.seed, Purpose::Disk, node as u64),
            crash_stream: Stream::new(spec.seed, Purpose::Crash, node as u64),
        }
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.process.is_some()
    }
    /// The server that runs here.
    pub(crate) fn server(&self) -> Option<&Peer> {
        self.process.as_ref().and_then(Process::server)
    }
    /// Quorum packets that were read here.
    pub(crate) fn packets(&self) -> u64 {
        self.packets + self.server().map_or(0, Peer::quorum_packets)
    }
    pub(crate) const fn listens(&self, port: Port) -> bool {
        self.held.listening[number(port)]
    }
    pub(crate) const fn listen(&mut self, port: Port, on: bool) {
        self.held.listening[number(port)] = on;
    }
    /// This port is at this address from now on.
    pub(crate) fn bind(&mut self, port: Port, address: &str) {
        self.held.moved[number(port)] = is_moved(address);
    }
    /// Whether this port has the number in this address.
    pub(crate) fn is_bound_to(&self, port: Port, address: &str) -> bool {
        self.held.moved[number(port)] == is_moved(address)
    }

    /// Digest of shared bytes that probably are those of the last time.
    pub(crate) fn hash_of(&mut self, bytes: &Bytes) -> u64 {
        // While they are held here, no others stand at their address.
        if (self.large.0.as_ptr(), self.large.0.len()) != (bytes.as_ptr(), bytes.len()) {
            let mut digest = Digest::new(0);
            digest.bytes(bytes);
            self.large = (bytes.clone(), digest.value());
        }
        self.large.1
    }

    /// Names the connection that this process asked for.
    pub(crate) fn dialed(&mut self, link: LinkId, conn: ConnId, port: Port) {
        assert_eq!(link.0, self.held.dialed.len() as u64 + 1, "links are named in order");
        self.held.dialed.push((conn, port));
    }
    /// Names an accepted connection.
    pub(crate) fn accept(&mut self, conn: ConnId, port: Port) -> LinkId {
        self.held.accepted.push((conn, port));
        LinkId(LinkId::ACCEPTED + self.held.accepted.len() as u64 - 1)
    }
    /// The connection with this name, and which end of it is here.
    pub(crate) fn find(&self, link: LinkId) -> Option<(ConnId, usize)> {
        self.held(link).map(|((conn, _), side)| (conn, side))
    }
    /// What kind of connection this is.
    pub(crate) fn port_of(&self, link: LinkId) -> Option<Port> {
        self.held(link).map(|((_, port), _)| port)
    }
    fn held(&self, link: LinkId) -> Option<((ConnId, Port), usize)> {
        if link.is_accepted() {
            self.held.accepted.get((link.0 - LinkId::ACCEPTED) as usize).map(|c| (*c, 1))
        } else {
            self.held.dialed.get(link.0.checked_sub(1)? as usize).map(|c| (*c, 0))
        }
    }
    /// A suspended machine moves again, its clock too.
    pub(crate) fn right_clock(&mut self, now: Micros) {
        if let Some(rate) = self.afflictions.rate_before.take() {
            self.clock.set_rate(now, rate);
        }
    }
    /// The process is gone: what it held is returned.
    pub(crate) fn end(&mut self) -> Vec<(ConnId, usize)> {
        self.packets = self.packets();
        self.process = None;
        self.out = Outbox::new();
        self.life += 1;
        self.paused = false;
        self.wake_at = NEVER;
        self.lanes = Default::default();
        self.drains.clear();
        self.drain_planned = false;
        self.logins.clear();
        self.afflictions.doom = None;
        self.moved = None;
        self.durability = Durability::default();
        self.busy_until = 0;
        let Held { dialed, accepted, .. } = std::mem::take(&mut self.held);
        dialed.into_iter().map(|(conn, _)| (conn, 0)).chain(accepted.into_iter().map(|(conn, _)| (conn, 1))).collect()
    }
}
