//! Runs in which the servers manage their own membership (`quorate serve --join`).
//!
//! A simulated orchestrator changes the desired size, starts the servers within it, and asks those above it to leave.
//! It restarts a server that ends before it was allowed to. Each server reads the size late, or not at all. The
//! orchestrator also evicts servers and loses disks.

use quorate_core::event::{AdminCommand, Event, Input, JoinEvent};
use quorate_core::ids::{Sid, Zxid};

use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::check::fact::Origin;
use crate::check::observe::Down;
use crate::spec::quorum::Quorum;
use crate::spec::{Fault, RunSpec};
use crate::world::World;
use crate::world::queue::SimEvent;

/// The ticks between two sizes, unless the run sets `join_resize`.
const RESIZE_TICKS: i64 = 15;
/// The share of reads, per thousand, that fail or find a size of 0, in a run with stale reads.
const FAILED_READ_PERMILLE: u64 = 100;

/// What the orchestrator knows about one server.
#[derive(Clone, Debug, Default)]
struct Server {
    /// The process that the next three fields describe.
    incarnation: u32,
    /// The position in the list of sizes that the process has read last. Its reads never go back.
    read: usize,
    /// The last size that the process was told.
    told: Option<u32>,
    stop: Stop,
    /// Whether the server is above the size, and has never run or was allowed to stop.
    is_released: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stop {
    #[default]
    No,
    Requested,
    Granted,
    Sent,
}

/// The state of the orchestrator.
#[derive(Debug)]
pub(crate) struct Orchestrator {
    /// The position of the desired size in the run's list of sizes.
    position: usize,
    servers: Vec<Server>,
    /// The voters of each proposed configuration that may still become active.
    proposed: Vec<Vec<Sid>>,
    /// The version of the newest active configuration.
    version: i64,
    stream: Stream,
}

impl Orchestrator {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        let first = *spec.topology.scaling.first().filter(|_| spec.joins())? as usize;
        let servers = (0..spec.servers()).map(|n| Server { is_released: n >= first, ..Server::default() }).collect();
        let stream = Stream::new(spec.seed, Purpose::Join, 0);
        Some(Self { position: 0, servers, proposed: Vec::new(), version: 0, stream })
    }

    pub(crate) fn is_installed(&self, n: usize) -> bool {
        !self.servers[n].is_released
    }

    pub(crate) const fn is_founded(&self) -> bool {
        self.version > 0
    }

    /// Returns the last size that this process of server `n` was told, or 0.
    pub(crate) fn told(&self, n: usize, incarnation: u32) -> usize {
        let server = &self.servers[n];
        server.told.filter(|_| server.incarnation == incarnation).unwrap_or(0) as usize
    }
}

const fn micros(ms: i64) -> Micros {
    ms.unsigned_abs() * 1000
}

impl World<'_> {
    /// Returns the desired size, if the servers manage their own membership.
    pub(crate) fn desired_size(&self) -> Option<usize> {
        Some(self.spec.topology.scaling[self.operators.orchestrator.as_ref()?.position] as usize)
    }

    /// Returns the position of the size that was desired at this time of the fault period.
    fn position_at(&self, at: Micros) -> usize {
        let interval = self.spec.settings.join_resize.map(micros).unwrap_or(self.ticks(RESIZE_TICKS));
        ((at / interval) as usize).min(self.spec.topology.scaling.len() - 1)
    }

    /// Takes the orchestrator's steps. It is called once or twice per tick.
    pub(in crate::world) fn orchestrate(&mut self) {
        let (due, tick, is_over) = (self.position_at(self.now), self.ticks(1), self.faults.over);
        let Some(orchestrator) = &mut self.operators.orchestrator else { return };
        self.queue.push(self.now + orchestrator.stream.between(tick / 4, tick), SimEvent::Scale);
        if !is_over && due > orchestrator.position {
            orchestrator.position = due;
            let size = self.spec.topology.scaling[due];
            self.journal.note(Origin::World, format_args!("the desired size is now {size}"));
        }
        let mut happens =
            |permille: Option<i64>| !is_over && orchestrator.stream.permille(permille.unwrap_or(0) as u64);
        let (evicts, loses_disks) =
            (happens(self.spec.settings.join_evictions), happens(self.spec.settings.join_lost_disks));
        let evicted = evicts.then(|| orchestrator.stream.index(self.nodes.len()));
        if loses_disks {
            self.lose_disks();
        }
        (0..self.nodes.len()).for_each(|n| self.attend_to(n, evicted == Some(n)));
    }

    /// Starts server `n` if it is desired again, tells it the size, and stops it if that is due.
    fn attend_to(&mut self, n: usize, is_evicted: bool) {
        let lag = self.spec.settings.join_stale.map(micros).filter(|_| !self.faults.over);
        let Some(Orchestrator { stream, .. }) = &mut self.operators.orchestrator else { return };
        let (age, fails) =
            lag.map_or((0, false), |lag| (stream.between(0, lag), stream.permille(FAILED_READ_PERMILLE)));
        let is_zero = fails && stream.permille(200);
        let seen = self.position_at(self.now.saturating_sub(age));
        let (Some(size), Some(orchestrator)) = (self.desired_size(), &mut self.operators.orchestrator) else { return };
        let (server, node) = (&mut orchestrator.servers[n], &self.nodes[n]);
        if server.incarnation != node.incarnation {
            *server = Server { incarnation: node.incarnation, is_released: server.is_released, ..Server::default() };
        }
        if n < size && std::mem::take(&mut server.is_released) && !node.booting {
            return self.boot_after(n, 0);
        }
        if node.server().is_none() || node.paused {
            return;
        }
        if server.stop == Stop::Granted {
            server.stop = Stop::Sent;
            return self.command(n, node.incarnation, true);
        }
        // As the real driver does, read the size again before a stop.
        let leaves = server.stop == Stop::No && (n >= size || is_evicted);
        server.read = if leaves { orchestrator.position } else { server.read.max(seen).min(orchestrator.position) };
        let read = match (fails, is_zero) {
            (true, false) => Err("the source of the size is unreachable".to_owned()),
            (_, true) => Ok(0),
            (false, false) => Ok(self.spec.topology.scaling[server.read]),
        };
        server.told = read.clone().ok().or(server.told);
        server.stop = if leaves { Stop::Requested } else { server.stop };
        self.step(n, Input::Admin(AdminCommand::DesiredSize(read)));
        if leaves {
            self.journal.note_of(n, format_args!("is asked to leave"));
            self.step(n, Input::Admin(AdminCommand::Leave));
        }
    }

    /// Wipes one or two disks. One server keeps all transactions, which nothing could recover otherwise. It is a
    /// voter, and is within every size that can still be read. It is often late, too.
    fn lose_disks(&mut self) {
        let oldest = self.position_at(self.now.saturating_sub(self.spec.settings.join_stale.map(micros).unwrap_or(0)));
        let smallest = self.spec.topology.scaling[oldest..].iter().min().map_or(0, |size| *size as usize);
        let newest = self.nodes.iter().map(|node| node.ground_truth.durable).max().filter(|zxid| *zxid > Zxid::ZERO);
        let (tick, voters) = (self.ticks(1), &self.voters);
        let Some(Orchestrator { proposed, stream, .. }) = &mut self.operators.orchestrator else { return };
        let votes =
            |n: usize| voters.group_and_weight(n).is_some() && proposed.iter().all(|next| next.contains(&sid(n)));
        let keeps_all = |n: &usize| votes(*n) && Some(self.nodes[*n].ground_truth.durable) == newest;
        let keepers: Vec<usize> = (0..smallest).filter(keeps_all).collect();
        let is_recovering = (0..self.nodes.len()).any(|n| votes(n) && self.nodes[n].ground_truth.wiped);
        let Some(keeper) = stream.pick(&keepers).filter(|_| !is_recovering) else { return };
        let mut lost: Vec<usize> = (0..self.nodes.len()).filter(|n| *n != keeper).collect();
        if stream.permille(500) {
            stream.shuffle(&mut lost);
        }
        lost.truncate(stream.between(1, 2) as usize);
        let mut delays: Vec<(usize, Micros)> = lost.iter().map(|n| (*n, stream.log_between(100, 3 * tick))).collect();
        delays.extend(stream.permille(500).then(|| (keeper, stream.between(tick, 10 * tick))));
        for (n, delay) in delays {
            if n == keeper {
                self.stop(n, Down::Kill);
            } else {
                self.apply_storage_fault(0, n, Fault::Wipe);
            }
            self.boot_after(n, delay);
        }
    }

    /// Records what follows from a decision of server `n`.
    pub(in crate::world) fn observe_join(&mut self, n: usize, event: &Event) {
        let Some(orchestrator) = &mut self.operators.orchestrator else { return };
        match event {
            Event::MembersInForce { version, .. } if *version > orchestrator.version => {
                orchestrator.version = *version;
                orchestrator.proposed.clear();
            }
            Event::Join(JoinEvent::Founded(size)) => self.voters = Quorum::plain(*size as usize),
            Event::Join(JoinEvent::Resizing(next)) => orchestrator.proposed.push(next.clone()),
            Event::Join(JoinEvent::MayStop) => {
                let told = orchestrator.told(n, self.nodes[n].incarnation);
                let server = &mut orchestrator.servers[n];
                server.stop = Stop::Granted;
                server.is_released = told > 0 && n >= told;
            }
            _ => {}
        }
    }
}

pub(crate) const fn sid(n: usize) -> Sid {
    Sid(n as i64 + 1)
}
