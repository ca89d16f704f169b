//! Fast leader election, wire-compatible with ZooKeeper's `FastLeaderElection` (docs/protocol/quorum.md 2).
//!
//! A server without a leader is LOOKING. It starts a new round, votes for itself, and sends that vote to every voter in
//! a *notification*. When it receives a better vote, it adopts that vote and broadcasts it. Votes are ordered by epoch,
//! then by last zxid, then by server id, so the voters converge on the candidate with the newest history. The election
//! ends when a quorum agrees and no better vote arrives for a short time. A server that starts late instead joins the
//! leader that a quorum reports following.
//!
//! The election only picks a likely leader, and safety never depends on it: ZAB's discovery phase ([`crate::zab`])
//! stops a wrong winner from becoming established.
//!
//! `fle` holds the voting logic, [`links`] manages the connections, and [`Election`] combines the two.

mod by_sid;
mod candidates;
pub(crate) mod fle;
mod invariants;
pub mod links;
mod pre_vote;
mod reconfig;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Configuration, PeerConfig, Timing};
use crate::event::{Action, Event, LinkEvent, Outbox, Port};
use crate::ids::{Epoch, LinkId, Millis, Now, Sid, Zxid, earlier};
use crate::knob::Knob;
use crate::lineage::Greeting;
use crate::mutant::plant;
use crate::quorum::{Census, Founding, Verifier};
use crate::wire::notification::{ElectionHandshake, Notification, Vote, VoterState};
pub(crate) use fle::Circumstances;
pub use fle::Decision;
use fle::{FastLeaderElection, Reaction};
use links::{Announcement, Ctx, Links, ReceivedNotification};

/// The state of this server's history, which determines its vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OwnHistory {
    /// The last zxid in the log. It is never taken from the in-memory tree (ZOOKEEPER-2678).
    pub zxid: Zxid,
    /// The current epoch, as stored on disk.
    pub epoch: Epoch,
    /// Whether durable data was lost. A damaged server cannot lead, and votes only if it knows how far its log went.
    pub damaged: bool,
    /// Whether the server has no history. An empty server votes only if no other server is known to have data, or every
    /// voter is LOOKING.
    pub empty: bool,
}

/// One server's election state, which lasts across all of its elections.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Election {
    pub(crate) links: Links,
    fle: FastLeaderElection,
    started: bool,
    pre_votes: pre_vote::PreVotes,
    /// Whether the server that this one has elected has since voted for another, until that is taken.
    has_leader_declined: bool,
    looking_since: Millis,
    /// When to next log why no leader can be elected.
    next_report_at: Millis,
    /// Whether `reconfigEnabled` is set, so that other servers may know a newer configuration.
    reconfig: bool,
    /// The newer configurations that other servers have sent.
    newer_configs: reconfig::NewerConfigs,
    /// The time until which an empty server waits for voters that are still loading their data.
    waits_for_loading_until: Option<Millis>,
    tick_ms: Millis,
}

/// The number of ticks, from the start of its first election, for which an empty server waits for a voter that accepts
/// connections but does not vote.
const LOADING_TICKS: Millis = 15;

/// What a server says to an operator if too many directories may be damaged.
pub(crate) const REPAIR_ADVICE: &str = "If every voter's data is damaged, stop them and run `quorate repair`, which assembles one history from all of them";

/// The time in ms after which an election counts as stalled and the reason is logged.
const STALLED_MS: Millis = 3000;
/// The warning about a stalled election is repeated after this multiple of the stall time.
const REPEAT_FACTOR: Millis = 20;

impl Election {
    /// Creates the state of a server that has not started an election yet.
    #[must_use]
    pub fn new(cfg: &PeerConfig, verifier: &Verifier) -> Self {
        let ensemble = cfg.ensemble.clone().unwrap_or_default();
        let mut fle = FastLeaderElection::new(cfg.sid, verifier.clone(), &cfg.timing);
        fle.knobs = cfg.knobs;
        Self {
            links: Links::new(cfg, ensemble),
            fle,
            started: false,
            pre_votes: pre_vote::PreVotes::default(),
            has_leader_declined: false,
            looking_since: 0,
            next_report_at: 0,
            reconfig: cfg.features.reconfig,
            newer_configs: reconfig::NewerConfigs::default(),
            waits_for_loading_until: None,
            tick_ms: cfg.timing.tick_ms,
        }
    }

    /// Opens the election port.
    pub fn start(&mut self, out: &mut Outbox) {
        if !self.started {
            self.started = true;
            out.push(Action::Listen(Port::Election));
        }
    }

    /// Returns the handshake that this server sends when it opens an election connection.
    #[must_use]
    pub fn handshake(&self) -> ElectionHandshake {
        self.links.handshake()
    }

    /// Returns whether `link` is an election connection.
    #[must_use]
    pub fn owns(&self, link: LinkId) -> bool {
        self.links.owns(link)
    }

    /// Returns each open election connection and the buffered bytes of its incomplete message.
    pub fn open(&self) -> impl Iterator<Item = (LinkId, &[u8])> {
        self.links.open()
    }

    /// Resets the state that only elections need. Called when this server starts serving clients.
    pub fn settled(&mut self) {
        self.links.forget_frame();
        self.fle.forget_candidacy();
        self.fle.forget_failed_terms();
    }

    /// Records that this server has stopped leading. `joined` is whether a quorum had connected to it.
    pub(crate) fn leadership_ended(&mut self, joined: bool) {
        if joined {
            self.fle.forget_failed_terms();
        } else {
            self.fle.count_failed_term();
        }
    }

    /// Records that this leader's followers have given it up, so that it lets another server win the next election.
    pub(crate) fn note_silent_term(&mut self) {
        self.fle.note_silent_term();
    }

    /// Enters LOOKING and starts a new round with the given history.
    pub fn look(&mut self, now: Now, own: OwnHistory, out: &mut Outbox, decision: &mut Option<Decision>) {
        self.look_in(now, own, Circumstances::default(), out, decision);
    }

    pub(crate) fn look_in(
        &mut self,
        now: Now,
        own: OwnHistory,
        circumstances: Circumstances,
        out: &mut Outbox,
        decision: &mut Option<Decision>,
    ) {
        self.fle.circumstances = circumstances;
        self.looking_since = now.mono_ms;
        self.next_report_at = now.mono_ms + STALLED_MS;
        self.waits_for_loading_until.get_or_insert(now.mono_ms + LOADING_TICKS * self.tick_ms);
        self.links.forget_unreachable();
        self.links.close_misleading(out);
        let reaction = self.fle.look(now.mono_ms, own);
        let vote = self.fle.announcement().vote;
        // A lowered standing hides the epoch only from the other servers.
        let epoch = if (vote.zxid, vote.epoch) == (own.zxid, Epoch::MIN) { own.epoch } else { vote.epoch };
        out.event(Event::ElectionStarted { round: self.fle.round(), zxid: vote.zxid, epoch });
        if let Some(why) = self.fle.withdrawal_reason() {
            out.event(Event::Warning(why.into()));
        }
        self.react(now, reaction, out, decision);
    }

    /// Sets the state and vote that this server reports from now on. Called when its role or its leader's epoch becomes
    /// known.
    pub fn settle(&mut self, state: VoterState, vote: Vote) {
        self.fle.settle(state, vote);
    }

    /// Returns whether so many voters have withdrawn their votes that this leader cannot reach a quorum, even with the
    /// `connected` followers.
    #[must_use]
    pub(crate) fn outvoted(&self, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
        self.fle.outvoted(connected)
    }

    /// Returns whether some voters are LOOKING and could elect a leader together with this server and its `connected`
    /// followers.
    #[must_use]
    pub(crate) fn others_are_looking(&self, now: Now, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
        self.fle.others_are_looking(now.mono_ms, connected)
    }

    /// Returns whether this leader and its `connected` followers form a quorum, which LOOKING voters would join.
    pub(crate) fn is_followed(&self, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
        self.fle.is_followed(connected)
    }

    /// Closes all election connections after this server has received nothing for too long.
    ///
    /// In a one-way partition, the others still receive its votes and would keep electing it. Reconnecting requires
    /// both directions, so its votes reach them again only when the network works.
    pub fn hang_up(&mut self, out: &mut Outbox) {
        self.links.hang_up(out);
    }

    /// Returns this server's current vote. After an election, that is the vote that elected the leader.
    #[must_use]
    pub fn current(&self) -> Vote {
        self.fle.announcement().vote
    }

    /// Returns the state, vote and round that this server sends in its notifications.
    #[must_use]
    pub fn announcement(&self) -> Announcement {
        self.fle.announcement()
    }

    /// Returns whether a LOOKING voter has voted for a server with transactions, or lost its own, since the latest election began.
    #[must_use]
    pub fn has_heard_of_transactions(&self) -> bool {
        self.fle.has_heard_of_transactions()
    }

    /// Returns the proposed configuration whose quorum an election needs too, if there is one.
    #[must_use]
    pub const fn proposed(&self) -> Option<&Arc<Configuration>> {
        self.links.proposed()
    }

    /// Handles an event on an election connection. Sets `decision` if the election ends.
    pub fn on_link(
        &mut self,
        now: Now,
        link: LinkId,
        event: LinkEvent<'_>,
        out: &mut Outbox,
        decision: &mut Option<Decision>,
    ) {
        let mut arrivals = Vec::new();
        plant!(self.fle.mutants(), ElectionCallsCross => self.links.forget_round_trips());
        let (own, me) = (self.links.words(), self.fle.me());
        let (reconfig, mutants, newer) = (self.reconfig, self.fle.mutants(), &mut self.newer_configs);
        let (mut ctx, kept) = (Ctx { now, own: self.fle.announcement(), out }, self.fle.circumstances.restricted_to);
        self.links.on_link(link, event, &mut ctx, &mut |sid, n: &Notification<'_>| {
            let source = if n.state == VoterState::Looking || n.vote.leader == me { sid } else { n.vote.leader };
            // Other servers may still have the members of the history that this one has set aside.
            let is_abandoned = kept.is_some_and(|kept| kept != sid);
            let mut address = None;
            if let Some(text) = n.config.filter(|text| reconfig && **text != own[..]) {
                match candidates::parse_introduction(text) {
                    Some((candidate, at, text)) if candidate == n.vote.leader && *text == own[..] => {
                        address = Some(at.into())
                    }
                    _ if is_abandoned => {}
                    Some((.., text)) => newer.record(&own, text, source, mutants),
                    None => newer.record(&own, text, source, mutants),
                }
            }
            let arrival =
                ReceivedNotification { sid, state: n.state, vote: n.vote, round: n.round, version: n.version };
            arrivals.push((arrival, address));
        });
        for (arrival, address) in arrivals {
            self.note_state(now, &arrival);
            self.has_leader_declined |= self.is_declined_by(&arrival);
            // A later vote would contradict the result. A server that is still LOOKING sends its own again.
            if decision.is_some() {
                continue;
            }
            let before = self.current();
            let reaction = self.on_notification(now, &arrival, address);
            if self.fle.has_misordered(&arrival, &before) {
                out.event(Event::KnobUsed(Knob::ArbitraryVoteOrder));
            }
            self.react(now, reaction, out, decision);
        }
        self.answer_pre_votes(now, out);
        if decision.is_none() && self.fle.looking() {
            self.conclude(now, out, decision);
        }
    }

    /// Returns whether `n` shows that the leader whom this voter follows supports another server.
    fn is_declined_by(&self, n: &ReceivedNotification) -> bool {
        let own = self.fle.announcement();
        self.fle.is_fast
            && own.state == VoterState::Following
            && n.sid == own.vote.leader
            && n.vote.leader != n.sid
            && n.round >= own.round
    }

    /// Returns whether the elected server has said that it will not lead, once.
    #[inline]
    pub(crate) const fn take_leader_declined(&mut self) -> bool {
        core::mem::replace(&mut self.has_leader_declined, false)
    }

    fn react(&mut self, now: Now, reaction: Reaction, out: &mut Outbox, decision: &mut Option<Decision>) {
        let mut ctx = Ctx { now, own: self.fle.announcement(), out };
        match reaction {
            Reaction::Nothing => {}
            Reaction::Broadcast => self.links.broadcast(&mut ctx),
            Reaction::Answer(sid) => self.links.send(sid, &mut ctx),
            Reaction::Join(d) => *decision = Some(d),
        }
        if decision.is_none() && self.fle.looking() {
            self.conclude(now, out, decision);
        }
    }

    /// Ends the election if a quorum shares this server's vote, and either no voter can still object or the finalise
    /// wait has passed.
    fn conclude(&mut self, now: Now, out: &mut Outbox, decision: &mut Option<Decision>) {
        let links = &self.links;
        let due = self.fle.conclude(now.mono_ms, |sid| links.unreachable(sid));
        let Some(d) = due.or_else(|| self.fle.conclude_without_waiting()) else { return };
        let waits_for_loading = self.waits_for_loading_until.is_some_and(|until| now.mono_ms < until);
        if !self.fle.postpones(now.mono_ms, &d, |sid| waits_for_loading && links.is_listening(sid)) {
            if due.is_none() {
                out.event(Event::KnobUsed(Knob::NoFinalizeWait));
            }
            *decision = Some(d);
        }
    }

    pub(crate) const fn has_slow_disk(&self) -> bool {
        self.fle.is_fast && self.fle.circumstances.has_slow_disk
    }

    /// Sets what a server with `--join` knows about its ensemble.
    pub(crate) fn set_founding(&mut self, founding: Founding) {
        self.fle.census.set_founding(founding);
    }

    /// Sets what this server tells others about its ensemble.
    pub(crate) fn greet(&mut self, own: Greeting, out: &mut Outbox) {
        self.links.greet(own, out);
    }

    /// Makes this server as silent as one that has not found its ensemble yet, until its next election.
    pub(crate) fn forget_ensemble(&mut self, timing: &Timing, out: &mut Outbox) {
        let (knobs, is_fast) = (self.fle.knobs, self.fle.is_fast);
        self.fle = FastLeaderElection::new(self.fle.me(), self.fle.quorums().clone(), timing);
        (self.fle.knobs, self.fle.is_fast) = (knobs, is_fast);
        self.links.greet(Greeting::default(), out);
    }

    /// Returns each connected server of another ensemble, and whether it has a leader.
    pub(crate) fn foreigners(&self) -> impl Iterator<Item = (Sid, bool)> {
        self.links.foreigners()
    }

    /// Returns each connected voter that leads or follows in another ensemble, which has a quorum without this one.
    pub(crate) fn rivals(&self) -> impl Iterator<Item = Sid> {
        self.links.rivals()
    }

    /// Returns what the election that ended with `decision` has found out about the data of the voters.
    pub(crate) fn census(&self, decision: &Decision) -> Census {
        self.fle.census.concluded(decision.nothing_anywhere, self.has_heard_of_transactions())
    }

    /// Gives up an accepted connection if `is_wanted` accepts the start of its handshake. Returns those bytes.
    pub(crate) fn release(&mut self, link: LinkId, is_wanted: impl FnOnce(&[u8]) -> bool) -> Option<Vec<u8>> {
        self.links.release(link, is_wanted)
    }

    /// Returns a message that explains why no leader can be elected, if empty or damaged voters are the reason.
    pub(crate) fn stall_reason(&self) -> Option<String> {
        self.fle.obstacle()
    }

    /// Runs the timers that are due: reconnects, the finalise wait and resent notifications. Sets `decision` if the
    /// election ends.
    pub fn tick(&mut self, now: Now, out: &mut Outbox, decision: &mut Option<Decision>) {
        self.links.tick(&mut Ctx { now, own: self.fle.announcement(), out });
        if !self.fle.looking() {
            return;
        }
        self.conclude(now, out, decision);
        let was_candidate = self.fle.withdrawal_reason().is_none();
        if decision.is_none() && self.fle.resend_due(now.mono_ms) {
            if let Some(why) = self.fle.withdrawal_reason().filter(|_| was_candidate) {
                out.event(Event::Warning(why.into()));
            }
            plant!(self.fle.mutants(), SlowElectionLinksGetNoMoreTime => self.links.forget_silences());
            let mut ctx = Ctx { now, own: self.fle.announcement(), out };
            self.links.refresh(2 * self.fle.interval(), &mut ctx);
            if now.mono_ms >= self.next_report_at
                && let Some(text) = self.fle.obstacle()
            {
                self.next_report_at = now.mono_ms + STALLED_MS * REPEAT_FACTOR;
                out.event(Event::Warning(text));
            }
        }
    }

    /// Returns when [`Election::tick`] must next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        earlier(self.fle.next_deadline(), self.links.next_deadline())
    }

    /// Returns whether this server's election state is LOOKING.
    #[must_use]
    pub fn looking(&self) -> bool {
        self.fle.looking()
    }

    /// Returns the ids of the servers with an open election connection, in ascending order.
    pub fn connected(&self) -> impl Iterator<Item = Sid> {
        self.links.connected()
    }

    /// Returns the state that this server reports in its notifications.
    #[must_use]
    pub fn state(&self) -> VoterState {
        self.fle.announcement().state
    }
}
