//! The rules that compare a server's decisions with the messages that have reached it on its election connections.

use std::collections::BTreeMap;

use quorate_core::Peer;
use quorate_core::election::Election;
use quorate_core::event::{Action, AdminCommand, Event, Input, LinkEvent, Port, Role};
use quorate_core::ids::{Epoch, LinkId, Millis, Sid, Zxid};

use super::Rule;
use super::ballots::{announced_timeout_ms, has_quorum};
use crate::check::ballot::{self, Ballot, Message};
use crate::judge::protocol::{Rulebook, Step};
use crate::spec::quorum::is_quorum_of;
use crate::world::World;

/// What has reached one process. Times are in ms of its own clock.
#[derive(Debug, Default)]
pub(super) struct Reports {
    incomplete: BTreeMap<LinkId, Vec<u8>>,
    /// The latest notification of each server, and the leader in its latest pre-vote.
    states: BTreeMap<Sid, (Millis, Ballot)>,
    suspects: BTreeMap<Sid, (Millis, Sid)>,
    /// The latest notification of each server since the last election began or ended, with its connection.
    recent: BTreeMap<Sid, (LinkId, Ballot)>,
    /// How often each configuration has arrived, and the last one in the current input.
    texts: BTreeMap<Vec<u8>, u32>,
    new_text: Option<Vec<u8>>,
    /// The epoch and the timeout of the server's latest pre-vote.
    pre_vote: (Epoch, Millis),
    has_news: bool,
    is_electing: bool,
    is_stopping: bool,
    /// When the server won an election, until a learner sends a packet. It may wait longer after further wins.
    won_at: Option<Millis>,
    wins_without_service: u32,
}

impl Reports {
    /// `is_trusted` is asked before a violation is reported, and says whether all votes have arrived unchanged.
    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        n: usize,
        step: &Step<'_>,
        is_trusted: impl Fn() -> bool,
        rulebook: &mut Rulebook,
    ) {
        let node = &world.nodes[n];
        let Some(peer) = node.server() else { return };
        let now = || node.clock.now(world.now).mono_ms;
        match *step {
            Step::Started => *self = Self::default(),
            Step::Input(input) => {
                self.new_text = None;
                self.pre_vote.1 = self.pre_vote.1.max(announced_timeout_ms(peer));
                match *input {
                    Input::Admin(AdminCommand::Shutdown) => self.is_stopping = true,
                    Input::Link { link, event: LinkEvent::Closed } => _ = self.incomplete.remove(&link),
                    Input::Link { link, event: LinkEvent::Bytes(bytes) }
                        if node.port_of(link) == Some(Port::Election) =>
                    {
                        // An address may lead to another server than the one that was called.
                        let called = peer.election().and_then(|election| {
                            election.open().zip(election.connected()).find(|((open, _), _)| *open == link)
                        });
                        let host =
                            || node.find(link).and_then(|(id, side)| Some(world.net.peek(id)?.ends[1 - side].host));
                        let sender = called.map(|(_, sid)| sid).or_else(|| Some(Sid(i64::from(host()?) + 1)));
                        self.receive(link, sender, bytes, now());
                    }
                    _ => {}
                }
            }
            Step::Action(Action::Close { link, .. }, _) => {
                self.incomplete.remove(link);
                // The server may have refused the connection before it read the notification.
                self.recent.retain(|_, (arrived_on, _)| arrived_on != link);
            }
            Step::Action(Action::Event(event), _) => self.on_event(peer, event, now(), is_trusted, rulebook),
            Step::Received(..) => self.won_at = None,
            // With `--join`, a vote may come from another ensemble, and not count.
            Step::TurnEnded if std::mem::take(&mut self.has_news) && !world.spec.joins() => {
                self.check_progress(peer, now(), is_trusted, rulebook);
            }
            _ => {}
        }
    }

    fn receive(&mut self, link: LinkId, sender: Option<Sid>, bytes: &[u8], now: Millis) {
        let buffer = self.incomplete.entry(link).or_default();
        buffer.extend_from_slice(bytes);
        let mut rest = &buffer[..];
        while let Some(message) = ballot::take(&mut rest) {
            match message {
                Message::PreVote(leader) => self.suspects.extend(sender.map(|sid| (sid, (now, leader)))),
                Message::Notification(ballot, text) => {
                    self.states.extend(sender.map(|sid| (sid, (now, ballot))));
                    self.recent.extend(sender.map(|sid| (sid, (link, ballot))));
                    *self.texts.entry(text.to_vec()).or_default() += 1;
                    (self.new_text, self.has_news) = (Some(text.to_vec()), true);
                }
                Message::Other => {}
            }
        }
        let used = buffer.len() - rest.len();
        buffer.drain(..used);
    }

    fn on_event(
        &mut self,
        peer: &Peer,
        event: &Event,
        now: Millis,
        is_trusted: impl Fn() -> bool,
        rulebook: &mut Rulebook,
    ) {
        match *event {
            Event::ElectionStarted { .. }
            | Event::Elected { .. }
            | Event::RoleChanged { role: Role::Recovering, .. } => {
                let has_won = matches!(event, Event::Elected { leader, .. } if *leader == peer.config().sid);
                self.wins_without_service += u32::from(has_won);
                self.won_at = (has_won && self.wins_without_service == 1).then_some(now);
                (self.is_electing, self.new_text) = (matches!(event, Event::ElectionStarted { .. }), None);
                self.recent.clear();
            }
            Event::UpToDate { .. } if peer.serving() => self.wins_without_service = 0,
            Event::PreVote { epoch, timeout_ms, .. } => self.pre_vote = (epoch, timeout_ms),
            Event::PreVoteWon(leader) => {
                let (epoch, oldest) = (self.pre_vote.0, now - self.pre_vote.1);
                let has_left = |vote: &Ballot| vote.is_looking || vote.leader != leader || vote.epoch > epoch;
                let agrees = |sid| {
                    self.suspects.get(&sid).is_some_and(|(at, named)| *at >= oldest && *named == leader)
                        || self.states.get(&sid).is_some_and(|(at, vote)| *at >= oldest && has_left(vote))
                };
                let holds = has_quorum(peer, agrees) || !is_trusted();
                rulebook.require(Rule::PreVoteQuorum, holds, || format!("the server gives up server {leader}"));
            }
            Event::MembersInForce { version, ref text }
                if self.is_electing && self.new_text.take().is_some_and(|new| new.ends_with(text)) =>
            {
                let count: u32 = self.texts.iter().filter(|(seen, _)| seen.ends_with(text)).map(|(_, n)| n).sum();
                rulebook.require(Rule::NewerConfiguration, count > 1, || format!("the server activates {version:x}"));
            }
            _ => {}
        }
    }

    /// Checks that the server has acted on the notifications of this turn.
    fn check_progress(&self, peer: &Peer, now: Millis, is_trusted: impl Fn() -> bool, rulebook: &mut Rulebook) {
        let (cfg, election) = (peer.config(), peer.election().filter(|_| !self.is_stopping));
        let (Some(members), Some(election)) = (&cfg.ensemble, election) else { return };
        let latest = |sid: Sid| {
            let (_, ballot) = self.recent.get(&sid)?;
            (sid != cfg.sid && election.connected().any(|c| c == sid)).then_some(ballot)
        };
        if self.is_electing {
            let is_reported = |leader: &Sid| {
                let Some(own) = latest(*leader).filter(|vote| vote.is_leading && vote.leader == *leader) else {
                    return false;
                };
                let follows = |vote: &Ballot| vote.is_settled && (vote.leader, vote.epoch) == (*leader, own.epoch);
                is_quorum_of(members, |sid| latest(sid).is_some_and(follows))
            };
            let leader = members.voters().map(|voter| voter.sid).find(is_reported);
            let happened = || format!("the server does not join {leader:?}");
            rulebook.require(Rule::Join, leader.is_none() || !is_trusted(), happened);
        } else if let Some(since) = self.won_at.filter(|_| peer.role() == Role::Leading && !peer.serving()) {
            let is_fresh =
                |sid| self.states.get(&sid).is_some_and(|(at, _)| now - at <= cfg.timing.min_notification_ms);
            let looks =
                |sid| is_fresh(sid) && latest(sid).is_some_and(|vote| vote.is_looking && vote.zxid != Zxid::NONE);
            let needs_others = Election::proposed(election).is_none() && !has_quorum(peer, |_| false);
            let is_abandoned = needs_others && now - since >= 2 * cfg.timing.tick_ms && has_quorum(peer, looks);
            let happened = || format!("the leader still waits after {} ms", now - since);
            rulebook.require(Rule::Abandoned, !is_abandoned || !is_trusted(), happened);
        }
    }
}
