//! Moves an ensemble between the stages of [session passwords](crate::session::passwords).

use alloc::collections::BTreeSet;
use alloc::format;

use serde::{Deserialize, Serialize};

use crate::event::{Event, Outbox};
use crate::front::Front;
use crate::ids::{Millis, Now, SessionId, Sid, Zxid};
use crate::peer::{Peer, State};
use crate::session::passwords::Facts;
use crate::session::{PasswordStage, Passwords};
use crate::zab::PasswordNews;

/// What a leader has found out in its term.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PasswordTerm {
    /// The members that could check secret passwords when they last connected.
    able: BTreeSet<Sid>,
    /// Since when this leader has served in the present stage.
    since: Option<Millis>,
    pub(super) next_review: Option<Millis>,
}

impl Peer {
    /// Returns which session passwords this server gives out.
    #[must_use]
    pub const fn password_stage(&self) -> PasswordStage {
        self.clients.front.passwords.stage
    }

    /// Returns the password with which an administrator can take a session over, in order to close it.
    #[doc(hidden)]
    pub fn session_password(&self, session: SessionId) -> [u8; 16] {
        self.clients.front.passwords.of(session)
    }

    #[doc(hidden)]
    pub fn accepts_password(&self, session: SessionId, password: &[u8]) -> bool {
        self.clients.front.passwords.accepts(session, password)
    }

    /// Returns whether [`AdminCommand::PrepareRollback`](crate::event::AdminCommand::PrepareRollback) with this
    /// argument has had its full effect.
    #[must_use]
    pub fn has_prepared_rollback(&self, is_planned: bool) -> bool {
        let (stage, is_rolled_back) = (self.password_stage(), self.follows_other_software());
        let is_ready = stage == PasswordStage::ReadyForRollback || is_rolled_back;
        self.serves_with_leader() && if is_planned { is_ready } else { !stage.is_for_rollback() }
    }

    fn follows_other_software(&self) -> bool {
        self.state.learner().is_some_and(|learner| !learner.leader_sends_passwords())
    }

    pub(super) fn on_password_news(&mut self, now: Now, news: PasswordNews, out: &mut Outbox) {
        let (stage, ctx) = (self.replica.disk.passwords().stage, &mut self.replica.ctx(now, out));
        match (&mut self.state, news) {
            // That leader reconnects no client, and one that was held across its election has a secret password.
            (State::Following(learner), PasswordNews::Rollback(true)) if !learner.leader_sends_passwords() => {
                self.clients.with(ctx, Front::renew_passwords);
            }
            (State::Following(learner), _) => learner.pass_on(news, ctx),
            (State::Leading(leader), PasswordNews::Learner { sid, can_check: true }) => {
                let is_member = ctx.cfg.ensemble.as_ref().is_some_and(|own| own.member(sid).is_some());
                leader.passwords.able.extend(is_member.then_some(sid));
            }
            (State::Leading(leader), PasswordNews::Learner { sid, can_check: false }) => {
                leader.passwords.able.remove(&sid);
                if stage.gives_secret() {
                    out.event(Event::Warning(format!(
                        "server {sid} cannot check secret session passwords, so derived ones are given out again. A \
                         client that moves there with a secret one loses its session; `quorate members \
                         prepare-rollback` prevents that"
                    )));
                }
                self.review_passwords(now, true, out);
            }
            (State::Leading(leader), PasswordNews::Rollback(is_planned)) if leader.zab.established() => {
                self.set_passwords(now, self.replica.disk.passwords().in_stage(stage.with_rollback(is_planned)), out);
                self.review_passwords(now, false, out);
            }
            _ => {}
        }
    }

    /// On a leader, takes the next steps between the stages. `has_met_other_software` is whether a learner has just
    /// connected that cannot check secret passwords, which may be behind an observer master.
    pub(super) fn review_passwords(&mut self, now: Now, has_met_other_software: bool, out: &mut Outbox) {
        while let Some(facts) = self.password_facts(now, has_met_other_software) {
            let own = self.replica.disk.passwords();
            let next = own.with_key(&self.replica.cfg, now.wall_ms).in_stage(own.stage.next(facts));
            if next == own {
                break;
            }
            self.set_passwords(now, next, out);
        }
        let (stage, tick_ms) = (self.replica.disk.passwords().stage, self.replica.cfg.timing.tick_ms);
        if let Some(leader) = self.state.leader_mut().filter(|leader| leader.zab.established()) {
            leader.passwords.since.get_or_insert(now.mono_ms);
            let is_open = stage.is_changing() || stage == PasswordStage::Derived;
            leader.passwords.next_review = is_open.then_some(now.mono_ms + tick_ms);
        }
    }

    fn password_facts(&self, now: Now, has_met_other_software: bool) -> Option<Facts> {
        let (leader, cfg, history) = (self.state.leader()?, &self.replica.cfg, &self.replica.history);
        let learners = || leader.zab.handlers.values().filter(|h| h.sid.is_some());
        let is_able =
            |sid: Sid| sid == cfg.sid || leader.passwords.able.contains(&sid) || learners().any(|h| h.sid == Some(sid));
        // A session lives only while its client makes a handshake within each timeout. The first one may have had the
        // old password, or its response may have been lost. The leader knows no local session, and no pending one.
        let has_unknown = cfg.features.local_sessions || history.applied() < history.last();
        let longest_ms = || {
            let timeouts = self.replica.tree.sessions().values().map(|timeout| Millis::from(*timeout));
            timeouts.chain(has_unknown.then_some(cfg.timing.max_session_ms)).max().unwrap_or(0)
        };
        let served_ms = leader.passwords.since.map(|since| now.mono_ms - since);
        Some(Facts {
            has_other_software: has_met_other_software || learners().any(|h| !h.checks_passwords),
            has_met_other_software,
            can_all_members_check: cfg.ensemble.iter().flat_map(|own| &own.members).all(|member| is_able(member.sid)),
            is_new: history.last() == Zxid::ZERO,
            have_clients_reconnected: self.replica.disk.passwords().stage.is_changing()
                && leader.zab.established()
                && served_ms.unwrap_or(0) >= 2 * longest_ms(),
        })
    }

    /// Stores `passwords`, passes them on to this server's learners, and uses them.
    pub(super) fn set_passwords(&mut self, now: Now, passwords: Passwords, out: &mut Outbox) {
        if passwords != self.replica.disk.passwords() {
            self.replica.disk.write_passwords(passwords, out);
            if let Some(zab) = self.state.sync_source_mut() {
                zab.broadcast_passwords(&mut self.replica.ctx(now, out));
            }
            self.state.leader_mut().into_iter().for_each(|leader| leader.passwords.since = None);
        }
        self.clients.front.passwords = passwords;
        if passwords.stage.is_changing() && self.serving() {
            self.clients.with(&mut self.replica.ctx(now, out), Front::renew_passwords);
        }
    }

    /// Brings the passwords up to date for a server that has just begun to serve.
    pub(super) fn serve_passwords(&mut self, now: Now, out: &mut Outbox) {
        self.review_passwords(now, false, out);
        let own = self.replica.disk.passwords();
        let stage = if self.follows_other_software() { PasswordStage::Unknown } else { own.stage };
        self.set_passwords(now, own.in_stage(stage), out);
    }
}
