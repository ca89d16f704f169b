//! Follows each resumed session from the question to the leader's verdict.

use std::collections::BTreeMap;

use quorate_core::ids::{LinkId, SessionId};
use quorate_core::wire::packet::kind;

use super::super::clients::Resumption;
use super::super::timer::Timer;
use super::super::{Context, Packet, Rule, verdict_in};
use super::{Leader, Message, Origin, Owner};

/// A client's or a learner's request to resume a session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Question {
    pub(super) link: LinkId,
    pub(super) session: SessionId,
    pub(super) timeout: i32,
    pub(super) origin: Origin,
    /// Whether the request has certainly reached the session check.
    pub(super) is_certain: bool,
}

/// The unanswered questions about one session on one link.
#[derive(Debug, Default)]
struct Pending {
    count: u32,
    was_live: bool,
    was_over: bool,
    /// Whether the link has carried the session's close since.
    has_seen_close: bool,
}

#[derive(Debug, Default)]
pub(super) struct Questions {
    pending: BTreeMap<(LinkId, SessionId), Pending>,
    /// The live sessions that a quorum may still confirm, which restarts their timers.
    unconfirmed: Vec<SessionId>,
    /// The move records that the current input may cause, and whether each must come.
    moves: Vec<(SessionId, bool)>,
    /// Whether the current input has sent a commit, which can release a response that waited for a lagging learner.
    has_sent_commit: bool,
}

fn logs_moves(cx: &Context<'_, '_>) -> bool {
    cx.peer.config().ensemble.is_some() && cx.peer.config().timing.failover_hold_ms > 0
}

impl Questions {
    pub(super) fn closed(&mut self, link: LinkId) {
        self.pending.retain(|(open, _), _| *open != link);
    }

    pub(super) fn all_confirmed(&mut self) {
        self.unconfirmed.clear();
    }

    /// Returns whether the leader has logged a move of this session for an earlier input, and not answered it.
    pub(super) fn awaits_move(&self, session: SessionId, cx: &Context<'_, '_>) -> bool {
        let is_client = |link: LinkId| cx.peer.front().owns(link);
        logs_moves(cx) && self.pending.iter().any(|((link, s), p)| *s == session && p.was_live && is_client(*link))
    }

    pub(super) fn end_input(&mut self, proposes: bool, cx: &mut Context<'_, '_>) {
        self.has_sent_commit = false;
        for (session, _) in self.moves.drain(..).filter(|(_, is_required)| *is_required && proposes) {
            cx.rulebook.require(Rule::MoveRecord, false, || format!("the server logs no move of session {session}"));
        }
    }
}

impl Leader {
    /// Records the resumption of one of the leader's own clients.
    pub(in super::super) fn resumed(&mut self, resumption: Resumption, cx: &Context<'_, '_>) {
        let Resumption { link, session, timeout, is_local, is_certain } = resumption;
        self.inbox.push_back(if is_local {
            Message::ResumedLocally(session, is_certain)
        } else {
            Message::Revalidate(Question { link, session, timeout, origin: Origin::leader(cx), is_certain })
        });
    }

    pub(super) fn revalidate(&mut self, question: Question, cx: &Context<'_, '_>) {
        let Question { link, session, timeout, origin, is_certain } = question;
        let is_live = self.live.contains_key(&session);
        if is_certain {
            let pending = self.questions.pending.entry((link, session)).or_default();
            pending.count += 1;
            pending.was_live |= is_live;
            pending.was_over |= !is_live;
            pending.has_seen_close &= !is_live;
        }
        let Some(known) = self.live.get_mut(&session) else {
            if logs_moves(cx) && cx.peer.config().features.local_sessions {
                let is_unknown = !self.closing.contains_key(&session) && !self.ended.contains_key(&session);
                self.questions.moves.push((session, is_certain && is_unknown));
            }
            return self.record_end(session, false, is_certain, cx);
        };
        known.has_moved_away = origin != Origin::leader(cx);
        if is_certain {
            (known.owner, known.timer) = (Owner::Known(origin), Timer::new(timeout, cx));
            known.granted = (timeout, timeout);
        } else {
            known.granted = (known.granted.0.min(timeout), known.granted.1.max(timeout));
            known.timer.may_touch(timeout, cx);
            if known.owner != Owner::Known(origin) {
                known.owner = Owner::Unknown;
            }
        }
        self.has_changes = true;
        if !self.questions.unconfirmed.contains(&session) {
            self.questions.unconfirmed.push(session);
        }
        if logs_moves(cx) {
            self.questions.moves.push((session, is_certain));
        }
    }

    pub(super) fn allow_for_resumptions(&mut self, cx: &Context<'_, '_>) {
        for session in &self.questions.unconfirmed {
            self.live.entry(*session).and_modify(|known| known.timer.may_restart(cx));
        }
    }

    pub(super) fn move_proposed(&mut self, session: SessionId, cx: &mut Context<'_, '_>) {
        let position = |leader: &Self| leader.questions.moves.iter().position(|(moved, _)| *moved == session);
        while position(self).is_none() && self.handle_message(cx) {}
        let expected = position(self).map(|at| self.questions.moves.remove(at));
        cx.rulebook
            .require(Rule::MoveRecord, expected.is_some(), || format!("the server logs a move of session {session}"));
    }

    pub(in super::super) fn sent(&mut self, link: LinkId, packet: Packet<'_>, cx: &mut Context<'_, '_>) {
        match packet.kind {
            kind::REVALIDATE => {
                if let Some((session, is_valid)) = verdict_in(packet.data) {
                    self.answered(link, session, is_valid, cx);
                }
            }
            kind::COMMIT | kind::COMMIT_AND_ACTIVATE | kind::INFORM | kind::INFORM_AND_ACTIVATE => {
                self.questions.has_sent_commit = true;
            }
            kind::PROPOSAL if !self.closing.is_empty() => {
                for (session, _) in self.closing.iter().filter(|(_, close)| **close == packet.zxid) {
                    self.questions.pending.entry((link, *session)).and_modify(|pending| pending.has_seen_close = true);
                }
            }
            _ => {}
        }
    }

    /// Judges the verdict that the leader sends to a client or a learner.
    pub(in super::super) fn answered(
        &mut self,
        link: LinkId,
        session: SessionId,
        is_valid: bool,
        cx: &mut Context<'_, '_>,
    ) {
        // During a transfer the leader drops writes, so their place among its responses is not visible.
        if cx.peer.is_transferring_leadership() {
            self.inbox.retain(|message| !matches!(message, Message::Write(_)));
        }
        if self.next_write().is_none() {
            while self.handle_message(cx) {}
        }
        let pending = self.questions.pending.entry((link, session)).or_default();
        // A lagging learner gets a response later than the leader gives it.
        let is_fresh = !self.questions.has_sent_commit;
        let known = self.live.get_mut(&session);
        if is_valid {
            let is_right = pending.was_live && !pending.has_seen_close && (known.is_some() || !is_fresh);
            cx.rulebook.require(Rule::Resumed, is_right, || format!("the server lets session {session} resume"));
            known.filter(|_| is_fresh).into_iter().for_each(|known| known.timer.restart(cx));
            self.has_changes = true;
        } else {
            let is_final = self.closing.get(&session).is_none_or(|close| *close <= cx.peer.log_status().committed);
            // A session can be created or upgraded after a question about it.
            let was_unknown = pending.was_over && (known.is_some() || cx.peer.config().features.local_sessions);
            let is_right = pending.count > 0 && (was_unknown || (known.is_none() && is_final));
            cx.rulebook
                .require(Rule::NotResumed, is_right, || format!("the server reports session {session} as expired"));
        }
        pending.count = pending.count.saturating_sub(1);
        if pending.count == 0 {
            self.questions.pending.remove(&(link, session));
        }
    }
}
