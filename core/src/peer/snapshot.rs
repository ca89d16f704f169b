//! Serialises the local tree into snapshots, a bounded amount at a time.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::event::{Event, Lane, Outbox};
use crate::ids::{Millis, Now, Zxid};
use crate::mutant::plant;
use crate::peer::Peer;
use crate::peer::replica::Replica;
use crate::peer::state::State;
use crate::tree::SnapshotPressure;
use crate::zab::history::identity_of;

/// The interval between two chunks of a rate-limited snapshot, in ms.
const CHUNK_INTERVAL_MS: Millis = 4;
/// The time in ms for which writes wait for a snapshot whose disk completes nothing. It is below the default of
/// `quorate.leaderTimeout`, because a follower does not answer its leader meanwhile.
const STALL_MS: Millis = 400;

/// A snapshot of the local tree that is being written to disk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotJob {
    pub(super) zxid: Zxid,
    pub(super) since: Millis,
    /// When the next chunk is due, in monotonic ms.
    pub(super) next: Millis,
    /// Whether the whole tree has been serialised, so that only finishing the file remains.
    pub(super) complete: bool,
    /// Whether a learner or the log waits until this snapshot is finished.
    is_awaited: bool,
    /// While writes wait for this snapshot: when it is given up, unless the disk makes progress.
    pub(super) stalls_at: Option<Millis>,
}

impl Peer {
    /// Starts or continues a snapshot, and makes writes wait while it keeps too many old values (docs/memory.md).
    pub(super) fn advance_snapshot(&mut self, now: Now, out: &mut Outbox) {
        loop {
            self.replica.restart_overflowed_snapshot(out);
            if self.replica.needs_snapshot(&self.state) {
                plant!(self.replica.cfg.mutants, SnapshotOfUncommitted => self.apply_uncommitted(now, out));
                plant!(self.replica.cfg.mutants, CutKeepsSnapshotsAboveIt => self.apply_uncommitted(now, out));
                self.replica.start_snapshot(now, out);
            }
            self.replica.continue_snapshot(now, out);
            let holds_writes = self.replica.snapshot_holds_writes(now, out);
            if !self.replica.disk.set_snapshot_holds_writes(holds_writes) {
                return;
            }
            let ctx = &mut self.replica.ctx(now, out);
            match &mut self.state {
                State::Leading(leader) => leader.zab.resume_commits(ctx),
                State::Following(learner) => learner.update_flow_control(ctx),
                _ => {}
            }
            self.drain_effects(now, out);
        }
    }
}

impl Replica {
    /// Returns whether a snapshot must start. It must contain only committed state, and must not start while the tree
    /// is being replaced.
    pub(super) fn needs_snapshot(&self, state: &State) -> bool {
        let may_start = || match state {
            State::Recovering | State::Stopped => false,
            // The disk gives up a repair before the tree is replaced.
            _ if self.disk.repair_awaits_snapshot() => true,
            State::Following(learner) => learner.is_up(),
            // A snapshot of a wrong tree would hide the mismatch from the next start.
            State::Leading(_) => self.history.differs().is_none() || self.cfg.ensemble.is_none(),
            State::Looking { .. } => self.disk.is_first_start(),
            State::Settling => false,
        };
        self.snapshot.is_none() && (self.is_snapshot_wanted || self.disk.snapshot_due()) && may_start()
    }

    fn start_snapshot(&mut self, now: Now, out: &mut Outbox) {
        self.is_snapshot_wanted = false;
        let zxid = self.tree.last_zxid();
        plant!(self.cfg.mutants, SnapshotNamedByNewestLogged => let zxid = self.history.last());
        self.tree.begin_walk();
        if !self.history.is_tentative() {
            self.disk.write_lineage(Lane::Bulk, (zxid, self.tree.digest()), self.history.lineage(), out);
            self.disk.note_identity_of_tree(identity_of(&self.tree), out);
        }
        let last_logged = self.disk.last_logged();
        let later = self.history.after(zxid.max(self.history.floor()));
        let sizes = later.take_while(|record| record.zxid <= last_logged).map(|record| record.payload.len());
        self.disk.snapshot_begin_with_unapplied(sizes, zxid, self.tree.digest(), out);
        self.disk.note_snapshot_for_repair(zxid, self.history.after(zxid.max(self.history.floor())));
        let (since, is_awaited) = (now.mono_ms, self.disk.repair_holds_log());
        self.snapshot = Some(SnapshotJob { zxid, since, next: since, complete: false, is_awaited, stalls_at: None });
    }

    fn restart_overflowed_snapshot(&mut self, out: &mut Outbox) {
        if self.tree.take_overflow() && self.snapshot.take().is_some() {
            self.disk.snapshot_abort(out);
            self.is_snapshot_wanted = true;
            let text = "the snapshot starts again, because the old values of the znodes that changed meanwhile do not \
                        fit in memory. If this recurs, give the server more memory, or use smaller multis";
            out.event(Event::Warning(text.into()));
        }
    }

    /// Returns whether writes must wait for the snapshot. It is given up instead if its disk has stalled.
    fn snapshot_holds_writes(&mut self, now: Now, out: &mut Outbox) -> bool {
        let Some(job) = &mut self.snapshot else { return false };
        if self.tree.snapshot_pressure() < SnapshotPressure::Full {
            job.stalls_at = None;
            return false;
        }
        if now.mono_ms < *job.stalls_at.get_or_insert(now.mono_ms + STALL_MS) {
            return true;
        }
        self.forget_snapshot();
        self.disk.snapshot_postpone(now.mono_ms, out);
        let text = "the snapshot is postponed, because its disk has stalled and the old values of the znodes that \
                    changed meanwhile do not fit in memory. If this recurs, give the server more memory, or a faster \
                    disk for dataDir";
        out.event(Event::Warning(text.into()));
        false
    }

    /// Serialises as much of the snapshot in progress as its pace and the disk allow.
    fn continue_snapshot(&mut self, now: Now, out: &mut Outbox) {
        let Some(job) = &mut self.snapshot else { return };
        if !job.complete && !self.tree.is_walking() {
            // The tree was replaced while it was being serialised.
            self.snapshot = None;
            self.disk.snapshot_abort(out);
            return;
        }
        let storage = &self.cfg.storage;
        // A snapshot that learners need is not rate-limited, and they always need the first one.
        let is_urgent = job.is_awaited || self.tree.snapshot_pressure() >= SnapshotPressure::High;
        let paced = storage.snapshot_pace > 0 && !is_urgent && self.disk.newest_snapshot().is_some();
        let chunk = if paced {
            storage.chunk_bytes.min(storage.snapshot_pace.saturating_mul(CHUNK_INTERVAL_MS as usize))
        } else {
            storage.chunk_bytes
        };
        while !job.complete && self.disk.snapshot_backlog() < storage.chunk_bytes * 2 {
            if paced {
                if now.mono_ms < job.next {
                    break;
                }
                job.next = now.mono_ms + CHUNK_INTERVAL_MS;
            }
            let mut bytes = Vec::with_capacity(chunk.min(64 << 10));
            job.complete = self.tree.walk(chunk, &mut bytes);
            self.disk.snapshot_bytes(Bytes::from(bytes), out);
            if job.complete {
                self.disk.snapshot_finish(out);
                plant!(self.cfg.mutants, SnapshotNamedByNewestLogged => return);
                debug_assert!(job.zxid <= self.history.applied());
            }
        }
    }

    /// Returns when the next chunk of a rate-limited snapshot is due, or when a stalled one is given up. While the disk
    /// has a backlog, a write completion resumes the snapshot.
    pub(super) fn snapshot_deadline(&self) -> Option<Millis> {
        let storage = &self.cfg.storage;
        let job = self.snapshot.as_ref().filter(|job| !job.complete)?;
        let awaits_pace = storage.snapshot_pace > 0 && self.disk.snapshot_backlog() < storage.chunk_bytes * 2;
        if awaits_pace { Some(job.next) } else { job.stalls_at }
    }

    /// Requests a snapshot, unless one is in progress or the newest one already matches the tree.
    pub(super) fn request_snapshot(&mut self) {
        self.is_snapshot_wanted |= self.snapshot.is_none() && self.disk.newest_snapshot() < Some(self.tree.last_zxid());
    }

    /// Requests a snapshot for a learner that was refused without it, or lifts the rate limit of the one in progress. The
    /// learner retries, so a requested snapshot soon loses its limit too.
    pub(super) fn hurry_snapshot(&mut self) {
        match &mut self.snapshot {
            Some(job) => job.is_awaited = true,
            None => self.request_snapshot(),
        }
    }

    pub(super) fn forget_snapshot(&mut self) {
        self.snapshot = None;
        self.tree.cancel_walk();
    }
}
