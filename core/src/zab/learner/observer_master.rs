//! The observer master: a follower that serves observers in place of the leader (`observerMasterPort`,
//! docs/protocol/quorum.md 10).
//!
//! To an observer, it behaves like an established leader. It relays commits to the observers and forwards their
//! clients' requests to the leader. A forwarded request carries the observer's id, so that a Quorate leader knows which
//! server holds each session. The leader responds in request order, so queues are enough to route the responses back.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::event::{Action, LinkEvent, Port};
use crate::ids::{LinkId, Millis, SessionId, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::mutant::plant;
use crate::request::ClientRequest;
use crate::session::Origin;
use crate::wire::opcode::WriteOp;
use crate::wire::packet::ForwardedRequest;
use crate::zab::Ctx;
use crate::zab::extensions::encode_observer_id;
use crate::zab::leader::{Leader, Mode, Response};
use crate::zab::learner::Learner;

/// The state that a follower keeps in order to serve observers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ObserverMaster {
    /// The leader side of the protocol, which syncs the observers. It proposes nothing and counts no votes.
    zab: Leader,
    /// The observer link for each pending SYNC, oldest first. `None` stands for a client of this server.
    syncs: VecDeque<Option<LinkId>>,
    /// The observer link for each pending REVALIDATE, by session and oldest first. `None` stands for a client of this
    /// server.
    asked: BTreeMap<SessionId, VecDeque<Option<LinkId>>>,
    /// The observers that are waiting for the leader to acknowledge a resumed local session.
    returning: BTreeMap<SessionId, LinkId>,
}

impl Learner {
    /// Starts accepting observers if `observerMasterPort` is configured. Called when this follower has synced.
    pub(crate) fn serve_observers(&mut self, ctx: &mut Ctx<'_>) {
        // A packet that has arrived together with UPTODATE may have ended the connection to the leader.
        let own = ctx.cfg.ensemble.as_ref().filter(|_| self.conn.is_some()).and_then(|own| own.member(ctx.cfg.sid));
        if let (Some(port), Some(own), None, false) = (ctx.cfg.observer_port, own, &self.relay, self.is_observer()) {
            let address = own.list_with_port(port);
            ctx.out.push(Action::Rebind { port: Port::Quorum, address });
            ctx.out.push(Action::Listen(Port::Quorum));
            let mut zab = Leader::observer_master(self.epoch, self.leader_prepares_keeper_writes(), self.listing, ctx);
            zab.logs_moves_since = self.leader_logs_moves_since();
            zab.logs_refusals = self.leader_logs_refusals();
            zab.relay_fast_detection(self.has_fast_detection());
            self.relay = Some(Box::new(ObserverMaster {
                zab,
                syncs: VecDeque::new(),
                asked: BTreeMap::new(),
                returning: BTreeMap::new(),
            }));
        }
    }

    /// Returns the leader side that serves observers, if this server is an observer master.
    #[must_use]
    pub fn observers(&self) -> Option<&Leader> {
        self.relay.as_ref().map(|relay| &relay.zab)
    }
    /// Returns the leader side that serves observers, mutably, so that it can be given disk and link events.
    pub(crate) fn observers_mut(&mut self) -> Option<&mut Leader> {
        self.relay.as_mut().map(|relay| &mut relay.zab)
    }
    /// Returns whether `link` is a link to an observer.
    #[must_use]
    pub(crate) fn has_observer_on(&self, link: LinkId) -> bool {
        self.observers().is_some_and(|zab| zab.handlers.contains_key(&link))
    }

    /// Handles an event on a link of the observer master port.
    pub(crate) fn observer_link(&mut self, link: LinkId, event: LinkEvent<'_>, ctx: &mut Ctx<'_>) {
        if let Some(zab) = self.observers_mut() {
            zab.on_link(link, event, ctx);
        }
    }

    /// Returns when [`Learner::tick_observers`] must next be called.
    #[must_use]
    pub(crate) fn observers_deadline(&self) -> Option<Millis> {
        self.observers().map(Leader::next_deadline)
    }

    /// Runs the timers of the observer connections that are due.
    pub(crate) fn tick_observers(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(zab) = self.observers_mut() {
            zab.tick(ctx);
        }
    }

    /// Relays the commit of `zxid` to the observers. For a reconfiguration, `new_leader` is the leader of the new
    /// configuration.
    pub(super) fn relay_commit(&mut self, before: Zxid, zxid: Zxid, new_leader: Option<Sid>, ctx: &mut Ctx<'_>) {
        if let Some(zab) = self.observers_mut() {
            zab.broadcast_commit(before, zxid, new_leader, ctx);
        }
    }

    /// Passes this server's contact with the leader on to the observers.
    pub(super) fn relay_contact(&mut self, ctx: &mut Ctx<'_>) {
        let contact = self.last_contact();
        if let Some(zab) = self.observers_mut() {
            zab.relay_contact(contact, ctx);
        }
    }

    pub(super) fn disconnect_observers(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(mut relay) = self.relay.take() {
            relay.zab.stop(ctx);
        }
    }

    // ----- requests from observers -------------------------------------------------------------------------------

    /// Forwards a request from an observer's client to the leader.
    pub(crate) fn forward_observer_request(&mut self, request: &ClientRequest<'_>, ctx: &mut Ctx<'_>) {
        let ClientRequest { session, cxid, op, body, ids, origin, .. } = *request;
        let from = if let Origin::Learner(sid) = origin { encode_observer_id(sid) } else { Zxid::NONE };
        self.forward_from(from, &ForwardedRequest { session, cxid, op, body }, ids, ctx);
    }

    /// Forwards a `sync` from an observer's client. For a ZooKeeper observer it carries the observer's id, and the
    /// leader then lets no commit of a later request overtake the response (see `Handler::sync_arrived`).
    pub(crate) fn forward_observer_sync(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        plant!(ctx.cfg.mutants, FollowerAnswersSyncsOfObservers => return self.answer_sync(link, ctx));
        if let Some(relay) = &mut self.relay {
            relay.syncs.push_back(Some(link));
        }
        let request = ForwardedRequest { session: SessionId::NONE, cxid: 0, op: WriteOp::Sync.code(), body: &[] };
        let java_observer = self.observers().and_then(|zab| zab.handlers.get(&link)).filter(|h| !h.ours);
        plant!(ctx.cfg.mutants, RelayedSyncIsUnordered => let java_observer = None);
        let from = java_observer.and_then(|h| h.sid).map_or(Zxid::NONE, encode_observer_id);
        self.forward_from(from, &request, &[], ctx);
    }

    /// Forwards an observer's REVALIDATE to the leader.
    pub(crate) fn forward_observer_revalidation(
        &mut self,
        (link, from): (LinkId, Sid),
        session: SessionId,
        timeout: i32,
        ctx: &mut Ctx<'_>,
    ) {
        self.record_revalidation(session, Some(link));
        self.send_revalidate(encode_observer_id(from), session, timeout, ctx);
    }

    /// Tells the leader that a local session was resumed on the observer that owns it.
    pub(crate) fn forward_observer_resume(&mut self, link: LinkId, session: SessionId, ctx: &mut Ctx<'_>) {
        if let Some(relay) = &mut self.relay {
            relay.returning.insert(session, link);
        }
        if !self.resumed_at_home(session, ctx) {
            self.relay_resume_ack(session, ctx);
        }
    }

    // ----- responses from the leader -----------------------------------------------------------------------------

    /// Records that a client of this server has a pending `sync`.
    pub(super) fn record_local_sync(&mut self) {
        if let Some(relay) = &mut self.relay {
            relay.syncs.push_back(None);
        }
    }

    pub(super) fn record_revalidation(&mut self, session: SessionId, link: Option<LinkId>) {
        if let Some(relay) = &mut self.relay {
            relay.asked.entry(session).or_default().push_back(link);
        }
    }

    fn answer_sync(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        if let Some(h) = self.observers_mut().and_then(|zab| zab.handlers.get_mut(&link)) {
            h.respond(ctx.out, ctx.history.committed(), Response::Sync);
        }
    }

    /// Relays the response to the oldest pending `sync` to its observer. Returns false if it is for a client of this
    /// server.
    pub(super) fn relay_sync_response(&mut self, ctx: &mut Ctx<'_>) -> bool {
        let link = self.relay.as_mut().and_then(|relay| relay.syncs.pop_front()).flatten();
        link.inspect(|link| self.answer_sync(*link, ctx)).is_some()
    }

    /// Relays a REVALIDATE response to its observer. Returns false if it is for a client of this server.
    /// [`Effect::Revalidated`](crate::zab::Effect::Revalidated) explains the zxid `before`.
    pub(super) fn relay_revalidation(
        &mut self,
        session: SessionId,
        (valid, before): (bool, Zxid),
        ctx: &mut Ctx<'_>,
    ) -> bool {
        let Some(relay) = &mut self.relay else { return false };
        let Some(waiting) = relay.asked.get_mut(&session) else { return false };
        let link = waiting.pop_front().flatten();
        let asked_again = waiting.contains(&link);
        if waiting.is_empty() {
            relay.asked.remove(&session);
        }
        let is_java = link.and_then(|link| relay.zab.handlers.get(&link)).is_some_and(|h| !h.ours);
        if is_java && asked_again && !valid && ctx.cfg.features.local_sessions {
            // A ZooKeeper observer applies the first response to its latest request, but the session may have been
            // upgraded between the two requests.
            return true;
        }
        link.inspect(|link| relay.zab.revalidated(*link, session, valid.then_some(before), ctx)).is_some()
    }

    /// Relays the acknowledgement of a resumed local session to its observer. Returns false if it is for a client of
    /// this server.
    pub(super) fn relay_resume_ack(&mut self, session: SessionId, ctx: &mut Ctx<'_>) -> bool {
        let Some(relay) = &mut self.relay else { return false };
        relay.returning.remove(&session).inspect(|link| relay.zab.returned(*link, session, ctx)).is_some()
    }
}

/// The self-check.
impl ObserverMaster {
    /// `own` is the number of pending revalidations of this server's clients, by session.
    pub(super) fn check_invariants(&self, own: &BTreeMap<SessionId, u32>) -> Checked {
        invariant!(self.zab.mode == Mode::ObserverMaster, "an observer master does not lead");
        invariant!(self.asked.values().all(|waiting| !waiting.is_empty()), "an answered revalidation is forgotten");
        let local =
            self.asked.iter().map(|(session, waiting)| (session, waiting.iter().filter(|l| l.is_none()).count()));
        invariant!(
            local.filter(|(_, count)| *count > 0).eq(own.iter().map(|(session, count)| (session, *count as usize))),
            "the revalidations of local clients keep their place among those of observers"
        );
        Ok(())
    }
}
