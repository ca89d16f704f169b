//! Judges the ensemble from its clients' side throughout a run: L11, C13, and C6 for clients of any server.
//!
//! While the healthy servers are a quorum, each of them must soon serve. Once a quorum of them serves, service is
//! *steady*: no healthy server stops serving, and a healthy client of such a server gets prompt answers and keeps its
//! connection and its session. A review runs twice per tick and costs O(hosts).

use quorate_core::error::CloseReason;
use quorate_core::event::{DiskOp, Event, Role};
use quorate_core::ids::{Epoch, LinkId, SessionId};

use super::World;
use super::scaling::Scaling;
use crate::client::Client;
use crate::latency::{is_service_judged, round_trip};
use crate::network::ConnId;
use crate::node::Node;
use crate::quorum::Quorum;
use crate::spec::{FaultKind, FaultSpec, Limits, RunSpec};
use crate::time::{Micros, NEVER};

/// The ticks in which a healthy server must serve when every other server is healthy or down.
const RECOVERY_TICKS: i64 = 20;
/// The round trips of an election and a synchronisation.
pub(super) const RECOVERY_ROUND_TRIPS: u64 = 10;
/// The ticks that a client's ping takes to reach the leader through an observer and its master.
const RELAY_TICKS: i64 = 3;

/// What the simulator knows about the conditions under which the ensemble serves.
#[derive(Debug)]
pub(super) struct Service {
    /// The time of the next review, or [`NEVER`] if the run does not have these checks.
    pub(super) next_review: Micros,
    /// Whether the network and the disks are fast enough for deadlines to apply.
    pub(super) is_judged: bool,
    pub(super) round_trip: Micros,
    /// For each host, the last time that a fault affected it.
    pub(super) troubled_at: Vec<Micros>,
    /// The time from which the healthy servers are a quorum that no troubled server leads.
    quorum_from: Micros,
    /// The last time that a troubled server was running, and so able to take part in elections.
    disturbed_at: Micros,
    /// The time from which service is steady.
    steady_from: Micros,
    /// For each server, the last time that it was seen serving or using its disk, and the last time that it did not
    /// serve.
    served_at: Vec<Micros>,
    unserved_at: Vec<Micros>,
    /// For each client, its connection and the time since which it has been attentive there.
    attentive: Vec<Option<(ConnId, Micros)>>,
    /// The configurations that were proposed since the last one became active.
    proposed: Vec<Quorum>,
    /// The lowest epoch whose leader has no reason to step down. A leader does so when it meets a server that has
    /// accepted a later epoch, and at the first write after its zxids are used up.
    lasting_epoch: Epoch,
}

impl Service {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let (servers, clients) = (spec.servers(), spec.topology.clients as usize);
        Self {
            next_review: if spec.checks.service { 0 } else { NEVER },
            is_judged: is_service_judged(spec),
            round_trip: round_trip(spec),
            troubled_at: vec![0; servers + clients],
            quorum_from: 0,
            disturbed_at: 0,
            steady_from: 0,
            served_at: vec![0; servers],
            unserved_at: vec![0; servers],
            attentive: vec![None; clients],
            proposed: Vec::new(),
            lasting_epoch: 0,
        }
    }
}

impl World<'_> {
    pub(super) fn serves(&self, n: usize) -> bool {
        self.nodes[n].server().is_some_and(|peer| peer.serving() && peer.role() != Role::ReadOnly)
    }

    /// Returns whether a leader or an observer master is reading its disk for a learner, which may take long.
    pub(super) fn is_history_being_read(&self) -> bool {
        let may_feed = |node: &&Node| node.server().is_some_and(|peer| peer.serving() || peer.role() == Role::Leading);
        let mut ops = self.nodes.iter().filter(may_feed).flat_map(|node| &node.lanes).flat_map(|lane| &lane.ops);
        ops.any(|(_, op)| matches!(op, DiskOp::ReadRange(..)))
    }

    fn are_quorum(&self, includes: impl Fn(usize) -> bool) -> bool {
        let includes = |n: usize| n < self.nodes.len() && includes(n);
        std::iter::once(self.operator.voters()).chain(&self.service.proposed).all(|quorum| quorum.is_quorum(includes))
    }

    /// Returns the time from which server `n` must serve steadily, if that time has come.
    pub(super) fn steady_since(&self, n: usize) -> Option<Micros> {
        let service = &self.service;
        let serving_from = service.unserved_at[n] + self.ticks(1);
        let since = service.steady_from.max(self.healthy_from(n)).max(serving_from);
        (since <= self.now && self.service.is_judged).then_some(since)
    }

    /// Allows servers to change their roles for the given time.
    pub(super) fn interrupt_service(&mut self, length: Micros) {
        self.service.steady_from = self.service.steady_from.max(self.now + length);
    }

    /// Returns how long a planned change of the leader or of the configuration may keep servers from serving.
    pub(super) fn planned_change_time(&self) -> Micros {
        // A server that stops first waits for the requests of its clients.
        let draining = Micros::from(self.spec.limits.failover_hold_ms > 0);
        self.ticks(2) + (2 + draining) * self.service.round_trip
    }

    /// Updates what is known about the hosts, and checks the deadlines.
    pub(super) fn review_service(&mut self) {
        self.service.next_review = self.now + self.ticks(1) / 2;
        self.review_health();
        self.review_conditions();
        self.check_commands();
        for n in 0..self.nodes.len() {
            self.review_active_configuration(n);
            self.review_doubt(n);
            self.check_recovery(n);
        }
        (0..self.clients.len()).for_each(|c| self.review_client(c));
    }

    fn review_conditions(&mut self) {
        let (now, servers) = (self.now, 0..self.nodes.len());
        let troubled = || servers.clone().filter(|n| !self.is_healthy(*n)).filter_map(|n| self.nodes[n].server());
        let is_disturbed = troubled().next().is_some();
        let leader = self.established_leader().and_then(|n| self.nodes[n].server());
        let healthy: Vec<usize> = servers.clone().filter(|n| self.is_healthy(*n)).collect();
        // As for L1, too few of the healthy servers may be able to trust their disks.
        let has_quorum = self.are_quorum(|n| self.is_healthy(n))
            && !self.scaling.as_ref().is_some_and(Scaling::is_changing)
            && troubled().all(|peer| peer.role() != Role::Leading)
            && (leader.is_some() || self.monitor.check().excuse(&healthy).is_none());
        // A reconfiguration may count on an observer, which cannot acknowledge it without an election.
        let is_change_at_risk = !self.service.proposed.is_empty() && healthy.len() < self.nodes.len();
        let is_steady = leader.is_some_and(|peer| peer.epoch() >= self.service.lasting_epoch)
            && !is_change_at_risk
            && self.are_quorum(|n| self.is_healthy(n) && self.serves(n));
        // An observer depends on its master, which can be any follower.
        let lacks_master = self.spec.topology.observer_masters && healthy.len() < self.nodes.len();
        for n in servers {
            let is_observer = self.operator.voters().group_and_weight(n).is_none();
            // A synchronisation may take long in small chunks. L2 catches one that never ends.
            let is_learner =
                self.nodes[n].server().is_some_and(|peer| matches!(peer.role(), Role::Following | Role::Observing));
            let is_busy = self.nodes[n].lanes.iter().any(|lane| !lane.ops.is_empty());
            if self.serves(n) || is_busy || (is_learner && self.is_history_being_read()) || self.cannot_see_quorum(n) {
                self.service.served_at[n] = now;
            }
            let has_old_leader = self.nodes[n].server().is_some_and(|peer| peer.epoch() < self.service.lasting_epoch);
            if !self.serves(n) || has_old_leader || (lacks_master && is_observer) {
                self.service.unserved_at[n] = now;
            }
        }
        if is_disturbed {
            self.service.disturbed_at = now;
        }
        let (detected, next_tick) = (now + self.detection_time(), now + self.ticks(1));
        let service = &mut self.service;
        if !has_quorum {
            (service.quorum_from, service.steady_from) = (next_tick, service.steady_from.max(detected));
        } else if !is_steady {
            service.steady_from = service.steady_from.max(next_tick);
        }
    }

    /// Returns whether a quorum serves, but only with servers that a partition hides from server `n`. As in ZooKeeper,
    /// a server joins an established leader only after it has heard from a quorum that follows it.
    fn cannot_see_quorum(&self, n: usize) -> bool {
        let is_hidden =
            |m: usize| self.net.blocks.iter().any(|rule| (rule.from[m] && rule.to[n]) || (rule.from[n] && rule.to[m]));
        !self.faults.over
            && self.are_quorum(|m| self.serves(m))
            && !self.are_quorum(|m| self.serves(m) && !is_hidden(m))
    }

    /// Checks that a healthy server joins a healthy quorum in time.
    fn check_recovery(&mut self, n: usize) {
        let service = &self.service;
        let since = service.quorum_from.max(self.healthy_from(n)).max(service.served_at[n]);
        let since = since.max(self.leadership.disrupted_at);
        // A troubled server can win elections that it cannot use. The deadline of L2 allows for that.
        let ticks = if service.disturbed_at >= since { self.deadlines()[1] } else { RECOVERY_TICKS };
        let bound = self.ticks(ticks) + RECOVERY_ROUND_TRIPS * service.round_trip;
        if self.service.is_judged && self.now > since.saturating_add(bound) {
            let happened = format!("the server has not served for {} ms", (self.now - since) / 1000);
            self.unjustified(n, "L11", &happened, "it and a quorum have been healthy for all of that time");
        }
    }

    /// Returns the server of a healthy client, and the time since which both have had steady conditions.
    fn steady_connection(&mut self, c: usize) -> Option<(usize, Micros)> {
        let end = self.net.get(self.clients[c].conn?)?.ends[1];
        let n = end.host as usize;
        let since = self.steady_since(n).filter(|_| end.alive)?.max(self.healthy_from(self.nodes.len() + c));
        (since <= self.now).then_some((n, since))
    }

    /// Returns the longest time that a request may take, or `None` if the servers may delay it on purpose.
    fn answer_time(&self) -> Option<Micros> {
        let (limits, default) = (&self.spec.limits, Limits::default());
        // Under these limits, a request waits for those of all other clients.
        let is_throttled = limits.requests > 0 || limits.outstanding < default.outstanding;
        let ahead = if is_throttled {
            self.clients.iter().map(Client::pipeline).sum()
        } else if limits.learner_queue < default.learner_queue {
            // A small queue also limits the bytes in flight, and the connections then take turns.
            self.clients.len() as u64
        } else {
            1
        };
        (limits.rate_limits.is_empty() && limits.total_output == 0)
            .then(|| self.ticks(1) + ahead * self.service.round_trip)
    }

    fn review_client(&mut self, c: usize) {
        let (client, now) = (&self.clients[c], self.now);
        let before = self.service.attentive[c];
        let since = |id| (id, before.filter(|(known, _)| *known == id).map_or(now, |(_, since)| since));
        self.service.attentive[c] = client.conn.filter(|_| client.is_attentive()).map(since);
        let Some(((what, asked_at), bound)) = client.awaited().zip(self.answer_time()) else { return };
        let Some((n, steady_since)) = self.steady_connection(c) else { return };
        let waited = now - asked_at.max(steady_since);
        if waited > bound {
            let happened = format!("client {} has waited {} ms for the answer to {what}", c + 1, waited / 1000);
            let rule = format!("the server and a quorum are healthy, and should answer in {} ms", bound / 1000);
            self.unjustified(n, "L11", &happened, &rule);
        }
    }

    /// Returns how long a client has been attentive on its connection under steady conditions.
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
        if length > known_after && !client.may_have_moved() {
            let rule = format!("client {} has been active on a healthy server for {} ms", c + 1, length / 1000);
            self.unjustified(n, "C6", &format!("session {session} expires"), &rule);
        }
    }

    /// Follows the events of server `n`, and checks that it neither leaves its role nor expires a session without cause.
    pub(super) fn observe_service(&mut self, n: usize, event: &Event) {
        match event {
            Event::EpochAccepted(epoch) | Event::Recovered { accepted_epoch: epoch, .. }
                if *epoch > self.service.lasting_epoch =>
            {
                self.service.lasting_epoch = *epoch;
                self.interrupt_service(self.ticks(1));
            }
            Event::MembersProposed(text) => {
                self.service.proposed.push(Quorum::of_members(&String::from_utf8_lossy(text)));
                self.interrupt_service(self.planned_change_time());
            }
            Event::MembersInForce { .. } if self.leadership.disrupted_at == self.now => {
                self.service.proposed.clear();
                self.interrupt_service(self.planned_change_time());
            }
            Event::Proposed { zxid, .. } if zxid.counter() == self.leadership.epoch_len => {
                self.service.lasting_epoch = self.service.lasting_epoch.max(zxid.epoch() + 1);
                self.interrupt_service(self.planned_change_time());
            }
            // Only a scenario gives a server a tree that differs; any other mismatch violates D1.
            Event::DigestMismatch { .. } => {
                self.mark_troubled(n);
                self.interrupt_service(self.detection_time());
            }
            Event::RoleChanged { role, .. } => {
                if let Some(since) = self.steady_since(n) {
                    let rule = format!("it and a quorum have been healthy and serving since {} ms", since / 1000);
                    self.unjustified(n, "L11", &format!("the server stops serving and is {}", role.name()), &rule);
                }
                self.service.unserved_at[n] = self.now;
            }
            Event::SessionExpired { session, .. } => self.check_steady_expiry(n, *session),
            _ => {}
        }
    }

    /// Records a fault that was just injected.
    pub(super) fn observe_fault(&mut self, fault: &FaultSpec) {
        use FaultKind as K;
        let is_command = matches!(fault.kind, K::HandOver | K::TransferLeader | K::Stop | K::Shutdown | K::Restart);
        if !is_command {
            self.failover.disturb();
        }
        if self.spec.checks.service && !is_command {
            self.mark_targets(fault);
            self.forget_commands();
            self.review_conditions();
        }
    }

    /// Records that the servers outside the healed quorum were just cut off.
    pub(super) fn observe_healing(&mut self) {
        if self.spec.checks.service {
            self.forget_commands();
            self.review_health();
            self.review_conditions();
        }
    }

    /// Records that the process of server `n` is about to end.
    pub(super) fn observe_stop(&mut self, n: usize) {
        self.mark_troubled(n);
        // The other servers may have counted on it, and the next review would be too late to say so.
        if self.spec.checks.service {
            self.review_conditions();
        }
    }

    /// Checks that something in the run explains why server `n` closes a link.
    pub(super) fn check_disconnect(&mut self, n: usize, link: LinkId, why: &CloseReason) {
        let Some((id, _)) = self.nodes[n].find(link).filter(|_| self.spec.checks.service) else { return };
        let Some(c) = self.clients.iter().position(|client| client.conn == Some(id)) else { return };
        if self.steady_connection(c).is_some() && !self.explains_disconnect(n, c, why) {
            let happened = format!("the server closes the connection of client {} ({why})", c + 1);
            self.unjustified(n, "C13", &happened, "the server and a quorum are healthy, and the client gave no cause");
        }
    }

    pub(super) fn explains_disconnect(&mut self, n: usize, c: usize, why: &CloseReason) -> bool {
        // A client that wakes up pings at once.
        let may_be_idle = self.attentive_for(c) <= self.ticks(1) + self.service.round_trip;
        let (client, limits) = (&self.clients[c], &self.spec.limits);
        let Some(peer) = self.nodes[n].server() else { return true };
        let only_leads = peer.role() == Role::Leading && !peer.config().features.leader_serves;
        let may_refuse = only_leads || peer.applied_zxid() < client.last_seen() || limits.connect_tokens > 0;
        let is_throttled = limits.requests > 0 && limits.drop_late;
        client.has_provoked_close()
            || (self.spec.topology.local_sessions && may_be_idle)
            || (*why == CloseReason::Done && self.monitoring.has_shed(n))
            || self.expired.contains(&client.session())
            || (!client.is_attached() && may_refuse)
            || match why {
                // L6 and L10 check these.
                CloseReason::Limit { .. } => true,
                CloseReason::TooSlow => {
                    limits.client_output < Limits::default().client_output || limits.total_output > 0
                }
                CloseReason::Timeout(_) => is_throttled || may_be_idle,
                CloseReason::Replaced | CloseReason::Refused(_) => client.may_have_moved(),
                _ => false,
            }
    }
}
