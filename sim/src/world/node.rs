//! One simulated machine and the process on it.

use crate::base::time::NEVER;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::config::{Configuration, Features};
use quorate_core::error::DiskError;
use quorate_core::event::{DiskOp, DiskReply, Outbox, Port};
use quorate_core::ids::{DiskOpId, Epoch, LinkId, Zxid};
use quorate_core::peer::Peer;
use quorate_core::sasl::Answer;

use crate::base::clock::Clock;
use crate::base::digest::Digest;
use crate::base::names::is_moved;
use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::disk::SimDisk;
use crate::spec::effect::Effect;
use crate::spec::{FaultKind, RunSpec, When};
use crate::world::network::ConnId;
use crate::world::process::{Machine, Process};

/// A queue of disk operations, of which the first is in progress.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    pub(crate) ops: VecDeque<(DiskOpId, DiskOp)>,
    /// The completion time of the first operation, or [`NEVER`] while the process is paused.
    pub(crate) due: Option<Micros>,
    /// The start time of the first operation.
    pub(crate) began: Micros,
    /// Whether the first operation started while the disk was slow.
    pub(crate) slow: bool,
    /// Completed operations whose results are held back and delivered with a later completion.
    pub(crate) completions: Vec<Completion>,
}

/// The id and the result of a completed disk operation.
type Completion = (DiskOpId, Result<DiskReply, DiskError>);

/// An active disk error fault.
#[derive(Clone, Debug)]
pub(crate) struct DiskErrorFault {
    /// The only kind of operation that fails. If `None`, all operations except reads fail.
    pub(crate) effect: Option<Effect>,
    /// The number of operations that will still fail.
    pub(crate) left: u32,
    /// The id of the fault that causes the errors.
    pub(crate) fault_id: u32,
}

/// A parameter that a fault sets for as long as it is active.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultValue {
    /// The id of the fault that set the value.
    pub(crate) fault_id: u32,
    pub(crate) value: u64,
}

/// A crash that will be injected when the server reaches a future effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingCrash {
    pub(crate) kind: FaultKind,
    /// The kind of effect to wait for before counting starts.
    pub(crate) wait: Option<Effect>,
    /// While `wait` is set, the number of further effects before the crash. Afterwards, the total effect count at which
    /// the crash happens.
    pub(crate) left: u64,
    pub(crate) when: When,
    /// The time in ms until the server restarts, or `None` if it stays down.
    pub(crate) hold_ms: Option<i64>,
    /// The number of further crashes, each at a random effect after the restart.
    pub(crate) again: u32,
    /// The id of the fault that armed this crash.
    pub(crate) fault_id: Option<u32>,
}

/// The faults that are active on a machine and its process.
#[derive(Debug, Default)]
pub(crate) struct ActiveFaults {
    /// The factor by which disk latency is multiplied.
    pub(crate) slow_disk: Option<FaultValue>,
    pub(crate) failing_disk: Option<DiskErrorFault>,
    /// The id of the last fault that filled the disk.
    pub(crate) full_by: u32,
    /// The id of the last fault that made fsyncs falsely report success.
    pub(crate) lying_by: u32,
    /// The server's read rate per connection, in bytes per second.
    pub(crate) slow_receiver: Option<FaultValue>,
    /// The time that the server takes per input, in µs.
    pub(crate) slow_steps: Option<FaultValue>,
    /// The server's timers fire only at multiples of this interval in µs.
    pub(crate) late_timers: Option<FaultValue>,
    /// The clock rate to restore when the suspended machine resumes.
    pub(crate) rate_before: Option<u64>,
    /// A crash that waits for a future effect.
    pub(crate) pending_crash: Option<PendingCrash>,
    /// Whether the server was told to stop, and is therefore not restarted when it exits.
    pub(crate) stays_down: bool,
    /// Whether the server starts without its server lines.
    pub(crate) standalone: bool,
}

/// What the simulator knows about a disk's history, which the server itself may not know.
#[derive(Debug, Default)]
pub(crate) struct DiskGroundTruth {
    /// The highest zxid that the server has reported as durable.
    pub(crate) durable: Zxid,
    /// The epoch that the server has last reported as accepted.
    pub(crate) accepted: Epoch,
    /// Whether durable data was corrupted.
    pub(crate) corrupt: bool,
    /// The number of faults that have damaged the disk.
    pub(crate) damage_count: u32,
    /// Whether all corruption came under the running server, whose memory still has everything.
    pub(crate) is_repairable: bool,
    /// What was durable when files last vanished, unless the server has recovered or verified its files since.
    pub(crate) lost_files_at: Option<Zxid>,
    /// Whether it has stopped without a log whose absence only a tree digest can show.
    pub(crate) has_hidden_gap: bool,
    /// Whether corruption since the last recovery may make the last record look like an interrupted write.
    pub(crate) has_corrupt_log_end: bool,
    /// Whether the disk was erased and the server has not resynced yet.
    pub(crate) wiped: bool,
    /// The index of the first epoch file that was corrupted.
    pub(crate) corrupt_epoch_file: Option<usize>,
}

/// The connections of a process, and its listening ports.
#[derive(Debug, Default)]
struct Sockets {
    listening: [bool; 3],
    /// Whether a reconfiguration has moved each port to its alternative number.
    moved: [bool; 3],
    /// The outgoing connections, in link id order.
    dialed: Vec<(ConnId, Port)>,
    /// The accepted connections, in link id order.
    accepted: Vec<(ConnId, Port)>,
}

/// A simulated machine with its disk, clock, process and active faults.
pub(crate) struct Node {
    pub(crate) process: Option<Process>,
    /// A test's state machine that starts in place of a server.
    pub(crate) script: Option<Box<dyn Machine>>,
    pub(crate) out: Outbox,
    /// The incarnation of the process, incremented each time that it stops.
    pub(crate) incarnation: u32,
    pub(crate) disk: SimDisk,
    pub(crate) clock: Clock,
    held: Sockets,
    /// Whether the machine responds on the network.
    pub(crate) power: bool,
    pub(crate) paused: bool,
    /// The time of the last pause. `resumed_at` is the time of the last resume.
    pub(crate) paused_at: Micros,
    pub(crate) resumed_at: Micros,
    /// The time of the scheduled timer event.
    pub(crate) wake_at: Micros,
    pub(crate) lanes: [Lane; 2],
    pub(crate) drains: Vec<(ConnId, u8)>,
    pub(crate) drain_planned: bool,
    /// Authentication results that have not been delivered yet, in request order.
    pub(crate) auth_results: VecDeque<(LinkId, Answer)>,
    /// Whether a start is scheduled.
    pub(crate) booting: bool,
    /// Whether the process has been told to stop.
    pub(crate) is_stopping: bool,
    /// Set if the tree changed since the checks last saw it: its new zxid, and whether it was replaced entirely.
    pub(crate) moved: Option<(Zxid, bool)>,
    /// The time until which a slow process is busy.
    pub(crate) busy_until: Micros,
    /// The disk backup made by a `backup` fault.
    pub(crate) backup: Option<SimDisk>,
    /// The index of the server whose id this machine's process uses.
    pub(crate) identity: usize,
    /// The machine's own disk, saved while it runs as a clone of another server.
    pub(crate) original_disk: Option<SimDisk>,
    /// The number of times that the machine's address has changed.
    pub(crate) moves: u8,
    /// The configuration in the server's files, if they were rewritten during the run.
    pub(crate) members: Option<Arc<Configuration>>,
    /// The proposed configuration in the server's files, if they use ZooKeeper's layout.
    pub(crate) proposed: Option<Arc<Configuration>>,
    /// Whether the server has asked to keep the proposed configuration when a new epoch starts.
    pub(crate) keeps_proposed: bool,
    /// The last time that the server completed an election.
    pub(crate) elected_at: Micros,
    /// The feature settings that the server starts with.
    pub(crate) features: Features,
    /// The `jute.maxbuffer` for the next start, if a scenario has set it.
    pub(crate) frame_max: Option<usize>,
    pub(crate) effects: [u64; Effect::COUNT],
    /// The last large buffer that was sent, and its hash.
    large: (Bytes, u64),
    /// The number of quorum packets that earlier incarnations have read.
    packets: u64,
    pub(crate) active_faults: ActiveFaults,
    pub(crate) ground_truth: DiskGroundTruth,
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
        let settings = &spec.settings;
        let mut peer_stream = Stream::new(spec.seed, Purpose::Peer, node as u64);
        let mut disk = SimDisk::new(spec.disk.sector as usize);
        disk.hides_rot = settings.page_cache == Some(true);
        Self {
            process: None,
            script: None,
            out: Outbox::new(),
            incarnation: 0,
            disk,
            clock: Clock::new(0, peer_stream.below(1 << 40)),
            held: Sockets::default(),
            power: true,
            paused: false,
            paused_at: 0,
            resumed_at: 0,
            wake_at: NEVER,
            lanes: Default::default(),
            drains: Vec::new(),
            drain_planned: false,
            auth_results: VecDeque::new(),
            booting: false,
            is_stopping: false,
            moved: None,
            busy_until: 0,
            backup: None,
            identity: node,
            original_disk: None,
            moves: 0,
            members: None,
            proposed: None,
            keeps_proposed: false,
            elected_at: 0,
            features: Features {
                tree_digest: settings.tree_digest.unwrap_or(true),
                leader_serves: settings.leader_serves.unwrap_or(true),
                ..Features::default()
            },
            frame_max: None,
            effects: [0; Effect::COUNT],
            large: (Bytes::new(), 0),
            packets: 0,
            active_faults: ActiveFaults::default(),
            ground_truth: DiskGroundTruth::default(),
            disk_stream: Stream::new(spec.seed, Purpose::Disk, node as u64),
            crash_stream: Stream::new(spec.seed, Purpose::Crash, node as u64),
        }
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.process.is_some()
    }
    /// Returns the server that is running on this machine, if any.
    pub(crate) fn server(&self) -> Option<&Peer> {
        self.process.as_ref().and_then(Process::server)
    }
    /// Returns the number of quorum packets read by all incarnations on this machine.
    pub(crate) fn packets(&self) -> u64 {
        self.packets + self.server().map_or(0, Peer::quorum_packets)
    }
    pub(crate) const fn listens(&self, port: Port) -> bool {
        self.held.listening[number(port)]
    }
    pub(crate) const fn listen(&mut self, port: Port, on: bool) {
        self.held.listening[number(port)] = on;
    }
    /// Binds `port` to the port number in `address`.
    pub(crate) fn bind(&mut self, port: Port, address: &str) {
        self.held.moved[number(port)] = is_moved(address);
    }
    /// Returns whether `port` is bound to the port number in `address`.
    pub(crate) fn is_bound_to(&self, port: Port, address: &str) -> bool {
        self.has_moved(port) == is_moved(address)
    }
    /// Returns whether `port` is bound to its alternative number.
    pub(crate) const fn has_moved(&self, port: Port) -> bool {
        self.held.moved[number(port)]
    }

    /// Returns the hash of a shared buffer, and caches it for repeated sends of the same buffer.
    pub(crate) fn hash_of(&mut self, bytes: &Bytes) -> u64 {
        // Comparing pointers is safe, because the cached reference keeps the address from being reused.
        if (self.large.0.as_ptr(), self.large.0.len()) != (bytes.as_ptr(), bytes.len()) {
            let mut digest = Digest::new(0);
            digest.bytes(bytes);
            self.large = (bytes.clone(), digest.value());
        }
        self.large.1
    }

    /// Registers an outgoing connection under its link id.
    pub(crate) fn dialed(&mut self, link: LinkId, conn: ConnId, port: Port) {
        assert_eq!(link.0, self.held.dialed.len() as u64 + 1, "link ids must be allocated consecutively");
        self.held.dialed.push((conn, port));
    }
    /// Registers an accepted connection and returns its link id.
    pub(crate) fn accept(&mut self, conn: ConnId, port: Port) -> LinkId {
        self.held.accepted.push((conn, port));
        LinkId(LinkId::ACCEPTED + self.held.accepted.len() as u64 - 1)
    }
    /// Returns the connection with this link id, and the index of its local end.
    pub(crate) fn find(&self, link: LinkId) -> Option<(ConnId, usize)> {
        self.held(link).map(|((conn, _), side)| (conn, side))
    }
    /// Returns the kind of port that a link belongs to.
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
    /// Restores the clock rate of a machine that was suspended.
    pub(crate) fn restore_clock_rate(&mut self, now: Micros) {
        if let Some(rate) = self.active_faults.rate_before.take() {
            self.clock.set_rate(now, rate);
        }
    }
    /// Clears the state of the stopped process, and returns the connections that it had.
    pub(crate) fn end(&mut self) -> Vec<(ConnId, usize)> {
        self.packets = self.packets();
        self.process = None;
        self.out = Outbox::new();
        self.incarnation += 1;
        self.paused = false;
        self.wake_at = NEVER;
        self.lanes = Default::default();
        self.drains.clear();
        self.drain_planned = false;
        self.auth_results.clear();
        self.active_faults.pending_crash = None;
        self.moved = None;
        self.is_stopping = false;
        self.busy_until = 0;
        let Sockets { dialed, accepted, .. } = std::mem::take(&mut self.held);
        dialed.into_iter().map(|(conn, _)| (conn, 0)).chain(accepted.into_iter().map(|(conn, _)| (conn, 1))).collect()
    }

    /// Returns whether the server is repairing its files, which holds back its writes like a slow disk.
    pub(crate) fn is_repairing(&self) -> bool {
        self.server().is_some_and(Peer::needs_repair)
    }

    /// Returns whether the server waits for nothing that its disk does.
    pub(crate) fn is_disk_idle(&self) -> bool {
        self.lanes.iter().all(|lane| lane.ops.is_empty() && lane.completions.is_empty()) && !self.is_repairing()
    }
}
