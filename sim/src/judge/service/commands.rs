//! Sends administrative commands to servers, and checks in a service run that each does what it says (L12).

use quorate_core::event::{AdminCommand, Event, Input, Role};

use super::World;
use crate::base::time::Micros;
use crate::check::observe::Down;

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
    /// Whether this is a service run in which every server was steady until the command.
    pub(super) was_calm: bool,
    transfer: Option<Transfer>,
    /// The server that was told to shut down, and the time.
    shutdown: Option<(usize, Micros)>,
}

impl World<'_> {
    /// Sends a server an admin command to shut down (`stop`) or to transfer leadership.
    pub(super) fn command(&mut self, n: usize, incarnation: u32, stop: bool) {
        let node = &self.nodes[n];
        let Some(peer) = node.server().filter(|_| node.incarnation == incarnation && !node.paused) else { return };
        let leads = peer.role() == Role::Leading;
        if self.mixed.zookeepers.contains(&n) {
            // ZooKeeper has no leader transfer, and a shutdown just ends its process.
            if stop {
                self.stop_and_restart(n, Down::Kill);
            }
            return;
        }
        let command = match (stop, leads) {
            (true, _) => AdminCommand::Shutdown,
            (false, true) => AdminCommand::HandOver(None),
            (false, false) => AdminCommand::HandOver(Some(peer.config().sid)),
        };
        if leads {
            self.leadership.transfer_at = Some(self.now);
        }
        if self.commands.was_calm {
            self.expect_effect(n, stop, leads);
        }
        if stop {
            self.observe_shutdown(n);
        }
        self.step(n, Input::Admin(command));
    }

    fn expect_effect(&mut self, n: usize, stop: bool, leads: bool) {
        let may_lead = |n: usize| self.operator.voters().group_and_weight(n).is_some_and(|(_, weight)| weight > 0);
        let mut others = (0..self.nodes.len()).filter(|other| *other != n);
        let has_quorum = !stop || self.operator.voters().is_quorum(|other| other != n);
        let transfers = has_quorum && if leads { others.any(may_lead) } else { !stop && may_lead(n) };
        let from = self.established_leader().filter(|_| transfers);
        self.commands.transfer = from.map(|from| Transfer { from, to: (!leads).then_some(n), at: self.now });
        self.commands.shutdown = stop.then_some((n, self.now));
        self.failover.plan_transfer(from.map(|_| self.now));
    }

    /// Records that the process of server `n` is about to end.
    pub(super) fn observe_stop(&mut self, n: usize) {
        self.commands.shutdown.take_if(|(told, _)| *told == n);
    }

    /// Checks that a requested transfer leads to the requested leader.
    pub(super) fn observe_commands(&mut self, n: usize, event: &Event) {
        if let Some(transfer) = self.commands.transfer.take_if(|_| matches!(event, Event::Established { .. }))
            && transfer.to.map_or(n == transfer.from, |to| to != n)
        {
            self.unjustified(n, "L12", "the server is established as leader", &transfer.to_string());
        }
    }

    /// Checks that no command's effect is overdue.
    pub(super) fn check_commands(&mut self) {
        let Some(overdue) = self.now.checked_sub(self.planned_change_time()) else { return };
        if let Some(transfer) = self.commands.transfer.take_if(|transfer| transfer.at < overdue) {
            self.unjustified(transfer.from, "L12", "no new leader is established yet", &transfer.to_string());
        }
        if let Some((n, at)) = self.commands.shutdown.take_if(|(_, at)| *at < overdue) {
            let rule = format!("it was healthy when it was told to shut down at {} ms", at / 1000);
            self.unjustified(n, "L12", "the server is still running", &rule);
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
