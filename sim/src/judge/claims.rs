//! Checks what a server says about itself against what the simulator knows: its active configuration (Z20) and the
//! health of its disk (U3).

use quorate_core::event::{Dir, Event, FileName, Health, Role};
use quorate_core::peer::Peer;

use super::{Findings, Judge};
use crate::base::names::server;
use crate::base::time::Micros;
use crate::check::trigger::Exception;
use crate::disk::formats;
use crate::spec::{FaultKind, RunSpec};
use crate::world::World;
use crate::world::hook::Moment;

/// The znode that holds the text of the last applied reconfiguration.
const CONFIG: &str = "/zookeeper/config";

/// Returns the version in the text of a configuration.
fn version_of(text: &[u8]) -> Option<i64> {
    let (_, digits) = std::str::from_utf8(text).ok()?.rsplit_once("version=")?;
    i64::from_str_radix(digits.trim(), 16).ok()
}

#[derive(Debug)]
pub(super) struct Claims {
    next_review: Micros,
    /// For each server, whether a power loss left a hole in a file, or a sync began, since it last caught up.
    may_be_incomplete: Vec<bool>,
}

impl Judge for Claims {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Time if world.now >= self.next_review => self.review(world, findings),
            Moment::Started(n) => {
                self.note_ambiguous_tail(world, n);
                self.note_lost_watermark(world, n);
            }
            Moment::LostPower { n, has_holes } => self.may_be_incomplete[n] |= has_holes,
            Moment::Event(n, event) => self.check_event(world, n, event, findings),
            _ => {}
        }
    }
}

impl Claims {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self { next_review: 0, may_be_incomplete: vec![false; spec.servers()] }
    }

    /// Checks every server twice per tick.
    fn review(&mut self, world: &World<'_>, findings: &mut Findings) {
        self.next_review = world.now + world.ticks(1) / 2;
        for n in 0..world.nodes.len() {
            // A server that stops during a synchronisation never activates the configuration of its snapshot.
            let is_looking = world.nodes[n].server().is_some_and(|peer| peer.role() == Role::Looking);
            check_active_configuration(world, n, is_looking && world.nodes[n].is_stopping, findings);
            self.review_doubt(world, n);
        }
    }

    /// Notes, when server `n` starts, whether its log ends with a partial record whose last byte happens to be the end
    /// marker. Recovery cannot tell that from an acknowledged record with a corrupt length.
    fn note_ambiguous_tail(&mut self, world: &World<'_>, n: usize) {
        let node = &world.nodes[n];
        let newest = node.disk.names(Dir::Log).filter_map(|name| Some((formats::log_zxid(name)?, name))).max();
        let bytes = newest.and_then(|(_, name)| node.disk.bytes(&FileName::new(Dir::Log, name))).unwrap_or_default();
        let end = formats::records(bytes, formats::LOG_HEADER).last().map_or(formats::LOG_HEADER, |record| record.end);
        let last = bytes.get(end..).and_then(|tail| tail.iter().rfind(|byte| **byte != 0));
        self.may_be_incomplete[n] |= last == Some(&b'B');
    }

    /// Notes whether a fault has cost server `n` its watermark when it starts. Its history may be whole again.
    fn note_lost_watermark(&mut self, world: &World<'_>, n: usize) {
        let node = &world.nodes[n];
        let file = FileName::new(Dir::Side, "watermark");
        let is_lost = node.disk.bytes(&file).is_none() || node.disk.is_damaged(&file);
        self.may_be_incomplete[n] |= is_lost && node.ground_truth.damage_count > 0;
    }

    /// Checks the configuration with which server `n` votes, and that it doubts its disk only with cause. Doubt excuses
    /// a missed deadline, so it must not rest on the server's word alone.
    fn check_event(&mut self, world: &World<'_>, n: usize, event: &Event, findings: &mut Findings) {
        match event {
            Event::ElectionStarted { .. } => check_active_configuration(world, n, false, findings),
            // A synchronisation replaces part of the history, and a crash can leave it incomplete.
            Event::RoleChanged { role: Role::Following | Role::Observing, .. } | Event::EpochAcked(_) => {
                self.may_be_incomplete[n] = true;
            }
            Event::Recovered { health: Health::Doubtful, .. } if !self.has_cause_for_doubt(world, n) => {
                let rule = "no fault left a hole in its files, and no synchronisation was interrupted";
                findings.unjustified(n, "U3", "recovery reports Doubtful", rule);
            }
            _ => {}
        }
    }

    /// Records that server `n` has no more cause for doubt if it has caught up and its disk has nothing left to write.
    /// A standalone server has no leader to catch up with, so its doubt remains.
    fn review_doubt(&mut self, world: &World<'_>, n: usize) {
        let node = &world.nodes[n];
        let is_member = node.server().is_some_and(|peer| peer.role() != Role::Standalone);
        if is_member && world.serves(n) && node.lanes.iter().all(|lane| lane.ops.is_empty()) {
            self.may_be_incomplete[n] = false;
        }
    }

    fn has_cause_for_doubt(&self, world: &World<'_>, n: usize) -> bool {
        let is_here = |node: &Option<String>| node.as_deref().and_then(server) == Some(n);
        self.may_be_incomplete[n]
            || world.has_damaged_disk(n)
            || world.faults.injected.iter().any(|fault| fault.kind == FaultKind::DiskError && is_here(&fault.node))
    }
}

/// Checks that server `n` has activated the last reconfiguration that it has applied, or a later one.
fn check_active_configuration(world: &World<'_>, n: usize, is_leaving_sync: bool, findings: &mut Findings) {
    let node = &world.nodes[n];
    // A learner that is still synchronising counts no quorums, and gets the configuration at the end.
    let counts_quorums = |peer: &&Peer| peer.serving() || matches!(peer.role(), Role::Looking | Role::Leading);
    let Some(peer) = node.server().filter(counts_quorums) else { return };
    let Some(active) = peer.config().ensemble.as_ref().filter(|_| world.spec.topology.reconfig) else { return };
    // A reconfiguration leaves the znode's version at -1. Data that an operator wrote activates nothing.
    let Some(znode) = peer.tree().node(CONFIG).filter(|znode| znode.stat().version == -1) else { return };
    let committed = znode.data().unwrap_or_default();
    let Some(version) = version_of(committed) else { return };
    let is_outdated = active.version < version || (active.version == version && **active.text() != *committed);
    if is_outdated && !findings.exceptions.allow(Exception::InterruptedSync, is_leaving_sync) {
        let [active, committed] = [active.text(), committed].map(String::from_utf8_lossy);
        let happened = format!("the server's active configuration is {active:?}");
        findings.unjustified(n, "Z20", &happened, &format!("it has applied the reconfiguration to {committed:?}"));
    }
}
