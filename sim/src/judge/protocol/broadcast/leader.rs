//! The shadow of a leader, or of the side of an observer master that serves observers.

mod commit;
mod confirmation;
mod discovery;
mod link;
mod master;
mod sync;
mod timers;
mod transfer;

use std::collections::VecDeque;

use quorate_core::error::CloseReason;
use quorate_core::error::Timeout;
use quorate_core::event::{Action, AdminCommand, Event, Input, LinkEvent, Port};
use quorate_core::ids::{Epoch, LinkId, Millis, Sid, Zxid};
use quorate_core::knob::Knob;
use quorate_core::wire::packet::kind;

use super::Context;
use super::handshake::{leader_flag, server_of};
use super::replica::Waiting;
use crate::judge::protocol::Step;
use crate::judge::protocol::packets::Packet;
use commit::Quorums;
use discovery::Discovery;
use link::{Link, Stage};
use master::Master;
pub(super) use master::Upstream;
use timers::Timers;
use transfer::Transfer;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Phase {
    /// The leader waits for a quorum to connect.
    Gathering,
    /// It waits for ACKEPOCH packets.
    Promising,
    /// Enough voters have accepted the epoch, which must now start.
    Opening,
    /// It waits for the ACKs of NEWLEADER.
    Syncing,
    Established,
}

/// What has happened in the current input.
#[derive(Debug, Default)]
struct News {
    /// The link that the input is about.
    link: Option<LinkId>,
    has_drained: bool,
    /// The current epoch in an ACKEPOCH.
    ack_epoch: Option<Epoch>,
    /// Whether every learner may be owed a packet.
    concerns_all: bool,
    /// Whether a proposal may have gained its quorum.
    has_acks: bool,
    /// Whether the connected or the synced voters have changed, or the quorum rules.
    changes_voters: bool,
    /// The requests for a transfer, each with the requested server.
    transfer_requests: Vec<Option<Sid>>,
    /// Whether a learner has closed its connection.
    has_lost_link: bool,
    has_echo: bool,
    /// Whether the input itself is a reason to step down.
    ends_leadership: bool,
    prefers_snapshot: bool,
    leaves_slow_disk: bool,
}

#[derive(Debug)]
pub(super) struct Leader {
    phase: Phase,
    epoch: Epoch,
    /// The last zxid of the history.
    last: Zxid,
    /// The last zxid that a sync sends as committed. Before the leader is established, that is all of its history.
    committed: Zxid,
    /// The last zxid that each server has acknowledged in this epoch, and still has.
    acked: Vec<Zxid>,
    /// The number of the input that sent the newest PING that each follower has echoed.
    echoed: Vec<u64>,
    /// The inputs that brought requests for which no quorum has confirmed the leader yet, oldest first.
    unconfirmed: VecDeque<u64>,
    waiting: Waiting,
    /// Whether the log has been too far behind since its last write ended.
    was_log_full: bool,
    /// The reconfigurations of this epoch.
    reconfigs: Vec<Zxid>,
    quorums: Quorums,
    /// The learners that have introduced themselves, by link id.
    links: Vec<Link>,
    discovery: Discovery,
    timers: Timers,
    transfer: Option<Transfer>,
    master: Option<Master>,
    news: News,
}

impl Leader {
    pub(super) fn elected(cx: &Context<'_>) -> Self {
        Self {
            phase: Phase::Gathering,
            epoch: 0,
            last: cx.replica.logged,
            committed: cx.replica.logged,
            acked: vec![Zxid::ZERO; cx.servers],
            echoed: vec![0; cx.servers],
            unconfirmed: VecDeque::new(),
            waiting: Waiting::default(),
            was_log_full: false,
            reconfigs: Vec::new(),
            quorums: Quorums::Elected(cx.peer.verifier().clone()),
            links: Vec::new(),
            discovery: Discovery::new(cx),
            timers: Timers::new(cx),
            transfer: None,
            master: None,
            news: News { changes_voters: true, ..News::default() },
        }
    }

    pub(super) fn observer_master(upstream: Upstream, cx: &Context<'_>) -> Self {
        let mut leader = Self::elected(cx);
        (leader.phase, leader.epoch, leader.committed) = (Phase::Established, upstream.epoch, upstream.committed);
        leader.last = upstream.received;
        leader.discovery.previous_epoch = upstream.info.previous_epoch;
        leader.discovery.keeper_writes &= upstream.info.has(leader_flag::KEEPER_WRITES);
        leader.master = Some(Master::new(upstream.link));
        leader
    }

    pub(super) const fn highest_reported(&self) -> Epoch {
        self.discovery.highest_reported
    }

    fn find(&self, link: LinkId) -> Option<usize> {
        self.links.binary_search_by_key(&link, |known| known.id).ok()
    }

    pub(super) fn observe(&mut self, step: &Step<'_>, cx: &mut Context<'_>) {
        match *step {
            Step::Input(input) => self.on_input(input, cx),
            Step::Received(link, packet) if link.is_accepted() => self.on_received(link, packet, cx),
            Step::Received(link, packet) => self.on_received_upstream(link, packet, cx),
            Step::Sent(link, packet) => match self.find(link) {
                Some(i) => self.on_sent(i, packet, cx),
                None => self.on_sent_upstream(link, packet),
            },
            Step::Action(Action::Event(event), _) => self.on_event(event, cx),
            Step::Action(&Action::Send { link, .. }, bytes) => {
                if let Some(i) = self.find(link) {
                    self.links[i].on_bytes_sent(bytes, cx.now);
                }
            }
            // A leader that steps down closes every link, and then its port.
            Step::Action(
                Action::Close { why: CloseReason::Done | CloseReason::Timeout(Timeout::SilentQuorum), .. },
                _,
            ) => {}
            Step::Action(Action::Close { link, why }, _) => {
                if let Some(i) = self.find(*link) {
                    self.check_close(i, why, cx);
                    self.remove(i);
                }
            }
            Step::Action(Action::Unlisten(Port::Quorum), _) if self.master.is_none() => self.check_step_down(cx),
            Step::TurnEnded if cx.replica.input.is_tick && cx.is_disk_idle() => self.check_idle_disk(cx),
            _ => {}
        }
    }

    fn remove(&mut self, i: usize) {
        self.links.remove(i);
        self.news.changes_voters = true;
    }

    fn on_input(&mut self, input: &Input<'_>, cx: &Context<'_>) {
        match *input {
            Input::Link { link, ref event } if link.is_accepted() => {
                self.news.link = Some(link);
                let Some(i) = self.find(link) else { return };
                match *event {
                    LinkEvent::Bytes(_) => self.links[i].heard_ms = cx.now,
                    LinkEvent::Drained(bytes) => {
                        self.links[i].on_drained(bytes, self.phase, cx);
                        self.news.has_drained = true;
                    }
                    LinkEvent::Closed => {
                        self.remove(i);
                        self.news.has_lost_link = true;
                    }
                    LinkEvent::Opened { .. }
                    | LinkEvent::Proved { .. }
                    | LinkEvent::Refused
                    | LinkEvent::Remembered => {}
                }
            }
            Input::Admin(AdminCommand::HandOver(to)) => self.news.transfer_requests.push(to),
            Input::Admin(AdminCommand::Resolve(_)) => self.news.ends_leadership = true,
            _ => {}
        }
    }

    fn on_received(&mut self, link: LinkId, packet: Packet<'_>, cx: &mut Context<'_>) {
        let Some(i) = self.find(link) else { return self.on_learner_info(link, packet, cx) };
        if packet.kind == kind::PING && packet.zxid == Zxid::NONE {
            return;
        }
        self.links[i].advanced_ms = cx.now;
        match (self.links[i].stage, packet.kind) {
            (Stage::Offered, kind::ACKEPOCH) => self.on_ack_epoch(i, packet, cx),
            (Stage::Forwarding | Stage::Acked | Stage::Up, kind::ACK) => self.on_ack(i, packet.zxid),
            (Stage::Up, kind::PING) => self.on_echo(i, cx),
            (Stage::Up, kind::REQUEST | kind::REVALIDATE) => self.on_request(i, packet, cx),
            (Stage::Up, kind::TAKE_OVER) => {
                self.news.transfer_requests.push(server_of(packet));
            }
            _ => {}
        }
    }

    fn on_sent(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        self.links[i].end_snapshot(cx.now);
        match packet.kind {
            kind::LEADERINFO => self.on_leader_info(i, packet, cx),
            kind::CONFLICT => self.on_conflict(i, packet, cx),
            kind::LINEAGE => self.links[i].lineage = Some(packet.zxid),
            kind::DIFF | kind::TRUNC | kind::SNAP => self.on_sync_start(i, packet, cx),
            kind::NEWLEADER => self.on_new_leader(i, packet.zxid, cx),
            kind::UPTODATE => self.on_up_to_date(i, cx),
            kind::PROPOSAL => self.on_proposal_sent(i, packet, cx),
            kind::COMMIT | kind::COMMIT_AND_ACTIVATE | kind::INFORM | kind::INFORM_AND_ACTIVATE => {
                self.on_commit_sent(i, packet, cx);
            }
            kind::PING => self.on_ping(i, packet, cx),
            kind::SYNC => self.on_sync_response(i, cx),
            kind::REVALIDATE => self.on_revalidated(i, packet, cx),
            kind::TRANSFEREE => self.on_transferee(i, packet, cx),
            _ => {}
        }
        self.links[i].count_packet(packet);
    }

    fn on_event(&mut self, event: &Event, cx: &mut Context<'_>) {
        match *event {
            Event::KnobUsed(Knob::NeedlessSnap) => self.news.prefers_snapshot = true,
            _ if self.master.is_some() => {}
            Event::KnobUsed(Knob::EarlyStepDown) | Event::PreVoteWon(_) => self.news.ends_leadership = true,
            Event::LeavesSlowDisk(_) => self.news.leaves_slow_disk = cx.replica.durable < cx.replica.applied,
            Event::EpochChosen(epoch) => self.on_epoch_chosen(epoch, cx),
            Event::EpochStarted(epoch) => self.on_epoch_started(epoch, cx),
            Event::EpochAccepted(epoch) => self.on_epoch_accepted(epoch, cx),
            Event::EpochCurrent(epoch) => self.on_epoch_current(epoch, cx),
            Event::Established { epoch, last_logged } => self.on_established(epoch, last_logged, cx),
            _ => self.on_broadcast_event(event, cx),
        }
    }

    /// Checks the steps that the last input has made necessary. The server still has its role.
    pub(super) fn settle(&mut self, cx: &mut Context<'_>) {
        let news = std::mem::take(&mut self.news);
        let touched = news.link.and_then(|link| self.find(link));
        if let Some(i) = touched {
            self.settle_handshake(i, news.ack_epoch, cx);
        }
        if self.phase < Phase::Established {
            self.settle_phase(cx);
        }
        let links = if news.concerns_all { 0..self.links.len() } else { touched.map_or(0..0, |i| i..i + 1) };
        for i in links {
            self.settle_link(i, news.has_drained && touched == Some(i), cx);
        }
        if self.master.is_some() {
            self.settle_master(news.concerns_all, cx);
        } else {
            if news.has_acks {
                self.settle_commits(cx);
            }
            if news.has_echo {
                self.settle_syncs(cx);
            }
            self.settle_transfer(&news, cx);
            self.settle_leadership(&news, cx);
        }
        self.settle_learner_timers(cx);
    }

    /// Returns the zxid that PINGs carry.
    fn last_proposed(&self) -> Zxid {
        self.last.max(Zxid::new(self.epoch, 0))
    }
}

/// Returns the time between two PINGs.
fn ping_interval(cx: &Context<'_>) -> Millis {
    let by_tick = cx.cfg.timing.tick_ms / if cx.cfg.timing.failover_hold_ms > 0 { 4 } else { 2 };
    if cx.leader_timeout_ms() > 0 { by_tick.min(cx.leader_timeout_ms() / 4) } else { by_tick }.max(1)
}
