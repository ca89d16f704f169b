//! Checks the protections of docs/integrity.md: the checksums (Z22), the results of passes and repairs (U10), the
//! reasons for repairs (U3), lost logs (U2), and what a damaged server says about the end of its log (U11).

use std::collections::VecDeque;
use std::fmt;

use quorate_core::Peer;
use quorate_core::event::{Action, Dir, Event, Health, Input, Outbox, Role};
use quorate_core::ids::{Epoch, Zxid};

use super::{Findings, Judge};
use crate::base::rng::{Purpose, Stream};
use crate::check::trigger::Exception;
use crate::disk::formats::snapshot_zxid;
use crate::spec::{FaultKind, RunSpec};
use crate::world::World;
use crate::world::hook::{Finding, Moment};

/// The number of passes of one process that are judged although no fault has damaged its files.
const SOUND_PASSES_MAX: u64 = 3;

const PASS: &str = "a pass over the server's files finds nothing";

#[derive(Clone, Copy, Debug, Default)]
struct Server {
    passes: u64,
    /// The number of faults that had damaged the disk when the last pass ended, and when one was last judged.
    damage_at_pass: u32,
    damage_at_trial: u32,
    /// That number when the repair in progress began.
    damage_at_repair: Option<u32>,
    /// The number of completed repairs.
    repairs: u64,
    has_new_snapshot: bool,
    promised: Promises,
}

/// What a server must still know after a restart.
#[derive(Clone, Copy, Debug, Default)]
struct Promises {
    /// The last transaction that it has acknowledged. A sync releases it from that promise.
    zxid: Zxid,
    epoch: Epoch,
}

impl fmt::Display for Promises {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and epoch {}", self.zxid, self.epoch)
    }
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
            Moment::Event(n, Event::SnapshotTaken { zxid, .. }) => {
                // A server does not write a snapshot again that it believes to have, and a fault may have deleted it.
                let mut stored = world.nodes[n].disk.names(Dir::Data).filter_map(snapshot_zxid);
                self.0[n].has_new_snapshot = stored.any(|other| other == *zxid);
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
        let Promises { zxid: promised, epoch } = &mut self.0[n].promised;
        if let Event::EpochAccepted(accepted_epoch) | Event::Recovered { accepted_epoch, .. } = *event {
            *epoch = accepted_epoch;
        }
        match *event {
            Event::EpochAcked(_) => *promised = Zxid::ZERO,
            // A server that is not a member yet reports no ACKEPOCH, and its sync begins here.
            Event::EpochAccepted(_) if world.nodes[n].server().is_some_and(|peer| peer.role() == Role::Following) => {
                *promised = Zxid::ZERO;
            }
            Event::Acked(zxid) | Event::NewLeaderAcked { last_logged: zxid, .. } => *promised = zxid,
            Event::Recovered { health, .. } if health != Health::Damaged && has_overlooked_gap(world, n) => {
                findings.unkept(n, "U2", event, "a log is missing, as the zxids in its own records show".into());
            }
            Event::Recovered { health: Health::Damaged, .. } => {
                let end = world.nodes[n].server().and_then(Peer::damaged_log_end).map(|(_, zxid)| zxid);
                if let Some(end) = end.filter(|end| end < promised && world.is_checked(n)) {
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
        let Some(peer) = node.server() else { return };
        let damage = node.ground_truth.damage_count;
        // A fault meanwhile may have hit a file that the server had already read or written.
        let mut claim = None;
        if !node.is_repairing() {
            // A repair covers what the server has found, which need not be all corruption.
            let is_whole = server.damage_at_repair.take() == Some(damage) && node.disk.is_intact();
            let repairs = peer.file_status().repairs;
            if std::mem::replace(&mut server.repairs, repairs) < repairs && is_whole {
                claim = Some("the server has repaired its files");
            }
        } else if server.damage_at_repair.is_none() {
            server.damage_at_repair = Some(damage);
            let has_failed = world.faults.injected.iter().any(|fault| fault.kind == FaultKind::DiskError);
            if damage == 0 && world.is_checked(n) && !findings.exceptions.allow(Exception::FailedDisk, has_failed) {
                findings.unjustified(n, "U3", "the server repairs its files", "no fault has affected its disk");
            }
        }
        if std::mem::replace(&mut server.passes, peer.file_status().passes) != server.passes
            && std::mem::replace(&mut server.damage_at_pass, damage) == damage
            && (std::mem::replace(&mut server.damage_at_trial, damage) != damage || server.passes <= SOUND_PASSES_MAX)
        {
            claim = Some(PASS);
        }
        // A snapshot promises nothing about the other files, but it may have made a lost one unnecessary.
        let may_be_whole =
            std::mem::take(&mut server.has_new_snapshot) && !node.is_repairing() && is_repairable(world, n);
        if (claim.is_some() || may_be_whole) && world.is_checked(n) && !node.disk.has_lied() {
            let health = check_restart(world, n, peer, (claim, server.promised), findings);
            // Without a claim, doubt may come from a lost file that the server has not noticed yet.
            let is_whole = health.is_some_and(|health| claim.is_some() || health != Health::Doubtful);
            findings.list.extend((is_whole && is_repairable(world, n)).then_some(Finding::Verified { node: n }));
        }
    }
}

/// Returns whether server `n` has noticed a lost log only by a digest, although it could have by a zxid.
fn has_overlooked_gap(world: &World<'_>, n: usize) -> bool {
    let (node, spec) = (&world.nodes[n], world.spec);
    let has_one_cause = spec.topology.initial.is_empty() && !world.relaxations.outside_fault_model;
    let has_lost_log = node.disk.has_lost_log_from(Zxid::ZERO);
    has_one_cause
        && has_lost_log
        && !node.ground_truth.has_hidden_gap
        && node.server().is_some_and(Peer::has_wrong_tree)
}

/// Returns whether only lost files, which server `n` can write again, may be wrong with its disk.
fn is_repairable(world: &World<'_>, n: usize) -> bool {
    world.nodes[n].ground_truth.is_repairable && world.nodes[n].disk.is_intact()
}

/// Returns the health with which server `n` would restart, if it would have what it has promised. It must if it claims
/// that its files are sound (U10).
fn check_restart(
    world: &World<'_>,
    n: usize,
    peer: &Peer,
    (claim, promised): (Option<&str>, Promises),
    findings: &mut Findings,
) -> Option<Health> {
    let (node, found) = (&world.nodes[n], restart_copy(world, n, peer));
    let is_damaged = matches!(found, Some((_, Health::Damaged)));
    let whole = found.filter(|(kept, _)| !is_damaged && kept.zxid >= promised.zxid && kept.epoch >= promised.epoch);
    let Some(claim) = claim.filter(|_| whole.is_none()) else { return whole.map(|(_, health)| health) };
    let is_forgetful = world.spec.topology.forgetful_observers && !world.spec.is_voter(n);
    let has_no_log = node.ground_truth.damage_count > 0 && is_forgetful;
    if !findings.exceptions.allow(Exception::InterruptedSync, is_damaged && node.disk.is_marked_damaged())
        && !findings.exceptions.allow(Exception::ObserverWithoutLog, is_damaged && has_no_log)
    {
        let found = found.map_or_else(|| "fail".into(), |(kept, health)| format!("find {kept}, disk {health:?}"));
        findings.unjustified(n, "U10", claim, &format!("it has acknowledged {promised}, and a restart would {found}"));
    }
    None
}

/// Starts a server on what a power loss would leave of the disk. Returns what it has kept and its health, unless it stops.
fn restart_copy(world: &World<'_>, n: usize, running: &Peer) -> Option<(Promises, Health)> {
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
                Action::Event(Event::Recovered { last_logged, accepted_epoch, health, .. }) => {
                    return Some((Promises { zxid: *last_logged, epoch: *accepted_epoch }, *health));
                }
                Action::Halt(_) => return None,
                _ => {}
            }
        }
        out.clear();
        let (ticket, op) = queue.pop_front()?;
        peer.step(now, Input::Disk { ticket, result: disk.execute(&op) }, &mut out);
    }
}
