//! Combines the models of authentication, connections and voting, and predicts a server's response to an input.

use std::sync::Arc;

use quorate_core::config::PeerOptions;
use quorate_core::config::{Ensemble, Member, MemberKind, PeerConfig};
use quorate_core::election::OwnHistory;
use quorate_core::event::{Input, LinkEvent, Port};
use quorate_core::ids::{LinkId, Millis, Sid};
use quorate_core::message::{Vote, VoterState};

use super::auth::{Auth, Passed};
use super::links::{Links, Turn};
use super::pre_vote::{PreVotes, Suspect};
use super::votes::{Response, Votes};
use super::{Expected, Output, Rule, wire};
use crate::spec::quorum::{Electorate, version_of};

/// The number of ticks for which an empty server waits for voters that are loading their data.
const LOADING_TICKS: Millis = 15;

#[derive(Debug)]
pub(super) struct Model {
    pub(super) votes: Votes,
    pub(super) links: Links,
    pub(super) pre_votes: PreVotes,
    pub(super) auth: Option<Auth>,
    /// What the server must do next, in order.
    pub(super) expected: Expected,
    /// The server's clock at its current input.
    pub(super) now: Millis,
    /// Whether the server takes a role when its election ends.
    pub(super) awaits_result: bool,
    /// The sender of the last notification in the current input.
    pub(super) sender: Option<Sid>,
    /// Whether the current input concerns the election.
    pub(super) is_involved: bool,
    /// The quorum address of the elected leader.
    pub(super) leader_address: Option<Arc<str>>,
    me: Sid,
    reconfig: bool,
    /// What the server is if no configuration lists it.
    unlisted_kind: MemberKind,
    loading_ms: Millis,
    loading_until: Option<Millis>,
    /// The newer configurations that have arrived only once.
    unconfirmed: Vec<Vec<u8>>,
}

impl Model {
    /// Returns the model of a server that has just started, unless it is standalone.
    pub(super) fn new(cfg: &PeerConfig, options: &PeerOptions) -> Option<Self> {
        let members = Electorate { active: cfg.ensemble.clone()?, proposed: None };
        Some(Self {
            votes: Votes::new(cfg, members.clone(), options),
            pre_votes: PreVotes::default(),
            links: Links::new(cfg, members),
            auth: Auth::new(cfg),
            expected: Expected::new(),
            now: 0,
            awaits_result: false,
            sender: None,
            is_involved: false,
            leader_address: None,
            me: cfg.sid,
            reconfig: cfg.features.reconfig,
            unlisted_kind: if cfg.features.reconfig { MemberKind::Participant } else { cfg.kind },
            loading_ms: LOADING_TICKS * cfg.timing.tick_ms,
            loading_until: None,
            unconfirmed: Vec::new(),
        })
    }

    pub(super) fn reconfigure(&mut self, members: Electorate) {
        self.votes.reconfigure(members.clone());
        self.links.reconfigure(members);
    }

    pub(super) fn on_input(&mut self, now: Millis, input: &Input<'_>) {
        (self.now, self.sender, self.is_involved) = (now, None, false);
        match (input, &mut self.auth) {
            (Input::Link { link, event }, Some(auth)) => {
                if auth.on_event(now, *link, event, || self.links.handshake(), &mut self.expected) {
                    self.pass_on();
                } else {
                    self.on_link(*link, event);
                }
            }
            (Input::Link { link, event }, None) => self.on_link(*link, event),
            (Input::Login { link, answer }, Some(auth)) => {
                auth.on_verdict(now, *link, answer, &mut self.expected);
                self.pass_on();
            }
            _ => {}
        }
    }

    /// Passes on the links whose authentication has ended.
    fn pass_on(&mut self) {
        self.is_involved = true;
        for passed in self.auth.as_mut().map(|auth| std::mem::take(&mut auth.passed)).unwrap_or_default() {
            match passed {
                Passed::Closed(id) => self.on_link(id, &LinkEvent::Closed),
                Passed::Opened(id, link) => {
                    self.on_link(id, &LinkEvent::Opened { port: link.port, remote: link.remote });
                    if !link.held.is_empty() {
                        self.on_link(id, &LinkEvent::Bytes(&link.held));
                    }
                }
            }
        }
    }

    fn on_link(&mut self, link: LinkId, event: &LinkEvent<'_>) {
        let is_accepted = link.is_accepted() && matches!(event, LinkEvent::Opened { port: Port::Election, .. });
        if !is_accepted && !self.links.owns(link) {
            return;
        }
        self.is_involved = true;
        let (mut winner, mut news) = (None, None);
        let mut turn = Turn { now: self.now, own: self.votes.announcement(), out: &mut self.expected };
        for (sid, n, text) in self.links.on_event(link, event, &mut turn) {
            self.sender = Some(sid);
            self.pre_votes.states.insert(sid, (self.now, n));
            let address = text.and_then(|text| self.read_text(&text, n.vote.leader, &mut news));
            if winner.is_some() {
                continue;
            }
            if self.reconfig {
                self.votes.align(sid, n);
            }
            let address = address.filter(|_| self.votes.accepts_introduction(sid, n.vote.leader));
            if let Some(address) = address.clone().filter(|_| self.links.candidates.len() < 16) {
                self.links.candidates.entry(n.vote.leader).or_insert(address);
            }
            let is_introduced = address.is_some() && self.links.candidates.contains_key(&n.vote.leader);
            match self.votes.receive(self.now, sid, n, is_introduced) {
                Response::Nothing => {}
                Response::Answer => {
                    let mut turn = Turn { now: self.now, own: self.votes.announcement(), out: &mut self.expected };
                    self.links.notify(sid, self.votes.rule, &mut turn);
                }
                Response::Broadcast => self.broadcast(None),
                Response::Join(vote) => winner = Some((Rule::Join, vote)),
            }
            winner = winner.or_else(|| self.conclude());
        }
        for (sid, suspect) in std::mem::take(&mut self.links.pre_votes) {
            self.pre_votes.suspects.insert(sid, (self.now, suspect));
            if suspect.0 == sid {
                self.votes.silent_leader = Some(sid);
            }
            let mut turn = Turn { now: self.now, own: self.votes.announcement(), out: &mut self.expected };
            self.links.notify(sid, Rule::PreVoteAnswer, &mut turn);
        }
        winner = winner.or_else(|| self.conclude());
        let is_valid = |text: &Vec<u8>| {
            let newer = std::str::from_utf8(text).ok().and_then(Ensemble::read);
            newer.is_some_and(|newer| newer.version > self.votes.members.active.version)
        };
        if let Some(text) = news.filter(|text| self.awaits_result && is_valid(text)) {
            self.expected.extend([Output::Activate(text), Output::Restart].map(|o| (Rule::NewerConfiguration, o)));
        } else if let Some((rule, vote)) = winner {
            self.elect(rule, vote);
        }
    }

    /// Returns the address with which a configuration text introduces `candidate`. Sets `news` to a newer configuration
    /// that has now arrived twice.
    fn read_text(&mut self, text: &[u8], candidate: Sid, news: &mut Option<Vec<u8>>) -> Option<Arc<str>> {
        let own = &self.votes.members.active.text()[..];
        let text = match wire::read_introduction(text) {
            Some((sid, address, rest)) if sid == candidate && rest == own => return Some(address.into()),
            Some((.., rest)) => rest,
            None => text,
        };
        if version_of(text) <= version_of(news.as_deref().unwrap_or(own)) {
            return None;
        }
        if let Some(at) = self.unconfirmed.iter().position(|seen| seen == text) {
            *news = Some(self.unconfirmed.remove(at));
        } else {
            self.unconfirmed.drain(..self.unconfirmed.len().saturating_sub(7));
            self.unconfirmed.push(text.to_vec());
        }
        None
    }

    /// Sends the vote to every other voter. Connections that have been silent for `quiet` are replaced first.
    fn broadcast(&mut self, quiet: Option<Millis>) {
        let mut turn = Turn { now: self.now, own: self.votes.announcement(), out: &mut self.expected };
        for sid in self.votes.voters.iter().filter(|sid| **sid != self.me) {
            if let Some(quiet) = quiet {
                self.links.drop_if_silent(*sid, None, quiet, &mut turn);
            }
            self.links.notify(*sid, self.votes.rule, &mut turn);
        }
    }

    /// Sends the pre-vote for a suspicion that began at `since`.
    pub(super) fn pre_vote(&mut self, suspect: Suspect, since: Millis, timeout_ms: Millis) {
        let counts_from = since + (timeout_ms / 4).max(1);
        self.pre_votes.own = Some((suspect, timeout_ms, counts_from));
        let mut turn = Turn { now: self.now, own: self.votes.announcement(), out: &mut self.expected };
        let asks_all = self.now >= counts_from || suspect.0 == self.me;
        for sid in self.votes.voters.iter().filter(|sid| **sid != self.me && (asks_all || **sid == suspect.0)) {
            self.links.drop_if_silent(*sid, Some(since), timeout_ms, &mut turn);
            self.links.pre_vote(*sid, suspect, &mut turn);
        }
    }

    pub(super) fn has_won_pre_vote(&self) -> bool {
        self.votes.members.is_quorum_of_either(|sid| self.pre_votes.agrees(sid, self.me, self.now))
    }

    fn conclude(&mut self) -> Option<(Rule, Vote)> {
        let (links, waits) = (&self.links, self.loading_until.is_some_and(|until| self.now < until));
        let vote =
            self.votes.conclude(self.now, |sid| links.is_unreachable(sid), |sid| waits && links.is_listening(sid));
        Some((if self.votes.own.empty { Rule::FirstLeader } else { Rule::Result }, vote?))
    }

    /// Ends the election. A server that does not know its leader's address stays LOOKING.
    pub(super) fn elect(&mut self, rule: Rule, vote: Vote) {
        if !std::mem::take(&mut self.awaits_result) {
            return;
        }
        self.expected.push_back((rule, Output::Elect(vote.leader)));
        let members = &self.votes.members;
        let listed = members.active.member(vote.leader).map(Member::quorum_list);
        self.leader_address = listed.or_else(|| self.links.candidates.get(&vote.leader).cloned());
        let kind = members.active.member(self.me).map_or(self.unlisted_kind, |own| own.kind);
        if vote.leader == self.me {
            self.votes.settle(VoterState::Leading, vote);
        } else if self.leader_address.is_some() {
            let observes = kind == MemberKind::Observer && !members.is_voter(self.me);
            self.votes.settle(if observes { VoterState::Observing } else { VoterState::Following }, vote);
        }
    }

    pub(super) fn look(&mut self, own: OwnHistory, backs: Option<Sid>) {
        self.loading_until.get_or_insert(self.now + self.loading_ms);
        self.links.forget_refusals();
        self.votes.look(self.now, own, backs);
        self.broadcast(None);
        if let Some((rule, vote)) = self.conclude() {
            self.elect(rule, vote);
        }
    }

    pub(super) fn is_election_due(&self) -> bool {
        [self.votes.deadline(), self.links.wake_at].into_iter().flatten().any(|at| at <= self.now)
    }

    /// Runs the timers that are due.
    pub(super) fn tick(&mut self) {
        if let Some(auth) = self.auth.as_mut().filter(|auth| auth.deadline().is_some_and(|at| at <= self.now)) {
            auth.tick(self.now, &mut self.expected);
            self.pass_on();
        }
        if !self.is_election_due() {
            return;
        }
        self.is_involved = true;
        self.links.tick(&mut Turn { now: self.now, own: self.votes.announcement(), out: &mut self.expected });
        if let Some((rule, vote)) = self.conclude() {
            self.elect(rule, vote);
        } else if self.votes.is_looking() && self.votes.resend(self.now) {
            self.broadcast(Some(2 * self.votes.interval));
        }
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        let auth = self.auth.as_ref().and_then(Auth::open_deadline);
        [self.votes.deadline(), self.links.deadline(), auth].into_iter().flatten().min()
    }
}
