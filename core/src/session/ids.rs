//! Session id generation (docs/protocol/client.md 2.2).

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::ids::{Millis, Now, SessionId, Sid};
use crate::mutant::{Mutants, plant};

const LOW_56: i64 = (1 << 56) - 1;
const COUNTER_BITS: u32 = 16;
/// The maximum number of ids that one resume request can make the generator skip. An id further ahead is not reached
/// while a leader still remembers it as ended.
const MAX_SKIPPED_IDS: i64 = 1 << 20;
const CLOCK_MASK: i64 = (1 << 40) - 1;

/// Generates session ids from the low byte of the server id, 40 bits of a millisecond clock, and a 16-bit counter that
/// may carry into the clock bits.
///
/// The clock bits never go backwards. They start at the wall clock, but always above the range that this server
/// reserved on disk before a restart, and above this server's newest id in the tree ([`SessionIdGenerator::raise`]).
/// The counter starts at a random value, which is the only protection against duplicates if the reservation on disk was
/// lost.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SessionIdGenerator {
    /// The low byte of the server id, shifted into the top byte.
    server: i64,
    /// The next id without its server byte.
    next: i64,
    /// The random initial value of the counter.
    salt: i64,
    mutants: Mutants,
}

impl SessionIdGenerator {
    /// Creates a generator that starts at the wall clock time of `now`.
    ///
    /// # Panics
    /// Panics if the server id's low byte is 0xff and extended types are enabled, because its session ids would look
    /// like TTL markers. Configuration validation rejects that combination earlier.
    #[must_use]
    pub(crate) fn new(cfg: &PeerConfig, now: Now) -> Self {
        let byte = cfg.sid.0 & 0xff;
        assert!(
            !(cfg.features.extended_types && byte == 0xff),
            "the server id must be at most 254 when extended types are enabled"
        );
        let mut source = Self { server: byte << 56, next: 0, salt: salt(cfg.seed), mutants: cfg.mutants };
        source.next = source.base(now.wall_ms);
        plant!(cfg.mutants, SessionIdsBeginAnew => source.next = 1 << COUNTER_BITS);
        source
    }

    /// Returns the highest id in `sessions` that the server `sid` issued, for use with [`SessionIdGenerator::raise`].
    #[must_use]
    pub(crate) fn newest<T>(sid: Sid, sessions: &BTreeMap<SessionId, T>) -> Option<SessionId> {
        let first = (sid.0 & 0xff) << 56;
        sessions.range(SessionId(first)..=SessionId(first | LOW_56)).next_back().map(|(session, _)| *session)
    }

    /// Makes all future ids higher than `newest`, if this server issued it, and no lower than the ids for the wall
    /// clock time `from`, in ms.
    pub(crate) fn raise(&mut self, newest: Option<SessionId>, from: Millis) {
        self.next = self.next.max(self.base(from));
        if let Some(SessionId(newest)) = newest
            && newest & !LOW_56 == self.server
        {
            // Skip to the next millisecond: ids issued after `newest` may never have reached the tree.
            let floor = ((((newest & LOW_56) >> COUNTER_BITS) + 1) << COUNTER_BITS) | self.salt;
            self.next = self.next.max(floor);
        }
        plant!(self.mutants, SessionIdsBeginAnew => self.next = 1 << COUNTER_BITS);
    }

    /// Returns a new session id.
    pub(crate) fn next_id(&mut self) -> SessionId {
        loop {
            // The mask keeps a carry out of the server byte.
            let id = self.server | (self.next & LOW_56);
            plant!(self.mutants, SessionIdClockBitsSpillIntoServerByte =>
                let id = self.server | ((self.next << 8) >> 8));
            self.next = (self.next & LOW_56) + 1;
            // Skip the two reserved values: the container marker and "no session".
            if id != i64::MIN && id != SessionId::NONE.0 {
                return SessionId(id);
            }
        }
    }

    /// Skips past an id that a client is trying to resume, if this server would issue it soon. Ids are predictable, and
    /// the leader is about to record this one as ended.
    pub(crate) fn pass(&mut self, session: SessionId) {
        let ahead = (session.0 & LOW_56) - (self.next & LOW_56);
        if session.0 & !LOW_56 == self.server && (0..MAX_SKIPPED_IDS).contains(&ahead) {
            self.next = (session.0 & LOW_56) + 1;
        }
    }

    fn base(&self, wall_ms: Millis) -> i64 {
        (wall_ms & CLOCK_MASK) << COUNTER_BITS | self.salt
    }
}

/// Derives the initial counter value from the seed, which differs at every start.
fn salt(seed: u64) -> i64 {
    (seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - COUNTER_BITS)) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall_ms: Millis) -> Now {
        Now { mono_ms: 0, wall_ms }
    }
    fn source(sid: i64, wall_ms: Millis) -> SessionIdGenerator {
        SessionIdGenerator::new(&PeerConfig { sid: Sid(sid), ..PeerConfig::default() }, at(wall_ms))
    }

    #[test]
    fn id_layout_matches_zookeeper() {
        let mut ids = source(0x101, 0x15a_2ea);
        assert_eq!(ids.next_id(), SessionId(0x0100_0015_a2ea_0000));
        assert_eq!(ids.next_id(), SessionId(0x0100_0015_a2ea_0001));
        assert_eq!(source(1, (7 << 40) | 5).next_id(), SessionId(0x0100_0000_0005_0000));
        assert_eq!(source(0xff, 0).next_id().0 as u64, 0xff00_0000_0000_0000);
    }

    #[test]
    fn the_counter_carries_into_the_clock_and_never_into_the_server() {
        let mut ids = source(3, 9);
        ids.next += 0xffff;
        assert_eq!(ids.next_id(), SessionId(0x0300_0000_0009_ffff));
        assert_eq!(ids.next_id(), SessionId(0x0300_0000_000a_0000));
        ids.next = LOW_56;
        assert_eq!(ids.next_id(), SessionId(0x03ff_ffff_ffff_ffff));
        assert_eq!(ids.next_id(), SessionId(0x0300_0000_0000_0000));
    }

    #[test]
    fn clock_going_backwards_repeats_no_id() {
        let newest = source(2, 5000).next_id();
        let mut ids = source(2, 1000);
        ids.raise(Some(newest), 1000);
        assert_eq!(ids.next_id().0, newest.0 + (1 << 16));
        // Neither another server's id nor an old id of this server raises the floor.
        let mut ids = source(2, 1000);
        ids.raise(Some(SessionId(0x0300_0000_ffff_0000)), 1000);
        ids.raise(Some(SessionId(0x0200_0000_0001_0000)), 1001);
        assert_eq!(ids.next_id(), SessionId(0x0200_0000_03e9_0000));
        // A lower floor has no effect.
        ids.raise(None, 0);
        assert_eq!(ids.next_id(), SessionId(0x0200_0000_03e9_0001));
    }

    #[test]
    fn restarts_at_the_same_clock_time_yield_different_ids() {
        let first =
            |seed| SessionIdGenerator::new(&PeerConfig { sid: Sid(1), seed, ..PeerConfig::default() }, at(7)).next_id();
        assert_ne!(first(1), first(2));
        assert_eq!(first(1).0 >> COUNTER_BITS, first(2).0 >> COUNTER_BITS);
    }

    #[test]
    fn newest_finds_the_highest_id_of_a_server() {
        let ids = [0x0100_0000_0009_0000, 0x0200_0000_0001_0000, 0x0200_0000_0002_0000, 0x0300_0000_0005_0000, -1];
        let sessions: BTreeMap<SessionId, ()> = ids.iter().map(|id| (SessionId(*id), ())).collect();
        assert_eq!(SessionIdGenerator::newest(Sid(2), &sessions), Some(SessionId(ids[2])));
        assert_eq!(SessionIdGenerator::newest(Sid(0x1ff), &sessions), Some(SessionId(-1)));
        assert_eq!(SessionIdGenerator::newest(Sid(9), &sessions), None);
    }

    #[test]
    fn id_that_a_client_tried_to_resume_is_skipped() {
        let mut ids = source(2, 5000);
        let first = ids.next_id();
        for (ahead, next) in [(0, 1), (2, 3), (3, 4), (-1, 5), (MAX_SKIPPED_IDS + 9, 6)] {
            ids.pass(SessionId(first.0 + ahead));
            assert_eq!(ids.next_id().0 - first.0, next, "{ahead}");
        }
        ids.pass(SessionId(first.0 + 7 + (1 << 56)));
        assert_eq!(ids.next_id().0 - first.0, 7, "another server's id must not cause a skip");
    }

    #[test]
    fn zero_and_the_container_marker_are_never_issued() {
        assert_eq!(source(0x80, 0).next_id().0, i64::MIN + 1);
        assert_eq!(source(0, 0).next_id(), SessionId(1));
    }
}
