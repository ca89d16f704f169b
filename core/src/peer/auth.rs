//! Authenticates connections between servers before election or ZAB sees them, and routes the driver's SASL results to
//! the connection that is waiting for them.

use alloc::vec::Vec;

use crate::event::{LinkEvent, Outbox, Port};
use crate::ids::{LinkId, Now};
use crate::peer::Peer;
use crate::quorum_auth::{AuthenticatedEvent, Ctx, QuorumAuth};
use crate::sasl::Answer;

#[doc(hidden)]
impl Peer {
    /// Returns the number of failed authentication attempts by clients and other servers.
    #[must_use]
    pub fn auth_failed(&self) -> u64 {
        self.clients.front.stats().auth_failed + self.quorum_auth.as_ref().map_or(0, QuorumAuth::refused)
    }

    /// Handles a link event. A link to another server must authenticate before its events are passed on.
    pub(super) fn filter_link_event(&mut self, now: Now, link: LinkId, event: LinkEvent<'_>, out: &mut Outbox) {
        let is_new = matches!(event, LinkEvent::Opened { .. }) && self.quorum_auth.is_some();
        let of_probe = (is_new && self.probes.owns(link)).then(|| self.probes.handshake());
        let Some(auth) = &mut self.quorum_auth else { return self.on_link(now, link, event, out) };
        let mut passed = Vec::new();
        let mut ctx = Ctx { now, out, passed: &mut passed };
        let held = match event {
            LinkEvent::Opened { port, remote } if port != Port::Client => {
                let election = self.election.as_ref().expect("quorum authentication is only enabled in an ensemble");
                let handshake = of_probe.unwrap_or_else(|| election.handshake());
                auth.opened(link, port, remote, &handshake, &mut ctx)
            }
            ref event if auth.holds(link) => {
                auth.on_link(link, event, &mut ctx);
                true
            }
            _ => false,
        };
        if held {
            self.dispatch_passed(now, passed, out);
        } else {
            self.on_link(now, link, event, out);
        }
    }

    /// Handles the driver's result for one SASL step.
    pub(super) fn on_sasl_result(&mut self, now: Now, link: LinkId, answer: Answer, out: &mut Outbox) {
        if self.quorum_auth.as_ref().is_some_and(|auth| auth.holds(link)) {
            self.with_quorum_auth(now, out, |auth, ctx| auth.login(link, answer, ctx));
        } else {
            self.clients.with(&mut self.replica.ctx(now, out), |front, ctx| front.login(link, answer, ctx));
        }
    }

    /// Fails server-to-server authentication attempts that have timed out.
    pub(super) fn expire_auth_attempts(&mut self, now: Now, out: &mut Outbox) {
        if let Some(mut auth) = self.quorum_auth.take() {
            auth.retain(|link| self.needs_link(link));
            self.quorum_auth = Some(auth);
        }
        self.with_quorum_auth(now, out, QuorumAuth::tick);
    }

    fn with_quorum_auth(&mut self, now: Now, out: &mut Outbox, f: impl FnOnce(&mut QuorumAuth, &mut Ctx<'_>)) {
        let mut passed = Vec::new();
        if let Some(auth) = &mut self.quorum_auth {
            f(auth, &mut Ctx { now, out, passed: &mut passed });
        }
        self.dispatch_passed(now, passed, out);
    }

    fn dispatch_passed(&mut self, now: Now, passed: Vec<AuthenticatedEvent>, out: &mut Outbox) {
        for event in passed {
            let (link, event) = match &event {
                AuthenticatedEvent::Opened(link, port, remote) => {
                    (*link, LinkEvent::Opened { port: *port, remote: *remote })
                }
                AuthenticatedEvent::Bytes(link, bytes) => (*link, LinkEvent::Bytes(bytes)),
                AuthenticatedEvent::Closed(link) => (*link, LinkEvent::Closed),
            };
            if link.is_accepted() || self.needs_link(link) {
                self.on_link(now, link, event, out);
            }
        }
    }

    /// Returns whether the election, a probe or the learner still needs this outgoing connection.
    fn needs_link(&self, link: LinkId) -> bool {
        self.probes.owns(link)
            || self.election.as_ref().is_some_and(|election| election.owns(link))
            || self.state.learner().is_some_and(|learner| learner.owns(link))
    }
}
