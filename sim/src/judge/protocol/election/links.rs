//! The reference model of a server's election connections (docs/protocol/quorum.md 2.1, 2.2).

use std::collections::BTreeMap;

use core::net::SocketAddr;
use std::sync::Arc;

use quorate_core::config::{MAX_ADDRESSES, Member, PeerConfig};
use quorate_core::election::links::Announcement;
use quorate_core::event::LinkEvent;
use quorate_core::ids::{LinkId, Millis, Sid};
use quorate_core::message::VoterState;

use super::pre_vote::Suspect;
use super::wire::{self, Unread};
use super::{Expected, Output, Rule};
use crate::spec::quorum::Electorate;

/// Stands for the id of a connection that the server is about to request.
const REQUESTED: LinkId = LinkId(0);

/// A received notification with its sender and its configuration text.
pub(super) type Received = (Sid, Announcement, Option<Vec<u8>>);

/// The time, the server's current vote, and the list of what it must do.
pub(super) struct Turn<'a> {
    pub(super) now: Millis,
    pub(super) own: Announcement,
    pub(super) out: &'a mut Expected,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The handshake must arrive by this time.
    Accepted(Millis),
    Dialing(Sid),
    Established(Sid),
}

/// What a server must know about another.
#[derive(Debug, Default)]
struct Remote {
    link: Option<LinkId>,
    attempt: Option<LinkId>,
    is_owed_vote: bool,
    unsent: usize,
    heard_at: Millis,
    round_trip: Millis,
    redial_at: Option<Millis>,
    has_refused: bool,
    silences: u32,
    advertised: Option<Arc<str>>,
}

#[derive(Debug)]
pub(super) struct Links {
    me: Sid,
    pub(super) own_address: Arc<str>,
    members: Electorate,
    /// The quorum address of each candidate that votes must introduce.
    pub(super) candidates: BTreeMap<Sid, Arc<str>>,
    reconfig: bool,
    authenticates: bool,
    handshake_ms: Millis,
    remotes: BTreeMap<Sid, Remote>,
    /// The stage of each connection, and the start of its incomplete message.
    links: BTreeMap<LinkId, (Stage, Vec<u8>)>,
    /// When the server next looks at these timers. The timer may have been cancelled since it was set.
    pub(super) wake_at: Option<Millis>,
    /// The pre-votes that the current input has brought.
    pub(super) pre_votes: Vec<(Sid, Suspect)>,
}

impl Links {
    pub(super) fn new(cfg: &PeerConfig, members: Electorate) -> Self {
        Self {
            me: cfg.sid,
            own_address: members.member(cfg.sid).map_or_else(|| "".into(), Member::election_list),
            members,
            candidates: BTreeMap::new(),
            reconfig: cfg.features.reconfig,
            authenticates: cfg.quorum_logins.is_some_and(|logins| logins.learner_requires),
            handshake_ms: cfg.timing.tick_ms * cfg.timing.sync_limit,
            remotes: BTreeMap::new(),
            links: BTreeMap::new(),
            wake_at: None,
            pre_votes: Vec::new(),
        }
    }

    pub(super) fn reconfigure(&mut self, members: Electorate) {
        // A server that a configuration lacks keeps its address from the last one that listed it.
        if let Some(own) = members.active.member(self.me) {
            self.own_address = own.election_list();
        }
        let new_voters = members.proposed.iter().flat_map(|next| next.voters()).filter(|m| members.is_new(m.sid));
        self.candidates = new_voters.map(|m| (m.sid, m.quorum_list())).collect();
        self.members = members;
    }

    pub(super) fn handshake(&self) -> Vec<u8> {
        wire::handshake(self.me, &self.own_address)
    }

    pub(super) fn owns(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    pub(super) fn is_established(&self, link: LinkId) -> bool {
        matches!(self.links.get(&link), Some((Stage::Established(_), _)))
    }

    pub(super) fn has_connections(&self) -> bool {
        self.remotes.values().any(|remote| remote.link.is_some())
    }

    pub(super) fn is_unreachable(&self, sid: Sid) -> bool {
        self.remotes.get(&sid).is_some_and(|remote| remote.link.is_none() && remote.has_refused)
    }

    pub(super) fn is_listening(&self, sid: Sid) -> bool {
        self.remotes.get(&sid).is_some_and(|r| r.link.is_some() || (r.silences > 0 && !r.has_refused))
    }

    pub(super) fn forget_refusals(&mut self) {
        self.remotes.values_mut().for_each(|remote| remote.has_refused = false);
    }

    /// Records the id of the connection that the server has requested to `sid`.
    pub(super) fn requested(&mut self, sid: Sid, link: LinkId) {
        self.remotes.entry(sid).or_default().attempt = Some(link);
        self.links.insert(link, (Stage::Dialing(sid), Vec::new()));
    }

    /// Sends the vote to `sid` now, or as soon as there is a free connection.
    pub(super) fn notify(&mut self, sid: Sid, rule: Rule, turn: &mut Turn<'_>) {
        let remote = self.remotes.entry(sid).or_default();
        remote.is_owed_vote = true;
        match remote.link {
            Some(link) if remote.unsent == 0 && turn.own.round != 0 => {
                let candidate = turn.own.vote.leader;
                let line = self.candidates.get(&candidate).map(|address| format!("#candidate.{candidate}={address}\n"));
                let frame = wire::notification(&turn.own, &line.unwrap_or_default(), self.members.active.text());
                (remote.is_owed_vote, remote.unsent) = (false, frame.len());
                turn.out.push_back((rule, Output::Send(link, frame)));
            }
            None if remote.attempt.is_none() => {
                let listed = || self.members.member(sid).map(Member::election_list);
                if let Some(address) = remote.advertised.clone().or_else(listed) {
                    (remote.attempt, remote.heard_at) = (Some(REQUESTED), turn.now);
                    turn.out.push_back((rule, Output::Connect(sid, address)));
                }
            }
            _ => {}
        }
    }

    /// Sends a pre-vote to `sid` if its connection is free, or connects if there is none.
    pub(super) fn pre_vote(&mut self, sid: Sid, suspect: Suspect, turn: &mut Turn<'_>) {
        let remote = self.remotes.entry(sid).or_default();
        let Some(link) = remote.link else { return self.notify(sid, Rule::PreVote, turn) };
        if remote.unsent == 0 {
            let frame = wire::pre_vote(suspect);
            remote.unsent = frame.len();
            turn.out.push_back((Rule::PreVote, Output::Send(link, frame)));
        }
    }

    /// Replaces the connection to `sid` if it has been silent for too long after `since`, at first for `quiet`. Only a
    /// pre-vote has such a time, and it replaces an attempt too.
    pub(super) fn drop_if_silent(&mut self, sid: Sid, since: Option<Millis>, quiet: Millis, turn: &mut Turn<'_>) {
        if let Some(remote) = self.remotes.get_mut(&sid)
            && let Some(link) = remote.link.or_else(|| since.and(remote.attempt))
            && turn.now - remote.heard_at.max(since.unwrap_or(Millis::MIN)) > quiet << remote.silences
        {
            remote.silences = 6.min(remote.silences + 1);
            self.close(link, Rule::SilentLink, turn.out);
        }
    }

    pub(super) fn hang_up(&mut self, out: &mut Expected) {
        for link in self.remotes.values().filter_map(|remote| remote.link).collect::<Vec<_>>() {
            self.close(link, Rule::HangUp, out);
        }
    }

    fn close(&mut self, link: LinkId, rule: Rule, out: &mut Expected) {
        self.forget(link);
        out.push_back((rule, Output::Close(link)));
    }

    /// Removes a connection and returns its stage.
    fn forget(&mut self, link: LinkId) -> Option<Stage> {
        let (stage, _) = self.links.remove(&link)?;
        let (Stage::Dialing(sid) | Stage::Established(sid)) = stage else { return Some(stage) };
        let remote = self.remotes.get_mut(&sid)?;
        let is_forgotten = if stage == Stage::Dialing(sid) {
            remote.attempt.take_if(|attempt| *attempt == link).is_some()
                && remote.advertised.is_some()
                && remote.link.is_none()
        } else {
            (remote.link, remote.unsent, remote.advertised) = (None, 0, None);
            self.members.member(sid).is_none()
        };
        if is_forgotten {
            self.remotes.remove(&sid);
        }
        Some(stage)
    }

    fn wake_by(&mut self, at: Millis) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Handles an event, and returns the notifications that it completes.
    pub(super) fn on_event(&mut self, link: LinkId, event: &LinkEvent<'_>, turn: &mut Turn<'_>) -> Vec<Received> {
        let stage = self.links.get(&link).map(|(stage, _)| *stage);
        match (event, stage) {
            (LinkEvent::Opened { .. }, None) => {
                if self.links.values().filter(|(stage, _)| matches!(stage, Stage::Accepted(_))).count() >= 256 {
                    self.close(link, Rule::BadLink, turn.out);
                } else {
                    self.links.insert(link, (Stage::Accepted(turn.now + self.handshake_ms), Vec::new()));
                    self.wake_by(turn.now + self.handshake_ms);
                }
            }
            (LinkEvent::Opened { .. }, Some(Stage::Dialing(sid))) => self.on_connected(link, sid, turn),
            (LinkEvent::Closed, _) => self.on_closed(link, turn),
            (LinkEvent::Drained(count), Some(Stage::Established(sid))) => {
                let remote = self.remotes.entry(sid).or_default();
                remote.unsent = remote.unsent.saturating_sub(*count);
                if remote.is_owed_vote {
                    self.notify(sid, Rule::DeferredVote, turn);
                }
            }
            (LinkEvent::Bytes(bytes) | LinkEvent::Messages { bytes, .. }, _) => return self.read(link, bytes, turn),
            _ => {}
        }
        Vec::new()
    }

    fn on_connected(&mut self, link: LinkId, sid: Sid, turn: &mut Turn<'_>) {
        let handshake = if self.authenticates { Vec::new() } else { self.handshake() };
        let (length, remote) = (handshake.len(), self.remotes.entry(sid).or_default());
        remote.round_trip = turn.now - remote.heard_at;
        if remote.link.is_some() {
            return self.close(link, Rule::OneLink, turn.out);
        }
        turn.out.extend((length > 0).then_some((Rule::Handshake, Output::Send(link, handshake))));
        if sid > self.me {
            remote.has_refused = false;
            return self.close(link, Rule::LargerIdConnects, turn.out);
        }
        self.establish(link, sid, turn);
        self.remotes.entry(sid).or_default().unsent += length;
    }

    fn on_closed(&mut self, link: LinkId, turn: &mut Turn<'_>) {
        let Some(stage @ (Stage::Dialing(sid) | Stage::Established(sid))) = self.forget(link) else { return };
        let Some(remote) = self.remotes.get_mut(&sid) else { return };
        remote.has_refused = stage == Stage::Dialing(sid);
        if remote.has_refused || turn.own.state != VoterState::Looking {
            return;
        }
        if sid < self.me {
            return self.notify(sid, Rule::Redial, turn);
        }
        let at = turn.now + (4 * remote.round_trip).max(50);
        remote.redial_at = Some(at);
        self.wake_by(at);
    }

    fn close_established(&mut self, sid: Sid, out: &mut Expected) {
        if let Some(old) = self.remotes.get(&sid).and_then(|remote| remote.link) {
            self.close(old, Rule::OneLink, out);
        }
    }

    fn establish(&mut self, link: LinkId, sid: Sid, turn: &mut Turn<'_>) {
        self.close_established(sid, turn.out);
        self.links.entry(link).and_modify(|(stage, _)| *stage = Stage::Established(sid));
        let remote = self.remotes.entry(sid).or_default();
        remote.attempt.take_if(|attempt| *attempt == link);
        (remote.link, remote.heard_at, remote.redial_at, remote.has_refused) = (Some(link), turn.now, None, false);
        self.notify(sid, Rule::NewLink, turn);
    }

    fn read(&mut self, link: LinkId, bytes: &[u8], turn: &mut Turn<'_>) -> Vec<Received> {
        let mut all = self.links.get_mut(&link).map(|(_, held)| std::mem::take(held)).unwrap_or_default();
        all.extend_from_slice(bytes);
        let (mut rest, mut received) = (&all[..], Vec::new());
        while let Some((stage, held)) = self.links.get_mut(&link) {
            let start = rest;
            let result = match *stage {
                Stage::Dialing(_) => Err(Unread::Malformed),
                Stage::Accepted(_) => wire::take_handshake(&mut rest).map(Ok),
                Stage::Established(sid) => wire::take_frame(&mut rest).map(|payload| Err((sid, payload))),
            };
            match result {
                Ok(Ok((sid, addresses))) => self.on_handshake(link, sid, addresses, turn),
                Ok(Err((sid, payload))) => {
                    if let Some((n, text)) = wire::read_notification(payload) {
                        received.push((sid, n, text.filter(|_| self.reconfig).map(<[u8]>::to_vec)));
                    } else if let Some(suspect) = wire::read_pre_vote(payload) {
                        self.pre_votes.push((sid, suspect));
                    } else {
                        continue;
                    }
                    let remote = self.remotes.entry(sid).or_default();
                    (remote.heard_at, remote.has_refused, remote.silences) = (turn.now, false, 0);
                }
                Err(Unread::Malformed) => self.close(link, Rule::BadLink, turn.out),
                Err(Unread::Incomplete) => {
                    *held = start.to_vec();
                    break;
                }
            }
        }
        received
    }

    fn on_handshake(&mut self, link: LinkId, sid: Sid, addresses: Option<&str>, turn: &mut Turn<'_>) {
        let is_unlisted = |sid: Sid| self.members.member(sid).is_none();
        let has_no_place = self.remotes.keys().filter(|sid| is_unlisted(**sid)).count() >= 16;
        let is_unknown = is_unlisted(sid) && !self.remotes.contains_key(&sid);
        if sid == self.me || (is_unknown && (has_no_place || (sid < self.me && !self.reconfig))) {
            return self.close(link, Rule::BadLink, turn.out);
        }
        if sid > self.me {
            return self.establish(link, sid, turn);
        }
        self.close_established(sid, turn.out);
        self.close(link, Rule::LargerIdConnects, turn.out);
        if let Some(address) = addresses.and_then(|addresses| self.address_to_call(sid, addresses)) {
            let stale = self.remotes.get(&sid).and_then(|r| r.attempt.filter(|_| r.advertised.is_none()));
            stale.into_iter().for_each(|attempt| self.close(attempt, Rule::CallBack, turn.out));
            self.remotes.entry(sid).or_default().advertised = Some(address);
        }
        self.notify(sid, Rule::CallBack, turn);
    }

    /// Returns the addresses from a handshake, if the sender is no member or has moved.
    fn address_to_call(&self, sid: Sid, addresses: &str) -> Option<Arc<str>> {
        let is_usable = |a: &&str| !a.is_empty() && !a.parse::<SocketAddr>().is_ok_and(|a| a.ip().is_unspecified());
        let usable: Vec<&str> = addresses.split('|').filter(is_usable).take(MAX_ADDRESSES).collect();
        let is_as_listed = |m: &Member| usable.iter().all(|a| m.election_addresses().any(|known| known == *a));
        if self.members.member(sid).is_some_and(|member| !self.reconfig || is_as_listed(member)) {
            return None;
        }
        if usable.is_empty() { addresses.split('|').next().map(Into::into) } else { Some(usable.join("|").into()) }
    }

    /// Runs the timers that are due.
    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        if self.wake_at.is_none_or(|at| at > now) {
            return;
        }
        let due = self.remotes.iter_mut().filter_map(|(sid, r)| r.redial_at.take_if(|at| *at <= now).map(|_| *sid));
        for sid in due.collect::<Vec<_>>() {
            if turn.own.state == VoterState::Looking {
                self.notify(sid, Rule::Redial, turn);
            }
        }
        let late = self.links.iter().filter(|(_, (stage, _))| matches!(stage, Stage::Accepted(by) if *by <= now));
        for link in late.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.close(link, Rule::BadLink, turn.out);
        }
        self.wake_at = self.deadline();
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        let limit = |(stage, _): &(Stage, _)| if let Stage::Accepted(by) = stage { Some(*by) } else { None };
        self.links.values().filter_map(limit).chain(self.remotes.values().filter_map(|r| r.redial_at)).min()
    }
}
