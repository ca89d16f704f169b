//! The session expiry queue, with buckets that are one `tickTime` wide (docs/protocol/client.md 2.3).

mod invariants;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::hash::IdMap;
use crate::ids::{Millis, SessionId};
use crate::slots::Slots;

const NIL: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Entry {
    session: SessionId,
    bucket: Millis,
    prev: u32,
    next: u32,
}

/// The first and last entry of a bucket's linked list.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Bucket {
    first: u32,
    last: u32,
}

/// A queue of sessions ordered by expiry time, in ms of the monotonic clock.
///
/// Each session is in one bucket, in order of arrival, and moves to another bucket in constant time. The number of
/// buckets is about the longest timeout divided by the tick.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ExpiryQueue {
    tick: Millis,
    entries: Slots<Entry>,
    by_session: IdMap<SessionId, u32>,
    buckets: BTreeMap<Millis, Bucket>,
}

impl ExpiryQueue {
    /// Creates an empty queue whose buckets are `tick` ms wide.
    #[must_use]
    pub(crate) fn new(tick: Millis) -> Self {
        Self { tick: tick.max(1), entries: Slots::new(), by_session: IdMap::default(), buckets: BTreeMap::new() }
    }

    /// Returns the expiry time of a session that is active at `now`. It is more than `timeout` and at most `timeout`
    /// plus one tick after `now`.
    #[must_use]
    pub(crate) fn deadline(&self, now: Millis, timeout: Millis) -> Millis {
        (now.saturating_add(timeout).div_euclid(self.tick) + 1).saturating_mul(self.tick)
    }

    /// Adds or refreshes a session, so that it expires no earlier than `timeout` ms after `now`.
    pub(crate) fn touch(&mut self, now: Millis, session: SessionId, timeout: Millis) {
        let bucket = self.deadline(now, timeout);
        if let Some(&slot) = self.by_session.get(&session) {
            if self.entries[slot as usize].bucket != bucket {
                self.unlink(slot);
                self.link(slot, bucket);
            }
            return;
        }
        let slot = self.entries.insert(Entry { session, bucket, prev: NIL, next: NIL });
        let slot = u32::try_from(slot).ok().filter(|s| *s != NIL).expect("fewer than 2^32 sessions");
        self.by_session.insert(session, slot);
        self.link(slot, bucket);
    }

    /// Removes the session from the queue, if present.
    pub(crate) fn remove(&mut self, session: SessionId) {
        if let Some(slot) = self.by_session.remove(&session) {
            self.unlink(slot);
            self.entries.remove(slot as usize);
        }
    }

    /// Removes and returns every session whose expiry time has passed, earliest first.
    pub(crate) fn expire(&mut self, now: Millis) -> Vec<SessionId> {
        let mut expired = Vec::new();
        while self.next_deadline().is_some_and(|at| at <= now) {
            let (_, bucket) = self.buckets.pop_first().expect("a deadline implies a bucket");
            let mut at = bucket.first;
            while at != NIL {
                let entry = self.entries.remove(at as usize);
                self.by_session.remove(&entry.session);
                expired.push(entry.session);
                at = entry.next;
            }
        }
        expired
    }

    /// Returns the earliest time at which [`ExpiryQueue::expire`] would return a session.
    #[must_use]
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.buckets.first_key_value().map(|(at, _)| *at)
    }

    /// Returns the number of sessions in the queue.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
    /// Returns whether the queue holds no sessions.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the sessions grouped by expiry time, for the `dump` command.
    #[must_use]
    pub(crate) fn buckets(&self) -> Vec<(Millis, Vec<SessionId>)> {
        let sessions = |bucket: &Bucket| {
            let mut list = Vec::new();
            let mut at = bucket.first;
            while at != NIL {
                let entry = &self.entries[at as usize];
                list.push(entry.session);
                at = entry.next;
            }
            list
        };
        self.buckets.iter().map(|(at, bucket)| (*at, sessions(bucket))).collect()
    }

    fn link(&mut self, slot: u32, at: Millis) {
        let bucket = self.buckets.entry(at).or_insert(Bucket { first: slot, last: NIL });
        let prev = core::mem::replace(&mut bucket.last, slot);
        if prev != NIL {
            self.entries[prev as usize].next = slot;
        }
        let entry = &mut self.entries[slot as usize];
        entry.bucket = at;
        entry.prev = prev;
        entry.next = NIL;
    }

    fn unlink(&mut self, slot: u32) {
        let Entry { bucket: at, prev, next, .. } = self.entries[slot as usize];
        if prev == NIL && next == NIL {
            self.buckets.remove(&at);
            return;
        }
        let bucket = self.buckets.get_mut(&at).expect("an entry's bucket exists");
        if prev == NIL {
            bucket.first = next;
        } else {
            self.entries[prev as usize].next = next;
        }
        if next == NIL {
            bucket.last = prev;
        } else {
            self.entries[next as usize].prev = prev;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    const A: SessionId = SessionId(0x0100_0000_0000_0001);
    const B: SessionId = SessionId(0x0100_0000_0000_0002);
    const C: SessionId = SessionId(-5);

    #[test]
    fn expiry_rounds_up_to_the_next_tick() {
        let mut expiry = ExpiryQueue::new(1000);
        // (floor((now + timeout) / tick) + 1) * tick
        for (now, timeout, at) in [(0, 2000, 3000), (999, 2000, 3000), (1000, 2000, 4000), (1, 2999, 4000)] {
            expiry.touch(now, A, timeout);
            assert_eq!(expiry.next_deadline(), Some(at), "touched at {now} for {timeout}");
        }
        assert_eq!(expiry.expire(3999), []);
        assert_eq!(expiry.expire(4000), [A]);
        assert_eq!(expiry.next_deadline(), None);
    }

    #[test]
    fn touch_reschedules_and_remove_deletes() {
        let mut expiry = ExpiryQueue::new(100);
        for session in [A, B, C] {
            expiry.touch(0, session, 50);
        }
        assert_eq!(expiry.buckets(), [(100, alloc::vec![A, B, C])]);
        expiry.touch(60, B, 50);
        assert_eq!(expiry.buckets(), [(100, alloc::vec![A, C]), (200, alloc::vec![B])]);
        expiry.remove(A);
        expiry.remove(A);
        assert_eq!(expiry.expire(250), [C, B]);
        assert!(expiry.is_empty());
        // A shorter timeout on a new connection can move the expiry earlier.
        expiry.touch(300, A, 1000);
        expiry.touch(300, A, 10);
        assert_eq!(expiry.next_deadline(), Some(400));
    }

    quickcheck! {
        fn matches_a_simple_model(steps: Vec<(u8, u8, u8)>) -> bool {
            let mut expiry = ExpiryQueue::new(7);
            let mut model: BTreeMap<SessionId, Millis> = BTreeMap::new();
            let mut now = 0;
            steps.iter().all(|(session, timeout, dt)| {
                now += Millis::from(dt % 16);
                let session = SessionId(i64::from(session % 8));
                if *timeout == 0 {
                    expiry.remove(session);
                    model.remove(&session);
                } else {
                    expiry.touch(now, session, (*timeout).into());
                    model.insert(session, ((now + Millis::from(*timeout)) / 7 + 1) * 7);
                }
                let mut expired = expiry.expire(now + 20);
                expired.sort_unstable();
                let due: Vec<SessionId> = model.iter().filter(|(_, at)| **at <= now + 20).map(|(s, _)| *s).collect();
                model.retain(|_, at| *at > now + 20);
                expired == due && expiry.len() == model.len() && expiry.next_deadline() == model.values().min().copied()
            })
        }
    }
}
