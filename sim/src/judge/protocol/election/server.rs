//! Compares one server with its model, and tells the model about the changes of role that other rules judge.
//!
//! A server handles its input, then runs its timers, and then changes its role if it must. Only the actions show where
//! the timers ran, so the model runs its own at the first action that it cannot explain otherwise.

use std::sync::Arc;

use quorate_core::election::Election;
use quorate_core::error::CloseReason;
use quorate_core::event::{Action, AdminCommand, Event, Health, Input, LinkEvent, Port, Role};
use quorate_core::ids::{Epoch, LinkId, Millis, Now, Sid};
use quorate_core::internal::{accepted_epoch, damaged_log_end, defers_for_slow_disk, has_wrong_tree};
use quorate_core::message::{Vote, VoterState};
use quorate_core::{Configuration, Peer};

use super::model::Model;
use super::{Output, Rule, wire};
use crate::judge::protocol::Rulebook;
use crate::spec::quorum::Electorate;
use crate::world::node::Node;

/// The actions of an input do not show the order of the server's steps, as when it starts two elections at once.
pub(super) struct Ambiguous;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum InputKind {
    Tick,
    Disk,
    Drained,
    Resolve,
    Other,
}

/// The input that a server is handling.
#[derive(Clone, Copy, Debug)]
struct Current {
    kind: InputKind,
    /// The server's role before the input.
    role: Role,
    /// The server's epoch before the input.
    epoch: Epoch,
    was_serving: bool,
    has_run_timers: bool,
    has_packet: bool,
    has_left_role: bool,
    has_hung_up: bool,
    /// Whether the previous leader has named the winner of the election that has just started.
    skips: bool,
    /// The epoch that the server has accepted as a leader, or acknowledged as a learner.
    learned: Option<Epoch>,
    is_up_to_date: bool,
}

#[derive(Debug)]
pub(super) struct Server {
    model: Model,
    current: Option<Current>,
    elections: u64,
    is_stopping: bool,
    elected_at: Millis,
    /// Whether a packet has arrived on a quorum link since the last election.
    has_learners: bool,
    /// The number of times that the server has stopped leading since it last served.
    step_downs: u32,
    /// When a learner last had a reason to think that its leader is alive.
    heard_at: Millis,
    needs_timer_check: bool,
}

impl Server {
    pub(super) const fn new(model: Model) -> Self {
        Self {
            model,
            current: None,
            elections: 0,
            is_stopping: false,
            elected_at: 0,
            has_learners: false,
            step_downs: 0,
            heard_at: 0,
            needs_timer_check: false,
        }
    }

    pub(super) fn begin_input(&mut self, peer: &Peer, now: Millis, input: &Input<'_>) -> Result<(), Ambiguous> {
        let kind = match input {
            Input::Tick => InputKind::Tick,
            Input::Disk { .. } => InputKind::Disk,
            Input::Link { event: LinkEvent::Drained(_), .. } => InputKind::Drained,
            Input::Admin(AdminCommand::Resolve(_)) => InputKind::Resolve,
            _ => InputKind::Other,
        };
        self.is_stopping |= matches!(input, Input::Admin(AdminCommand::Shutdown));
        if self.is_stopping && self.model.awaits_result {
            // Nothing shows when a server that shuts down gives up its election.
            return Err(Ambiguous);
        }
        if let Input::Link { link, event: LinkEvent::Bytes(_) | LinkEvent::Messages { .. } } = input
            && !link.is_accepted()
            && !self.model.links.owns(*link)
        {
            self.heard_at = now;
        }
        self.current = Some(Current {
            kind,
            role: peer.role(),
            epoch: peer.epoch(),
            was_serving: peer.serving(),
            has_run_timers: false,
            has_packet: false,
            has_left_role: false,
            has_hung_up: false,
            skips: false,
            learned: None,
            is_up_to_date: false,
        });
        self.model.on_input(now, input);
        Ok(())
    }

    pub(super) const fn on_packet(&mut self) {
        self.has_learners = true;
        if let Some(current) = &mut self.current {
            current.has_packet = true;
        }
    }

    /// Passes the server's configurations to the model. P3 checks that they are the right ones.
    fn take_members(&mut self, peer: &Peer) {
        let cfg = peer.config();
        let Some(active) = cfg.ensemble.as_ref().filter(|_| cfg.features.reconfig) else { return };
        let (known, proposed) = (&self.model.votes.members, peer.election().and_then(Election::proposed));
        let version = |members: &Arc<Configuration>| members.version;
        let is_equal =
            active.version == known.active.version && proposed.map(version) == known.proposed.as_ref().map(version);
        if !is_equal {
            self.model.reconfigure(Electorate { active: active.clone(), proposed: proposed.cloned() });
        }
    }

    /// Recovery activates configurations without an action, either before or after the timers run.
    fn check_order(&self, peer: &Peer, current: &Current) -> Result<(), Ambiguous> {
        let cfg = peer.config();
        let is_new = |active: &Arc<Configuration>| active.version != self.model.votes.members.active.version;
        let may_matter = current.role == Role::Recovering && cfg.features.reconfig && self.model.is_election_due();
        if may_matter && cfg.ensemble.as_ref().is_some_and(is_new) { Err(Ambiguous) } else { Ok(()) }
    }

    fn run_timers(&mut self, peer: &Peer, current: &mut Current) {
        if !std::mem::replace(&mut current.has_run_timers, true) {
            if current.kind == InputKind::Resolve && current.role != Role::Recovering && peer.role() == Role::Recovering
            {
                // The server reloads its data, and its old vote must not count meanwhile.
                let votes = &mut self.model.votes;
                votes.settle(VoterState::Following, votes.announcement().vote);
                self.model.awaits_result = false;
            }
            self.model.tick();
        }
    }

    pub(super) fn on_action(
        &mut self,
        node: &Node,
        peer: &Peer,
        (action, bytes): (&Action, &[u8]),
        rulebook: &mut Rulebook,
    ) -> Result<(), Ambiguous> {
        let Some(mut current) = self.current else { return Ok(()) };
        self.check_order(peer, &current)?;
        // A link whose wait for authentication is over may be passed on, and closed by another part of the server.
        if let Action::Close { link, .. } = action
            && link.is_accepted()
            && self.model.expected.is_empty()
            && self.model.auth.as_ref().is_some_and(|auth| auth.is_due(*link, self.model.now))
        {
            self.run_timers(peer, &mut current);
        }
        match action {
            Action::Send { link, .. } if self.concerns(node, *link) => {
                self.on_send(peer, &mut current, (node, *link), bytes, rulebook);
            }
            Action::Close { link, why } if self.concerns(node, *link) => {
                self.on_close(peer, &mut current, (node, *link), why, rulebook);
            }
            Action::Connect { link, port: Port::Election, address } => {
                let matches = |output: &Output| matches!(output, Output::Connect(_, to) if to == address);
                let happened = || format!("connects to {address}");
                if let Some(Output::Connect(sid, _)) = self.take(peer, &mut current, matches, happened, rulebook) {
                    self.model.links.requested(sid, *link);
                }
            }
            Action::Connect { port: Port::Quorum, address, .. } => {
                let may_use_master = self.model.votes.state == VoterState::Observing;
                if !(may_use_master && peer.config().observer_port.is_some()) {
                    let holds = self.model.leader_address.as_ref() == Some(address);
                    rulebook.require(Rule::LeaderAddress, holds, || format!("the server connects to {address}"));
                }
            }
            Action::Pause(link) | Action::Resume(link) if !link.is_accepted() => self.heard_at = self.model.now,
            Action::Unlisten(Port::Quorum) if self.model.votes.state == VoterState::Leading => {
                self.on_step_down(&mut current)?;
            }
            Action::Event(event) => self.on_event(node, peer, &mut current, event, rulebook)?,
            _ => {}
        }
        self.current = Some(current);
        Ok(())
    }

    fn is_authenticating(&self, link: LinkId) -> bool {
        self.model.auth.as_ref().is_some_and(|auth| auth.holds(link))
    }

    fn is_next_on(&self, link: LinkId) -> bool {
        self.model.expected.front().is_some_and(|(_, output)| output.link() == Some(link))
    }

    fn concerns(&self, node: &Node, link: LinkId) -> bool {
        self.is_next_on(link) || self.is_authenticating(link) || node.port_of(link) == Some(Port::Election)
    }

    /// Takes the next expected output, which must be what the server did.
    fn take(
        &mut self,
        peer: &Peer,
        current: &mut Current,
        matches: impl FnOnce(&Output) -> bool,
        happened: impl FnOnce() -> String,
        rulebook: &mut Rulebook,
    ) -> Option<Output> {
        if self.model.expected.is_empty() {
            self.run_timers(peer, current);
        }
        let Some((rule, output)) = self.model.expected.pop_front() else {
            rulebook.require(Rule::NothingElse, false, || format!("the server {}", happened()));
            return None;
        };
        let holds = matches(&output);
        rulebook.require(rule, holds, || format!("the server {}, but it must {output}", happened()));
        holds.then_some(output)
    }

    /// One action may send several messages, or a part of one.
    fn on_send(
        &mut self,
        peer: &Peer,
        current: &mut Current,
        (node, link): (&Node, LinkId),
        mut bytes: &[u8],
        rulebook: &mut Rulebook,
    ) {
        while !bytes.is_empty() && self.concerns(node, link) {
            let agrees = |sent: &[u8]| sent.starts_with(bytes) || bytes.starts_with(sent);
            let matches = |output: &Output| matches!(output, Output::Send(on, sent) if *on == link && agrees(sent));
            let happened = || format!("sends {} on link {}", wire::describe(bytes), link.0);
            let Some(Output::Send(_, sent)) = self.take(peer, current, matches, happened, rulebook) else { return };
            if let Some(rest) = sent.get(bytes.len()..).filter(|rest| !rest.is_empty()) {
                self.model.expected.push_front((Rule::NewLink, Output::Send(link, rest.to_vec())));
            }
            bytes = bytes.get(sent.len()..).unwrap_or_default();
        }
    }

    fn on_close(
        &mut self,
        peer: &Peer,
        current: &mut Current,
        (node, link): (&Node, LinkId),
        why: &CloseReason,
        rulebook: &mut Rulebook,
    ) {
        let (is_timeout, is_next) = (matches!(why, CloseReason::Timeout(_)), self.is_next_on(link));
        let model = &mut self.model;
        let has_expired = is_timeout && model.auth.as_ref().is_some_and(|auth| auth.is_due(link, model.now));
        let is_learners = !link.is_accepted() && node.port_of(link) == Some(Port::Quorum) && !is_next && !has_expired;
        if !is_learners {
            if is_timeout && model.expected.is_empty() && !model.votes.is_looking() && model.links.is_established(link)
            {
                let may_hang_up = current.has_left_role || current.was_serving;
                rulebook.require(Rule::HangUp, may_hang_up, || "the server closes its election connections".into());
                (current.has_left_role, current.has_hung_up) = (true, true);
                model.links.hang_up(&mut model.expected);
            }
            let matches = |output: &Output| *output == Output::Close(link);
            self.take(peer, current, matches, || format!("closes link {} ({why})", link.0), rulebook);
        }
        self.model.auth.iter_mut().for_each(|auth| auth.abandon(link));
    }

    fn on_step_down(&mut self, current: &mut Current) -> Result<(), Ambiguous> {
        let had_quorum = current.role == Role::Leading && current.epoch > 0;
        if !had_quorum && (current.role != Role::Leading || current.has_packet) {
            // This input may have completed the quorum.
            return Err(Ambiguous);
        }
        let votes = &mut self.model.votes;
        votes.failed_wins = if had_quorum { 0 } else { votes.failed_wins + 1 };
        votes.settle(VoterState::Following, votes.announcement().vote);
        self.step_downs += 1;
        current.has_left_role = true;
        Ok(())
    }

    fn on_event(
        &mut self,
        node: &Node,
        peer: &Peer,
        current: &mut Current,
        event: &Event,
        rulebook: &mut Rulebook,
    ) -> Result<(), Ambiguous> {
        match event {
            Event::Login(step) if node.port_of(step.link) != Some(Port::Client) => {
                let before = step.before.as_ref().map(|token| token.0.to_vec());
                let asked = Output::Verify(step.link, before, step.token.0.to_vec());
                self.take(peer, current, |output| *output == asked, || format!("does {asked}"), rulebook);
            }
            Event::ElectionStarted { round, .. } => self.on_election(peer, current, *round, rulebook)?,
            &Event::PreVote { leader, epoch, timeout_ms, suspected_ms } => {
                self.run_timers(peer, current);
                self.require_done(rulebook);
                self.model.pre_vote((leader, epoch), self.model.now - suspected_ms, timeout_ms);
            }
            Event::PreVoteWon(leader) => {
                self.run_timers(peer, current);
                rulebook.require(Rule::PreVoteQuorum, self.model.has_won_pre_vote(), || {
                    format!("the server gives up server {leader}")
                });
                self.model.votes.silent_leader = Some(*leader);
            }
            Event::Elected { leader, .. } => {
                if std::mem::take(&mut current.skips) {
                    let own = self.model.votes.own;
                    self.model.elect(Rule::Result, Vote { leader: *leader, zxid: own.zxid, epoch: own.epoch });
                }
                let matches = |output: &Output| *output == Output::Elect(*leader);
                self.take(peer, current, matches, || format!("elects server {leader}"), rulebook);
                (self.elected_at, self.has_learners) = (self.model.now, false);
            }
            Event::MembersInForce { text, .. } => {
                if matches!(self.model.expected.front(), Some((_, Output::Activate(_)))) {
                    let matches = |output: &Output| matches!(output, Output::Activate(newer) if **newer == **text);
                    self.take(peer, current, matches, || "activates another configuration".into(), rulebook);
                }
                if let Some(active) = Configuration::read(text.clone()) {
                    self.model.reconfigure(Electorate { active, proposed: None });
                }
            }
            Event::EpochAccepted(epoch) if self.model.votes.state == VoterState::Leading => {
                current.learned = Some(*epoch)
            }
            Event::NewLeaderAcked { epoch, .. } => (current.learned, self.heard_at) = (Some(*epoch), self.model.now),
            Event::UpToDate { .. } => (current.is_up_to_date, self.heard_at) = (true, self.model.now),
            _ => {}
        }
        Ok(())
    }

    fn on_election(
        &mut self,
        peer: &Peer,
        current: &mut Current,
        round: i64,
        rulebook: &mut Rulebook,
    ) -> Result<(), Ambiguous> {
        let (Some(election), me) = (peer.election(), peer.config().sid) else { return Ok(()) };
        let now = Now { mono_ms: self.model.now, wall_ms: 0 };
        self.elections += 1;
        if peer.view(now).elections != self.elections
            || (current.is_up_to_date && self.model.votes.remembers_failures())
        {
            return Err(Ambiguous);
        }
        let has_adopted = self.model.expected.front().is_some_and(|(_, output)| *output == Output::Restart);
        self.model.expected.drain(..usize::from(has_adopted));
        let was_idle = matches!(current.role, Role::Recovering | Role::Looking) && !self.model.awaits_result;
        if !(has_adopted || current.kind == InputKind::Resolve || (current.kind == InputKind::Disk && was_idle)) {
            self.run_timers(peer, current);
        }
        self.require_done(rulebook);
        if self.model.awaits_result {
            let has_cause = has_adopted || current.kind == InputKind::Resolve || self.model.votes.own.damaged;
            let has_cause = has_cause || has_wrong_tree(peer);
            rulebook.require(Rule::Restart, has_cause, || "the server starts its election again".into());
        }
        let (own, status) = (election.own_history(), peer.history_status());
        let is_superseded = peer.config().ensemble.as_ref().is_some_and(|members| members.is_superseded());
        let must_abstain = status.health == Health::Damaged || is_superseded || peer.conflicts(now).contains(&me);
        let may_abstain = must_abstain || self.step_downs > 0 || has_wrong_tree(peer);
        let is_true = (own.zxid, own.epoch) == (peer.logged_zxid(), status.current_epoch)
            && own.empty == (status.health == Health::Empty)
            && if own.damaged { may_abstain } else { !must_abstain };
        rulebook.require(Rule::OwnHistory, is_true, || format!("the server votes with {own:?}"));
        let may_support = !is_superseded && !peer.conflicts(now).contains(&me);
        self.model.votes.log_end = damaged_log_end(peer).filter(|_| may_support);
        self.model.votes.accepted_epoch = accepted_epoch(peer);
        if peer.config().features.reconfig {
            self.model.reconfigure(Electorate::at_election(&self.model.votes.members.active, peer));
        }
        (current.has_left_role, current.learned, current.is_up_to_date) = (true, None, false);
        (self.model.awaits_result, self.model.is_involved) = (true, true);
        current.skips = !election.looking() && self.model.votes.voters != [me];
        if current.skips {
            self.model.votes.skip(own);
        } else {
            self.model.votes.has_slow_disk = defers_for_slow_disk(peer);
            self.model.look(own, status.awaits);
        }
        let holds = round == self.model.votes.round;
        rulebook.require(Rule::FirstVote, holds, || format!("the server starts round {round}"));
        Ok(())
    }

    fn require_done(&mut self, rulebook: &mut Rulebook) {
        if let Some((rule, output)) = self.model.expected.pop_front() {
            rulebook.require(rule, false, || format!("the server does not {output}"));
            self.model.expected.clear();
        }
    }

    /// Checks the state in which the last input has left the server.
    pub(super) fn end_input(&mut self, peer: &Peer, rulebook: &mut Rulebook) -> Result<(), Ambiguous> {
        let (Some(mut current), Some(election)) = (self.current.take(), peer.election()) else { return Ok(()) };
        self.check_order(peer, &current)?;
        let now = self.model.now;
        // After the mere completion of a write, a server may leave its timers to the next input.
        let may_put_off =
            current.kind == InputKind::Disk || (current.kind == InputKind::Drained && !self.model.awaits_result);
        if !may_put_off || (self.model.is_election_due() && election.next_deadline().is_none_or(|at| at > now)) {
            self.run_timers(peer, &mut current);
        }
        self.require_done(rulebook);
        self.take_members(peer);
        if current.role == Role::Recovering && self.model.votes.members.active.member(peer.config().sid).is_none() {
            // The server's address is from a configuration that recovery has activated and replaced without an action.
            self.model.links.own_address = election.handshake().addresses.join("|").into();
        }
        let (role, is_serving) = (peer.role(), peer.serving() && peer.role() != Role::ReadOnly);
        if is_serving {
            self.model.votes.forget_failures();
            self.step_downs = 0;
        } else if current.is_up_to_date && self.model.votes.remembers_failures() {
            return Err(Ambiguous);
        }
        if !self.model.votes.is_looking() {
            self.model.links.candidates.retain(|sid, _| election.candidate(*sid).is_some());
        }
        self.check_announcement(peer, election, &current, rulebook);
        let is_learner = matches!(current.role, Role::Following | Role::Observing);
        if is_learner
            && current.was_serving
            && current.kind == InputKind::Tick
            && (current.has_left_role || !is_serving)
        {
            self.check_hang_up(peer, &current, rulebook);
        }
        if role == Role::Leading && (self.model.is_involved || current.kind == InputKind::Tick) {
            self.check_leader(peer, election, &current, rulebook);
        }
        self.needs_timer_check |= self.model.is_involved;
        Ok(())
    }

    fn check_announcement(&mut self, peer: &Peer, election: &Election, current: &Current, rulebook: &mut Rulebook) {
        let (actual, votes) = (election.announcement(), &mut self.model.votes);
        if let Some(epoch) = current.learned {
            let state = if peer.role() == Role::Following { VoterState::Following } else { votes.state };
            // A server that has already left its role may not have used the epoch.
            let is_gone = peer.epoch() != epoch;
            let (state, epoch) = if is_gone { (actual.state, actual.vote.epoch) } else { (state, epoch) };
            votes.settle(state, Vote { epoch, ..votes.announcement().vote });
            votes.rule = Rule::EpochInVote;
        } else if !self.model.is_involved && !current.has_left_role {
            return;
        }
        let expected = votes.announcement();
        rulebook.require(votes.rule, actual == expected, || {
            format!("the server is {}, instead of {}", wire::describe_vote(&actual), wire::describe_vote(&expected))
        });
        rulebook.require(
            Rule::NothingElse,
            (peer.role() == Role::Leading) == (actual.state == VoterState::Leading),
            || format!("the server is {} and announces {:?}", peer.role().name(), actual.state),
        );
    }

    fn check_hang_up(&self, peer: &Peer, current: &Current, rulebook: &mut Rulebook) {
        let (timing, silence) = (&peer.config().timing, self.model.now - self.heard_at);
        if silence >= timing.tick_ms * timing.sync_limit && !self.is_stopping {
            rulebook.require(Rule::HangUp, current.has_hung_up || !self.model.links.has_connections(), || {
                format!("the server keeps its election connections after {silence} ms without its leader")
            });
        }
    }

    fn check_leader(&self, peer: &Peer, election: &Election, current: &Current, rulebook: &mut Rulebook) {
        let (now, votes) = (self.model.now, &self.model.votes);
        let mut probe = |at: Millis, follower: Option<(Sid, Millis)>| {
            let later = Now { mono_ms: at, wall_ms: 0 };
            let actual =
                (election.outvoted(follower.into_iter()), election.others_are_looking(later, follower.into_iter()));
            rulebook.require(Rule::Support, actual == votes.prospects(at, follower), || {
                format!("the leader finds (outvoted, others are LOOKING) = {actual:?} with the follower {follower:?}")
            });
        };
        if let Some(sid) = self.model.sender.filter(|sid| votes.members.is_voter(*sid)) {
            for beyond in 0..2 {
                probe(now + votes.silence_ms() + beyond, None);
                probe(now, Some((sid, now - votes.max_interval - beyond)));
            }
        } else if self.elected_at == now {
            probe(now, None);
        }
        let needs_others = || !votes.members.is_quorum_of_either(|sid| sid == peer.config().sid);
        if current.has_run_timers && !self.has_learners && !peer.serving() && needs_others() {
            let ticks = (now - self.elected_at) / peer.config().timing.tick_ms;
            let backoff = self.step_downs.checked_sub(1).map_or(0, |doublings| 1 << doublings.min(3));
            let (is_outvoted, others_look) = votes.prospects(now, None);
            let is_abandoned = ticks >= backoff && (is_outvoted || (others_look && ticks >= 1));
            rulebook.require(Rule::Abandoned, !is_abandoned, || format!("the leader still waits after {ticks} ticks"));
        }
    }

    pub(super) fn end_turn(&mut self, peer: &Peer, rulebook: &mut Rulebook) {
        // A server that stops takes no result of an election, and sets no timer for it.
        let has_given_up = self.is_stopping && self.model.votes.is_looking();
        if std::mem::take(&mut self.needs_timer_check)
            && !has_given_up
            && let Some(due) = self.model.deadline().filter(|due| *due > self.model.now)
        {
            let set = peer.next_deadline();
            rulebook.require(Rule::Timer, set.is_some_and(|at| at <= due), || {
                format!("the server sets its timer to {set:?} instead of {due} ms")
            });
        }
    }
}
