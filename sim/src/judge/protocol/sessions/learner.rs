//! The shadow of what a learner tells its leader about sessions, and what it does with the responses.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::event::Role;
use quorate_core::ids::{LinkId, Millis, SessionId, Zxid};
use quorate_core::wire::packet::kind;
use quorate_core::wire::records::op;

use super::clients::{Clients, Resumption};
use super::{Context, Packet, Rule, int_at, long_at, sessions_in, verdict_in};

#[derive(Debug, Default)]
pub(super) struct Learner {
    /// The sessions that the next echo must report.
    active: Vec<SessionId>,
    /// The sessions and timeouts that it may report, besides those of the open connections, each with the time when it
    /// was last seen.
    possible: Vec<((SessionId, i32), Millis)>,
    /// The unanswered REVALIDATEs of each session. True stands for a client of this server, false for an observer.
    asked: BTreeMap<SessionId, VecDeque<bool>>,
    /// The REVALIDATE that the current input must cause.
    to_ask: Option<(SessionId, i32)>,
    /// The leader's last responses about sessions, which the current input has delivered.
    verdicts: Vec<(SessionId, bool)>,
    /// The local session whose resumption the current input must report.
    to_report: Option<SessionId>,
    has_quorate_leader: bool,
    handshake: Option<Handshake>,
}

/// What has become of the resumption in the current input.
#[derive(Clone, Copy, Debug)]
struct Handshake {
    link: LinkId,
    session: SessionId,
    is_passed_on: bool,
    lacks_contact: bool,
}

fn serves_as_learner(cx: &Context<'_, '_>) -> bool {
    cx.peer.serving() && matches!(cx.peer.role(), Role::Following | Role::Observing)
}

impl Learner {
    /// Records a new connection to a leader.
    pub(super) fn dialed(&mut self) {
        self.active.clear();
        self.asked.clear();
    }

    pub(super) fn received(&mut self, packet: Packet<'_>) {
        match packet.kind {
            // Quorate's marker follows the protocol version.
            kind::LEADERINFO => self.has_quorate_leader = int_at(packet.data, 4).is_some_and(|marker| marker != 0),
            kind::REVALIDATE => {
                let Some((session, is_valid)) = verdict_in(packet.data) else { return };
                let Some(asked) = self.asked.get_mut(&session) else { return };
                if asked.pop_front() == Some(true) && !asked.contains(&true) {
                    self.verdicts.push((session, is_valid));
                }
                if asked.is_empty() {
                    self.asked.remove(&session);
                }
            }
            _ => {}
        }
    }

    pub(super) fn received_from_observer(&mut self, packet: Packet<'_>) {
        if packet.kind == kind::PING {
            self.active.extend(sessions_in(packet.data).map(|(session, _)| session));
            self.possible.extend(sessions_in(packet.data).map(|reported| (reported, Millis::MIN)));
        }
    }

    pub(super) fn sent(&mut self, packet: Packet<'_>, clients: &Clients, cx: &mut Context<'_, '_>) {
        match packet.kind {
            // A heartbeat has no zxid.
            kind::PING if packet.zxid != Zxid::NONE => self.check_echo(packet.data, clients, cx),
            kind::REQUEST if int_at(packet.data, 12) == Some(op::PING) => {
                self.to_report.take_if(|session| long_at(packet.data, 0) == Some(session.0));
            }
            kind::REVALIDATE => {
                let Some(asked) = sessions_in(packet.data).next() else { return };
                self.asked.entry(asked.0).or_default().push_back(packet.zxid == Zxid::NONE);
                self.handshake.iter_mut().for_each(|own| own.is_passed_on |= own.session == asked.0);
                if self.to_ask.take_if(|expected| *expected == asked).is_some() {
                    cx.rulebook.require(Rule::RevalidationSent, packet.zxid == Zxid::NONE, || {
                        format!("the server asks about session {} in the name of an observer", asked.0)
                    });
                }
            }
            _ => {}
        }
    }

    fn check_echo(&mut self, data: &[u8], clients: &Clients, cx: &mut Context<'_, '_>) {
        for session in self.active.drain(..) {
            cx.rulebook.require(
                Rule::ActivityReported,
                sessions_in(data).any(|(reported, _)| reported == session),
                || format!("the server echoes a PING without session {session}"),
            );
        }
        for reported in sessions_in(data) {
            let is_real = clients.connected().chain(self.possible.iter().map(|(seen, _)| *seen)).any(|s| s == reported);
            cx.rulebook.require(Rule::ActivityReal, is_real, || {
                format!("the server reports session {} with a timeout of {} ms", reported.0, reported.1)
            });
        }
        // The last request of a connection that has just closed may count only after this echo.
        self.possible.retain(|(_, at)| *at == cx.input.now);
    }

    pub(super) fn touched(&mut self, session: SessionId, cx: &Context<'_, '_>) {
        if serves_as_learner(cx) && !self.active.contains(&session) && cx.peer.tree().sessions().contains_key(&session)
        {
            self.active.push(session);
        }
    }

    pub(super) fn was_connected(&mut self, session: SessionId, timeout: i32, cx: &Context<'_, '_>) {
        if matches!(cx.peer.role(), Role::Following | Role::Observing) {
            self.possible.push(((session, timeout), cx.input.now));
        }
    }

    pub(super) fn resumed(&mut self, resumption: Resumption, cx: &Context<'_, '_>) {
        let Resumption { link, session, .. } = resumption;
        self.handshake = Some(Handshake { link, session, is_passed_on: false, lacks_contact: false });
        if !(resumption.is_certain && serves_as_learner(cx)) {
            return;
        }
        if resumption.is_local {
            self.to_report = self.has_quorate_leader.then_some(resumption.session);
        } else {
            self.to_ask = Some((resumption.session, resumption.timeout));
        }
    }

    pub(super) fn closed_without_contact(&mut self, link: LinkId) {
        self.handshake.iter_mut().for_each(|own| own.lacks_contact |= own.link == link);
    }

    pub(super) fn answered(&mut self, session: SessionId, is_valid: bool, cx: &mut Context<'_, '_>) {
        // The shadow of a leader ends with the input that ends its role.
        if !matches!(cx.input.served_as, Some(Role::Leading | Role::Standalone)) {
            cx.rulebook.require(Rule::RevalidationObeyed, self.verdicts.contains(&(session, is_valid)), || {
                let verdict = if is_valid { "alive" } else { "expired" };
                format!("the server tells a client that session {session} is {verdict}")
            });
        }
    }

    pub(super) fn end_input(&mut self, clients: &Clients, cx: &mut Context<'_, '_>) {
        if let Some(Handshake { session, is_passed_on, lacks_contact: true, .. }) = self.handshake.take() {
            cx.rulebook.require(Rule::RefusalIsFinal, !is_passed_on, || {
                format!("the server refuses session {session}, and sends a REVALIDATE for it")
            });
        }
        if let Some(session) = self.to_report.take() {
            cx.rulebook.require(Rule::RevalidationSent, false, || {
                format!("the server does not tell its leader that the local session {session} is resumed")
            });
        }
        if let Some((session, timeout)) = self.to_ask.take() {
            cx.rulebook.require(Rule::RevalidationSent, false, || {
                format!("the server sends no REVALIDATE for session {session} with a timeout of {timeout} ms")
            });
        }
        for (session, _) in self.verdicts.drain(..) {
            cx.rulebook.require(Rule::RevalidationObeyed, !clients.is_revalidating(session), || {
                format!("the server leaves the handshake of session {session} unanswered")
            });
        }
    }
}
