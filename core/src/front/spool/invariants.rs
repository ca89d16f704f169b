//! The self-check of the spools and their log.

use super::Segment;
use super::log::SEGMENT_BYTES;
use crate::front::Front;
use crate::invariant::{Checked, invariant};
use crate::tree::Listing;

impl Front {
    pub(in crate::front) fn check_spools(&self) -> Checked {
        for conn in self.all() {
            let (spool, mut events, mut replies, mut rest) = (&conn.spool, 0, 0, 0);
            for segment in &spool.segments {
                match segment {
                    Segment::Events(run, _) => events += run.len(),
                    Segment::Replies(frames) => replies += frames.len(),
                    Segment::Shared(bytes) => replies += bytes.len(),
                    Segment::Value(run) => rest += run.len(),
                    Segment::Listing(listing) => {
                        invariant!(self.listers.contains(&conn.link), "a listing is told of changes");
                        rest += listing.unsent_bytes();
                    }
                }
            }
            let counted = (spool.event_bytes, spool.reply_bytes, spool.rest_bytes);
            invariant!((events, replies, rest) == counted, "the bytes of a spool are counted");
            let listings: usize = spool.listings().map(Listing::held_bytes).sum();
            invariant!(listings == conn.account.listings(), "the memory of the listings is counted");
            invariant!(
                spool.is_empty() || spool.is_held || conn.account.undrained() > replies,
                "output is spooled only behind output that the driver has"
            );
        }
        let (log, mut bytes) = (&self.log, 0);
        for (at, chunk) in log.chunks.iter() {
            let users = self.all().flat_map(|conn| conn.spool.runs()).filter(|run| run.chunk as usize == at).count();
            invariant!(chunk.users == users && users > 0, "a chunk is kept while a spool refers to it");
            bytes += chunk.held + users * SEGMENT_BYTES;
        }
        invariant!(log.bytes() == bytes, "the memory of the log is counted");
        invariant!(log.values.keys().all(|path| path.starts_with('/')), "a value has the path that changes it");
        invariant!(log.fresh.is_empty(), "crowds are woken after each batch");
        Ok(())
    }
}
