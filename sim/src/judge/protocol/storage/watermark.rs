//! The rules of the watermark (docs/protocol/storage.md 10).

use quorate_core::event::{DiskOp, Role};
use quorate_core::ids::{Millis, Zxid};

use super::{Kind, Rule, Scene, Shadow};
use crate::disk::formats::{Mark, SLOT_STRIDE};

/// The intervals between two writes and between two fsyncs, in ms.
const WRITE_INTERVAL_MS: Millis = 50;
const SYNC_INTERVAL_MS: Millis = 1000;
/// The next fsync may also wait for this many times the duration of the last one.
const SYNC_INTERVAL_FACTOR: Millis = 8;

#[derive(Debug, Default)]
pub(super) struct Watermark {
    /// The slot that was written last, or that recovery has read.
    pub(super) written: Option<Mark>,
    /// The slot that a power loss is certain to leave intact, if only one is.
    stable: Option<usize>,
    /// The slot of a regular write that no fsync has followed yet.
    unsynced: Option<usize>,
    /// The zxid that was applied last since the watermark was lowered, and the highest that was ever committed.
    applied: Zxid,
    pub(super) committed: Zxid,
    pub(super) is_dirty: bool,
    /// Whether an operation that may belong to the watermark has failed.
    pub(super) is_broken: bool,
    pub(super) has_ticked: bool,
    written_at: Millis,
    synced_at: Millis,
    /// The time until which a slow fsync may delay the next.
    deferred_until: Millis,
    /// The time for which the server is known to have set its timer.
    timer: Option<Millis>,
}

impl Watermark {
    /// Continues from the slot that recovery has read, unless recovery has written one. An operation from before a
    /// reload may have completed in the meantime.
    pub(super) fn recovered(&mut self, read: Option<Mark>, is_reload: bool, now: Millis) {
        let stable = read.filter(|_| self.written.is_none() && !is_reload).map(|mark| mark.slot);
        let (written, committed, is_broken) =
            (self.written.or(read), read.unwrap_or_default().committed, self.is_broken);
        *self = Self { written, stable, committed, is_broken, written_at: now, synced_at: now, ..Self::default() };
    }

    pub(super) fn sync_completed(&mut self, issued_at: Millis, now: Millis) {
        self.deferred_until = self.deferred_until.max(issued_at + SYNC_INTERVAL_FACTOR * (now - issued_at));
    }

    pub(super) fn applied(&mut self, zxid: Zxid) {
        (self.applied, self.committed) = (zxid, self.committed.max(zxid));
        self.is_dirty |= zxid > self.written.unwrap_or_default().committed;
        // The timers of this turn have already run.
        self.has_ticked = false;
    }
}

impl Shadow {
    /// Returns whether the server is changing its history in a way that sets both slots.
    pub(super) const fn may_lower_mark(&self) -> bool {
        self.recovery.is_some() || self.truncation.is_some() || self.receiving.is_some() || self.has_corrupt_data
    }

    pub(super) fn writes_mark(&mut self, scene: &mut Scene<'_>, op: &DiskOp) {
        let (is_regular, mark) = (!self.may_lower_mark(), &mut self.mark);
        let (at, bytes) = match op {
            DiskOp::WriteAt(_, at, bytes) => (*at as usize, bytes),
            DiskOp::Fsync(_) => {
                (mark.stable, mark.synced_at) = (mark.unsynced.take(), scene.now());
                return;
            }
            _ => return,
        };
        let new = Mark::read(at / SLOT_STRIDE, bytes).filter(|_| at == 0 || at == SLOT_STRIDE);
        let happened = || format!("the server writes the watermark {new:?}");
        let Some(new) = new else { return scene.rulebook.require(Rule::MarkExact, false, happened) };
        let old = mark.written.replace(new).unwrap_or_default();
        (mark.is_dirty, mark.written_at) = (false, scene.now());
        if !is_regular {
            (mark.stable, mark.unsynced, mark.applied) = (None, None, Zxid::ZERO);
            return;
        }
        let is_exact =
            new.place == self.log.end.unwrap_or(old.place) && (mark.applied..=mark.committed).contains(&new.committed);
        scene.rulebook.require(Rule::MarkExact, is_exact, happened);
        // A slot whose write or fsync has failed is written again.
        let alternates =
            mark.is_broken || (mark.stable != Some(new.slot) && mark.unsynced.is_none_or(|slot| slot == new.slot));
        scene.rulebook.require(Rule::MarkAlternates, alternates && new.sequence > old.sequence, happened);
        mark.unsynced = Some(new.slot);
    }

    /// After a clean stop, no damage to the log may pass for an interrupted write.
    pub(super) fn check_last_mark(&self, scene: &mut Scene<'_>) {
        let (mark, end) = (&self.mark, self.log.end.filter(|_| !self.may_lower_mark() && !self.mark.is_broken));
        let is_final = end.is_none_or(|end| mark.unsynced.is_none() && mark.written.is_some_and(|m| m.place == end));
        scene.rulebook.require(Rule::MarkTimely, is_final, || format!("the server exits with {:?}", mark.written));
    }

    pub(super) fn check_mark(&mut self, scene: &mut Scene<'_>) {
        let is_syncing = |op: &DiskOp| matches!(op, DiskOp::Fsync(file) if Kind::of(file) == Kind::Watermark);
        let is_lane_free = self.is_log_lane_free() && !self.lanes[1].iter().any(|pending| is_syncing(&pending.op));
        let mark = &mut self.mark;
        let has_ticked = std::mem::take(&mut mark.has_ticked);
        let write = mark.is_dirty.then_some(mark.written_at + WRITE_INTERVAL_MS);
        let sync = mark.unsynced.map(|_| mark.deferred_until.max(mark.synced_at + SYNC_INTERVAL_MS));
        let Some(due) = write.into_iter().chain(sync).min() else { return };
        let is_free = !mark.is_broken && is_lane_free && scene.peer.role() != Role::Recovering;
        if is_free && (mark.timer.replace(due) != Some(due) || has_ticked) {
            let is_timely =
                scene.peer.next_deadline().is_some_and(|at| at <= due) && (!has_ticked || scene.now() < due);
            scene.rulebook.require(Rule::MarkTimely, is_timely, || format!("the watermark is due at {due} ms"));
        }
    }
}
