//! Tells a slow recovery from a stalled one. Some runs read history in chunks of 64 bytes, or have round trips of
//! several ticks, so that a correct ensemble misses the deadlines of L1 and L2.

use std::collections::BTreeMap;

use quorate_core::event::{Dir, FileName};
use quorate_core::ids::Zxid;

use crate::time::Micros;
use crate::world::World;
use crate::world::service::RECOVERY_ROUND_TRIPS;

/// What the healed servers have achieved while L1 or L2 was unmet.
#[derive(Debug, Default)]
pub(super) struct SyncProgress {
    learners: BTreeMap<usize, Received>,
    /// The number of ticks in which a server read history for a learner that must sync within initLimit.
    reading_ticks: i64,
}

/// How much a server that is not serving yet has received.
#[derive(Debug)]
struct Received {
    last_zxid: Zxid,
    snapshot_bytes: u64,
    /// The last time that either was seen to grow.
    grown_at: Micros,
}

impl World<'_> {
    /// Samples the progress of all syncs. It is called once per tick while `invariant` is unmet.
    pub(super) fn note_sync_progress(&mut self, invariant: &str) {
        if self.is_bound_by_init_limit(invariant) && self.is_history_being_read() {
            self.progress.syncs.reading_ticks += 1;
        }
        let incoming = FileName::new(Dir::Data, "incoming-snapshot.tmp");
        for n in &self.progress.healed {
            let Some(peer) = self.nodes[*n].server().filter(|peer| !peer.serving()) else { continue };
            let (last_zxid, snapshot_bytes) = (peer.logged_zxid(), self.nodes[*n].disk.length(&incoming).unwrap_or(0));
            let grown_at = self.progress.syncs.learners.get(n).map_or(0, |before| {
                let has_grown = last_zxid > before.last_zxid || snapshot_bytes > before.snapshot_bytes;
                if has_grown { self.now } else { before.grown_at }
            });
            self.progress.syncs.learners.insert(*n, Received { last_zxid, snapshot_bytes, grown_at });
        }
    }

    /// Returns whether every healed server that is not serving yet found its leader in time and is still making
    /// progress in that sync. The leader may be slower than the clients' writes, which is not a stall.
    pub(super) fn are_syncing(&self) -> bool {
        let in_time = self.deadline_start() + self.ticks(self.deadlines()[0]);
        let lately = self.now.saturating_sub(self.ticks(self.spec.timing.sync_limit));
        // Nothing arrives while the leader reads a large record, or skips the start of a log file.
        let since = if self.is_history_being_read() { self.deadline_start() } else { lately };
        let is_syncing = |n: &usize| {
            self.nodes[*n].elected_at <= in_time
                && self.progress.syncs.learners.get(n).is_some_and(|received| received.grown_at > since)
        };
        let serves = |n: &usize| self.nodes[*n].server().is_some_and(|peer| peer.serving());
        let mut behind = self.progress.healed.iter().filter(|n| !serves(n)).peekable();
        behind.peek().is_some() && behind.all(is_syncing)
    }

    /// Returns whether initLimit ends the syncs that `invariant` waits for. It bounds the first syncs of every leader.
    /// Later ones outlast it only with heartbeats, which ZooKeeper neither sends nor accepts.
    fn is_bound_by_init_limit(&self, invariant: &str) -> bool {
        invariant == "L1" || (invariant == "L2" && !self.mixed.zookeepers.is_empty())
    }

    /// Returns whether servers have spent half of the deadline of L1, and at least initLimit, reading for such syncs.
    pub(super) fn is_sync_too_long(&self, invariant: &str) -> bool {
        self.is_bound_by_init_limit(invariant)
            && self.progress.syncs.reading_ticks > self.spec.timing.init_limit.max(self.deadlines()[0] / 2)
    }

    /// Returns whether a slow network or disk still allows more time for `invariant`. Each allowance is bounded.
    pub(super) fn has_allowance(&self, invariant: &str) -> bool {
        let overdue_from = self.deadline_start() + self.ticks(self.deadlines()[0]);
        match invariant {
            // The deadline assumes that a round trip takes at most a few ticks. An elected server that gives up too early
            // doubles its wait each time. `is_sync_too_long` limits the reading.
            "L1" => {
                let allowance = if self.service.is_judged { 0 } else { RECOVERY_ROUND_TRIPS * self.service.round_trip };
                self.now < overdue_from.saturating_add(allowance) || self.is_history_being_read()
            }
            "L2" => self.is_history_being_read() && self.now < overdue_from + self.ticks(self.spec.timing.init_limit),
            _ => false,
        }
    }
}
