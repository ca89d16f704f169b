//! The self-check of the session tracker.

use alloc::collections::BTreeSet;

use super::SessionTracker;
use crate::ids::{Millis, SessionId};
use crate::invariant::{Checked, invariant};

impl SessionTracker {
    /// Checks a tracker with a tick of `tick` ms, which must know the `committed` sessions.
    pub(crate) fn check_invariants(&self, tick: Millis, committed: impl Iterator<Item = SessionId>) -> Checked {
        self.expiry.check_invariants()?;
        for (session, expiry) in self.expiry.queued() {
            let known = self.sessions.get(&session).filter(|known| !known.closing);
            invariant!(known.is_some(), "only a live session has a timer");
            let slack = known.map_or(0, |known| expiry - known.last_active - Millis::from(known.timeout));
            invariant!((1..=tick.max(1)).contains(&slack), "a session expires in the tick after its timeout");
        }
        for session in committed {
            let is_closing = self.sessions.get(&session).map(|known| known.closing);
            invariant!(is_closing.is_some(), "the leader tracks every session in the tree");
            invariant!(is_closing == Some(self.expiry.expiry_of(session).is_none()), "a live session has a timer");
        }
        let detects_pauses = self.pause_detector.next() < Millis::MAX;
        invariant!(detects_pauses || self.expiry.is_empty(), "pauses are detected while a session can expire");
        self.check_ended()
    }

    /// Returns for how many ms an ended session is remembered.
    pub(crate) const fn retention_ms(&self) -> Millis {
        self.remember
    }

    fn check_ended(&self) -> Checked {
        invariant!(self.forget.iter().is_sorted_by_key(|(until, _)| until), "ended sessions are forgotten in order");
        if let Some(((first, _), (last, _))) = self.forget.front().zip(self.forget.back()) {
            let span = self.remember + self.backlog_ms;
            invariant!(last - first < span, "a new record of an ended session discards the outdated ones");
        }
        let is_current =
            |(until, session): &&(Millis, SessionId)| self.ended.get(session).is_some_and(|end| end.until == *until);
        let scheduled: BTreeSet<_> = self.forget.iter().filter(is_current).collect();
        invariant!(scheduled.len() == self.ended.len(), "every ended session is forgotten at its time");
        Ok(())
    }
}
