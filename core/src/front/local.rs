//! Local sessions, which only this server knows. They are used with `localSessionsEnabled` and in read-only mode
//! (docs/protocol/client.md 2.6, 14).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Millis, SessionId};
use crate::invariant::{Checked, invariant};
use crate::session::{ExpiryQueue, PauseDetector};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LocalSessions {
    /// The timeout of each session, in ms.
    timeouts: BTreeMap<SessionId, i32>,
    expiry: ExpiryQueue,
    pause_detector: PauseDetector,
    tick: Millis,
}

impl LocalSessions {
    pub(super) fn new(tick: Millis) -> Self {
        Self {
            timeouts: BTreeMap::new(),
            expiry: ExpiryQueue::new(tick),
            pause_detector: PauseDetector::new(tick),
            tick,
        }
    }
    pub(super) fn len(&self) -> usize {
        self.timeouts.len()
    }
    pub(super) fn timeout_of(&self, session: SessionId) -> Option<i32> {
        self.timeouts.get(&session).copied()
    }
    pub(super) fn check_invariants(&self) -> Checked {
        let are_timed = self.timeouts.keys().all(|session| self.expiry.expiry_of(*session).is_some());
        invariant!(are_timed && self.timeouts.len() == self.expiry.len(), "exactly the local sessions can expire");
        self.expiry.check_invariants()
    }
    pub(super) fn buckets(&self) -> Vec<(Millis, Vec<SessionId>)> {
        self.expiry.buckets()
    }
    pub(super) fn add(&mut self, session: SessionId, timeout: i32, now: Millis) {
        self.timeouts.insert(session, timeout);
        self.expiry.touch(now, session, timeout.into());
        self.pause_detector.begin(now);
    }
    /// Resumes a local session with a new timeout. Returns `false` if the session is unknown.
    pub(super) fn resume(&mut self, session: SessionId, timeout: i32, now: Millis) -> bool {
        let known = self.timeouts.contains_key(&session);
        if known {
            self.add(session, timeout, now);
        }
        known
    }
    pub(super) fn touch(&mut self, session: SessionId, timeout: i32, now: Millis) {
        if self.timeouts.contains_key(&session) {
            self.expiry.touch(now, session, timeout.into());
        }
    }
    pub(super) fn remove(&mut self, session: SessionId) {
        self.timeouts.remove(&session);
        self.expiry.remove(session);
    }
    pub(super) fn expire(&mut self, now: Millis) -> Vec<SessionId> {
        if self.next_deadline().is_none_or(|at| at > now) {
            return Vec::new();
        }
        if self.pause_detector.look(now) {
            self.timeouts.iter().for_each(|(session, timeout)| self.expiry.touch(now, *session, (*timeout).into()));
        }
        let expired: Vec<SessionId> = self.expiry.expire(now);
        for session in &expired {
            self.timeouts.remove(session);
        }
        if self.timeouts.is_empty() {
            self.pause_detector.rest();
        }
        expired
    }
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.expiry.next_deadline().map(|at| at.min(self.pause_detector.next()))
    }
    pub(super) fn clear(&mut self) {
        *self = Self::new(self.tick);
    }
}
