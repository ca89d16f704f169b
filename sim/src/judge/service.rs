//! Judges a service run from its clients' side: L11, C13, and C6 for clients of any server. It also checks
//! the effects of commands (L12), and that there is no warning or wrong file (L13).
//!
//! Such a run has at most one fault, so the simulator knows in advance from when each server must be *steady*. A steady
//! server serves without a break, answers promptly, keeps its connections and sessions, and has nothing to warn of.

mod closes;
mod commands;

use std::collections::BTreeSet;

use quorate_core::event::{Event, Input};
use quorate_core::ids::SessionId;

use super::failover::is_planned;
use super::reports::check_stored_data;
use super::{Findings, Judge};
use crate::base::names::server;
use crate::base::time::{Micros, NEVER};
use crate::check::observe::{RunKind, WARNING_OPS};
use crate::check::trigger::Exception;
use crate::spec::latency::round_trip;
use crate::spec::setup;
use crate::spec::{FaultKind, FaultSpec, RunSpec};
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::network::ConnId;
use commands::Commands;

/// The time in µs within which all servers have been started and have connected to each other.
const BOOT_US: Micros = 100_000;
/// The ticks and the round trips of an election and a synchronisation.
const RECOVERY_TICKS: u64 = 3;
const RECOVERY_ROUND_TRIPS: u64 = 10;
/// The ticks that a client's ping takes to reach the leader through an observer and its master.
const RELAY_TICKS: i64 = 3;
/// The time in µs for which a server may put off a reply, to let other work go first.
const YIELD_US: Micros = 10_000;

/// The time in µs after which a service manager has restarted a server that exited.
const RESTART_US: Micros = 500_000;

/// The bounds of a service run, and what is awaited in it.
#[derive(Debug)]
pub(super) struct Service {
    next_review: Micros,
    round_trip: Micros,
    /// The time for a restart, an election and a synchronisation.
    recovery: Micros,
    /// The time for an answer, from when its request is next in line.
    answer: Micros,
    /// Whether nothing that clients do is a reason for a warning.
    is_quiet: bool,
    /// For each server, the time from which it must be steady.
    steady_from: Vec<Micros>,
    /// For each client, its connection and the time since which it has been attentive there.
    attentive: Vec<Option<(ConnId, Micros)>>,
    commands: Commands,
    /// The servers that were told to shed connections.
    shedding: BTreeSet<usize>,
}

impl Judge for Service {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Time if world.now >= self.next_review => self.review(world, findings),
            Moment::Fault(fault) => self.observe_fault(world, fault),
            Moment::Event(n, event) => self.check_event(world, n, event, findings),
            Moment::Close(n, link, why) => {
                self.check_disconnect(world, n, link, why, findings);
                self.check_transfer(world, n, link, why, findings);
            }
            Moment::Input(n, Input::Admin(command)) => self.expect_effect(world, n, command),
            Moment::Commanded(n, command) => self.expect_snapshot(world, n, command),
            Moment::Polled(_) => self.check_snapshot(world, findings),
            Moment::Inspected(n) if self.steady_since(world, n).is_some() => check_stored_data(world, n, findings),
            Moment::LostPower { .. } => self.commands.planned_at = None,
            Moment::Started(n) => _ = self.commands.got_snapshot.remove(&n),
            Moment::Stopped(n) => self.commands.observe_stop(n),
            _ => {}
        }
    }
}

impl Service {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        if spec.kind() != RunKind::Service {
            return None;
        }
        let (tick, round_trip) = (spec.timing.tick_ms.unsigned_abs() * 1000, round_trip(spec));
        let start = round_trip.saturating_mul(RECOVERY_ROUND_TRIPS).saturating_add(RECOVERY_TICKS * tick);
        // After a fault, an attempt to connect may have to time out.
        let recovery = start.saturating_add(2 * tick);
        let answer = round_trip.saturating_mul(2).saturating_add(YIELD_US);
        Some(Self {
            next_review: 0,
            round_trip,
            recovery,
            answer,
            is_quiet: !may_cause_warnings(spec),
            steady_from: vec![BOOT_US + start; spec.servers()],
            attentive: vec![None; spec.topology.clients as usize],
            commands: Commands::default(),
            shedding: BTreeSet::new(),
        })
    }

    /// Returns the time from which server `n` must be steady, if that time has come.
    fn steady_since(&self, world: &World<'_>, n: usize) -> Option<Micros> {
        Some(self.steady_from[n]).filter(|since| *since <= world.now)
    }

    /// Returns how long a transfer or a shutdown may take.
    fn planned_change_time(&self, world: &World<'_>) -> Micros {
        // A server that stops first waits for the requests of its clients.
        let draining = Micros::from(world.spec.limits.failover_hold_ms > 0);
        world.ticks(2) + (2 + draining) * self.round_trip
    }

    /// Records a fault that was just injected.
    fn observe_fault(&mut self, world: &World<'_>, fault: &FaultSpec) {
        if !is_planned(fault.kind) {
            self.commands.planned_at = None;
        }
        self.commands.was_calm = (0..world.nodes.len()).all(|n| self.steady_since(world, n).is_some());
        self.expect_consequences(world, fault);
    }

    /// Works out from when each server must be steady after the run's fault.
    fn expect_consequences(&mut self, world: &World<'_>, fault: &FaultSpec) {
        use FaultKind as K;
        let (now, healed_at) = (world.now, world.ticks(world.spec.timing.fault_ticks));
        let released_at = fault.hold_ms.map_or(healed_at, |ms| healed_at.min(now + ms.unsigned_abs() * 1000));
        // A silent server is given up after syncLimit, counted from the last of the pings in one tick.
        let timeout = world.ticks(world.spec.timing.sync_limit + 1);
        // Fast detection waits for at most three timeouts, and the pre-vote takes part of a fourth.
        let timeout = setup::leader_timeout_ms(world.spec).map_or(timeout, |ms| timeout.min(4000 * ms.unsigned_abs()));
        let planned = now + self.planned_change_time(world);
        let restarted_at = planned + RESTART_US;
        // When the other servers go on without the target, and when it is back.
        let (noticed_at, back_at) = match fault.kind {
            K::HandOver | K::TransferLeader => (now, now),
            K::RestartIfRunning | K::Restart => (now, restarted_at),
            K::Shutdown => (now, restarted_at.max(released_at)),
            K::Kill => (now, released_at),
            K::PowerCut | K::Pause => (now + timeout, released_at),
            _ => (released_at, released_at),
        };
        let target = fault.node.as_deref().and_then(server);
        let has_quorum = world.voters.is_quorum(|n| Some(n) != target);
        let keeps_leader = !matches!(fault.kind, K::HandOver | K::TransferLeader)
            && self.commands.was_calm
            && world.established_leader().is_some_and(|leader| Some(leader) != target);
        for n in 0..world.nodes.len() {
            // Any follower can be the master of an observer.
            let may_depend = !has_quorum || (world.spec.topology.observer_masters && !world.spec.is_voter(n));
            let is_hit = Some(n) == target || may_depend;
            if is_hit || !keeps_leader {
                // A target that returns during the election takes part in it.
                let waits = is_hit || back_at < noticed_at + self.recovery;
                let free_at = if waits { back_at.max(noticed_at) } else { noticed_at };
                self.steady_from[n] = self.steady_from[n].max(free_at + self.recovery);
            }
        }
    }

    /// Checks that every steady server serves, and that no answer or effect of a command is overdue.
    fn review(&mut self, world: &World<'_>, findings: &mut Findings) {
        self.next_review = world.now + self.answer / 4;
        self.check_commands(world, findings);
        if let Some(n) = (0..world.nodes.len()).find(|n| self.steady_since(world, *n).is_some() && !world.serves(*n)) {
            self.not_steady(n, "L11", "the server does not serve", findings);
        }
        (0..world.clients.len()).for_each(|c| self.review_client(world, c, findings));
    }

    fn not_steady(&self, n: usize, invariant: &'static str, happened: &str, findings: &mut Findings) {
        let rule = format!("no fault has affected it or its quorum since {} ms", self.steady_from[n] / 1000);
        findings.unjustified(n, invariant, happened, &rule);
    }

    /// Returns the server of a client if that is steady, and since when.
    fn steady_connection(&self, world: &World<'_>, c: usize) -> Option<(usize, Micros)> {
        let end = world.net.peek(world.clients[c].conn?)?.ends[1];
        let n = end.host as usize;
        self.steady_since(world, n).filter(|_| end.alive).map(|since| (n, since))
    }

    fn review_client(&mut self, world: &World<'_>, c: usize, findings: &mut Findings) {
        let (client, now) = (&world.clients[c], world.now);
        let before = self.attentive[c];
        let since = |id| (id, before.filter(|(known, _)| *known == id).map_or(now, |(_, since)| since));
        self.attentive[c] = client.conn.filter(|_| client.is_attentive()).map(since);
        let Some((what, asked_at)) = client.awaited() else { return };
        let Some((n, steady_since)) = self.steady_connection(world, c) else { return };
        let (waited, bound) = (now - asked_at.max(steady_since), self.answer);
        if waited > bound {
            let happened = format!("client {} has waited {} ms for the answer to {what}", c + 1, waited / 1000);
            let rule = format!("the server and a quorum are healthy, and should answer in {} ms", bound / 1000);
            findings.unjustified(n, "L11", &happened, &rule);
        }
    }

    /// Returns how long a client has been attentive on its connection to a steady server.
    fn attentive_for(&self, world: &World<'_>, c: usize) -> Micros {
        let Some((_, steady_since)) = self.steady_connection(world, c) else { return 0 };
        self.attentive_since(world, c).map_or(0, |since| world.now - since.max(steady_since))
    }

    /// Returns since when a client has been attentive on its connection, if it is.
    fn attentive_since(&self, world: &World<'_>, c: usize) -> Option<Micros> {
        let client = &world.clients[c];
        let attentive = self.attentive[c].filter(|(id, _)| client.conn == Some(*id) && client.is_attentive());
        attentive.map(|(_, since)| since)
    }

    /// Checks that leader `n` does not expire a session whose client's pings must have reached it.
    fn check_steady_expiry(&self, world: &World<'_>, n: usize, session: SessionId, findings: &mut Findings) {
        let Some(c) = world.clients.iter().position(|client| client.session() == session) else { return };
        let (length, client) = (self.attentive_for(world, c), &world.clients[c]);
        let known_after = client.ping_interval() + world.ticks(RELAY_TICKS) + self.round_trip;
        if length > known_after && !findings.exceptions.allow(Exception::UnsettledSession, client.may_have_moved()) {
            let rule = format!("client {} has been active on a healthy server for {} ms", c + 1, length / 1000);
            findings.unjustified(n, "C6", &format!("session {session} expires"), &rule);
        }
    }

    /// Checks an event of server `n` in a service run.
    fn check_event(&mut self, world: &World<'_>, n: usize, event: &Event, findings: &mut Findings) {
        let is_steady = self.steady_since(world, n).is_some();
        match event {
            // The leader steps down at the next write, whenever that is.
            Event::Proposed { zxid, .. }
                if findings
                    .exceptions
                    .allow(Exception::PlannedElection, zxid.counter() == world.leadership.epoch_len) =>
            {
                self.steady_from.fill(NEVER);
                self.commands = Commands::default();
            }
            Event::SessionExpired { session, .. } => self.check_steady_expiry(world, n, *session, findings),
            Event::RoleChanged { role, .. } if is_steady => {
                self.not_steady(n, "L11", &format!("the server stops serving and is {}", role.name()), findings);
            }
            Event::Warning(text) | Event::Error(text) if is_steady && self.is_quiet => {
                self.not_steady(n, "L13", &format!("the server warns that {text}"), findings);
            }
            _ => {}
        }
        self.check_leader_change(n, event, findings);
    }
}

/// Returns whether clients may exceed a quota or a limit. Listed operations can do anything.
fn may_cause_warnings(spec: &RunSpec) -> bool {
    let mix = crate::spec::workload::mix(spec);
    WARNING_OPS.iter().any(|op| mix.get(*op).is_some_and(|weight| *weight > 0))
        || !spec.limits.memory_budget.is_empty()
        || !spec.workload.explicit.is_empty()
}
