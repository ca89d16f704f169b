//! The shadow of the global sessions on an established leader or a standalone server (docs/protocol/client.md 2.3,
//! 2.4, 2.6).

mod resumptions;
mod writes;

use std::collections::{BTreeMap, VecDeque};

use quorate_core::event::Event;
use quorate_core::ids::{LinkId, Millis, SessionId, Sid, Zxid};
use quorate_core::wire::packet::kind;
use quorate_core::wire::records::op;

use super::clients::Clients;
use super::reaper::Reaper;
use super::timer::{Pause, Timer, check_first_expiry, next_tick};
use super::{Context, Packet, Rule, Sender, int_at, long_at, sessions_in};
use resumptions::{Question, Questions};

/// The way by which a request reaches the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Origin {
    /// The server that the client is connected to.
    server: Sid,
    /// The same server, or its observer master.
    sender: Sid,
}

impl Origin {
    fn leader(cx: &Context<'_, '_>) -> Self {
        Self { server: cx.peer.config().sid, sender: cx.peer.config().sid }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Owner {
    /// No request has come since the election.
    Unclaimed,
    Known(Origin),
    /// The last request has left no trace of whether it reached the session check.
    Unknown,
}

#[derive(Debug)]
struct Session {
    timer: Timer,
    owner: Owner,
    /// Whether the session's latest resumption was on another server.
    has_moved_away: bool,
    /// The bounds of the timeout of that resumption, below which no other activity lowers it.
    granted: (i32, i32),
}

impl Session {
    fn new(timeout: i32, owner: Owner, cx: &Context<'_, '_>) -> Self {
        Self { timer: Timer::new(timeout, cx), owner, has_moved_away: false, granted: (0, 0) }
    }
}

/// The record of a session that ended recently, which a leader keeps if local sessions are enabled.
#[derive(Clone, Copy, Debug)]
struct Ended {
    /// The leader must remember the session until then, and may do so for longer.
    until: Millis,
    /// Whether the session was closed. Otherwise its client was only told that it had expired.
    is_closed: bool,
    is_certain: bool,
}

/// A write that a learner has forwarded.
#[derive(Clone, Copy, Debug)]
struct Forwarded {
    session: SessionId,
    cxid: i32,
    op: i32,
    origin: Origin,
}

/// A message about a session, which the leader handles after its timers.
#[derive(Clone, Copy, Debug)]
enum Message {
    Touch(SessionId, i32),
    Revalidate(Question),
    /// A local session was resumed on its own server. The flag is whether that is certain.
    ResumedLocally(SessionId, bool),
    Write(Forwarded),
}

#[derive(Debug)]
pub(super) struct Leader {
    live: BTreeMap<SessionId, Session>,
    /// The sessions whose close is proposed and not applied, with its zxid.
    closing: BTreeMap<SessionId, Zxid>,
    /// Every proposed close, also of an unknown session.
    closes: VecDeque<(Zxid, SessionId)>,
    ended: BTreeMap<SessionId, Ended>,
    /// The messages of the current input that the shadow has not handled yet.
    inbox: VecDeque<Message>,
    /// The sessions that the leader must close during the current input.
    to_close: Vec<SessionId>,
    questions: Questions,
    reaper: Reaper,
    /// Whether a timer has changed other than by the leader's own clients since the last comparison.
    has_changes: bool,
    /// Whether the leader had no session when it last ran its timers, so that its next check for pauses may be overdue.
    was_idle: bool,
    was_transferring: bool,
}

impl Leader {
    /// Creates the shadow of a server that has just been established.
    pub(super) fn new(cx: &Context<'_, '_>) -> Self {
        let tree = cx.peer.tree();
        let session = |timeout: &i32| Session::new(*timeout, Owner::Unclaimed, cx);
        // Without extended types, the owner of a TTL znode looks like a session.
        let is_orphan = |owner: &SessionId| !tree.sessions().contains_key(owner) && owner.0 as u64 >> 40 != 0xff_0000;
        Self {
            live: tree.sessions().iter().map(|(id, timeout)| (*id, session(timeout))).collect(),
            closing: BTreeMap::new(),
            closes: VecDeque::new(),
            ended: BTreeMap::new(),
            inbox: VecDeque::new(),
            to_close: tree.ephemeral_sessions().filter(is_orphan).collect(),
            questions: Questions::default(),
            reaper: Reaper::new(cx),
            has_changes: true,
            was_idle: false,
            was_transferring: false,
        }
    }

    /// `pause_ms` has the bounds of the pause's length.
    pub(super) fn begin_input(&mut self, pause: Pause, pause_ms: (Millis, Millis), cx: &Context<'_, '_>) {
        if pause != Pause::No {
            self.live.values_mut().for_each(|known| known.timer.postpone(pause, pause_ms, cx));
        }
        if self.was_idle || (pause != Pause::No && self.was_transferring) {
            self.live.values_mut().for_each(|known| known.timer.may_restart(cx));
        }
        self.was_idle = self.live.is_empty() || (self.was_idle && !cx.input.runs_timers);
        self.was_transferring = cx.peer.is_transferring_leadership();
        self.reaper.begin_input(cx);
    }

    pub(super) fn received(&mut self, link: LinkId, sender: Sender, packet: Packet<'_>) {
        // An observer master puts the observer's id into the zxid.
        let server = if sender.is_quorate && packet.zxid.0 < -1 { Sid(-2 - packet.zxid.0) } else { sender.sid };
        let (origin, data) = (Origin { server, sender: sender.sid }, packet.data);
        match packet.kind {
            kind::PING => self.inbox.extend(sessions_in(data).map(|(id, timeout)| Message::Touch(id, timeout))),
            kind::REVALIDATE => self.inbox.extend(sessions_in(data).map(|(session, timeout)| {
                Message::Revalidate(Question { link, session, timeout, origin, is_certain: true })
            })),
            kind::REQUEST => match (long_at(data, 0).map(SessionId), int_at(data, 8), int_at(data, 12)) {
                (Some(session), _, Some(op::PING)) => self.inbox.push_back(Message::ResumedLocally(session, true)),
                (Some(session), Some(cxid), Some(op)) if op != op::SYNC => {
                    self.inbox.push_back(Message::Write(Forwarded { session, cxid, op, origin }));
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Handles the next message, unless it is a write. Returns whether it did.
    fn handle_message(&mut self, cx: &Context<'_, '_>) -> bool {
        match self.inbox.front().copied() {
            Some(Message::Touch(session, timeout)) => {
                self.touched(session, timeout, cx);
                self.has_changes = true;
            }
            Some(Message::Revalidate(question)) => self.revalidate(question, cx),
            Some(Message::ResumedLocally(session, is_certain)) => {
                if let Some(ended) = self.ended.get_mut(&session).filter(|ended| !ended.is_closed) {
                    ended.is_certain = false;
                    if is_certain {
                        self.ended.remove(&session);
                    }
                }
            }
            Some(Message::Write(_)) | None => return false,
        }
        self.inbox.pop_front();
        true
    }

    fn next_write(&self) -> Option<Forwarded> {
        self.inbox.iter().find_map(|message| if let Message::Write(write) = message { Some(*write) } else { None })
    }

    /// Records that the leader has handled a request of one of its own clients.
    pub(super) fn served(&mut self, session: SessionId, timeout: i32, cx: &mut Context<'_, '_>) {
        if let Some(known) = self.live.get(&session) {
            cx.rulebook
                .require(Rule::MovedAway, !known.has_moved_away, || format!("the server answers session {session}"));
        }
        self.touched(session, timeout, cx);
    }

    fn touched(&mut self, session: SessionId, timeout: i32, cx: &Context<'_, '_>) {
        if let Some(known) = self.live.get_mut(&session) {
            known.timer = Timer::new(timeout.max(known.granted.0), cx);
            known.timer.may_touch(timeout.max(known.granted.1), cx);
        }
    }

    fn may_touch(&mut self, (session, timeout): (SessionId, i32), cx: &Context<'_, '_>) {
        if let Some(known) = self.live.get_mut(&session) {
            known.timer.may_touch(timeout, cx);
        }
    }

    /// Records that a link is closed. `connected` is its session and timeout, if it was a client's.
    pub(super) fn closed(&mut self, link: LinkId, connected: Option<(SessionId, i32)>, cx: &Context<'_, '_>) {
        connected.into_iter().for_each(|connected| self.may_touch(connected, cx));
        self.questions.closed(link);
    }

    fn record_end(&mut self, session: SessionId, is_closed: bool, is_certain: bool, cx: &Context<'_, '_>) {
        let cfg = cx.peer.config();
        if !cfg.features.local_sessions {
            return;
        }
        let until = cx.input.now + cfg.timing.max_session_ms + 2 * cfg.timing.tick_ms * cfg.timing.sync_limit;
        let new = Ended { until, is_closed, is_certain };
        let known = self.ended.entry(session).or_insert(new);
        if (is_closed && !known.is_closed) || (known.is_certain && known.until <= cx.input.now) {
            *known = new;
        }
    }

    pub(super) fn event(&mut self, event: &Event, clients: &Clients, cx: &mut Context<'_, '_>) {
        match *event {
            Event::Proposed { ref record, .. } => self.proposed(record, clients, cx),
            Event::Applied { zxid, .. } => {
                while let Some((_, session)) = self.closes.front().copied().filter(|(close, _)| *close <= zxid) {
                    self.closes.pop_front();
                    self.closing.remove(&session);
                    self.record_end(session, true, true, cx);
                }
            }
            Event::SessionExpired { session, idle_ms, timeout_ms } => {
                clients.connected().for_each(|connected| self.may_touch(connected, cx));
                self.allow_for_resumptions(cx);
                let (now, timer) = (cx.input.now, self.live.get(&session).map(|known| known.timer));
                let expiry = next_tick(now - idle_ms + timeout_ms, cx);
                let is_due = expiry <= now && timer.is_some_and(|timer| timer.allows(expiry));
                let is_resuming = self.questions.awaits_move(session, cx) && clients.is_revalidating(session);
                cx.rulebook.require(Rule::ExpiryDue, is_due && !is_resuming && !self.was_transferring, || {
                    format!("at {now} ms by its clock, the server expires session {session}, idle for {idle_ms} ms")
                });
                self.to_close.push(session);
            }
            // C6 and C17 judge how much of the earlier silence may count.
            Event::TimersResumed { next_check_ms, .. } => {
                self.live.values_mut().for_each(|known| known.timer.may_resume(cx));
                self.reaper.resume(next_check_ms, cx);
            }
            _ => {}
        }
    }

    pub(super) fn end_input(&mut self, cx: &mut Context<'_, '_>) {
        // A leader proposes nothing during a transfer.
        let proposes = !cx.peer.is_transferring_leadership();
        while !self.inbox.is_empty() {
            if !self.handle_message(cx)
                && let Some(Message::Write(Forwarded { session, cxid, .. })) = self.inbox.pop_front()
                && proposes
            {
                cx.rulebook.require(Rule::RequestProposed, false, || {
                    format!("the server proposes nothing for request {cxid} of session {session}")
                });
            }
        }
        for session in self.to_close.drain(..).filter(|_| proposes) {
            cx.rulebook.require(Rule::OwnClose, false, || format!("the server does not close session {session}"));
        }
        self.questions.end_input(proposes, cx);
        if proposes {
            self.reaper.end_input(cx);
        }
    }

    /// Compares the timers of a server that has just run them.
    pub(super) fn check_timers(&mut self, has_ticked: bool, clients: &Clients, cx: &mut Context<'_, '_>) {
        if !(std::mem::take(&mut self.has_changes) || has_ticked) || cx.peer.is_transferring_leadership() {
            return;
        }
        clients.connected().for_each(|connected| self.may_touch(connected, cx));
        self.allow_for_resumptions(cx);
        let view = cx.peer.view(cx.clock());
        if view.pending_syncs == 0 {
            self.questions.all_confirmed();
        }
        check_first_expiry(view.expiry.first().map(|(expiry, _)| *expiry), cx);
        let (mut timers, mut matched) = (0, 0);
        for (expiry, session) in view.expiry.iter().flat_map(|(expiry, all)| all.iter().map(|s| (*expiry, *s))) {
            timers += 1;
            if let Some(known) = self.live.get_mut(&session) {
                matched += 1;
                known.timer.check(Rule::SessionTimer, session, expiry, cx);
            }
        }
        let live = self.live.len();
        cx.rulebook.require(Rule::TrackedSessions, timers == live && matched == live, || {
            format!("the server has {timers} session timers, of which {matched} are for its {live} live sessions")
        });
    }
}
