//! The self-check of the front end: its indexes, its timers and the queue of each connection.

use crate::config::PeerConfig;
use crate::front::conn::{Conn, RequestState, Stage};
use crate::front::sasl::SaslState;
use crate::front::xids::Xids;
use crate::front::{Front, SyncCaller};
use crate::ids::{Millis, SessionId, Zxid};
use crate::invariant::{Checked, invariant};
use crate::wire::opcode::Opcode;

impl Conn {
    /// Returns the number of pending requests in a state that `matches`.
    pub(super) fn count_pending(&self, matches: impl Fn(&RequestState) -> bool) -> usize {
        self.pending.iter().filter(|p| matches(&p.state)).count()
    }

    fn check_session(&self, cfg: &PeerConfig) -> Checked {
        let is_new = self.stage == Stage::AwaitingHandshake;
        invariant!(is_new == (self.session == SessionId::NONE), "a connection has a session once it has asked for one");
        let (least, most) = (cfg.timing.min_session_ms.min(i32::MAX.into()), cfg.timing.max_session_ms);
        let allowed = if is_new { 0..=0 } else { least..=most.max(least) };
        invariant!(allowed.contains(&Millis::from(self.timeout)), "a session timeout is within the configured range");
        let has_response = matches!(self.stage, Stage::Live | Stage::Closing);
        invariant!(
            has_response || (self.pending.is_empty() && self.unsent() == 0),
            "nothing is handled or sent before the handshake is complete"
        );
        invariant!(self.ids.first().is_some_and(|id| id.scheme() == "ip"), "the first identity is the address");
        invariant!(
            self.ids.iter().enumerate().all(|(i, id)| !self.ids[..i].contains(id)),
            "a connection has each identity once"
        );
        Ok(())
    }

    fn check_queue(&self, cfg: &PeerConfig) -> Checked {
        let keeps_writes = cfg.timing.failover_hold_ms > 0 && cfg.ensemble.is_some();
        let (mut bodies, mut identities, mut is_blocked) = (0, 0, false);
        for p in &self.pending {
            let is_end = matches!(p.state, RequestState::End { .. });
            invariant!(!is_blocked || is_end, "no request is read behind a sync, a SASL step or closeSession");
            match &p.state {
                RequestState::Write { op, len, submission, .. } => {
                    let copy = submission.as_ref().map(|submission| submission.body.len());
                    invariant!(copy == keeps_writes.then_some(*len), "a write is kept if it may have to be resent");
                    let ids = submission.as_ref().map_or(identities, |submission| submission.ids);
                    invariant!((identities..=self.ids.len()).contains(&ids), "a write has the identities of its time");
                    identities = ids;
                    is_blocked = *op == Opcode::CloseSession;
                }
                RequestState::Read { len, ids, .. } => {
                    invariant!((identities..=self.ids.len()).contains(ids), "a read has the identities of its time");
                    bodies += len;
                    identities = *ids;
                }
                RequestState::Sync { len } => (bodies, is_blocked) = (bodies + len, true),
                RequestState::Synced { len } => bodies += len,
                RequestState::Login | RequestState::LoginRefused(_) => is_blocked = true,
                RequestState::Upgrade => {
                    invariant!(!self.local, "a session that is being upgraded is no longer local");
                }
                _ => {}
            }
        }
        invariant!(bodies == self.bodies.len(), "the body queue holds the bodies of the pending reads and syncs");
        let reads = self.count_pending(|state| matches!(state, RequestState::Read { .. }));
        invariant!(reads == self.reads, "the pending reads are counted");
        let logins = self.count_pending(|state| matches!(state, RequestState::Login));
        invariant!(logins == usize::from(self.login.is_pending()), "a SASL step in progress has one pending request");
        let is_refused = self.count_pending(|state| matches!(state, RequestState::LoginRefused(_))) > 0;
        invariant!(!is_refused || self.stage == Stage::Closing, "a refused client is not read from");
        if let (Xids::Long(unanswered), Stage::Live) = (&self.xids, self.stage) {
            let requests = self.count_pending(|state| !matches!(state, RequestState::Upgrade));
            invariant!(unanswered.len() == requests, "every pending request has its 64-bit xid");
        }
        let results =
            self.count_pending(|state| matches!(state, RequestState::Write { .. } | RequestState::End { .. }));
        invariant!(self.unaudited.len() <= results, "a write is audited when its result is known");
        invariant!(self.head_must_wait(cfg), "a reply that is ready and first in its queue is sent");
        Ok(())
    }

    fn head_must_wait(&self, cfg: &PeerConfig) -> bool {
        self.pending.front().is_none_or(|head| match head.state {
            RequestState::Write { .. } | RequestState::Upgrade | RequestState::Sync { .. } | RequestState::Login => {
                true
            }
            RequestState::Read { .. } => {
                self.unsent() > cfg.limits.client_output_bytes && self.count_pending(RequestState::is_in_flight) == 0
            }
            RequestState::End { reply: None, .. } => !self.spool.is_empty(),
            RequestState::End { .. } | RequestState::LoginRefused(_) => !self.spool.is_empty() || self.is_held(),
            RequestState::Synced { .. }
            | RequestState::Done(_)
            | RequestState::Header { .. }
            | RequestState::Token(_) => false,
        })
    }
}

impl Front {
    /// Checks the front end between two turns. `last` is the zxid of the tree.
    pub(crate) fn check_invariants(&self, cfg: &PeerConfig, last: Zxid) -> Checked {
        self.check_indexes(cfg)?;
        for conn in self.all() {
            conn.check_session(cfg)?;
            conn.check_queue(cfg)?;
            self.check_timers(conn)?;
            invariant!(self.serving.is_none() || conn.seen <= last, "no client has seen more than the tree has");
        }
        self.check_local_sessions()?;
        self.check_in_flight(cfg)?;
        self.check_hold(cfg)?;
        self.check_admission(cfg)?;
        self.check_spools()
    }

    /// Returns every connection.
    pub(super) fn all(&self) -> impl Iterator<Item = &Conn> {
        self.conns.iter().map(|(_, conn)| conn)
    }

    fn check_indexes(&self, cfg: &PeerConfig) -> Checked {
        let is_within = |count: usize, limit: usize| limit == 0 || count <= limit;
        for (slot, conn) in self.conns.iter() {
            invariant!(self.slot(conn.link) == Some(slot), "a connection is found by its link");
            let indexed = self.by_session.get(&conn.session.0).map(|slot| *slot as usize);
            invariant!(
                conn.session == SessionId::NONE || indexed == Some(slot),
                "a connection is found by its session"
            );
        }
        invariant!(self.by_link.len() == self.conns.len(), "only open connections are indexed by link");
        let sessions = self.all().filter(|conn| conn.session != SessionId::NONE).count();
        invariant!(self.by_session.len() == sessions, "only open connections are indexed by session");
        for (address, count) in &self.by_address {
            let actual = self.all().filter(|conn| conn.remote.ip().to_canonical() == *address).count();
            invariant!(*count == actual && actual > 0, "the connections of each address are counted");
            invariant!(is_within(actual, cfg.limits.max_client_cnxns), "an address is within maxClientCnxns");
        }
        invariant!(self.by_address.values().sum::<usize>() == self.conns.len(), "every address is counted");
        invariant!(is_within(self.conns.len(), cfg.limits.max_cnxns), "the connections are within maxCnxns");
        Ok(())
    }

    fn check_timers(&self, conn: &Conn) -> Checked {
        let next = self.next_deadline();
        let is_awaited = |at: Millis| next.is_some_and(|next| next <= at);
        invariant!(self.idle.times_of(conn.link).count() == 1, "a connection has one idle check");
        invariant!(self.idle.times_of(conn.link).all(is_awaited), "the server wakes up for an idle check");
        invariant!(
            conn.login != SaslState::Refused || self.refusals.times_of(conn.link).any(is_awaited),
            "the server wakes up for a delayed SASL failure"
        );
        let others = [self.local.next_deadline(), self.flow.next_deadline()];
        invariant!(others.into_iter().flatten().all(is_awaited), "the server wakes up for expiries, rates and stalls");
        Ok(())
    }

    fn check_local_sessions(&self) -> Checked {
        self.local.check_invariants()?;
        invariant!(
            self.serving.is_some() || self.is_holding() || self.local.len() == 0,
            "local sessions end with the service"
        );
        for conn in self.all().filter(|conn| conn.stage != Stage::Closing) {
            let expected = conn.local.then_some(conn.timeout);
            invariant!(self.local.timeout_of(conn.session) == expected, "a session is tracked here if it is local");
            let has_session = conn.stage != Stage::AwaitingHandshake;
            invariant!(conn.local || !has_session || !self.is_read_only(), "read-only mode has only local sessions");
        }
        Ok(())
    }

    fn check_in_flight(&self, cfg: &PeerConfig) -> Checked {
        let mut pipelined = 0;
        for conn in self.all() {
            let syncs = conn.count_pending(|state| matches!(state, RequestState::Sync { .. }));
            let writes = conn.count_pending(|state| matches!(state, RequestState::Write { .. }));
            pipelined += (syncs + writes).saturating_sub(1);
            let queued = self.syncs.iter().filter(|s| matches!(s, SyncCaller::Client(link) if *link == conn.link));
            invariant!(!self.is_learner() || queued.count() == syncs, "a learner awaits the answer to each sync");
        }
        let loads = self.all().flat_map(|conn| &conn.pending).map(|p| p.state.load());
        self.flow.in_flight.check_invariants(loads, pipelined, cfg)?;
        invariant!(self.is_learner() || self.syncs.is_empty(), "only a learner that serves awaits answers to syncs");
        let is_idle = self.serving.is_none() && !self.is_holding();
        invariant!(!is_idle || self.outstanding() == 0, "nothing is in flight without service or a hold");
        Ok(())
    }
}
