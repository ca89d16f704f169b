//! The shadow of a server's local sessions (docs/protocol/client.md 2.6).

use std::collections::BTreeMap;

use quorate_core::event::Role;
use quorate_core::ids::SessionId;

use super::clients::{Clients, Resumption};
use super::timer::{Pause, Timer, check_first_expiry};
use super::{Context, Rule};

#[derive(Debug)]
struct Session {
    timer: Timer,
    /// Whether a client could have closed or upgraded the session since the last check.
    was_connected: bool,
}

#[derive(Debug, Default)]
pub(super) struct LocalSessions(BTreeMap<SessionId, Session>);

impl LocalSessions {
    pub(super) fn begin_input(&mut self, pause: Pause, cx: &Context<'_, '_>) {
        if pause != Pause::No && !self.0.is_empty() {
            // A pause does not revive a session that has expired since the last check.
            let buckets = cx.peer.front().local_sessions();
            let exists = |session: &SessionId| buckets.iter().any(|(_, sessions)| sessions.contains(session));
            self.0.retain(|session, known| known.timer.earliest > cx.input.now || exists(session));
            self.0.values_mut().for_each(|known| known.timer.pause(pause, cx));
        }
    }

    pub(super) fn created(&mut self, session: SessionId, timeout: i32, cx: &Context<'_, '_>) {
        if cx.peer.config().features.local_sessions || cx.input.served_as == Some(Role::ReadOnly) {
            self.0.insert(session, Session { timer: Timer::new(timeout, cx), was_connected: true });
        }
    }

    pub(super) fn resumed(&mut self, resumption: Resumption, cx: &Context<'_, '_>) {
        if resumption.is_local && resumption.is_certain {
            self.touched(resumption.session, resumption.timeout, cx);
        }
    }

    pub(super) fn touched(&mut self, session: SessionId, timeout: i32, cx: &Context<'_, '_>) {
        if let Some(known) = self.0.get_mut(&session) {
            known.timer = Timer::new(timeout, cx);
        }
    }

    pub(super) fn was_connected(&mut self, session: SessionId, timeout: i32, cx: &Context<'_, '_>) {
        if let Some(known) = self.0.get_mut(&session) {
            known.timer.may_touch(timeout, cx);
            known.was_connected = true;
        }
    }

    pub(super) fn end_input(&mut self, cx: &mut Context<'_, '_>) {
        if cx.input.served_as.is_none() && cx.peer.front().local_session_count() == 0 {
            // A hold can fail in the input with which the server begins to serve.
            self.0.clear();
        }
        if !self.0.is_empty() && cx.peer.front().serving().is_none() && !cx.peer.front().is_holding() {
            self.0.clear();
            let left = cx.peer.front().local_session_count();
            cx.rulebook.require(Rule::LocalLifetime, left == 0, || {
                format!("the server stops serving and keeps {left} local sessions")
            });
        }
    }

    /// Compares the timers of a server that has just run them.
    pub(super) fn check_timers(&mut self, clients: &Clients, cx: &mut Context<'_, '_>) {
        if self.0.is_empty() && cx.peer.front().local_session_count() == 0 {
            return;
        }
        clients.connected().for_each(|(session, timeout)| self.was_connected(session, timeout, cx));
        let buckets = cx.peer.front().local_sessions();
        check_first_expiry(buckets.first().map(|(expiry, _)| *expiry), cx);
        let mut before = std::mem::take(&mut self.0);
        for (expiry, session) in buckets.iter().flat_map(|(expiry, all)| all.iter().map(|s| (*expiry, *s))) {
            // An upgrade ends the local session before its createSession is proposed.
            let known = before.remove(&session).filter(|_| !cx.peer.tree().sessions().contains_key(&session));
            cx.rulebook.require(Rule::LocalLifetime, known.is_some(), || {
                format!("the server has the local session {session}, which has ended or is global")
            });
            if let Some(Session { mut timer, .. }) = known {
                timer.check(Rule::LocalTimer, session, expiry, cx);
                self.0.insert(session, Session { timer, was_connected: false });
            }
        }
        for (session, Session { timer, was_connected }) in before {
            let early_ms = timer.earliest - cx.input.now;
            cx.rulebook.require(Rule::LocalLifetime, was_connected || early_ms <= 0, || {
                format!("the server forgets the local session {session} at least {early_ms} ms before it expires")
            });
        }
    }
}
