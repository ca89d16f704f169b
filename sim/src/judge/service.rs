//! Judges a service run from its clients' side: L11, C13, and C6 for clients of any server.
//!
//! Such a run has at most one fault, so the simulator knows in advance from when each server must be *steady*. A steady
//! server serves without a break, answers promptly, keeps its connections and sessions, and has nothing to warn of.

use quorate_core::error::CloseReason;
use quorate_core::event::{Event, Role};
use quorate_core::ids::{LinkId, SessionId};

use super::World;
use crate::base::names::server;
use crate::base::time::{Micros, NEVER};
use crate::check::observe::{RunKind, WARNING_OPS};
use crate::check::trigger::Exception;
use crate::spec::latency::round_trip;
use crate::spec::setup;
use crate::spec::{FaultKind, FaultSpec, RunSettings, RunSpec};
use crate::world::network::ConnId;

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

/// The bounds of a service run.
#[derive(Debug)]
pub(super) struct Service {
    /// The time of the next review, or [`NEVER`] in a run of another kind.
    pub(super) next_review: Micros,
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
}

impl Service {
    pub(super) fn new(spec: &RunSpec, settings: &RunSettings) -> Self {
        let (tick, round_trip) = (spec.timing.tick_ms.unsigned_abs() * 1000, round_trip(spec));
        let is_service = spec.kind_with(settings) == RunKind::Service;
        let start = round_trip.saturating_mul(RECOVERY_ROUND_TRIPS).saturating_add(RECOVERY_TICKS * tick);
        let (recovery, answer) = if settings.generation.has_wide_service_bounds {
            let turns = round_trip.saturating_mul(spec.topology.clients.into());
            (start.saturating_add(20 * tick), turns.saturating_add(tick))
        } else {
            // After a fault, an attempt to connect may have to time out.
            (start.saturating_add(2 * tick), round_trip.saturating_mul(2).saturating_add(YIELD_US))
        };
        Self {
            next_review: if is_service { 0 } else { NEVER },
            round_trip,
            recovery,
            answer,
            is_quiet: settings.generation.forbids_warnings && !may_cause_warnings(spec),
            steady_from: vec![if is_service { BOOT_US + start } else { NEVER }; spec.servers()],
            attentive: vec![None; spec.topology.clients as usize],
        }
    }

    pub(super) const fn is_checked(&self) -> bool {
        self.next_review != NEVER
    }
}

/// Returns whether clients may exceed a quota or a limit. Listed operations can do anything.
fn may_cause_warnings(spec: &RunSpec) -> bool {
    let mix = crate::spec::workload::mix(spec);
    WARNING_OPS.iter().any(|op| mix.get(*op).is_some_and(|weight| *weight > 0))
        || !spec.limits.memory_budget.is_empty()
        || !spec.workload.explicit.is_empty()
}

impl World<'_> {
    pub(super) fn serves(&self, n: usize) -> bool {
        self.nodes[n].server().is_some_and(|peer| peer.serving() && peer.role() != Role::ReadOnly)
    }

    /// Returns the time from which server `n` must be steady, if that time has come.
    pub(super) fn steady_since(&self, n: usize) -> Option<Micros> {
        Some(self.service.steady_from[n]).filter(|since| *since <= self.now)
    }

    /// Returns how long a transfer or a shutdown may take.
    pub(super) fn planned_change_time(&self) -> Micros {
        // A server that stops first waits for the requests of its clients.
        let draining = Micros::from(self.spec.limits.failover_hold_ms > 0);
        self.ticks(2) + (2 + draining) * self.service.round_trip
    }

    /// Records a fault that was just injected.
    pub(super) fn observe_fault(&mut self, fault: &FaultSpec) {
        use FaultKind as K;
        if !matches!(fault.kind, K::HandOver | K::TransferLeader | K::Stop | K::Shutdown | K::Restart) {
            self.failover.disturb();
        }
        if self.service.is_checked() {
            self.commands.was_calm = (0..self.nodes.len()).all(|n| self.steady_since(n).is_some());
            self.expect_consequences(fault);
        }
    }

    /// Works out from when each server must be steady after the run's fault.
    fn expect_consequences(&mut self, fault: &FaultSpec) {
        use FaultKind as K;
        let (now, healed_at) = (self.now, self.ticks(self.spec.timing.fault_ticks));
        let released_at = fault.hold_ms.map_or(healed_at, |ms| healed_at.min(now + ms.unsigned_abs() * 1000));
        // A silent server is given up after syncLimit, counted from the last of the pings in one tick.
        let timeout = self.ticks(self.spec.timing.sync_limit + 1);
        // Fast detection waits for at most three timeouts, and the pre-vote takes part of a fourth.
        let timeout = setup::leader_timeout_ms(self.spec, &self.settings)
            .map_or(timeout, |ms| timeout.min(4000 * ms.unsigned_abs()));
        let planned = now + self.planned_change_time();
        let restarted_at = planned + RESTART_US;
        // When the other servers go on without the target, and when it is back.
        let (noticed_at, back_at) = match fault.kind {
            K::HandOver | K::TransferLeader => (now, now),
            K::Stop | K::Restart => (now, restarted_at),
            K::Shutdown => (now, restarted_at.max(released_at)),
            K::Kill => (now, released_at),
            K::PowerCut | K::Pause => (now + timeout, released_at),
            _ => (released_at, released_at),
        };
        let target = fault.node.as_deref().and_then(server);
        let has_quorum = self.operator.voters().is_quorum(|n| Some(n) != target);
        let keeps_leader = !matches!(fault.kind, K::HandOver | K::TransferLeader)
            && self.commands.was_calm
            && self.established_leader().is_some_and(|leader| Some(leader) != target);
        for n in 0..self.nodes.len() {
            // Any follower can be the master of an observer.
            let may_depend = !has_quorum || (self.spec.topology.observer_masters && !self.spec.is_voter(n));
            let is_hit = Some(n) == target || may_depend;
            if is_hit || !keeps_leader {
                // A target that returns during the election takes part in it.
                let waits = is_hit || back_at < noticed_at + self.service.recovery;
                let free_at = if waits { back_at.max(noticed_at) } else { noticed_at };
                self.service.steady_from[n] = self.service.steady_from[n].max(free_at + self.service.recovery);
            }
        }
    }

    /// Checks that every steady server serves, and that no answer or effect of a command is overdue.
    pub(super) fn review_service(&mut self) {
        self.service.next_review = self.now + self.service.answer / 4;
        self.check_commands();
        if let Some(n) = (0..self.nodes.len()).find(|n| self.steady_since(*n).is_some() && !self.serves(*n)) {
            self.not_steady(n, "L11", "the server does not serve");
        }
        (0..self.clients.len()).for_each(|c| self.review_client(c));
    }

    fn not_steady(&mut self, n: usize, invariant: &'static str, happened: &str) {
        let rule = format!("no fault has affected it or its quorum since {} ms", self.service.steady_from[n] / 1000);
        self.unjustified(n, invariant, happened, &rule);
    }

    /// Returns the server of a client if that is steady, and since when.
    fn steady_connection(&mut self, c: usize) -> Option<(usize, Micros)> {
        let end = self.net.get(self.clients[c].conn?)?.ends[1];
        let n = end.host as usize;
        self.steady_since(n).filter(|_| end.alive).map(|since| (n, since))
    }

    fn review_client(&mut self, c: usize) {
        let (client, now) = (&self.clients[c], self.now);
        let before = self.service.attentive[c];
        let since = |id| (id, before.filter(|(known, _)| *known == id).map_or(now, |(_, since)| since));
        self.service.attentive[c] = client.conn.filter(|_| client.is_attentive()).map(since);
        let Some((what, asked_at)) = client.awaited() else { return };
        let Some((n, steady_since)) = self.steady_connection(c) else { return };
        let (waited, bound) = (now - asked_at.max(steady_since), self.service.answer);
        if waited > bound {
            let happened = format!("client {} has waited {} ms for the answer to {what}", c + 1, waited / 1000);
            let rule = format!("the server and a quorum are healthy, and should answer in {} ms", bound / 1000);
            self.unjustified(n, "L11", &happened, &rule);
        }
    }

    /// Returns how long a client has been attentive on its connection to a steady server.
    fn attentive_for(&mut self, c: usize) -> Micros {
        let Some((_, steady_since)) = self.steady_connection(c) else { return 0 };
        self.attentive_since(c).map_or(0, |since| self.now - since.max(steady_since))
    }

    /// Returns since when a client has been attentive on its connection, if it is.
    pub(super) fn attentive_since(&self, c: usize) -> Option<Micros> {
        let client = &self.clients[c];
        let attentive = self.service.attentive[c].filter(|(id, _)| client.conn == Some(*id) && client.is_attentive());
        attentive.map(|(_, since)| since)
    }

    /// Checks that leader `n` does not expire a session whose client's pings must have reached it.
    fn check_steady_expiry(&mut self, n: usize, session: SessionId) {
        let Some(c) = self.clients.iter().position(|client| client.session() == session) else { return };
        let (length, client) = (self.attentive_for(c), &self.clients[c]);
        let known_after = client.ping_interval() + self.ticks(RELAY_TICKS) + self.service.round_trip;
        if length > known_after && !self.exceptions.allow(Exception::UnsettledSession, client.may_have_moved()) {
            let rule = format!("client {} has been active on a healthy server for {} ms", c + 1, length / 1000);
            self.unjustified(n, "C6", &format!("session {session} expires"), &rule);
        }
    }

    /// Checks an event of server `n` in a service run.
    pub(super) fn observe_service(&mut self, n: usize, event: &Event) {
        let is_steady = self.steady_since(n).is_some();
        match event {
            // The leader steps down at the next write, whenever that is.
            Event::Proposed { zxid, .. }
                if self.exceptions.allow(Exception::PlannedElection, zxid.counter() == self.leadership.epoch_len) =>
            {
                self.service.steady_from.fill(NEVER);
                self.commands = Default::default();
                self.failover.planned_at = Default::default();
            }
            Event::SessionExpired { session, .. } => self.check_steady_expiry(n, *session),
            Event::RoleChanged { role, .. } if is_steady => {
                self.not_steady(n, "L11", &format!("the server stops serving and is {}", role.name()));
            }
            Event::Warning(text) | Event::Error(text) if is_steady && self.service.is_quiet => {
                self.not_steady(n, "L13", &format!("the server warns that {text}"));
            }
            _ => {}
        }
    }

    /// Checks that something in the run explains why a steady server closes a link.
    pub(super) fn check_disconnect(&mut self, n: usize, link: LinkId, why: &CloseReason) {
        let Some((id, _)) = self.steady_since(n).and_then(|_| self.nodes[n].find(link)) else { return };
        let Some(c) = self.clients.iter().position(|client| client.conn == Some(id)) else { return };
        if self.steady_connection(c).is_some() && !self.explains_disconnect(n, c, why) {
            let happened = format!("the server closes the connection of client {} ({why})", c + 1);
            self.unjustified(n, "C13", &happened, "the server and a quorum are healthy, and the client gave no cause");
        }
    }

    pub(super) fn explains_disconnect(&mut self, n: usize, c: usize, why: &CloseReason) -> bool {
        // A client that wakes up pings at once.
        let may_be_idle = self.attentive_for(c) <= self.ticks(1) + self.service.round_trip;
        let client = &self.clients[c];
        let Some(peer) = self.nodes[n].server() else { return true };
        let only_leads = peer.role() == Role::Leading && !peer.config().features.leader_serves;
        client.has_provoked_close()
            || (self.spec.topology.local_sessions && may_be_idle)
            || (*why == CloseReason::Done && self.monitoring.has_shed(n))
            || self.expired.contains(&client.session())
            || (!client.is_attached() && (only_leads || peer.applied_zxid() < client.last_seen()))
            || match why {
                // L6 and L10 check these.
                CloseReason::Limit { .. } => true,
                CloseReason::Timeout(_) => may_be_idle,
                CloseReason::Replaced | CloseReason::Refused(_) => {
                    self.exceptions.allow(Exception::UnsettledSession, client.may_have_moved())
                }
                _ => false,
            }
    }
}
