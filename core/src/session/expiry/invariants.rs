//! The self-check of the expiry queue.

use super::{ExpiryQueue, NIL};
use crate::ids::{Millis, SessionId};
use crate::invariant::{Checked, invariant};

impl ExpiryQueue {
    /// Walks every bucket, and compares the lists with the index.
    pub(crate) fn check_invariants(&self) -> Checked {
        let mut count = 0;
        for (time, bucket) in &self.buckets {
            invariant!(time % self.tick == 0, "a bucket ends at a multiple of the tick");
            invariant!(bucket.first != NIL, "no bucket is empty");
            let (mut prev, mut at) = (NIL, bucket.first);
            while at != NIL {
                let entry = self.entries.get(at as usize);
                invariant!(entry.is_some_and(|e| e.prev == prev), "the links of a bucket agree in both directions");
                let entry = &self.entries[at as usize];
                invariant!(entry.bucket == *time, "an entry names the bucket that lists it");
                invariant!(self.by_session.get(&entry.session) == Some(&at), "the index leads to each entry");
                prev = at;
                at = entry.next;
                count += 1;
            }
            invariant!(bucket.last == prev, "a bucket names its last entry");
        }
        invariant!(count == self.entries.len(), "every entry is in a bucket");
        invariant!(count == self.by_session.len(), "the index has only queued sessions");
        Ok(())
    }

    /// Returns each session with its expiry time.
    pub(in crate::session) fn queued(&self) -> impl Iterator<Item = (SessionId, Millis)> {
        self.entries.iter().map(|(_, entry)| (entry.session, entry.bucket))
    }

    /// Returns when `session` expires, if it is queued.
    pub(crate) fn expiry_of(&self, session: SessionId) -> Option<Millis> {
        Some(self.entries.get(*self.by_session.get(&session)? as usize)?.bucket)
    }
}
