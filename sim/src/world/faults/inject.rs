//! Applies faults to the simulated world, and ends them.

use quorate_core::event::{Input, LinkEvent};

use crate::base::clock::TRUE_RATE;
use crate::base::names::server;
use crate::base::time::NEVER;
use crate::check::observe::{DiskFault, Down, Obs};
use crate::spec::{Choice, Fault, FaultKind, FaultSpec};
use crate::world::World;
use crate::world::network::ConnId;
use crate::world::node::{DiskErrorFault, FaultValue, Lane};
use crate::world::queue::SimEvent;

/// The rate of a suspended machine's monotonic clock, in parts per million.
const SUSPENDED_RATE: u64 = 1;

/// Returns whether faults of this kind affect the links between hosts for their whole duration.
const fn on_links(kind: FaultKind) -> bool {
    use FaultKind as K;
    matches!(
        kind,
        K::Partition
            | K::OneWay
            | K::Clog
            | K::PortBlock
            | K::SlowLink
            | K::NewestFirst
            | K::Bounded
            | K::Corrupt
            | K::Lose
            | K::Duplicate
            | K::Replay
            | K::PacketLoss
    )
}

/// Returns whether faults of this kind take effect on injection. Other kinds take effect only when an operation hits
/// them.
pub(super) const fn is_immediate(kind: FaultKind) -> bool {
    use FaultKind as K;
    let waits = matches!(
        kind,
        K::SlowReceiver
            | K::SlowDisk
            | K::SlowNode
            | K::LateTimers
            | K::DiskError
            | K::DiskFull
            | K::LyingDisk
            | K::LatentError
            | K::StaleRead
            | K::DropReply
            | K::DelayClient
            | K::BlackholeClient
            | K::NameService
    );
    !waits && !on_links(kind)
}

impl World<'_> {
    /// Applies a fault. Returns `false` if it found no target.
    pub(super) fn apply_fault(&mut self, f: &FaultSpec) -> bool {
        let fault = f.fault();
        let node = f.node.as_deref().and_then(server).filter(|n| *n < self.nodes.len());
        match (fault, node) {
            _ if f.kind.is_step() => self.apply_step(f, node),
            (Fault::PowerCutAll, _) => {
                let set = self.named(f.from.as_ref());
                let mut any = false;
                for n in (0..self.nodes.len()).filter(|n| set[*n]) {
                    any |= self.down(n, Down::PowerCut);
                }
                any
            }
            (Fault::Heal, _) => {
                self.end_all();
                true
            }
            (Fault::Cut { choice }, _) => self.cut_one(f, choice),
            (Fault::HalfOpen { choice, side, silent }, _) => self.half_open(f, choice, side, silent),
            _ if on_links(f.kind) => self.apply_link_fault(f, fault),
            (Fault::Pause, None) => self.pause_client(f),
            (Fault::Clone { empty }, Some(n)) => self.start_clone(f, n, empty),
            (Fault::AddressChange { choice }, Some(n)) => self.change_address(f, n, choice),
            (fault, Some(n)) => self.apply_node_fault(f.id, n, fault),
            (_, None) => false,
        }
    }

    pub(super) fn down(&mut self, n: usize, how: Down<'_>) -> bool {
        let up = self.nodes[n].is_up();
        self.stop(n, how);
        up
    }

    fn pause(&mut self, n: usize, suspend: bool) -> bool {
        let now = self.now;
        let node = &mut self.nodes[n];
        let applies = node.is_up() && !node.paused;
        if applies {
            node.paused = true;
            node.paused_at = now;
            if suspend {
                node.active_faults.rate_before = Some(node.clock.rate());
                node.clock.set_rate(now, SUSPENDED_RATE);
                self.relaxations.has_bad_clock = true;
            }
        }
        applies
    }

    fn client_of(&self, f: &FaultSpec) -> Option<usize> {
        let number: usize = f.node.as_deref()?.strip_prefix('c')?.parse().ok()?;
        number.checked_sub(1).filter(|c| *c < self.clients.len())
    }

    fn pause_client(&mut self, f: &FaultSpec) -> bool {
        let Some(c) = self.client_of(f) else { return false };
        !std::mem::replace(&mut self.clients[c].paused, true)
    }

    /// Applies a fault to a server's process, machine or disk.
    pub(super) fn apply_node_fault(&mut self, fault_id: u32, n: usize, fault: Fault) -> bool {
        let hold = |value: u64| Some(FaultValue { fault_id, value });
        let now = self.now;
        let node = &mut self.nodes[n];
        match fault {
            Fault::PowerCut { .. } => return self.down(n, Down::PowerCut),
            Fault::Kill { .. } => return self.down(n, Down::Kill),
            Fault::Pause => return self.pause(n, false),
            Fault::Suspend => return self.pause(n, true),
            Fault::RestartIfRunning | Fault::HandOver => {
                let reaches = node.is_up() && !node.paused;
                // Defer the command, because the server's own step may have triggered this fault.
                let (incarnation, stop) = (node.incarnation, fault == Fault::RestartIfRunning);
                self.queue.push(now, SimEvent::Command { node: n as u32, incarnation, stop });
                return reaches;
            }
            Fault::Start => {
                let down = !node.is_up();
                node.active_faults.stays_down = false;
                self.boot_after(n, 0);
                return down;
            }
            Fault::Reconfigure { tree_digest, leader_serves } => {
                node.features.tree_digest ^= tree_digest;
                node.features.leader_serves ^= leader_serves;
                self.down(n, Down::Kill);
            }
            Fault::SlowReceiver { bytes_per_s } => node.active_faults.slow_receiver = hold(bytes_per_s),
            Fault::SlowDisk { factor } => {
                node.active_faults.slow_disk = hold(factor);
                self.journal.observe(Obs::Disk { node: n, fault: DiskFault::Slow, log: false });
            }
            Fault::SlowNode { step_us } => node.active_faults.slow_steps = hold(step_us),
            Fault::LateTimers { every_ms } => node.active_faults.late_timers = hold(every_ms * 1000),
            Fault::DiskError { effect, times } => {
                node.active_faults.failing_disk = Some(DiskErrorFault { effect, left: times, fault_id })
            }
            Fault::DiskFull => {
                node.disk.full = true;
                node.active_faults.full_by = fault_id;
            }
            Fault::LyingDisk => {
                node.disk.lying = true;
                node.active_faults.lying_by = fault_id;
            }
            Fault::ClockJump { ms } => node.clock.jump(ms),
            Fault::ClockDrift { ppm } => {
                node.clock.set_rate(now, (TRUE_RATE as i64 + ppm).max(1) as u64);
                self.relaxations.has_bad_clock = true;
                self.reschedule_wake(n);
            }
            Fault::Garbage { choice } => self.send_garbage(n, choice),
            fault => return self.apply_storage_fault(fault_id, n, fault),
        }
        true
    }

    /// Reschedules a server's timer after its clock rate or timer behaviour has changed.
    fn reschedule_wake(&mut self, n: usize) {
        self.nodes[n].wake_at = NEVER;
        self.schedule_wake(n);
    }

    /// Picks one of the established connections between the two sides of a fault.
    pub(super) fn connection(&self, f: &FaultSpec, choice: Choice) -> Option<ConnId> {
        let (from, to) = (self.named(f.from.as_ref()), self.named(f.to.as_ref()));
        let fits = |a: u32, b: u32| from[a as usize] && to[b as usize];
        let list: Vec<ConnId> = self
            .net
            .all()
            .filter(|(_, c)| !c.connecting && c.ends.iter().all(|e| e.alive))
            .filter(|(_, c)| fits(c.ends[0].host, c.ends[1].host) || fits(c.ends[1].host, c.ends[0].host))
            .map(|(id, _)| id)
            .collect();
        (!list.is_empty()).then(|| list[(choice.number() % list.len() as u64) as usize])
    }

    /// Closes a connection on one side only. The other side notices when it writes, or never if `silent`.
    fn half_open(&mut self, f: &FaultSpec, choice: Choice, side: usize, silent: bool) -> bool {
        let Some(id) = self.connection(f, choice) else { return false };
        let Some(conn) = self.net.get(id) else { return false };
        let end = conn.ends[side];
        let host = end.host as usize;
        if self.nodes.get(host).is_some_and(|node| node.paused) {
            // A paused process cannot receive the close notification that every connection must end with.
            return false;
        }
        if let Some(conn) = self.net.get(id) {
            conn.silent = silent;
        }
        self.hang_up(id, side, false);
        if host < self.nodes.len() {
            // Defer the notification, because the server's own step may have triggered this fault.
            self.queue.push(self.now, SimEvent::Lost(self.lost.len() as u32));
            self.lost.push(end);
        } else {
            self.client_closed(host - self.nodes.len(), id);
        }
        true
    }

    /// Notifies a process that its end of a half-open connection has closed.
    pub(crate) fn notify_lost(&mut self, i: u32) {
        let end = self.lost[i as usize];
        let node = &self.nodes[end.host as usize];
        if node.paused {
            self.queue.push(self.now + 10_000, SimEvent::Lost(i));
        } else if node.incarnation == end.incarnation {
            self.step(end.host as usize, Input::Link { link: end.link, event: LinkEvent::Closed });
        }
    }

    /// Ends a fault whose hold time is over.
    pub(crate) fn release(&mut self, id: u32) {
        let Some(i) = self.faults.active.iter().position(|f| f.id == id) else { return };
        let fault = self.faults.active.remove(i);
        self.end_fault(&fault);
        self.record_active_faults();
        self.retry_stalled();
    }

    fn end_fault(&mut self, f: &FaultSpec) {
        self.net.end(f.id);
        if let Some(reporter) = self.journal.reporter.as_mut().filter(|_| f.hold_ms.is_some()) {
            reporter.fault_ended(self.now, f.id);
        }
        match f.kind {
            FaultKind::PowerCutAll => {
                let set = self.named(f.from.as_ref());
                for n in (0..self.nodes.len()).filter(|n| set[*n]) {
                    self.ensure_started(n);
                }
            }
            FaultKind::Replay => self.replay(f),
            FaultKind::DropReply => self.faults.dropped.retain(|rule| rule.id != f.id),
            FaultKind::Pause => self.wake_client(f),
            _ => {}
        }
        let Some(n) = f.node.as_deref().and_then(server).filter(|n| *n < self.nodes.len()) else { return };
        let node = &mut self.nodes[n];
        match f.kind {
            FaultKind::Shutdown => {
                node.active_faults.stays_down = false;
                self.ensure_started(n);
            }
            FaultKind::PowerCut
            | FaultKind::TornWrite
            | FaultKind::Kill
            | FaultKind::Wipe
            | FaultKind::Reconfigure
            | FaultKind::Leftovers
            | FaultKind::Restore
            | FaultKind::LoseSnapshots => self.ensure_started(n),
            FaultKind::Standalone => self.end_standalone(n),
            FaultKind::Clone => {
                self.end_clone(n);
                self.ensure_started(n);
            }
            FaultKind::Pause | FaultKind::Suspend => self.schedule_resume(n),
            FaultKind::SlowReceiver => {
                node.active_faults.slow_receiver = None;
                self.net.stalls = true;
            }
            FaultKind::SlowDisk => self.restore_disk_speed(n),
            FaultKind::NameService => self.heal_name_service(n),
            FaultKind::SlowNode => node.active_faults.slow_steps = None,
            FaultKind::LateTimers => {
                node.active_faults.late_timers = None;
                self.reschedule_wake(n);
            }
            FaultKind::DiskFull => node.disk.full = false,
            FaultKind::LyingDisk => node.disk.lying = false,
            FaultKind::DiskError => node.active_faults.failing_disk = None,
            FaultKind::ClockDrift => {
                if node.active_faults.rate_before.is_some() {
                    node.active_faults.rate_before = Some(TRUE_RATE);
                } else {
                    node.clock.set_rate(self.now, TRUE_RATE);
                }
                self.reschedule_wake(n);
            }
            FaultKind::AddressChange => {
                self.restore_address(n);
                if let Some(other) = f.to.as_deref().and_then(server).filter(|o| *o < self.nodes.len()) {
                    self.restore_address(other);
                }
            }
            _ => {}
        }
    }

    fn ensure_started(&mut self, n: usize) {
        if !self.nodes[n].is_up() && !self.nodes[n].booting {
            self.boot_after(n, 0);
        }
    }

    /// Restores normal disk speed and restarts the slow operations in progress, which could otherwise take another
    /// minute.
    fn restore_disk_speed(&mut self, n: usize) {
        self.nodes[n].active_faults.slow_disk = None;
        for lane in 0..2 {
            let Lane { due, slow, .. } = &self.nodes[n].lanes[lane];
            if *slow && due.is_some_and(|due| due != NEVER) {
                self.begin_disk(n, lane);
            }
        }
    }

    /// Restarts a standalone server as the member that it was.
    pub(crate) fn end_standalone(&mut self, n: usize) {
        self.nodes[n].active_faults.standalone = false;
        self.down(n, Down::Kill);
        self.ensure_started(n);
    }

    fn wake_client(&mut self, f: &FaultSpec) {
        if let Some(c) = self.client_of(f) {
            self.clients[c].paused = false;
            self.net.stalls = true;
            self.schedule_client(c);
        }
    }

    /// Schedules a paused server to resume.
    fn schedule_resume(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        if node.paused {
            self.queue.push(self.now, SimEvent::Resume { node: n as u32, incarnation: node.incarnation });
        }
    }

    pub(crate) fn resume(&mut self, n: usize, incarnation: u32) {
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation || !node.paused {
            return;
        }
        node.paused = false;
        if node.active_faults.rate_before.is_none() {
            node.resumed_at = self.now;
        }
        node.restore_clock_rate(self.now);
        for (lane, state) in node.lanes.iter_mut().enumerate() {
            if state.due == Some(NEVER) {
                state.due = Some(self.now);
                self.queue.push(self.now, SimEvent::Disk { node: n as u32, incarnation, lane: lane as u8 });
            }
        }
        self.run_missed_timers(n);
        self.schedule_drain(n);
        self.reschedule_wake(n);
        self.record_active_faults();
        self.retry_stalled();
    }

    /// Ends all active faults.
    fn end_all(&mut self) {
        self.faults.tears.clear();
        for fault in std::mem::take(&mut self.faults.active) {
            self.end_fault(&fault);
        }
        self.record_active_faults();
        self.retry_stalled();
    }

    /// Ends all faults on one server, so that it runs with a healthy disk and clock.
    pub(crate) fn heal_node(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        node.active_faults.slow_receiver = None;
        node.active_faults.slow_steps = None;
        node.active_faults.late_timers = None;
        node.disk.full = false;
        node.disk.lying = false;
        node.active_faults.failing_disk = None;
        node.active_faults.pending_crash = None;
        node.active_faults.stays_down = false;
        if node.active_faults.rate_before.is_some() {
            node.active_faults.rate_before = Some(TRUE_RATE);
        } else {
            node.clock.set_rate(self.now, TRUE_RATE);
        }
        self.restore_disk_speed(n);
        self.reschedule_wake(n);
        self.ensure_started(n);
        self.schedule_resume(n);
    }

    /// Resumes all paused clients at the end of the fault period.
    pub(crate) fn heal_clients(&mut self) {
        for c in 0..self.clients.len() {
            self.clients[c].paused = false;
            self.schedule_client(c);
        }
    }
}
