//! Checks the protections of docs/integrity.md: the checksums (Z22), the passes over the files (U10), the reasons for
//! repairs (U3), and what a damaged server says about the end of its log (U11).

use std::collections::VecDeque;

use quorate_core::Peer;
use quorate_core::event::{Action, Event, Health, Input, Outbox, Role};
use quorate_core::ids::Zxid;
use quorate_core::internal::{damaged_log_end, file_status};

use super::{Findings, Judge};
use crate::base::rng::{Purpose, Stream};
use crate::check::trigger::Exception;
use crate::spec::{FaultKind, RunSpec};
use crate::world::World;
use crate::world::hook::{Finding, Moment};

/// The number of passes of one process that are judged although no fault has damaged its files.
const SOUND_PASSES_MAX: u64 = 3;

#[derive(Clone, Copy, Debug, Default)]
struct Server {
    passes: u64,
    /// The number of faults that had damaged the disk when the last pass ended, and when one was last judged.
    damage_at_pass: u32,
    damage_at_trial: u32,
    is_repairing: bool,
    /// The last transaction that the server has promised to keep. A sync releases it from that promise.
    promised: Zxid,
}

#[derive(Debug)]
pub(super) struct Integrity(Vec<Server>);

impl Judge for Integrity {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::ChangedBytes(n) => {
                let happened = "the server receives bytes that the other server has not sent";
                findings.unjustified(n, "Z22", happened, "both have checksums");
            }
            Moment::Started(n) => {
                let damage_at_pass = world.nodes[n].ground_truth.damage_count;
                self.0[n] = Server { promised: self.0[n].promised, damage_at_pass, ..Server::default() };
            }
            Moment::Event(n, event) => self.check_event(world, n, event, findings),
            Moment::TurnEnded(n) => self.check_files(world, n, findings),
            _ => {}
        }
    }
}

impl Integrity {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self(vec![Server::default(); spec.servers()])
    }

    fn check_event(&mut self, world: &World<'_>, n: usize, event: &Event, findings: &mut Findings) {
        let promised = &mut self.0[n].promised;
        match *event {
            Event::EpochAcked(_) => *promised = Zxid::ZERO,
            // A server that is not a member yet reports no ACKEPOCH, and its sync begins here.
            Event::EpochAccepted(_) if world.nodes[n].server().is_some_and(|peer| peer.role() == Role::Following) => {
                *promised = Zxid::ZERO;
            }
            Event::Acked(zxid) | Event::NewLeaderAcked { last_logged: zxid, .. } => *promised = zxid,
            Event::Recovered { health: Health::Damaged, .. } => {
                let end = world.nodes[n].server().and_then(damaged_log_end).map(|(_, zxid)| zxid);
                if let Some(end) = end.filter(|end| end < promised && !world.relaxations.outside_fault_model) {
                    let rule = format!("it says that its log ended at {end}, but it has acknowledged {promised}");
                    findings.unkept(n, "U11", event, rule);
                }
            }
            Event::Recovered { last_logged, .. } => *promised = last_logged.min(*promised),
            _ => {}
        }
    }

    fn check_files(&mut self, world: &World<'_>, n: usize, findings: &mut Findings) {
        let (server, node) = (&mut self.0[n], &world.nodes[n]);
        let Some(peer) = node.server().filter(|_| !world.relaxations.outside_fault_model) else { return };
        let damage = node.ground_truth.damage_count;
        if !std::mem::replace(&mut server.is_repairing, node.is_repairing()) && server.is_repairing {
            let has_failed = world.faults.injected.iter().any(|fault| fault.kind == FaultKind::DiskError);
            if damage == 0 && !findings.exceptions.allow(Exception::FailedDisk, has_failed) {
                findings.unjustified(n, "U3", "the server repairs its files", "no fault has affected its disk");
            }
        }
        if std::mem::replace(&mut server.passes, file_status(peer).passes) == server.passes {
            return;
        }
        // A fault during the pass may have hit a file that the server had already read.
        if std::mem::replace(&mut server.damage_at_pass, damage) != damage {
            return;
        }
        let is_new = std::mem::replace(&mut server.damage_at_trial, damage) != damage;
        if !(is_new || server.passes <= SOUND_PASSES_MAX) || node.disk.has_lied() {
            return;
        }
        let is_marked = |health| health == Health::Damaged && node.disk.is_marked_damaged();
        let has_no_log = damage > 0 && world.spec.topology.forgetful_observers && !world.spec.is_voter(n);
        match restart_copy(world, n, peer) {
            Some((_, health)) if findings.exceptions.allow(Exception::InterruptedSync, is_marked(health)) => {}
            Some((_, Health::Damaged)) if findings.exceptions.allow(Exception::ObserverWithoutLog, has_no_log) => {}
            Some((last, health)) if health != Health::Damaged && last >= server.promised => {
                let is_repaired = node.ground_truth.is_repairable && node.disk.is_intact();
                findings.list.extend(is_repaired.then_some(Finding::Verified { node: n }));
            }
            found => {
                let rule = format!("it has acknowledged {}, and a restart would find {found:?}", server.promised);
                findings.unjustified(n, "U10", "a pass over the server's files finds nothing", &rule);
            }
        }
    }
}

/// Starts a server on what a power loss would leave of the disk. Returns its last zxid and its health, unless it stops.
fn restart_copy(world: &World<'_>, n: usize, running: &Peer) -> Option<(Zxid, Health)> {
    let (mut disk, now) = (world.nodes[n].disk.copy(), world.nodes[n].clock.now(world.now));
    disk.full = false;
    disk.clear_kept();
    disk.power_cut(&mut Stream::new(world.spec.seed, Purpose::Rot, world.now));
    let (mut peer, mut out, mut queue) = (Peer::new(running.config().clone(), now), Outbox::new(), VecDeque::new());
    peer.start(now, &mut out);
    loop {
        for action in out.actions() {
            match action {
                Action::Disk { ticket, op, .. } => queue.push_back((*ticket, op.clone())),
                Action::Event(Event::Recovered { last_logged, health, .. }) => return Some((*last_logged, *health)),
                Action::Halt(_) => return None,
                _ => {}
            }
        }
        out.clear();
        let (ticket, op) = queue.pop_front()?;
        peer.step(now, Input::Disk { ticket, result: disk.execute(&op) }, &mut out);
    }
}
