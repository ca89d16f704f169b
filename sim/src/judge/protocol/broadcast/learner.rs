//! The shadow of a follower or an observer.
//!
//! A learner buffers packets while it waits for its disk, and the shadow does not. That makes no difference, because
//! the leader sends the packets that end a stage only in response to the learner.

mod discovery;
mod sync;
mod timers;

use std::collections::VecDeque;

use quorate_core::event::{Action, AdminCommand, Event, Health, Input, LinkEvent, Port, Role};
use quorate_core::ids::{Epoch, LinkId, Millis, Sid, Zxid};
use quorate_core::wire::packet::kind;

use super::handshake::timeout_of;
use super::handshake::{LeaderInfo, leader_flag, server_of};
use super::leader::Upstream;
use super::replica::Waiting;
use super::{Context, require};
use crate::judge::protocol::Step;
use crate::judge::protocol::packets::Packet;
use timers::Attempts;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Stage {
    /// The learner has no connection that the leader has accepted.
    #[default]
    Connecting,
    /// FOLLOWERINFO or OBSERVERINFO was sent.
    Introduced,
    /// LEADERINFO has arrived.
    Offered,
    /// ACKEPOCH was sent.
    Promised,
    /// SNAP has arrived, and the snapshot is incomplete.
    Snapshot,
    /// The learner is receiving transactions.
    History,
    /// NEWLEADER has arrived.
    Persisting,
    /// NEWLEADER was acknowledged.
    Acked,
    /// UPTODATE has arrived.
    Up,
}

/// One connection to the leader.
#[derive(Debug, Default)]
struct Connection {
    link: Option<LinkId>,
    stage: Stage,
    epoch: Epoch,
    info: LeaderInfo,
    /// Whether ACKEPOCH must count.
    is_counted: bool,
    /// The zxid in TRUNC.
    truncates_to: Option<Zxid>,
    /// Whether a snapshot has arrived that the learner may hold back until it has checked the end of the history.
    has_unchecked_snapshot: bool,
    /// The zxid in SNAP, and the end of the log that the snapshot replaces.
    snapshot: Option<(Zxid, Zxid)>,
    /// The last transaction that the learner has or has received.
    received: Zxid,
    /// The last transaction that has arrived before NEWLEADER.
    synced: Zxid,
    /// The last transaction that the learner has logged in this history.
    logged: Zxid,
    /// The last transaction that the leader has declared committed.
    committed: Zxid,
    /// The zxid up to which the leader has announced that the commits of the sync are final.
    announced: Zxid,
    /// The last transaction that is acknowledged or needs no ACK.
    acked: Zxid,
    /// The sizes of the transactions of the sync that are not logged, and their sum.
    unlogged: (VecDeque<usize>, usize),
    /// The newest epoch whose intent has been checked.
    intent: Epoch,
    /// Only transactions that have arrived since UPTODATE count.
    waiting: Waiting,
    /// The timeout in ms that the leader has announced last.
    timeout_ms: Millis,
    is_paused: bool,
    /// The type and zxid of each packet that must be answered in this input.
    unanswered: VecDeque<(i32, Zxid)>,
    /// When the learner last received bytes, or paused or resumed reading.
    heard_ms: Millis,
    /// When the next heartbeat is due.
    beat_ms: Option<Millis>,
}

/// What has happened in the current input.
#[derive(Debug, Default)]
struct News {
    /// Whether a connection has failed and the learner must try again.
    must_retry: bool,
    /// Whether a packet has arrived that makes the learner check its log.
    checks_log: bool,
    has_begun_serving: bool,
    /// The servers for which the learner must request a transfer.
    take_overs: VecDeque<Sid>,
    /// Whether a connection has ended and the learner must reload its tree.
    must_reload: bool,
}

#[derive(Debug)]
pub(super) struct Learner {
    conn: Connection,
    attempts: Attempts,
    /// Whether the learner knows that it has a vote.
    is_voter: bool,
    /// Whether a configuration became active right after the election, which hides whether the learner had a vote.
    is_vote_unclear: bool,
    /// Whether a leader has told it that it may be counted.
    is_promoted: bool,
    is_observer: bool,
    health: Health,
    /// Whether it must ask for a snapshot.
    wants_snapshot: bool,
    /// Whether DIFF, TRUNC or SNAP has arrived, on any connection.
    has_begun_sync: bool,
    news: News,
}

impl Learner {
    /// Creates the shadow of a server whose election has taken `election_ms`.
    pub(super) fn new(election_ms: Millis, cx: &Context<'_>) -> Self {
        let health = cx.peer.history_status().health;
        Self {
            conn: Connection::default(),
            attempts: Attempts::new(election_ms == 0 || cx.leader_timeout_ms() > 0, cx),
            is_voter: !cx.cfg.features.reconfig || cx.peer.verifier().is_voter(cx.cfg.sid),
            is_vote_unclear: false,
            is_promoted: false,
            is_observer: false,
            health,
            wants_snapshot: health == Health::Damaged,
            has_begun_sync: false,
            news: News::default(),
        }
    }

    /// Returns the connection to the leader, if this is a follower that has received UPTODATE.
    pub(super) fn upstream(&self) -> Option<Upstream> {
        let Connection { link, stage, epoch, info, received, committed, .. } = self.conn;
        let link = link.filter(|_| stage == Stage::Up && !self.is_observer)?;
        Some(Upstream { link, epoch, info, received, committed })
    }

    /// Returns whether the learner has yet to acknowledge NEWLEADER.
    pub(super) fn is_syncing(&self) -> bool {
        self.conn.stage < Stage::Acked
    }

    /// Returns whether the learner accepts an epoch before a quorum has.
    const fn votes(&self) -> bool {
        self.is_promoted || (self.is_voter && !self.is_observer)
    }

    pub(super) fn observe(&mut self, step: &Step<'_>, cx: &mut Context<'_>) {
        let own = self.conn.link;
        match *step {
            Step::Input(&Input::Link { link, ref event }) if Some(link) == own => match event {
                LinkEvent::Bytes(_) => self.conn.heard_ms = cx.now,
                LinkEvent::Closed => self.on_closed(cx),
                _ => {}
            },
            Step::Input(&Input::Admin(AdminCommand::HandOver(to))) => self.ask_for_transfer(to.or(Some(cx.cfg.sid))),
            // An observer master passes the request of an observer on.
            Step::Received(link, packet) if link.is_accepted() && packet.kind == kind::TAKE_OVER => {
                self.ask_for_transfer(server_of(packet));
            }
            Step::Received(link, packet) if Some(link) == own => self.on_received(packet, cx),
            Step::Sent(link, packet) if Some(link) == own => self.on_sent(packet, cx),
            Step::Action(&Action::Connect { link, port: Port::Quorum, .. }, _) => self.on_connect(link, cx),
            Step::Action(&Action::Close { link, ref why }, _) if Some(link) == own => self.on_close(why, cx),
            Step::Action(action @ &(Action::Pause(link) | Action::Resume(link)), _) if Some(link) == own => {
                (self.conn.is_paused, self.conn.heard_ms) = (matches!(action, Action::Pause(_)), cx.now);
            }
            Step::Action(Action::Event(event), _) if own.is_some() => self.on_event(event, cx),
            Step::TurnEnded if self.is_syncing() && cx.is_disk_idle() => self.check_idle_disk(cx),
            _ => {}
        }
    }

    fn ask_for_transfer(&mut self, to: Option<Sid>) {
        let can_ask = self.conn.stage == Stage::Up && self.conn.info.flags.is_some();
        self.news.take_overs.extend(to.filter(|_| can_ask));
    }

    fn on_received(&mut self, packet: Packet<'_>, cx: &mut Context<'_>) {
        let conn = &mut self.conn;
        match (conn.stage, packet.kind) {
            (Stage::Introduced, kind::LEADERINFO) => self.on_leader_info(packet, cx),
            (Stage::Promised, kind::DIFF | kind::TRUNC | kind::SNAP) => self.on_sync_start(packet, cx),
            (Stage::Acked, kind::UPTODATE) => {
                (conn.stage, conn.beat_ms) = (Stage::Up, None);
                conn.unanswered.push_back((kind::ACK, Zxid::new(conn.epoch, 0)));
            }
            (Stage::Up, kind::PING) => {
                let zxid = if conn.info.has(leader_flag::CONTACT) { Zxid(cx.now) } else { packet.zxid };
                conn.unanswered.push_back((kind::PING, zxid));
                conn.timeout_ms = timeout_of(packet).unwrap_or(conn.timeout_ms);
                self.news.checks_log = true;
            }
            (stage, _) if stage >= Stage::Snapshot => self.on_history_packet(packet, cx),
            _ => {}
        }
    }

    fn on_sent(&mut self, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (zxid, stage) = (packet.zxid, self.conn.stage);
        match packet.kind {
            kind::FOLLOWERINFO | kind::OBSERVERINFO => self.on_learner_info(packet, cx),
            kind::ACKEPOCH => self.on_ack_epoch(packet, cx),
            kind::PING if zxid == Zxid::NONE => self.on_heartbeat(cx),
            kind::ACK if zxid.counter() > 0 => self.on_ack(zxid, cx),
            kind::ACK if stage < Stage::Up => self.on_new_leader_ack(zxid, cx),
            kind::ACK | kind::PING => {
                let (sent, expected) = ((packet.kind, zxid), self.conn.unanswered.pop_front());
                require!(cx, Echo, expected == Some(sent), "it sends the packet {sent:?} in place of {expected:?}");
            }
            kind::TAKE_OVER => {
                let (named, asked) = (server_of(packet), self.news.take_overs.pop_front());
                require!(cx, TakeOver, named == asked, "it requests a transfer to {named:?} in place of {asked:?}");
            }
            _ => {}
        }
    }

    fn on_event(&mut self, event: &Event, cx: &mut Context<'_>) {
        match *event {
            Event::EpochAccepted(epoch) if !self.votes() => {
                require!(cx, LateAcceptance, self.has_begun_sync, "it accepts epoch {epoch}");
            }
            Event::MembersInForce { .. } if self.conn.stage == Stage::Connecting && !self.is_voter => {
                (self.is_voter, self.is_vote_unclear) = (true, true);
            }
            Event::UpToDate { .. } => self.news.has_begun_serving = true,
            Event::PreVote { timeout_ms, epoch, .. } => {
                let silent = cx.now - self.conn.heard_ms;
                let has_cause = silent >= timeout_ms || cx.ledger.doubted.contains(&epoch);
                let holds = timeout_ms == self.conn.timeout_ms && timeout_ms > 0 && has_cause;
                require!(cx, Suspicion, holds, "it sends a pre-vote for {timeout_ms} ms after {silent} ms of silence");
            }
            _ => self.on_history_event(event, cx),
        }
    }

    /// Checks the steps that the last input has made necessary. `serves_observers` is whether their port is open.
    pub(super) fn settle(&mut self, serves_observers: bool, cx: &mut Context<'_>) {
        let news = std::mem::take(&mut self.news);
        self.settle_timers(&news, cx);
        if news.must_reload {
            require!(cx, Reload, cx.peer.role() == Role::Recovering, "it keeps its tree");
        }
        let is_master = self.upstream().is_some() && cx.peer.serving();
        if serves_observers {
            require!(cx, MasterService, is_master, "it serves observers but no clients");
        } else if news.has_begun_serving && is_master && cx.cfg.observer_port.is_some() {
            let is_member = cx.cfg.ensemble.as_ref().is_some_and(|own| own.member(cx.cfg.sid).is_some());
            require!(cx, MasterService, !is_member, "it serves clients but no observers");
        }
        match self.conn.stage {
            Stage::Offered => self.settle_offer(cx),
            Stage::Acked | Stage::Up => self.settle_broadcast(cx),
            _ => {}
        }
        if let Some(owed) = self.conn.unanswered.pop_front() {
            require!(cx, Echo, false, "it does not send the packet {owed:?}");
        }
        if let Some(to) = news.take_overs.front().filter(|_| self.conn.stage == Stage::Up) {
            require!(cx, TakeOver, false, "it does not request a transfer to server {to}");
        }
    }
}
