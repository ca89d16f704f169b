//! The self-check of the spools and the event log.

use super::{SEGMENT_BYTES, Segment};
use crate::front::Front;
use crate::invariant::{Checked, invariant};
use crate::tree::Listing;

impl Front {
    pub(in crate::front) fn check_spools(&self) -> Checked {
        let log = &self.events;
        for conn in self.all() {
            let (spool, mut events, mut replies) = (&conn.spool, 0, 0);
            for segment in &spool.segments {
                match segment {
                    Segment::Replies(frames) => replies += frames.len(),
                    Segment::Shared(bytes) => replies += bytes.len(),
                    Segment::Listing(_) => {
                        invariant!(self.listers.contains(&conn.link), "a listing is told of changes");
                    }
                    Segment::Events(run) => {
                        let stored = log.chunks.get(run.chunk as usize).map_or(0, |chunk| chunk.frames.len());
                        invariant!(
                            run.start < run.end && run.end as usize <= stored,
                            "a spool refers to stored events"
                        );
                        events += (run.end - run.start) as usize;
                    }
                }
            }
            invariant!((events, replies) == (spool.event_bytes, spool.reply_bytes), "the bytes of a spool are counted");
            let sum = |bytes: fn(&Listing) -> usize| spool.listings().map(bytes).sum::<usize>();
            invariant!(sum(Listing::unsent_bytes) == spool.listed_bytes, "the rest of the lists is counted");
            invariant!(sum(Listing::held_bytes) == conn.account.listings(), "the memory of the listings is counted");
            invariant!(replies <= conn.account.undrained(), "spooled replies count as unsent");
            invariant!(
                spool.is_empty() || spool.is_held || conn.account.undrained() > replies,
                "output is spooled only behind output that the driver has"
            );
        }
        let mut bytes = 0;
        for (at, chunk) in log.chunks.iter() {
            let users = self.all().flat_map(|conn| conn.spool.runs()).filter(|run| run.chunk as usize == at).count();
            invariant!(chunk.users == users && users > 0, "a chunk of events is kept while a spool refers to it");
            bytes += chunk.frames.len() + users * SEGMENT_BYTES;
        }
        invariant!(log.bytes == bytes, "the memory of events is counted");
        invariant!(bytes > 0 || log.largest_txn_bytes == 0, "an empty event log exempts no bytes");
        invariant!(log.open.iter().flatten().all(|at| log.chunks.get(*at).is_some()), "an open chunk exists");
        Ok(())
    }
}
