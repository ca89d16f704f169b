//! Checks in a service run that each administrative command does what it says (L12).

use std::collections::BTreeSet;

use quorate_core::disk::inspect::snapshot_zxid;
use quorate_core::event::{AdminCommand, Dir, Event, Role, SyncKind};
use quorate_core::ids::Zxid;

use super::Service;
use crate::base::time::Micros;
use crate::judge::Findings;
use crate::world::World;

/// A leader transfer that was requested while every server was healthy and serving.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    from: usize,
    /// The requested leader, or `None` if any other server will do.
    to: Option<usize>,
    at: Micros,
}

/// The effects that are awaited.
#[derive(Debug, Default)]
pub(super) struct Commands {
    /// Whether every server was steady until the command.
    pub(super) was_calm: bool,
    transfer: Option<Transfer>,
    /// The server that was told to shut down, and the time.
    shutdown: Option<(usize, Micros)>,
    /// The snapshot that was asked for last: the server, the zxid that it had applied, and the time.
    snapshot: Option<(usize, Zxid, Micros)>,
    /// When a transfer was requested in a healthy ensemble, unless something else has happened since.
    pub(super) planned_at: Option<Micros>,
    /// The servers whose process a leader has sent a snapshot since the last planned transfer began.
    pub(super) got_snapshot: BTreeSet<usize>,
}

impl Commands {
    pub(super) fn observe_stop(&mut self, n: usize) {
        self.shutdown.take_if(|(told, _)| *told == n);
    }
}

impl Service {
    /// Records what must follow from a command that server `n` is about to get.
    pub(super) fn expect_effect(&mut self, world: &World<'_>, n: usize, command: &AdminCommand) {
        match command {
            AdminCommand::Shutdown if self.commands.was_calm => self.expect_change(world, n, true),
            AdminCommand::HandOver(_) if self.commands.was_calm => self.expect_change(world, n, false),
            AdminCommand::Shed(_) => _ = self.shedding.insert(n),
            _ => {}
        }
    }

    /// Records that server `n` is told to shut down (`stop`) or to transfer leadership.
    fn expect_change(&mut self, world: &World<'_>, n: usize, stop: bool) {
        let leads = world.nodes[n].server().is_some_and(|peer| peer.role() == Role::Leading);
        let may_lead = |n: usize| world.voters.group_and_weight(n).is_some_and(|(_, weight)| weight > 0);
        let mut others = (0..world.nodes.len()).filter(|other| *other != n);
        let has_quorum = !stop || world.voters.is_quorum(|other| other != n);
        let transfers = has_quorum && if leads { others.any(may_lead) } else { !stop && may_lead(n) };
        let from = world.established_leader().filter(|_| transfers);
        self.commands.transfer = from.map(|from| Transfer { from, to: (!leads).then_some(n), at: world.now });
        self.commands.shutdown = stop.then_some((n, world.now));
        self.commands.planned_at = from.map(|_| world.now);
        self.commands.got_snapshot.clear();
    }

    /// Checks that a requested transfer leads to the requested leader, and notes who gets a snapshot on the way.
    pub(super) fn check_leader_change(&mut self, n: usize, event: &Event, findings: &mut Findings) {
        if let Event::SyncChosen { learner, kind: SyncKind::Snap, .. } = event {
            self.commands.got_snapshot.insert((learner.0 as usize).wrapping_sub(1));
        }
        if let Some(transfer) = self.commands.transfer.take_if(|_| matches!(event, Event::Established { .. }))
            && transfer.to.map_or(n == transfer.from, |to| to != n)
        {
            findings.unjustified(n, "L12", "the server is established as leader", &transfer.to_string());
        }
    }

    /// Checks that no command's effect is overdue.
    pub(super) fn check_commands(&mut self, world: &World<'_>, findings: &mut Findings) {
        let Some(overdue) = world.now.checked_sub(self.planned_change_time(world)) else { return };
        if let Some(transfer) = self.commands.transfer.take_if(|transfer| transfer.at < overdue) {
            findings.unjustified(transfer.from, "L12", "no new leader is established yet", &transfer.to_string());
        }
        if let Some((n, at)) = self.commands.shutdown.take_if(|(_, at)| *at < overdue) {
            let rule = format!("it was healthy when it was told to shut down at {} ms", at / 1000);
            findings.unjustified(n, "L12", "the server is still running", &rule);
        }
    }

    /// Records which snapshot server `n` must take, if that is what `command` has asked for.
    pub(super) fn expect_snapshot(&mut self, world: &World<'_>, n: usize, command: &AdminCommand) {
        if let (AdminCommand::Snapshot, Some(peer)) = (command, world.nodes[n].server()) {
            self.commands.snapshot = Some((n, peer.applied_zxid(), world.now));
        }
    }

    /// Checks that a steady server has the snapshot that was asked for, once it says that it is taking none.
    pub(super) fn check_snapshot(&mut self, world: &World<'_>, findings: &mut Findings) {
        let Some((n, applied, at)) = self.commands.snapshot else { return };
        let node = &world.nodes[n];
        let is_idle = node.server().is_some_and(|peer| !peer.is_taking_snapshot())
            && node.lanes.iter().all(|lane| lane.ops.is_empty());
        if !is_idle || self.steady_since(world, n).is_none_or(|since| since > at) {
            return;
        }
        self.commands.snapshot = None;
        if node.disk.names(Dir::Data).filter_map(snapshot_zxid).all(|zxid| zxid < applied) {
            let rule = format!("it was told to take one at {} ms", at / 1000);
            findings.unjustified(n, "L12", &format!("the server has no snapshot at {applied} or later"), &rule);
        }
    }
}

impl std::fmt::Display for Transfer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let to = self.to.map_or_else(|| "another server".to_owned(), |to| format!("server {}", to + 1));
        let (from, ms) = (self.from + 1, self.at / 1000);
        write!(f, "a transfer from server {from} to {to} was requested at {ms} ms, when all servers were healthy")
    }
}
