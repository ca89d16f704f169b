//! Faults with named parameters. Scenario files use the short form [`FaultSpec`], in which every kind has a single
//! `value`. Only this module converts between the two forms.

use quorate_core::event::Port;

use super::{At, FaultKind, FaultSpec, Schedule};
use crate::spec::effect::Effect;

/// A fault and its parameters; [`FaultKind`] describes each kind. The target, time and duration are stored in
/// [`FaultSpec`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// One server loses power.
    PowerCut {
        /// If set, the power loss is delayed until this future effect.
        aim: Option<CrashPoint>,
    },
    /// A server process is killed.
    Kill {
        /// If set, the kill is delayed until this future effect.
        aim: Option<CrashPoint>,
    },
    /// Several servers lose power at once.
    PowerCutAll,
    /// A process is paused.
    Pause,
    /// A stopped server is started.
    Start,
    /// Traffic between two sets of hosts stalls in both directions.
    Partition,
    /// Traffic from one set of hosts to another stalls.
    OneWay,
    /// A connection is reset.
    Cut {
        /// Selects the connection, and how many of the bytes in flight still arrive.
        choice: Choice,
    },
    /// Traffic in one direction stalls and then arrives in a burst.
    Clog,
    /// Traffic to one kind of port is blocked.
    PortBlock {
        /// The port to block.
        port: Port,
    },
    /// A connection becomes half-open.
    HalfOpen {
        /// Selects the connection.
        choice: Choice,
        /// The side that sees the connection close: 0 for the initiator, 1 for the acceptor.
        side: usize,
        /// Whether the other side gets no reset even when it writes.
        silent: bool,
    },
    /// A server reads slowly from its connections.
    SlowReceiver {
        /// The read rate per connection in bytes per second; 0 means that nothing is read.
        bytes_per_s: u64,
    },
    /// Traffic in one direction is delayed.
    SlowLink {
        /// The additional delay in ms.
        more_ms: u64,
    },
    /// Disk operations are slow.
    SlowDisk {
        /// The factor by which disk latency is multiplied.
        factor: u64,
    },
    /// Disk operations fail.
    DiskError {
        /// The only kind of operation that fails. If `None`, all operations except reads fail.
        effect: Option<Effect>,
        /// The number of operations that fail.
        times: u32,
    },
    /// The disk is full.
    DiskFull,
    /// Bits flip in durable data.
    BitRot {
        /// Selects the file and the bits.
        choice: Choice,
    },
    /// The wall clock jumps.
    ClockJump {
        /// The size of the jump in ms; negative values move the clock back.
        ms: i64,
    },
    /// The monotonic clock runs too fast or too slow.
    ClockDrift {
        /// The drift in parts per million; negative values slow the clock down.
        ppm: i64,
    },
    /// Ends all active faults.
    Heal,
    /// Traffic is reordered across connections so that the newest bytes arrive first.
    NewestFirst {
        /// The length of the reordering window in ms.
        within_ms: u64,
    },
    /// Only a few packets can be in flight in one direction.
    Bounded {
        /// The maximum number of packets in flight.
        packets: usize,
        /// Whether exceeding the limit resets the connection. Otherwise the packet waits.
        cuts: bool,
    },
    /// A server's IP address changes.
    AddressChange {
        /// Selects how many of the bytes in flight to and from the old address still arrive.
        choice: Choice,
    },
    /// An external connection sends malformed data.
    Garbage {
        /// Selects the data and the port.
        choice: Choice,
    },
    /// Bits flip in the traffic of one kind of port.
    Corrupt {
        /// The port whose traffic is corrupted.
        port: Port,
    },
    /// Chunks in flight are lost.
    Lose {
        /// The probability, per thousand, that a chunk is lost.
        permille: u64,
    },
    /// Chunks in flight arrive twice.
    Duplicate {
        /// The probability, per thousand, that a chunk is duplicated.
        permille: u64,
    },
    /// The bytes sent on one connection are replayed on a new connection.
    Replay,
    /// A process handles its inputs slowly.
    SlowNode {
        /// The time per input in µs.
        step_us: u64,
    },
    /// The server restarts with an empty disk.
    Wipe,
    /// The server restarts with different settings.
    Reconfigure {
        /// Whether `digest.enabled` is toggled.
        tree_digest: bool,
        /// Whether `leaderServes` is toggled.
        leader_serves: bool,
    },
    /// Fsyncs report success without making data durable.
    LyingDisk,
    /// A durable sector or a small file becomes unreadable.
    LatentError {
        /// Selects the sector or file.
        choice: Choice,
    },
    /// A misdirected write puts data in the wrong sector.
    Misdirected {
        /// Selects the sectors.
        choice: Choice,
    },
    /// A sector returns its contents from before the last write.
    StaleRead {
        /// Selects the sector.
        choice: Choice,
    },
    /// The server restarts and finds leftover temporary files and an empty newest log file.
    Leftovers {
        /// Selects the leftover files.
        choice: Choice,
    },
    /// The server's disk is backed up.
    Backup,
    /// The server restarts with its disk restored from the backup.
    Restore,
    /// The server restarts without its newest snapshots.
    LoseSnapshots {
        /// The number of snapshots that are lost; 0 means all.
        newest: usize,
        /// Whether the snapshots are made unreadable instead of being deleted.
        unreadable: bool,
    },
    /// The machine is suspended, which also stops its monotonic clock.
    Suspend,
    /// Timers fire late.
    LateTimers {
        /// Timers fire only at multiples of this interval in ms.
        every_ms: u64,
    },
    /// The machine restarts with the id of another server, so two servers share that id.
    Clone {
        /// Whether the clone has an empty disk. Otherwise it has a copy of the other server's disk.
        empty: bool,
    },
    /// The server restarts gracefully, unless it is down.
    RestartIfRunning,
    /// A leader transfer is requested.
    HandOver,
    /// A fault schedule (a named sequence of faults) starts.
    Schedule(Schedule),
    /// The server loses power during its next log write.
    TornWrite,
    /// The server shuts down gracefully and stays down.
    Shutdown,
    /// The server restarts gracefully, or starts if it is down.
    Restart,
    /// A paused process continues.
    Resume,
    /// Leadership is transferred.
    TransferLeader,
    /// The sessions of some clients end.
    ExpireSession,
    /// Connections close between the commit of a write and its reply.
    DropReply {
        /// The number of replies that are dropped.
        count: u32,
    },
    /// The traffic of some clients is delayed.
    DelayClient {
        /// The additional delay in each direction, in ms.
        by_ms: u64,
    },
    /// The traffic of some clients stalls.
    BlackholeClient,
    /// The connections of some clients are reset.
    DisconnectClient,
    /// A member restarts as a standalone server.
    Standalone,
    /// Packets are lost, and TCP sends them again.
    PacketLoss {
        /// The probability, per thousand, that a transmission is lost.
        permille: u64,
    },
    /// A server gets another `jute.maxbuffer`.
    MaxBuffer {
        /// The length of the longest request.
        bytes: u64,
    },
    /// Files vanish while their server keeps running.
    #[non_exhaustive]
    LoseFiles {
        /// Selects the files.
        choice: Choice,
    },
    /// The lookups of host names on a machine go wrong.
    #[non_exhaustive]
    NameService {
        /// How they go wrong.
        lookups: Lookups,
    },
}

/// What the lookups of a faulty name service do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Lookups {
    /// They fail at once.
    Fail,
    /// They return only when the fault ends.
    Hang,
    /// They return the addresses that the names had when the fault began.
    Stale,
    /// They say that no name exists.
    Deny,
}

/// The future effect of a server at which a power loss or kill is injected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CrashPoint {
    /// The kind of effect to wait for first. If `None`, counting starts immediately.
    pub first: Option<Effect>,
    /// The number of further effects, of any kind, to wait for.
    pub then: u64,
}

/// A number that determines the random details of a fault, such as the connection or sector affected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Choice(pub i64);

impl Choice {
    /// Returns the absolute value of the choice.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0.unsigned_abs()
    }
}

/// The bits in a half-open fault's `value` that select the side that closes, and whether the other side gets no reset.
const SIDE_BIT: u32 = 19;
const SILENT_BIT: u32 = 20;

/// The ports, indexed by their number in scenario files.
const PORTS: [Port; 3] = [Port::Election, Port::Quorum, Port::Client];

/// The bit flags for the toggled settings in a `reconfigure` fault's `value`.
const TREE_DIGEST: u64 = 1;
const LEADER_SERVES: u64 = 2;

#[doc(hidden)]
impl FaultSpec {
    /// Converts `fault` to the form used in scenario files, without a target.
    #[must_use]
    pub fn of(id: u32, at: At, fault: Fault) -> Self {
        let (kind, value) = fault.short_form();
        let (effect, schedule) = match fault {
            Fault::PowerCut { aim: Some(aim) } | Fault::Kill { aim: Some(aim) } => {
                (Some(aim.first.unwrap_or(Effect::Any)), None)
            }
            Fault::DiskError { effect, .. } => (effect, None),
            Fault::Schedule(schedule) => (None, Some(schedule)),
            _ => (None, None),
        };
        let effect = effect.map(|effect| effect.name().to_owned());
        Self { value, effect, schedule, ..Self::new(id, at, kind) }
    }

    /// Returns the fault with named parameters. Each kind has its own default for a missing `value`.
    #[must_use]
    pub fn fault(&self) -> Fault {
        use FaultKind as K;
        let choice = Choice(self.value.unwrap_or(0));
        let signed = |default: i64| self.value.unwrap_or(default);
        let least = |least: i64, default: i64| signed(default).max(least) as u64;
        let size = |default: i64| signed(default).unsigned_abs();
        let port = || PORTS[usize::try_from(signed(2)).unwrap_or(2).min(2)];
        let effect = || self.effect.as_deref().and_then(Effect::by_name);
        let aim = || {
            self.effect
                .is_some()
                .then(|| CrashPoint { first: effect().filter(|e| *e != Effect::Any), then: choice.number() })
        };
        match self.kind {
            K::PowerCut => Fault::PowerCut { aim: aim() },
            K::Kill => Fault::Kill { aim: aim() },
            K::PowerCutAll => Fault::PowerCutAll,
            K::Pause => Fault::Pause,
            K::Start => Fault::Start,
            K::Partition => Fault::Partition,
            K::OneWay => Fault::OneWay,
            K::Cut => Fault::Cut { choice },
            K::Clog => Fault::Clog,
            K::PortBlock => Fault::PortBlock { port: port() },
            K::HalfOpen => Fault::half_open(choice),
            K::SlowReceiver => Fault::SlowReceiver { bytes_per_s: least(0, 25_600) },
            K::SlowLink => Fault::SlowLink { more_ms: least(0, 100) },
            K::SlowDisk => Fault::SlowDisk { factor: least(1, 20) },
            K::DiskError => {
                Fault::DiskError { effect: effect(), times: u32::try_from(least(1, 1)).unwrap_or(u32::MAX) }
            }
            K::DiskFull => Fault::DiskFull,
            K::BitRot => Fault::BitRot { choice },
            K::ClockJump => Fault::ClockJump { ms: signed(1000) },
            K::ClockDrift => Fault::ClockDrift { ppm: signed(1000) },
            K::Heal => Fault::Heal,
            K::NewestFirst => Fault::NewestFirst { within_ms: least(1, 100) },
            K::Bounded => Fault::Bounded { packets: size(100).max(1) as usize, cuts: signed(0) < 0 },
            K::AddressChange => Fault::AddressChange { choice },
            K::Garbage => Fault::Garbage { choice },
            K::Corrupt => Fault::Corrupt { port: port() },
            K::Lose => Fault::Lose { permille: size(100) },
            K::Duplicate => Fault::Duplicate { permille: size(100) },
            K::Replay => Fault::Replay,
            K::SlowNode => Fault::SlowNode { step_us: least(1, 1000) },
            K::Wipe => Fault::Wipe,
            K::Reconfigure => {
                let bits = size(1);
                Fault::Reconfigure { tree_digest: bits & TREE_DIGEST != 0, leader_serves: bits & LEADER_SERVES != 0 }
            }
            K::LyingDisk => Fault::LyingDisk,
            K::LatentError => Fault::LatentError { choice },
            K::Misdirected => Fault::Misdirected { choice },
            K::StaleRead => Fault::StaleRead { choice },
            K::Leftovers => Fault::Leftovers { choice },
            K::Backup => Fault::Backup,
            K::Restore => Fault::Restore,
            K::LoseSnapshots => Fault::LoseSnapshots { newest: size(1) as usize, unreadable: signed(1) < 0 },
            K::Suspend => Fault::Suspend,
            K::LateTimers => Fault::LateTimers { every_ms: least(1, 100) },
            K::Clone => Fault::Clone { empty: self.value == Some(1) },
            K::RestartIfRunning => Fault::RestartIfRunning,
            K::HandOver => Fault::HandOver,
            K::TornWrite => Fault::TornWrite,
            K::Shutdown => Fault::Shutdown,
            K::Restart => Fault::Restart,
            K::Resume => Fault::Resume,
            K::TransferLeader => Fault::TransferLeader,
            K::ExpireSession => Fault::ExpireSession,
            K::BlackholeClient => Fault::BlackholeClient,
            K::DisconnectClient => Fault::DisconnectClient,
            K::Standalone => Fault::Standalone,
            K::PacketLoss => Fault::PacketLoss { permille: size(100) },
            K::LoseFiles => Fault::LoseFiles { choice },
            K::NameService => Fault::NameService {
                lookups: match self.value {
                    Some(1) => Lookups::Hang,
                    Some(2) => Lookups::Stale,
                    Some(3) => Lookups::Deny,
                    _ => Lookups::Fail,
                },
            },
            K::MaxBuffer => Fault::MaxBuffer { bytes: least(1, 0xf_ffff) },
            K::DropReply => Fault::DropReply { count: u32::try_from(least(1, 1)).unwrap_or(u32::MAX) },
            K::DelayClient => Fault::DelayClient { by_ms: least(0, 100) },
            // The parser rejects a missing `schedule`, so the default only applies to specs built in code.
            K::Schedule => Fault::Schedule(self.schedule.unwrap_or(Schedule::IsolateActHeal)),
        }
    }
}

impl Fault {
    /// An immediate power loss.
    pub const POWER_CUT: Self = Self::PowerCut { aim: None };
    /// An immediate kill.
    pub const KILL: Self = Self::Kill { aim: None };

    /// Creates a half-open fault whose parameters are all derived from `choice`.
    #[must_use]
    pub const fn half_open(choice: Choice) -> Self {
        let side = (choice.0 >> SIDE_BIT & 1) as usize;
        Self::HalfOpen { choice, side, silent: choice.0 >> SILENT_BIT & 1 == 1 }
    }

    /// Returns the kind and the `value` that represent this fault in scenario files.
    fn short_form(self) -> (FaultKind, Option<i64>) {
        use FaultKind as K;
        let number = |n: u64| Some(i64::try_from(n).unwrap_or(i64::MAX));
        let signed = |n: usize, minus: bool| Some(if minus { -(n as i64) } else { n as i64 });
        let port = |port| PORTS.iter().position(|p| *p == port).map(|at| at as i64);
        let aim = |aim: Option<CrashPoint>| aim.and_then(|aim| number(aim.then));
        match self {
            Self::PowerCut { aim: at } => (K::PowerCut, aim(at)),
            Self::Kill { aim: at } => (K::Kill, aim(at)),
            Self::PowerCutAll => (K::PowerCutAll, None),
            Self::Pause => (K::Pause, None),
            Self::Start => (K::Start, None),
            Self::Partition => (K::Partition, None),
            Self::OneWay => (K::OneWay, None),
            Self::Cut { choice } => (K::Cut, Some(choice.0)),
            Self::Clog => (K::Clog, None),
            Self::PortBlock { port: at } => (K::PortBlock, port(at)),
            Self::HalfOpen { choice, side, silent } => {
                let rest = choice.0 & !(1 << SIDE_BIT | 1 << SILENT_BIT);
                (K::HalfOpen, Some(rest | (side as i64) << SIDE_BIT | i64::from(silent) << SILENT_BIT))
            }
            Self::SlowReceiver { bytes_per_s } => (K::SlowReceiver, number(bytes_per_s)),
            Self::SlowLink { more_ms } => (K::SlowLink, number(more_ms)),
            Self::SlowDisk { factor } => (K::SlowDisk, number(factor)),
            Self::DiskError { times, .. } => (K::DiskError, (times != 1).then_some(i64::from(times))),
            Self::DiskFull => (K::DiskFull, None),
            Self::BitRot { choice } => (K::BitRot, Some(choice.0)),
            Self::ClockJump { ms } => (K::ClockJump, Some(ms)),
            Self::ClockDrift { ppm } => (K::ClockDrift, Some(ppm)),
            Self::Heal => (K::Heal, None),
            Self::NewestFirst { within_ms } => (K::NewestFirst, number(within_ms)),
            Self::Bounded { packets, cuts } => (K::Bounded, signed(packets, cuts)),
            Self::AddressChange { choice } => (K::AddressChange, Some(choice.0)),
            Self::Garbage { choice } => (K::Garbage, Some(choice.0)),
            Self::Corrupt { port: at } => (K::Corrupt, port(at)),
            Self::Lose { permille } => (K::Lose, number(permille)),
            Self::Duplicate { permille } => (K::Duplicate, number(permille)),
            Self::Replay => (K::Replay, None),
            Self::SlowNode { step_us } => (K::SlowNode, number(step_us)),
            Self::Wipe => (K::Wipe, None),
            Self::Reconfigure { tree_digest, leader_serves } => {
                let bits = u64::from(tree_digest) * TREE_DIGEST + u64::from(leader_serves) * LEADER_SERVES;
                (K::Reconfigure, number(bits))
            }
            Self::LyingDisk => (K::LyingDisk, None),
            Self::LatentError { choice } => (K::LatentError, Some(choice.0)),
            Self::Misdirected { choice } => (K::Misdirected, Some(choice.0)),
            Self::StaleRead { choice } => (K::StaleRead, Some(choice.0)),
            Self::Leftovers { choice } => (K::Leftovers, Some(choice.0)),
            Self::Backup => (K::Backup, None),
            Self::Restore => (K::Restore, None),
            Self::LoseSnapshots { newest, unreadable } => (K::LoseSnapshots, signed(newest, unreadable)),
            Self::Suspend => (K::Suspend, None),
            Self::LateTimers { every_ms } => (K::LateTimers, number(every_ms)),
            Self::Clone { empty } => (K::Clone, Some(i64::from(empty))),
            Self::RestartIfRunning => (K::RestartIfRunning, None),
            Self::HandOver => (K::HandOver, None),
            Self::Schedule(_) => (K::Schedule, None),
            Self::TornWrite => (K::TornWrite, None),
            Self::Shutdown => (K::Shutdown, None),
            Self::Restart => (K::Restart, None),
            Self::Resume => (K::Resume, None),
            Self::TransferLeader => (K::TransferLeader, None),
            Self::ExpireSession => (K::ExpireSession, None),
            Self::BlackholeClient => (K::BlackholeClient, None),
            Self::DisconnectClient => (K::DisconnectClient, None),
            Self::Standalone => (K::Standalone, None),
            Self::PacketLoss { permille } => (K::PacketLoss, number(permille)),
            Self::LoseFiles { choice } => (K::LoseFiles, Some(choice.0)),
            Self::NameService { lookups } => (K::NameService, Some(lookups as i64)),
            Self::MaxBuffer { bytes } => (K::MaxBuffer, number(bytes)),
            Self::DropReply { count } => (K::DropReply, Some(i64::from(count))),
            Self::DelayClient { by_ms } => (K::DelayClient, number(by_ms)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::KINDS;

    #[test]
    fn faults_round_trip_through_short_form() {
        let at = || At::Us { us: 0 };
        for (kind, name) in KINDS {
            for value in [None, Some(0), Some(1), Some(2), Some(-2), Some(1 << SIDE_BIT | 5), Some(3 << SIDE_BIT)] {
                for effect in [None, Some("any".to_owned()), Some("fsync".to_owned())] {
                    let short_form = FaultSpec { value, effect, ..FaultSpec::new(0, at(), *kind) };
                    let fault = short_form.fault();
                    let written = FaultSpec::of(0, at(), fault);
                    assert_eq!((written.kind, written.fault()), (*kind, fault), "{name} {value:?}");
                }
            }
        }
    }

    #[test]
    fn values_map_to_named_parameters() {
        let read = |kind, value| FaultSpec { value, ..FaultSpec::new(0, At::Us { us: 0 }, kind) }.fault();
        assert_eq!(read(FaultKind::SlowDisk, None), Fault::SlowDisk { factor: 20 });
        assert_eq!(read(FaultKind::Bounded, Some(-7)), Fault::Bounded { packets: 7, cuts: true });
        assert_eq!(read(FaultKind::PortBlock, Some(1)), Fault::PortBlock { port: Port::Quorum });
        assert_eq!(read(FaultKind::LoseSnapshots, Some(-2)), Fault::LoseSnapshots { newest: 2, unreadable: true });
        assert_eq!(
            read(FaultKind::Reconfigure, Some(3)),
            Fault::Reconfigure { tree_digest: true, leader_serves: true }
        );
        let choice = Choice(1 << 19 | 4);
        assert_eq!(read(FaultKind::HalfOpen, Some(choice.0)), Fault::HalfOpen { choice, side: 1, silent: false });
    }
}
