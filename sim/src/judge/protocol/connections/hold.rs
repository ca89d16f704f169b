//! The rules of holds and drains (docs/failover.md).

use quorate_core::config::MemberKind;
use quorate_core::event::{Event, Role};
use quorate_core::failover::Fallback;
use quorate_core::ids::{Epoch, Millis, Zxid};
use quorate_core::jute::Reader;

use super::conn::{Bounds, Conn, Request};
use super::{Ctx, Packet, Rule, Server};
use crate::judge::failover::DRAIN_MS;

/// Quorate's marker in a LEADERINFO, and the flags that follow it (docs/protocol/quorum.md).
const MARKER: i32 = 0x5152_5431;
const FLAG_VOTES: i32 = 2;
const FLAGS_VERDICT: i32 = 12;
const FLAG_LOGS_MOVES: i32 = 64;
const FLAG_LOGS_REFUSALS: i32 = 1024;

/// How a server serves its clients.
#[derive(Debug, Default)]
pub(super) struct Service {
    /// The role in which it served before the current input, if it did.
    pub(super) role: Option<Role>,
    /// The zxid that it had applied before the current input.
    applied: Zxid,
    /// Whether it has got a leader with the current input.
    pub(super) has_begun: bool,
    /// The epoch of its newest leader.
    pub(super) epoch: Epoch,
    /// The epoch that this leader comes from, if it logs moves.
    previous_epoch: Option<Epoch>,
    /// Whether it has joined that leader as an observer, which gets no proposals.
    pub(super) joined_as_observer: bool,
    /// The flags in that leader's LEADERINFO.
    flags: i32,
    /// Whether the leader under which it last began to serve does not log the sessions that it refuses.
    lacks_refusals: bool,
    /// Its own current epoch.
    current_epoch: Epoch,
    /// Whether something has happened since it last began to serve for which it may replace its tree.
    pub(super) may_replace_tree: bool,
    /// The end of the history with which it last joined or became a leader.
    initial: Zxid,
    /// The text of /zookeeper/config before the current input, during a hold and unless a transaction has followed.
    members: Option<Vec<u8>>,
    pub(super) is_draining: bool,
    /// The most connections that it may still close because it was told to shed some.
    pub(super) may_shed: usize,
    /// When it stops waiting for its clients, if it was told to stop.
    pub(super) stops_at: Option<Millis>,
}

/// Returns the flags of a LEADERINFO, and the previous epoch if the leader logs moves.
fn read_leader_info(packet: Packet<'_>) -> Option<(i32, Option<Epoch>)> {
    let mut r = Reader::new(packet.data.get(4..)?);
    let flags = (r.i32() == Ok(MARKER)).then(|| r.i32().ok())??;
    Some((flags, r.i64().ok().filter(|_| flags & FLAG_LOGS_MOVES != 0)))
}

impl Service {
    pub(super) const fn is_learner(&self) -> bool {
        matches!(self.role, Some(Role::Following | Role::Observing))
    }

    pub(super) const fn has_leader(&self) -> bool {
        self.is_learner() || matches!(self.role, Some(Role::Leading))
    }

    pub(super) const fn leader_checks_claims(&self) -> bool {
        self.flags & FLAGS_VERDICT != 0
    }

    /// Returns the epoch in which the server serves, if its leader logs moves.
    pub(super) fn served_epoch(&self) -> Option<Epoch> {
        self.previous_epoch.filter(|_| self.has_leader() || self.has_begun).map(|_| self.epoch)
    }

    /// Checks the LEADERINFO that a leader or an observer master sends to a Quorate learner.
    pub(super) fn check_leader_info(&self, packet: Packet<'_>, ctx: &mut Ctx<'_>) {
        if let Some((_, announced)) = read_leader_info(packet) {
            let expected = self.previous_epoch;
            ctx.rulebook.require(Rule::PreviousEpoch, announced == expected, || {
                format!("the server announces the previous epoch {announced:?} and not {expected:?}")
            });
        }
    }

    /// Returns whether the leader's history has every move of a session since a connection was served in `served`.
    fn has_every_move(&self, served: Option<Epoch>) -> bool {
        served.is_some()
            && self.previous_epoch.is_some()
            && (served == self.previous_epoch || served == Some(self.epoch))
    }
}

/// Returns the membership that clients read from the server's tree.
fn members<'a>(ctx: &Ctx<'a>) -> Option<&'a [u8]> {
    ctx.peer.tree().node("/zookeeper/config")?.data()
}

/// Returns whether a session may have been owned through an observer master.
fn may_be_relayed(ctx: &Ctx<'_>) -> bool {
    ctx.cfg.observer_port.is_some() && (ctx.cfg.features.reconfig || ctx.cfg.kind == MemberKind::Observer)
}

impl Conn {
    /// Records a move record that may be this connection's own.
    pub(super) fn note_own_move(&mut self, zxid: Zxid) {
        let low = if self.own_move.high == Zxid::ZERO { zxid } else { self.own_move.low.min(zxid) };
        self.own_move = Bounds { low, high: self.own_move.high.max(zxid) };
    }

    pub(super) fn apply_move(&mut self, zxid: Zxid) {
        if !self.has_moved() {
            self.last_move = (zxid, self.received);
        }
    }

    /// Returns whether the server has applied a move record that is later than this connection's own.
    pub(super) fn has_moved(&self) -> bool {
        self.is_open() && self.served_epoch.is_some() && self.last_move.0 > self.own_move.high
    }

    fn check_move(&self, ctx: &mut Ctx<'_>) {
        if self.has_moved() {
            let awaits_write = || self.requests.iter().any(|request| request.is_forwarded && request.is_write());
            let is_idle = !(self.is_held || (self.has_no_output() && awaits_write()));
            ctx.require(Rule::MovedIsClosed, self, is_idle, || format!("stays open after {}", self.last_move.0));
        }
    }

    fn hold(&mut self, ctx: &mut Ctx<'_>) {
        let is_complete = self.is_open() && self.own_move.low <= ctx.ensemble.committed;
        let may_hold = ctx.cfg.timing.failover_hold_ms > 0 && self.served_epoch.is_some() && is_complete;
        ctx.require(Rule::HoldBegins, self, may_hold, || format!("is held in the stage {:?}", self.stage));
        (self.is_held, self.is_report_due, self.received_before_hold) = (true, false, self.received);
    }
}

impl Server {
    pub(super) fn on_leader_info(&mut self, packet: Packet<'_>, ctx: &Ctx<'_>) {
        let service = &mut self.service;
        (service.flags, service.previous_epoch) = read_leader_info(packet).unwrap_or_default();
        service.epoch = packet.zxid.epoch();
        // A pending reconfiguration may have promoted the observer, and then it is synced as a follower.
        service.joined_as_observer = ctx.peer.role() == Role::Observing && service.flags & FLAG_VOTES == 0;
    }

    pub(super) fn on_service_event(&mut self, event: &Event, ctx: &mut Ctx<'_>) {
        let service = &mut self.service;
        match event {
            Event::Elected { leader, .. } => {
                let logs_moves = *leader == ctx.cfg.sid && ctx.cfg.timing.failover_hold_ms > 0;
                service.previous_epoch = logs_moves.then_some(service.current_epoch);
            }
            Event::EpochCurrent(epoch) => service.current_epoch = *epoch,
            Event::Recovered { current_epoch, .. } => {
                service.current_epoch = *current_epoch;
                self.lose_tree();
            }
            Event::TreeReplaced { .. } => self.lose_tree(),
            Event::DigestMismatch { .. } => {
                service.may_replace_tree = true;
                // The tree of a leader prevails if no other server can lead.
                if ctx.peer.role() != Role::Leading {
                    self.lose_tree();
                }
            }
            Event::Applied { .. } => service.members = None,
            Event::NewLeaderAcked { last_logged, .. } => service.initial = *last_logged,
            Event::Established { epoch, last_logged } => {
                (service.epoch, service.initial, service.has_begun) = (*epoch, *last_logged, true);
                service.lacks_refusals = false;
            }
            Event::UpToDate { epoch, .. } => {
                (service.epoch, service.has_begun) = (*epoch, true);
                service.lacks_refusals = service.flags & FLAG_LOGS_REFUSALS == 0;
            }
            Event::ConnectionsKept { .. } => self.on_kept(ctx),
            _ => {}
        }
    }

    fn lose_tree(&mut self) {
        self.conns.iter_mut().for_each(|conn| conn.has_lost_tree = conn.has_session());
    }

    fn on_kept(&mut self, ctx: &mut Ctx<'_>) {
        let service = &mut self.service;
        // A write that is resent must not also be in the part of the old history that has yet to be applied.
        let is_complete = service.initial.epoch() == service.epoch || service.initial <= ctx.peer.applied_zxid();
        let has_members = service.members.as_deref().is_none_or(|before| Some(before) == members(ctx));
        for conn in self.conns.iter_mut().filter(|conn| conn.is_held) {
            conn.is_held = false;
            let (served, epoch) = (conn.served_epoch, service.epoch);
            let is_relayed = served == Some(epoch) && may_be_relayed(ctx);
            let has_tree = is_complete && has_members && !conn.has_lost_tree && !conn.has_moved();
            let is_safe = service.has_begun && service.has_every_move(served) && has_tree && !is_relayed;
            ctx.require(Rule::KeepIsSafe, conn, is_safe, || format!("is kept from epoch {served:?} with {service:?}"));
            conn.served_epoch = service.served_epoch();
            conn.requests.iter_mut().for_each(|request| request.is_forwarded = false);
            let is_global = ctx.peer.tree().sessions().contains_key(&conn.session);
            let has_spoken = conn.received > conn.received_before_hold;
            conn.is_report_due =
                has_spoken && is_global && matches!(ctx.peer.role(), Role::Following | Role::Observing);
        }
    }

    /// Checks the holds that an input has begun, and follows the server into its new role.
    pub(super) fn end_service_input(&mut self, ctx: &mut Ctx<'_>) {
        let (service, peer) = (&mut self.service, ctx.peer);
        let role = Some(peer.role())
            .filter(|role| peer.serving() && (*role != Role::Leading || ctx.cfg.features.leader_serves));
        for conn in self.conns.iter_mut().filter(|conn| conn.has_session()) {
            if role.is_none() && !conn.is_held {
                conn.hold(ctx);
            }
            conn.check_move(ctx);
        }
        service.may_replace_tree &= !(service.has_begun && peer.serving());
        (service.role, service.applied, service.has_begun) = (role, peer.applied_zxid(), false);
        if !peer.front().is_holding() {
            service.members = None;
        } else if service.members.as_deref() != members(ctx) {
            service.members = members(ctx).map(Vec::from);
        }
    }

    pub(super) fn explains_fallback(&self, conn: &Conn, reason: Fallback, ctx: &Ctx<'_>) -> bool {
        let (service, peer, features) = (&self.service, ctx.peer, &ctx.cfg.features);
        let is_same_epoch = conn.served_epoch == Some(service.epoch);
        let (has_lost_leader, is_held) = (!peer.serving(), conn.is_held);
        match reason {
            Fallback::Handshake => has_lost_leader && (!conn.is_open() || conn.own_move.high > service.applied),
            Fallback::Closing => {
                // A leader drops the writes of a local session that it has refused to another server.
                let may_be_refused = features.local_sessions && ctx.session(conn).resumes > 0;
                has_lost_leader && (conn.may_be_ending(ctx) || may_be_refused)
            }
            Fallback::Moved => (has_lost_leader || is_held) && ctx.may_have_moved(conn),
            Fallback::LocalSession => has_lost_leader && features.local_sessions && service.lacks_refusals,
            // C13 and C15 judge the times.
            Fallback::Deadline => has_lost_leader || is_held,
            Fallback::NoContact => service.has_leader(),
            Fallback::LargeWrite => is_held && conn.requests.iter().any(Request::is_write),
            Fallback::Snapshot => {
                let is_behind = peer.applied_zxid() < peer.logged_zxid() && peer.applied_zxid().epoch() < service.epoch;
                service.may_replace_tree || peer.role() == Role::Recovering || (service.has_begun && is_behind)
            }
            Fallback::SameEpoch => {
                let is_unknown = service.joined_as_observer && conn.requests.iter().any(Request::is_write);
                is_held && is_same_epoch && (may_be_relayed(ctx) || is_unknown)
            }
            Fallback::LeaderUnsupported => conn.served_epoch.is_none() || (is_held && service.previous_epoch.is_none()),
            Fallback::MissedEpoch => is_held && !service.has_every_move(conn.served_epoch),
            Fallback::ReadOnly => peer.role() == Role::ReadOnly,
            Fallback::Configuration => {
                let own = ctx.cfg.ensemble.as_ref().map(|ensemble| &ensemble.text()[..]);
                service.has_begun && (features.reconfig || features.keeper_writes || service.members.as_deref() != own)
            }
            Fallback::LeaderDoesNotServe => service.has_begun && !features.leader_serves,
        }
    }

    /// Records that the server is told to stop. The first time, it drains its connections if it has the feature.
    pub(super) fn on_shutdown(&mut self, ctx: &Ctx<'_>) {
        let drains = ctx.cfg.timing.failover_hold_ms > 0 && !self.service.is_draining;
        self.service.stops_at = Some(ctx.now + if drains { DRAIN_MS } else { 0 });
        if drains {
            self.service.is_draining = true;
            self.begin_drain(ctx);
        }
    }

    pub(super) fn on_shed(&mut self, percent: u8, ctx: &Ctx<'_>) {
        let open = self.conns.iter().filter(|conn| conn.is_open()).count();
        self.service.may_shed += (open * usize::from(percent) + 50) / 100;
        self.begin_drain(ctx);
    }

    /// A server that changes its session passwords drains the connections of the clients that have the old one.
    pub(super) fn note_password_change(&mut self, ctx: &Ctx<'_>) {
        if ctx.peer.password_stage().is_changing() {
            self.conns.iter_mut().for_each(|conn| conn.may_need_password = true);
            self.begin_drain(ctx);
        }
    }

    /// Records how much input the server has parsed when it begins to drain some or all of its connections.
    fn begin_drain(&mut self, ctx: &Ctx<'_>) {
        for (link, unparsed) in ctx.peer.front().open() {
            let Some(conn) = self.conn(link) else { continue };
            let parsed = conn.received.saturating_sub(unparsed.len() as u64);
            conn.drained_from.get_or_insert(Bounds::exactly(parsed)).high = parsed;
        }
    }
}
