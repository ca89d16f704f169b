//! The leader's tracker of global sessions: which server owns each one, when it expires, and whether it is closing
//! (docs/protocol/client.md 2.3, 2.4).

mod invariants;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::hash::IdMap;
use crate::ids::{Millis, SessionId, Sid};
use crate::mutant::{Mutants, plant};
use crate::session::expiry::ExpiryQueue;
use crate::session::pause::PauseDetector;

/// The server that a request came through. A session is owned by a server, not by a single connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Origin {
    /// The leader itself, or a standalone server.
    Local,
    /// The learner with this server id.
    Learner(Sid),
    /// An observer, through an observer master. Requests through different masters can overtake each other, so an
    /// observer that changes its master counts as another owner.
    Relayed {
        /// The id of the observer.
        observer: Sid,
        /// The id of the observer master.
        master: Sid,
    },
}

impl Origin {
    /// Returns the origin of a request that a client of `server` sent, and that the learner `sender` forwarded.
    pub(crate) fn forwarded(server: Sid, sender: Option<Sid>) -> Self {
        match sender {
            Some(master) if master != server => Self::Relayed { observer: server, master },
            _ => Self::Learner(server),
        }
    }
}

/// The status of a session, as it applies to a request that came through a particular server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionStatus {
    /// The session is alive and owned by the requesting server.
    Good,
    /// The leader has no record of the session.
    Unknown,
    /// The session is being closed or ended recently, so its requests are rejected (ZOOKEEPER-1208).
    Closing,
    /// The session was resumed on another server.
    Moved,
}

/// A session that expired because it was inactive for longer than its timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpiredSession {
    /// The id of the expired session.
    pub session: SessionId,
    /// The time since the session was last active, in ms.
    pub idle_ms: Millis,
    /// The session timeout, in ms.
    pub timeout_ms: Millis,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Session {
    timeout: i32,
    /// The timeout of the latest resumption under this leader, or 0. The server that the client has left may still
    /// report a shorter one.
    granted: i32,
    last_active: Millis,
    /// The owning server. It is `None` after an election, until the first request or revalidation claims the session.
    owner: Option<Origin>,
    /// Whether the session has expired or its closeSession is ordered. Nothing revives it then.
    closing: bool,
    /// Whether `last_active` is only the time at which this leader took over.
    is_inherited: bool,
}

/// The record of a session that ended recently.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Ended {
    /// When this record may be discarded.
    until: Millis,
    /// Whether the session was closed or expired. If `false`, its client was only told that it had expired, as happens
    /// when a local session is resumed on a server that does not own it.
    closed: bool,
}

/// The leader's table of the ensemble's global sessions. Times are in ms of the monotonic clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionTracker {
    sessions: IdMap<SessionId, Session>,
    expiry: ExpiryQueue,
    pause_detector: PauseDetector,
    /// The sessions that ended recently.
    ended: IdMap<SessionId, Ended>,
    /// When each record of an ended session is discarded, in time order.
    forget: VecDeque<(Millis, SessionId)>,
    remember: Millis,
    /// How old a request may be that is still on its way from a learner. Records are kept for that much longer.
    #[serde(default)]
    backlog_ms: Millis,
    mutants: Mutants,
}

impl SessionTracker {
    /// Creates an empty tracker whose expiry buckets are `tick` ms wide.
    #[must_use]
    pub fn new(tick: Millis) -> Self {
        Self {
            sessions: IdMap::default(),
            expiry: ExpiryQueue::new(tick),
            pause_detector: PauseDetector::new(tick),
            ended: IdMap::default(),
            forget: VecDeque::new(),
            remember: 0,
            backlog_ms: 0,
            mutants: Mutants::default(),
        }
    }

    /// Makes the tracker report ended sessions as closing for `ms` milliseconds.
    ///
    /// With local sessions enabled, a session unknown to the leader may write. A delayed request from an ended session
    /// must not be mistaken for such a write.
    #[must_use]
    pub(crate) const fn remembering(mut self, ms: Millis) -> Self {
        self.remember = ms;
        self
    }

    /// Enables the given planted bugs.
    #[must_use]
    pub fn planted(mut self, mutants: Mutants) -> Self {
        self.mutants = mutants;
        self
    }

    /// Adds a session that is new or was loaded from the tree, with `timeout` in ms. `owner` is the server that
    /// requested the session, or `None` after an election. A new leader knows of no activity, so every session starts
    /// with its full timeout.
    pub fn add(&mut self, now: Millis, session: SessionId, timeout: i32, owner: Option<Origin>) {
        self.pause_detector.begin(now);
        plant!(self.mutants, TouchesLostWithLeader => let now = owner.map_or(now - Millis::from(timeout), |_| now));
        let is_inherited = owner.is_none();
        let known = Session { timeout, granted: 0, last_active: now, owner, closing: false, is_inherited };
        self.sessions.insert(session, known);
        self.expiry.touch(now, session, timeout.into());
    }

    /// Removes a session whose close has been applied.
    pub fn remove(&mut self, now: Millis, session: SessionId) {
        self.sessions.remove(&session);
        self.expiry.remove(session);
        self.record_end(now, session, true);
    }

    /// Sets how old a request may be that is still on its way from a learner, in ms.
    pub(crate) fn set_backlog(&mut self, now: Millis, ms: Millis) {
        self.backlog_ms = ms;
        self.forget_outdated(now);
    }

    fn forget_outdated(&mut self, now: Millis) {
        while let Some((until, old)) = self.forget.front().filter(|(until, _)| *until <= now - self.backlog_ms) {
            if self.ended.get(old).is_some_and(|end| end.until == *until) {
                self.ended.remove(old);
            }
            self.forget.pop_front();
        }
    }

    fn record_end(&mut self, now: Millis, session: SessionId, closed: bool) {
        self.forget_outdated(now);
        if self.remember > 0 && self.ended.get(&session).is_none_or(|end| closed && !end.closed) {
            let until = now + self.remember;
            self.ended.insert(session, Ended { until, closed });
            self.forget.push_back((until, session));
        }
    }

    /// Records activity on a session, with the `timeout` in ms negotiated on its connection. Does nothing if the
    /// session is closing or unknown.
    pub fn touch(&mut self, now: Millis, session: SessionId, timeout: i32) {
        plant!(self.mutants, TouchWakesClosingSession =>
            self.sessions.entry(session).and_modify(|s| s.closing = false));
        if let Some(known) = self.sessions.get_mut(&session)
            && !known.closing
        {
            known.last_active = now;
            known.timeout = timeout.max(known.granted);
            known.is_inherited = false;
            self.expiry.touch(now, session, known.timeout.into());
        }
    }

    /// Returns each session that was idle at the time `at`, with its timeout and the ms since its last activity.
    pub(crate) fn idle_at(
        &self,
        at: Millis,
        sessions: impl Iterator<Item = SessionId>,
    ) -> Vec<(SessionId, i32, Millis)> {
        let tracked = sessions.filter_map(|id| Some((id, self.sessions.get(&id)?)));
        tracked.filter(|(_, s)| s.last_active < at).map(|(id, s)| (id, s.timeout, at - s.last_active)).collect()
    }

    /// Counts the `idle_ms` for which the previous leader had not heard of a session, unless this one has since. Returns
    /// whether it does.
    pub(crate) fn resume(&mut self, now: Millis, session: SessionId, timeout: i32, idle_ms: Millis) -> bool {
        let Some(known) = self.sessions.get_mut(&session).filter(|s| s.is_inherited && !s.closing) else {
            return false;
        };
        known.is_inherited = false;
        known.timeout = known.timeout.max(timeout);
        known.last_active = (known.last_active - idle_ms.max(0)).max(now - Millis::from(known.timeout));
        self.expiry.touch(known.last_active, session, known.timeout.into());
        true
    }

    /// Handles a client resuming its session at `origin`. If the session is alive, moves it there and returns `true`.
    ///
    /// Otherwise the session is recorded as ended, because its client is told that it has expired. That includes a
    /// local session whose upgrade is still in flight, until it is resumed on the server that owns it.
    pub fn revalidate(&mut self, now: Millis, session: SessionId, timeout: i32, origin: Origin) -> bool {
        plant!(self.mutants, TouchWakesClosingSession =>
            self.sessions.entry(session).and_modify(|s| s.closing = false));
        let known = self.sessions.get_mut(&session).filter(|s| !s.closing);
        let alive = known.map(|s| (s.owner, s.granted) = (Some(origin), timeout)).is_some();
        if alive {
            self.touch(now, session, timeout);
        } else {
            self.record_end(now, session, false);
        }
        alive
    }

    /// Returns whether a session is still alive after a quorum has confirmed its resumption. Its timeout restarts now,
    /// because the client could not ping while it waited for the response.
    pub fn goes_on(&mut self, now: Millis, session: SessionId) -> bool {
        plant!(self.mutants, TouchWakesClosingSession =>
            self.sessions.entry(session).and_modify(|s| s.closing = false));
        let timeout = self.sessions.get(&session).filter(|s| !s.closing).map(|s| s.timeout);
        timeout.inspect(|timeout| self.touch(now, session, *timeout)).is_some()
    }

    /// Cancels the record that a local session was rejected on another server, now that it was resumed on the server
    /// that owns it. The session's earlier requests have reached the leader before this call.
    pub(crate) fn resumed_at_home(&mut self, session: SessionId) {
        if self.ended.get(&session).is_some_and(|end| !end.closed) {
            self.ended.remove(&session);
        }
    }

    /// Returns the session's status for a request that came through `origin`. A session without an owner is assigned to
    /// `origin`.
    pub fn check(&mut self, session: SessionId, origin: Origin) -> SessionStatus {
        match self.sessions.get_mut(&session) {
            None if self.ended.contains_key(&session) => SessionStatus::Closing,
            None => SessionStatus::Unknown,
            Some(s) if s.closing => SessionStatus::Closing,
            Some(s) => {
                if *s.owner.get_or_insert(origin) == origin {
                    SessionStatus::Good
                } else {
                    SessionStatus::Moved
                }
            }
        }
    }

    /// Marks a session as closing once its closeSession is ordered. Its later requests are rejected.
    pub fn close(&mut self, session: SessionId) {
        if let Some(known) = self.sessions.get_mut(&session) {
            known.closing = true;
            self.expiry.remove(session);
        }
    }

    /// Appends the expired sessions to the given list and marks them as closing.
    ///
    /// A pause of this process does not count as silence, because client traffic may be waiting unread. The silence
    /// before it still does, or recurring pauses would keep a dead client's locks for ever.
    pub fn expire(&mut self, now: Millis, expired: &mut Vec<ExpiredSession>) {
        let pause_ms = self.pause_detector.measure(now);
        plant!(self.mutants, SessionsExpireByWallClock => let pause_ms = None);
        plant!(self.mutants, StandstillCountsAsSilence => let pause_ms = None);
        if let Some(pause_ms) = pause_ms {
            self.postpone(now, pause_ms);
        }
        if self.expiry.is_empty() {
            self.pause_detector.rest();
        }
        for session in self.expiry.expire(now) {
            let known = self.sessions.get_mut(&session).expect("every session in the expiry queue is tracked");
            known.closing = true;
            expired.push(ExpiredSession {
                session,
                idle_ms: now - known.last_active,
                timeout_ms: known.timeout.into(),
            });
        }
    }

    fn postpone(&mut self, now: Millis, by_ms: Millis) {
        for session in self.expiry.buckets().into_iter().flat_map(|(_, sessions)| sessions) {
            let known = self.sessions.get_mut(&session).expect("every session in the expiry queue is tracked");
            known.last_active = now.min(known.last_active + by_ms);
            plant!(self.mutants, PauseRenewsSessions => known.last_active = now);
            self.expiry.touch(known.last_active, session, known.timeout.into());
        }
    }

    /// Returns when [`SessionTracker::expire`] must next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        self.expiry.next_deadline().map(|at| at.min(self.pause_detector.next()))
    }

    /// Returns whether the session is tracked, even if it is closing.
    #[must_use]
    pub fn contains(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Returns whether the session is recorded as recently ended.
    #[must_use]
    pub fn has_ended(&self, session: SessionId) -> bool {
        self.ended.contains_key(&session)
    }

    /// Returns the number of tracked sessions, including closing ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }
    /// Returns whether no sessions are tracked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the sessions grouped by expiry time, for the `dump` command.
    #[must_use]
    pub fn buckets(&self) -> Vec<(Millis, Vec<SessionId>)> {
        self.expiry.buckets()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: SessionId = SessionId(0x0100_0000_0000_0001);
    const ONE: Origin = Origin::Learner(Sid(1));
    const TWO: Origin = Origin::Learner(Sid(2));

    /// Calls `expire` at every deadline up to `end`, like a server that is never paused.
    fn run(tracker: &mut SessionTracker, end: Millis) -> Vec<ExpiredSession> {
        let mut expired = Vec::new();
        while let Some(at) = tracker.next_deadline().filter(|at| *at <= end) {
            tracker.expire(at, &mut expired);
        }
        expired
    }

    #[test]
    fn server_pause_does_not_expire_sessions() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 4000, Some(ONE));
        assert_eq!(run(&mut tracker, 3000), []);
        let mut expired = Vec::new();
        tracker.expire(17_000, &mut expired);
        assert_eq!(expired, [], "a 14 s pause must not expire the session");
        assert_eq!(run(&mut tracker, 18_999), []);
        assert_eq!(run(&mut tracker, 19_000).len(), 1, "the 3 s of silence before the pause still count");
    }

    #[test]
    fn revalidation_moves_ownership_and_can_move_it_back() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 4000, Some(ONE));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Good);
        assert!(tracker.revalidate(10, A, 4000, TWO));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Moved);
        assert_eq!(tracker.check(A, TWO), SessionStatus::Good);
        assert!(tracker.revalidate(20, A, 4000, ONE));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Good);
        assert_eq!(tracker.check(A, Origin::Local), SessionStatus::Moved);
    }

    #[test]
    fn after_an_election_the_first_request_claims_the_session() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 4000, None);
        assert_eq!(tracker.check(A, TWO), SessionStatus::Good);
        assert_eq!(tracker.check(A, ONE), SessionStatus::Moved);
        assert_eq!(tracker.check(SessionId(9), ONE), SessionStatus::Unknown);
    }

    #[test]
    fn silence_under_the_previous_leader_counts_once_and_only_without_news() {
        let b = SessionId(A.0 + 1);
        let mut tracker = SessionTracker::new(1000);
        tracker.add(5000, A, 10_000, None);
        tracker.add(5000, b, 10_000, None);
        tracker.touch(5000, b, 10_000);
        let resumed = [A, A, b].map(|session| tracker.resume(6000, session, 10_000, 4000));
        assert_eq!(resumed, [true, false, false]);
        assert_eq!(tracker.buckets(), [(12_000, alloc::vec![A]), (16_000, alloc::vec![b])]);
    }

    #[test]
    fn confirmed_resumption_restarts_the_timeout() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 4000, Some(ONE));
        assert!(tracker.goes_on(3000, A));
        assert_eq!(run(&mut tracker, 6900), []);
        tracker.close(A);
        assert!(!tracker.goes_on(7000, A));
    }

    #[test]
    fn only_a_resumption_shortens_the_timeout_of_an_earlier_one() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 4000, Some(ONE));
        assert!(tracker.revalidate(0, A, 40_000, TWO));
        tracker.touch(0, A, 4000);
        assert_eq!(tracker.buckets(), [(41_000, alloc::vec![A])]);
        assert!(tracker.revalidate(0, A, 4000, ONE));
        assert_eq!(tracker.buckets(), [(5000, alloc::vec![A])]);
    }

    #[test]
    fn closing_session_cannot_be_touched_or_moved() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 2000, Some(ONE));
        assert_eq!(run(&mut tracker, 2999), []);
        assert_eq!(run(&mut tracker, 3100), [ExpiredSession { session: A, idle_ms: 3000, timeout_ms: 2000 }]);
        tracker.touch(3200, A, 2000);
        assert_eq!(tracker.next_deadline(), None);
        assert!(!tracker.revalidate(3200, A, 2000, ONE));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Closing);
        tracker.remove(3200, A);
        assert_eq!(tracker.check(A, ONE), SessionStatus::Unknown);
        assert!(!tracker.revalidate(3300, A, 2000, ONE));
    }

    #[test]
    fn ended_session_is_remembered_while_older_requests_are_on_their_way() {
        let mut tracker = SessionTracker::new(1000).remembering(5000);
        assert!(!tracker.revalidate(100, A, 2000, ONE));
        tracker.set_backlog(3100, 3000);
        tracker.remove(8099, SessionId(A.0 + 1));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Closing);
        tracker.remove(8100, SessionId(A.0 + 2));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Unknown);
    }

    #[test]
    fn ended_session_is_remembered_for_the_configured_time() {
        let mut tracker = SessionTracker::new(1000).remembering(5000);
        let b = SessionId(A.0 + 1);
        tracker.add(0, A, 2000, Some(ONE));
        tracker.add(0, b, 2000, Some(ONE));
        tracker.remove(100, A);
        assert_eq!(tracker.check(A, ONE), SessionStatus::Closing);
        assert!(!tracker.revalidate(200, A, 2000, ONE));
        assert!(!tracker.contains(A));
        tracker.remove(5100, b);
        assert_eq!((tracker.check(A, ONE), tracker.check(b, ONE)), (SessionStatus::Unknown, SessionStatus::Closing));
    }

    #[test]
    fn local_session_rejected_elsewhere_resumes_on_its_owner() {
        let mut tracker = SessionTracker::new(1000).remembering(5000);
        assert!(!tracker.revalidate(0, A, 2000, TWO));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Closing);
        tracker.resumed_at_home(A);
        assert_eq!(tracker.check(A, ONE), SessionStatus::Unknown);
        assert!(!tracker.revalidate(3000, A, 2000, TWO));
        tracker.remove(5500, SessionId(9));
        assert_eq!(tracker.check(A, ONE), SessionStatus::Closing, "the later rejection must still be remembered");
        tracker.remove(6000, A);
        tracker.resumed_at_home(A);
        tracker.remove(10_999, SessionId(10));
        assert_eq!(
            tracker.check(A, ONE),
            SessionStatus::Closing,
            "a session closed under 5 s ago must still be remembered"
        );
    }

    #[test]
    fn latest_connection_sets_the_timeout() {
        let mut tracker = SessionTracker::new(1000);
        tracker.add(0, A, 30_000, Some(ONE));
        assert!(tracker.revalidate(500, A, 4000, TWO));
        assert_eq!(tracker.buckets(), [(5000, alloc::vec![A])]);
        tracker.close(A);
        assert_eq!(tracker.buckets(), []);
    }
}
