//! The faults that only scenario files ask for: torn writes, an operator's commands, and faults that break client code.

use quorate_core::event::{DiskOp, FileName};

use crate::base::names::server;
use crate::base::time::Micros;
use crate::check::observe::Down;
use crate::spec::request::WriteFilter;
use crate::spec::{At, Fault, FaultKind, FaultSpec};
use crate::world::World;
use crate::world::client::DroppedReplies;
use crate::world::network::{Delay, Slow};
use crate::world::queue::SimEvent;

/// The time in µs for which a torn write waits for the server to write to its log.
const TEAR_WAIT_US: Micros = 1_000_000;

impl World<'_> {
    /// Applies a fault of a kind that no seed generates. Returns `false` if it found no target.
    pub(super) fn apply_step(&mut self, f: &FaultSpec, node: Option<usize>) -> bool {
        match (f.fault(), node) {
            (Fault::TornWrite, Some(n)) => self.down(n, Down::PowerCut),
            (Fault::Shutdown, Some(n)) => {
                let reached = self.apply_node_fault(f.id, n, Fault::RestartIfRunning);
                self.nodes[n].active_faults.stays_down |= reached;
                reached
            }
            (Fault::Restart, Some(n)) => {
                let fault = if self.nodes[n].is_up() { Fault::RestartIfRunning } else { Fault::Start };
                self.apply_node_fault(f.id, n, fault)
            }
            (Fault::Standalone, Some(n)) => {
                self.suspend_checks("a member ran standalone");
                self.down(n, Down::Kill);
                self.nodes[n].active_faults.standalone = true;
                self.apply_node_fault(f.id, n, Fault::Start)
            }
            (fault @ Fault::PacketLoss { .. }, _) => self.apply_link_fault(f, fault),
            (fault @ Fault::LoseFiles { .. }, Some(n)) => self.apply_storage_fault(f.id, n, fault),
            (Fault::NameService { lookups }, Some(n)) => {
                self.break_name_service(f.id, n, lookups);
                true
            }
            (Fault::MaxBuffer { bytes }, Some(n)) => {
                self.nodes[n].frame_max = Some(bytes as usize);
                true
            }
            (Fault::Resume, _) => {
                let pauses = |other: &&FaultSpec| matches!(other.kind, FaultKind::Pause | FaultKind::Suspend);
                let ids: Vec<u32> =
                    self.faults.active.iter().filter(pauses).filter(|p| p.node == f.node).map(|p| p.id).collect();
                ids.iter().for_each(|id| self.release(*id));
                !ids.is_empty()
            }
            (Fault::TransferLeader, leader) => {
                let to = f.to.as_deref().and_then(server).filter(|n| *n < self.nodes.len());
                // The command goes to the new leader, or to the old one if any successor will do.
                let asked = if to.is_some() { to.filter(|n| Some(*n) != self.established_leader()) } else { leader };
                asked.is_some_and(|n| self.apply_node_fault(f.id, n, Fault::HandOver))
            }
            (fault, _) => f.kind.is_on_clients() && self.apply_client_fault(f, fault),
        }
    }

    fn apply_client_fault(&mut self, f: &FaultSpec, fault: Fault) -> bool {
        let (id, first) = (f.id, self.nodes.len());
        let named = self.named(f.node.as_ref());
        let servers: Vec<bool> = (0..named.len()).map(|host| host < first).collect();
        let mut clients: Vec<usize> = (0..self.clients.len()).filter(|c| named[first + c]).collect();
        match fault {
            Fault::ExpireSession => {
                clients.retain(|c| self.clients[*c].expire() || self.application.expire(*c));
                clients.iter().for_each(|c| self.schedule_client(*c));
            }
            Fault::DisconnectClient => {
                let attached = |c: usize| {
                    let client = &self.clients[c];
                    self.application.attached(c).chain(client.conn.filter(|_| client.is_attached()))
                };
                clients.retain(|c| attached(*c).next().is_some());
                let conns: Vec<_> = clients.iter().flat_map(|c| attached(*c)).collect();
                conns.into_iter().for_each(|conn| self.cut(conn, 0));
            }
            Fault::BlackholeClient => self.block(id, [named, servers], true, None),
            Fault::DelayClient { by_ms } => {
                let slow = |from, to| Slow { id, from, to, how: Delay::More(by_ms * 1000) };
                self.net.slow.extend([slow(named.clone(), servers.clone()), slow(servers, named)]);
            }
            Fault::DropReply { count } => {
                let (clients, writes) = (clients.clone(), WriteFilter { op: f.op.clone(), prefix: f.path.clone() });
                self.faults.dropped.push(DroppedReplies { id, clients, writes, left: count, hit: None });
            }
            _ => return false,
        }
        !clients.is_empty()
    }

    /// Makes a server lose power during its next log write. Returns `false` if it is not running.
    pub(super) fn arm_tear(&mut self, fault: FaultSpec) -> bool {
        let node = fault.node.as_deref().and_then(server);
        let Some(n) = node.filter(|n| self.nodes.get(*n).is_some_and(|node| node.is_up())) else { return false };
        self.queue.push_first(self.now + TEAR_WAIT_US, SimEvent::TearOverdue(fault.id));
        let at = if matches!(fault.at, At::After { .. }) { At::Us { us: self.now } } else { fault.at.clone() };
        self.faults.tears.push((n, FaultSpec { at, ..fault }));
        true
    }

    /// Tears the write that server `n` has just made, if a fault waits for it. Returns whether the server lost power.
    pub(crate) fn tear(&mut self, n: usize, op: &DiskOp) -> bool {
        let Some(i) = self.faults.tears.iter().position(|(waiting, _)| *waiting == n) else { return false };
        let is_log = |file: &FileName| file.name.starts_with("log.");
        let DiskOp::WriteAt(file, _, bytes) = op else { return false };
        let Some(kept) = is_log(file).then(|| self.nodes[n].disk.tear_last_write(file)).flatten() else { return false };
        let (name, length) = (&file.name, bytes.len());
        self.journal.note_of(n, format_args!("torn write: {kept} of {length} bytes reach {name}"));
        let (_, fault) = self.faults.tears.remove(i);
        self.strike(fault)
    }

    /// Cuts the power of a server that had nothing to write. The step itself is reported as having had no effect.
    pub(crate) fn tear_overdue(&mut self, id: u32) {
        let Some(i) = self.faults.tears.iter().position(|(_, fault)| fault.id == id) else { return };
        let (_, fault) = self.faults.tears.remove(i);
        self.inject_now(FaultSpec { kind: FaultKind::PowerCut, ..fault });
        self.schedule_dependents(id);
    }
}
